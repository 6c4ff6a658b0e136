//! The routes of queues.

use super::call::{Call, Scope, joined, without_unknown};
use super::cluster::{node_name, running_brokers};
use super::failure::{Failure, Outcome};
use super::listing::{Selection, one};
use super::messages::Answer;
use crate::objects::{queue_json, queue_type, read_queue};
use crate::properties::properties_json;
use crate::tables::stored_json;
use base64::prelude::{BASE64_STANDARD, Engine};
use mq_broker::api::invalid;
use mq_broker::image::DeclaredQueue;
use mq_broker::queues::Verdict;
use mq_broker::{Flow, QueueFigures, ResolvedQueue, offload};
use mq_exchanges::{Declared, HeldMessages, Inspector, TakenMessage};
use mq_types::BrokerId;
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;

/// One `get` ends with the message that passes this size, in bytes.
const TAKEN_BYTES_MAX: usize = 4 << 20;
/// One `get` returns so many messages at most.
const TAKEN_MAX_COUNT: usize = 10_000;

/// A queue that the client may see.
pub(super) struct Listed<'a> {
    host: &'a str,
    name: &'a str,
    declared: &'a DeclaredQueue,
    pub(super) resolved: ResolvedQueue,
}

/// The queues of a scope, by virtual host and name.
pub(super) fn all(scope: &Scope) -> Vec<Listed<'_>> {
    let in_host = |host| {
        scope.known.queues(host).map(move |(name, declared, resolved)| Listed {
            host,
            name,
            declared,
            resolved,
        })
    };
    scope.hosts.iter().map(String::as_str).flat_map(in_host).collect()
}

pub(super) async fn list(call: &Call<'_>, host: Option<&str>) -> Outcome {
    let scope = call.scope(host).await?;
    let queues = all(&scope);
    let selection = Selection::of(call, &Vec::from_iter(queues.iter().map(|queue| queue.name)))?;

    // Only the queues of the page need leaders.
    let wanted = Vec::from_iter(selection.positions.iter().map(|at| queues[*at].resolved.clone()));
    let mut figures = vec![None; queues.len()];
    for (at, found) in selection.positions.iter().zip(call.session.stats().queue_figures(&wanted).await?) {
        figures[*at] = found;
    }
    let running = running_brokers(call);
    Ok(selection.answer(&|at| Some(row(&scope.known, &running, &queues[at], &figures[at]?))).await)
}

pub(super) async fn get(call: &Call<'_>, host: &str, name: &str) -> Outcome {
    call.scope(Some(host)).await?;
    let known = call.found(host, &|known| find(known, host, name).is_some()).await?;
    let queue = find(&known, host, name).ok_or_else(Failure::no_object)?;
    let figures = call.session.stats().queue_figures(std::slice::from_ref(&queue.resolved)).await?;
    one(call, row(&known, &running_brokers(call), &queue, &figures[0].ok_or_else(Failure::no_object)?))
}

pub(super) async fn put(call: &Call<'_>, host: &str, name: &str) -> Outcome {
    let host = call.host(host).await?;
    let declared = read_queue(&call.fields().await?)?;
    if name.is_empty() {
        return Err(invalid("queue", "the name is empty").into());
    }
    let is_new = host.check_queue(name, &declared, None)? != Declared::Exists;
    host.declare_queue(name, Some(declared)).await?;
    Ok(Answer::put(is_new))
}

pub(super) async fn delete(call: &Call<'_>, host: &str, name: &str) -> Outcome {
    let opened = call.host(host).await?;
    let existed = call.found(host, &|known| find(known, host, name).is_some()).await;
    // A client without the permission hears that first, whether or not the queue exists.
    opened.delete_queue(name, call.has_flag("if-unused"), call.has_flag("if-empty")).await?;
    existed.map(|_| Answer::done())
}

pub(super) async fn purge(call: &Call<'_>, host: &str, name: &str) -> Outcome {
    call.host(host).await?.purge_queue(name).await?;
    Ok(Answer::done())
}

