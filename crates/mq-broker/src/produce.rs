//! Accepts batches, and hands them to their shard, or to the broker that leads their partition.
//!
//! The engine assigns offsets, checks leadership and decides when a batch is acknowledged.
//!
//! Pipelined batches keep their order when the leader changes. Each is routed to the leader of a term, and is appended
//! in that term or not at all. Later batches never get an earlier term, and those of one term take the same way.

use crate::api::{self, Error, Produced, SizeLimit};
use crate::broker::{Inner, NO_LEADER, Produce, RETRY_SOON_MS, ResolvedPartition, WhenFull};
use crate::forward::{Caller, Outcome, Reply, Request, WRONG_REPLY, is_not_leading};
use crate::metrics::Metrics;
use crate::routing;
use futures::FutureExt;
use futures::future::BoxFuture;
use mq_auth::Session;
use mq_engine::controller::TopicConfig;
use mq_types::batch::{
    Batch, BatchBuilder, BatchError, NewRecord, Provenance, TransactionPart, ValidateOptions, ValidatedBatch,
    validate_in,
};
use mq_types::{Compression, Offset, Term};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The longest time until a batch must be acknowledged.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The deadline of a batch with this timeout.
pub(crate) fn deadline_after(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(TIMEOUT_MAX)
}

/// A batch on its way to the leader. It is as the client sent it.
#[derive(Clone, Debug)]
pub(crate) struct Append {
    pub(crate) partition: ResolvedPartition,
    pub(crate) batch: Batch,
    pub(crate) acks: api::Acks,
    pub(crate) expected_next_offset: Option<Offset>,
    pub(crate) deadline: Instant,
    pub(crate) when_full: WhenFull,
    /// The number that the coordinator has confirmed for a transactional batch.
    pub(crate) transaction: Option<i32>,
    pub(crate) provenance: Provenance,
}

/// A coordinator's confirmation of a batch's transaction.
#[derive(Clone, Copy)]
pub(crate) struct Confirmed {
    pub(crate) number: i32,
    /// See [`Provenance::confirmed_after`].
    pub(crate) after: Option<Offset>,
}

/// A batch that the broker has accepted. [`QueuedBatch::outcome`] waits for the acknowledgement. A batch that is not
/// pipelined goes to another broker only while its outcome is awaited.
#[must_use = "the outcome says whether the records were appended"]
pub struct QueuedBatch {
    outcome: BoxFuture<'static, Outcome>,
    session: Session,
    metrics: Arc<Metrics>,
}

impl QueuedBatch {
    /// Waits until the batch is acknowledged or has failed.
    ///
    /// # Errors
    /// OUTCOME_UNKNOWN: the records may have been appended. After any other error this attempt appends nothing,
    /// but an earlier one may have: a retry can be refused before the partition has looked at its sequence.
    pub async fn outcome(self) -> Result<Produced, Error> {
        let produced = self.outcome.await.and_then(|reply| match reply {
            Reply::Produced(produced) => Ok(produced),
            _ => Err(WRONG_REPLY),
        });
        produced.inspect_err(|error| crate::session::count_error(&self.session, &self.metrics, error))
    }
}

impl Inner {
    pub(crate) async fn produce(
        self: &Arc<Self>,
        caller: &Caller,
        produce: Produce,
        when_full: WhenFull,
        confirmed: Option<Confirmed>,
    ) -> Result<QueuedBatch, Error> {
        let Produce { to, batch, acks, expected_next_offset, timeout } = produce;
        let deadline = deadline_after(timeout);
        self.check_running()?;
        let partition = routing::resolve(&self.images.current(), &to)?;
        self.check_user_ids(&caller.session, &partition.topic, &batch)?;
        let transaction = confirmed.map(|it| it.number);
        let provenance =
            Provenance { offer: caller.offer, confirmed_after: confirmed.and_then(|it| it.after) };
        let append = Append {
            partition,
            batch,
            acks,
            expected_next_offset,
            deadline,
            when_full,
            transaction,
            provenance,
        };
        let outcome = match when_full {
            WhenFull::Wait => self.append_in_order(caller, append).await?,
            WhenFull::Refuse => self.append_with_retries(caller, append).await?,
        };
        Ok(QueuedBatch { outcome, session: caller.session.clone(), metrics: Arc::clone(&self.metrics) })
    }

