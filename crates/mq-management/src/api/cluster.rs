//! The routes about the whole cluster and its brokers. Fields about Erlang are neutral: some tools fail without them.

use super::call::{Call, joined};
use super::failure::{Failure, Outcome};
use super::listing::{self, one};
use super::queues;
use mq_broker::access::{Operation, ResourceType};
use mq_broker::{Flow, QueueFigures};
use mq_exchanges::{EXCHANGE_TYPES, RABBITMQ_VERSION};
use mq_types::BrokerId;
use serde_json::{Value as Json, json};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What RabbitMQ's tools call a broker.
pub(super) fn node_name(broker: BrokerId) -> String {
    format!("mq@{broker}")
}

pub(super) async fn name(call: &Call<'_>) -> Outcome {
    one(call, json!({"name": call.known().image().cluster_id}))
}

/// Tools ask for this first, to see whether they can log in. So while a queue has no leader, only the totals are left out.
pub(super) async fn overview(call: &Call<'_>) -> Outcome {
    let scope = call.scope(None).await?;
    let queues = Vec::from_iter(queues::all(&scope).into_iter().map(|queue| queue.resolved));
    let sees_cluster = call.session.may(Operation::Describe, ResourceType::Cluster, "");
    let connections = async {
        if sees_cluster { call.session.operations().amqp_connections(None).await } else { Ok(Vec::new()) }
    };
    let (figures, connections) = tokio::join!(call.session.stats().queue_figures(&queues), connections);
    let total = figures.ok().map(|all| all.into_iter().flatten().fold(QueueFigures::default(), sum));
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

fn sum(one: QueueFigures, other: QueueFigures) -> QueueFigures {
    let both = |one: Flow, other: Flow| Flow {
        count: one.count + other.count,
        per_second: one.per_second + other.per_second,
    };
    QueueFigures {
        ready_count: one.ready_count + other.ready_count,
        locked_count: one.locked_count + other.locked_count,
        subscribers_count: one.subscribers_count.saturating_add(other.subscribers_count),
        appended: both(one.appended, other.appended),
        delivered: both(one.delivered, other.delivered),
        accepted: both(one.accepted, other.accepted),
    }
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
    listing::list(call, node_rows(call)?).await
}

pub(super) async fn node(call: &Call<'_>, name: &str) -> Outcome {
    one(call, node_rows(call)?.into_iter().find(|row| row["name"] == name).ok_or_else(Failure::no_object)?)
}

fn node_rows(call: &Call<'_>) -> Outcome<Vec<Json>> {
    call.session.refuse_early(Operation::Describe, ResourceType::Cluster, "")?;
    let image = call.known().image();
    let states = call.session.diagnosis().broker_states(image);
    let rows = image.brokers.iter().map(|(broker, info)| {
        json!({
            "name": node_name(*broker),
            "type": "disc",
            "running": states.get(broker).is_some_and(|state| state.is_up && !state.is_withdrawn),
            "being_drained": image.drained.contains_key(broker),
            "disk_free_alarm": info.disk_full,
            "mem_alarm": false,
            "partitions": [],
            "rabbitmq_version": RABBITMQ_VERSION,
            "rates_mode": "basic",
            "enabled_plugins": [],
            "applications": [{"name": "mq", "description": "mq", "version": info.version}],
            "os_pid": "0",
            "uptime": 0,
            "run_queue": 0,
            "processors": 0,
            "fd_total": 0,
            "proc_total": 0,
            "mem_limit": 0,
            "disk_free_limit": 0,
        })
    });
    Ok(rows.collect())
}
