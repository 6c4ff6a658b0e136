//! What clients have sent, as an audit line quotes it: bounded, and without secrets.

use mq_amqp_wire::{Table, Value};
use std::collections::BTreeMap;
use std::fmt::Display;

/// A longer text is cut. Every valid name is shorter.
const TEXT_BYTES_MAX: usize = 256;
/// A list ends with the item that passes this size, and says how many more it has.
pub(super) const LIST_BYTES_MAX: usize = 32 << 10;
/// The value of a config or an argument is left out if its name has one of these words. mq acts on no such value.
const SECRET_WORDS: [&str; 6] = ["password", "passwd", "secret", "token", "credential", "jaas"];
/// The arguments that send messages elsewhere. They come first, so that no client can push them off a long list.
const FORWARDING_ARGUMENTS: [&str; 3] =
    ["alternate-exchange", "x-dead-letter-exchange", "x-dead-letter-routing-key"];

pub(super) fn cut(text: &str) -> String {
    match text.len() > TEXT_BYTES_MAX {
        true => format!("{}…", &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]),
        false => text.to_owned(),
    }
}

pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", cut(text))
}

pub(super) fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    format!("[{}]", joined(items))
}

pub(super) fn configs(configs: &BTreeMap<String, String>) -> String {
    format!("{{{}}}", joined(configs.iter().map(|(name, value)| entry(name, || quoted(value)))))
}

pub(super) fn set_and_unset(set: &BTreeMap<String, String>, unset: &[String]) -> String {
    format!("set {}, unset {}", configs(set), list(unset.iter().map(|name| quoted(name))))
}

/// The stored arguments of an AMQP queue, exchange or binding as text for people, bounded and without secrets.
pub fn amqp_arguments(stored: &bytes::Bytes) -> String {
    let mut arguments = Table::from_bytes(stored.clone()).unwrap_or_default();
    let first = FORWARDING_ARGUMENTS.map(|name| Some((name.to_owned(), arguments.get(name)?.clone())));
    arguments.0.retain(|(name, _)| !FORWARDING_ARGUMENTS.contains(&name.as_str()));
    table(first.iter().flatten().chain(&arguments.0))
}

fn table<'a>(fields: impl Iterator<Item = &'a (String, Value)>) -> String {
    format!("{{{}}}", joined(fields.map(|(name, value)| entry(name, || amqp_value(value)))))
}

fn amqp_value(value: &Value) -> String {
    match value {
        Value::Bool(flag) => flag.to_string(),
        Value::Text(text) | Value::Bytes(text) => quoted(&String::from_utf8_lossy(text)),
        Value::Array(values) => cut(&list(values.iter().map(amqp_value))),
        Value::Table(inner) => cut(&table(inner.0.iter())),
        other => other.as_i64().map_or_else(|| format!("{other:?}"), |number| number.to_string()),
    }
}

fn entry(name: &str, value: impl FnOnce() -> String) -> String {
    let lower_case = name.to_ascii_lowercase();
    let is_secret = SECRET_WORDS.iter().any(|word| lower_case.contains(word));
    format!("{}: {}", quoted(name), if is_secret { "(hidden)".to_owned() } else { value() })
}

fn joined(items: impl IntoIterator<Item = impl Display>) -> String {
    let (mut items, mut text) = (items.into_iter(), String::new());
    while let Some(item) = items.next() {
        if text.len() > LIST_BYTES_MAX {
            return format!("{text}, and {} more", 1 + items.count());
        }
        text += if text.is_empty() { "" } else { ", " };
        text += &item.to_string();
    }
    text
}
