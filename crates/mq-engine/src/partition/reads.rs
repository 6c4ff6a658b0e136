//! Read indexes (Raft's ReadIndex): the leader lets a majority confirm that it still leads, before it tells a client
//! where the partition begins and ends.
//!
//! All requests of a turn share one read index. Raft silently drops a read index if a message is lost, or if nothing is
//! committed in the term yet. So the partition asks for it again, until it is confirmed or the requests time out.

use mq_model::api::RequestId;
use mq_types::Index;
use std::collections::BTreeMap;

/// How long to wait for a confirmation before Raft is asked again.
const RETRY_MS: u64 = 500;
/// How long a request may wait. After that the client is told that there is no leader.
const TIMEOUT_MS: u64 = 5_000;
/// How many requests of one partition may wait at a time.
pub(super) const WAITING_REQUESTS_MAX: usize = 10_000;

/// The requests of one partition that wait for a read index.
#[derive(Debug, Default)]
pub(crate) struct ReadIndexes {
    /// Requests for which Raft has not been asked yet.
    new: Vec<RequestId>,
    /// Requests that wait for Raft, by the context with which it was first asked.
    waiting: BTreeMap<u64, PendingRead>,
    /// For each later context, the first one. Any confirmation counts, since each was asked for after the requests came.
    retries: BTreeMap<u64, u64>,
    waiting_count: usize,
    /// The context of the latest read index that Raft was asked for. Each gets a number of its own.
    last_context: u64,
}

/// Requests that share one read index. Times are those of the monotonic clock.
#[derive(Debug)]
struct PendingRead {
    ids: Vec<RequestId>,
    /// When the requests arrived.
    since_ms: u64,
    /// When Raft was last asked.
    asked_ms: u64,
    /// The confirmed index. The requests can be answered once it is applied.
    confirmed: Option<Index>,
}

impl ReadIndexes {
    /// Without requests. The contexts go on after this one.
    pub(super) fn after(last_context: u64) -> ReadIndexes {
        ReadIndexes { last_context, ..ReadIndexes::default() }
    }

    pub(super) fn last_context(&self) -> u64 {
        self.last_context
    }

    /// Adds a request. Returns false if too many are waiting already.
    pub(super) fn add(&mut self, id: RequestId) -> bool {
        if self.waiting_count >= WAITING_REQUESTS_MAX {
            return false;
        }
        self.waiting_count += 1;
        self.new.push(id);
        true
    }

    /// The context to ask Raft with on behalf of all new requests; `None`: there are none.
    pub(super) fn ask(&mut self, now_ms: u64) -> Option<u64> {
        if self.new.is_empty() {
            return None;
        }
        self.last_context += 1;
        let ids = std::mem::take(&mut self.new);
        let waiting = PendingRead { ids, since_ms: now_ms, asked_ms: now_ms, confirmed: None };
        self.waiting.insert(self.last_context, waiting);
        Some(self.last_context)
    }

    /// New contexts to ask Raft with again, for requests whose confirmation is late.
    pub(super) fn ask_again(&mut self, now_ms: u64) -> Vec<u64> {
        let is_late = |waiting: &PendingRead| {
            waiting.confirmed.is_none() && now_ms.saturating_sub(waiting.asked_ms) >= RETRY_MS
        };
        let mut again = Vec::new();
        for (first, waiting) in self.waiting.iter_mut().filter(|(_, waiting)| is_late(waiting)) {
            waiting.asked_ms = now_ms;
            self.last_context += 1;
            self.retries.insert(self.last_context, *first);
            again.push(self.last_context);
        }
        again
    }

    /// Raft has confirmed the read index with this context. An unknown context is ignored: its requests have their reply.
    pub(super) fn confirm(&mut self, context: u64, index: Index) {
        let context = self.retries.get(&context).copied().unwrap_or(context);
        if let Some(waiting) = self.waiting.get_mut(&context) {
            waiting.confirmed.get_or_insert(index);
        }
    }

    /// Takes out the requests that can be replied to once all entries up to `applied` are applied.
    pub(super) fn take_ready(&mut self, applied: Index) -> Vec<RequestId> {
        self.take(|waiting| waiting.confirmed.is_some_and(|index| index <= applied))
    }

    /// Takes out the requests that have waited for too long.
    pub(super) fn take_expired(&mut self, now_ms: u64) -> Vec<RequestId> {
        self.take(|waiting| now_ms.saturating_sub(waiting.since_ms) >= TIMEOUT_MS)
    }

    /// Takes out all requests.
    pub(super) fn take_all(&mut self) -> Vec<RequestId> {
        let mut ids = self.take(|_| true);
        self.waiting_count -= self.new.len();
        ids.append(&mut self.new);
        ids
    }

    /// Whether no request is waiting.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting_count == 0
    }

    fn take(&mut self, should_take: impl Fn(&PendingRead) -> bool) -> Vec<RequestId> {
        let mut ids = Vec::new();
        self.waiting.retain(|_, waiting| {
            let takes = should_take(waiting);
            if takes {
                ids.append(&mut waiting.ids);
            }
            !takes
        });
        self.retries.retain(|_, first| self.waiting.contains_key(first));
        self.waiting_count -= ids.len();
        ids
    }
}

#[cfg(test)]
mod tests;
