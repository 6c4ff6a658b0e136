//! One member of one quorum, around the `raft` crate's `RawNode`.
//!
//! After every input, [`Member::take_work`] returns what the owner must do. The `raft` crate leaves three decisions
//! to its user, and they are made here: which writes are durable, which messages must wait for a write, and when a
//! sole voter may campaign.

mod changes;
mod divergence;
mod elections;
mod full_disk;
mod install;
mod lagging;
mod packed;
mod priority;
mod ready;
mod state_checks;
mod takeover;
mod transfer;
mod uncertain_tail;

pub use self::packed::PackedMember;
pub use self::priority::Priority;

use self::changes::PendingChange;
use self::divergence::Divergence;
use self::elections::EarlyCampaign;
use self::install::PendingInstall;
use self::transfer::Transfer;
use crate::convert::{self, LogEnd};
use crate::log_read::{LogReadFailed, LogReadId};
use crate::message_checks::{self, READ_CONTEXT_BYTES, StepError};
use crate::options::{COMMITTED_BYTES_PER_WORK_MAX, ELECTION_TICKS, HEARTBEAT_TICKS, Kind, Options};
use crate::peers::PeerActivity;
use crate::storage::RaftStorage;
use crate::work::{Leadership, Role};
use mq_types::message::MessageKind;
use mq_types::persist::{RecoveredReplica, ReplicaHealth, TrimPoint, Vote};
use mq_types::{Entry, Index, Message, Offset, ReplicaId, Term, TermHistory};
use raft::{RawNode, ReadOnlyOption, SnapshotStatus, StateRole, eraftpb};
use std::collections::{BTreeMap, VecDeque};

/// Why entries were not proposed. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This replica does not lead. Propose to the leader.
    #[error("this replica does not lead its quorum; the leader is {leader:?}")]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<ReplicaId>,
    },
    /// Leadership is being transferred. Try again in a few ticks, here or at the new leader.
    #[error("leadership is being transferred to replica {to}; try again later")]
    TransferringLeadership {
        /// The replica that takes over.
        to: ReplicaId,
    },
}

/// A write that the owner was given and has not reported durable yet.
struct WriteInFlight {
    number: u64,
    vote: Option<Vote>,
}

/// One member of one quorum.
pub struct Member {
    options: Options,
    node: RawNode<RaftStorage>,
    /// Whether the controller has accepted the replica. Before that, this member neither votes nor campaigns nor
    /// acknowledges. Always false for a lost replica.
    is_accepted: bool,
    /// The term and vote that are durable.
    durable_vote: Vote,
    /// The term and vote of the newest write, durable or not.
    written_vote: Vote,
    /// Writes in flight, oldest first.
    writes_in_flight: VecDeque<WriteInFlight>,
    /// The last entry that the `raft` crate has reported as committed.
    committed: Index,
    /// The last committed entry that the owner was given. Entries after it, up to `committed`, wait until
    /// `pending_change` has taken effect.
    delivered: Index,
    /// The membership change that the owner is recording now.
    pending_change: Option<Box<PendingChange>>,
    /// The install snapshot that is replacing the log.
    pending_install: Option<Box<PendingInstall>>,
    /// How long each peer has been silent. Only a leader counts.
    peer_activity: PeerActivity,
    /// For peers with a full disk, the record that was last withheld from them.
    withheld: BTreeMap<ReplicaId, Index>,
    /// The role, leader and term that the owner was told last.
    reported_leadership: Leadership,
    /// The election timeout in ticks, and the term for which it was drawn.
    election_timeout: (Term, usize),
    early_campaign: Option<EarlyCampaign>,
    transfer: Transfer,
    divergence: Divergence,
    /// See [`RecoveredReplica::lost_tail_term`].
    lost_tail_term: Option<Term>,
}

/// The broker builds a shard on one thread and runs it on another, so a member must be `Send`.
const _: () = {
    const fn moves_between_threads<T: Send>() {}
    moves_between_threads::<Member>();
};

