//! A producer for one topic: gathers records into batches by partition, sends them to their leaders with a bounded
//! number of bytes in flight, and reports the outcome of each batch.
//!
//! [`Producer::send`] takes one record and puts it into a batch with others. [`Producer::send_batch`] takes a batch
//! that the caller has filled, which is faster for bulk.
//!
//! Guarantees of both, unless [`ProducerOptions::idempotent`] is turned off:
//! - No record is appended twice, and those of one partition are appended in the order in which they were handed over.
//! - Records without a key avoid unavailable partitions. If their partition fails for 3 s, those that were certainly not
//!   appended move to another one, behind the records that it has by then.
//! - A batch is sent again until `delivery_timeout`, also if its broker has died without a response.
//! - Every record that is not acknowledged is reported to the caller that awaits its delivery. It was not appended,
//!   unless the error says [`ClientError::outcome_unknown`]. The producer goes on with the later records.
//!
//! `accumulator` holds the batches that wait to be sent, `in_flight` those without a response, `sequences` makes their
//! retries safe, and `sender` is the task that sends them. `owners` decides who is told of a failure that nobody awaits.

mod accumulator;
mod closed_batches;
mod delivery;
mod in_flight;
mod ledger;
mod outages;
mod owners;
mod record;
mod request;
mod sender;
mod sequences;
mod stream;

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use mq_proto::v1::{Acks, Compression, ErrorReason, InitProducerRequest, ProduceRequest, ProduceResponse};
use mq_types::batch::{Batch, BatchBuilder};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use self::{
    accumulator::{Accumulator, Pushed, Records},
    delivery::Share,
    ledger::Entry,
    owners::{Caller, add_to_consumers, in_handler, lock},
    sequences::Sequences,
};
pub use self::{
    delivery::{Ack, BatchAck, BatchDelivery, Delivery},
    record::ProducerRecord,
};
pub(crate) use self::{
    ledger::{Input, Ledger},
    owners::{ReaderSends, with_own_sends},
};
use crate::{
    client::Client,
    error::{ClientError, Failure},
    metadata::{TopicMetadata, TopicWatch},
};

/// The largest record that a producer takes, in bytes: no topic takes a larger one.
const RECORD_BYTES_MAX: usize = 1 << 30;

/// The options of a producer.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// When the broker acknowledges a batch. Unspecified: when it is synced on a majority.
    pub acks: Acks,
    /// How batches are compressed before they are sent. Unspecified: batches are sent uncompressed, and the broker
    /// compresses them as the topic's `compression.type` says.
    pub compression: Compression,
    /// How long a batch that is not full waits for more records.
    pub linger: Duration,
    /// The largest batch before compression, in bytes. The topic's `max.message.bytes` may lower it. A single larger
    /// record is sent in a batch of its own.
    pub batch_bytes_max: usize,
    /// The most bytes in flight; a single batch may be larger. The broker may ask for less.
    pub window_bytes: usize,
    /// The most bytes of batches that wait or are in flight. `send` waits when the buffer is full. At most 1 GiB.
    pub buffer_bytes_max: usize,
    /// How long the producer tries to deliver a record, from `send` on. An attempt that is in flight then is still
    /// awaited. A record that may have been appended is tried for 10 minutes at most.
    pub delivery_timeout: Duration,
    /// Whether batches carry sequences, by which partitions recognise retries. That takes a producer id, for which a
    /// broker may need the controller. Without sequences a partition has one batch in flight instead of 16, and a batch
    /// whose outcome is unknown fails at once, and may be appended after later ones.
    pub idempotent: bool,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        ProducerOptions {
            acks: Acks::Unspecified,
            compression: Compression::Unspecified,
            linger: Duration::from_millis(5),
            batch_bytes_max: 256 << 10,
            window_bytes: 8 << 20,
            buffer_bytes_max: 32 << 20,
            delivery_timeout: Duration::from_secs(120),
            idempotent: true,
        }
    }
}

impl ProducerOptions {
    /// The largest batch for a topic, in bytes.
    fn batch_bytes_max(&self, topic: TopicMetadata) -> usize {
        topic.message_bytes_max.unwrap_or(usize::MAX).min(self.batch_bytes_max)
    }
}

/// A producer for one topic. Several tasks can share it by reference or in an `Arc`. After it was dropped, the records
/// that were handed over are still delivered if the runtime lives long enough. [`Producer::close`] waits for that.
#[derive(Debug)]
pub struct Producer {
    shared: Arc<Shared>,
    client: Client,
    name: String,
    topic: TopicWatch,
    endpoint: Arc<str>,
    /// The sends that were made outside handlers.
    ledger: Mutex<Ledger>,
}

