//! Asks each part of a replica for its decisions, and carries them out.
//!
//! The rules are in the parts, which own their state: `sleep`, `healing`, `refill`, `compaction`, `leadership`, `membership`,
//! and the archive of a partition.

use super::compaction::Around;
use super::healing::{Healing, HealingTurn, Order};
use super::membership::reports::{must_announce, report_members};
use super::refill::{Adoption, Refill, SearchStep};
use super::sleep::{Sleep, WakeFacts, Woken, is_settled, is_woken_by, owes_return};
use super::{DesiredMembers, Replica};
use crate::clock::APPEND_TIME_AHEAD_MS_MAX;
use crate::event::Event;
use crate::partition::{Compacting, Partition};
use crate::peer::{EntryReply, StateMessage};
use crate::pulses::Pulses;
use crate::state_machine::Context;
use crate::turn::Turn;
use crate::wake_queue::WakeRank;
use mq_model::api::{self, RequestId};
use mq_model::{Alarm, archive};
use mq_raft::{Member, Priority};
use mq_types::compaction::CompactionReport;
use mq_types::persist::{LostReason, Snapshot};
use mq_types::{BrokerId, Message};

/// Sleep.
impl Replica {
    /// Whether Raft's time passes for this replica.
    pub(crate) fn is_awake(&self) -> bool {
        self.sleep.is_awake()
    }

    /// Lets a recovered replica wait until it is woken. Returns false for one that must start at once.
    pub(crate) fn postpone_start(&mut self) -> bool {
        let can_wait = self.core.quorum.is_partition() && self.is_working();
        if can_wait {
            self.sleep = Sleep::UNSTARTED;
        }
        can_wait
    }

    /// Falls asleep or wakes up. Must be called at every tick that the replica gets. `is_fit`: this broker is fit to lead.
    /// `may_put_off_return`: a leader may fall asleep although the preferred leader could take over.
    pub(crate) fn review_sleep(
        &mut self,
        pulses: &Pulses,
        is_fit: bool,
        may_put_off_return: bool,
        turn: &Turn,
    ) {
        if !self.is_awake() && !self.may_sleep_on(pulses, is_fit) {
            self.wake(pulses);
        }
        if !self.is_awake() || !self.sleep.count_tick() {
            return;
        }
        self.store_commit(turn);
        if !self.core.quorum.is_partition() || !turn.image.has_served_level() {
            return;
        }

        let roll_call = self.sleep.call_roll(&self.core, pulses);
        if let (Some(followers), Some(member)) = (&roll_call.to_call, &mut self.core.member) {
            member.send_heartbeats_to(followers);
        }
        if roll_call.is_complete
            && is_settled(&self.core, &self.status(), pulses, is_fit)
            && (may_put_off_return || !owes_return(&self.core, pulses))
        {
            self.sleep.fall_asleep(&self.core, pulses);
            self.release_memory(turn);
        }
    }

    fn release_memory(&mut self, turn: &Turn) {
        let member = self.core.member.as_mut().expect("a settled replica has a member");
        member.release_memory();
        self.needs_publish |= self.lag.refresh(member, turn.now.wall_ms);
        self.lag.release_memory();
        self.core.writes.release_memory();
        self.core.machine.partition_mut().into_iter().for_each(Partition::release_memory);
    }

    /// Whether the replica sleeps or has not started, and can stay so.
    pub(crate) fn may_sleep_on(&self, pulses: &Pulses, is_fit: bool) -> bool {
        !self.is_awake()
            && self.sleep.may_go_on(&self.core, &self.status(), self.wake_facts(), pulses, is_fit)
    }

    /// See [`Sleep::has_put_off_return`].
    pub(crate) fn has_put_off_return(&self) -> bool {
        self.sleep.has_put_off_return()
    }

    /// When the replica needs its next tick, unless it gets an input before.
    pub(crate) fn alarm(&self) -> Alarm {
        match self.core.machine.partition() {
            Some(partition) if !self.is_awake() && !self.has_work_in_sleep() => partition.alarm(),
            _ => Alarm::NOW,
        }
    }

    /// Whether the replica needs ticks although Raft does not.
    pub(super) fn has_work_in_sleep(&self) -> bool {
        self.is_busy()
            || self.needs_publish
            || self.healing.has_damage()
            || self.is_compaction_awaited()
            || must_announce(&self.core, self.compaction.is_enabled)
            || self.core.machine.partition().is_some_and(|partition| partition.snapshot_backlog().is_some())
    }

