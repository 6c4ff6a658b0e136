//! How the errors of a broker reach the caller, and how a reader reconnects.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use mq_client::{
    ClientError, ReaderOptions,
    v1::{
        ErrorReason, FetchStart, FetchedPartition, ItemError, ProduceResponse, ProducedPartition, Topic,
        offset_spec::Spec,
    },
};
use prost::Message;
use tonic::{Code, Status};

use crate::{
    messages::{at, no_leader, refusal},
    peer::{Peer, run},
};

fn fetched(next_offset: i64) -> FetchedPartition {
    FetchedPartition { topic_partition: at(0, 0).topic_partition, next_offset, ..Default::default() }
}

fn first_start(start: &FetchStart) -> Option<Spec> {
    start.partitions[0].start.as_ref().and_then(|start| start.spec)
}

#[test]
fn an_error_has_the_reason_message_and_metadata_of_the_broker() {
    run(async {
        let peer =
            Peer::new().on_describe(|_| Err(refusal(Code::NotFound, "UNKNOWN_TOPIC", "false", "topic", "t")));
        let error = peer.connect().await.describe_topic("t").await.expect_err("it is refused");
        assert_eq!(error.reason(), ErrorReason::UnknownTopic);
        assert_eq!(error.to_string(), "no such topic (UNKNOWN_TOPIC)");
        assert_eq!(error.failure().and_then(|failure| failure.metadata("topic")), Some("t"));
        assert!(!error.retriable() && !error.outcome_unknown());
    });
}

#[test]
fn a_call_with_a_retriable_error_is_repeated() {
    run(async {
        let mut calls = 0;
        let peer = Peer::new().on_describe(move |_| {
            calls += 1;
            if calls < 3 {
                return Err(no_leader());
            }
            Ok(Topic { name: "t".to_owned(), partition_count: calls, ..Default::default() })
        });
        assert_eq!(
            peer.connect().await.describe_topic("t").await.expect("the third time").partition_count,
            3
        );
    });
}

#[test]
fn a_failure_without_a_reason_has_an_unknown_outcome_and_is_not_repeated() {
    run(async {
        let calls = Arc::new(Mutex::new(0));
        let counted = Arc::clone(&calls);
        let peer = Peer::new().on_describe(move |_| {
            *counted.lock().unwrap() += 1;
            Err(Status::unavailable("a proxy says no"))
        });
        let error = peer.connect().await.describe_topic("t").await.expect_err("it fails");
        assert!(error.outcome_unknown() && !error.retriable(), "{error}");
        assert_eq!(*calls.lock().unwrap(), 1);
    });
}

#[test]
fn every_call_has_a_client_id_and_a_deadline() {
    run(async {
        let seen = Arc::new(Mutex::new(None));
        let noted = Arc::clone(&seen);
        let peer = Peer::new().on_describe(move |request| {
            let has_deadline = request.metadata().contains_key("grpc-timeout");
            *noted.lock().unwrap() = Some((request.metadata().get("mq-client-id").cloned(), has_deadline));
            Ok(Topic::default())
        });
        peer.connect().await.describe_topic("t").await.expect("it is answered");
        assert_eq!(*seen.lock().unwrap(), Some((Some("test".parse().expect("ASCII")), true)));
    });
}

#[test]
fn a_reader_reconnects_at_its_position() {
    run(async {
        let starts = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&starts);
        let peer = Peer::new().on_fetch(move |start| {
            let mut starts = noted.lock().unwrap();
            starts.push(first_start(&start));
            match starts.len() {
                1 => (vec![fetched(15)], Some(Status::unavailable("broken"))),
                _ => (vec![fetched(20)], None),
            }
        });
        let client = peer.connect().await;
        let mut reader = client.reader(vec![at(0, 10)], ReaderOptions::default()).await.expect("it opens");
        assert_eq!(reader.next().await.expect("the first response").next_offset, 15);
        assert_eq!(reader.next().await.expect("the response of the second stream").next_offset, 20);
        assert_eq!(*starts.lock().unwrap(), [Some(Spec::Offset(10)), Some(Spec::Offset(15))]);
        assert_eq!(reader.next_offset("t", 0), Some(20));
    });
}

