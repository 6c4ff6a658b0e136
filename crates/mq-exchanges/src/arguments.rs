//! The arguments of queues, consumers and policies: which are valid, and when two declarations mean the same.

use crate::message::TTL_MS_MAX;
use crate::refusal::{PRECONDITION_FAILED, Refusal};
use mq_amqp_wire::{Table, Value};
use mq_broker::amqp::QueueType::{self, Classic, Quorum, Stream};
use mq_broker::amqp::{
    ALTERNATE_EXCHANGE, CONSUMER_TIMEOUT, DEAD_LETTER_EXCHANGE, DEAD_LETTER_KEY, DEAD_LETTER_STRATEGY,
    DELIVERY_LIMIT, DerivedConfigs, MAX_PRIORITY, OVERFLOW, PolicyKey, QUEUE_TYPE, age_ms,
};
use mq_broker::api::{Error, invalid};
use mq_broker::controller::Declare;
use std::collections::BTreeMap;
use std::fmt::Display;

/// What a client declares a queue to be.
#[derive(Clone, Debug, Default)]
pub struct QueueDeclaration {
    /// Only compared: everything is durable.
    pub is_durable: bool,
    /// Whether it belongs to this connection, and ends with it.
    pub is_exclusive: bool,
    /// Whether it ends with its last consumer.
    pub is_auto_delete: bool,
    /// The queue's arguments.
    pub arguments: Table,
}

impl QueueDeclaration {
    /// Gives the queue the default type of its virtual host, if it has no type and can have that one.
    pub(crate) fn use_default_type(&mut self, default_type: &str) {
        let can_have_any = self.is_durable && !self.is_exclusive && !self.is_auto_delete;
        let has_type = self.arguments.get(QUEUE_TYPE).is_some_and(|kind| kind.as_str() != Some("undefined"));
        if can_have_any && !has_type && !["", "classic"].contains(&default_type) {
            self.arguments.set(QUEUE_TYPE, default_type.into());
        }
    }
}

/// The values that an argument may have.
#[derive(Clone, Copy)]
enum Values {
    /// Integers of any width, from one to the other.
    Integers(i64, i64),
    Words(&'static [&'static str]),
    /// Texts that can name an exchange or be a routing key.
    Names,
    Flags,
    Ages,
    All,
}

/// An argument, the types of queues that take it, and its values.
type Definition = (&'static str, &'static [QueueType], Values);

const ALL_TYPES: &[QueueType] = &[Classic, Quorum, Stream];
const NO_STREAMS: &[QueueType] = &[Classic, Quorum];
const FROM_0: Values = Values::Integers(0, i64::MAX);
const FROM_1: Values = Values::Integers(1, i64::MAX);

/// RabbitMQ's arguments of queues. It refuses those of other types, and a second declaration compares only the others.
const OF_QUEUES: [Definition; 22] = [
    (QUEUE_TYPE, ALL_TYPES, Values::Words(&["classic", "quorum", "stream", "undefined"])),
    ("x-expires", NO_STREAMS, Values::Integers(1, TTL_MS_MAX)),
    ("x-message-ttl", NO_STREAMS, Values::Integers(0, TTL_MS_MAX)),
    (DEAD_LETTER_EXCHANGE, NO_STREAMS, Values::Names),
    (DEAD_LETTER_KEY, NO_STREAMS, Values::Names),
    (DEAD_LETTER_STRATEGY, &[Quorum], Values::Words(&["at-most-once", "at-least-once"])),
    ("x-max-length", NO_STREAMS, FROM_0),
    ("x-max-length-bytes", ALL_TYPES, FROM_0),
    (MAX_PRIORITY, &[Classic], Values::Integers(0, 255)),
    (OVERFLOW, NO_STREAMS, Values::Words(&["drop-head", "reject-publish", "reject-publish-dlx"])),
    ("x-single-active-consumer", NO_STREAMS, Values::Flags),
    (DELIVERY_LIMIT, &[Quorum], Values::Integers(i64::MIN, i64::MAX)),
    ("x-quorum-initial-group-size", &[Quorum], FROM_1),
    ("x-initial-cluster-size", &[Stream], FROM_1),
    ("x-max-age", &[Stream], Values::Ages),
    ("x-stream-max-segment-size-bytes", &[Stream], Values::Integers(0, 3_000_000_000)),
    // The rest change nothing that a client could see.
    ("x-max-in-memory-length", &[Quorum], FROM_0),
    ("x-max-in-memory-bytes", &[Quorum], FROM_0),
    ("x-queue-mode", &[Classic], Values::Words(&["default", "lazy"])),
    ("x-queue-version", &[Classic], Values::Integers(1, 2)),
    ("x-queue-master-locator", &[Classic], Values::All),
    (
        "x-queue-leader-locator",
        ALL_TYPES,
        Values::Words(&["client-local", "balanced", "random", "least-leaders", "min-masters"]),
    ),
];
/// Arguments that both types of queues take here, although RabbitMQ has them only for one.
const SHARED: [&str; 2] = [MAX_PRIORITY, DELIVERY_LIMIT];
/// Arguments that no declaration compares, and that other types of queues ignore.
const UNCOMPARED: [Definition; 3] = [
    (CONSUMER_TIMEOUT, NO_STREAMS, FROM_1),
    ("x-stream-filter-size-bytes", &[Stream], Values::Integers(16, 255)),
    ("x-delayed-retry-type", &[Quorum], Values::Words(&["disabled"])),
];
/// The arguments of consumers. The reader of a stream checks the values of its own.
const OF_CONSUMERS: [Definition; 4] = [
    ("x-priority", NO_STREAMS, Values::Integers(i64::MIN, i64::MAX)),
    ("x-stream-offset", &[Stream], Values::All),
    ("x-stream-filter", &[Stream], Values::All),
    ("x-stream-match-unfiltered", &[Stream], Values::All),
];