/// Recovery and acceptance.
impl Member {
    /// Creates a member from what recovery found. All of `recovered` must be durable: the `raft` crate counts it as
    /// acknowledged.
    ///
    /// The member neither votes nor campaigns nor acknowledges unless the controller has accepted the replica and the
    /// replica is not lost.
    pub fn recover(options: Options, recovered: &RecoveredReplica) -> Member {
        assert_eq!(recovered.quorum, options.quorum, "a replica of another quorum was recovered");
        assert_eq!(recovered.replica, options.replica, "another replica was recovered");
        let vote = recovered_vote(recovered);
        assert!(recovered.lost_tail_term < Some(vote.term), "a replica with a lost tail has left that term");
        let prev_index = recovered.start.prev_index;
        let snapshot_index = recovered.snapshot.as_ref().map(|snapshot| snapshot.index);
        let commit = recovered.commit.max(prev_index).max(snapshot_index.unwrap_or_default());
        let applied =
            snapshot_index.filter(|_| options.kind == Kind::Commands).unwrap_or(commit).max(prev_index);
        assert!(
            commit <= recovered.last_index,
            "commit {commit} is beyond the last entry {}",
            recovered.last_index
        );

        let storage = RaftStorage::recover(recovered, options.kind, vote, commit, applied);
        let damaged = recovered.health == ReplicaHealth::Damaged;
        let config = raft_config(&options, applied, damaged);
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&config, storage, &logger)
            .expect("the configuration is valid, and the storage cannot fail");
        let is_lost = matches!(recovered.health, ReplicaHealth::Lost(_) | ReplicaHealth::Deleted);
        let mut member = Member {
            options,
            node,
            is_accepted: recovered.accepted && !is_lost,
            durable_vote: vote,
            written_vote: vote,
            writes_in_flight: VecDeque::new(),
            committed: applied,
            delivered: applied,
            pending_change: None,
            pending_install: None,
            peer_activity: PeerActivity::default(),
            withheld: BTreeMap::new(),
            reported_leadership: Leadership { role: Role::Follower, leader: None, term: vote.term },
            election_timeout: (Term(0), options.election_ticks),
            early_campaign: None,
            transfer: Transfer::default(),
            divergence: Divergence::default(),
            lost_tail_term: recovered.lost_tail_term,
        };
        member.update_peer_limits();
        member.pin_election_timeout();
        member
    }

    /// The controller has accepted the replica: this member votes, campaigns and acknowledges from now on. Call it
    /// only when the acceptance is durable.
    pub fn accepted(&mut self) {
        self.is_accepted = true;
    }

    /// Whether the controller has accepted the replica. Before that, this member neither votes nor campaigns nor
    /// acknowledges.
    pub fn is_accepted(&self) -> bool {
        self.is_accepted
    }
}

/// Inputs.
impl Member {
    /// Campaigns now instead of waiting for the election timeout, which a sole voter would wait for in vain. Nothing
    /// happens if this member leads already, has no vote, or has a committed membership change yet to apply.
    pub fn campaign(&mut self) {
        let can_win = self.node.raft.promotable() && !self.has_uncertain_tail();
        if self.ignores_input() || !can_win || self.must_not_campaign() {
            return;
        }
        self.node.campaign().expect("the `raft` crate accepts every campaign");
        self.pin_election_timeout();
    }

