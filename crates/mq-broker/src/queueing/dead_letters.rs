//! Passes dead letters on: to their queue's dead-letter topic, or to the queues that its dead-letter exchange finds.
//!
//! A dead letter is settled only after its copies are stored. So a failure in between gives a second copy, and loses none.

use super::chores::{DEAD_LETTERS_WAIT, find_queue, with_new_record};
use super::publisher::Shortfall;
use super::{Oversize, QueuePartition, Receipt, ResolvedQueue, is_passing, lock};
use crate::amqp::{DeadLetter, DeadLetterExchange, DeadLetterSink, Names, without_unchecked_user_id};
use crate::api::Error;
use crate::broker::{Inner, WhenFull};
use crate::clock;
use crate::forward::Caller;
use mq_auth::{Permission, Session};
use mq_engine::controller::{DeclaredQueue, Image, QueueConfig, QueueInfo, Topic};
use mq_engine::queues::{
    APPENDED_AT_HEADER, COPY_OF_HEADER, Cause, DEAD_PATH_HEADER, DELIVER_AT_HEADER, DeadPath, Death,
    DiscardCause, Facts, Item, Selection, TTL_HEADER,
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
    Topic {
        topic: &'a Arc<Topic>,
        /// Whether one of its queues passes dead letters on too, so that it may be part of a cycle.
        leads_on: bool,
    },
    Exchange(DeadLetterExchange, Arc<dyn DeadLetterSink>),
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
    async fn of<'a>(
        inner: &Inner,
        image: &'a Image,
        queue: &ResolvedQueue,
    ) -> Option<Result<Destination<'a>, Error>> {
        if let Some(name) = QueueConfig::dead_letter_topic(queue.configs()) {
            let Some(topic) = image.topic(name) else {
                return Some(Err(Error::UnknownTopic { topic: name.to_owned() }));
            };
            let mut queues = topic.queues.keys().filter_map(|group| ResolvedQueue::of(topic, group).ok());
            let leads_on = queues.any(|queue| queue.dead_letter_target(image).is_some());
            return Some(Ok(Destination::Topic { topic, leads_on }));
        }
        let exchange = queue.dead_letter_exchange(image)?;
        Some(Ok(Destination::Exchange(exchange, inner.exchanges.sink(&inner.stopping).await?)))
    }

    fn is_at_least_once(&self) -> bool {
        matches!(self, Destination::Exchange(exchange, _) if exchange.is_at_least_once)
    }
}

