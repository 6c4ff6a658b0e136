//! The format of a coordinator's log entries and snapshots.
//!
//! An entry holds *facts*: what the leader has decided, not what it was asked. Replicas only store them, so brokers
//! with different rules, options or metadata cannot diverge. A snapshot is the facts that build the state from nothing.
//!
//! The format is protobuf, and tags are never renumbered or reused. Facts 16 to 31 are for classic groups, and 32 to 63
//! are for transactions. A fact or a kind of group that this version does not know is refused.

use super::{
    GroupKind, MemberAssignment, Participants, PartitionOffset, Profile, Protocol, Subscription,
    TopicPartition, TransactionInfo, TransactionPhase,
};
use crate::controller::DecodeError;
use bytes::Bytes;
use prost::Message;

/// Must be raised for a change that code of this version would misread.
const FORMAT_VERSION: u32 = 1;

/// An entry or a snapshot.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Command {
    #[prost(uint32, tag = "1")]
    pub(super) version: u32,
    /// The revision of the newest image that any fact up to here rests on.
    #[prost(uint64, tag = "2")]
    pub(super) metadata_seen: u64,
    #[prost(message, repeated, tag = "3")]
    pub(super) groups: Vec<GroupFacts>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct GroupFacts {
    #[prost(string, tag = "1")]
    pub(super) group: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) facts: Vec<FactField>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct FactField {
    #[prost(
        oneof = "Fact",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 16, 17, 32, 33, 34, 35, 36"
    )]
    fact: Option<Fact>,
}

/// A change of one group, or of the transactional id that stands in the place of its name.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub(super) enum Fact {
    /// The group exists, with these properties.
    #[prost(message, tag = "1")]
    Group(GroupInfo),
    /// The group is gone, with all that it had.
    #[prost(message, tag = "2")]
    Deleted(()),
    /// The member exists, with these properties. It keeps its partitions.
    #[prost(message, tag = "3")]
    Member(Box<Member>),
    #[prost(message, tag = "4")]
    MemberRemoved(Removal),
    #[prost(message, tag = "5")]
    Moved(Moves),
    #[prost(message, tag = "6")]
    Subscribed(FirstSubscribed),
    #[prost(message, tag = "7")]
    Committed(NewOffsets),
    /// Like a commit, and what it replaces is kept for an undo.
    #[prost(message, tag = "8")]
    Sought(NewOffsets),
    /// A seek to what the last seek has replaced. The list of offsets is empty.
    #[prost(message, tag = "9")]
    Undone(NewOffsets),
    /// The offsets of all partitions of this partition's topic are gone.
    #[prost(message, tag = "10")]
    TopicPurged(TopicPartition),
    /// In snapshots only.
    #[prost(message, tag = "11")]
    Place(Place),
    /// In snapshots only.
    #[prost(message, tag = "12")]
    BeforeSeek(Replaced),
    /// The offsets of these partitions are gone, with their histories.
    #[prost(message, tag = "13")]
    OffsetsDeleted(Partitions),
    /// The group or transactional id takes of this user's share. Needs [`crate::shares::SHARES`].
    #[prost(string, tag = "14")]
    Charged(String),
    /// All members of a classic group are in this generation, and have no assignments yet.
    #[prost(message, tag = "16")]
    Generation(Generation),
    #[prost(message, tag = "17")]
    Assigned(Assignments),
    /// The transactional id exists, with these properties. It keeps its participants unless it is idle.
    #[prost(message, tag = "32")]
    Transaction(TransactionInfo),
    /// The id's transaction has these participants too.
    #[prost(message, tag = "33")]
    Enlisted(Participants),
    #[prost(message, tag = "34")]
    TransactionExpired(()),
    /// Replaces what the group has of this producer, except the offsets of other partitions in the same transaction.
    #[prost(message, tag = "35")]
    Staged(Staged),
    /// The group has nothing of the producer with this id.
    #[prost(int64, tag = "36")]
    StagedForgotten(i64),
}

/// A producer's last transaction in a group.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Staged {
    #[prost(int64, tag = "1")]
    pub(super) producer_id: i64,
    #[prost(int32, tag = "2")]
    pub(super) number: i32,
    /// Whether the marker has come. There are no offsets then.
    #[prost(bool, tag = "3")]
    pub(super) has_ended: bool,
    #[prost(message, repeated, tag = "4")]
    pub(super) offsets: Vec<PartitionOffset>,
    #[prost(string, tag = "5")]
    pub(super) member: String,
    #[prost(int64, tag = "6")]
    pub(super) at_ms: i64,
    /// For the partitions that another open transaction had staged before, by partition. The others have rank 0.
    #[prost(message, repeated, tag = "7")]
    pub(super) ranks: Vec<StagedRank>,
}

