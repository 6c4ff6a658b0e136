//! Appends the records that come one by one: AMQP's messages, and dead letters.
//!
//! Each partition has a *sender*, which all connections share. Its task carries out the steps of
//! [`mq_engine::client::publisher`], which has the rules.

use super::Queues;
use super::dead_letters::dead_letter_refused;
use crate::api::{Acks, Error};
use crate::produce::{Produce, queue_batch};
use mq_auth::Session;
use mq_engine::client::publisher::{Batches, FailureContext, Oversize, PartialFailure, Step};
use mq_engine::controller::{Image, Topic, TopicConfig};
use mq_node::forward::Caller;
use mq_node::{TopicPartition, WhenFull};
use mq_types::batch::{Batch, NewRecord};
use mq_types::{ErrorReason, QuorumId, TopicId};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep};

/// How many bytes may be queued for all partitions together.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// How many more may be queued by those who cannot wait for room.
const RESERVE_BYTES: usize = 64 << 20;
/// How long one attempt may take.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(3);

/// The senders of one broker, and the bytes that wait in them.
#[derive(Default)]
pub struct Publisher {
    senders: Mutex<HashMap<QuorumId, Arc<Sender>>>,
    /// How many senders wait for room on a disk.
    blocked_count: AtomicUsize,
    /// The size of all batches that are not answered yet.
    waiting_bytes: AtomicUsize,
    batch_ended: tokio::sync::Notify,
}

struct Sender {
    topic: TopicId,
    partition: u32,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    batches: Batches<Arc<BatchResult>>,
    /// The topic's `max.message.bytes`, parsed once for each version of the topic.
    max_bytes: usize,
    parsed_from: Option<Arc<Topic>>,
}

type BatchResult = SetOnce<Result<(), Refusal>>;

/// The records of a batch that are not confirmed.
struct Refusal {
    partial_failure: PartialFailure,
    /// Whether the full queue that has refused them has made dead letters of them.
    are_dead_letters: bool,
}

/// Says when a record is stored.
#[derive(Clone)]
pub struct Receipt {
    /// The partition that the record goes to.
    pub(super) quorum: QuorumId,
    result: Arc<BatchResult>,
    position: u32,
}

impl Receipt {
    fn refused(quorum: QuorumId, error: Error) -> Receipt {
        let refusal =
            Refusal { partial_failure: PartialFailure { stored_count: 0, error }, are_dead_letters: false };
        Receipt { quorum, result: Arc::new(SetOnce::new_with(Some(Err(refusal)))), position: 0 }
    }

    /// Why the record is not confirmed, if that is known by now.
    fn refusal(&self) -> Option<&Refusal> {
        self.result
            .get()?
            .as_ref()
            .err()
            .filter(|refusal| self.position >= refusal.partial_failure.stored_count)
    }

    /// Whether a full queue has refused the record, and made no dead letter of it.
    pub(super) fn is_discarded(&self) -> bool {
        self.refusal().is_some_and(|it| {
            it.partial_failure.error.reason() == ErrorReason::QueueFull && !it.are_dead_letters
        })
    }

    /// The error of a record that is too large for its topic. It is known at once.
    pub fn size_error(&self) -> Option<&Error> {
        Some(&self.refusal()?.partial_failure.error)
            .filter(|error| error.reason() == ErrorReason::BatchTooLarge)
    }

    /// Whether [`Receipt::outcome`] would return at once.
    pub fn is_done(&self) -> bool {
        self.result.initialized()
    }

    /// Waits until the record is on a majority of its partition's disks.
    ///
    /// # Errors
    /// OUTCOME_UNKNOWN: the record may be stored.
    pub async fn outcome(&self) -> Result<(), Error> {
        self.result.wait().await;
        self.refusal().map_or(Ok(()), |refusal| Err(refusal.partial_failure.error.clone()))
    }

    /// The same for a dead letter, which is not lost if its new queue makes a dead letter of it again.
    pub(super) async fn outcome_of_dead_letter(&self) -> Result<(), Error> {
        let outcome = self.outcome().await;
        if self.refusal().is_some_and(|refusal| refusal.are_dead_letters) { Ok(()) } else { outcome }
    }
}

impl Publisher {
    /// Waits while too many bytes are queued. A message that is routed to many queues is as many times as large here.
    pub async fn wait_for_room(&self) {
        let is_full = || self.waiting_bytes.load(Ordering::Relaxed) >= WAITING_BYTES_MAX;
        while is_full() {
            let ended = self.batch_ended.notified();
            if is_full() {
                ended.await;
            }
        }
    }

    /// Whether a sender may queue a dead letter. A sender cannot wait for room, since its own batches may take all of that.
    pub fn has_reserve(&self) -> bool {
        self.waiting_bytes.load(Ordering::Relaxed) < WAITING_BYTES_MAX + RESERVE_BYTES
    }

    /// Whether records wait for room on a full disk.
    pub fn is_blocked(&self) -> bool {
        self.blocked_count.load(Ordering::Relaxed) > 0
    }

