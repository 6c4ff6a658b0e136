//! The memory that responses may take, from before the log is read until their last byte is in the socket. Without it,
//! clients that ask and do not receive could fill the memory.
//!
//! All responses draw from one [`Budget`] of the pool, and each connection has a share of it. A response cannot be taken
//! back once it is partly sent, so a client that pauses keeps its memory. The budget is therefore defended in two steps:
//!
//! 1. Once half of it is in use, responses get small, and none is prepared ahead of a client that may be busy.
//! 2. When it is used up all the same and other clients wait, `slow_clients` closes connections.

mod clock;
mod slow_clients;

pub use self::slow_clients::SlowClients;

use self::clock::{ResponseId, StallClock};
use crate::api::Error;
use mq_auth::Session;
use mq_node::memory::{Budget, Permit};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::CancellationToken;

/// A response is in memory twice for a moment: as it was read, and as it is sent.
pub const COPIES: usize = 2;
/// A long poll fails if it gets no memory for its response, and no connection is closed for it, in this time.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The size of a response while memory is scarce, unless one batch or record is larger. A socket takes most of it at once.
pub const SMALL_RESPONSE_BYTES: usize = 128 << 10;
/// A client that has waited this long for a large response that is sent ahead may be idle rather than busy.
const AHEAD_PATIENCE: Duration = Duration::from_secs(10);
/// After how long to try again when a call has found too little memory or too many followed partitions, in ms.
pub const RETRY_AFTER_MS: u32 = 1_000;

/// The part of the budget that the responses of one connection may take.
#[derive(Debug)]
pub struct ResponseShare {
    /// Cancelled to close the connection.
    pub close: CancellationToken,
    client: Session,
    budget: Budget,
    size_bytes: usize,
    free_bytes: Semaphore,
    clock: Mutex<StallClock>,
    /// Ends the long polls that wait.
    memory_needed: Notify,
    slow_clients: Arc<SlowClients>,
}

impl ResponseShare {
    /// The share of a new connection. All shares of a budget must have the same `slow_clients`.
    pub fn new(
        client: Session,
        budget: Budget,
        size_bytes: usize,
        slow_clients: &Arc<SlowClients>,
    ) -> Arc<ResponseShare> {
        let size_bytes = size_bytes.min(u32::MAX as usize);
        let share = Arc::new(ResponseShare {
            close: CancellationToken::new(),
            client,
            budget,
            size_bytes,
            free_bytes: Semaphore::new(size_bytes),
            clock: Mutex::default(),
            memory_needed: Notify::new(),
            slow_clients: Arc::clone(slow_clients),
        });
        slow_clients.watch(&share);
        share
    }

    /// The memory that the connection's responses hold or are about to get.
    pub fn used_bytes(&self) -> usize {
        self.size_bytes - self.free_bytes.available_permits()
    }

    /// A permit of no bytes, which can grow.
    pub fn empty_permit(self: &Arc<Self>) -> ResponsePermit {
        ResponsePermit { memory: self.budget.empty_permit(), response: None, share: Arc::clone(self) }
    }

    /// Waits for a permit of this many bytes, or of the connection's whole share if that is less. Callers that hold a
    /// permit and need a larger one drop theirs first: calls that wait with permits in hand would block each other.
    pub async fn acquire(self: &Arc<Self>, bytes: usize) -> ResponsePermit {
        let bytes = bytes.min(self.size_bytes);
        let of_share =
            self.free_bytes.acquire_many(bytes as u32).await.expect("the semaphore is never closed");
        let memory = match self.budget.try_acquire(bytes) {
            Some(taken) => taken,
            None => Box::pin(self.slow_clients.wait_for(bytes, self)).await,
        };
        assert_eq!(memory.size_bytes(), bytes, "a share is no larger than its budget");
        of_share.forget();

        let mut permit = ResponsePermit { memory, response: None, share: Arc::clone(self) };
        permit.start_clock();
        permit
    }

    /// Whether half of the budget stays free if a response takes this many bytes.
    pub fn has_spare(&self, bytes: usize) -> bool {
        self.leaves_free(bytes, 2)
    }

    /// How much to read for a response whose client allows `bytes_max`.
    pub fn fit(&self, bytes_max: usize) -> usize {
        if bytes_max <= SMALL_RESPONSE_BYTES || self.has_spare(0) { bytes_max } else { SMALL_RESPONSE_BYTES }
    }

