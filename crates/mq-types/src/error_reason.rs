//! The reasons of all errors that a client may see.
//!
//! Numbers and names are those of `ErrorReason` in `proto/mq/v1/error.proto`, and are never renumbered or reused. Each
//! protocol maps them to its own errors, e.g. to a gRPC status.

use std::fmt;

/// Declares the reasons: variant, number and name.
macro_rules! reasons {
    ($($(#[doc = $doc:literal])+ $variant:ident = $number:literal, $name:literal;)*) => {
        /// The reason of an error that a client may see.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        pub enum ErrorReason {
            $($(#[doc = $doc])+ $variant = $number,)*
        }

        impl ErrorReason {
            /// All reasons, by number.
            pub const ALL: &[ErrorReason] = &[$(ErrorReason::$variant,)*];

            /// The stable name, e.g. `NOT_LEADER`.
            pub fn name(self) -> &'static str {
                match self {
                    $(ErrorReason::$variant => $name,)*
                }
            }

            /// What the reason means, for users: the text of `docs/reference/errors.md`.
            pub fn meaning(self) -> &'static str {
                match self {
                    $(ErrorReason::$variant => concat!($($doc),+).trim_start(),)*
                }
            }
        }
    };
}

reasons! {
    /// A field of the request is invalid.
    InvalidRequest = 1, "INVALID_REQUEST";
    /// Authentication failed: the caller has no valid credentials.
    Unauthenticated = 2, "UNAUTHENTICATED";
    /// Authorization failed: the caller lacks the required permission.
    Forbidden = 3, "FORBIDDEN";
    /// This broker does not support the request.
    Unimplemented = 4, "UNIMPLEMENTED";
    /// The broker has a bug or an unexpected failure.
    Internal = 5, "INTERNAL";
    /// An internal queue of the broker, or its request memory, is full. The request was not executed.
    Overloaded = 6, "OVERLOADED";
    /// The caller has exceeded its quota and is being throttled.
    QuotaExceeded = 7, "QUOTA_EXCEEDED";
    /// The client is sending requests on a stream without reading the responses.
    ResponsesNotRead = 8, "RESPONSES_NOT_READ";
    /// The credentials that the call started with are no longer valid. A new call with current credentials may succeed.
    SessionExpired = 9, "SESSION_EXPIRED";
    /// Another broker leads the partition.
    NotLeader = 10, "NOT_LEADER";
    /// The partition has no leader: an election is in progress, or a majority of the replicas is unreachable.
    NoLeader = 11, "NO_LEADER";
    /// The records may or may not have been appended.
    OutcomeUnknown = 12, "OUTCOME_UNKNOWN";
    /// The disk has no space for more records. Writes resume automatically when space is available.
    DiskFull = 13, "DISK_FULL";
    /// The requested data is corrupt on this broker.
    CorruptLog = 14, "CORRUPT_LOG";
    /// The topic does not exist.
    UnknownTopic = 20, "UNKNOWN_TOPIC";
    /// The topic has no partition with this number.
    UnknownPartition = 21, "UNKNOWN_PARTITION";
    /// The topic with this name has a different id, because it was deleted and recreated.
    TopicIdMismatch = 22, "TOPIC_ID_MISMATCH";
    /// A topic with this name already exists.
    TopicExists = 23, "TOPIC_EXISTS";
    /// The broker does not exist.
    UnknownBroker = 24, "UNKNOWN_BROKER";
    /// The batch is larger than the topic allows.
    BatchTooLarge = 30, "BATCH_TOO_LARGE";
    /// The batch is malformed.
    CorruptBatch = 31, "CORRUPT_BATCH";
    /// The batch is a duplicate of one that was appended so long ago that its offset is no longer known.
    DuplicateSequence = 32, "DUPLICATE_SEQUENCE";
    /// An earlier batch of this producer is missing.
    OutOfOrderSequence = 33, "OUT_OF_ORDER_SEQUENCE";
    /// The producer id has expired. The producer must get a new one.
    UnknownProducer = 34, "UNKNOWN_PRODUCER";
    /// A producer or group member with a newer epoch has replaced the caller.
    FencedEpoch = 35, "FENCED_EPOCH";
    /// The next offset of the partition is not the one that a conditional append expects.
    UnexpectedNextOffset = 36, "UNEXPECTED_NEXT_OFFSET";
    /// Some records of the request were appended, others were not.
    PartlyAppended = 37, "PARTLY_APPENDED";
    /// The producer has no open transaction that the request could belong to.
    TransactionNotOpen = 38, "TRANSACTION_NOT_OPEN";
    /// The offset is below the log start or beyond the end of the log.
    OffsetOutOfRange = 40, "OFFSET_OUT_OF_RANGE";
    /// The broker does not know yet whether the record at this offset is committed.
    OffsetNotAvailable = 41, "OFFSET_NOT_AVAILABLE";
    /// The consumer group does not exist.
    UnknownGroup = 50, "UNKNOWN_GROUP";
    /// The member is not in the consumer group, and must rejoin it.
    UnknownMember = 51, "UNKNOWN_MEMBER";
    /// The consumer group still has members.
    GroupNotEmpty = 52, "GROUP_NOT_EMPTY";
    /// The members of the consumer group use another protocol.
    GroupKindMismatch = 53, "GROUP_KIND_MISMATCH";
    /// Another static member of the consumer group has this instance name.
    InstanceInUse = 54, "INSTANCE_IN_USE";
    /// The classic group is rebalancing, and the member must rejoin it.
    RebalanceInProgress = 55, "REBALANCE_IN_PROGRESS";
    /// The lock on the record has ended, and another consumer may hold it.
    LockLost = 60, "LOCK_LOST";
    /// A queue of the topic is full, and refuses more records.
    QueueFull = 61, "QUEUE_FULL";
    /// The topic has no such queue.
    UnknownQueue = 62, "UNKNOWN_QUEUE";
    /// The request conflicts with the queue's active consumers.
    QueueInUse = 63, "QUEUE_IN_USE";
    /// The schedule does not exist.
    UnknownSchedule = 64, "UNKNOWN_SCHEDULE";
    /// The job is running, has ended or is unknown, so it cannot be rescheduled.
    JobNotPending = 65, "JOB_NOT_PENDING";
    /// The user does not exist.
    UnknownUser = 70, "UNKNOWN_USER";
    /// A user with this name already exists.
    UserExists = 71, "USER_EXISTS";
    /// The role does not exist.
    UnknownRole = 72, "UNKNOWN_ROLE";
    /// A role with this name already exists.
    RoleExists = 73, "ROLE_EXISTS";
}

impl ErrorReason {
    /// The number, as in `error.proto`.
    pub fn number(self) -> u16 {
        self as u16
    }

    /// Whether a client should send the request again unchanged, perhaps to another broker. This is so only if the
    /// request was certainly not carried out.
    pub fn retriable(self) -> bool {
        matches!(
            self,
            ErrorReason::Overloaded
                | ErrorReason::QuotaExceeded
                | ErrorReason::SessionExpired
                | ErrorReason::NotLeader
                | ErrorReason::NoLeader
                | ErrorReason::DiskFull
                | ErrorReason::OffsetNotAvailable
        )
    }

    /// Whether the cluster's trouble passes by itself, so that the broker's own clients try again. Unlike with
    /// [`retriable`](Self::retriable), the request may have been carried out, and must do no harm twice.
    pub fn is_transient(self) -> bool {
        use ErrorReason::{DiskFull, NoLeader, NotLeader, OutcomeUnknown, Overloaded};
        matches!(self, NoLeader | NotLeader | Overloaded | OutcomeUnknown | DiskFull)
    }

    /// Whether the topic, partition or queue of the request does not exist, or was deleted and created again.
    pub fn is_gone(self) -> bool {
        use ErrorReason::{TopicIdMismatch, UnknownPartition, UnknownQueue, UnknownTopic};
        matches!(self, UnknownTopic | UnknownPartition | TopicIdMismatch | UnknownQueue)
    }
}

impl fmt::Display for ErrorReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
