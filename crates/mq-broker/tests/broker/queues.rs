//! Queues: what their leaders do unasked, and consumers whose leader dies.

use crate::cluster::start_three;
use crate::running::{
    self, LONG, client, create, create_with, one, produce, read_all, start, start_with, unary, wait_until,
};
use mq_broker::api::Error;
use mq_broker::queues::{Ack, Operation, Role, Token, Verdict};
use mq_broker::{
    Broker, Credit, QueueDefaults, QueuePartition, SharedCredit, SubscribeOptions, Subscription, WhenFull,
};
use mq_exchanges::{Exchanges, QueueDeclaration, VirtualHost};
use mq_testkit::{eventually, require};
use mq_types::Compression;
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::partitioner::murmur2;
use std::time::Duration;
use tokio::time::{Instant, timeout};

pub(crate) async fn queue(broker: &Broker, topic: &str, configs: &[(&str, &str)]) -> QueuePartition {
    let set = configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let queue = client(broker).queues().configure(topic, "workers", set, Vec::new()).await;
    queue.and_then(|queue| queue.partition(0)).expect("the queue is created")
}

/// Locks this many records, and returns their tokens and values.
pub(crate) async fn pull(broker: &Broker, from: &QueuePartition, count: usize) -> Vec<(Token, String)> {
    let (session, mut all) = (client(broker), Vec::new());
    while all.len() < count {
        let credit = Credit { records: (count - all.len()) as u64, bytes: u64::MAX };
        let locked = session
            .queues()
            .pull(std::slice::from_ref(from), credit, LONG, 0)
            .await
            .expect("it has a leader");
        for (delivery, record) in session.queues().read_locked(locked.first().expect("records come")).await {
            all.push((
                delivery.token,
                String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned(),
            ));
        }
    }
    all
}

