//! The records that a queue consumer's application has taken and not acknowledged, and when their locks end.
//!
//! The application *holds* a record while it has its lock token. Each token is a buffer of its own, whose reference
//! count tells when the application has dropped it.
//!
//! A lock lasts for the hold time, so most need no attention. One is shortened when its token is dropped, and extended if it
//! would end too early because the record was prefetched.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use tokio::time::Instant;

/// For how long after its expected end a lock may still exist at the broker.
const EXPIRY_MARGIN: Duration = Duration::from_millis(500);

/// A lock as the consumer sees it. The broker's clock has started a little earlier.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lock {
    pub(super) duration: Duration,
    pub(super) expires_at: Instant,
}

impl Lock {
    /// Whether a third of the lock has passed. The rest is for a renewal's way to the leader.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.expires_at <= now + self.duration * 2 / 3
    }
}

#[derive(Debug)]
struct Record {
    lock: Lock,
    taken_at: Instant,
    /// When the application's own latest renewal ends.
    renewed_until: Instant,
}

#[derive(Debug, Default)]
pub(super) struct TakenRecords {
    /// The latest records, the oldest first. Most are acknowledged in this order, and are never hashed.
    recent: VecDeque<(Bytes, Record)>,
    older: HashMap<Bytes, Record>,
}

impl TakenRecords {
    pub(super) fn count(&self) -> usize {
        self.recent.len() + self.older.len()
    }

    /// Notes a record, and returns the token for the application.
    pub(super) fn add(&mut self, token: &[u8], lock: Lock, now: Instant) -> Bytes {
        let token = Bytes::copy_from_slice(token);
        self.recent.push_back((token.clone(), Record { lock, taken_at: now, renewed_until: now }));
        token
    }

    /// Returns whether the record was there.
    pub(super) fn remove(&mut self, token: &Bytes) -> bool {
        if self.recent.pop_front_if(|(first, _)| first == token).is_some() {
            return true;
        }
        self.older.extend(self.recent.drain(..));
        self.older.remove(token).is_some()
    }

    pub(super) fn tokens(&self) -> impl Iterator<Item = &Bytes> {
        self.recent.iter().map(|(token, _)| token).chain(self.older.keys())
    }

    /// The application renews a lock itself.
    pub(super) fn extend(&mut self, token: &Bytes, duration: Option<Duration>, now: Instant) {
        self.older.extend(self.recent.drain(..));
        if let Some(Record { lock, renewed_until, .. }) = self.older.get_mut(token) {
            lock.expires_at = now + duration.unwrap_or(lock.duration);
            *renewed_until = lock.expires_at;
        }
    }

    /// Calls `renew` for the locks that would end before `hold_max`, or more than `dropped_max` after their tokens were
    /// dropped.
    pub(super) fn adjust_locks(
        &mut self,
        hold_max: Duration,
        dropped_max: Duration,
        now: Instant,
        mut renew: impl FnMut(&[u8], Duration),
    ) {
        self.older.extend(self.recent.drain(..));
        for (token, Record { lock, taken_at, renewed_until }) in &mut self.older {
            let remaining = lock.expires_at.duration_since(now);
            let wanted = if token.is_unique() {
                remaining.min(dropped_max.max(renewed_until.duration_since(now)))
            } else if lock.is_due(now) {
                remaining.max(hold_max.saturating_sub(now.duration_since(*taken_at)).min(lock.duration))
            } else {
                remaining
            };
            if wanted != remaining {
                lock.expires_at = now + wanted;
                renew(token, wanted);
            }
        }
    }

    /// Removes the records whose locks have ended, and returns their tokens.
    pub(super) fn remove_expired(&mut self, now: Instant) -> Vec<Bytes> {
        let expired = self.older.extract_if(|_, record| record.lock.expires_at + EXPIRY_MARGIN <= now);
        expired.map(|(token, _)| token).collect()
    }
}
