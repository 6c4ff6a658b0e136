//! The rules for the files of one crate: no type is spread over many of them, and few import each other
//! in a circle. Otherwise none of those files could be read, or moved, without the others.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::TokenStream;
use syn::{Item, Type, UseTree, Visibility, spanned::Spanned};

use super::{Finding, tokens};

const TYPE_FILES_MAX: usize = 5;
const CIRCLE_FILES_MAX: usize = 6;
/// Ends the search for a definition, in case imports name each other.
const IMPORT_DEPTH_MAX: usize = 8;

/// A path from the root of the crate, such as `["peers", "link"]`.
type ModulePath = Vec<String>;

/// What one file declares and mentions.
#[derive(Default)]
struct Module {
    file: String,
    /// The path that each imported name stands for.
    imports: BTreeMap<String, String>,
    /// The paths in the file's own code. A re-export does not count: the file does not depend on it.
    mentions: BTreeSet<String>,
    /// The types that have methods in this file.
    implemented: BTreeSet<String>,
}

/// Checks the product code of one crate. `files` has the path and the text of each file below `source_dir`.
#[must_use]
pub fn check(source_dir: &str, files: &[(String, String)]) -> Vec<Finding> {
    let modules = files.iter().filter_map(|(path, text)| {
        Some((module_path(path.strip_prefix(source_dir)?), Module::parse(path, text)?))
    });
    let modules = Modules(modules.collect());
    let mut findings = modules.spread_types();
    findings.extend(modules.large_circles());
    findings
}

fn module_path(file: &str) -> ModulePath {
    let parts = file.trim_end_matches(".rs").split('/');
    parts.filter(|part| !["", "lib", "mod"].contains(part)).map(str::to_owned).collect()
}

impl Module {
    /// `None`: the file is not Rust, which another rule reports.
    fn parse(file: &str, text: &str) -> Option<Module> {
        let tokens: TokenStream = text.parse().ok()?;
        let mut module = Module { file: file.to_owned(), ..Module::default() };
        let mut export_lines = Vec::new();
        for item in syn::parse2::<syn::File>(tokens.clone()).ok()?.items {
            match item {
                Item::Use(import) => {
                    module.add_imports("", &import.tree);
                    if !matches!(import.vis, Visibility::Inherited) {
                        export_lines.push(import.span().start().line..=import.span().end().line);
                    }
                }
                Item::Impl(block) if block.trait_.is_none() => {
                    if let Type::Path(name) = *block.self_ty {
                        let segments = name.path.segments.iter().map(|segment| segment.ident.to_string());
                        module.implemented.insert(Vec::from_iter(segments).join("::"));
                    }
                }
                _ => {}
            }
        }
        let is_own = |mention: &tokens::Mention| {
            !mention.in_test
                && mention.role == tokens::Role::Other
                && !export_lines.iter().any(|lines| lines.contains(&mention.line))
        };
        module.mentions = tokens::mentions(tokens).into_iter().filter(is_own).map(|it| it.path).collect();
        Some(module)
    }

    fn add_imports(&mut self, prefix: &str, tree: &UseTree) {
        match tree {
            UseTree::Path(path) => self.add_imports(&format!("{prefix}{}::", path.ident), &path.tree),
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.add_imports(prefix, tree)),
            UseTree::Name(name) => {
                self.imports.insert(name.ident.to_string(), format!("{prefix}{}", name.ident));
            }
            UseTree::Rename(name) => {
                self.imports.insert(name.rename.to_string(), format!("{prefix}{}", name.ident));
            }
            UseTree::Glob(_) => {}
        }
    }
}

struct Modules(BTreeMap<ModulePath, Module>);

impl Modules {
    /// The module that defines what `from` calls `path`. `None`: the path names a module, which depends on nothing.
    /// Names of other crates count as defined where they are imported, unless that only passes them on.
    fn definer(&self, from: &[String], path: &str, depth: usize) -> Option<ModulePath> {
        let mut at = from.to_vec();
        let mut segments = path.split("::");
        while let Some(segment) = segments.next() {
            let child = [&at[..], &[segment.to_owned()]].concat();
            match segment {
                "crate" => at.clear(),
                "super" => _ = at.pop(),
                "self" => {}
                _ if self.0.contains_key(&child) => at = child,
                _ => {
                    let Some(import) = self.0.get(&at)?.imports.get(segment) else { return Some(at) };
                    let path = Vec::from_iter([import.as_str()].into_iter().chain(segments)).join("::");
                    let definer = self.definer(&at, &path, depth.checked_sub(1)?);
                    return definer.filter(|definer| *definer != at);
                }
            }
        }
        None
    }

    fn spread_types(&self) -> Vec<Finding> {
        let mut types = BTreeMap::<(ModulePath, &str), Vec<&str>>::new();
        for (at, module) in &self.0 {
            for path in &module.implemented {
                let name = path.rsplit("::").next().unwrap_or(path);
                if let Some(definer) = self.definer(at, path, IMPORT_DEPTH_MAX) {
                    types.entry((definer, name)).or_default().push(&module.file);
                }
            }
        }
        types.retain(|_, files| files.len() > TYPE_FILES_MAX);
        let finding = |((definer, name), files): ((ModulePath, &str), Vec<&str>)| {
            let message = format!(
                "{name} has methods in {} files, {TYPE_FILES_MAX} at most; give a part of its state to a type of its own: {}",
                files.len(),
                files.join(" ")
            );
            Finding::new("spread-type", &self.0[&definer].file, 1, name, message)
        };
        types.into_iter().map(finding).collect()
    }

    fn large_circles(&self) -> Vec<Finding> {
        let imported = |(at, module): (&ModulePath, &Module)| {
            let definers = module.mentions.iter().filter_map(|path| self.definer(at, path, IMPORT_DEPTH_MAX));
            (module.file.clone(), definers.map(|definer| self.0[&definer].file.clone()).collect())
        };
        let imports: BTreeMap<String, BTreeSet<String>> = self.0.iter().map(imported).collect();
        let reached = BTreeMap::from_iter(imports.keys().map(|file| (file.as_str(), reach(&imports, file))));
        let circle_of = |(file, others): (&&str, &BTreeSet<&'_ str>)| {
            let members = others.iter().filter(|other| reached[*other].contains(file));
            Vec::from_iter(members.map(|member| (*member).to_owned()))
        };
        let circles = BTreeSet::from_iter(reached.iter().map(circle_of));
        let finding = |files: Vec<String>| {
            let message = format!(
                "{} files import each other in a circle, {CIRCLE_FILES_MAX} at most; move what they share into a file that imports none of them: {}",
                files.len(),
                files.join(" ")
            );
            Finding::new("circle", &files[0], 1, "file", message)
        };
        circles.into_iter().filter(|files| files.len() > CIRCLE_FILES_MAX).map(finding).collect()
    }
}

/// The files that `start` imports, directly or through others.
fn reach<'a>(imports: &'a BTreeMap<String, BTreeSet<String>>, start: &'a str) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    let mut unvisited = vec![start];
    while let Some(file) = unvisited.pop() {
        unvisited.extend(imports[file].iter().map(String::as_str).filter(|next| reached.insert(*next)));
    }
    reached
}
