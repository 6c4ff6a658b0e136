//! Queue consumers against a real broker: what they hold, and what they leave to others.

use std::{net::TcpListener, time::Duration};

use mq_client::{
    Client, Locks, QueueConsumer, QueueOptions,
    v1::{ConfigureQueueRequest, Delivery, PeekRequest, RecordState},
};
use mq_testkit::{Running, within};
use tokio::{io::copy_bidirectional, net::TcpStream, sync::mpsc, task::JoinSet, time::timeout};

use crate::broker::{Connected, send, start};

/// A broker whose topic has so many records.
async fn start_with(count: usize) -> Connected {
    let running = start().await;
    running.create(1).await;
    let set = [("backoff.ms".to_owned(), "0".to_owned())].into();
    let request = ConfigureQueueRequest { topic: "t".into(), group: "g".into(), set, ..Default::default() };
    running.client.configure_queue(request).await.expect("it is created");
    let producer = running.producer().await;
    let sent = futures::future::join_all((0..count).map(|_| send(&producer, None, "job"))).await;
    assert!(sent.iter().all(Result::is_ok));
    running
}

async fn serve_on(mut server: Running, socket: &TcpListener) -> Connected {
    let listener = socket.try_clone().and_then(tokio::net::TcpListener::from_std).expect("it is open");
    server.serve_on(Box::<mq_grpc::Grpc>::default(), Default::default(), vec![listener]);
    let address = socket.local_addr().expect("it is bound").to_string();
    let client = Client::connect([address], Default::default()).await.expect("it listens");
    Connected { client, server }
}

async fn worker(client: &Client, lock: Duration) -> QueueConsumer {
    let options = QueueOptions { lock, ..QueueOptions::default() };
    client.queue_consumer("g", ["t"], options).await.expect("it starts")
}

async fn take(worker: &mut QueueConsumer, count: usize) -> Vec<Delivery> {
    let mut deliveries = Vec::new();
    while deliveries.len() < count {
        let locked = timeout(Duration::from_secs(60), worker.next()).await.expect("records come");
        deliveries.extend(locked.expect("the stream works").deliveries);
    }
    deliveries
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the test is about a worker that blocks its runtime")]
async fn a_held_record_stays_locked_while_the_runtime_is_blocked_and_a_dropped_one_comes_again() {
    const LOCK: Duration = Duration::from_secs(4);
    let running = start_with(2).await;
    let client = running.client.clone();
    // The broker shares the test's runtime, so the worker's is another one.
    let blocked = tokio::task::spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("it starts");
        runtime.block_on(async {
            let mut worker = worker(&client, LOCK).await;
            let held = take(&mut worker, 2).await.swap_remove(0);
            std::thread::sleep(LOCK + Duration::from_millis(200));
            let again = take(&mut worker, 1).await;
            assert_eq!(again.len(), 1);
            assert_eq!(
                (again[0].record.as_ref().map(|record| record.offset), again[0].attempt),
                (Some(1), 2)
            );
            worker.accept([held.lock_token, again[0].lock_token.clone()]);
            worker.close().await.expect("the locks are held");
        });
    });
    blocked.await.expect("it passes");
}

#[tokio::test]
async fn a_worker_that_is_stuck_keeps_only_what_it_has_taken() {
    let running = start_with(50).await;
    let mut stuck = worker(&running.client, Duration::from_secs(3_600)).await;
    let held = take(&mut stuck, 2).await;
    let mut other = worker(&running.client, Duration::from_secs(3_600)).await;
    let rest = take(&mut other, 50 - held.len()).await;
    assert!(rest.iter().all(|delivery| delivery.attempt == 1));
    stuck.accept(held.into_iter().map(|delivery| delivery.lock_token));
    stuck.close().await.expect("the locks are held");
}

#[tokio::test]
async fn only_a_durable_lock_outlasts_the_restart_of_its_broker() {
    for (locks, next_offset) in [(Locks::Durable, 1), (Locks::InMemory, 0)] {
        // The socket stays bound during the restart, so that no other test can take its port.
        let socket = mq_testkit::listen().await.0.into_std().expect("it is a socket");
        let Connected { client, server } = serve_on(start_with(1).await.server, &socket).await;
        let options = QueueOptions { lock: Duration::from_secs(3_600), ..QueueOptions::default() };
        let mut worker =
            client.queue_consumer_with_locks("g", ["t"], options, locks).await.expect("it starts");
        let _in_progress = take(&mut worker, 1).await;

        let running = serve_on(server.stop_and_drain().await.start().await, &socket).await;
        send(&running.producer().await, None, "job").await.expect("it is stored");
        let next = take(&mut worker, 1).await.swap_remove(0);
        assert_eq!(next.record.map(|record| record.offset), Some(next_offset), "{locks:?}");
    }
}

/// A client whose connections pass through a proxy. Each message to the sender cuts them all.
async fn proxied(running: &Connected) -> (Client, mpsc::Sender<()>) {
    let (listener, address) = mq_testkit::listen().await;
    let target = running.client.endpoint();
    let (cut, mut cuts) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut relays = JoinSet::new();
        loop {
            tokio::select! {
                Ok((mut client, _)) = listener.accept() => {
                    let mut broker = TcpStream::connect(&target).await.expect("it listens");
                    relays.spawn(async move { copy_bidirectional(&mut client, &mut broker).await });
                }
                Some(()) = cuts.recv() => relays.shutdown().await,
            }
        }
    });
    let client = Client::connect([address.to_string()], Default::default()).await.expect("it listens");
    assert_eq!(client.endpoint(), address.to_string());
    (client, cut)
}

