//! The short routes of jobs, and results in acks.

use crate::logins::{basic, enforce};
use crate::server::{Answer, HttpPort, start};
use mq_testkit::Running;
use serde_json::{Value, json};

const JOBS: &str = "/v1/topics/t/jobs";

/// A broker whose topic has the queue `g`.
async fn start_with_queue() -> Running {
    let server = start().await;
    add_queue(&server, "g").await;
    server
}

async fn add_queue(server: &Running, group: &str) {
    let queue = json!({"topic": "t", "group": group, "set": {"lock.ms": "600000"}});
    server.call("QueueService/ConfigureQueue", queue).await;
}

/// `rest` is a job's ID, and what follows it in the URL.
async fn post(server: &Running, rest: &str, body: &'static str) -> Answer {
    server.post(&format!("{JOBS}/{rest}"), body).await
}

async fn get(server: &Running, rest: &str) -> Answer {
    server.send(&format!("GET {JOBS}/{rest}"), &[], "").await
}

async fn pull(server: &Running) -> Value {
    server.post("/v1/queues/t/g/pull?wait_ms=50000", "").await.ok()["records"][0].take()
}

async fn ack(server: &Running, body: Value) -> Answer {
    server.post("/v1/queues/t/g/ack", body.to_string()).await
}

#[tokio::test]
async fn a_job_is_stored_once_and_its_status_has_the_result() {
    let server = start_with_queue().await;
    let first = post(&server, "a%2Fb", "first").await.ok();
    let (partition, offset) = (&first["partition"], &first["offset"]);
    assert_eq!(first, json!({"partition": partition, "offset": 0, "existed": false}));
    assert_eq!(
        post(&server, "a%2Fb", "second").await.ok(),
        json!({"partition": partition, "offset": offset, "existed": true})
    );
    assert_eq!(
        get(&server, "a%2Fb?wait=10ms").await.ok(),
        json!({
            "state": "waiting", "partition": partition, "offset": offset, "attempt": 1, "worker": null,
            "progress": null, "due_at_ms": null, "ended_at_ms": null, "result": null, "error": null,
        })
    );

    let pulled = pull(&server).await;
    assert_eq!(pulled["value"], "first");
    assert_eq!(pulled["headers"], json!([{"key": "mq-job-id", "value": "a/b"}]));
    assert_eq!(get(&server, "a%2Fb").await.ok()["state"], "running");

    ack(&server, json!({"accept": [pulled["lock_token"]], "result": "done"})).await.ok();
    let status = get(&server, "a%2Fb?wait=50s").await.ok();
    assert_eq!(json!([status["state"], status["result"]]), json!(["succeeded", "done"]));
    assert!(status["ended_at_ms"].is_i64(), "{status}");
    let called = server.call("JobService/GetJob", json!({"job": {"topic": "t", "id": "a/b"}})).await;
    assert_eq!(called["status"]["result"], "ZG9uZQ==");

    let unknown = get(&server, "other?wait=50s").await.ok();
    assert_eq!(json!([unknown["state"], unknown["offset"]]), json!(["unknown", null]));
    server.stop().await;
}

