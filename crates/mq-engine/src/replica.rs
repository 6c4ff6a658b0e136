//! One replica of one quorum. It keeps three parts in step: the Raft member, the writes to disk, and the state machine
//! that the log is applied to.
//!
//! # The life of a replica
//!
//! ```text
//!            first write          controller              acceptance
//!            is durable         accepts replica           is durable
//!  Creating ────────────► Created ────────────► Accepting ────────────► Accepted
//!      └───────────────────────────────────────────────────────────────────▲
//!            quorum 0: the replica is accepted from the beginning
//!
//!  Created, Accepting, Accepted ───── log or vote is uncertain ─────► Lost
//!
//!                                 the image orders it, or          deletion
//!                                 no promise depends on it        is durable
//!  Created, Accepting, Accepted, Lost ────────────────► Deleting ────────────► Deleted
//! ```
//!
//! - **Creating**: the metadata lists a new replica on this broker, or the broker creates or joins a cluster and needs
//!   a replica of quorum 0. A restart before the first write is durable finds nothing, and the replica is created
//!   again.
//! - **Created**: the replica waits until the controller accepts it for this data directory. It neither votes nor
//!   acknowledges: the same id could exist in another directory.
//! - **Accepted**: the replica votes, acknowledges and may lead.
//! - **Lost**: the replica may have forgotten a vote or an acknowledgement, so it gives neither any more. Recovery
//!   found the end of the log or the vote uncertain, a peer has proof that the log was longer, or the controller has
//!   accepted the replica for another directory. A replica that was accepted and whose directory is missing starts
//!   here.
//! - **Deleting**: the image orders the deletion, or the replica is no longer listed and has never voted or
//!   acknowledged anything, or it is lost and being replaced.
//! - **Deleted**: the deletion is durable; the files may still be on their way out. The engine forgets the replica and
//!   creates its successor, if there is one.
//!
//! *Damaged* is no state of its own: a damaged replica has a corrupt entry below an intact end of its log. It votes and
//! acknowledges as before, leads only if no sound replica can, and becomes sound again by `healing.rs`.
//!
//! The replica acts on a new state only once the state is durable. Otherwise a restart would forget a promise made to
//! peers. `durable.rs` has all transitions that follow a durable write.

mod compaction;
mod core;
mod desired_members;
mod durable;
mod entry_builder;
mod healing;
mod lag;
mod leadership;
mod membership;
mod packed;
mod parts;
mod refill;
mod sleep;
mod stall_detector;
mod status;
mod takeover;
mod uncertain_tail;
mod work;

pub(crate) use desired_members::{DesiredMembers, is_sole_voter};
pub(crate) use entry_builder::EntryBuilder;

pub(crate) use packed::PackedReplica;
pub(crate) use status::ReplicaStatus;

use self::core::{Core, Lifecycle, Remains};
use crate::log_reads::is_read_for_healing;
use crate::machine::Machine;
use crate::recovery::lacks_machine;
use crate::segments::Segments;
use crate::state_machine::Context;
use crate::turn::Turn;
use crate::writes::Writes;
use crate::{Event, LogReadId, Options, PartitionView};
use compaction::Compaction;
use healing::Healing;
use lag::Lag;
use leadership::Succession;
use membership::Reconciler;
use mq_controller::Command;
use mq_model::api;
use mq_model::image::ReportedHealth;
use mq_model::pressure::{StateBytes, StateKind};
use mq_raft::{Leadership, Member, Role, StepError};
use mq_types::persist::{LostReason, NewReplica, RecoveredReplica, ReplicaHealth, Snapshot, TrimPoint};
use mq_types::{BrokerId, Entry, Index, Message, Offset, QuorumId, ReplicaId, Term};
use refill::Refill;
use sleep::Sleep;

/// The memory of an idle replica in the engine, the log and the metadata.
const IDLE_REPLICA_BYTES: usize = 6 << 10;
/// The memory of a sealed segment in the engine and the log.
///
/// Four fifths of it are the kernel's inode. Recovery opens every segment, and a cgroup can run out of memory before the
/// kernel has freed those inodes again.
const SEGMENT_BYTES: usize = 2_560;