    /// Takes a message from a peer. An error means that the message was dropped.
    pub fn step(&mut self, mut message: Message) -> Result<(), StepError> {
        let is_member = self.node.raft.prs().get(message.from.0).is_some();
        message_checks::check_message(&message, &self.options, is_member)?;
        let is_refuted = self.check_divergence(&message)?;
        self.check_fits(&message)?;
        if self.is_leader() && is_member {
            self.peer_activity.heard(message.from, Priority::of(message.priority));
        }
        let ignored = match message.kind {
            MessageKind::TimeoutNow => self.must_not_campaign() || self.priority() == Priority::Stopping,
            // The `raft` crate would forward it to the leader that it knows, and two followers could forward it to
            // each other for ever.
            MessageKind::ReadIndex => !self.is_leader(),
            MessageKind::Append => self.is_stuck_on_full_disk(),
            MessageKind::Snapshot => self.must_not_install(&message),
            _ => false,
        };
        if self.ignores_input()
            || ignored
            || is_refuted
            || self.abstains_from(&message)
            || self.break_tie(&message)
        {
            return Ok(());
        }
        self.defer_second_membership_change(&mut message);
        self.note_transfer(&message);
        self.overrule_priority(&mut message);
        let is_challenged = self.is_leader() && message.kind == MessageKind::Vote;
        let needs_new_term = self.is_asked_for_new_term(&message);
        let offered = message.snapshot.clone();
        self.node.step(convert::message_to_raft(message)).expect("the `raft` crate refuses only proposals");
        if let Some(offered) = offered {
            self.note_accepted_snapshot(*offered);
        }
        if is_challenged && self.node.raft.vote == raft::INVALID_ID {
            // The successor of a transfer that was given up has deposed this leader, but lacks its newest entries.
            self.campaign_early(1);
        }
        if needs_new_term {
            self.campaign_for_new_term();
        }
        self.pin_election_timeout();
        Ok(())
    }

    /// Proposes entries, all of them in one append. They must continue the log at [`Member::last_index`] and
    /// [`Member::next_offset`], be of the current term, and hold data, controls or commands.
    pub fn propose(&mut self, entries: Vec<Entry>) -> Result<(), ProposeError> {
        if !self.is_leader() {
            return Err(ProposeError::NotLeader { leader: self.leader() });
        }
        if let Some(to) = self.node.raft.lead_transferee {
            return Err(ProposeError::TransferringLeadership { to: ReplicaId(to) });
        }
        let Some(last) = entries.last() else { return Ok(()) };
        let last_index = last.index;
        self.assert_contiguous(&entries);
        self.step_proposal(entries.into_iter().map(|entry| convert::entry_to_raft(&entry)).collect());
        assert_eq!(self.last_index(), last_index, "the `raft` crate did not append the whole proposal");
        Ok(())
    }

    /// Reports that this write and all writes before it are durable.
    pub fn persisted(&mut self, number: u64) {
        let mut newest = None;
        while let Some(write) = self.writes_in_flight.pop_front_if(|write| write.number <= number) {
            self.durable_vote = write.vote.unwrap_or(self.durable_vote);
            newest = Some(write.number);
        }
        let newest =
            newest.unwrap_or_else(|| panic!("write {number} was reported durable, but is not in flight"));
        self.node.on_persist_ready(newest);
        self.complete_install(newest);
        self.pin_election_timeout();
    }

    /// Takes the result of a [`LogRead`](crate::LogRead): at least one entry, but perhaps fewer than requested.
    /// Returns the peers that are sent these entries.
    pub fn log_read(&mut self, id: LogReadId, result: Result<Vec<Entry>, LogReadFailed>) -> Vec<ReplicaId> {
        let earlier_count = self.node.raft.msgs.len();
        for waiter in self.node.mut_store().complete_log_read(id, result) {
            self.node.on_entries_fetched(waiter);
        }
        self.node.mut_store().drop_read_entries();
        self.pin_election_timeout();

        let appends = self.node.raft.msgs[earlier_count..].iter().filter(|sent| !sent.entries.is_empty());
        let mut receivers: Vec<_> = appends.map(|append| ReplicaId(append.to)).collect();
        receivers.sort_unstable();
        receivers.dedup();
        receivers
    }

