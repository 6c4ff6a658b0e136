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

messages! {
    /// An entry or a snapshot.
    pub(super) struct Command {
        pub(super) version: u32 = 1,
        /// The revision of the newest image that any fact up to here rests on.
        pub(super) metadata_seen: u64 = 2,
        pub(super) groups: Vec<GroupFacts> = 3,
    }

    pub(super) struct GroupFacts {
        pub(super) group: String = 1,
        pub(super) facts: Vec<FactField> = 2,
    }

    pub(super) struct FactField {
        #[prost(
            oneof = "Fact",
            tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 16, 17, 32, 33, 34, 35, 36"
        )]
        fact: Option<Fact>,
    }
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

messages! {
    /// A producer's last transaction in a group.
    pub(super) struct Staged {
        pub(super) producer_id: i64 = 1,
        pub(super) number: i32 = 2,
        /// Whether the marker has come. There are no offsets then.
        pub(super) has_ended: bool = 3,
        pub(super) offsets: Vec<PartitionOffset> = 4,
        pub(super) member: String = 5,
        pub(super) at_ms: i64 = 6,
        /// For the partitions that another open transaction had staged before, by partition. The others have rank 0.
        pub(super) ranks: Vec<StagedRank> = 7,
    }

    /// Of two transactions that have staged an offset for a partition, the later one has the higher rank.
    #[derive(Copy)]
    pub(super) struct StagedRank {
        pub(super) partition: TopicPartition = 1,
        pub(super) rank: u64 = 2,
    }

    #[derive(Copy)]
    pub(super) struct GroupInfo {
        #[prost(enumeration = "GroupKind", tag = "1")]
        pub(super) kind: i32,
        /// The highest epoch that any member has had. So a member that joins again gets none of its earlier epochs.
        pub(super) epoch: i32 = 2,
        /// Whether members or subscriptions have changed since the last complete rebalance. A classic group then waits
        /// for its members to join.
        pub(super) needs_rebalance: bool = 3,
        pub(super) rebalance_count: u64 = 4,
        pub(super) changed_at_ms: i64 = 5,
        /// The number of the newest step in the histories of all partitions.
        pub(super) last_step: u64 = 6,
        /// Whether a classic group waits for the assignments of its generation.
        pub(super) is_syncing: bool = 7,
    }

    pub(super) struct Member {
        pub(super) id: String = 1,
        pub(super) session: u64 = 2,
        /// The epoch with which the session began. Requests with a lower one are from an earlier session. For a classic
        /// member of a mixed group, its generation.
        pub(super) first_epoch: i32 = 3,
        /// In a classic group, the member's generation; 0: it has yet to get into one.
        pub(super) epoch: i32 = 4,
        /// With the timeouts that are in force: a leader with other defaults must not cut a lease short.
        pub(super) profile: Profile = 5,
        pub(super) subscription: Subscription = 6,
        pub(super) joined_at_ms: i64 = 7,
        /// Whether this is a static member that has left and wants to come back.
        pub(super) is_away: bool = 8,
        /// This field and the following ones are empty unless the member is a classic one.
        pub(super) protocol_type: String = 9,
        pub(super) protocols: Vec<Protocol> = 10,
        pub(super) assignment: Bytes = 11,
    }

    /// What the members of a classic group are told when all have joined.
    pub(super) struct Generation {
        /// The group's epoch when the generation began; 0: the group has had none.
        pub(super) number: i32 = 1,
        pub(super) protocol_type: String = 2,
        pub(super) protocol: String = 3,
        /// The member that assigns.
        pub(super) leader: String = 4,
    }

    /// What the leader of a classic group has assigned to its members.
    pub(super) struct Assignments {
        pub(super) assignments: Vec<MemberAssignment> = 1,
    }

    pub(super) struct Partitions {
        pub(super) partitions: Vec<TopicPartition> = 1,
    }

    /// A member is gone.
    pub(super) struct Removal {
        pub(super) member: String = 1,
        /// The member that holds its partitions now, and leads a classic group if this one did; empty: none.
        pub(super) successor: String = 2,
    }

    /// Partitions are given, revoked, given back or released.
    pub(super) struct Moves {
        pub(super) held: Vec<Holding> = 1,
        /// The partitions that nobody holds any more.
        pub(super) freed: Vec<TopicPartition> = 2,
        /// The members whose assignment changes.
        pub(super) members: Vec<String> = 3,
        /// The new epoch of these members.
        pub(super) epoch: i32 = 4,
    }

    /// The one member that may read and commit a partition.
    pub(super) struct Holding {
        pub(super) partition: TopicPartition = 1,
        pub(super) topic_name: String = 2,
        /// See [`super::HeldPartition::is_new`].
        pub(super) is_new: bool = 3,
        pub(super) member: String = 4,
        /// The member's first epoch with the partition.
        pub(super) since_epoch: i32 = 5,
        /// The member's first epoch in which it is to give the partition up; `None`: it is not.
        pub(super) revoked_epoch: Option<i32> = 6,
        /// The member that gets the partition once it is released; empty: none.
        pub(super) successor: String = 7,
        pub(super) changed_at_ms: i64 = 8,
    }

    /// The group has subscribed to a name or a pattern for the first time.
    pub(super) struct FirstSubscribed {
        /// The name of a topic, a pattern after a slash, or `share:` and the topic of a share group.
        pub(super) key: String = 1,
        /// Quorum ids ascend, so the partitions with at least this one were created later.
        pub(super) next_quorum: u64 = 2,
    }

    pub(super) struct NewOffsets {
        pub(super) offsets: Vec<PartitionOffset> = 1,
        pub(super) member: String = 2,
        pub(super) at_ms: i64 = 3,
        /// How long the histories of these partitions may grow.
        pub(super) steps_max: u32 = 4,
    }

    /// A group's place in one partition, and how it got there.
    pub(super) struct Place {
        pub(super) partition: TopicPartition = 1,
        /// `None`: an undo has removed the offset.
        pub(super) position: Option<PartitionOffset> = 2,
        pub(super) committed_at_ms: i64 = 3,
        /// The oldest step first.
        pub(super) history: Vec<Step> = 4,
    }

    /// A seek, or one or more commits in a row.
    pub(super) struct Step {
        /// Orders the steps of a group, which times cannot do.
        pub(super) number: u64 = 1,
        pub(super) from: Option<u64> = 2,
        pub(super) to: Option<u64> = 3,
        pub(super) member: String = 4,
        pub(super) began_at_ms: i64 = 5,
        pub(super) ended_at_ms: i64 = 6,
        pub(super) is_seek: bool = 7,
    }

    /// What the last seek has replaced in one partition.
    pub(super) struct Replaced {
        pub(super) partition: TopicPartition = 1,
        pub(super) position: Option<PartitionOffset> = 2,
    }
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
