//! What a replica does in each turn: propose entries, carry out Raft's work, publish the view and reply to requests.

use super::core::Lifecycle;
use super::{EntryBuilder, Replica, ReplicaStatus, is_sole_voter, uncertain_tail};
use crate::log_reads::{APPEND_BYTES_MIN, WantedRead};
use crate::partition::Partition;
use crate::state_machine::Context;
use crate::turn::Turn;
use crate::{Event, PartitionView};
use mq_raft::{Committed, Leadership, Member, MembershipChange, Priority, Role, Work};
use mq_types::{Body, EntryKind, EntryMeta, QuorumId, ReplicaId, Term};

/// A replica that takes work from Raft more often than this in one turn is in an endless loop.
const WORKS_PER_TURN_MAX: usize = 1_000_000;

/// The parts of a view that follow from the views before it.
#[derive(Clone, Copy)]
pub(super) struct ViewPast {
    pub(super) was_caught_up: bool,
    pub(super) leader_changed_at_ms: i64,
}

impl Replica {
    /// Whether a turn without input would find nothing to do for this replica, on a broker that is fit to lead.
    pub(crate) fn is_idle(&self) -> bool {
        let is_idle = |member: &Member| !member.has_work() && member.priority() == Priority::Normal;
        self.core.member.as_ref().is_some_and(is_idle)
            && !self.needs_publish
            && !self.is_busy()
            && !self.lacks_state()
    }

    /// Proposes the entries of all requests of this turn as one append. This and the shared sync of a round make up the
    /// group commit.
    pub(crate) fn propose(&mut self, turn: &mut Turn) {
        self.refill_state(turn);
        self.inform_controller(turn);
        if turn.admission.stopping {
            self.core.propose_deferred();
        }
        self.propose_entries(turn);
        self.ask_read_index(turn);
    }

    fn propose_entries(&mut self, turn: &mut Turn) {
        // During a transfer requests wait: a refusal could not tell them where to go yet.
        if !self.core.machine.has_proposals()
            || self.core.member.as_ref().is_some_and(Member::is_transferring)
        {
            return;
        }
        self.needs_publish = true;
        let status = self.status();
        let leading = self.core.member.as_mut().filter(|member| member.is_leader());
        let wall_ms = match turn.expected_wall_ms {
            // With the time of a clock that was set back, a topic that is deleted now would be purged too early once
            // the clock is set right.
            Some(expected_wall_ms) if self.core.quorum == QuorumId::CONTROLLER => expected_wall_ms,
            _ => turn.now.wall_ms,
        };
        let mut builder = leading.as_deref().map(|member| EntryBuilder::new(member, wall_ms));
        self.core.machine.build_entries(&status, &mut builder, turn);
        let (Some(builder), Some(member)) = (builder, leading) else { return };
        let taken = member.propose(builder.into_entries()).is_ok();
        self.core.machine.proposed(taken, &status, turn);
    }

    /// Tells the controller's leader which brokers answer, just before it plans anything.
    fn inform_controller(&mut self, turn: &Turn) {
        if self.core.quorum == QuorumId::CONTROLLER
            && self.status().serving
            && let (Some(controller), Some(member)) = (self.core.machine.controller_mut(), &self.core.member)
        {
            controller.observe_peers(&member.peers(), turn);
            controller.queue_upkeep(turn.now.monotonic_ms);
        }
    }

    fn ask_read_index(&mut self, turn: &Turn) {
        let Some(member) = &mut self.core.member else { return };
        while let Some(context) = self.core.machine.read_index_to_ask(turn.now.monotonic_ms) {
            member.read_index(context);
        }
    }

