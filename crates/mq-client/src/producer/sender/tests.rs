//! The limits and timeouts of a sender whose broker neither reads nor responds. The tests take the place of the
//! sender's loop, and tell it the time.

use std::sync::Mutex;

use tokio::{
    net::TcpListener,
    sync::{Semaphore, mpsc, watch},
};

use super::*;
use crate::{
    Options, ProducerRecord,
    metadata::TopicMetadata,
    producer::{accumulator::Accumulator, delivery::Outcome},
};

/// A sender that puts each record into a batch of its own. Broker 1 leads, and has appended a first batch.
async fn sender() -> Sender {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let options = Options { silence_timeout: Duration::from_millis(10), ..Options::default() };
    let client = Client::connect([listener.local_addr().unwrap().to_string()], options).await.unwrap();
    let shared = Arc::new(Shared {
        accumulator: Mutex::new(Accumulator::new(1, 1, Duration::ZERO)),
        wake: Arc::default(),
        buffer: Arc::new(Semaphore::new(10_000)),
        buffer_bytes_max: 10_000,
    });
    let metadata = TopicMetadata { partition_count: 1, message_bytes_max: None };
    let topic = TopicWatch::begin(client.clone(), &Topic::default(), metadata, Arc::default());
    let mut sender = Sender::new(
        client,
        Topic::default(),
        ProducerOptions::default(),
        shared,
        topic,
        Sequences::default(),
    );
    set_leader(&sender, "1");
    add(&sender, 1);
    sender.fill_window(Instant::now());
    sender.in_flight.take(1, true);
    sender
}

fn set_leader(sender: &Sender, id: &str) {
    let metadata = ["leader_id", "leader_epoch"].map(|key| (key.to_owned(), id.to_owned())).into();
    sender.topic.note_error(0, &v1::ItemError { metadata, ..Default::default() }.into());
}

/// Adds batches, and returns their outcomes.
fn add(sender: &Sender, count: usize) -> Vec<watch::Receiver<Outcome>> {
    let add_one = |_| {
        let permit = Arc::clone(&sender.shared.buffer).try_acquire_owned().unwrap();
        sender.shared.accumulator().push(&ProducerRecord::value("a"), 0, permit, None).outcome
    };
    (0..count).map(add_one).collect()
}

/// Gives the sender a new stream, and returns the queue from which the connection would take the requests.
fn new_stream(sender: &mut Sender) -> mpsc::Receiver<EncodedRequest> {
    let (requests, queue) = mpsc::channel(IN_FLIGHT_REQUESTS_MAX);
    sender.streams[0].requests = requests;
    queue
}

/// Empties the queue, and returns how many requests it had.
fn drain(queue: &mut mpsc::Receiver<EncodedRequest>) -> usize {
    std::iter::from_fn(|| queue.try_recv().ok()).count()
}

#[tokio::test]
async fn a_stream_without_responses_is_given_up_after_the_request_timeout_or_when_its_leader_is_replaced() {
    for (leader_id, kept_ms, given_up_ms) in [("1", 35_000, 35_001), ("2", 9, 10)] {
        let mut sender = sender().await;
        add(&sender, 2);
        let now = Instant::now();
        sender.fill_window(now);
        set_leader(&sender, leader_id);
        for (after_ms, expected) in [(kept_ms, (1, 2)), (given_up_ms, (0, 0))] {
            sender.give_up_stalled(now + Duration::from_millis(after_ms));
            assert_eq!((sender.streams.len(), sender.in_flight.len()), expected, "after {after_ms} ms");
        }
    }
}

#[tokio::test]
async fn at_most_4096_requests_are_in_flight() {
    let mut sender = sender().await;
    let mut queue = new_stream(&mut sender);
    for (added, sent) in [(4_000, 4_000), (100, 96), (1, 0)] {
        add(&sender, added);
        sender.fill_window(Instant::now());
        assert_eq!(drain(&mut queue), sent);
    }
}

