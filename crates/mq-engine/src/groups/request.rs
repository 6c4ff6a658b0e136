//! Requests to the coordinator of a group.
//!
//! The types are their own wire format between brokers, and some are part of the log: tags are never renumbered or
//! reused. The broker has translated topic names into ids and times into offsets. The coordinator checks all the rest.

use super::{ClassicHeartbeat, ClassicLeave, Join, SyncAssignment, TransactionRequest};
use crate::controller::DecodeError;
use bytes::Bytes;
use mq_types::{PartitionId, TopicId};
use prost::Message;
use std::fmt;

/// A request to a coordinator. All requests are linearizable, and one that is refused changes nothing.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Request {
    /// Joins a group, stays in it or leaves it. Replied to with `Reply::Heartbeat`.
    #[prost(message, tag = "1")]
    Heartbeat(Heartbeat),
    /// Commits all offsets or none. Replied to with `Reply::Done`.
    #[prost(message, tag = "2")]
    Commit(Commit),
    /// Reads committed offsets. Replied to with `Reply::Offsets`.
    #[prost(message, tag = "3")]
    FetchOffsets(FetchOffsets),
    /// Sets offsets of a group without members. Replied to with `Reply::Changes`.
    #[prost(message, tag = "4")]
    Seek(Seek),
    /// Takes back the last seek. Replied to with `Reply::Changes`.
    #[prost(message, tag = "5")]
    Undo(Undo),
    /// Lists past commits and seeks, the newest first. Replied to with `Reply::Changes`.
    #[prost(message, tag = "6")]
    History(History),
    /// Replied to with `Reply::Group`.
    #[prost(message, tag = "7")]
    Describe(Describe),
    /// Lists the groups of one coordinator. Replied to with `Reply::Groups`.
    #[prost(message, tag = "8")]
    List(List),
    /// Replied to with `Reply::Group`: the group as it was before, with at least this member.
    #[prost(message, tag = "9")]
    RemoveMember(RemoveMember),
    /// Replied to with `Reply::Group`: the group as it was before.
    #[prost(message, tag = "10")]
    Delete(Delete),
    /// Replied to with `Reply::Done`.
    #[prost(message, tag = "11")]
    DeleteOffsets(DeleteOffsets),
    /// Joins a classic group. Replied to with `Reply::Joined` or `Reply::Pending`.
    #[prost(message, tag = "12")]
    Join(Join),
    /// Asks for a classic member's assignment. Replied to with `Reply::Synced` or `Reply::Pending`.
    #[prost(message, tag = "13")]
    Sync(SyncAssignment),
    /// Replied to with `Reply::Done`.
    #[prost(message, tag = "14")]
    ClassicHeartbeat(ClassicHeartbeat),
    /// Replied to with `Reply::Done`.
    #[prost(message, tag = "15")]
    ClassicLeave(ClassicLeave),
    /// See [`super::Action`].
    #[prost(message, tag = "16")]
    Transaction(TransactionRequest),
}

#[derive(Message)]
struct Envelope {
    #[prost(oneof = "Request", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16")]
    request: Option<Request>,
    /// The user whose share the request takes; empty: none.
    #[prost(string, tag = "31")]
    charged_to: String,
}

impl Request {
    /// The group or transactional id whose coordinator answers the request; `None`: every coordinator does.
    pub fn group(&self) -> Option<&str> {
        match self {
            Request::Heartbeat(Heartbeat { group, .. })
            | Request::Commit(Commit { group, .. })
            | Request::FetchOffsets(FetchOffsets { group, .. })
            | Request::Seek(Seek { group, .. })
            | Request::Undo(Undo { group, .. })
            | Request::History(History { group, .. })
            | Request::Describe(Describe { group })
            | Request::RemoveMember(RemoveMember { group, .. })
            | Request::Delete(Delete { group, .. })
            | Request::DeleteOffsets(DeleteOffsets { group, .. })
            | Request::Join(Join { group, .. })
            | Request::Sync(SyncAssignment { group, .. })
            | Request::ClassicHeartbeat(ClassicHeartbeat { group, .. })
            | Request::ClassicLeave(ClassicLeave { group, .. }) => Some(group),
            Request::Transaction(asked) => (!asked.is_for_every_coordinator()).then_some(&asked.name),
            Request::List(_) => None,
        }
    }

    /// Whether the request changes nothing.
    pub fn only_reads(&self) -> bool {
        match self {
            Request::Heartbeat(_)
            | Request::Commit(_)
            | Request::DeleteOffsets(_)
            | Request::Join(_)
            | Request::Sync(_)
            | Request::ClassicHeartbeat(_)
            | Request::ClassicLeave(_) => false,
            Request::FetchOffsets(_) | Request::History(_) | Request::Describe(_) | Request::List(_) => true,
            Request::Transaction(asked) => asked.only_reads(),
            Request::Seek(Seek { validate_only, .. })
            | Request::Undo(Undo { validate_only, .. })
            | Request::RemoveMember(RemoveMember { validate_only, .. })
            | Request::Delete(Delete { validate_only, .. }) => *validate_only,
        }
    }

