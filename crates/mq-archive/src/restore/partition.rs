//! Restores one partition. A tiered topic gets copies of its final objects; all other batches are appended with their old
//! offsets and append times. Padding fills the offsets between them.

use crate::{Archive, ArchiveError, Cluster, restored_frames, saved};
use futures::TryStreamExt;
use mq_engine::archive::{Load, Object, ObjectName, Reply, Request, SavedPartition, Seal, TimedBatch};
use mq_engine::controller::{Topic, TopicConfig};
use mq_engine::queues::QueueState;
use mq_types::batch::Batch;
use mq_types::{Offset, QuorumId};
use std::collections::BTreeMap;

/// The most offsets that a batch can take.
const SPAN_COUNT_MAX: u64 = i32::MAX as u64;

/// The objects that stay in the store. Above the last stable offset, their flags may tell of transactions that ended after the cut.
pub(super) fn copied_objects(topic: &Topic, saved: &SavedPartition) -> Vec<Object> {
    let stable = saved
        .cut
        .map(|cut| cut.last_stable)
        .filter(|end| *end > saved.log_start && TopicConfig::is_tiered(&topic.configs));
    let mut finals = Vec::from_iter(saved::needed(saved).filter(|object| object.is_final).copied());
    Object::truncate(&mut finals, Offset(stable.unwrap_or(0)));
    finals
}

pub(super) struct Loader<'a> {
    pub(super) cluster: &'a dyn Cluster,
    pub(super) source: &'a Archive,
    pub(super) token: u64,
    pub(super) old: &'a Topic,
    pub(super) new: &'a Topic,
    pub(super) saved: &'a SavedPartition,
    pub(super) quorum: QuorumId,
}

impl Loader<'_> {
    /// Each object to copy, and its copy.
    pub(super) fn copies(&self) -> Vec<(Object, Object)> {
        let name = |number| ObjectName { term: ObjectName::RESTORED_TERM, number, salt: self.token };
        (0..)
            .zip(copied_objects(self.old, self.saved))
            .map(|(number, it)| (it, Object { name: name(number), ..it }))
            .collect()
    }

    pub(super) async fn copy(
        &self,
        own: &Archive,
        stored: &BTreeMap<(QuorumId, ObjectName), u64>,
        (original, copy): (Object, Object),
    ) -> Result<(), ArchiveError> {
        let is_new = stored.get(&(self.quorum, copy.name)) != Some(&copy.size_bytes);
        if is_new {
            let mut built = self.source.download(QuorumId(self.saved.quorum), original).await?;
            built.object = copy;
            own.upload(self.quorum, built).await?;
        }
        self.count(copy.size_bytes, is_new);
        Ok(())
    }

    pub(super) async fn load(self) -> Result<(), ArchiveError> {
        let finals = Vec::from_iter(self.copies().into_iter().map(|(_, copy)| copy));
        let (stored_below, end) = (
            finals.last().map_or(0, |last| last.end_offset),
            Offset(self.saved.cut.unwrap_or_default().end_offset),
        );
        let Reply::NextOffset(next) = self.ask(Request::Load(Load::default())).await? else {
            return Err(interrupted());
        };
        let loaded = saved::needed(self.saved).skip(finals.len()).filter(|object| object.end_offset <= next);
        self.count(loaded.map(|object| object.size_bytes).sum(), false);
        let mut blocks = restored_frames(self.source, self.saved, Offset(next.max(stored_below)));
        let (mut next, mut appended_at_ms) = (Offset(next), None);
        while next < end
            && let Some(frames) = blocks.try_next().await?
        {
            let mut batches = Vec::new();
            for frame in frames {
                fill(&mut batches, next..frame.batch.base_offset(), frame.appended_at_ms);
                batches
                    .push(TimedBatch { batch: frame.batch.to_bytes(), appended_at_ms: frame.appended_at_ms });
                (next, appended_at_ms) = (frame.batch.end_offset(), Some(frame.appended_at_ms));
            }
            self.append(batches, next).await?;
        }
        let mut batches = Vec::new();
        let latest_ms = saved::needed(self.saved).map(|object| object.latest_appended_at_ms).max();
        fill(&mut batches, next..end, appended_at_ms.or(latest_ms).unwrap_or(0));
        self.append(batches, end).await?;
        let seal = Seal {
            end_offset: end.0,
            log_start: self.saved.log_start,
            queues: self.queues(end)?.into(),
            finals,
        };
        (self.ask(Request::Seal(seal)).await? == Reply::Done(())).then_some(()).ok_or_else(interrupted)
    }

    fn queues(&self, end: Offset) -> Result<Vec<u8>, ArchiveError> {
        let new_ids =
            self.old.queues.iter().filter_map(|(group, old)| Some((old.id, self.new.queues.get(group)?.id)));
        let renumbered = QueueState::renumbered(&self.saved.queues, &new_ids.collect(), end);
        renumbered.ok_or_else(|| {
            ArchiveError::Damaged(format!("the queues of topic {:?} cannot be read", self.old.name))
        })
    }

    async fn append(&self, batches: Vec<TimedBatch>, end: Offset) -> Result<(), ArchiveError> {
        let size_bytes = batches.iter().map(|timed| timed.batch.len() as u64).sum();
        if size_bytes > 0 && self.ask(Request::Load(Load { batches })).await? != Reply::NextOffset(end.0) {
            return Err(interrupted());
        }
        self.count(size_bytes, size_bytes > 0);
        Ok(())
    }

    async fn ask(&self, request: Request) -> Result<Reply, ArchiveError> {
        self.cluster.ask(self.quorum, request).await?.ok_or_else(interrupted)
    }

    /// `is_new`: no earlier attempt has come so far.
    fn count(&self, size_bytes: u64, is_new: bool) {
        self.cluster.report(&mut |status| {
            status.restore.done_bytes += size_bytes;
            if is_new {
                (status.restore.failures_count, status.restore.problem) = Default::default();
            }
        });
    }
}

fn interrupted() -> ArchiveError {
    ArchiveError::Unavailable("a leader has changed during the restore".to_owned())
}

fn fill(batches: &mut Vec<TimedBatch>, offsets: std::ops::Range<Offset>, appended_at_ms: i64) {
    for base in (offsets.start.0..offsets.end.0).step_by(SPAN_COUNT_MAX as usize) {
        let batch = Batch::padding(Offset(base), SPAN_COUNT_MAX.min(offsets.end.0 - base) as u32);
        batches.push(TimedBatch { batch: batch.to_bytes(), appended_at_ms });
    }
}
