//! The requests and replies of Kafka's classic protocol, in which one member assigns the partitions of all.
//!
//! Like the other requests, the types are their own wire format, and some are part of the log.

use super::Profile;
use bytes::Bytes;

messages! {
    /// A request to be a member of the group's next generation or, if nothing has changed, of the present one. It may
    /// be repeated after an unknown outcome.
    pub struct Join {
        /// The group. The first join creates it.
        pub group: String = 1,
        /// The member's id, drawn by the caller: 1 to 64 bytes. Without an instance name, an unknown id is a new
        /// member, unless the coordinator's leader remembers having removed it.
        pub member: String = 2,
        /// Whether the id was drawn for this request. Only then does a static member take over its instance name, which
        /// fences the member that had it.
        pub is_new: bool = 3,
        /// Who the member is. The rebalance timeout is how long the group waits for its join, and then for its sync. It
        /// is brought into the range of session timeouts; 0: the session timeout.
        pub profile: Profile = 4,
        /// What the group is for, e.g. `consumer`. All members must have the same.
        pub protocol_type: String = 5,
        /// The protocols that the member supports, the preferred one first. All members must have one in common.
        pub protocols: Vec<Protocol> = 6,
        /// Whether the broker repeats this join after `Reply::Pending`. It then neither adds nor changes a member, so
        /// it cannot take back what a later request has done.
        pub is_repeat: bool = 7,
        /// Whether the id is too old to be that of a new member. The member is then refused if it is unknown.
        pub is_returning: bool = 8,
    }

    /// A way to assign, e.g. `range`.
    pub struct Protocol {
        /// The protocol's name.
        pub name: String = 1,
        /// What the member tells the group's leader if this protocol is chosen.
        pub metadata: Bytes = 2,
    }

    /// The generation that a member has joined.
    pub struct Joined {
        /// The generation's number.
        pub generation: i32 = 1,
        /// The members' protocol type.
        pub protocol_type: String = 2,
        /// The protocol that most members prefer, of those that all support.
        pub protocol: String = 3,
        /// The member that assigns.
        pub leader: String = 4,
        /// All members, by id. Empty unless the reply is for the leader.
        pub members: Vec<JoinedMember> = 5,
        /// Whether the reply is for a static leader that has come back. The assignments stand, and new ones are
        /// ignored.
        pub skip_assignment: bool = 6,
    }

    /// A member as the group's leader sees it.
    pub struct JoinedMember {
        /// The member's id.
        pub id: String = 1,
        /// The name of a static member; empty: none.
        pub instance: String = 2,
        /// The member's metadata for the chosen protocol.
        pub metadata: Bytes = 3,
    }

    /// A request for the member's assignment in a generation. It may be repeated after an unknown outcome.
    pub struct SyncAssignment {
        /// The group.
        pub group: String = 1,
        /// The member's id.
        pub member: String = 2,
        /// The name of a static member; empty: not checked.
        pub instance: String = 3,
        /// The generation that the member has joined.
        pub generation: i32 = 4,
        /// The generation's protocol type; empty: not checked.
        pub protocol_type: String = 5,
        /// The generation's protocol; empty: not checked.
        pub protocol: String = 6,
        /// The assignments of all members. Only the leader's first ones count. A member that is left out gets no bytes.
        pub assignments: Vec<MemberAssignment> = 7,
        /// See [`Profile::user`].
        pub user: String = 8,
    }

    /// What the group's leader tells one member.
    pub struct MemberAssignment {
        /// The member's id.
        pub member: String = 1,
        /// The member's assignment.
        pub assignment: Bytes = 2,
    }

    /// A member's assignment in a generation.
    pub struct Synced {
        /// The generation's protocol type.
        pub protocol_type: String = 1,
        /// The generation's protocol.
        pub protocol: String = 2,
        /// What the leader has sent for the member.
        pub assignment: Bytes = 3,
    }

    /// A classic member's sign of life. REBALANCE_IN_PROGRESS tells the member to join again.
    pub struct ClassicHeartbeat {
        /// The group.
        pub group: String = 1,
        /// The member's id.
        pub member: String = 2,
        /// The name of a static member; empty: not checked.
        pub instance: String = 3,
        /// The generation that the member has joined.
        pub generation: i32 = 4,
        /// See [`Profile::user`].
        pub user: String = 5,
    }

    /// A request to remove a classic member, even a static one.
    pub struct ClassicLeave {
        /// The group.
        pub group: String = 1,
        /// The member's id; empty: the member with the instance name.
        pub member: String = 2,
        /// The name of a static member; empty: not checked.
        pub instance: String = 3,
        /// See [`Profile::user`].
        pub user: String = 4,
    }
}
