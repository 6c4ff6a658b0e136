//! Parts of requests and responses that several tests need.

use mq_client::v1::{OffsetSpec, PartitionOffsetSpec, TopicPartition, offset_spec::Spec};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

/// An offset in a partition of the topic "t".
pub(crate) fn at(partition: i32, offset: i64) -> PartitionOffsetSpec {
    let named = TopicPartition { topic: "t".to_owned(), partition, ..Default::default() };
    let spec = OffsetSpec { spec: Some(Spec::Offset(offset)) };
    PartitionOffsetSpec { topic_partition: Some(named), spec: Some(spec) }
}

/// The status with which a broker refuses a call.
pub(crate) fn refusal(
    code: Code,
    reason: &'static str,
    retriable: &'static str,
    key: &str,
    value: &str,
) -> Status {
    let metadata = std::collections::HashMap::from([(key.to_owned(), value.to_owned())]);
    let details = ErrorDetails::with_error_info(reason, "mq", metadata);
    let mut status = Status::with_error_details(code, "no such topic", details);
    status.metadata_mut().insert("mq-reason", reason.parse().expect("ASCII"));
    status.metadata_mut().insert("mq-retriable", retriable.parse().expect("ASCII"));
    status
}

/// A refusal that says to try again.
pub(crate) fn no_leader() -> Status {
    refusal(Code::Unavailable, "NO_LEADER", "true", "a", "b")
}
