//! The modules of the crates that programs see, and the definition that a path in one of them means.

use std::collections::BTreeMap;
use std::path::Path;

use syn::{Attribute, Item, UseTree, Visibility};

use super::super::parse_rust;

/// The segments of a path, beginning with the name of a crate.
pub(super) type AbsolutePath = Vec<String>;

/// The items of `mq-client`, `mq-proto` and `mq-types`, by module.
pub(super) struct Sources {
    pub(super) modules: BTreeMap<AbsolutePath, Module>,
}

pub(super) struct Module {
    pub(super) items: Vec<Item>,
    pub(super) imports: Vec<Import>,
}

/// One name that a `use` brings into a module.
pub(super) struct Import {
    pub(super) name: String,
    pub(super) is_public: bool,
    path: Vec<String>,
}

impl Sources {
    /// Reads the crates in `dir`. `generated` is the code of `mq_proto::v1`.
    pub(super) fn read(dir: &Path, generated: &str) -> Sources {
        let mut sources = Sources { modules: BTreeMap::new() };
        for name in ["mq-client", "mq-proto", "mq-types"] {
            let src = dir.join(name).join("src");
            sources.add(vec![name.replace('-', "_")], &src, parse_rust(&src.join("lib.rs")).items);
        }
        let generated = syn::parse_file(generated).expect("the generated code is Rust");
        sources.add(vec!["mq_proto".to_owned(), "v1".to_owned()], dir, generated.items);
        sources
    }

    /// Adds a module and those within it, whose files are in `dir`.
    fn add(&mut self, path: AbsolutePath, dir: &Path, mut items: Vec<Item>) {
        let mut imports = Vec::new();
        for item in &mut items {
            match item {
                Item::Use(item) => add_imports(&mut imports, is_public(&item.vis), Vec::new(), &item.tree),
                Item::Mod(module) if !has_attribute(&module.attrs, "cfg", "test") => {
                    let dir = dir.join(module.ident.to_string());
                    let file = Some(dir.with_extension("rs")).filter(|file| file.exists());
                    let items = match module.content.take() {
                        Some((_, items)) => items,
                        None => parse_rust(&file.unwrap_or_else(|| dir.join("mod.rs"))).items,
                    };
                    self.add(child(&path, &module.ident), &dir, items);
                }
                _ => {}
            }
        }
        self.modules.insert(path, Module { items, imports });
    }

    /// The item with this path, and its module.
    pub(super) fn definition<'path>(&self, path: &'path [String]) -> Option<(&'path [String], &Item)> {
        let (name, module) = path.split_last()?;
        let mut items = self.modules.get(module)?.items.iter();
        Some((module, items.find(|item| name_of(item).is_some_and(|(own, _)| own == name))?))
    }

    /// Follows a path as it is written in `module` through all imports. A path that leads out of these crates is returned
    /// as far as it could be followed.
    pub(super) fn resolve(&self, module: &[String], written: &[String]) -> AbsolutePath {
        let mut path = module.to_vec();
        for (position, segment) in written.iter().enumerate() {
            let imports = self.modules.get(&path).map_or(&[][..], |module| &module.imports);
            let defined = child(&path, segment);
            path = match (segment.as_str(), imports.iter().find(|import| import.name == *segment)) {
                ("crate", _) => module[..1].to_vec(),
                ("self", _) => path,
                ("super", _) => path[..path.len() - 1].to_vec(),
                _ if self.definition(&defined).is_some() => defined,
                (_, Some(import)) if import.path[0] != *segment => self.resolve(&path, &import.path),
                _ if position == 0 => vec![segment.clone()],
                _ => defined,
            };
        }
        path
    }
}

fn add_imports(imports: &mut Vec<Import>, is_public: bool, within: Vec<String>, tree: &UseTree) {
    let (original, name) = match tree {
        UseTree::Path(step) => {
            return add_imports(imports, is_public, child(&within, &step.ident), &step.tree);
        }
        UseTree::Group(group) => {
            return group.items.iter().for_each(|tree| add_imports(imports, is_public, within.clone(), tree));
        }
        UseTree::Glob(_) => return assert!(!is_public, "name the items that {within:?} re-exports"),
        UseTree::Name(name) => (&name.ident, None),
        UseTree::Rename(rename) => (&rename.ident, Some(rename.rename.to_string())),
    };
    let path = if original == "self" { within } else { child(&within, original) };
    let name = name.unwrap_or_else(|| path[path.len() - 1].clone());
    imports.push(Import { name, is_public, path });
}

fn child(path: &[String], name: &impl ToString) -> AbsolutePath {
    path.iter().cloned().chain([name.to_string()]).collect()
}

/// The name of an item, and whether programs may rely on it.
pub(super) fn name_of(item: &Item) -> Option<(&syn::Ident, bool)> {
    let (name, visibility, attributes) = match item {
        Item::Const(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Enum(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Fn(item) => (&item.sig.ident, &item.vis, &item.attrs),
        Item::Mod(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Static(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Struct(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Trait(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Type(item) => (&item.ident, &item.vis, &item.attrs),
        _ => return None,
    };
    Some((name, is_public(visibility) && !has_attribute(attributes, "doc", "hidden")))
}

pub(super) fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn has_attribute(attributes: &[Attribute], name: &str, argument: &str) -> bool {
    let mut lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.any(|list| list.path.is_ident(name) && list.tokens.to_string() == argument)
}
