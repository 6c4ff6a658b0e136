//! Events for the operator: changes of state that the broker writes to its own log.
//!
//! The broker works the same if nobody reads them. There are no events for single requests, so the log stays readable.

use mq_model::shares::Warning;
use mq_types::healing::Hole;
use mq_types::persist::LostReason;
use mq_types::{BrokerId, Index, Offset, QuorumId, ReplicaId, SegmentNumber, Term};

/// A change of state that an operator may want to know of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This broker's replica has become the leader.
    BecameLeader {
        /// The quorum.
        quorum: QuorumId,
        /// The term in which it leads.
        term: Term,
    },
    /// This broker's replica no longer leads.
    SteppedDown {
        /// The quorum.
        quorum: QuorumId,
        /// The present term.
        term: Term,
        /// The new leader, if it is known.
        leader: Option<BrokerId>,
    },
    /// The members of a quorum have changed, and the new members are durable here.
    MembersChanged {
        /// The quorum.
        quorum: QuorumId,
        /// The voters.
        voters: Vec<ReplicaId>,
        /// The learners, which receive the log without a vote.
        learners: Vec<ReplicaId>,
    },
    /// An install snapshot has replaced a replica's log: the replica lacked entries that its leader has trimmed.
    SnapshotInstalled {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The last index before the new log.
        index: Index,
    },
    /// A replica was created. Unless it belongs to quorum 0, it waits for the controller to accept it.
    Created {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// The controller has accepted a replica: it votes and acknowledges from now on.
    Accepted {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// A replica was deleted from this broker for ever.
    ReplicaDeleted {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// An operator has given up the other replicas, and this one becomes the only voter.
    TookOver {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The end of its log.
        next_offset: Offset,
    },
    /// A replica that is being deleted may have the last copy of committed records, so its files are kept.
    Quarantined {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// Records were deleted, by retention or by request.
    Trimmed {
        /// The partition.
        quorum: QuorumId,
        /// The new log start.
        log_start: Offset,
    },
    /// A replica is lost: it neither votes nor acknowledges any more, and has to be replaced.
    Lost {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The reason.
        reason: LostReason,
    },
    /// A replica is damaged: an entry of its log is corrupt, but the log's end is intact. The replica goes on working.
    Damaged {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// A damaged segment has left a replica's log: it was rewritten, or trimmed.
    SegmentHealed {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The damaged segment.
        segment: SegmentNumber,
    },
    /// A damaged replica is sound again, durably.
    Healed {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// All other members, if there are any, have answered that they have no good copy of a corrupt entry. The replica
    /// stays damaged until one has, or the records are deleted. Reported once for each hole.
    NoGoodCopy {
        /// The quorum.
        quorum: QuorumId,
        /// The damaged replica.
        replica: ReplicaId,
        /// The damaged segment.
        segment: SegmentNumber,
        /// The corrupt entries. The first of them has no good copy.
        hole: Hole,
    },
    /// Corruption has hidden entries or a snapshot from a replica, which asks the other members for their state.
    StateIncomplete {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// A replica's state is complete again.
    StateRefilled {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// Whose state it has adopted. The replica itself, if it has replayed its healed log.
        from: ReplicaId,
    },
    /// A replica can get no complete state. That of a partition goes on with what it has; any other is lost.
    StateGivenUp {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// A replica cannot rebuild its producer table: a frame or its snapshot is corrupt, or an operator has cut its log.
    /// While it leads, the producers that it has forgotten need new ids.
    ProducersForgotten {
        /// The partition.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The producers of the records before this offset are forgotten.
        before: Offset,
    },
    /// A peer's message was refused, and had no effect.
    MessageRefused {
        /// The quorum.
        quorum: QuorumId,
        /// The sender.
        from: ReplicaId,
        /// What is wrong with the message.
        problem: String,
    },
    /// The shared limits of a quorum that are near have changed, or their numbers have.
    LimitsNear {
        /// The controller, or a coordinator.
        quorum: QuorumId,
        /// All that are near now.
        warnings: Vec<Warning>,
    },
    /// A coordinator has refused a request for lack of room. Reported at most once a minute.
    CoordinatorFull {
        /// The coordinator.
        quorum: QuorumId,
        /// What the client was told, if its protocol has room for a text.
        problem: String,
    },
    /// See `next_level`.
    #[cfg(mq_next_level)]
    NextLevelUsed,
    /// The wall clock has jumped, perhaps while the broker was down. Nothing is deleted by age until the clock has run
    /// steadily for a while.
    ClockJumped {
        /// How far the clock is ahead of the expected time, in ms; negative: behind.
        ahead_ms: i64,
        /// For how long nothing is deleted by age, in ms.
        pause_ms: u64,
    },
}