pub(super) async fn take(call: &Call<'_>, host: &str, name: &str) -> Outcome {
    let host = call.host(host).await?;
    let fields = call.fields().await?;
    let size = |name| match fields.integer(name)? {
        Some(..0) => Err(invalid(name, "it is negative")),
        number => Ok(number.map(|number| number as usize)),
    };
    let count = size("count")?.ok_or_else(|| invalid("count", "it is missing"))?;
    let body_bytes_max = size("truncate")?.unwrap_or(usize::MAX);
    let verdict = match fields.required_text("ackmode")? {
        "ack_requeue_false" => Verdict::Accept,
        "reject_requeue_false" => Verdict::Reject,
        // Looking at a message must not use up its attempts.
        "ack_requeue_true" => Verdict::Return,
        "reject_requeue_true" => Verdict::Release,
        _ => {
            return Err(invalid(
                "ackmode",
                "expected ack_ or reject_, and then requeue_true or requeue_false",
            )
            .into());
        }
    };
    let may_be_text = match fields.text("encoding")?.unwrap_or("auto") {
        "auto" => true,
        "base64" => false,
        _ => return Err(invalid("encoding", "expected auto or base64").into()),
    };

    let mut taken =
        HeldMessages::from_queue(&host, name, count.min(TAKEN_MAX_COUNT), TAKEN_BYTES_MAX).await?;
    let messages = std::mem::take(&mut taken.messages);
    let to_text = move |message| message_json(message, body_bytes_max, may_be_text).to_string();
    let encode = move || -> Outcome {
        Ok(Answer::of_text(format!("[{}]", Vec::from_iter(messages.into_iter().map(to_text)).join(","))))
    };
    // Encoded first, so that a client that disconnects during the wait for a thread loses no message.
    let answer = offload::convert(TAKEN_BYTES_MAX, encode).await?;
    taken.settle(verdict).await?;
    Ok(answer)
}

fn message_json(taken: TakenMessage, body_bytes_max: usize, may_be_text: bool) -> Json {
    let TakenMessage { message, is_redelivered, ready_count } = taken;
    let body = &message.body[..message.body.len().min(body_bytes_max)];
    // JSON writes most control characters in six bytes.
    let is_plain = |text: &&str| text.bytes().all(|byte| byte >= b' ' || b"\t\r\n".contains(&byte));
    let (payload, encoding) = match str::from_utf8(body).ok().filter(is_plain) {
        Some(text) if may_be_text => (text.to_owned(), "string"),
        _ => (BASE64_STANDARD.encode(body), "base64"),
    };
    json!({
        "exchange": message.exchange,
        "routing_key": message.routing_key,
        "redelivered": is_redelivered,
        "message_count": ready_count,
        "payload_bytes": message.body.len(),
        "payload": payload,
        "payload_encoding": encoding,
        "properties": properties_json(message.properties),
    })
}

fn find<'a>(known: &'a Inspector, host: &'a str, name: &'a str) -> Option<Listed<'a>> {
    let declared = known.host(host)?.queues.get(name)?;
    Some(Listed { host, name, declared, resolved: known.resolve(declared)? })
}

fn row(
    known: &Inspector,
    running: &BTreeSet<BrokerId>,
    Listed { host, name, declared, resolved }: &Listed<'_>,
    figures: &QueueFigures,
) -> Json {
    let policy = known.host(host).and_then(|host| host.policy_of(declared));
    let members =
        || resolved.topic.partitions[0].assignment.replicas.iter().map(|info| info.replica.broker());
    let standing = json!({
        "type": queue_type(declared),
        "exclusive": declared.owner.is_some(),
        "state": "running",
        "node": members().next().map(node_name),
        "members": Vec::from_iter(members().map(node_name)),
        "online": Vec::from_iter(members().filter(|broker| running.contains(broker)).map(node_name)),
        "policy": policy.map(|_| &declared.policy),
        "effective_policy_definition": policy.map_or_else(|| json!({}), |policy| stored_json(&policy.definition)),
        "consumers": figures.subscribers_count,
        "message_stats": message_stats(figures),
    });
    [standing, lengths(figures), sizes(figures)].into_iter().fold(queue_json(host, name, declared), joined)
}

/// Every message counts as persistent, because mq stores it whatever its delivery mode is.
fn sizes(figures: &QueueFigures) -> Json {
    without_unknown(json!({
        "messages_persistent": figures.ready_count + figures.locked_count,
        "message_bytes": figures.size_bytes(),
        "message_bytes_persistent": figures.size_bytes(),
        "message_bytes_ready": figures.ready_bytes,
        "message_bytes_unacknowledged": figures.locked_bytes,
    }))
}

/// The lengths of one queue, or of several together.
pub(super) fn lengths(figures: &QueueFigures) -> Json {
    json!({
        "messages": figures.ready_count + figures.locked_count,
        "messages_ready": figures.ready_count,
        "messages_unacknowledged": figures.locked_count,
    })
}

/// A leader does not distinguish the kinds of delivery. Tools add them up, so all are reported as `deliver`.
pub(super) fn message_stats(figures: &QueueFigures) -> Json {
    let details = |flow: Flow| json!({"rate": flow.per_second});
    without_unknown(json!({
        "publish": figures.appended.count,
        "publish_details": details(figures.appended),
        "deliver": figures.delivered.count,
        "deliver_details": details(figures.delivered),
        "redeliver": figures.redelivered_count,
        "deliver_get": figures.delivered.count,
        "deliver_get_details": details(figures.delivered),
        "ack": figures.accepted.count,
        "ack_details": details(figures.accepted),
    }))
}
