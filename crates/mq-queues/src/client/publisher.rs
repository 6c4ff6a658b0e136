//! Appends records that come one by one, such as AMQP's messages and dead letters, to one partition.
//!
//! One batch is in flight while the next ones fill. The publisher is an idempotent producer, so it can repeat a batch whose
//! outcome is unknown. A confirmed record is stored once, behind those confirmed before. A refused one is not stored,
//! unless its error is OUTCOME_UNKNOWN or its topic is gone.

use super::copies::with_new_record;
use mq_model::api::{Error, SizeLimit};
use mq_types::batch::{Batch, BatchBuilder, NewRecord, ProducerIdentity};
use mq_types::{Compression, ErrorReason, TopicId, planted};
use std::collections::VecDeque;

/// The size at which a batch takes no more records, in bytes.
const BATCH_BYTES: usize = 1 << 20;
/// For how long a batch is repeated, in ms. While a disk is full there is no limit.
pub const APPEND_MS_MAX: u64 = 30_000;
/// The pause after an attempt that has failed, in ms.
const RETRY_PAUSE_MS: u64 = 50;

/// The batches that wait for one partition. The records of a batch share an `R`, through which the shell answers them.
#[derive(Debug, Default)]
pub struct Batches<R> {
    waiting: VecDeque<QueuedBatch<R>>,
    is_sending: bool,
    /// The identity of the next batch, while none is in flight.
    producer: Option<ProducerIdentity>,
    /// A little more than the size of the last batch, in bytes.
    next_capacity_bytes: usize,
}

/// A batch that is not encoded yet.
#[derive(Debug)]
pub struct QueuedBatch<R> {
    builder: BatchBuilder,
    /// The memory with which `builder` began, in bytes.
    capacity_bytes: usize,
    compression: Compression,
    producer: Option<ProducerIdentity>,
    reply_to: R,
}

/// What to do with a record that is too large for its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Oversize {
    /// Refuse it.
    Refuse,
    /// Refuse it only if it is too large when it is compressed, too.
    Compress,
}

/// A record that [`Batches::push`] has taken.
#[derive(Debug)]
pub struct Queued<R> {
    /// Where its batch is answered.
    pub reply_to: R,
    /// The record's position in the batch.
    pub position: u32,
    /// How much the memory of the batch has grown, in bytes.
    pub added_bytes: usize,
    /// Whether the caller must start the loop that calls [`Batches::pop`].
    pub starts_sending: bool,
}

/// Which records of a batch are not confirmed, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartialFailure {
    /// The records before this position are stored.
    pub stored_count: u32,
    /// The answer for the others.
    pub error: Error,
}

/// What the shell does next for an [`Append`]. It reports a request that fails to [`Append::failed`].
#[derive(Debug)]
pub enum Step {
    /// Get a new producer id, and call [`Append::got_producer_id`].
    GetProducerId,
    /// Have a majority store this batch, and call [`Append::stored`]. An attempt must not overtake an earlier one.
    Produce(Batch),
    /// Wait for so many ms, and call [`Append::attempt`].
    Pause(u64),
    /// The same as `Pause`, while a disk is full or a broker is short of memory.
    WaitForRoom(u64),
    /// Answer the records of the batch.
    Answer(Result<(), PartialFailure>),
}

/// What the shell knows when a request fails.
#[derive(Clone, Copy, Debug, Default)]
pub struct FailureContext {
    /// The monotonic time, in ms.
    pub now_ms: u64,
    /// Whether the broker is stopping.
    pub is_stopping: bool,
    /// Whether the topic is that of an exclusive queue whose connection has ended.
    pub has_lost_owner: bool,
}

/// The batch in flight. It is repeated until it is stored or refused, or its time is up.
#[derive(Debug)]
pub struct Append {
    topic: TopicId,
    batch: Batch,
    producer: Option<ProducerIdentity>,
    deadline_ms: u64,
    /// The error of an attempt that may have stored the batch.
    doubt: Option<Error>,
    /// The records that were cut off the batch, because a full queue has no room for them.
    cut_off: Option<PartialFailure>,
    /// The batch before any records were cut off.
    uncut: Option<Batch>,
}

