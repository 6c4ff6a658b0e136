//! Routes dead letters by their queue's dead-letter exchange.

use crate::deaths;
use crate::message::{HiddenHeaders, Message, RecordOptions};
use crate::routing::{self, KEYS_MAX_COUNT};
use crate::start::Exchanges;
use crate::storing::Target;
use bytes::Bytes;
use mq_amqp_wire::Value;
use mq_broker::amqp::{DeadLetter, QueuedCopies};
use mq_broker::queues::{DEAD_PATH_HEADER, DeadPath, DiscardCause};
use mq_broker::{Receipt, WhenFull};
use std::collections::BTreeSet;

/// A dead letter, and the queues that it goes to.
struct RoutedLetter<'a> {
    message: Message,
    options: RecordOptions<'a>,
    targets: Vec<Target<'a>>,
    /// The path of a record that has passed a dead-letter topic. `x-death` knows nothing of those moves.
    path: Option<DeadPath<'a>>,
}

/// Queues a copy of a dead letter for each of its queues that has none yet.
pub(crate) async fn republish(
    exchanges: &Exchanges,
    letter: DeadLetter<'_>,
    when_full: WhenFull,
) -> QueuedCopies {
    let routed = route(exchanges, letter).await?;
    let (stored_in, mut receipts) = (BTreeSet::from_iter(letter.stored_in), Vec::new());
    for target in &routed.targets {
        if target.topic.partitions.iter().any(|partition| stored_in.contains(&partition.quorum)) {
            continue;
        }
        if when_full == WhenFull::Wait {
            exchanges.prepare(target, &routed.message).await;
        }
        let has_room = when_full == WhenFull::Wait || exchanges.broker.publisher().has_reserve();
        receipts.push(has_room.then(|| queue_copy(exchanges, target, &routed)));
    }
    Ok(receipts)
}

/// Adds the death to the message's history, and finds its queues, or why there are none.
async fn route<'a>(
    exchanges: &'a Exchanges,
    letter: DeadLetter<'a>,
) -> Result<RoutedLetter<'a>, DiscardCause> {
    let DeadLetter { image, from, death, record, .. } = letter;
    let host = image.topology.hosts.get(&from.host).ok_or(DiscardCause::NoRoute)?;
    let mut message = Message::of_record_unbounded(record, &from.queue, from.stamp);
    let mut hidden = HiddenHeaders::of_record(record);
    if let Some(headers) = &mut message.properties.headers {
        headers.remove("BCC");
        // As in RabbitMQ, a message that a client publishes again begins a new history.
        if std::mem::take(&mut hidden.has_published_deaths) {
            headers.remove(deaths::HISTORY);
        }
    }
    // Any producer can write a record's headers, so they may have more keys than a publisher may use.
    let visible_keys = routing::keys(&message).take(if hidden.ignores_cc { 1 } else { KEYS_MAX_COUNT });
    let mut keys = Vec::from_iter(visible_keys.map(Value::from));
    let died_in = deaths::add(&mut message, &from.queue, keys.clone(), death);
    message.exchange.clone_from(&from.exchange);
    if let Some(key) = &from.key {
        message.routing_key.clone_from(key);
        keys = vec![key.as_str().into()];
        hidden = HiddenHeaders { ignores_cc: message.header("CC").is_some(), ..HiddenHeaders::default() };
    } else if let Some(Value::Array(blind)) = &hidden.blind_copies {
        keys.extend(blind.iter().take(KEYS_MAX_COUNT - keys.len()).cloned());
    }
    let route = routing::route_by(host, &message, &keys).await;
    let other_queues = route.queues.iter().filter(|queue| !died_in.contains(**queue));
    let mut targets =
        Vec::from_iter(other_queues.clone().filter_map(|queue| exchanges.target(image, &from.host, queue)));
    let has_path = record.headers.iter().any(|header| header.key == DEAD_PATH_HEADER);
    let path = has_path.then(|| DeadPath::of(record, &from.topic, death.cause()));
    let is_cycle = other_queues.count() < route.queues.len() || !targets.is_empty();
    targets.retain(|target| !path.as_ref().is_some_and(|path| path.closes_cycle(&target.topic.name)));
    if targets.is_empty() {
        return Err(if is_cycle { DiscardCause::Cycle } else { DiscardCause::NoRoute });
    }
    let options =
        RecordOptions { is_delayed: route.is_delayed, hidden, dead: Some(record), ..Default::default() };
    Ok(RoutedLetter { message, options, targets, path })
}

/// Queues the copy for one queue. A dead letter with a path gets the header that its new topic needs.
fn queue_copy(exchanges: &Exchanges, target: &Target<'_>, letter: &RoutedLetter<'_>) -> Receipt {
    let RoutedLetter { message, options, path, .. } = letter;
    let Some((path, record)) = path.as_ref().zip(options.dead) else {
        return exchanges.queue_copy(target, message, options);
    };
    let (mut record, value) = (record.clone(), Bytes::from(path.header_for(&target.topic.name)));
    for header in record.headers.iter_mut().filter(|header| header.key == DEAD_PATH_HEADER) {
        header.value = Some(value.clone());
    }
    let options = RecordOptions { hidden: options.hidden.clone(), dead: Some(&record), ..*options };
    exchanges.queue_copy(target, message, &options)
}