    /// Whether a response of this size leaves half of the budget, and half of the connection's share, free.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        bytes <= self.size_bytes / 2 && self.has_spare(bytes)
    }

    /// Whether a large response may take this many bytes, although its client may not read it for a long time. Such responses
    /// never use up the budget, so no busy client is closed for another one.
    pub fn may_send_ahead(&self, bytes: usize, waited: Duration) -> bool {
        self.leaves_free(bytes, if waited < AHEAD_PATIENCE { 2 } else { 4 })
    }

    /// A response counts for half of the budget at most, or a very large one would never be sent.
    fn leaves_free(&self, bytes: usize, divisor: usize) -> bool {
        let capacity_bytes = self.budget.capacity_bytes();
        let free_bytes = capacity_bytes / divisor;
        self.budget.available_bytes() >= free_bytes + bytes.min(capacity_bytes / 2)
    }

    /// A permit of this many bytes if that many are free now, for small responses that come all the time. Such a permit
    /// never makes its connection a stalled one, however long it is held.
    pub fn try_acquire(self: &Arc<Self>, bytes: usize) -> Option<ResponsePermit> {
        let mut permit = self.empty_permit();
        permit.try_grow(bytes).then_some(permit)
    }

    /// The same as [`ResponseShare::try_acquire`] for a response of any size, which stalls its connection like any other.
    pub fn try_acquire_stalling(self: &Arc<Self>, bytes: usize) -> Option<ResponsePermit> {
        let mut permit = self.empty_permit();
        permit.try_resize(bytes).then_some(permit)
    }

    /// The same as [`ResponseShare::acquire`], but fails after a while. For long polls, which must return in time.
    ///
    /// # Errors
    /// The budget was used up for as long as a long poll may wait, and not by connections that are being closed.
    pub async fn acquire_in_time(self: &Arc<Self>, bytes: usize) -> Result<ResponsePermit, Error> {
        let mut waiting = std::pin::pin!(self.acquire(bytes));
        loop {
            if let Ok(permit) = tokio::time::timeout(WAIT_MAX, &mut waiting).await {
                return Ok(permit);
            }
            if !self.slow_clients.has_closed_within(WAIT_MAX) {
                let waited_ms = WAIT_MAX.as_millis();
                let problem = format!(
                    "there was no memory for the response for {waited_ms} ms (limits.responses_bytes_max)"
                );
                let problem = self.budget.explain(problem);
                return Err(Error::Overloaded { problem, retry_after_ms: RETRY_AFTER_MS });
            }
        }
    }

    /// Waits for something to respond with. The connection does not count as stalled meanwhile, so it must not have earlier
    /// responses on their way. `None`: others need the memory that the call holds, and it should respond at once.
    pub async fn long_poll<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        let _waiting = StallClock::pause(&self.clock);
        tokio::select! {
            biased;
            () = self.memory_needed.notified() => None,
            waited = wait => Some(waited),
        }
    }
}

/// Memory that a response may take; given back when dropped.
#[derive(Debug)]
pub struct ResponsePermit {
    /// The permit owns as many bytes of the share as of the budget.
    memory: Permit,
    /// `None`: the connection is not stalled because of this response.
    response: Option<ResponseId>,
    share: Arc<ResponseShare>,
}

impl ResponsePermit {
    /// Reads the response's records. Reads wait for each other when memory is short, and that time must not make the
    /// connection a stalled one.
    pub async fn while_reading<T>(&mut self, read: impl Future<Output = T>) -> T {
        let mut read = std::pin::pin!(read);
        if let Some(records) = futures::future::poll_immediate(&mut read).await {
            return records;
        }

        self.stop_clock();
        let records = read.await;
        self.start_clock();
        records
    }

    /// How many bytes the permit is for.
    pub fn size_bytes(&self) -> usize {
        self.memory.size_bytes()
    }

    /// Whether a response that takes this many bytes may be sent with this permit. A response larger than a
    /// connection's share may be sent with the whole share.
    pub fn fits(&self, bytes: usize) -> bool {
        bytes.min(self.share.size_bytes) <= self.size_bytes()
    }

    /// Makes the permit fit exactly this many bytes, if that needs no wait.
    #[must_use]
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        self.shrink(bytes);
        let fits = self.try_grow(bytes.min(self.share.size_bytes) - self.size_bytes());
        self.start_clock();
        fits
    }

    /// Gives back what is beyond this many bytes.
    pub fn shrink(&mut self, bytes: usize) {
        self.share.free_bytes.add_permits(self.size_bytes().saturating_sub(bytes));
        self.memory.shrink(bytes);
        if bytes == 0 {
            self.stop_clock();
        }
    }

    fn try_grow(&mut self, more_bytes: usize) -> bool {
        let permits = u32::try_from(more_bytes).expect("a response has 32 bits");
        let Ok(of_share) = self.share.free_bytes.try_acquire_many(permits) else { return false };
        let has_grown = self.memory.try_grow(more_bytes);
        if has_grown {
            of_share.forget();
        }
        has_grown
    }

    fn start_clock(&mut self) {
        if self.response.is_none() && self.size_bytes() > 0 {
            self.response = Some(self.share.clock.lock().start());
        }
    }

    fn stop_clock(&mut self) {
        if let Some(response) = self.response.take() {
            self.share.clock.lock().stop(response);
        }
    }
}

impl Drop for ResponsePermit {
    fn drop(&mut self) {
        if self.response.is_some() {
            self.share.clock.lock().has_received = true;
        }
        self.shrink(0);
    }
}

#[cfg(test)]
mod tests;