impl Values {
    /// What was expected instead of this value; `None`: it is one of these.
    fn expected_instead_of(self, value: &Value) -> Option<String> {
        let (number, text) = (value.as_i64(), value.as_str());
        Some(match self {
            Values::Integers(min, max) if number.is_none_or(|it| !(min..=max).contains(&it)) => {
                format!("an integer from {min} to {max}")
            }
            Values::Words(words) if text.is_none_or(|it| !words.contains(&it)) => words.join(" or "),
            Values::Names if text.is_none_or(|it| it.len() > 255) => {
                "a string of at most 255 bytes".to_owned()
            }
            Values::Flags if !matches!(value, Value::Bool(_)) => "true or false".to_owned(),
            Values::Ages if text.and_then(age_ms).is_none() => {
                "a number from 1 up and one of Y, M, D, h, m, s".to_owned()
            }
            _ => return None,
        })
    }
}

/// Checks the arguments that these definitions name. `named` is the queue as errors name it.
fn check<'a>(
    definitions: impl IntoIterator<Item = &'a Definition>,
    arguments: &Table,
    kind: QueueType,
    named: &str,
) -> Result<(), Refusal> {
    for (name, types, values) in definitions {
        let Some(value) = arguments.get(name) else { continue };
        let is_taken = types.contains(&kind) || (kind != Stream && SHARED.contains(name));
        let why = match values.expected_instead_of(value) {
            _ if !is_taken => format!(" of queue type rabbit_{}_queue", kind.name()),
            Some(expected) => format!(": expected {expected}, got {}", shown(Some(value))),
            None => continue,
        };
        return Err(PRECONDITION_FAILED.because(format_args!("invalid arg '{name}' for {named}{why}")));
    }
    Ok(())
}

/// Checks the arguments of a consumer of this type of queue.
pub(crate) fn check_consumer(arguments: &Table, kind: QueueType, named: &str) -> Result<(), Refusal> {
    check(&OF_CONSUMERS, arguments, kind, named)
}

/// Checks the keys and the values of a policy's definition.
pub(crate) fn check_policy_definition(definition: &Table) -> Result<(), Error> {
    for (name, value) in &definition.0 {
        let Some(key) = PolicyKey::named(name) else {
            return Err(invalid(
                "definition",
                format_args!("mq does not support the key {name:?}; remove it"),
            ));
        };
        let argument = key.argument();
        let of_argument = OF_QUEUES.iter().chain(&UNCOMPARED).find(|(name, ..)| *name == argument);
        let values = match of_argument {
            _ if name == ALTERNATE_EXCHANGE => Values::Names,
            Some((_, _, values)) if key.has_effect() => *values,
            _ => Values::All,
        };
        if let Some(expected) = values.expected_instead_of(value) {
            let problem = format_args!("{name}: expected {expected}, got {}", shown(Some(value)));
            return Err(invalid("definition", problem));
        }
    }
    Ok(())
}

