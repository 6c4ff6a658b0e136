//! Appends the records that come one by one: AMQP's messages, and dead letters.
//!
//! Each partition has a *sender*, which all connections share. It has one batch in flight, and collects the next
//! meanwhile. It is an idempotent producer, so a batch whose outcome is unknown can be sent again.

use super::{is_passing, lock};
use crate::api::{Acks, Error, SizeLimit};
use crate::broker::{Inner, Produce, TopicPartition, WhenFull};
use crate::forward::Caller;
use mq_auth::Session;
use mq_engine::controller::{Image, Topic, TopicConfig};
use mq_types::batch::{Batch, BatchBuilder, NewRecord, ProducerIdentity};
use mq_types::{Compression, ErrorReason, QuorumId, TopicId};
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep};

/// The size at which a batch takes no more records, in bytes.
const BATCH_BYTES: usize = 1 << 20;
/// How many bytes may be queued for all partitions together.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// How many more may be queued by those who cannot wait for room.
const RESERVE_BYTES: usize = 64 << 20;
/// For how long a batch is repeated. While a disk is full there is no limit.
const APPEND_TIME_MAX: Duration = Duration::from_secs(30);
/// How long one attempt may take, and the pause after one that has failed.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The senders of one broker.
#[derive(Default)]
pub(crate) struct Senders {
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
    batches: VecDeque<QueuedRecords>,
    is_sending: bool,
    /// The identity of the next batch, while no task is sending.
    producer: Option<ProducerIdentity>,
    /// The size of the last batch, which the next one will probably have too.
    last_size_bytes: usize,
    /// The topic's `max.message.bytes`, and the state of the topic that it is from.
    limit: Option<(Arc<Topic>, usize)>,
}

/// A batch that waits for its turn.
struct QueuedRecords {
    builder: BatchBuilder,
    compression: Compression,
    result: Arc<BatchResult>,
}

/// What to do with a record that is too large for its topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Oversize {
    /// Refuse it.
    Refuse,
    /// Refuse it only if it is too large when it is compressed, too.
    Compress,
}

type BatchResult = SetOnce<Result<(), Shortfall>>;

/// Which records of a batch are not stored, and why.
pub(super) struct Shortfall {
    /// The records before this position are stored.
    pub(super) stored_count: u32,
    pub(super) error: Error,
    /// Whether the queue that has refused the others has made dead letters of them.
    pub(super) are_dead_letters: bool,
}

/// Says when a record is stored.
#[derive(Clone)]
pub struct Receipt {
    /// The partition that the record goes to.
    pub(super) quorum: QuorumId,
    result: Arc<BatchResult>,
    position: u32,
}

impl Shortfall {
    fn after(stored_count: u32, error: Error) -> Shortfall {
        Shortfall { stored_count, error, are_dead_letters: false }
    }
}

impl Receipt {
    fn refused(quorum: QuorumId, error: Error) -> Receipt {
        Receipt {
            quorum,
            result: Arc::new(SetOnce::new_with(Some(Err(Shortfall::after(0, error))))),
            position: 0,
        }
    }

    /// Why the record is not stored, if that is known by now.
    pub(super) fn shortfall(&self) -> Option<&Shortfall> {
        self.result.get()?.as_ref().err().filter(|shortfall| self.position >= shortfall.stored_count)
    }

    /// The error of a record that is too large for its topic. It is known at once.
    pub fn size_error(&self) -> Option<&Error> {
        Some(&self.shortfall()?.error).filter(|error| error.reason() == ErrorReason::BatchTooLarge)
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
        self.shortfall().map_or(Ok(()), |shortfall| Err(shortfall.error.clone()))
    }

    /// The same for a dead letter, which is not lost if its new queue makes a dead letter of it again.
    pub(super) async fn outcome_of_dead_letter(&self) -> Result<(), Error> {
        let outcome = self.outcome().await;
        if self.shortfall().is_some_and(|shortfall| shortfall.are_dead_letters) { Ok(()) } else { outcome }
    }
}

/// The size of a batch with only this record.
fn compressed_bytes(record: &NewRecord<'_>) -> usize {
    let mut builder = BatchBuilder::new();
    builder.push(record).map_or(usize::MAX, |()| builder.finish(Compression::Zstd).len_bytes())
}

fn queued_bytes(builder: &BatchBuilder) -> usize {
    if builder.is_empty() { 0 } else { builder.size_bytes() }
}

