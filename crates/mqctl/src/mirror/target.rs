//! Appends the records of a Kafka partition to a partition of mq exactly once, whenever the program is killed.
//!
//! The *checkpoint* says which offset in Kafka belongs to the end of the partition in mq. It is the metadata of a
//! committed offset of the group [`GROUP`]. A batch and the checkpoint cannot be written together, so each batch takes
//! two steps:
//!
//! 1. The batch is *announced* in the checkpoint, with a checksum and the position after it.
//! 2. The batch is appended, on condition that the partition still ends where the checkpoint says.
//!
//! So the partition ends either at the checkpoint or after one announced batch, and anything else is the work of
//! another writer. To tell which, Kafka is not asked: it may have compacted or deleted the records since.
//!
//! Records keep their offsets because a batch repeats the gaps before and between them. Padding fills any other gap.

use std::{ops::Range, rc::Rc};

use anyhow::{Context, bail, ensure};
use mq_client::{
    BatchBuilder, ClientError, NewRecord,
    v1::{self, ErrorReason},
};
use mq_types::{Batch, Compression, Offset, batch::Record};

use super::{
    checkpoint::{ANNOUNCED_COUNT_MAX, Announcement, Checkpoint, GROUP, OwnCommits, Position, checksum},
    destination::{ATTEMPTS_MAX, Destination, pause_after},
};
use crate::kafka::Chunk;

/// How old the stored time of a complete copy may get while nothing else changes, in ms.
const COMPLETE_AT_SLACK_MS: i64 = 60_000;
const SPAN_MAX_COUNT: i64 = Batch::SPAN_MAX_COUNT as i64;
/// How much a gap can add to the next record: four bytes to its offset delta, and one to its length.
const GAP_BYTES_MAX: usize = 5;

/// A batch that is announced, and may be appended.
#[derive(Debug)]
pub struct AnnouncedBatch {
    request: v1::ProduceRequest,
    after: Position,
}

/// A partition of mq that is the copy of one in Kafka.
pub struct Target {
    topic: Rc<Destination>,
    index: i32,
    checkpoint: Checkpoint,
    /// The position that was committed last; `None`: no run has got that far.
    saved: Option<Position>,
    saved_complete_at_ms: Option<i64>,
    /// Whether the user lacked the permission to move the log start to where it is in Kafka.
    pub(super) is_untrimmed: bool,
}

impl Target {
    /// A target to which nothing was copied. `origin` is the id of the Kafka cluster, followed by that of the topic if
    /// it has one.
    pub fn new(topic: Rc<Destination>, index: i32, origin: String) -> Target {
        let checkpoint = Checkpoint { origin, ..Checkpoint::default() };
        Target { topic, index, checkpoint, saved: None, saved_complete_at_ms: None, is_untrimmed: false }
    }

    /// Finds out how far earlier runs have come. Changes nothing in mq.
    pub async fn resume(&mut self) -> anyhow::Result<()> {
        if let Some(committed) = self.committed(GROUP).await? {
            let stored = Checkpoint::parse(&committed.metadata)?;
            // A topic gets an id when Kafka is upgraded to 2.8, and is still the same topic.
            ensure!(
                self.checkpoint.origin.starts_with(&stored.origin),
                "the copy is of another cluster, or the topic was deleted and created again in Kafka ({} then, {} \
                 now); {}",
                stored.origin,
                self.checkpoint.origin,
                self.how_to_start_over()
            );
            self.saved = Some(stored.position);
            self.saved_complete_at_ms = stored.complete_at_ms;
            self.checkpoint = Checkpoint { origin: std::mem::take(&mut self.checkpoint.origin), ..stored };
        }
        self.find_announced().await.map(drop)
    }

    /// How far the partition is copied.
    pub fn position(&self) -> Position {
        self.checkpoint.position
    }

    /// Whether the copy has begun, even if there were no records yet.
    pub(super) fn has_begun(&self) -> bool {
        self.saved.is_some() && !self.checkpoint.is_starting
    }

    /// Whether it is certain that no record has been copied.
    pub(super) fn is_empty(&self) -> bool {
        self.position().mq_offset == 0 || !self.has_begun()
    }

    /// The leader epoch in Kafka of the last batch that was read.
    pub(super) fn leader_epoch(&self) -> Option<i32> {
        self.checkpoint.leader_epoch
    }

    pub(super) fn complete_at_ms(&self) -> Option<i64> {
        self.checkpoint.complete_at_ms
    }

    /// Notes that no key in the copy was deleted in Kafka before this time, unless its tombstone is in the copy too.
    pub(super) fn set_complete_at(&mut self, at_ms: i64) {
        self.checkpoint.complete_at_ms = Some(at_ms);
    }

    /// Whether every record so far has the offset that it has in Kafka.
    pub fn keeps_offsets(&self) -> bool {
        self.position().kafka_offset == self.position().mq_offset
    }

    /// Whether Kafka's gaps are repeated in mq. Gaps are of no use once records have been renumbered.
    fn keeps_gaps(&self) -> bool {
        self.topic.accepts_gaps && self.keeps_offsets()
    }

