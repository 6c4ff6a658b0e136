//! The facts about public items: what each is, its fields and variants, its methods and its traits.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use syn::punctuated::Punctuated;
use syn::{
    Attribute, Field, Fields, ImplItem, Item, ItemEnum, ItemImpl, ItemStruct, ItemTrait, Token, TraitItem,
    Type,
};

use super::super::baseline::Facts;
use super::program;
use super::sources::{AbsolutePath, Sources, is_public, name_of};
use super::spelling::Speller;

/// Everything that a program can reach through a crate.
pub(super) struct PublicItems {
    pub(super) facts: Facts,
    /// Lines of Rust that use each exported item.
    pub(super) program: Facts,
}

pub(super) fn public_items(sources: &Sources, name: &str) -> PublicItems {
    let exposed = RefCell::new(Vec::new());
    let mut walk = Walk {
        sources,
        impls: impls(sources),
        exposed: &exposed,
        seen: BTreeSet::new(),
        facts: Facts::new(),
        program: Facts::new(),
    };
    walk.add_module(name, &[name.to_owned()]);
    for path in std::iter::from_fn(|| exposed.borrow_mut().pop()) {
        if !walk.seen.contains(&path) {
            walk.add_item(&format!("mq_types::{}", path[path.len() - 1]), &path, Reach::ByValue);
        }
    }
    PublicItems { facts: walk.facts, program: walk.program }
}

/// How a program gets at a type.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    ByName,
    /// The type is in a public signature, but not exported. A program names it through `mq-types`.
    ByValue,
}

/// The `impl` blocks of each type, each with its module.
type Impls<'a> = BTreeMap<AbsolutePath, Vec<(&'a [String], &'a ItemImpl)>>;

fn impls(sources: &Sources) -> Impls<'_> {
    let mut impls = Impls::new();
    for (path, module) in &sources.modules {
        for item in &module.items {
            if let Item::Impl(block) = item
                && let Type::Path(own) = &*block.self_ty
            {
                let written =
                    Vec::from_iter(own.path.segments.iter().map(|segment| segment.ident.to_string()));
                impls.entry(sources.resolve(path, &written)).or_default().push((path, block));
            }
        }
    }
    impls
}

struct Walk<'a> {
    sources: &'a Sources,
    impls: Impls<'a>,
    exposed: &'a RefCell<Vec<AbsolutePath>>,
    seen: BTreeSet<AbsolutePath>,
    facts: Facts,
    program: Facts,
}

impl Walk<'_> {
    /// Adds the module at `path`, which programs know as `name`.
    fn add_module(&mut self, name: &str, path: &[String]) {
        let module = &self.sources.modules[path];
        let defined = module.items.iter().filter_map(name_of).filter(|(_, is_public)| *is_public);
        let imported =
            module.imports.iter().filter(|import| import.is_public).map(|import| import.name.clone());
        for member in defined.map(|(member, _)| member.to_string()).chain(imported) {
            let (name, found) = (format!("{name}::{member}"), self.sources.resolve(path, &[member]));
            if found[0] == path[0] || found[0] == "mq_types" {
                self.add_item(&name, &found, Reach::ByName);
            } else {
                self.facts.insert(format!("{name}: the same as {}", found.join("::")));
            }
        }
    }

    fn add_item(&mut self, name: &str, path: &[String], reach: Reach) {
        self.seen.insert(path.to_vec());
        let Some((module, item)) = self.sources.definition(path) else {
            return assert!(reach == Reach::ByValue, "{name} is made by a macro, and cannot be compared");
        };
        let speller = Speller { sources: self.sources, module, own_type: path, exposed: self.exposed };
        let mut traits = derived(item);
        for (module, block) in self.impls.get(path).into_iter().flatten() {
            let speller = Speller { module, ..speller };
            self.facts.extend(impl_facts(speller, name, block, &mut traits));
            if reach == Reach::ByName {
                self.program.extend(program::impl_lines(speller, name, block));
            }
        }
        if reach == Reach::ByName {
            self.program.extend(program::item_lines(speller, name, item));
        }

        let facts = match item {
            Item::Mod(_) => return self.add_module(name, path),
            Item::Const(item) => vec![format!("{name}: const {}", speller.code(&item.ty))],
            Item::Static(item) => vec![format!("{name}: static {}", speller.code(&item.ty))],
            Item::Type(item) => vec![format!("{name}: the same as {}", speller.code(&item.ty))],
            Item::Fn(item) => vec![format!("{name}: {}", speller.signature(&item.sig))],
            Item::Trait(item) => trait_facts(speller, name, item),
            Item::Struct(item) => struct_facts(speller, name, item),
            Item::Enum(item) => enum_facts(speller, name, item),
            _ => unreachable!("other items have no name"),
        };
        self.facts.extend(facts);
        self.facts.extend(traits.iter().map(|implemented| format!("{name}: implements {implemented}")));
    }
}

