//! Admits requests to the queues of the partitions that this broker leads.

use crate::memory::{Budget, Purpose};
use crate::partition::ResolvedPartition;
use crate::replicas::Replicas;
use crate::shards::inbox::Permits;
use mq_model::api::{self, Error};
use mq_model::queues::{Operation, Pull, Reply, Request};
use prost::Message;
use std::sync::Arc;
use tokio::sync::oneshot;

/// How many bytes of each kind of request about queues may wait in the engines of one broker.
const IN_FLIGHT_BYTES_MAX: u32 = 32 << 20;
/// What the smallest request counts for, in bytes: its call needs memory too.
const REQUEST_BYTES_MIN: u32 = 1 << 10;

/// The permits are not those of the shards: pulls are held for seconds and must keep out nothing else, and acks make
/// room where producers have filled a shard.
pub struct QueueRequests {
    replicas: Arc<Replicas>,
    pull_bytes: Budget,
    /// Pulls without a consumer are often left waiting by their callers, and must not keep out those that renew leases.
    anonymous_pull_bytes: Budget,
    /// Waits for jobs are held like pulls, and a client may have any number of them.
    wait_bytes: Budget,
    request_bytes: Budget,
}

impl QueueRequests {
    pub(crate) fn new(replicas: Arc<Replicas>) -> QueueRequests {
        let [pull_bytes, anonymous_pull_bytes, wait_bytes, request_bytes] = [IN_FLIGHT_BYTES_MAX as usize; 4]
            .map(|cap_bytes| replicas.memory.budget(Purpose::Coordination, cap_bytes));
        QueueRequests { replicas, pull_bytes, anonymous_pull_bytes, wait_bytes, request_bytes }
    }

    /// Hands a request to this broker's replica of a partition. The future only waits for the reply.
    pub fn call(
        &self,
        partition: &ResolvedPartition,
        request: Request,
    ) -> impl Future<Output = Result<Reply, Error>> + use<'_> {
        let is_repeatable = request.is_repeatable();
        let submitted = self.submit_to_queue(partition, request);
        async move { self.replicas.wait_for_outcome(submitted?, is_repeatable).await?.try_into() }
    }

    fn submit_to_queue(
        &self,
        partition: &ResolvedPartition,
        request: Request,
    ) -> Result<oneshot::Receiver<api::Outcome>, Error> {
        self.replicas.live_view(partition)?;
        let budget = match &request.operation {
            Some(Operation::Pull(Pull { presence: None, .. })) => &self.anonymous_pull_bytes,
            Some(Operation::Pull(_)) => &self.pull_bytes,
            Some(Operation::QueryJobs(_)) => &self.wait_bytes,
            _ => &self.request_bytes,
        };
        let size_bytes = request_bytes(&request, IN_FLIGHT_BYTES_MAX);
        let problem =
            || format!("no more than {IN_FLIGHT_BYTES_MAX} bytes of requests about queues may be in flight");
        let permits = Permits { _request: None, _bytes: Some(budget.admit(size_bytes as usize, problem)?) };
        let quorum = partition.quorum;
        Ok(self.replicas.submit(quorum, api::Request::Queue { quorum, request }, permits))
    }
}

/// How much a request takes of a budget of `bytes_max`. A larger request takes all of it.
pub(crate) fn request_bytes(request: &Request, bytes_max: u32) -> u32 {
    // A token is three times as large in memory as on the wire.
    u32::try_from(request.encoded_len() * 3).unwrap_or(u32::MAX).clamp(REQUEST_BYTES_MIN, bytes_max)
}
