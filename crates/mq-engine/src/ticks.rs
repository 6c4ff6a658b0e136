//! Which replicas a tick visits. Its cost goes by the replicas that are awake, not by all that the shard has.
//!
//! What concerns all replicas is spread over ticks: starting them, waking them when a broker comes or goes, and retention.
//! Tens of thousands of elections at once would hold up the partitions that are in use.

use crate::alarms::{Alarm, Alarms};
use crate::pulses::Pulses;
use crate::replica::Replica;
use crate::turn::Turn;
use crate::{Engine, Now};
use mq_raft::Priority;
use mq_types::{BrokerId, QuorumId};
use std::collections::{BTreeSet, VecDeque};

/// Within how many ticks a shard returns all its leadership to the preferred leaders. All at once would swamp a broker
/// that has just started.
const RETURN_TICKS_MAX: usize = 600;
/// How many replicas are started or woken at once, besides those that get a request or a message.
const WAKES_AT_ONCE_MIN: usize = 64;
const WAKES_AT_ONCE_MAX: usize = 512;
/// While so many replicas get ticks, as few as possible are woken. Otherwise turns would get so long that those which are
/// awake hardly get their work done, and never sleep again.
const TICKED_COUNT_GOAL: usize = 4_096;
/// When a broker is down and very many replicas sleep, none is woken for so many ticks. Otherwise each step in the election
/// of a busy partition would share its sync with hundreds of others.
const HEAD_START_TICKS: usize = 5;
/// How many replicas apply their retention in one tick.
const RETENTIONS_PER_TICK_MAX: usize = 1_024;

/// What a shard's ticks have to do.
#[derive(Default)]
pub(crate) struct Schedule {
    /// The replicas that get the next tick: those that are awake, have work, or have run since the last one.
    pub(crate) ticked: BTreeSet<QuorumId>,
    pub(crate) pulses: Pulses,
    alarms: Alarms,
    /// The replicas that wait for their turn to be started or woken.
    to_wake: VecDeque<QuorumId>,
    /// For how many more ticks they all wait.
    head_start_ticks: usize,
    /// Whether this broker was fit to lead when `to_wake` was made.
    was_fit: bool,
    pub(crate) next_retention_ms: u64,
    /// Where the present pass of retention goes on.
    retention_from: Option<QuorumId>,
}

impl Schedule {
    /// Forgets a replica that was deleted.
    pub(crate) fn forget(&mut self, quorum: QuorumId) {
        self.ticked.remove(&quorum);
        self.alarms.set(quorum, Alarm::NEVER);
    }
}

impl Engine {
    /// Whether this shard has a replica of the quorum that sleeps.
    pub fn is_asleep(&self, quorum: QuorumId) -> bool {
        self.replicas.get(&quorum).is_some_and(|replica| !replica.is_awake())
    }

    /// How many replicas get no ticks.
    pub fn sleeping_count(&self) -> usize {
        self.replicas.len() - self.schedule.ticked.len()
    }

    /// Searches for a replica that needs a tick and will get none. After a turn with a tick there must be none.
    pub fn overslept(&self, now: Now) -> Option<QuorumId> {
        let now = self.running_clock.read(now);
        let is_ticked = |quorum| self.schedule.ticked.contains(&quorum) || self.touched.contains(&quorum);
        let mut unticked = self.replicas.values().filter(|replica| !is_ticked(replica.quorum()));
        unticked.find(|replica| replica.alarm().is_due(now)).map(|replica| replica.quorum())
    }

    pub(crate) fn start_replicas(&mut self, turn: &Turn) {
        for (quorum, replica) in &mut self.replicas {
            if !replica.postpone_start() {
                replica.start();
            }
            self.touched.insert(*quorum);
        }
        self.find_disturbed();
        self.wake_some();
        self.schedule.next_retention_ms =
            turn.now.monotonic_ms.saturating_add(self.options.retention_interval_ms);
    }

    /// Gives a tick to the replicas that need one. `wall_ms`: the time by which age is judged; `None` while the clock is
    /// not believed.
    pub(crate) fn tick_replicas(&mut self, missed_ticks: usize, wall_ms: Option<i64>, turn: &mut Turn) {
        let is_fit = self.is_fit_to_lead();
        self.schedule.pulses.tick(is_fit, turn);
        self.schedule.head_start_ticks = self.schedule.head_start_ticks.saturating_sub(1);
        self.follow_brokers();
        let Schedule { ticked, pulses, alarms, .. } = &mut self.schedule;
        ticked.extend(std::iter::from_fn(|| alarms.pop_due(turn.running)));
        ticked.extend(&self.touched);
        let mut returns_left = self.replicas.len().div_ceil(RETURN_TICKS_MAX);
        ticked.retain(|quorum| {
            let replica = self.replicas.get_mut(quorum).expect("a deleted replica gets no ticks");
            replica.review_sleep(pulses, is_fit, turn);
            let alarm = replica.alarm();
            if !alarm.is_due(turn.running) {
                alarms.set(*quorum, alarm);
                return false;
            }
            replica.tick(missed_ticks, turn);
            replica.reconcile(turn);
            replica.give_way_to_preferred(&mut returns_left, turn.now.monotonic_ms);
            if replica.is_compaction_awaited() {
                replica.plan_compaction(wall_ms, turn);
            }
            if !is_fit || !replica.is_idle() {
                self.touched.insert(*quorum);
            }
            true
        });
        self.continue_retention(wall_ms, turn);
    }

