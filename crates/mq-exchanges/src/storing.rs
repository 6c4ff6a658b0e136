//! Stores a message in one queue of its route.

use crate::arguments::MAX_PRIORITY;
use crate::deaths;
use crate::message::{Message, Notes, Storing};
use crate::owners::Owners;
use crate::routing::Route;
use mq_broker::amqp::{DEAD_LETTER_EXCHANGE, DEAD_LETTER_KEY, QueueType, TrustedBroker, stored};
use mq_broker::api::{Error, SizeLimit};
use mq_broker::controller::{Configure, DeclaredQueue, Image, QueueAction, Topic, TopicConfig};
use mq_broker::{Oversize, Receipt, Session, wall_ms};
use mq_types::TopicId;
use mq_types::batch::{BatchBuilder, NewRecord, Record};
use mq_types::partitioner::partition_for_key;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// In a quorum queue, a message without a priority has this one, and so have those with a lower one.
const QUORUM_PRIORITY_NORMAL: u8 = 4;
/// The highest priority that counts in a quorum queue.
const QUORUM_PRIORITY_HIGHEST: u8 = 31;
/// How long a message waits for its queue to get priorities. Then it is stored, and the next one asks again.
const PRIORITIES_WAIT: Duration = Duration::from_secs(1);

/// How many queues' arguments are remembered. Beyond that all are forgotten, those of deleted queues with them.
const CACHED_MAX_COUNT: usize = 65_536;

/// What a queue's arguments say about storing a message.
#[derive(Clone, Copy)]
struct Arguments {
    is_stream: bool,
    has_quorum_priorities: bool,
    routes_dead_letters_by_their_keys: bool,
}

/// The decoded arguments of queues, by the ids of the topic and the queue. They never change, and may be far larger than a message.
#[derive(Default)]
struct ArgumentCache(Mutex<HashMap<(TopicId, u64), Arguments>>);

impl Arguments {
    fn of(queue: &DeclaredQueue) -> Arguments {
        let arguments = stored(&queue.arguments);
        let (kind, has) = (QueueType::of(&arguments), |name| arguments.get(name).is_some());
        Arguments {
            is_stream: kind == QueueType::Stream,
            has_quorum_priorities: kind == QueueType::Quorum && !has(MAX_PRIORITY),
            routes_dead_letters_by_their_keys: has(DEAD_LETTER_EXCHANGE) && !has(DEAD_LETTER_KEY),
        }
    }
}

impl ArgumentCache {
    fn of(&self, topic: &Topic, queue: &DeclaredQueue) -> Arguments {
        let info = topic.queues.get(DeclaredQueue::GROUP).filter(|_| !queue.arguments.is_empty());
        let Some(key) = info.map(|info| (topic.id, info.id)) else { return Arguments::of(queue) };
        let mut known = self.0.lock();
        if known.len() >= CACHED_MAX_COUNT {
            known.clear();
        }
        *known.entry(key).or_insert_with(|| Arguments::of(queue))
    }
}

/// A queue that takes messages.
pub(crate) struct Target<'a> {
    pub(crate) topic: &'a Arc<Topic>,
    queue: &'a DeclaredQueue,
    cache: &'a ArgumentCache,
}

/// Where a message comes from. This is the same for all its queues.
pub(crate) struct Source<'a> {
    /// Whether it has passed an exchange that delays.
    pub(crate) is_delayed: bool,
    pub(crate) notes: Notes,
    /// The record whose dead letter it is.
    pub(crate) dead: Option<&'a Record>,
}

impl Source<'_> {
    fn client(message: &Message, route: &Route<'_>) -> Source<'static> {
        let notes = Notes {
            blind_copies: message.header("BCC").cloned(),
            ignores_cc: false,
            has_published_deaths: message.header(deaths::HISTORY).is_some(),
        };
        Source { is_delayed: route.is_delayed, notes, dead: None }
    }
}

impl Target<'_> {
    /// Calls `take` with the record that a message is in this queue.
    fn with_record<T>(
        &self,
        message: &Message,
        source: &Source<'_>,
        take: impl FnOnce(&NewRecord<'_>) -> T,
    ) -> T {
        let counts = |priority: &u8| {
            *priority > QUORUM_PRIORITY_NORMAL || (*priority > 0 && !self.arguments().has_quorum_priorities)
        };
        // Readers of the topic see the notes, so blind copies are named only where they are needed.
        let blind_copies =
            source.notes.blind_copies.as_ref().filter(|_| self.arguments().routes_dead_letters_by_their_keys);
        let how = Storing {
            now_ms: wall_ms(),
            is_delayed: source.is_delayed,
            priority: message.properties.priority.filter(counts),
            notes: Notes { blind_copies: blind_copies.cloned(), ..source.notes },
            stamp: self.queue.stamp,
            dead: source.dead,
        };
        message.with_record(&how, take)
    }

    fn arguments(&self) -> Arguments {
        self.cache.of(self.topic, self.queue)
    }
}