/// Of two transactions that have staged an offset for a partition, the later one has the higher rank.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct StagedRank {
    #[prost(message, required, tag = "1")]
    pub(super) partition: TopicPartition,
    #[prost(uint64, tag = "2")]
    pub(super) rank: u64,
}

#[derive(Clone, PartialEq, Eq, Copy, prost::Message)]
pub(super) struct GroupInfo {
    #[prost(enumeration = "GroupKind", tag = "1")]
    pub(super) kind: i32,
    /// The highest epoch that any member has had. So a member that joins again gets none of its earlier epochs.
    #[prost(int32, tag = "2")]
    pub(super) epoch: i32,
    /// Whether members or subscriptions have changed since the last complete rebalance. A classic group then waits
    /// for its members to join.
    #[prost(bool, tag = "3")]
    pub(super) needs_rebalance: bool,
    #[prost(uint64, tag = "4")]
    pub(super) rebalance_count: u64,
    #[prost(int64, tag = "5")]
    pub(super) changed_at_ms: i64,
    /// The number of the newest step in the histories of all partitions.
    #[prost(uint64, tag = "6")]
    pub(super) last_step: u64,
    /// Whether a classic group waits for the assignments of its generation.
    #[prost(bool, tag = "7")]
    pub(super) is_syncing: bool,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Member {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    #[prost(uint64, tag = "2")]
    pub(super) session: u64,
    /// The epoch with which the session began. Requests with a lower one are from an earlier session. For a classic
    /// member of a mixed group, its generation.
    #[prost(int32, tag = "3")]
    pub(super) first_epoch: i32,
    /// In a classic group, the member's generation; 0: it has yet to get into one.
    #[prost(int32, tag = "4")]
    pub(super) epoch: i32,
    /// With the timeouts that are in force: a leader with other defaults must not cut a lease short.
    #[prost(message, required, tag = "5")]
    pub(super) profile: Profile,
    #[prost(message, required, tag = "6")]
    pub(super) subscription: Subscription,
    #[prost(int64, tag = "7")]
    pub(super) joined_at_ms: i64,
    /// Whether this is a static member that has left and wants to come back.
    #[prost(bool, tag = "8")]
    pub(super) is_away: bool,
    /// This field and the following ones are empty unless the member is a classic one.
    #[prost(string, tag = "9")]
    pub(super) protocol_type: String,
    #[prost(message, repeated, tag = "10")]
    pub(super) protocols: Vec<Protocol>,
    #[prost(bytes = "bytes", tag = "11")]
    pub(super) assignment: Bytes,
}

/// What the members of a classic group are told when all have joined.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Generation {
    /// The group's epoch when the generation began; 0: the group has had none.
    #[prost(int32, tag = "1")]
    pub(super) number: i32,
    #[prost(string, tag = "2")]
    pub(super) protocol_type: String,
    #[prost(string, tag = "3")]
    pub(super) protocol: String,
    /// The member that assigns.
    #[prost(string, tag = "4")]
    pub(super) leader: String,
}

/// What the leader of a classic group has assigned to its members.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Assignments {
    #[prost(message, repeated, tag = "1")]
    pub(super) assignments: Vec<MemberAssignment>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Partitions {
    #[prost(message, repeated, tag = "1")]
    pub(super) partitions: Vec<TopicPartition>,
}

/// A member is gone.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Removal {
    #[prost(string, tag = "1")]
    pub(super) member: String,
    /// The member that holds its partitions now, and leads a classic group if this one did; empty: none.
    #[prost(string, tag = "2")]
    pub(super) successor: String,
}

/// Partitions are given, revoked, given back or released.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Moves {
    #[prost(message, repeated, tag = "1")]
    pub(super) held: Vec<Holding>,
    /// The partitions that nobody holds any more.
    #[prost(message, repeated, tag = "2")]
    pub(super) freed: Vec<TopicPartition>,
    /// The members whose assignment changes.
    #[prost(string, repeated, tag = "3")]
    pub(super) members: Vec<String>,
    /// The new epoch of these members.
    #[prost(int32, tag = "4")]
    pub(super) epoch: i32,
}

