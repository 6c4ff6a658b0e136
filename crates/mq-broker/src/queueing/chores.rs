//! What the broker that leads a queue does unasked: passes dead letters on, appends records again that pin the log, and
//! deletes queues that are abandoned.
//!
//! A dead letter is settled only after its copy is stored. So a failure in between gives a second copy, and loses none.

use super::{QueuePartition, Receipt, ResolvedQueue, lock};
use crate::api::{self, Error};
use crate::broker::{Inner, WhenFull};
use crate::forward::{Caller, WRONG_REPLY};
use mq_auth::Session;
use mq_engine::controller::{Image, QueueAction, QueueChange, QueueConfig};
use mq_engine::queues::{
    DELIVER_AT_HEADER, Item, Offsets, Operation, PEEK_ITEMS_MAX, Peek, Reply, Selection, Summary, TTL_HEADER,
};
use mq_types::batch::{BatchBuilder, NewRecord, Record, ValidateOptions, validate};
use mq_types::partitioner::partition_for_key;
use mq_types::{Compression, ErrorReason, QuorumId};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

/// How often chores that are left over are tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// For how long the deletion of a queue waits for its dead letters to be passed on, and how often it looks.
const DEAD_LETTERS_WAIT: Duration = Duration::from_secs(2);
const DEAD_LETTERS_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How many bytes of records one step of a chore holds, and how many steps of all queues run at the same time.
const STEP_BYTES: usize = 1 << 20;
const STEPS_MAX_COUNT: usize = 32;

/// How the queues stand that this broker leads, as their engines have last said.
#[derive(Default)]
pub(crate) struct LedQueues {
    summaries: Mutex<HashMap<QuorumId, Vec<Summary>>>,
    /// The partitions whose newest summaries have not been looked at for chores.
    news: Mutex<BTreeSet<QuorumId>>,
    has_news: Notify,
}

fn may_have_chores(summary: &Summary) -> bool {
    summary.dead_count > 0 || summary.is_pinning || summary.is_abandoned
}

impl LedQueues {
    pub(crate) fn publish(&self, quorum: QuorumId, summaries: Vec<Summary>) {
        let is_news = summaries.iter().any(may_have_chores);
        match summaries.is_empty() {
            true => lock(&self.summaries).remove(&quorum),
            false => lock(&self.summaries).insert(quorum, summaries),
        };
        if is_news {
            lock(&self.news).insert(quorum);
            self.has_news.notify_one();
        }
    }

    pub(crate) fn of(&self, quorum: QuorumId) -> Vec<Summary> {
        lock(&self.summaries).get(&quorum).cloned().unwrap_or_default()
    }
}

