//! Pulls and acks.

use crate::server::{HttpPort, start};
use serde_json::json;

#[tokio::test]
async fn a_record_is_released_rejected_and_its_lost_lock_is_an_error() {
    let server = start().await;
    server.append(0, "job").await;
    let pull = async || {
        server.post("/v1/queues/t/a%2Fb/pull?wait_ms=50000&lock_ms=99000", "").await.ok()["records"][0].take()
    };
    let ack = async |body: serde_json::Value| server.post("/v1/queues/t/a%2Fb/ack", body.to_string()).await;
    let first = pull().await;
    assert_eq!(json!([first["value"], first["attempt"], first["lock_ms"]]), json!(["job", 1, 99_000]));
    let old = json!([first["lock_token"]]);
    ack(json!({"acept": old})).await.refused(400, "unknown field");
    ack(json!({})).await.refused(400, "lock tokens by action");
    server
        .post("/v1/queues/other/a%2Fb/ack", json!({"accept": old}).to_string())
        .await
        .refused(400, "this topic");
    server.post("/v1/queues/t/a%2Fb/pull", r#"{"limit":5}"#).await.refused(400, "in the query");
    ack(json!({"release": old, "delay_ms": 0})).await.ok();

    let second = pull().await;
    assert_eq!(second["attempt"], 2);
    assert_eq!(
        ack(json!({"accept": old})).await.refused(400, "LOCK_LOST")["failures"][0]["lock_tokens"],
        old
    );
    ack(json!({"reject": [second["lock_token"]], "reason": "no use"})).await.ok();
    let queue = json!({"topic": "t", "group": "a/b"});
    assert_eq!(server.call("QueueService/Peek", queue.clone()).await["records"][0]["deathReason"], "no use");
    assert_eq!(server.call("QueueService/ExplainQueue", queue).await["findings"][0]["code"], "DEAD_LETTERS");
    server.stop().await;
}

#[tokio::test]
async fn the_header_that_keeps_locks_is_read_on_both_routes() {
    let server = start().await;
    let headers = [("mq-keep-locks", "maybe"), ("content-type", "application/json")];
    for (route, body) in [
        ("POST /v1/queues/t/g/pull", "{}"),
        ("POST /mq.v1.QueueService/Pull", r#"{"group":"g","topics":["t"]}"#),
    ] {
        server.send(route, &headers, body).await.refused(400, "true or false");
    }
    server.stop().await;
}

#[tokio::test]
async fn an_option_of_an_ack_is_refused_without_its_action() {
    let server = start().await;
    server.append(0, "job").await;
    let pulled = server.post("/v1/queues/t/g/pull?wait_ms=50000&lock_ms=99000", "").await.ok();
    let held = json!([pulled["records"][0]["lock_token"]]);
    let ack = async |body: serde_json::Value| server.post("/v1/queues/t/g/ack", body.to_string()).await;

    ack(json!({"renew": held, "delay_ms": 600_000})).await.refused(400, "delay_ms");
    ack(json!({"return": held, "delay_ms": 600_000})).await.refused(400, "delay_ms");
    ack(json!({"release": held, "lock_ms": 600_000})).await.refused(400, "lock_ms");
    ack(json!({"release": held, "postpone_ms": 600_000})).await.refused(400, "postpone_ms");
    ack(json!({"postpone": held})).await.refused(400, "postpone_ms");
    // A script may send the same fields each time.
    ack(json!({"accept": held, "release": [], "delay_ms": 600_000})).await.ok();
    server.stop().await;
}

#[tokio::test]
async fn a_postponement_uses_no_attempt_and_the_last_release_leaves_its_reason() {
    let server = start().await;
    server.append(0, "job").await;
    let queue = json!({"topic": "t", "group": "g"});
    server
        .call(
            "QueueService/ConfigureQueue",
            json!({"topic": "t", "group": "g", "set": {"attempts.max": "1"}}),
        )
        .await;
    let pull = async || {
        server.post("/v1/queues/t/g/pull?wait_ms=50000&lock_ms=99000", "").await.ok()["records"][0].clone()
    };
    let ack = async |body: serde_json::Value| server.post("/v1/queues/t/g/ack", body.to_string()).await.ok();

    ack(json!({"postpone": [pull().await["lock_token"]], "postpone_ms": 1})).await;
    ack(json!({"release": [pull().await["lock_token"]], "reason": "no route to host"})).await;
    assert_eq!(
        server.call("QueueService/Peek", queue).await["records"][0]["deathReason"],
        "no route to host"
    );
    server.stop().await;
}
