//! The requests and replies of Kafka's classic protocol, in which one member assigns the partitions of all.
//!
//! Like the other requests, the types are their own wire format, and some are part of the log.

use super::Profile;
use bytes::Bytes;

/// A request to be a member of the group's next generation or, if nothing has changed, of the present one. It may be
/// repeated after an unknown outcome.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Join {
    /// The group. The first join creates it.
    #[prost(string, tag = "1")]
    pub group: String,
    /// The member's id, drawn by the caller: 1 to 64 bytes. Without an instance name, an unknown id is a new member,
    /// unless the coordinator's leader remembers having removed it.
    #[prost(string, tag = "2")]
    pub member: String,
    /// Whether the id was drawn for this request. Only then does a static member take over its instance name, which
    /// fences the member that had it.
    #[prost(bool, tag = "3")]
    pub is_new: bool,
    /// Who the member is. The rebalance timeout is how long the group waits for its join, and then for its sync. It is
    /// brought into the range of session timeouts; 0: the session timeout.
    #[prost(message, required, tag = "4")]
    pub profile: Profile,
    /// What the group is for, e.g. `consumer`. All members must have the same.
    #[prost(string, tag = "5")]
    pub protocol_type: String,
    /// The protocols that the member supports, the preferred one first. All members must have one in common.
    #[prost(message, repeated, tag = "6")]
    pub protocols: Vec<Protocol>,
    /// Whether the broker repeats this join after `Reply::Pending`. It then neither adds nor changes a member, so it
    /// cannot take back what a later request has done.
    #[prost(bool, tag = "7")]
    pub is_repeat: bool,
    /// Whether the id is too old to be that of a new member. The member is then refused if it is unknown.
    #[prost(bool, tag = "8")]
    pub is_returning: bool,
}

/// A way to assign, e.g. `range`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Protocol {
    /// The protocol's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// What the member tells the group's leader if this protocol is chosen.
    #[prost(bytes = "bytes", tag = "2")]
    pub metadata: Bytes,
}

/// The generation that a member has joined.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Joined {
    /// The generation's number.
    #[prost(int32, tag = "1")]
    pub generation: i32,
    /// The members' protocol type.
    #[prost(string, tag = "2")]
    pub protocol_type: String,
    /// The protocol that most members prefer, of those that all support.
    #[prost(string, tag = "3")]
    pub protocol: String,
    /// The member that assigns.
    #[prost(string, tag = "4")]
    pub leader: String,
    /// All members, by id. Empty unless the reply is for the leader.
    #[prost(message, repeated, tag = "5")]
    pub members: Vec<JoinedMember>,
    /// Whether the reply is for a static leader that has come back. The assignments stand, and new ones are ignored.
    #[prost(bool, tag = "6")]
    pub skip_assignment: bool,
}

/// A member as the group's leader sees it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct JoinedMember {
    /// The member's id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The name of a static member; empty: none.
    #[prost(string, tag = "2")]
    pub instance: String,
    /// The member's metadata for the chosen protocol.
    #[prost(bytes = "bytes", tag = "3")]
    pub metadata: Bytes,
}

/// A request for the member's assignment in a generation. It may be repeated after an unknown outcome.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SyncAssignment {
    /// The group.
    #[prost(string, tag = "1")]
    pub group: String,
    /// The member's id.
    #[prost(string, tag = "2")]
    pub member: String,
    /// The name of a static member; empty: not checked.
    #[prost(string, tag = "3")]
    pub instance: String,
    /// The generation that the member has joined.
    #[prost(int32, tag = "4")]
    pub generation: i32,
    /// The generation's protocol type; empty: not checked.
    #[prost(string, tag = "5")]
    pub protocol_type: String,
    /// The generation's protocol; empty: not checked.
    #[prost(string, tag = "6")]
    pub protocol: String,
    /// The assignments of all members. Only the leader's first ones count. A member that is left out gets no bytes.
    #[prost(message, repeated, tag = "7")]
    pub assignments: Vec<MemberAssignment>,
    /// See [`Profile::user`].
    #[prost(string, tag = "8")]
    pub user: String,
}

/// What the group's leader tells one member.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberAssignment {
    /// The member's id.
    #[prost(string, tag = "1")]
    pub member: String,
    /// The member's assignment.
    #[prost(bytes = "bytes", tag = "2")]
    pub assignment: Bytes,
}

/// A member's assignment in a generation.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Synced {
    /// The generation's protocol type.
    #[prost(string, tag = "1")]
    pub protocol_type: String,
    /// The generation's protocol.
    #[prost(string, tag = "2")]
    pub protocol: String,
    /// What the leader has sent for the member.
    #[prost(bytes = "bytes", tag = "3")]
    pub assignment: Bytes,
}

/// A classic member's sign of life. REBALANCE_IN_PROGRESS tells the member to join again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClassicHeartbeat {
    /// The group.
    #[prost(string, tag = "1")]
    pub group: String,
    /// The member's id.
    #[prost(string, tag = "2")]
    pub member: String,
    /// The name of a static member; empty: not checked.
    #[prost(string, tag = "3")]
    pub instance: String,
    /// The generation that the member has joined.
    #[prost(int32, tag = "4")]
    pub generation: i32,
    /// See [`Profile::user`].
    #[prost(string, tag = "5")]
    pub user: String,
}

/// A request to remove a classic member, even a static one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClassicLeave {
    /// The group.
    #[prost(string, tag = "1")]
    pub group: String,
    /// The member's id; empty: the member with the instance name.
    #[prost(string, tag = "2")]
    pub member: String,
    /// The name of a static member; empty: not checked.
    #[prost(string, tag = "3")]
    pub instance: String,
    /// See [`Profile::user`].
    #[prost(string, tag = "4")]
    pub user: String,
}
