//! Suspects (`failures`) that stayed with a poison record would use up their further attempts together, so they are
//! delivered one at a time. That slows their consumer down, and therefore ends after [`ISOLATION_MS`].
//!
//! The leader applies this rule to batch pulls. A subscriber's broker applies it to the records that it hands to the client,
//! because only that broker sees all partitions, and no other consumer is held up there.

use mq_model::queues::Delivery;
use mq_types::planted;

/// For how long suspects are delivered one at a time, in ms.
pub const ISOLATION_MS: u64 = 2_000;
/// For how long afterwards they are delivered like other records, in ms.
const REST_MS: u64 = 30_000;
/// Isolation takes at most this fraction of a lock, since the locks of the suspects that wait are already running.
const LOCK_DIVISOR: u64 = 4;
/// How far apart brokers resume, in ms, and at how many different times.
const STAGGER_STEP_MS: u64 = 250;
const STAGGER_STEPS_COUNT: usize = 8;

/// The latest period of isolation.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Isolation {
    pub(crate) ends_ms: Option<u64>,
    /// Whether a suspect was accepted. That clears the others, except those which have failed as suspects.
    pub(crate) has_success: bool,
}

impl Isolation {
    /// Whether a record is to be delivered alone.
    pub(crate) fn isolates(&mut self, delivery: &Delivery, lock_ms: u32, now_ms: u64) -> bool {
        if delivery.further_attempt == 0 {
            return false;
        }
        if self.ends_ms.is_none_or(|ends_ms| now_ms >= ends_ms + REST_MS) {
            let length_ms = ISOLATION_MS.min(u64::from(lock_ms) / LOCK_DIVISOR);
            *self = Isolation { ends_ms: Some(now_ms + length_ms), has_success: false };
        }

        let is_cleared = self.has_success && delivery.further_attempt == 1;
        !is_cleared && !self.has_ended(now_ms)
    }

    pub(crate) fn has_ended(&self, now_ms: u64) -> bool {
        self.ends_ms.is_none_or(|ends_ms| now_ms >= ends_ms) && !planted!("isolation_never_ends")
    }
}

/// A share consumer merges the batches of several brokers, whose suspects would fail together again. So each broker resumes
/// at another time. That time counts from the next pull, since the consumer may take long to restart.
#[derive(Default)]
pub(crate) struct Stagger {
    ends_ms: Option<u64>,
}

impl Stagger {
    /// `position`: that of the pull's broker among all brokers.
    pub(crate) fn has_ended(&mut self, position: usize, now_ms: u64) -> bool {
        let length_ms = (position % STAGGER_STEPS_COUNT) as u64 * STAGGER_STEP_MS;
        now_ms >= *self.ends_ms.get_or_insert(now_ms + length_ms)
    }
}

/// Whether a record may join a batch that begins with `first`. Suspects come apart from other records, which therefore stay
/// available to other consumers.
pub(crate) fn may_share_batch(first: &Delivery, next: &Delivery) -> bool {
    !first.is_isolated && !next.is_isolated && (first.further_attempt > 0) == (next.further_attempt > 0)
}
