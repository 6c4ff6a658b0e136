//! State transitions of a replica that follow a durable write: created, accepted, damaged, healed, lost, deleted, or its
//! log replaced by an install snapshot. The doc of `replica.rs` has a diagram of them.

use super::core::Lifecycle;
use super::healing::Healing;
use super::refill::Refill;
use super::{Replica, is_sole_voter};
use crate::segments::Segments;
use crate::turn::Turn;
use crate::writes::DurableChanges;
use crate::{Event, WriteNumber};
use mq_controller::Command;
use mq_model::image::{Image, ReportedHealth};
use mq_raft::Member;
use mq_types::persist::{
    InstallSnapshot, LogStatus, NewReplica, ProducerReplay, RecoveredReplica, ReplicaHealth, TrimPoint, Vote,
};
use mq_types::{QuorumId, ReplicaId, TermHistory};

/// Durable transitions.
impl Replica {
    /// The write of this number and all earlier ones are durable.
    pub(crate) fn persisted(&mut self, number: WriteNumber, status: Option<LogStatus>, turn: &mut Turn) {
        self.needs_publish = true;
        let mut changes = self.core.writes.persisted(number);
        turn.send(std::mem::take(&mut changes.messages));
        let last_index = changes.appended.last().map(|appended| appended.last_index);
        let installed = changes.installed.take();
        match status {
            Some(status) => {
                let start = status.start;
                if self.core.segments.update(status)
                    && installed.is_none()
                    && let Some(member) = &mut self.core.member
                {
                    member.trimmed(start);
                }
                if self.healing.has_damage() {
                    self.heal_with(turn, Healing::forget_healed_segments);
                }
            }
            None => changes.appended.drain(..).for_each(|appended| self.core.segments.append(appended)),
        }
        if let (Some(number), Some(member)) = (changes.persist_number, &mut self.core.member) {
            member.persisted(number);
        }
        if let Some(installed) = installed {
            self.snapshot_installed(installed, turn);
        }
        if let (Some(snapshot), Some(member)) = (changes.snapshot.take(), &mut self.core.member)
            && !self.core.quorum.is_partition()
        {
            member.image_snapshot_stored(snapshot);
        }
        if changes.members_changed {
            self.members_changed(turn);
        }
        if let Some(last_index) = last_index {
            self.core.machine.entries_durable(last_index);
        }
        self.core.machine.write_durable(number, turn);
        self.enter_next_state(&changes, turn);
    }

    /// An install snapshot has replaced the log.
    fn snapshot_installed(&mut self, installed: InstallSnapshot, turn: &mut Turn) {
        let (quorum, index) = (self.core.quorum, installed.start.prev_index);
        assert!(
            index >= self.core.applied,
            "quorum {quorum} would go back from {} to {index}",
            self.core.applied
        );
        (self.core.applied, self.core.applied_term) = (index, installed.start.prev_term);
        self.recovered_end.1 = self.recovered_end.1.min(index);
        self.core.is_sole_voter = is_sole_voter(&installed.membership, self.core.replica);
        self.core.machine.snapshot_installed(installed, turn);
        // The leader's state may be incomplete too.
        self.refill = Refill::NotNeeded;
        self.refill.check_state(&self.core);
        turn.event(Event::SnapshotInstalled { quorum, replica: self.core.replica, index });
    }

