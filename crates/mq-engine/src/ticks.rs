//! Which replicas a tick visits. Its cost goes by the replicas that are awake, not by all that the shard has.
//!
//! What concerns all replicas is spread over ticks: starting them and waking them (`wake_queue`), and retention.

use crate::Engine;
use crate::alarms::Alarms;
use crate::dead_letter_topics::DeadLetterTopics;
use crate::options::SleepLimits;
use crate::pulses::Pulses;
use crate::recovery::recover_partition;
use crate::replica::Replica;
use crate::snapshot_schedule::{SNAPSHOT_INTERVAL_TICKS, Unsaved, choose_snapshots};
use crate::turn::Turn;
use crate::wake_queue::WakeQueue;
use mq_model::{Alarm, Now};
use mq_raft::Priority;
use mq_types::persist::RecoveredReplica;
use mq_types::{BrokerId, Message, QuorumId};
use std::collections::BTreeSet;

/// Within how many ticks a shard returns all its leadership to the preferred leaders. All at once would swamp a broker
/// that has just started.
const RETURN_TICKS_MAX: usize = 600;
/// How many replicas apply their retention in one tick.
const RETENTIONS_PER_TICK_MAX: usize = 512;

/// What a shard's ticks have to do.
pub(crate) struct Schedule {
    /// The replicas that get the next tick: those that are awake, have work, or have run since the last one.
    pub(crate) ticked: BTreeSet<QuorumId>,
    pub(crate) pulses: Pulses,
    alarms: Alarms,
    to_wake: WakeQueue,
    /// The sleeping replicas that wait for their turn to be deleted.
    pub(crate) to_delete: BTreeSet<QuorumId>,
    /// Whether this broker was fit to lead when the disturbed replicas were last searched for.
    was_fit: bool,
    pub(crate) next_retention_ms: u64,
    /// Where the present pass of retention goes on.
    retention_from: Option<QuorumId>,
    /// As of the start of that pass.
    dead_letter_topics: DeadLetterTopics,
}

impl Schedule {
    pub(crate) fn new(limits: SleepLimits) -> Schedule {
        Schedule {
            ticked: BTreeSet::new(),
            pulses: Pulses::default(),
            alarms: Alarms::default(),
            to_wake: WakeQueue::new(limits),
            to_delete: BTreeSet::new(),
            was_fit: false,
            next_retention_ms: 0,
            retention_from: None,
            dead_letter_topics: DeadLetterTopics::default(),
        }
    }

    /// Forgets a replica that was deleted.
    pub(crate) fn forget(&mut self, quorum: QuorumId) {
        self.ticked.remove(&quorum);
        self.alarms.set(quorum, Alarm::NEVER);
    }
}

/// Questions.
impl Engine {
    /// Whether this shard has a replica of the quorum that sleeps.
    pub fn is_asleep(&self, quorum: QuorumId) -> bool {
        self.is_packed(quorum) || self.replicas.whole(quorum).is_some_and(|replica| !replica.is_awake())
    }

    /// Whether this shard has a replica of the quorum that sleeps without a Raft member.
    pub fn is_packed(&self, quorum: QuorumId) -> bool {
        self.replicas.packed(quorum).is_some()
    }

    /// How many replicas get no ticks.
    pub fn sleeping_count(&self) -> usize {
        self.replicas.len() - self.schedule.ticked.len()
    }

    /// Searches for a replica that needs a tick and will get none. After a turn with a tick there must be none.
    pub fn overslept(&self, now: Now) -> Option<QuorumId> {
        let now = self.running_clock.read(now);
        let whole = self.replicas.all_whole().filter(|replica| !self.gets_tick(replica.quorum()));
        let whole = whole.map(|replica| (replica.quorum(), replica.alarm()));
        let packed = self.replicas.all_packed().map(|(quorum, partition)| (quorum, partition.alarm()));
        let mut due = whole.chain(packed).filter(|(_, alarm)| alarm.is_due(now)).map(|(quorum, _)| quorum);
        due.find(|quorum| !self.schedule.to_delete.contains(quorum))
    }

    fn gets_tick(&self, quorum: QuorumId) -> bool {
        self.schedule.ticked.contains(&quorum) || self.touched.contains(&quorum)
    }

    fn is_fit_to_lead(&self) -> bool {
        self.priority() == Priority::Normal
    }
}

