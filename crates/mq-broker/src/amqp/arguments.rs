//! The arguments of queues: which configs they stand for, and when two declarations mean the same.

use super::{QueueDeclaration, Refusal};
use mq_amqp_wire::{Table, Value};
use std::collections::BTreeMap;

/// RabbitMQ's defaults: how long a consumer may hold a message, in ms, and how often a quorum queue delivers one again.
const CONSUMER_TIMEOUT_MS: i64 = 30 * 60 * 1_000;
const QUORUM_REDELIVERIES_MAX_COUNT: i64 = 20;

pub(super) const DEAD_LETTER_EXCHANGE: &str = "x-dead-letter-exchange";
pub(super) const DEAD_LETTER_KEY: &str = "x-dead-letter-routing-key";
const QUEUE_TYPE: &str = "x-queue-type";

type Configs = BTreeMap<String, String>;

/// `classic`, `quorum` or `stream`.
pub(super) fn queue_type(arguments: &Table) -> &str {
    arguments.get(QUEUE_TYPE).and_then(Value::as_str).unwrap_or("classic")
}

/// The arguments of one declaration, for reading them one by one. `named` is the queue as errors name it.
struct Arguments<'a> {
    table: &'a Table,
    named: &'a str,
}

impl Arguments<'_> {
    fn invalid(&self, name: &str, why: impl std::fmt::Display) -> Refusal {
        Refusal::precondition_failed(format_args!("invalid arg '{name}' for {}: {why}", self.named))
    }

    fn read<'a, T>(
        &'a self,
        name: &str,
        expected: &str,
        read: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, Refusal> {
        let wrong =
            |value| self.invalid(name, format_args!("expected {expected}, got {}", shown(Some(value))));
        self.table.get(name).map(|value| read(value).ok_or_else(|| wrong(value))).transpose()
    }

    fn number(&self, name: &str, smallest: i64, largest: i64) -> Result<Option<i64>, Refusal> {
        let expected = format!("an integer from {smallest} to {largest}");
        self.read(name, &expected, |value| {
            value.as_i64().filter(|number| (smallest..=largest).contains(number))
        })
    }

    fn choice(&self, name: &str, choices: &[&str]) -> Result<Option<&str>, Refusal> {
        self.read(name, &choices.join(" or "), |value| value.as_str().filter(|word| choices.contains(word)))
    }

    fn name(&self, name: &str) -> Result<Option<&str>, Refusal> {
        self.read(name, "a string of at most 255 bytes", |value| {
            value.as_str().filter(|text| text.len() <= 255)
        })
    }
}

