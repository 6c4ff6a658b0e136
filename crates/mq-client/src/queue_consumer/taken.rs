//! The records that a queue consumer's application has taken and not acknowledged, and when their locks are renewed.
//!
//! The application *holds* a record while it has its lock token. Each token is a buffer of its own, whose reference
//! count tells when the application has dropped it.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use tokio::time::Instant;

/// A lock as the consumer sees it. The broker's clock has started a little earlier.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lock {
    pub(super) duration: Duration,
    pub(super) expires_at: Instant,
}

impl Lock {
    /// Extends the lock if a third of it has passed, and says so. The rest is for the renewal's way to the leader.
    pub(super) fn renew_if_due(&mut self, now: Instant) -> bool {
        let is_due = self.expires_at <= now + self.duration * 2 / 3;
        if is_due {
            self.expires_at = now + self.duration;
        }
        is_due
    }
}

#[derive(Debug)]
struct Record {
    lock: Lock,
    taken_at: Instant,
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
        self.recent.push_back((token.clone(), Record { lock, taken_at: now }));
        token
    }

    pub(super) fn remove(&mut self, token: &Bytes) {
        if self.recent.pop_front_if(|(first, _)| first == token).is_none() {
            self.older.extend(self.recent.drain(..));
            self.older.remove(token);
        }
    }

    pub(super) fn append(&mut self, other: TakenRecords) {
        self.older.extend(other.recent);
        self.older.extend(other.older);
    }

    pub(super) fn into_tokens(self) -> impl Iterator<Item = Bytes> {
        self.recent.into_iter().chain(self.older).map(|(token, _)| token)
    }

    /// The application renews a lock itself.
    pub(super) fn extend(&mut self, token: &Bytes, duration: Option<Duration>, now: Instant) {
        self.older.extend(self.recent.drain(..));
        if let Some(Record { lock, .. }) = self.older.get_mut(token) {
            lock.expires_at = now + duration.unwrap_or(lock.duration);
        }
    }

    /// Calls `renew` for the held records that are due. The others count until their locks expire, as at the broker.
    pub(super) fn renew(&mut self, hold_max: Duration, now: Instant, mut renew: impl FnMut(&[u8], Duration)) {
        self.older.extend(self.recent.drain(..));
        self.older.retain(|token, Record { lock, taken_at }| {
            if !token.is_unique() && now.duration_since(*taken_at) < hold_max && lock.renew_if_due(now) {
                renew(token, lock.duration);
            }
            now < lock.expires_at
        });
    }
}
