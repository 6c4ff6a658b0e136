//! Restores one partition. A tiered topic gets copies of its final objects; all other batches are appended with their old
//! offsets and append times. Padding fills the offsets between them.

use super::Run;
use crate::archive::Listing;
use crate::leader::Leader;
use crate::object::despite_bad_downloads;
use crate::saved::{self, Piece};
use crate::{Archive, ArchiveError, Built};
use futures::StreamExt;
use mq_model::archive::{Object, ObjectName, SavedPartition, Seal, TimedBatch};
use mq_model::config::TopicConfig;
use mq_model::image::{Gap, PartitionInfo, Topic};
use mq_queues::QueueState;
use mq_types::batch::Batch;
use mq_types::{Offset, QuorumId};
use std::ops::Range;

/// The objects that stay in the store. Above the last stable offset, their flags may tell of transactions that ended after
/// the backup.
pub(super) fn copied_objects(topic: &Topic, saved: &SavedPartition) -> Vec<Object> {
    let last_stable = saved.cut.map_or(0, |cut| cut.last_stable);
    if !TopicConfig::is_tiered(&topic.configs) || last_stable <= saved.log_start {
        return Vec::new();
    }
    let mut finals = Vec::from_iter(saved::needed(saved).filter(|object| object.is_final).copied());
    Object::truncate(&mut finals, Offset(last_stable));
    finals
}

pub(super) struct Loader<'a> {
    pub(super) run: &'a Run<'a>,
    pub(super) old: &'a Topic,
    pub(super) new: &'a Topic,
    pub(super) saved: &'a SavedPartition,
    /// The partition of the new topic.
    pub(super) partition: &'a PartitionInfo,
    /// The copies of [`copied_objects`] in the cluster's own archive.
    pub(super) finals: Vec<Object>,
}

impl<'a> Loader<'a> {
    /// Copies the partition's object with this number, unless `stored` shows that an earlier run has done so.
    pub(super) async fn copy(
        &self,
        own: &Archive,
        stored: &Listing,
        number: u64,
        original: Object,
    ) -> Result<Object, ArchiveError> {
        let quorum = self.partition.quorum;
        let name = ObjectName { term: ObjectName::RESTORED_TERM, number, salt: self.run.restore.token };
        let copy = Object { name, ..original };
        if stored.get(&copy.id(quorum)) == Some(&copy.size_bytes) {
            self.count_done(original.size_bytes);
            return Ok(copy);
        }

        let mut built = self.download(original).await?;
        built.object = Object { name, reached_ms: original.reached_ms, ..built.object };
        let copy = own.upload(quorum, built, 0).await?;
        self.count_progress(original.size_bytes);
        Ok(copy)
    }

    async fn download(&self, original: Object) -> Result<Built, ArchiveError> {
        let quorum = QuorumId(self.saved.quorum);
        let error = match despite_bad_downloads(|| self.run.source.download(quorum, original)).await {
            Ok(built) => return Ok(built),
            Err(error) => error,
        };
        self.check_may_skip(error).await?;
        let (built, lost) = self.run.source.salvage(quorum, original).await?;
        self.record_gaps(lost).await?;
        Ok(built)
    }

