//! Admits a batch to this broker's replica: validates it, takes its share of the memory, and hands it to its shard.

use crate::memory::shares;
use crate::partition::{ResolvedPartition, WhenFull};
use crate::refusals::{NO_LEADER, RETRY_SOON_MS};
use crate::replicas::Replicas;
use mq_model::api::{self, Error, Produced, SizeLimit};
use mq_model::config::TopicConfig;
use mq_types::batch::{
    Batch, BatchBuilder, BatchError, CallKeys, NewRecord, Provenance, PushError, Record, TransactionPart,
    ValidateOptions, ValidatedBatch, validate_with_gaps,
};
use mq_types::{Compression, Offset, Term};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// The longest time until a batch must be acknowledged.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The deadline of a batch with this timeout.
pub fn deadline_after(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(TIMEOUT_MAX)
}

/// A batch on its way to the leader, as the client sent it.
#[derive(Clone, Debug)]
pub struct Append {
    /// The partition to append to.
    pub partition: ResolvedPartition,
    /// The batch, which is not validated yet.
    pub batch: Batch,
    /// When to acknowledge the batch.
    pub acks: api::Acks,
    /// Append only if this is the partition's next offset.
    pub expected_next_offset: Option<Offset>,
    /// See [`deadline_after`].
    pub deadline: Instant,
    /// Whether the batch keeps its order, or waits for a new leader.
    pub when_full: WhenFull,
    /// The number that the coordinator has confirmed for a transactional batch.
    pub transaction: Option<i32>,
    /// What its producer and its coordinator have said about the batch.
    pub provenance: Provenance,
    /// The idempotency keys that the partition is to remember with the batch.
    pub call_keys: Option<Arc<CallKeys>>,
}

impl Replicas {
    /// Validates a batch and hands it to its shard, to be appended in `term`. Returns the future of the outcome.
    pub(crate) async fn append_here(
        &self,
        append: Append,
        term: Term,
    ) -> Result<impl Future<Output = Result<Produced, Error>> + use<>, Error> {
        let Append { partition, batch: sent, acks, deadline, when_full, transaction, .. } = append;
        let quorum = partition.quorum;
        let config = TopicConfig::of(&partition.topic)
            .waiving_default_size_limit(append.provenance.waives_default_size_limit);
        let options = self.validate_options(&sent, &config, append.provenance);
        let batch = validate_within(&options, &sent, &config, transaction)?;
        let size_bytes = match when_full {
            WhenFull::Wait => batch.batch().len_bytes(),
            WhenFull::Refuse => batch.batch().len_bytes().max(sent.len_bytes()), // kept for the next leader
        };
        // Nothing awaits between acquiring the permits and submitting, so the batches of one caller keep their order.
        let (permits, batch) = match self.permits(quorum, size_bytes, WhenFull::Refuse).await {
            Err(_) if when_full == WhenFull::Wait => {
                // Only the client's bytes are counted while they wait. A batch that has grown is built again later.
                let kept = (size_bytes <= sent.len_bytes()).then_some(batch);
                let permits = timeout_at(deadline, self.permits(quorum, size_bytes, when_full)).await;
                let problem = "timed out waiting for buffer space for this batch".to_owned();
                let permits =
                    permits.unwrap_or(Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS }))?;
                (permits, kept.map_or_else(|| validate_within(&options, &sent, &config, transaction), Ok)?)
            }
            permits => (permits?, batch),
        };
        self.check_running()?;
        let batch = batch.with_provenance(append.provenance).with_call_keys(append.call_keys);
        let produce = api::Produce { quorum, batch, acks, expected_next_offset: append.expected_next_offset };
        let submitted = self
            .views
            .until_term(quorum, term, || self.submit(quorum, api::Request::Produce(produce), permits));
        let outcome = submitted.ok_or_else(|| self.live_view(&partition).err().unwrap_or(NO_LEADER))?;
        Ok(async move { until_deadline(deadline, outcome).await??.try_into() })
    }

    /// Validates a batch, and compresses it as the topic's `compression.type` says. The work is done on the client's task, so
    /// shards spend no time on it and receive only valid batches.
    pub fn validate_and_compress(
        &self,
        batch: &Batch,
        topic: &TopicConfig,
        transaction: Option<i32>,
    ) -> Result<ValidatedBatch, Error> {
        validate_within(
            &self.validate_options(batch, topic, Provenance::default()),
            batch,
            topic,
            transaction,
        )
    }

    /// Readers decompress a batch in one piece, and cannot take a permit first since its size is not stored. So a batch that
    /// would not fit into the memory is refused here. Reads keep the configured limit, so that older batches stay readable.
    fn validate_options(
        &self,
        batch: &Batch,
        topic: &TopicConfig,
        provenance: Provenance,
    ) -> ValidateOptions {
        let size_bytes_max = usize::try_from(topic.max_message_bytes).unwrap_or(usize::MAX);
        let configured_bytes = self.limits.decompressed_bytes_max;
        let fitted_bytes =
            self.limits.memory.fit(configured_bytes, shares::DECOMPRESSED_BATCH_DIVISOR).max(size_bytes_max);

        // Dead letters are copies of accepted records, and must not be refused. Only their waiver identifies them.
        let is_lowered = fitted_bytes < configured_bytes
            && batch.compression() != Ok(Compression::None)
            && !provenance.waives_default_size_limit;
        let decompressed_bytes_max = if is_lowered { fitted_bytes } else { configured_bytes };
        ValidateOptions { size_bytes_max, decompressed_bytes_max }
    }
}