/// One replica of one quorum.
pub(crate) struct Replica {
    core: Core,
    seed: u64,
    election_ticks: usize,
    /// False for a replica that the metadata lists but whose directory is missing.
    is_on_disk: bool,
    /// Term and last index at start-up. Entries up to this index may have been applied before the restart, so the
    /// replica serves no reads until it has applied that index again, or a newer term has begun. The index falls
    /// when a new leader overwrites entries.
    recovered_end: (Term, Index),
    /// The term in which this replica leads; `None`: it does not lead.
    leads_in: Option<Term>,
    succession: Succession,
    reconciler: Reconciler,
    lag: Lag,
    sleep: Sleep,
    compaction: Compaction,
    healing: Healing,
    refill: Refill,
    /// The view that was published last.
    published: Option<PartitionView>,
    /// Whether anything has happened since the view was last published and requests were last answered.
    needs_publish: bool,
}

/// Construction.
impl Replica {
    /// Creates a replica. Its first write is issued when the engine next runs it.
    pub(crate) fn create(
        quorum: QuorumId,
        replica: ReplicaId,
        options: &Options,
        create: NewReplica,
        machine: Machine,
    ) -> Replica {
        let segments = Segments::new(create.start, Vec::new());
        let mut made = Replica::bare(quorum, replica, options, segments, create.start.prev_index, machine);
        made.core.is_sole_voter = is_sole_voter(&create.membership, replica);
        made.core.writes.next_write().create = Some(create.clone());
        made.core.lifecycle = Lifecycle::Creating(Box::new(create));
        made
    }

    /// Takes over a replica that recovery found on disk.
    pub(crate) fn recovered(found: &RecoveredReplica, options: &Options, machine: Machine) -> Replica {
        let segments = Segments::new(found.start, found.segments.clone());
        let commit = found.commit.max(found.start.prev_index);
        let mut replica = Replica::bare(found.quorum, found.replica, options, segments, commit, machine);
        replica.core.health = found.health;
        replica.core.remains = Remains::recovered(found);
        replica.compaction.state = found.compaction;
        replica.recovered_end = (found.vote.term, found.last_index);
        replica.core.is_sole_voter = is_sole_voter(&found.membership, found.replica);
        replica.core.lifecycle = match found.health {
            // Recovery leaves deleted replicas out, so none gets here.
            ReplicaHealth::Lost(_) | ReplicaHealth::Deleted => Lifecycle::Lost,
            ReplicaHealth::Sound | ReplicaHealth::Damaged if found.accepted => Lifecycle::Accepted,
            ReplicaHealth::Sound | ReplicaHealth::Damaged => Lifecycle::Created,
        };
        if replica.core.lifecycle != Lifecycle::Lost {
            let member = replica.recover_member(found);
            replica.core.applied = member.applied_index();
            // If a snapshot covers the whole log, no entry is applied after the restart that would tell the term.
            replica.core.applied_term = found.term_history.term(replica.core.applied).unwrap_or_default();
            replica.core.member = Some(member);
            replica.refill.check_recovered_state(&replica.core, found);
        }
        replica.healing = Healing::recovered(found.health, found.producer_replay.has_corrupt_frame);
        replica
    }

    /// A replica that the controller has accepted, and whose directory is missing: the disk was wiped. The replica is
    /// lost, since its votes and acknowledgements are forgotten.
    pub(crate) fn missing(
        quorum: QuorumId,
        replica: ReplicaId,
        options: &Options,
        machine: Machine,
    ) -> Replica {
        let segments = Segments::new(TrimPoint::INITIAL, Vec::new());
        let mut missing =
            Replica::bare(quorum, replica, options, segments, TrimPoint::INITIAL.prev_index, machine);
        missing.core.health = ReplicaHealth::Lost(LostReason::AcceptedElsewhere);
        missing.core.lifecycle = Lifecycle::Lost;
        missing.is_on_disk = false;
        missing
    }

