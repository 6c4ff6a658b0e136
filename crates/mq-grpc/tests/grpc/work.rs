//! Work: sessions, hold times and the prefetch. The engine's tests have the timing of sessions.

use crate::forward::create;
use crate::queue_streams::wait_for;
use crate::queues::{ack, configure, shown};
use crate::running::{Connected, start, start_three, within};
use crate::users::next;
use mq_proto::v1::work_request::Action;
use mq_proto::v1::work_response::Event;
use mq_proto::v1::{self, AckAction};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// A worker of the group `g` on the topic `t`.
struct Worker {
    requests: mpsc::Sender<v1::WorkRequest>,
    responses: Streaming<v1::WorkResponse>,
}

impl Worker {
    async fn open(running: &Connected, change: impl FnOnce(&mut v1::WorkStart)) -> Result<Worker, String> {
        let mut start = v1::WorkStart {
            group: "g".into(),
            topics: vec!["t".into()],
            session_id: "0123456789abcdef".into(),
            ..Default::default()
        };
        change(&mut start);

        let (requests, queue) = mpsc::channel(16);
        let responses = running.queues().work(ReceiverStream::new(queue)).await.expect("it is served");
        let mut worker = Worker { requests, responses: responses.into_inner() };
        worker.send(Action::Start(start)).await;
        assert!(matches!(worker.next().await?, Event::Started(_)));
        Ok(worker)
    }

    async fn send(&self, action: Action) {
        let request = v1::WorkRequest { action: Some(action) };
        within(self.requests.send(request)).await.expect("the call is open");
    }

    async fn acknowledge(&self, action: AckAction, deliveries: &[v1::Delivery]) {
        self.send(Action::Ack(v1::StreamingAck { correlation_id: 1, acks: vec![ack(action, deliveries)] }))
            .await;
    }

    async fn next(&mut self) -> Result<Event, String> {
        Ok(next(&mut self.responses).await?.event.expect("a known event"))
    }

    async fn locked(&mut self) -> v1::LockedRecords {
        loop {
            match self.next().await {
                Ok(Event::Locked(locked)) => return locked,
                Ok(Event::Acked(result)) if result.failures.is_empty() => {}
                other => panic!("{other:?}"),
            }
        }
    }
}

fn lost(deliveries: &[v1::Delivery], cause: v1::LossCause) -> Event {
    let lock_tokens = deliveries.iter().map(|delivery| delivery.lock_token.clone()).collect();
    Event::Lost(v1::WorkLost { lock_tokens, cause: cause.into() })
}

async fn with_records(count: usize) -> Connected {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &vec!["job"; count]).await;
    running
}

#[tokio::test]
async fn a_session_moves_to_another_broker_with_the_jobs_that_it_names() {
    let brokers = start_three().await;
    create(&brokers, "t", 3).await;
    brokers[0].append("t", 0, &["prefetched"]).await;
    let mut first = Worker::open(&brokers[0], |start| start.concurrency = Some(2)).await.unwrap();
    let held = first.locked().await.deliveries;
    drop(first);
    wait_for(&brokers[0], |it| it.obstacle.contains("reconnect")).await;

    let resume = |start: &mut v1::WorkStart| {
        start.stream_number = 1;
        start.held_lock_tokens = vec![held[0].lock_token.clone(), "no token".into()];
    };
    let second = Worker::open(&brokers[1], resume).await.unwrap();
    assert_eq!(shown(&brokers[2].pull("t", 1).await), [(1, 1, true)]);
    // If a leader is slow, the refusal follows `started`.
    let stale = async { Worker::open(&brokers[2], resume).await?.next().await };
    assert_eq!(stale.await.err().as_deref(), Some("INVALID_REQUEST"));

    second.send(Action::Close(v1::WorkClose::default())).await;
    assert_eq!(shown(&brokers[2].pull("t", 1).await), [(0, 2, true)]);
}

