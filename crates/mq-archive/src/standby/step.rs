//! One step of a standby: updates the closed topics, appends what each partition lacks, and seals it with the backup's log
//! start, queues and group offsets. Every part can be repeated.

use super::{change, current, has_lost_records};
use crate::cluster::{OPERATIONS_COUNT_MAX, each, partition_name};
use crate::restore::{LOADS_COUNT_MAX, Loader, Run};
use crate::{ArchiveError, RestorePlan, plan_restore, saved};
use bytes::Bytes;
use mq_model::archive::{Position, SavedPartition, Seal};
use mq_model::controller::{BeginStep, FollowedTopic, Recopy, RestoredPartition, StepAction};
use mq_model::groups::{SavedGroup, SavedGroups, TopicPartition};
use mq_model::image::{QueueInfo, SavedMetadata, Standby, Step, Topic};
use mq_types::{Index, Offset, QuorumId, planted};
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

/// What has become of one partition.
enum Followed {
    Sealed(QuorumId, Seal),
    /// An empty partition has taken its place.
    Replaced,
    /// The other partitions go on, so that a forced promotion lacks as little as possible.
    Damaged(ArchiveError),
}

/// Applies the backup of `run`: in a new step, or in the one that is unfinished.
pub(super) async fn take(run: &Run<'_>, is_new: bool, seals: &mut Seals) -> Result<(), ArchiveError> {
    let plan = plan_restore(run.manifest, run.restore, &run.cluster.image())?;
    if is_new {
        change(run.cluster, run.restore, StepAction::Begin(beginning(run, &plan))).await?;
    }
    let image = run.cluster.image();
    let (restore, standby) = current(&image, run.restore.token)?;
    if restore.backup != run.manifest.backup {
        return Err(ArchiveError::Overtaken { what: "another broker has begun the next step" });
    }
    let run = &Run { restore, ..*run };
    each(plan.topics.clone(), OPERATIONS_COUNT_MAX, |topic| follow_topic(run, topic)).await?;

    let earlier = std::mem::take(seals);
    let mut partitions = Partitions {
        run,
        standby,
        offsets: offsets_by_partition(&plan.groups),
        cuts: run.manifest.image.cuts_after(Index(standby.finished.source_revision)),
        sealed: if earlier.step + 1 == standby.begun.number { earlier.by_quorum } else { BTreeMap::new() },
    };
    let next_quorum = partitions.follow_all(&plan).await?;
    change(run.cluster, restore, StepAction::Finish(next_quorum)).await?;
    *seals = Seals { step: standby.begun.number, by_quorum: partitions.sealed };
    Ok(())
}

fn beginning(Run { cluster, restore, manifest, .. }: &Run<'_>, plan: &RestorePlan) -> BeginStep {
    let groups =
        plan.groups.iter().map(|group| SavedGroup { offsets: Vec::new(), ..group.clone() }).collect();
    let metadata = SavedMetadata {
        image: restore.finish(&manifest.image).saved,
        groups: SavedGroups { groups }.encode_to_vec().into(),
    };

    // A topic has fewer partitions than before if the primary was rolled back.
    let counts =
        BTreeMap::from_iter(plan.topics.iter().map(|it| (restore.new_id(it.id), it.partitions.len())));
    let is_dropped = |topic: &&Arc<Topic>| {
        let is_kept = counts.get(&topic.id).is_some_and(|count| *count >= topic.partitions.len());
        topic.is_closed() && !is_kept && !planted!("standby_keeps_deleted_topics")
    };
    BeginStep {
        step: Step {
            backup: manifest.backup.clone(),
            source_revision: manifest.image.revision.0,
            every_ms: manifest.origin.unwrap_or_default().every_ms,
            ..Step::default()
        },
        metadata: Some(metadata)
            .filter(|new| restore.standby.as_ref().is_none_or(|old| old.metadata != *new)),
        dropped_topic_ids: cluster
            .image()
            .topics
            .in_trash()
            .filter(is_dropped)
            .map(|it| it.id.0.to_vec())
            .collect(),
    }
}