    /// Carries out Raft's work until there is no more, then publishes the view and replies to requests.
    pub(crate) fn carry_out_work(&mut self, turn: &mut Turn) {
        self.core.writes.set_plausible_time_max(turn.plausible_time_ms_max);
        let mut works = 0;
        // A replica that is being marked as lost must take no more entries. They could make its log as long again as
        // what it has acknowledged. If the broker then crashed before the mark is durable, nothing would show any more
        // that acknowledged entries were missing.
        while !self.core.writes.is_marking_lost()
            && let Some(member) = &mut self.core.member
        {
            let work = member.take_work();
            if work.is_empty() {
                match self.core.take_over_if_ordered(turn) {
                    true => continue,
                    false => break,
                }
            }
            works += 1;
            assert!(works <= WORKS_PER_TURN_MAX, "quorum {} does not come to rest", self.core.quorum);
            self.carry_out(work, turn);
            if self.core.quorum.is_partition() && self.core.machine.has_proposals() && self.status().serving {
                self.propose(turn); // batches have waited for this leader to serve, and queues for a commit
            }
        }
        self.core.prepare_repair_if_ordered();
        if turn.admission.stopping {
            self.store_commit(turn);
        }
        if works == 0 && !std::mem::take(&mut self.needs_publish) && self.core.writes.is_quiet() {
            return;
        }
        self.needs_publish = false;
        if !matches!(self.core.lifecycle, Lifecycle::Creating(_) | Lifecycle::Deleting | Lifecycle::Deleted) {
            self.tend_archive(turn);
            let status = self.status();
            self.publish(&status, turn);
            if !self.refill.is_stateless(&self.core) {
                self.core.machine.end_turn(&status, &mut self.core.writes, turn);
            }
        }
        if let Some(write) = self.core.writes.issue_due(self.core.applied) {
            turn.push(write);
        }
    }

    /// Publishes the view of this replica if it has changed.
    fn publish(&mut self, status: &ReplicaStatus, turn: &mut Turn) {
        let with_same_leader = self.published.as_ref().filter(|old| old.leader == status.shown_leader());
        // The lag of its followers changes in every turn of a busy leader, which therefore looks only on ticks.
        let waits_for_tick = status.serves_reads() && with_same_leader.is_some_and(|old| old.serving);
        if let Some(member) = self.core.member.as_ref().filter(|_| !waits_for_tick) {
            self.lag.refresh(member, turn.now.wall_ms);
        }
        let old = self.published.as_ref();
        let past = ViewPast {
            was_caught_up: old.is_some_and(|old| old.caught_up),
            leader_changed_at_ms: with_same_leader.map_or(turn.now.wall_ms, |old| old.leader_changed_at_ms),
        };
        let view = self.view(status, past);
        let PartitionView { log_start, high_watermark, .. } = view;
        if old == Some(&view) {
            return;
        }
        assert!(log_start <= high_watermark, "a log starts at or below its high watermark");
        if let Some(old) = old {
            assert!(
                high_watermark >= old.high_watermark && log_start >= old.log_start,
                "what readers have seen went back: from {old:?} to {view:?}"
            );
        }
        self.published = Some(view.clone());
        turn.publish(self.core.quorum, view);
    }

    /// The view of this replica at this moment.
    pub(super) fn view(&self, status: &ReplicaStatus, past: ViewPast) -> PartitionView {
        let high_watermark = self.core.machine.high_watermark();
        let serving = status.serves_reads();
        let partition = self.core.machine.partition();
        PartitionView {
            replica: self.core.replica,
            leader: status.shown_leader(),
            // A replica that has become lost no longer has a Raft member to ask.
            term: status.leadership.term.max(self.published.as_ref().map_or(Term(0), |old| old.term)),
            serving,
            health: uncertain_tail::health_in_view(&self.core, status.health),
            log_start: self.core.machine.log_start(),
            high_watermark,
            last_stable: partition.map_or(high_watermark, Partition::last_stable),
            outcomes: partition.map(|partition| partition.outcomes().clone()).unwrap_or_default(),
            size_bytes: self.core.segments.size_bytes(),
            caught_up: serving || past.was_caught_up || self.lag.has_caught_up(self.core.applied),
            leader_changed_at_ms: past.leader_changed_at_ms,
            members: self.lag.members(),
            log_end: self.core.log_end_without_leader(),
            completeness: self.refill.completeness(&self.core),
            archive: partition
                .map(|partition| partition.archive.view(&partition.local_log(), &self.core.segments))
                .unwrap_or_default(),
        }
    }

