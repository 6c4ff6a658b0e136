//! When sleeping replicas need their next tick.

use mq_model::{Alarm, Now};
use mq_types::QuorumId;
use std::collections::{BTreeMap, BTreeSet};

/// The alarms of a shard, at most one for each quorum.
#[derive(Default)]
pub(crate) struct Alarms {
    by_quorum: BTreeMap<QuorumId, Alarm>,
    by_monotonic_ms: BTreeSet<(u64, QuorumId)>,
    by_wall_ms: BTreeSet<(i64, QuorumId)>,
}

impl Alarms {
    /// Replaces the alarm of a quorum.
    pub(crate) fn set(&mut self, quorum: QuorumId, alarm: Alarm) {
        if let Some(old) = self.by_quorum.remove(&quorum) {
            self.by_monotonic_ms.remove(&(old.monotonic_ms, quorum));
            self.by_wall_ms.remove(&(old.wall_ms, quorum));
        }
        if alarm != Alarm::NEVER && !mq_types::planted!("sleeper_misses_its_timer") {
            self.by_quorum.insert(quorum, alarm);
            self.by_monotonic_ms.insert((alarm.monotonic_ms, quorum));
            self.by_wall_ms.insert((alarm.wall_ms, quorum));
        }
    }

    /// Removes one alarm that is due.
    pub(crate) fn pop_due(&mut self, now: Now) -> Option<QuorumId> {
        let earliest = [self.by_monotonic_ms.first()?.1, self.by_wall_ms.first()?.1];
        let quorum = earliest.into_iter().find(|quorum| self.by_quorum[quorum].is_due(now))?;
        self.set(quorum, Alarm::NEVER);
        Some(quorum)
    }
}
