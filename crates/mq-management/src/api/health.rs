//! RabbitMQ's health checks. All of them fail while this broker cannot serve its clients.

use super::call::{Call, joined};
use super::cluster::{node_name, running_brokers};
use super::failure::{Failure, Outcome};
use super::messages::Answer;
use mq_broker::api::invalid;
use mq_types::BrokerId;
use serde_json::{Value as Json, json};

const DAY_MS: i64 = 24 * 3_600_000;

pub(super) async fn check(call: &Call<'_>, name: &[&str]) -> Outcome {
    let own_id = call.session.broker_id();
    let answer = match *name {
        ["is-in-service" | "ready-to-serve-clients" | "virtual-hosts" | "node-is-mirror-sync-critical"]
        | ["metadata-store", "initialized"]
        | ["metadata-store", "initialized", "with-data"] => passed(json!({})),
        ["alarms"] => {
            let short_of_memory = call.session.stats().memory_alarms().await;
            alarms(call, &|_| true, short_of_memory)
        }
        ["local-alarms"] => {
            let short_of_memory = call.session.diagnosis().has_memory_alarm().then_some(own_id);
            alarms(call, &|broker| broker == own_id, Vec::from_iter(short_of_memory))
        }
        ["port-listener", port] => {
            port_listener(call, port.parse().map_err(|_| invalid("port", "it is not a port"))?)
        }
        ["protocol-listener", protocols] => protocol_listener(call, protocols),
        ["certificate-expiration", count, unit] => certificate_expiration(call, count, unit)?,
        ["node-is-quorum-critical"] => quorum_critical(call).await?,
        _ => return Err(Failure::no_object()),
    };
    Ok(out_of_service(call).unwrap_or(answer))
}

/// Nothing is published: a GET must change nothing, since links from other sites may send one.
pub(super) async fn aliveness(call: &Call<'_>, host: &str) -> Outcome {
    call.scope(Some(host)).await?;
    Ok(out_of_service(call).unwrap_or_else(|| passed(json!({}))))
}

/// RabbitMQ's original check, of this broker or of the named one.
pub(super) async fn node(call: &Call<'_>, name: Option<&str>) -> Outcome {
    let mut answer = passed(json!({}));
    if let Some(name) = name {
        let mut brokers = call.known().image().brokers.keys();
        let broker = brokers.find(|broker| node_name(**broker) == name).ok_or_else(Failure::no_object)?;
        if !running_brokers(call).contains(broker) {
            answer = failed("nodedown", json!({}));
        }
    }
    Ok(out_of_service(call).unwrap_or(answer))
}

fn out_of_service(call: &Call<'_>) -> Option<Answer> {
    let why = match call.session.diagnosis().withdrawal() {
        Some(fault) => format!("this broker cannot serve, because {fault}"),
        None if call.session.is_ready() => return None,
        None => "this broker is not ready; see `mqctl cluster health`".to_owned(),
    };
    Some(failed(&why, json!({})))
}

fn alarms(call: &Call<'_>, counts: &dyn Fn(BrokerId) -> bool, short_of_memory: Vec<BrokerId>) -> Answer {
    let alarm = |broker, resource| json!({"node": node_name(broker), "resource": resource});
    let full =
        call.known().image().brokers.iter().filter(|(broker, info)| info.disk_full && counts(**broker));
    let mut alarms = Vec::from_iter(full.map(|(broker, _)| alarm(*broker, "disk")));
    let reason = if alarms.is_empty() { "a broker is short of memory" } else { "a disk is full" };
    alarms.extend(short_of_memory.into_iter().map(|broker| alarm(broker, "memory")));
    if alarms.is_empty() { passed(json!({})) } else { failed(reason, json!({"alarms": alarms})) }
}

fn port_listener(call: &Call<'_>, port: u16) -> Answer {
    let ports = Vec::from_iter(call.listeners.iter().map(|listener| listener.address.port()));
    if ports.contains(&port) {
        return passed(json!({"port": port}));
    }
    failed("No active listener", json!({"missing": port, "ports": ports}))
}

fn protocol_listener(call: &Call<'_>, wanted: &str) -> Answer {
    let protocols = Vec::from_iter(call.listeners.iter().map(|listener| listener.protocol.as_str()));
    let usual_name = |name| match name {
        "amqp091" | "amqp0-9-1" => "amqp",
        "amqps" => "amqp/ssl",
        other => other,
    };
    match wanted.split(',').find(|name| !protocols.contains(&usual_name(name))) {
        None => passed(json!({"protocols": protocols})),
        Some(missing) => failed("No active listener", json!({"missing": missing, "protocols": protocols})),
    }
}

fn certificate_expiration(call: &Call<'_>, count: &str, unit: &str) -> Outcome {
    let count: u32 = count.parse().map_err(|_| invalid("within", "expected a number"))?;
    let unit_ms = match unit {
        "seconds" => 1_000,
        "days" => DAY_MS,
        "weeks" => 7 * DAY_MS,
        "months" => 30 * DAY_MS,
        "years" => 365 * DAY_MS,
        _ => return Err(invalid("unit", "expected days, weeks, months or years").into()),
    };
    let until_ms = mq_broker::wall_ms().saturating_add(unit_ms.saturating_mul(count.into()));
    if call.session.diagnosis().certificate_expiry_ms().is_some_and(|at_ms| at_ms <= until_ms) {
        return Ok(failed("Certificates expiring", json!({})));
    }
    Ok(passed(json!({})))
}

async fn quorum_critical(call: &Call<'_>) -> Outcome {
    let blocking = call.session.diagnosis().check_stop(call.session.broker_id()).await?.blocking;
    let Some(first) = blocking.named.first() else { return Ok(passed(json!({}))) };
    let why = format!("{} quorums need this broker; {}: {}", blocking.count, first.subject, first.reason);
    Ok(failed(&why, json!({})))
}

fn passed(details: Json) -> Answer {
    Answer::json(&joined(json!({"status": "ok"}), details))
}

fn failed(reason: &str, details: Json) -> Answer {
    Answer { status: 503, ..Answer::json(&joined(json!({"status": "failed", "reason": reason}), details)) }
}
