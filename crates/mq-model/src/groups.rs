//! What can be asked of the coordinator of a group or a transaction, its replies, and what it stores. The rules are in
//! `mq-groups`.

pub mod facts;
pub mod keys;
mod reply;
mod request;
mod transaction;

pub use crate::store::groups::reply::Reply;
pub use crate::store::groups::request::Request;
pub use crate::store::groups::self_assigned::MemberAction;
pub use crate::store::groups::transaction_request::Action;
pub use crate::store::groups::{
    Assignment, Changes, ClassicHeartbeat, ClassicLeave, Commit, CommittedOffset, Delete, DeleteOffsets,
    Describe, End, Ending, Endings, Enlist, FetchOffsets, GroupDescription, GroupKind, GroupPage, Heartbeat,
    HeartbeatReply, HeldCommits, HeldPartition, History, HoldCommits, Init, Join, Joined, JoinedMember,
    Leave, List, LowestPositions, Marker, MemberAssignment, MemberDescription, OffsetChange, Offsets, Owned,
    Participants, PartitionLocks, PartitionOffset, PermittedTopics, Positions, Producer, Profile, Protocol,
    RemoveMember, Roster, SavedGroup, SavedGroups, Seek, SelfAssigned, StageOffsets, Subscription,
    SyncAssignment, Synced, TopicPartition, TransactionDescription, TransactionInfo, TransactionPage,
    TransactionPhase, TransactionRequest, Undo,
};
pub use request::{
    GROUP_POSITIONS, LONG_REBALANCES, MEMBER_ID_BYTES_MAX, METADATA_BYTES_MAX, OFFSETS_VERSIONS,
    SUBSCRIBED_TOPICS_MAX,
};