    /// Requests a read index. The request is lost without an answer if there is no leader, if the leader has
    /// committed nothing in its term yet, or if a message is lost. The owner then asks again, each time with a new
    /// `context`.
    pub fn read_index(&mut self, context: u64) {
        if self.ignores_input() {
            return;
        }
        let mut bytes = Vec::with_capacity(READ_CONTEXT_BYTES);
        for number in [self.options.replica.0, self.options.seed, context] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        self.node.read_index(bytes);
        self.pin_election_timeout();
    }

    /// Reports that every entry up to `index` is applied. Ignored while an install snapshot replaces the log, since it
    /// replaces these entries too.
    pub fn applied(&mut self, index: Index) {
        if self.is_installing() {
            return;
        }
        let delivered = self.delivered;
        assert!(index <= delivered, "applied {index}, but only entries up to {delivered} were delivered");
        self.node.advance_apply_to(index.0);
        self.node.mut_store().applied(index);
        self.pin_election_timeout();
    }

    /// Reports that the log was trimmed and begins at `start` now. Only applied entries may be trimmed. Ignored while
    /// an install snapshot replaces the log, which then begins where the snapshot says.
    pub fn trimmed(&mut self, start: TrimPoint) {
        if !self.is_installing() {
            self.node.mut_store().trimmed(start);
        }
    }

    /// Reports that messages to this peer were lost, perhaps an install snapshot among them. The peer is sent one
    /// append until it answers.
    pub fn unreachable(&mut self, peer: ReplicaId) {
        if !self.ignores_input() {
            self.node.report_unreachable(peer.0);
            self.node.report_snapshot(peer.0, SnapshotStatus::Failure);
            self.pin_election_timeout();
        }
    }
}

/// State.
impl Member {
    /// Whether this member leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// The leader, as far as this member knows.
    pub fn leader(&self) -> Option<ReplicaId> {
        convert::replica(self.node.raft.leader_id)
    }

    /// The current term, durable or not.
    pub fn term(&self) -> Term {
        Term(self.node.raft.term)
    }

    /// Whether this member leads and has committed an entry of its own term. Before that, a leader does not know what
    /// is committed and must not answer reads.
    pub fn has_committed_in_term(&self) -> bool {
        self.is_leader() && self.node.raft.commit_to_current_term()
    }

    /// The last entry's index, durable or not.
    pub fn last_index(&self) -> Index {
        Index(self.node.raft.raft_log.last_index())
    }

    /// The offset that the next record will have.
    pub fn next_offset(&self) -> Offset {
        self.log_end().next_offset
    }

    /// The last entry's `appended_at_ms`; 0 if unknown.
    pub fn last_appended_at_ms(&self) -> i64 {
        self.log_end().last_appended_at_ms
    }

    /// The last index known to be committed. Its entry need not be durable here.
    pub fn commit(&self) -> Index {
        Index(self.node.raft.raft_log.committed)
    }

    /// The last applied index. An install snapshot counts as applied once it is durable.
    pub fn applied_index(&self) -> Index {
        Index(self.node.raft.raft_log.applied)
    }

    /// Where the log begins.
    pub fn start(&self) -> TrimPoint {
        self.node.store().start()
    }

    /// The term of every entry that the owner was given to persist.
    pub fn term_history(&self) -> &TermHistory {
        self.node.store().term_history()
    }

    /// The term and vote that are durable.
    pub fn durable_vote(&self) -> Vote {
        self.durable_vote
    }

    /// The voters in order of their ids; in a joint configuration the voters of both sides.
    pub fn voters(&self) -> Vec<ReplicaId> {
        let mut voters: Vec<_> = self.node.raft.prs().conf().voters().ids().iter().map(ReplicaId).collect();
        voters.sort_unstable();
        voters
    }

    /// Whether this member is the only voter.
    pub fn is_sole_voter(&self) -> bool {
        // In a joint configuration both sides may consist of the same single voter. The `raft` crate's `is_singleton`
        // answers false for that.
        let voters = self.node.raft.prs().conf().voters();
        self.node.raft.promotable() && voters.ids().iter().all(|id| id == self.options.replica.0)
    }

