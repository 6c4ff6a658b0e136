//! What the connections of Kafka's clients share.

use mq_broker::memory::{Budget, Buffers, Purpose};
use mq_port::Pool;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How much of built responses and decoded fetches may wait for room in the budget.
const WAITING_RESPONSES_BYTES_MAX: usize = 64 << 20;
/// How much of responses may be gathered by requests that wait for their next part.
const ALL_GATHERED_BYTES_MAX: usize = 64 << 20;
/// The memory of the reusable buffers: enough for the batches in flight and for those that are cached for consumers.
const BUFFERS_BYTES_MAX: usize = 128 << 20;
/// How often the unused buffers are freed.
const SPARE_BUFFERS_INTERVAL: Duration = Duration::from_secs(10);

/// The Kafka front end. Its listeners are in the order of the broker's `kafka_endpoints`: the clients of the n-th
/// listener are told the n-th endpoint of every broker.
#[derive(Debug)]
pub struct Kafka {
    /// Whether a client that asks for the metadata of a topic may have it created.
    pub auto_create_topics: bool,
    /// Whether passwords and tokens are taken without TLS.
    pub trusts_network: bool,
    /// The SASL mechanisms of each listener. One without an entry has all.
    pub mechanisms: Vec<Vec<String>>,
}

impl Default for Kafka {
    fn default() -> Kafka {
        Kafka { auto_create_topics: true, trusts_network: false, mechanisms: Vec::new() }
    }
}

/// The running front end of one broker.
pub(crate) struct Server {
    pub(crate) pool: Arc<Pool>,
    pub(crate) auto_create_topics: bool,
    pub(crate) trusts_network: bool,
    pub(crate) mechanisms: Vec<Vec<String>>,
    /// See [`WAITING_RESPONSES_BYTES_MAX`].
    pub(crate) waiting_responses: Budget,
    /// See [`ALL_GATHERED_BYTES_MAX`].
    pub(crate) gathered: Budget,
    /// The memory for large frames of clients that have yet to log in.
    pub(crate) logins: Budget,
    /// The buffers for produce requests.
    pub(crate) buffers: Buffers,
    /// Cancelled when no more requests are to be read.
    pub(crate) stopping: CancellationToken,
}

impl Server {
    pub(crate) fn new(pool: Arc<Pool>, options: Kafka, stopping: CancellationToken) -> Server {
        let Kafka { auto_create_topics, trusts_network, mechanisms } = options;
        let memory = pool.broker.memory().clone();
        Server {
            pool,
            auto_create_topics,
            trusts_network,
            mechanisms,
            waiting_responses: memory.budget(Purpose::PendingCalls, WAITING_RESPONSES_BYTES_MAX),
            gathered: memory.budget(Purpose::PendingCalls, ALL_GATHERED_BYTES_MAX),
            logins: memory.budget(Purpose::Logins, usize::MAX),
            buffers: memory.buffers(BUFFERS_BYTES_MAX),
            stopping,
        }
    }

    /// Frees the unused buffers at intervals. Never completes.
    pub(crate) async fn free_spare_buffers(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SPARE_BUFFERS_INTERVAL).await;
            self.buffers.free_spare();
        }
    }
}
