//! Requests to an engine, and its replies, independent of any network protocol.
//!
//! The shell has already translated names into ids, and sends each request to the shard that holds the quorum.

mod error;
mod error_details;
mod isolation;
mod retry;
mod size_limit;
mod typed;

pub use error::Error;
pub use error_details::invalid;
pub use isolation::Isolation;
pub use retry::{NO_LEADER_RETRY_MS, RETRY_SOON_MS};
pub use size_limit::SizeLimit;
pub use typed::{GroupCall, QueueCall};

use crate::keys::{FindKeys, FoundKeys};
use crate::schedules::{LastTick, OfferTick};
use crate::{controller, groups, queues};
use mq_types::batch::ValidatedBatch;
use mq_types::{BrokerId, Offset, QuorumId, Term};

/// When a producer gets its reply. The setting does not change how durable the records become.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acks {
    /// Reply when the leader has accepted the batch.
    None,
    /// Reply when the batch is synced on the leader.
    Leader,
    /// Reply when the batch is synced on a majority of the replicas.
    #[default]
    Majority,
}

/// How durable a batch was when the reply was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Accepted by the leader. The batch may still be lost.
    None,
    /// Synced on the leader.
    LeaderFsync,
    /// Synced on a majority of the replicas.
    MajorityFsync,
}

/// A request to one engine.
#[derive(Debug)]
pub enum Request {
    /// Append a batch to a partition.
    Produce(Produce),
    /// Look up idempotency keys in a partition.
    FindKeys(FindKeys),
    /// Append the record of a schedule's tick.
    OfferTick(Box<OfferTick>),
    /// Look up the last ticks of schedules in their partition.
    LastTicks {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The names of the schedules.
        schedules: Vec<String>,
    },
    /// Confirm that this replica still leads, and return the partition's present high watermark.
    ReadIndex {
        /// The partition's quorum.
        quorum: QuorumId,
    },
    /// Delete a partition's oldest records by raising its log start.
    DeleteRecords {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The new log start; `None`: the high watermark.
        before: Option<Offset>,
        /// Only check the request.
        validate_only: bool,
    },
    /// Append the marker of a transaction, unless the partition has it. May be repeated.
    Mark {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The marker.
        marker: groups::Marker,
    },
    /// End a transaction that no coordinator is going to end. Refused if its producer has written or ended anything
    /// since it was `seen`, because the marker would then end a transaction that a coordinator knows.
    EndOrphan {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The producer, as it was before the coordinators were asked.
        seen: ProducerState,
        /// Whether to commit.
        is_commit: bool,
    },
    /// List the producers that a partition remembers.
    Producers {
        /// The partition's quorum.
        quorum: QuorumId,
    },
    /// Make another replica the leader. It stays the leader, even if it is not the preferred one, until the next
    /// election or until the preferred leader changes.
    TransferLeader {
        /// The quorum.
        quorum: QuorumId,
        /// The broker of the new leader; `None`: the best of the other replicas.
        to: Option<BrokerId>,
        /// Only check the request.
        validate_only: bool,
    },
    /// Ask a partition about one of its queues.
    Queue {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The request.
        request: queues::Request,
    },
    /// Append records again, so that their old place in the log can be trimmed. Queues go on knowing them by their old
    /// offsets. The reply is a [`queues::Reply::Changed`].
    Copy {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The records' offsets, ascending.
        originals: Vec<u64>,
        /// One copy of each, in that order, without a producer.
        batch: ValidatedBatch,
    },
    /// Delete settled records of a topic with `cleanup.policy=acked`, after the coordinators were asked which of them groups
    /// have yet to read. The reply is a [`Reply::Deleted`] that does not wait for the deletion.
    CleanUp {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The offset below which all records were settled before the coordinators were asked.
        settled_until: Offset,
        /// The lowest position of any group in the partition; `None`: no group reads it.
        unread_from: Option<Offset>,
    },
    /// Take a step of a backup or a restore.
    Archive {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The step.
        request: crate::archive::Request,
    },
    /// Change the cluster's metadata (shard 0 only).
    Controller(controller::Request),
    /// Ask a coordinator of consumer groups.
    Group {
        /// The coordinator's quorum.
        quorum: QuorumId,
        /// The user whose share of the coordinator the request takes; empty: none.
        charged_to: String,
        /// The request.
        request: groups::Request,
    },
}

