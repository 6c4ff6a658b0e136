//! Writes the lines of `tests/baselines/program.txt`: Rust that names each member of an item as a program would.
//! `frozen_program` compiles them, and defines the names that they use.

use syn::{
    Field, Fields, FnArg, ImplItem, Item, ItemEnum, ItemImpl, ItemStruct, ItemTrait, Signature, TraitItem,
};

use super::items::{is_non_exhaustive, named};
use super::sources::is_public;
use super::spelling::Speller;

/// The lines for an item that programs know as `name`.
pub(super) fn item_lines(speller: Speller<'_>, name: &str, item: &Item) -> Vec<String> {
    match item {
        Item::Const(_) | Item::Static(_) => vec![line(&format!("&{name}"))],
        Item::Fn(item) => vec![line(&call(speller, name, &item.sig))],
        Item::Struct(item) => struct_lines(name, item),
        Item::Enum(item) => vec![line(&exhaustive_match(name, item))],
        Item::Trait(item) => vec![implementation(speller, name, item)],
        _ => Vec::new(),
    }
}

/// The lines for the public methods and constants of an `impl` block.
pub(super) fn impl_lines(speller: Speller<'_>, name: &str, block: &ItemImpl) -> Vec<String> {
    // The generic types with methods are the generated clients and servers. A server's methods take any type.
    let is_generic = block.generics.type_params().next().is_some();
    let owner = if is_generic { format!("{name}::<Channel>") } else { name.to_owned() };

    let uses = block.items.iter().filter_map(|item| match item {
        ImplItem::Const(item) if is_public(&item.vis) => Some(format!("{owner}::{}", item.ident)),
        ImplItem::Fn(item) if is_public(&item.vis) => {
            Some(call(speller, &format!("{owner}::{}", item.sig.ident), &item.sig))
        }
        _ => None,
    });
    uses.map(|expression| line(&expression)).collect()
}

fn line(expression: &str) -> String {
    format!("compiles!({expression});")
}

fn struct_lines(name: &str, item: &ItemStruct) -> Vec<String> {
    let public = Vec::from_iter(named(&item.fields).filter(|(_, field)| is_public(&field.vis)));
    let mut lines = Vec::new();

    if public.len() == item.fields.len() && !is_non_exhaustive(&item.attrs) {
        lines.push(line(&with_fields(name, &item.fields, "any()")));
    } else {
        lines.push(format!("const _: () = {{ use {name}; }};"));
        lines.extend(public.iter().map(|(field, _)| line(&format!("any::<{name}>().{field}"))));
    }

    let methods = public.iter().flat_map(|(own, field)| accessors(own, field));
    lines.extend(methods.map(|method| line(&format!("{name}::{method}"))));
    lines
}

/// The methods that prost derives for a field. They are in no source.
fn accessors(name: &str, field: &Field) -> Vec<String> {
    let mut lists = field.attrs.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    let Some(list) = lists.find(|list| list.path.is_ident("prost")) else { return Vec::new() };
    let has = |word: &str| list.tokens.clone().into_iter().any(|token| token.to_string() == word);

    if has("enumeration") {
        let verb = if has("repeated") { "push" } else { "set" };
        return vec![name.to_owned(), format!("{verb}_{}", name.trim_start_matches("r#"))];
    }
    if has("optional") && !has("message") { vec![name.to_owned()] } else { Vec::new() }
}

fn exhaustive_match(name: &str, item: &ItemEnum) -> String {
    let mut patterns = Vec::new();
    for variant in &item.variants {
        let path = format!("E::{}", variant.ident);
        patterns.push(match &variant.fields {
            _ if is_non_exhaustive(&variant.attrs) => format!("{path} {{ .. }}"),
            Fields::Unit => path,
            fields => with_fields(&path, fields, "_"),
        });
    }
    if is_non_exhaustive(&item.attrs) {
        patterns.push("_".to_owned());
    }
    format!("{{ use {name} as E; match any::<E>() {{ {} => () }} }}", patterns.join(" | "))
}

/// A literal or a pattern, in which each field has this value.
fn with_fields(path: &str, fields: &Fields, value: &str) -> String {
    let fields = Vec::from_iter(named(fields).map(|(name, _)| format!("{name}: {value}")));
    format!("{path} {{ {} }}", fields.join(", "))
}

fn call(speller: Speller<'_>, path: &str, signature: &Signature) -> String {
    let arguments = signature.inputs.iter().map(|input| {
        let concrete = match input {
            FnArg::Receiver(_) => None,
            FnArg::Typed(typed) => concrete_type(&speller.code(&typed.ty)),
        };
        concrete.map_or_else(|| "any()".to_owned(), |concrete| format!("any::<{concrete}>()"))
    });
    let call = format!("{path}({})", Vec::from_iter(arguments).join(", "));
    if signature.asyncness.is_some() { format!("is_send({call})") } else { call }
}

/// A type that a generic parameter takes. `None`: the compiler can infer it.
fn concrete_type(parameter: &str) -> Option<String> {
    if let Some(tuple) = parameter.strip_prefix('(').and_then(|open| open.strip_suffix(')')) {
        let members =
            tuple.split(", ").map(|member| concrete_type(member).unwrap_or_else(|| member.to_owned()));
        return Some(format!("({})", Vec::from_iter(members).join(", ")));
    }

    let (outer, inner) = match parameter.strip_suffix('>') {
        Some(open) => open.split_once('<')?,
        None => (parameter, ""),
    };
    let inner = inner.split_once(" = ").map_or(inner, |(_, associated)| associated);
    let concrete_inner = || concrete_type(inner).unwrap_or_else(|| inner.to_owned());

    Some(match outer {
        "impl Into" | "impl IntoRequest" => concrete_inner(),
        "impl AsRef" => format!("&{}", concrete_inner()),
        "impl IntoIterator" => format!("Vec<{}>", concrete_inner()),
        "impl IntoStreamingRequest" => format!("Pending<{}>", concrete_inner()),
        "impl Fn() -> String + Send + Sync + 'static" => "fn() -> String".to_owned(),
        "impl Fn() -> Result<String, E> + Send + Sync + 'static" => {
            "fn() -> Result<String, String>".to_owned()
        }
        "D" => "String".to_owned(),      // the endpoint of a generated `connect`
        "F" => "Interceptor".to_owned(), // of `with_interceptor`
        "I" => "Vec<String>".to_owned(), // the endpoints of `Client::connect`
        _ if outer.starts_with("impl ") => panic!("add a type for `{parameter}` here"),
        _ => return None,
    })
}

/// A server that defines every member of its trait.
fn implementation(speller: Speller<'_>, name: &str, item: &ItemTrait) -> String {
    let members = item.items.iter().map(|member| match member {
        TraitItem::Fn(method) => {
            let signature = speller.signature(&method.sig).replacen("&self, ", "&self, _: ", 1);
            signature.replacen("fn", &format!("fn {}", method.sig.ident), 1) + " { any() }"
        }
        TraitItem::Type(stream) => {
            format!("type {} = Pin<Box<dyn {}>>;", stream.ident, speller.code(&stream.bounds))
        }
        _ => panic!("{name} has a member that is neither a method nor a type"),
    });
    let members = Vec::from_iter(members).join(" ");
    format!(
        "const _: () = {{ struct Server; #[tonic::async_trait] impl {name} for Server {{ {members} }} }};"
    )
}
