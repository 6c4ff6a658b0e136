//! How Kafka's responses are recorded: as the name of an error, as "ok", or as a list of values.

use mq_kafka_wire::ErrorCode;
use serde_json::Value;

/// Clients send a request again after these codes: a leader or a coordinator is being elected, or is loading.
pub(super) const RETRIABLE: [ErrorCode; 6] = [
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::OFFSET_NOT_AVAILABLE,
];

/// The values of a response, or the code whose name is recorded in their place.
pub(super) type Answer = Result<Value, ErrorCode>;

pub(super) fn check(code: ErrorCode) -> Result<(), ErrorCode> {
    if code == ErrorCode::NONE { Ok(()) } else { Err(code) }
}

/// The recorded name of a code, which is kafka-python's.
pub(super) fn code_name(code: ErrorCode) -> Value {
    match code {
        ErrorCode::NONE => "ok".into(),
        ErrorCode::INVALID_TOPIC_EXCEPTION => "INVALID_TOPIC".into(),
        ErrorCode::MESSAGE_TOO_LARGE => "MESSAGE_SIZE_TOO_LARGE".into(),
        _ => code.to_string().into(),
    }
}

pub(super) fn has_retriable_code(answer: &Value) -> bool {
    match answer {
        Value::Array(values) => values.iter().any(has_retriable_code),
        Value::Object(object) => object.values().any(has_retriable_code),
        _ => RETRIABLE.iter().any(|code| code_name(*code) == *answer),
    }
}

/// The result of a request that names one topic, partition or group.
#[track_caller]
pub(super) fn only<T>(results: &[T]) -> &T {
    assert_eq!(results.len(), 1, "the response must have one result");
    &results[0]
}
