//! Spells types and signatures in one way, whatever the imports, the formatting and the names of parameters are.

use std::cell::RefCell;

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::spanned::Spanned;
use syn::{FnArg, Generics, ReturnType, Signature};

use super::sources::{AbsolutePath, Sources};

/// Spells the code of one module.
#[derive(Clone, Copy)]
pub(super) struct Speller<'a> {
    pub(super) sources: &'a Sources,
    pub(super) module: &'a [String],
    /// What `Self` stands for.
    pub(super) own_type: &'a [String],
    /// Collects the definitions in `mq-types` that were spelled.
    pub(super) exposed: &'a RefCell<Vec<AbsolutePath>>,
}

impl Speller<'_> {
    pub(super) fn code(self, code: &impl Spanned) -> String {
        let source = code.span().source_text().unwrap_or_default();
        self.tokens(source.parse().expect("a part of a file consists of tokens"))
    }

    /// A signature without the name of its function and of its parameters.
    pub(super) fn signature(self, signature: &Signature) -> String {
        let inputs = signature.inputs.iter().map(|input| match input {
            FnArg::Receiver(receiver) => self.code(receiver).trim_start_matches("mut ").to_owned(),
            FnArg::Typed(typed) => self.code(&typed.ty),
        });
        let output = match &signature.output {
            ReturnType::Default => String::new(),
            ReturnType::Type(_, output) => format!(" -> {}", self.code(output)),
        };
        format!(
            "{}{}fn{}({}){output}{}",
            if signature.constness.is_some() { "const " } else { "" },
            if signature.asyncness.is_some() { "async " } else { "" },
            self.parameters(&signature.generics),
            Vec::from_iter(inputs).join(", "),
            self.conditions(&signature.generics)
        )
    }

    /// The generic parameters, in their brackets.
    pub(super) fn parameters(self, generics: &Generics) -> String {
        if generics.params.is_empty() { String::new() } else { format!("<{}>", self.code(&generics.params)) }
    }

    /// The `where` clause, with a space before it.
    pub(super) fn conditions(self, generics: &Generics) -> String {
        generics.where_clause.as_ref().map_or_else(String::new, |clause| format!(" {}", self.code(clause)))
    }

    /// A definition keeps its name when it moves to another private module, so such modules are left out.
    pub(super) fn definition(self, path: &[String]) -> String {
        let is_type = |segment: &&String| segment.starts_with(char::is_uppercase);
        let types = path.iter().skip_while(|segment| !is_type(segment)).map(String::as_str);
        let name = Vec::from_iter(types).join("::");
        match Vec::from_iter(path.iter().map(String::as_str)).as_slice() {
            ["mq_proto", ..] => path[1..].join("::"),
            ["mq_types", ..] => {
                self.exposed.borrow_mut().push(path.to_vec());
                format!("mq_types::{name}")
            }
            [.., last] if name.is_empty() => (*last).to_owned(),
            _ => name,
        }
    }

    fn tokens(self, tokens: TokenStream) -> String {
        let (tokens, mut text) = (Vec::from_iter(tokens), String::new());
        let mut rest = tokens.as_slice();
        while let Some((token, after)) = rest.split_first() {
            rest = after;
            match token {
                TokenTree::Punct(_) if is_separator(token, rest) && !text.ends_with('>') => rest = &rest[1..],
                TokenTree::Punct(punct) => match punct.as_char() {
                    ',' if rest.first().is_none_or(|next| is_punct(next, '>')) => {}
                    '>' if text.ends_with('-') => text.replace_range(text.len() - 1.., " -> "),
                    spaced @ (',' | ':' | ';') => text += &format!("{spaced} "),
                    spaced @ ('+' | '=') => text += &format!(" {spaced} "),
                    other => text.push(other),
                },
                TokenTree::Group(group) => {
                    let inner = self.tokens(group.stream());
                    text += &match group.delimiter() {
                        Delimiter::Bracket => format!("[{inner}]"),
                        _ => format!("({inner})"),
                    };
                }
                TokenTree::Literal(literal) => text += &literal.to_string(),
                TokenTree::Ident(first) => {
                    let mut path = vec![first.to_string()];
                    while let [colon, second, TokenTree::Ident(next), after @ ..] = rest
                        && is_punct(colon, ':')
                        && is_punct(second, ':')
                        && !["dyn", "impl", "mut", "where"].contains(&path[0].as_str())
                    {
                        path.push(next.to_string());
                        rest = after;
                    }
                    if text.ends_with(|last: char| last.is_alphanumeric() || last == '_') {
                        text.push(' ');
                    }
                    text += &self.path(&path);
                }
            }
        }
        text.replace(": : ", "::")
    }

    fn path(self, written: &[String]) -> String {
        match written {
            [own] if own == "Self" && !self.own_type.is_empty() => self.definition(self.own_type),
            [word] if word.starts_with(char::is_lowercase) => word.clone(),
            _ => self.definition(&self.sources.resolve(self.module, written)),
        }
    }
}

fn is_punct(token: &TokenTree, wanted: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == wanted)
}

/// Whether these tokens begin with `::`.
fn is_separator(token: &TokenTree, rest: &[TokenTree]) -> bool {
    matches!(token, TokenTree::Punct(colon) if colon.as_char() == ':' && colon.spacing() == proc_macro2::Spacing::Joint)
        && rest.first().is_some_and(|next| is_punct(next, ':'))
}