impl Senders {
    /// Waits while too many bytes are queued. A message that is routed to many queues is as many times as large here.
    pub(crate) async fn wait_for_room(&self) {
        let is_full = || self.waiting_bytes.load(Ordering::Relaxed) >= WAITING_BYTES_MAX;
        while is_full() {
            let ended = self.batch_ended.notified();
            if is_full() {
                ended.await;
            }
        }
    }

    /// Whether a sender may queue a record. It cannot wait for room, since its own batches may take all of that.
    pub(crate) fn has_reserve(&self) -> bool {
        self.waiting_bytes.load(Ordering::Relaxed) < WAITING_BYTES_MAX + RESERVE_BYTES
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.blocked_count.load(Ordering::Relaxed) > 0
    }

    /// Drops the senders of topics that are gone.
    pub(super) fn forget_deleted(&self, image: &Image) {
        lock(&self.senders).retain(|_, sender| image.topics.contains_key(&sender.topic));
    }
}

impl Inner {
    /// Queues a record for a partition, behind all earlier ones. A caller with many copies of a record calls
    /// [`Senders::wait_for_room`] before each.
    pub(crate) fn publish(
        self: &Arc<Self>,
        topic: &Arc<Topic>,
        partition: u32,
        record: &NewRecord<'_>,
        oversize: Oversize,
    ) -> Receipt {
        let new = || Arc::new(Sender { topic: topic.id, partition, state: Mutex::default() });
        let quorum = topic.partitions[partition as usize].quorum;
        let sender = Arc::clone(lock(&self.queues.publisher.senders).entry(quorum).or_insert_with(new));
        let mut state = lock(&sender.state);
        state.limit.take_if(|(of, _)| !Arc::ptr_eq(of, topic));
        let max_bytes = state
            .limit
            .get_or_insert_with(|| (Arc::clone(topic), TopicConfig::of(topic).max_message_bytes as usize))
            .1;
        let fits = |builder: &BatchBuilder| builder.size_bytes_with(record) <= max_bytes.min(BATCH_BYTES);
        if !state.batches.back().is_some_and(|newest| fits(&newest.builder)) {
            let builder =
                BatchBuilder::with_capacity(std::mem::take(&mut state.last_size_bytes).min(BATCH_BYTES));
            let size_bytes = builder.size_bytes_with(record);
            let compression = if size_bytes > max_bytes { Compression::Zstd } else { Compression::None };
            if size_bytes > max_bytes
                && (oversize == Oversize::Refuse || compressed_bytes(record) > max_bytes)
            {
                let (size_bytes, max_bytes) = (Some(size_bytes as u64), max_bytes as u64);
                return Receipt::refused(
                    quorum,
                    Error::BatchTooLarge { limit: SizeLimit::Batch, size_bytes, max_bytes },
                );
            }
            state.batches.push_back(QueuedRecords { builder, compression, result: Arc::default() });
        }
        if !std::mem::replace(&mut state.is_sending, true) {
            tokio::spawn(Arc::clone(self).send_batches(Arc::clone(&sender), state.producer.take()));
        }
        let QueuedRecords { builder, result, .. } =
            state.batches.back_mut().expect("there is a batch with room");
        let (position, bytes_before) = (builder.record_count(), queued_bytes(builder));
        if let Err(error) = builder.push(record) {
            return Receipt::refused(quorum, Error::CorruptBatch { problem: error.to_string() });
        }
        self.queues
            .publisher
            .waiting_bytes
            .fetch_add(queued_bytes(builder) - bytes_before, Ordering::Relaxed);
        Receipt { quorum, result: Arc::clone(result), position }
    }

    async fn send_batches(self: Arc<Self>, sender: Arc<Sender>, mut producer: Option<ProducerIdentity>) {
        let caller = Caller::new(Session::local("queues"));
        loop {
            let QueuedRecords { mut builder, compression, result } = {
                let mut state = lock(&sender.state);
                let Some(next) = state.batches.pop_front() else {
                    (state.is_sending, state.producer) = (false, producer);
                    return;
                };
                state.last_size_bytes = next.builder.size_bytes() * 5 / 4;
                next
            };
            if !builder.is_empty() {
                let (size_bytes, batch) = (queued_bytes(&builder), builder.finish_as(producer, compression));
                match self.append_what_fits(&caller, &sender, batch.clone(), &mut producer).await {
                    Err(shortfall) if shortfall.error.reason() == ErrorReason::QueueFull => {
                        let answer = move |shortfall| drop(result.set(Err(shortfall)));
                        let partition = (sender.topic, sender.partition);
                        self.dead_letter_refused(&caller, partition, &batch, shortfall, answer).await;
                    }
                    outcome => drop(result.set(outcome)),
                }
                self.queues.publisher.waiting_bytes.fetch_sub(size_bytes, Ordering::Relaxed);
                self.queues.publisher.batch_ended.notify_waiters();
            }
        }
    }

