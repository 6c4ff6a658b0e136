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
/// For how long a batch is repeated. While a disk is full there is no limit.
const APPEND_TIME_MAX: Duration = Duration::from_secs(30);
/// How long one attempt may take, and the pause after one that has failed.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The senders of one broker.
#[derive(Default)]
pub(crate) struct Publisher {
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
    batches: VecDeque<(BatchBuilder, Arc<Fate>)>,
    is_sending: bool,
    /// The identity of the next batch, while no task is sending.
    producer: Option<ProducerIdentity>,
    /// The size of the last batch, which the next one will probably have too.
    last_size_bytes: usize,
    /// The topic's `max.message.bytes`, and the state of the topic that it is from.
    limit: Option<(Arc<Topic>, usize)>,
}

/// What has become of a batch: its records before this position are stored, and the others have this error.
type Fate = SetOnce<Result<(), (u32, Error)>>;

/// Says when a record is stored.
#[derive(Clone)]
pub(crate) struct Receipt {
    fate: Arc<Fate>,
    position: u32,
}

impl Receipt {
    fn refused(error: Error) -> Receipt {
        Receipt { fate: Arc::new(SetOnce::new_with(Some(Err((0, error))))), position: 0 }
    }

    /// The error of a record that is too large for its topic. It is known at once.
    pub(crate) fn size_error(&self) -> Option<&Error> {
        self.fate
            .get()?
            .as_ref()
            .err()
            .map(|(_, error)| error)
            .filter(|error| error.reason() == ErrorReason::BatchTooLarge)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.fate.initialized()
    }

    pub(crate) async fn outcome(&self) -> Result<(), Error> {
        match self.fate.wait().await {
            Err((stored_count, error)) if self.position >= *stored_count => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

fn queued_bytes(builder: &BatchBuilder) -> usize {
    if builder.is_empty() { 0 } else { builder.size_bytes() }
}

impl Publisher {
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
    /// [`Publisher::wait_for_room`] before each.
    pub(crate) fn publish(
        self: &Arc<Self>,
        topic: &Arc<Topic>,
        partition: u32,
        record: &NewRecord<'_>,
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
        if !state.batches.back().is_some_and(|(builder, _)| fits(builder)) {
            let builder =
                BatchBuilder::with_capacity(std::mem::take(&mut state.last_size_bytes).min(BATCH_BYTES));
            let size_bytes = builder.size_bytes_with(record);
            if size_bytes > max_bytes {
                let (size_bytes, max_bytes) = (Some(size_bytes as u64), max_bytes as u64);
                return Receipt::refused(Error::BatchTooLarge {
                    limit: SizeLimit::Batch,
                    size_bytes,
                    max_bytes,
                });
            }
            state.batches.push_back((builder, Arc::default()));
        }
        if !std::mem::replace(&mut state.is_sending, true) {
            tokio::spawn(Arc::clone(self).send_batches(Arc::clone(&sender), state.producer.take()));
        }
        let (builder, fate) = state.batches.back_mut().expect("there is a batch with room");
        let (position, bytes_before) = (builder.record_count(), queued_bytes(builder));
        if let Err(error) = builder.push(record) {
            return Receipt::refused(Error::CorruptBatch { problem: error.to_string() });
        }
        self.queues
            .publisher
            .waiting_bytes
            .fetch_add(queued_bytes(builder) - bytes_before, Ordering::Relaxed);
        Receipt { fate: Arc::clone(fate), position }
    }

    async fn send_batches(self: Arc<Self>, sender: Arc<Sender>, mut producer: Option<ProducerIdentity>) {
        let caller = Caller::new(Session::local("queues"));
        loop {
            let (mut builder, fate) = {
                let mut state = lock(&sender.state);
                let Some(next) = state.batches.pop_front() else {
                    (state.is_sending, state.producer) = (false, producer);
                    return;
                };
                state.last_size_bytes = next.0.size_bytes() * 5 / 4;
                next
            };
            if !builder.is_empty() {
                let (size_bytes, batch) =
                    (queued_bytes(&builder), builder.finish_as(producer, Compression::None));
                let _ = fate.set(self.append_what_fits(&caller, &sender, batch, &mut producer).await);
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
    ) -> Result<(), (u32, Error)> {
        let mut fate = Ok(());
        while let Err(error) = self.append_once(caller, sender, &mut batch, producer).await {
            let room = error.metadata().get("room").and_then(|room| room.parse().ok()).unwrap_or(0);
            let Some(shorter) = first_records(&batch, room) else { return Err((0, error)) };
            (batch, fate) = (shorter, Err((room, error)));
        }
        fate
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
        owner.is_some_and(|owner| self.has_ended(owner))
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
