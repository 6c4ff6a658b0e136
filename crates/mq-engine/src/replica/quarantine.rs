//! Which deleted replicas keep their files, in `quarantine/`.

use super::Replica;
use crate::Event;
use crate::turn::Turn;
use mq_types::persist::{LostReason, ReplicaHealth};

impl Replica {
    /// Lets the deletion that is due keep the files, if they may hold committed records that the quorum lacks.
    pub(super) fn quarantine_if_unique(&mut self, turn: &mut Turn) {
        if self.health == ReplicaHealth::Lost(LostReason::Diverged)
            || self.desired.assignment.has_given_up(self.replica)
        {
            self.writes.next_write().quarantine = true;
            turn.event(Event::Quarantined { quorum: self.quorum, replica: self.replica });
        }
    }
}
