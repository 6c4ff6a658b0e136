//! The one header in which a record keeps the exchange, the properties and the headers of its AMQP message, and what the
//! other protocols see of it.

use crate::{Properties, Table, Value};
use bytes::Bytes;
use std::fmt::Write;

/// The header with the name of the exchange, after one byte for its length, and then the properties as on the wire.
pub const AMQP_HEADER: &str = "mq-amqp";
/// Larger properties do not fit into a frame, and would end the connection of every consumer that gets them.
pub const PROPERTIES_BYTES_MAX: usize = 131_072 - 20;
/// The largest header that is decoded, in bytes: the properties of a dead letter have its history besides.
pub const DECODED_BYTES_MAX: usize = 3 * PROPERTIES_BYTES_MAX;

/// The exchange and the properties in an [`AMQP_HEADER`]. Any client can write that header, so it may be anything.
pub fn decode(header: &Bytes) -> Option<(String, Properties)> {
    if header.len() > DECODED_BYTES_MAX {
        return None;
    }
    let exchange_end = 1 + usize::from(*header.first()?);
    let exchange = str::from_utf8(header.get(1..exchange_end)?).ok()?;
    let properties = Properties::read(header.slice(exchange_end..)).ok()?;
    Some((exchange.to_owned(), properties))
}

/// An [`AMQP_HEADER`] as plain headers: the message's own under their names, and then its exchange and properties as
/// `amqp.content_type` and so on. Numbers become decimal text, and tables and arrays JSON. `None`: it cannot be decoded.
pub fn unpack(header: &Bytes) -> Option<Vec<(String, Option<Bytes>)>> {
    let (exchange, properties) = decode(header)?;
    let digits = |number: u64| Bytes::from(number.to_string());
    let named = [
        ("exchange", (!exchange.is_empty()).then(|| exchange.into())),
        ("content_type", properties.content_type),
        ("content_encoding", properties.content_encoding),
        ("delivery_mode", properties.delivery_mode.map(u64::from).map(digits)),
        ("priority", properties.priority.map(u64::from).map(digits)),
        ("correlation_id", properties.correlation_id),
        ("reply_to", properties.reply_to),
        ("expiration", properties.expiration),
        ("message_id", properties.message_id),
        ("timestamp", properties.timestamp.map(digits)),
        ("type", properties.kind),
        ("user_id", properties.user_id),
        ("app_id", properties.app_id),
        ("cluster_id", properties.cluster_id),
    ];
    let present = named.into_iter().filter(|(_, value)| value.is_some());
    let Table(own) = properties.headers.unwrap_or_default();
    let own = own.into_iter().map(|(name, value)| (name, as_text(value)));
    Some(own.chain(present.map(|(name, value)| (format!("amqp.{name}"), value))).collect())
}

fn as_text(value: Value) -> Option<Bytes> {
    match value {
        Value::Void => None,
        Value::Text(bytes) | Value::Bytes(bytes) => Some(bytes),
        other => {
            let mut json = String::new();
            write_json(&other, &mut json).expect("a string takes any text");
            Some(json.into())
        }
    }
}

fn write_json(value: &Value, json: &mut String) -> std::fmt::Result {
    match value {
        Value::Bool(flag) => write!(json, "{flag}"),
        Value::F32(number) if number.is_finite() => write!(json, "{number:?}"),
        Value::F64(number) if number.is_finite() => write!(json, "{number:?}"),
        Value::Void | Value::F32(_) | Value::F64(_) => write!(json, "null"),
        Value::Decimal(0, digits) => write!(json, "{}", digits.cast_signed()),
        Value::Decimal(places, digits) => write!(json, "{}e-{places}", digits.cast_signed()),
        Value::Timestamp(seconds) => write!(json, "{seconds}"),
        Value::Text(bytes) | Value::Bytes(bytes) => write_string(&String::from_utf8_lossy(bytes), json),
        Value::Array(values) => {
            json.push('[');
            for (at, value) in values.iter().enumerate() {
                json.push_str(if at == 0 { "" } else { "," });
                write_json(value, json)?;
            }
            json.write_char(']')
        }
        Value::Table(Table(entries)) => {
            json.push('{');
            for (at, (name, value)) in entries.iter().enumerate() {
                json.push_str(if at == 0 { "" } else { "," });
                write_string(name, json)?;
                json.push(':');
                write_json(value, json)?;
            }
            json.write_char('}')
        }
        integer => write!(json, "{}", integer.as_i64().expect("only the integers are left")),
    }
}

fn write_string(text: &str, json: &mut String) -> std::fmt::Result {
    json.push('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => write!(json, "\\{character}")?,
            ..' ' => write!(json, "\\u{:04x}", u32::from(character))?,
            _ => json.push(character),
        }
    }
    json.write_char('"')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_and_properties_become_text() {
        let death = Table::from_iter([("count", Value::I64(2)), ("why", "a \"b\"\n".into())]);
        let headers = Table::from_iter([
            ("region", "eu".into()),
            ("weight", Value::I16(-70)),
            ("share", Value::F32(0.1)),
            ("price", Value::Decimal(2, 1_999)),
            ("paid", Value::Bool(true)),
            ("none", Value::Void),
            ("x-death", Value::Array(vec![Value::Table(death), Value::F64(f64::NAN)])),
        ]);
        let mut packed = b"\x04shop".to_vec();
        let (kind, priority) = (Some("order".into()), Some(3));
        Properties { headers: Some(headers), kind, priority, ..Properties::default() }.write(&mut packed);

        let expected = [
            ("region", Some("eu")),
            ("weight", Some("-70")),
            ("share", Some("0.1")),
            ("price", Some("1999e-2")),
            ("paid", Some("true")),
            ("none", None),
            ("x-death", Some(r#"[{"count":2,"why":"a \"b\"\u000a"},null]"#)),
            ("amqp.exchange", Some("shop")),
            ("amqp.priority", Some("3")),
            ("amqp.type", Some("order")),
        ];
        let expected = expected.map(|(name, text)| (name.to_owned(), text.map(Bytes::from)));
        assert_eq!(unpack(&packed.into()), Some(expected.into()));
        assert_eq!(unpack(&Bytes::from("\x09short")), None);
    }
}