/// The state that the producer shares with its sending task.
#[derive(Debug)]
struct Shared {
    accumulator: Mutex<Accumulator>,
    /// Wakes the sending task.
    wake: Arc<Notify>,
    /// One permit for each byte that the producer may hold.
    buffer: Arc<Semaphore>,
    buffer_bytes_max: u32,
}

impl Shared {
    fn accumulator(&self) -> MutexGuard<'_, Accumulator> {
        self.accumulator.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the buffer has room for `size_bytes`. A record or batch that is larger than the buffer gets all of
    /// it.
    async fn acquire_buffer(&self, size_bytes: usize) -> OwnedSemaphorePermit {
        let permits = u32::try_from(size_bytes).unwrap_or(u32::MAX).min(self.buffer_bytes_max);
        let permit = Arc::clone(&self.buffer).acquire_many_owned(permits).await;
        permit.expect("this semaphore is never closed")
    }
}

impl Client {
    /// Creates a producer for an existing topic. The producer notices added partitions and changed limits within
    /// [`Options::metadata_refresh_interval`]. It is bound to the topic's id: after the topic was deleted, all records
    /// are refused, even if another topic gets the same name. Only if the client's endpoints lead to another cluster, as
    /// after the promotion of a standby, does it continue with the topic of that name. A batch whose outcome was unknown
    /// at that moment is sent again, and may be stored twice.
    ///
    /// [`Options::metadata_refresh_interval`]: crate::Options::metadata_refresh_interval
    pub async fn producer(&self, topic: &str, options: ProducerOptions) -> Result<Producer, ClientError> {
        let described = self.describe_topic(topic).await?;
        if described.partition_count < 1 {
            return Err(self.unexpected("a topic without partitions"));
        }
        let metadata = TopicMetadata {
            partition_count: described.partition_count,
            message_bytes_max: self.message_bytes_max(topic).await,
        };
        let sequences = match options.idempotent {
            true => Sequences::new(self.new_producer_id().await?, options.acks),
            false => Sequences::default(),
        };
        let wake = Arc::new(Notify::new());
        let topic = TopicWatch::begin(self.clone(), &described, metadata, Arc::clone(&wake));
        let buffer_bytes_max = options.buffer_bytes_max.clamp(1, 1 << 30);
        let mut accumulator =
            Accumulator::new(metadata.partition_count, options.batch_bytes_max(metadata), options.linger);
        accumulator.set_unavailable(topic.leaderless());
        let shared = Arc::new(Shared {
            accumulator: Mutex::new(accumulator),
            wake,
            buffer: Arc::new(Semaphore::new(buffer_bytes_max)),
            buffer_bytes_max: u32::try_from(buffer_bytes_max).expect("clamped to 1 GiB"),
        });
        let producer = Producer {
            shared: Arc::clone(&shared),
            client: self.clone(),
            name: described.name.clone(),
            topic: topic.clone(),
            endpoint: Arc::from(self.endpoint()),
            ledger: Mutex::default(),
        };
        tokio::spawn(sender::Sender::new(self.clone(), described, options, shared, topic, sequences).run());
        Ok(producer)
    }

    /// Appends the records of one request, without a [`Producer`]. After an unknown outcome the request is not sent
    /// again: only `producer` or `expected_next_offset` in it make that safe.
    pub async fn produce(&self, request: ProduceRequest) -> Result<ProduceResponse, ClientError> {
        self.command(request, rpc!(producer.produce)).await
    }

    async fn new_producer_id(&self) -> Result<i64, ClientError> {
        // An id that nobody uses does no harm, so the call may be repeated like one that changes nothing.
        let response = self.query(InitProducerRequest::default(), rpc!(producer.init_producer));
        Ok(response.await?.producer_id)
    }
}

impl Producer {
    /// How many partitions the topic has.
    pub fn partition_count(&self) -> i32 {
        self.topic.latest().partition_count
    }

    /// The largest batch for [`Producer::send_batch`], in bytes: `batch_bytes_max` of the options, or the topic's
    /// `max.message.bytes` if that is less.
    pub fn batch_bytes_max(&self) -> usize {
        self.shared.accumulator().batch_bytes_max()
    }

    /// Hands over one record. Waits only while the buffer is full. Await the [`Delivery`] for the outcome.
    ///
    /// A failure that is not awaited is reported by [`Producer::flush`]. In a handler, it otherwise fails that handler's job or
    /// commit.
    pub async fn send(&self, mut record: ProducerRecord) -> Delivery {
        let hook = self.client.options().send_hook.as_ref();
        let callback = hook.and_then(|hook| hook.apply(&self.name, &mut record));
        let delivery = self.hand_over_record(&record).await;

        if let Some(callback) = callback {
            let mut batch = delivery.watch();
            tokio::spawn(async move {
                let outcome = batch.wait_for_outcome().await;
                callback(outcome.as_ref().map(drop));
            });
        }
        delivery
    }