    fn bare(
        quorum: QuorumId,
        replica: ReplicaId,
        options: &Options,
        segments: Segments,
        commit: Index,
        machine: Machine,
    ) -> Replica {
        let core = Core {
            quorum,
            replica,
            lifecycle: Lifecycle::Created,
            health: ReplicaHealth::Sound,
            is_sole_voter: false,
            member: None,
            remains: None,
            writes: Writes::new(quorum, replica, commit),
            segments,
            applied: commit,
            applied_term: Term(0),
            desired: DesiredMembers::default(),
            membership_write: None,
            machine,
        };
        Replica {
            core,
            seed: options.seed,
            election_ticks: options.election_ticks(),
            is_on_disk: true,
            recovered_end: (Term(0), commit),
            leads_in: None,
            succession: Succession::default(),
            reconciler: Reconciler::default(),
            lag: Lag::default(),
            sleep: Sleep::AWAKE,
            compaction: Compaction::default(),
            healing: Healing::default(),
            refill: Refill::NotNeeded,
            published: None,
            needs_publish: true,
        }
    }

    fn raft_options(&self) -> mq_raft::Options {
        let (kind, limits, check_payload) = self.core.machine.raft_options();
        let Core { quorum, replica, .. } = self.core;
        let Replica { seed, election_ticks, .. } = *self;
        mq_raft::Options { quorum, replica, kind, seed, election_ticks, limits, check_payload }
    }

    fn recover_member(&self, found: &RecoveredReplica) -> Member {
        let options = self.raft_options();
        match lacks_machine(found) {
            // Without a snapshot, Raft delivers only the entries after the commit index.
            true => Member::recover(options, &RecoveredReplica { snapshot: None, ..found.clone() }),
            false => Member::recover(options, found),
        }
    }
}

/// Status.
impl Replica {
    /// Role, term and progress at this moment.
    pub(crate) fn status(&self) -> ReplicaStatus {
        let leadership = self.core.member.as_ref().map_or_else(Leadership::default, |member| Leadership {
            role: if member.is_leader() { Role::Leader } else { Role::Follower },
            leader: member.leader(),
            term: member.term(),
        });
        let (start_term, start_last_index) = self.recovered_end;
        let has_reapplied = leadership.term > start_term || self.core.applied >= start_last_index;
        let knows_committed = (self.core.applied_term == leadership.term && has_reapplied)
            || mq_types::planted!("serves_before_its_term_commits");
        let has_applied_current_term = self.core.member.is_some() && knows_committed;
        let withholds_state = self.withholds_state();
        ReplicaStatus {
            quorum: self.core.quorum,
            replica: self.core.replica,
            leadership,
            has_applied_current_term,
            has_reached_leader: leadership.role == Role::Leader
                || self.lag.has_reached_leader(leadership.term, self.core.applied),
            serving: has_applied_current_term && leadership.role == Role::Leader && !withholds_state,
            applied: self.core.applied,
            health: self.shown_health(),
            withholds_state,
            lacks_state: self.lacks_state(),
            is_rebuilding: self.refill.is_rebuilding(),
            is_sole_voter: self.core.is_sole_voter,
            is_installing: self.core.member.as_ref().is_some_and(Member::is_installing),
            segments_count: self.core.segments.list().len(),
        }
    }

    /// The durable health, except that a replica counts as damaged while it lacks its state.
    fn shown_health(&self) -> ReplicaHealth {
        match self.core.health {
            ReplicaHealth::Sound if self.lacks_state() => ReplicaHealth::Damaged,
            health => health,
        }
    }

    /// The replica's health as reported to the controller.
    pub(crate) fn reported_health(&self) -> ReportedHealth {
        match self.shown_health() {
            ReplicaHealth::Sound | ReplicaHealth::Deleted => ReportedHealth::Sound,
            ReplicaHealth::Damaged => ReportedHealth::Damaged,
            ReplicaHealth::Lost(_) => ReportedHealth::Lost,
        }
    }

