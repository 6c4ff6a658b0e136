//! Passes dead letters on: to their queue's dead-letter topic, or to the queues that its dead-letter exchange finds.
//!
//! [`mq_queues::client::dead_letters`] says which of them are settled, and when.

use super::maintenance::{Maintenance, find_queue};
use super::{Oversize, QueuePartition, Queues, Receipt, ResolvedQueue, publish};
use crate::amqp::{DeadLetter, DeadLetterExchange, ExchangeCalls, Names, without_unchecked_user_id};
use crate::api::Error;
use crate::tenure::Tenure;
use mq_auth::{Permission, Session};
use mq_model::config::QueueConfig;
use mq_model::image::{DeclaredQueue, Image, QueueInfo, Topic};
use mq_model::queues::{
    APPENDED_AT_HEADER, COPY_OF_HEADER, Cause, DEAD_PATH_HEADER, DELIVER_AT_HEADER, DeadPath, Death,
    DiscardCause, DiscardRecords, Operation, Selection, TTL_HEADER,
};
use mq_node::forward::Caller;
use mq_node::{WhenFull, wall_ms};
use mq_queues::RecordInfo;
use mq_queues::client::copies::with_new_record;
use mq_queues::client::dead_letters::{CopyOutcomes, DeadLetters, Letter, Settlement};
use mq_types::batch::{Batch, Record};
use mq_types::partitioner::partition_for_key;
use mq_types::{Offset, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long the refusal of a record waits for its dead letter to be stored.
const REFUSAL_WAIT: Duration = Duration::from_secs(2);

/// Where a queue's dead letters go.
enum Destination<'a> {
    Topic {
        topic: &'a Arc<Topic>,
        /// Whether a queue of the topic passes dead letters on too, so that there may be a cycle.
        may_cycle: bool,
    },
    Exchange(DeadLetterExchange, Arc<dyn ExchangeCalls>),
}

impl Destination<'_> {
    /// `None`: dead letters stay in this queue.
    async fn of<'a>(
        queues: &Queues,
        image: &'a Image,
        queue: &ResolvedQueue,
    ) -> Option<Result<Destination<'a>, Error>> {
        if let Some(name) = QueueConfig::dead_letter_topic(queue.configs()) {
            let Some(topic) = image.topic(name) else {
                return Some(Err(Error::UnknownTopic { topic: name.to_owned() }));
            };
            let mut queues = topic.queues.keys().filter_map(|group| ResolvedQueue::of(topic, group).ok());
            let may_cycle = queues.any(|queue| queue.dead_letter_target(image).is_some());
            return Some(Ok(Destination::Topic { topic, may_cycle }));
        }
        let exchange = queue.dead_letter_exchange(image)?;
        Some(Ok(Destination::Exchange(exchange, queues.exchanges.wait(&queues.node.stopping).await?)))
    }

    fn is_at_least_once(&self) -> bool {
        matches!(self, Destination::Exchange(exchange, _) if exchange.is_at_least_once)
    }
}

impl Maintenance {
    /// Tries each dead letter of a queue once, while its user has the rights and the quota.
    pub(super) async fn pass_dead_letters_on(
        &self,
        of: &QueuePartition,
        tenure: Tenure,
        state: &mut DeadLetters,
    ) -> Result<(), Error> {
        let quorum = of.resolved().quorum;
        state.begin_pass();
        loop {
            let image = self.queues.node.images.current();
            let Some(of) = &find_queue(&image, quorum, of.queue.id) else { return Ok(()) };
            if self.queues.missing_right(&image, &of.queue).is_some() {
                return Ok(());
            }
            // A queue over its quota skips its turn. Waiting here would hold up the partition's other queues.
            let pause_ms = self.queues.charge_move(of.queue.acting_user(), 0).as_millis() as u64;
            let Some(from) = state.next_read(pause_ms, self.began.elapsed().as_millis() as u64) else {
                return Ok(());
            };
            let _step = self.steps.acquire().await;
            let dead = self.read_selected(of, tenure, Selection::Dead, from).await?;
            if dead.is_empty() {
                return Ok(());
            }
            // An exchange discards a dead letter without a route, and its queue may have been declared a moment ago.
            let image = match QueueConfig::dead_letter_topic(of.queue.configs()) {
                Some(_) => self.queues.node.images.current(),
                None => self.queues.node.router.confirmed_image(&self.caller).await?,
            };
            let Some(destination) = Destination::of(&self.queues, &image, &of.queue).await.transpose()?
            else {
                return Ok(());
            };
            // The right may have ended during the read, and a record that was written after that must not move.
            if !self.queues.authorize_move(&image, &of.queue) {
                return Ok(());
            }
            let mut queued = Vec::new();
            for letter in state.read(dead, destination.is_at_least_once()) {
                queued.push(self.publish_copies(of, &image, &destination, &letter).await);
            }
            for receipts in queued {
                if let Some(error) = state.copied(outcomes(receipts).await) {
                    tracing::debug!(%error, "a dead letter stays in its queue for now");
                }
            }
            let settlement = state.settle();
            self.queues.charge_move(of.queue.acting_user(), settlement.moved_bytes);
            self.settle_dead_letters(of, settlement).await?;
        }
    }

