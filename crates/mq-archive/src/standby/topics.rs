//! The metadata of a step: which topics go, which come, and what the promotion will restore besides them.

use super::change;
use crate::restore::Run;
use crate::{ArchiveError, Manifest, RestorePlan, saved};
use mq_model::controller::{BeginStep, FollowedTopic, RestoredPartition, StepAction};
use mq_model::groups::{SavedGroup, SavedGroups};
use mq_model::image::{Image, QueueInfo, SavedMetadata, Standby, Step, Topic};
use mq_types::planted;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The ids of the copies that a backup no longer has as they are. The standby's trash follows the primary's.
#[derive(Default)]
pub(super) struct TopicChanges {
    pub(super) dropped: Vec<Vec<u8>>,
    trashed: Vec<Vec<u8>>,
}

impl TopicChanges {
    pub(super) fn of(
        Run { restore, manifest, .. }: &Run<'_>,
        image: &Image,
        standby: &Standby,
    ) -> TopicChanges {
        let by_new_id = |topic: &Arc<Topic>| (restore.new_id(topic.id), topic.partitions.len());
        let live = manifest.topics().filter(|topic| restore.includes(&manifest.image, topic));
        let live = BTreeMap::from_iter(live.map(by_new_id));
        let deleted = BTreeMap::from_iter(manifest.image.topics.in_trash().map(by_new_id));

        let mut changes = TopicChanges::default();
        for topic in image.topics.in_trash() {
            let id = topic.id.0.to_vec();
            let is_deleted = deleted.contains_key(&topic.id);
            if !topic.is_closed() {
                // The primary has purged the original, or has restored it, so that it is copied again.
                if !is_deleted && standby.trashed_topic_ids.contains(&id) {
                    changes.dropped.push(id);
                }
                continue;
            }

            // A topic has fewer partitions than before if the primary was rolled back.
            let is_kept = live.get(&topic.id).is_some_and(|count| *count >= topic.partitions.len());
            if is_kept || planted!("standby_keeps_deleted_topics") {
                continue;
            }
            if is_deleted { changes.trashed.push(id) } else { changes.dropped.push(id) }
        }
        changes
    }
}

/// The step that applies this backup, before the controller has numbered it.
pub(super) fn step_to(manifest: &Manifest) -> Step {
    let origin = manifest.origin.unwrap_or_default();
    Step {
        backup: manifest.backup.clone(),
        source_revision: manifest.image.revision.0,
        every_ms: origin.every_ms,
        keep_ms: origin.keep_ms,
        is_retired: origin.is_retired,
        ..Step::default()
    }
}

/// The command that begins a step.
pub(super) fn beginning(run: &Run<'_>, standby: &Standby, plan: &RestorePlan) -> BeginStep {
    let Run { cluster, restore, manifest, .. } = *run;
    let groups =
        plan.groups.iter().map(|group| SavedGroup { offsets: Vec::new(), ..group.clone() }).collect();
    let metadata = SavedMetadata {
        image: restore.finish(&without_exclusive_queues(&manifest.image)).saved,
        groups: SavedGroups { groups }.encode_to_vec().into(),
    };

    let TopicChanges { dropped, trashed } = TopicChanges::of(run, &cluster.image(), standby);
    BeginStep {
        step: step_to(manifest),
        metadata: (standby.metadata != metadata).then_some(metadata),
        dropped_topic_ids: dropped,
        trashed_topic_ids: trashed,
    }
}

/// As in a restart, exclusive queues end with their connections, and auto-delete exchanges with their last binding.
fn without_exclusive_queues(saved: &Image) -> Image {
    let mut image = saved.clone();
    for (host, declared) in &saved.topology.hosts {
        for (name, _) in declared.queues.iter().filter(|(_, queue)| queue.owner.is_some()) {
            Arc::make_mut(&mut image.topology).change_host(host, |host| host.delete_queue(name));
        }
    }
    image
}

/// Commits what has changed of a topic and its queues. Tiered records pass through the log, and are uploaded from there.
pub(super) async fn follow_topic(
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
