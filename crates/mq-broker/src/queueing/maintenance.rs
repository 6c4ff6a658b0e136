//! The maintenance of the queues that this broker leads: passes dead letters and committed half messages on,
//! appends records again that pin the log, and deletes queues that are abandoned. The engine's summaries of the queues (`mq_node::LedQueues`) say what is due.
//!
//! Each of these ends with the leadership in which it has begun: see [`Maintenance::read_selected`].

use super::{Oversize, QueuePartition, Queues, ResolvedQueue, publish};
use crate::api::Error;
use crate::tenure::{Tenure, tenure_of};
use mq_auth::Session;
use mq_model::image::{DELAYED_MESSAGES_TOPIC, Image};
use mq_model::queues::{Item, Offsets, Operation, PEEK_ITEMS_MAX, Peek, Peeked, Reply, Selection, Summary};
use mq_node::forward::Caller;
use mq_node::may_need_maintenance;
use mq_queues::RecordInfo;
use mq_queues::client::copies::{CopyBatch, with_new_record};
use mq_queues::client::dead_letters::DeadLetters;
use mq_queues::client::half;
use mq_types::batch::Record;
use mq_types::{ErrorReason, Offset, QuorumId};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

/// How often maintenance that is left over is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How many bytes of records one step holds, and how many steps of all queues run at the same time.
const STEP_BYTES: usize = 1 << 20;
const STEPS_MAX_COUNT: usize = 32;

/// The task that maintains the queues which this broker leads.
pub(crate) struct Maintenance {
    pub(super) queues: Arc<Queues>,
    pub(super) caller: Caller,
    /// One permit for each step that may run.
    pub(super) steps: Semaphore,
    /// The origin of the times that [`DeadLetters`] gets.
    pub(super) began: Instant,
}

impl Maintenance {
    pub(crate) async fn run(queues: Arc<Queues>) {
        let (caller, steps) = (Caller::new(Session::local("queues")), Semaphore::new(STEPS_MAX_COUNT));
        let maintenance = Arc::new(Maintenance { queues, caller, steps, began: Instant::now() });
        let Maintenance { queues, caller, .. } = &*maintenance;
        tokio::join!(maintenance.maintain_partitions(), queues.discards.report(queues, caller));
    }