impl<R: Clone + Default> Batches<R> {
    /// Queues a record behind all earlier ones. `max_bytes` is the topic's `max.message.bytes`.
    ///
    /// # Errors
    /// The record is too large, or cannot be encoded.
    pub fn push(
        &mut self,
        record: &NewRecord<'_>,
        max_bytes: usize,
        oversize: Oversize,
    ) -> Result<Queued<R>, Error> {
        let encode = |builder: &mut BatchBuilder| {
            builder.push(record).map_err(|error| Error::CorruptBatch { problem: error.to_string() })
        };
        let (mut bytes_before, joins) = (0, self.would_join(record, max_bytes));
        match self.waiting.back_mut() {
            Some(newest) if joins => {
                bytes_before = newest.memory_bytes();
                encode(&mut newest.builder)?;
            }
            _ => {
                // After a full batch this one is likely to fill up too, and growing would copy it again and again.
                let full_bytes = self
                    .waiting
                    .back()
                    .map_or(0, |full| max_bytes.min(BATCH_BYTES).min(full.builder.size_bytes() * 5 / 4));
                let capacity_bytes = std::mem::take(&mut self.next_capacity_bytes).max(full_bytes);
                let mut builder = BatchBuilder::with_capacity(capacity_bytes);
                let compression =
                    compression_for(record, builder.size_bytes_with(record), max_bytes, oversize)?;
                encode(&mut builder)?;
                let reply_to = R::default();
                self.waiting.push_back(QueuedBatch {
                    builder,
                    capacity_bytes,
                    compression,
                    producer: None,
                    reply_to,
                });
            }
        }
        let newest = self.waiting.back().expect("a batch has taken the record");
        Ok(Queued {
            reply_to: newest.reply_to.clone(),
            position: newest.builder.record_count() - 1,
            added_bytes: newest.memory_bytes() - bytes_before,
            starts_sending: !std::mem::replace(&mut self.is_sending, true),
        })
    }

    /// Whether [`Batches::push`] would add this record to the batch of the one before.
    pub fn would_join(&self, record: &NewRecord<'_>, max_bytes: usize) -> bool {
        self.waiting
            .back()
            .is_some_and(|newest| newest.builder.size_bytes_with(record) <= max_bytes.min(BATCH_BYTES))
    }

    /// The batch to send after the one that has `ended`. With `None` the loop ends, until a push starts another.
    pub fn pop(&mut self, ended: Option<&Append>) -> Option<QueuedBatch<R>> {
        assert!(self.is_sending, "only the loop that a push has started takes batches");
        if let Some(ended) = ended {
            self.producer = ended.producer;
        }
        self.is_sending = !self.waiting.is_empty();
        let next = self.waiting.pop_front()?;
        self.next_capacity_bytes = (next.builder.size_bytes() * 5 / 4).min(BATCH_BYTES);
        Some(QueuedBatch { producer: self.producer.take(), ..next })
    }
}

impl<R> QueuedBatch<R> {
    /// The sum of its records' [`Queued::added_bytes`].
    pub fn memory_bytes(&self) -> usize {
        self.builder.size_bytes().max(self.capacity_bytes)
    }

    /// Encodes the batch. This is apart from [`Batches::pop`], so that the shell holds no lock meanwhile.
    pub fn into_append(mut self, topic: TopicId, now_ms: u64) -> (Append, R) {
        let (producer, deadline_ms) = (self.producer, now_ms + APPEND_MS_MAX);
        let batch = self.builder.finish_as(producer, self.compression);
        (
            Append { topic, batch, producer, deadline_ms, doubt: None, cut_off: None, uncut: None },
            self.reply_to,
        )
    }
}

impl Append {
    /// The records that are being appended.
    pub fn batch(&self) -> &Batch {
        &self.batch
    }

    /// All records, including those that were cut off.
    pub fn whole_batch(&self) -> &Batch {
        self.uncut.as_ref().unwrap_or(&self.batch)
    }

    /// The first step, and the one after a pause.
    pub fn attempt(&mut self) -> Step {
        if self.producer.is_none() {
            return Step::GetProducerId;
        }
        if self.batch.producer() != self.producer {
            self.batch.set_producer(self.producer);
        }
        Step::Produce(self.batch.clone())
    }

    /// Takes an id that no producer has had.
    pub fn got_producer_id(&mut self, id: i64) -> Step {
        self.producer = Some(ProducerIdentity { id, epoch: 0, base_sequence: 0 });
        self.attempt()
    }