/// The configs of the queue, and those of its topic.
pub(super) fn configs(declared: &QueueDeclaration, named: &str) -> Result<(Configs, Configs), Refusal> {
    let arguments = Arguments { table: &declared.arguments, named };
    let kind = arguments.choice(QUEUE_TYPE, &["classic", "quorum", "stream"])?.unwrap_or("classic");
    let flags = [
        ("exclusive-owner", declared.is_exclusive),
        ("auto-delete", declared.is_auto_delete),
        ("non-durable", !declared.is_durable),
    ];
    if let Some((flag, _)) = flags.iter().find(|(_, is_set)| *is_set && kind != "classic") {
        return Err(Refusal::precondition_failed(format_args!("invalid property '{flag}' for {named}")));
    }
    let bytes_max = arguments.number("x-max-length-bytes", 0, i64::MAX)?;
    if kind == "stream" {
        let age_ms = arguments
            .read("x-max-age", "a number and one of Y, M, D, h, m, s", |value| age_ms(value.as_str()?))?;
        let retention = [("retention.ms", age_ms), ("retention.bytes", bytes_max)];
        return Ok((
            Configs::new(),
            retention.map(|(key, max)| (key.to_owned(), max.unwrap_or(-1).to_string())).into(),
        ));
    }
    let has_exchange = arguments.name(DEAD_LETTER_EXCHANGE)?.is_some();
    if arguments.name(DEAD_LETTER_KEY)?.is_some() && !has_exchange {
        return Err(arguments.invalid(DEAD_LETTER_KEY, "routing_key_but_no_dlx_defined"));
    }
    let limit = arguments.number("x-delivery-limit", i64::MIN, (i32::MAX - 1).into())?;
    let limit =
        limit.or((kind == "quorum").then_some(QUORUM_REDELIVERIES_MAX_COUNT)).filter(|limit| *limit >= 0);
    let numbers = [
        ("attempts.max", Some(limit.map_or(-1, |limit| limit + 1))),
        ("backoff.ms", Some(0)),
        ("idle.max.ms", arguments.number("x-expires", 1, i64::MAX)?),
        ("length.max", arguments.number("x-max-length", 0, i64::MAX)?),
        ("length.max.bytes", bytes_max),
        (
            "lock.ms",
            arguments.number("x-consumer-timeout", 1, i32::MAX.into())?.or(Some(CONSUMER_TIMEOUT_MS)),
        ),
        ("priority.max", arguments.number("x-max-priority", 0, 255)?),
        ("ttl.ms", arguments.number("x-message-ttl", 0, i64::MAX)?),
    ];
    let overflow = arguments.choice("x-overflow", &["drop-head", "reject-publish", "reject-publish-dlx"])?;
    let flag = |value: &Value| if let Value::Bool(flag) = value { Some(*flag) } else { None };
    let words = [
        ("auto.delete", "true", declared.is_auto_delete),
        ("dead.letters", "discard", !has_exchange),
        ("overflow", "refuse", overflow.is_some_and(|overflow| overflow != "drop-head")),
        (
            "single.consumer",
            "true",
            arguments.read("x-single-active-consumer", "true or false", flag)? == Some(true),
        ),
    ];
    let numbers = numbers.into_iter().filter_map(|(key, number)| Some((key.to_owned(), number?.to_string())));
    let words =
        words.into_iter().filter(|word| word.2).map(|(key, word, _)| (key.to_owned(), word.to_owned()));
    Ok((numbers.chain(words).collect(), [("cleanup.policy".to_owned(), "acked".to_owned())].into()))
}

/// Parses an age as RabbitMQ writes it, such as `7D`: a number and one of the units `Y`, `M`, `D`, `h`, `m` and `s`.
#[must_use]
pub fn age_ms(text: &str) -> Option<i64> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let units = [("Y", 365 * 86_400), ("M", 30 * 86_400), ("D", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];
    let seconds = units.iter().find(|known| known.0 == unit)?.1;
    i64::from(number.parse::<u32>().ok()?).checked_mul(seconds * 1_000)
}

/// Whether two values are the same, whatever the widths of their integers are. Clients choose these freely.
pub(super) fn is_same(one: &Value, other: &Value) -> bool {
    one == other || one.as_i64().is_some_and(|number| other.as_i64() == Some(number))
}

/// Checks that two declarations have the same values for the arguments that `counts` picks.
pub(super) fn check_equivalent(
    received: &Table,
    current: &Table,
    named: &str,
    counts: impl Fn(&str) -> bool,
) -> Result<(), Refusal> {
    let differs = |name: &&str| match (received.get(name), current.get(name)) {
        _ if *name == QUEUE_TYPE => queue_type(received) != queue_type(current),
        (Some(one), Some(other)) => !is_same(one, other),
        _ => true,
    };
    let mut names =
        received.0.iter().chain(&current.0).map(|(name, _)| name.as_str()).filter(|name| counts(name));
    match names.find(differs) {
        Some(name) => {
            Err(Refusal::inequivalent(name, named, shown(received.get(name)), shown(current.get(name))))
        }
        None => Ok(()),
    }
}

fn shown(value: Option<&Value>) -> String {
    match value {
        None => "none".to_owned(),
        Some(Value::Bool(flag)) => format!("'{flag}'"),
        Some(value) => match (value.as_i64(), value.as_str()) {
            (Some(number), _) => format!("'{number}'"),
            (_, Some(text)) => format!("'{text:.64}'"),
            _ => "a value of another type".to_owned(),
        },
    }
}

/// The arguments of a binding in one form for all clients, so that an equal binding has equal bytes.
pub(super) fn canonical(arguments: &Table) -> bytes::Bytes {
    let widened = |value: &Value| value.as_i64().map_or_else(|| value.clone(), Value::I64);
    let sorted = BTreeMap::from_iter(arguments.0.iter().map(|(name, value)| (name.clone(), widened(value))));
    if sorted.is_empty() { bytes::Bytes::new() } else { Table(sorted.into_iter().collect()).to_bytes() }
}