    /// Whether the request keeps a member in its group. Such a request may be held, and does no harm twice.
    pub fn is_sign_of_life(&self) -> bool {
        matches!(
            self,
            Request::Heartbeat(_) | Request::Join(_) | Request::Sync(_) | Request::ClassicHeartbeat(_)
        )
    }

    /// The request as it is forwarded to another broker, with the user that it is charged to; empty: none.
    pub fn to_bytes(&self, charged_to: &str) -> Bytes {
        let mut bytes = Envelope { request: None, charged_to: charged_to.to_owned() }.encode_to_vec();
        bytes.reserve(self.encoded_len());
        self.encode(&mut bytes);
        bytes.into()
    }

    /// Reads a forwarded request, and the user that it is charged to.
    ///
    /// # Errors
    /// The bytes are not a request that this version knows.
    pub fn from_bytes(bytes: &[u8]) -> Result<(Request, String), DecodeError> {
        let Envelope { request, charged_to } = Envelope::decode(bytes)?;
        Ok((request.ok_or(DecodeError::Missing { field: "the request" })?, charged_to))
    }
}

messages! {
    /// A partition, by the id of its topic. A topic that is created again shares nothing with its predecessor.
    #[derive(Copy, PartialOrd, Ord, Hash)]
    #[prost(skip_debug)]
    pub struct TopicPartition {
        #[prost(fixed64, tag = "1")]
        topic_high: u64,
        #[prost(fixed64, tag = "2")]
        topic_low: u64,
        partition: u32 = 3,
    }
}

impl TopicPartition {
    /// This partition of this topic.
    pub fn new(topic: TopicId, partition: PartitionId) -> TopicPartition {
        let topic = u128::from_be_bytes(topic.0);
        TopicPartition { topic_high: (topic >> 64) as u64, topic_low: topic as u64, partition: partition.0 }
    }

    /// The topic's id.
    pub fn topic(self) -> TopicId {
        TopicId((u128::from(self.topic_high) << 64 | u128::from(self.topic_low)).to_be_bytes())
    }

    /// The partition's number.
    pub fn partition(self) -> PartitionId {
        PartitionId(self.partition)
    }
}

impl fmt::Debug for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic(), self.partition)
    }
}

messages! {
    /// A member's sign of life. It may be repeated after an unknown outcome.
    ///
    /// A member's epoch rises whenever it gains, is to give up, or has released a partition. So an epoch names one
    /// assignment, and a heartbeat that is late or repeated releases nothing that the member still reads.
    ///
    /// After UNKNOWN_MEMBER the member must stop reading all partitions, and may join again. FENCED_EPOCH means that
    /// another session has taken its place.
    pub struct Heartbeat {
        /// The group. The first join creates it.
        pub group: String = 1,
        /// The member's id, drawn by the caller: 1 to 64 bytes.
        pub member: String = 2,
        /// The highest epoch that the member was told; 0: join. A known member that joins keeps its partitions.
        pub epoch: i32 = 3,
        /// A random number for each stream; 0 for unary calls. A join with another session fences the heartbeats and
        /// commits of the old one.
        pub session: u64 = 4,
        /// Who the member is. Except for the user, only that of a join counts.
        pub profile: Profile = 5,
        /// What the member wants to read; `None`: unchanged. A join must have one.
        pub subscription: Option<Subscription> = 6,
        /// The partitions that the member still reads or wants to commit. Revoked partitions that are missing here are
        /// released; `None` releases nothing. To be sent after each reply with an assignment, and after each change.
        pub owned: Option<Owned> = 7,
        /// Leave the group. The member must have stopped reading. An unknown member leaves without an error.
        /// If the outcome is unknown, a new join needs another id or session, or a late leave would end it too.
        pub leave: Option<Leave> = 8,
        /// How long the reply may be held while the member's epoch stays the same; the heartbeat interval at most. The
        /// member's next heartbeat ends the wait too.
        pub max_wait_ms: u32 = 9,
    }

    /// What a member says about itself when it joins. Each text has at most 255 bytes.
    pub struct Profile {
        /// The name of a static member; empty: none. A new member with this name takes over the partitions once the old
        /// one has left or its lease has ended. Until then it gets INSTANCE_IN_USE.
        pub instance: String = 1,
        /// The client's name, for operators.
        pub client_id: String = 2,
        /// The client's address, for operators.
        pub address: String = 3,
        /// The client's rack; empty: unknown.
        pub rack: String = 4,
        /// After how long without a heartbeat the member is removed; 0: the default.
        pub session_timeout_ms: u32 = 5,
        /// After how long a member that keeps a revoked partition is fenced; 0: the default.
        pub rebalance_timeout_ms: u32 = 6,
        /// The user who is logged in, which the broker fills in; empty: none. No other user can act as this member.
        pub user: String = 7,
        /// The client's number for this session; 0: none. A session with a lower number cannot take the member's place.
        pub session_number: u64 = 8,
    }
}

