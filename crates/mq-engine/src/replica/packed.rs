//! A sleeping replica as a row in a table: numbers and small lists, without a Raft member or a state machine.
//!
//! A packed replica takes no input. It is unpacked for each, in memory and within microseconds, and sleeps on unless the
//! input wakes it. A replica with any work in progress is not packed.

use super::compaction::Compaction;
use super::lag::Lag;
use super::leadership::is_available;
use super::membership::{DesiredMembers, LeadershipCheck};
use super::refill::Refill;
use super::sleep::{IDLE_TICKS_MIN, Sleep, WakeFacts, WakeRank};
use super::work::ViewPast;
use super::{Lifecycle, Replica};
use crate::partition::PackedPartition;
use crate::pulses::Pulses;
use crate::segments::Segments;
use crate::state_machine::Machine;
use crate::writes::QuietWrites;
use crate::{MemberView, Options};
use mq_model::image::{Image, Topic};
use mq_raft::PackedMember;
use mq_types::{Index, QuorumId, ReplicaId, Term};
use std::sync::Arc;

/// An accepted and sound replica of a partition. The fields are those of [`Replica`]; the others have their defaults.
pub(crate) struct PackedReplica {
    pub(crate) replica: ReplicaId,
    pub(crate) partition: PackedPartition,
    member: PackedMember,
    is_sole_voter: bool,
    writes: QuietWrites,
    segments: Segments,
    applied_term: Term,
    recovered_end: (Term, Index),
    /// The topic that has the desired members; `None`: no metadata has arrived.
    topic: Option<Arc<Topic>>,
    leadership_check: LeadershipCheck,
    members: Arc<[MemberView]>,
    sleep: Sleep,
    compaction: Option<Box<Compaction>>,
    /// Together with the other fields, this gives the view that was published last.
    view_past: ViewPast,
}

/// The parts of a [`PackedReplica`] that are made before the replica is taken apart, because they may refuse.
pub(crate) struct Packing {
    member: PackedMember,
    writes: QuietWrites,
    topic: Option<Arc<Topic>>,
    view_past: ViewPast,
}

impl Replica {
    /// `None`: the replica is awake, or has something that a packed one could not keep.
    pub(crate) fn begin_packing(&self, image: &Image) -> Option<Packing> {
        let is_at_rest = self.is_working()
            && !self.is_awake()
            && !self.has_work_in_sleep()
            && self.healing.is_idle()
            && matches!(self.refill, Refill::NotNeeded)
            && self.membership_write.is_none();
        if !is_at_rest {
            return None;
        }
        let published = self.published.as_ref()?;
        let view_past = ViewPast {
            was_caught_up: published.caught_up,
            leader_changed_at_ms: published.leader_changed_at_ms,
        };
        if self.view(&self.status(), view_past) != *published {
            return None;
        }
        let topic = image.partition(self.quorum).map(|(topic, _)| Arc::clone(topic));
        if desired_members(topic.as_deref(), self.quorum) != self.desired {
            return None;
        }
        Some(Packing { member: self.member.as_ref()?.pack()?, writes: self.writes.pack()?, topic, view_past })
    }

    pub(crate) fn pack(mut self, packing: Packing) -> PackedReplica {
        self.segments.release_memory();
        let Packing { member, writes, topic, view_past } = packing;
        let Machine::Partition(partition) = self.machine else { unreachable!("only partitions sleep") };
        PackedReplica {
            replica: self.replica,
            partition: PackedPartition::new(partition),
            member,
            is_sole_voter: self.is_sole_voter,
            writes,
            segments: self.segments,
            applied_term: self.applied_term,
            recovered_end: self.recovered_end,
            topic,
            leadership_check: self.leadership_check,
            members: self.lag.members(),
            sleep: self.sleep,
            compaction: (self.compaction != Compaction::default()).then(|| Box::new(self.compaction)),
            view_past,
        }
    }
}

impl PackedReplica {
    pub(crate) fn unpack(self, quorum: QuorumId, options: &Options) -> Replica {
        let machine = Machine::Partition(self.partition.unpack());
        let mut replica = Replica::bare(quorum, self.replica, options, self.segments, Index(0), machine);
        let member = self.member.unpack(replica.raft_options());
        replica.lifecycle = Lifecycle::Accepted;
        replica.is_sole_voter = self.is_sole_voter;
        replica.writes = self.writes.unpack(quorum, self.replica);
        replica.applied = member.applied_index();
        replica.applied_term = self.applied_term;
        replica.recovered_end = self.recovered_end;
        replica.leads_in = member.is_leader().then(|| member.term());
        replica.member = Some(member);
        replica.desired = desired_members(self.topic.as_deref(), quorum);
        replica.leadership_check = self.leadership_check;
        replica.lag = Lag::of_members(self.members);
        replica.sleep = self.sleep;
        replica.idle_ticks = IDLE_TICKS_MIN;
        replica.compaction = self.compaction.map(|compaction| *compaction).unwrap_or_default();

        replica.published = Some(replica.view(&replica.status(), self.view_past));
        replica.needs_publish = false;
        replica
    }

    /// Whether a pass of retention, with its uploads and compactions, would find nothing to do for this replica.
    pub(crate) fn needs_no_upkeep(&self, wall_ms: Option<i64>, image: &Image) -> bool {
        let may_upload = self.leads() && image.catalog.is_open();
        !may_upload && self.compaction.is_none() && self.partition.needs_no_upkeep(&self.segments, wall_ms)
    }

    /// Whether the replica takes itself for the leader.
    pub(crate) fn leads(&self) -> bool {
        self.member.leader() == Some(self.replica)
    }

    /// See [`Replica::wake_rank`].
    pub(crate) fn wake_rank(&self, pulses: &Pulses, is_fit: bool) -> Option<WakeRank> {
        let facts = WakeFacts {
            leads: self.leads(),
            is_sole_voter: self.is_sole_voter,
            last_appended_at_ms: self.member.last_appended_at_ms(),
        };
        self.sleep.wake_rank(facts, pulses, is_fit)
    }

    /// See [`Replica::has_leadership_to_hand_over`].
    pub(crate) fn has_leadership_to_hand_over(&self, options: &Options) -> bool {
        self.member.peers(options.election_ticks()).any(|voter| is_available(&voter))
    }
}

fn desired_members(topic: Option<&Topic>, quorum: QuorumId) -> DesiredMembers {
    let partition = topic.and_then(|topic| topic.partitions.get(topic.partition(quorum)?));
    partition.map(|partition| DesiredMembers::all_voting(&partition.assignment)).unwrap_or_default()
}
