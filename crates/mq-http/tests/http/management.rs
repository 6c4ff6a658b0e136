//! RabbitMQ's management API: what its tools rely on.

use crate::server::{HttpPort, start};
use mq_testkit::{Running, eventually, require};
use serde_json::{Value, json};

async fn declare(server: &Running, path: &str, arguments: Value) {
    server.api(&format!("PUT queues/{path}"), json!({"durable": true, "arguments": arguments})).await;
}

/// Publishes to `HOST/EXCHANGE`, and returns whether a queue has got the message.
async fn publish(server: &Running, path: &str, key: &str, payload: &str) -> bool {
    let message =
        json!({"routing_key": key, "payload": payload, "payload_encoding": "string", "properties": {}});
    server.api(&format!("POST exchanges/{path}/publish"), message).await["routed"] == true
}

/// Takes all ready messages of `HOST/QUEUE`, and returns their bodies as one text.
async fn take(server: &Running, path: &str, ackmode: &str) -> String {
    let request = json!({"count": 100, "ackmode": ackmode, "encoding": "auto"});
    let taken = server.api(&format!("POST queues/{path}/get"), request).await;
    taken
        .as_array()
        .expect("it is a list")
        .iter()
        .map(|it| it["payload"].as_str().expect("it is text"))
        .collect()
}

async fn wait_for_length(server: &Running, path: &str, length: u64) {
    eventually(async || {
        let queue = server.get(&format!("queues/{path}")).await;
        require(queue["messages"] == length, queue.to_string())
    })
    .await;
}

#[tokio::test]
async fn a_message_goes_through_a_binding_that_its_location_names() {
    let server = start().await;
    assert_eq!(server.api_as("", "PUT vhosts/a%2Fb", &Value::Null).await.status, 201);
    assert_eq!(server.api_as("", "PUT vhosts/a%2Fb/", &Value::Null).await.status, 204);
    server.api("PUT exchanges/a%2Fb/events", json!({"type": "topic"})).await;
    declare(&server, "a%2Fb/my%20queue", json!({"x-max-length": 9})).await;
    let binding = json!({"routing_key": "a.#/~", "arguments": {"n": 1}});
    let bound = server.api_as("", "POST bindings/a%2Fb/e/events/q/my%20queue", &binding).await;
    let (_, key) = bound.header("location").rsplit_once('/').unwrap();
    let path = format!("bindings/a%2Fb/e/events/q/my%20queue/{key}");
    assert_eq!(server.get(&path).await["arguments"], json!({"n": 1}));

    assert!(publish(&server, "a%2Fb/events", "a.#/~", "x").await);
    let queue = server.get("queues/a%2Fb/my%20queue").await;
    assert_eq!((&queue["messages_ready"], &queue["arguments"]), (&json!(1), &json!({"x-max-length": 9})));
    assert_eq!(take(&server, "a%2Fb/my%20queue", "ack_requeue_true").await, "x");
    assert_eq!(take(&server, "a%2Fb/my%20queue", "ack_requeue_false").await, "x");
    assert_eq!(take(&server, "a%2Fb/my%20queue", "ack_requeue_false").await, "");

    server.api(&format!("DELETE {path}"), Value::Null).await;
    assert!(!publish(&server, "a%2Fb/events", "a.#/~", "y").await);
    server.api("DELETE vhosts/a%2Fb", Value::Null).await;
    server.api_as("", "GET queues/a%2Fb", &Value::Null).await.refused(404, "Object Not Found");
    assert_eq!(
        server.call("AdminService/ListTopics", json!({})).await["topics"].as_array().unwrap().len(),
        1
    );
    server.stop().await;
}