    /// Whether the replica looks for a complete state, or has no state at all.
    pub(crate) fn lacks_state(&self) -> bool {
        self.refill.lacks_state(&self.core)
    }

    /// Whether the replica must not serve its state, pass it on, or store it.
    pub(crate) fn withholds_state(&self) -> bool {
        self.refill.withholds_state(&self.core)
    }

    /// The state as of the last applied entry; `None`: the replica is not sound, or not accepted.
    pub(crate) fn applied_state(&self) -> Option<Snapshot> {
        let index = self.is_working().then_some(self.core.applied)?;
        Some(Snapshot { index, data: self.core.machine.encode_state(index)? })
    }

    fn is_working(&self) -> bool {
        self.core.lifecycle == Lifecycle::Accepted && self.shown_health() == ReplicaHealth::Sound
    }

    /// Whether the replica takes part in its quorum.
    pub(crate) fn has_member(&self) -> bool {
        self.core.member.is_some()
    }

    /// Whether this replica has leadership that it could still give away, or is giving it away now.
    pub(crate) fn has_leadership_to_hand_over(&self) -> bool {
        self.core.has_leadership_to_hand_over()
    }

    /// Whether messages of this replica are dropped without an answer.
    pub(crate) fn distrusts(&self, sender: ReplicaId) -> bool {
        self.core.distrusts(sender)
    }

    /// The replica's id.
    pub(crate) fn id(&self) -> ReplicaId {
        self.core.replica
    }

    /// The state machine, if it is that of a partition.
    pub(crate) fn partition(&self) -> Option<&crate::partition::Partition> {
        self.core.machine.partition()
    }

    /// The state machine.
    pub(crate) fn machine_mut(&mut self) -> &mut Machine {
        self.machine_and_writes().0
    }

    /// The state machine, and the replica's writes, which many methods of the state machine add to.
    pub(crate) fn machine_and_writes(&mut self) -> (&mut Machine, &mut Writes) {
        self.needs_publish = true;
        (&mut self.core.machine, &mut self.core.writes)
    }

    /// The Raft member; `None` while the replica is being created, and once it is lost or is being deleted.
    pub(crate) fn member_mut(&mut self) -> Option<&mut Member> {
        self.core.member.as_mut()
    }

    /// The quorum that this replica is a member of.
    pub(crate) fn quorum(&self) -> QuorumId {
        self.core.quorum
    }

    /// Whether the replica is lost.
    pub(crate) fn is_lost(&self) -> bool {
        self.core.lifecycle == Lifecycle::Lost
    }

    /// Whether this data directory holds no vote and no acknowledgement of the replica, so that deleting the replica
    /// breaks no promise: the controller has not accepted it, or has accepted it for another directory.
    pub(crate) fn has_no_promises(&self) -> bool {
        self.core.lifecycle == Lifecycle::Created
            || self.core.health == ReplicaHealth::Lost(LostReason::AcceptedElsewhere)
    }

    /// Whether the deletion is durable.
    pub(crate) fn is_deleted(&self) -> bool {
        self.core.lifecycle == Lifecycle::Deleted
    }

    pub(crate) fn recount(&self) {
        self.core.machine.recount();
    }

    /// Whether no request waits for a reply and no write is in flight.
    pub(crate) fn is_quiet(&self) -> bool {
        self.core.machine.is_quiet() && !self.is_writing_or_transferring()
    }

    /// Whether the replica is not quiet for another reason than the pulls of idle consumers.
    pub(crate) fn is_busy(&self) -> bool {
        self.core.machine.is_busy() || self.is_writing_or_transferring()
    }

    fn is_writing_or_transferring(&self) -> bool {
        !self.core.writes.is_quiet() || !self.succession.is_quiet()
    }

