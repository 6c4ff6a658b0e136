//! The order of records when requests fail or streams break. Records of a partition are stored in the order in which
//! they were sent, a record that may have been stored is never sent again, and the caller gets an error for every
//! record that was not stored.

use std::time::{Duration, Instant};

use mq_client::{
    ClientError, Delivery, Producer, ProducerOptions, ProducerRecord,
    v1::{
        ErrorReason, ItemError, ProduceResponse, ProduceStreamRequest, ProduceStreamResponse,
        ProducedPartition,
    },
};

use tokio::sync::mpsc;

use crate::{
    messages::no_leader,
    peer::{self, Peer, ProduceCall, run},
};

/// Sends every record at once, in its own batch.
fn one_by_one() -> ProducerOptions {
    ProducerOptions { linger: Duration::ZERO, batch_bytes_max: 1, ..ProducerOptions::default() }
}

async fn send(producer: &Producer, partition: i32, value: &'static str) -> Delivery {
    producer.send(ProducerRecord { partition: Some(partition), ..ProducerRecord::value(value) }).await
}

/// Receives the next request, which must have exactly this record, and returns its correlation id.
async fn expect(call: &mut ProduceCall, value: &str) -> i64 {
    let ProduceStreamRequest { correlation_id, request } = call.next().await;
    let records = peer::records(&request.expect("every message has a request").kafka_batch);
    let values: Vec<_> = records.iter().map(|record| record.value.as_deref().expect("a value")).collect();
    assert_eq!(values, [value.as_bytes()]);
    correlation_id
}

async fn append(call: &ProduceCall, correlation_id: i64) {
    let produced = ProducedPartition { record_count: 1, ..Default::default() };
    let response = Some(ProduceResponse { partitions: vec![produced] });
    call.respond(ProduceStreamResponse { correlation_id, response, ..Default::default() }).await;
}

async fn refuse(call: &ProduceCall, correlation_id: i64, retry_after_ms: i32) {
    let error = ItemError {
        reason: ErrorReason::Overloaded.into(),
        retriable: true,
        retry_after_ms,
        ..Default::default()
    };
    call.respond(ProduceStreamResponse { correlation_id, error: Some(error), ..Default::default() }).await;
}

/// A new stream on which a record was appended to partition 0, so that the producer sends the next ones without waiting.
async fn confirmed(producer: &Producer, calls: &mut mpsc::Receiver<ProduceCall>) -> ProduceCall {
    let first = send(producer, 0, "first").await;
    let mut call = calls.recv().await.expect("a stream");
    let number = expect(&mut call, "first").await;
    append(&call, number).await;
    first.await.expect("it was appended");
    call
}

#[test]
fn records_that_a_stopping_broker_left_without_a_response_are_sent_again_in_order() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        let producer = peer.connect().await.producer("t", one_by_one()).await.expect("the topic is there");
        let mut call = confirmed(&producer, &mut calls).await;
        let (a, b) = (send(&producer, 0, "a").await, send(&producer, 0, "b").await);
        let (first, _) = (expect(&mut call, "a").await, expect(&mut call, "b").await);
        refuse(&call, first, 0).await;
        call.end_with(no_leader()).await;
        let mut call = calls.recv().await.expect("a stream");
        for (value, delivery) in [("a", a), ("b", b)] {
            let number = expect(&mut call, value).await;
            append(&call, number).await;
            delivery.await.expect("it was appended");
        }
    });
}

#[test]
fn a_batch_names_the_leader_of_the_highest_epoch_that_refusals_have_told() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        let producer = peer.connect().await.producer("t", one_by_one()).await.expect("the topic is there");
        let _a = send(&producer, 0, "a").await;
        let mut call = calls.recv().await.expect("a stream");
        let mut named = Vec::new();
        for (leader_id, epoch) in [(2, 5), (3, 4), (3, 6), (3, 6)] {
            let ProduceStreamRequest { correlation_id, request } = call.next().await;
            named.push(request.expect("every message has a request").leader_id);
            let hint = [("leader_id", leader_id), ("leader_epoch", epoch)];
            let metadata = hint.map(|(key, number)| (key.to_owned(), number.to_string())).into();
            let error = Some(ItemError {
                reason: ErrorReason::NotLeader.into(),
                retriable: true,
                metadata,
                ..Default::default()
            });
            call.respond(ProduceStreamResponse { correlation_id, error, ..Default::default() }).await;
        }
        assert_eq!(named, [1, 2, 2, 3]);
    });
}

#[test]
fn records_after_a_rejected_one_wait_until_it_is_appended() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        let producer = peer.connect().await.producer("t", one_by_one()).await.expect("the topic is there");
        let a = send(&producer, 0, "a").await;
        let mut call = calls.recv().await.expect("a stream");
        let number = expect(&mut call, "a").await;
        refuse(&call, number, 300).await;
        // When this record is acknowledged, the producer has received the earlier rejection too.
        let other = send(&producer, 1, "other").await;
        let number = expect(&mut call, "other").await;
        append(&call, number).await;
        other.await.expect("it was appended");

        let b = send(&producer, 0, "b").await;
        for value in ["a", "b"] {
            let number = expect(&mut call, value).await;
            append(&call, number).await;
        }
        a.await.expect("it was appended the second time");
        b.await.expect("it was appended behind the first");
    });
}

