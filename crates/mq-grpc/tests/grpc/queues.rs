//! The unary calls of QueueService.

use crate::running::{Connected, assert_refused, item_reason, record, start, to_partition, within};
use mq_exchanges::{QueueDeclaration, VirtualHost};
use mq_proto::v1::queue_service_client::QueueServiceClient;
use mq_proto::v1::{self, AckAction, ErrorReason, RecordState};
use prost::bytes::Bytes;
use tonic::Code;
use tonic::transport::Channel;

/// Calls about the queues of the group `g`.
impl Connected {
    pub(crate) fn queues(&self) -> QueueServiceClient<Channel> {
        QueueServiceClient::new(self.channel())
    }

    /// Pulls until there are so many records.
    pub(crate) async fn pull(&self, topic: &str, count: usize) -> Vec<v1::Delivery> {
        let mut deliveries = Vec::new();
        let pulling = async {
            while deliveries.len() < count {
                let max_records = i32::try_from(count - deliveries.len()).expect("a small number");
                let pulled = self.queues().pull(v1::PullRequest { max_records, ..pull_from(topic) }).await;
                let locked = pulled.expect("the topic exists").into_inner().locked;
                deliveries.extend(locked.into_iter().flat_map(|locked| locked.deliveries));
            }
        };
        within(pulling).await;
        deliveries
    }

    pub(crate) async fn acknowledge(&self, acks: Vec<v1::Ack>) -> Vec<v1::AckFailure> {
        let request = v1::AcknowledgeRequest { group: "g".into(), acks };
        self.queues().acknowledge(request).await.expect("the request is valid").into_inner().failures
    }

    pub(crate) async fn describe_queue(&self, topic: &str) -> v1::QueuePartition {
        let request = v1::DescribeQueueRequest { topic: topic.into(), group: "g".into() };
        self.queues().describe_queue(request).await.expect("it exists").into_inner().partitions.remove(0)
    }

    /// How many records of partition 0 are ready, locked, parked and dead.
    pub(crate) async fn counts(&self, topic: &str) -> [i64; 4] {
        let found = self.describe_queue(topic).await;
        assert_eq!(found.error, None);
        [found.ready_count, found.locked_count, found.parked_count, found.dead_count]
    }

    pub(crate) async fn delete_queue(&self, topic: &str) {
        let request = v1::DeleteQueueRequest { topic: topic.into(), group: "g".into() };
        self.queues().delete_queue(request).await.expect("it exists");
    }

    async fn peek(&self, request: v1::PeekRequest) -> v1::PeekResponse {
        let request = v1::PeekRequest { topic: "t".into(), group: "g".into(), ..request };
        self.queues().peek(request).await.expect("it exists").into_inner()
    }
}

fn pull_from(topic: &str) -> v1::PullRequest {
    v1::PullRequest { group: "g".into(), topics: vec![topic.into()], ..Default::default() }
}

pub(crate) fn configure(group: &str, key: &str, value: &str) -> v1::ConfigureQueueRequest {
    let set = [(key.to_owned(), value.to_owned())].into();
    v1::ConfigureQueueRequest { topic: "t".into(), group: group.into(), set, ..Default::default() }
}

pub(crate) fn ack(action: AckAction, deliveries: &[v1::Delivery]) -> v1::Ack {
    let lock_tokens = deliveries.iter().map(|delivery| delivery.lock_token.clone()).collect();
    v1::Ack { lock_tokens, action: action.into(), ..Default::default() }
}

/// The offset, the attempt and `redelivered` of each delivery.
pub(crate) fn shown(deliveries: &[v1::Delivery]) -> Vec<(i64, i32, bool)> {
    let offset = |delivery: &v1::Delivery| delivery.record.as_ref().expect("it has a record").offset;
    deliveries.iter().map(|delivery| (offset(delivery), delivery.attempt, delivery.redelivered)).collect()
}

