//! The steps with which one partition is copied.

use std::{cell::Cell, rc::Rc};

use anyhow::{anyhow, bail, ensure};

use super::Target;
use crate::{
    json::mirror::GroupOffset,
    kafka::{Bound, Kafka, KafkaError, Topic},
    output::counted,
};

/// A partition in Kafka with its copy.
pub(crate) struct Partition {
    pub(crate) topic: Topic,
    pub(crate) index: i32,
    pub(crate) target: Target,
    /// The offset in Kafka up to which records are copied.
    pub(crate) end_offset: i64,
    /// When `end_offset` was asked for, in ms since 1970.
    end_at_ms: i64,
    /// Kafka's `delete.retention.ms`; `None`: the topic is not compacted.
    pub(super) tombstone_retention_ms: Rc<Cell<Option<i64>>>,
    /// Whether this run has read `end_offset` from Kafka.
    is_end_known: bool,
    /// Whether an open transaction keeps later records from being read.
    pub(crate) is_held_back: bool,
    /// How many records this run has copied.
    pub(crate) copied_count: i64,
    /// What last became of the offsets of groups.
    pub(crate) groups: Vec<GroupOffset>,
    /// The groups whose offsets were copied without their metadata.
    pub(super) groups_without_metadata: Vec<String>,
    /// How many records are the same on both sides, once the partition has been verified.
    pub(crate) verified_count: Option<i64>,
    /// Whether this run has created the partition in mq. In a dry run it does not exist then.
    pub(super) is_new: bool,
    /// Whether the target's position is known to be current. A failed request may have been carried out.
    pub(super) is_resumed: bool,
    /// Whether the operator has been warned that the copy has other offsets than Kafka.
    pub(super) is_renumbering_reported: bool,
    /// Why the last pass has failed.
    pub(crate) error: Option<anyhow::Error>,
}

impl Partition {
    pub(super) fn new(
        topic: Topic,
        index: i32,
        target: Target,
        tombstone_retention_ms: Rc<Cell<Option<i64>>>,
        is_new: bool,
    ) -> Partition {
        Partition {
            topic,
            index,
            target,
            end_offset: 0,
            end_at_ms: 0,
            tombstone_retention_ms,
            is_end_known: false,
            is_held_back: false,
            copied_count: 0,
            groups: Vec::new(),
            groups_without_metadata: Vec::new(),
            verified_count: None,
            is_new,
            is_resumed: is_new,
            is_renumbering_reported: false,
            error: None,
        }
    }

    pub(super) fn name(&self) -> String {
        format!("{}/{}", self.topic.name, self.index)
    }

    /// Sets the end of the copy to the present end in Kafka.
    pub(crate) async fn find_end(&mut self, kafka: &Kafka) -> anyhow::Result<()> {
        self.end_at_ms = now_ms();
        let high_watermark = kafka.offset(&self.topic, self.index, Bound::HighWatermark).await?;
        self.end_offset = kafka.offset(&self.topic, self.index, Bound::LastStable).await?;
        self.is_end_known = true;
        self.is_held_back = self.end_offset < high_watermark;
        let position = self.target.position();
        ensure!(
            self.end_offset >= position.kafka_offset,
            "the partition was copied up to offset {}, but now ends at {} in Kafka, which has lost records or has \
             created the topic again; {}",
            position.kafka_offset,
            self.end_offset,
            self.target.how_to_start_over()
        );
        self.check_epoch(kafka).await?;
        self.note_if_complete();
        Ok(())
    }

    /// Begins a new copy at Kafka's log start, or checks that an old one can be continued.
    pub(super) async fn find_start(&mut self, kafka: &Kafka, dry_run: bool) -> anyhow::Result<()> {
        if self.target.has_begun() {
            return self.check_last_record(kafka).await;
        }
        let log_start = kafka.offset(&self.topic, self.index, Bound::LogStart).await?;
        self.target.start_at(log_start, dry_run).await
    }

    /// Without a time, the checkpoint is of a build that kept none, and nothing is known of the past.
    fn note_if_complete(&mut self) {
        let is_complete =
            self.target.is_empty() || self.offsets_left() == 0 || self.target.complete_at_ms().is_none();
        if is_complete && self.tombstone_retention_ms.get().is_some() {
            self.target.set_complete_at(self.end_at_ms);
        }
    }

    /// How many offsets in Kafka lie between the position and the end of the copy.
    pub(crate) fn offsets_left(&self) -> i64 {
        (self.end_offset - self.target.position().kafka_offset).max(0)
    }

    /// Records an error unless the copy had reached the last known end when Kafka deleted the topic.
    pub(super) fn note_deleted(&mut self) {
        if self.is_end_known && self.offsets_left() == 0 && !self.is_held_back {
            return;
        }
        let name = self.name();
        let first = self.target.position().kafka_offset;
        self.error = Some(anyhow!(
            "{name}: the topic was deleted in Kafka before the records from offset {first} on were copied"
        ));
    }

    /// Copies the records of one fetch. Returns what Kafka had deleted before it was copied, which is an error without
    /// `skip_deleted`.
    pub(crate) async fn copy_some(
        &mut self,
        kafka: &Kafka,
        skip_deleted: bool,
    ) -> anyhow::Result<Option<String>> {
        let kafka_offset = self.target.position().kafka_offset;
        match kafka.read(&self.topic, self.index, kafka_offset..self.end_offset).await {
            Ok(chunk) => {
                if chunk.leader_epoch != self.target.leader_epoch() {
                    self.check_epoch(kafka).await?;
                }
                let missed = self.missed_tombstones(&chunk, now_ms());
                if let Some(missed) = missed.as_ref().filter(|_| !skip_deleted) {
                    bail!(
                        "{missed}; --skip-deleted continues anyway, or {}",
                        self.target.how_to_start_over()
                    );
                }
                self.target.write(&chunk).await?;
                self.copied_count += chunk.records.len() as i64;
                self.note_if_complete();
                Ok(missed)
            }
            Err(KafkaError::OutOfRange) => self.pass_deleted(kafka, skip_deleted).await,
            Err(error) => Err(error.into()),
        }
    }

    /// Goes on at Kafka's log start, which has overtaken the copy. Returns the loss, if it is one.
    async fn pass_deleted(&mut self, kafka: &Kafka, skip_deleted: bool) -> anyhow::Result<Option<String>> {
        let kafka_offset = self.target.position().kafka_offset;
        let log_start = self.log_start_after(kafka, kafka_offset).await?;
        let loss = format!("skipped {} that Kafka has deleted", counted(log_start - kafka_offset, "offset"));
        // A copy that has not begun gets no gap by beginning later.
        if !self.target.has_begun() {
            self.target.start_at(log_start, false).await?;
            return Ok(Some(loss));
        }

        let is_purged = self.is_purged(kafka, log_start).await?;
        ensure!(
            is_purged || skip_deleted,
            "Kafka has deleted the offsets {kafka_offset} to {} before they were copied; --skip-deleted continues \
             without them",
            log_start - 1
        );
        self.target.skip_deleted(log_start).await?;
        Ok((!is_purged).then_some(loss))
    }

    /// The log start in Kafka, after `offset` was out of range. Fails if the offset was beyond the end instead.
    pub(super) async fn log_start_after(&self, kafka: &Kafka, offset: i64) -> anyhow::Result<i64> {
        let log_start = kafka.offset(&self.topic, self.index, Bound::LogStart).await?;
        ensure!(
            log_start > offset,
            "the partition no longer reaches offset {offset} in Kafka, which has lost records; {}",
            self.target.how_to_start_over()
        );
        Ok(log_start)
    }
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}