#[test]
fn a_rejected_record_does_not_delay_other_partitions() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        let producer = peer.connect().await.producer("t", one_by_one()).await.expect("the topic is there");
        let mut call = confirmed(&producer, &mut calls).await;
        let _waits = (send(&producer, 0, "a").await, send(&producer, 0, "b").await);
        for value in ["a", "b"] {
            let number = expect(&mut call, value).await;
            refuse(&call, number, 3_600_000).await;
        }
        for value in ["c", "d"] {
            let delivery = send(&producer, 1, value).await;
            let number = expect(&mut call, value).await;
            append(&call, number).await;
            delivery.await.expect("it was appended");
        }
    });
}

#[test]
fn a_rejected_record_is_not_sent_again_before_the_retry_delay() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        let producer = peer.connect().await.producer("t", one_by_one()).await.expect("the topic is there");
        let a = send(&producer, 0, "a").await;
        let mut call = calls.recv().await.expect("a stream");
        let mut refused = None;
        for retry_after_ms in [200, 400, 0] {
            let number = expect(&mut call, "a").await;
            if let Some((refused_at, pause)) = refused {
                assert!(Instant::now() >= refused_at + pause, "sent again before {pause:?} were over");
            }
            refused = Some((Instant::now(), Duration::from_millis(retry_after_ms)));
            refuse(&call, number, retry_after_ms as i32).await;
        }
        let number = expect(&mut call, "a").await;
        append(&call, number).await;
        a.await.expect("it was appended in the end");
    });
}

#[test]
fn records_that_are_rejected_together_are_sent_again_in_order_and_the_first_one_alone() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        let producer = peer.connect().await.producer("t", one_by_one()).await.expect("the topic is there");
        let mut call = confirmed(&producer, &mut calls).await;
        let mut deliveries = Vec::new();
        for value in ["a", "b", "c"] {
            deliveries.push(send(&producer, 0, value).await);
        }
        let mut numbers = Vec::new();
        for value in ["a", "b", "c"] {
            numbers.push(expect(&mut call, value).await);
        }
        for number in numbers {
            refuse(&call, number, 0).await;
        }
        // With two of them in flight, b would overtake a if a were rejected again. The record for the other partition
        // shows that the producer had time to send b and c, and did not.
        let number = expect(&mut call, "a").await;
        let other = send(&producer, 1, "other").await;
        let of_other = expect(&mut call, "other").await;
        append(&call, of_other).await;
        other.await.expect("it was appended");
        refuse(&call, number, 0).await;
        for value in ["a", "b", "c"] {
            let number = expect(&mut call, value).await;
            append(&call, number).await;
        }
        for delivery in deliveries {
            delivery.await.expect("it was appended in the end");
        }
    });
}

#[test]
fn a_rejected_record_that_was_overtaken_fails_and_is_not_sent_again() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        let producer = peer.connect().await.producer("t", one_by_one()).await.expect("the topic is there");
        let mut call = confirmed(&producer, &mut calls).await;
        let (a, b) = (send(&producer, 0, "a").await, send(&producer, 0, "b").await);
        let (first, second) = (expect(&mut call, "a").await, expect(&mut call, "b").await);
        refuse(&call, first, 0).await;
        append(&call, second).await;
        b.await.expect("it was appended");
        let error = a.await.expect_err("it would be stored after b");
        let ClientError::Overtaken { last: Some(last) } = &error else { panic!("{error}") };
        assert_eq!(last.reason(), ErrorReason::Overloaded);
        assert!(error.retriable() && !error.outcome_unknown(), "{error}");
        let c = send(&producer, 0, "c").await;
        let number = expect(&mut call, "c").await;
        append(&call, number).await;
        c.await.expect("the producer goes on");
    });
}

/// Requests of a broken stream must not count against the window of the next one, so this breaks several streams.
#[test]
fn a_broken_stream_leaves_unknown_outcomes_and_an_empty_window() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        // The window has room for two batches of one record.
        let options = ProducerOptions { window_bytes: 150, ..one_by_one() };
        let producer = peer.connect().await.producer("t", options).await.expect("the topic is there");
        for round in 0..3 {
            let mut call = confirmed(&producer, &mut calls).await;
            let (a, b) = (send(&producer, 0, "a").await, send(&producer, 0, "b").await);
            let first = expect(&mut call, "a").await;
            expect(&mut call, "b").await; // sent although a has no response yet
            refuse(&call, first, 0).await;
            call.break_off().await;
            let error = b.await.expect_err("the stream broke");
            assert!(error.outcome_unknown() && !error.retriable(), "round {round}: {error}");
            let error = a.await.expect_err("b may be stored already");
            assert!(matches!(error, ClientError::Overtaken { .. }), "round {round}: {error}");
        }
    });
}

#[test]
fn a_dropped_producer_delivers_its_records_and_then_ends_its_stream() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        let options = ProducerOptions { linger: Duration::from_secs(3600), ..ProducerOptions::default() };
        let producer = peer.connect().await.producer("t", options).await.expect("the topic is there");
        let a = send(&producer, 0, "a").await;
        drop(producer);
        let mut call = calls.recv().await.expect("a stream");
        let number = expect(&mut call, "a").await;
        refuse(&call, number, 0).await;
        let number = expect(&mut call, "a").await;
        append(&call, number).await;
        a.await.expect("it was appended the second time");
        call.ended().await;
    });
}
