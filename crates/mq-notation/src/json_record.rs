//! Records as JSON objects, one per line. What [`Record`] writes, [`Line`] reads, so copied records keep their keys,
//! values, headers and timestamps, including nulls and binary data.
//!
//! A line with a `topic` or an `offset` is a copy, and its `partition` only says where it was read. In a topic with
//! another number of partitions, that partition would separate the record from the later ones of its key.

use bytes::Bytes;
use mq_proto::v1;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use std::fmt;

use crate::time::{timestamp_ms, timestamp_of_ms};

/// A record as `consume` prints it, one per line, and as `produce -f json` reads it. Keys and values that are not UTF-8
/// are in `key_hex` and `value_hex` instead.
#[derive(Debug, Serialize)]
pub struct Record<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    /// `None`: null.
    #[serde(flatten, serialize_with = "key_field")]
    pub key: Option<&'a [u8]>,
    /// `None`: null.
    #[serde(flatten, serialize_with = "value_field")]
    pub value: Option<&'a [u8]>,
    headers: Vec<Header<'a>>,
}

/// A record that has no place in a log yet, such as that of a schedule. Its fields are written like those of [`Record`].
#[derive(Debug, Serialize)]
pub struct Content<'a> {
    /// `None`: null.
    #[serde(flatten, serialize_with = "key_field")]
    pub key: Option<&'a [u8]>,
    /// `None`: null.
    #[serde(flatten, serialize_with = "value_field")]
    pub value: Option<&'a [u8]>,
    /// The headers, in their order.
    pub headers: Vec<Header<'a>>,
}

/// A header of a record.
#[derive(Debug, Serialize)]
pub struct Header<'a> {
    /// The header's name.
    pub key: &'a str,
    /// `None`: null.
    #[serde(flatten, serialize_with = "value_field")]
    pub value: Option<&'a [u8]>,
}

impl<'a> From<&'a v1::Header> for Header<'a> {
    fn from(header: &'a v1::Header) -> Header<'a> {
        Header { key: &header.key, value: header.value.as_deref() }
    }
}

impl<'a> Content<'a> {
    /// The record that consists of these parts.
    pub fn new(key: Option<&'a [u8]>, value: Option<&'a [u8]>, headers: &'a [v1::Header]) -> Content<'a> {
        Content { key, value, headers: headers.iter().map(Header::from).collect() }
    }
}

impl<'a> Record<'a> {
    /// The record as `consume -o json` prints it.
    pub fn new(topic: &'a str, partition: i32, record: &'a v1::Record) -> Record<'a> {
        Record {
            topic,
            partition,
            offset: record.offset,
            timestamp_ms: timestamp_ms(record.timestamp.as_ref()),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: record.headers.iter().map(Header::from).collect(),
        }
    }

    /// The same record with another value.
    #[must_use]
    pub fn with_value(self, value: Option<&'a [u8]>) -> Record<'a> {
        Record { value, ..self }
    }
}

fn key_field<S: serde::Serializer>(bytes: &Option<&[u8]>, out: S) -> Result<S::Ok, S::Error> {
    bytes_field(("key", "key_hex"), *bytes, out)
}

fn value_field<S: serde::Serializer>(bytes: &Option<&[u8]>, out: S) -> Result<S::Ok, S::Error> {
    bytes_field(("value", "value_hex"), *bytes, out)
}

pub(crate) fn bytes_field<S: serde::Serializer>(
    (as_text, as_hex): (&'static str, &'static str),
    bytes: Option<&[u8]>,
    out: S,
) -> Result<S::Ok, S::Error> {
    use serde::ser::SerializeMap;

    let mut map = out.serialize_map(Some(1))?;
    match bytes.map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes)) {
        None => map.serialize_entry(as_text, &None::<&str>)?,
        Some(Ok(text)) => map.serialize_entry(as_text, text)?,
        Some(Err(bytes)) => map.serialize_entry(as_hex, &encode_hex(bytes))?,
    }
    map.end()
}

/// A record to be appended.
#[derive(Debug)]
pub struct Line {
    /// The partition to write to; `None`: the key decides.
    pub partition: Option<i32>,
    /// The partition that a copy was read from.
    pub source_partition: Option<i32>,
    /// The record, without an offset.
    pub record: v1::Record,
}

/// How the partition of a copy is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyPlacement {
    /// As for a new record.
    ByKey,
    /// By its key. Copies without one stay together if they come from one partition, so that they keep their order.
    ByKeyOrSource {
        /// The number of partitions of the target.
        partition_count: i32,
    },
    /// A copy goes to the partition that it was read from.
    SourcePartition,
}

/// One line of input. Unknown fields are refused, since a mistyped `value` would store a null.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonRecord {
    partition: Option<i32>,
    timestamp_ms: Option<i64>,
    #[serde(default, deserialize_with = "text_or_json")]
    key: Option<Option<String>>,
    key_hex: Option<String>,
    #[serde(default, deserialize_with = "text_or_json")]
    value: Option<Option<String>>,
    value_hex: Option<String>,
    #[serde(default, deserialize_with = "list_or_object")]
    headers: Vec<JsonHeader>,
    /// The topic that the record was copied from. The caller names the target.
    topic: Option<IgnoredAny>,
    /// The offset in that topic. The broker assigns a new one.
    offset: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonHeader {
    key: String,
    #[serde(default, deserialize_with = "text_or_json")]
    value: Option<Option<String>>,
    value_hex: Option<String>,
}

