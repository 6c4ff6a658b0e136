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
    /// Commits wait for a backup.
    #[prost(message, tag = "21")]
    Held(super::HeldCommits),
    /// No commit has passed the hold in this term.
    #[prost(uint64, tag = "22")]
    Released(u64),
    /// Groups for a backup.
    #[prost(message, tag = "23")]
    Saved(super::SavedGroups),
}

#[derive(Message)]
struct Envelope {
    #[prost(oneof = "Reply", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 20, 21, 22, 23")]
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

messages! {
    /// The reply to a heartbeat; all zero after a leave. A member ignores replies with a lower epoch than it knows.
    pub struct HeartbeatReply {
        /// The member's epoch.
        pub epoch: i32 = 1,
        /// How long after sending this heartbeat the member should send the next.
        pub interval_ms: u32 = 2,
        /// For how long after *sending* this heartbeat the member may read: two thirds of its session timeout. After
        /// that it must pause until another heartbeat is answered, since its partitions may have a new holder. 0 for a
        /// member that joins again and has kept a revoked partition for too long: it must release that first.
        pub lease_ms: u32 = 3,
        /// How long the member may take to release a revoked partition.
        pub rebalance_timeout_ms: u32 = 4,
        /// The member's partitions; `None`: the epoch is that of the request, and nothing waits to be released.
        pub assignment: Option<Assignment> = 5,
        /// For a user's member without a stream: its subscription, so that the broker can check the user's rights
        /// again. Also for the member of a share group, whose partitions the broker assigns.
        pub subscription: Option<Subscription> = 6,
    }

    /// The partitions that a member holds.
    pub struct Assignment {
        /// The partitions to read.
        pub partitions: Vec<HeldPartition> = 1,
        /// The partitions to stop reading, commit and release. They may be given back before that.
        pub revoking: Vec<HeldPartition> = 2,
    }

    /// A partition that a member holds.
    pub struct HeldPartition {
        /// The partition.
        pub partition: TopicPartition = 1,
        /// The topic's name. The metadata of the broker that asks may not have the topic yet, or any more.
        pub topic_name: String = 2,
        /// Whether the partition was created after the group first subscribed to its topic's name or pattern. Without a
        /// committed offset it must then be read from its beginning, or its first records would be skipped.
        pub is_new: bool = 3,
        /// When the partition was given to the member or, if it is revoked, when that happened.
        pub changed_at_ms: i64 = 4,
        /// The member that waits for a revoked partition; empty: none.
        pub successor: String = 5,
    }

    /// Committed offsets, without the partitions that have none.
    pub struct Offsets {
        /// The offsets, in the order of their partitions.
        pub offsets: Vec<CommittedOffset> = 1,
        /// The partitions whose offsets an open transaction may still change, in their order.
        pub unstable: Vec<TopicPartition> = 2,
    }

    /// A committed offset. Its topic may be in the trash.
    pub struct CommittedOffset {
        /// What was committed.
        pub position: PartitionOffset = 1,
        /// When it was committed.
        pub committed_at_ms: i64 = 2,
    }

    /// The changes of a seek or an undo, or a page of the history.
    pub struct Changes {
        /// The changes.
        pub changes: Vec<OffsetChange> = 1,
        /// `History::before` for the next page; `None`: there is none.
        pub next: Option<u64> = 2,
    }

    /// A seek of one partition, or one or more commits in a row.
    pub struct OffsetChange {
        /// The partition.
        pub partition: TopicPartition = 1,
        /// The offset before; `None`: there was none.
        pub from: Option<u64> = 2,
        /// The offset after; `None`: an undo has removed it.
        pub to: Option<u64> = 3,
        /// The member that committed last; empty: a seek, or a commit without a member.
        pub member: String = 4,
        /// When the offset became `to`.
        pub changed_at_ms: i64 = 5,
        /// Whether this is a seek or an undo.
        pub is_seek: bool = 6,
    }
}

/// The protocol by which a group's members share partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum GroupKind {
    /// The coordinator assigns the partitions, as in KIP-848. Classic consumers may be among the members.
    Consumer = 0,
    /// One of the members assigns them, by Kafka's classic protocol.
    Classic = 1,
}

messages! {
    /// A group as operators see it.
    pub struct GroupDescription {
        /// The group's name.
        pub name: String = 1,
        /// The group's kind.
        #[prost(enumeration = "GroupKind", tag = "2")]
        pub kind: i32,
        /// How many members the group has.
        pub member_count: u32 = 3,
        /// Whether partitions are about to be assigned anew, or wait to be released. False without members.
        pub is_rebalancing: bool = 4,
        /// How many rebalances have moved a partition, or begun a generation.
        pub rebalance_count: u64 = 5,
        /// When the members or their subscriptions last changed, or partitions were last assigned anew.
        pub changed_at_ms: i64 = 6,
        /// The assignor in use. For a classic group, the protocol of its generation; empty without members.
        pub assignor: String = 7,
        /// The members, by id. Empty in a list without details.
        pub members: Vec<MemberDescription> = 8,
        /// The committed offsets, without their metadata. Empty in a list without details.
        pub offsets: Vec<CommittedOffset> = 9,
        /// The protocol type of a classic group; otherwise [`GroupDescription::CONSUMER`].
        pub protocol_type: String = 10,
        /// The highest epoch that any member has had, or the generation of a classic group.
        pub epoch: i32 = 11,
        /// Whether all members of a classic group have joined, and wait for their assignments.
        pub is_syncing: bool = 12,
        /// The topics that the group has ever subscribed to as a share group, sorted. Its queues on them are its own.
        pub shared_topics: Vec<String> = 13,
    }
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

messages! {
    /// A member as operators see it.
    pub struct MemberDescription {
        /// The member's id.
        pub id: String = 1,
        /// The member's epoch.
        pub epoch: i32 = 2,
        /// Who the member is, with the timeouts that are in force.
        pub profile: Profile = 3,
        /// What the member wants to read. For a classic member, the broker takes this from `metadata`.
        pub subscription: Subscription = 4,
        /// The partitions that the member holds. For a classic member, the broker takes them from `assignment_bytes`.
        pub assignment: Assignment = 5,
        /// When the member's present session began.
        pub joined_at_ms: i64 = 6,
        /// For how long the present leader has had no heartbeat. Up to `interval_ms` is normal.
        pub silent_ms: u64 = 7,
        /// The member's heartbeat interval. A classic member chooses its own, up to a third of its session timeout.
        pub interval_ms: u32 = 8,
        /// Whether this is a static member that has left and wants to come back.
        pub is_away: bool = 9,
        /// A classic member's metadata for the protocol of the generation.
        pub metadata: Bytes = 10,
        /// A classic member's assignment.
        pub assignment_bytes: Bytes = 11,
        /// Whether a classic group waits for this member's join or sync.
        pub is_awaited: bool = 12,
        /// Whether this is a classic member in a group whose partitions the coordinator assigns.
        pub is_guest: bool = 13,
    }

    /// A page of the groups of one coordinator.
    pub struct GroupPage {
        /// The groups, by name.
        pub groups: Vec<GroupDescription> = 1,
        /// Whether more groups follow.
        pub has_more: bool = 2,
    }
}
