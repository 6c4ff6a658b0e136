//! `mqctl transaction`, and what the other commands say about a transaction that holds readers back.

use std::time::Duration;

use mq_broker::{BrokerSession, Produce, TopicPartition, api::Acks, groups::Producer};
use mq_testkit::{LONG, Running, eventually, require};
use mq_types::{
    Compression, ErrorReason,
    batch::{BatchBuilder, NewRecord, ProducerIdentity, TransactionPart},
};
use serde_json::{Value, json};

use crate::{
    broker::broker_after,
    program::{Mqctl, assert_fields, json_of, outcome},
};

/// A transactional producer and an operator, on a broker with the topic `t` of two partitions.
struct Scene {
    broker: Running,
    session: BrokerSession,
    mqctl: Mqctl,
}

fn partition(partition: i64) -> TopicPartition {
    TopicPartition { topic: "t".to_owned(), topic_id: None, partition }
}

impl Scene {
    async fn start() -> Scene {
        let (mqctl, broker) = broker_after(&["topic create t -p 2"]).await;
        Scene { session: broker.local(), broker, mqctl }
    }

    /// Begins a transaction, which writes its id to both partitions.
    async fn begin(&self, id: &str) -> Producer {
        let session = &self.session;
        let producer = session.transactions().init(id, 900_000, None).await.expect("the id is free");
        let partitions = [0, 1].map(|number| session.resolve(&partition(number)).expect("it exists"));
        let enlisted = session
            .transactions()
            .enlist_for_batches(id, producer, &partitions, false)
            .await
            .expect("it begins");
        for number in [0, 1] {
            let mut builder = BatchBuilder::new();
            let record = NewRecord { timestamp_ms: 1, value: Some(id.as_bytes()), ..Default::default() };
            builder.push(&record).expect("it fits");
            let identity =
                ProducerIdentity { id: producer.id, epoch: producer.epoch as i16, base_sequence: 0 };
            let batch =
                builder.finish_as(Some(identity), Compression::None).into_part(TransactionPart::Records);
            let produce = Produce {
                to: partition(number),
                batch,
                acks: Acks::Majority,
                expected_next_offset: None,
                timeout: LONG,
            };
            let queued = session.transactions().produce(&enlisted, produce).await.expect("it is enlisted");
            queued.outcome().await.expect("it is appended");
        }
        producer
    }

    /// What a reader gets from each partition, once no transaction is unfinished.
    async fn values(&self) -> [String; 2] {
        eventually(async || {
            require(
                self.mqctl.json("transaction list --unfinished").await == json!([]),
                "a transaction is unfinished",
            )
        })
        .await;
        [
            self.mqctl.ok("consume t -p 0 -o start:end").await,
            self.mqctl.ok("consume t -p 1 -o start:end").await,
        ]
    }

    /// The messages of the findings about open transactions that a command prints.
    async fn held_back(&self, line: &str) -> Vec<String> {
        let said = json_of(&self.mqctl.run(&format!("-o json {line}")).await);
        let findings = said["findings"].as_array().expect("a list").iter();
        let about = findings.filter(|finding| finding["code"] == "OPEN_TRANSACTION");
        about.filter_map(|finding| finding["message"].as_str().map(str::to_owned)).collect()
    }

    /// Repeats a command until it names the transaction with this id, and returns the command that it advises.
    async fn advice(&self, line: &str, id: &str) -> String {
        eventually(async || {
            let messages = self.held_back(line).await;
            let message = messages.iter().find(|message| message.contains(&format!("{id:?}")));
            let message = message.ok_or(format!("{id} is not named in {messages:?}"))?;
            Ok(message.split('`').nth(1).expect("a command").to_owned())
        })
        .await
    }

    fn held_back_count(&self) -> String {
        let metrics = self.broker.metrics().encode();
        metrics
            .lines()
            .find_map(|line| line.strip_prefix("mq_partitions_held_back "))
            .expect("a gauge")
            .to_owned()
    }
}

#[tokio::test]
async fn every_diagnosis_names_an_open_transaction_and_its_advice_lets_readers_go_on() {
    let scene = Scene::start().await;
    let mqctl = &scene.mqctl;
    mqctl.ok("queue alter t w --set attempts.max=5").await;
    mqctl.ok("group seek g -t t --to 0").await;
    let producer = scene.begin("job").await;
    mqctl.ok("produce t -p 0 behind").await;

    let advice = scene.advice("cluster health", "job").await;
    assert_eq!(advice, "mqctl transaction abort job");
    for line in ["explain partition t/0", "explain queue t", "explain group g"] {
        assert_eq!(scene.advice(line, "job").await, advice, "{line}");
    }
    let consumed = mqctl.run("consume t -p 0 -o start:end").await;
    let (code, printed, said) = outcome(&consumed);
    assert_eq!((code, printed), (0, ""));
    assert!(said.contains("holds readers back at offset 0, and the log ends at 2"), "{said}");
    assert_eq!(scene.held_back_count(), "2");

    mqctl.ok(advice.trim_start_matches("mqctl ")).await;
    assert_eq!(scene.values().await, ["behind\n", ""]);
    assert_eq!(mqctl.json("cluster health").await["healthy"], true);
    assert_eq!(scene.held_back("cluster health").await, [""; 0]);
    assert_eq!(scene.held_back_count(), "0");
    let refused =
        scene.session.transactions().end("job", producer, true, false).await.expect_err("it is fenced");
    assert_eq!(refused.reason(), ErrorReason::FencedEpoch);
}