    async fn hand_over_record(&self, record: &ProducerRecord) -> Delivery {
        // The broker would refuse the whole batch, with the records of other callers.
        if let Err(message) = record.check_queue_headers() {
            let failure = Failure { reason: ErrorReason::InvalidRequest, message, ..Failure::default() };
            return Delivery::new(self.refuse(ClientError::Refused(Box::new(failure))), 0);
        }

        let own_bytes = record.own_bytes();
        if let Some(max_bytes) = self.exceeded_limit(own_bytes).await {
            let error = ClientError::RecordTooLarge { size_bytes: own_bytes, max_bytes };
            return Delivery::new(self.refuse(error), 0);
        }
        let permit = self.shared.acquire_buffer(record.size_bytes()).await;
        let caller = Caller::outside_handlers();
        let Pushed { outcome, share, is_new_share, index, wakes_sender } =
            self.shared.accumulator().push(record, now_ms(), permit, caller);
        if wakes_sender {
            self.shared.wake.notify_one();
        }
        let batch = BatchDelivery::new(outcome, share, Arc::clone(&self.endpoint));
        self.tell_owners(&batch, caller, is_new_share);
        Delivery::new(batch, index)
    }

    /// Hands over a batch with at least one record. This is the fastest way for bulk, because the only work for each
    /// record is to copy it into the batch. Waits only while the buffer is full.
    ///
    /// ```no_run
    /// # async fn example(producer: mq_client::Producer) -> Result<(), mq_client::ClientError> {
    /// use mq_client::{BatchBuilder, NewRecord};
    ///
    /// let mut batch = BatchBuilder::with_capacity(producer.batch_bytes_max());
    /// for number in 0..1_000_u32 {
    ///     let value = number.to_le_bytes();
    ///     let record = NewRecord { timestamp_ms: 1_700_000_000_000, value: Some(&value), ..NewRecord::default() };
    ///     assert!(batch.size_bytes_with(&record) <= producer.batch_bytes_max(), "send what is in it, begin another");
    ///     batch.push(&record).expect("less than 2 GiB");
    /// }
    /// let ack = producer.send_batch(0, batch).await.await?;
    /// println!("the first of {} records is at offset {}", ack.record_count, ack.base_offset);
    /// # Ok(()) }
    /// ```
    pub async fn send_batch(&self, partition: i32, batch: BatchBuilder) -> BatchDelivery {
        assert!(!batch.is_empty(), "a batch has at least one record");
        self.hand_over(partition, Records::Gathered(batch)).await
    }

    /// The same as [`Producer::send_batch`], for one batch that is encoded already, as Kafka's RecordBatch v2. The batch
    /// keeps its compression. Its producer id, epoch and sequence are replaced by this producer's.
    pub async fn send_encoded_batch(&self, partition: i32, kafka_batch: Bytes) -> BatchDelivery {
        match decode_batch(kafka_batch) {
            Ok(batch) => self.hand_over(partition, Records::Built(batch)).await,
            Err(message) => {
                let failure = Failure { reason: ErrorReason::CorruptBatch, message, ..Failure::default() };
                self.refuse(ClientError::Refused(Box::new(failure)))
            }
        }
    }

    async fn hand_over(&self, partition: i32, records: Records) -> BatchDelivery {
        let size_bytes = records.size_bytes();
        if let Some(max_bytes) = self.exceeded_limit(size_bytes).await {
            let error = ClientError::BatchTooLarge { size_bytes, max_bytes };
            return self.refuse(error);
        }
        let permit = self.shared.acquire_buffer(size_bytes).await;
        let outcome = self.shared.accumulator().push_batch(partition, records, permit);
        self.shared.wake.notify_one();
        let caller = Caller::outside_handlers();
        let batch = BatchDelivery::new(outcome, Arc::new(Share::new(caller)), Arc::clone(&self.endpoint));
        self.tell_owners(&batch, caller, true);
        batch
    }

    fn refuse(&self, error: ClientError) -> BatchDelivery {
        let caller = Caller::outside_handlers();
        let batch = BatchDelivery::failed(error, Arc::new(Share::new(caller)), Arc::clone(&self.endpoint));
        self.tell_owners(&batch, caller, true);
        batch
    }