    /// See [`Sleep::wake_rank`].
    pub(crate) fn wake_rank(&self, pulses: &Pulses, is_fit: bool) -> Option<WakeRank> {
        self.sleep.wake_rank(self.wake_facts(), pulses, is_fit)
    }

    fn wake_facts(&self) -> WakeFacts {
        WakeFacts {
            leads: self.leads_in.is_some(),
            is_sole_voter: self.core.is_sole_voter,
            last_appended_at_ms: self.core.member.as_ref().map_or(0, Member::last_appended_at_ms),
        }
    }

    /// Whether a message shows that the quorum is not idle.
    pub(crate) fn is_woken_by(&self, message: &Message) -> bool {
        is_woken_by(&self.core, message)
    }

    /// Starts the replica for a leader's heartbeat. Returns false if it has started before, or this is another message.
    pub(crate) fn start_if_called(&mut self, message: &Message) -> bool {
        let is_called = self.sleep.answer_call(message);
        if is_called {
            self.start();
        }
        is_called
    }

    /// Lets Raft's time pass again, and tells Raft of the brokers that have gone meanwhile.
    pub(crate) fn wake(&mut self, pulses: &Pulses) {
        match self.sleep.wake(&self.core, pulses) {
            Some(Woken::Start) => {
                self.start();
                self.core.campaign_if_preferred();
            }
            Some(Woken::Resume(gone)) => {
                gone.into_iter().for_each(|broker| self.core.member_down(broker));
            }
            None => {}
        }
    }
}

/// Healing.
impl Replica {
    /// Takes the next step of healing, if one is due. Must be called in every turn of the replica.
    pub(crate) fn heal(&mut self, turn: &mut Turn) {
        if !self.healing.is_idle() {
            self.heal_with(turn, Healing::heal);
        }
    }

    /// Lets healing take a step, and carries out its orders.
    pub(crate) fn heal_with(
        &mut self,
        turn: &mut Turn,
        step: impl FnOnce(&mut Healing, &mut HealingTurn<'_>),
    ) {
        let mut context = HealingTurn {
            core: &self.core,
            status: self.status(),
            clean_end: self.compaction.state.clean.end_offset,
            is_compacting: self.compaction.is_running,
            turn,
            orders: Vec::new(),
        };
        step(&mut self.healing, &mut context);

        let HealingTurn { status, orders, .. } = context;
        for order in orders {
            match order {
                Order::Mark(health) => self.core.writes.next_write().health = Some(health),
                Order::Roll => self.core.writes.next_write().roll = true,
                Order::Swap(swap) => {
                    // The healed entries are from another replica, whose compaction no backup holds back.
                    if let Some(partition) = self.core.machine.partition_mut() {
                        partition.archive.void_hold_below(mq_types::Offset::MAX);
                    }
                    self.core.writes.next_write().swap = Some(swap);
                }
                Order::ReplaceSnapshot => self.replace_snapshot(),
                Order::CoverBySnapshot(end) => {
                    if let Some(partition) = self.core.machine.partition_mut() {
                        partition.ensure_snapshot(end, &status, &mut self.core.writes);
                    }
                }
                Order::DirtyFrom(offset) => self.compaction.fall_back_to(offset, &mut self.core.writes),
                Order::CompactUpTo(offset) => {
                    self.compaction.catch_up_to(offset);
                    self.compaction.hurry(&self.core, turn);
                }
                Order::HurryCompaction => self.compaction.hurry(&self.core, turn),
                Order::ResumeCompaction => self.compaction.end_pause(),
            }
        }
    }

    /// The scrub that this replica has asked for has ended.
    pub(crate) fn verified(&mut self, is_complete: bool, turn: &Turn) {
        self.healing.verified(is_complete, turn.now.monotonic_ms);
    }

    /// Adds a snapshot from memory to the next write. The controller and the coordinators trim their log with it.
    fn replace_snapshot(&mut self) {
        assert!(!self.lacks_state(), "an incomplete state replaces no snapshot");
        if self.core.quorum.is_partition() {
            return self.take_snapshot();
        }
        let data =
            self.core.machine.encode_state(self.core.applied).expect("the state is as of the last entry");
        self.core.writes.replace_log_with(Snapshot { index: self.core.applied, data });
    }

    /// Adds a snapshot of a partition's state to the next write.
    pub(crate) fn take_snapshot(&mut self) {
        let status = self.status();
        let partition = self.core.machine.partition_mut().expect("the caller has found a partition");
        partition.take_snapshot(&status, &mut self.core.writes);
    }
}

/// Refilling the state.
impl Replica {
    /// Does what is due: adopts a state, asks for one, or gives up. Must be called at every tick while the replica lacks
    /// its state, and after entries were applied.
    pub(super) fn refill_state(&mut self, turn: &mut Turn) {
        self.refill.check_state(&self.core);
        if !self.refill.is_searching() {
            return;
        }
        let shown = self.refill.completeness(&self.core);
        match self.refill.review(&self.core, turn) {
            SearchStep::Wait => {}
            SearchStep::GoOn => {
                if let Some(adoption) = self.refill.take_offer(&self.core) {
                    self.adopt_state(&adoption, turn);
                }
                self.refill.ask_next(&self.core, turn);
            }
            SearchStep::GivenUp => {
                self.needs_publish = true;
                turn.event(Event::StateGivenUp { quorum: self.core.quorum, replica: self.core.replica });
                if self.refill.is_stateless(&self.core) {
                    self.mark_lost(LostReason::BadSnapshot);
                }
            }
        }
        self.needs_publish |= self.refill.completeness(&self.core) != shown;
    }

