//! Checks that a coordinator's state changes only when an entry is applied, so that a deposed leader keeps nothing of its draft.
//!
//! Clients seldom see such a leak: the replica would have to lead again before a snapshot or later facts overwrite it.

use crate::broker::Process;
use mq_types::QuorumId;

impl Process {
    /// Compares the state of each replica that follows no other with its state at the previous call.
    pub(crate) fn check_coordinator_states(&mut self) -> Result<(), String> {
        let previous = std::mem::take(&mut self.coordinator_states);
        for (&quorum, view) in self.views.range(..QuorumId::FIRST_PARTITION) {
            if view.leader.is_some_and(|leader| leader != view.replica) {
                continue;
            }
            let Some(state) = self.shards.iter().find_map(|shard| shard.engine.coordinator_state(quorum))
            else {
                continue;
            };

            let of = (quorum, view.replica);
            if previous.get(&of).is_some_and(|old| old.index == state.index && old.data != state.data) {
                return Err(format!(
                    "the state of quorum {quorum} has changed, although no entry after {} was applied",
                    state.index
                ));
            }
            self.coordinator_states.insert(of, state);
        }
        Ok(())
    }
}
