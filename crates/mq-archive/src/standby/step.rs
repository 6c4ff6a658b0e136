//! One step of a standby: updates the closed topics, appends what each partition lacks, and seals it with the backup's log
//! start, queues and group offsets. Every part can be repeated.

use super::continuity::Continuity;
use super::survey::has_lost_records;
use super::topics::{beginning, follow_topic};
use super::{change, copy_again, current};
use crate::cluster::{OPERATIONS_COUNT_MAX, each};
use crate::restore::{LOADS_COUNT_MAX, Loader, Run};
use crate::{ArchiveError, RestorePlan, plan_restore};
use bytes::Bytes;
use mq_model::archive::Seal;
use mq_model::controller::StepAction;
use mq_model::groups::{SavedGroup, SavedGroups, TopicPartition};
use mq_model::image::Standby;
use mq_types::{Offset, QuorumId, planted};
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The seals with which this keeper has finished a step. A partition whose next seal is the same is left asleep.
#[derive(Default)]
pub(super) struct Seals {
    step: u64,
    /// Without their step numbers.
    by_quorum: BTreeMap<QuorumId, Seal>,
}

/// Applies the backup of `run`: in a new step, or in the one that is unfinished.
///
/// A topic or a partition that fails does not stop the others, so that a forced promotion lacks as little as possible.
pub(super) async fn take(run: &Run<'_>, is_new: bool, seals: &mut Seals) -> Result<(), ArchiveError> {
    let mut plan = plan_restore(run.manifest, run.restore, &run.cluster.image())?;
    assert!(plan.omitted.is_empty(), "a standby applies only complete backups");
    if is_new {
        let before = run.restore.standby.as_ref().expect("only a standby takes steps");
        assert!(run.manifest.backup.number > before.begun.backup.number, "a new step has a newer backup");
        change(run.cluster, run.restore, StepAction::Begin(beginning(run, before, &plan))).await?;
    }
    let image = run.cluster.image();
    let (restore, standby) = current(&image, run.restore.token)?;
    if restore.backup != run.manifest.backup {
        return Err(ArchiveError::Overtaken { what: "another broker has begun the next step" });
    }
    let run = &Run { restore, ..*run };
    let followed_topics = follow_topics(run, &mut plan).await;

    let earlier = std::mem::take(seals);
    let mut partitions = Partitions {
        run,
        standby,
        offsets: offsets_by_partition(&plan.groups),
        continuity: Continuity::of(run.manifest, standby),
        sealed: if earlier.step + 1 == standby.begun.number { earlier.by_quorum } else { BTreeMap::new() },
    };
    let next_quorum = followed_topics.and(partitions.follow_all(&plan).await)?;

    let partitions_count: usize = plan.topics.iter().map(|topic| topic.partitions.len()).sum();
    assert_eq!(
        partitions.sealed.len(),
        partitions_count,
        "a step finishes only when all partitions are sealed"
    );
    change(run.cluster, restore, StepAction::Finish(next_quorum)).await?;
    *seals = Seals { step: standby.begun.number, by_quorum: partitions.sealed };
    Ok(())
}

/// Takes the topics that cannot be updated out of the plan, and returns the first error.
async fn follow_topics(run: &Run<'_>, plan: &mut RestorePlan) -> Result<(), ArchiveError> {
    let follow = |topic| async move { Ok(follow_topic(run, Arc::clone(&topic)).await.map(|()| topic)) };
    let mut verdict = Ok(());
    for outcome in each(std::mem::take(&mut plan.topics), OPERATIONS_COUNT_MAX, follow).await? {
        verdict = verdict.and(outcome.map(|topic| plan.topics.push(topic)));
    }
    verdict
}