    /// Moves the replica to the state that follows from these durable changes.
    fn enter_next_state(&mut self, changes: &DurableChanges, turn: &mut Turn) {
        let (quorum, replica) = (self.core.quorum, self.core.replica);
        if changes.created
            && let Lifecycle::Creating(create) =
                std::mem::replace(&mut self.core.lifecycle, Lifecycle::Created)
        {
            turn.event(Event::Created { quorum, replica });
            self.core.member =
                Some(self.recover_member(&as_recovered(quorum, replica, *create, &self.core.segments)));
            if mq_types::planted!("votes_before_accepted")
                && let Some(member) = &mut self.core.member
            {
                member.accepted();
            }
            if self.core.member.as_ref().is_some_and(Member::is_accepted) {
                self.core.lifecycle = Lifecycle::Accepted;
                self.start();
            }
            if let Some(command) = self.accept_command(turn.options.directory) {
                turn.command(command);
            }
        }
        if changes.accepted && self.core.lifecycle == Lifecycle::Accepting {
            self.core.lifecycle = Lifecycle::Accepted;
            turn.event(Event::Accepted { quorum, replica });
            if let Some(member) = &mut self.core.member {
                member.accepted();
            }
            self.start();
            self.core.campaign_if_preferred();
        }
        if changes.damaged && self.core.lifecycle != Lifecycle::Deleting {
            assert!(
                !matches!(self.core.health, ReplicaHealth::Lost(_)),
                "replica {replica} of quorum {quorum} was lost"
            );
            self.marked_damaged(turn);
        }
        if changes.healed && self.core.lifecycle != Lifecycle::Deleting {
            self.marked_sound(turn);
        }
        if let Some(reason) = changes.lost
            && self.core.lifecycle != Lifecycle::Deleting
        {
            self.core.lifecycle = Lifecycle::Lost;
            let before = std::mem::replace(&mut self.core.health, ReplicaHealth::Lost(reason));
            self.core.note_remains(before);
            self.drop_member();
            self.core.machine.give_up_pending(None, turn);
            turn.event(Event::Lost { quorum, replica, reason });
        }
        if changes.deleted {
            self.core.lifecycle = Lifecycle::Deleted;
        }
    }

    /// The mark "damaged" is durable.
    fn marked_damaged(&mut self, turn: &mut Turn) {
        if std::mem::replace(&mut self.core.health, ReplicaHealth::Damaged) == ReplicaHealth::Damaged {
            return;
        }
        if let Some(member) = &mut self.core.member {
            member.set_damaged();
        }
        turn.event(Event::Damaged { quorum: self.core.quorum, replica: self.core.replica });
    }

    /// The mark "sound" is durable. It has no effect if more damage was found meanwhile.
    fn marked_sound(&mut self, turn: &mut Turn) {
        if self.core.health != ReplicaHealth::Damaged || self.healing.is_marked() {
            return;
        }
        self.core.health = ReplicaHealth::Sound;
        turn.event(Event::Healed { quorum: self.core.quorum, replica: self.core.replica });
        if let Some(command) = self.healed_command(&turn.image) {
            turn.command(command);
        }
    }

    /// The command that reports this replica as healed; `None` unless it is sound and the metadata calls it damaged.
    pub(crate) fn healed_command(&self, image: &Image) -> Option<Command> {
        let known = self.core.desired.assignment.get(self.core.replica)?.health;
        let is_due = known == ReportedHealth::Damaged && self.shown_health() == ReplicaHealth::Sound;
        (is_due && image.is_known())
            .then_some(Command::ReplicaHealed { quorum: self.core.quorum, replica: self.core.replica })
    }
}

/// The replica that recovery would find if the broker restarted now, just after the creation.
fn as_recovered(
    quorum: QuorumId,
    replica: ReplicaId,
    create: NewReplica,
    segments: &Segments,
) -> RecoveredReplica {
    let TrimPoint { prev_index, prev_term, prev_appended_at_ms, base_offset, log_start } = create.start;
    RecoveredReplica {
        quorum,
        replica,
        compaction: Default::default(),
        vote: Vote { term: prev_term, voted_for: None },
        accepted: create.accepted,
        health: ReplicaHealth::Sound,
        lost_tail_term: None,
        membership: create.membership,
        start: create.start,
        term_history: TermHistory::starting_at(prev_index, prev_term, base_offset),
        last_index: prev_index,
        next_offset: base_offset,
        last_appended_at_ms: prev_appended_at_ms,
        commit: prev_index,
        high_watermark: log_start,
        snapshot: create.snapshot,
        producer_replay: ProducerReplay::default(),
        tail: Vec::new(),
        segments: segments.list().to_vec(),
    }
}