    fn adopt_state(&mut self, Adoption { from, state, later }: &Adoption, turn: &mut Turn) {
        let status = self.status();
        let mut context = Context { status: &status, writes: &mut self.core.writes, turn };
        if !self.core.machine.adopt_state(state, later, &mut context) {
            return self.refill.reject(*from);
        }
        if !self.core.quorum.is_partition() {
            let data =
                self.core.machine.encode_state(status.applied).expect("the state is as of the last entry");
            let snapshot = Snapshot { index: status.applied, data };
            // Without a snapshot Raft keeps no applied entries, so later it could not tell where this one ends.
            let member = self.core.member.as_mut().expect("only a member takes an offer");
            member.image_snapshot_stored(snapshot.clone());
            self.core.writes.replace_log_with(snapshot);
        }
        self.refill = Refill::NotNeeded;
        self.needs_publish = true;
        turn.event(Event::StateRefilled {
            quorum: self.core.quorum,
            replica: self.core.replica,
            from: *from,
        });
    }

    /// Takes another member's request for this replica's state, or its answer to such a request.
    pub(crate) fn state_message(&mut self, message: StateMessage, turn: &mut Turn) {
        self.refill.state_message(&self.core, message, turn);
    }

    /// Takes a member's reply to the request for commands that a rebuild cannot read.
    pub(crate) fn rebuild_entries(&mut self, reply: EntryReply) {
        self.refill.rebuild_entries(&self.core, reply);
    }
}

/// Compaction.
impl Replica {
    /// See [`super::compaction::Compaction::is_awaited`].
    pub(crate) fn is_compaction_awaited(&self) -> bool {
        self.compaction.is_awaited(&self.core)
    }

    /// See [`super::compaction::Compaction::plan`].
    pub(crate) fn plan_compaction(&mut self, wall_ms: Option<i64>, turn: &mut Turn) {
        let around = Around {
            status: &self.status(),
            is_awake: self.is_awake(),
            is_healing: self.healing.has_pass(),
            undamaged_through: self.healing.undamaged_through(&self.core.segments),
        };
        self.compaction.plan(&mut self.core, &around, wall_ms, turn);
    }

    /// Takes the progress of the pass that this replica has ordered.
    pub(crate) fn compaction_reported(&mut self, report: CompactionReport, turn: &Turn) {
        self.needs_publish |= self.core.member.is_some(); // outdated objects are replaced after the pass
        self.compaction.pass_reported(&mut self.core, report, turn);
    }
}

/// Uploads, evictions and backups.
impl Replica {
    pub(crate) fn archive_request(&mut self, id: RequestId, request: archive::Request, turn: &mut Turn) {
        let status = self.status();
        self.needs_publish = true;
        match self.core.machine.partition_mut() {
            Some(partition) => {
                partition.archive_request(id, request, &status, &self.core.segments, turn);
            }
            None => turn.reply(id, Err(api::Error::MISROUTED)),
        }
    }

