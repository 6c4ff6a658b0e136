//! Restores a backup into closed topics, and then opens them. Every step finds out what is done already, so a restore goes
//! on after any interruption. It only reads the archive that has the backup.

mod partition;

use crate::cluster::{OPERATIONS_COUNT_MAX, each, partition_name};
use crate::{Archive, ArchiveError, Cluster, Manifest, saved};
use mq_engine::api::{self, Error};
use mq_engine::controller::{self, ArchiveAction, Image, Restore, Topic, TopicConfig};
use mq_engine::groups::{Action, PartitionOffset, SavedGroup, TopicPartition};
use mq_types::TopicId;
use partition::{Loader, copied_objects};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How many partitions are loaded at once. Each holds up to four blocks.
const LOADS_COUNT_MAX: usize = 8;

/// How many objects are copied at once. Each is in memory.
const COPIES_COUNT_MAX: usize = 3;

/// How many offsets of a group one request has.
const OFFSETS_COUNT_MAX: usize = 256;

/// What a restore brings back.
pub struct RestorePlan {
    /// The saved topics.
    pub topics: Vec<Arc<Topic>>,
    /// The groups, with their offsets in the new topics.
    pub groups: Vec<SavedGroup>,
    /// How many users it has.
    pub users_count: usize,
    /// The size of the objects to read.
    pub size_bytes: u64,
}

impl RestorePlan {
    /// Checks that the store has all objects, so that a restore that cannot end does not begin.
    ///
    /// # Errors
    /// One is missing, or the store has failed.
    pub async fn check_objects(&self, archive: &Archive, manifest: &Manifest) -> Result<(), ArchiveError> {
        let stored = archive.list_objects(None).await?;
        for quorum in self.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.quorum)
        {
            if let Some(object) = saved::needed(&manifest.partitions[&quorum])
                .find(|it| stored.get(&(quorum, it.name)) != Some(&it.size_bytes))
            {
                let (key, name) =
                    (archive.object_key(quorum, object.name), partition_name(&manifest.image, quorum));
                return Err(ArchiveError::Damaged(format!(
                    "{key} of {name} is missing in the store, or has another size; see `mqctl backup verify`"
                )));
            }
        }
        Ok(())
    }

    /// Whether the cluster needs an archive of its own.
    pub fn has_tiered_topic(&self) -> bool {
        self.topics.iter().any(|topic| TopicConfig::is_tiered(&topic.configs))
    }
}

/// Finds what a restore brings back into the cluster with this image.
///
/// # Errors
/// The backup lacks the topic, or the cluster's level is too low for it.
pub fn plan_restore(
    manifest: &Manifest,
    restore: &Restore,
    image: &Image,
) -> Result<RestorePlan, ArchiveError> {
    if manifest.image.level > image.level {
        let problem = format!(
            "the backup has level {}, and the cluster {}; run `mqctl cluster raise-level`",
            manifest.image.level, image.level
        );
        return Err(ArchiveError::Refused(problem));
    }
    let topics =
        Vec::from_iter(manifest.topics().filter(|topic| restore.includes(&manifest.image, topic)).cloned());
    if topics.is_empty() && !restore.is_full() {
        return Err(ArchiveError::Refused(format!(
            "backup {} has no topic {:?}; try an earlier one",
            manifest.backup.number, restore.topic
        )));
    }
    let mut size_bytes = 0;
    for partition in topics.iter().flat_map(|topic| &topic.partitions) {
        let saved = &manifest.partitions[&partition.quorum];
        saved::check_covered(saved, &partition_name(&manifest.image, partition.quorum))?;
        size_bytes += saved::size_bytes(saved);
    }
    let ids = BTreeSet::from_iter(topics.iter().map(|topic| topic.id));
    let groups = manifest.groups.iter().map(|group| restored_group(manifest, restore, &ids, group));
    let groups = groups.filter(|group| restore.is_full() || !group.offsets.is_empty()).collect();
    let users_count = if restore.is_full() { manifest.image.access.users.len() } else { 0 };
    Ok(RestorePlan { topics, groups, users_count, size_bytes })
}

