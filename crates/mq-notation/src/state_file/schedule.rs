//! The syntax of a schedule in a state file.
//!
//! TOML has neither nulls nor binary strings. An absent key or value is therefore null, and binary data is written in
//! hexadecimal under a name with `_hex`, as in the JSON of records.

use super::Spanned;
use crate::json_record::bytes;
use crate::units::interval_ms;
use bytes::Bytes;
use mq_proto::v1;
use serde::Deserialize;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use std::fmt;

/// A recurring schedule.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    /// The schedule's name.
    pub name: Spanned<String>,
    /// The topic that gets the record.
    pub topic: String,
    /// The cron expression; empty: none.
    #[serde(default)]
    pub cron: String,
    /// The time zone of `cron`; empty: UTC.
    #[serde(default)]
    pub zone: String,
    /// The interval, instead of `cron`.
    pub every: Option<Interval>,
    /// True if no tick is made up for after an outage.
    #[serde(default)]
    pub skip_missed: bool,
    /// True if a tick is skipped while the previous job is unfinished.
    #[serde(default)]
    pub skip_if_unfinished: bool,
    /// `None` leaves a pause as it is.
    pub paused: Option<bool>,
    /// True if an export has left out the record, because its caller may not read it.
    #[serde(default)]
    pub record_hidden: bool,
    key: Option<String>,
    key_hex: Option<String>,
    value: Option<String>,
    value_hex: Option<String>,
    #[serde(default, deserialize_with = "list_or_table")]
    headers: Vec<Header>,
}

/// A duration that is written with a unit.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct Interval {
    /// At least 1.
    pub ms: u64,
}

impl TryFrom<toml::Value> for Interval {
    type Error = &'static str;

    fn try_from(value: toml::Value) -> Result<Interval, &'static str> {
        // A number gets the same advice as a text without a unit.
        let ms = interval_ms(value.as_str().unwrap_or_default())?;
        Ok(Interval { ms: ms.unsigned_abs() })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    key: String,
    value: Option<String>,
    value_hex: Option<String>,
}

impl Schedule {
    /// The record that each tick appends.
    ///
    /// # Errors
    /// A key or value is given both as text and in hexadecimal, or its digits are invalid, or the entry contradicts
    /// `record_hidden`.
    pub fn record(&self) -> Result<v1::Record, String> {
        let header = |Header { key, value, value_hex }: &Header| {
            let value = text_or_hex("value", value.as_ref(), value_hex.as_ref());
            let value = value.map_err(|problem| format!("header {key:?}: {problem}"))?;
            Ok::<_, String>(v1::Header { key: key.clone(), value })
        };
        let record = v1::Record {
            key: text_or_hex("key", self.key.as_ref(), self.key_hex.as_ref())?,
            value: text_or_hex("value", self.value.as_ref(), self.value_hex.as_ref())?,
            headers: self.headers.iter().map(header).collect::<Result<_, _>>()?,
            ..v1::Record::default()
        };

        if self.record_hidden && record != v1::Record::default() {
            return Err("the entry has a key, value or headers; remove record_hidden to set them".to_owned());
        }
        Ok(record)
    }
}

fn text_or_hex(name: &str, text: Option<&String>, hex: Option<&String>) -> Result<Option<Bytes>, String> {
    bytes(name, text.cloned().map(Some), hex.cloned()).map(Option::flatten)
}

fn list_or_table<'de, D: Deserializer<'de>>(field: D) -> Result<Vec<Header>, D::Error> {
    field.deserialize_any(HeadersVisitor)
}

struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = Vec<Header>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"headers, such as { type = "paid" } or [{ key = "type", value = "paid" }]"#)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Vec<Header>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut table: A) -> Result<Vec<Header>, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = table.next_entry::<Spanned<String>, String>()? {
            entries.push(entry);
        }

        // The parser sorts a table by its keys, but the order of headers is part of a record.
        entries.sort_by_key(|(key, _)| key.span().start);
        let header = |(key, value): (Spanned<String>, String)| Header {
            key: key.into_inner(),
            value: Some(value),
            value_hex: None,
        };
        Ok(entries.into_iter().map(header).collect())
    }
}