#[test]
fn pauses_grow_with_the_outage_and_ignore_a_brokers_guess_about_elections() {
    for (reason, expected) in
        [(v1::ErrorReason::NoLeader, [5, 40, 500]), (v1::ErrorReason::Overloaded, [100, 100, 500])]
    {
        let error = v1::ItemError { reason: reason.into(), retry_after_ms: 100, ..Default::default() }.into();
        assert_eq!(
            [0, 320, 60_000].map(|ms| retry_pause(&error, Duration::from_millis(ms)).as_millis()),
            expected
        );
    }
}

#[tokio::test]
async fn a_batch_that_finds_the_stream_broken_is_sent_on_the_next_one_after_a_pause() {
    let mut sender = sender().await;
    drop(new_stream(&mut sender));
    add(&sender, 1);
    let now = Instant::now();
    sender.fill_window(now);
    let mut queue = new_stream(&mut sender);
    for (after_ms, sent) in [(4, 0), (5, 1)] {
        sender.fill_window(now + Duration::from_millis(after_ms));
        assert_eq!(drain(&mut queue), sent, "after {after_ms} ms");
    }
}

#[tokio::test]
async fn a_smaller_window_of_the_broker_holds_until_it_names_another() {
    let mut sender = sender().await;
    for (window_bytes, expected) in [(100, 100), (0, 100), (-1, 100), (200, 200), (i32::MAX, 8 << 20)] {
        sender.on_response(ProduceStreamResponse { window_bytes, ..Default::default() });
        assert_eq!(sender.window_bytes, expected, "after {window_bytes}");
    }
}

#[tokio::test]
async fn the_sender_wakes_up_for_timeouts_only_while_it_has_batches() {
    let mut sender = sender().await;
    let now = Instant::now();
    let check_at = now + TIMEOUT_CHECK_INTERVAL;
    sender.next_timeout_check = check_at;
    assert_eq!(sender.wake_at(now), now + Duration::from_secs(3600));
    add(&sender, 1);
    assert_eq!(sender.wake_at(now), check_at, "a batch waits");
    sender.fill_window(now);
    assert_eq!(sender.wake_at(now), check_at, "a batch is in flight");
}

#[tokio::test]
async fn a_lingering_batch_that_never_finds_room_fails_after_the_delivery_timeout() {
    let mut sender = sender().await;
    let _queue = new_stream(&mut sender);
    add(&sender, 4_096);
    sender.fill_window(Instant::now());
    sender.shared.accumulator().set_topic(1, 1_000); // so that the next batch stays open
    let outcomes = add(&sender, 1);
    sender.fill_window(Instant::now());
    sender.give_up_expired(Instant::now() + Duration::from_secs(121));
    let error = outcomes[0].borrow().clone().expect("it was given up").unwrap_err();
    assert_eq!(error.name(), "DELIVERY_TIMED_OUT");
}

#[tokio::test]
async fn a_batch_in_doubt_expires_as_such_before_a_partition_may_forget_its_producer() {
    let mut sender = sender().await;
    sender.sequences = Sequences::new(1, v1::Acks::Majority);
    sender.options.delivery_timeout = Duration::from_secs(3600);
    let outcomes = add(&sender, 2);
    let now = Instant::now();
    sender.fill_window(now);
    for (correlation_id, reason) in [(2, ErrorReason::OutcomeUnknown), (3, ErrorReason::OutOfOrderSequence)] {
        let error = Some(v1::ItemError { reason: reason.into(), ..Default::default() });
        sender.on_response(ProduceStreamResponse { correlation_id, error, ..Default::default() });
    }
    for (after_s, expected) in
        [(500, ["", ""]), (601, ["IN_DOUBT", ""]), (3601, ["IN_DOUBT", "DELIVERY_TIMED_OUT"])]
    {
        sender.give_up_expired(now + Duration::from_secs(after_s));
        let name =
            |at: usize| outcomes[at].borrow().clone().map_or("", |outcome| outcome.unwrap_err().name());
        assert_eq!([0, 1].map(name), expected, "after {after_s} s");
    }
}
