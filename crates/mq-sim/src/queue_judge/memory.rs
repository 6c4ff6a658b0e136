//! Follows the injected memory pressure, under which a leader may hold ready jobs back although workers have credit.

use super::account::Moment;
use super::{QueueJudge, Scene};
use crate::broker::broker_id;
use mq_engine::{Engine, Input, PeerMessage};
use mq_model::pressure::{Pressure, StateKind};
use mq_types::{BrokerId, QuorumId};
use std::collections::BTreeMap;

/// However short memory is, smaller backlogs are not full. The engine's constants are among what is judged.
const FULL_BACKLOG_BYTES_MIN: u64 = 2 << 10;

/// The memory pressure that one engine was told of, and the shortages that follow from it.
#[derive(Debug, Default)]
pub(super) struct Memory {
    pressures: BTreeMap<BrokerId, Pressure>,
    /// The leader's own broker has room for only a few locks.
    few_locks: Shortage,
    /// Some broker has no room for backlogs, and those of this partition count as full.
    full_backlogs: Shortage,
}

#[derive(Debug, Default)]
struct Shortage {
    is_present: bool,
    /// The last turn that began or ended with it.
    seen_at_us: Option<u64>,
}

impl Shortage {
    /// Returns whether this turn has begun or ended with the shortage.
    fn follow(&mut self, is_present: bool, now_us: u64) -> bool {
        let is_seen = std::mem::replace(&mut self.is_present, is_present) || is_present;
        if is_seen {
            self.seen_at_us = Some(now_us);
        }
        is_seen
    }

    fn was_seen_since(&self, since_us: u64) -> bool {
        self.seen_at_us >= Some(since_us)
    }
}

impl QueueJudge {
    pub(super) fn note_pressure(&mut self, input: &Input, scene: &Scene<'_>) {
        let (broker, pressure) = match input {
            Input::Memory(pressure) => (broker_id(scene.process.0), *pressure),
            Input::Peer(PeerMessage::Pulse(pulse)) => (pulse.broker, pulse.pressure),
            Input::PeerDown { broker } => (*broker, Pressure::NONE),
            _ => return,
        };
        self.memories.entry(scene.process).or_default().pressures.insert(broker, pressure);
    }

    /// Notes the shortages at the end of a turn. A job's wait is timed only from the end of the last one.
    pub(super) fn follow_shortages(&mut self, scene: &Scene<'_>, engine: &Engine, quorum: QuorumId) {
        let Some(memory) = self.memories.get_mut(&scene.process) else { return };
        let own = memory.pressures.get(&broker_id(scene.process.0));
        let has_few_locks = own.is_some_and(|pressure| pressure.is_full(StateKind::Deliveries));
        let has_full_backlogs = memory.pressures.values().any(|it| it.is_full(StateKind::Backlogs))
            && engine.queue_state(quorum).is_some_and(|state| state.size_bytes() >= FULL_BACKLOG_BYTES_MIN);

        let seen = [
            memory.few_locks.follow(has_few_locks, scene.now_us),
            memory.full_backlogs.follow(has_full_backlogs, scene.now_us),
        ];
        if seen.contains(&true) {
            let own = self.tenures.values_mut().filter(|tenure| tenure.process == scene.process);
            own.for_each(|tenure| tenure.ready_since_ms.clear());
        }
    }

    /// Whether the leader of this moment may have held jobs back at `since_us` or later.
    pub(super) fn may_have_held_back(&self, since_us: u64, moment: Moment) -> bool {
        self.memory_of_leader(moment).is_some_and(|memory| {
            memory.few_locks.was_seen_since(since_us) || memory.full_backlogs.was_seen_since(since_us)
        })
    }

    /// Whether this job may have got no priority from the leader of this moment, since the backlogs were full.
    pub(super) fn may_be_unsorted(&self, queue: usize, offset: u64, moment: Moment) -> bool {
        let since_us = self.produced_at_us.get(&offset).copied().unwrap_or(0);
        self.accounts[queue].options.highest_priority > 0
            && self.memory_of_leader(moment).is_some_and(|it| it.full_backlogs.was_seen_since(since_us))
    }

    fn memory_of_leader(&self, moment: Moment) -> Option<&Memory> {
        self.memories.get(&self.tenures.get(&moment.term?)?.process)
    }
}
