//! `mqctl job` against a real broker.

use bytes::Bytes;
use mq_client::{
    Client, Options, QueueOptions,
    v1::{Ack, AckAction, Record},
};
use mq_testkit::within;
use serde_json::json;

use crate::{
    broker::{broker_after, scratch},
    program::{Mqctl, assert_fields, json_of, outcome, rows},
};

const QUEUE: [&str; 2] = ["topic create jobs -p 1", "queue alter jobs workers --set lock.ms=10m"];

/// Takes the next job, settles it like `ack`, and returns its record.
async fn work(mqctl: &Mqctl, ack: Ack) -> Record {
    let client = Client::connect([&mqctl.endpoint], Options::default()).await.expect("the broker listens");
    let mut worker =
        client.queue_consumer("workers", ["jobs"], QueueOptions::default()).await.expect("the topic exists");
    let delivery = within(worker.next()).await.expect("there is a job").deliveries.remove(0);
    worker.acknowledge(Ack { lock_tokens: vec![delivery.lock_token], ..ack });
    worker.close().await.expect("the lock is held");
    delivery.record.expect("a delivery has its record")
}

fn accept(result: impl Into<Bytes>) -> Ack {
    Ack { action: AckAction::Accept.into(), result: Some(result.into()), ..Ack::default() }
}

