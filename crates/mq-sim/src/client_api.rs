//! Requests of clients to a broker, and the responses.

use mq_model::api::{Error, Outcome, Produce};
use mq_model::{controller, groups, queues};
use mq_types::{Batch, BrokerId, Offset, QuorumId, Term};

/// A client's request.
#[derive(Debug)]
pub(crate) enum ClientRequest {
    /// Append a batch.
    Produce(Produce),
    /// Append a batch in this term or not at all, as one that a broker forwards.
    ProduceInTerm(Produce, Term),
    /// Look up idempotency keys.
    FindKeys(mq_model::keys::FindKeys),
    /// Read from an offset on.
    Fetch {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The first offset to read.
        from: Offset,
        /// The size limit of the response, in bytes.
        bytes_max: usize,
        /// Whether a replica that does not lead may answer.
        from_any: bool,
    },
    /// Ask for the high watermark.
    Latest {
        /// The partition's quorum.
        quorum: QuorumId,
    },
    /// Delete the records below an offset.
    DeleteRecords {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The new log start; `None` stands for the high watermark.
        before: Option<Offset>,
    },
    /// Make another replica the leader.
    TransferLeader {
        /// The quorum.
        quorum: QuorumId,
        /// The new leader's broker; `None`: the leader chooses.
        to: Option<BrokerId>,
    },
    /// Ask the coordinator of a group.
    Group {
        /// The coordinator's quorum.
        quorum: QuorumId,
        /// The request.
        request: Box<groups::Request>,
    },
    /// End a transaction in a partition.
    Mark {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The marker.
        marker: groups::Marker,
    },
    /// Ask a partition about one of its queues.
    Queue {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The request.
        request: queues::Request,
    },
    /// Append records of a queue again.
    Copy {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The offset and the location of each record.
        records: Vec<(u64, u64)>,
    },
    /// Delete the settled records that all groups have read.
    CleanUp {
        /// The partition's quorum.
        quorum: QuorumId,
        /// As the leader has asked.
        settled_until: Offset,
        /// The lowest position of any group.
        unread_from: Option<Offset>,
    },
    /// Change the cluster metadata.
    Controller(Box<controller::Request>),
}

/// The records that a fetch returned.
#[derive(Clone, Debug)]
pub(crate) struct Fetched {
    /// Whole batches; the first may begin below the requested offset.
    pub(crate) batches: Vec<Batch>,
    /// The offset for the next fetch.
    pub(crate) next_offset: Offset,
    /// The leader's term at the time of the read; 0 if any replica could answer.
    pub(crate) term: Term,
    /// The log start that the broker had published.
    pub(crate) log_start: Offset,
    /// The high watermark that the broker had published.
    pub(crate) high_watermark: Offset,
}

/// A broker's response.
#[derive(Debug)]
pub(crate) enum ClientResponse {
    /// An engine's outcome, unchanged.
    Engine(Outcome),
    /// Records were deleted.
    Deleted {
        /// The new log start.
        log_start: Offset,
        /// The term of the leader that deleted them.
        term: Term,
    },
    /// The leader of this term has refused a batch for its sequence number.
    OutOfOrder(Term),
    /// The leader of this term has refused a batch for its expected offset.
    ConditionFailed(Term),
    /// The outcome of a fetch.
    Fetched(Result<Fetched, FetchError>),
    /// No process was running: the request was not sent.
    BrokerDown,
}

/// Why a fetch returned no records.
#[derive(Debug)]
pub(crate) struct FetchError {
    /// The error that the client sees.
    pub(crate) error: Error,
    /// The leader's term at the time of the error; 0 if any replica could answer.
    pub(crate) term: Term,
}