    /// Gives a batch to the present leader, once.
    async fn append_in_order(
        &self,
        caller: &Caller,
        append: Append,
    ) -> Result<BoxFuture<'static, Outcome>, Error> {
        let (quorum, follows_leader) = (append.partition.quorum, caller.follows_leader());
        let leader = self.leader_for(caller, append.partition.quorum, Some(&append.partition)).await?;
        // A client that leaves the way to the broker is not sent elsewhere.
        let hide_leader =
            move |error| if follows_leader && is_not_leading(&error) { NO_LEADER } else { error };
        if leader.broker == self.meta.broker_id {
            let outcome = self.append_here(append, leader.term).await.map_err(hide_leader)?;
            return Ok(async move { outcome.await.map_err(hide_leader) }.boxed());
        }
        self.check_for_forwarding(&append)?;
        let outcome = self.forwarding.send(leader, &caller.session, Request::Produce(append)).await?;
        let leaders = Arc::clone(&self.forwarding.leaders);
        let outcome = outcome.inspect(move |outcome| leaders.note(quorum, leader, outcome));
        Ok(async move { outcome.await.map_err(hide_leader) }.boxed())
    }

    /// Gives a batch to one leader after the other, until one does not refuse it or its deadline has come.
    async fn append_with_retries(
        self: &Arc<Self>,
        caller: &Caller,
        append: Append,
    ) -> Result<BoxFuture<'static, Outcome>, Error> {
        let may_lead = caller.only_leader.is_none_or(|only| only == self.meta.broker_id);
        let (inner, caller) = (Arc::clone(self), caller.clone());
        let submitted = match self.views.view(append.partition.quorum).filter(|view| view.serving && may_lead)
        {
            Some(view) => self.append_here(append.clone(), view.term).await,
            None => Err(NO_LEADER),
        };
        let first = match submitted {
            Ok(outcome) => outcome,
            Err(error) if is_not_leading(&error) => {
                return Ok(inner.append_at_leader(caller, append).boxed());
            }
            Err(error) => return Err(error),
        };
        Ok(Box::pin(async move {
            match first.await {
                Err(error) if is_not_leading(&error) => {
                    Box::pin(inner.append_at_leader(caller, append)).await
                }
                outcome => outcome,
            }
        }))
    }

    async fn append_at_leader(self: Arc<Self>, caller: Caller, append: Append) -> Outcome {
        self.check_for_forwarding(&append)?;
        let _kept = self.forwarding.keep(append.batch.len_bytes()).await?;
        self.call_leader(&caller, Request::Produce(append)).await
    }

    /// Refuses a batch for which the leader would end the connection, as one damaged on the way. The rest of the
    /// validation is left to the leader.
    fn check_for_forwarding(
        &self,
        Append { partition, batch, transaction, .. }: &Append,
    ) -> Result<(), Error> {
        let config = TopicConfig::of(&partition.topic);
        if batch.len_bytes() as u64 <= config.max_message_bytes && batch.checksum_matches() {
            return Ok(());
        }
        self.validate_and_compress(batch, &config, *transaction).map(drop)
    }

    /// Validates a batch and hands it to its shard, to be appended in `term`. Returns the future of the outcome.
    pub(crate) async fn append_here(
        &self,
        append: Append,
        term: Term,
    ) -> Result<impl Future<Output = Outcome> + use<>, Error> {
        let Append {
            partition,
            batch: sent,
            acks,
            expected_next_offset,
            deadline,
            when_full,
            transaction,
            ..
        } = append;
        let (quorum, config) = (partition.quorum, TopicConfig::of(&partition.topic));
        let batch = self.validate_and_compress(&sent, &config, transaction)?;
        let size_bytes = match when_full {
            WhenFull::Wait => batch.batch().len_bytes(),
            WhenFull::Refuse => batch.batch().len_bytes().max(sent.len_bytes()), // kept for the next leader
        };
        // Nothing awaits between acquiring the permits and submitting, so the batches of one caller keep their order.
        let (permits, batch) = match self.permits(quorum, size_bytes, WhenFull::Refuse).await {
            Err(_) if when_full == WhenFull::Wait => {
                // Only the client's bytes are counted while they wait. A batch that has grown is built again later.
                let kept = Some(batch).filter(|_| size_bytes <= sent.len_bytes());
                let permits = timeout_at(deadline, self.permits(quorum, size_bytes, when_full)).await;
                let problem = "there was no room for this batch before its timeout".to_owned();
                let permits =
                    permits.unwrap_or(Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS }))?;
                (permits, kept.map_or_else(|| self.validate_and_compress(&sent, &config, transaction), Ok)?)
            }
            permits => (permits?, batch),
        };
        self.check_running()?;
        let batch = batch.with_provenance(append.provenance);
        let request = api::Request::Produce(api::Produce { quorum, batch, acks, expected_next_offset });
        let submitted = self.views.until_term(quorum, term, || self.submit(quorum, request, permits));
        let outcome = submitted.ok_or_else(|| self.live_view(&partition).err().unwrap_or(NO_LEADER))?;
        Ok(async move {
            match timeout_at(deadline, outcome).await {
                Ok(Ok(Ok(api::Reply::Produced(produced)))) => Ok(Reply::Produced(produced)),
                Ok(Ok(other)) => other.and(Err(WRONG_REPLY)),
                Ok(Err(_)) => Err(Error::OutcomeUnknown { why: "the broker stopped before it could answer" }),
                Err(_) => {
                    Err(Error::OutcomeUnknown { why: "the batch was not acknowledged before the timeout" })
                }
            }
        })
    }

    /// Validates a batch, and compresses it as the topic's `compression.type` says. This runs on the client's task, so
    /// shards spend no time on it and receive only valid batches.
    pub(crate) fn validate_and_compress(
        &self,
        batch: &Batch,
        topic: &TopicConfig,
        transaction: Option<i32>,
    ) -> Result<ValidatedBatch, Error> {
        let options = ValidateOptions {
            size_bytes_max: usize::try_from(topic.max_message_bytes).unwrap_or(usize::MAX),
            decompressed_bytes_max: self.limits.decompressed_bytes_max,
        };
        let checked = validate_in(transaction, batch, &options).map_err(batch_error)?;
        check_timestamps(&checked, topic)?;
        let Some(compression) = topic.compression else { return Ok(checked) };
        if batch.compression().map_err(batch_error)? == compression {
            return Ok(checked);
        }
        let batch = compress(batch, compression, options.decompressed_bytes_max)?;
        validate_in(transaction, &batch, &options).map_err(batch_error)
    }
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

/// Builds a batch of the same records and producer with another compression.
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
    let built = builder.finish_as(batch.producer(), compression);
    Ok(if batch.attributes().is_transactional() { built.into_part(TransactionPart::Records) } else { built })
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