    /// Begins the copy at Kafka's log start. A dry run changes only the position.
    pub(super) async fn start_at(&mut self, log_start: i64, dry_run: bool) -> anyhow::Result<()> {
        assert!(!self.has_begun(), "only a partition without records is trimmed");
        if !self.keeps_gaps() || log_start == 0 {
            return self.skip_to(log_start).await;
        }
        if dry_run {
            self.move_to(Position::same(log_start));
            return Ok(());
        }

        self.checkpoint.is_starting = true;
        self.skip_to(log_start).await?;
        // Kafka's log start can move back when its leader changes.
        match self.topic.trim(self.index, self.position().mq_offset).await {
            Err(error) if error.reason() == ErrorReason::Forbidden => self.is_untrimmed = true,
            trimmed => trimmed.context("could not move the log start")?,
        }
        Ok(())
    }

    /// Goes on at Kafka's log start, without the records before it.
    pub(super) async fn skip_deleted(&mut self, log_start: i64) -> anyhow::Result<()> {
        // The epoch may have ended among the deleted records, which would look like a truncation.
        self.checkpoint.leader_epoch = None;
        self.skip_to(log_start).await
    }

    /// Moves on to this offset, before which Kafka has no more records.
    async fn skip_to(&mut self, kafka_offset: i64) -> anyhow::Result<()> {
        while self.keeps_gaps() && self.position().mq_offset < kafka_offset {
            let base = self.position().mq_offset;
            let span = SPAN_MAX_COUNT.min(kafka_offset - base);
            let padding = Batch::padding(Offset(0), span as u32);
            let batch = self.announce_batch(&padding, &[], Position::same(base + span)).await?;
            self.append(batch).await?;
        }
        self.checkpoint.position.skip_to(kafka_offset);
        Ok(())
    }

    /// Appends the records of a chunk that was read from the position on.
    pub async fn write(&mut self, chunk: &Chunk) -> anyhow::Result<()> {
        self.checkpoint.leader_epoch = chunk.leader_epoch;
        loop {
            let position = self.position();
            let copied =
                chunk.records.partition_point(|record| record.offset.as_i64() < position.kafka_offset);
            let Some(first) = chunk.records.get(copied) else { return self.skip_to(chunk.next_offset).await };
            if first.offset.as_i64() - position.kafka_offset >= SPAN_MAX_COUNT {
                self.skip_to(first.offset.as_i64()).await?;
                continue;
            }
            let batch = self.announce(&chunk.records[copied..], chunk.compression).await?;
            self.append(batch).await?;
        }
    }

    /// Step 1: announces a batch of the first of `records`, and of as many more as fit.
    pub async fn announce(
        &mut self,
        records: &[Record],
        compression: Compression,
    ) -> anyhow::Result<AnnouncedBatch> {
        let base_offset = self.keeps_gaps().then_some(self.position().mq_offset);
        let batch = build(records, base_offset, self.topic.batch_bytes_max)?.finish(compression);
        let records = &records[..batch.record_count() as usize];
        let after = match base_offset {
            Some(base_offset) => Position::same(base_offset + i64::from(batch.span())),
            None => self.position().after(records),
        };
        self.checkpoint.is_starting = false;
        self.announce_batch(&batch, records, after).await
    }

    async fn announce_batch(
        &mut self,
        batch: &Batch,
        records: &[Record],
        after: Position,
    ) -> anyhow::Result<AnnouncedBatch> {
        let announcement = Announcement { checksum: checksum(records), after, count: Some(records.len()) };
        let announced = &mut self.checkpoint.announced;
        announced.retain(|earlier| *earlier != announcement);
        if announced.len() >= ANNOUNCED_COUNT_MAX {
            announced.remove(0);
        }
        announced.push(announcement);
        self.commit_checkpoint().await?;

        let v1::TopicPartition { topic, partition, topic_id } = self.topic.partition(self.index);
        let request = v1::ProduceRequest {
            topic,
            topic_id,
            partition: Some(partition),
            kafka_batch: batch.to_bytes(),
            expected_next_offset: Some(self.position().mq_offset),
            ..Default::default()
        };
        Ok(AnnouncedBatch { request, after })
    }

    /// Step 2: appends the batch, unless one that an earlier run has announced gets there first. The position says
    /// which records the partition has then.
    pub async fn append(&mut self, batch: AnnouncedBatch) -> anyhow::Result<()> {
        let mut attempt = 1;
        while let Err(error) = self.topic.client.produce(batch.request.clone()).await {
            if error.reason() == ErrorReason::BatchTooLarge {
                let topic = &self.topic.name;
                return Err(error).context(format!(
                    "mqctl topic alter {topic} --set max.message.bytes=N raises the limit"
                ));
            }
            let may_have_grown =
                error.outcome_unknown() || error.reason() == ErrorReason::UnexpectedNextOffset;
            if !may_have_grown || attempt == ATTEMPTS_MAX {
                let kafka_offset = self.position().kafka_offset;
                return Err(error)
                    .context(format!("could not append Kafka's records from offset {kafka_offset} on"));
            }
            pause_after(attempt).await;
            attempt += 1;
            if self.find_announced().await? {
                return Ok(());
            }
        }
        self.move_to(batch.after);
        Ok(())
    }

