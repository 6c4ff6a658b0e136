//! Sends dead letters to their queue's dead-letter exchange, with their history in the header `x-death`.

use super::arguments::{DEAD_LETTER_EXCHANGE, DEAD_LETTER_KEY};
use super::{Message, routing, stored};
use crate::ResolvedQueue;
use crate::api::Error;
use crate::broker::Inner;
use crate::queueing::Receipt;
use mq_amqp_wire::{Table, Value};
use mq_engine::controller::{DeclaredQueue, Image};
use mq_engine::queues::{Cause, Death};
use mq_types::batch::Record;
use std::sync::Arc;

const DEATHS: &str = "x-death";

/// Whether this is an AMQP queue with a dead-letter exchange.
pub(crate) fn has_dead_letter_exchange(image: &Image, queue: &ResolvedQueue) -> bool {
    let declared = image.declared_queue(&queue.topic).filter(|_| queue.group == DeclaredQueue::GROUP);
    declared.is_some_and(|declared| stored(&declared.arguments).get(DEAD_LETTER_EXCHANGE).is_some())
}

impl Inner {
    /// Queues copies of a dead letter. As in RabbitMQ, one that the exchange routes nowhere is dropped, so this broker
    /// must have caught up with the controller.
    pub(crate) async fn publish_to_dead_letter_exchange(
        self: &Arc<Self>,
        queue: &ResolvedQueue,
        death: &Death,
        record: &Record,
    ) -> Result<Vec<Receipt>, Error> {
        let image = self.images.current();
        let gone = || Error::UnknownQueue { group: queue.group.clone(), topic: queue.topic.name.clone() };
        let info = queue.topic.queues.get(&queue.group).ok_or_else(gone)?;
        let (host_name, name) = (info.amqp_host.as_deref().unwrap_or_default(), info.amqp_name.as_str());
        let host = image.topology.hosts.get(host_name).ok_or_else(gone)?;
        let arguments = stored(&host.queues.get(name).ok_or_else(gone)?.arguments);
        let mut message = Message::of_record(record, name);
        // Any producer can write these properties, and would reach queues that it may not publish to.
        let has_too_many_keys = routing::keys(&message).nth(super::publishing::KEYS_MAX_COUNT).is_some();
        for header in ["BCC", "CC"].into_iter().take(if has_too_many_keys { 2 } else { 1 }) {
            message.properties.headers.as_mut().and_then(|headers| headers.remove(header));
        }
        let deaths = add_death(&mut message, name, death);
        message.exchange =
            arguments.get(DEAD_LETTER_EXCHANGE).and_then(Value::as_str).ok_or_else(gone)?.to_owned();
        if let Some(key) = arguments.get(DEAD_LETTER_KEY).and_then(Value::as_str) {
            key.clone_into(&mut message.routing_key);
            message.properties.headers.as_mut().and_then(|headers| headers.remove("CC"));
        }
        let mut route = routing::route(host, &message);
        // A message that comes back without a consumer's doing would go round for ever.
        let text =
            |death: &Table, field| death.get(field).and_then(Value::as_str).unwrap_or_default().to_owned();
        let unattended = deaths.iter().take_while(|death| text(death, "reason") != Cause::Rejected.name());
        let visited = Vec::from_iter(unattended.map(|death| text(death, "queue")));
        route.queues.retain(|queue| visited.iter().all(|visited| visited != queue));
        Ok(self.publish_message(&image, host_name, &route, &message).await)
    }
}

/// Notes a death in a message's headers, and removes its time to live. Returns all its deaths, the newest first.
fn add_death(message: &mut Message, queue: &str, death: &Death) -> Vec<Table> {
    let (reason, keys) = (death.cause().name(), routing::keys(message).map(Value::from).collect());
    let headers = message.properties.headers.get_or_insert_default();
    let earlier = if let Some(Value::Array(earlier)) = headers.remove(DEATHS) { earlier } else { Vec::new() };
    let mut deaths = Vec::from_iter(
        earlier.into_iter().filter_map(|it| if let Value::Table(it) = it { Some(it) } else { None }),
    );
    let is_alike =
        |it: &mut Table| it.get("queue") == Some(&queue.into()) && it.get("reason") == Some(&reason.into());
    let alike = deaths.extract_if(.., is_alike).last();
    let count = alike.as_ref().and_then(|it| it.get("count")?.as_i64()).unwrap_or(0).saturating_add(1);
    let mut newest = alike.unwrap_or_else(|| {
        let fields = [
            ("reason", reason.into()),
            ("queue", queue.into()),
            ("time", Value::Timestamp(death.at_ms.max(0).cast_unsigned() / 1_000)),
            ("exchange", message.exchange.as_str().into()),
            ("routing-keys", Value::Array(keys)),
        ];
        Table(fields.map(|(name, value)| (name.to_owned(), value)).into())
    });
    newest.set("count", Value::I64(count));
    if let Some(expiration) = message.properties.expiration.take() {
        newest.set("original-expiration", Value::Text(expiration));
    }
    for which in ["first", "last"].into_iter().skip(usize::from(count > 1 || !deaths.is_empty())) {
        for (field, value) in [("exchange", message.exchange.as_str()), ("queue", queue), ("reason", reason)]
        {
            headers.set(&format!("x-{which}-death-{field}"), value.into());
        }
    }
    deaths.insert(0, newest);
    headers.set(DEATHS, Value::Array(deaths.iter().cloned().map(Value::Table).collect()));
    deaths
}