    fn compacting(&self) -> Compacting {
        let is_rewriting = self.compaction.is_running || self.core.writes.is_swapping();
        let state = &self.compaction.state;
        Compacting { clean_end: state.clean.end_offset, expired_below: state.expired_below, is_rewriting }
    }

    pub(crate) fn uploaded(
        &mut self,
        name: archive::ObjectName,
        mut outcome: Result<archive::Object, String>,
        turn: &Turn,
    ) {
        if let Ok(object) = &mut outcome {
            // Not beyond the present, or a leader whose clock is behind would ignore it.
            let present_ms = turn.plausible_time_ms_max - APPEND_TIME_AHEAD_MS_MAX;
            object.reached_ms = self
                .core
                .segments
                .reached_ms(object.offsets().end, turn.plausible_time_ms_max)
                .min(present_ms);
        }
        if let Some(partition) = self.core.machine.partition_mut() {
            self.needs_publish |= partition.archive.uploaded(name, outcome);
        }
    }

    pub(crate) fn inspected(&mut self, present: Vec<archive::Object>, turn: &Turn) {
        self.needs_publish = true;
        if let Some(partition) = self.core.machine.partition_mut() {
            partition.archive.inspected(present, turn);
        }
    }

    /// Orders the upload and the eviction that are due.
    pub(crate) fn tend_archive(&mut self, turn: &mut Turn) {
        if !turn.image.catalog.is_open() {
            return;
        }
        let status = self.status();
        let compacting = self.compacting();
        let Some(partition) = self.core.machine.partition_mut() else { return };
        let (archive, log) = partition.archive_and_log();
        archive.plan_upload(&log, compacting, &status, &self.core.segments, turn);
        if self.core.member.is_some() {
            partition.evict(&status, &self.core.segments, &mut self.core.writes, turn);
        }
    }
}

/// Leadership and members.
impl Replica {
    /// This broker is probably down.
    pub(crate) fn peer_down(&mut self, broker: BrokerId) {
        self.core
            .machine
            .partition_mut()
            .into_iter()
            .for_each(|partition| partition.queues.peer_down(broker));
        if self.is_awake() {
            self.core.member_down(broker);
        }
    }

    /// Takes the priority of this broker, and transfers leadership if a voter of higher priority can take over.
    pub(crate) fn give_way_to_fitter(&mut self, broker_priority: Priority, now_ms: u64) {
        let status = self.status();
        self.succession.give_way_to_fitter(&mut self.core, &status, broker_priority, now_ms);
    }

    /// Transfers leadership to the preferred leader, if that is due. Must be called at every tick.
    pub(crate) fn give_way_to_preferred(&mut self, transfers_left: &mut usize, now_ms: u64) {
        let status = self.status();
        self.succession.give_way_to_preferred(&mut self.core, &status, transfers_left, now_ms);
    }

    /// The preferred leader's broker has been up for long enough, while this replica slept.
    pub(crate) fn trust_preferred(&mut self) {
        self.succession.trust_preferred();
    }

    /// Takes an operator's request to make the replica on this broker the leader; `None`: the best of the others.
    pub(crate) fn request_transfer(
        &mut self,
        id: RequestId,
        to: Option<BrokerId>,
        validate_only: bool,
        turn: &mut Turn,
    ) {
        let status = self.status();
        self.succession.request_transfer(&mut self.core, &status, id, to, validate_only, turn);
    }

    /// Replies to such a request once a new leader is known, or the time is over.
    pub(crate) fn reply_to_transfer(&mut self, turn: &mut Turn) {
        if self.succession.has_transfer() {
            let status = self.status();
            self.succession.reply_to_transfer(&self.core, &status, turn);
        }
    }

    /// Takes the members that the controller has decided on for this quorum.
    pub(crate) fn set_desired_members(&mut self, desired: DesiredMembers) {
        self.reconciler.set_desired_members(&mut self.core, desired);
    }

    /// Proposes the next membership change, if this replica leads and no other change is under way.
    pub(crate) fn reconcile(&mut self, turn: &Turn) {
        let is_serving = self.leads_in.is_some() && self.status().serving;
        self.reconciler.reconcile(&mut self.core, is_serving, turn);
    }

    /// Sends the commands of a leader whose effect the metadata does not show yet.
    pub(crate) fn report_members(&self, turn: &mut Turn) {
        let check = &self.reconciler.leadership_check;
        report_members(&self.core, &self.status(), check, self.compaction.is_enabled, turn);
    }
}
