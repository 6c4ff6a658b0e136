//! Passes dead letters on: to their queue's dead-letter topic, or to the queues that its dead-letter exchange finds.
//!
//! A dead letter is settled only after its copies are stored. So a failure in between gives a second copy, and loses none.

use super::chores::{DEAD_LETTERS_WAIT, with_new_record};
use super::publisher::Shortfall;
use super::{Oversize, QueuePartition, Receipt, ResolvedQueue, is_passing, lock};
use crate::amqp::{DeadLetterExchange, without_unchecked_user_id};
use crate::api::Error;
use crate::broker::Inner;
use crate::clock;
use crate::forward::Caller;
use mq_engine::controller::{DeclaredQueue, Image, QueueConfig, Topic};
use mq_engine::queues::{
    APPENDED_AT_HEADER, COPY_OF_HEADER, Cause, DELIVER_AT_HEADER, Death, DiscardCause, Facts, Item,
    Selection, TTL_HEADER,
};
use mq_types::batch::{Batch, Record};
use mq_types::partitioner::partition_for_key;
use mq_types::{ErrorReason, QuorumId, TopicId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;

/// With `at-least-once`, the dead letters behind so many that stay are not tried. Each round reads all that it tries.
const STAYING_MAX_COUNT: usize = 4_096;

/// Dead letters that stay although some queues have their copies. Each further round would give those another one.
#[derive(Default)]
pub(crate) struct PartlyPassed(Mutex<BTreeMap<RecordId, Copies>>);

/// The partition, the queue and the offset of a record.
type RecordId = (QuorumId, u64, u64);

struct Copies {
    /// A record that is redriven and dies again is another dead letter.
    died_at_ms: i64,
    stored_in: Vec<QuorumId>,
}

/// Where a queue's dead letters go.
enum Destination<'a> {
    Topic(&'a Arc<Topic>),
    Exchange(DeadLetterExchange),
}

/// What becomes of a dead letter in its queue.
enum Verdict {
    Passed,
    /// It is settled, although a queue or all of them go without.
    Discarded(DiscardCause),
    Stays,
}

impl PartlyPassed {
    /// Forgets all other partitions.
    pub(super) fn retain(&self, has_dead_letters: impl Fn(QuorumId) -> bool) {
        lock(&self.0).retain(|(quorum, ..), _| has_dead_letters(*quorum));
    }
}

impl Destination<'_> {
    /// `None`: dead letters stay in this queue.
    fn of<'a>(image: &'a Image, queue: &ResolvedQueue) -> Option<Result<Destination<'a>, Error>> {
        if let Some(name) = QueueConfig::dead_letter_topic(queue.configs()) {
            let unknown = || Error::UnknownTopic { topic: name.to_owned() };
            return Some(image.topic(name).map(Destination::Topic).ok_or_else(unknown));
        }
        let exchange =
            DeadLetterExchange::of(image, &queue.topic).filter(|_| queue.group == DeclaredQueue::GROUP);
        exchange.map(|exchange| Ok(Destination::Exchange(exchange)))
    }

    fn is_at_least_once(&self) -> bool {
        matches!(self, Destination::Exchange(exchange) if exchange.is_at_least_once)
    }
}

pub(super) fn passes_dead_letters_on(image: &Image, queue: &ResolvedQueue) -> bool {
    Destination::of(image, queue).is_some()
}

impl Inner {
    /// Tries each dead letter of a queue once. Each step takes one of `steps`.
    pub(super) async fn pass_dead_letters_on(
        self: &Arc<Self>,
        caller: &Caller,
        of: &QueuePartition,
        steps: &Semaphore,
    ) -> Result<(), Error> {
        let (mut from, mut staying_count) = (0, 0);
        loop {
            let _step = steps.acquire().await;
            let mut dead = self.read_selected(caller, of, Selection::Dead, from).await?;
            let Some(until) = dead.last().map(|(item, _)| item.offset + 1) else { return Ok(()) };
            // Consumers give up records in any order. The others die by offset, which no clock can upset.
            let has_failed = |death: &Death| death.cause().is_failure();
            if dead.iter().any(|(item, _)| item.death.as_ref().is_some_and(has_failed)) {
                dead.sort_by_key(|(item, _)| item.death.as_ref().map(|death| death.at_ms));
            }
            // An exchange discards a dead letter without a route, and its queue may have been declared a moment ago.
            let image = match QueueConfig::dead_letter_topic(of.queue.configs()) {
                Some(_) => self.images.current(),
                None => self.confirmed_image(caller).await?,
            };
            let Some(destination) = Destination::of(&image, &of.queue).transpose()? else { return Ok(()) };
            let ids = record_id(of, from)..record_id(of, until);
            let earlier = lock(&self.queues.partly_passed.0).extract_if(ids, |_, _| true).collect();
            staying_count += self.pass_on(caller, of, (&image, &destination), dead, earlier).await?;
            if destination.is_at_least_once() && staying_count >= STAYING_MAX_COUNT {
                return Ok(());
            }
            from = until;
        }
    }

