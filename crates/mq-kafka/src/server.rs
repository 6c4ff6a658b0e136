//! What the connections of Kafka's clients share.

use mq_port::Pool;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// How much of responses that are built already may wait for room in the budget.
pub(crate) const WAITING_RESPONSES_BYTES_MAX: usize = 64 << 20;
/// How much of responses may be gathered by requests that wait for their next part.
const ALL_GATHERED_BYTES_MAX: usize = 64 << 20;

/// The running front end of one broker.
pub(crate) struct Server {
    pub(crate) pool: Arc<Pool>,
    pub(crate) auto_create_topics: bool,
    /// One permit for each byte of [`WAITING_RESPONSES_BYTES_MAX`].
    pub(crate) waiting_responses: Semaphore,
    /// One permit for each byte of [`ALL_GATHERED_BYTES_MAX`].
    pub(crate) gathered: Arc<Semaphore>,
    /// Cancelled when no more requests are to be read.
    pub(crate) stopping: CancellationToken,
}

impl Server {
    pub(crate) fn new(pool: Arc<Pool>, auto_create_topics: bool, stopping: CancellationToken) -> Server {
        Server {
            pool,
            auto_create_topics,
            waiting_responses: Semaphore::new(WAITING_RESPONSES_BYTES_MAX),
            gathered: Arc::new(Semaphore::new(ALL_GATHERED_BYTES_MAX)),
            stopping,
        }
    }
}
