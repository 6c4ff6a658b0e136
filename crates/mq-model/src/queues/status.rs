//! What has become of a record in a queue, and how a command changes that.

use super::{Cause, Change, QueueCommand, QueueCommands, Status};
use mq_types::Offset;
use std::ops::Range;

impl Cause {
    /// Whether the record has died of a delivery that has failed.
    pub fn is_failure(self) -> bool {
        matches!(self, Cause::Rejected | Cause::Exhausted)
    }

    /// The cause as RabbitMQ calls it in `x-death`.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Rejected => "rejected",
            Cause::Exhausted => "delivery_limit",
            Cause::Expired => "expired",
            Cause::Overflow => "maxlen",
        }
    }
}

impl Status {
    /// Whether the record is neither parked nor dead.
    pub fn is_ready(&self) -> bool {
        self.due_ms.is_none() && self.death.is_none()
    }

    /// Whether a change concerns records with this status. A backlog gets [`Change::Finish`] as [`Change::Settle`].
    pub fn is_touched_by(&self, change: &Change) -> bool {
        match change {
            _ if self.is_committed && !mq_types::planted!("purge_takes_committed_half") => {
                *change == Change::Settle(())
            }
            _ if self.is_rolled_back => {
                matches!(change, Change::Commit(()) | Change::Settle(()) | Change::Purge(false))
            }
            Change::Defer(_) => self.is_ready(),
            Change::Wake(now_ms) => self.due_ms.is_some_and(|due_ms| due_ms <= *now_ms),
            Change::DeadLetter(_) | Change::Purge(false) => self.death.is_none(),
            Change::Redrive(()) | Change::Purge(true) => self.death.is_some(),
            Change::SetPriority(_)
            | Change::RollBackUntil(_)
            | Change::Settle(())
            | Change::Discard(_)
            | Change::Commit(()) => true,
            Change::Open(_)
            | Change::Restart(_)
            | Change::RaiseDeliveryBound(_)
            | Change::Close(())
            | Change::Subscribe(())
            | Change::Recall(())
            | Change::CountDiscards(_)
            | Change::Restore(())
            | Change::SetTtl(_)
            | Change::KeepLocks(_)
            | Change::RestKeys(_)
            | Change::Track(())
            | Change::Finish(_)
            | Change::Name(_)
            | Change::Reschedule(_)
            | Change::ForgetOutcomes(_)
            | Change::Copy(()) => false,
        }
    }

    /// The status after a change that touches it; `None`: settled.
    pub fn after(&self, change: &Change) -> Option<Status> {
        let ready = Status { due_ms: None, key: 0, death: None, failures: self.failures.clone(), ..*self };
        let delivered = |was_delivered: bool, has_failed: bool| Status {
            attempts: self.attempts.saturating_add(has_failed.into()),
            was_delivered: self.was_delivered || was_delivered,
            ..ready.clone()
        };
        Some(match change {
            Change::SetPriority(priority_level) => Status { priority_level: *priority_level, ..self.clone() },
            Change::Defer(it) => Status {
                due_ms: it.due_ms,
                key: it.key,
                returns_count: self.returns_count.saturating_add(it.counts_return.into()),
                failures: it.failures.map(Box::new).or_else(|| self.failures.clone()),
                ..delivered(it.was_delivered, it.has_failed)
            },
            Change::Wake(_) if mq_types::planted!("attempts_reset") => Status { attempts: 0, ..ready },
            Change::Wake(_) => ready,
            Change::DeadLetter(death) => {
                let has_failed = death.cause().is_failure();
                let death = Some(Box::new(death.clone()));
                Status { death, failures: None, ..delivered(has_failed, has_failed) }
            }
            Change::Redrive(()) => Status { attempts: 0, was_redriven: true, ..ready },
            Change::RollBackUntil(due_ms) => Status { is_rolled_back: true, due_ms: Some(*due_ms), ..ready },
            Change::Commit(()) => Status { is_committed: true, due_ms: Some(i64::MAX), ..Status::default() },
            _ => return None,
        })
    }
}

impl QueueCommand {
    /// The offsets that the command names.
    pub fn runs(&self) -> impl Iterator<Item = Range<Offset>> + '_ {
        self.runs.as_chunks().0.iter().scan(0_u64, |end, [distance, length]| {
            let start = end.saturating_add(*distance);
            *end = start.saturating_add(*length);
            Some(Offset(start)..Offset(*end))
        })
    }
}

impl QueueCommands {
    /// Whether this version knows all the commands.
    pub fn are_known(&self) -> bool {
        self.commands.iter().all(|command| command.change.is_some())
    }
}
