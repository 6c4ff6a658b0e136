//! Appends the records that come one by one: the messages of AMQP, RocketMQ and ZeroMQ, and dead letters.
//!
//! Each partition has a *sender*, which all connections share. Its task carries out the steps of
//! [`mq_queues::client::publisher`], which has the rules.

use super::Queues;
use super::dead_letters::dead_letter_refused;
use crate::api::{Acks, Error, Produced, invalid};
use crate::produce::{Produce, queue_batch};
use mq_auth::Session;
use mq_model::config::TopicConfig;
use mq_model::image::{Image, Topic};
use mq_node::forward::Caller;
use mq_node::memory::{MemoryLimit, WaitingMemory, shares};
use mq_node::{ResolvedPartition, TopicPartition, WhenFull, jittered};
use mq_queues::client::copies::with_new_record;
use mq_queues::client::publisher::{Batches, FailureContext, Oversize, PartialFailure, Step};
use mq_types::batch::{Batch, NewRecord, Record};
use mq_types::{ErrorReason, Offset, QuorumId, TopicId};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep};

/// How many bytes may be queued for all partitions together, where memory is ample.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// How many more may be queued by those who cannot wait for room, where memory is ample.
const RESERVE_BYTES: usize = 64 << 20;
/// How long one attempt may take.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(3);

/// The senders of one broker, and the bytes that wait in them.
pub struct Publisher {
    senders: Mutex<HashMap<QuorumId, Arc<Sender>>>,
    /// How many senders wait for room on a disk, or for memory.
    blocked_count: AtomicUsize,
    /// Whether memory was what the last of them lacked.
    lacks_memory: AtomicBool,
    /// The memory of all batches that are not answered yet.
    waiting_bytes: AtomicUsize,
    waiting_bytes_max: usize,
    reserve_bytes: usize,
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
    /// The topic's configs, parsed once for each version of the topic.
    parsed: Option<(Arc<Topic>, TopicConfig)>,
    /// The memory of the batches, as the memory alarm knows it. `None`: no record has been queued yet.
    waiting: Option<WaitingMemory>,
}

/// The offset of a batch's first record, if any is stored, and what has become of the others.
type BatchResult = SetOnce<(Option<Offset>, Result<(), Refusal>)>;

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
    pub(crate) fn refused(quorum: QuorumId, error: Error) -> Receipt {
        let refusal =
            Refusal { partial_failure: PartialFailure { stored_count: 0, error }, are_dead_letters: false };
        Receipt { quorum, result: Arc::new(SetOnce::new_with(Some((None, Err(refusal))))), position: 0 }
    }

    /// Why the record is not confirmed, if that is known by now.
    fn refusal(&self) -> Option<&Refusal> {
        self.result
            .get()?
            .1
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

    /// The same as [`Receipt::outcome`], with the record's offset.
    ///
    /// # Errors
    /// As there.
    pub async fn offset(&self) -> Result<Offset, Error> {
        self.outcome().await?;
        let base_offset = self.result.get().and_then(|(base_offset, _)| *base_offset);
        Ok(base_offset.ok_or(Error::Internal { what: "a stored batch has no offset" })?.plus(self.position))
    }

    pub(crate) fn is_stored(&self) -> bool {
        self.is_done() && self.refusal().is_none()
    }

    /// The same as [`Receipt::outcome`] for a dead letter, which is not lost if its new queue makes a dead letter of it again.
    pub(super) async fn outcome_of_dead_letter(&self) -> Result<(), Error> {
        let outcome = self.outcome().await;
        if self.refusal().is_some_and(|refusal| refusal.are_dead_letters) { Ok(()) } else { outcome }
    }
}

impl Publisher {
    pub(super) fn new(memory: MemoryLimit) -> Publisher {
        Publisher {
            senders: Mutex::default(),
            blocked_count: AtomicUsize::new(0),
            lacks_memory: AtomicBool::new(false),
            waiting_bytes: AtomicUsize::new(0),
            waiting_bytes_max: memory.fit(WAITING_BYTES_MAX, shares::PUBLISHED_DIVISOR),
            reserve_bytes: memory.fit(RESERVE_BYTES, shares::DEAD_LETTERS_DIVISOR),
            batch_ended: tokio::sync::Notify::new(),
        }
    }

