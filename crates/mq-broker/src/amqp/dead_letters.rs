//! Routes dead letters by their queue's dead-letter exchange.

use super::arguments::{self, DEAD_LETTER_EXCHANGE, DEAD_LETTER_KEY, OVERFLOW, QueueType};
use super::message::Notes;
use super::publishing::KEYS_MAX_COUNT;
use super::server_named::queue_permission;
use super::storing::{Source, Target};
use super::{Message, deaths, routing, stored};
use crate::broker::Inner;
use crate::queueing::{DeadLetterTarget, Receipt};
use bytes::Bytes;
use mq_amqp_wire::Value;
use mq_auth::Permission;
use mq_engine::access::Operation::{Read, Write};
use mq_engine::controller::{DeclaredQueue, Image, Topic};
use mq_engine::queues::{DEAD_PATH_HEADER, DeadPath, Death, DiscardCause};
use mq_types::QuorumId;
use mq_types::batch::Record;
use std::collections::BTreeSet;
use std::sync::Arc;

/// What an AMQP queue does with its dead letters.
pub(crate) struct DeadLetterExchange {
    host: String,
    queue: String,
    topic: String,
    stamp: Option<i64>,
    exchange: String,
    /// Replaces the routing keys of each dead letter.
    key: Option<String>,
    /// Whether a dead letter stays until it has a route, and all queues of that have it.
    pub(crate) is_at_least_once: bool,
    /// Whether the messages that the queue refuses when it is full are dead letters.
    pub(crate) takes_refused: bool,
}

/// A dead letter, and the queues that it goes to.
pub(crate) struct DeadLetter<'a> {
    message: Message,
    source: Source<'a>,
    targets: Vec<Target<'a>>,
    /// The path of a record that has passed a dead-letter topic. `x-death` knows nothing of those moves.
    path: Option<DeadPath<'a>>,
}

impl DeadLetterExchange {
    /// That of the AMQP queue on this topic, if it has one.
    pub(crate) fn of(image: &Image, topic: &Topic) -> Option<DeadLetterExchange> {
        let info = topic.queues.get(DeclaredQueue::GROUP)?;
        let declared = image.declared_queue(topic)?;
        let arguments = stored(&declared.arguments);
        let text = |name| arguments.get(name).and_then(Value::as_str);
        Some(DeadLetterExchange {
            host: info.amqp_host.clone()?,
            queue: info.amqp_name.clone(),
            topic: topic.name.clone(),
            stamp: declared.stamp,
            exchange: text(DEAD_LETTER_EXCHANGE)?.to_owned(),
            key: text(DEAD_LETTER_KEY).map(str::to_owned),
            // RabbitMQ's conditions. A queue that drops its head would fill up with dead letters instead.
            is_at_least_once: text(arguments::DEAD_LETTER_STRATEGY) == Some("at-least-once")
                && text(OVERFLOW).is_some_and(|overflow| overflow != "drop-head")
                && QueueType::of(&arguments) == QueueType::Quorum,
            takes_refused: text(OVERFLOW) == Some("reject-publish-dlx"),
        })
    }

    pub(crate) fn target(&self) -> DeadLetterTarget {
        DeadLetterTarget::Exchange { name: self.exchange.clone(), routing_key: self.key.clone() }
    }

