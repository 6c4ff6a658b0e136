//! The exchange `x-consistent-hash`, which gives each key to one binding. The key of a binding is its weight.
//!
//! This is rendezvous hashing: each destination draws a number from the key and its own name, and the best draw wins. A
//! new or removed binding moves only the keys that it wins or had, and the order of binding plays no part. All brokers must
//! choose alike, so the functions here never change.

use crate::message::Message;
use crate::refusal::{PRECONDITION_FAILED, Refusal};
use mq_amqp_wire::{Table, Value};
use mq_broker::image::Binding;
use mq_types::mix::mix;
use mq_types::partitioner::murmur2;
use std::sync::Arc;

const HASH_HEADER: &str = "hash-header";
const HASH_PROPERTY: &str = "hash-property";
const PROPERTIES: [&str; 3] = ["message_id", "correlation_id", "timestamp"];

pub(crate) fn check_arguments(arguments: &Table) -> Result<(), Refusal> {
    let is_property = |value: &Value| value.as_str().is_some_and(|name| PROPERTIES.contains(&name));
    let problem = match (arguments.get(HASH_HEADER), arguments.get(HASH_PROPERTY)) {
        (Some(_), Some(_)) => "hash-header and hash-property are mutually exclusive",
        (Some(header), None) if header.as_str().is_none() => "hash-header must be a string",
        (None, Some(property)) if !is_property(property) => {
            "Unsupported property: hash-property must be message_id, correlation_id or timestamp"
        }
        _ => return Ok(()),
    };
    Err(PRECONDITION_FAILED.because(problem))
}

pub(crate) fn check_weight(key: &str) -> Result<(), Refusal> {
    match weight(key) {
        Some(_) => Ok(()),
        None => {
            Err(PRECONDITION_FAILED
                .because(format_args!("The binding key must be an integer above 0: '{key}'")))
        }
    }
}

fn weight(key: &str) -> Option<u32> {
    key.parse().ok().filter(|weight| *weight > 0)
}

/// The hash of what the exchange routes by: of each routing key, or of one header or property. A missing one is empty.
pub(super) fn hashes(arguments: &Table, message: &Message, keys: &[&str]) -> Vec<i32> {
    let text = |name| arguments.get(name).and_then(Value::as_str);
    let properties = &message.properties;
    let hashed = match (text(HASH_HEADER), text(HASH_PROPERTY)) {
        (Some(header), _) => message.header(header).map(bytes_of),
        (_, Some("message_id")) => properties.message_id.as_deref().map(<[u8]>::to_vec),
        (_, Some("correlation_id")) => properties.correlation_id.as_deref().map(<[u8]>::to_vec),
        (_, Some(_)) => properties.timestamp.map(|seconds| seconds.to_be_bytes().to_vec()),
        (None, None) => return keys.iter().map(|key| murmur2(key.as_bytes())).collect(),
    };
    vec![murmur2(&hashed.unwrap_or_default())]
}

/// Clients choose freely among the widths of numbers, and between texts and bytes.
fn bytes_of(value: &Value) -> Vec<u8> {
    match (value, value.as_i64()) {
        (_, Some(number)) => number.to_be_bytes().to_vec(),
        (Value::Text(bytes) | Value::Bytes(bytes), _) => bytes.to_vec(),
        _ => Table::from_iter([("", value.clone())]).to_bytes().into(),
    }
}

/// The binding that gets the messages with this hash.
pub(super) fn choose<'a>(bindings: &[&'a Arc<Binding>], hash: i32) -> Option<&'a Arc<Binding>> {
    let score = |binding: &Binding| {
        let name = murmur2(binding.destination.as_bytes());
        let draw = mix(u64::from(hash.cast_unsigned()) << 32 | u64::from(name.cast_unsigned()));
        // Between 0 and 1, without both. With this score, a binding wins in proportion to its weight.
        let uniform = ((draw >> 12) as f64 + 0.5) / (1_u64 << 52) as f64;
        f64::from(weight(&binding.key).unwrap_or(1)) / -uniform.ln()
    };
    let scored = bindings.iter().map(|binding| (score(binding), *binding));
    scored.max_by(|(one, _), (other, _)| one.total_cmp(other)).map(|(_, binding)| binding)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn destinations(weights: &[(&str, &str)]) -> Vec<String> {
        let binding = |(name, weight): &(&str, &str)| {
            Arc::new(Binding {
                key: (*weight).to_owned(),
                destination: (*name).to_owned(),
                ..Binding::default()
            })
        };
        let bindings = Vec::from_iter(weights.iter().map(binding));
        let bindings = Vec::from_iter(&bindings);
        let chosen = |key: u32| choose(&bindings, murmur2(key.to_string().as_bytes())).unwrap();
        (0..8_000).map(|key| chosen(key).destination.clone()).collect()
    }

    #[test]
    fn keys_are_spread_by_weight_and_a_new_binding_moves_only_its_own() {
        let before = destinations(&[("a", "1"), ("b", "1"), ("c", "2")]);
        for (name, expected_count) in [("a", 2_000), ("b", 2_000), ("c", 4_000)] {
            let count = before.iter().filter(|it| *it == name).count();
            assert!(count.abs_diff(expected_count) < 150, "{name} has {count}");
        }
        let after = destinations(&[("d", "4"), ("c", "2"), ("a", "1"), ("b", "1")]);
        assert!(before.iter().zip(&after).all(|(before, after)| before == after || after == "d"));
    }

    #[test]
    fn keys_stay_with_their_queues_in_later_versions() {
        assert_eq!(
            destinations(&[("a", "1"), ("b", "1"), ("c", "2")])[..24].concat(),
            "cbbacaacabcbbcbbbcabcbab"
        );
    }

    #[test]
    fn a_header_hashes_alike_in_any_width() {
        let arguments = Table::from_iter([(HASH_HEADER, "user".into())]);
        let hashed = |value: Value| {
            let mut message = Message::default();
            message.properties.headers = Some(Table::from_iter([("user", value)]));
            hashes(&arguments, &message, &["ignored", "keys"])
        };
        assert_eq!(hashed(Value::I8(7)), hashed(Value::I64(7)));
        assert_ne!(hashed(Value::I8(7)), hashed(Value::I8(8)));
    }
}
