//! What backups and tiered topics promise. That both tiers read the same is judged like any fetch, by the checker.
//!
//! | rule | |
//! |---|---|
//! | A1 | The store has every object that a leader or a kept backup lists. |
//! | A2 | A leader with complete state lists objects for all that it has evicted. |
//! | A3 | A backup has all that was committed before it began, and only committed records, or names the partition that it lacks. |
//! | A4 | Each transaction is wholly in a complete backup or out of it, with its offsets. |
//! | A5 | A backup skips no work: it has all that was committed before a record that its groups or queues know. |
//! | A6 | A restored topic has the records of its backup, on each replica. |
//! | A7 | After the faults, backups and restores end, and the store has only objects that are listed. |
//! | A8 | Nothing is deleted after the claim of a clone was seen. |
//! | A9 | A partition reads whole again after all its replicas have lost their lists. |

use super::records;
use super::store::{LOGS, Objects, PACKS, at_once};
use crate::broker::Process;
use crate::clients::{Books, COMPANION, LEDGER};
use crate::committed_batches::CommittedBatches;
use crate::sometimes;
use futures::TryStreamExt;
use mq_archive::{Manifest, restored_frames};
use mq_engine::{Completeness, PartitionView};
use mq_model::archive::Object;
use mq_model::config::TopicConfig;
use mq_model::image::{Backup, Image, Restore, Topic};
use mq_types::store::Stored;
use mq_types::{Batch, Offset, QuorumId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// The group that commits only offsets which it could have read.
pub(super) const READER: &str = "reader";

#[derive(Debug)]
pub(crate) struct ArchiveJudge {
    objects: Objects,
    /// The newest that any broker has had.
    pub(super) image: Arc<Image>,
    /// The last view of each partition's latest leader.
    pub(super) leaders: BTreeMap<QuorumId, PartitionView>,
    /// How many batches were committed when each attempt began.
    began: BTreeMap<u64, u64>,
    /// The keys and sizes of the objects that each kept backup lists.
    kept: BTreeMap<u64, Vec<Stored>>,
    /// The partitions of each topic whose restore was asked for.
    restored: BTreeMap<TopicId, Vec<Contents>>,
}

/// The offsets and batches of a partition.
type Contents = (Range<Offset>, Vec<Batch>);

impl ArchiveJudge {
    pub(super) fn new(objects: Objects) -> ArchiveJudge {
        let (image, leaders, began, kept, restored) = Default::default();
        ArchiveJudge { objects, image, leaders, began, kept, restored }
    }

    pub(crate) fn observe_image(&mut self, image: &Arc<Image>, committed: &CommittedBatches) {
        if image.revision > self.image.revision {
            self.image = Arc::clone(image);
            self.began.entry(image.catalog.attempt.number).or_insert(committed.count());
        }
    }

    /// Checks A2.
    pub(crate) fn published(&mut self, quorum: QuorumId, view: &PartitionView) -> Result<(), String> {
        if !view.serving
            || !quorum.is_partition()
            || self.leaders.get(&quorum).is_some_and(|it| it.term > view.term)
        {
            return Ok(());
        }
        self.leaders.insert(quorum, view.clone());
        let extend =
            |end, next: &Object| if next.base_offset <= end { next.end_offset.max(end) } else { end };
        let (covered, evicted) =
            (view.archive.finals.iter().fold(view.log_start.0, extend), view.archive.evicted_below);
        let is_open = || self.image.partition(quorum).is_some_and(|(topic, _)| !topic.is_closed());
        match covered < evicted.0 && view.completeness == Completeness::Complete && is_open() {
            true => Err(format!(
                "A2: quorum {quorum} has evicted up to offset {evicted}, and lists objects up to {covered}"
            )),
            false => Ok(()),
        }
    }

    pub(crate) fn is_restored(&self, topic: TopicId) -> bool {
        self.restored.contains_key(&topic)
    }

    pub(super) fn manifest(&self, backup: &Backup) -> Result<Manifest, String> {
        at_once(self.objects.observed().manifest(backup.id()))
            .map_err(|error| format!("A1: {backup:?}: {error}"))
    }

    /// Checks A1.
    pub(super) fn check_objects(&self) -> Result<(), String> {
        let archive = &self.objects.observed();
        let live = self.leaders.iter().filter(|(quorum, _)| self.image.partition(**quorum).is_some());
        let of_leaders =
            Vec::from_iter(live.flat_map(|(quorum, view)| {
                view.archive.finals.iter().map(|it| archive.holder_of(*quorum, it))
            }));
        let lists = self.kept.iter().map(|(number, list)| (Some(number), list)).chain([(None, &of_leaders)]);
        for (backup, list) in lists {
            if let Some(Stored { key, .. }) =
                list.iter().find(|it| self.objects.size_bytes(&it.key) != Some(it.size_bytes))
            {
                return Err(format!(
                    "A1: {key} is listed (backup: {backup:?}), and is missing or has another size"
                ));
            }
        }
        Ok(())
    }

    /// An object that the newest backup does not list, or any pack: that may hold unlisted objects, and the schedule has ended.
    pub(super) fn garbage(&self) -> Option<String> {
        let listed =
            BTreeSet::from_iter(self.kept.values().next_back().into_iter().flatten().map(|it| &it.key));
        self.objects
            .list(LOGS)
            .into_iter()
            .map(|it| it.key)
            .find(|key| !listed.contains(key) || key.starts_with(PACKS))
    }

    /// Judges the backups that are new in the catalog.
    pub(super) fn check_backups(
        &mut self,
        committed: &CommittedBatches,
        books: &Books,
    ) -> Result<(), String> {
        let (catalog, archive) = (Arc::clone(&self.image.catalog), &self.objects.observed());
        self.kept.retain(|number, _| catalog.backups.iter().any(|backup| backup.number == *number));
        for backup in Vec::from_iter(catalog.backups.iter().filter(|it| !self.kept.contains_key(&it.number)))
        {
            let manifest = self.manifest(backup)?;
            let listed = manifest
                .partitions
                .iter()
                .flat_map(|(quorum, saved)| saved.objects.iter().map(|it| archive.holder_of(*quorum, it)));
            self.kept.insert(backup.number, listed.collect());
            if !backup.has_only_lists {
                sometimes!("archive: a backup was judged");
                let checked = self
                    .check_records(&manifest, committed, books)
                    .and_then(|()| self.check_cut(&manifest, committed));
                checked.map_err(|what| format!("{what} (backup {})", backup.number))?;
            }
        }
        Ok(())
    }

    pub(super) fn expected(
        &self,
        topic: &Topic,
        number: usize,
        end: Offset,
        committed: &CommittedBatches,
    ) -> Vec<Batch> {
        let written = || records::visible(committed.log(topic.partitions[number].quorum), end);
        self.restored.get(&topic.id).map_or_else(written, |partitions| partitions[number].1.clone())
    }

    /// Checks A3 and A4.
    fn check_records(
        &self,
        manifest: &Manifest,
        committed: &CommittedBatches,
        books: &Books,
    ) -> Result<(), String> {
        if manifest.omissions.is_empty() != manifest.backup.lacks.is_empty() {
            return Err(format!(
                "A3: it omits {:?}, and is said to lack {:?}",
                manifest.omissions, manifest.backup.lacks
            ));
        }
        let mut of_ledger = BTreeSet::new();
        let mut is_ledger_whole = manifest.image.coordinators().all(|quorum| !manifest.omits(quorum));
        let live = manifest
            .image
            .topics
            .values()
            .filter(|it| it.deleted_at_ms.is_none() && self.image.topics.contains_key(&it.id));
        for (topic, (number, partition)) in
            live.flat_map(|it| std::iter::repeat(it).zip(it.partitions.iter().enumerate()))
        {
            let (quorum, failed) =
                (partition.quorum, |what| format!("A3: quorum {}: {what}", partition.quorum));
            if manifest.omits(quorum) {
                sometimes!("archive: a backup named a partition that it lacks");
                is_ledger_whole &= topic.name != LEDGER;
                continue;
            }
            let offsets =
                saved_offsets(manifest, quorum).ok_or_else(|| failed("it is left out".to_owned()))?;
            if offsets.start > self.leaders[&quorum].log_start {
                return Err(failed(format!("nobody has deleted the records before {offsets:?}")));
            }
            let frames = restored_frames(&self.objects.observed(), &manifest.partitions[&quorum], Offset(0));
            let frames = at_once(frames.try_concat()).map_err(|error| failed(error.to_string()))?;
            let (expected, found) = (
                self.expected(topic, number, offsets.end, committed),
                Vec::from_iter(frames.into_iter().map(|it| it.batch)),
            );
            records::compare(&expected, &found, offsets.start, TopicConfig::of(topic).compaction.is_some())
                .map_err(failed)?;
            if topic.name == COMPANION && !found.is_empty() {
                sometimes!("archive and decisions: a backup with half messages was judged");
            }
            if topic.name == LEDGER {
                of_ledger.extend(expected.iter().map(|batch| (quorum, batch.base_offset())));
            }
        }
        if !is_ledger_whole {
            return Ok(());
        }
        books.check_backup(&of_ledger, &manifest.groups).map_err(|what| format!("A4: {what}"))
    }

    /// Checks A3 and A5 by the first batch that the backup lacks.
    fn check_cut(&self, manifest: &Manifest, committed: &CommittedBatches) -> Result<(), String> {
        let lacked = manifest
            .partitions
            .iter()
            .filter_map(|(quorum, saved)| Some((committed.place(*quorum, saved.cut?.end_offset)?, quorum)));
        let Some((first_lacked, of)) = lacked.min() else { return Ok(()) };
        if first_lacked < self.began[&manifest.backup.number] {
            return Err(format!("A3: quorum {of} lacks a batch that was committed before the attempt began"));
        }
        let of_group = manifest
            .groups
            .iter()
            .filter(|group| group.name == READER)
            .flat_map(|group| &group.offsets)
            .filter_map(|it| {
                let topic = manifest
                    .image
                    .topics
                    .get(&it.partition.topic())
                    .filter(|topic| topic.restored.is_none())?;
                Some(("a group", topic.partitions[it.partition.partition().0 as usize].quorum, it.offset))
            });
        let mut positions = manifest
            .partitions
            .iter()
            .map(|(quorum, saved)| ("a queue", *quorum, saved.noted_end))
            .chain(of_group);
        match positions.find(|(_, quorum, end)| {
            end.checked_sub(1).and_then(|last| committed.place(*quorum, last)) >= Some(first_lacked)
        }) {
            Some((who, quorum, end)) => Err(format!(
                "A5: {who} knows quorum {quorum} up to offset {end}, which is later than the cut of {of}"
            )),
            None => Ok(()),
        }
    }

    pub(super) fn expect_restore(
        &mut self,
        restore: &Restore,
        manifest: &Manifest,
        topic: &Topic,
        committed: &CommittedBatches,
    ) {
        let offsets =
            topic.partitions.iter().map(|it| saved_offsets(manifest, it.quorum).unwrap_or_default());
        let partitions = offsets
            .enumerate()
            .map(|(number, it)| (it.clone(), self.expected(topic, number, it.end, committed)));
        self.restored.insert(restore.new_id(topic.id), partitions.collect());
    }

    /// Checks A6 or A9 for a partition without markers. Returns whether the replica has caught up, and could read all.
    pub(super) fn check_replica(
        &self,
        process: &Process,
        topic: &Topic,
        number: usize,
        committed: &CommittedBatches,
    ) -> Result<bool, String> {
        let (quorum, config) = (topic.partitions[number].quorum, TopicConfig::of(topic));
        let rule = if topic.restored.is_some() { "A6" } else { "A9" };
        let offsets =
            self.leaders.get(&quorum).map(|view| view.log_start..view.high_watermark).unwrap_or_default();
        if let Some((saved, _)) = self.restored.get(&topic.id).map(|partitions| &partitions[number]) {
            let is_trimmed =
                offsets.start > saved.start && (config.retention_bytes.is_some() || config.deletes_acked);
            if offsets.end != saved.end || (offsets.start != saved.start && !is_trimmed) {
                return Err(format!(
                    "A6: quorum {quorum} has the offsets {offsets:?}, and its backup {saved:?}"
                ));
            }
        }
        let Some(found) = process.read_committed(quorum, offsets.clone()) else { return Ok(false) };
        let compared = records::compare(
            &self.expected(topic, number, offsets.end, committed),
            &found,
            offsets.start,
            config.compaction.is_some(),
        );
        compared.map(|()| true).map_err(|what| format!("{rule}: quorum {quorum}: {what}"))
    }
}

pub(super) fn saved_offsets(manifest: &Manifest, quorum: QuorumId) -> Option<Range<Offset>> {
    let saved = manifest.partitions.get(&quorum)?;
    Some(Offset(saved.log_start)..Offset(saved.cut?.end_offset))
}
