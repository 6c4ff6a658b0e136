//! How many calls may be without an answer on one connection. The limits are constants of the protocol.
//!
//! The caller waits for room before it sends, so the serving broker can always read on. Each kind of call has a window
//! of its own: batches that wait for the leader's memory, or long polls, hold up nothing else.

use crate::refusals::RETRY_SOON_MS;
use crate::replicas::group_requests::GROUP_REQUEST_BYTES_MIN;
use mq_model::api::Error;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The window for batches, in bytes. A larger batch takes the whole window.
const PRODUCE_BYTES_MAX: u32 = 32 << 20;
/// What the smallest batch takes of the window, in bytes: its call needs memory too.
const PRODUCE_BYTES_MIN: u32 = 4 << 10;
/// Fetches are few, because each answer may have `Limits::fetch_bytes_max`.
const FETCHES_MAX_COUNT: u32 = 8;
/// A broker has one long poll for each partition that is read, and one pull for each partition of a queue, or for
/// each consumer with a single partition.
const POLLS_MAX_COUNT: u32 = 32_768;
/// Calls that wait for a quorum, which may take seconds.
const SLOW_CALLS_MAX_COUNT: u32 = 1_024;
/// Calls that are answered from memory.
const QUICK_CALLS_MAX_COUNT: u32 = 64;
/// The window for heartbeats, joins and syncs of members, in bytes. Coordinators hold them for seconds.
const HEARTBEAT_BYTES_MAX: u32 = 16 << 20;
/// The window for commits, acks and other changes of groups and queues, in bytes.
const GROUP_CHANGE_BYTES_MAX: u32 = 8 << 20;
/// Reads of groups are few, because each answer may have megabytes.
const GROUP_READS_MAX_COUNT: u32 = 64;
/// How many bytes of coordinators' replies may wait for the socket. A small heartbeat may be answered with megabytes.
const GROUP_REPLY_BYTES_MAX: usize = 32 << 20;
/// The window for direct replies to AMQP's clients, and what the smallest takes of it, in bytes.
const DIRECT_REPLY_BYTES_MAX: u32 = 8 << 20;
const DIRECT_REPLY_BYTES_MIN: u32 = 4 << 10;

/// How many calls fit into all windows together.
pub(super) const CALLS_MAX_COUNT: usize = (PRODUCE_BYTES_MAX / PRODUCE_BYTES_MIN
    + FETCHES_MAX_COUNT
    + POLLS_MAX_COUNT
    + SLOW_CALLS_MAX_COUNT
    + (HEARTBEAT_BYTES_MAX + GROUP_CHANGE_BYTES_MAX) / GROUP_REQUEST_BYTES_MIN
    + GROUP_READS_MAX_COUNT
    + DIRECT_REPLY_BYTES_MAX / DIRECT_REPLY_BYTES_MIN
    + QUICK_CALLS_MAX_COUNT) as usize;

/// The window that a call takes room in; with the size of the call, if the window counts bytes.
#[derive(Clone, Copy, Debug)]
pub enum Window {
    /// Batches.
    Produce(usize),
    /// Direct replies to AMQP's clients.
    DirectReply(usize),
    /// Reads of records.
    Fetch,
    /// Long polls, pulls, and the transfers of a restore.
    Poll,
    /// Heartbeats, joins and syncs of members.
    Heartbeat(u32),
    /// Other changes of groups, and requests of queues that are no pulls.
    GroupChange(u32),
    /// Reads of groups.
    GroupRead,
    /// Calls that wait for a quorum or a disk. A stopping broker waits for their answers.
    Slow,
    /// Calls that are answered from memory, and change nothing.
    Quick,
}

/// The windows of one end of a connection.
pub(super) struct Windows {
    produce_bytes: Arc<Semaphore>,
    fetches: Arc<Semaphore>,
    polls: Arc<Semaphore>,
    slow_calls: Arc<Semaphore>,
    quick_calls: Arc<Semaphore>,
    heartbeat_bytes: Arc<Semaphore>,
    group_change_bytes: Arc<Semaphore>,
    group_reads: Arc<Semaphore>,
    group_reply_bytes: Arc<Semaphore>,
    direct_reply_bytes: Arc<Semaphore>,
}