/// A header's value in an object of headers.
#[derive(Deserialize)]
struct HeaderValue(#[serde(deserialize_with = "text_or_json")] Option<Option<String>>);

/// Reads the members of an object in their order, and keeps repeated names, as a list of headers does.
struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = Vec<JsonHeader>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"headers, such as {"type":"paid"} or [{"key":"type","value":"paid"}]"#)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Vec<JsonHeader>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Vec<JsonHeader>, A::Error> {
        let mut headers = Vec::new();
        while let Some((key, HeaderValue(value))) = object.next_entry()? {
            headers.push(JsonHeader { key, value, value_hex: None });
        }
        Ok(headers)
    }
}

fn list_or_object<'de, D: Deserializer<'de>>(field: D) -> Result<Vec<JsonHeader>, D::Error> {
    field.deserialize_any(HeadersVisitor)
}

impl Line {
    /// Parses one line.
    ///
    /// # Errors
    /// What is wrong with the line, for people.
    pub fn parse(line: &[u8]) -> Result<Line, String> {
        // Serde would also take the fields from an array, by their positions.
        if line.trim_ascii_start().starts_with(b"[") {
            return Err("this is an array; expected one object on each line".to_owned());
        }
        let JsonRecord { partition, timestamp_ms, key, key_hex, value, value_hex, headers, topic, offset } =
            serde_json::from_slice(line).map_err(|error| error.to_string())?;
        if let Some(partition) = partition.filter(|&partition| partition < 0) {
            return Err(format!("{partition} is not a partition"));
        }
        let header = |JsonHeader { key, value, value_hex }| {
            let value = bytes("value", value, value_hex)?.ok_or("a header has no \"value\"")?;
            Ok::<_, String>(v1::Header { key, value })
        };
        let record = v1::Record {
            key: bytes("key", key, key_hex)?.flatten(),
            value: bytes("value", value, value_hex)?
                .ok_or("there is no \"value\"; write null to send a tombstone")?,
            headers: headers.into_iter().map(header).collect::<Result<_, _>>()?,
            timestamp: timestamp_ms.filter(|&ms| ms != -1).map(timestamp_of_ms), // -1: not known
            offset: 0,
        };
        if topic.is_some() || offset.is_some() {
            return Ok(Line { partition: None, source_partition: partition, record });
        }
        Ok(Line { partition, source_partition: None, record })
    }

    /// True if this is a copy that has no key to choose its partition.
    pub fn is_keyless_copy(&self) -> bool {
        self.source_partition.is_some() && self.record.key.is_none()
    }

    /// The partition to write to; `None`: the key decides.
    pub fn target_partition(&self, placement: CopyPlacement) -> Option<i32> {
        let of_copy = match placement {
            CopyPlacement::SourcePartition => self.source_partition,
            CopyPlacement::ByKeyOrSource { partition_count } if self.is_keyless_copy() => {
                self.source_partition.and_then(|source| source.checked_rem(partition_count))
            }
            CopyPlacement::ByKey | CopyPlacement::ByKeyOrSource { .. } => None,
        };
        self.partition.or(of_copy)
    }
}

/// The bytes of a field given either as text, or as hexadecimal digits under its name with `_hex`. `None` means that
/// the field is absent, `Some(None)` that it is null.
///
/// # Errors
/// Both forms are given, or the digits are invalid.
pub fn bytes(
    name: &str,
    text: Option<Option<String>>,
    hex: Option<String>,
) -> Result<Option<Option<Bytes>>, String> {
    match (text, hex) {
        (Some(_), Some(_)) => {
            Err(format!("{name} and {name}_hex are mutually exclusive: leave one of them out"))
        }
        (text, None) => Ok(text.map(|text| text.map(Bytes::from))),
        (None, Some(hex)) => match decode_hex(&hex) {
            Some(bytes) => Ok(Some(Some(bytes.into()))),
            None => Err(format!("{name}_hex is not pairs of hexadecimal digits")),
        },
    }
}

/// Bytes as they stand in `value_hex`.
pub fn encode_hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

fn decode_hex(hex: &str) -> Option<Vec<u8>> {
    let (pairs, []) = hex.as_bytes().as_chunks::<2>() else { return None };
    let digit = |digit: u8| char::from(digit).to_digit(16).map(|digit| digit as u8); // below 16
    pairs.iter().map(|&[high, low]| Some(digit(high)? << 4 | digit(low)?)).collect()
}

/// The text of a string, or any other JSON as it is written, so that no digit of a number is lost. Null is `Some(None)`, which
/// distinguishes it from an absent field.
///
/// # Errors
/// The field is not valid JSON.
pub fn text_or_json<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Option<String>>, D::Error> {
    let json = <&RawValue>::deserialize(field)?.get();
    match json.as_bytes() {
        b"null" => Ok(Some(None)),
        [b'"', ..] => serde_json::from_str(json).map(|text| Some(Some(text))).map_err(D::Error::custom),
        _ => Ok(Some(Some(json.to_owned()))),
    }
}