    /// Carries out one `Work` of Raft in the required order: persist, send, apply.
    fn carry_out(&mut self, mut work: Work, turn: &mut Turn) {
        if self.withholds_state() {
            // Raft sends an install snapshot again that is not answered.
            let held = work.send_after_persist.iter_mut().map(|send| &mut send.messages);
            for messages in held.chain([&mut work.send_now]) {
                messages.retain(|message| message.snapshot.is_none());
            }
        }
        if let Some(partition) = self.core.machine.partition() {
            let held = work.send_after_persist.iter_mut().flat_map(|send| &mut send.messages);
            for message in held.chain(&mut work.send_now) {
                partition.attach_snapshot(message);
                self.compaction.attach_bounds(message);
            }
        }
        if let Some(persist) = work.persist {
            if let Some(first) = persist.entries.first() {
                // Entries that a new leader overwrites were never committed, so none was applied before the restart.
                self.recovered_end.1 = self.recovered_end.1.min(first.index.previous());
            }
            turn.push(self.core.writes.issue(persist, self.core.applied));
        }
        turn.send(work.send_now);
        if let Some(send) = work.send_after_persist {
            turn.send(self.core.writes.hold(send));
        }
        for mut read in work.log_reads {
            // A read takes its limit out of the window, so more of them fit if their logs are small.
            read.bytes_max = read.bytes_max.min(self.core.segments.size_bytes().max(APPEND_BYTES_MIN as u64));
            let is_urgent = self.core.quorum == QuorumId::CONTROLLER || !self.status().serving;
            turn.wanted_reads.push(WantedRead {
                quorum: self.core.quorum,
                replica: self.core.replica,
                read,
                is_urgent,
            });
        }
        if !work.committed.is_empty() {
            self.apply(&work.committed, turn);
        }
        if let Some(change) = work.membership {
            assert!(
                self.core.membership_write.is_none(),
                "one change of the members takes effect after the other"
            );
            self.core.writes.change_members(change.membership.clone());
            self.core.membership_write = Some(Box::new(change));
        }
        if let Some(leadership) = work.leadership {
            self.leadership_changed(leadership, turn);
        }
        for read in work.read_indexes {
            self.reconciler.leadership_check.read_index_confirmed(read.context);
            self.core.machine.read_index_confirmed(read.context, read.index);
        }
    }

    fn apply(&mut self, committed: &[Committed], turn: &mut Turn) {
        for entry in committed {
            let meta = &entry.meta;
            assert_eq!(
                meta.index,
                self.core.applied.next(),
                "entries of quorum {} are applied in order",
                self.core.quorum
            );
            self.apply_one(meta, entry.body.as_ref(), turn);
        }
        if let Some(member) = &mut self.core.member {
            member.applied(self.core.applied);
        }
        self.refill_state(turn);
    }

    fn apply_one(&mut self, meta: &EntryMeta, body: Option<&Body>, turn: &mut Turn) {
        if let Some(member) = &mut self.core.member
            && meta.term > self.core.applied_term
            && meta.term == member.term()
        {
            // A new leader tells its first commit at once: the requests that its predecessor has taken wait for it.
            member.send_heartbeats();
        }
        (self.core.applied, self.core.applied_term) = (meta.index, meta.term);
        if meta.kind != EntryKind::NoOp {
            self.sleep.note_activity();
        }
        self.refill.note_applied(meta, body);
        if !self.refill.is_stateless(&self.core) {
            let status = self.status();
            self.core.machine.apply(
                meta,
                body,
                &mut Context { status: &status, writes: &mut self.core.writes, turn },
            );
        }
    }

    /// The record of a membership change is durable: the change takes effect.
    pub(super) fn members_changed(&mut self, turn: &mut Turn) {
        let Some(MembershipChange { meta, membership }) =
            self.core.membership_write.take().map(|change| *change)
        else {
            return;
        };
        let Some(member) = &mut self.core.member else { return };
        member.membership_applied();
        self.core.is_sole_voter = is_sole_voter(&membership, self.core.replica);
        self.apply_one(&meta, None, turn);
        let (quorum, voters, learners) = (self.core.quorum, membership.voters, membership.learners);
        turn.event(Event::MembersChanged { quorum, voters, learners });
    }

    fn leadership_changed(&mut self, leadership: Leadership, turn: &mut Turn) {
        let leads_in = (leadership.role == Role::Leader).then_some(leadership.term);
        let led_in = std::mem::replace(&mut self.leads_in, leads_in);
        if led_in == leads_in {
            return;
        }
        let (quorum, term) = (self.core.quorum, leadership.term);
        if led_in.is_some() {
            let leader = leadership.leader.map(ReplicaId::broker);
            turn.event(Event::SteppedDown { quorum, term, leader });
        }
        if leads_in.is_some() {
            turn.event(Event::BecameLeader { quorum, term });
        }
    }

    /// After a restart, only entries up to the stored commit index are known to be committed. A leader that starts from an
    /// old copy of its disk could overwrite later ones, and nothing would show that acknowledged records were lost.
    pub(super) fn store_commit(&mut self, turn: &Turn) {
        if self.is_working()
            && self.core.writes.is_quiet()
            && !self.status().is_installing
            && !turn.admission.disk_full
        {
            self.core.writes.store_commit(self.core.applied);
        }
    }
}
