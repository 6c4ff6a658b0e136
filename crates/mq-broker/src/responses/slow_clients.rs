//! Reclaims the memory of responses that their clients do not receive.
//!
//! When the budget is used up, connections whose responses have waited longest are closed, and long polls that hold memory
//! respond with what they have. While nobody needs the memory, a client may pause for as long as it likes. Clients that are
//! known to receive do not wait behind a crowd of others.

use super::ResponseShare;
use crate::weak_list::WeakList;
use mq_node::health::{Finding, Severity};
use mq_node::memory::{Budget, Permit};
use mq_types::FindingCode;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// When a response has waited this long for memory, stalled connections are closed.
const PATIENCE: Duration = Duration::from_secs(1);
/// A connection is stalled when one of its responses has taken memory for this long.
pub(super) const STALLED_AFTER: Duration = Duration::from_secs(3);

/// For how long health reports that connections were closed.
const REPORTED_FOR: Duration = Duration::from_secs(300);

/// The connections that were closed without a pause of [`REPORTED_FOR`].
#[derive(Debug)]
struct Closures {
    count: u64,
    last_client: String,
    last_at: Instant,
}

/// Finds the stalled connections among those that share a budget.
#[derive(Debug, Default)]
pub struct SlowClients {
    pub(super) shares: Mutex<WeakList<ResponseShare>>,
    /// Connections that are not known to receive wait for the memory one at a time.
    turnstile: tokio::sync::Mutex<()>,
    /// When stalled connections were last looked for.
    searched_at: Mutex<Option<Instant>>,
    closures: Mutex<Option<Closures>>,
}

impl SlowClients {
    pub(super) fn watch(&self, share: &Arc<ResponseShare>) {
        self.shares.lock().add(share, |_| true);
    }

    pub(super) fn has_closed_within(&self, time: Duration) -> bool {
        self.closures.lock().as_ref().is_some_and(|closures| closures.last_at.elapsed() < time)
    }

    /// The finding for the connections that were closed recently.
    pub(crate) fn finding(&self, subject: &str) -> Option<Finding> {
        let closures = self.closures.lock();
        let Closures { count, last_client, .. } =
            closures.as_ref().filter(|closures| closures.last_at.elapsed() < REPORTED_FOR)?;
        let message = format!(
            "it has closed {count} connection(s) that did not read their responses while others needed the memory, most \
             recently {last_client}; lower their prefetch or fetch size, or raise limits.memory_bytes_max and \
             limits.responses_bytes_max"
        );
        Some(Finding::new(Severity::Warning, FindingCode::SlowClientsClosed, subject, message))
    }

    fn note_closed(&self, share: &ResponseShare, now: Instant) {
        let mut closures = self.closures.lock();
        let recent = closures.as_ref().filter(|closures| now - closures.last_at < REPORTED_FOR);
        let count = recent.map_or(0, |closures| closures.count) + 1;
        *closures = Some(Closures { count, last_client: share.client.to_string(), last_at: now });
    }

    /// Waits for this many bytes, and closes stalled connections meanwhile.
    pub(super) async fn wait_for(&self, bytes: usize, share: &ResponseShare) -> Permit {
        let is_receiving = share.clock.lock().receives_within(PATIENCE);
        let _turn = if is_receiving { None } else { Some(self.turnstile.lock().await) };
        let mut waiting = std::pin::pin!(share.budget.acquire(bytes));
        loop {
            if let Ok(taken) = timeout(PATIENCE, &mut waiting).await {
                return taken;
            }
            // Thousands may wait, and each search looks at all connections.
            let mut searched_at = self.searched_at.lock();
            if searched_at.is_none_or(|at| at.elapsed() >= PATIENCE / 2) {
                *searched_at = Some(Instant::now());
                self.close_stalled(&share.budget);
            }
        }
    }

    /// Ends the long polls that hold memory. Closes stalled connections, the one that has waited longest first, until half
    /// of the budget is free.
    pub(super) fn close_stalled(&self, budget: &Budget) {
        let now = Instant::now();
        let shares = self.shares.lock().alive();
        let mut stalled = Vec::new();
        for share in shares.iter().filter(|share| !share.close.is_cancelled()) {
            let Some(since) = share.clock.lock().waiting_since() else { continue };
            share.memory_needed.notify_waiters();
            if now.duration_since(since) >= STALLED_AFTER {
                stalled.push((since, share));
            }
        }

        stalled.sort_by_key(|(since, _)| *since);
        let mut free_bytes = budget.available_bytes();
        let half_bytes = budget.capacity_bytes() / 2;
        for (since, share) in stalled {
            if free_bytes >= half_bytes {
                break;
            }
            let held_bytes = share.used_bytes();
            free_bytes += held_bytes;
            tracing::warn!(
                client = %share.client,
                held_bytes,
                waited_ms = now.duration_since(since).as_millis(),
                "a connection is closed: it does not receive its responses, and others need the room"
            );
            share.close.cancel();
            self.note_closed(share, now);
        }
    }
}