#[tokio::test]
async fn an_enqueue_that_waits_returns_a_result_of_any_form() {
    let server = start_with_queue().await;
    for (given, value, shown, expected) in [
        ("result", json!({"width": 64}), "result", json!(r#"{"width":64}"#)),
        ("result", json!(""), "result", json!("")),
        ("result", Value::Null, "result", Value::Null),
        ("result_hex", json!("ff00"), "result_hex", json!("ff00")),
        ("result", json!("x".repeat(70_000)), "result", Value::Null),
    ] {
        let work = async {
            ack(&server, json!({"accept": [pull(&server).await["lock_token"]], given: value})).await.ok()
        };
        let (enqueued, _) = tokio::join!(post(&server, "call?wait=50s", "image"), work);

        let status = &enqueued.ok()["status"];
        assert_eq!(status["state"], "succeeded");
        assert_eq!(status.get(shown), Some(&expected));
        let is_too_large = value.as_str().is_some_and(|text| text.len() > 65_536);
        assert_eq!(status["error"].is_string(), is_too_large, "{status}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_delayed_job_is_replaced_rescheduled_and_cancelled() {
    let server = start_with_queue().await;
    post(&server, "reminder?at=2100-01-01T00:00:00Z", "old").await.ok();
    let status = get(&server, "reminder").await.ok();
    assert_eq!(json!([status["state"], status["due_at_ms"]]), json!(["delayed", 4_102_444_800_000_i64]));

    assert_eq!(post(&server, "reminder?replace=true&delay=1h", "new").await.ok()["existed"], false);
    let moved = post(&server, "reminder/reschedule?delay=2h", "").await.ok();
    assert_eq!(get(&server, "reminder").await.ok()["due_at_ms"], moved["due_at_ms"]);
    post(&server, "reminder/reschedule?delay=0", "").await.ok();
    assert_eq!(pull(&server).await["value"], "new");
    post(&server, "reminder/reschedule?delay=1h", "").await.refused(400, "JOB_NOT_PENDING");

    assert_eq!(post(&server, "reminder/cancel", "").await.ok()["state"], "cancelled");
    assert_eq!(post(&server, "other/cancel", "").await.ok()["state"], "unknown");
    server.stop().await;
}

#[tokio::test]
async fn a_repeat_with_an_idempotency_key_does_not_run_an_ended_job_again() {
    let server = start_with_queue().await;
    let enqueue =
        async || server.send(&format!("POST {JOBS}/a"), &[("idempotency-key", "k")], "x").await.ok();
    let first = enqueue().await;
    ack(&server, json!({"reject": [pull(&server).await["lock_token"]], "reason": "no use"})).await.ok();

    assert_eq!(enqueue().await["offset"], first["offset"]);
    let status = get(&server, &format!("a?offset={}", first["offset"])).await.ok();
    assert_eq!(json!([status["state"], status["error"]]), json!(["dead", "no use"]));
    server.stop().await;
}

#[tokio::test]
async fn a_failed_wait_does_not_hide_that_the_job_was_stored() {
    let server = start_with_queue().await;
    add_queue(&server, "h").await;

    let enqueued = post(&server, "a?wait=1s", "x").await.ok();
    assert!(enqueued["offset"] == 0 && enqueued["wait_error"].is_string(), "{enqueued}");
    get(&server, "a").await.refused(400, "group");
    assert_eq!(get(&server, "a?group=h").await.ok()["state"], "waiting");
    server.stop().await;
}

#[tokio::test]
async fn an_invalid_request_is_refused_and_stores_nothing() {
    let server = start_with_queue().await;
    for (rest, body, said) in [
        ("a?wait=30", "", "expected a duration"),
        ("a?wait=61s", "", "at most 60s"),
        ("a?delay=soon", "", "expected a duration"),
        ("a?at=60", "", "expected a time"),
        ("a?delay=1h&at=0", "", "contradicts"),
        ("a?group=g", "", "only to `wait`"),
        ("a?key=k", "", "key"),
        ("/cancel?offset=0", "", "ID is empty"),
        ("a/cancel", r#"{"group":"g"}"#, "in the query"),
        ("a/reschedule", "", "delay=1h"),
        ("a/reschedule", r#"{"delay":"1h"}"#, "in the query"),
    ] {
        post(&server, rest, body).await.refused(400, said);
    }
    let line = format!("POST {JOBS}/a?delay=1h");
    server.send(&line, &[("mq-deliver-at", "0")], "").await.refused(400, "leave it out");
    get(&server, "a/cancel").await.refused(405, "takes POST");
    server.post("/v1/topics/other/jobs/a", "").await.refused(404, "UNKNOWN_TOPIC");
    assert_eq!(server.read("").await.values(), "");
    server.stop().await;
}

#[tokio::test]
async fn a_result_needs_exactly_one_accepted_token() {
    let server = start_with_queue().await;
    post(&server, "a", "x").await.ok();
    let token = pull(&server).await["lock_token"].take();

    ack(&server, json!({"release": [token], "result": "r"})).await.refused(400, "exactly one token");
    ack(&server, json!({"accept": [token, token], "result": "r"})).await.refused(400, "exactly one token");
    ack(&server, json!({"accept": [token], "result": "r", "result_hex": "72"}))
        .await
        .refused(400, "exclusive");
    ack(&server, json!({"accept": [token], "result_hex": "7"})).await.refused(400, "hexadecimal");
    assert_eq!(get(&server, "a").await.ok()["state"], "running");
    server.stop().await;
}

#[tokio::test]
async fn a_writer_sees_and_changes_only_the_jobs_that_it_has_enqueued() {
    let server = start_with_queue().await;
    post(&server, "foreign", "x").await.ok();
    enforce(&server).await;

    for (method, rest, expected) in [
        ("POST", "own", [401, 200, 403]),
        ("GET", "own", [401, 200, 200]),
        ("GET", "foreign", [401, 403, 200]),
        ("POST", "own/reschedule?delay=1h", [401, 200, 403]),
        ("POST", "foreign/cancel", [401, 403, 403]),
        ("POST", "own/cancel", [401, 200, 403]),
    ] {
        for (login, status) in [String::new(), basic("writer"), basic("reader")].iter().zip(expected) {
            let answer =
                server.send(&format!("{method} {JOBS}/{rest}"), &[("authorization", login)], "").await;
            assert_eq!(answer.status, status, "{method} {rest} {login}: {answer:?}");
        }
    }
    server.stop().await;
}