#[tokio::test]
async fn transactions_are_listed_and_described_and_only_an_open_one_is_aborted() {
    let scene = Scene::start().await;
    let mqctl = &scene.mqctl;
    assert_eq!(mqctl.json("transaction list").await, json!([]));
    let done = scene.begin("done").await;
    scene.session.transactions().end("done", done, true, false).await.expect("it is open");
    assert_eq!(scene.values().await, ["done\n", "done\n"]);
    scene.begin("open").await;

    let states = |listed: Value| {
        Vec::from_iter(listed.as_array().expect("a list").iter().map(|it| it["state"].clone()))
    };
    assert_eq!(states(mqctl.json("transaction list").await), ["committed", "open"]);
    assert_eq!(states(mqctl.json("transaction list --unfinished").await), ["open"]);
    let page = scene.session.transactions().list_after("done", 1, |_| true).await.expect("it may");
    assert_eq!(Vec::from_iter(page.iter().map(|it| it.id.as_str())), ["open"]);

    assert!(mqctl.fails(1, "transaction abort done").await.contains("is committed"));
    assert!(mqctl.fails(1, "transaction describe other").await.contains("no transactional id"));
    assert!(mqctl.says("transaction abort open --dry-run").await.contains("would abort"));
    let expected = json!({"state": "open", "timeout_ms": 900_000, "partitions": {"t": [0, 1]}});
    assert_fields(&mqctl.json("transaction describe open").await, &expected);
    assert!(mqctl.says("transaction abort open").await.contains("fenced its producer"));
    assert!(mqctl.says("transaction abort open").await.contains("aborted already"));
    assert_eq!(scene.values().await, ["done\n", "done\n"]);
}

#[tokio::test]
async fn of_an_abort_and_a_commit_at_the_same_time_one_wins_in_all_partitions() {
    let scene = Scene::start().await;
    let (session, mut committed) = (&scene.session, String::new());
    for round in 0..8 {
        let id = format!("job-{round}");
        let producer = scene.begin(&id).await;
        let commit = async {
            tokio::time::sleep(Duration::from_millis(round / 2)).await;
            session.transactions().end(&id, producer, true, round % 2 == 0).await
        };
        let (commit, abort) = tokio::join!(commit, session.transactions().abort(&id, None, false));
        assert_ne!(commit.is_ok(), abort.is_ok(), "{commit:?}, {abort:?}");
        if commit.is_ok() {
            committed += &format!("{id}\n");
        }
    }
    assert_eq!(scene.values().await, [committed.as_str(); 2]);
}

#[tokio::test]
async fn an_abort_in_one_partition_as_kafkas_tools_send_it_does_not_split_the_transaction() {
    let scene = Scene::start().await;
    let session = &scene.session;
    let producer = scene.begin("job").await;
    session
        .transactions()
        .abort_in(&session.resolve(&partition(0)).expect("it exists"), producer)
        .await
        .expect("it is open");
    session.transactions().end("job", producer, true, false).await.expect_err("it is fenced");
    assert_eq!(scene.values().await, ["", ""]);
}

#[tokio::test]
async fn a_dump_never_has_aborted_records_and_undecided_ones_only_on_request() {
    let scene = Scene::start().await;
    for (id, commits) in [("aborted", false), ("committed", true)] {
        let producer = scene.begin(id).await;
        scene.session.transactions().end(id, producer, commits, false).await.expect("it is open");
    }
    assert_eq!(scene.values().await, ["committed\n", "committed\n"]);
    scene.begin("open").await;
    let Scene { broker, session, mqctl } = scene;
    drop(session);
    let stopped = broker.stop().await;

    let dump = format!("log dump {} --quorum 1024 --records", stopped.files().display());
    let values = |lines: String| {
        Vec::from_iter(lines.lines().map(|line| line.parse::<Value>().expect("it is JSON")["value"].clone()))
    };
    assert_eq!(values(mqctl.ok(&dump).await), ["committed"]);
    assert!(mqctl.says(&dump).await.contains("left out 1 record"));
    assert_eq!(values(mqctl.ok(&format!("{dump} --undecided")).await), ["committed", "open"]);
}

#[tokio::test]
async fn an_abort_of_the_transaction_that_was_shown_spares_the_producers_next_one() {
    let scene = Scene::start().await;
    let (mqctl, transactions) = (&scene.mqctl, scene.session.transactions());
    let abort_shown = async || {
        let shown = mqctl.json("transaction describe job").await;
        format!("transaction abort job --if-version {}", shown["version"].as_str().expect("it has begun"))
    };
    let producer = scene.begin("job").await;
    let abort_first = abort_shown().await;

    transactions.end("job", producer, true, false).await.expect("it is open");
    let partitions = [scene.session.resolve(&partition(0)).expect("it exists")];
    transactions.enlist_for_batches("job", producer, &partitions, false).await.expect("the next one begins");
    assert!(mqctl.fails(1, &abort_first).await.contains("has ended since it was shown"));
    assert_eq!(mqctl.json("transaction describe job").await["state"], "open");

    let abort_second = abort_shown().await;
    assert!(mqctl.says(&abort_second).await.contains("fenced its producer"));
    assert!(mqctl.says(&abort_second).await.contains("aborted already"));
}