/// Waits for the outcome of a batch that may have reached its leader.
pub(crate) async fn until_deadline<T>(deadline: Instant, outcome: oneshot::Receiver<T>) -> Result<T, Error> {
    match timeout_at(deadline, outcome).await {
        Ok(Ok(outcome)) => Ok(outcome),
        Ok(Err(_)) => Err(Error::OutcomeUnknown { why: "the broker stopped before it could answer" }),
        Err(_) => Err(Error::OutcomeUnknown { why: "the batch was not acknowledged before the timeout" }),
    }
}

fn validate_within(
    options: &ValidateOptions,
    batch: &Batch,
    topic: &TopicConfig,
    transaction: Option<i32>,
) -> Result<ValidatedBatch, Error> {
    let checked = validate_with_gaps(transaction, batch, options).map_err(batch_error)?;
    check_timestamps(&checked, topic)?;
    let Some(compression) = topic.compression else { return Ok(checked) };
    if batch.compression().map_err(batch_error)? == compression || batch.is_padding() {
        return Ok(checked);
    }
    let batch = compress(batch, compression, options.decompressed_bytes_max)?;
    validate_with_gaps(transaction, &batch, options).map_err(batch_error)
}

/// Checks the topic's limits on how far timestamps may be from the broker's clock.
fn check_timestamps(batch: &ValidatedBatch, topic: &TopicConfig) -> Result<(), Error> {
    if topic.timestamp_behind_ms_max.is_none() && topic.timestamp_ahead_ms_max.is_none() {
        return Ok(());
    }
    let Some(timestamps_ms) = batch.timestamps_ms() else { return Ok(()) };
    let now_ms = crate::clock::wall_ms();
    let earliest_ms = topic.timestamp_behind_ms_max.map_or(i64::MIN, |ms| now_ms.saturating_sub(ms));
    let latest_ms = topic.timestamp_ahead_ms_max.map_or(i64::MAX, |ms| now_ms.saturating_add(ms));
    for timestamp_ms in [*timestamps_ms.start(), *timestamps_ms.end()] {
        if !(earliest_ms..=latest_ms).contains(&timestamp_ms) {
            let side = if timestamp_ms < earliest_ms { "before" } else { "after" };
            let problem = format!(
                "{timestamp_ms} is {} ms {side} the broker's time, more than the topic's \
                 message.timestamp.{side}.max.ms allows",
                timestamp_ms.abs_diff(now_ms)
            );
            return Err(Error::InvalidRequest { field: "timestamp", problem });
        }
    }
    Ok(())
}

/// Builds a batch of the same records, offsets and producer with another compression.
fn compress(batch: &Batch, compression: Compression, decompressed_bytes_max: usize) -> Result<Batch, Error> {
    let mut builder = BatchBuilder::new();
    for record in batch.records(decompressed_bytes_max).map_err(batch_error)? {
        let record = record.map_err(batch_error)?;
        builder.skip_to((record.offset.0 - batch.base_offset().0) as u32);
        // Records that were compressed may have more bytes than the format allows in one batch.
        push_record(&mut builder, &record)
            .map_err(|error| Error::CorruptBatch { problem: error.to_string() })?;
    }
    builder.skip_to(batch.span());
    let built = builder.finish_as(batch.producer(), compression);
    Ok(if batch.attributes().is_transactional() { built.into_part(TransactionPart::Records) } else { built })
}

/// Adds a decoded record to a new batch.
pub(crate) fn push_record(builder: &mut BatchBuilder, record: &Record) -> Result<(), PushError> {
    let headers = record.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref()));
    builder.push(&NewRecord {
        timestamp_ms: record.timestamp_ms,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: &Vec::from_iter(headers),
    })
}

fn batch_error(error: BatchError) -> Error {
    match error {
        BatchError::TooLarge { size_bytes, max_bytes } => {
            Error::BatchTooLarge { limit: SizeLimit::Batch, size_bytes: Some(size_bytes), max_bytes }
        }
        BatchError::DecompressedTooLarge { max_bytes } => {
            Error::BatchTooLarge { limit: SizeLimit::Decompressed, size_bytes: None, max_bytes }
        }
        other => Error::CorruptBatch { problem: other.to_string() },
    }
}
