//! What a caller learns from an error besides its message: the reason, when to try again, and details. Each method gives
//! the same answer for an error of this broker and for a forwarded one.

use super::Error;
use crate::pressure::StateKind;
use mq_types::{ErrorReason, Offset};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

/// The error for a field of a request that is not valid.
pub fn invalid(field: &'static str, problem: impl Display) -> Error {
    Error::InvalidRequest { field, problem: problem.to_string() }
}

impl Error {
    /// The error for a request that the shell has sent to the wrong quorum.
    pub const MISROUTED: Error = Error::Internal { what: "a request was routed to the wrong quorum" };
    /// The error for a reply that does not belong to its kind of request.
    pub const WRONG_REPLY: Error =
        Error::Internal { what: "a request received a response of the wrong type" };

    /// The error's reason in the public API.
    pub fn reason(&self) -> ErrorReason {
        match self {
            Error::InvalidRequest { .. } => ErrorReason::InvalidRequest,
            Error::Unauthenticated { .. } => ErrorReason::Unauthenticated,
            Error::SessionExpired { .. } => ErrorReason::SessionExpired,
            Error::Forbidden { .. } => ErrorReason::Forbidden,
            Error::UnknownUser { .. } => ErrorReason::UnknownUser,
            Error::UserExists { .. } => ErrorReason::UserExists,
            Error::UnknownRole { .. } => ErrorReason::UnknownRole,
            Error::RoleExists { .. } => ErrorReason::RoleExists,
            Error::Unimplemented { .. } => ErrorReason::Unimplemented,
            Error::Overloaded { .. } | Error::MemoryFull { .. } => ErrorReason::Overloaded,
            Error::ResponsesNotRead { .. } => ErrorReason::ResponsesNotRead,
            Error::NotLeader { .. } => ErrorReason::NotLeader,
            Error::NoLeader { .. } => ErrorReason::NoLeader,
            Error::OutcomeUnknown { .. } => ErrorReason::OutcomeUnknown,
            Error::DiskFull => ErrorReason::DiskFull,
            Error::CorruptLog { .. } => ErrorReason::CorruptLog,
            Error::UnknownTopic { .. } => ErrorReason::UnknownTopic,
            Error::UnknownPartition { .. } => ErrorReason::UnknownPartition,
            Error::TopicIdMismatch { .. } => ErrorReason::TopicIdMismatch,
            Error::TopicExists { .. } => ErrorReason::TopicExists,
            Error::UnknownBroker { .. } => ErrorReason::UnknownBroker,
            Error::BatchTooLarge { .. } => ErrorReason::BatchTooLarge,
            Error::CorruptBatch { .. } => ErrorReason::CorruptBatch,
            Error::DuplicateSequence { .. } | Error::KeyKnown => ErrorReason::DuplicateSequence,
            Error::OutOfOrderSequence { .. } => ErrorReason::OutOfOrderSequence,
            Error::UnknownProducer { .. } | Error::AttemptForgotten => ErrorReason::UnknownProducer,
            Error::FencedProducer { .. } | Error::FencedTransaction { .. } => ErrorReason::FencedEpoch,
            Error::TransactionNotOpen { .. } => ErrorReason::TransactionNotOpen,
            Error::UnexpectedNextOffset { .. } => ErrorReason::UnexpectedNextOffset,
            Error::OffsetOutOfRange { .. } | Error::LogCut { .. } => ErrorReason::OffsetOutOfRange,
            Error::OffsetNotAvailable { .. } => ErrorReason::OffsetNotAvailable,
            Error::PartlyStored { cause, .. } if cause.reason().is_transient() => ErrorReason::OutcomeUnknown,
            Error::PartlyAppended { .. } | Error::PartlyStored { .. } => ErrorReason::PartlyAppended,
            Error::UnknownGroup { .. } => ErrorReason::UnknownGroup,
            Error::UnknownMember { .. } | Error::RebalanceTimeout { .. } => ErrorReason::UnknownMember,
            Error::FencedMember { .. } | Error::PartitionsAdded { .. } => ErrorReason::FencedEpoch,
            Error::GroupNotEmpty { .. } => ErrorReason::GroupNotEmpty,
            Error::GroupKindMismatch { .. } => ErrorReason::GroupKindMismatch,
            Error::RebalanceInProgress { .. } => ErrorReason::RebalanceInProgress,
            Error::InstanceInUse { .. } => ErrorReason::InstanceInUse,
            Error::LockLost => ErrorReason::LockLost,
            Error::QueueFull { .. } => ErrorReason::QueueFull,
            Error::UnknownQueue { .. } => ErrorReason::UnknownQueue,
            Error::QueueInUse { .. } => ErrorReason::QueueInUse,
            Error::JobNotPending { .. } => ErrorReason::JobNotPending,
            Error::UnknownSchedule { .. } => ErrorReason::UnknownSchedule,
            Error::Remote { reason, .. } => *reason,
            Error::Internal { .. } => ErrorReason::Internal,
        }
    }

