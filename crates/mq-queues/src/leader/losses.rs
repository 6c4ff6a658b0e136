//! A worker would go on with a job whose lock has ended, and learn of that only from its ack.
//!
//! The leader therefore lists the locks that a consumer has lost, and answers its pulls with that list. Replies can be lost
//! too, so an entry stays until the consumer's next pull confirms the reply.

use mq_model::queues::LostLock;
use mq_types::planted;

/// The most lost locks in one reply.
const REPORTED_MAX_COUNT: usize = 8_192;

/// The lost locks that one consumer may not know of, the oldest first. Each was held or named by the consumer, whose lease
/// ends unless it pulls, so its credit limits their number.
#[derive(Default)]
pub(super) struct Losses {
    locks: Vec<LostLock>,
    /// How many of `locks` were in the reply to the latest pull.
    reported_count: usize,
}

impl Losses {
    pub(super) fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    pub(super) fn add(&mut self, lost: LostLock) {
        self.locks.push(lost);
    }

    /// The locks for the reply to the latest pull.
    pub(super) fn report(&mut self) -> Vec<LostLock> {
        assert_eq!(self.reported_count, 0, "each pull has one reply");
        self.reported_count = self.locks.len().min(REPORTED_MAX_COUNT);
        self.locks[..self.reported_count].to_vec()
    }

    /// Takes the next pull's word on whether the last reply has arrived.
    pub(super) fn confirm(&mut self, is_reply_lost: bool) {
        let reported_count = std::mem::take(&mut self.reported_count);
        if !is_reply_lost || planted!("loss_reported_only_once") {
            self.locks.drain(..reported_count);
        }
    }

    /// All entries, for the session's next consumer.
    pub(super) fn take(&mut self) -> Vec<LostLock> {
        std::mem::take(self).locks
    }
}