impl Inner {
    /// Tries each dead letter of a queue once, while its user has the rights and the quota. Each step takes one of `steps`.
    pub(super) async fn pass_dead_letters_on(
        self: &Arc<Self>,
        caller: &Caller,
        of: &QueuePartition,
        steps: &Semaphore,
    ) -> Result<(), Error> {
        let (quorum, mut from, mut staying_count) = (of.resolved().quorum, 0, 0);
        loop {
            let image = self.images.current();
            let Some(of) = &find_queue(&image, quorum, of.queue.id) else { return Ok(()) };
            if self.missing_right(&image, &of.queue).is_some() || !self.has_quota_for_step(of) {
                return Ok(());
            }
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
            let Some(destination) = Destination::of(self, &image, &of.queue).await.transpose()? else {
                return Ok(());
            };
            // The right may have ended during the read, and a record that was written after that must not move.
            if !self.authorize_move(&image, &of.queue) {
                return Ok(());
            }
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
                (Some(record), Destination::Topic { topic, leads_on }) => {
                    let path = DeadPath::of(record, &of.queue.topic.name, death.cause());
                    let header = leads_on.then(|| path.header_for(&topic.name));
                    let record = without_unchecked_user_id(image, record, &of.queue.topic, topic);
                    let to = (*topic, header.as_deref());
                    match path.closes_cycle(&topic.name) {
                        true => Err(DiscardCause::Cycle),
                        false => {
                            Ok(vec![self.publish_to_dead_letter_topic(of, item.offset, &death, &record, to)])
                        }
                    }
                }
                (Some(record), Destination::Exchange(from, sink)) => {
                    let letter =
                        DeadLetter { image, from, death: &death, record, stored_in: &copies.stored_in };
                    let queued = sink.pass_on(letter, WhenFull::Wait).await;
                    queued.map(|all| all.into_iter().map(|it| it.expect("the sink waits for room")).collect())
                }
            };
            let size_bytes = record.as_ref().map_or(0, |record| Facts::of(record, 0).size_bytes as usize);
            sent.push((item.offset, size_bytes, copies, receipts));
        }
        let (count, mut settled, mut discards) = (sent.len(), Vec::new(), Vec::new());
        let mut moved_bytes = 0;
        for (offset, size_bytes, mut copies, receipts) in sent {
            let verdict = judge(receipts, &mut copies.stored_in, destination.is_at_least_once()).await;
            // A dead letter that stays is tried every second, which would use up the quota of the user's clients.
            if !matches!(verdict, Verdict::Stays) {
                moved_bytes += size_bytes;
            }
            match verdict {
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
        self.charge_move(of.queue.acting_user(), moved_bytes);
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
        (topic, path): (&Arc<Topic>, Option<&str>),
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
        changes.push((DEAD_PATH_HEADER, path));
        let needed_count = changes.len();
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
        if receipt.size_error().is_some() { publish(&changes[..needed_count]) } else { receipt }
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
            // A user who has chosen a dead-letter topic does not lend its rights to the exchange.
            let has_topic = |info: &QueueInfo| QueueConfig::dead_letter_topic(&info.configs).is_some();
            let info = topic.queues.get(DeclaredQueue::GROUP);
            let info = info.filter(|info| info.acting_user.is_none() || !has_topic(info))?;
            Some((
                exchange,
                topic.partitions.get(partition as usize)?.quorum,
                info.id,
                info.acting_user.clone(),
            ))
        });
        let Some((exchange, quorum, queue, user)) = found else { return answer(shortfall) };
        // Nothing can pause here, as no queue has the records. Without the rights they are refused and counted, as by a
        // queue that makes no dead letters of them. So are records that cannot be read.
        let may_move = user.as_ref().map(Session::acting_for).is_none_or(|session| {
            let authorize =
                |permission: Permission<'_>| self.security.authority.authorize(&session, permission);
            exchange.check_rights(Names::new(&self.security.authority, &image), authorize).is_ok()
        });
        let records =
            batch.records(usize::MAX).ok().filter(|all| may_move && all.clone().all(|it| it.is_ok()));
        let Some(records) = records else { return answer(shortfall) };
        let Some(sink) = self.exchanges.sink(&self.stopping).await else { return answer(shortfall) };
        let image = self.confirmed_image(caller).await.unwrap_or(image);
        let death = Death { cause: Cause::Overflow.into(), reason: String::new(), at_ms: clock::wall_ms() };
        let (mut receipts, mut moved_bytes) = (Vec::new(), 0);
        for record in records.flatten().skip(shortfall.stored_count as usize) {
            moved_bytes += Facts::of(&record, 0).size_bytes as usize;
            let letter =
                DeadLetter { image: &image, from: &exchange, death: &death, record: &record, stored_in: &[] };
            let copies = match sink.pass_on(letter, WhenFull::Refuse).await {
                Ok(copies) => copies,
                Err(cause) => {
                    self.queues.discards.add(quorum, queue, cause);
                    continue;
                }
            };
            // Only the receipts of queued copies are kept, so the publisher's reserve bounds them.
            for copy in copies {
                match copy.filter(|receipt| receipt.size_error().is_none()) {
                    Some(receipt) => receipts.push(receipt),
                    None => self.queues.discards.add(quorum, queue, DiscardCause::TargetRefused),
                }
            }
        }
        self.charge_move(user.as_ref(), moved_bytes);
        let inner = Arc::clone(self);
        tokio::spawn(async move {
            let stored = futures::future::join_all(receipts.iter().map(Receipt::outcome));
            let _ = tokio::time::timeout(DEAD_LETTERS_WAIT, stored).await;
            answer(Shortfall { are_dead_letters: true, ..shortfall });
            for receipt in receipts {
                if receipt.outcome_of_dead_letter().await.is_err() {
                    inner.queues.discards.add(quorum, queue, DiscardCause::TargetRefused);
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
