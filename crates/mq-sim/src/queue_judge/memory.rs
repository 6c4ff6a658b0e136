//! Follows the injected memory pressure, under which a leader may hold ready jobs back although workers have credit.

use super::account::Moment;
use super::{QueueJudge, Scene};
use crate::time::TICK_US;
use mq_engine::{Engine, Input, PeerMessage};
use mq_model::pressure::{Pressure, StateKind};
use mq_types::{BrokerId, QuorumId};
use std::collections::BTreeMap;

/// However short memory is, smaller backlogs are not full. The engine's constants are among what is judged.
const FULL_BACKLOG_BYTES_MIN: u64 = 2 << 10;
/// The pressure of a broker that has been silent for this many election timeouts excuses nothing.
const SILENT_TIMEOUTS_MAX: u64 = 3;

/// The memory pressure that one engine was told of, and the shortages that follow from it.
#[derive(Debug, Default)]
pub(super) struct Memory {
    own: Option<Pressure>,
    /// The last report of each other broker, and its age in ticks.
    heard: BTreeMap<BrokerId, (Pressure, u64)>,
    /// The leader's own broker has room for only a few locks.
    few_locks: Shortage,
    /// A broker of this partition has no room for backlogs, and those of this partition count as full.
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
        let memory = self.memories.entry(scene.process).or_default();
        match input {
            Input::Memory(pressure) => memory.own = Some(*pressure),
            Input::Peer(PeerMessage::Pulse(pulse)) => {
                memory.heard.insert(pulse.broker, (pulse.pressure, 0));
            }
            Input::PeerDown { broker } => _ = memory.heard.remove(broker),
            Input::Tick => memory.heard.retain(|_, (_, ticks)| {
                *ticks += 1;
                *ticks * TICK_US / 1_000 <= SILENT_TIMEOUTS_MAX * self.election_timeout_ms
            }),
            _ => {}
        }
    }

    /// Notes the shortages at the end of a turn. A job's wait is timed only from the end of the last one.
    pub(super) fn follow_shortages(&mut self, scene: &Scene<'_>, engine: &Engine, quorum: QuorumId) {
        let Some(memory) = self.memories.get_mut(&scene.process) else { return };
        let has_few_locks = memory.own.is_some_and(|pressure| pressure.is_full(StateKind::Deliveries));
        let members = memory.heard.iter().filter(|(broker, _)| self.assigned_brokers.contains(broker));
        let mut pressures = members.map(|(_, (pressure, _))| *pressure).chain(memory.own);
        let has_full_backlogs = pressures.any(|it| it.is_full(StateKind::Backlogs))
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
