//! The keys of a policy, the queues and exchanges that it is for, and how it combines with their arguments.

use super::arguments::QueueType::{self, Classic, Quorum, Stream};
use super::arguments::{ALTERNATE_EXCHANGE, stored};
use crate::image::Policy;
use mq_amqp_wire::{Table, Value};

/// What a policy may apply to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyTarget {
    /// Any exchange but the default one.
    Exchange,
    /// A queue of this type.
    Queue(QueueType),
}

/// A key of a policy's definition.
#[derive(Clone, Copy, Debug)]
pub struct PolicyKey {
    /// The key. The argument of a queue has `x-` before it.
    pub name: &'static str,
    /// As in RabbitMQ, a policy with this key passes over queues of other types, and leaves them to the next policy.
    queue_types: &'static [QueueType],
    precedence: Precedence,
}

/// Which value counts if a queue has the argument too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Precedence {
    Argument,
    /// The stricter limit. A negative one is none.
    Smaller,
    Policy,
    /// The key changes nothing for a queue.
    Neither,
}

const ALL_TYPES: &[QueueType] = &[Classic, Quorum, Stream];
const NO_STREAMS: &[QueueType] = &[Classic, Quorum];

const fn key(name: &'static str, queue_types: &'static [QueueType], precedence: Precedence) -> PolicyKey {
    PolicyKey { name, queue_types, precedence }
}

const KEYS: &[PolicyKey] = &[
    key("expires", NO_STREAMS, Precedence::Smaller),
    key("message-ttl", NO_STREAMS, Precedence::Smaller),
    key("max-length", NO_STREAMS, Precedence::Smaller),
    key("max-length-bytes", ALL_TYPES, Precedence::Smaller),
    key("overflow", NO_STREAMS, Precedence::Argument),
    key("dead-letter-exchange", NO_STREAMS, Precedence::Argument),
    key("dead-letter-routing-key", NO_STREAMS, Precedence::Argument),
    key("dead-letter-strategy", &[Quorum], Precedence::Argument),
    key("delivery-limit", &[Quorum], Precedence::Smaller),
    key("consumer-timeout", ALL_TYPES, Precedence::Smaller),
    key("max-age", &[Stream], Precedence::Policy),
    key("stream-max-segment-size-bytes", &[Stream], Precedence::Policy),
    key(ALTERNATE_EXCHANGE, ALL_TYPES, Precedence::Neither),
    // The rest choose where and how RabbitMQ stores a queue.
    key("ha-mode", &[Classic], Precedence::Neither),
    key("ha-params", &[Classic], Precedence::Neither),
    key("ha-sync-mode", &[Classic], Precedence::Neither),
    key("ha-sync-batch-size", ALL_TYPES, Precedence::Neither),
    key("ha-promote-on-shutdown", &[Classic], Precedence::Neither),
    key("ha-promote-on-failure", &[Classic], Precedence::Neither),
    key("queue-mode", &[Classic], Precedence::Neither),
    key("queue-version", &[Classic, Stream], Precedence::Neither),
    key("queue-master-locator", &[Classic], Precedence::Neither),
    key("queue-leader-locator", ALL_TYPES, Precedence::Neither),
    key("max-in-memory-length", &[Quorum], Precedence::Neither),
    key("max-in-memory-bytes", &[Quorum], Precedence::Neither),
    key("target-group-size", &[Quorum], Precedence::Neither),
    key("initial-cluster-size", &[Stream], Precedence::Neither),
    key("stream-filter-size-bytes", ALL_TYPES, Precedence::Neither),
];

impl PolicyKey {
    /// The key with this name; `None`: mq cannot honour it.
    pub fn named(name: &str) -> Option<PolicyKey> {
        KEYS.iter().find(|key| key.name == name).copied()
    }

    /// Whether the key changes anything in mq.
    pub fn has_effect(self) -> bool {
        self.precedence != Precedence::Neither || self.name == ALTERNATE_EXCHANGE
    }

    /// The argument of a queue that the key stands for.
    pub fn argument(self) -> String {
        format!("x-{}", self.name)
    }

    /// Whether the policy's value replaces that of the queue.
    fn overrides(self, of_policy: &Value, of_queue: Option<&Value>, kind: QueueType) -> bool {
        let limit =
            |value: &Value| value.as_i64().and_then(|number| u64::try_from(number).ok()).unwrap_or(u64::MAX);
        match (self.precedence, of_queue) {
            (Precedence::Neither, _) => false,
            (Precedence::Policy, _) | (_, None) => true,
            // A policy is the only way to let a stream keep more than it was declared with.
            (Precedence::Smaller, Some(_)) if kind == Stream => true,
            (Precedence::Smaller, Some(of_queue)) => limit(of_policy) < limit(of_queue),
            (Precedence::Argument, Some(_)) => false,
        }
    }
}

impl Policy {
    /// The values of `apply_to`.
    pub const TARGETS: [&'static str; 6] =
        ["all", "exchanges", "queues", "classic_queues", "quorum_queues", "streams"];

    /// Whether both say the same, whenever they were set.
    pub fn is_same(&self, other: &Policy) -> bool {
        Policy { revision: other.revision, ..self.clone() } == *other
    }

    /// Whether the policy is for this kind of queue or exchange, whatever its name.
    pub fn is_for(&self, target: PolicyTarget) -> bool {
        let PolicyTarget::Queue(kind) = target else {
            return ["all", "exchanges"].contains(&&*self.apply_to);
        };
        let of_type = match kind {
            Classic => "classic_queues",
            Quorum => "quorum_queues",
            Stream => "streams",
        };
        let fits = |name: &str| PolicyKey::named(name).is_some_and(|key| key.queue_types.contains(&kind));
        ["all", "queues", of_type].contains(&&*self.apply_to)
            && stored(&self.definition).0.iter().all(|(name, _)| fits(name))
    }

    /// Adds the policy to the arguments of a queue.
    pub fn add_to(&self, arguments: &mut Table) {
        let kind = QueueType::of(arguments);
        for (name, value) in stored(&self.definition).0 {
            let Some(key) = PolicyKey::named(&name) else { continue };
            let argument = key.argument();
            if key.overrides(&value, arguments.get(&argument), kind) {
                arguments.set(&argument, value);
            }
        }
    }
}
