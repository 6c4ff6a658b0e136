//! What can be seen of consumer groups. Calls that are never answered need no fact for their end.

use super::CallId;
use mq_types::{Offset, PartitionId, QuorumId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Identifies a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupId(pub u32);

/// Identifies one session of a member. A member that joins again gets another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberId(pub u32);

/// A partition as groups name it.
pub type GroupPartition = (TopicId, PartitionId);

/// The partitions that a member holds in one epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    /// The partitions to read.
    pub partitions: BTreeSet<GroupPartition>,
    /// The partitions to release.
    pub revoking: BTreeSet<GroupPartition>,
}

/// What can be seen of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupFact {
    /// A member sends a heartbeat.
    HeartbeatSent {
        /// The call.
        call: CallId,
        /// The member.
        member: MemberId,
    },
    /// A heartbeat has succeeded.
    HeartbeatAnswered {
        /// The call.
        call: CallId,
        /// The member's epoch.
        epoch: i32,
        /// The member's partitions; `None`: as it was told before for this epoch.
        assignment: Option<Assignment>,
    },
    /// A member of a classic group is told of a generation.
    Joined {
        /// The generation's number.
        generation: i32,
        /// The member that assigns. A static member has one id in generations, for all its sessions.
        leader: MemberId,
        /// All members; `None`: the answer does not list them.
        members: Option<BTreeSet<MemberId>>,
    },
    /// A member of a classic group gets its assignment.
    Synced {
        /// The generation's number.
        generation: i32,
        /// The member.
        member: MemberId,
        /// Identifies the set of assignments that this one is from; `None`: it was not meant for this member.
        plan: Option<u64>,
    },
    /// A member that has neither left nor been removed by an operator learns that it is no member any more.
    Expelled {
        /// The member.
        member: MemberId,
        /// The group's coordinator.
        coordinator: QuorumId,
        /// How long a leader has to wait for this member's heartbeat or release, in microseconds.
        timeout_us: u64,
    },
    /// A member takes itself to be the only reader of these partitions, and of no others.
    Reads {
        /// The member.
        member: MemberId,
        /// The partitions.
        partitions: BTreeSet<GroupPartition>,
        /// When the member's lease ends, in microseconds since the history began.
        until_us: u64,
    },
    /// A member has processed records.
    Delivered {
        /// The member; `None`: one without a lease, as in a classic group.
        member: Option<MemberId>,
        /// The partition.
        partition: GroupPartition,
        /// The offsets of the records.
        offsets: Range<Offset>,
    },
    /// A client sends a commit or a seek.
    CommitSent {
        /// The call.
        call: CallId,
        /// The member and its epoch; `None`: this is a seek.
        by: Option<(MemberId, i32)>,
        /// The new offsets.
        offsets: BTreeMap<GroupPartition, Offset>,
    },
    /// A client learns for certain how a commit or a seek has ended.
    CommitEnded {
        /// The call.
        call: CallId,
        /// False: the offsets were refused.
        is_accepted: bool,
    },
    /// A client asks for committed offsets.
    OffsetsAsked {
        /// The call.
        call: CallId,
    },
    /// A client gets committed offsets.
    OffsetsAnswered {
        /// The call.
        call: CallId,
        /// All partitions that the client has asked for; `None`: nothing is committed there.
        offsets: BTreeMap<GroupPartition, Option<Offset>>,
    },
    /// The faults are over, and the group has had enough time to share out its partitions.
    Settled {
        /// The partitions of all topics that members subscribe to.
        partitions: BTreeSet<GroupPartition>,
    },
}