pub(crate) async fn ack(broker: &Broker, of: &QueuePartition, verdict: Verdict, pulled: &[(Token, String)]) {
    let ack = Ack::new(verdict, pulled.iter().map(|(token, _)| *token).collect());
    assert_eq!(client(broker).queues().acknowledge(of, vec![ack]).await, Ok(Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_with_dead_letters_takes_the_metrics_of_a_healthy_one_at_the_limit() {
    let broker = start_with(&|options| options.limits.metrics_queues_max = 1).await;
    tokio::join!(create(&broker, "idle", 1), create(&broker, "jobs", 1));
    queue(&broker, "idle", &[]).await;
    let jobs = queue(&broker, "jobs", &[]).await;
    let shows_only = |topic: &str, dead_count: u32| {
        let page = broker.metrics().encode();
        let line = format!("mq_queue_dead_records{{topic=\"{topic}\",group=\"workers\"}} {dead_count}");
        page.lines().filter(|line| line.starts_with("mq_queue_dead_records")).eq([line.as_str()])
            && page.contains("mq_queues_omitted{reason=\"limit\"} 1\n")
    };
    wait_until("the first queue has the series", || shows_only("idle", 0)).await;

    produce(&broker, "jobs", 0, &["bad"]).await;
    ack(&broker, &jobs, Verdict::Reject, &pull(&broker, &jobs, 1).await).await;
    wait_until("the worst queue has the series", || shows_only("jobs", 1)).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_move_to_their_topic_and_metrics_count_them() {
    let broker = start().await;
    let (_, failed) = tokio::join!(create(&broker, "jobs", 1), create(&broker, "failed", 1));
    let jobs = queue(&broker, "jobs", &[("dead.letter.topic", "failed")]).await;
    produce(&broker, "jobs", 0, &["good", "bad", "held", "ready"]).await;
    let pulled = pull(&broker, &jobs, 3).await;
    ack(&broker, &jobs, Verdict::Accept, &pulled[..1]).await;
    ack(&broker, &jobs, Verdict::Reject, &pulled[1..2]).await;

    let view = || client(&broker).view(failed.partitions[0].quorum).expect("it is here");
    wait_until("the dead letter is copied", || view().high_watermark.0 == 1).await;
    assert_eq!(read_all(&broker, "failed", 0, 0).await, [(0, "bad".to_owned())]);
    let series = [
        ("ready_records", 1),
        ("locked_records", 1),
        ("dead_records", 0),
        ("delivered_records_total", 3),
        ("ack_seconds_count", 1),
    ];
    let lines =
        series.map(|(name, value)| format!("mq_queue_{name}{{topic=\"jobs\",group=\"workers\"}} {value}\n"));
    wait_until("the metrics show it", || lines.iter().all(|line| broker.metrics().encode().contains(line)))
        .await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_waits_in_its_queue_until_the_exchanges_start() {
    let broker = start().await;
    let host = VirtualHost::open(&Exchanges::start(&broker), &client(&broker), "/");
    let to_failed = [("x-dead-letter-exchange", "".into()), ("x-dead-letter-routing-key", "failed".into())];
    let jobs = QueueDeclaration { arguments: to_failed.into_iter().collect(), ..QueueDeclaration::default() };
    host.declare_queue("failed", Some(QueueDeclaration::default())).await.unwrap();
    host.declare_queue("jobs", Some(jobs)).await.unwrap();
    let stopped = broker.stop().await;

    let broker = stopped.start().await;
    let [jobs, failed] = ["jobs", "failed"]
        .map(|name| client(&broker).queues().find(name, "amqp").unwrap().partition(0).unwrap());
    produce(&broker, "jobs", 0, &["bad"]).await;
    ack(&broker, &jobs, Verdict::Reject, &pull(&broker, &jobs, 1).await).await;
    // Time for a wrong broker to discard the dead letter.
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(client(&broker).queues().describe(&jobs).await.unwrap().dead_count, 1);

    Exchanges::start(&broker);
    assert_eq!(pull(&broker, &failed, 1).await[0].1, "bad");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_keep_what_they_had_also_if_they_are_as_large_as_their_topic_allows() {
    let broker = start().await;
    create(&broker, "jobs", 1).await;
    create_with(&broker, "failed", 1, &[("max.message.bytes", "1024")]).await.unwrap();
    queue(&broker, "jobs", &[("dead.letter.topic", "failed")]).await;
    let noise = Vec::from_iter((0..235_u32).flat_map(|at| murmur2(&at.to_be_bytes()).to_be_bytes()));
    let values = [&b"small"[..], &[b'x'; 5_000], &noise];
    let mut builder = BatchBuilder::new();
    for value in values {
        let headers = &[("h", None), ("h", Some(&b"2"[..])), ("mq-ttl-ms", Some(b"1"))];
        builder
            .push(&NewRecord { timestamp_ms: 7, key: Some(b"\xff"), value: Some(value), headers })
            .unwrap();
    }
    let produce = running::request(running::partition("jobs", 0), builder.finish(Compression::None));
    client(&broker).produce(produce, WhenFull::Wait).await.unwrap().outcome().await.unwrap();

    let failed = running::resolved(&broker, "failed", 0);
    wait_until("all are copied", || client(&broker).view(failed.quorum).unwrap().high_watermark.0 == 3).await;
    let batches = client(&broker).fetch(&failed, 0, 1 << 20).await.unwrap().batches;
    let records = Vec::from_iter(batches.iter().flat_map(|batch| batch.records(1 << 20).unwrap().flatten()));
    let all = ["h", "h", "mq-dead-origin", "mq-dead-group", "mq-dead-cause", "mq-dead-ttl-ms"];
    assert_eq!(records.len(), 3);
    for ((record, value), keys) in records.iter().zip(values).zip([&all[..], &all, &all[..2]]) {
        assert_eq!((record.timestamp_ms, record.key.as_deref()), (7, Some(&b"\xff"[..])));
        assert_eq!(record.value.as_deref(), Some(value));
        assert_eq!(Vec::from_iter(record.headers.iter().map(|header| header.key.as_str())), keys);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_does_not_pin_the_log_and_keeps_its_offset_over_a_restart() {
    let broker = start_with(&|options| options.retention_interval_ms = 100).await;
    let configs = [("cleanup.policy", "acked"), ("segment.bytes", "65536")];
    let quorum = create_with(&broker, "jobs", 1, &configs).await.unwrap().partitions[0].quorum;
    let (jobs, filler) = (queue(&broker, "jobs", &[]).await, "x".repeat(40_000));
    produce(&broker, "jobs", 0, &["poison"]).await;
    for _ in 0..12 {
        produce(&broker, "jobs", 0, &[&filler]).await;
    }
    let pulled = pull(&broker, &jobs, 13).await;
    let appended_at_ms = client(&broker).queues().describe(&jobs).await.unwrap().oldest_appended_at_ms;
    ack(&broker, &jobs, Verdict::Reject, &pulled[..1]).await;
    ack(&broker, &jobs, Verdict::Accept, &pulled[1..]).await;
    wait_until("the log is trimmed", || client(&broker).view(quorum).unwrap().log_start.0 > 8).await;
    let stopped = broker.stop().await;

    let broker = stopped.start().await;
    let summary = client(&broker).queues().describe(&jobs).await.unwrap();
    assert_eq!((summary.ready_count, summary.dead_count, summary.trimmed_count), (0, 1, 0));
    assert_eq!(client(&broker).queues().change(&jobs, Operation::Redrive(Default::default())).await, Ok(1));
    let (token, value) = pull(&broker, &jobs, 1).await.remove(0);
    assert_eq!((token.offset, value.as_str()), (0, "poison"));
    let summary = client(&broker).queues().describe(&jobs).await.unwrap();
    assert_eq!(summary.oldest_appended_at_ms, appended_at_ms, "a time to live would count from here");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_queue_is_deleted_and_its_topic_stays() {
    let broker = start().await;
    create(&broker, "jobs", 2).await;
    queue(&broker, "jobs", &[]).await;
    let set = [("idle.max.ms".to_owned(), "200".to_owned())].into();
    // The queue may be gone before the call returns.
    let configured = client(&broker).queues().configure("jobs", "workers", set, Vec::new()).await.map(drop);
    assert!(matches!(configured, Ok(()) | Err(Error::UnknownQueue { .. })), "{configured:?}");
    wait_until("the queue is gone", || client(&broker).queues().list().is_empty()).await;
    assert!(client(&broker).topic("jobs").is_ok());
    broker.stop().await;
}

async fn subscribe(broker: &Broker, credit: Credit) -> Subscription {
    let queue =
        client(broker).queues().open("jobs", "workers", QueueDefaults::Native).await.expect("it exists");
    let options = SubscribeOptions { credit, lock_ms: 600_000, ..SubscribeOptions::default() };
    client(broker).queues().subscribe(vec![queue], options).await.expect("nobody is in the way")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_consumer_keeps_its_record_when_the_leader_dies_and_loses_it_when_its_own_broker_does() {
    let mut cluster = start_three().await;
    let quorum = cluster.create("jobs", Some(3)).await.partitions[0].quorum;
    let leader = cluster.lasting_leader(quorum, 3).await;
    let [busy_on, idle_on] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let credit = Credit { records: 1, bytes: u64::MAX };
    let busy = subscribe(&cluster[busy_on], credit).await;
    unary(&client(&cluster[leader]), one("jobs", "slow")).await.unwrap();
    let held = timeout(LONG, busy.next()).await.unwrap().unwrap();
    let idle = subscribe(&cluster[idle_on], Credit::NONE).await;

    cluster.kill(leader).await;
    // A new leader holds deliveries back for half a second only, and a slow machine may take longer to name the lock.
    let is_named = async || {
        let summary = client(&cluster[idle_on]).queues().describe(&held.from).await;
        summary.is_ok_and(|summary| summary.locked_count == 1)
    };
    eventually(async || require(is_named().await, "the lock is not named")).await;
    idle.set_credit(credit);
    unary(&client(&cluster[idle_on]), one("jobs", "later")).await.unwrap();
    let next = timeout(LONG, idle.next()).await.unwrap().unwrap();
    assert_eq!(next.deliveries[0].token.offset, 1, "record 0 is still locked");
    idle.acknowledge(&next.from, Ack::new(Verdict::Accept, vec![next.deliveries[0].token])).await.unwrap();
    assert!(timeout(Duration::from_millis(200), idle.next()).await.is_err());

    cluster.start(&[leader]).await;
    cluster.stop(busy_on).await;
    let again = timeout(LONG, idle.next()).await.unwrap().unwrap().deliveries[0];
    assert_eq!((again.token.offset, again.is_redelivered, again.token.attempts), (0, true, 0));
    assert!(again.token > held.deliveries[0].token);
}

async fn subscribe_to(broker: &Broker, of: &QueuePartition, options: SubscribeOptions) -> Subscription {
    client(broker).queues().subscribe(vec![of.queue.clone()], options).await.expect("nobody is in the way")
}

fn with_prefetch(records: u64) -> SubscribeOptions {
    SubscribeOptions { credit: Credit { records, bytes: u64::MAX }, ..SubscribeOptions::default() }
}

/// The next so many deliveries, which must be all that the last pull has brought.
async fn take(subscription: &Subscription, count: usize) -> Vec<Token> {
    let mut tokens = Vec::new();
    while tokens.len() < count {
        let locked =
            timeout(LONG, subscription.next()).await.expect("records come").expect("the queue is there");
        tokens.extend(locked.deliveries.iter().map(|delivery| delivery.token));
    }
    assert_eq!(tokens.len(), count, "{tokens:?}");
    tokens
}

fn offsets(tokens: &[Token]) -> Vec<u64> {
    tokens.iter().map(|token| token.offset).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_spare_the_records_of_a_free_consumer() {
    let broker = start().await;
    let limits: [&[_]; 3] =
        [&[("ttl.ms", "0")], &[("length.max", "1")], &[("length.max", "1"), ("overflow", "refuse")]];
    for (topic, configs) in ["a", "b", "c"].into_iter().zip(limits) {
        create(&broker, topic, 1).await;
        let jobs = queue(&broker, topic, configs).await;
        // Its window is smaller than a batch.
        let consumer =
            subscribe_to(&broker, &jobs, SubscribeOptions { is_auto_ack: true, ..with_prefetch(2) }).await;
        produce(&broker, topic, 0, &["x"; 6]).await;
        for first in [0, 2, 4] {
            let tokens = take(&consumer, 2).await;
            assert_eq!(offsets(&tokens), [first, first + 1]);
            consumer.acknowledge(&jobs, Ack::new(Verdict::Accept, tokens)).await.unwrap();
        }
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_ends_counts_an_attempt_unless_its_broker_is_about_to_stop() {
    let broker = start().await;
    create(&broker, "jobs", 1).await;
    let jobs = queue(&broker, "jobs", &[("single.consumer", "true")]).await;
    let mut active = subscribe_to(&broker, &jobs, with_prefetch(1)).await;
    produce(&broker, "jobs", 0, &["held", "later"]).await;
    take(&active, 1).await;
    for _ in 0..2 {
        let successor = subscribe_to(&broker, &jobs, with_prefetch(1)).await;
        active.close().await;
        let token = take(&successor, 1).await[0];
        assert_eq!((token.offset, token.attempts), (0, 1));
        active = successor;
        broker.expect_stop();
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_is_given_back_comes_before_those_that_later_acks_make_room_for() {
    let broker = start().await;
    create(&broker, "jobs", 1).await;
    let jobs = queue(&broker, "jobs", &[]).await;
    produce(&broker, "jobs", 0, &["x"; 12]).await;
    let consumer = subscribe_to(&broker, &jobs, with_prefetch(2)).await;
    let mut held = take(&consumer, 2).await;
    for next in 2..12 {
        drop(consumer.acknowledge(&jobs, Ack::new(Verdict::Return, vec![held[0]])));
        drop(consumer.acknowledge(&jobs, Ack::new(Verdict::Accept, vec![held[1]])));
        held = take(&consumer, 2).await;
        assert_eq!(offsets(&held), [0, next]);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_share_credit_and_an_idle_one_keeps_none_of_it() {
    let broker = start().await;
    tokio::join!(create(&broker, "a", 1), create(&broker, "b", 1));
    let (a, b) = (queue(&broker, "a", &[]).await, queue(&broker, "b", &[]).await);
    let shared = SharedCredit::default();
    shared.set(Some(3));
    let options = SubscribeOptions { shared_credit: Some(shared.clone()), ..with_prefetch(100) };
    let (of_a, of_b) =
        (subscribe_to(&broker, &a, options.clone()).await, subscribe_to(&broker, &b, options).await);
    produce(&broker, "a", 0, &["x"; 3]).await;
    let held = take(&of_a, 3).await;
    produce(&broker, "b", 0, &["x"; 9]).await;
    of_a.acknowledge(&a, Ack::new(Verdict::Accept, held[..1].to_vec())).await.unwrap();
    take(&of_b, 1).await;
    of_a.close().await;
    take(&of_b, 2).await;
    shared.set(Some(5));
    take(&of_b, 2).await;
    assert_eq!(client(&broker).queues().describe(&b).await.unwrap().locked_count, 5);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_last_attempt_is_not_pulled_with_records_of_other_partitions() {
    let broker = start().await;
    create(&broker, "jobs", 2).await;
    let jobs = queue(&broker, "jobs", &[("attempts.max", "2"), ("backoff.ms", "0")]).await;
    produce(&broker, "jobs", 0, &["failed"]).await;
    produce(&broker, "jobs", 1, &["new"]).await;
    ack(&broker, &jobs, Verdict::Release, &pull(&broker, &jobs, 1).await).await;

    // Chance decides which partition is asked first.
    let (session, partitions) = (client(&broker), Vec::from_iter(jobs.queue.partitions()));
    for _ in 0..10 {
        let mut all = Vec::new();
        for count in 1..=2 {
            all.extend(session.queues().pull(&partitions, Credit::UNLIMITED, LONG, 0).await.unwrap());
            assert_eq!(all.len(), count);
        }
        for locked in all {
            session.queues().give_back(&locked.from, vec![locked.deliveries[0].token]).await;
        }
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_different_partitions_that_fail_together_are_separated_at_the_delivery_limit() {
    let broker = start().await;
    create(&broker, "jobs", 2).await;
    let jobs = queue(&broker, "jobs", &[("attempts.max", "6"), ("backoff.ms", "0")]).await;
    produce(&broker, "jobs", 0, &["a"]).await;
    produce(&broker, "jobs", 1, &["b"]).await;

    let session = client(&broker);
    let partitions = Vec::from_iter(jobs.queue.partitions());
    for expected_count in [2; 6].into_iter().chain([1; 8]) {
        let batch = session.queues().pull(&partitions, Credit::UNLIMITED, LONG, 0).await.unwrap();
        assert_eq!(batch.len(), expected_count);
        for locked in batch {
            session.queues().release_left_behind(&locked.from, vec![locked.deliveries[0].token]).await;
        }
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_notes_a_discard_by_delivery_limit_after_a_restart() {
    let broker = start().await;
    create(&broker, "jobs", 1).await;
    let jobs = queue(&broker, "jobs", &[("attempts.max", "1"), ("dead.letters", "discard")]).await;
    produce(&broker, "jobs", 0, &["poison"]).await;
    ack(&broker, &jobs, Verdict::Release, &pull(&broker, &jobs, 1).await).await;

    let broker = broker.stop().await.start().await;
    wait_until("health has the note", || {
        broker.health().iter().any(|it| it.message.contains("delivery limit"))
    })
    .await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_that_polls_gets_the_suspects_of_all_partitions() {
    let broker = start().await;
    create(&broker, "jobs", 2).await;
    let jobs = queue(&broker, "jobs", &[("attempts.max", "1")]).await;
    produce(&broker, "jobs", 0, &["a", "b"]).await;
    produce(&broker, "jobs", 1, &["c", "d"]).await;
    let crashing = subscribe_to(&broker, &jobs, with_prefetch(10)).await;
    take(&crashing, 4).await;
    crashing.close().await;

    let holder =
        subscribe_to(&broker, &jobs, SubscribeOptions { role: Role::Holder, ..SubscribeOptions::default() })
            .await;
    let mut accepted_count = 0;
    while accepted_count < 4 {
        let locked = holder.take(10, Instant::now() + LONG).await.unwrap().expect("no record has died");
        let tokens = Vec::from_iter(locked.deliveries.iter().map(|delivery| delivery.token));
        accepted_count += tokens.len();
        holder.acknowledge(&locked.from, Ack::new(Verdict::Accept, tokens)).await.unwrap();
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_not_the_first_lets_a_share_consumer_get_the_suspects_of_others_first() {
    let cluster = start_three().await;
    let broker = &cluster[2];
    create(broker, "jobs", 2).await;
    let jobs =
        queue(broker, "jobs", &[("attempts.max", "1"), ("backoff.ms", "0"), ("dead.letters", "discard")])
            .await;
    produce(broker, "jobs", 0, &["bystander"]).await;
    let (token, _) = pull(broker, &jobs, 1).await.remove(0);

    let session = client(broker);
    session.queues().release_left_behind(&jobs, vec![token]).await;
    let at_once =
        session.queues().pull(std::slice::from_ref(&jobs), Credit::UNLIMITED, Duration::ZERO, 0).await;
    assert!(at_once.unwrap().is_empty());
    assert_eq!(pull(broker, &jobs, 1).await[0].1, "bystander");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_last_attempt_that_a_share_consumer_of_several_brokers_leaves_behind_is_repeated() {
    let cluster = start_three().await;
    let session = client(&cluster[1]);
    create(&cluster[1], "jobs", 2).await;
    let jobs = queue(
        &cluster[1],
        "jobs",
        &[("attempts.max", "2"), ("backoff.ms", "0"), ("dead.letters", "discard")],
    )
    .await;
    produce(&cluster[1], "jobs", 0, &["bystander"]).await;

    for expires in [false, false, true] {
        let (token, _) = pull(&cluster[1], &jobs, 1).await.remove(0);
        if expires {
            let shorten = Ack { delay_ms: Some(0), ..Ack::new(Verdict::Renew, vec![token]) };
            session.queues().acknowledge(&jobs, vec![shorten]).await.unwrap();
        } else {
            session.queues().release_left_behind(&jobs, vec![token]).await;
        }
    }
    assert_eq!(pull(&cluster[1], &jobs, 1).await[0].1, "bystander");
}
