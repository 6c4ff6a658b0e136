//! Replies of the coordinator of a group. Like the requests, the types are their own wire format.
//!
//! Times that end in `_at_ms` are in ms since the Unix epoch.

use super::{
    Endings, Joined, PartitionOffset, Producer, Profile, Subscription, Synced, TopicPartition,
    TransactionPage,
};
use crate::controller::DecodeError;
use bytes::Bytes;
use prost::Message;

/// The reply to a [`super::Request`] that has succeeded.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Reply {
    /// The request was carried out.
    #[prost(message, tag = "1")]
    Done(()),
    /// The member's epoch and partitions.
    #[prost(message, tag = "2")]
    Heartbeat(HeartbeatReply),
    /// Committed offsets.
    #[prost(message, tag = "3")]
    Offsets(Offsets),
    /// Changes of offsets.
    #[prost(message, tag = "4")]
    Changes(Changes),
    /// One group.
    #[prost(message, tag = "5")]
    Group(GroupDescription),
    /// A page of groups.
    #[prost(message, tag = "6")]
    Groups(GroupPage),
    /// A classic member's generation.
    #[prost(message, tag = "7")]
    Joined(Joined),
    /// A classic member's assignment.
    #[prost(message, tag = "8")]
    Synced(Synced),
    /// A join or a sync still waits for other members, and must be repeated at once. The broker does that,
    /// so front ends never get this reply.
    #[prost(message, tag = "9")]
    Pending(()),
    /// Who a transactional producer is from now on.
    #[prost(message, tag = "10")]
    Producer(Producer),
    /// The number of the open transaction.
    #[prost(int32, tag = "11")]
    Enlisted(i32),
    /// Transactions whose markers are to be written.
    #[prost(message, tag = "12")]
    Endings(Endings),
    /// Transactional ids.
    #[prost(message, tag = "13")]
    Transactions(TransactionPage),
    /// Nothing is staged yet: have the transaction confirmed again, and then repeat the request with this ticket.
    #[prost(int64, tag = "20")]
    Ticket(i64),
}

#[derive(Message)]
struct Envelope {
    #[prost(oneof = "Reply", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 20")]
    reply: Option<Reply>,
}

impl Reply {
    /// The reply as it is sent to the broker that has forwarded the request.
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.encoded_len());
        self.encode(&mut bytes);
        bytes.into()
    }

    /// Reads the reply to a forwarded request.
    ///
    /// # Errors
    /// The bytes are not a reply that this version knows.
    pub fn from_bytes(bytes: &[u8]) -> Result<Reply, DecodeError> {
        Envelope::decode(bytes)?.reply.ok_or(DecodeError::Missing { field: "the reply" })
    }
}

/// The reply to a heartbeat; all zero after a leave. A member ignores replies with a lower epoch than it knows.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HeartbeatReply {
    /// The member's epoch.
    #[prost(int32, tag = "1")]
    pub epoch: i32,
    /// How long after sending this heartbeat the member should send the next.
    #[prost(uint32, tag = "2")]
    pub interval_ms: u32,
    /// For how long after *sending* this heartbeat the member may read: two thirds of its session timeout. After that
    /// it must pause until another heartbeat is answered, since its partitions may have a new holder.
    /// 0 for a member that joins again and has kept a revoked partition for too long: it must release that first.
    #[prost(uint32, tag = "3")]
    pub lease_ms: u32,
    /// How long the member may take to release a revoked partition.
    #[prost(uint32, tag = "4")]
    pub rebalance_timeout_ms: u32,
    /// The member's partitions; `None`: the epoch is that of the request, and nothing waits to be released.
    #[prost(message, optional, tag = "5")]
    pub assignment: Option<Assignment>,
    /// For a user's member without a stream: its subscription, so that the broker can check the user's rights again.
    /// Also for the member of a share group, whose partitions the broker assigns.
    #[prost(message, optional, tag = "6")]
    pub subscription: Option<Subscription>,
}

/// The partitions that a member holds.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Assignment {
    /// The partitions to read.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<HeldPartition>,
    /// The partitions to stop reading, commit and release. They may be given back before that.
    #[prost(message, repeated, tag = "2")]
    pub revoking: Vec<HeldPartition>,
}

/// A partition that a member holds.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HeldPartition {
    /// The partition.
    #[prost(message, required, tag = "1")]
    pub partition: TopicPartition,
    /// The topic's name. The metadata of the broker that asks may not have the topic yet, or any more.
    #[prost(string, tag = "2")]
    pub topic_name: String,
    /// Whether the partition was created after the group first subscribed to its topic's name or pattern. Without a
    /// committed offset it must then be read from its beginning, or its first records would be skipped.
    #[prost(bool, tag = "3")]
    pub is_new: bool,
    /// When the partition was given to the member or, if it is revoked, when that happened.
    #[prost(int64, tag = "4")]
    pub changed_at_ms: i64,
    /// The member that waits for a revoked partition; empty: none.
    #[prost(string, tag = "5")]
    pub successor: String,
}

/// Committed offsets, without the partitions that have none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Offsets {
    /// The offsets, in the order of their partitions.
    #[prost(message, repeated, tag = "1")]
    pub offsets: Vec<CommittedOffset>,
    /// The partitions whose offsets an open transaction may still change, in their order.
    #[prost(message, repeated, tag = "2")]
    pub unstable: Vec<TopicPartition>,
}

/// A committed offset. Its topic may be in the trash.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CommittedOffset {
    /// What was committed.
    #[prost(message, required, tag = "1")]
    pub position: PartitionOffset,
    /// When it was committed.
    #[prost(int64, tag = "2")]
    pub committed_at_ms: i64,
}

