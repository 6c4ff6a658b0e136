//! Imports and exports of RabbitMQ's definitions.

use crate::logins::{basic, basic_with, enforce};
use crate::server::{HttpPort, JSON, start};
use mq_testkit::Running;
use serde_json::{Value, json};

/// The example in RabbitMQ's manual, under "Computing Password Hashes": the hash of [`PASSWORD`].
const HASH: &str = "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR";
const PASSWORD: &str = "test12";

fn definitions() -> Value {
    json!({
        "rabbit_version": "4.2.5",
        "vhosts": [{"name": "shop"}],
        "users": [{"name": "app", "password_hash": HASH, "hashing_algorithm": "rabbit_password_hashing_sha256", "tags": ["management"]}],
        "permissions": [
            {"user": "app", "vhost": "shop", "configure": "^app\\.", "write": "^events$", "read": "orders"},
            {"user": "app", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"},
        ],
        "topic_permissions": [{"user": "app", "vhost": "shop", "exchange": "events", "write": "^orders", "read": ""}],
        "policies": [
            {"vhost": "shop", "name": "p", "pattern": "^ord", "apply-to": "queues", "priority": 0, "definition": {"max-length": 5}},
        ],
        "exchanges": [
            {"vhost": "shop", "name": "events", "type": "topic", "durable": true, "auto_delete": false, "internal": false,
             "arguments": {}},
        ],
        "queues": [
            {"vhost": "shop", "name": "orders", "durable": true, "auto_delete": false, "arguments": {"x-queue-type": "quorum"}},
        ],
        "bindings": [
            {"vhost": "shop", "source": "events", "destination": "orders", "destination_type": "queue", "routing_key": "#",
             "arguments": {}},
        ],
    })
}

async fn secured() -> Running {
    let server = start().await;
    enforce(&server).await;
    server
}

async fn export(server: &Running) -> Value {
    server.api_as(&basic("admin"), "GET definitions", &Value::Null).await.succeeded()
}

#[tokio::test]
async fn a_file_is_exported_as_it_was_imported_in_any_encoding_and_however_often() {
    let server = secured().await;
    let text = serde_json::to_string_pretty(&definitions()).unwrap();
    let of_windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let in_utf16 = of_windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [in_utf16, of_windows.into_bytes(), text.into_bytes()] {
        server
            .send("POST /api/definitions", &[JSON, ("authorization", &basic("admin"))], file)
            .await
            .succeeded();
        let exported = export(&server).await;
        for section in ["topic_permissions", "policies", "exchanges", "queues", "bindings"] {
            assert_eq!(exported[section], definitions()[section], "{section}");
        }
        assert_eq!(exported["permissions"][1], definitions()["permissions"][0]);
        assert!(!exported.to_string().contains(HASH));
    }
    server.stop().await;
}

#[tokio::test]
async fn an_imported_user_keeps_its_password_and_may_do_no_more_than_before() {
    let server = secured().await;
    server.api_as(&basic("admin"), "POST definitions", &definitions()).await.succeeded();
    server
        .api_as(&basic_with("app", "test13"), "GET whoami", &Value::Null)
        .await
        .refused(401, "not_authorised");

    let app = basic_with("app", PASSWORD);
    let message = json!({"routing_key": "orders", "payload": "x"});
    let get = json!({"count": 1, "ackmode": "ack_requeue_false"});
    for (line, body, status) in [
        ("PUT queues/shop/app.own", json!({}), 201),
        ("PUT queues/shop/other", json!({}), 401),
        ("POST exchanges/shop/events/publish", message.clone(), 200),
        ("POST exchanges/shop/events/publish", json!({"routing_key": "cards", "payload": "x"}), 401),
        ("POST exchanges/shop/amq.default/publish", message, 401),
        ("POST queues/shop/orders/get", get.clone(), 200),
        ("POST queues/shop/app.own/get", get, 401),
        ("DELETE queues/shop/orders", Value::Null, 401),
        ("PUT policies/shop/p", definitions()["policies"][0].clone(), 401),
        ("PUT queues/%2F/new", json!({}), 201),
        // The topic of another client must not become a queue that `.*` covers.
        ("PUT queues/%2F/t", json!({}), 201),
    ] {
        let answer = server.api_as(&app, line, &body).await;
        assert_eq!(answer.status, status, "{line}: {answer:?}");
    }
    assert_eq!(server.send("GET /v1/topics/t/records", &[("authorization", &app)], "").await.status, 404);
    server.stop().await;
}

#[tokio::test]
async fn a_file_with_a_problem_or_a_loss_changes_nothing_and_the_place_is_named() {
    let server = secured().await;
    let before = export(&server).await;
    for (pointer, value, said) in [
        ("/bindings/0/destination", json!("missing"), "bindings[0]"),
        ("/queues/0/arguments", json!({"x-message-ttl": "soon"}), "queues[0]"),
        ("/queues/0/vhost", json!("nowhere"), "queues[0]"),
        ("/exchanges/0/type", json!("x-random"), "exchanges[0]"),
        ("/policies/0/definition", json!({"federation-upstream-set": "all"}), "policies[0]"),
        ("/permissions/0/read", json!("(a)\\1"), "permissions[0]"),
        ("/users/0/password_hash", json!("short"), "users[0]"),
        ("/topic_permissions/0/read", json!("(a)\\1"), "would allow more"),
    ] {
        let mut file = definitions();
        *file.pointer_mut(pointer).unwrap() = value;
        server.api_as(&basic("admin"), "POST definitions", &file).await.refused(400, said);
        assert_eq!(export(&server).await, before, "{pointer}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_section_that_comes_twice_is_refused_instead_of_replacing_the_first() {
    let server = start().await;
    let file = "{\"vhosts\": [{\"name\": \"a\"}],\n\"vhosts\": [{\"name\": \"b\"}]}";
    server.post("/api/definitions", file).await.refused(400, "appears twice at line 2");
    server.stop().await;
}