    /// Returns how many of these dead letters stay.
    async fn pass_on(
        self: &Arc<Self>,
        caller: &Caller,
        of: &QueuePartition,
        (image, destination): (&Image, &Destination<'_>),
        dead: Vec<(Item, Option<Record>)>,
        mut earlier: BTreeMap<RecordId, Copies>,
    ) -> Result<usize, Error> {
        let mut sent = Vec::new();
        for (item, record) in dead {
            let death = item.death.unwrap_or_default();
            let copies =
                earlier.remove(&record_id(of, item.offset)).filter(|it| it.died_at_ms == death.at_ms);
            let copies = copies.unwrap_or(Copies { died_at_ms: death.at_ms, stored_in: Vec::new() });
            let receipts = match (&record, destination) {
                (None, _) => Ok(Vec::new()),
                (Some(record), Destination::Topic(topic)) => {
                    let record = without_unchecked_user_id(image, record, &of.queue.topic, topic);
                    Ok(vec![self.publish_to_dead_letter_topic(of, item.offset, &death, &record, topic)])
                }
                (Some(record), Destination::Exchange(exchange)) => {
                    match self.route_dead_letter(image, exchange, &death, record).await {
                        Ok(letter) => Ok(self.publish_dead_letter(&letter, &copies.stored_in).await),
                        Err(cause) => Err(cause),
                    }
                }
            };
            sent.push((item.offset, copies, receipts));
        }
        let (count, mut settled, mut discards) = (sent.len(), Vec::new(), Vec::new());
        for (offset, mut copies, receipts) in sent {
            match judge(receipts, &mut copies.stored_in, destination.is_at_least_once()).await {
                Verdict::Passed => settled.push(offset),
                Verdict::Discarded(cause) => {
                    settled.push(offset);
                    discards.push(cause);
                }
                Verdict::Stays if copies.stored_in.is_empty() => {}
                Verdict::Stays => {
                    drop(lock(&self.queues.partly_passed.0).insert(record_id(of, offset), copies));
                }
            }
        }
        let staying_count = count - settled.len();
        self.settle(caller, of, settled).await?;
        let quorum = of.resolved().quorum;
        discards.into_iter().for_each(|cause| self.queues.discards.add(quorum, of.queue.id, cause));
        Ok(staying_count)
    }

    fn publish_to_dead_letter_topic(
        self: &Arc<Self>,
        of: &QueuePartition,
        offset: u64,
        death: &Death,
        record: &Record,
        topic: &Arc<Topic>,
    ) -> Receipt {
        let count = topic.partitions.len() as u32;
        let partition =
            record.key.as_ref().map_or(of.partition % count, |key| partition_for_key(key, count).0);
        let publish = |changes: &[(&str, Option<&str>)]| {
            with_new_record(record, changes, |record| {
                self.publish(topic, partition, record, Oversize::Compress)
            })
        };
        let origin = format!("{}/{}@{offset}", of.queue.topic.name, of.partition);
        let facts = Facts::of(record, 0);
        let [ttl_ms, due_ms] = [facts.ttl_ms, facts.due_ms].map(|ms| ms.map(|ms| ms.to_string()));
        // These would delay the dead letter, or let it die again.
        let mut changes = Vec::from(
            [DELIVER_AT_HEADER, TTL_HEADER, COPY_OF_HEADER, APPENDED_AT_HEADER].map(|key| (key, None)),
        );
        let removals_count = changes.len();
        changes.extend([
            ("mq-dead-origin", Some(origin.as_str())),
            ("mq-dead-group", Some(of.queue.group.as_str())),
            ("mq-dead-cause", Some(death.cause().name())),
            ("mq-dead-reason", Some(death.reason.as_str()).filter(|reason| !reason.is_empty())),
            ("mq-dead-ttl-ms", ttl_ms.as_deref()),
            ("mq-dead-deliver-at", due_ms.as_deref()),
        ]);
        let receipt = publish(&changes);
        // The record counts for more than the story of its death.
        if receipt.size_error().is_some() { publish(&changes[..removals_count]) } else { receipt }
    }

    /// Makes dead letters of the records that a full queue has refused, if its overflow is `reject-publish-dlx`. Calls
    /// `answer` when they are stored, or a little later at the latest.
    ///
    /// This returns without waiting for them: the caller is a sender, and two full queues may pass dead letters to each other.
    pub(super) async fn dead_letter_refused(
        self: &Arc<Self>,
        caller: &Caller,
        (topic, partition): (TopicId, u32),
        batch: &Batch,
        shortfall: Shortfall,
        answer: impl FnOnce(Shortfall) + Send + 'static,
    ) {
        let image = self.images.current();
        let found = image.topics.get(&topic).and_then(|topic| {
            let exchange = DeadLetterExchange::of(&image, topic).filter(|exchange| exchange.takes_refused)?;
            let queue = topic.queues.get(DeclaredQueue::GROUP)?.id;
            Some((exchange, topic.partitions.get(partition as usize)?.quorum, queue))
        });
        let Some((exchange, quorum, queue)) = found else { return answer(shortfall) };
        // Records that cannot be read are refused and counted, as by a queue that makes no dead letters of them.
        let Ok(Ok(records)) = batch.records(usize::MAX).map(Iterator::collect::<Result<Vec<_>, _>>) else {
            return answer(shortfall);
        };
        let image = self.confirmed_image(caller).await.unwrap_or(image);
        let death = Death { cause: Cause::Overflow.into(), reason: String::new(), at_ms: clock::wall_ms() };
        let mut receipts = Vec::new();
        for record in records.iter().skip(shortfall.stored_count as usize) {
            match self.route_dead_letter(&image, &exchange, &death, record).await {
                Ok(letter) => receipts.extend(self.publish_dead_letter_at_once(&letter)),
                Err(cause) => self.queues.discards.add(quorum, queue, cause),
            }
        }
        let inner = Arc::clone(self);
        tokio::spawn(async move {
            let stored = futures::future::join_all(receipts.iter().flatten().map(Receipt::outcome));
            let _ = tokio::time::timeout(DEAD_LETTERS_WAIT, stored).await;
            answer(Shortfall { are_dead_letters: true, ..shortfall });
            for receipt in receipts {
                match receipt {
                    Some(receipt) if receipt.outcome_of_dead_letter().await.is_ok() => {}
                    _ => inner.queues.discards.add(quorum, queue, DiscardCause::TargetRefused),
                }
            }
        });
    }
}

fn record_id(of: &QueuePartition, offset: u64) -> RecordId {
    (of.resolved().quorum, of.queue.id, offset)
}

/// Waits for the copies of a dead letter, and adds the partitions that store one to `stored_in`.
///
/// If one queue has a copy, those that refuse theirs go without, as in RabbitMQ. With `at-least-once` none does.
async fn judge(
    receipts: Result<Vec<Receipt>, DiscardCause>,
    stored_in: &mut Vec<QuorumId>,
    is_at_least_once: bool,
) -> Verdict {
    let receipts = match receipts {
        Ok(receipts) => receipts,
        Err(_) if !stored_in.is_empty() => return Verdict::Passed,
        Err(_) if is_at_least_once => return Verdict::Stays,
        Err(cause) => return Verdict::Discarded(cause),
    };
    let mut errors = Vec::new();
    for receipt in receipts {
        match receipt.outcome_of_dead_letter().await {
            Ok(()) => stored_in.push(receipt.quorum),
            Err(error) => errors.push(error),
        }
    }
    if !stored_in.is_empty() {
        errors.retain(|error| error.reason() != ErrorReason::UnknownTopic);
    }
    match errors.first() {
        None => Verdict::Passed,
        Some(error) if is_at_least_once || stored_in.is_empty() || errors.iter().any(is_passing) => {
            tracing::debug!(%error, "a dead letter stays in its queue for now");
            Verdict::Stays
        }
        Some(_) => Verdict::Discarded(DiscardCause::TargetRefused),
    }
}