#[test]
fn an_error_names_its_partition_and_the_reader_can_still_be_used() {
    run(async {
        let peer = Peer::new().on_fetch(|_| {
            let reason = ErrorReason::OffsetOutOfRange.into();
            let error = ItemError { reason, message: "no offset 10".to_owned(), ..Default::default() };
            (vec![FetchedPartition { error: Some(error), ..fetched(10) }, fetched(12)], None)
        });
        let client = peer.connect().await;
        let mut reader = client.reader(vec![at(0, 10)], ReaderOptions::default()).await.expect("it opens");
        let error = reader.next().await.expect_err("the first response is an error");
        assert_eq!(error.reason(), ErrorReason::OffsetOutOfRange);
        assert_eq!(error.to_string(), "t/0: no offset 10 (OFFSET_OUT_OF_RANGE)");
        let failure = error.failure().expect("the broker gave a reason");
        assert_eq!((failure.metadata("topic"), failure.metadata("partition")), (Some("t"), Some("0")));
        assert_eq!(reader.next().await.expect("the second response").next_offset, 12);
    });
}

/// The error of a call that is always answered with this status.
async fn error_for(status: Status) -> ClientError {
    let peer = Peer::new().on_describe(move |_| Err(status.clone()));
    peer.connect().await.describe_topic("t").await.expect_err("it fails")
}

#[test]
fn the_pause_between_the_attempts_of_a_call_doubles() {
    run(async {
        let mut refusals = std::iter::repeat_n(no_leader(), 5);
        let peer = Peer::new().on_describe(move |_| refusals.next().map_or(Ok(Topic::default()), Err));
        let client = peer.connect().await;
        let began_at = Instant::now();
        client.describe_topic("t").await.expect("the sixth time");
        assert!(began_at.elapsed() >= Duration::from_millis(20 + 40 + 80 + 160 + 320));
    });
}

#[test]
fn a_call_does_not_wait_for_a_retry_after_its_deadline() {
    run(async {
        let mut status = no_leader();
        status.metadata_mut().insert("mq-retry-after-ms", 3_600_000.into());
        let error = error_for(status).await;
        assert_eq!((error.name(), error.retry_after()), ("NO_LEADER", Duration::from_secs(3600)));
    });
}

#[test]
fn a_timeout_is_told_apart_from_other_failures_without_a_reason() {
    run(async {
        for (status, name, text) in [
            (Status::deadline_exceeded("late"), "TIMED_OUT", " within 30 s: "),
            (Status::unavailable("a proxy says no"), "TRANSPORT", " failed: a proxy says no (Unavailable); "),
        ] {
            let error = error_for(status).await;
            assert_eq!(error.name(), name);
            assert!(error.to_string().contains(text) && error.outcome_unknown(), "{error}");
        }
    });
}

#[test]
fn an_error_about_partly_appended_records_has_the_result_of_each_partition() {
    run(async {
        let produced =
            ProduceResponse { partitions: vec![ProducedPartition { base_offset: 7, ..Default::default() }] };
        let type_url = "type.googleapis.com/mq.v1.ProduceResponse".to_owned();
        let details = vec![prost_types::Any { type_url, value: produced.encode_to_vec() }];
        let details = tonic_types::Status { details, ..Default::default() }.encode_to_vec();
        let mut status = Status::with_details(Code::Aborted, "", details.into());
        status.metadata_mut().insert("mq-reason", "PARTLY_APPENDED".parse().expect("ASCII"));
        assert_eq!(error_for(status).await.failure().expect("it has a reason").produced, Some(produced));
    });
}

#[test]
fn the_message_for_an_undelivered_record_ends_with_its_last_error() {
    let refused = ItemError { reason: ErrorReason::NoLeader.into(), ..Default::default() };
    for (last, expected) in [
        (None, "not appended: still undelivered after 2 s"),
        (Some(Box::new(refused.into())), "not appended: still undelivered after 2 s; last: NO_LEADER"),
    ] {
        assert_eq!(
            ClientError::DeliveryTimedOut { waited: Duration::from_secs(2), last }.to_string(),
            expected
        );
    }
}
