//! The values that rabbitmq_exporter and similar tools read from the management API.

use crate::server::{HttpPort, serve, start};
use mq_port::Limits;
use mq_testkit::{eventually, require, start_cluster};
use serde_json::{Value, json};

#[tokio::test]
async fn running_brokers_report_their_resources_and_a_stopped_one_reports_none() {
    let mut fields = vec!["disk_free", "fd_total", "processors"];
    if cfg!(target_os = "linux") {
        fields.extend(["uptime", "mem_used", "mem_limit", "fd_used"]);
    }
    let mut brokers = start_cluster(3, &|_| {}).await;
    serve(&mut brokers[0], Limits::default()).await;
    let third = brokers.remove(2);
    let server = &brokers[0];
    let shows = async |path: &str, status: u16, holds: &dyn Fn(&Value) -> bool| {
        eventually(async || {
            let answer = server.api_as("", &format!("GET {path}"), &Value::Null).await;
            let json = serde_json::from_str(&answer.text).unwrap();
            require(answer.status == status && holds(&json), format!("{path}: {answer:?}"))
        })
        .await;
    };

    for path in ["nodes/mq@1", "nodes/mq@3"] {
        shows(path, 200, &|node| fields.iter().all(|field| node[field].as_u64() > Some(0))).await;
    }
    if cfg!(target_os = "linux") {
        shows("nodes/mq@3/memory", 200, &|it| it["memory"]["total"]["rss"].as_u64() > Some(0)).await;
    }
    for path in ["healthchecks/node", "healthchecks/node/mq@3"] {
        shows(path, 200, &|it| it["status"] == "ok").await;
    }
    for path in ["nodes/mq@4/memory", "healthchecks/node/mq@4"] {
        shows(path, 404, &|it| it["reason"] == "Not Found").await;
    }

    third.stop().await;
    shows("nodes/mq@3", 200, &|node| {
        node["running"] == false && fields.iter().all(|it| node.get(it).is_none())
    })
    .await;
    shows("nodes/mq@3/memory", 200, &|it| it["memory"] == "not_available").await;
    shows("healthchecks/node/mq@3", 503, &|it| it["reason"] == "nodedown").await;
    for broker in brokers {
        broker.stop().await;
    }
}

#[tokio::test]
async fn a_queue_reports_its_bytes_and_deliveries_alone_and_in_a_list() {
    let server = start().await;
    for name in ["jobs", "other"] {
        server.api(&format!("PUT queues/%2F/{name}"), json!({})).await;
    }
    for payload in ["a", "bb", "cccc"] {
        server
            .api("POST exchanges/%2F/amq.default/publish", json!({"routing_key": "jobs", "payload": payload}))
            .await;
    }
    for ackmode in ["reject_requeue_true", "ack_requeue_false"] {
        let taken = server.api("POST queues/%2F/jobs/get", json!({"count": 1, "ackmode": ackmode})).await;
        assert_eq!(taken[0]["payload"], "a");
    }

    for (pointer, expected) in [
        ("/message_bytes", json!(6)),
        ("/message_bytes_ready", json!(6)),
        ("/message_bytes_unacknowledged", json!(0)),
        ("/message_stats/deliver", json!(2)),
        ("/message_stats/redeliver", json!(1)),
        ("/online", json!(["mq@1"])),
    ] {
        eventually(async || {
            let rows = [server.get("queues/%2F/jobs").await, server.get("queues").await[0].take()];
            require(
                rows.iter().all(|row| row.pointer(pointer) == Some(&expected)),
                format!("{pointer}: {rows:?}"),
            )
        })
        .await;
    }
    assert!(server.get("overview").await["message_stats"]["deliver_details"]["rate"].is_f64());
    server.stop().await;
}