/// Turns messages into records, and hands those to the broker's publisher.
pub(crate) struct Store {
    broker: TrustedBroker,
    owners: Arc<Owners>,
    arguments: ArgumentCache,
}

impl Store {
    pub(crate) fn new(broker: TrustedBroker, owners: Arc<Owners>) -> Store {
        Store { broker, owners, arguments: ArgumentCache::default() }
    }

    /// Queues a copy of a client's message for each queue of its route.
    pub(crate) async fn queue_copies(
        &self,
        image: &Image,
        host: &str,
        route: &Route<'_>,
        message: &Message,
    ) -> Vec<Receipt> {
        let (source, mut receipts) = (Source::client(message, route), Vec::new());
        for name in &route.queues {
            if let Some(target) = self.target(image, host, name) {
                self.prepare(&target, message).await;
                receipts.push(self.queue_copy(&target, message, &source));
            }
        }
        receipts
    }

    /// Checks that a client's message is not too large for any queue of its route.
    pub(crate) fn check_size(
        &self,
        image: &Image,
        host: &str,
        route: &Route<'_>,
        message: &Message,
    ) -> Result<(), Error> {
        let source = Source::client(message, route);
        for target in route.queues.iter().filter_map(|name| self.target(image, host, name)) {
            let size_bytes = target
                .with_record(message, &source, |record| BatchBuilder::new().size_bytes_with(record))
                as u64;
            let max_bytes = TopicConfig::of(target.topic).max_message_bytes;
            if size_bytes > max_bytes {
                return Err(Error::BatchTooLarge {
                    limit: SizeLimit::Batch,
                    size_bytes: Some(size_bytes),
                    max_bytes,
                });
            }
        }
        Ok(())
    }

    /// The queue with this name, unless it has ended with its connection.
    pub(crate) fn target<'a>(&'a self, image: &'a Image, host: &str, name: &str) -> Option<Target<'a>> {
        let queue = image.topology.queue(host, name)?;
        let topic = image.topics.get(&queue.topic())?;
        queue.owner.is_none_or(|owner| !self.owners.has_ended(owner)).then_some(Target {
            topic,
            queue,
            cache: &self.arguments,
        })
    }

    /// Waits until the queue can do justice to the message, and until there is memory for it.
    pub(crate) async fn prepare(&self, target: &Target<'_>, message: &Message) {
        if message.properties.priority > Some(QUORUM_PRIORITY_NORMAL) {
            Box::pin(self.enable_priorities(target)).await;
        }
        self.broker.wait_for_room().await;
    }

    /// Whether there is memory for a copy whose caller cannot wait.
    pub(crate) fn has_reserve(&self) -> bool {
        self.broker.has_reserve()
    }

    /// Priorities cost a second sync before each delivery. So a quorum queue gets them with the first message that needs
    /// them, unless an operator has chosen its order.
    async fn enable_priorities(&self, target: &Target<'_>) {
        let image = self.broker.image();
        let info =
            image.topics.get(&target.topic.id).and_then(|topic| topic.queues.get(DeclaredQueue::GROUP));
        let is_chosen = info.is_none_or(|info| {
            info.configs.contains_key("priority.max")
                || info.configs.get("key.order").is_some_and(|it| it == "true")
        });
        if is_chosen || !target.arguments().has_quorum_priorities {
            return;
        }
        let configure = Configure {
            topic_id: target.queue.topic_id.clone(),
            set: [("priority.max".to_owned(), QUORUM_PRIORITY_HIGHEST.to_string())].into(),
            ..Configure::default()
        };
        let session = Session::local("queues");
        let change =
            self.broker.change(&session, "", DeclaredQueue::GROUP, QueueAction::Configure(configure));
        let _ = tokio::time::timeout(PRIORITIES_WAIT, change).await;
    }

    /// Queues a copy of a message, behind all earlier ones for this queue.
    pub(crate) fn queue_copy(&self, target: &Target<'_>, message: &Message, source: &Source<'_>) -> Receipt {
        let partition = match target.topic.partitions.len() as u32 {
            1 => 0,
            _ if target.arguments().is_stream => 0,
            count => partition_for_key(message.routing_key.as_bytes(), count).0,
        };
        let oversize = if source.dead.is_some() { Oversize::Compress } else { Oversize::Refuse };
        target.with_record(message, source, |record| {
            self.broker.publish(target.topic, partition, record, oversize)
        })
    }
}