    /// Whether this replica is a voter and stays one when a joint configuration is left.
    fn can_lead(&self, replica: ReplicaId) -> bool {
        self.membership().voters.contains(&replica)
    }

    /// Whether inputs must not reach the `raft` crate.
    fn ignores_input(&self) -> bool {
        !self.is_accepted || self.is_installing()
    }

    /// Proposes entries. This member must lead, and must not be transferring leadership.
    fn step_proposal(&mut self, entries: Vec<eraftpb::Entry>) {
        let proposal = eraftpb::Message {
            msg_type: eraftpb::MessageType::MsgPropose,
            from: self.options.replica.0,
            entries: entries.into(),
            ..Default::default()
        };
        self.node.raft.step(proposal).expect("a leader accepts proposals unless it transfers leadership");
        self.pin_election_timeout();
    }

    /// Whether a campaign must wait for writes in flight. A sole voter wins the moment it campaigns, and the `raft`
    /// crate panics if the new leader's log is not durable. With an uncertain tail it must not win at all.
    fn must_not_campaign(&self) -> bool {
        let log = &self.node.raft.raft_log;
        let settled = self.writes_in_flight.is_empty() && log.persisted == log.last_index();
        (!settled || self.has_uncertain_tail()) && !self.is_leader() && self.is_sole_voter()
    }

    /// The end of the log, including entries that the owner was not given yet.
    fn log_end(&self) -> LogEnd {
        let unwritten = self.node.raft.raft_log.unstable_entries().iter().rev();
        // The `raft` crate's own entries have no offset or time to read: they leave the log's end as it was.
        let last = unwritten.filter_map(convert::entry_from_raft).next();
        last.map_or_else(|| self.node.store().log_end(), |entry| LogEnd::after(&entry.meta()))
    }

    /// Sets the election timeout of the current term. The `raft` crate draws timeouts from the thread's random
    /// numbers, which a repeated run would not get again.
    fn pin_election_timeout(&mut self) {
        let term = self.term();
        if self.election_timeout.0 != term {
            self.election_timeout = (term, self.options.election_timeout_ticks(term));
        }
        self.node.raft.set_randomized_election_timeout(self.election_timeout.1);
    }
}

/// The term and vote after recovery. The last entry may be of a later term than the stored vote: the replica was in
/// that term, and has not voted in it as far as is known.
fn recovered_vote(recovered: &RecoveredReplica) -> Vote {
    let log_term = recovered.term_history.last_term();
    if log_term > recovered.vote.term { Vote { term: log_term, voted_for: None } } else { recovered.vote }
}

fn raft_config(options: &Options, applied: Index, damaged: bool) -> raft::Config {
    assert!(options.election_ticks >= ELECTION_TICKS, "an election timeout must outlast several heartbeats");
    raft::Config {
        id: options.replica.0,
        election_tick: options.election_ticks,
        heartbeat_tick: HEARTBEAT_TICKS,
        applied: applied.0,
        max_size_per_msg: options.limits.append_bytes_max,
        max_inflight_msgs: options.limits.appends_in_flight_max,
        // Without `pre_vote`, a member that was cut off deposes a working leader when it comes back. Without
        // `check_quorum`, a leader that receives nothing stays in office and keeps the others from electing a better
        // one.
        pre_vote: true,
        check_quorum: true,
        // Lease-based reads would be wrong if clocks drift.
        read_only_option: ReadOnlyOption::Safe,
        skip_bcast_commit: options.kind == Kind::Records || options.quorum.is_coordinator(),
        // Batched appends grow without a bound.
        batch_append: false,
        priority: if damaged { Priority::Damaged } else { Priority::Normal } as i64,
        // The owner limits proposals by bytes. The `raft` crate cannot: storage gives it entries without their
        // payloads.
        max_uncommitted_size: raft::NO_LIMIT,
        max_committed_size_per_ready: COMMITTED_BYTES_PER_WORK_MAX,
        ..raft::Config::default()
    }
}