fn restored_group(
    manifest: &Manifest,
    restore: &Restore,
    topics: &BTreeSet<TopicId>,
    group: &SavedGroup,
) -> SavedGroup {
    let offsets =
        group.offsets.iter().filter(|old| topics.contains(&old.partition.topic())).filter_map(|old| {
            let (topic, number) = (old.partition.topic(), old.partition.partition());
            let cut = manifest.partitions
                [&manifest.image.topics[&topic].partitions.get(number.0 as usize)?.quorum]
                .cut?;
            // A client may have committed any offset, and would skip the new records below it. Terms begin anew.
            let (partition, offset) =
                (TopicPartition::new(restore.new_id(topic), number), old.offset.min(cut.end_offset));
            Some(PartitionOffset { partition, offset, leader_epoch: -1, metadata: old.metadata.clone() })
        });
    let subscribed = if restore.is_full() { group.subscribed.clone() } else { Vec::new() };
    SavedGroup { name: group.name.clone(), kind: group.kind, offsets: offsets.collect(), subscribed }
}

/// `own`: the cluster's archive, which only tiered topics need.
pub(crate) async fn run(
    cluster: &dyn Cluster,
    restore: &Restore,
    source: &Archive,
    own: Result<Archive, ArchiveError>,
) -> Result<(), ArchiveError> {
    let manifest = &source.manifest(&restore.backup).await?;
    let plan = plan_restore(manifest, restore, &cluster.image())?;
    cluster
        .report(&mut |status| (status.restore.done_bytes, status.restore.total_bytes) = (0, plan.size_bytes));
    each(plan.topics.clone(), OPERATIONS_COUNT_MAX, |topic| create(cluster, restore, manifest, topic))
        .await?;
    let (image, mut loaders) = (cluster.image(), Vec::new());
    for old in &plan.topics {
        let new = image
            .topics
            .get(&restore.new_id(old.id))
            .ok_or(Error::UnknownTopic { topic: old.name.clone() })?;
        for (from, to) in old.partitions.iter().zip(&new.partitions) {
            let saved = &manifest.partitions[&from.quorum];
            loaders.push(Loader {
                cluster,
                source,
                token: restore.token,
                old,
                new,
                saved,
                quorum: to.quorum,
            });
        }
    }
    if plan.has_tiered_topic() {
        let own = &own?;
        let stored = &own.list_objects(None).await?;
        let mut copies = Vec::new();
        for loader in &loaders {
            copies.extend(loader.copies().into_iter().map(|copy| loader.copy(own, stored, copy)));
        }
        each(copies, COPIES_COUNT_MAX, std::convert::identity).await?;
    }
    each(loaders, LOADS_COUNT_MAX, Loader::load).await?;
    load_groups(cluster, plan.groups).await?;
    cluster.change(ArchiveAction::FinishRestore(restore.finish(&manifest.image))).await.map(drop)
}

async fn create(
    cluster: &dyn Cluster,
    restore: &Restore,
    manifest: &Manifest,
    saved: Arc<Topic>,
) -> Result<(), ArchiveError> {
    let queues = restore.closed_queues(&saved);
    if cluster
        .image()
        .topics
        .get(&restore.new_id(saved.id))
        .is_some_and(|topic| topic.queues.len() == queues.len())
    {
        return Ok(());
    }
    let stored_below = |quorum| {
        copied_objects(&saved, &manifest.partitions[&quorum]).last().map_or(0, |last| last.end_offset)
    };
    let closed =
        restore.closed_topic(&saved, saved.partitions.iter().map(|it| stored_below(it.quorum)).collect());
    cluster.change(ArchiveAction::AddTopic(closed)).await?;
    for queue in queues {
        cluster.change(ArchiveAction::AddQueue(Box::new(queue))).await?;
    }
    Ok(())
}

async fn load_groups(cluster: &dyn Cluster, groups: Vec<SavedGroup>) -> Result<(), ArchiveError> {
    if !groups.is_empty() {
        cluster.call(api::Request::Controller(controller::Request::CreateCoordinators)).await?;
    }
    let load = |mut group: SavedGroup| async move {
        let quorum = cluster.image().coordinator_of(&group.name).ok_or(Error::MISROUTED)?;
        loop {
            let offsets = group.offsets.split_off(group.offsets.len().saturating_sub(OFFSETS_COUNT_MAX));
            let part = SavedGroup {
                name: group.name.clone(),
                kind: group.kind,
                offsets,
                subscribed: std::mem::take(&mut group.subscribed),
            };
            cluster.ask_coordinator::<()>(quorum, Action::LoadGroup(part).on(&group.name)).await?;
            if group.offsets.is_empty() {
                return Ok(());
            }
        }
    };
    each(groups, OPERATIONS_COUNT_MAX, load).await.map(drop)
}