#[tokio::test]
async fn a_job_is_stored_once_and_its_status_has_the_result() {
    let (mqctl, _broker) = broker_after(&QUEUE).await;
    let first = mqctl.run("job enqueue jobs first --id a -k shop -H mq-ttl-ms=1h").await;
    assert_eq!(outcome(&first), (0, "a\n", "enqueued the job a in jobs/0 at offset 0\n"));
    assert_eq!(
        mqctl.json("job enqueue jobs second --id a").await,
        json!({"id": "a", "partition": 0, "offset": 0, "existed": true, "status": null})
    );
    assert_eq!(
        rows(&mqctl.ok("job status jobs a").await),
        ["state waiting", "partition 0", "offset 0", "attempt 1"]
    );

    let record = work(&mqctl, accept("a\nerror \x1b[2J")).await;
    assert_eq!((record.key, record.value), (Some("shop".into()), Some("first".into())));
    assert!(record.headers.iter().any(|header| header.value == Some("3600000".into())));

    let lines = rows(&mqctl.ok("job status jobs a --wait 1m").await);
    assert_eq!(lines[0], "state succeeded");
    assert_eq!(lines.last().unwrap(), r#"result "a\nerror \u{1b}[2J""#);
    let status = mqctl.json("job status jobs a").await;
    assert_fields(&status, &json!({"state": "succeeded", "result": "a\nerror \x1b[2J", "error": null}));
    assert!(status["ended_at_ms"].is_i64(), "{status}");
    assert_eq!(
        mqctl.fails(1, "job cancel jobs a").await,
        "mqctl: nothing was cancelled: the job a has succeeded"
    );
}

#[tokio::test]
async fn a_value_and_a_result_keep_their_bytes() {
    let (mqctl, _broker) = broker_after(&QUEUE).await;
    let (ran, record) = tokio::join!(
        mqctl.run_with_input("job enqueue jobs --wait 1m --result", b"\xff\n\n"),
        work(&mqctl, accept(&b"\xfe\x00"[..]))
    );
    assert_eq!(record.value.as_deref(), Some(&b"\xff\n\n"[..]));
    assert_eq!((ran.status.code(), &ran.stdout[..]), (Some(0), &b"\xfe\x00"[..]), "{ran:?}");

    let directory = scratch();
    let file = directory.path().join("value");
    std::fs::write(&file, "a\r\nb").unwrap();
    let id = mqctl.ok(&format!("job enqueue jobs --file {}", file.display())).await;
    assert_eq!(work(&mqctl, accept(&b"\xfe"[..])).await.value, Some("a\r\nb".into()));
    assert_eq!(mqctl.json(&format!("job status jobs {id}")).await["result_hex"], "fe");
}

#[tokio::test]
async fn a_wait_fails_unless_the_job_has_succeeded() {
    let (mqctl, _broker) = broker_after(&QUEUE).await;
    let late = mqctl.run("job enqueue jobs x --id a --wait 10ms -o json -q").await;
    assert_eq!((outcome(&late).0, outcome(&late).2), (1, "mqctl: the job a is still waiting\n"));
    assert_eq!(json_of(&late)["status"]["state"], "waiting");

    let reject = Ack { action: AckAction::Reject.into(), reason: "no use".to_owned(), ..Ack::default() };
    let (said, _) = tokio::join!(mqctl.fails(1, "job status jobs a --wait 1m"), work(&mqctl, reject));
    assert_eq!(said, "mqctl: the job a has ended as dead: no use");
    assert!(rows(&mqctl.ok("job status jobs a").await).contains(&"error no use".to_owned()));

    assert_eq!(rows(&mqctl.ok("job status jobs other").await), ["state unknown"]);
    assert!(mqctl.fails(1, "job status jobs other --wait 1m").await.contains("does not exist"));

    mqctl.ok("job enqueue jobs x --id large").await;
    work(&mqctl, accept(vec![b'x'; 65_537])).await;
    assert!(mqctl.json("job status jobs large --wait 1m").await["error"].is_string());
    let said = mqctl.fails(1, "job status jobs large --wait 1m --result").await;
    assert!(said.starts_with("mqctl: the job large has succeeded: "), "{said}");
}

#[tokio::test]
async fn a_delayed_job_is_replaced_rescheduled_and_cancelled() {
    let (mqctl, _broker) = broker_after(&QUEUE).await;
    mqctl.ok("job enqueue jobs old --id a --at 2100-01-01T00:00:00Z").await;
    assert!(rows(&mqctl.ok("job status jobs a").await).contains(&"due 2100-01-01T00:00:00Z".to_owned()));
    assert_eq!(mqctl.json("job enqueue jobs new --id a --replace --delay 1h").await["existed"], false);

    let moved = mqctl.json("job reschedule jobs a --delay 2h").await;
    assert_fields(&mqctl.json("job status jobs a").await, &moved);
    mqctl.ok("job reschedule jobs a --delay 0").await;
    assert_eq!(work(&mqctl, accept("")).await.value, Some("new".into()));
    let ended = mqctl.run("job reschedule jobs a --delay 1h -o json").await;
    assert_eq!((ended.status.code(), &json_of(&ended)["reason"]), (Some(1), &json!("JOB_NOT_PENDING")));

    mqctl.ok("job enqueue jobs x --id b --delay 1h").await;
    assert_eq!(mqctl.says("job cancel jobs b").await, "the job b is cancelled");
    assert_eq!(mqctl.json("job cancel jobs b").await, json!({"cancelled": true, "state": "cancelled"}));
    let unknown = mqctl.run("job cancel jobs c -o json").await;
    assert_eq!(unknown.status.code(), Some(1));
    assert_eq!(json_of(&unknown), json!({"cancelled": false, "state": "unknown"}));
}

#[tokio::test]
async fn a_job_without_an_id_is_found_by_its_position() {
    let (mqctl, _broker) = broker_after(&["topic create jobs -p 2", QUEUE[1], "produce jobs -p 1 a b"]).await;
    assert!(mqctl.fails(2, "job status jobs --offset 1").await.contains("name one with -p"));

    assert_eq!(
        mqctl.says("job reschedule jobs -p 1 --offset 1 --at 2100-01-01T00:00:00Z").await,
        "the job at offset 1 of jobs/1 is due at 2100-01-01T00:00:00Z"
    );
    assert_eq!(mqctl.json("job status jobs -p 1 --offset 1").await["state"], "delayed");
    mqctl.ok("job cancel jobs -p 1 --offset 1").await;
    assert_eq!(mqctl.json("job status jobs -p 1 --offset 0").await["state"], "waiting");
}

#[tokio::test]
async fn a_failed_wait_does_not_hide_that_the_job_was_stored() {
    let (mqctl, _broker) =
        broker_after(&[QUEUE[0], QUEUE[1], "queue alter jobs audit --set lock.ms=10m"]).await;
    let said = mqctl.fails(1, "job enqueue jobs x --id a --wait 1m -q").await;
    assert!(said.starts_with("mqctl: the job a is enqueued, but") && said.contains("--queue"), "{said}");
    assert!(mqctl.fails(1, "job cancel jobs other").await.starts_with("mqctl: nothing was cancelled"));

    work(&mqctl, accept("")).await;
    assert_eq!(mqctl.json("job status jobs a --queue workers").await["state"], "succeeded");
    assert_eq!(mqctl.json("job status jobs a --queue audit").await["state"], "waiting");
}

#[tokio::test]
async fn invalid_arguments_are_refused_and_store_nothing() {
    let (mqctl, _broker) = broker_after(&QUEUE).await;
    for (code, arguments, reason) in [
        (2, "enqueue jobs x --replace", "--id"),
        (2, "enqueue jobs x --id=", "--id"),
        (2, "enqueue jobs x --result", "--wait"),
        (2, "enqueue jobs x --wait 30", "expected a duration"),
        (2, "enqueue jobs x --wait 1s --result -o json", "mutually exclusive"),
        (2, "enqueue jobs x --delay 1h -H mq-deliver-at=0", "leave the header out"),
        (2, "status jobs", "ID|--offset"),
        (2, "status jobs a --offset 0", "cannot be used with"),
        (2, "cancel jobs a -p 0", "cannot be used with"),
        (2, "reschedule jobs a", "--delay <DURATION>|--at <TIME>"),
        (1, "enqueue jobs --file /", "could not read /"),
        (1, "enqueue jobz x", "did you mean \"jobs\"?"),
        (1, "status jobz a --wait 1m", "did you mean \"jobs\"?"),
    ] {
        let said = mqctl.fails(code, &format!("job {arguments}")).await;
        assert!(said.contains(reason), "{arguments}: {said}");
    }
    assert_eq!(mqctl.ok("consume jobs -o start:end").await, "");
}