#[tokio::test]
async fn the_named_locks_of_a_session_take_memory_until_they_are_acknowledged() {
    let running = with_records(1).await;
    let mut first = Worker::open(&running, |_| {}).await.unwrap();
    let held = first.locked().await.deliveries;
    let is_charged = || running.memory().usage()["coordination"] > 100_000;
    assert!(!is_charged());

    let resume = |start: &mut v1::WorkStart| {
        start.stream_number = 1;
        start.held_lock_tokens = vec![held[0].lock_token.clone(); 1_000];
    };
    let mut second = Worker::open(&running, resume).await.unwrap();
    assert!(is_charged());

    second.acknowledge(AckAction::Accept, &held).await;
    assert!(matches!(second.next().await, Ok(Event::Acked(_))));
    assert!(!is_charged());
    running.stop().await;
}

#[tokio::test]
async fn only_close_or_the_lack_of_a_session_ends_locks_with_the_stream() {
    for (has_session, closes, locked_count) in [(true, false, 1), (true, true, 0), (false, false, 0)] {
        let running = with_records(1).await;
        let mut worker =
            Worker::open(&running, |start| start.session_id.retain(|_| has_session)).await.unwrap();
        worker.locked().await;
        if closes {
            worker.send(Action::Close(v1::WorkClose::default())).await;
        }
        drop(worker.requests);
        assert_eq!(next(&mut worker.responses).await, Err("the end".to_owned()));
        assert_eq!(running.counts("t").await[1], locked_count);
        running.stop().await;
    }
}

#[tokio::test]
async fn the_hold_time_is_that_of_the_worker_or_the_operator_or_the_default() {
    let running = with_records(4).await;
    let cases = [
        (0, 0, None, 1_800_000),
        (0, 70_000, None, 70_000),
        (0, 70_000, Some("30000"), 30_000),
        (90_000, 0, Some("30000"), 90_000),
    ];
    for (hold_ms, default_hold_ms, lock_ms, expected) in cases {
        if let Some(lock_ms) = lock_ms {
            running.queues().configure_queue(configure("g", "lock.ms", lock_ms)).await.unwrap();
        }
        let opened = Worker::open(&running, |start| {
            start.session_id.clear();
            start.hold_ms = hold_ms;
            start.default_hold_ms = default_hold_ms;
        });
        assert_eq!(opened.await.unwrap().locked().await.lock_ms, expected);
    }
    running.stop().await;
}

#[tokio::test]
async fn a_worker_that_hangs_loses_its_job_and_is_sent_no_other() {
    let running = with_records(2).await;
    let mut worker = Worker::open(&running, |start| start.hold_ms = 100).await.unwrap();
    let held = worker.locked().await.deliveries;
    assert_eq!(worker.next().await, Ok(lost(&held, v1::LossCause::TimedOut)));
    wait_for(&running, |it| it.ready_count == 2).await;
    assert_eq!(running.describe_queue("t").await.delivered_count, 1);

    worker.acknowledge(AckAction::Accept, &held).await;
    worker.locked().await;
    running.stop().await;
}

#[tokio::test]
async fn the_prefetch_grows_with_the_answers_and_is_reclaimed_when_they_stop() {
    let running = with_records(500).await;
    let mut worker = Worker::open(&running, |start| start.max_outstanding_records = 4).await.unwrap();
    let mut held = worker.locked().await.deliveries;
    assert_eq!(held.len(), 1);
    while held.len() < 4 {
        worker.acknowledge(AckAction::Accept, &held).await;
        held = worker.locked().await.deliveries;
    }
    while !matches!(worker.next().await.unwrap(), Event::Reclaim(_)) {}

    worker.acknowledge(AckAction::Return, &held[1..]).await;
    assert!(matches!(worker.next().await, Ok(Event::Acked(_))));
    assert_eq!(running.counts("t").await[1], 1);
    running.stop().await;
}

#[tokio::test]
async fn a_silent_worker_loses_its_stream_and_an_operator_can_release_its_lock() {
    let running = with_records(1).await;
    let mut worker = Worker::open(&running, |start| start.heartbeat_timeout_ms = 3_600_000).await.unwrap();
    worker.locked().await;
    let heartbeat = v1::WorkHeartbeat { timeout_ms: Some(100) };
    worker.send(Action::Heartbeat(heartbeat)).await;
    assert_eq!(worker.next().await, Ok(Event::Alive(v1::WorkAlive {})));
    assert_eq!(within(worker.responses.message()).await.unwrap_err().code(), tonic::Code::Unavailable);

    let request = v1::ReleaseLocksRequest { topic: "t".into(), group: "g".into(), ..Default::default() };
    assert_eq!(running.queues().release_locks(request).await.unwrap().into_inner().record_count, 1);
    assert_eq!(shown(&running.pull("t", 1).await), [(0, 1, true)]);
    running.stop().await;
}

