//! Queue consumers against a real broker: what they hold, and what they leave to others.

use std::{net::TcpListener, time::Duration};

use mq_client::{
    Client, Locks, QueueConsumer, QueueOptions,
    v1::{ConfigureQueueRequest, Delivery},
};
use mq_testkit::Running;
use tokio::time::timeout;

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
