//! Writing back what was read changes nothing, and an import neither takes over names nor depends on its user.

use crate::logins::{basic, basic_with, enforce};
use crate::server::{HttpPort, start};
use mq_broker::access::{Change, CreateUser, Operation, Origin, Resource, ResourceType, Rule, Rules};
use mq_testkit::{Running, eventually, require};
use serde_json::{Value, json};

async fn as_admin(server: &Running, line: &str, body: &Value) -> Value {
    server.api_as(&basic("admin"), line, body).await.succeeded()
}

async fn read(server: &Running, path: &str) -> Value {
    as_admin(server, &format!("GET {path}"), &Value::Null).await
}

async fn logs_in(server: &Running, user: &str, password: &str) -> bool {
    server.send("GET /openapi.json", &[("authorization", &basic_with(user, password))], "").await.status
        == 200
}

fn permission(user: &str) -> Value {
    json!({"user": user, "vhost": "shop", "configure": "", "write": ".*", "read": "^jobs$"})
}

/// One of each kind of object. The hash is that of `test12`.
fn definitions() -> Value {
    let binding = |arguments: Value| json!({"vhost": "shop", "source": "events", "destination": "jobs", "destination_type": "queue", "arguments": arguments});
    let delay =
        json!({"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"});
    json!({
        "vhosts": [{"name": "shop", "description": "a shop", "tags": ["eu"], "default_queue_type": "quorum"}],
        "users": [
            {"name": "hashed", "password_hash": "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR", "tags": ["monitoring", "own"]},
            {"name": "plain", "password": "password", "tags": ["management"]},
            {"name": "certified", "password_hash": "", "tags": []},
        ],
        "permissions": (["hashed", "plain", "certified"].map(permission)),
        "topic_permissions": [{"user": "plain", "vhost": "shop", "exchange": "events", "write": "^eu", "read": ""}],
        "policies": [{"vhost": "shop", "name": "short", "pattern": "^jobs", "definition": {"max-length": 9}}],
        "exchanges": [{"vhost": "shop", "name": "events", "type": "topic"}],
        "queues": [{"vhost": "shop", "name": "jobs"}, {"vhost": "shop", "name": "wait", "durable": false, "arguments": delay}],
        // Long arguments are stored as a hash in raw bytes, which JSON cannot express.
        "bindings": [binding(json!({"n": 1.5})), binding(json!({"long": "x".repeat(300)}))],
    })
}

async fn imported() -> Running {
    let server = start().await;
    enforce(&server).await;
    as_admin(&server, "POST definitions", &definitions()).await;
    server
}

#[tokio::test]
async fn every_object_and_every_export_is_written_back_without_a_change() {
    let server = imported().await;
    let before = server.local().image();
    let write = async |line: &str, body: &Value| {
        as_admin(&server, line, body).await;
        let after = server.local().image();
        assert!(after.access == before.access, "{line}");
        assert_eq!(after.topology.hosts["shop"], before.topology.hosts["shop"], "{line}");
    };

    let paths = "users/admin users/reader users/hashed users/plain users/certified permissions/shop/plain vhosts/shop \
                 policies/shop/short exchanges/shop/events exchanges/shop/amq.topic queues/shop/jobs queues/shop/wait \
                 cluster-name";
    for path in paths.split(' ') {
        write(&format!("PUT {path}"), &read(&server, path).await).await;
    }
    let bindings = read(&server, "bindings/shop/e/events/q/jobs").await;
    for binding in [&bindings[0], &bindings[1]] {
        write("POST bindings/shop/e/events/q/jobs", binding).await;
    }
    let restrictions = read(&server, "topic-permissions/shop/plain").await;
    write("PUT topic-permissions/shop/plain", &restrictions[0]).await;
    for path in ["definitions", "definitions/shop"] {
        write(&format!("POST {path}"), &read(&server, path).await).await;
    }
    write("POST definitions", &definitions()).await;
    server.stop().await;
}

#[tokio::test]
async fn a_placeholder_keeps_a_password_and_never_creates_one() {
    let server = imported().await;
    let mut user = read(&server, "users/hashed").await;
    assert!(logs_in(&server, "hashed", "test12").await);
    assert!(!logs_in(&server, "hashed", user["password_hash"].as_str().unwrap()).await);

    user["tags"] = "policymaker".into();
    as_admin(&server, "PUT users/hashed", &user).await;
    user["tags"] = "management".into();
    as_admin(&server, "POST definitions", &json!({"users": [user]})).await;
    as_admin(&server, "POST definitions", &definitions()).await;
    assert!(logs_in(&server, "hashed", "test12").await);
    server.api_as(&basic("admin"), "PUT users/copy", &user).await.refused(400, "placeholder");

    user["name"] = "moved".into();
    let report = as_admin(&server, "POST definitions", &json!({"users": [user]})).await;
    assert!(report.to_string().contains("has no password"), "{report}");
    user["password"] = "a new password".into();
    as_admin(&server, "PUT users/hashed", &user).await;
    assert!(logs_in(&server, "hashed", "a new password").await);
    server.stop().await;
}

