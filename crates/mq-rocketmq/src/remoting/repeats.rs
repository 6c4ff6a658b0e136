//! Repeats requests whose clients never learn of a failure.
//!
//! A client that gets a transient error sends its request again. A one-way request gets no error, so an outage that
//! outlasts the first attempt would lose its message. The broker therefore keeps such a request until it succeeds.

use super::frame::Frame;
use super::reply::{Answer, Code, Outgoing, Refusal};
use mq_broker::jittered;
use mq_broker::memory::{Budget, MemoryPool, Purpose};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The most memory for all requests that wait on one broker.
const WAITING_BYTES_MAX: usize = 64 << 20;
/// What a waiting request is charged with for its task.
const TASK_BYTES: usize = 4 << 10;
/// The pause before each further attempt.
const PAUSE: Duration = Duration::from_millis(500);

/// The requests that wait for another attempt.
pub(super) struct Repeats {
    memory: Budget,
    stopping: CancellationToken,
}

impl Repeats {
    pub(super) fn new(pool: &MemoryPool, stopping: CancellationToken) -> Repeats {
        Repeats { memory: pool.budget(Purpose::RepeatedRequests, WAITING_BYTES_MAX), stopping }
    }

    /// Repeats a request after a transient refusal. Gives up if there is no memory for it, or if the broker stops.
    pub(super) async fn repeat<Attempt: Future<Output = Answer<Outgoing>>>(
        &self,
        request: &Frame,
        refusal: Refusal,
        attempt: impl Fn() -> Attempt,
    ) -> Answer<Outgoing> {
        let fields_bytes: usize = request.fields.iter().map(|(name, value)| name.len() + value.len()).sum();
        let size_bytes = TASK_BYTES + fields_bytes + request.remark.len() + request.body.len();
        let Some(_memory) = self.memory.try_acquire(size_bytes) else {
            let why =
                self.memory.explain(format!("too many requests wait for another attempt: {}", refusal.why));
            return Err(Refusal { why, ..refusal });
        };

        let attempts = async {
            loop {
                tokio::time::sleep(jittered(PAUSE)).await;
                match attempt().await {
                    Err(Refusal { code: Code::NotAvailable, .. }) => {}
                    outcome => return outcome,
                }
            }
        };
        self.stopping.run_until_cancelled(attempts).await.unwrap_or(Err(refusal))
    }
}