impl Profile {
    pub(super) fn is_of_another_user(&self, caller: &str) -> bool {
        !self.user.is_empty() && !caller.is_empty() && self.user != caller
    }
}

messages! {
    /// The topics that a member wants to read. They need not exist yet.
    #[derive(PartialOrd, Ord)]
    pub struct Subscription {
        /// Names of topics.
        pub topics: Vec<String> = 1,
        /// An RE2 pattern for the whole names of further topics; empty: none.
        pub pattern: String = 2,
        /// `uniform` or `range`; empty: no preference. The group uses `range` if more members ask for that.
        /// See also [`Subscription::SHARING`].
        pub assignor: String = 3,
    }

    /// See [`Heartbeat::owned`].
    pub struct Owned {
        /// The partitions, in any order.
        pub partitions: Vec<TopicPartition> = 1,
    }

    /// See [`Heartbeat::leave`].
    #[derive(Copy)]
    pub struct Leave {
        /// Keep the partitions of a static member for its session timeout. Ignored for other members.
        pub coming_back: bool = 1,
    }

    /// A commit of offsets. A member may commit the partitions that it holds, including revoked ones that it has not
    /// released. Otherwise it gets FENCED_EPOCH, and stays a member. A classic member may commit any partition, unless
    /// its generation waits for its assignments.
    pub struct Commit {
        /// The group. A commit without a member creates it.
        pub group: String = 1,
        /// The member; empty: none, which is allowed only while the group has no members.
        pub member: String = 2,
        /// Any epoch of the member's present session in which it has held all these partitions already. For a classic
        /// member, the present generation.
        pub epoch: i32 = 3,
        /// The offsets, at most one for a partition.
        pub offsets: Vec<PartitionOffset> = 4,
        /// The name of a static member of a classic group; empty: not checked.
        pub instance: String = 5,
    }

    /// A group's place in a partition.
    pub struct PartitionOffset {
        /// The partition.
        pub partition: TopicPartition = 1,
        /// The next offset to read, below 2^63.
        pub offset: u64 = 2,
        /// The leader epoch of the last record that was read. Only stored.
        pub leader_epoch: i32 = 3,
        /// A text of the client, at most 4,096 bytes. Only stored.
        pub metadata: String = 4,
    }

    /// A request for committed offsets. An unknown group has none.
    pub struct FetchOffsets {
        /// The group.
        pub group: String = 1,
        /// The partitions; empty: all.
        pub partitions: Vec<TopicPartition> = 2,
        /// If not empty, the request is refused unless this is a member with `epoch` in its present session.
        pub member: String = 3,
        /// The member's epoch.
        pub epoch: i32 = 4,
    }

    /// A request to set offsets, all or none. A seek that moves nothing does not count as the last one.
    pub struct Seek {
        /// The group. It is created if need be.
        pub group: String = 1,
        /// The offsets, at most one for a partition.
        pub offsets: Vec<PartitionOffset> = 2,
        /// Only say what would change.
        pub validate_only: bool = 3,
    }

    /// A request to put all partitions of the last seek back to where they were before it, even if they were committed
    /// since. The group must have no members. An undo is a seek itself, so a second one takes back the first.
    pub struct Undo {
        /// The group.
        pub group: String = 1,
        /// Only say what would change.
        pub validate_only: bool = 2,
    }

    /// A request for a page of past commits and seeks.
    pub struct History {
        /// The group.
        pub group: String = 1,
        /// The partition; `None`: all.
        pub partition: Option<TopicPartition> = 2,
        /// `Changes::next` of the page before; `None`: the first page.
        pub before: Option<u64> = 3,
        /// The most changes to return; 0 or more than 10,000: 10,000.
        pub page_size: u32 = 4,
    }

    /// A request for a group's members and offsets.
    pub struct Describe {
        /// The group.
        pub group: String = 1,
    }

    /// A request for a page of groups, in the order of their names.
    pub struct List {
        /// The last name of the page before; empty: the first page.
        pub after: String = 1,
        /// The most groups to return; 0 or more than 10,000: 10,000. A page also ends after 1 MiB.
        pub page_size: u32 = 2,
        /// Whether to include the members and offsets of each group.
        pub with_details: bool = 3,
    }

    /// A request to remove a member at once. One that still runs may read on until its lease ends, but cannot commit.
    pub struct RemoveMember {
        /// The group.
        pub group: String = 1,
        /// The member's id, or the instance name of a static member.
        pub member: String = 2,
        /// Only check the request.
        pub validate_only: bool = 3,
    }

    /// A request to delete a group without members, with its offsets and their history.
    pub struct Delete {
        /// The group.
        pub group: String = 1,
        /// Only check the request.
        pub validate_only: bool = 2,
    }

    /// A request to delete offsets with their history, all or none. No member may subscribe to their topics
    /// (GROUP_NOT_EMPTY), or be something other than a consumer (GROUP_KIND_MISMATCH).
    pub struct DeleteOffsets {
        /// The group.
        pub group: String = 1,
        /// The partitions. Those without an offset are ignored.
        pub partitions: Vec<TopicPartition> = 2,
    }
}