/// Commits what has changed of a topic and its queues. Tiered records pass through the log, and are uploaded from there.
async fn follow_topic(
    Run { cluster, restore, manifest, .. }: &Run<'_>,
    saved: Arc<Topic>,
) -> Result<(), ArchiveError> {
    let partitions = Vec::from_iter(saved.partitions.iter().map(|partition| RestoredPartition {
        stored_below: 0,
        end_offset: saved::end_offset(&manifest.partitions[&partition.quorum]),
    }));
    let topic = restore.closed_topic(&saved, &partitions);
    let old = cluster.image().topics.get(&restore.new_id(saved.id)).cloned();
    let mut dropped_queues = Vec::from_iter(old.iter().flat_map(|old| old.queues.keys()).cloned());
    dropped_queues.retain(|group| !saved.queues.contains_key(group));

    let is_current = old.as_ref().is_some_and(|old| {
        (&old.configs, &old.charged_to, &old.isolated_for)
            == (&topic.configs, &saved.charged_to, &saved.isolated_for)
            && old.restored.as_ref().is_some_and(|restored| restored.ends == topic.ends)
    });
    if !is_current || !dropped_queues.is_empty() {
        change(*cluster, restore, StepAction::Topic(FollowedTopic { topic, dropped_queues })).await?;
    }
    for queue in restore.closed_queues(&saved) {
        let known = old.as_ref().and_then(|old| old.queues.get(&queue.group));
        if known.is_none_or(|known| *known != QueueInfo { id: known.id, ..queue.info.clone() }) {
            change(*cluster, restore, StepAction::Queue(queue)).await?;
        }
    }
    Ok(())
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
    /// Where the primary's logs were truncated since the last finished step.
    cuts: BTreeMap<QuorumId, Offset>,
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
            let outcomes = each(loaders, count_max, |loader| self.follow(loader)).await?;

            self.sealed.clear();
            let mut damage = None;
            for outcome in outcomes {
                match outcome {
                    Followed::Sealed(quorum, seal) => drop(self.sealed.insert(quorum, seal)),
                    Followed::Replaced => {}
                    Followed::Damaged(error) => damage = Some(error),
                }
            }
            if self.run.cluster.image().next_quorum == image.next_quorum {
                return damage.map_or(Ok(image.next_quorum), Err);
            }
        }
    }

    async fn follow(&self, loader: Loader<'_>) -> Result<Followed, ArchiveError> {
        let quorum = loader.partition.quorum;
        if has_lost_records(&self.run.cluster.image(), loader.partition) {
            return self.replace(quorum, "its own copy has lost records").await;
        }
        let offsets = self.offsets.get(&TopicPartition::new(loader.new.id, loader.partition.id));
        let seal = Seal { group_offsets: offsets.cloned().unwrap_or_default(), ..loader.seal()? };
        let agrees_below = self.agrees_below(loader.saved);
        let is_same = |old: &Seal| {
            *old == seal || (planted!("standby_seals_only_new_records") && old.end_offset == seal.end_offset)
        };
        if agrees_below >= seal.end_offset && self.sealed.get(&quorum).is_some_and(is_same) {
            loader.count_loaded(Offset::MAX);
            return Ok(Followed::Sealed(quorum, seal));
        }

        let position = loader.leader().position().await?;
        let has_other_backups = quorum.0 < self.standby.begun.first_quorum;
        if has_other_backups && let Some(why) = obstacle(position, loader.saved, agrees_below) {
            return self.replace(quorum, why).await;
        }
        match loader.load_records(Offset(position.next_offset)).await {
            Err(error) if error.is_damage() => return Ok(Followed::Damaged(error)),
            loaded => loaded?,
        }
        loader.leader().seal(Seal { step: self.standby.begun.number, ..seal.clone() }).await?;
        Ok(Followed::Sealed(quorum, seal))
    }

    /// Below this offset, the backup and those of earlier steps are from the same log.
    fn agrees_below(&self, saved: &SavedPartition) -> u64 {
        let (manifest, finished) = (self.run.manifest, &self.standby.finished);
        let adopted_through = manifest.origin.unwrap_or_default().adopted_through;
        if adopted_through >= finished.backup.number.max(1)
            || manifest.image.revision.0 < finished.source_revision
        {
            return 0;
        }
        self.cuts.get(&QuorumId(saved.quorum)).map_or(u64::MAX, |cut| cut.0).min(saved::end_offset(saved))
    }

    async fn replace(&self, quorum: QuorumId, why: &str) -> Result<Followed, ArchiveError> {
        let Run { cluster, restore, .. } = *self.run;
        let partition = partition_name(&cluster.image(), quorum);
        tracing::info!(partition, "the standby copies a partition again, because {why}");
        change(cluster, restore, StepAction::Recopy(Recopy { quorum: quorum.0, placement: Vec::new() }))
            .await?;
        Ok(Followed::Replaced)
    }
}

/// Why appending cannot bring a log from this position to the state of the backup.
fn obstacle(position: Position, saved: &SavedPartition, agrees_below: u64) -> Option<&'static str> {
    let next = position.next_offset;
    if position.has_lost_state {
        Some("corruption has hidden its state")
    } else if next > agrees_below {
        Some("the primary's log was truncated or rolled back")
    } else if next < saved.expired_below && !planted!("standby_misses_tombstones") {
        // An empty log is replaced too: if its load were interrupted, the next attempt would take it for one that is behind.
        Some("the primary has removed tombstones that it has not seen")
    } else if next < saved.log_start && position.awaits_markers {
        Some("the primary has deleted the ends of its open transactions")
    } else {
        None
    }
}
