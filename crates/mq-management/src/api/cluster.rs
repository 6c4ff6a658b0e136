//! The routes about the whole cluster and its brokers. Fields about Erlang are neutral: some tools fail without them.

use super::call::{Call, joined, without_unknown};
use super::failure::{Failure, Outcome};
use super::listing::{self, one};
use super::messages::Answer;
use super::queues;
use mq_broker::access::{Operation, ResourceType};
use mq_broker::{QueueFigures, Resources};
use mq_exchanges::{EXCHANGE_TYPES, RABBITMQ_VERSION};
use mq_types::BrokerId;
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What RabbitMQ's tools call a broker.
pub(super) fn node_name(broker: BrokerId) -> String {
    format!("mq@{broker}")
}

pub(super) async fn name(call: &Call<'_>) -> Outcome {
    one(call, json!({"name": call.known().image().cluster_id}))
}

/// Accepts only the name that the cluster has.
pub(super) async fn put_name(call: &Call<'_>) -> Outcome {
    if call.fields().await?.get("name") != Some(&json!(call.known().image().cluster_id)) {
        return Err(Failure::new(400, "a cluster is named by its id, which cannot change"));
    }
    Ok(Answer::done())
}

/// Tools ask for this first, to see whether they can log in. So while a queue has no leader, only the totals are left out.
pub(super) async fn overview(call: &Call<'_>) -> Outcome {
    let scope = call.monitored();
    let queues = Vec::from_iter(queues::all(&scope).into_iter().map(|queue| queue.resolved));
    let sees_cluster = call.session.may(Operation::Describe, ResourceType::Cluster, "");
    let connections = async {
        if sees_cluster { call.session.operations().amqp_connections(None).await } else { Ok(Vec::new()) }
    };
    let (figures, connections) = tokio::join!(call.session.stats().queue_figures(&queues), connections);
    let total =
        figures.ok().map(|all| all.into_iter().flatten().reduce(QueueFigures::plus).unwrap_or_default());
    let connections = connections?;

    let channels = || connections.iter().flat_map(|it| &it.amqp).flat_map(|state| &state.channels);
    let exchanges = scope.hosts.iter().flat_map(|host| scope.known.list(Some(host), ("", "")));
    let node = node_name(call.session.broker_id());
    let listeners = call.listeners.iter().map(|listener| {
        let address = listener.address;
        json!({"node": node, "protocol": listener.protocol, "ip_address": address.ip().to_string(), "port": address.port()})
    });
    let totals = json!({
        "node": node,
        "cluster_name": scope.known.image().cluster_id,
        "listeners": Vec::from_iter(listeners),
        "queue_totals": total.as_ref().map_or_else(|| json!({}), queues::lengths),
        "message_stats": total.as_ref().map_or_else(|| json!({}), queues::message_stats),
        "object_totals": {
            "queues": queues.len(),
            "exchanges": exchanges.count(),
            "connections": connections.len(),
            "channels": channels().count(),
            "consumers": channels().map(|channel| channel.consumers.len()).sum::<usize>(),
        },
    });
    one(call, joined(product(), totals))
}

fn product() -> Json {
    let types = EXCHANGE_TYPES.into_iter().chain(["x-delayed-message"]);
    json!({
        "product_name": "mq",
        "product_version": VERSION,
        "rabbitmq_version": RABBITMQ_VERSION,
        "management_version": RABBITMQ_VERSION,
        "erlang_version": "0",
        "erlang_full_version": "none",
        "rates_mode": "basic",
        "default_queue_type": "classic",
        "statistics_db_event_queue": 0,
        "cluster_tags": {},
        "node_tags": {},
        "contexts": [],
        "churn_rates": {},
        "exchange_types": Vec::from_iter(types.map(|name| json!({"name": name, "description": name, "enabled": true}))),
    })
}

pub(super) async fn nodes(call: &Call<'_>) -> Outcome {
    listing::list(call, node_rows(call).await?).await
}

pub(super) async fn node(call: &Call<'_>, name: &str) -> Outcome {
    one(call, node_row(call, name).await?)
}

/// Only the total is reported, because RabbitMQ's categories are those of the Erlang runtime.
pub(super) async fn node_memory(call: &Call<'_>, name: &str) -> Outcome {
    let memory = match node_row(call, name).await?.get("mem_used") {
        Some(bytes) => json!({"strategy": "rss", "total": {"rss": bytes}}),
        None => json!("not_available"),
    };
    one(call, json!({"memory": memory}))
}

/// The brokers that serve clients, as far as this one knows.
pub(super) fn running_brokers(call: &Call<'_>) -> BTreeSet<BrokerId> {
    let states = call.session.diagnosis().broker_states(call.known().image());
    states
        .into_iter()
        .filter(|(_, state)| state.is_up && !state.is_withdrawn)
        .map(|(broker, _)| broker)
        .collect()
}

async fn node_row(call: &Call<'_>, name: &str) -> Outcome<Json> {
    node_rows(call).await?.into_iter().find(|row| row["name"] == name).ok_or_else(Failure::no_object)
}

async fn node_rows(call: &Call<'_>) -> Outcome<Vec<Json>> {
    let resources = call.session.stats().resources().await?;
    let image = call.known().image();
    let running = running_brokers(call);
    let rows = image.brokers.iter().map(|(broker, info)| {
        let row = json!({
            "name": node_name(*broker),
            "type": "disc",
            "running": running.contains(broker),
            "being_drained": image.drained.contains_key(broker),
            "disk_free_alarm": info.disk_full,
            "mem_alarm": false,
            "partitions": [],
            "rabbitmq_version": RABBITMQ_VERSION,
            "rates_mode": "basic",
            "enabled_plugins": [],
            "applications": [{"name": "mq", "description": "mq", "version": info.version}],
            "run_queue": 0,
            "proc_total": 0,
        });
        match resources.get(broker) {
            Some(resources) => joined(row, resources_json(resources)),
            None => row,
        }
    });
    Ok(rows.collect())
}

fn resources_json(resources: &Resources) -> Json {
    without_unknown(json!({
        "os_pid": resources.process_id.to_string(),
        "uptime": resources.uptime_ms,
        "processors": resources.processors_count,
        "mem_used": resources.resident_bytes,
        "mem_limit": resources.memory_bytes_max,
        "mem_alarm": resources.has_memory_alarm,
        "fd_used": resources.open_files_count,
        "fd_total": resources.open_files_max,
        "disk_free": resources.disk_free_bytes,
        "disk_free_limit": resources.disk_reserve_bytes,
    }))
}
