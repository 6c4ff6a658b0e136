//! Calls with an idempotency key: how they share requests, and how those with a made-up key avoid unavailable partitions.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use mq_client::{
    Client, ClientError, KeyedOptions, Options, ProducerRecord, Stored,
    v1::{self, ErrorReason},
};
use tokio::{sync::mpsc, task::JoinHandle};
use tonic::{Code, Status};

use crate::{
    broker, messages,
    peer::{ManyCall, Peer, run},
};

type Outcome = Result<Stored, ClientError>;

/// A client of a fake broker, whose topics have the unavailable partition 0 and the available partition 1.
struct Scene {
    client: Client,
    requests: mpsc::Receiver<ManyCall>,
    descriptions_count: Arc<AtomicUsize>,
}

impl Scene {
    async fn start() -> Scene {
        let descriptions_count = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&descriptions_count);
        let (peer, requests) = Peer::with_many_calls();
        let peer = peer.on_describe(move |_| {
            counter.fetch_add(1, Ordering::SeqCst);
            let replicas = vec![v1::Replica { in_sync: true, ..Default::default() }];
            let available = v1::Partition { id: 1, leader_id: 1, replicas, ..Default::default() };
            let partitions = vec![v1::Partition::default(), available];
            Ok(v1::Topic { partition_count: 2, partitions, ..Default::default() })
        });
        let options = Options { request_timeout: Duration::from_secs(600), ..Options::default() };
        Scene { client: peer.connect_with(options).await, requests, descriptions_count }
    }

    fn spawn(&self, records: Vec<ProducerRecord>, options: KeyedOptions) -> JoinHandle<Outcome> {
        let client = self.client.clone();
        tokio::spawn(async move { client.produce_once("t", records, options).await })
    }

    /// Begins a call whose key is a number.
    fn spawn_numbered(&self, number: i64) -> JoinHandle<Outcome> {
        self.spawn(vec![keyless()], numbered(number))
    }

    async fn next(&mut self) -> ManyCall {
        self.requests.recv().await.unwrap()
    }

    /// Takes the next request, which has one call, and fails that or else stores it.
    async fn end_next(&mut self, error: Option<ErrorReason>) -> v1::ProduceOnceRequest {
        let mut request = self.next().await;
        respond(&request, |_| error).await;
        assert_eq!(request.calls.len(), 1);
        request.calls.remove(0)
    }

    /// Makes the calls with these numbers while two other requests are unreceived, and lets `serve` serve their requests.
    async fn gathered(&mut self, count: i64, mut serve: impl AsyncFnMut(ManyCall)) -> Vec<Outcome> {
        let mut unreceived = Vec::new();
        for number in [-1, -2] {
            unreceived.push((self.spawn_numbered(number), self.next().await));
        }

        // Unless it must yield for its budget, each call is queued when it is first polled.
        let client = self.client.clone();
        let calls =
            join_all((0..count).map(|number| client.produce_once("t", [keyless()], numbered(number))));
        let mut calls = pin!(tokio::task::unconstrained(calls));
        assert!(futures::poll!(&mut calls).is_pending());

        // A response without an outcome makes room, although its call remains open.
        unreceived[0].1.responses.send(Ok(v1::ProduceManyResponse::default())).await.unwrap();
        loop {
            tokio::select! {
                outcomes = &mut calls => return outcomes,
                request = self.next() => serve(request).await,
            }
        }
    }
}

fn keyless() -> ProducerRecord {
    ProducerRecord::value("v")
}

fn numbered(number: i64) -> KeyedOptions {
    KeyedOptions::default().with_idempotency_key(number.to_string())
}

/// Gives all calls their outcomes, in reverse order. A call without an error is stored at the offset that its key names.
async fn respond(request: &ManyCall, mut error_of: impl FnMut(i64) -> Option<ErrorReason>) {
    let mut calls = Vec::new();
    for (index, call) in request.calls.iter().enumerate().rev() {
        let number = call.idempotency_key.parse().unwrap_or(0);
        let mut outcome = v1::CallOutcome { index: index as i32, ..Default::default() };
        if let Some(reason) = error_of(number) {
            let retriable = reason == ErrorReason::NoLeader;
            outcome.error = Some(v1::ItemError { reason: reason.into(), retriable, ..Default::default() });
        } else {
            outcome.response = Some(v1::ProduceOnceResponse { offsets: vec![number], ..Default::default() });
        }
        calls.push(outcome);
    }
    request.responses.send(Ok(v1::ProduceManyResponse { calls, ..Default::default() })).await.unwrap();
}

fn refusal(reason: &'static str) -> Status {
    messages::refusal(Code::InvalidArgument, reason, "false", "a", "b")
}

fn offsets(outcomes: Vec<Outcome>) -> Vec<Result<i64, ErrorReason>> {
    outcomes
        .into_iter()
        .map(|it| it.map(|stored| stored.offsets[0]).map_err(|error| error.reason()))
        .collect()
}

