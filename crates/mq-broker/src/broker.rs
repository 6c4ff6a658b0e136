//! A running broker: the handle of the program that runs it, the state that all handles share, and the arguments and
//! results of clients' calls.
//!
//! Clients call the broker through a [`BrokerSession`](crate::BrokerSession).

use crate::api::{self, Error};
use crate::clock::Clock;
use crate::coordinators::Coordinators;
use crate::corrupt_ranges::CorruptRanges;
use crate::data_dir::Meta;
use crate::forward::Forwarding;
use crate::group_lag::AppendTimeCache;
use crate::health::{self, Finding};
use crate::inbox::{ClientRequest, Inbox, Permits};
use crate::metrics::Metrics;
use crate::options::Limits;
use crate::peers::{PeerStatus, Peers};
use crate::routing::Images;
use crate::security::Security;
use crate::shutdown::{EndOnDrop, Threads};
use crate::unsent_records::UnsentRecords;
use crate::views::Views;
use futures::future::BoxFuture;
use mq_engine::PartitionView;
use mq_engine::controller::Topic;
use mq_engine::fetch::Isolation;
use mq_engine::groups;
use mq_types::batch::Batch;
use mq_types::{Offset, PartitionId, QuorumId, Term, TopicId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore, TryAcquireError, oneshot};
use tokio_util::sync::CancellationToken;

/// After how long a client should try again when the reason passes quickly, in ms.
pub(crate) const RETRY_SOON_MS: u32 = mq_engine::fetch::RETRY_SOON_MS;
/// After how long a client should try again while the broker is stopping, in ms.
const RETRY_STOPPING_MS: u32 = 1_000;

/// The refusal while no leader is known, or it cannot be reached.
pub(crate) const NO_LEADER: Error = Error::NoLeader { retry_after_ms: RETRY_SOON_MS };

/// A partition as a client names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    /// The topic's name. Empty: the topic is named by `topic_id` alone.
    pub topic: String,
    /// The partition's number. A negative number is refused like that of any unknown partition.
    pub partition: i64,
    /// The topic's id, if the client knows it. `None`: whichever topic has the name now.
    pub topic_id: Option<TopicId>,
}

/// A partition that exists, as found by [`BrokerSession::resolve`](crate::BrokerSession::resolve).
#[derive(Clone, Debug)]
pub struct ResolvedPartition {
    /// The topic.
    pub topic: Arc<Topic>,
    /// The partition's number.
    pub partition: u32,
    /// The partition's quorum.
    pub quorum: QuorumId,
}

impl ResolvedPartition {
    /// The partition of `topic` with this number.
    ///
    /// # Errors
    /// [`Error::UnknownPartition`], also for a negative number.
    pub fn of(topic: &Arc<Topic>, number: i64) -> Result<ResolvedPartition, Error> {
        let Some(found) = usize::try_from(number).ok().and_then(|at| topic.partitions.get(at)) else {
            return Err(Error::UnknownPartition {
                topic: topic.name.clone(),
                partition: number,
                partition_count: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            });
        };
        Ok(ResolvedPartition { topic: Arc::clone(topic), partition: found.id.0, quorum: found.quorum })
    }

    /// The partition as coordinators name it.
    pub fn key(&self) -> groups::TopicPartition {
        groups::TopicPartition::new(self.topic.id, PartitionId(self.partition))
    }
}

/// As people name it: `orders/3`.
impl std::fmt::Display for ResolvedPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.topic.name, self.partition)
    }
}

/// A batch to append, as a front end hands it over: the topic is named, and the batch is not validated yet.
#[derive(Debug)]
pub struct Produce {
    /// The partition to append to.
    pub to: TopicPartition,
    /// The batch as the client sent it.
    pub batch: Batch,
    /// When to acknowledge the batch.
    pub acks: api::Acks,
    /// Append only if this is the partition's next offset.
    pub expected_next_offset: Option<Offset>,
    /// The time limit for the whole call; more than a day counts as a day. If there is no room for the batch by then,
    /// the call fails with OVERLOADED. If there is room but no acknowledgement, it fails with OUTCOME_UNKNOWN.
    pub timeout: Duration,
}

