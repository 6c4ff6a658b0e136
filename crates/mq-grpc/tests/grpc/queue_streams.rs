//! Work without a session: room for records, acks, the ways in which a stream ends, and brokers that do not lead.

use crate::forward::{create, move_leader};
use crate::queues::{ack, configure, shown};
use crate::running::{Connected, connect, start, start_three, with_flags, within};
use crate::users::next;
use mq_proto::v1::queue_service_client::QueueServiceClient;
use mq_proto::v1::work_request::Action;
use mq_proto::v1::work_response::Event;
use mq_proto::v1::{self, AckAction};
use mq_testkit::{eventually, require};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

/// No lock expires in these tests, so a record that comes again was released.
const LOCK_MS: i32 = 3_600_000;

/// A worker of the group `g` on the topic `t`.
struct Worker {
    requests: mpsc::Sender<v1::WorkRequest>,
    responses: Streaming<v1::WorkResponse>,
}

impl Worker {
    async fn start(channel: Channel, max_outstanding_records: i32) -> Worker {
        Worker::start_with(channel, max_outstanding_records, max_outstanding_records).await
    }

    async fn start_with(channel: Channel, max_outstanding_records: i32, concurrency: i32) -> Worker {
        let (requests, queue) = mpsc::channel(16);
        let responses = QueueServiceClient::new(channel).work(ReceiverStream::new(queue)).await;
        let mut worker = Worker { requests, responses: responses.expect("it is served").into_inner() };
        let start = v1::WorkStart {
            group: "g".into(),
            topics: vec!["t".into()],
            max_outstanding_records,
            hold_ms: LOCK_MS,
            concurrency: Some(concurrency),
            ..Default::default()
        };
        worker.send(Action::Start(start)).await;
        assert!(matches!(worker.next().await, Ok(Event::Started(_))));
        worker
    }

    async fn send(&self, action: Action) {
        let request = v1::WorkRequest { action: Some(action) };
        within(self.requests.send(request)).await.expect("the call is open");
    }

    async fn acknowledge(&self, correlation_id: i64, action: AckAction, deliveries: &[v1::Delivery]) {
        self.send(Action::Ack(v1::StreamingAck { correlation_id, acks: vec![ack(action, deliveries)] }))
            .await;
    }

    async fn next(&mut self) -> Result<Event, String> {
        Ok(next(&mut self.responses).await?.event.expect("a known event"))
    }

    /// Receives until there are so many records, and the ack `until_id` has succeeded.
    async fn receive(&mut self, count: usize, until_id: i64) -> Vec<v1::Delivery> {
        let (mut deliveries, mut answered_id) = (Vec::new(), 0);
        while deliveries.len() < count || answered_id < until_id {
            match self.next().await {
                Ok(Event::Locked(locked)) => deliveries.extend(locked.deliveries),
                Ok(Event::Acked(result)) if result.failures.is_empty() => answered_id = result.correlation_id,
                other => panic!("{other:?}"),
            }
        }
        deliveries
    }
}

pub(crate) async fn wait_for(running: &Connected, is_so: impl Fn(v1::QueuePartition) -> bool) {
    eventually(async || require(is_so(running.describe_queue("t").await), "the queue is in another state"))
        .await;
}

#[tokio::test]
async fn acks_make_room_and_a_worker_that_stops_in_order_costs_no_attempt() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["a", "b", "c", "d"]).await;
    let mut worker = Worker::start(running.channel(), 2).await;
    let first = worker.receive(2, 0).await;
    assert_eq!(running.counts("t").await, [2, 2, 0, 0]);
    worker.acknowledge(1, AckAction::Accept, &first[..1]).await;
    let third = worker.receive(1, 1).await;
    assert_eq!(shown(&third), [(2, 1, false)]);

    worker.send(Action::Stop(v1::StreamingPullStop {})).await;
    assert_eq!(worker.next().await, Ok(Event::Stopped(v1::StreamingPullStopped {})));
    worker.acknowledge(2, AckAction::Return, &[first[1].clone(), third[0].clone()]).await;
    drop(worker.requests);
    let result = v1::AckResult { correlation_id: 2, failures: Vec::new() };
    assert_eq!(next(&mut worker.responses).await.unwrap().event, Some(Event::Acked(result)));
    assert_eq!(next(&mut worker.responses).await, Err("the end".to_owned()));
    assert_eq!(shown(&running.pull("t", 3).await), [(1, 1, true), (2, 1, true), (3, 1, false)]);
    running.stop().await;
}

