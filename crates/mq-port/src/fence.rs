//! Keeps a broker that wakes from a pause from appending the requests that their clients have given up.
//!
//! Such a client has continued through another broker, so its old records would land behind newer ones. The sign that it
//! has given up, a close or a cancellation, lies *behind* the request in the socket. After a pause, a connection's appends
//! are therefore held for a moment, in which that sign is noticed. A client that still waits is then served.
//!
//! Front ends do not ask about a send without a response, because nobody would repeat it.

use crate::pauses::{self, Pause};
use crate::shared_stream::{SharedStream, StreamWatch};
use mq_broker::api::{Error, RETRY_SOON_MS};
use mq_broker::tls::Stream;
use mq_broker::{Broker, wall_ms};
use parking_lot::Mutex;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// For how long a connection's appends are held, once after each pause. A reset must be able to make a round trip.
const HOLD_TIME: Duration = Duration::from_millis(250);
/// The age from which a timestamped send is stale: the clients' 3 s timeout, less clock skew and the append itself.
const STALE_AFTER: Duration = Duration::from_secs(2);

/// The fence of one connection.
#[derive(Debug)]
pub struct Fence {
    opened_at: Instant,
    stream: OnceLock<StreamWatch>,
    /// The last pause that an append has met, and the end of the hold for it.
    hold: Mutex<Option<(Pause, Instant)>>,
    /// Whether the client was found gone after a pause. All its remaining requests are stale, however long they take to read.
    is_abandoned: AtomicBool,
}

impl Fence {
    pub(crate) fn new() -> Fence {
        Fence {
            opened_at: Instant::now(),
            stream: OnceLock::new(),
            hold: Mutex::default(),
            is_abandoned: AtomicBool::new(false),
        }
    }

    /// Lets [`Fence::check`] see the connection's socket. Clone the result to read and write side by side.
    pub fn watch(&self, broker: &Broker, stream: Stream) -> SharedStream {
        let shared = SharedStream::new(broker, stream);
        self.stream.set(shared.watch()).expect("a connection has one stream");
        shared
    }

    /// Call this before an append that came by HTTP. The server keeps reading meanwhile, and drops the future of a
    /// request whose stream was reset or whose connection was closed.
    pub async fn hold(&self) {
        if let Some(pause) = pauses::recent() {
            wait_until(self.hold_end(pause)).await;
        }
    }

    /// Call this before an append on a [watched](Fence::watch) stream. `timeout` is how long the request says it waits.
    ///
    /// # Errors
    /// The client has given up. The error is retriable, and must be sent: a client may have closed only its own side.
    pub async fn check(&self, timeout: Option<Duration>) -> Result<(), Error> {
        if let Some(pause) = pauses::recent() {
            let is_first = self.hold.lock().is_none_or(|(met, _)| met != pause);
            let hold_end = self.hold_end(pause);
            // A close cannot arrive while the client's unsent requests are ahead of it. The response to this one makes
            // a closed socket answer with a reset, which the next request finds.
            if is_first && self.opened_at < pause.ended_at && timeout.is_some_and(|it| it <= pause.length) {
                return Err(stale());
            }

            wait_until(hold_end).await;
            if self.stream.get().expect("the stream is watched").is_closed() {
                self.is_abandoned.store(true, Ordering::Relaxed);
            }
        }
        if self.is_abandoned.load(Ordering::Relaxed) { Err(stale()) } else { Ok(()) }
    }

    /// For clients that give up without any sign, but timestamp their sends: whether a pause has held this one up for too
    /// long. A client's clock may be wrong, so the timestamp counts only shortly after a pause.
    pub fn is_stale(sent_at_ms: i64) -> bool {
        let Some(pause) = pauses::recent() else { return false };
        let age = Duration::from_millis(wall_ms().saturating_sub(sent_at_ms).max(0).cast_unsigned());
        age > pause.ended_at.elapsed().max(STALE_AFTER)
    }

    fn hold_end(&self, pause: Pause) -> Instant {
        let mut hold = self.hold.lock();
        hold.take_if(|(met, _)| *met != pause);
        hold.get_or_insert_with(|| (pause, Instant::now() + HOLD_TIME)).1
    }
}

/// The timer is boxed, or it would enlarge the future of every append.
async fn wait_until(end: Instant) {
    if Instant::now() < end {
        Box::pin(tokio::time::sleep_until(end.into())).await;
    }
}

fn stale() -> Error {
    let problem = "the request may have waited while the broker was paused, and is not stored".to_owned();
    Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS }
}