/// What to do with a batch when too many bytes or requests are in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenFull {
    /// Fail with OVERLOADED (unary calls). The batch is in no order with others, so it can wait for a new leader.
    Refuse,
    /// Wait for room (pipelined streams, which thereby stop reading). Batches that a task hands over one after the other
    /// are appended in this order. So one that a leader refuses is not sent to the next: later ones may be there already.
    Wait,
}

/// An offset in a partition, as a client asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// This offset. It must lie between the log start and the high watermark, both included.
    Offset(i64),
    /// The first record appended at or after this time, in ms since the Unix epoch. Without such a record, the same as
    /// `Latest`.
    TimeMs(i64),
    /// The log start.
    Earliest,
    /// The high watermark, confirmed by the leader. For a reader of committed transactions, the last stable offset.
    Latest,
}

/// The offset that an [`OffsetSpec`] stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    /// The offset.
    pub offset: Offset,
    /// The term of the record at the offset; at the end of the log, the leader's term.
    pub term: Term,
    /// When the record at the offset was appended, in ms since the Unix epoch. `None` at the end of the log.
    pub appended_at_ms: Option<i64>,
    /// The log start: the first offset that can still be read.
    pub log_start: Offset,
    /// The offset after the last committed record.
    pub high_watermark: Offset,
    /// Where the oldest open transaction begins, or else the high watermark.
    pub last_stable: Offset,
}

/// Where a partition begins and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The log start: the first offset that can still be read.
    pub log_start: Offset,
    /// The offset after the last committed record.
    pub high_watermark: Offset,
    /// Where the oldest open transaction begins, or else the high watermark.
    pub last_stable: Offset,
    /// The leader's term.
    pub term: Term,
}

impl Bounds {
    pub(crate) fn of(view: &PartitionView) -> Bounds {
        let PartitionView { log_start, high_watermark, last_stable, term, .. } = *view;
        Bounds { log_start, high_watermark, last_stable, term }
    }

    /// The offset at which a reader has to stop.
    pub fn end(&self, isolation: Isolation) -> Offset {
        isolation.end(self.last_stable, self.high_watermark)
    }

    /// Whether a reader at this offset has to wait: it is in range, and has all that it may read.
    pub fn has_nothing_at(&self, offset: i64, isolation: Isolation) -> bool {
        (self.end(isolation).as_i64()..=self.high_watermark.as_i64()).contains(&offset)
    }
}

/// The result of one read of a partition.
#[derive(Debug)]
pub struct Fetched {
    /// Whole batches. The first one may begin before the offset that was asked for.
    pub batches: Vec<Batch>,
    /// The offset at which the next read begins.
    pub next_offset: Offset,
    /// The leader's term.
    pub term: Term,
    /// The log start: the first offset that can still be read.
    pub log_start: Offset,
    /// The offset after the last committed record.
    pub high_watermark: Offset,
    /// Where the oldest open transaction begins, or else the high watermark.
    pub last_stable: Offset,
}

/// A running broker, for the program that runs it. Clients' calls need a session: [`Broker::with_session`].
///
/// Clones are handles of the same broker. When the last handle is dropped without [`Broker::stop`], the broker ends at
/// once, as after a crash: nothing that was acknowledged is lost.
#[derive(Clone)]
pub struct Broker {
    pub(crate) inner: Arc<Inner>,
    pub(crate) end: Arc<EndOnDrop>,
}