#[tokio::test]
async fn acks_that_arrive_together_keep_their_actions_and_garbage_among_them_fails_alone() {
    use AckAction::{Accept, Reject, Renew, Unspecified};
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["a"; 6]).await;
    let mut worker = Worker::start(running.channel(), 6).await;
    let deliveries = worker.receive(6, 0).await;
    for (index, action) in [Accept, Accept, Unspecified, Accept, Renew, Reject].into_iter().enumerate() {
        worker.acknowledge(index as i64 + 1, action, &deliveries[index..=index]).await;
    }

    let (mut failures, mut answered_id) = (Vec::new(), 0);
    while answered_id < 6 {
        let Ok(Event::Acked(result)) = worker.next().await else { panic!("no record is left") };
        failures.extend(result.failures.into_iter().map(|failure| failure.error.unwrap().reason()));
        answered_id = result.correlation_id;
    }
    assert_eq!(failures, [v1::ErrorReason::InvalidRequest]);
    assert_eq!(running.counts("t").await[..2], [0, 2]);
    running.stop().await;
}

#[tokio::test]
async fn the_successor_of_a_single_worker_that_stops_in_order_gets_the_returned_records_first() {
    let running = start().await;
    running.create("t", 1).await;
    running.queues().configure_queue(configure("g", "single.consumer", "true")).await.unwrap();
    running.append("t", 0, &["a", "b", "c"]).await;
    let mut worker = Worker::start(running.channel(), 2).await;
    let held = worker.receive(2, 0).await;
    let mut successor = Worker::start(running.channel(), 9).await;
    worker.send(Action::Stop(v1::StreamingPullStop {})).await;
    assert_eq!(worker.next().await, Ok(Event::Stopped(v1::StreamingPullStopped {})));
    worker.acknowledge(1, AckAction::Return, &held).await;
    assert_eq!(shown(&successor.receive(3, 0).await), [(0, 1, true), (1, 1, true), (2, 1, false)]);
    drop((worker, successor));
    running.stop().await;
}

#[tokio::test]
async fn a_limit_pauses_a_stream_and_raises_it_no_higher_than_its_start() {
    let limit = |concurrency| Action::Limit(v1::WorkLimit { concurrency });
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["a", "b", "c", "d", "e"]).await;
    let mut worker = Worker::start(running.channel(), 2).await;
    let first = worker.receive(2, 0).await;
    worker.send(limit(0)).await;
    worker.acknowledge(1, AckAction::Return, &first).await;
    assert!(worker.receive(0, 1).await.is_empty());
    assert_eq!(running.counts("t").await, [5, 0, 0, 0]);
    worker.send(limit(100)).await;
    assert_eq!(shown(&worker.receive(2, 0).await), [(0, 1, true), (1, 1, true)]);
    assert_eq!(running.counts("t").await, [3, 2, 0, 0]);
    worker.send(limit(-1)).await;
    assert!(worker.next().await.is_err());
    running.stop().await;
}

#[tokio::test]
async fn the_records_of_a_worker_whose_connection_ends_go_to_another_without_a_backoff() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["a", "b"]).await;
    let set = ["backoff.ms", "backoff.max.ms"].map(|key| (key.to_owned(), LOCK_MS.to_string())).into();
    let configure =
        v1::ConfigureQueueRequest { topic: "t".into(), group: "g".into(), set, ..Default::default() };
    running.queues().configure_queue(configure).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let mut broker = TcpStream::connect(running.url.trim_start_matches("http://")).await.unwrap();
    let relay = tokio::spawn(async move {
        tokio::io::copy_bidirectional(&mut listener.accept().await?.0, &mut broker).await
    });
    let mut killed = Worker::start(connect(&address).await, 2).await;
    killed.receive(2, 0).await;
    let mut other = Worker::start(running.channel(), 2).await;
    relay.abort();
    // Far less than the lease of a consumer, after which its records would come in any case.
    let again = tokio::time::timeout(Duration::from_secs(5), other.receive(2, 0)).await.unwrap();
    assert_eq!(shown(&again), [(0, 2, true), (1, 2, true)]);
    running.stop().await;
}