    /// Maintains the queues of each partition one after the other, and those of different partitions side by side.
    async fn maintain_partitions(self: &Arc<Self>) {
        let (led, mut retries) = (&self.queues.node.views.queues, interval(RETRY_INTERVAL));
        retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut tasks, mut busy) = (JoinSet::new(), BTreeSet::new());
        // What is known of each partition's dead letters, by queue. A task takes that along, and gives it back.
        let mut states = HashMap::<QuorumId, HashMap<u64, DeadLetters>>::new();
        loop {
            tokio::select! {
                () = led.changed() => {}
                Some(Ok((quorum, queues))) = tasks.join_next() => {
                    busy.remove(&quorum);
                    states.insert(quorum, queues);
                }
                _ = retries.tick() => {
                    self.queues.publisher.forget_deleted(&self.queues.node.images.current());
                    states.retain(|quorum, _| led.has_records_to_pass_on(*quorum));
                    led.mark_left_over();
                }
            }
            for quorum in led.take_due(&busy) {
                busy.insert(quorum);
                let maintenance = Arc::clone(self);
                let mut queues = states.remove(&quorum).unwrap_or_default();
                tasks.spawn(async move {
                    for summary in maintenance.queues.node.views.queues.of(quorum).into_iter().filter(may_need_maintenance) {
                        let state = queues.entry(summary.queue).or_default();
                        if let Err(error) = maintenance.maintain_queue(quorum, &summary, state).await {
                            tracing::debug!(%quorum, queue = summary.queue, %error, "a queue's maintenance has failed for now");
                        }
                    }
                    (quorum, queues)
                });
            }
        }
    }

    async fn maintain_queue(
        &self,
        quorum: QuorumId,
        summary: &Summary,
        state: &mut DeadLetters,
    ) -> Result<(), Error> {
        let image = self.queues.node.images.current();
        let found = find_queue(&image, quorum, summary.queue).filter(|_| image.catalog.hand_over.is_none());
        let Some((of, tenure)) = found.zip(tenure_of(&self.queues.node, quorum)) else { return Ok(()) };
        let passes_on = of.queue.dead_letter_target(&image).is_some();
        let outcome = match summary.dead_count > 0 && passes_on {
            true => self.pass_dead_letters_on(&of, tenure, state).await,
            false if summary.committed_count == 0 => Ok(()),
            false if of.queue.topic.name == DELAYED_MESSAGES_TOPIC => {
                self.route_due_messages(&of, tenure, state).await
            }
            false => self.copy_committed(&of, tenure).await,
        };
        let mut from = summary.is_pinning.then_some(Offset(0));
        while let Some(first) = from {
            let _step = self.steps.acquire().await;
            let records = self.read_selected(&of, tenure, Selection::Pinning, first).await?;
            from = records.last().map(|(item, _)| Offset(item.offset + 1));
            self.append_again(&of, records).await?;
        }
        if summary.is_abandoned && self.still_leads(&of, tenure) {
            self.delete_if_abandoned(&of.queue, passes_on).await?;
        }
        outcome
    }

    /// Tries each committed record of a companion once. The rights and the quota of its producer have counted when it was prepared.
    async fn copy_committed(&self, of: &QueuePartition, tenure: Tenure) -> Result<(), Error> {
        let (queues, mut from) = (&self.queues, Offset(0));
        loop {
            let _step = self.steps.acquire().await;
            let committed = self.read_selected(of, tenure, Selection::Committed, from).await?;
            let image = queues.node.images.current();
            let Some(((last, _), topic)) = committed.last().zip(image.accompanied_by(&of.queue.topic)) else {
                return Ok(());
            };
            from = Offset(last.offset + 1);
            let count = topic.partitions.len() as u32;
            let receipts = Vec::from_iter(committed.into_iter().filter_map(|(item, record)| {
                let stored = record?;
                let partition = half::partition_of(&stored, Offset(item.offset), count);
                let record = half::unwrap(stored);
                let receipt = with_new_record(&record, &[], |it| {
                    publish(queues, topic, partition, it, Oversize::Compress)
                });
                Some((Offset(item.offset), receipt))
            }));
            let mut copies = Vec::new();
            for (offset, receipt) in receipts {
                copies.push((offset, receipt.outcome().await));
            }
            self.settle(of, half::to_settle(&copies)).await?;
        }
    }

    async fn delete_if_abandoned(&self, queue: &ResolvedQueue, passes_on: bool) -> Result<(), Error> {
        for of in queue.partitions() {
            match self.queues.call_queue(&self.caller, &of, Operation::DESCRIBE).await? {
                Reply::Described(summary)
                    if summary.is_abandoned && !(passes_on && may_have_dead_letters(&summary)) => {}
                _ => return Ok(()),
            }
        }
        tracing::info!(
            topic = queue.topic.name,
            group = queue.group,
            "deleting a queue that its consumers have abandoned"
        );
        self.queues.delete_abandoned(&self.caller, "", queue).await
    }

    fn still_leads(&self, of: &QueuePartition, tenure: Tenure) -> bool {
        tenure.lasts(tenure_of(&self.queues.node, of.resolved().quorum))
    }

    /// Reads about [`STEP_BYTES`] of the selected records from this offset on. Some offsets have no record.
    ///
    /// Once the tenure has ended there are none, which ends every loop of steps. The check follows the read, since a peek
    /// that waits during a transfer is answered by the successor, which passes the same records on.
    pub(super) async fn read_selected(
        &self,
        of: &QueuePartition,
        tenure: Tenure,
        selection: Selection,
        from: Offset,
    ) -> Result<Vec<(Item, Option<Record>)>, Error> {
        let peek = Peek { from: from.0, items_max: PEEK_ITEMS_MAX, selection: selection.into() };
        let peeked: Peeked =
            self.queues.call_queue(&self.caller, of, Operation::Peek(peek)).await?.try_into()?;
        let mut reader = self.queues.node.record_reader(&self.caller, of.resolved());
        let (mut records, mut size_bytes) = (Vec::new(), 0);
        for item in peeked.items {
            // A record that cannot be read must not hold up those behind it.
            let record = match reader.read(item.location, 1).await {
                Err(error) if error.reason() == ErrorReason::CorruptLog => continue,
                record => record?,
            };
            size_bytes += record.as_ref().map_or(0, |record| RecordInfo::of(record, 0).size_bytes as usize);
            records.push((item, record));
            if size_bytes >= STEP_BYTES {
                break;
            }
        }
        Ok(if self.still_leads(of, tenure) { records } else { Vec::new() })
    }

    pub(super) async fn settle(&self, of: &QueuePartition, offsets: Vec<Offset>) -> Result<(), Error> {
        if !offsets.is_empty() {
            self.queues.call_queue(&self.caller, of, Operation::Settle(Offsets::from_iter(offsets))).await?;
        }
        Ok(())
    }

    async fn append_again(
        &self,
        of: &QueuePartition,
        pinning: Vec<(Item, Option<Record>)>,
    ) -> Result<(), Error> {
        let (mut copies, mut empty) = (CopyBatch::default(), Vec::new());
        let quorum = of.resolved().quorum;
        for (item, record) in pinning {
            let Some(record) = record else {
                empty.push(Offset(item.offset));
                continue;
            };
            let appended_at_ms = match self.queues.node.appended_at_ms(quorum, item.location).await {
                Err(error) if error.reason() == ErrorReason::CorruptLog => continue,
                found => found?,
            };
            let Some(appended_at_ms) = appended_at_ms else { continue };
            copies.push(Offset(item.offset), &record, appended_at_ms);
        }
        if let Some((request, size_bytes)) = copies.finish(quorum)? {
            self.queues.node.submit_batch(quorum, request, size_bytes).await?;
        }
        self.settle(of, empty).await
    }
}

/// Whether a partition of a queue has dead letters, or records that are about to become some.
pub(super) fn may_have_dead_letters(summary: &Summary) -> bool {
    summary.dead_count > 0 || summary.expects_deaths
}

pub(super) fn find_queue(image: &Image, quorum: QuorumId, id: u64) -> Option<QueuePartition> {
    let (topic, partition) = image.partition(quorum)?;
    let (group, _) = topic.queues.iter().find(|(_, info)| info.id == id)?;
    Some(QueuePartition { queue: ResolvedQueue::of(topic, group).ok()?, partition: partition.id.0 })
}