#[tokio::test]
async fn the_highest_policy_applies_to_a_queue_that_exists_and_the_smaller_limit_wins() {
    let server = start().await;
    declare(&server, "%2F/dead", json!({})).await;
    declare(&server, "%2F/jobs", json!({"x-max-length": 3})).await;
    let policy = |priority, length| {
        let definition =
            json!({"max-length": length, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"});
        json!({"pattern": "^(?!dead)", "apply-to": "queues", "priority": priority, "definition": definition})
    };
    server.api("PUT policies/%2F/loose", policy(1, 100)).await;
    for body in ["a", "b", "c", "d"] {
        publish(&server, "%2F/amq.default", "jobs", body).await;
    }
    wait_for_length(&server, "%2F/dead", 1).await;

    server.api("PUT policies/%2F/strict", policy(2, 1)).await;
    wait_for_length(&server, "%2F/dead", 3).await;
    assert_eq!(take(&server, "%2F/dead", "ack_requeue_false").await, "abc");
    assert_eq!(server.get("queues/%2F/jobs").await["policy"], "strict");

    server.api("DELETE policies/%2F/strict", Value::Null).await;
    publish(&server, "%2F/amq.default", "jobs", "e").await;
    let queue = server.get("queues/%2F/jobs").await;
    assert_eq!((&queue["policy"], &queue["messages"]), (&json!("loose"), &json!(2)));
    assert_eq!(queue["arguments"], json!({"x-max-length": 3}));
    server.stop().await;
}

#[tokio::test]
async fn a_list_is_filtered_and_paged_as_autoscalers_ask() {
    let server = start().await;
    for name in ["job.1", "job.2", "job.3", "other"] {
        declare(&server, &format!("%2F/{name}"), json!({})).await;
    }
    publish(&server, "%2F/amq.default", "job.3", "x").await;
    let page = server.get("queues/%2F?page=2&use_regex=true&pagination=false&name=%5Ejob&page_size=2").await;
    assert_eq!((&page["page_count"], &page["filtered_count"]), (&json!(2), &json!(3)));
    assert_eq!((&page["items"][0]["name"], &page["items"][0]["messages"]), (&json!("job.3"), &json!(1)));
    assert!(page["items"][0]["message_stats"]["publish_details"]["rate"].is_f64());
    server.stop().await;
}

#[tokio::test]
async fn what_is_wrong_or_missing_is_refused_with_its_reason() {
    let server = start().await;
    declare(&server, "%2F/q", json!({})).await;
    let policy = |pattern, definition| json!({"pattern": pattern, "definition": definition});
    for (line, body, status, said) in [
        ("PUT queues/%2F/q", json!({"durable": false}), 400, "inequivalent arg 'durable'"),
        ("PUT queues/nowhere/q", json!({}), 404, "Not Found"),
        ("PUT exchanges/%2F/x", json!({"type": "x-random"}), 400, "unknown exchange type"),
        ("PUT exchanges/%2F/x", json!([1]), 400, "bad_request"),
        ("PUT policies/%2F/p", policy("(", json!({"max-length": 1})), 400, "pattern"),
        ("PUT policies/%2F/p", policy("", json!({"federation-upstream": "u"})), 400, "federation-upstream"),
        ("PUT policies/%2F/p", policy("", json!({"max-length": "many"})), 400, "max-length"),
        ("PUT parameters/shovel/%2F/s", json!({}), 400, "not support shovels"),
        ("DELETE vhosts/%2F", Value::Null, 400, "amqp.vhosts"),
        ("POST exchanges/%2F/none/publish", json!({"routing_key": "", "payload": ""}), 404, "no exchange"),
        ("GET nothing", Value::Null, 404, "Not Found"),
    ] {
        server.api_as("", line, &body).await.refused(status, said);
    }
    assert_eq!(server.get("policies").await, json!([]));
    server.stop().await;
}

#[tokio::test]
async fn the_feature_flags_list_what_mq_has() {
    let server = start().await;
    let flags = server.get("feature-flags?columns=name,state").await;
    for (kind, name) in [("stream", "stream_queue"), ("quorum", "quorum_queue")] {
        assert!(flags.as_array().unwrap().contains(&json!({"name": name, "state": "enabled"})), "{flags}");
        declare(&server, &format!("%2F/{kind}"), json!({"x-queue-type": kind})).await;
        server.api(&format!("PUT feature-flags/{name}/enable"), json!({})).await;
    }

    assert_eq!(server.get("feature-flags?name=khepri_db").await, json!([]));
    let refusal = server.api_as("", "PUT feature-flags/khepri_db/enable", &json!({})).await;
    refusal.refused(400, "mq has no feature flag");
    server.stop().await;
}

#[tokio::test]
async fn an_exchange_that_hashes_gives_each_key_to_one_queue_and_always_the_same() {
    let server = start().await;
    server.api("PUT exchanges/%2F/shards", json!({"type": "x-consistent-hash"})).await;
    for queue in ["a", "b"] {
        declare(&server, &format!("%2F/{queue}"), json!({})).await;
        server.api(&format!("POST bindings/%2F/e/shards/q/{queue}"), json!({"routing_key": "1"})).await;
    }
    let mut rounds = Vec::new();
    for _ in 0..2 {
        for key in "0123456789".split_inclusive(|_| true) {
            assert!(publish(&server, "%2F/shards", key, key).await);
        }
        rounds.push([
            take(&server, "%2F/a", "ack_requeue_false").await,
            take(&server, "%2F/b", "ack_requeue_false").await,
        ]);
    }
    assert_eq!(rounds[0], rounds[1]);
    assert!(rounds[0].concat().len() == 10 && !rounds[0].contains(&String::new()), "{rounds:?}");
    server.stop().await;
}