    /// Waits while too many bytes are queued. A message that is routed to many queues is as many times as large here.
    pub async fn wait_for_room(&self) {
        let is_full = || self.waiting_bytes.load(Ordering::Relaxed) >= self.waiting_bytes_max;
        while is_full() {
            let ended = self.batch_ended.notified();
            if is_full() {
                ended.await;
            }
        }
    }

    /// Whether a sender may queue a dead letter. A sender cannot wait for room, since its own batches may take all of that.
    pub fn has_reserve(&self) -> bool {
        self.waiting_bytes.load(Ordering::Relaxed) < self.waiting_bytes_max + self.reserve_bytes
    }

    /// Whether records wait for room on a full disk, or for a broker that is short of memory.
    pub fn is_blocked(&self) -> bool {
        self.blocked_count.load(Ordering::Relaxed) > 0
    }

    /// The resource that blocked records wait for: "memory" or "disk".
    pub fn scarce_resource(&self) -> &'static str {
        if self.lacks_memory.load(Ordering::Relaxed) { "memory" } else { "disk" }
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
    let sender = Sender::of(queues, topic, partition);
    // Only the broker's own copies are compressed, and their size was accepted when they were produced.
    let waives_default_limit = oversize == Oversize::Compress;
    sender.push(&mut sender.state.lock(), queues, topic, record, oversize, waives_default_limit)
}

/// Queues the first record, and as many further ones as go into the same batch. So those that get stored are the first.
pub(crate) fn publish_run(
    queues: &Arc<Queues>,
    caller: &Caller,
    to: &ResolvedPartition,
    records: &[Record],
) -> Vec<Receipt> {
    let sender = Sender::of(queues, &to.topic, to.partition);
    let (mut state, mut receipts) = (sender.state.lock(), Vec::<Receipt>::new());
    let config = state.config(&to.topic);
    let is_waived = caller.waives_default_size_limit;
    for record in records {
        let is_taken = with_new_record(record, &[], |record| {
            let joins = state.batches.would_join(record, config.max_message_bytes as usize)
                && check_key(&config, record.key.is_some()).is_ok();
            let is_taken = receipts.last().is_none_or(|last| joins && !last.is_done());
            receipts
                .extend(is_taken.then(|| {
                    sender.push(&mut state, queues, &to.topic, record, Oversize::Refuse, is_waived)
                }));
            is_taken
        });
        if !is_taken {
            break;
        }
    }
    receipts
}

/// The leader would refuse the whole batch, with the records of other clients.
pub(crate) fn check_key(config: &TopicConfig, has_key: bool) -> Result<(), Error> {
    match has_key || config.compaction.is_none() {
        true => Ok(()),
        false => Err(invalid(
            "key",
            "a record has no key, and the topic is compacted (cleanup.policy): give each record a key",
        )),
    }
}

impl State {
    /// Stops counting the memory of a batch that has been answered, and returns the remaining batches.
    fn end_batch(&mut self, memory_bytes: usize) -> &mut Batches<Arc<BatchResult>> {
        self.waiting.as_mut().expect("the batch was counted when it was queued").release(memory_bytes);
        &mut self.batches
    }

    fn config(&mut self, topic: &Arc<Topic>) -> TopicConfig {
        self.parsed.take_if(|(parsed, _)| !Arc::ptr_eq(parsed, topic));
        self.parsed.get_or_insert_with(|| (Arc::clone(topic), TopicConfig::of(topic))).1
    }
}

impl Sender {
    fn of(queues: &Queues, topic: &Topic, partition: u32) -> Arc<Sender> {
        let new = || Arc::new(Sender { topic: topic.id, partition, state: Mutex::default() });
        Arc::clone(
            queues
                .publisher
                .senders
                .lock()
                .entry(topic.partitions[partition as usize].quorum)
                .or_insert_with(new),
        )
    }