fn derived(item: &Item) -> BTreeSet<String> {
    let (Item::Struct(ItemStruct { attrs, .. }) | Item::Enum(ItemEnum { attrs, .. })) = item else {
        return BTreeSet::new();
    };
    let lists = attrs.iter().filter(|attribute| attribute.path().is_ident("derive")).flat_map(|attribute| {
        attribute
            .parse_args_with(Punctuated::<syn::Path, Token![,]>::parse_terminated)
            .expect("a list of traits")
    });
    lists.filter_map(|path| Some(path.segments.last()?.ident.to_string())).collect()
}

/// The facts of an `impl` block. A trait is added to `traits` instead, because it may as well be derived.
fn impl_facts(
    speller: Speller<'_>,
    name: &str,
    block: &ItemImpl,
    traits: &mut BTreeSet<String>,
) -> Vec<String> {
    let conditions = speller.conditions(&block.generics);
    let implemented = block.trait_.as_ref().map(|(path, _)| speller.code(path));
    traits.extend(implemented.iter().map(|implemented| format!("{implemented}{conditions}")));
    let facts = block.items.iter().filter_map(|item| match (item, &implemented) {
        (ImplItem::Type(item), Some(implemented)) => {
            Some(format!("{name}: {implemented}::{} is {}", item.ident, speller.code(&item.ty)))
        }
        (ImplItem::Const(item), None) if is_public(&item.vis) => {
            Some(format!("{name}::{}: const {}", item.ident, speller.code(&item.ty)))
        }
        (ImplItem::Fn(item), None) if is_public(&item.vis) => {
            Some(format!("{name}::{}: {}{conditions}", item.sig.ident, speller.signature(&item.sig)))
        }
        _ => None,
    });
    facts.collect()
}

fn struct_facts(speller: Speller<'_>, name: &str, item: &ItemStruct) -> Vec<String> {
    let public = named(&item.fields).filter(|(_, field)| is_public(&field.vis));
    let mut facts =
        Vec::from_iter(public.map(|(own, field)| format!("{name}.{own}: {}", speller.code(&field.ty))));
    if facts.len() == item.fields.len() && !is_non_exhaustive(&item.attrs) {
        facts.push(format!("{name}: has only public fields"));
        facts.push(closed(name, named(&item.fields).map(|(own, _)| own)));
    }
    facts.push(format!("{name}: struct{}", speller.parameters(&item.generics)));
    facts
}

/// A variant without fields is spelled as a constant, because a constant can take its place as an alias.
fn enum_facts(speller: Speller<'_>, name: &str, item: &ItemEnum) -> Vec<String> {
    let mut facts = vec![format!("{name}: enum{}", speller.parameters(&item.generics))];
    for variant in &item.variants {
        let fields = named(&variant.fields).map(|(own, field)| format!("{own}: {}", speller.code(&field.ty)));
        let kind = match variant.fields {
            Fields::Unit => format!("const {}", speller.definition(speller.own_type)),
            _ => format!("variant {{ {} }}", Vec::from_iter(fields).join(", ")),
        };
        facts.push(format!("{name}::{}: {kind}", variant.ident));
    }
    if !is_non_exhaustive(&item.attrs) {
        facts.push(closed(name, item.variants.iter().map(|variant| variant.ident.to_string())));
    }
    facts
}

fn trait_facts(speller: Speller<'_>, name: &str, item: &ItemTrait) -> Vec<String> {
    let (mut facts, mut required) =
        (vec![format!("{name}: trait: {}", speller.code(&item.supertraits))], Vec::new());
    for member in &item.items {
        let (member, kind, has_default) = match member {
            TraitItem::Fn(item) => (&item.sig.ident, speller.signature(&item.sig), item.default.is_some()),
            TraitItem::Type(item) => (&item.ident, format!("type: {}", speller.code(&item.bounds)), false),
            TraitItem::Const(item) => {
                (&item.ident, format!("const {}", speller.code(&item.ty)), item.default.is_some())
            }
            _ => panic!("a member of {name} is made by a macro, and cannot be compared"),
        };
        facts.push(format!("{name}::{member}: {kind}"));
        required.extend((!has_default).then(|| member.to_string()));
    }
    facts.push(closed(name, required.into_iter()) + " without a default");
    facts
}

/// The fields, each with its name or number.
pub(super) fn named(fields: &Fields) -> impl Iterator<Item = (String, &Field)> {
    let numbered = fields.iter().enumerate();
    numbered
        .map(|(number, field)| (field.ident.as_ref().map_or(number.to_string(), ToString::to_string), field))
}

/// The fact that a program can list all members, in a literal, a `match` or an `impl`. One more member ends it.
fn closed(name: &str, members: impl Iterator<Item = String>) -> String {
    let members = Vec::from_iter(BTreeSet::from_iter(members)).join(", ");
    format!("{name}: has exactly {}", if members.is_empty() { "no members" } else { &members })
}

pub(super) fn is_non_exhaustive(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"))
}
