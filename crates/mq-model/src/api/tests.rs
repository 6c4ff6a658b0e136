//! What an error tells a client besides its reason: details, when to try again, and which option to raise.

use super::{Error, SizeLimit};
use mq_types::{BrokerId, Offset, Term, TopicId};

fn too_large(limit: SizeLimit, size_bytes: Option<u64>) -> Error {
    Error::BatchTooLarge { limit, size_bytes, max_bytes: 8 }
}

#[test]
fn an_error_has_the_details_that_the_public_api_defines_for_its_reason() {
    let (topic, topic_id) = (|| "a".to_owned(), TopicId([1; 16]));
    let with_id = format!("topic_id={topic_id}");
    for (error, expected) in [
        (Error::InvalidRequest { field: "acks", problem: String::new() }, "field=acks"),
        (
            Error::NotLeader { leader: BrokerId(2), endpoint: "b:1".to_owned(), term: Term(3) },
            "leader_endpoint=b:1 leader_epoch=3 leader_id=2",
        ),
        (Error::UnknownTopic { topic: topic() }, "topic=a"),
        (Error::UnknownPartition { topic: topic(), partition: 5, partition_count: 2 }, "partition_count=2"),
        (
            Error::TopicIdMismatch { topic: topic(), asked: TopicId([2; 16]), found: topic_id },
            with_id.as_str(),
        ),
        (Error::TopicExists { topic: topic(), topic_id }, with_id.as_str()),
        (Error::UnknownBroker { broker: 7 }, "broker_id=7"),
        (too_large(SizeLimit::Batch, Some(9)), "max_bytes=8 size_bytes=9"),
        (too_large(SizeLimit::Batch, None), "max_bytes=8"),
        (Error::UnexpectedNextOffset { expected: Offset(1), next_offset: Offset(4) }, "next_offset=4"),
        (
            Error::OffsetOutOfRange { asked: 1, log_start: Offset(2), high_watermark: Offset(3) },
            "high_watermark=3 log_start_offset=2",
        ),
        (Error::DiskFull, ""),
    ] {
        let details: Vec<_> = error.metadata().iter().map(|(key, value)| format!("{key}={value}")).collect();
        assert_eq!(details.join(" "), expected, "{error:?}");
    }
}

#[test]
fn a_forwarded_error_has_the_details_of_the_original() {
    let both = |error: Error| {
        let forwarded = Error::Remote {
            reason: error.reason(),
            message: error.to_string(),
            metadata: error.metadata().into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
            retry_after_ms: error.retry_after_ms(),
        };
        [error, forwarded]
    };
    for error in both(Error::InvalidRequest { field: "acks", problem: String::new() }) {
        assert_eq!((error.invalid_field().as_deref(), error.log_start()), (Some("acks"), None));
    }
    for error in both(Error::Forbidden { user: "u".to_owned(), permission: "read topic:t".to_owned() }) {
        assert_eq!(error.missing_permission().as_deref(), Some("read topic:t"));
    }
    for error in both(Error::OffsetOutOfRange { asked: 1, log_start: Offset(2), high_watermark: Offset(3) }) {
        assert_eq!(error.log_start(), Some(Offset(2)));
    }
    for error in both(Error::OutOfOrderSequence { producer_id: 7, base_sequence: 5, expected_sequence: 3 }) {
        assert_eq!(error.expected_sequence(), Some(3));
    }
    for error in both(Error::QueueFull { group: "g".to_owned(), room: 4 }) {
        assert_eq!(error.queue_room(), Some(4));
    }
}

#[test]
fn an_error_that_passes_with_time_says_when_to_try_again() {
    for (error, expected_ms) in [
        (Error::Overloaded { problem: String::new(), retry_after_ms: 20 }, 20),
        (Error::NoLeader { retry_after_ms: 30 }, 30),
        (Error::OffsetNotAvailable { asked: Offset(1), retry_after_ms: 40 }, 40),
        (Error::DiskFull, 1_000),
        (Error::UnknownBroker { broker: 7 }, 0),
    ] {
        assert_eq!(error.retry_after_ms(), expected_ms, "{error:?}");
    }
}

#[test]
fn the_error_for_too_many_bytes_names_the_option_that_limits_them() {
    for (limit, size_bytes, message) in [
        (SizeLimit::Batch, Some(9), "the batch has 9 bytes; the topic's max.message.bytes is 8"),
        (SizeLimit::Request, Some(9), "the request has 9 bytes; the broker's limits.request_bytes_max is 8"),
        (
            SizeLimit::Decompressed,
            None,
            "the records decompress to more bytes than are allowed; the broker's limits.decompressed_bytes_max is 8",
        ),
    ] {
        assert_eq!(too_large(limit, size_bytes).to_string(), message);
    }
}
