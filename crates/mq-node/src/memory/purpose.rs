//! What the pool's memory is used for, and how much is reserved for each use.

/// Reserves are given in this many parts of the pool. Those of a broker with all ports add up to about half.
const PARTS_COUNT: usize = 256;

/// What a budget or cache is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Requests that are being received.
    Requests,
    /// Requests of ordinary size, while large ones have used up [`Purpose::Requests`].
    OrdinaryRequests,
    /// Further messages of a connection whose earlier ones are still incomplete.
    InterleavedRequests,
    /// Requests that the broker retries itself, because their clients never learn of a failure.
    RepeatedRequests,
    /// Large requests of clients that have not logged in, which must not hold up those that have.
    Logins,
    /// What a connection reads from its socket beyond the request that it is receiving.
    ReadAhead,
    /// Reusable request buffers, including those that cached batches keep alive.
    Buffers,
    /// The flow-control windows of HTTP/2.
    Windows,
    /// Batches that wait to be committed on this broker.
    Batches,
    /// Batches that wait for another broker.
    ForwardedBatches,
    /// Responses, from before the log is read until they are in the socket.
    Responses,
    /// Batches that are being read for the consumers of queues.
    QueueReads,
    /// Raft messages that wait for their shard.
    Replication,
    /// Acks, pulls, commits and heartbeats in the engines.
    Coordination,
    /// Large requests and partial responses that wait for a coordinator or for other brokers.
    PendingCalls,
    /// What clients keep between requests, such as channels, subscriptions and open transactions.
    ClientState,
    /// Objects on their way to the object store.
    Uploads,
    /// Decoded records, the newest batches of logs, and blocks from the object store.
    Caches,
}

impl Purpose {
    /// The value of the label `use` in the metrics.
    pub fn label(self) -> &'static str {
        match self {
            Purpose::Requests
            | Purpose::OrdinaryRequests
            | Purpose::InterleavedRequests
            | Purpose::RepeatedRequests
            | Purpose::Logins
            | Purpose::ReadAhead => "requests",
            Purpose::Buffers => "buffers",
            Purpose::Windows => "windows",
            Purpose::Batches | Purpose::ForwardedBatches => "batches",
            Purpose::Responses | Purpose::QueueReads => "responses",
            Purpose::Replication => "replication",
            Purpose::Coordination | Purpose::PendingCalls => "coordination",
            Purpose::ClientState => "client_state",
            Purpose::Uploads => "uploads",
            Purpose::Caches => "caches",
        }
    }

    /// True if the memory holds requests that a producer may have sent.
    pub(super) fn is_for_requests(self) -> bool {
        matches!(
            self,
            Purpose::Requests
                | Purpose::OrdinaryRequests
                | Purpose::InterleavedRequests
                | Purpose::RepeatedRequests
                | Purpose::ReadAhead
        )
    }

    /// The reserve of each budget or cache with this purpose. Never 0, since progress depends on the reserve.
    pub(super) fn reserve_bytes(self, pool_bytes: usize) -> usize {
        let parts_count = match self {
            Purpose::Responses => 24,
            Purpose::Batches => 16,
            Purpose::Requests => 12,
            Purpose::Buffers => 8,
            Purpose::OrdinaryRequests
            | Purpose::RepeatedRequests
            | Purpose::Replication
            | Purpose::Caches => 6,
            Purpose::ForwardedBatches | Purpose::QueueReads | Purpose::Windows => 4,
            Purpose::Coordination => 3,
            Purpose::PendingCalls | Purpose::ClientState | Purpose::Uploads => 2,
            Purpose::InterleavedRequests | Purpose::Logins | Purpose::ReadAhead => 1,
        };
        (pool_bytes / PARTS_COUNT * parts_count).max(1)
    }
}