/// Checks the declaration of a new queue. Returns its configs, those of its topic, and its number of replicas.
pub(crate) fn plan(declared: &QueueDeclaration, named: &str) -> Result<Declare, Refusal> {
    let (arguments, kind) = (&declared.arguments, QueueType::of(&declared.arguments));
    let uncompared = UNCOMPARED.iter().filter(|(_, types, _)| types.contains(&kind));
    check(OF_QUEUES.iter().chain(uncompared), arguments, kind, named)?;
    let flags = [
        ("exclusive-owner", declared.is_exclusive),
        ("auto-delete", declared.is_auto_delete),
        ("non-durable", !declared.is_durable),
    ];
    if let Some((flag, _)) = flags.iter().find(|(_, is_set)| *is_set && kind != Classic) {
        return Err(PRECONDITION_FAILED.because(format_args!("invalid property '{flag}' for {named}")));
    }
    if arguments.get(DEAD_LETTER_KEY).is_some() && arguments.get(DEAD_LETTER_EXCHANGE).is_none() {
        return Err(PRECONDITION_FAILED.because(format_args!(
            "invalid arg '{DEAD_LETTER_KEY}' for {named}: routing_key_but_no_dlx_defined"
        )));
    }
    let DerivedConfigs { of_queue: configs, of_topic: topic_configs } =
        DerivedConfigs::of(arguments, declared.is_auto_delete);
    let replicas =
        ["x-quorum-initial-group-size", "x-initial-cluster-size"].map(|name| arguments.get(name)?.as_i64());
    let replication_factor =
        replicas[0].or(replicas[1]).map_or(0, |count| count.try_into().unwrap_or(u32::MAX));
    Ok(Declare { configs, topic_configs, replication_factor, ..Declare::default() })
}

/// Whether two values are the same. Clients choose freely among the widths of numbers, and between texts and bytes.
pub(crate) fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Text(one), Value::Bytes(other)) | (Value::Bytes(one), Value::Text(other)) => one == other,
        (Value::F32(one), Value::F64(other)) | (Value::F64(other), Value::F32(one)) => {
            f64::from(*one) == *other
        }
        _ => one == other || one.as_i64().is_some_and(|number| other.as_i64() == Some(number)),
    }
}

/// Checks that a second declaration of a queue has the same arguments, as far as RabbitMQ compares them.
pub(crate) fn check_same_queue(received: &Table, current: &Table, named: &str) -> Result<(), Refusal> {
    let kind = QueueType::of(current);
    if QueueType::of(received) != kind || check(&OF_QUEUES[..1], received, kind, named).is_err() {
        let current = format!("'{}'", kind.name());
        return Err(Refusal::inequivalent(QUEUE_TYPE, named, shown(received.get(QUEUE_TYPE)), current));
    }
    let mut compared = OF_QUEUES[1..].iter().filter(|(_, types, _)| types.contains(&kind));
    compared.try_for_each(|(name, ..)| check_same_argument(name, received, current, named))
}

/// Checks that two declarations have the same type, or the same value of a flag.
pub(crate) fn check_same_property<T: PartialEq + Display>(
    name: &str,
    received: &T,
    current: &T,
    named: &str,
) -> Result<(), Refusal> {
    if received == current {
        return Ok(());
    }
    Err(Refusal::inequivalent(name, named, format_args!("'{received}'"), format_args!("'{current}'")))
}

/// Checks that two declarations have the same value for an argument, or both have none.
pub(crate) fn check_same_argument(
    name: &str,
    received: &Table,
    current: &Table,
    named: &str,
) -> Result<(), Refusal> {
    match (received.get(name), current.get(name)) {
        (None, None) => Ok(()),
        (Some(received), Some(current)) if is_same(received, current) => Ok(()),
        (received, current) => Err(Refusal::inequivalent(name, named, shown(received), shown(current))),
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
pub fn canonical(arguments: &Table) -> bytes::Bytes {
    let widened = |value: &Value| value.as_i64().map_or_else(|| value.clone(), Value::I64);
    let sorted = BTreeMap::from_iter(arguments.0.iter().map(|(name, value)| (name.clone(), widened(value))));
    if sorted.is_empty() { bytes::Bytes::new() } else { Table(sorted.into_iter().collect()).to_bytes() }
}
