//! Restores one partition. A tiered topic gets copies of its final objects; all other batches are appended with their old
//! offsets and append times. Padding fills the offsets between them.

use super::Run;
use crate::archive::Listing;
use crate::leader::Leader;
use crate::transfer::padding;
use crate::{Archive, ArchiveError, saved};
use mq_model::archive::{Object, ObjectName, SavedPartition, Seal, Transfer};
use mq_model::config::TopicConfig;
use mq_model::image::{Gap, PartitionInfo, Topic};
use mq_queues::QueueState;
use mq_types::{Offset, QuorumId};
use std::ops::Range;

/// One transfer reads at most so many objects, and no further one once it has so many bytes.
const TRANSFER_OBJECTS_COUNT_MAX: usize = 16;
const TRANSFER_BYTES: u64 = 8 << 20;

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

pub(crate) struct Loader<'a> {
    pub(super) run: &'a Run<'a>,
    pub(super) old: &'a Topic,
    pub(crate) new: &'a Topic,
    pub(crate) saved: &'a SavedPartition,
    /// The partition of the new topic.
    pub(crate) partition: &'a PartitionInfo,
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
        let mut copy = Object { name, ..original };
        if stored.get(&copy.id(quorum)) == Some(&copy.size_bytes) {
            self.count_done(original.size_bytes);
            return Ok(copy);
        }

        let transfer = Transfer { copy_name: Some(name), ..self.transfer_of(&[original]) };
        if let Some(problem) = self.leader().transfer(transfer).await?.problem {
            self.check_may_skip(problem.into()).await?;
            let (mut built, lost) = self.run.source.salvage(QuorumId(self.saved.quorum), original).await?;
            self.record_gaps(lost).await?;
            built.object = Object { name, reached_ms: original.reached_ms, ..built.object };
            copy = own.upload(quorum, built, 0).await?;
        }
        self.count_progress(original.size_bytes);
        Ok(copy)
    }

    pub(super) async fn load(self) -> Result<(), ArchiveError> {
        let next = self.leader().next_offset().await?;
        self.load_records(next).await?;
        self.leader().seal(self.seal()?).await
    }

    /// Extends a log that ends at `next` to the end of the backup.
    pub(crate) async fn load_records(&self, mut next: Offset) -> Result<(), ArchiveError> {
        self.count_loaded(next);
        let end = Offset(saved::end_offset(self.saved));
        let needed = Vec::from_iter(saved::needed(self.saved).copied());
        let mut from_offset = next.0.max(self.finals.last().map_or(0, |last| last.end_offset));
        let mut appended_at_ms = needed.iter().map(|object| object.latest_appended_at_ms).max();
        while from_offset < end.0
            && let objects @ [.., last] = next_objects(&needed, from_offset)
        {
            let transfer = Transfer { next_offset: next.0, from_offset, ..self.transfer_of(objects) };
            let done = self.leader().transfer(transfer).await?;
            (next, from_offset) = (Offset(done.next_offset), last.end_offset);
            appended_at_ms = done.appended_at_ms.or(appended_at_ms);
            if done.size_bytes > 0 {
                self.count_progress(done.size_bytes);
            }
            if let Some(problem) = done.problem {
                self.check_may_skip(problem.into()).await?;
                let unread = done.unread_base_offset..done.unread_end_offset;
                from_offset = unread.end;
                self.record_gaps(vec![unread]).await?;
            }
        }
        if next < end {
            self.leader().load(padding(next..end, appended_at_ms.unwrap_or(0)).collect(), end).await?;
        }
        Ok(())
    }

    pub(crate) fn seal(&self) -> Result<Seal, ArchiveError> {
        let end_offset = saved::end_offset(self.saved);
        Ok(Seal {
            end_offset,
            log_start: self.saved.log_start,
            queues: self.queues(Offset(end_offset))?.into(),
            finals: self.finals.clone(),
            keys: self.saved.keys.clone(),
            ticks: self.saved.ticks.clone(),
            ..Seal::default()
        })
    }

    fn transfer_of(&self, objects: &[Object]) -> Transfer {
        let SavedPartition { quorum, log_start, cut, .. } = *self.saved;
        let (objects, left_out) = (objects.to_vec(), self.saved.left_out.clone());
        Transfer {
            archive_id: self.run.source.id.clone(),
            saved: SavedPartition { quorum, objects, log_start, cut, left_out, ..SavedPartition::default() },
            adopts_transactions: self.run.restore.standby.is_some(),
            ..Transfer::default()
        }
    }

    /// Returns the error, unless it is damage that the operator has asked to skip.
    async fn check_may_skip(&self, error: ArchiveError) -> Result<(), ArchiveError> {
        if !error.is_damage() || self.run.restore.standby.is_some() {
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
        super::record_gaps(self.run.cluster, self.run.restore, &Vec::from_iter(gaps)).await
    }

    fn queues(&self, end: Offset) -> Result<Vec<u8>, ArchiveError> {
        let new_ids =
            self.old.queues.iter().filter_map(|(group, old)| Some((old.id, self.new.queues.get(group)?.id)));
        let renumbered = QueueState::renumbered(&self.saved.queues, &new_ids.collect(), end);
        let mut queues =
            renumbered.ok_or_else(|| ArchiveError::QueuesCorrupt { topic: self.old.name.clone() })?;
        // Clients stay away during a restore, so an auto-delete queue would end before its consumers are back. They follow a
        // promotion as they would a restart.
        if self.run.restore.standby.is_none() {
            queues.forget_subscribers();
        }
        Ok(queues.encode())
    }

    pub(crate) fn leader(&self) -> Leader<'a> {
        self.run.cluster.leader(self.partition.quorum)
    }

    /// Counts the objects that a log which ends at `next` has already.
    pub(crate) fn count_loaded(&self, next: Offset) {
        let loaded = saved::needed(self.saved).skip(self.finals.len()).filter(|it| it.end_offset <= next.0);
        self.count_done(loaded.map(|object| object.size_bytes).sum());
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

/// The objects for one transfer from this offset on.
fn next_objects(needed: &[Object], from_offset: u64) -> &[Object] {
    let later = &needed[needed.partition_point(|object| object.end_offset <= from_offset)..];
    let mut size_bytes = 0;
    let taken = later.iter().take(TRANSFER_OBJECTS_COUNT_MAX).take_while(|object| {
        let has_room = size_bytes < TRANSFER_BYTES;
        size_bytes = object.size_bytes.saturating_add(size_bytes);
        has_room
    });
    &later[..taken.count()]
}