/// Ticks.
impl Engine {
    /// Gives a tick to the replicas that need one. `wall_ms`: the time by which age is judged; `None` while the clock is
    /// not believed.
    pub(crate) fn tick_replicas(&mut self, missed_ticks: usize, wall_ms: Option<i64>, turn: &mut Turn) {
        let is_fit = self.is_fit_to_lead();
        let mut returns_left = self.replicas.len().div_ceil(RETURN_TICKS_MAX);
        self.schedule.pulses.tick(is_fit, turn);
        self.schedule.to_wake.tick(self.is_image_known);
        self.follow_brokers();
        self.wake_for_returns(returns_left);

        let Schedule { ticked, pulses, alarms, to_wake, .. } = &mut self.schedule;
        ticked.extend(std::iter::from_fn(|| alarms.pop_due(turn.running)));
        ticked.extend(&self.touched);
        let mut resting = Vec::new();
        for &quorum in &*ticked {
            let replica = self.replicas.unpack(quorum).expect("a deleted replica gets no ticks");
            replica.review_sleep(pulses, is_fit, to_wake.has_disturbed(), turn);
            if !replica.alarm().is_due(turn.running) {
                resting.push(quorum);
                continue;
            }
            replica.tick(missed_ticks, turn);
            replica.reconcile(turn);
            replica.give_way_to_preferred(&mut returns_left, turn.now.monotonic_ms);
            if replica.is_compaction_awaited() {
                replica.plan_compaction(wall_ms, turn);
            }
            if !is_fit || !replica.is_idle() {
                self.touched.insert(quorum);
            }
        }
        resting.into_iter().for_each(|quorum| self.end_ticks(quorum));
        self.continue_retention(wall_ms, turn);
    }

    /// Gives a sleeping replica no more ticks before its alarm.
    fn end_ticks(&mut self, quorum: QuorumId) {
        let replica = self.replicas.whole(quorum).expect("a replica that gets ticks is not packed");
        self.schedule.ticked.remove(&quorum);
        self.schedule.alarms.set(quorum, replica.alarm());
        if replica.has_put_off_return() {
            self.schedule.to_wake.put_off_return(quorum);
        }
        self.pack_if_crowded(quorum);
    }

    fn pack_if_crowded(&mut self, quorum: QuorumId) {
        let sleeping_whole_count = self.replicas.whole_count().saturating_sub(self.schedule.ticked.len());
        if sleeping_whole_count > self.options.sleep.whole_count_max && !self.gets_tick(quorum) {
            self.replicas.pack(quorum, &self.image);
        }
    }

    /// Runs a replica now, and packs it if it sleeps on. For passes over very many, which must not all be unpacked at once.
    pub(crate) fn run_and_rest(&mut self, quorum: QuorumId, turn: &mut Turn) {
        turn.may_publish_twice = true;
        self.run(quorum, turn);
        let is_fit = self.is_fit_to_lead();
        if let Some(replica) = self.replicas.whole(quorum)
            && replica.may_sleep_on(&self.schedule.pulses, is_fit)
            && !replica.alarm().is_due(turn.running)
        {
            self.state_counts.count(replica);
            self.end_ticks(quorum);
        }
    }

    /// Retention looks at sleeping replicas too, which stay asleep unless it appends an entry.
    fn continue_retention(&mut self, wall_ms: Option<i64>, turn: &mut Turn) {
        let Schedule { next_retention_ms, retention_from, dead_letter_topics, .. } = &mut self.schedule;
        if retention_from.is_none() && turn.now.monotonic_ms >= *next_retention_ms {
            *next_retention_ms = turn.now.monotonic_ms.saturating_add(self.options.retention_interval_ms);
            *retention_from = Some(QuorumId::CONTROLLER);
            *dead_letter_topics = DeadLetterTopics::of(&self.image);
        }
        let Some(from) = *retention_from else { return };
        let quorums = self.replicas.quorums_from(from, RETENTIONS_PER_TICK_MAX + 1);
        *retention_from = quorums.get(RETENTIONS_PER_TICK_MAX).copied();
        for quorum in quorums.into_iter().take(RETENTIONS_PER_TICK_MAX) {
            let is_spared = self.schedule.dead_letter_topics.spares(quorum, &self.image);
            let aging_ms = if is_spared { None } else { wall_ms };
            if self
                .replicas
                .packed(quorum)
                .is_some_and(|packed| packed.needs_no_upkeep(aging_ms, &self.image))
            {
                continue;
            }
            let replica = self.replicas.unpack(quorum).expect("it was listed just now");
            replica.apply_retention(aging_ms, turn);
            replica.tend_archive(turn);
            replica.plan_compaction(wall_ms, turn);
            if !replica.is_idle() || replica.alarm().is_due(turn.running) {
                self.touched.insert(quorum);
            }
            self.state_counts.count(replica);
            self.pack_if_crowded(quorum);
        }
    }
}

