//! What can be asked of the coordinator of a group or a transaction, its replies, and what it stores. The rules are in
//! `mq-groups`.

pub mod facts;
pub mod keys;
mod reply;
mod request;
mod transaction;

pub use crate::store::groups::reply::Reply;
pub use crate::store::groups::request::Request;
pub use crate::store::groups::transaction_request::Action;
pub use crate::store::groups::{
    Assignment, Changes, ClassicHeartbeat, ClassicLeave, Commit, CommittedOffset, Delete, DeleteOffsets,
    Describe, End, Ending, Endings, Enlist, FetchOffsets, GroupDescription, GroupKind, GroupPage, Heartbeat,
    HeartbeatReply, HeldCommits, HeldPartition, History, HoldCommits, Init, Join, Joined, JoinedMember,
    Leave, List, Marker, MemberAssignment, MemberDescription, OffsetChange, Offsets, Owned, Participants,
    PartitionOffset, Producer, Profile, Protocol, RemoveMember, SavedGroup, SavedGroups, Seek, StageOffsets,
    Subscription, SyncAssignment, Synced, TopicPartition, TransactionDescription, TransactionInfo,
    TransactionPage, TransactionPhase, TransactionRequest, Undo,
};
pub use request::{METADATA_BYTES_MAX, SUBSCRIBED_TOPICS_MAX};