    fn push(
        self: &Arc<Self>,
        state: &mut State,
        queues: &Arc<Queues>,
        topic: &Arc<Topic>,
        record: &NewRecord<'_>,
        oversize: Oversize,
        waives_default_limit: bool,
    ) -> Receipt {
        let (quorum, config) = (topic.partitions[self.partition as usize].quorum, state.config(topic));
        let push = |()| match state.batches.push(record, config.max_message_bytes as usize, oversize) {
            Err(Error::BatchTooLarge { .. }) if waives_default_limit => {
                let max_bytes = config.waiving_default_size_limit(true).max_message_bytes;
                state.batches.push(record, max_bytes as usize, Oversize::Refuse)
            }
            pushed => pushed,
        };
        let queued = match check_key(&config, record.key.is_some()).and_then(push) {
            Ok(queued) => queued,
            Err(error) => return Receipt::refused(quorum, error),
        };
        // Counted under the lock, so that the sender cannot subtract these bytes first.
        queues.publisher.waiting_bytes.fetch_add(queued.added_bytes, Ordering::Relaxed);
        state.waiting.get_or_insert_with(|| queues.node.memory.count_waiting(0)).grow(queued.added_bytes);
        if queued.starts_sending {
            tokio::spawn(Arc::clone(self).send_batches(Arc::clone(queues)));
        }
        Receipt { quorum, result: queued.reply_to, position: queued.position }
    }

    async fn send_batches(self: Arc<Self>, queues: Arc<Queues>) {
        // Each record was measured against the limit of its own protocol when it was queued.
        let caller = Caller { waives_default_size_limit: true, ..Caller::new(Session::local("queues")) };
        let publisher = &queues.publisher;
        let mut next = self.state.lock().batches.pop(None);
        while let Some(queued) = next {
            let (memory_bytes, began) = (queued.memory_bytes(), Instant::now());
            let (mut append, result) = queued.into_append(self.topic, 0);
            let (mut step, mut base_offset) = (append.attempt(), None);
            let mut is_blocked = false;
            let outcome = loop {
                let next_step = match step {
                    Step::GetProducerId => queues
                        .producer_ids
                        .new_producer_id(&caller)
                        .await
                        .map(|id| append.got_producer_id(id)),
                    Step::Produce(batch) => self.produce(&queues, &caller, batch).await.map(|produced| {
                        base_offset = produced.base_offset;
                        append.stored()
                    }),
                    Step::Pause(ms) | Step::WaitForRoom(ms) => {
                        sleep(jittered(Duration::from_millis(ms))).await;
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
                    let lacks_memory = error.is_memory_full();
                    let step = append.failed(error, context);
                    if matches!(step, Step::WaitForRoom(_)) {
                        // The batch stays blocked during its retries, or clients would be told otherwise at each one.
                        publisher.lacks_memory.store(lacks_memory, Ordering::Relaxed);
                        publisher.blocked_count.fetch_add(usize::from(!is_blocked), Ordering::Relaxed);
                        is_blocked = true;
                    }
                    step
                });
            };
            publisher.blocked_count.fetch_sub(usize::from(is_blocked), Ordering::Relaxed);
            let overflow = outcome.as_ref().err().filter(|it| it.error.reason() == ErrorReason::QueueFull);
            let first_refused = overflow.map(|it| it.stored_count);
            let answer = move |are_dead_letters| {
                let outcome =
                    outcome.map_err(|partial_failure| Refusal { partial_failure, are_dead_letters });
                drop(result.set((base_offset, outcome)));
            };
            match first_refused {
                Some(from) => {
                    let whole = append.whole_batch();
                    dead_letter_refused(&queues, &caller, self.topic, self.partition, whole, from, answer)
                        .await;
                }
                None => answer(false),
            }
            publisher.waiting_bytes.fetch_sub(memory_bytes, Ordering::Relaxed);
            publisher.batch_ended.notify_waiters();
            next = self.state.lock().end_batch(memory_bytes).pop(Some(&append));
        }
    }

    async fn produce(&self, queues: &Arc<Queues>, caller: &Caller, batch: Batch) -> Result<Produced, Error> {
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
        queue_batch(&queues.node, caller, produce, WhenFull::Refuse, Default::default())
            .await?
            .outcome()
            .await
    }

    /// Whether the topic is that of an exclusive queue whose connection has ended.
    fn has_lost_owner(&self, queues: &Queues) -> bool {
        let image = queues.node.images.current();
        let owner = image.topics.get(&self.topic).and_then(|topic| image.declared_queue(topic)?.owner);
        owner.zip(queues.exchanges.get()).is_some_and(|(owner, exchanges)| exchanges.has_ended(owner))
    }
}
