//! The requests and replies of Kafka's classic protocol, in which one member assigns the partitions of all.
//!
//! Like the other requests, the types are their own wire format, and some are part of the log.

pub use crate::store::groups::{
    ClassicHeartbeat, ClassicLeave, Join, Joined, JoinedMember, MemberAssignment, Protocol, SyncAssignment,
    Synced,
};
