//! The calls that do what an AMQP client can: declare, delete, bind and publish.

use super::{host_or_default, hosts};
use crate::call::Call;
use crate::services::withdrawal;
use crate::status::{Answer, Failure, counted};
use mq_broker::api::{Error, invalid};
use mq_broker::image::{Binding, Exchange};
use mq_exchanges::refusal::Refusal;
use mq_exchanges::{Declared, Destination, Inspector, Message, QueueDeclaration, VirtualHost, find_exchange};
use mq_management::{parse_properties, parse_table};
use mq_proto::v1;

pub(super) async fn declare_exchange(
    call: &Call,
    request: v1::DeclareExchangeRequest,
) -> Answer<v1::DeclareExchangeResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let host = existing_host(call, &request.virtual_host).await?;
    let declared = Exchange {
        kind: if request.r#type.is_empty() { "direct".to_owned() } else { request.r#type },
        is_durable: !request.transient,
        is_auto_delete: request.auto_delete,
        is_internal: request.internal,
        arguments: parse_table("arguments", &request.arguments)?.to_bytes(),
        ..Exchange::default()
    };
    let outcome = host.check_exchange(&request.exchange, &declared).map_err(about("exchange"))?;
    if !request.validate_only {
        host.declare_exchange(&request.exchange, Some(declared)).await.map_err(about("exchange"))?;
    }
    Ok(v1::DeclareExchangeResponse { created: outcome != Declared::Exists })
}

pub(super) async fn delete_exchange(
    call: &Call,
    request: v1::DeleteExchangeRequest,
) -> Answer<v1::DeleteExchangeResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let host = existing_host(call, &request.virtual_host).await?;
    host.catch_up().await?;
    let existed = find_exchange(Inspector::new(&call.broker).host(host.name()), &request.exchange).is_some();
    host.delete_exchange(&request.exchange, request.if_unused).await.map_err(about("exchange"))?;
    Ok(v1::DeleteExchangeResponse { existed })
}

pub(super) async fn declare_queue(
    call: &Call,
    request: v1::DeclareQueueRequest,
) -> Answer<v1::DeclareQueueResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    if request.queue.is_empty() {
        return Err(invalid("queue", "the name is empty").into());
    }
    let host = existing_host(call, &request.virtual_host).await?;
    let declared = QueueDeclaration {
        is_durable: !request.transient,
        is_exclusive: false,
        is_auto_delete: request.auto_delete,
        arguments: parse_table("arguments", &request.arguments)?,
    };
    let outcome = host.check_queue(&request.queue, &declared, None).map_err(about("queue"))?;
    if !request.validate_only {
        host.declare_queue(&request.queue, Some(declared)).await.map_err(about("queue"))?;
    }
    Ok(v1::DeclareQueueResponse {
        created: outcome != Declared::Exists,
        adopted_topic: outcome == Declared::Adopting,
    })
}

pub(super) async fn undeclare_queue(
    call: &Call,
    request: v1::UndeclareQueueRequest,
) -> Answer<v1::UndeclareQueueResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let host = existing_host(call, &request.virtual_host).await?;
    host.catch_up().await?;
    let known = Inspector::new(&call.broker);
    let existed = known.host(host.name()).is_some_and(|it| it.queues.contains_key(&request.queue));
    let deleted = host.delete_queue(&request.queue, request.if_unused, request.if_empty).await;
    Ok(v1::UndeclareQueueResponse { existed, ready_count: deleted.map_err(about("queue"))?.into() })
}

pub(super) async fn set_binding(
    call: &Call,
    request: v1::SetBindingRequest,
) -> Answer<v1::SetBindingResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let host = existing_host(call, &request.virtual_host).await?;
    let name = request.destination.as_str();
    let to = if request.to_exchange { Destination::Exchange(name) } else { Destination::Queue(name) };
    let arguments = parse_table("arguments", &request.arguments)?;
    host.catch_up().await?;
    let before = Inspector::new(&call.broker);
    let is_bound = !request.remove;
    let changed = host.set_binding(&request.source, to, &request.routing_key, &arguments, is_bound).await;
    let binding = Binding {
        arguments: changed.map_err(about("binding"))?,
        source: request.source,
        key: request.routing_key,
        destination: request.destination,
        is_to_exchange: request.to_exchange,
        charged_to: String::new(),
    };
    let existed = before.host(host.name()).is_some_and(|it| it.bindings.contains(&binding));
    Ok(v1::SetBindingResponse { existed })
}

pub(super) async fn publish(call: &Call, request: v1::PublishRequest) -> Answer<v1::PublishResponse> {
    withdrawal::check(call, "ProducerService").map_err(Failure::Status)?;
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let host = existing_host(call, &request.virtual_host).await?;
    call.hold_after_pause().await;
    let message = Message {
        exchange: request.exchange,
        routing_key: request.routing_key,
        properties: parse_properties(&request.properties)?,
        body: request.body,
    };
    Ok(v1::PublishResponse { routed: host.publish_one(&message).await.map_err(about("message"))? })
}

async fn existing_host(call: &Call, name: &str) -> Result<VirtualHost, Error> {
    let host = hosts::open(call, host_or_default(name))?;
    host.check_exists().await?;
    Ok(host)
}

/// Translates AMQP's refusal. One that no error of the broker has caused is blamed on this field.
fn about(field: &'static str) -> impl Fn(Refusal) -> Failure {
    move |mut refusal| match refusal.cause.take() {
        Some(cause) => counted(*cause),
        None => invalid(field, refusal.reason()).into(),
    }
}
