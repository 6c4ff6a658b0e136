//! Checks that the store has the objects of a step and that the disks have room, before the step changes anything.
//!
//! A step that has begun cannot be undone, and until it ends the standby has no whole backup. A replicated bucket receives
//! its objects in any order, so a manifest does not show that its objects have arrived.

use super::continuity::Continuity;
use super::survey::{Survey, closed_partitions, closed_quorums, has_lost_records};
use super::topics::TopicChanges;
use crate::cluster::partition_name;
use crate::restore::Run;
use crate::{ArchiveError, saved};
use futures::StreamExt;
use mq_model::archive::{Position, SavedPartition};
use mq_model::image::{Image, PartitionInfo, Standby, Topic};
use mq_types::{Offset, QuorumId, planted};

/// A partition of a backup, and the standby's copy of it.
struct Pair<'a> {
    saved: &'a SavedPartition,
    copy: Option<(&'a Topic, &'a PartitionInfo)>,
}

fn pairs<'a>(run: &Run<'a>, image: &'a Image) -> Vec<Pair<'a>> {
    let Run { restore, manifest, .. } = *run;
    let mut pairs = Vec::new();
    for old in manifest.topics().filter(|topic| restore.includes(&manifest.image, topic)) {
        let new = image.topics.get(&restore.new_id(old.id));
        let new = new.filter(|new| new.is_closed() && new.partitions.len() <= old.partitions.len());
        for (number, partition) in old.partitions.iter().enumerate() {
            let copy = new.and_then(|new| Some((&**new, new.partitions.get(number)?)));
            pairs.push(Pair { saved: &manifest.partitions[&partition.quorum], copy });
        }
    }
    pairs
}

/// The records that a step to a backup would load.
pub(super) struct Needs<'a> {
    run: &'a Run<'a>,
    /// The partitions that lack records, each with the offset at which its load begins.
    loads: Vec<(&'a SavedPartition, u64)>,
    /// A partition on a full disk that one of the loads needs, or may need.
    full: Option<QuorumId>,
}

impl<'a> Needs<'a> {
    /// A partition that is not in the survey counts as having all records of the last step.
    pub(super) fn of(run: &'a Run<'a>, image: &'a Image, standby: &Standby, survey: &Survey) -> Needs<'a> {
        let continuity = Continuity::of(run.manifest, standby);
        let is_full = |quorum: &QuorumId| survey.positions.get(quorum).is_some_and(|it| it.lacks_room);
        let any_full = survey.positions.keys().copied().find(is_full);
        let mut loads = Vec::new();
        let mut full = None;
        for Pair { saved, copy } in pairs(run, image) {
            let kept = copy.filter(|(_, partition)| !survey.is_lost(image, partition));
            let position = kept.map(|(topic, partition)| {
                let next_offset = topic.restored_end(partition.id.0).0;
                *survey
                    .positions
                    .get(&partition.quorum)
                    .unwrap_or(&Position { next_offset, ..Position::default() })
            });
            let extended = position.filter(|position| continuity.obstacle(*position, saved).is_none());
            let from = extended.map_or(0, |position| position.next_offset);
            if from < saved::end_offset(saved) {
                loads.push((saved, from));
                // A partition that gets new replicas may get them on any disk.
                full = full.or(match kept.filter(|_| extended.is_some()) {
                    Some((_, partition)) => Some(partition.quorum).filter(is_full),
                    None => any_full,
                });
            }
        }
        Needs { run, loads, full }
    }

    pub(super) fn check_room(&self) -> Result<(), ArchiveError> {
        match self.full {
            Some(quorum) => Err(ArchiveError::NoRoom {
                number: self.run.manifest.backup.number,
                name: partition_name(&self.run.cluster.image(), quorum),
            }),
            None => Ok(()),
        }
    }

    pub(super) async fn check_objects(&self) -> Result<(), ArchiveError> {
        if planted!("standby_steps_before_objects_arrive") {
            return Ok(());
        }
        let mut objects = Vec::new();
        for (saved, from) in &self.loads {
            let unread = saved::needed(saved).filter(|object| object.end_offset > *from);
            objects.extend(unread.map(|object| (QuorumId(saved.quorum), *object)));
        }
        self.run.source.check_stored(objects).await
    }

    /// Reads the block with which each load continues. A step that corruption has stopped would stop there again.
    pub(super) async fn check_next_blocks(&self) -> Result<(), ArchiveError> {
        let read = |(saved, from): &(&SavedPartition, u64)| {
            let mut pieces = saved::pieces(self.run.source, saved, Offset(*from), true);
            async move { pieces.next().await.map_or(Ok(()), |piece| piece.frames.map(drop)) }
        };
        let reads = Vec::from_iter(self.loads.iter().map(read));
        crate::cluster::each(reads, crate::restore::LOADS_COUNT_MAX, |read| read).await.map(drop)
    }
}

/// Checks that a step to the backup of `run` may begin. Only the partitions that the step would change are woken.
pub(super) async fn check_step(run: &Run<'_>, standby: &Standby) -> Result<(), ArchiveError> {
    let image = run.cluster.image();
    let mut survey = Survey::default();
    survey.ask(run.cluster, changing_quorums(run, &image, standby)).await?;
    // A partition without a leader must not keep the others from following, and will continue where it is.
    survey.silent.clear();

    let needs = Needs::of(run, &image, standby, &survey);
    // Only steps delete a standby's data, so one that does may be the way out of a full disk.
    if let Err(no_room) = needs.check_room()
        && !standby.is_within_step()
        && !deletes_records(run, &image, standby).await?
    {
        return Err(no_room);
    }
    needs.check_objects().await
}

fn changing_quorums(run: &Run<'_>, image: &Image, standby: &Standby) -> Vec<QuorumId> {
    let mut quorums = Vec::new();
    let mut adds_partition = false;
    for Pair { saved, copy } in pairs(run, image) {
        let Some((topic, partition)) = copy else {
            adds_partition = true;
            continue;
        };
        let may_change =
            standby.is_within_step() || topic.restored_end(partition.id.0).0 != saved::end_offset(saved);
        if may_change && !has_lost_records(image, partition) {
            quorums.push(partition.quorum);
        }
    }

    // A partition that does not exist yet cannot report a full disk.
    if adds_partition && quorums.is_empty() {
        quorums.extend(closed_partitions(image).next().map(|(_, partition)| partition.quorum));
    }
    quorums
}

async fn deletes_records(run: &Run<'_>, image: &Image, standby: &Standby) -> Result<bool, ArchiveError> {
    if !TopicChanges::of(run, image, standby).dropped.is_empty() {
        return Ok(true);
    }
    let mut survey = Survey::default();
    survey.ask(run.cluster, closed_quorums(image)).await?;
    Ok(pairs(run, image).iter().any(|Pair { saved, copy }| {
        let position = copy.and_then(|(_, partition)| survey.positions.get(&partition.quorum));
        position.is_some_and(|position| position.log_start < saved.log_start.min(position.high_watermark))
    }))
}
