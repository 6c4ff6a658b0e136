//! This broker's replicas as all other threads and tasks see them: what their engines publish, and the way into their inboxes.

pub(crate) mod append;
pub(crate) mod group_requests;
pub(crate) mod led_queues;
pub(crate) mod near_limits;
pub(crate) mod queue_requests;
pub(crate) mod tails;
pub(crate) mod traffic;
pub(crate) mod views;
pub(crate) mod waiting_cleanups;
pub(crate) mod waiting_readers;

use crate::memory::{Budget, MemoryPool};
use crate::metrics::Metrics;
use crate::options::Limits;
use crate::partition::{ResolvedPartition, WhenFull};
use crate::refusals::{NO_LEADER, acquire};
use crate::replicas::views::Views;
use crate::routing::{self, Images};
use crate::shards::inbox::{ClientRequest, Inboxes, Permits};
use mq_engine::PartitionView;
use mq_engine::fetch::serving_view;
use mq_model::api::{self, Error};
use mq_model::image::{Image, Topic};
use mq_types::{BrokerId, QuorumId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// After how long a client should try again while the broker is stopping, in ms.
const RETRY_STOPPING_MS: u32 = 1_000;

/// The replicas of all shards.
pub struct Replicas {
    /// The limits from the options.
    pub limits: Limits,
    /// The memory pool.
    pub memory: MemoryPool,
    /// What the engines have published of each quorum.
    pub views: Arc<Views>,
    /// The cluster metadata.
    pub images: Arc<Images>,
    /// The metrics.
    pub metrics: Arc<Metrics>,
    /// Cancelled when the broker stops: new requests are refused, and waiting readers return.
    pub stopping: CancellationToken,
    pub(crate) broker: BrokerId,
    pub(crate) inboxes: Inboxes,
    /// The memory of the batches that are in flight: accepted, and without a reply from the engine.
    pub(crate) produce_bytes: Budget,
}

impl Replicas {
    /// Fails while the broker is stopping.
    pub fn check_running(&self) -> Result<(), Error> {
        match self.stopping.is_cancelled() {
            true => Err(Error::NoLeader { retry_after_ms: RETRY_STOPPING_MS }),
            false => Ok(()),
        }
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
        let problem = || {
            format!(
                "no more than {bytes_max} bytes of batches may be in flight (limits.produce_inflight_bytes_max)"
            )
        };
        let bytes = match bytes {
            0 => None,
            _ if when_full == WhenFull::Wait => Some(self.produce_bytes.acquire(bytes).await),
            _ => Some(self.produce_bytes.admit(bytes, problem)?),
        };
        let problem = || {
            format!("no more than {} requests may be in flight in one shard", self.limits.shard_requests_max)
        };
        let request = acquire(&self.inboxes.of(quorum).request_permits, 1, when_full, problem).await?;
        Ok(Permits { _request: Some(request), _bytes: bytes })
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
        self.inboxes.of(quorum).push_request(ClientRequest { request, reply_to, permits, submitted_at });
        outcome
    }

    /// Submits a request that has no timeout of its own, and waits for the outcome.
    pub async fn submit_and_wait(&self, quorum: QuorumId, request: api::Request) -> api::Outcome {
        self.check_running()?;
        let permits = self.permits(quorum, 0, WhenFull::Refuse).await?;
        let is_repeatable = matches!(request, api::Request::ReadIndex { .. } | api::Request::FindKeys(_));
        self.wait_for_outcome(self.submit(quorum, request, permits), is_repeatable).await
    }

    /// The same as [`Replicas::submit_and_wait`], for a request with a batch of this size.
    pub async fn submit_batch(
        &self,
        quorum: QuorumId,
        request: api::Request,
        size_bytes: usize,
    ) -> api::Outcome {
        let permits = self.permits(quorum, size_bytes, WhenFull::Refuse).await?;
        self.wait_for_outcome(self.submit(quorum, request, permits), false).await
    }

    /// Waits for the outcome of a submitted request that has no timeout of its own. If the outcome stays unknown, the
    /// caller of a repeatable request is told to try again.
    pub(crate) async fn wait_for_outcome(
        &self,
        outcome: oneshot::Receiver<api::Outcome>,
        is_repeatable: bool,
    ) -> api::Outcome {
        let outcome = match tokio::time::timeout(self.limits.request_timeout(), outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(Error::OutcomeUnknown { why: "the broker stopped before it could answer" }),
            Err(_) => Err(Error::OutcomeUnknown { why: "there was no answer in time" }),
        };
        match outcome {
            Err(Error::OutcomeUnknown { .. }) if is_repeatable => Err(NO_LEADER),
            outcome => outcome,
        }
    }

    /// The published view, if the topic still exists and this broker serves the partition.
    pub fn live_view(&self, partition: &ResolvedPartition) -> Result<PartitionView, Error> {
        self.check_running()?;
        let image = self.images.current();
        routing::check_live(&image, partition)?;
        serving_view(self.views.view(partition.quorum), &image)
    }

    /// The error for a partition whose replica or leader has gone.
    pub(crate) fn unavailable_error(&self, partition: &ResolvedPartition) -> Error {
        let live = routing::check_live(&self.images.current(), partition);
        live.err().unwrap_or(NO_LEADER)
    }

    /// Waits for an image that `is_wanted`, but no longer than for any request.
    pub(crate) async fn wait_for_image(&self, is_wanted: impl Fn(&Image) -> bool) {
        let mut images = self.images.watch();
        let found = async { drop(images.wait_for(|_| is_wanted(&self.images.current())).await) };
        let _ = tokio::time::timeout(self.limits.request_timeout(), self.stopping.run_until_cancelled(found))
            .await;
    }

    /// Waits until this broker's partitions of these topics have leaders, so that a client's first request does not
    /// fail. Not for ever: one broken partition must not withhold the others, and its clients can retry.
    pub async fn wait_for_leaders(&self, topics: &[Arc<Topic>]) {
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let here = partitions.filter(|partition| partition.assignment.on(self.broker).is_some());
        let all = async {
            for partition in here {
                self.views.wait_for_leader(partition.quorum).await;
            }
        };
        let waited_ms = self.limits.leaders_wait_ms;
        if tokio::time::timeout(Duration::from_millis(waited_ms), all).await.is_err() {
            tracing::warn!(
                waited_ms,
                "not all partitions have a leader yet; `mqctl cluster health` names them"
            );
        }
    }
}