/// Each partition's [`Seal::group_offsets`].
fn offsets_by_partition(groups: &[SavedGroup]) -> BTreeMap<TopicPartition, Bytes> {
    let mut all = BTreeMap::<_, SavedGroups>::new();
    for group in groups {
        for offset in &group.offsets {
            let one = SavedGroup {
                name: group.name.clone(),
                offsets: vec![offset.clone()],
                ..SavedGroup::default()
            };
            all.entry(offset.partition).or_default().groups.push(one);
        }
    }
    all.into_iter().map(|(partition, groups)| (partition, groups.encode_to_vec().into())).collect()
}

struct Partitions<'a> {
    run: &'a Run<'a>,
    standby: &'a Standby,
    offsets: BTreeMap<TopicPartition, Bytes>,
    continuity: Continuity,
    sealed: BTreeMap<QuorumId, Seal>,
}

impl Partitions<'_> {
    /// Returns the next quorum id of the image whose partitions are all sealed.
    async fn follow_all(&mut self, plan: &RestorePlan) -> Result<u64, ArchiveError> {
        loop {
            let image = self.run.cluster.image();
            let loaders = self.run.loaders(plan, &image)?;
            self.run.cluster.report(&mut |status| {
                status.restore.done_bytes = 0;
                status.restore.total_bytes = plan.size_bytes;
            });
            let count_max = LOADS_COUNT_MAX * self.run.brokers_count();
            let follow = |loader| async { Ok(self.follow(loader).await) };
            let outcomes = each(loaders, count_max, follow).await?;

            self.sealed.clear();
            let mut errors = Vec::new();
            let mut has_replaced = false;
            for outcome in outcomes {
                match outcome {
                    Ok(Some((quorum, seal))) => drop(self.sealed.insert(quorum, seal)),
                    Ok(None) => has_replaced = true,
                    Err(error) => errors.push(error),
                }
            }
            if self.run.cluster.image().next_quorum != image.next_quorum {
                continue;
            }
            // Damage counts first, because only a newer backup can get around it.
            return match errors.into_iter().min_by_key(|error| !error.is_damage()) {
                Some(error) => Err(error),
                None if has_replaced => Err(ArchiveError::Overtaken { what: "a partition was not replaced" }),
                None => Ok(image.next_quorum),
            };
        }
    }

    /// Returns the partition's seal; `None`: an empty partition has taken its place.
    async fn follow(&self, loader: Loader<'_>) -> Result<Option<(QuorumId, Seal)>, ArchiveError> {
        let Run { cluster, restore, .. } = *self.run;
        let quorum = loader.partition.quorum;
        if has_lost_records(&cluster.image(), loader.partition) {
            return copy_again(cluster, restore, quorum, "its own copy has lost records")
                .await
                .map(|()| None);
        }
        let offsets = self.offsets.get(&TopicPartition::new(loader.new.id, loader.partition.id));
        let seal = Seal { group_offsets: offsets.cloned().unwrap_or_default(), ..loader.seal()? };
        let is_same = |old: &Seal| {
            *old == seal || (planted!("standby_seals_only_new_records") && old.end_offset == seal.end_offset)
        };
        if self.continuity.agrees_below(loader.saved) >= seal.end_offset
            && self.sealed.get(&quorum).is_some_and(is_same)
        {
            loader.count_loaded(Offset::MAX);
            return Ok(Some((quorum, seal)));
        }

        let position = loader.leader().position().await?;
        let has_other_backups = quorum.0 < self.standby.begun.first_quorum;
        if has_other_backups && let Some(why) = self.continuity.obstacle(position, loader.saved) {
            return copy_again(cluster, restore, quorum, why).await.map(|()| None);
        }
        // The seal deletes these records too, but only after a load for which there is no room.
        let has_old_records = position.log_start < seal.log_start.min(position.high_watermark);
        if position.lacks_room && has_old_records {
            loader.leader().trim(seal.log_start).await?;
        }
        loader.load_records(Offset(position.next_offset)).await?;
        loader.leader().seal(Seal { step: self.standby.begun.number, ..seal.clone() }).await?;
        Ok(Some((quorum, seal)))
    }
}