#[tokio::test]
async fn each_action_does_what_it_says() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["accepted", "released", "returned", "rejected", "postponed", "renewed"]).await;
    let first = running.pull("t", 6).await;
    assert_eq!(shown(&first), Vec::from_iter((0..6).map(|offset| (offset, 1, false))));
    assert_eq!(first[1].record.as_ref().unwrap().value(), b"released");
    let acks = vec![
        ack(AckAction::Accept, &first[0..1]),
        v1::Ack { delay_ms: Some(0), ..ack(AckAction::Release, &first[1..2]) },
        ack(AckAction::Return, &first[2..3]),
        v1::Ack { reason: "no such customer".into(), ..ack(AckAction::Reject, &first[3..4]) },
        v1::Ack { delay_ms: Some(3_600_000), ..ack(AckAction::Release, &first[4..5]) },
        ack(AckAction::Renew, &first[5..6]),
    ];
    assert_eq!(running.acknowledge(acks).await, []);
    assert_eq!(running.counts("t").await, [2, 1, 1, 1]);
    let records = running.peek(Default::default()).await.records;
    let states = Vec::from_iter(records.iter().map(|it| (it.offset, it.state(), it.failed_attempts)));
    assert_eq!(states[..2], [(1, RecordState::Ready, 1), (2, RecordState::Ready, 0)]);
    assert_eq!(states[3..], [(4, RecordState::Parked, 1), (5, RecordState::Locked, 0)]);
    let dead = &records[2];
    assert_eq!((dead.state(), dead.death_cause()), (RecordState::Dead, v1::DeathCause::Rejected));
    assert_eq!(
        (&*dead.death_reason, dead.record.as_ref().unwrap().value()),
        ("no such customer", &b"rejected"[..])
    );

    let second = running.pull("t", 2).await;
    assert_eq!(shown(&second), [(1, 2, true), (2, 1, true)]);
    let fence = |delivery: &v1::Delivery| (delivery.fence_epoch, delivery.fence_number);
    assert!(fence(&second[0]) > fence(&first[1]));
    let failures = running.acknowledge(vec![ack(AckAction::Accept, &first[0..2])]).await;
    assert_eq!(item_reason(failures[0].error.as_ref()), ErrorReason::LockLost);
    assert_eq!(failures[0].lock_tokens, [first[1].lock_token.clone()], "the other ack was only repeated");
    running.stop().await;
}

#[tokio::test]
async fn operators_peek_in_pages_and_redrive_cancel_and_purge() {
    let running = start().await;
    running.create("t", 2).await;
    let large = "x".repeat(400_000);
    for _ in 0..3 {
        running.append("t", 0, &[&large, "small"]).await;
    }
    running.acknowledge(vec![ack(AckAction::Reject, &running.pull("t", 3).await)]).await;
    running.append("t", 1, &["other"]).await;
    let page = async |from_offset, max_records, state: RecordState| {
        let found = running
            .peek(v1::PeekRequest { from_offset, max_records, state: state.into(), ..Default::default() })
            .await;
        (Vec::from_iter(found.records.iter().map(|record| record.offset)), found.next_offset)
    };
    assert_eq!(page(0, 0, RecordState::Unspecified).await, (vec![0, 1, 2, 3], 4), "a response has 1 MiB");
    assert_eq!(page(0, 2, RecordState::Dead).await, (vec![0, 1], 2));
    assert_eq!(page(2, 2, RecordState::Dead).await, (vec![2], -1));

    let (topic, group, mut queues) = (|| "t".to_owned(), || "g".to_owned(), running.queues());
    let redrive = |partition| v1::RedriveRequest {
        topic: topic(),
        group: group(),
        partition,
        offsets: vec![1, 5],
        ..Default::default()
    };
    assert_refused(
        &queues.redrive(redrive(None)).await.unwrap_err(),
        Code::InvalidArgument,
        "INVALID_REQUEST",
    );
    assert_refused(&queues.redrive(redrive(Some(2))).await.unwrap_err(), Code::NotFound, "UNKNOWN_PARTITION");
    assert_eq!(queues.redrive(redrive(Some(0))).await.unwrap().into_inner().record_count, 1);
    let cancel = v1::CancelRequest {
        topic: topic(),
        group: group(),
        partition: 0,
        offsets: vec![0, 5, 99],
        ..Default::default()
    };
    assert_eq!(queues.cancel(cancel).await.unwrap().into_inner().record_count, 2);
    assert_eq!(running.counts("t").await, [3, 0, 0, 1]);
    for (dead, count, left) in [(false, 4, [0, 0, 0, 1]), (true, 1, [0; 4])] {
        let purge =
            v1::PurgeRequest { topic: topic(), group: group(), partition: None, dead, ..Default::default() };
        assert_eq!(queues.purge(purge).await.unwrap().into_inner().record_count, count);
        assert_eq!(running.counts("t").await, left);
    }
    drop(queues);
    running.stop().await;
}

