//! Turns a message into a record for each queue of its route, and hands those to the broker's publisher.

use crate::deaths;
use crate::message::{HiddenHeaders, Message, RecordOptions};
use crate::routing::Route;
use crate::start::Exchanges;
use mq_broker::amqp::{DEAD_LETTER_EXCHANGE, DEAD_LETTER_KEY, MAX_PRIORITY, QueueType};
use mq_broker::api::{Error, SizeLimit};
use mq_broker::config::TopicConfig;
use mq_broker::controller::{Configure, QueueAction};
use mq_broker::image::{DeclaredQueue, Image, Policy, Topic};
use mq_broker::{Oversize, Receipt, Session};
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::partitioner::partition_for_key;
use mq_types::{QuorumId, TopicId};
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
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

/// The ids of a queue's topic and of the queue, and the revision of its policy.
type QueueVersion = (TopicId, u64, Option<u64>);

/// The decoded arguments of queues. They may be far larger than a message.
#[derive(Default)]
pub(crate) struct ArgumentCache(Mutex<HashMap<QueueVersion, Arguments>>);

impl Arguments {
    fn of(queue: &DeclaredQueue, policy: Option<&Policy>) -> Arguments {
        let arguments = queue.arguments_with(policy);
        let (kind, has) = (QueueType::of(&arguments), |name| arguments.get(name).is_some());
        Arguments {
            is_stream: kind == QueueType::Stream,
            has_quorum_priorities: kind == QueueType::Quorum && !has(MAX_PRIORITY),
            routes_dead_letters_by_their_keys: has(DEAD_LETTER_EXCHANGE) && !has(DEAD_LETTER_KEY),
        }
    }
}

impl ArgumentCache {
    fn of(&self, topic: &Topic, queue: &DeclaredQueue, policy: Option<&Policy>) -> Arguments {
        let has_arguments = !queue.arguments.is_empty() || policy.is_some();
        let Some(info) = topic.queues.get(DeclaredQueue::GROUP).filter(|_| has_arguments) else {
            return Arguments::of(queue, policy);
        };
        let key = (topic.id, info.id, policy.map(|policy| policy.revision));
        let mut known = self.0.lock();
        if known.len() >= CACHED_MAX_COUNT {
            known.clear();
        }
        *known.entry(key).or_insert_with(|| Arguments::of(queue, policy))
    }
}

/// A queue that takes messages.
pub(crate) struct Target<'a> {
    pub(crate) topic: &'a Arc<Topic>,
    queue: &'a DeclaredQueue,
    policy: Option<&'a Policy>,
    cache: &'a ArgumentCache,
}

/// The options for a message that a client has published.
pub(crate) fn client_options(message: &Message, route: &Route<'_>) -> RecordOptions<'static> {
    let hidden = HiddenHeaders {
        blind_copies: message.header("BCC").cloned(),
        ignores_cc: false,
        has_published_deaths: message.header(deaths::HISTORY).is_some(),
    };
    RecordOptions { is_delayed: route.is_delayed, hidden, ..RecordOptions::default() }
}

/// The targets that still need a copy, because an earlier attempt has stored none in their partitions.
pub(crate) fn without_copy<'a, 't>(targets: &'a [Target<'t>], stored_in: &[QuorumId]) -> Vec<&'a Target<'t>> {
    let stored_in = BTreeSet::from_iter(stored_in);
    let has_copy =
        |target: &Target<'_>| target.topic.partitions.iter().any(|it| stored_in.contains(&it.quorum));
    targets.iter().filter(|target| !has_copy(target)).collect()
}

