//! How full the backlogs of a partition are.
//!
//! Full backlogs get no more priorities or delays, but failed deliveries still make them grow. So first deliveries stop once
//! the backlogs have grown by half of their limit. That growth is measured from the runs that they had when they became full,
//! which can be far above the limit: commands were still in flight, or the limit was lowered. Only deliveries can remove
//! those runs, so counting them would stop the queue for ever.

use super::context::TurnContext;
use mq_types::Index;

pub(super) struct Fullness {
    /// The newest entry that was proposed while there was room, until it is applied.
    filling: Option<Index>,
    /// The size of the runs when that entry was applied, or when this leader began.
    filled_bytes: u64,
}

impl Default for Fullness {
    fn default() -> Fullness {
        Fullness { filling: Some(Index(0)), filled_bytes: 0 }
    }
}

impl Fullness {
    /// Tells a turn that begins how full the backlogs are.
    pub(super) fn measure(&mut self, context: &mut TurnContext<'_>) {
        if self.filling.is_some() {
            self.filled_bytes = context.state.runs_bytes();
        }
        self.filling.take_if(|entry| *entry <= context.applied);

        let full_bytes = context.limits.full_bytes;
        let size_bytes = context.state.size_bytes();
        context.is_full = size_bytes >= full_bytes;

        // The lists of discards have their own limit, and no consumer can shorten them.
        let unsettled_bytes = size_bytes - context.state.discards_bytes();
        context.is_overfull = unsettled_bytes >= self.filled_bytes.max(full_bytes) + full_bytes / 2;
    }

    /// Notes the newest entry with commands at the end of a turn.
    pub(super) fn note_proposed(&mut self, entry: Index, context: &TurnContext<'_>) {
        if !context.is_full {
            self.filling = Some(entry);
        }
    }
}