#[tokio::test]
async fn acks_go_on_while_the_worker_receives_nothing() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["a"; 200]).await;
    let endpoint = Endpoint::from_shared(running.url.clone()).unwrap().initial_stream_window_size(1 << 16);
    let mut worker = Worker::start(endpoint.connect().await.unwrap(), 1_000).await;
    let held = worker.receive(200, 0).await;
    let large = "x".repeat(600_000);
    for _ in 0..10 {
        running.append("t", 0, &[&large]).await;
    }
    for (correlation_id, one) in (1..).zip(held.chunks(1)) {
        worker.acknowledge(correlation_id, AckAction::Accept, one).await;
    }
    wait_for(&running, |queue| queue.oldest_offset == 200).await;
    assert_eq!(worker.receive(10, 200).await.len(), 10);
    drop(worker);
    running.stop().await;
}

#[tokio::test]
async fn a_stream_ends_with_its_reason() {
    let mut running = start().await;
    running.create("t", 1).await;
    let mut worker = Worker::start(running.channel(), 0).await;
    worker.acknowledge(1, AckAction::Accept, &[v1::Delivery::default()]).await;
    let Ok(Event::Acked(result)) = worker.next().await else { panic!("an ack that is garbage fails alone") };
    assert_eq!(
        result.failures[0].error.as_ref().map(v1::ItemError::reason),
        Some(v1::ErrorReason::InvalidRequest)
    );
    running.delete_queue("t").await;
    assert_eq!(worker.next().await, Err("UNKNOWN_QUEUE".to_owned()));
    worker = Worker::start(running.channel(), 0).await;
    running.port.begin_close();
    assert_eq!(worker.next().await, Err("NO_LEADER".to_owned()));
    drop(worker);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_broker_serves_workers_and_their_locks_outlast_the_leader() {
    let brokers = start_three().await;
    let (partition, leader) = create(&brokers, "t", 3).await;
    let (here, there) = (&brokers[(leader + 1) % 3], &brokers[(leader + 2) % 3]);
    here.append("t", 0, &["b", "c"]).await;
    let pulled = there.pull("t", 1).await;
    assert_eq!(here.acknowledge(vec![ack(AckAction::Accept, &pulled)]).await, []);
    let mut holder = Worker::start(here.channel(), 2).await;
    let held = holder.receive(2, 0).await;
    // Paused, because a new leader waits only half a second for the holder, whose broker may be slower than that.
    let mut idle = Worker::start_with(there.channel(), 10, 0).await;

    move_leader(here, &partition, (leader + 2) % 3).await;
    wait_for(there, |queue| queue.consumers.len() == 2 && queue.locked_count == 2).await;
    idle.send(Action::Limit(v1::WorkLimit { concurrency: 10 })).await;
    here.append("t", 0, &["d"]).await;
    let later = idle.receive(1, 0).await;
    assert_eq!(shown(&later), [(3, 1, false)], "the records before it are still held");
    assert!(later[0].fence_epoch > held[0].fence_epoch);
    holder.acknowledge(1, AckAction::Accept, &held).await;
    assert_eq!(holder.receive(0, 1).await, []);
    assert_eq!(brokers[leader].counts("t").await, [0, 1, 0, 0]);
    drop((holder, idle));
    for broker in brokers {
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_kept_locks_of_a_pull_outlast_a_broker_that_stops() {
    let brokers = start_three().await;
    let (_, leader) = create(&brokers, "t", 3).await;
    let (stopping, other) = (&brokers[leader], &brokers[(leader + 1) % 3]);
    other.append("t", 0, &["b", "c"]).await;
    let pull = v1::PullRequest {
        group: "g".into(),
        topics: vec!["t".into()],
        max_records: 1,
        max_wait_ms: Some(30_000),
        lock_ms: LOCK_MS,
        filter: None,
    };
    let pulled = stopping.queues().pull(with_flags(pull, &["mq-keep-locks"])).await.unwrap();
    let held = pulled.into_inner().locked.remove(0).deliveries;

    stopping.broker.stop(mq_testkit::LONG).await.unwrap();
    let mut worker = Worker::start(other.channel(), 9).await;
    assert_eq!(Vec::from_iter(shown(&worker.receive(2, 0).await).iter().map(|it| it.0)), [1, 2]);
    assert_eq!(other.acknowledge(vec![ack(AckAction::Renew, &held)]).await, []);
    assert_eq!(other.acknowledge(vec![ack(AckAction::Accept, &held)]).await, []);
}
