//! What the arguments and the policy of an AMQP queue say about its dead letters, and the rights that moving them needs.

use super::names::{Names, queue_permission};
use super::{DEAD_LETTER_EXCHANGE, DEAD_LETTER_KEY, DEAD_LETTER_STRATEGY, OVERFLOW, QueueType};
use mq_amqp_wire::{Table, Value};
use mq_auth::{AmqpAction, Permission};
use mq_model::image::{DeclaredQueue, Image, Topic};

/// What an AMQP queue does with its dead letters.
pub struct DeadLetterExchange {
    /// The virtual host of the queue and of the exchange.
    pub host: String,
    /// The queue's name.
    pub queue: String,
    /// The name of the queue's topic.
    pub topic: String,
    /// The queue's stamp: see [`has_stamp`](super::has_stamp).
    pub stamp: Option<i64>,
    /// The exchange's name.
    pub exchange: String,
    /// Replaces the routing keys of each dead letter.
    pub key: Option<String>,
    /// Whether a dead letter stays until it has a route, and all queues of that have it.
    pub(crate) is_at_least_once: bool,
    /// Whether the messages that the queue refuses when it is full are dead letters.
    pub(crate) takes_refused: bool,
}

impl DeadLetterExchange {
    /// The dead-letter exchange of the AMQP queue on this topic, if it has one.
    pub(crate) fn of(image: &Image, topic: &Topic) -> Option<DeadLetterExchange> {
        let host = image.topology.hosts.get(topic.queues.get(DeclaredQueue::GROUP)?.amqp_host.as_ref()?)?;
        let declared = image.declared_queue(topic)?;
        DeadLetterExchange::by_arguments(topic, declared, &host.arguments_in_force(declared))
    }

    /// The dead-letter exchange that the queue on this topic would have with these arguments.
    pub(crate) fn by_arguments(
        topic: &Topic,
        declared: &DeclaredQueue,
        arguments: &Table,
    ) -> Option<DeadLetterExchange> {
        let info = topic.queues.get(DeclaredQueue::GROUP)?;
        let text = |name| arguments.get(name).and_then(Value::as_str);
        Some(DeadLetterExchange {
            host: info.amqp_host.clone()?,
            queue: info.amqp_name.clone(),
            topic: topic.name.clone(),
            stamp: declared.stamp,
            exchange: text(DEAD_LETTER_EXCHANGE)?.to_owned(),
            key: text(DEAD_LETTER_KEY).map(str::to_owned),
            // RabbitMQ's conditions. A queue that drops its head would fill up with dead letters instead.
            is_at_least_once: text(DEAD_LETTER_STRATEGY) == Some("at-least-once")
                && text(OVERFLOW).is_some_and(|overflow| overflow != "drop-head")
                && QueueType::of(arguments) == QueueType::Quorum,
            takes_refused: text(OVERFLOW) == Some("reject-publish-dlx"),
        })
    }

    /// Calls `check` with each permission that a move needs: those of a consumer of the queue, and of a publisher.
    pub(crate) fn check_rights<E>(
        &self,
        names: Names<'_>,
        check: impl Fn(Permission<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        check(queue_permission(AmqpAction::RouteFrom, &names.queue(&self.host, &self.queue)))?;
        self.with_publish_permission(names, check)
    }

    pub(super) fn with_publish_permission<T>(
        &self,
        names: Names<'_>,
        check: impl Fn(Permission<'_>) -> T,
    ) -> T {
        match (self.exchange.as_str(), self.key.as_deref()) {
            ("", None) => check(Permission::any_queue(&names.exchange(&self.host, ""))),
            ("", Some(queue)) => check(queue_permission(AmqpAction::Send, &names.queue(&self.host, queue))),
            (exchange, _) => {
                check(Permission::amqp(AmqpAction::Publish, &names.exchange(&self.host, exchange)))
            }
        }
    }
}
