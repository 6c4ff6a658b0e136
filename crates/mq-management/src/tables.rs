//! AMQP's tables as JSON, and back.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use mq_amqp_wire::{Table, Value};
use mq_broker::amqp::{NAME_BYTES_MAX, stored};
use mq_broker::api::{Error, invalid};
use serde_json::{Map, Value as Json};

/// A table may be as large as one that fits into a frame, in bytes.
const TABLE_BYTES_MAX: usize = 128 << 10;
/// The longest JSON text of a table, in bytes.
const TEXT_BYTES_MAX: usize = 4 * TABLE_BYTES_MAX;

/// Reads a JSON object as a table. An empty text is an empty table.
///
/// # Errors
/// The text is no object, or AMQP could not carry it.
pub fn parse_table(field: &'static str, text: &str) -> Result<Table, Error> {
    table_of(field, &parse(field, text)?)
}

/// A stored table as a JSON object.
pub fn table_text(table: &Bytes) -> String {
    stored_json(table).to_string()
}

/// Reads the JSON in a field of a call. An empty text is `null`.
pub(crate) fn parse(field: &'static str, text: &str) -> Result<Json, Error> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(invalid(field, format_args!("{} bytes; expected {TEXT_BYTES_MAX} at most", text.len())));
    }
    if text.trim().is_empty() {
        return Ok(Json::Null);
    }
    serde_json::from_str(text)
        .map_err(|error| invalid(field, format_args!("expected a JSON object: {error}")))
}

pub(crate) fn table_of(field: &'static str, json: &Json) -> Result<Table, Error> {
    let table = match json {
        Json::Object(object) => entries_of(field, object)?,
        // Erlang writes an empty table as a list.
        _ if is_empty(json) => Table::default(),
        _ => return Err(invalid(field, "expected an object")),
    };
    let bytes = table.to_bytes();
    if bytes.len() > TABLE_BYTES_MAX {
        return Err(invalid(
            field,
            format_args!("{} bytes; expected {TABLE_BYTES_MAX} at most", bytes.len()),
        ));
    }
    // A table that is nested too deeply could be stored, but would be read as an empty one.
    Table::from_bytes(bytes).map_err(|error| invalid(field, error))
}

pub(crate) fn is_empty(json: &Json) -> bool {
    match json {
        Json::Null => true,
        Json::Array(items) => items.is_empty(),
        Json::Object(object) => object.is_empty(),
        _ => false,
    }
}

fn entries_of(field: &'static str, object: &Map<String, Json>) -> Result<Table, Error> {
    let mut table = Table::default();
    for (name, json) in object {
        if name.len() > NAME_BYTES_MAX {
            return Err(invalid(field, format_args!("a name in it has more than {NAME_BYTES_MAX} bytes")));
        }
        table.0.push((name.clone(), value_of(field, json)?));
    }
    Ok(table)
}

fn value_of(field: &'static str, json: &Json) -> Result<Value, Error> {
    Ok(match json {
        Json::Null => Value::Void,
        Json::Bool(flag) => Value::Bool(*flag),
        Json::Number(number) => match number.as_i64() {
            Some(integer) => Value::I64(integer),
            None if number.is_u64() => return Err(invalid(field, format_args!("{number} is too large"))),
            None => Value::F64(number.as_f64().unwrap_or_default()),
        },
        Json::String(text) => text.as_str().into(),
        Json::Array(items) => {
            Value::Array(items.iter().map(|it| value_of(field, it)).collect::<Result<_, _>>()?)
        }
        Json::Object(object) => Value::Table(entries_of(field, object)?),
    })
}

pub(crate) fn stored_json(table: &Bytes) -> Json {
    table_json(&stored(table))
}

pub(crate) fn table_json(table: &Table) -> Json {
    // Of values with the same name the first counts, so that is inserted last.
    Json::Object(table.0.iter().rev().map(|(name, value)| (name.clone(), value_json(value))).collect())
}

fn value_json(value: &Value) -> Json {
    match value {
        Value::Void => Json::Null,
        Value::Bool(flag) => (*flag).into(),
        Value::F32(number) => (*number).into(),
        Value::F64(number) => (*number).into(),
        Value::Decimal(places, digits) => {
            (f64::from(digits.cast_signed()) / 10_f64.powi((*places).into())).into()
        }
        Value::Timestamp(seconds) => (*seconds).into(),
        Value::Text(bytes) | Value::Bytes(bytes) => text_json(bytes),
        Value::Array(values) => values.iter().map(value_json).collect(),
        Value::Table(table) => table_json(table),
        integer => integer.as_i64().into(),
    }
}

/// Bytes that are no UTF-8 are written as RabbitMQ writes them.
pub(crate) fn text_json(bytes: &[u8]) -> Json {
    match str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => format!("Not UTF-8, base64 is: {}", BASE64_STANDARD.encode(bytes)).into(),
    }
}
