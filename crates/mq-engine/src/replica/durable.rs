//! State transitions of a replica that follow a durable write: created, accepted, damaged, healed, lost, deleted, or its
//! log replaced by an install snapshot. The doc of `replica.rs` has a diagram of them.

use super::membership::is_sole_voter;
use super::{Lifecycle, Replica};
use crate::segments::Segments;
use crate::turn::Turn;
use crate::writes::DurableChanges;
use crate::{Event, WriteNumber};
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
        let mut changes = self.writes.persisted(number);
        turn.send(std::mem::take(&mut changes.messages));
        let last_index = changes.appended.last().map(|appended| appended.last_index);
        let installed = changes.installed.take();
        match status {
            Some(status) => {
                let start = status.start;
                if self.segments.update(status)
                    && installed.is_none()
                    && let Some(member) = &mut self.member
                {
                    member.trimmed(start);
                }
                self.forget_healed_segments(turn);
            }
            None => changes.appended.drain(..).for_each(|appended| self.segments.append(appended)),
        }
        if let (Some(number), Some(member)) = (changes.persist_number, &mut self.member) {
            member.persisted(number);
        }
        if let Some(installed) = installed {
            self.snapshot_installed(installed, turn);
        }
        if let (Some(snapshot), Some(member)) = (changes.snapshot.take(), &mut self.member)
            && !self.quorum.is_partition()
        {
            member.image_snapshot_stored(snapshot);
        }
        if changes.members_changed {
            self.members_changed(turn);
        }
        if let Some(last_index) = last_index {
            self.machine.entries_durable(last_index);
        }
        self.machine.write_durable(number, turn);
        self.enter_next_state(&changes, turn);
    }

    /// An install snapshot has replaced the log.
    fn snapshot_installed(&mut self, installed: InstallSnapshot, turn: &mut Turn) {
        let (quorum, index) = (self.quorum, installed.start.prev_index);
        assert!(index >= self.applied, "quorum {quorum} would go back from {} to {index}", self.applied);
        (self.applied, self.applied_term) = (index, installed.start.prev_term);
        self.recovered_end.1 = self.recovered_end.1.min(index);
        self.is_sole_voter = is_sole_voter(&installed.membership, self.replica);
        self.machine.snapshot_installed(installed, turn);
        self.check_installed_state();
        turn.event(Event::SnapshotInstalled { quorum, replica: self.replica, index });
    }

    /// Moves the replica to the state that follows from these durable changes.
    fn enter_next_state(&mut self, changes: &DurableChanges, turn: &mut Turn) {
        let (quorum, replica) = (self.quorum, self.replica);
        if changes.created
            && let Lifecycle::Creating(create) = std::mem::replace(&mut self.lifecycle, Lifecycle::Created)
        {
            turn.event(Event::Created { quorum, replica });
            self.member = Some(self.recover_member(&as_recovered(quorum, replica, *create, &self.segments)));
            if mq_types::planted!("votes_before_accepted")
                && let Some(member) = &mut self.member
            {
                member.accepted();
            }
            if self.member.as_ref().is_some_and(Member::is_accepted) {
                self.lifecycle = Lifecycle::Accepted;
                self.start();
            }
            if let Some(command) = self.accept_command(turn.options.directory) {
                turn.command(command);
            }
        }
        if changes.accepted && self.lifecycle == Lifecycle::Accepting {
            self.lifecycle = Lifecycle::Accepted;
            turn.event(Event::Accepted { quorum, replica });
            if let Some(member) = &mut self.member {
                member.accepted();
            }
            self.start();
            self.campaign_if_preferred();
        }
        if changes.damaged && self.lifecycle != Lifecycle::Deleting {
            assert!(
                !matches!(self.health, ReplicaHealth::Lost(_)),
                "replica {replica} of quorum {quorum} was lost"
            );
            self.marked_damaged(turn);
        }
        if changes.healed && self.lifecycle != Lifecycle::Deleting {
            self.marked_sound(turn);
        }
        if let Some(reason) = changes.lost
            && self.lifecycle != Lifecycle::Deleting
        {
            self.lifecycle = Lifecycle::Lost;
            self.health = ReplicaHealth::Lost(reason);
            self.drop_member();
            self.machine.give_up_pending(None, turn);
            turn.event(Event::Lost { quorum, replica, reason });
        }
        if changes.deleted {
            self.lifecycle = Lifecycle::Deleted;
        }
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