    /// The command that asks the controller to accept this replica; `None`: the replica is not waiting for that.
    pub(crate) fn accept_command(&self, directory: mq_types::DirectoryId) -> Option<Command> {
        let (quorum, replica) = (self.core.quorum, self.core.replica);
        (self.core.lifecycle == Lifecycle::Created).then_some(Command::AcceptReplica {
            quorum,
            replica,
            directory,
        })
    }
}

/// Decisions of the controller.
impl Replica {
    /// The controller has accepted this replica for this data directory. The replica votes once that is durable here.
    ///
    /// A replica that is being created is never accepted: its broker asks the controller only once the creation is
    /// durable.
    pub(crate) fn accepted(&mut self) {
        if self.core.lifecycle == Lifecycle::Created {
            self.core.lifecycle = Lifecycle::Accepting;
            self.core.writes.next_write().accept = true;
        }
    }

    /// Marks the replica as lost, which takes effect once the mark is durable. A replica that is still being created
    /// can be lost too: the controller may have accepted it for the disk that the broker had before.
    pub(crate) fn mark_lost(&mut self, reason: LostReason) {
        let is_gone =
            matches!(self.core.lifecycle, Lifecycle::Lost | Lifecycle::Deleting | Lifecycle::Deleted);
        if !is_gone && !self.core.writes.is_marking_lost() {
            self.core.writes.next_write().health = Some(ReplicaHealth::Lost(reason));
        }
    }

    /// Deletes the replica from this broker for good.
    pub(crate) fn delete(&mut self, turn: &mut Turn) {
        if matches!(self.core.lifecycle, Lifecycle::Deleting | Lifecycle::Deleted | Lifecycle::Creating(_)) {
            return; // `Engine::handle` tries again once the first write of a new replica is durable
        }
        self.drop_member();
        self.core.machine.abandon(self.core.quorum, turn);
        if self.is_on_disk {
            self.core.lifecycle = Lifecycle::Deleting;
            self.core.writes.delete();
            self.core.quarantine_if_unique(turn);
        } else {
            self.core.lifecycle = Lifecycle::Deleted;
        }
    }

    /// Drops the Raft member of a lost or deleted replica, so that it sends no more messages. The quorum lists the
    /// replica until its leader changes the members.
    fn drop_member(&mut self) {
        self.core.member = None;
        self.lag = Lag::default();
        self.core.writes.drop_messages();
        self.needs_publish = true;
    }
}

/// Inputs.
impl Replica {
    /// The broker has started, or the replica has just been accepted. A sole voter campaigns at once, since no other
    /// replica could lead.
    pub(crate) fn start(&mut self) {
        self.needs_publish = true;
        if let (Lifecycle::Accepted, true, Some(member)) =
            (&self.core.lifecycle, self.core.is_sole_voter, &mut self.core.member)
        {
            member.campaign();
        }
    }

    /// About 100 ms have passed, and before them `missed_ticks` in which the shard was busy.
    pub(crate) fn tick(&mut self, missed_ticks: usize, turn: &mut Turn) {
        self.core.propose_deferred(); // also before the transfer that a change of the members may need
        self.succession.expire_deposed_requests(&mut self.core, turn);
        let (status, is_awake) = (self.status(), self.is_awake());
        self.core
            .machine
            .partition_mut()
            .into_iter()
            .for_each(|partition| partition.check_timers(&status, turn));
        let Some(member) = &mut self.core.member else { return };
        if is_awake {
            self.reconciler.tick();
            member.missed_ticks(missed_ticks);
            member.tick();
            self.lag.tick();
        }
        self.needs_publish |= member.is_leader() && self.lag.refresh(member, turn.now.wall_ms);
        for context in self.core.machine.tick(turn) {
            member.read_index(context);
        }
    }