#[tokio::test]
async fn queues_are_configured_listed_and_deleted() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["old"]).await;
    let refused = running.queues().configure_queue(configure("g", "lock.mss", "1")).await.unwrap_err();
    assert_refused(&refused, Code::InvalidArgument, "INVALID_REQUEST");
    for group in ["h", "g", "f"] {
        let configs = running
            .queues()
            .configure_queue(configure(group, "start", "latest"))
            .await
            .unwrap()
            .into_inner()
            .configs;
        let start = configs.iter().find(|config| config.key == "start").unwrap();
        assert_eq!((&*start.value, start.source()), ("latest", v1::ConfigSource::Self_));
    }
    let list = async |page_token| {
        let request = v1::ListQueuesRequest { page_size: 2, page_token, topic: String::new() };
        let page = running.queues().list_queues(request).await.unwrap().into_inner();
        (Vec::from_iter(page.queues.into_iter().map(|queue| queue.group)).concat(), page.next_page_token)
    };
    let (first, token) = list(String::new()).await;
    assert_eq!((&*first, list(token).await), ("fg", ("h".to_owned(), String::new())));

    let headers = vec![v1::Header { key: "colour".into(), value: Some("red".into()) }];
    let records = vec![v1::Record { headers, ..record(Some("key"), "new") }];
    running.producer().produce(v1::ProduceRequest { records, ..to_partition("t", 0, &[]) }).await.unwrap();
    assert_eq!(running.describe_queue("t").await.obstacle, "no consumer asks for records");
    let new = running.pull("t", 1).await.remove(0).record.unwrap();
    assert_eq!((new.offset, new.key(), new.headers[0].value()), (1, &b"key"[..], &b"red"[..]));

    running.delete_queue("t").await;
    assert_eq!(list(String::new()).await, ("fh".to_owned(), String::new()));
    let describe = v1::DescribeQueueRequest { topic: "t".into(), group: "g".into() };
    assert_refused(
        &running.queues().describe_queue(describe).await.unwrap_err(),
        Code::NotFound,
        "UNKNOWN_QUEUE",
    );
    assert_refused(
        &running.queues().pull(pull_from("u")).await.unwrap_err(),
        Code::NotFound,
        "UNKNOWN_TOPIC",
    );
    running.stop().await;
}

#[tokio::test]
async fn a_token_that_is_garbage_or_of_another_queue_settles_nothing() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["a"]).await;
    let old = running.pull("t", 1).await;
    running.delete_queue("t").await;
    let held = running.pull("t", 1).await;
    let token = &held[0].lock_token;
    let with = |bad: Bytes| v1::Ack { lock_tokens: vec![token.clone(), bad], ..ack(AckAction::Accept, &[]) };
    for (refused, said) in [
        (with(Bytes::new()), "(0 bytes) is not a lock token"),
        (with(token.slice(1..)), "(64 bytes) is not a lock token"),
        (with(vec![0xff; token.len()].into()), "(65 bytes) is not a lock token"),
        (ack(AckAction::Unspecified, &held), "set ACCEPT"),
        (
            v1::Ack { lock_tokens: vec![token.clone(); 10_001], ..ack(AckAction::Accept, &[]) },
            "10000 at most",
        ),
    ] {
        let request = v1::AcknowledgeRequest { group: "g".into(), acks: vec![refused] };
        let status = running.queues().acknowledge(request).await.unwrap_err();
        assert_refused(&status, Code::InvalidArgument, "INVALID_REQUEST");
        assert!(status.message().contains(said), "{status:?}");
    }
    let failures = running.acknowledge(vec![ack(AckAction::Accept, &old)]).await;
    assert!(failures[0].error.as_ref().unwrap().message.contains("a queue that was deleted"), "{failures:?}");
    for position in 1..token.len() {
        let mut changed = token.to_vec();
        changed[position] ^= 0x80;
        let failures = running
            .acknowledge(vec![v1::Ack {
                lock_tokens: vec![changed.clone().into()],
                ..ack(AckAction::Accept, &[])
            }])
            .await;
        assert_eq!(failures[0].lock_tokens, [changed], "byte {position}");
    }
    let without_secret = Bytes::from([&[1], &token[1..57]].concat());
    let guess = v1::Ack { lock_tokens: vec![without_secret.clone()], ..ack(AckAction::Accept, &[]) };
    assert_eq!(running.acknowledge(vec![guess]).await[0].lock_tokens, [without_secret], "version 1 is read");
    assert_eq!(running.counts("t").await, [0, 1, 0, 0]);
    running.stop().await;
}

#[tokio::test]
async fn exclusive_amqp_queues_are_in_no_list() {
    let running = start().await;
    let host = VirtualHost::open(running.exchanges(), &running.anonymous(), "/");
    for (name, is_exclusive) in [("shared", false), ("private", true)] {
        let declared = QueueDeclaration { is_exclusive, ..Default::default() };
        host.declare_queue(name, Some(declared)).await.unwrap();
    }
    let topics =
        running.admin().list_topics(v1::ListTopicsRequest::default()).await.unwrap().into_inner().topics;
    assert_eq!(Vec::from_iter(topics.into_iter().map(|topic| topic.name)), ["shared"]);
    let queues =
        running.queues().list_queues(v1::ListQueuesRequest::default()).await.unwrap().into_inner().queues;
    assert_eq!(Vec::from_iter(queues.into_iter().map(|queue| queue.topic)), ["shared"]);
    host.close().await;
    running.stop().await;
}