impl Inner {
    /// Runs the chores of each partition one after the other, and those of different partitions side by side.
    pub(crate) async fn do_chores(self: Arc<Self>) {
        let (led, mut retries) = (&self.views.queues, interval(RETRY_INTERVAL));
        retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut tasks, mut busy, steps) =
            (JoinSet::new(), BTreeSet::new(), Arc::new(Semaphore::new(STEPS_MAX_COUNT)));
        loop {
            tokio::select! {
                () = led.has_news.notified() => {}
                Some(Ok(quorum)) = tasks.join_next() => busy.retain(|other| *other != quorum),
                _ = retries.tick() => {
                    self.queues.publisher.forget_deleted(&self.images.current());
                    let all = lock(&led.summaries);
                    lock(&led.news).extend(all.iter().filter(|(_, all)| all.iter().any(may_have_chores)).map(|(quorum, _)| quorum));
                }
            }
            for quorum in Vec::from_iter(lock(&led.news).extract_if(.., |quorum| !busy.contains(quorum))) {
                busy.insert(quorum);
                let (inner, steps) = (Arc::clone(&self), Arc::clone(&steps));
                tasks.spawn(async move {
                    for summary in inner.views.queues.of(quorum).into_iter().filter(may_have_chores) {
                        if let Err(error) = inner.do_chores_of(quorum, &summary, &steps).await {
                            tracing::debug!(%quorum, queue = summary.queue, %error, "a queue's chore has failed for now");
                        }
                    }
                    quorum
                });
            }
        }
    }

    async fn do_chores_of(
        self: &Arc<Self>,
        quorum: QuorumId,
        summary: &Summary,
        steps: &Semaphore,
    ) -> Result<(), Error> {
        let (caller, image) = (&Caller::new(Session::local("queues")), self.images.current());
        let Some(of) = find_queue(&image, quorum, summary.queue) else { return Ok(()) };
        let (passes_on, mut outcome) = (passes_dead_letters_on(&image, &of.queue), Ok(()));
        for (selection, is_due) in
            [(Selection::Dead, summary.dead_count > 0 && passes_on), (Selection::Pinning, summary.is_pinning)]
        {
            let mut from = is_due.then_some(0);
            while let Some(first) = from {
                let _step = steps.acquire().await;
                let records = self.read_selected(caller, &of, selection, first).await?;
                from = records.last().map(|(item, _)| item.offset + 1);
                match selection {
                    Selection::Dead => outcome = outcome.and(self.pass_on(caller, &of, records).await),
                    _ => self.append_again(caller, &of, records).await?,
                }
            }
        }
        if summary.is_abandoned {
            self.delete_if_abandoned(caller, &of.queue, passes_on).await?;
        }
        outcome
    }

    /// Waits a little until a queue that is about to end has passed its dead letters on.
    pub(crate) async fn wait_for_dead_letters(&self, caller: &Caller, queue: &ResolvedQueue) {
        let waiting = async {
            for of in queue.partitions() {
                while let Ok(Reply::Described(summary)) =
                    self.call_queue(caller, &of, Operation::Describe(false)).await
                    && summary.dead_count > 0
                {
                    tokio::time::sleep(DEAD_LETTERS_POLL_INTERVAL).await;
                }
            }
        };
        if passes_dead_letters_on(&self.images.current(), queue) {
            let _ = tokio::time::timeout(DEAD_LETTERS_WAIT, waiting).await;
        }
    }

    async fn delete_if_abandoned(
        &self,
        caller: &Caller,
        queue: &ResolvedQueue,
        passes_on: bool,
    ) -> Result<(), Error> {
        for of in queue.partitions() {
            match self.call_queue(caller, &of, Operation::Describe(false)).await? {
                Reply::Described(summary)
                    if summary.is_abandoned && !(passes_on && summary.dead_count > 0) => {}
                _ => return Ok(()),
            }
        }
        tracing::info!(
            topic = queue.topic.name,
            group = queue.group,
            "deleting a queue that its consumers have abandoned"
        );
        let action = Some(QueueAction::Delete(queue.id));
        self.change_queues(caller, QueueChange { name: queue.group.clone(), host: String::new(), action })
            .await
    }

    /// Reads about [`STEP_BYTES`] of the selected records from this offset on. Some offsets have no record.
    async fn read_selected(
        &self,
        caller: &Caller,
        of: &QueuePartition,
        selection: Selection,
        from: u64,
    ) -> Result<Vec<(Item, Option<Record>)>, Error> {
        let peek = Operation::Peek(Peek { from, items_max: PEEK_ITEMS_MAX, selection: selection.into() });
        let Reply::Peeked(peeked) = self.call_queue(caller, of, peek).await? else { return Err(WRONG_REPLY) };
        let (mut reader, mut records, mut size_bytes) =
            (self.record_reader(caller, of.resolved()), Vec::new(), 0);
        for item in peeked.items {
            // A record that cannot be read must not hold up those behind it.
            let record = match reader.read(item.location, 1).await {
                Err(error) if error.reason() == ErrorReason::CorruptLog => continue,
                record => record?,
            };
            size_bytes += record
                .as_ref()
                .map_or(0, |record| mq_engine::queues::Facts::of(record, 0).size_bytes as usize);
            records.push((item, record));
            if size_bytes >= STEP_BYTES {
                break;
            }
        }
        Ok(records)
    }

    async fn pass_on(
        self: &Arc<Self>,
        caller: &Caller,
        of: &QueuePartition,
        dead: Vec<(Item, Option<Record>)>,
    ) -> Result<(), Error> {
        let (mut sent, mut offsets, mut outcome) = (Vec::new(), Vec::new(), Ok(()));
        if !dead.is_empty() {
            self.confirmed_image(caller).await?;
        }
        for (item, record) in dead {
            let receipts = match (record, QueueConfig::dead_letter_topic(of.queue.configs())) {
                (None, _) => Ok(Vec::new()),
                (Some(record), Some(topic)) => {
                    self.publish_dead_letter(of, &item, &record, topic).map(|receipt| vec![receipt])
                }
                (Some(record), None) => {
                    self.publish_to_dead_letter_exchange(&of.queue, &item.death.unwrap_or_default(), &record)
                        .await
                }
            };
            sent.push((item.offset, receipts));
        }
        for (offset, receipts) in sent {
            match async { are_stored(&receipts?).await }.await {
                Ok(()) => offsets.push(offset),
                Err(error) => outcome = Err(error),
            }
        }
        self.settle(caller, of, offsets).await.and(outcome)
    }

    fn publish_dead_letter(
        self: &Arc<Self>,
        of: &QueuePartition,
        item: &Item,
        record: &Record,
        topic: &str,
    ) -> Result<Receipt, Error> {
        let image = self.images.current();
        let topic = image.topic(topic).ok_or_else(|| Error::UnknownTopic { topic: topic.to_owned() })?;
        let count = topic.partitions.len() as u32;
        let partition =
            record.key.as_ref().map_or(of.partition % count, |key| partition_for_key(key, count).0);
        let death = item.death.clone().unwrap_or_default();
        let origin = format!("{}/{}@{}", of.queue.topic.name, of.partition, item.offset);
        let changes = [
            (DELIVER_AT_HEADER, None),
            (TTL_HEADER, None),
            ("mq-dead-origin", Some(origin.as_str())),
            ("mq-dead-group", Some(of.queue.group.as_str())),
            ("mq-dead-cause", Some(death.cause().name())),
            ("mq-dead-reason", Some(death.reason.as_str()).filter(|reason| !reason.is_empty())),
        ];
        Ok(with_new_record(record, &changes, |record| self.publish(topic, partition, record)))
    }

    async fn settle(&self, caller: &Caller, of: &QueuePartition, offsets: Vec<u64>) -> Result<(), Error> {
        match offsets.is_empty() {
            true => Ok(()),
            false => self.call_queue(caller, of, Operation::Cancel(Offsets { offsets })).await.map(drop),
        }
    }

    async fn append_again(
        &self,
        caller: &Caller,
        of: &QueuePartition,
        pinning: Vec<(Item, Option<Record>)>,
    ) -> Result<(), Error> {
        let (mut builder, mut originals, mut empty) = (BatchBuilder::new(), Vec::new(), Vec::new());
        for (item, record) in pinning {
            let Some(record) = record else {
                empty.push(item.offset);
                continue;
            };
            let origin = item.offset.to_string();
            if with_new_record(&record, &[("mq-copy-of", Some(&origin))], |record| builder.push(record))
                .is_ok()
            {
                originals.push(item.offset);
            }
        }
        if !originals.is_empty() {
            let (quorum, batch) = (of.resolved().quorum, builder.finish(Compression::None));
            let options = ValidateOptions {
                size_bytes_max: usize::MAX,
                decompressed_bytes_max: self.limits.decompressed_bytes_max,
            };
            let permits = self.permits(quorum, batch.len_bytes(), WhenFull::Refuse).await?;
            let batch = validate(&batch, &options)
                .map_err(|error| Error::CorruptBatch { problem: error.to_string() })?;
            self.wait_for_outcome(self.submit(
                quorum,
                api::Request::Copy { quorum, originals, batch },
                permits,
            ))
            .await?;
        }
        self.settle(caller, of, empty).await
    }
}