/// The changes of a seek or an undo, or a page of the history.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Changes {
    /// The changes.
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<OffsetChange>,
    /// `History::before` for the next page; `None`: there is none.
    #[prost(uint64, optional, tag = "2")]
    pub next: Option<u64>,
}

/// A seek of one partition, or one or more commits in a row.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OffsetChange {
    /// The partition.
    #[prost(message, required, tag = "1")]
    pub partition: TopicPartition,
    /// The offset before; `None`: there was none.
    #[prost(uint64, optional, tag = "2")]
    pub from: Option<u64>,
    /// The offset after; `None`: an undo has removed it.
    #[prost(uint64, optional, tag = "3")]
    pub to: Option<u64>,
    /// The member that committed last; empty: a seek, or a commit without a member.
    #[prost(string, tag = "4")]
    pub member: String,
    /// When the offset became `to`.
    #[prost(int64, tag = "5")]
    pub changed_at_ms: i64,
    /// Whether this is a seek or an undo.
    #[prost(bool, tag = "6")]
    pub is_seek: bool,
}

/// The protocol by which a group's members share partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum GroupKind {
    /// The coordinator assigns the partitions, as in KIP-848. Classic consumers may be among the members.
    Consumer = 0,
    /// One of the members assigns them, by Kafka's classic protocol.
    Classic = 1,
}

/// A group as operators see it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupDescription {
    /// The group's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The group's kind.
    #[prost(enumeration = "GroupKind", tag = "2")]
    pub kind: i32,
    /// How many members the group has.
    #[prost(uint32, tag = "3")]
    pub member_count: u32,
    /// Whether partitions are about to be assigned anew, or wait to be released. False without members.
    #[prost(bool, tag = "4")]
    pub is_rebalancing: bool,
    /// How many rebalances have moved a partition, or begun a generation.
    #[prost(uint64, tag = "5")]
    pub rebalance_count: u64,
    /// When the members or their subscriptions last changed, or partitions were last assigned anew.
    #[prost(int64, tag = "6")]
    pub changed_at_ms: i64,
    /// The assignor in use. For a classic group, the protocol of its generation; empty without members.
    #[prost(string, tag = "7")]
    pub assignor: String,
    /// The members, by id. Empty in a list without details.
    #[prost(message, repeated, tag = "8")]
    pub members: Vec<MemberDescription>,
    /// The committed offsets, without their metadata. Empty in a list without details.
    #[prost(message, repeated, tag = "9")]
    pub offsets: Vec<CommittedOffset>,
    /// The protocol type of a classic group; otherwise [`GroupDescription::CONSUMER`].
    #[prost(string, tag = "10")]
    pub protocol_type: String,
    /// The highest epoch that any member has had, or the generation of a classic group.
    #[prost(int32, tag = "11")]
    pub epoch: i32,
    /// Whether all members of a classic group have joined, and wait for their assignments.
    #[prost(bool, tag = "12")]
    pub is_syncing: bool,
    /// The topics that the group has ever subscribed to as a share group, sorted. Its queues on them are its own.
    #[prost(string, repeated, tag = "13")]
    pub shared_topics: Vec<String>,
}

impl GroupDescription {
    /// The protocol type of groups whose members share partitions.
    pub const CONSUMER: &'static str = "consumer";

    /// Whether the group has only ever had commits and seeks.
    pub fn has_never_had_members(&self) -> bool {
        self.kind() == GroupKind::Consumer && self.epoch == 0
    }

    /// Whether this is a share group, or was one before its members left.
    pub fn is_sharing(&self) -> bool {
        self.kind() == GroupKind::Consumer && self.assignor == Subscription::SHARING
    }
}

/// A member as operators see it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberDescription {
    /// The member's id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The member's epoch.
    #[prost(int32, tag = "2")]
    pub epoch: i32,
    /// Who the member is, with the timeouts that are in force.
    #[prost(message, required, tag = "3")]
    pub profile: Profile,
    /// What the member wants to read. For a classic member, the broker takes this from `metadata`.
    #[prost(message, required, tag = "4")]
    pub subscription: Subscription,
    /// The partitions that the member holds. For a classic member, the broker takes them from `assignment_bytes`.
    #[prost(message, required, tag = "5")]
    pub assignment: Assignment,
    /// When the member's present session began.
    #[prost(int64, tag = "6")]
    pub joined_at_ms: i64,
    /// For how long the present leader has had no heartbeat. Up to `interval_ms` is normal.
    #[prost(uint64, tag = "7")]
    pub silent_ms: u64,
    /// The member's heartbeat interval. A classic member chooses its own, up to a third of its session timeout.
    #[prost(uint32, tag = "8")]
    pub interval_ms: u32,
    /// Whether this is a static member that has left and wants to come back.
    #[prost(bool, tag = "9")]
    pub is_away: bool,
    /// A classic member's metadata for the protocol of the generation.
    #[prost(bytes = "bytes", tag = "10")]
    pub metadata: Bytes,
    /// A classic member's assignment.
    #[prost(bytes = "bytes", tag = "11")]
    pub assignment_bytes: Bytes,
    /// Whether a classic group waits for this member's join or sync.
    #[prost(bool, tag = "12")]
    pub is_awaited: bool,
    /// Whether this is a classic member in a group whose partitions the coordinator assigns.
    #[prost(bool, tag = "13")]
    pub is_guest: bool,
}

/// A page of the groups of one coordinator.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupPage {
    /// The groups, by name.
    #[prost(message, repeated, tag = "1")]
    pub groups: Vec<GroupDescription>,
    /// Whether more groups follow.
    #[prost(bool, tag = "2")]
    pub has_more: bool,
}