    /// Commits the position if it has moved. A later run then need not look for the last batch, which retention or
    /// compaction may have changed by then.
    pub async fn save(&mut self) -> anyhow::Result<()> {
        let is_stale =
            self.complete_at_ms() > self.saved_complete_at_ms.map(|at_ms| at_ms + COMPLETE_AT_SLACK_MS);
        let was_starting = std::mem::take(&mut self.checkpoint.is_starting);
        if self.saved != Some(self.position()) || is_stale || was_starting {
            self.commit_checkpoint().await?;
        }
        Ok(())
    }

    fn move_to(&mut self, position: Position) {
        self.checkpoint.position = position;
        self.checkpoint.announced.clear();
    }

    /// Returns whether an announced batch was appended, and moves the position behind it. Fails if the partition has
    /// other records after the position.
    async fn find_announced(&mut self) -> anyhow::Result<bool> {
        let (expected, end) = (self.position().mq_offset, self.topic.end(self.index).await?);
        if end == expected {
            return Ok(false);
        }
        ensure!(
            end > expected,
            "the copy has reached offset {expected}, but the partition in mq ends at {end}; {}",
            self.how_to_start_over()
        );
        let mut candidates = self.checkpoint.announced.clone();
        candidates.retain(|batch| batch.after.mq_offset == end);
        if !candidates.is_empty() {
            let (mut records, mut next) = (Vec::<Record>::new(), expected);
            while next < end {
                let chunk = Box::pin(self.read(next..end)).await?;
                records.extend(chunk.records);
                next = chunk.next_offset;
            }
            // If mq has compacted or deleted some of the records, the batch's end is all that is left to go by.
            let found = checksum(&records);
            let span = (end - expected) as usize;
            candidates.retain(|batch| batch.checksum == found || records.len() < batch.count.unwrap_or(span));
            candidates.sort_by_key(|batch| (batch.checksum != found, batch.after.kafka_offset));
        }
        let Some(batch) = candidates.first() else {
            bail!(
                "somebody else has written to the partition in mq: the copy ends at offset {expected}, the partition \
                 at {end}; name only other topics, or {}",
                self.how_to_start_over()
            );
        };
        self.move_to(batch.after);
        Ok(true)
    }

    pub(super) async fn read(&self, offsets: Range<i64>) -> anyhow::Result<Chunk> {
        self.topic.read(self.index, offsets).await
    }

    pub(super) async fn committed(&self, group: &str) -> Result<Option<v1::CommittedOffset>, ClientError> {
        self.topic.committed(self.index, group).await
    }

    pub(super) async fn commit(
        &self,
        group: &str,
        next_offset: i64,
        metadata: String,
    ) -> Result<(), ClientError> {
        self.topic.commit(self.index, group, next_offset, metadata).await
    }

    pub(super) fn own_commits(&self) -> &OwnCommits {
        &self.checkpoint.own_commits
    }

    /// Records that the mirror is about to make this commit for a group, in place of the `present` one.
    pub(super) async fn announce_commit(
        &mut self,
        group: &str,
        present: Option<&v1::CommittedOffset>,
        next_offset: i64,
        metadata: &str,
    ) -> anyhow::Result<()> {
        self.checkpoint.own_commits.add(group, present, next_offset, metadata);
        self.commit_checkpoint().await
    }

    async fn commit_checkpoint(&mut self) -> anyhow::Result<()> {
        let metadata = serde_json::to_string(&self.checkpoint)?;
        let committed = self.commit(GROUP, self.position().mq_offset, metadata).await;
        committed.with_context(|| format!("could not commit the checkpoint in the group {GROUP}"))?;
        self.saved = Some(self.position());
        self.saved_complete_at_ms = self.complete_at_ms();
        Ok(())
    }

    pub(super) fn how_to_start_over(&self) -> String {
        format!("to copy the topic from scratch, first run: mqctl topic delete {}", self.topic.name)
    }
}

/// Adds the first record to a batch, and as many more as fit. With a `base_offset`, they keep their distance from it.
fn build(records: &[Record], base_offset: Option<i64>, bytes_max: usize) -> anyhow::Result<BatchBuilder> {
    let mut builder = BatchBuilder::new();
    for (number, record) in (0..).zip(records) {
        let headers = Vec::from_iter(
            record.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref())),
        );
        let new = NewRecord {
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };

        let offset_delta = base_offset.map_or(number, |base| record.offset.as_i64() - base);
        let size_bytes =
            builder.size_bytes_with(&new) + if offset_delta > number { GAP_BYTES_MAX } else { 0 };
        if number > 0 && (size_bytes > bytes_max || offset_delta >= SPAN_MAX_COUNT) {
            break;
        }
        builder.skip_to(offset_delta.try_into()?);
        builder.push(&new).with_context(|| format!("the record at offset {} in Kafka", record.offset))?;
    }
    Ok(builder)
}