fn passes_dead_letters_on(image: &Image, queue: &ResolvedQueue) -> bool {
    QueueConfig::dead_letter_topic(queue.configs()).is_some()
        || crate::amqp::has_dead_letter_exchange(image, queue)
}

/// Whether the copies of a dead letter are stored. If one is, queues that refuse theirs go without, as in RabbitMQ: each
/// further attempt would give the others another copy.
async fn are_stored(receipts: &[Receipt]) -> Result<(), Error> {
    let outcomes = futures::future::join_all(receipts.iter().map(Receipt::outcome)).await;
    let has_copy = outcomes.iter().any(Result::is_ok);
    outcomes
        .into_iter()
        .filter_map(Result::err)
        .find(|error| !has_copy || super::is_passing(error))
        .map_or(Ok(()), Err)
}

fn find_queue(image: &Image, quorum: QuorumId, id: u64) -> Option<QueuePartition> {
    let (topic, partition) = image.partition(quorum)?;
    let (group, _) = topic.queues.iter().find(|(_, info)| info.id == id)?;
    Some(QueuePartition { queue: ResolvedQueue::of(topic, group).ok()?, partition: partition.id.0 })
}

/// Calls `take` with a record to append that is like this one, but has these headers replaced, or with `None` removed.
pub(super) fn with_new_record<T>(
    record: &Record,
    changes: &[(&str, Option<&str>)],
    take: impl FnOnce(&NewRecord<'_>) -> T,
) -> T {
    let kept = record.headers.iter().filter(|header| changes.iter().all(|(key, _)| header.key != *key));
    let added = changes.iter().filter_map(|(key, value)| Some((*key, Some((*value)?.as_bytes()))));
    let headers =
        Vec::from_iter(kept.map(|header| (header.key.as_str(), header.value.as_deref())).chain(added));
    let Record { timestamp_ms, key, value, .. } = record;
    take(&NewRecord {
        timestamp_ms: *timestamp_ms,
        key: key.as_deref(),
        value: value.as_deref(),
        headers: &headers,
    })
}