    /// Retention looks at sleeping replicas too, which stay asleep unless it appends an entry.
    fn continue_retention(&mut self, wall_ms: Option<i64>, turn: &mut Turn) {
        let Schedule { next_retention_ms, retention_from, .. } = &mut self.schedule;
        if retention_from.is_none() && turn.now.monotonic_ms >= *next_retention_ms {
            *next_retention_ms = turn.now.monotonic_ms.saturating_add(self.options.retention_interval_ms);
            *retention_from = Some(QuorumId::CONTROLLER);
        }
        let Some(from) = *retention_from else { return };
        let mut rest = self.replicas.range_mut(from..);
        for (quorum, replica) in rest.by_ref().take(RETENTIONS_PER_TICK_MAX) {
            replica.apply_retention(wall_ms);
            replica.tend_archive(turn);
            replica.plan_compaction(wall_ms, turn);
            if !replica.is_idle() || replica.alarm().is_due(turn.running) {
                self.touched.insert(*quorum);
            }
        }
        *retention_from = rest.next().map(|(quorum, _)| *quorum);
    }

    /// Replicas that are awake act at once, and the others when they are woken.
    pub(crate) fn peer_down(&mut self, broker: BrokerId, now: Now) {
        for (quorum, replica) in &mut self.replicas {
            replica.peer_down(broker);
            if replica.alarm().is_due(now) {
                self.touched.insert(*quorum);
            }
        }
        // Not while any wait already, or a link that breaks again and again would keep them asleep.
        if self.schedule.to_wake.is_empty() && self.sleeping_count() > WAKES_AT_ONCE_MAX {
            self.schedule.head_start_ticks = HEAD_START_TICKS;
        }
        self.schedule.pulses.peer_down(broker);
        self.follow_brokers();
    }

    /// Wakes the next replicas that a change of this broker or of another one concerns.
    pub(crate) fn follow_brokers(&mut self) {
        if self.schedule.pulses.judge() || self.schedule.was_fit != self.is_fit_to_lead() {
            self.find_disturbed();
        }
        self.wake_some();
    }

    fn find_disturbed(&mut self) {
        let is_fit = self.is_fit_to_lead();
        let disturbed =
            self.replicas.values().filter(|replica| replica.is_disturbed(&self.schedule.pulses, is_fit));
        let mut ranked = Vec::from_iter(disturbed.map(|replica| (replica.wake_rank(), replica.quorum())));
        ranked.sort_unstable();
        self.schedule.to_wake = ranked.into_iter().map(|(_, quorum)| quorum).collect();
        self.schedule.was_fit = is_fit;
    }

    fn wake_some(&mut self) {
        let room = TICKED_COUNT_GOAL.saturating_sub(self.schedule.ticked.len());
        let mut left_count = room.clamp(WAKES_AT_ONCE_MIN, WAKES_AT_ONCE_MAX);
        while left_count > 0
            && self.schedule.head_start_ticks == 0
            && let Some(quorum) = self.schedule.to_wake.pop_front()
        {
            let Schedule { pulses, was_fit, .. } = &self.schedule;
            if let Some(replica) =
                self.replicas.get_mut(&quorum).filter(|it| it.is_disturbed(pulses, *was_fit))
            {
                replica.wake(pulses);
                self.touched.insert(quorum);
                left_count -= 1;
            }
        }
    }

    /// Like [`Engine::touch`], and wakes the replica if it waits for that, or if it has this cause.
    pub(crate) fn touch_and_wake_if(
        &mut self,
        quorum: QuorumId,
        has_cause: impl FnOnce(&Replica) -> bool,
    ) -> Option<&mut Replica> {
        let replica = self.replicas.get_mut(&quorum)?;
        if has_cause(replica) || replica.is_disturbed(&self.schedule.pulses, self.schedule.was_fit) {
            replica.wake(&self.schedule.pulses);
        }
        self.touched.insert(quorum);
        Some(replica)
    }

    fn is_fit_to_lead(&self) -> bool {
        self.priority() == Priority::Normal
    }
}
