//! The broker's errors as Kafka's codes. Clients decide by the code whether they try again, so it is chosen by what
//! they do with it. The message stays the broker's.

use mq_broker::api::Error;
use mq_kafka_wire::ErrorCode;
use mq_types::ErrorReason;
use std::fmt::Display;

/// Why a request, or one of its parts, was not carried out.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

/// The result of a request, or of one of its parts.
pub(crate) type Result<T, E = Refusal> = std::result::Result<T, E>;

impl Refusal {
    pub(crate) fn new(code: ErrorCode, message: impl Display) -> Refusal {
        Refusal { code, message: message.to_string() }
    }

    /// The same refusal with the code `to` in the place of `from`, for an API that has its own.
    pub(crate) fn replacing(self, from: ErrorCode, to: ErrorCode) -> Refusal {
        Refusal { code: if self.code == from { to } else { self.code }, ..self }
    }
}

/// The error code of a response with this result.
pub(crate) fn code_of<T>(result: &Result<T>) -> ErrorCode {
    result.as_ref().err().map_or(ErrorCode::NONE, |refusal| refusal.code)
}

/// The error code and the error message of a response with this result.
pub(crate) fn status_of<T>(result: &Result<T>) -> (ErrorCode, Option<String>) {
    (code_of(result), result.as_ref().err().map(|refusal| refusal.message.clone()))
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        use ErrorReason::*;
        let code = match error.reason() {
            InvalidRequest => code_of_field(&error.invalid_field().unwrap_or_default()),
            Unauthenticated | SessionExpired => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            Forbidden => code_of_permission(&error.missing_permission().unwrap_or_default()),
            Unimplemented => ErrorCode::UNSUPPORTED_VERSION,
            NotLeader | NoLeader | OffsetNotAvailable => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            OutOfOrderSequence => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
            OutcomeUnknown | Overloaded | QuotaExceeded => ErrorCode::REQUEST_TIMED_OUT,
            DiskFull | CorruptLog => ErrorCode::KAFKA_STORAGE_ERROR,
            UnknownTopic | UnknownPartition | TopicIdMismatch => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            TopicExists => ErrorCode::TOPIC_ALREADY_EXISTS,
            UnknownBroker => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            BatchTooLarge => ErrorCode::MESSAGE_TOO_LARGE,
            // Not CORRUPT_MESSAGE, after which clients send the same batch until their timeout.
            CorruptBatch => ErrorCode::INVALID_RECORD,
            DuplicateSequence => ErrorCode::DUPLICATE_SEQUENCE_NUMBER,
            UnknownProducer => ErrorCode::UNKNOWN_PRODUCER_ID,
            FencedEpoch => ErrorCode::INVALID_PRODUCER_EPOCH,
            TransactionNotOpen => ErrorCode::INVALID_TXN_STATE,
            OffsetOutOfRange => ErrorCode::OFFSET_OUT_OF_RANGE,
            UnknownGroup => ErrorCode::GROUP_ID_NOT_FOUND,
            UnknownMember => ErrorCode::UNKNOWN_MEMBER_ID,
            GroupNotEmpty => ErrorCode::NON_EMPTY_GROUP,
            GroupKindMismatch => ErrorCode::INCONSISTENT_GROUP_PROTOCOL,
            RebalanceInProgress => ErrorCode::REBALANCE_IN_PROGRESS,
            InstanceInUse => ErrorCode::FENCED_INSTANCE_ID,
            UnknownUser | UnknownRole | UnknownSchedule => ErrorCode::RESOURCE_NOT_FOUND,
            UserExists | RoleExists => ErrorCode::DUPLICATE_RESOURCE,
            QueueFull => ErrorCode::POLICY_VIOLATION,
            UnknownQueue => ErrorCode::GROUP_ID_NOT_FOUND,
            QueueInUse => ErrorCode::NON_EMPTY_GROUP,
            JobNotPending => ErrorCode::INVALID_RECORD_STATE,
            Internal | ResponsesNotRead | UnexpectedNextOffset | PartlyAppended | LockLost => {
                ErrorCode::UNKNOWN_SERVER_ERROR
            }
        };
        Refusal::new(code, error)
    }
}

fn code_of_field(field: &str) -> ErrorCode {
    match field {
        "topic" => ErrorCode::INVALID_TOPIC_EXCEPTION,
        "partition_count" => ErrorCode::INVALID_PARTITIONS,
        "replication_factor" => ErrorCode::INVALID_REPLICATION_FACTOR,
        "brokers" => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
        "configs" | "set" | "unset" => ErrorCode::INVALID_CONFIG,
        "key" => ErrorCode::INVALID_RECORD,
        "timestamp" => ErrorCode::INVALID_TIMESTAMP,
        "group" => ErrorCode::INVALID_GROUP_ID,
        "session_timeout_ms" => ErrorCode::INVALID_SESSION_TIMEOUT,
        "transaction_timeout_ms" => ErrorCode::INVALID_TRANSACTION_TIMEOUT,
        "assignor" => ErrorCode::UNSUPPORTED_ASSIGNOR,
        "topic_pattern" => ErrorCode::INVALID_REGULAR_EXPRESSION,
        "password" => ErrorCode::UNACCEPTABLE_CREDENTIAL,
        _ => ErrorCode::INVALID_REQUEST,
    }
}

/// A permission reads like `read topic:orders`.
fn code_of_permission(permission: &str) -> ErrorCode {
    match permission.split([' ', ':']).nth(1) {
        Some("topic") => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        Some("group") => ErrorCode::GROUP_AUTHORIZATION_FAILED,
        Some("transaction") => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        _ => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    }
}
