//! Consumer groups and their committed offsets.

mod options;
mod reply;
mod request;

pub use options::{Options, STATE_BYTES_MAX};
pub use reply::{
    Assignment, Changes, CommittedOffset, GroupDescription, GroupKind, GroupPage, HeartbeatReply,
    HeldPartition, MemberDescription, OffsetChange, Offsets, Reply,
};
pub use request::{
    Commit, Delete, Describe, FetchOffsets, Heartbeat, History, Leave, List, Owned, PartitionOffset, Profile,
    RemoveMember, Request, Seek, Subscription, TopicPartition, Undo,
};