/// Starting and waking.
impl Engine {
    /// Starts the replicas that the engine has, and adds those of `partitions`. Most of these wait for their turn.
    pub(crate) fn start_replicas(&mut self, partitions: Vec<RecoveredReplica>, turn: &mut Turn) {
        for replica in self.replicas.all_whole_mut() {
            replica.start();
            self.touched.insert(replica.quorum());
        }
        self.start_partitions(partitions, turn);
    }

    pub(crate) fn start_partitions(&mut self, partitions: Vec<RecoveredReplica>, turn: &mut Turn) {
        for found in partitions {
            let mut replica = Replica::recovered(&found, &self.options, recover_partition(&found));
            if replica.postpone_start() {
                self.replicas.insert(replica);
                self.run_and_rest(found.quorum, turn);
            } else {
                replica.start();
                self.replicas.insert(replica);
                self.touched.insert(found.quorum);
            }
        }
        self.find_disturbed();
        self.schedule.to_wake.await_roll_call(self.options.election_ticks());
        self.wake_some();
        self.schedule.next_retention_ms =
            turn.now.monotonic_ms.saturating_add(self.options.retention_interval_ms);
    }

    /// Replicas that are awake act at once, and the others when they are woken.
    pub(crate) fn peer_down(&mut self, broker: BrokerId, now: Now) {
        for replica in self.replicas.all_whole_mut() {
            replica.peer_down(broker);
            if replica.alarm().is_due(now) {
                self.touched.insert(replica.quorum());
            }
        }
        for quorum in self.replicas.peer_down_in_packed(broker) {
            self.touch(quorum);
        }
        let sleeping_count = self.sleeping_count();
        self.schedule.to_wake.give_head_start(sleeping_count);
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
        self.schedule.to_wake.replace_disturbed(self.replicas.disturbed(&self.schedule.pulses, is_fit));
        self.schedule.was_fit = is_fit;
    }

    fn wake_some(&mut self) {
        let mut left_count = self.schedule.to_wake.wakes_count(self.schedule.ticked.len());
        while left_count > 0
            && let Some(quorum) = self.schedule.to_wake.pop_disturbed()
        {
            if self.replicas.wake_rank(quorum, &self.schedule.pulses, self.schedule.was_fit).is_some() {
                self.touch_and_wake(quorum);
                left_count -= 1;
            }
        }
    }

    fn wake_for_returns(&mut self, count_max: usize) {
        for quorum in std::iter::from_fn(|| self.schedule.to_wake.pop_return()).take(count_max) {
            let Some(replica) = self.replicas.unpack(quorum) else { continue };
            if replica.has_put_off_return() {
                replica.wake(&self.schedule.pulses);
                replica.trust_preferred();
            }
            self.touched.insert(quorum);
        }
    }

    /// Like [`Engine::touch`], and wakes the replica if it waits for that.
    pub(crate) fn touch_and_wake(&mut self, quorum: QuorumId) -> Option<&mut Replica> {
        let replica = self.replicas.unpack(quorum)?;
        if replica.wake_rank(&self.schedule.pulses, self.schedule.was_fit).is_some() {
            replica.wake(&self.schedule.pulses);
        }
        self.touched.insert(quorum);
        Some(replica)
    }

    /// Like [`Engine::touch_and_wake`], and wakes the replica also if the message calls for that.
    pub(crate) fn touch_for(&mut self, message: &Message) -> Option<&mut Replica> {
        let Schedule { pulses, to_wake, was_fit, .. } = &mut self.schedule;
        let replica = self.replicas.unpack(message.quorum)?;
        if replica.start_if_called(message) {
            to_wake.extend_roll_call(self.options.election_ticks());
        } else if replica.is_woken_by(message) || replica.wake_rank(pulses, *was_fit).is_some() {
            replica.wake(pulses);
        }
        self.touched.insert(message.quorum);
        Some(replica)
    }

    /// Takes snapshots of the partitions for which recovery would read most, if this is the tick for it.
    pub(crate) fn snapshot_producers(&mut self, tick_count: u64) {
        if !tick_count.is_multiple_of(SNAPSHOT_INTERVAL_TICKS) {
            return;
        }
        let ticked = self.schedule.ticked.iter().filter_map(|quorum| self.replicas.whole(*quorum));
        let working = ticked.filter(|replica| replica.has_member() && !replica.withholds_state());
        let backlogs = working.filter_map(|replica| {
            let entries_count = replica.partition()?.snapshot_backlog()?;
            Some(Unsaved { quorum: replica.quorum(), entries_count, is_awake: replica.is_awake() })
        });
        for quorum in choose_snapshots(backlogs.collect()) {
            self.touch(quorum).expect("it was found just now").take_snapshot();
        }
    }
}