    /// Takes a message from another member of the quorum.
    pub(crate) fn step(&mut self, mut message: Message, turn: &mut Turn) {
        let (quorum, from) = (self.core.quorum, message.from);
        if let Some(offered) = &mut message.snapshot {
            // A leader that lags behind may offer a lower log start than this replica's. Deleted records must not
            // return.
            offered.start.log_start = offered.start.log_start.max(self.core.machine.log_start());
        }
        if uncertain_tail::is_beyond_fetching(&self.core, &message) {
            return self.mark_lost(LostReason::CorruptEnd);
        }
        self.sleep.note_for_roll_call(&self.core, &message);
        let Some(member) = &mut self.core.member else { return };
        self.lag.heard(&message, member.term());
        self.compaction.heard(&message, member);
        let offered_log_start = message.snapshot.as_ref().map(|offered| offered.start.log_start);
        if let Err(error) = member.step(message) {
            match error {
                StepError::ShorterThanAcknowledged { .. } => {
                    self.mark_lost(LostReason::ShorterThanAcknowledged);
                }
                StepError::Diverged { .. } => self.mark_lost(LostReason::Diverged),
                _ => {}
            }
            turn.event(Event::MessageRefused { quorum, from, problem: error.to_string() });
        } else if let Some(log_start) = offered_log_start.filter(|_| turn.admission.disk_full) {
            let status = self.status();
            if let Some(partition) = self.core.machine.partition_mut() {
                let mut context = Context { status: &status, writes: &mut self.core.writes, turn };
                partition.follow_log_start(log_start, &mut context);
            }
        }
    }

    /// Takes the result of a log read; `None`: the entries could not be read. Returns the followers that Raft sends them to.
    pub(crate) fn log_read(
        &mut self,
        read: LogReadId,
        entries: Option<Vec<Entry>>,
        turn: &mut Turn,
    ) -> Vec<ReplicaId> {
        if read == refill::REBUILD_READ {
            self.refill.log_read(entries.as_deref());
            return Vec::new();
        }
        if is_read_for_healing(read) {
            self.heal_with(turn, |healing, context| healing.served_read_done(read, entries, context));
            return Vec::new();
        }
        if entries.is_none() {
            self.reconciler.stall_detector.read_failed();
        }
        let Some(member) = &mut self.core.member else { return Vec::new() };
        member.log_read(mq_raft::LogReadId(read.0), entries.ok_or(mq_raft::LogReadFailed))
    }

    /// Applies retention. `wall_ms`: the time by which age is judged; `None` while the clock is not believed.
    pub(crate) fn apply_retention(&mut self, wall_ms: Option<i64>, turn: &mut Turn) {
        if let Machine::Coordinator(coordinator) = &mut self.core.machine {
            return coordinator.apply_retention(wall_ms);
        }
        let status = self.status();
        if let (Some(partition), Some(member)) = (self.core.machine.partition_mut(), &self.core.member)
            && !status.is_installing
        {
            let is_at_rest = self.core.writes.is_quiet() && member.last_index() == self.core.applied;
            partition.apply_retention(
                wall_ms,
                is_at_rest,
                &status,
                &self.core.segments,
                &mut self.core.writes,
            );
            partition.propose_cleanup(wall_ms, &status, &self.core.segments, turn);
        }
    }

    /// See [`api::Request::CleanUp`].
    pub(crate) fn clean_up(
        &mut self,
        settled_until: Offset,
        unread_from: Option<Offset>,
        turn: &Turn,
    ) -> api::Outcome {
        let status = self.status();
        let partition = self.core.machine.partition_mut().ok_or(api::Error::MISROUTED)?;
        partition.check_serving(&status, turn)?;
        Ok(partition.clean_up(settled_until, unread_from, &self.core.segments))
    }

    /// The estimated memory of this replica and its state.
    pub(crate) fn state_bytes(&self) -> StateBytes {
        let mut bytes = self.core.machine.state_bytes();
        bytes[StateKind::Partitions] += IDLE_REPLICA_BYTES;
        bytes[StateKind::Segments] += self.core.segments.list().len().saturating_sub(1) * SEGMENT_BYTES;
        bytes
    }

    /// Messages to this broker were lost.
    pub(crate) fn unreachable(&mut self, broker: BrokerId) {
        self.core.unreachable(broker);
    }
}