#[tokio::test]
async fn invalid_options_are_refused() {
    let running = with_records(1).await;
    let changes: [fn(&mut v1::WorkStart); 8] = [
        |start| start.session_id = "worker".into(),
        |start| start.concurrency = Some(-1),
        |start| start.concurrency = Some(65_537),
        |start| start.stream_number = -1,
        |start| start.held_lock_tokens = vec![Default::default(); 131_073],
        |start| start.hold_ms = -1,
        |start| start.default_hold_ms = -1,
        |start| start.heartbeat_timeout_ms = -1,
    ];
    for change in changes {
        assert_eq!(Worker::open(&running, change).await.err().as_deref(), Some("INVALID_REQUEST"));
    }
    running.stop().await;
}

#[tokio::test]
async fn a_busy_worker_learns_of_lost_locks_on_any_broker_and_after_resuming() {
    let brokers = start_three().await;
    create(&brokers, "t", 3).await;
    for (offset, running) in (0..).zip(&brokers) {
        if offset > 0 {
            running.append("t", 0, &["job"]).await;
        }
        let session_id = format!("the session on broker {offset}");
        let mut worker =
            Worker::open(running, |start| start.session_id.clone_from(&session_id)).await.unwrap();
        let held = worker.locked().await.deliveries;

        let cancel = v1::CancelRequest {
            topic: "t".into(),
            group: "g".into(),
            partition: 0,
            offsets: vec![offset],
            ..Default::default()
        };
        brokers[0].queues().cancel(cancel).await.unwrap();
        assert_eq!(worker.next().await, Ok(lost(&held, v1::LossCause::Cancelled)));

        drop(worker);
        let resume = |start: &mut v1::WorkStart| {
            start.session_id = session_id;
            start.stream_number = 1;
            start.held_lock_tokens = vec![held[0].lock_token.clone()];
        };
        let mut worker = Worker::open(&brokers[0], resume).await.unwrap();
        let Ok(Event::Lost(gone)) = worker.next().await else { panic!("the lock is not reported") };
        assert_eq!(gone.lock_tokens, [held[0].lock_token.clone()]);

        worker.acknowledge(AckAction::Return, &held).await;
        assert!(matches!(worker.next().await, Ok(Event::Acked(result)) if result.failures.is_empty()));
        worker.send(Action::Close(v1::WorkClose::default())).await;
        assert_eq!(worker.next().await, Err("the end".to_owned()));
    }
}

#[tokio::test]
async fn heartbeats_are_answered_while_acks_and_a_stop_wait_for_a_leader() {
    let mut brokers = start_three().await;
    let (_, only_replica) = create(&brokers, "t", 1).await;
    let leader = brokers.remove(only_replica);
    let mut worker = Worker::open(&brokers[0], |_| {}).await.unwrap();
    let held = worker.locked().await.deliveries;
    leader.stop().await;

    worker.acknowledge(AckAction::Accept, &held).await;
    worker.send(Action::Stop(v1::StreamingPullStop {})).await;
    worker.send(Action::Heartbeat(v1::WorkHeartbeat::default())).await;
    assert_eq!(worker.next().await, Ok(Event::Alive(v1::WorkAlive {})));
}

#[tokio::test]
async fn a_postponed_job_makes_room_and_uses_no_attempt() {
    let running = with_records(2).await;
    let mut worker = Worker::open(&running, |start| start.max_outstanding_records = 1).await.unwrap();
    let mut held = worker.locked().await.deliveries;
    for (postpone_ms, next) in [(i64::MAX, (1, 1, false)), (1, (1, 1, true))] {
        let acks = vec![v1::Ack { postpone_ms, ..ack(AckAction::Postpone, &held) }];
        worker.send(Action::Ack(v1::StreamingAck { correlation_id: 1, acks })).await;
        held = worker.locked().await.deliveries;
        assert_eq!(shown(&held), [next]);
    }
    assert_eq!(running.counts("t").await, [0, 1, 1, 0]);
    running.stop().await;
}