    /// A majority has the batch.
    pub fn stored(&mut self) -> Step {
        self.producer = self.producer.map(|producer| producer.after(self.batch.record_count()));
        Step::Answer(self.cut_off.take().map_or(Ok(()), Err))
    }

    /// The request of the last step has failed.
    pub fn failed(&mut self, error: Error, context: FailureContext) -> Step {
        let (reason, now_ms) = (error.reason(), context.now_ms);
        if reason == ErrorReason::OutcomeUnknown {
            self.doubt = Some(error.clone());
        }
        if (reason == ErrorReason::DiskFull || error.is_memory_full()) && !context.is_stopping {
            let pause_ms = u64::from(error.retry_after_ms());
            self.deadline_ms = now_ms + pause_ms + APPEND_MS_MAX;
            return Step::WaitForRoom(pause_ms);
        }
        let needs_new_id = matches!(reason, ErrorReason::UnknownProducer | ErrorReason::OutOfOrderSequence);
        self.producer.take_if(|_| needs_new_id);
        // A partition that has forgotten the producer may have the batch, and would store it again under a new id.
        let may_be_stored_twice = reason == ErrorReason::UnknownProducer && self.doubt.is_some();
        let may_succeed = (reason.is_transient() || needs_new_id) && !may_be_stored_twice;
        if reason == ErrorReason::UnknownTopic || context.has_lost_owner {
            self.give_up(Error::UnknownTopic { topic: self.topic.to_string() }, now_ms)
        } else if may_succeed && now_ms < self.deadline_ms && !context.is_stopping {
            Step::Pause(RETRY_PAUSE_MS)
        } else {
            self.give_up(error, now_ms)
        }
    }

    /// Answers with an error, unless a full queue has room for the first records.
    fn give_up(&mut self, mut error: Error, now_ms: u64) -> Step {
        if let Some(doubt) = self.doubt.take() {
            // The batch may still arrive, and the next one with its sequence would pass for its retry.
            if !planted!("publisher_reuses_sequence_of_abandoned_batch") {
                self.producer = None;
            }
            // A leader looks for the earlier attempt before it calls a queue full. Other refusals say nothing about it.
            let is_final = matches!(error.reason(), ErrorReason::QueueFull | ErrorReason::UnknownTopic);
            if !is_final && !planted!("publisher_calls_doubt_a_refusal") {
                error = doubt;
            }
        }
        let room = error.queue_room().and_then(|room| u32::try_from(room).ok()).unwrap_or(0);
        let Some(shorter) = first_records(&self.batch, room) else {
            return Step::Answer(Err(PartialFailure { stored_count: 0, error }));
        };
        let longer = std::mem::replace(&mut self.batch, shorter);
        self.uncut.get_or_insert(longer);
        self.cut_off = Some(PartialFailure { stored_count: room, error });
        self.deadline_ms = now_ms + APPEND_MS_MAX;
        self.attempt()
    }
}

/// The compression that a batch of this record alone needs. Without any it has `size_bytes`.
fn compression_for(
    record: &NewRecord<'_>,
    size_bytes: usize,
    max_bytes: usize,
    oversize: Oversize,
) -> Result<Compression, Error> {
    if size_bytes <= max_bytes {
        return Ok(Compression::None);
    }
    let mut builder = BatchBuilder::new();
    let may_compress = oversize == Oversize::Compress && builder.push(record).is_ok();
    if may_compress && builder.finish(Compression::Zstd).len_bytes() <= max_bytes {
        return Ok(Compression::Zstd);
    }
    let (size_bytes, max_bytes) = (Some(size_bytes as u64), max_bytes as u64);
    Err(Error::BatchTooLarge { limit: SizeLimit::Batch, size_bytes, max_bytes })
}

/// A batch with the first `count` records of this one; `None` if that would be none or all of them.
fn first_records(batch: &Batch, count: u32) -> Option<Batch> {
    let mut builder = (1..batch.record_count()).contains(&count).then(BatchBuilder::new)?;
    for record in batch.records(usize::MAX).ok()?.take(count as usize) {
        with_new_record(&record.ok()?, &[], |record| builder.push(record)).ok()?;
    }
    Some(builder.finish(Compression::None))
}