/// The state that all handles of a broker share.
pub(crate) struct Inner {
    pub(crate) meta: Meta,
    pub(crate) data_dir: std::path::PathBuf,
    pub(crate) limits: Limits,
    pub(crate) settings: crate::Settings,
    pub(crate) kafka_endpoints: Vec<String>,
    pub(crate) inboxes: Arc<[Arc<Inbox>]>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) security: Arc<Security>,
    pub(crate) views: Arc<Views>,
    pub(crate) images: Arc<Images>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) corrupt_ranges: Arc<CorruptRanges>,
    pub(crate) clock: Arc<Clock>,
    /// One permit for each byte of the batches that may be in flight: accepted, and without a reply from the engine.
    pub(crate) produce_bytes: Arc<Semaphore>,
    /// The producer ids that this broker has yet to give out.
    pub(crate) producer_ids: tokio::sync::Mutex<crate::producer_ids::Block>,
    /// One permit for each read of the log that may run at the same time.
    pub(crate) fetch_reads: Arc<Semaphore>,
    /// One permit for each survey of the cluster that may run at the same time.
    pub(crate) surveys: Semaphore,
    pub(crate) forwarding: Forwarding,
    pub(crate) coordinators: Coordinators,
    pub(crate) connections: crate::Connections,
    pub(crate) open_connections: crate::open_connections::OpenConnections,
    pub(crate) watched_limits: crate::shared_limits::WatchedLimits,
    pub(crate) exchanges: crate::amqp::AttachedExchanges,
    pub(crate) queues: crate::queueing::Queues,
    pub(crate) append_times: Arc<AppendTimeCache>,
    /// Decompressed records that a response had no room for.
    pub(crate) unsent_records: UnsentRecords,
    /// Cancelled when the replicas have caught up after the start.
    pub(crate) caught_up: CancellationToken,
    /// Cancelled when the broker stops: new requests are refused, and waiting readers return.
    pub(crate) stopping: CancellationToken,
    /// Cancelled when all shards have ended: background tasks end.
    pub(crate) ended: CancellationToken,
    pub(crate) threads: Mutex<Option<Threads>>,
}

impl Broker {
    /// The broker's metrics.
    pub fn metrics(&self) -> &Metrics {
        &self.inner.metrics
    }

    /// The broker's authority, which logs clients in.
    pub fn authority(&self) -> &mq_auth::Authority {
        &self.inner.security.authority
    }

    /// The certificates for the broker's ports; `None`: it does not speak TLS.
    pub fn tls(&self) -> Option<&Arc<mq_tls::Tls>> {
        self.inner.security.tls.as_ref()
    }

    /// Whether this broker is ready: from when its replicas have caught up after the start until it stops. It
    /// answers calls from the end of [`Broker::start`] on.
    ///
    /// Everything that reports readiness follows this rule. Problems do not count, or one broken partition would keep
    /// clients from all others; [`Broker::health`] lists them.
    pub fn is_ready(&self) -> bool {
        self.inner.is_ready()
    }

    /// Completes when this broker's replicas have caught up after the start.
    pub fn caught_up(&self) -> impl Future<Output = ()> + Send + use<> {
        self.inner.caught_up.clone().cancelled_owned()
    }

    /// Whether this broker refuses new calls, because it stops.
    pub fn is_stopping(&self) -> bool {
        self.inner.stopping.is_cancelled()
    }

    /// Completes, with the reason, when another broker says that this one must not take part in the cluster. This one
    /// has no connections to others from then on, and should be stopped.
    pub async fn expelled(&self) -> String {
        self.inner.peers.expelled().await
    }

    /// The state of the connections to the other brokers, by ascending id.
    pub fn peers(&self) -> Vec<PeerStatus> {
        self.inner.peers.statuses()
    }

    /// Completes when this broker is no longer ready.
    pub fn stopping(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.inner.stopping.clone().cancelled_owned())
    }

    /// The problems of this broker, and what to do about each.
    pub fn health(&self) -> Vec<Finding> {
        health::check(&self.inner)
    }

    /// How many partitions the cluster has, including those of topics in the trash.
    pub fn partition_count(&self) -> usize {
        self.inner.images.current().partition_count()
    }
}

