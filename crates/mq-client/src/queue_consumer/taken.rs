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

use super::signal::{JobSignal, SignalCause};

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
    /// For how long after `taken_at` the consumer keeps the lock by itself.
    hold: Duration,
    /// When the application's own latest renewal ends.
    renewed_until: Instant,
    /// Is created when it is first needed.
    signal: Option<JobSignal>,
}

impl Record {
    fn lose(&mut self, cause: SignalCause) {
        // A renewal could lock the record again.
        self.hold = Duration::ZERO;
        self.signal.get_or_insert_default().raise(cause);
    }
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
    pub(super) fn add(&mut self, token: &[u8], lock: Lock, hold: Duration, now: Instant) -> Bytes {
        let token = Bytes::copy_from_slice(token);
        let record = Record { lock, taken_at: now, hold, renewed_until: now, signal: None };
        self.recent.push_back((token.clone(), record));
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

    fn get(&mut self, token: &Bytes) -> Option<&mut Record> {
        self.older.extend(self.recent.drain(..));
        self.older.get_mut(token)
    }

    pub(super) fn signal(&mut self, token: &Bytes) -> Option<JobSignal> {
        Some(self.get(token)?.signal.get_or_insert_default().clone())
    }

    /// Tells the application that a lock has ended. The record stays until it is answered.
    pub(super) fn lose(&mut self, token: &Bytes, cause: SignalCause) {
        if let Some(record) = self.get(token) {
            record.lose(cause);
        }
    }

    pub(super) fn lose_all(&mut self) {
        self.older.extend(self.recent.drain(..));
        self.older.values_mut().for_each(|record| record.lose(SignalCause::Lost));
    }

    /// Leaves all further renewals of a lock to the application.
    pub(super) fn stop_renewing(&mut self, token: &Bytes) {
        if let Some(record) = self.get(token) {
            record.hold = Duration::ZERO;
        }
    }

    /// The application renews a lock itself.
    pub(super) fn extend(&mut self, token: &Bytes, duration: Option<Duration>, now: Instant) {
        if let Some(Record { lock, renewed_until, .. }) = self.get(token) {
            lock.expires_at = now + duration.unwrap_or(lock.duration);
            *renewed_until = lock.expires_at;
        }
    }

    /// Calls `renew` for the locks that would end before their hold time, or more than `dropped_max` after their tokens were
    /// dropped.
    pub(super) fn adjust_locks(
        &mut self,
        dropped_max: Duration,
        now: Instant,
        mut renew: impl FnMut(&[u8], Duration),
    ) {
        self.older.extend(self.recent.drain(..));
        for (token, Record { lock, taken_at, hold, renewed_until, .. }) in &mut self.older {
            let remaining = lock.expires_at.duration_since(now);
            let wanted = if token.is_unique() {
                remaining.min(dropped_max.max(renewed_until.duration_since(now)))
            } else if lock.is_due(now) {
                remaining.max(hold.saturating_sub(now.duration_since(*taken_at)).min(lock.duration))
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
        let tell = |(token, mut record): (Bytes, Record)| {
            record.lose(SignalCause::TimedOut);
            token
        };
        expired.map(tell).collect()
    }
}
