//! Accepts batches: validates them on the caller's task, and hands them to their shard.
//!
//! The engine assigns offsets, checks leadership and decides when a batch is acknowledged.

use crate::api::{self, Error, Produced, Reply, SizeLimit};
use crate::broker::{Inner, Produce, RETRY_SOON_MS, WhenFull};
use crate::metrics::Metrics;
use crate::routing;
use crate::session::Session;
use mq_engine::controller::TopicConfig;
use mq_types::Compression;
use mq_types::batch::{
    Batch, BatchBuilder, BatchError, NewRecord, ValidateOptions, ValidatedBatch, validate,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// The longest time until a batch must be acknowledged.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// A batch that was handed to its shard. [`QueuedBatch::outcome`] waits for the acknowledgement.
#[must_use = "the outcome says whether the records were appended"]
pub struct QueuedBatch {
    outcome: oneshot::Receiver<api::Outcome>,
    deadline: Instant,
    session: Session,
    metrics: Arc<Metrics>,
}

impl QueuedBatch {
    /// Waits until the batch is acknowledged or has failed.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`]: the records may have been appended. After any other error they were not, and will not
    /// be.
    pub async fn outcome(self) -> Result<Produced, Error> {
        let outcome = match timeout_at(self.deadline, self.outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(Error::OutcomeUnknown { why: "the broker stopped before it could answer" }),
            Err(_) => Err(Error::OutcomeUnknown { why: "the batch was not acknowledged before the timeout" }),
        };
        let produced = outcome.and_then(|reply| match reply {
            Reply::Produced(produced) => Ok(produced),
            _ => Err(Error::Internal { what: "a produce was answered by something else" }),
        });
        produced.inspect_err(|error| self.session.count_error(&self.metrics, error))
    }
}

impl Inner {
    pub(crate) async fn produce(
        &self,
        session: &Session,
        produce: Produce,
        when_full: WhenFull,
    ) -> Result<QueuedBatch, Error> {
        let deadline = Instant::now() + produce.timeout.min(TIMEOUT_MAX);
        self.check_running()?;
        let partition = routing::resolve(&self.images.current(), &produce.to)?;
        let config = TopicConfig::of(&partition.topic);
        let batch = self.validate_and_compress(&produce.batch, &config)?;
        let (quorum, size_bytes) = (partition.quorum, batch.batch().len_bytes());
        // Nothing awaits between acquiring the permits and submitting, so the batches of one caller keep their order.
        let (permits, batch) = match self.permits(quorum, size_bytes, WhenFull::Refuse).await {
            Err(_) if when_full == WhenFull::Wait => {
                // Only the client's bytes are counted while they wait. A batch that has grown is built again later.
                let kept = Some(batch).filter(|_| size_bytes <= produce.batch.len_bytes());
                let permits = timeout_at(deadline, self.permits(quorum, size_bytes, when_full)).await;
                let problem = "there was no room for this batch before its timeout".to_owned();
                let permits =
                    permits.unwrap_or(Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS }))?;
                (permits, kept.map_or_else(|| self.validate_and_compress(&produce.batch, &config), Ok)?)
            }
            permits => (permits?, batch),
        };
        self.check_running()?;
        let request = api::Request::Produce(api::Produce {
            quorum: partition.quorum,
            batch,
            acks: produce.acks,
            expected_next_offset: produce.expected_next_offset,
        });
        let outcome = self.submit(partition.quorum, request, permits);
        Ok(QueuedBatch { outcome, deadline, session: session.clone(), metrics: Arc::clone(&self.metrics) })
    }

    /// Validates a batch, and compresses it as the topic's `compression.type` says. This runs on the client's task, so
    /// shards spend no time on it and receive only valid batches.
    fn validate_and_compress(&self, batch: &Batch, topic: &TopicConfig) -> Result<ValidatedBatch, Error> {
        let options = ValidateOptions {
            size_bytes_max: usize::try_from(topic.max_message_bytes).unwrap_or(usize::MAX),
            decompressed_bytes_max: self.limits.decompressed_bytes_max,
        };
        let checked = validate(batch, &options).map_err(batch_error)?;
        let Some(compression) = topic.compression else { return Ok(checked) };
        if batch.compression().map_err(batch_error)? == compression {
            return Ok(checked);
        }
        let batch = compress(batch, compression, options.decompressed_bytes_max)?;
        validate(&batch, &options).map_err(batch_error)
    }
}

/// Builds a batch of the same records with another compression.
fn compress(batch: &Batch, compression: Compression, decompressed_bytes_max: usize) -> Result<Batch, Error> {
    let mut builder = BatchBuilder::new();
    for record in batch.records(decompressed_bytes_max).map_err(batch_error)? {
        let record = record.map_err(batch_error)?;
        let headers = record.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref()));
        let headers: Vec<_> = headers.collect();
        let pushed = builder.push(&NewRecord {
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        });
        // Records that were compressed may have more bytes than the format allows in one batch.
        pushed.map_err(|error| Error::CorruptBatch { problem: error.to_string() })?;
    }
    Ok(builder.finish(compression))
}

fn batch_error(error: BatchError) -> Error {
    match error {
        BatchError::TooLarge { size_bytes, max_bytes } => {
            Error::BatchTooLarge { limit: SizeLimit::Batch, size_bytes: Some(size_bytes), max_bytes }
        }
        BatchError::DecompressedTooLarge { max_bytes } => {
            Error::BatchTooLarge { limit: SizeLimit::Decompressed, size_bytes: None, max_bytes }
        }
        BatchError::ProducerId { .. } => {
            Error::Unimplemented { what: "producing with a producer id".to_owned() }
        }
        other => Error::CorruptBatch { problem: other.to_string() },
    }
}