impl Inner {
    pub(crate) fn is_ready(&self) -> bool {
        self.caught_up.is_cancelled() && !self.stopping.is_cancelled()
    }

    /// Fails while the broker is stopping.
    pub(crate) fn check_running(&self) -> Result<(), Error> {
        match self.stopping.is_cancelled() {
            true => Err(Error::NoLeader { retry_after_ms: RETRY_STOPPING_MS }),
            false => Ok(()),
        }
    }

    pub(crate) fn inbox(&self, quorum: QuorumId) -> &Arc<Inbox> {
        let shards = u16::try_from(self.inboxes.len()).expect("options allow no more shards");
        &self.inboxes[usize::from(quorum.shard(shards).0)]
    }

    /// Acquires the permits that a request holds until the engine replies. `bytes` is the size of the request's batch,
    /// 0 without a batch.
    pub(crate) async fn permits(
        &self,
        quorum: QuorumId,
        bytes: usize,
        when_full: WhenFull,
    ) -> Result<Permits, Error> {
        let bytes_max = self.limits.produce_inflight_bytes_max;
        // A batch larger than the whole budget may pass, but takes the whole budget.
        let bytes = u32::try_from(bytes.min(bytes_max)).unwrap_or(u32::MAX);
        let problem = || {
            format!(
                "no more than {bytes_max} bytes of batches may be in flight (limits.produce_inflight_bytes_max)"
            )
        };
        let bytes = match bytes {
            0 => None,
            _ => Some(acquire(&self.produce_bytes, bytes, when_full, problem).await?),
        };
        let problem = || {
            format!("no more than {} requests may be in flight in one shard", self.limits.shard_requests_max)
        };
        let request = acquire(&self.inbox(quorum).request_permits, 1, when_full, problem).await?;
        Ok(Permits { _request: request, _bytes: bytes })
    }

    /// Hands a request to its shard. The outcome comes on the channel, which closes without one if the shard ends
    /// first.
    pub(crate) fn submit(
        &self,
        quorum: QuorumId,
        request: api::Request,
        permits: Permits,
    ) -> oneshot::Receiver<api::Outcome> {
        let (reply_to, outcome) = oneshot::channel();
        let submitted_at = std::time::Instant::now();
        self.inbox(quorum).push_request(ClientRequest { request, reply_to, permits, submitted_at });
        outcome
    }

    /// Submits a request that has no timeout of its own, and waits for the outcome.
    pub(crate) async fn submit_and_wait(&self, quorum: QuorumId, request: api::Request) -> api::Outcome {
        self.check_running()?;
        let permits = self.permits(quorum, 0, WhenFull::Refuse).await?;
        self.wait_for_outcome(self.submit(quorum, request, permits)).await
    }

    /// Waits for the outcome of a submitted request that has no timeout of its own.
    pub(crate) async fn wait_for_outcome(&self, outcome: oneshot::Receiver<api::Outcome>) -> api::Outcome {
        match tokio::time::timeout(self.limits.request_timeout(), outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(Error::OutcomeUnknown { why: "the broker stopped before it could answer" }),
            Err(_) => Err(Error::OutcomeUnknown { why: "there was no answer in time" }),
        }
    }
}

pub(crate) async fn acquire(
    semaphore: &Arc<Semaphore>,
    permits: u32,
    when_full: WhenFull,
    problem: impl FnOnce() -> String,
) -> Result<tokio::sync::OwnedSemaphorePermit, Error> {
    let acquired = match Arc::clone(semaphore).try_acquire_many_owned(permits) {
        Err(TryAcquireError::NoPermits) if when_full == WhenFull::Wait => {
            Arc::clone(semaphore).acquire_many_owned(permits).await.ok()
        }
        acquired => acquired.ok(),
    };
    acquired.ok_or_else(|| Error::Overloaded { problem: problem(), retry_after_ms: RETRY_SOON_MS })
}
