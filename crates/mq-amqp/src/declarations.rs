//! The methods about exchanges, queues and bindings.

use crate::channel::Channel;
use crate::client::Client;
use crate::refusal::unexpected;
use crate::replies::DIRECT_REPLY_TO;
use mq_amqp_wire::Method;
use mq_broker::image::Exchange;
use mq_exchanges::refusal::Refusal;
use mq_exchanges::{Counts, Destination, QueueDeclaration, REPLY_ADDRESS_PREFIX, VirtualHost};

const CLASS_EXCHANGE: u16 = 40;
const CLASS_QUEUE: u16 = 50;

/// An answer, and whether the client has asked not to be sent it.
type Answer = Result<(Method, bool), Refusal>;

/// Whether [`answer`] is for this method.
pub(crate) fn handles(method: &Method) -> bool {
    matches!(method.id().0, CLASS_EXCHANGE | CLASS_QUEUE)
}

/// Carries out the method. Returns the answer, if the client wants one.
pub(crate) async fn answer(
    client: &Client,
    channel: &mut Channel,
    request: Method,
) -> Result<Option<Method>, Refusal> {
    let (answer, no_wait) = match request.id().0 {
        CLASS_EXCHANGE => about_exchange(&client.host, request).await?,
        _ => about_queue(&client.host, channel, request).await?,
    };
    Ok((!no_wait).then_some(answer))
}

async fn about_exchange(host: &VirtualHost, request: Method) -> Answer {
    match request {
        Method::ExchangeDeclare {
            exchange,
            kind,
            passive,
            durable,
            auto_delete,
            internal,
            no_wait,
            arguments,
        } => {
            let declared = (!passive).then(|| Exchange {
                kind,
                is_durable: durable,
                is_auto_delete: auto_delete,
                is_internal: internal,
                arguments: arguments.to_bytes(),
                ..Exchange::default()
            });
            host.declare_exchange(&exchange, declared).await?;
            Ok((Method::ExchangeDeclareOk, no_wait))
        }
        Method::ExchangeDelete { exchange, if_unused, no_wait } => {
            host.delete_exchange(&exchange, if_unused).await?;
            Ok((Method::ExchangeDeleteOk, no_wait))
        }
        Method::ExchangeBind { destination, source, routing_key, no_wait, arguments } => {
            host.set_binding(&source, Destination::Exchange(&destination), &routing_key, &arguments, true)
                .await?;
            Ok((Method::ExchangeBindOk, no_wait))
        }
        Method::ExchangeUnbind { destination, source, routing_key, no_wait, arguments } => {
            host.set_binding(&source, Destination::Exchange(&destination), &routing_key, &arguments, false)
                .await?;
            Ok((Method::ExchangeUnbindOk, no_wait))
        }
        _ => Err(unexpected(&request)),
    }
}

async fn about_queue(host: &VirtualHost, channel: &mut Channel, request: Method) -> Answer {
    match request {
        // Libraries declare every queue before they consume it.
        Method::QueueDeclare { queue, no_wait, .. } if queue == DIRECT_REPLY_TO => {
            Ok((Method::QueueDeclareOk { queue, messages: 0, consumers: 1 }, no_wait))
        }
        Method::QueueDeclare { queue, no_wait, .. } if queue.starts_with(REPLY_ADDRESS_PREFIX) => {
            host.check_reply_address(&queue).await?;
            Ok((Method::QueueDeclareOk { queue, messages: 0, consumers: 1 }, no_wait))
        }
        Method::QueueDeclare { queue, passive, durable, exclusive, auto_delete, no_wait, arguments } => {
            let (is_durable, is_exclusive, is_auto_delete) = (durable, exclusive, auto_delete);
            let declared = QueueDeclaration { is_durable, is_exclusive, is_auto_delete, arguments };
            let (queue, Counts { messages, consumers }) = match passive {
                true => host.declare_queue(&channel.queue_name(&queue)?, None).await?,
                false => host.declare_queue(&queue, Some(declared)).await?,
            };
            channel.last_queue = Some(queue.clone());
            Ok((Method::QueueDeclareOk { queue, messages, consumers }, no_wait))
        }
        Method::QueueBind { queue, exchange, routing_key, no_wait, arguments } => {
            let (queue, key) = queue_and_key(channel, &queue, routing_key)?;
            host.set_binding(&exchange, Destination::Queue(&queue), &key, &arguments, true).await?;
            Ok((Method::QueueBindOk, no_wait))
        }
        Method::QueueUnbind { queue, exchange, routing_key, arguments } => {
            let (queue, key) = queue_and_key(channel, &queue, routing_key)?;
            host.set_binding(&exchange, Destination::Queue(&queue), &key, &arguments, false).await?;
            Ok((Method::QueueUnbindOk, false))
        }
        Method::QueuePurge { queue, no_wait } => {
            let messages = host.purge_queue(&channel.queue_name(&queue)?).await?;
            Ok((Method::QueuePurgeOk { messages }, no_wait))
        }
        Method::QueueDelete { queue, if_unused, if_empty, no_wait } => {
            let messages = host.delete_queue(&channel.queue_name(&queue)?, if_unused, if_empty).await?;
            Ok((Method::QueueDeleteOk { messages }, no_wait))
        }
        _ => Err(unexpected(&request)),
    }
}

/// Where both are empty, the specification lets both stand for the queue that was declared last.
fn queue_and_key(channel: &Channel, queue: &str, key: String) -> Result<(String, String), Refusal> {
    let name = channel.queue_name(queue)?;
    let key = if queue.is_empty() && key.is_empty() { name.clone() } else { key };
    Ok((name, key))
}