impl Windows {
    pub(super) fn new() -> Windows {
        let window = |size: u32| Arc::new(Semaphore::new(size as usize));
        Windows {
            produce_bytes: window(PRODUCE_BYTES_MAX),
            fetches: window(FETCHES_MAX_COUNT),
            polls: window(POLLS_MAX_COUNT),
            slow_calls: window(SLOW_CALLS_MAX_COUNT),
            quick_calls: window(QUICK_CALLS_MAX_COUNT),
            heartbeat_bytes: window(HEARTBEAT_BYTES_MAX),
            group_change_bytes: window(GROUP_CHANGE_BYTES_MAX),
            group_reads: window(GROUP_READS_MAX_COUNT),
            group_reply_bytes: window(GROUP_REPLY_BYTES_MAX as u32),
            direct_reply_bytes: window(DIRECT_REPLY_BYTES_MAX),
        }
    }

    /// Waits until there is room for a call.
    pub(super) async fn acquire(&self, window: Window) -> OwnedSemaphorePermit {
        let within = |bytes: usize, min, max| u32::try_from(bytes).unwrap_or(u32::MAX).clamp(min, max);
        let (window, size) = match window {
            Window::Produce(bytes) => {
                (&self.produce_bytes, within(bytes, PRODUCE_BYTES_MIN, PRODUCE_BYTES_MAX))
            }
            Window::DirectReply(bytes) => {
                (&self.direct_reply_bytes, within(bytes, DIRECT_REPLY_BYTES_MIN, DIRECT_REPLY_BYTES_MAX))
            }
            Window::Fetch => (&self.fetches, 1),
            Window::Poll => (&self.polls, 1),
            Window::Heartbeat(bytes) => (&self.heartbeat_bytes, bytes.min(HEARTBEAT_BYTES_MAX)),
            Window::GroupChange(bytes) => (&self.group_change_bytes, bytes.min(GROUP_CHANGE_BYTES_MAX)),
            Window::GroupRead => (&self.group_reads, 1),
            Window::Slow => (&self.slow_calls, 1),
            Window::Quick => (&self.quick_calls, 1),
        };
        Arc::clone(window).acquire_many_owned(size).await.expect("the semaphore is never closed")
    }

    /// Takes room for a coordinator's reply, beyond what its request has taken.
    ///
    /// # Errors
    /// There is none. The error is sent instead of the reply, and is no refusal if the request must not be repeated.
    pub(super) fn admit_reply(
        &self,
        bytes: usize,
        is_repeatable: bool,
    ) -> Result<OwnedSemaphorePermit, Error> {
        let bytes = bytes.saturating_sub(GROUP_REQUEST_BYTES_MIN as usize).min(GROUP_REPLY_BYTES_MAX);
        let why = "too many replies of the coordinator wait to be sent to this broker";
        match Arc::clone(&self.group_reply_bytes).try_acquire_many_owned(bytes as u32) {
            Ok(permit) => Ok(permit),
            Err(_) if is_repeatable => {
                Err(Error::Overloaded { problem: why.to_owned(), retry_after_ms: RETRY_SOON_MS })
            }
            Err(_) => Err(Error::OutcomeUnknown { why }),
        }
    }

    /// Waits until all calls that may change something are answered.
    pub(super) async fn changes_answered(&self) {
        drop(self.produce_bytes.acquire_many(PRODUCE_BYTES_MAX).await);
        drop(self.group_change_bytes.acquire_many(GROUP_CHANGE_BYTES_MAX).await);
        drop(self.direct_reply_bytes.acquire_many(DIRECT_REPLY_BYTES_MAX).await);
        drop(self.slow_calls.acquire_many(SLOW_CALLS_MAX_COUNT).await);
    }
}

#[cfg(test)]
mod tests;