    /// Removes dead letters from their queue, and counts those that a target goes without.
    async fn settle_dead_letters(&self, of: &QueuePartition, settlement: Settlement) -> Result<(), Error> {
        let Settlement { mut offsets, discards, .. } = settlement;

        let causes = BTreeMap::from_iter(discards);
        offsets.retain(|offset| !causes.contains_key(offset));
        self.settle(of, offsets).await?;

        let mut by_cause = BTreeMap::<DiscardCause, Vec<u64>>::new();
        for (offset, cause) in causes {
            by_cause.entry(cause).or_default().push(offset.0);
        }
        for (cause, offsets) in by_cause {
            let discard = Operation::Discard(DiscardRecords { cause: cause.into(), offsets });
            self.queues.call_queue(&self.caller, of, discard).await?;
        }
        Ok(())
    }

    /// Queues the copies of a dead letter, or says why it has no target.
    async fn publish_copies(
        &self,
        of: &QueuePartition,
        image: &Image,
        destination: &Destination<'_>,
        Letter { offset, death, record, stored_in }: &Letter,
    ) -> Result<Vec<Receipt>, DiscardCause> {
        match destination {
            Destination::Topic { topic, may_cycle } => {
                let path = DeadPath::of(record, &of.queue.topic.name, death.cause());
                if path.closes_cycle(&topic.name) {
                    return Err(DiscardCause::Cycle);
                }
                let path = may_cycle.then(|| path.header_for(&topic.name));
                let record = without_unchecked_user_id(image, record, &of.queue.topic, topic);
                Ok(vec![self.publish_to_topic(of, *offset, death, &record, topic, path.as_deref())])
            }
            Destination::Exchange(from, exchanges) => {
                let letter = DeadLetter { image, from, death, record, stored_in };
                let queued = exchanges.republish(letter, WhenFull::Wait).await;
                queued.map(|all| all.into_iter().map(|it| it.expect("the exchanges wait for room")).collect())
            }
        }
    }

    fn publish_to_topic(
        &self,
        of: &QueuePartition,
        offset: Offset,
        death: &Death,
        record: &Record,
        topic: &Arc<Topic>,
        path: Option<&str>,
    ) -> Receipt {
        let count = topic.partitions.len() as u32;
        let partition =
            record.key.as_ref().map_or(of.partition % count, |key| partition_for_key(key, count).0);
        let publish_with = |changes: &[(&str, Option<&str>)]| {
            with_new_record(record, changes, |record| {
                publish(&self.queues, topic, partition, record, Oversize::Compress)
            })
        };
        let origin = format!("{}@{offset}", of.resolved());
        let info = RecordInfo::of(record, 0);
        let [ttl_ms, due_ms] = [info.ttl_ms, info.due_ms].map(|ms| ms.map(|ms| ms.to_string()));
        // The headers that are removed would delay the dead letter, or let it die again.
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
        let receipt = publish_with(&changes);
        // A record that is too large with the headers about its death goes without them.
        if receipt.size_error().is_some() { publish_with(&changes[..needed_count]) } else { receipt }
    }
}

