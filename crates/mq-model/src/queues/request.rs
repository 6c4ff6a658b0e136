//! Requests to the leader of a partition about one of its queues. They are their own format between brokers.

use super::{
    Ack, ConditionalChange, Death, DeathFilter, Offsets, Operation, Presence, Request, Role, Token, Verdict,
};
use mq_types::Offset;

/// For how long a leader keeps a consumer and its locks after its last pull has arrived, in ms.
pub const LEASE_MS: u64 = 10_000;
/// The longest that a pull waits for records, in ms. So a consumer that always pulls keeps its lease.
pub const PULL_WAIT_MS_MAX: u32 = 3_000;
/// The same for a consumer that holds no lock in the partition. Its lease lasts while the pull waits.
pub const IDLE_WAIT_MS_MAX: u32 = 30_000;
/// The most records that one peek lists.
pub const PEEK_ITEMS_MAX: u32 = 1_000;

impl Operation {
    /// Leaves the queue as idle as it is.
    pub const DESCRIBE: Operation = Operation::Describe(false);
    /// Counts as a use of the queue (`idle.max.ms`).
    pub const DESCRIBE_AS_USE: Operation = Operation::Describe(true);

    /// The request for the queue with this id.
    pub fn on(self, queue: u64) -> Request {
        Request { queue, operation: Some(self) }
    }
}

impl Request {
    /// Whether the request does no harm twice. A pull is not repeated: its successor says that the reply was lost.
    pub fn is_repeatable(&self) -> bool {
        use Operation::{
            Acknowledge, ChangeJob, Describe, FindJobs, Peek, QueryJobs, Recall, ReportProgress, Resolve,
            RollBackProvisionally, Settle, WantFilter,
        };
        matches!(
            self.operation,
            Some(
                Acknowledge(_)
                    | Describe(_)
                    | Peek(_)
                    | Settle(_)
                    | WantFilter(_)
                    | Recall(_)
                    | Resolve(_)
                    | RollBackProvisionally(_)
                    | FindJobs(_)
                    | QueryJobs(_)
                    | ChangeJob(_)
                    | ReportProgress(_)
            )
        )
    }

    /// Whether the leader may hold the request for seconds.
    pub fn is_poll(&self) -> bool {
        match &self.operation {
            Some(Operation::QueryJobs(query)) => query.wait_ms > 0,
            operation => matches!(operation, Some(Operation::Pull(_))),
        }
    }
}

impl DeathFilter {
    /// True if the death has the cause and the reason that the filter names.
    pub fn matches(&self, death: &Death) -> bool {
        self.cause.is_none_or(|cause| cause == death.cause)
            && self.reason.as_ref().is_none_or(|reason| *reason == death.reason)
    }
}

impl ConditionalChange {
    /// True if the death meets the conditions other than the version.
    pub fn covers_death(&self, death: &Death) -> bool {
        self.filter.matches(death) && self.covers_time(death.at_ms)
    }

    /// True if a lock or a death of this time is not later than what the operator has seen.
    pub fn covers_time(&self, at_ms: i64) -> bool {
        self.as_of_ms.is_none_or(|as_of_ms| at_ms <= as_of_ms)
    }
}

impl Presence {
    /// Whether the consumer has ended, or its client has lost the stream. Either way it takes no more records.
    pub fn has_left(&self) -> bool {
        self.role() == Role::Gone || self.is_detached
    }
}

impl FromIterator<Offset> for Offsets {
    fn from_iter<I: IntoIterator<Item = Offset>>(offsets: I) -> Offsets {
        Offsets { offsets: offsets.into_iter().map(|offset| offset.0).collect() }
    }
}

impl Ack {
    /// This verdict on these deliveries, without a delay or a reason.
    pub fn new(verdict: Verdict, tokens: Vec<Token>) -> Ack {
        Ack { tokens, verdict: verdict.into(), ..Ack::default() }
    }

    /// The size of the results.
    pub fn results_bytes(&self) -> usize {
        self.results.iter().map(|result| result.value.len()).sum()
    }
}