#[test]
fn waiting_calls_share_a_request_and_each_has_its_own_outcome_and_retries() {
    run(async {
        let mut sizes = Vec::new();
        let serve = async |request: ManyCall| {
            sizes.push(request.calls.len());
            let error_of = |number| match number {
                1 => Some(ErrorReason::Forbidden),
                2 if sizes.len() == 1 => Some(ErrorReason::NoLeader),
                _ => None,
            };
            respond(&request, error_of).await;
        };
        let outcomes = Scene::start().await.gathered(4, serve).await;
        assert_eq!(offsets(outcomes), [Ok(0), Err(ErrorReason::Forbidden), Ok(2), Ok(3)]);
        assert_eq!(sizes, [4, 1]);
    });
}

#[test]
fn a_request_that_is_too_large_is_split_until_the_large_call_fails_alone() {
    run(async {
        let serve = async |request: ManyCall| {
            if request.calls.iter().any(|call| call.idempotency_key == "2") {
                request.responses.send(Err(refusal("BATCH_TOO_LARGE"))).await.unwrap();
            } else {
                respond(&request, |_| None).await;
            }
        };
        let outcomes = Scene::start().await.gathered(4, serve).await;
        assert_eq!(offsets(outcomes), [Ok(0), Ok(1), Err(ErrorReason::BatchTooLarge), Ok(3)]);
    });
}

#[test]
fn a_request_that_ends_without_an_outcome_leaves_its_call_in_doubt() {
    run(async {
        let mut scene = Scene::start().await;
        let call = scene.spawn_numbered(7);
        drop(scene.next().await);
        scene.next().await.responses.send(Err(refusal("FORBIDDEN"))).await.unwrap();
        let error = call.await.unwrap().unwrap_err();
        assert!(
            matches!(&error, ClientError::InDoubt { last: Some(last), .. } if last.name() == "FORBIDDEN")
        );
    });
}

#[test]
fn requests_get_a_short_timeout_before_hanging_calls_occupy_all_streams() {
    run(async {
        let mut scene = Scene::start().await;
        let mut hanging = Vec::new();
        for number in 0..100 {
            let call = scene.spawn_numbered(number);
            let request = scene.next().await;
            if request.metadata.get("grpc-timeout").unwrap() == "500000u" {
                break;
            }
            request.responses.send(Ok(v1::ProduceManyResponse::default())).await.unwrap();
            hanging.push((call, request));
        }
        assert!((64..100).contains(&hanging.len()), "{} requests have a long timeout", hanging.len());
    });
}

#[test]
fn a_made_up_key_moves_after_a_refusal_and_later_calls_avoid_the_partition() {
    run(async {
        let mut scene = Scene::start().await;
        let healthy = scene.spawn(vec![keyless()], KeyedOptions::default());
        assert!(scene.end_next(None).await.partitions.is_empty());
        healthy.await.unwrap().unwrap();
        assert_eq!(scene.descriptions_count.load(Ordering::SeqCst), 0);

        let refused = scene.spawn(vec![keyless(), keyless()], KeyedOptions::default());
        assert!(scene.end_next(Some(ErrorReason::NoLeader)).await.partitions.is_empty());
        assert_eq!(scene.end_next(None).await.partitions, [1, 1]);
        refused.await.unwrap().unwrap();

        let records =
            vec![keyless().with_key("k"), ProducerRecord { partition: Some(0), ..keyless() }, keyless()];
        let later = scene.spawn(records, KeyedOptions::default());
        assert_eq!(scene.end_next(None).await.partitions, [-1, 0, 1]);
        later.await.unwrap().unwrap();
    });
}

#[test]
fn a_dropped_call_makes_the_next_one_avoid_the_partition() {
    run(async {
        let mut scene = Scene::start().await;
        let dropped = scene.spawn(vec![keyless()], KeyedOptions::default());
        let _open = scene.next().await;
        dropped.abort();
        assert!(dropped.await.is_err());

        let _later = scene.spawn(vec![keyless()], KeyedOptions::default());
        assert_eq!(scene.end_next(None).await.partitions, [1]);
    });
}

#[test]
fn a_call_that_may_be_stored_or_has_the_callers_key_is_repeated_unchanged() {
    run(async {
        for (records, options, first_error) in [
            (vec![keyless()], KeyedOptions::default(), ErrorReason::OutcomeUnknown),
            (vec![keyless(), keyless().with_key("k")], KeyedOptions::default(), ErrorReason::NoLeader),
            (vec![keyless()], numbered(1), ErrorReason::NoLeader),
        ] {
            let mut scene = Scene::start().await;
            let call = scene.spawn(records, options);
            let first = scene.end_next(Some(first_error)).await;
            assert_eq!(scene.end_next(Some(ErrorReason::NoLeader)).await, first);
            assert_eq!(scene.end_next(None).await, first);
            call.await.unwrap().unwrap();
        }
    });
}

#[test]
fn a_broker_stores_each_of_many_concurrent_calls_once() {
    run(async {
        const COUNT: i64 = 100;
        let connected = broker::start().await;
        connected.create(1).await;

        let call = |number| connected.client.produce_once("t", [keyless()], numbered(number % COUNT));
        let stored = offsets(join_all((0..2 * COUNT).map(call)).await);
        let (firsts, repeats) = stored.split_at(COUNT as usize);
        assert_eq!(firsts, repeats);
        assert!((0..COUNT).all(|offset| firsts.contains(&Ok(offset))), "{firsts:?}");
    });
}
