//! `mqctl queue`, `consume --queue`, `explain queue` and `bench queue` against a real broker.

use mq_client::{
    Client, QueueOptions,
    v1::{Ack, AckAction, AcknowledgeRequest, PullRequest},
};
use mq_testkit::within;
use serde_json::json;

use crate::{
    broker::{broker_after, refusing, serve_at},
    program::{Mqctl, assert_fields, outcome, rows},
};

async fn client(mqctl: &Mqctl) -> Client {
    Client::connect([&mqctl.endpoint], Default::default()).await.expect("it listens")
}

#[tokio::test(flavor = "multi_thread")]
async fn consume_settles_what_it_has_printed_and_nothing_else() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1", "produce t a b c d e"]).await;
    assert_eq!(mqctl.ok("consume t --queue g -n 2 --auto-ack").await, "a\nb\n");
    assert_eq!(mqctl.ok("consume t --queue g -n 1").await, "c\n");
    assert_eq!(mqctl.ok("consume t --queue other -n 1").await, "a\n");
    let unwritable = format!("{} consume t --queue g > /dev/full", env!("CARGO_BIN_EXE_mqctl"));
    let failed = mqctl.spawn(tokio::process::Command::new("sh").args(["-c", &unwritable])).finish().await;
    assert_eq!(outcome(&failed).0, 1);
    assert_eq!(rows(&mqctl.ok("queue peek t g").await)[1..], ["0 3 ready 0 - d", "0 4 ready 0 - e"]);

    let mut following = mqctl.start("consume t --queue g --auto-ack");
    following.printed_until("e\n").await;
    following.interrupt();
    assert_eq!(outcome(&following.finish().await), (0, "", ""));
    assert_eq!(rows(&mqctl.ok("queue list").await)[1], "t g 0 0 0 0 - 0");
    assert!(mqctl.fails(2, "queue describe t").await.ends_with("name the group too: g, other"));
    mqctl.fails(2, "consume t --queue g -o end").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_whose_stdout_is_blocked_leaves_its_prefetch_to_others() {
    let (mqctl, _broker) =
        broker_after(&["topic create t -p 1", "queue alter t g --set lock.ms=3600000"]).await;
    let lines = String::from_iter((0..600).map(|number| format!("{number:01000}\n")));
    assert_eq!(outcome(&mqctl.run_with_input("produce t", lines).await).0, 0);
    let mut blocked = mqctl.start("consume t --queue g --auto-ack");
    blocked.printed_until("0\n").await;
    // The pipe has 64 KiB, and the blocked worker keeps as much again.
    assert_eq!(mqctl.ok("consume t --queue g -n 400 --auto-ack").await.lines().count(), 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_explained_listed_redriven_and_purged() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 2", "produce t -p 1 a b c d"]).await;
    let altered = mqctl.json("queue alter t g --set lock.ms=600000").await;
    assert_eq!(altered, json!({"topic": "t", "group": "g", "configs": {"lock.ms": "600000"}}));
    let options = QueueOptions { records_max: 3, ..Default::default() };
    let mut worker = client(&mqctl).await.queue_consumer("g", ["t"], options).await.unwrap();
    let mut lock_tokens = Vec::new();
    while lock_tokens.len() < 3 {
        lock_tokens
            .extend(within(worker.next()).await.unwrap().deliveries.into_iter().map(|it| it.lock_token));
    }
    let held = mqctl.json("explain queue t").await;
    assert_fields(&held["partitions"][1]["consumers"][0], &json!({"locked_count": 3, "waiting": false}));
    assert_fields(&held["oldest_records"][0], &json!({"partition": 1, "offset": 0, "state": "locked"}));
    worker.stop();
    worker.acknowledge(Ack {
        lock_tokens,
        action: AckAction::Reject.into(),
        reason: "bad\x1b".into(),
        ..Ack::default()
    });
    worker.close().await.unwrap();

    let findings = mqctl.json("explain queue t g").await["findings"].clone();
    assert_eq!([&findings[0]["code"], &findings[1]["code"]], ["NOT_DELIVERED", "DEAD_LETTERS"]);
    let dead = mqctl.ok("queue peek t --state dead --from 1 -n 1").await;
    assert!(rows(&dead)[1].ends_with(r"rejected: bad\u{1b} b") && rows(&dead).len() == 2, "{dead}");
    assert!(mqctl.fails(2, "queue redrive t --offset 0").await.contains("use -p to specify"));
    mqctl.fails(2, "queue purge t").await;
    for (command, said) in [
        ("redrive t -p 1 --offset 0", "made 1 dead letter ready again"),
        ("cancel t -p 1 --offset 1,9", "cancelled 1 of 2 records"),
        ("purge t --dry-run", "would purge 2 records"),
        ("purge t --dead --yes", "purged 1 dead letter"),
        ("delete t --dry-run", "would delete the queue of g on t with 2 unsettled records"),
    ] {
        assert_eq!(mqctl.says(&format!("queue {command}")).await, said);
    }
    assert_fields(
        &mqctl.json("queue describe t").await,
        &json!({"group": "g", "ready_count": 2, "dead_count": 0}),
    );
    mqctl.ok("queue delete t --yes").await;
    assert!(
        mqctl.fails(1, "queue describe t g").await.ends_with("mqctl queue list t shows those that exist")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn released_records_are_ready_and_have_used_no_attempt() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 2", "produce t -p 1 a b c"]).await;
    let pull = PullRequest {
        group: "g".into(),
        topics: vec!["t".into()],
        max_wait_ms: Some(20_000),
        lock_ms: 600_000,
        ..Default::default()
    };
    assert_eq!(client(&mqctl).await.pull(pull).await.unwrap()[0].deliveries.len(), 3);

    assert!(mqctl.fails(2, "queue release t g").await.contains("--yes"));
    assert!(mqctl.fails(2, "queue release t g --offset 0").await.contains("use -p to specify"));
    assert!(mqctl.fails(1, "queue release t g -p 2 --yes").await.contains("only 2 partitions"));
    mqctl.fails(2, "queue release t g -p 1 --offset 0 --dry-run").await;
    for (options, said) in [
        ("--dry-run", "would release 3 locks"),
        ("-p 0 --yes", "released 0 locks"),
        ("-p 1 --offset 1,9", "released 1 lock"),
    ] {
        assert_eq!(mqctl.says(&format!("queue release t g {options}")).await, said);
    }

    let released = mqctl.json("queue release t g --yes").await;
    assert_eq!(released, json!({"topic": "t", "group": "g", "dry_run": false, "record_count": 2}));
    let peeked = mqctl.ok("queue peek t g").await;
    assert_eq!(rows(&peeked)[1..], ["1 0 ready 0 - a", "1 1 ready 0 - b", "1 2 ready 0 - c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_sends_its_acks_again_when_its_broker_is_back() {
    let (mqctl, broker) = broker_after(&[]).await;
    mqctl.ok("topic create t -p 1").await;
    mqctl.ok("produce t a").await;
    let mut worker = client(&mqctl).await.queue_consumer("g", ["t"], Default::default()).await.unwrap();
    let held = within(worker.next()).await.unwrap().deliveries.remove(0);
    let stopped = broker.stop_and_drain().await;
    let _port = refusing(&mqctl.endpoint);
    worker.accept([held.lock_token]);
    let mut restarted = stopped.start().await;
    serve_at(&mut restarted, &mqctl.endpoint).await;
    mqctl.ok("produce t b").await;
    within(worker.flush()).await.unwrap();
    assert_eq!(within(worker.next()).await.unwrap().deliveries[0].record.as_ref().unwrap().value(), b"b");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bench_settles_each_of_its_records_and_leaves_no_queue() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 2", "produce t old"]).await;
    for (options, count) in
        [("-n 12000 --record-size 40B --backlog 400KB", 12_000), ("-n 20 --rate 1000", 20)]
    {
        let report = mqctl.json(&format!("bench queue t {options}")).await;
        assert_fields(&report, &json!({"bench": "queue", "sent": count, "verified": count, "errors": []}));
    }
    assert_eq!(mqctl.json("queue list").await, json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_says_why_records_were_discarded() {
    let alter = "queue alter t g --set dead.letters=discard --set length.max=1";
    let (mqctl, _broker) = broker_after(&["topic create t -p 1", "produce t a b c", alter]).await;
    assert_eq!(mqctl.ok("consume t --queue g -n 1").await, "c\n");
    let explained = mqctl.json("explain queue t").await;
    assert_eq!(explained["partitions"][0]["discarded_by_cause"], json!({"maxlen": 2}));
    assert_eq!(explained["findings"][0]["code"], "DISCARDED_RECORDS");
    assert!(explained["findings"][0]["message"].as_str().unwrap().contains("2 maxlen"));
    assert!(explained["findings"][1]["message"].as_str().unwrap().contains("as maxlen: offsets 0-1"));

    mqctl.ok("queue alter t g --unset length.max").await;
    mqctl.ok("queue redrive t g").await;
    assert_eq!(mqctl.ok("consume t --queue g -n 2 --auto-ack").await, "a\nb\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn describe_and_take_over_say_where_dead_letters_go() {
    let (mqctl, _broker) =
        broker_after(&["topic create t failed -p 1", "queue alter t g --set lock.ms=5"]).await;
    assert!(mqctl.fails(1, "queue take-over t").await.contains("nothing was taken over"));
    mqctl.ok("queue alter t g --set dead.letter.topic=failed").await;
    assert!(mqctl.ok("queue describe t").await.contains("dead letters go to topic failed\n"));
    assert!(mqctl.says("queue take-over t").await.contains("the dead letters of g on t go to topic failed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_or_throttled_queue_says_so_and_goes_on_when_it_is_freed() {
    let setup =
        ["topic create t -p 3", "queue alter t g --set rate.max=1/1h", "produce t -p 2 a b", "queue pause t"];
    let (mqctl, _broker) = broker_after(&setup).await;
    assert!(mqctl.ok("queue describe t").await.contains("the queue is paused"));
    mqctl.fails(1, "queue pause t mistyped").await;
    assert!(mqctl.says("queue pause t --for 1h").await.contains("until mqctl queue resume"));

    let mut worker = mqctl.start("consume t --queue g --auto-ack -n 2");
    mqctl.ok("queue resume t").await;
    worker.printed_until("a\n").await;
    within(async { while !mqctl.ok("queue describe t").await.contains("no faster than rate.max=1/1h") {} })
        .await;

    mqctl.ok("queue alter t g --set rate.max=100/1s").await;
    assert_eq!(outcome(&worker.finish().await).0, 0);
    assert!(mqctl.fails(1, "queue alter t g --set rate.max=100").await.contains("such as 50/1s"));
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_select_by_reason_and_act_only_on_the_version_that_was_shown() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1", "produce t a b c"]).await;
    let worker = client(&mqctl).await;
    let pull = async || {
        let request = PullRequest {
            group: "g".into(),
            topics: vec!["t".into()],
            max_records: 1,
            max_wait_ms: Some(5_000),
            ..Default::default()
        };
        worker.pull(request).await.expect("it exists").remove(0).deliveries.remove(0).lock_token
    };
    let reject = async |token, reason: &str| {
        let ack = Ack {
            lock_tokens: vec![token],
            action: AckAction::Reject.into(),
            reason: reason.into(),
            ..Default::default()
        };
        worker
            .acknowledge(AcknowledgeRequest { group: "g".into(), acks: vec![ack] })
            .await
            .expect("it is valid");
    };
    let first_as_shown = async || {
        let shown = mqctl.json("queue peek t g").await;
        format!("t g --offset 0 --if-version {}", shown[0]["version"].as_str().expect("it is locked or dead"))
    };

    pull().await;
    let release = format!("queue release {}", first_as_shown().await);
    mqctl.says(&release).await;
    let token = pull().await;
    assert!(mqctl.fails(1, &release).await.contains("have changed"));

    reject(token, "timeout").await;
    let shown = first_as_shown().await;
    mqctl.says(&format!("queue redrive {shown}")).await;
    for reason in ["invalid", "invalid", "timeout"] {
        reject(pull().await, reason).await;
    }
    for command in ["redrive", "cancel"] {
        assert!(mqctl.fails(1, &format!("queue {command} {shown}")).await.contains("have changed"));
    }

    assert_eq!(rows(&mqctl.ok("queue reasons t g").await)[1..], ["2 rejected invalid", "1 rejected timeout"]);
    assert_eq!(rows(&mqctl.ok("queue peek t g --reason timeout").await).len(), 2);
    mqctl.fails(2, "queue purge t g --reason timeout --yes").await;
    for (command, count) in [
        ("redrive t g --as-of 2001-01-01", 0),
        ("purge t g --dead --reason timeout --dry-run", 1),
        ("purge t g --dead --reason timeout --yes", 1),
        ("redrive t g --cause expired", 0),
        ("redrive t g --cause rejected", 2),
    ] {
        assert_eq!(mqctl.json(&format!("queue {command}")).await["record_count"], count, "{command}");
    }
}
