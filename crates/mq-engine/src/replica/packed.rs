//! A sleeping replica as a row in a table: numbers and small lists, without a Raft member or a state machine.
//!
//! A packed replica takes no input. It is unpacked for each, in memory and within microseconds, and sleeps on unless the
//! input wakes it. A replica with any work in progress is not packed.

use super::compaction::Compaction;
use super::core::{Lifecycle, is_available};
use super::lag::Lag;
use super::membership::LeadershipCheck;
use super::refill::Refill;
use super::sleep::{Sleep, WakeFacts};
use super::work::ViewPast;
use super::{DesiredMembers, Replica};
use crate::machine::Machine;
use crate::partition::{PackedPartition, TopicState};
use crate::pulses::Pulses;
use crate::segments::Segments;
use crate::wake_queue::WakeRank;
use crate::writes::QuietWrites;
use crate::{MemberView, Options};
use mq_model::image::{Assignment, Image, PartitionInfo, Topic};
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
            && self.is_quiet()
            && self.healing.is_idle()
            && matches!(self.refill, Refill::NotNeeded)
            && self.core.membership_write.is_none();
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
        let topic = image.partition(self.core.quorum).map(|(topic, _)| Arc::clone(topic));
        if desired_members(topic.as_deref(), self.core.quorum) != self.core.desired {
            return None;
        }
        Some(Packing {
            member: self.core.member.as_ref()?.pack()?,
            writes: self.core.writes.pack()?,
            topic,
            view_past,
        })
    }

    /// See [`crate::replica_table::ReplicaTable::renew_metadata`].
    pub(crate) fn renew_metadata(&mut self, assignment: &Assignment, state: &Arc<TopicState>) -> bool {
        self.core.desired.assignment == *assignment
            && self.core.machine.partition_mut().is_some_and(|partition| partition.renew_topic(state))
    }

    pub(crate) fn pack(mut self, packing: Packing) -> PackedReplica {
        self.core.segments.release_memory();
        let Packing { member, writes, topic, view_past } = packing;
        let Machine::Partition(partition) = self.core.machine else { unreachable!("only partitions sleep") };
        PackedReplica {
            replica: self.core.replica,
            partition: PackedPartition::new(partition),
            member,
            is_sole_voter: self.core.is_sole_voter,
            writes,
            segments: self.core.segments,
            applied_term: self.core.applied_term,
            recovered_end: self.recovered_end,
            topic,
            leadership_check: self.reconciler.leadership_check,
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
        replica.core.lifecycle = Lifecycle::Accepted;
        replica.core.is_sole_voter = self.is_sole_voter;
        replica.core.writes = self.writes.unpack(quorum, self.replica);
        replica.core.applied = member.applied_index();
        replica.core.applied_term = self.applied_term;
        replica.recovered_end = self.recovered_end;
        replica.leads_in = member.is_leader().then(|| member.term());
        replica.core.member = Some(member);
        replica.core.desired = desired_members(self.topic.as_deref(), quorum);
        replica.reconciler.leadership_check = self.leadership_check;
        replica.lag = Lag::of_members(self.members);
        replica.sleep = self.sleep.unpacked();
        replica.compaction = self.compaction.map(|compaction| *compaction).unwrap_or_default();

        replica.published = Some(replica.view(&replica.status(), self.view_past));
        replica.needs_publish = false;
        replica
    }

    /// See [`crate::replica_table::ReplicaTable::renew_metadata`].
    pub(crate) fn renew_metadata(
        &mut self,
        topic: &Arc<Topic>,
        partition: &PartitionInfo,
        state: &Arc<TopicState>,
    ) -> bool {
        let known = self.topic.as_ref().and_then(|known| known.partitions.get(partition.id.0 as usize));
        let is_renewed = known == Some(partition) && self.partition.renew_topic(state);
        if is_renewed {
            // Otherwise the packed replicas would keep many versions of a large topic in memory.
            self.topic = Some(Arc::clone(topic));
        }
        is_renewed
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
