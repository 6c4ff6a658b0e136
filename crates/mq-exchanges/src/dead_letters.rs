//! Routes dead letters by their queue's dead-letter exchange.

use crate::deaths;
use crate::delays::{self, Holders};
use crate::message::{HiddenHeaders, Message, RecordOptions};
use crate::routing;
use crate::start::Exchanges;
use crate::storing::{Target, without_copy};
use bytes::Bytes;
use mq_broker::amqp::{DeadLetter, DeadLetterExchange, QueuedCopies};
use mq_broker::image::{DeclaredQueue, Image};
use mq_broker::queues::{DEAD_PATH_HEADER, DeadPath, DiscardCause};
use mq_broker::{Receipt, WhenFull};

/// The length of a routing key that no topic pattern without `#` is expected to match.
const UNKNOWN_KEY_WORDS_COUNT: usize = 100;

/// A dead letter, and the queues that it goes to.
struct RoutedLetter<'a> {
    message: Message,
    options: RecordOptions<'a>,
    targets: Vec<Target<'a>>,
    /// The exchanges that hold it back.
    held_by: Vec<String>,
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
    let mut receipts = Vec::new();
    for target in without_copy(&routed.targets, letter.stored_in) {
        if when_full == WhenFull::Wait {
            exchanges.prepare(target, &routed.message).await;
        }
        let has_room = when_full == WhenFull::Wait || exchanges.broker.publisher().has_reserve();
        receipts.push(has_room.then(|| queue_copy(exchanges, target, &routed)));
    }
    if !routed.held_by.is_empty() {
        receipts.extend(hold(exchanges, letter, &routed, when_full).await);
    }
    Ok(receipts)
}

/// Whether each dead letter of a queue would reach another queue, whatever its routing key and headers are.
pub(crate) async fn routes_all(exchanges: &Exchanges, image: &Image, from: &DeadLetterExchange) -> bool {
    let Some(host) = image.topology.hosts.get(&from.host) else { return false };

    // The keys of the messages are unknown, so a key stands in for them that only a binding for all keys matches.
    let routing_key = from.key.clone().unwrap_or_else(|| "?.".repeat(UNKNOWN_KEY_WORDS_COUNT));
    let keys = [routing_key.as_str().into()];
    let message = Message { exchange: from.exchange.clone(), routing_key, ..Message::default() };

    let route = routing::route_by(host, &message, &keys, false).await;
    route
        .queues
        .iter()
        .any(|queue| *queue != from.queue && exchanges.target(image, &from.host, queue).is_some())
}

/// Queues a dead letter for the exchanges that hold it back. It continues with the rights of its queue's acting user.
async fn hold(
    exchanges: &Exchanges,
    DeadLetter { image, from, stored_in, .. }: DeadLetter<'_>,
    routed: &RoutedLetter<'_>,
    when_full: WhenFull,
) -> Vec<Option<Receipt>> {
    let publisher = exchanges.broker.publisher();
    match when_full {
        WhenFull::Wait => publisher.wait_for_room().await,
        WhenFull::Refuse if !publisher.has_reserve() => return vec![None],
        WhenFull::Refuse => {}
    }
    let queue = image.topic(&from.topic).and_then(|topic| topic.queues.get(DeclaredQueue::GROUP));
    let user = queue.and_then(|queue| queue.acting_user.clone()).unwrap_or_default();
    let holders = Holders { host: &from.host, exchanges: &routed.held_by, user, stored_in };
    exchanges.hold(holders, &routed.message, &routed.options).await.into_iter().map(Some).collect()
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
    let mut keys = hidden.visible_keys(&message);
    let died_in = deaths::add(&mut message, &from.queue, keys.clone(), death);
    message.exchange.clone_from(&from.exchange);
    if let Some(key) = &from.key {
        message.routing_key.clone_from(key);
        keys = vec![key.as_str().into()];
        hidden = HiddenHeaders { ignores_cc: message.header("CC").is_some(), ..HiddenHeaders::default() };
    } else {
        hidden.add_blind_keys(&mut keys);
    }
    let route = routing::route_by(host, &message, &keys, delays::is_held(image, &message)).await;
    let other_queues = route.queues.iter().filter(|queue| !died_in.contains(**queue));
    let mut targets =
        Vec::from_iter(other_queues.clone().filter_map(|queue| exchanges.target(image, &from.host, queue)));
    let has_path = record.headers.iter().any(|header| header.key == DEAD_PATH_HEADER);
    let path = has_path.then(|| DeadPath::of(record, &from.topic, death.cause()));
    let is_cycle = other_queues.count() < route.queues.len() || !targets.is_empty();
    targets.retain(|target| !path.as_ref().is_some_and(|path| path.closes_cycle(&target.topic.name)));
    if targets.is_empty() && route.held_by.is_empty() {
        return Err(if is_cycle { DiscardCause::Cycle } else { DiscardCause::NoRoute });
    }
    let options =
        RecordOptions { is_delayed: route.is_delayed, hidden, moved: Some(record), ..Default::default() };
    Ok(RoutedLetter { message, options, targets, held_by: route.held_by, path })
}

/// Queues the copy for one queue. A dead letter with a path gets the header that its new topic needs.
fn queue_copy(exchanges: &Exchanges, target: &Target<'_>, letter: &RoutedLetter<'_>) -> Receipt {
    let RoutedLetter { message, options, path, .. } = letter;
    let Some((path, record)) = path.as_ref().zip(options.moved) else {
        return exchanges.queue_copy(target, message, options);
    };
    let (mut record, value) = (record.clone(), Bytes::from(path.header_for(&target.topic.name)));
    for header in record.headers.iter_mut().filter(|header| header.key == DEAD_PATH_HEADER) {
        header.value = Some(value.clone());
    }
    let options = RecordOptions { hidden: options.hidden.clone(), moved: Some(&record), ..*options };
    exchanges.queue_copy(target, message, &options)
}
