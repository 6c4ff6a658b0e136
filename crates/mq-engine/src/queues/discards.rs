//! Why records are discarded, and how many were.

use super::{Cause, Totals};
use prost::{Enumeration, Message};

/// Why a record was given up although no consumer had accepted it, and no operator had asked for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum DiscardCause {
    /// A consumer has rejected the record. This cause and the next three: in a queue that keeps no dead letters.
    Rejected = 0,
    /// The record's last attempt has failed.
    Exhausted = 1,
    /// The record's time to live has passed.
    Expired = 2,
    /// The queue was too long.
    Overflow = 3,
    /// The dead-letter exchange is missing, or routes the dead letter to no queue.
    NoRoute = 4,
    /// The dead letter would have returned to a queue in which it has died, with no rejection since.
    Cycle = 5,
    /// A queue to which the dead letter was routed is full, or takes no record of its size.
    TargetRefused = 6,
    /// The queue was full, and the publisher had asked for no confirm.
    Refused = 7,
}

impl DiscardCause {
    /// All causes, by their numbers.
    pub const ALL: [DiscardCause; 8] = [
        DiscardCause::Rejected,
        DiscardCause::Exhausted,
        DiscardCause::Expired,
        DiscardCause::Overflow,
        DiscardCause::NoRoute,
        DiscardCause::Cycle,
        DiscardCause::TargetRefused,
        DiscardCause::Refused,
    ];

    /// The cause as metrics and the API call it.
    pub fn name(self) -> &'static str {
        match self {
            DiscardCause::Rejected => Cause::Rejected.name(),
            DiscardCause::Exhausted => Cause::Exhausted.name(),
            DiscardCause::Expired => Cause::Expired.name(),
            DiscardCause::Overflow => Cause::Overflow.name(),
            DiscardCause::NoRoute => "no_route",
            DiscardCause::Cycle => "cycle",
            DiscardCause::TargetRefused => "target_refused",
            DiscardCause::Refused => "refused",
        }
    }
}

impl From<Cause> for DiscardCause {
    fn from(cause: Cause) -> DiscardCause {
        match cause {
            Cause::Rejected => DiscardCause::Rejected,
            Cause::Exhausted if mq_types::planted!("exhausted_counted_as_rejected") => DiscardCause::Rejected,
            Cause::Exhausted => DiscardCause::Exhausted,
            Cause::Expired => DiscardCause::Expired,
            Cause::Overflow => DiscardCause::Overflow,
        }
    }
}

/// Records of a queue that a broker has discarded outside the engine.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Discards {
    /// A [`DiscardCause`].
    #[prost(enumeration = "DiscardCause", tag = "1")]
    pub cause: i32,
    /// How many.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

impl Totals {
    /// How many records were discarded for this cause.
    pub fn discarded_for(&self, cause: DiscardCause) -> u64 {
        self.discarded_by_cause.get(cause as usize).copied().unwrap_or(0)
    }

    pub(super) fn count_discards(&mut self, cause: DiscardCause, count: u64) {
        if cause == DiscardCause::Expired && mq_types::planted!("expired_records_not_counted") {
            return;
        }
        self.discarded_by_cause.resize(DiscardCause::ALL.len(), 0);
        for total in [&mut self.discarded, &mut self.discarded_by_cause[cause as usize]] {
            *total = total.saturating_add(count);
        }
    }
}