async fn locked_count(client: &Client) -> usize {
    let state = RecordState::Locked.into();
    let request = PeekRequest { topic: "t".into(), group: "g".into(), state, ..Default::default() };
    client.peek(request, usize::MAX).await.expect("the queue exists").len()
}

#[tokio::test]
async fn a_cut_connection_repeats_no_job_and_costs_prefetched_records_no_attempt() {
    const BEYOND_GRACE_PERIOD: Duration = Duration::from_secs(12);
    let running = start_with(5).await;
    let (client, cut) = proxied(&running).await;
    let options = QueueOptions { batch_bytes_max: Some(1), ..QueueOptions::default() };
    let mut busy = client.queue_consumer("g", ["t"], options).await.expect("it starts");
    let jobs = take(&mut busy, 2).await;
    assert!(locked_count(&running.client).await > 2, "records are prefetched");

    cut.send(()).await.expect("the proxy runs");
    let mut other = worker(&running.client, Duration::ZERO).await;
    let rest = take(&mut other, 3).await;
    let mut seen = Vec::from_iter(rest.iter().map(|it| (it.record.as_ref().unwrap().offset, it.attempt)));
    seen.sort_unstable();
    assert_eq!(seen, [(2, 1), (3, 1), (4, 1)]);

    timeout(BEYOND_GRACE_PERIOD, other.next()).await.expect_err("the jobs stay locked");
    busy.accept(jobs.into_iter().map(|job| job.lock_token));
    busy.close().await.expect("the locks are held");
}

#[tokio::test]
async fn a_cut_connection_ends_the_locks_that_are_kept_in_memory() {
    let running = start_with(1).await;
    let (client, cut) = proxied(&running).await;
    let starting = client.queue_consumer_with_locks("g", ["t"], QueueOptions::default(), Locks::InMemory);
    let mut worker = starting.await.expect("it starts");
    let _held = take(&mut worker, 1).await;

    cut.send(()).await.expect("the proxy runs");
    assert_eq!(take(&mut worker, 1).await[0].attempt, 2);
}

#[tokio::test]
async fn a_dropped_consumer_releases_its_records_before_the_grace_period_ends() {
    let running = start_with(1).await;
    let mut dropped = worker(&running.client, Duration::ZERO).await;
    let _held = take(&mut dropped, 1).await;
    let mut other = worker(&running.client, Duration::ZERO).await;

    drop(dropped);
    let again = timeout(Duration::from_secs(8), take(&mut other, 1)).await.expect("the session is closed");
    assert_eq!(again[0].attempt, 2);
}

#[tokio::test]
async fn a_hold_time_of_zero_is_refused() {
    let running = start_with(0).await;
    let options = QueueOptions { hold_max: Duration::ZERO, ..QueueOptions::default() };
    let refused = running.client.queue_consumer("g", ["t"], options).await.expect_err("it is invalid");
    assert!(refused.to_string().contains("hold_max is zero"), "{refused}");
}

#[tokio::test]
async fn an_expired_lock_frees_the_only_room() {
    const SHORT: Duration = Duration::from_secs(1);
    for (lock, hold_max, keeps_token) in [(SHORT, Duration::MAX, false), (Duration::ZERO, SHORT, true)] {
        let running = start_with(1).await;
        let options = QueueOptions { records_max: 1, lock, hold_max, ..QueueOptions::default() };
        let mut worker = running.client.queue_consumer("g", ["t"], options).await.expect("it starts");
        let _held = keeps_token.then_some(take(&mut worker, 1).await);
        assert!(within(take(&mut worker, 1)).await[0].attempt > 1, "{lock:?} {hold_max:?}");
    }
}

#[tokio::test]
async fn a_worker_that_acknowledges_nothing_gets_exactly_records_max() {
    let running = start_with(120).await;
    let mut worker = worker(&running.client, Duration::ZERO).await;
    let _held = take(&mut worker, 100).await;
    timeout(Duration::from_millis(200), worker.next()).await.expect_err("there is no room");
    assert_eq!(locked_count(&running.client).await, 100);
}

#[tokio::test]
async fn a_record_with_an_invalid_header_fails_without_the_rest_of_its_batch() {
    let running = start_with(0).await;
    let producer = running.producer().await;
    let mut deliveries = Vec::new();
    for ttl in ["5000", "5s", "5000"] {
        let headers = vec![mq_client::v1::Header { key: "mq-ttl-ms".to_owned(), value: Some(ttl.into()) }];
        deliveries.push(producer.send(mq_client::ProducerRecord { headers, ..Default::default() }).await);
    }

    let mut outcomes = Vec::new();
    for delivery in deliveries {
        outcomes.push(delivery.await.map(|ack| ack.offset).map_err(|error| error.name()));
    }
    assert_eq!(outcomes, [Ok(0), Err("INVALID_REQUEST"), Ok(1)]);
}