impl Target<'_> {
    /// Calls `take` with the message as a record of this queue.
    fn with_record<T>(
        &self,
        message: &Message,
        options: &RecordOptions<'_>,
        take: impl FnOnce(&NewRecord<'_>) -> T,
    ) -> T {
        let is_stored = |priority: &u8| {
            *priority > QUORUM_PRIORITY_NORMAL || (*priority > 0 && !self.arguments().has_quorum_priorities)
        };
        // Readers of the topic see hidden headers, so blind copies are named only where they are needed.
        let blind_copies = options
            .hidden
            .blind_copies
            .as_ref()
            .filter(|_| self.arguments().routes_dead_letters_by_their_keys);
        let how = RecordOptions {
            priority: message.properties.priority.filter(is_stored),
            hidden: HiddenHeaders { blind_copies: blind_copies.cloned(), ..options.hidden },
            stamp: self.queue.stamp,
            ..*options
        };
        message.with_record(&how, take)
    }

    fn arguments(&self) -> Arguments {
        self.cache.of(self.topic, self.queue, self.policy)
    }
}

impl Exchanges {
    /// Queues a copy of a client's message for each queue of its route.
    pub(crate) async fn queue_copies(
        &self,
        image: &Image,
        host: &str,
        route: &Route<'_>,
        message: &Message,
    ) -> Vec<Receipt> {
        let (options, mut receipts) = (client_options(message, route), Vec::new());
        for name in &route.queues {
            if let Some(target) = self.target(image, host, name) {
                self.prepare(&target, message).await;
                receipts.push(self.queue_copy(&target, message, &options));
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
        let options = client_options(message, route);
        for target in route.queues.iter().filter_map(|name| self.target(image, host, name)) {
            let size_of_batch = |record: &NewRecord<'_>| BatchBuilder::new().size_bytes_with(record) as u64;
            let size_bytes = Some(target.with_record(message, &options, size_of_batch));
            let max_bytes = TopicConfig::of(target.topic).max_message_bytes;
            if size_bytes > Some(max_bytes) {
                return Err(Error::BatchTooLarge { limit: SizeLimit::Batch, size_bytes, max_bytes });
            }
        }
        Ok(())
    }

    /// The queue with this name, unless it has ended with its connection.
    pub(crate) fn target<'a>(&'a self, image: &'a Image, host: &str, name: &str) -> Option<Target<'a>> {
        let host = image.topology.hosts.get(host)?;
        let queue = host.queues.get(name)?;
        let topic = image.topics.get(&queue.topic())?;
        let is_live = queue.owner.is_none_or(|owner| !self.owners.has_ended(owner));
        is_live.then_some(Target { topic, queue, policy: host.policy_of(queue), cache: &self.arguments })
    }

    /// Enables the queue's priorities if the message needs them, and waits until the publisher has memory.
    pub(crate) async fn prepare(&self, target: &Target<'_>, message: &Message) {
        if message.properties.priority > Some(QUORUM_PRIORITY_NORMAL) {
            Box::pin(self.enable_priorities(target)).await;
        }
        self.broker.publisher().wait_for_room().await;
    }

    /// Priorities cost a second sync before each delivery. So a quorum queue gets them with the first message that needs
    /// them, unless an operator has chosen its order.
    async fn enable_priorities(&self, target: &Target<'_>) {
        let image = self.broker.image();
        let info =
            image.topics.get(&target.topic.id).and_then(|topic| topic.queues.get(DeclaredQueue::GROUP));
        let is_chosen = info.is_none_or(|info| {
            info.configs.contains_key("priority.max")
                || info.configs.get("key.order").is_some_and(|it| it != "false")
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
    pub(crate) fn queue_copy(
        &self,
        target: &Target<'_>,
        message: &Message,
        options: &RecordOptions<'_>,
    ) -> Receipt {
        let partition = match target.topic.partitions.len() as u32 {
            1 => 0,
            _ if target.arguments().is_stream => 0,
            count => partition_for_key(message.routing_key.as_bytes(), count).0,
        };
        let oversize = if options.moved.is_some() { Oversize::Compress } else { Oversize::Refuse };
        target.with_record(message, options, |record| {
            self.broker.publish(target.topic, partition, record, oversize)
        })
    }
}
