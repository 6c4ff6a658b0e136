//! Routes dead letters by their queue's dead-letter exchange.

use crate::deaths;
use crate::message::{Message, Notes};
use crate::routing::{self, KEYS_MAX_COUNT};
use crate::storing::{Source, Store, Target};
use bytes::Bytes;
use mq_amqp_wire::Value;
use mq_broker::amqp::{DeadLetter, QueuedCopies};
use mq_broker::queues::{DEAD_PATH_HEADER, DeadPath, DiscardCause};
use mq_broker::{Receipt, WhenFull};
use std::collections::BTreeSet;

/// A dead letter, and the queues that it goes to.
struct RoutedLetter<'a> {
    message: Message,
    source: Source<'a>,
    targets: Vec<Target<'a>>,
    /// The path of a record that has passed a dead-letter topic. `x-death` knows nothing of those moves.
    path: Option<DeadPath<'a>>,
}

/// Queues a copy of a dead letter for each of its queues that has none yet.
pub(crate) async fn pass_on(store: &Store, letter: DeadLetter<'_>, when_full: WhenFull) -> QueuedCopies {
    let routed = route(store, letter).await?;
    let (stored_in, mut receipts) = (BTreeSet::from_iter(letter.stored_in), Vec::new());
    for target in &routed.targets {
        if target.topic.partitions.iter().any(|partition| stored_in.contains(&partition.quorum)) {
            continue;
        }
        if when_full == WhenFull::Wait {
            store.prepare(target, &routed.message).await;
        }
        let has_room = when_full == WhenFull::Wait || store.has_reserve();
        receipts.push(has_room.then(|| queue_copy(store, target, &routed)));
    }
    Ok(receipts)
}

/// Adds the death to the message's history, and finds its queues, or why there are none.
async fn route<'a>(store: &'a Store, letter: DeadLetter<'a>) -> Result<RoutedLetter<'a>, DiscardCause> {
    let DeadLetter { image, from, death, record, .. } = letter;
    let host = image.topology.hosts.get(&from.host).ok_or(DiscardCause::NoRoute)?;
    let (mut message, mut notes) =
        (Message::whole(record, &from.queue, from.stamp), Notes::of_record(record));
    if let Some(headers) = &mut message.properties.headers {
        headers.remove("BCC");
        // As in RabbitMQ, a message that a client publishes again begins a new history.
        if std::mem::take(&mut notes.has_published_deaths) {
            headers.remove(deaths::HISTORY);
        }
    }
    // Any producer can write a record's headers, so they may have more keys than a publisher may use.
    let open_keys = routing::keys(&message).take(if notes.ignores_cc { 1 } else { KEYS_MAX_COUNT });
    let mut keys = Vec::from_iter(open_keys.map(Value::from));
    let visited = deaths::add(&mut message, &from.queue, keys.clone(), death);
    message.exchange.clone_from(&from.exchange);
    if let Some(key) = &from.key {
        message.routing_key.clone_from(key);
        keys = vec![key.as_str().into()];
        notes = Notes { ignores_cc: message.header("CC").is_some(), ..Notes::default() };
    } else if let Some(Value::Array(blind)) = &notes.blind_copies {
        keys.extend(blind.iter().take(KEYS_MAX_COUNT - keys.len()).cloned());
    }
    let route = routing::route_by(host, &message, &keys).await;
    let onward = route.queues.iter().filter(|queue| !visited.contains(**queue));
    let mut targets =
        Vec::from_iter(onward.clone().filter_map(|queue| store.target(image, &from.host, queue)));
    let has_path = record.headers.iter().any(|header| header.key == DEAD_PATH_HEADER);
    let path = has_path.then(|| DeadPath::of(record, &from.topic, death.cause()));
    let is_cycle = onward.count() < route.queues.len() || !targets.is_empty();
    targets.retain(|target| !path.as_ref().is_some_and(|path| path.closes_cycle(&target.topic.name)));
    if targets.is_empty() {
        return Err(if is_cycle { DiscardCause::Cycle } else { DiscardCause::NoRoute });
    }
    let source = Source { is_delayed: route.is_delayed, notes, dead: Some(record) };
    Ok(RoutedLetter { message, source, targets, path })
}

fn queue_copy(store: &Store, target: &Target<'_>, letter: &RoutedLetter<'_>) -> Receipt {
    let RoutedLetter { message, source, path, .. } = letter;
    let Some((path, record)) = path.as_ref().zip(source.dead) else {
        return store.queue_copy(target, message, source);
    };
    let (mut record, value) = (record.clone(), Bytes::from(path.header_for(&target.topic.name)));
    for header in record.headers.iter_mut().filter(|header| header.key == DEAD_PATH_HEADER) {
        header.value = Some(value.clone());
    }
    let source = Source { is_delayed: source.is_delayed, notes: source.notes.clone(), dead: Some(&record) };
    store.queue_copy(target, message, &source)
}
