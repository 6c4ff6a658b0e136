//! The one way in which tests wait: they repeat an attempt until it succeeds, and fail at a deadline.
//!
//! An attempt returns `Result<T, String>`, where the error says what is still missing. The last error becomes the message of
//! the failure.

mod profile_dir;

pub use profile_dir::profile_dir;

use std::panic::Location;
use std::time::{Duration, Instant};

/// Longer than any wait of a passing test.
pub const LONG: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Repeats `attempt` until it succeeds, for at most [`LONG`].
#[track_caller]
pub fn wait_for<T>(attempt: impl FnMut() -> Result<T, String>) -> T {
    wait_at_most(LONG, attempt)
}

/// Repeats `attempt` until it succeeds, for at most `limit`.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "another process can only be polled")]
pub fn wait_at_most<T>(limit: Duration, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Deadline::after(limit);
    loop {
        match attempt() {
            Ok(found) => return found,
            Err(missing) => std::thread::sleep(deadline.next_pause(&missing)),
        }
    }
}

/// [`wait_for`] in an asynchronous test.
#[track_caller]
pub fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T, String>) -> impl Future<Output = T> {
    let deadline = Deadline::after(LONG);
    async move {
        loop {
            match within(attempt()).await {
                Ok(found) => return found,
                Err(missing) => tokio::time::sleep(deadline.next_pause(&missing)).await,
            }
        }
    }
}

/// Waits for a future, for at most [`LONG`].
pub async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(LONG, future).await.expect("no test waits so long")
}

/// Turns a condition into the result of an attempt.
///
/// # Errors
/// `missing`, if the condition does not hold.
pub fn require(condition: bool, missing: impl Into<String>) -> Result<(), String> {
    if condition { Ok(()) } else { Err(missing.into()) }
}

struct Deadline {
    begun: Instant,
    limit: Duration,
    caller: &'static Location<'static>,
}

impl Deadline {
    #[track_caller]
    fn after(limit: Duration) -> Deadline {
        Deadline { begun: Instant::now(), limit, caller: Location::caller() }
    }

    /// Pauses grow with the wait, because many attempts start a process and would take the cores from the brokers.
    fn next_pause(&self, missing: &str) -> Duration {
        let waited = self.begun.elapsed();
        assert!(waited < self.limit, "{}: after {:?}: {missing}", self.caller, self.limit);
        (PAUSE_MIN + waited / 8).min(PAUSE_MAX)
    }
}