    /// Appends a batch, or as many of its first records as a queue that refuses the rest has room for.
    async fn append_what_fits(
        self: &Arc<Self>,
        caller: &Caller,
        sender: &Sender,
        mut batch: Batch,
        producer: &mut Option<ProducerIdentity>,
    ) -> Result<(), Shortfall> {
        let mut outcome = Ok(());
        while let Err(error) = self.append_once(caller, sender, &mut batch, producer).await {
            let room = error.metadata().get("room").and_then(|room| room.parse().ok()).unwrap_or(0);
            let Some(shorter) = first_records(&batch, room) else { return Err(Shortfall::after(0, error)) };
            batch = shorter;
            outcome = Err(Shortfall::after(room, error));
        }
        outcome
    }

    /// Sends a batch until it is stored, or refused for good.
    async fn append_once(
        self: &Arc<Self>,
        caller: &Caller,
        sender: &Sender,
        batch: &mut Batch,
        producer: &mut Option<ProducerIdentity>,
    ) -> Result<(), Error> {
        let (mut deadline, mut is_in_doubt) = (Instant::now() + APPEND_TIME_MAX, false);
        loop {
            let Err(error) = self.attempt(caller, sender, batch, producer).await else { return Ok(()) };
            is_in_doubt |= error.reason() == ErrorReason::OutcomeUnknown;
            let is_forgotten =
                matches!(error.reason(), ErrorReason::UnknownProducer | ErrorReason::OutOfOrderSequence);
            if error.reason() == ErrorReason::DiskFull && self.check_running().is_ok() {
                self.queues.publisher.blocked_count.fetch_add(1, Ordering::Relaxed);
                sleep(Duration::from_millis(error.retry_after_ms().into())).await;
                self.queues.publisher.blocked_count.fetch_sub(1, Ordering::Relaxed);
                deadline = Instant::now() + APPEND_TIME_MAX;
                continue;
            }
            let has_ended = error.reason() == ErrorReason::UnknownTopic || self.has_lost_owner(sender.topic);
            let goes_on = (is_passing(&error) || is_forgotten)
                && Instant::now() < deadline
                && self.check_running().is_ok();
            // A batch that is given up may still arrive, and the next one with its sequence would pass for its retry.
            producer.take_if(|_| is_forgotten || (is_in_doubt && (has_ended || !goes_on)));
            match (has_ended, goes_on) {
                (true, _) => return Err(Error::UnknownTopic { topic: sender.topic.to_string() }),
                (false, true) => sleep(RETRY_PAUSE).await,
                (false, false) => return Err(error),
            }
        }
    }

    async fn attempt(
        self: &Arc<Self>,
        caller: &Caller,
        sender: &Sender,
        batch: &mut Batch,
        producer: &mut Option<ProducerIdentity>,
    ) -> Result<(), Error> {
        let identity = match *producer {
            Some(identity) => identity,
            None => *producer.insert(ProducerIdentity {
                id: self.new_producer_id(caller).await?,
                epoch: 0,
                base_sequence: 0,
            }),
        };
        if batch.producer() != Some(identity) {
            batch.set_producer(Some(identity));
        }
        let to = TopicPartition {
            topic: String::new(),
            partition: sender.partition.into(),
            topic_id: Some(sender.topic),
        };
        let produce = Produce {
            to,
            batch: batch.clone(),
            acks: Acks::Majority,
            expected_next_offset: None,
            timeout: ATTEMPT_TIME_MAX,
        };
        self.produce(caller, produce, WhenFull::Refuse, None).await?.outcome().await?;
        *producer = Some(identity.after(batch.record_count()));
        Ok(())
    }

    /// Whether this is the topic of an exclusive queue whose connection has ended.
    fn has_lost_owner(&self, topic: TopicId) -> bool {
        let image = self.images.current();
        let owner = image.topics.get(&topic).and_then(|topic| image.declared_queue(topic)?.owner);
        owner.zip(self.exchanges.connections()).is_some_and(|(owner, known)| known.has_ended(owner))
    }
}

/// A batch with the first `count` records of this one; `None` if that would be none or all of them.
fn first_records(batch: &Batch, count: u32) -> Option<Batch> {
    let mut builder = (1..batch.record_count()).contains(&count).then(BatchBuilder::new)?;
    for record in batch.records(usize::MAX).ok()?.take(count as usize) {
        super::chores::with_new_record(&record.ok()?, &[], |record| builder.push(record)).ok()?;
    }
    Some(builder.finish(Compression::None))
}
