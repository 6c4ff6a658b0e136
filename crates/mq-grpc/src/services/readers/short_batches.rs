//! Partitions that wait for enough records to fill a batch.
//!
//! Keeping a short batch in memory would take from the budget of all responses, for as long as a client cares to wait. So its
//! records are dropped, the partition is taken from the reader, and it is read again when the batch is full or due.

use mq_broker::reader::{Cursor, PartitionRequest, Reader, wait_for_any};
use mq_broker::{BrokerSession, OffsetSpec, TopicPartition};
use mq_types::TopicId;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// For streams that name their partitions by topic id, and do not number their seeks.
#[derive(Default)]
pub(super) struct ShortBatches {
    batches: BTreeMap<(Option<TopicId>, i64), ShortBatch>,
}

struct ShortBatch {
    due: Instant,
    /// Where the batch begins, and the position of the record that would fill it. `None`: the reader has the partition again.
    paused: Option<(PartitionRequest, Cursor)>,
}

/// A batch that was read.
pub(super) struct ReadBatch<'a> {
    pub(super) first_offset: i64,
    /// The position after the batch.
    pub(super) end: &'a Cursor,
    /// How many records the batch could still take; 0: it is full.
    pub(super) missing_count: usize,
    pub(super) bytes_max: usize,
}

impl ShortBatches {
    /// Pauses the partition of a batch that is neither full nor due. Returns false if the batch must be sent.
    pub(super) fn hold_back(&mut self, reader: &mut Reader, batch: &ReadBatch<'_>, wait: Duration) -> bool {
        let &ReadBatch { first_offset, end, missing_count, bytes_max } = batch;
        let topic_id = Some(end.partition.topic.id);
        let partition = end.partition.partition.into();

        let now = Instant::now();
        let due = self.batches.remove(&(topic_id, partition)).map_or(now + wait, |earlier| earlier.due);
        if missing_count == 0 || due <= now {
            return false;
        }

        let to = TopicPartition { topic: String::new(), topic_id, partition };
        reader.remove(&to);
        let request =
            PartitionRequest { to, start: OffsetSpec::Offset(first_offset), bytes_max, cuts: end.cuts };
        let last = Cursor { next: end.next.saturating_add_unsigned(missing_count as u64 - 1), ..end.clone() };
        self.batches.insert((topic_id, partition), ShortBatch { due, paused: Some((request, last)) });
        true
    }

    /// Gives the reader back the partitions whose batches are due, or may be full.
    pub(super) fn resume(&mut self, reader: &mut Reader, broker: &BrokerSession) {
        let may_be_full = |last: &Cursor| {
            broker.watch_bounds(&last.partition);
            let bounds = broker.known_bounds(&last.partition);
            bounds.is_none_or(|bounds| bounds.end(broker.isolation()) > last.offset())
        };
        for ShortBatch { due, paused } in self.batches.values_mut() {
            if let Some((request, _)) =
                paused.take_if(|(_, last)| *due <= Instant::now() || may_be_full(last))
            {
                reader.seek(request, 0);
            }
        }
    }

    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.batches.remove(&(partition.topic_id, partition.partition));
    }

    pub(super) fn paused_count(&self) -> usize {
        self.paused().count()
    }

    /// Waits until [`ShortBatches::resume`] may have something to do.
    pub(super) async fn wait(&self, broker: &BrokerSession) {
        let (dues, cursors): (Vec<_>, Vec<_>) = self.paused().unzip();
        match dues.into_iter().min() {
            Some(due) => wait_for_any(broker, cursors, due.saturating_duration_since(Instant::now())).await,
            None => std::future::pending().await,
        }
    }

    fn paused(&self) -> impl Iterator<Item = (Instant, &Cursor)> {
        self.batches.values().filter_map(|batch| batch.paused.as_ref().map(|(_, last)| (batch.due, last)))
    }
}
