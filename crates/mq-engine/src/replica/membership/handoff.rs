//! Transfers leadership before the leader itself is removed, so that clients need not wait for an election.
//!
//! The leader tries once for each change of the desired members, and is removed even if no replica can take over.
//! Otherwise it might stay a member for ever. `membership.rs` chooses the candidate and makes the membership change.

use mq_types::ReplicaId;

/// How long a leader waits for a candidate to catch up before it is removed, in ms: about an election timeout, which
/// the transfer saves.
const WAIT_MS: u64 = 2_000;

/// The progress of the leadership transfer that precedes the removal of a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LeaderHandoff {
    /// The leader has not tried to transfer leadership.
    #[default]
    NotBegun,
    /// The leader waits for a candidate to catch up.
    Waiting {
        /// The end of the wait, on the monotonic clock.
        until_ms: u64,
    },
    /// The transfer was tried, or no candidate caught up in time.
    Over,
}

/// Whether another replica could take over from the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TransferCandidate {
    /// This replica can take over at once.
    Ready(ReplicaId),
    /// At least one candidate answers, but none has caught up yet.
    CatchingUp,
    /// No candidate answers.
    None,
}

/// What the leader does next about the membership change that removes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HandoffStep {
    /// Transfer leadership to this replica, which then makes the membership change.
    TransferTo(ReplicaId),
    /// Wait for a candidate to catch up.
    Wait,
    /// Make the membership change: no transfer is needed, none is possible, or one was tried already.
    Proceed,
}

impl LeaderHandoff {
    /// Decides what to do about a membership change that takes the leader's own vote.
    pub(super) fn next(&mut self, candidates: TransferCandidate, now_ms: u64) -> HandoffStep {
        let (next, handoff_step) = match (*self, candidates) {
            (LeaderHandoff::Over, _) | (_, TransferCandidate::None) => (*self, HandoffStep::Proceed),
            (_, TransferCandidate::Ready(candidate)) => {
                (LeaderHandoff::Over, HandoffStep::TransferTo(candidate))
            }
            (LeaderHandoff::NotBegun, TransferCandidate::CatchingUp) => {
                (LeaderHandoff::Waiting { until_ms: now_ms.saturating_add(WAIT_MS) }, HandoffStep::Wait)
            }
            (LeaderHandoff::Waiting { until_ms }, TransferCandidate::CatchingUp) if now_ms < until_ms => {
                (*self, HandoffStep::Wait)
            }
            (LeaderHandoff::Waiting { .. }, TransferCandidate::CatchingUp) => {
                (LeaderHandoff::Over, HandoffStep::Proceed)
            }
        };
        *self = next;
        handoff_step
    }
}
