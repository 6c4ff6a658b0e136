//! Confirms that a leader still leads, before it reports members as removed or has lost ones replaced.
//!
//! A deposed leader may get new metadata before it hears of its successor. Its members are then out of date: it would
//! report a voter as removed that it has never known, and the voter would be deleted. So the leader first gets a read
//! index, which it must have asked for after the assignment changed.

/// The lowest context of these read indexes. State machines count theirs up from 1.
const FIRST_CONTEXT: u64 = 1 << 63;

/// Whether a majority has confirmed this replica's leadership since the assignment last changed.
#[derive(Debug, Default)]
pub(crate) struct LeadershipCheck {
    /// How many read indexes were asked for.
    asked: u64,
    /// How many of them were asked for before the assignment changed. They prove nothing.
    outdated: u64,
    is_confirmed: bool,
}

impl LeadershipCheck {
    pub(super) fn assignment_changed(&mut self) {
        (self.outdated, self.is_confirmed) = (self.asked, false);
    }

    /// The context with which to ask Raft for another read index.
    pub(super) fn next_context(&mut self) -> u64 {
        let context = FIRST_CONTEXT + self.asked;
        self.asked += 1;
        context
    }

    /// Raft has confirmed a read index, of this check or of the state machine.
    pub(crate) fn read_index_confirmed(&mut self, context: u64) {
        self.is_confirmed |= context >= FIRST_CONTEXT + self.outdated;
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }
}