    fn tell_owners(&self, batch: &BatchDelivery, caller: Option<Caller>, is_new_share: bool) {
        let entry = || Entry {
            batch: batch.watch(),
            producer: Arc::downgrade(&self.shared),
            input: None,
            is_reported: false,
        };
        if is_new_share {
            self.with_own_ledger(|ledger| {
                ledger.add(entry());
                if let Some(caller) = caller {
                    ledger.note_sender(caller);
                }
            });
        }
        // A consumer may have begun to follow the caller since the first record of the share.
        add_to_consumers(caller.unwrap_or_else(Caller::current), entry);
    }

    /// Calls `action` with the ledger of the running handler, or else with that of the producer.
    fn with_own_ledger<T>(&self, action: impl Fn(&mut Ledger) -> T) -> T {
        in_handler(&action).unwrap_or_else(|| action(&mut lock(&self.ledger)))
    }

    /// Sends all waiting batches without lingering, and returns when every record that was handed over before has its
    /// outcome. In a handler, it waits for the sends of that handler instead, with whichever producer they were made.
    ///
    /// # Errors
    /// A record of the calling task or handler has failed, and its [`Delivery`] was not awaited. A task that has sent
    /// nothing since its last flush is told of the failures of other tasks instead, unless somebody has been told of them.
    pub async fn flush(&self) -> Result<(), ClientError> {
        let caller = Caller::outside_handlers();
        let is_bystander = caller.is_some_and(|caller| !lock(&self.ledger).take_sender(caller));
        // With a copy, two futures of one task that flush at the same time are both told.
        let mut own = self.with_own_ledger(|ledger| ledger.of(caller));
        if caller.is_some() {
            self.wait_for_all().await;
        } else {
            own.end_linger();
            own.settled().await;
        }

        let taken = self.with_own_ledger(|ledger| ledger.take_failure_of(caller));
        match taken.or_else(|| own.failure()) {
            None if is_bystander => lock(&self.ledger).report_all().map_or(Ok(()), Err),
            failure => failure.map_or(Ok(()), Err),
        }
    }

    /// Waits until all records have their outcomes, and drops the producer.
    ///
    /// # Errors
    /// A record that was sent outside handlers has failed, and was neither awaited nor reported by [`Producer::flush`].
    pub async fn close(self) -> Result<(), ClientError> {
        self.wait_for_all().await;
        lock(&self.ledger).report_all().map_or(Ok(()), Err)
    }

    async fn wait_for_all(&self) {
        let flushing = Flushing::begin(&self.shared);
        // The whole buffer is free only when all batches have their outcome. The semaphore is fair, so later sends
        // cannot delay this for ever.
        drop(self.shared.acquire_buffer(usize::MAX).await);
        drop(flushing);
    }

    /// The topic's limit, if a record or batch of `size_bytes` exceeds it. Such a record is refused here: a request
    /// beyond the broker's own limit would end the stream, and the outcome of all other batches in flight would be
    /// unknown. The limit may have been raised since the last refresh, so it is read again before anything is refused.
    async fn exceeded_limit(&self, size_bytes: usize) -> Option<usize> {
        if size_bytes > RECORD_BYTES_MAX {
            return Some(RECORD_BYTES_MAX);
        }
        if self.topic.latest().message_bytes_max.is_none_or(|max_bytes| size_bytes <= max_bytes) {
            return None;
        }
        self.client.message_bytes_max(&self.name).await.filter(|&max_bytes| size_bytes > max_bytes)
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.shared.accumulator().close();
        self.shared.wake.notify_one();
    }
}

/// A running flush. Until this is dropped, batches are sent without lingering.
struct Flushing<'a>(&'a Shared);

impl<'a> Flushing<'a> {
    fn begin(shared: &'a Shared) -> Flushing<'a> {
        shared.accumulator().flushes += 1;
        shared.wake.notify_one();
        Flushing(shared)
    }
}

impl Drop for Flushing<'_> {
    fn drop(&mut self) {
        self.0.accumulator().flushes -= 1;
    }
}

/// Decodes a caller's batch. The checksum is verified here, because setting the producer computes a new one, which would
/// hide any damage from the broker.
fn decode_batch(bytes: Bytes) -> Result<Batch, String> {
    let batch = Batch::decode(bytes).map_err(|error| error.to_string())?;
    if !batch.checksum_matches() {
        return Err("the batch does not match its checksum".to_owned());
    }
    if batch.record_count() == 0 {
        return Err("the batch has no records".to_owned());
    }
    Ok(batch)
}

/// The timestamp for records without one, in ms since the Unix epoch.
fn now_ms() -> i64 {
    let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}