/// Makes dead letters of the records that a full queue has refused, if its overflow is `reject-publish-dlx`. Calls
/// `answer` with whether it has done so: when they are stored, or a little later at the latest.
///
/// Returns without waiting for the dead letters: the caller is a sender, and two full queues may pass dead letters to each other.
pub(super) async fn dead_letter_refused(
    queues: &Arc<Queues>,
    caller: &Caller,
    topic: TopicId,
    partition: u32,
    batch: &Batch,
    stored_count: u32,
    answer: impl FnOnce(bool) + Send + 'static,
) {
    let image = queues.node.images.current();
    let found = image.topics.get(&topic).and_then(|topic| {
        let exchange = DeadLetterExchange::of(&image, topic).filter(|exchange| exchange.takes_refused)?;
        // A user who has chosen a dead-letter topic does not lend its rights to the exchange.
        let has_topic = |info: &QueueInfo| QueueConfig::dead_letter_topic(&info.configs).is_some();
        let info = topic.queues.get(DeclaredQueue::GROUP);
        let info = info.filter(|info| info.acting_user.is_none() || !has_topic(info))?;
        Some((exchange, topic.partitions.get(partition as usize)?.quorum, info.id, info.acting_user.clone()))
    });
    let Some((exchange, quorum, queue, user)) = found else { return answer(false) };
    // Nothing can pause here, as no queue has the records. Without the rights they are refused and counted, as by a
    // queue that makes no dead letters of them. So are records that cannot be read.
    let may_move = user.as_ref().map(Session::acting_for).is_none_or(|session| {
        let authorize =
            |permission: Permission<'_>| queues.node.security.authority.authorize(&session, permission);
        exchange.check_rights(Names::new(&queues.node.security.authority, &image), authorize).is_ok()
    });
    let records = batch.records(usize::MAX).ok().filter(|all| may_move && all.clone().all(|it| it.is_ok()));
    let Some(records) = records else { return answer(false) };
    let Some(exchanges) = queues.exchanges.wait(&queues.node.stopping).await else { return answer(false) };
    let image = queues.node.router.confirmed_image(caller).await.unwrap_or(image);
    if exchange.missing_topic_right(&queues.node.security.authority, &image, user.as_ref()).is_some() {
        return answer(false);
    }
    let death = Death { cause: Cause::Overflow.into(), reason: String::new(), at_ms: wall_ms() };
    let (mut receipts, mut moved_bytes) = (Vec::new(), 0);
    for record in records.flatten().skip(stored_count as usize) {
        moved_bytes += RecordInfo::of(&record, 0).size_bytes as usize;
        let letter =
            DeadLetter { image: &image, from: &exchange, death: &death, record: &record, stored_in: &[] };
        let copies = match exchanges.republish(letter, WhenFull::Refuse).await {
            Ok(copies) => copies,
            Err(cause) => {
                queues.discards.add(quorum, queue, cause);
                continue;
            }
        };
        // Only the receipts of queued copies are kept, so the publisher's reserve bounds them.
        for copy in copies {
            match copy.filter(|receipt| receipt.size_error().is_none()) {
                Some(receipt) => receipts.push(receipt),
                None => queues.discards.add(quorum, queue, DiscardCause::TargetRefused),
            }
        }
    }
    queues.charge_move(user.as_ref(), moved_bytes);
    let queues = Arc::clone(queues);
    tokio::spawn(async move {
        let stored = futures::future::join_all(receipts.iter().map(Receipt::outcome));
        let _ = tokio::time::timeout(REFUSAL_WAIT, stored).await;
        answer(true);
        for receipt in receipts {
            if receipt.outcome_of_dead_letter().await.is_err() {
                queues.discards.add(quorum, queue, DiscardCause::TargetRefused);
            }
        }
    });
}

/// Waits for the copies of a dead letter.
async fn outcomes(receipts: Result<Vec<Receipt>, DiscardCause>) -> CopyOutcomes {
    let mut outcomes = Vec::new();
    for receipt in receipts? {
        outcomes.push((receipt.quorum, receipt.outcome_of_dead_letter().await));
    }
    Ok(outcomes)
}