    /// Calls `check` with each permission that a move needs: those of a consumer of the queue, and of a publisher.
    pub(crate) fn check_rights<E>(
        &self,
        inner: &Inner,
        image: &Image,
        check: impl Fn(Permission<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        check(queue_permission(Read, &inner.amqp_name(image, &self.host, &self.queue)))?;
        match (self.exchange.as_str(), self.key.as_deref()) {
            ("", None) => check(Permission::all_topics(Write)),
            ("", Some(queue)) => check(queue_permission(Write, &inner.amqp_name(image, &self.host, queue))),
            (exchange, _) => check(Permission::amqp(Write, &inner.amqp_name(image, &self.host, exchange))),
        }
    }
}

impl Inner {
    /// The dead letter of a record, or why no queue gets it. The image must have caught up with the controller.
    pub(crate) async fn route_dead_letter<'a>(
        &'a self,
        image: &'a Image,
        by: &'a DeadLetterExchange,
        death: &Death,
        record: &'a Record,
    ) -> Result<DeadLetter<'a>, DiscardCause> {
        let host = image.topology.hosts.get(&by.host).ok_or(DiscardCause::NoRoute)?;
        let (mut message, mut notes) =
            (Message::whole(record, &by.queue, by.stamp), Notes::of_record(record));
        if let Some(headers) = &mut message.properties.headers {
            headers.remove("BCC");
            // As in RabbitMQ, a message that a client publishes again begins a new history.
            if std::mem::take(&mut notes.has_published_deaths) {
                headers.remove(deaths::HISTORY);
            }
        }
        // Any producer can write a record's headers, so they may have more keys than a publisher may use.
        let open_keys = routing::keys(&message).take(if notes.ignores_cc { 1 } else { KEYS_MAX_COUNT });
        let mut keys = Vec::from_iter(open_keys.map(Value::from));
        let visited = deaths::add(&mut message, &by.queue, keys.clone(), death);
        message.exchange.clone_from(&by.exchange);
        if let Some(key) = &by.key {
            message.routing_key.clone_from(key);
            keys = vec![key.as_str().into()];
            notes = Notes { ignores_cc: message.header("CC").is_some(), ..Notes::default() };
        } else if let Some(Value::Array(blind)) = &notes.blind_copies {
            keys.extend(blind.iter().take(KEYS_MAX_COUNT - keys.len()).cloned());
        }
        let route = routing::route_by(host, &message, &keys).await;
        let onward = route.queues.iter().filter(|queue| !visited.contains(**queue));
        let mut targets =
            Vec::from_iter(onward.clone().filter_map(|queue| self.target(image, &by.host, queue)));
        let has_path = record.headers.iter().any(|header| header.key == DEAD_PATH_HEADER);
        let path = has_path.then(|| DeadPath::of(record, &by.topic, death.cause()));
        let is_cycle = onward.count() < route.queues.len() || !targets.is_empty();
        targets.retain(|target| !path.as_ref().is_some_and(|path| path.closes_cycle(&target.topic.name)));
        if targets.is_empty() {
            return Err(if is_cycle { DiscardCause::Cycle } else { DiscardCause::NoRoute });
        }
        let source = Source { is_delayed: route.is_delayed, notes, dead: Some(record) };
        Ok(DeadLetter { message, source, targets, path })
    }

    /// Queues a copy of a dead letter for each of its queues but those in the partitions `except`.
    pub(crate) async fn publish_dead_letter(
        self: &Arc<Self>,
        letter: &DeadLetter<'_>,
        except: &[QuorumId],
    ) -> Vec<Receipt> {
        let (except, mut receipts) = (BTreeSet::from_iter(except.iter().copied()), Vec::new());
        for target in &letter.targets {
            if !target.topic.partitions.iter().any(|partition| except.contains(&partition.quorum)) {
                self.prepare_to_store(target, &letter.message).await;
                receipts.push(self.store_dead_letter(target, letter));
            }
        }
        receipts
    }

    /// The same for a caller that must not wait. `None` stands for a copy for which there is no room in memory.
    pub(crate) fn publish_dead_letter_at_once(
        self: &Arc<Self>,
        letter: &DeadLetter<'_>,
    ) -> Vec<Option<Receipt>> {
        let store =
            |target| self.queues.publisher.has_reserve().then(|| self.store_dead_letter(target, letter));
        letter.targets.iter().map(store).collect()
    }

    fn store_dead_letter(self: &Arc<Self>, target: &Target<'_>, letter: &DeadLetter<'_>) -> Receipt {
        let DeadLetter { message, source, path, .. } = letter;
        let Some((path, record)) = path.as_ref().zip(source.dead) else {
            return self.store(target, message, source);
        };
        let (mut record, value) = (record.clone(), Bytes::from(path.header_for(&target.topic.name)));
        for header in record.headers.iter_mut().filter(|header| header.key == DEAD_PATH_HEADER) {
            header.value = Some(value.clone());
        }
        let source =
            Source { is_delayed: source.is_delayed, notes: source.notes.clone(), dead: Some(&record) };
        self.store(target, message, &source)
    }
}
