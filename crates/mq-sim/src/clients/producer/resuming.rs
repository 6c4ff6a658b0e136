//! Idempotent producers that go by Kafka's rule: a partition that lacks their earlier batches lets them resume.
//!
//! Their first batch of each epoch and partition is *skipped*: it is never stored, as if it had gone to a topic that was
//! deleted since. The next one must resume, and those behind it must wait for that. The skipped batch is sent again now
//! and then, and must not be called stored.
//!
//! The batch that resumes comes first without an offer, as a strict producer's would, and must be refused for the gap.

use super::{ProduceAttempt, Producer};
use crate::sometimes;
use crate::time::US_PER_MS_MIN;
use mq_checker::history::ProduceOutcome;
use mq_model::api::Produced;
use mq_types::batch::Offer;
use mq_types::persist::TrimPoint;
use mq_types::{Offset, Term};

/// The term of a partition's first leader, which has no predecessor to which a batch could be on its way.
const FIRST_TERM: Term = Term(TrimPoint::INITIAL.prev_term.0 + 1);
/// So early in a run, every leader is new.
const NEW_LEADERS_UNTIL_US: u64 = Offer::EARLIER_BATCH_MS_MAX * US_PER_MS_MIN;

/// A batch's part in a resumption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Plain,
    Skipped,
    /// The batch after the skipped one. It is offered only when a partition has just reported the gap: one that has lost
    /// its table would store it twice.
    Resuming {
        last_offer: Option<Offer>,
        is_offered: bool,
    },
}

impl Role {
    pub(super) fn offer(self) -> Option<Offer> {
        match self {
            Role::Plain => None,
            Role::Skipped => Some(Offer::Repeated),
            Role::Resuming { last_offer, is_offered } => last_offer.filter(|_| is_offered),
        }
    }

    /// The role in the next attempt.
    pub(super) fn after(self, outcome: ProduceOutcome) -> Role {
        let Role::Resuming { last_offer, is_offered } = self else { return self };
        if is_offered && matches!(outcome, ProduceOutcome::Ok { .. }) {
            sometimes!("a producer resumed");
        }
        if !matches!(outcome, ProduceOutcome::OutOfOrder(_)) {
            return Role::Resuming { last_offer, is_offered: false };
        }
        let offer = match last_offer {
            None => Offer::First,
            Some(Offer::First) => Offer::Repeated,
            Some(_) => Offer::Overdue,
        };
        Role::Resuming { last_offer: Some(offer), is_offered: true }
    }
}

impl ProduceAttempt {
    /// Checks that a partition has left a gap only with an offer that allows it.
    pub(super) fn check_gap(&self, produced: &Produced, now_us: u64) -> Result<(), String> {
        let is_leader_new = produced.term > FIRST_TERM && now_us < NEW_LEADERS_UNTIL_US;
        let how = match self.role.offer() {
            _ if produced.is_duplicate || !matches!(self.role, Role::Resuming { .. }) => return Ok(()),
            None => "without an offer",
            Some(Offer::First) if is_leader_new => "at its first offer to a new leader",
            Some(_) => return Ok(()),
        };
        Err(format!("C5: a batch is appended after a gap {how}: {self:?}, {produced:?}"))
    }
}

impl Producer {
    /// Gives a new batch its role.
    pub(super) fn cast(&mut self, attempt: ProduceAttempt) -> ProduceAttempt {
        if self.resumes && attempt.first_sequence == 0 {
            self.skipped.insert(attempt.quorum);
            let never = Some(Offset(i64::MAX.cast_unsigned()));
            let skipped = ProduceAttempt {
                role: Role::Skipped,
                is_extra: true,
                expected_next_offset: never,
                ..attempt
            };
            self.acknowledged.push_front(skipped.clone());
            return skipped;
        }
        match self.skipped.remove(&attempt.quorum) {
            true => {
                ProduceAttempt { role: Role::Resuming { last_offer: None, is_offered: false }, ..attempt }
            }
            false => attempt,
        }
    }
}
