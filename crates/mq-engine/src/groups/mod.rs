//! Consumer groups and their committed offsets. Each group belongs to one *coordinator*, a state machine on a quorum.
//!
//! - `leader` has the rules. It judges requests on a draft of the state, and records what it decides as facts.
//! - `command` is the format of the facts; `state`, `group`, `places` and `charges` store them, on every replica.
//! - Coordinators also decide transactions: `transaction` has their requests, and `transactions` their state.
//! - `coordinator` runs all that on the Raft log, and holds back each reply until what it rests on is committed.

mod assignor;
mod backup;
mod charges;
mod classic;
mod classic_consumer;
mod command;
mod coordinator;
mod group;
mod leader;
mod options;
mod orphans;
mod patterns;
mod places;
mod reply;
mod request;
mod state;
mod subscription;
mod transaction;
mod transactions;
mod validate;

pub use backup::{HeldCommits, HoldCommits, SavedGroup, SavedGroups};
pub use classic::{
    ClassicHeartbeat, ClassicLeave, Join, Joined, JoinedMember, MemberAssignment, Protocol, SyncAssignment,
    Synced,
};
pub(crate) use coordinator::{Coordinator, empty_snapshot};
pub use options::{Options, STATE_BYTES_MAX};
pub use orphans::{orphan_outcome_in_group, orphan_outcome_in_partition};
pub use patterns::{compile_filter, may_fold_unicode};
pub use reply::{
    Assignment, Changes, CommittedOffset, GroupDescription, GroupKind, GroupPage, HeartbeatReply,
    HeldPartition, MemberDescription, OffsetChange, Offsets, Reply,
};
pub use request::{
    Commit, Delete, DeleteOffsets, Describe, FetchOffsets, Heartbeat, History, Leave, List, Owned,
    PartitionOffset, Profile, RemoveMember, Request, Seek, Subscription, TopicPartition, Undo,
};
pub use transaction::{
    Action, End, Ending, Endings, Enlist, Init, Marker, Participants, Producer, StageOffsets,
    TransactionDescription, TransactionInfo, TransactionPage, TransactionPhase, TransactionRequest,
};
pub use validate::{METADATA_BYTES_MAX, SUBSCRIBED_TOPICS_MAX};