impl Request {
    /// The quorum whose leader answers the request.
    pub fn quorum(&self) -> QuorumId {
        match self {
            Request::Produce(Produce { quorum, .. })
            | Request::FindKeys(FindKeys { quorum, .. })
            | Request::ReadIndex { quorum }
            | Request::LastTicks { quorum, .. }
            | Request::Mark { quorum, .. }
            | Request::Producers { quorum }
            | Request::EndOrphan { quorum, .. }
            | Request::DeleteRecords { quorum, .. }
            | Request::Group { quorum, .. }
            | Request::Queue { quorum, .. }
            | Request::Copy { quorum, .. }
            | Request::CleanUp { quorum, .. }
            | Request::Archive { quorum, .. }
            | Request::TransferLeader { quorum, .. } => *quorum,
            Request::OfferTick(offer) => offer.produce.quorum,
            Request::Controller(_) => QuorumId::CONTROLLER,
        }
    }
}

/// A batch to append to the partition of a quorum.
#[derive(Debug)]
pub struct Produce {
    /// The partition's quorum.
    pub quorum: QuorumId,
    /// The batch, validated.
    pub batch: ValidatedBatch,
    /// When the producer wants the reply.
    pub acks: Acks,
    /// If given, the batch is appended only if this is the partition's next offset.
    pub expected_next_offset: Option<Offset>,
}

/// The reply to a request, or the error.
pub type Outcome = Result<Reply, Error>;

/// The reply to a request that has succeeded.
#[derive(Clone, Debug)]
pub enum Reply {
    /// The reply to [`Request::Produce`].
    Produced(Produced),
    /// The reply to [`Request::FindKeys`].
    FoundKeys(FoundKeys),
    /// A reply to [`Request::OfferTick`]: the tick is committed, with its record unless it was skipped.
    Ticked,
    /// A reply to [`Request::OfferTick`]: nothing was appended, because the schedule's last tick is this one.
    OtherLastTick(Option<i64>),
    /// The reply to [`Request::LastTicks`], without the schedules that have had no tick.
    LastTicks(Vec<LastTick>),
    /// The reply to [`Request::ReadIndex`].
    ReadIndex {
        /// The log start: the first offset that can still be read.
        log_start: Offset,
        /// The high watermark. Everything that was committed when the request came is below it.
        high_watermark: Offset,
        /// The leader's term.
        term: Term,
    },
    /// The reply to [`Request::DeleteRecords`].
    Deleted {
        /// The new log start; with `validate_only`, the one that would be set.
        log_start: Offset,
    },
    /// The reply to [`Request::Mark`] and [`Request::EndOrphan`]: the marker is committed.
    Marked,
    /// The reply to [`Request::Producers`].
    Producers(Vec<ProducerState>),
    /// The reply to [`Request::TransferLeader`].
    Transferred {
        /// The broker that leads now; with `validate_only`, the one that would.
        leader: BrokerId,
    },
    /// The reply to [`Request::Controller`].
    Controller(controller::Reply),
    /// The reply to [`Request::Group`].
    Group(groups::Reply),
    /// The reply to [`Request::Queue`] and [`Request::Copy`].
    Queue(queues::Reply),
    /// The reply to [`Request::Archive`].
    Archive(crate::archive::Reply),
}

/// The result of a produce request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produced {
    /// The first record's offset; the others follow without gaps. `None` with [`Acks::None`].
    pub base_offset: Option<Offset>,
    /// The number of records in the batch.
    pub record_count: u32,
    /// The leader's term.
    pub term: Term,
    /// Whether an idempotent producer had sent the batch before. It was not appended again.
    pub is_duplicate: bool,
    /// How durable the batch is.
    pub durability: Durability,
    /// The log start: the first offset that can still be read.
    pub log_start: Offset,
    /// The high watermark: the offset after the last committed record.
    pub high_watermark: Offset,
}

/// What a partition remembers of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerState {
    /// The producer's id.
    pub id: i64,
    /// The epoch of its last batch.
    pub epoch: i16,
    /// The sequence number of its last record; `None`: forgotten.
    pub last_sequence: Option<i32>,
    /// About when its last batch was appended, in ms since the Unix epoch. Too late if the partition was idle since.
    pub appended_at_ms: i64,
    /// Where its open transaction begins, if it has one.
    pub open_from: Option<Offset>,
}

/// Identifies a request between the shell and one engine; unique while the request is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

#[cfg(test)]
mod tests;