/// The one member that may read and commit a partition.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Holding {
    #[prost(message, required, tag = "1")]
    pub(super) partition: TopicPartition,
    #[prost(string, tag = "2")]
    pub(super) topic_name: String,
    /// See [`super::HeldPartition::is_new`].
    #[prost(bool, tag = "3")]
    pub(super) is_new: bool,
    #[prost(string, tag = "4")]
    pub(super) member: String,
    /// The member's first epoch with the partition.
    #[prost(int32, tag = "5")]
    pub(super) since_epoch: i32,
    /// The member's first epoch in which it is to give the partition up; `None`: it is not.
    #[prost(int32, optional, tag = "6")]
    pub(super) revoked_epoch: Option<i32>,
    /// The member that gets the partition once it is released; empty: none.
    #[prost(string, tag = "7")]
    pub(super) successor: String,
    #[prost(int64, tag = "8")]
    pub(super) changed_at_ms: i64,
}

/// The group has subscribed to a name or a pattern for the first time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct FirstSubscribed {
    /// The name of a topic, a pattern after a slash, or `share:` and the topic of a share group.
    #[prost(string, tag = "1")]
    pub(super) key: String,
    /// Quorum ids ascend, so the partitions with at least this one were created later.
    #[prost(uint64, tag = "2")]
    pub(super) next_quorum: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct NewOffsets {
    #[prost(message, repeated, tag = "1")]
    pub(super) offsets: Vec<PartitionOffset>,
    #[prost(string, tag = "2")]
    pub(super) member: String,
    #[prost(int64, tag = "3")]
    pub(super) at_ms: i64,
    /// How long the histories of these partitions may grow.
    #[prost(uint32, tag = "4")]
    pub(super) steps_max: u32,
}

/// A group's place in one partition, and how it got there.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Place {
    #[prost(message, required, tag = "1")]
    pub(super) partition: TopicPartition,
    /// `None`: an undo has removed the offset.
    #[prost(message, optional, tag = "2")]
    pub(super) position: Option<PartitionOffset>,
    #[prost(int64, tag = "3")]
    pub(super) committed_at_ms: i64,
    /// The oldest step first.
    #[prost(message, repeated, tag = "4")]
    pub(super) history: Vec<Step>,
}

/// A seek, or one or more commits in a row.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Step {
    /// Orders the steps of a group, which times cannot do.
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
    #[prost(uint64, optional, tag = "2")]
    pub(super) from: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    pub(super) to: Option<u64>,
    #[prost(string, tag = "4")]
    pub(super) member: String,
    #[prost(int64, tag = "5")]
    pub(super) began_at_ms: i64,
    #[prost(int64, tag = "6")]
    pub(super) ended_at_ms: i64,
    #[prost(bool, tag = "7")]
    pub(super) is_seek: bool,
}

/// What the last seek has replaced in one partition.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Replaced {
    #[prost(message, required, tag = "1")]
    pub(super) partition: TopicPartition,
    #[prost(message, optional, tag = "2")]
    pub(super) position: Option<PartitionOffset>,
}

impl Command {
    pub(super) fn new(metadata_seen: u64, groups: Vec<GroupFacts>) -> Command {
        Command { version: FORMAT_VERSION, metadata_seen, groups }
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Result<Command, DecodeError> {
        let command = Command::decode(bytes)?;
        if command.version != FORMAT_VERSION {
            return Err(DecodeError::Version { found: command.version });
        }
        for field in command.groups.iter().flat_map(|group| &group.facts) {
            match &field.fact {
                None => return Err(DecodeError::Missing { field: "a fact about a group" }),
                Some(Fact::Group(info)) if !GroupKind::is_valid(info.kind) => {
                    return Err(DecodeError::Missing { field: "a group" });
                }
                Some(Fact::Transaction(info)) if !TransactionPhase::is_valid(info.phase) => {
                    return Err(DecodeError::Missing { field: "a transaction" });
                }
                Some(_) => {}
            }
        }
        Ok(command)
    }
}

impl GroupFacts {
    pub(super) fn new(group: &str, facts: impl IntoIterator<Item = Fact>) -> GroupFacts {
        GroupFacts { group: group.to_owned(), facts: facts.into_iter().map(FactField::from).collect() }
    }

    pub(super) fn facts(&self) -> impl Iterator<Item = &Fact> {
        self.facts.iter().filter_map(|field| field.fact.as_ref())
    }
}

impl From<Fact> for FactField {
    fn from(fact: Fact) -> FactField {
        FactField { fact: Some(fact) }
    }
}