    /// After how many ms the client should try again. 0: at once, or never (see [`ErrorReason::retriable`]).
    pub fn retry_after_ms(&self) -> u32 {
        match self {
            Error::Overloaded { retry_after_ms, .. }
            | Error::Remote { retry_after_ms, .. }
            | Error::InstanceInUse { retry_after_ms, .. }
            | Error::NoLeader { retry_after_ms }
            | Error::OffsetNotAvailable { retry_after_ms, .. } => *retry_after_ms,
            Error::DiskFull | Error::MemoryFull { .. } => 1_000,
            _ => 0,
        }
    }

    /// The field of the request that is not valid.
    pub fn invalid_field(&self) -> Option<String> {
        self.detail("field")
    }

    /// What the user may not do, e.g. `write topic:orders`.
    pub fn missing_permission(&self) -> Option<String> {
        self.detail("permission")
    }

    /// Where the log starts, if an offset is out of range.
    pub fn log_start(&self) -> Option<Offset> {
        self.detail("log_start_offset").map(Offset)
    }

    /// The sequence number that the partition would append, if a batch is out of order.
    pub fn expected_sequence(&self) -> Option<i32> {
        self.detail("expected_sequence")
    }

    /// How many more records a full queue would take.
    pub fn queue_room(&self) -> Option<u64> {
        self.detail("room")
    }

    /// Whether a member was removed by its rebalance timeout, on this broker or another.
    pub fn is_rebalance_timeout(&self) -> bool {
        self.reason() == ErrorReason::UnknownMember && self.metadata().contains_key("setting")
    }

    /// Whether a broker lacks the memory for the request, which can last for minutes.
    pub fn is_memory_full(&self) -> bool {
        self.reason() == ErrorReason::Overloaded && self.metadata().contains_key("memory")
    }

    fn detail<T: FromStr>(&self, key: &str) -> Option<T> {
        self.metadata().get(key)?.parse().ok()
    }

    /// The details to pass on to a client or another broker, under the keys that the public API defines for the reason.
    pub fn metadata(&self) -> BTreeMap<&str, String> {
        let pairs: Vec<(&str, String)> = match self {
            Error::InvalidRequest { field, .. } => vec![("field", (*field).to_owned())],
            Error::Forbidden { permission, .. } => vec![("permission", permission.clone())],
            Error::MemoryFull { full, .. } => {
                vec![("memory", full.map_or("alarm", StateKind::label).to_owned())]
            }
            Error::UnknownUser { user } => vec![("user", user.clone())],
            Error::UnknownRole { role } => vec![("role", role.clone())],
            Error::NotLeader { leader, endpoint, term } => vec![
                ("leader_id", leader.to_string()),
                ("leader_endpoint", endpoint.clone()),
                ("leader_epoch", term.to_string()),
            ],
            Error::UnknownTopic { topic } => vec![("topic", topic.clone())],
            Error::UnknownPartition { partition_count, .. } => {
                vec![("partition_count", partition_count.to_string())]
            }
            Error::TopicIdMismatch { found, .. } => vec![("topic_id", found.to_string())],
            Error::TopicExists { topic_id, .. } => vec![("topic_id", topic_id.to_string())],
            Error::UnknownBroker { broker } => vec![("broker_id", broker.to_string())],
            Error::BatchTooLarge { size_bytes, max_bytes, .. } => {
                let size_bytes = size_bytes.map(|bytes| ("size_bytes", bytes.to_string()));
                size_bytes.into_iter().chain([("max_bytes", max_bytes.to_string())]).collect()
            }
            Error::OutOfOrderSequence { expected_sequence, .. } => {
                vec![("expected_sequence", expected_sequence.to_string())]
            }
            Error::FencedProducer { current_epoch, .. } => vec![("current_epoch", current_epoch.to_string())],
            Error::PartitionsAdded { fence } => vec![("current_epoch", fence.to_string())],
            Error::UnexpectedNextOffset { next_offset, .. } => vec![("next_offset", next_offset.to_string())],
            Error::OffsetOutOfRange { log_start, high_watermark, .. }
            | Error::LogCut { log_start, high_watermark, .. } => vec![
                ("log_start_offset", log_start.to_string()),
                ("high_watermark", high_watermark.to_string()),
            ],
            Error::FencedMember { current_epoch, .. } | Error::FencedTransaction { current_epoch, .. } => {
                vec![("current_epoch", current_epoch.to_string())]
            }
            Error::GroupNotEmpty { member_count, .. } => vec![("member_count", member_count.to_string())],
            Error::RebalanceTimeout { .. } => vec![("setting", "rebalance_timeout_ms".to_owned())],
            Error::QueueFull { room, .. } => vec![("room", room.to_string())],
            Error::InstanceInUse { member, .. } => vec![("member_id", member.clone())],
            Error::Remote { metadata, .. } => {
                metadata.iter().map(|(key, value)| (key.as_str(), value.clone())).collect()
            }
            _ => Vec::new(),
        };
        pairs.into_iter().collect()
    }
}