#[tokio::test]
async fn missing_fields_get_the_defaults_of_rabbitmq() {
    let server = imported().await;
    as_admin(&server, "POST definitions/shop", &json!({"queues": [{"name": "old", "durable": false}]})).await;
    as_admin(&server, "POST definitions/shop", &json!({"queues": [{"name": "old"}]})).await;
    as_admin(&server, "PUT queues/shop/put", &json!({})).await;
    for (path, expected) in [
        ("queues/shop/jobs", json!({"durable": true, "auto_delete": false, "type": "quorum"})),
        ("exchanges/shop/events", json!({"durable": true, "auto_delete": false, "internal": false})),
        ("policies/shop/short", json!({"priority": 0, "apply-to": "all"})),
        ("queues/shop/old", json!({"durable": false})),
        ("queues/shop/put", json!({"durable": false})),
    ] {
        let found = read(&server, path).await;
        assert!(expected.as_object().unwrap().iter().all(|(name, value)| found[name] == *value), "{found}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_collision_is_named_and_stops_the_import_unless_it_is_allowed() {
    let server = imported().await;
    let native = CreateUser { name: "native".to_owned(), ..CreateUser::default() };
    let acl = Rule {
        subject: r"OU=apps,CN=etl\,eu,O=shop".to_owned(),
        resource: Resource { kind: ResourceType::Topic.into(), name: "t".to_owned(), is_prefix: false },
        operation: Operation::Read.into(),
        origin: Origin::Kafka.into(),
        ..Rule::default()
    };
    for change in [Change::CreateUser(native.into()), Change::AddRules(Rules { rules: vec![acl] })] {
        server.local().access().change(change, false).await.unwrap();
    }
    let hash = &definitions()["users"][0]["password_hash"];
    let foreign = &read(&server, "users/plain").await["password_hash"];
    for (file, place) in [
        (json!({"users": [{"name": "reader", "password": "of another team"}]}), r#"users[0] "reader""#),
        (json!({"users": [{"name": "reader", "password_hash": hash}]}), r#"users[0] "reader""#),
        (json!({"users": [{"name": "certified", "password_hash": hash}]}), r#"users[0] "certified""#),
        (
            json!({"users": [{"name": "reader", "password_hash": foreign, "tags": "administrator"}]}),
            r#"users[0] "reader""#,
        ),
        (
            json!({"users": [{"name": "writer"}], "permissions": [permission("writer")]}),
            r#"permissions[0] "writer""#,
        ),
        (json!({"queues": [{"vhost": "/", "name": "t"}]}), r#"queues[0] "t""#),
        (json!({"users": [{"name": "etl,eu", "password_hash": hash}]}), r#"users[0] "etl,eu""#),
        (
            json!({"users": [{"name": "native"}], "permissions": [permission("native")]}),
            r#"permissions[0] "native""#,
        ),
        (
            json!({"users": [{"name": "admin", "password_hash": hash}], "permissions": [permission("admin")]}),
            r#"permissions[0] "admin""#,
        ),
    ] {
        let before = read(&server, "definitions").await;
        let refusal = server
            .api_as(&basic("admin"), "POST definitions", &file)
            .await
            .refused(400, "--allow-collisions");
        assert!(refusal["reason"].as_str().unwrap().contains(place), "{refusal}");
        assert_eq!(read(&server, "definitions").await, before);

        let report = as_admin(&server, "POST definitions?allow-collisions=true", &file).await;
        let notes = report["notes"].as_array().unwrap();
        assert!(notes.iter().any(|note| note.as_str().unwrap().contains(place)), "{report}");
        assert_ne!(read(&server, "definitions").await, before);
        as_admin(&server, "POST definitions", &file).await;
    }
    server.stop().await;
}

#[tokio::test]
async fn an_import_is_resumed_and_outlasts_its_user() {
    let server = start().await;
    enforce(&server).await;
    as_admin(&server, "PUT users/mover", &json!({"password": "password", "tags": "administrator"})).await;
    for file in [json!({"users": definitions()["users"]}), definitions()] {
        server.api_as(&basic("mover"), "POST definitions", &file).await.succeeded();
    }
    as_admin(&server, "DELETE users/mover", &Value::Null).await;

    let message = json!({"routing_key": "wait", "payload": "again"});
    server.api_as(&basic("plain"), "POST exchanges/shop/amq.default/publish", &message).await.succeeded();
    eventually(async || require(read(&server, "queues/shop/jobs").await["messages"] == 1, "the retry")).await;
    server
        .api_as(&basic("plain"), "POST definitions/shop", &json!({"queues": []}))
        .await
        .refused(401, "not_authorised");
    server.stop().await;
}

#[tokio::test]
async fn the_first_permission_of_a_host_is_reported_if_its_queues_are_shared() {
    let server = start().await;
    enforce(&server).await;
    let queues = json!({"vhosts": [{"name": "shop"}], "queues": [{"vhost": "shop", "name": "jobs"}]});
    as_admin(&server, "POST definitions", &queues).await;
    let file = json!({"permissions": (["reader", "writer"].map(permission))});
    for expected_count in [1, 0] {
        let report = as_admin(&server, "POST definitions", &file).await.to_string();
        assert_eq!(report.matches("queues stay shared").count(), expected_count, "{report}");
    }
    server.stop().await;
}