    pub(super) async fn load(self) -> Result<(), ArchiveError> {
        let end = Offset(saved::end_offset(self.saved));
        let stored_below = Offset(self.finals.last().map_or(0, |last| last.end_offset));
        let mut next = self.leader().next_offset().await?;
        let loaded =
            saved::needed(self.saved).skip(self.finals.len()).filter(|object| object.end_offset <= next.0);
        self.count_done(loaded.map(|object| object.size_bytes).sum());

        let mut pieces = saved::pieces(self.run.source, self.saved, next.max(stored_below));
        let mut appended_at_ms = None;
        while next < end
            && let Some(Piece { offsets, frames }) = pieces.next().await
        {
            let frames = match frames {
                Ok(frames) => frames,
                Err(error) => {
                    self.check_may_skip(error).await?;
                    self.record_gaps(vec![offsets]).await?;
                    continue;
                }
            };
            let mut batches = Vec::new();
            for frame in frames {
                pad(&mut batches, next..frame.batch.base_offset(), frame.appended_at_ms);
                batches
                    .push(TimedBatch { batch: frame.batch.to_bytes(), appended_at_ms: frame.appended_at_ms });
                next = frame.batch.end_offset();
                appended_at_ms = Some(frame.appended_at_ms);
            }
            self.append(batches, next).await?;
        }

        let latest_ms = saved::needed(self.saved).map(|object| object.latest_appended_at_ms).max();
        let mut padding = Vec::new();
        pad(&mut padding, next..end, appended_at_ms.or(latest_ms).unwrap_or(0));
        self.append(padding, end).await?;

        let queues = self.queues(end)?.into();
        let seal =
            Seal { end_offset: end.0, log_start: self.saved.log_start, queues, finals: self.finals.clone() };
        self.leader().seal(seal).await
    }

    /// Returns the error, unless it is damage that the operator has asked to skip.
    async fn check_may_skip(&self, error: ArchiveError) -> Result<(), ArchiveError> {
        if !error.is_damage() {
            return Err(error);
        }
        // A store that has just been unmounted lacks all objects, and none of them is lost.
        self.run.source.summary(self.run.restore.backup.id()).await?.ok_or(ArchiveError::NoSuchBackup)?;
        if !self.run.restore.skips_damage {
            return Err(ArchiveError::RestoreMetDamage { cause: error.into() });
        }
        tracing::warn!("{error}");
        Ok(())
    }

    async fn record_gaps(&self, lost: Vec<Range<u64>>) -> Result<(), ArchiveError> {
        let kept = lost.into_iter().map(|offsets| offsets.start.max(self.saved.log_start)..offsets.end);
        let gaps = kept.filter(|offsets| !offsets.is_empty()).map(|offsets| Gap {
            topic: self.new.name.clone(),
            partition: self.partition.id.0,
            base_offset: offsets.start,
            end_offset: Some(offsets.end),
        });
        self.run.record_gaps(gaps.collect()).await
    }

    fn queues(&self, end: Offset) -> Result<Vec<u8>, ArchiveError> {
        let new_ids =
            self.old.queues.iter().filter_map(|(group, old)| Some((old.id, self.new.queues.get(group)?.id)));
        let renumbered = QueueState::renumbered(&self.saved.queues, &new_ids.collect(), end);
        renumbered.ok_or_else(|| ArchiveError::QueuesCorrupt { topic: self.old.name.clone() })
    }

    async fn append(&self, batches: Vec<TimedBatch>, end: Offset) -> Result<(), ArchiveError> {
        if !batches.is_empty() {
            let size_bytes = batches.iter().map(|timed| timed.batch.len() as u64).sum();
            self.leader().load(batches, end).await?;
            self.count_progress(size_bytes);
        }
        Ok(())
    }

    fn leader(&self) -> Leader<'a> {
        self.run.cluster.leader(self.partition.quorum)
    }

    fn count_done(&self, size_bytes: u64) {
        self.run.cluster.report(&mut |status| status.restore.done_bytes += size_bytes);
    }

    /// No earlier run has come so far, so the restore is not stuck, however many runs have failed.
    fn count_progress(&self, size_bytes: u64) {
        self.run.cluster.report(&mut |status| {
            status.restore.done_bytes += size_bytes;
            status.restore.failures_count = 0;
            status.restore.problem.clear();
        });
    }
}

fn pad(batches: &mut Vec<TimedBatch>, offsets: Range<Offset>, appended_at_ms: i64) {
    for base in (offsets.start.0..offsets.end.0).step_by(Batch::SPAN_MAX_COUNT as usize) {
        let batch =
            Batch::padding(Offset(base), (offsets.end.0 - base).min(Batch::SPAN_MAX_COUNT.into()) as u32);
        batches.push(TimedBatch { batch: batch.to_bytes(), appended_at_ms });
    }
}
