//! The broker's limits, and a failed disk.

use crate::cluster::new_cluster;
use crate::running::{
    LONG, batch, client, create, create_with, partition, produce, read_all, request, start_with,
};
use crate::running::{compressed, patient_limits, resolved};
use mq_broker::api::Error;
use mq_broker::controller::Request;
use mq_broker::{Limits, Produce, StopError, WhenFull};
use mq_types::{Batch, Compression, QuorumId};
use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::task::Poll;
use std::time::Duration;

/// More batches than a task can submit while the disk syncs the first.
const BATCHES_MAX: usize = 10_000;

/// Submits batches until the broker refuses one, and checks that the error says `expected`. Then waits for room
/// instead.
async fn check_full_inbox(limits: Limits, expected: &str) {
    let broker = start_with(&|options| options.limits = limits).await;
    create(&broker, "orders", 1).await;
    let mut in_flight = Vec::new();
    let refused = loop {
        assert!(in_flight.len() < BATCHES_MAX, "the limit was never reached");
        match client(&broker).produce(request(partition("orders", 0), batch(["a"])), WhenFull::Refuse).await {
            Ok(accepted) => in_flight.push(accepted),
            Err(error) => break error,
        }
    };
    assert!(matches!(&refused, Error::Overloaded { problem, .. } if problem.contains(expected)), "{refused}");
    let mut appended = in_flight.len();
    for accepted in in_flight {
        accepted.outcome().await.expect("what was accepted is appended");
    }
    // A caller that waits gets room when earlier batches are answered.
    for _ in 0..10 {
        let accepted =
            client(&broker).produce(request(partition("orders", 0), batch(["a"])), WhenFull::Wait).await;
        appended += 1;
        // A batch whose outcome nobody waits for gives its room back too.
        drop(accepted.expect("there is room in the end"));
    }
    produce(&broker, "orders", 0, &["z"]).await;
    assert_eq!(read_all(&broker, "orders", 0, 0).await.len(), appended + 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_requests_are_refused_or_wait_for_room() {
    check_full_inbox(Limits { shard_requests_max: 1, ..patient_limits() }, "1 requests may be in flight")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_bytes_are_refused_or_wait_and_a_batch_above_the_limit_may_still_pass() {
    let limits = Limits { produce_inflight_bytes_max: 10, ..patient_limits() };
    check_full_inbox(limits, "10 bytes of batches may be in flight").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_waits_for_room_no_longer_than_its_timeout() {
    let limits = Limits { shard_requests_max: 1, ..patient_limits() };
    let broker = start_with(&|options| options.limits = limits).await;
    create(&broker, "orders", 1).await;
    // Room is given in the order of the calls. Callers behind one that waits and is never polled again get none.
    let session = client(&broker);
    let patient = loop {
        let mut asking =
            Box::pin(session.produce(request(partition("orders", 0), batch(["a"])), WhenFull::Wait));
        match poll_fn(|context| Poll::Ready(asking.as_mut().poll(context))).await {
            Poll::Ready(accepted) => drop(accepted.expect("there is time")),
            Poll::Pending => break asking,
        }
    };
    let hurried = Produce { timeout: Duration::ZERO, ..request(partition("orders", 0), batch(["b"])) };
    let refused = client(&broker).produce(hurried, WhenFull::Wait).await.err();
    assert!(matches!(&refused, Some(Error::Overloaded { .. })), "{refused:?}");
    patient.await.expect("there is time").outcome().await.expect("it is appended");
    broker.stop().await;
}

/// The runtime has one thread, so no tick tells the leader that it is alone before it has taken the request.
#[tokio::test]
async fn requests_without_a_timeout_of_their_own_have_the_brokers() {
    let mut cluster = new_cluster();
    let mut options = [1, 2, 3].map(|id| cluster.options(id));
    options.iter_mut().for_each(|options| options.limits.request_timeout_ms = 50);
    cluster.start_with(options.into()).await;
    cluster.wait_for_voters(QuorumId::CONTROLLER, 3).await;
    let leader = cluster.leader(QuorumId::CONTROLLER).await;
    // Without a majority, the request is never committed.
    cluster.running.retain(|id, _| *id == leader);
    let outcome = client(&cluster[leader]).change_metadata(Request::AllocateProducerIds).await;
    assert_eq!(outcome.err(), Some(Error::OutcomeUnknown { why: "there was no answer in time" }));
    cluster.kill(leader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_shard_has_state_logs_of_its_own() {
    let broker = start_with(&|options| options.shards = 3).await;
    let stopped = broker.stop().await;
    let shards = std::fs::read_dir(stopped.files().join("state")).expect("it is there");
    let mut names: Vec<_> = shards.map(|entry| entry.expect("it can be read").file_name()).collect();
    names.sort();
    assert_eq!(names, ["0", "1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_disk_is_fatal_and_nothing_is_acknowledged_after_it() {
    let (told, failure) = sync_channel(1);
    let fatal = Arc::new(move |error: mq_broker::FatalError<'_>| {
        // Only the first failure counts. The others follow from it.
        let _ = told.try_send(error.to_string());
    });
    let limits = Limits { leaders_wait_ms: 50, ..patient_limits() };
    let broker = start_with(&|options| {
        options.fatal = fatal.clone();
        options.limits = limits;
        options.shards = 1;
    })
    .await;
    let files = broker.live_files("the disk fails under the broker");
    std::fs::rename(files.join("quorums"), files.join("gone")).expect("it is writable");
    let created = create_with(&broker, "orders", 1, &[]).await;
    let failure = failure.recv_timeout(LONG).expect("the hook is called");
    assert!(failure.contains("quorums"), "the message names the directory: {failure}");
    assert!(
        matches!(created, Ok(_) | Err(Error::OutcomeUnknown { .. })),
        "the topic is in the log of quorum 0, or not: {created:?}"
    );
    let late = create_with(&broker, "late", 1, &[]).await;
    assert!(matches!(late, Err(Error::OutcomeUnknown { .. })), "{late:?}");
    assert!(matches!(broker.broker.stop(LONG).await, Err(StopError::Log(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_waits_for_room_is_still_stored_with_the_compression_of_its_topic() {
    let limits = Limits { shard_requests_max: 1, ..patient_limits() };
    let broker = start_with(&|options| options.limits = limits).await;
    create_with(&broker, "orders", 1, &[("compression.type", "none")]).await.expect("it is created");
    let small = compressed(["a".repeat(1_000).as_str()], Compression::Zstd);
    for _ in 0..20 {
        let request = request(partition("orders", 0), small.clone());
        drop(client(&broker).produce(request, WhenFull::Wait).await.expect("there is room in the end"));
    }
    produce(&broker, "orders", 0, &["z"]).await;
    let stored =
        client(&broker).fetch(&resolved(&broker, "orders", 0), 0, 1 << 20).await.expect("it is readable");
    let codecs: Vec<_> = stored.batches.iter().flat_map(Batch::compression).collect();
    assert_eq!(codecs, [Compression::None; 21]);
    broker.stop().await;
}