#[tokio::test]
async fn a_pull_that_waits_gets_records_in_spite_of_the_limits() {
    let running = start().await;
    running.create("t", 1).await;
    for (key, value) in [("ttl.ms", "0"), ("length.max", "0")] {
        running.queues().configure_queue(configure("g", key, value)).await.unwrap();
    }
    // Nothing shows when the pull has begun to wait. Batches that come before that die.
    let appending = async {
        loop {
            running.append("t", 0, &["a", "b", "c"]).await;
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        pulled = running.pull("t", 3) => assert_eq!(pulled.len(), 3),
        () = appending => {}
    }
    running.stop().await;
}

#[tokio::test]
async fn the_start_of_a_queue_that_has_started_cannot_be_changed() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["old"]).await;

    for (group, first, other, advice) in
        [("g", "earliest", "latest", "mqctl queue purge"), ("h", "latest", "earliest", "mqctl queue delete")]
    {
        // Applications repeat their declarations each time that they start.
        for _ in 0..2 {
            running.queues().configure_queue(configure(group, "start", first)).await.unwrap();
        }
        let refused = running.queues().configure_queue(configure(group, "start", other)).await.unwrap_err();
        assert_refused(&refused, Code::InvalidArgument, "INVALID_REQUEST");
        assert!(refused.message().contains(advice), "{refused:?}");
    }
    running.stop().await;
}

#[tokio::test]
async fn an_ack_with_a_delay_that_its_action_cannot_honour_is_refused() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["job"]).await;
    let held = running.pull("t", 1).await;

    let delayed = [AckAction::Return, AckAction::Accept, AckAction::Reject, AckAction::Postpone]
        .map(|action| v1::Ack { delay_ms: Some(60_000), ..ack(action, &held) });
    let postponed = [(AckAction::Release, 60_000), (AckAction::Postpone, -1)]
        .map(|(action, postpone_ms)| v1::Ack { postpone_ms, ..ack(action, &held) });
    for wrong in delayed.into_iter().chain(postponed) {
        let acks = vec![wrong];
        let refused = running.queues().acknowledge(v1::AcknowledgeRequest { group: "g".into(), acks }).await;
        assert_refused(&refused.unwrap_err(), Code::InvalidArgument, "INVALID_REQUEST");
    }
    assert_eq!(running.counts("t").await, [0, 1, 0, 0]);
    running.stop().await;
}

#[tokio::test]
async fn dead_letters_are_counted_and_listed_by_reason_across_pages() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["timeout"; 1_003]).await;
    let all = running.pull("t", 1_003).await;
    let reject = |reason: &str, which| v1::Ack { reason: reason.into(), ..ack(AckAction::Reject, which) };
    running.acknowledge(vec![reject("invalid", &all[..1_001]), reject("timeout", &all[1_001..])]).await;

    let request = v1::CountDeadLettersRequest { topic: "t".into(), group: "g".into(), ..Default::default() };
    let found = running.queues().count_dead_letters(request).await.unwrap().into_inner();
    let counts = Vec::from_iter(found.counts.iter().map(|it| (&*it.reason, it.count)));
    assert_eq!(counts, [("invalid", 1_001), ("timeout", 2)]);
    assert_eq!((found.other_count, found.incomplete_partitions.len()), (0, 0));

    let filter = Some(v1::DeathFilter { reason: Some("timeout".into()), ..Default::default() });
    for (from_offset, expected) in [(0, (1_001, 1_002)), (1_002, (1_002, -1))] {
        let request =
            v1::PeekRequest { from_offset, max_records: 1, filter: filter.clone(), ..Default::default() };
        let page = running.peek(request).await;
        assert_eq!((page.records.len(), (page.records[0].offset, page.next_offset)), (1, expected));
    }

    let mut queues = running.queues();
    let purge = v1::PurgeRequest { topic: "t".into(), group: "g".into(), filter, ..Default::default() };
    assert_refused(&queues.purge(purge).await.unwrap_err(), Code::InvalidArgument, "INVALID_REQUEST");
    for (offsets, version) in [(vec![], "1f"), (vec![0, 1], "1f"), (vec![0], "")] {
        let versions = vec![version.to_owned()];
        let redrive = v1::RedriveRequest {
            topic: "t".into(),
            group: "g".into(),
            partition: Some(0),
            offsets,
            versions,
            ..Default::default()
        };
        assert_refused(&queues.redrive(redrive).await.unwrap_err(), Code::InvalidArgument, "INVALID_REQUEST");
    }
    assert_eq!(running.counts("t").await, [0, 0, 0, 1_003]);
    drop(queues);
    running.stop().await;
}