    /// Drops the senders of topics that are gone.
    pub(super) fn forget_deleted(&self, image: &Image) {
        self.senders.lock().retain(|_, sender| image.topics.contains_key(&sender.topic));
    }
}

/// Queues a record for a partition, behind all earlier ones. A caller with many copies of a record calls
/// [`Publisher::wait_for_room`] before each.
pub(crate) fn publish(
    queues: &Arc<Queues>,
    topic: &Arc<Topic>,
    partition: u32,
    record: &NewRecord<'_>,
    oversize: Oversize,
) -> Receipt {
    let new = || Arc::new(Sender { topic: topic.id, partition, state: Mutex::default() });
    let quorum = topic.partitions[partition as usize].quorum;
    let sender = Arc::clone(queues.publisher.senders.lock().entry(quorum).or_insert_with(new));
    let mut state = sender.state.lock();
    if !state.parsed_from.as_ref().is_some_and(|parsed| Arc::ptr_eq(parsed, topic)) {
        state.max_bytes = TopicConfig::of(topic).max_message_bytes as usize;
        state.parsed_from = Some(Arc::clone(topic));
    }
    let max_bytes = state.max_bytes;
    let queued = match state.batches.push(record, max_bytes, oversize) {
        Ok(queued) => queued,
        Err(error) => return Receipt::refused(quorum, error),
    };
    // Counted under the lock, so that the sender cannot subtract these bytes first.
    queues.publisher.waiting_bytes.fetch_add(queued.added_bytes, Ordering::Relaxed);
    if queued.starts_sending {
        tokio::spawn(Arc::clone(&sender).send_batches(Arc::clone(queues)));
    }
    Receipt { quorum, result: queued.reply_to, position: queued.position }
}

impl Sender {
    async fn send_batches(self: Arc<Self>, queues: Arc<Queues>) {
        let (caller, publisher) = (Caller::new(Session::local("queues")), &queues.publisher);
        let mut next = self.state.lock().batches.pop(None);
        while let Some(queued) = next {
            let (size_bytes, began) = (queued.size_bytes(), Instant::now());
            let (mut append, result) = queued.into_append(self.topic, 0);
            let (whole, mut step) = (append.batch().clone(), append.attempt());
            let outcome = loop {
                let next_step = match step {
                    Step::GetProducerId => queues
                        .producer_ids
                        .new_producer_id(&caller)
                        .await
                        .map(|id| append.got_producer_id(id)),
                    Step::Produce(batch) => {
                        self.produce(&queues, &caller, batch).await.map(|()| append.stored())
                    }
                    Step::Pause(ms) | Step::WaitForDisk(ms) => {
                        let blocked = usize::from(matches!(step, Step::WaitForDisk(_)));
                        publisher.blocked_count.fetch_add(blocked, Ordering::Relaxed);
                        sleep(Duration::from_millis(ms)).await;
                        publisher.blocked_count.fetch_sub(blocked, Ordering::Relaxed);
                        Ok(append.attempt())
                    }
                    Step::Answer(outcome) => break outcome,
                };
                step = next_step.unwrap_or_else(|error| {
                    let context = FailureContext {
                        now_ms: began.elapsed().as_millis() as u64,
                        is_stopping: queues.node.check_running().is_err(),
                        has_lost_owner: self.has_lost_owner(&queues),
                    };
                    append.failed(error, context)
                });
            };
            let overflow = outcome.as_ref().err().filter(|it| it.error.reason() == ErrorReason::QueueFull);
            let first_refused = overflow.map(|it| it.stored_count);
            let answer =
                move |are_dead_letters| {
                    drop(result.set(
                        outcome.map_err(|partial_failure| Refusal { partial_failure, are_dead_letters }),
                    ));
                };
            match first_refused {
                Some(from) => {
                    dead_letter_refused(&queues, &caller, self.topic, self.partition, &whole, from, answer)
                        .await;
                }
                None => answer(false),
            }
            publisher.waiting_bytes.fetch_sub(size_bytes, Ordering::Relaxed);
            publisher.batch_ended.notify_waiters();
            next = self.state.lock().batches.pop(Some(&append));
        }
    }

    async fn produce(&self, queues: &Arc<Queues>, caller: &Caller, batch: Batch) -> Result<(), Error> {
        let to = TopicPartition {
            topic: String::new(),
            partition: self.partition.into(),
            topic_id: Some(self.topic),
        };
        let produce = Produce {
            to,
            batch,
            acks: Acks::Majority,
            expected_next_offset: None,
            timeout: ATTEMPT_TIME_MAX,
        };
        queue_batch(&queues.node, caller, produce, WhenFull::Refuse, None).await?.outcome().await.map(drop)
    }

    /// Whether the topic is that of an exclusive queue whose connection has ended.
    fn has_lost_owner(&self, queues: &Queues) -> bool {
        let image = queues.node.images.current();
        let owner = image.topics.get(&self.topic).and_then(|topic| image.declared_queue(topic)?.owner);
        owner.zip(queues.exchanges.get()).is_some_and(|(owner, exchanges)| exchanges.has_ended(owner))
    }
}
