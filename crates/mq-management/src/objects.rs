//! Virtual hosts, policies, exchanges, queues and bindings as RabbitMQ's JSON has them, in a file and in a request alike.

use crate::fields::Fields;
use crate::tables::stored_json;
use mq_broker::amqp::{QUEUE_TYPE, QueueType, stored};
use mq_broker::api::Error;
use mq_broker::image::{Binding, DeclaredQueue, Exchange, HostSettings, Policy};
use mq_exchanges::QueueDeclaration;
use serde_json::{Value as Json, json};

/// A file has the settings in `metadata`, a request beside the name, and some versions in both.
pub(crate) fn read_host(fields: &Fields) -> Result<HostSettings, Error> {
    let metadata = fields.object("metadata")?;
    let with = |name| if fields.get(name).is_some() { fields } else { &metadata };
    let text =
        |name| Ok::<_, Error>(with(name).text(name)?.filter(|text| *text != "undefined").unwrap_or_default());
    let default_type = text("default_queue_type")?;
    Ok(HostSettings {
        description: text("description")?.to_owned(),
        tags: with("tags").tags()?,
        default_queue_type: if default_type == "classic" { "" } else { default_type }.to_owned(),
    })
}

pub(crate) fn host_json(name: &str, settings: Option<&HostSettings>) -> Json {
    let HostSettings { description, tags, default_queue_type } = settings.cloned().unwrap_or_default();
    let default_type = if default_queue_type.is_empty() { "classic" } else { &default_queue_type };
    json!({
        "name": name,
        "description": description,
        "tags": tags,
        "default_queue_type": default_type,
        "metadata": {"description": description, "tags": tags, "default_queue_type": default_type},
    })
}

pub(crate) fn read_policy(fields: &Fields) -> Result<Policy, Error> {
    Ok(Policy {
        pattern: fields.required_text("pattern")?.to_owned(),
        apply_to: fields.text("apply-to")?.filter(|target| !target.is_empty()).unwrap_or("all").to_owned(),
        priority: fields.integer("priority")?.unwrap_or(0),
        definition: fields.table("definition")?.to_bytes(),
        revision: 0,
    })
}

pub(crate) fn policy_json(host: &str, name: &str, policy: &Policy) -> Json {
    json!({
        "vhost": host,
        "name": name,
        "pattern": policy.pattern,
        "apply-to": policy.apply_to,
        "priority": policy.priority,
        "definition": stored_json(&policy.definition),
    })
}

pub(crate) fn read_exchange(fields: &Fields) -> Result<Exchange, Error> {
    Ok(Exchange {
        kind: fields.text("type")?.unwrap_or("direct").to_owned(),
        is_durable: fields.flag("durable")?,
        is_auto_delete: fields.flag("auto_delete")?,
        is_internal: fields.flag("internal")?,
        arguments: fields.table("arguments")?.to_bytes(),
        ..Exchange::default()
    })
}

pub(crate) fn exchange_json(host: &str, name: &str, exchange: &Exchange) -> Json {
    json!({
        "vhost": host,
        "name": name,
        "type": exchange.kind,
        "durable": exchange.is_durable,
        "auto_delete": exchange.is_auto_delete,
        "internal": exchange.is_internal,
        "arguments": stored_json(&exchange.arguments),
    })
}

/// Some versions give a queue's type only as the field `type`.
pub(crate) fn read_queue(fields: &Fields) -> Result<QueueDeclaration, Error> {
    let mut arguments = fields.table("arguments")?;
    let kind = fields.text("type")?.map(|kind| kind.trim_start_matches("rabbit_").trim_end_matches("_queue"));
    if let Some(kind) = kind.filter(|kind| !kind.is_empty() && arguments.get(QUEUE_TYPE).is_none()) {
        arguments.set(QUEUE_TYPE, kind.into());
    }
    Ok(QueueDeclaration {
        is_durable: fields.flag("durable")?,
        is_exclusive: false,
        is_auto_delete: fields.flag("auto_delete")?,
        arguments,
    })
}

pub(crate) fn queue_json(host: &str, name: &str, queue: &DeclaredQueue) -> Json {
    json!({
        "vhost": host,
        "name": name,
        "durable": queue.is_durable,
        "auto_delete": queue.is_auto_delete,
        "arguments": stored_json(&queue.arguments),
    })
}

pub(crate) fn queue_type(queue: &DeclaredQueue) -> &'static str {
    QueueType::of(&stored(&queue.arguments)).name()
}

pub(crate) fn binding_json(host: &str, binding: &Binding) -> Json {
    json!({
        "vhost": host,
        "source": binding.source,
        "destination": binding.destination,
        "destination_type": if binding.is_to_exchange { "exchange" } else { "queue" },
        "routing_key": binding.key,
        "arguments": stored_json(&binding.arguments),
    })
}
