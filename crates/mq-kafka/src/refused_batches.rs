//! The oldest batch that a connection has refused, for each producer and partition, until it is stored.
//!
//! A partition that does not know a producer cannot tell why a batch begins in the middle: it has forgotten the batches
//! before, or has refused them. Responses are made in the order of the requests, so the connection can tell.

use mq_types::batch::{Offer, ProducerIdentity};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;
use tokio::time::Instant;

/// How many refused batches a connection remembers.
const BATCHES_MAX_COUNT: usize = 1_024;
/// A batch that has not come again for so long is given up by its client.
const RETRY_TIME_MAX: Duration = Duration::from_millis(Offer::EARLIER_BATCH_MS_MAX);

/// A batch of an idempotent producer, as its client has addressed it.
#[derive(Clone, Copy)]
pub(crate) struct SentBatch<'a> {
    /// Empty if the batch was refused before its topic's id was resolved. It may come again under another id.
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) identity: ProducerIdentity,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    producer_id: i64,
    partition: i32,
    topic_hash: u64,
}

struct Refused {
    identity: ProducerIdentity,
    first_at: Instant,
    last_at: Instant,
}

#[derive(Default)]
pub(crate) struct RefusedBatches {
    oldest: BTreeMap<Key, Refused>,
    /// When there was last no room for a refused batch.
    overflowed_at: Option<Instant>,
}

impl SentBatch<'_> {
    fn key(self) -> Key {
        let mut hasher = DefaultHasher::new();
        self.topic.hash(&mut hasher);
        Key { producer_id: self.identity.id, partition: self.partition, topic_hash: hasher.finish() }
    }

    fn key_without_topic(self) -> Key {
        SentBatch { topic: "", ..self }.key()
    }
}

impl RefusedBatches {
    /// How sure it is that the batch is its producer's oldest; `None`: an earlier one is missing, or may be.
    pub(crate) fn offer(&self, batch: SentBatch<'_>, now: Instant) -> Option<Offer> {
        let own = self.get(batch.key(), now);
        let mut all = own.into_iter().chain(self.get(batch.key_without_topic(), now));
        if all.any(|refused| precedes(refused.identity, batch.identity)) {
            return None;
        }
        match own.filter(|refused| refused.identity == batch.identity) {
            Some(refused) if now - refused.first_at >= RETRY_TIME_MAX => Some(Offer::Overdue),
            Some(_) => Some(Offer::Repeated),
            None if self.overflowed_at.is_some_and(|at| now - at < RETRY_TIME_MAX) => None,
            None => Some(Offer::First),
        }
    }

    pub(crate) fn note_refused(&mut self, batch: SentBatch<'_>, now: Instant) {
        let (key, identity) = (batch.key(), batch.identity);
        let first_at = match self.get(key, now) {
            Some(old) if old.identity == identity => old.first_at,
            Some(old) if old.identity.epoch > identity.epoch || precedes(old.identity, identity) => return,
            _ => now,
        };
        if self.oldest.len() >= BATCHES_MAX_COUNT && !self.oldest.contains_key(&key) {
            self.oldest.retain(|_, refused| now - refused.last_at < RETRY_TIME_MAX);
            if self.oldest.len() >= BATCHES_MAX_COUNT {
                self.overflowed_at = Some(now);
                return;
            }
        }
        self.oldest.insert(key, Refused { identity, first_at, last_at: now });
    }

    /// The partition knows the producer from here on, and keeps its order.
    pub(crate) fn note_stored(&mut self, batch: SentBatch<'_>) {
        if self.oldest.is_empty() {
            return;
        }
        self.oldest.remove(&batch.key());
        let unresolved = batch.key_without_topic();
        if self.oldest.get(&unresolved).is_some_and(|refused| refused.identity == batch.identity) {
            self.oldest.remove(&unresolved);
        }
    }

    fn get(&self, key: Key, now: Instant) -> Option<&Refused> {
        self.oldest.get(&key).filter(|refused| now - refused.last_at < RETRY_TIME_MAX)
    }
}

fn precedes(one: ProducerIdentity, other: ProducerIdentity) -> bool {
    one.epoch == other.epoch
        && one.base_sequence != other.base_sequence
        && other.is_at_or_after(one.base_sequence)
}

#[cfg(test)]
mod tests;
