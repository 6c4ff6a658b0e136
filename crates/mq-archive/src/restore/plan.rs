//! What a restore brings back, and whether it can.

use crate::cluster::partition_name;
use crate::{Archive, ArchiveError, Manifest, saved};
use mq_model::archive::RESTORED_SCHEDULE;
use mq_model::config::TopicConfig;
use mq_model::groups::{PartitionOffset, SavedGroup, TopicPartition};
use mq_model::image::{Backup, Gap, Image, Restore, Schedule, Topic};
use mq_types::{QuorumId, TopicId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What a restore brings back.
pub struct RestorePlan {
    /// The saved topics.
    pub topics: Vec<Arc<Topic>>,
    /// The groups, with their offsets in the new topics.
    pub groups: Vec<SavedGroup>,
    /// The partitions of these topics and the coordinators that the backup lacks.
    pub omitted: Vec<Gap>,
    /// How many users are restored.
    pub users_count: usize,
    /// The size of the objects to read.
    pub size_bytes: u64,
    /// The backup schedule that the cluster continues, unless it has its own.
    pub schedule: Option<Schedule>,
}

impl RestorePlan {
    /// Checks that the store has all objects, so that a restore that cannot end does not begin.
    ///
    /// # Errors
    /// An object is missing, or the store has failed.
    pub async fn check_objects(&self, archive: &Archive, manifest: &Manifest) -> Result<(), ArchiveError> {
        let partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        let mut quorums = Vec::from_iter(partitions.map(|partition| partition.quorum));
        quorums.retain(|quorum| saved::needed(&manifest.partitions[quorum]).next().is_some());
        let stored = archive.list_objects_of(quorums.clone()).await?;

        let mut packed = Vec::new();
        for quorum in quorums {
            let needed = || saved::needed(&manifest.partitions[&quorum]);
            packed.extend(needed().filter(|it| it.pack.is_some()).map(|object| (quorum, *object)));
            let mut unpacked = needed().filter(|it| it.pack.is_none());
            if let Some(lacked) = unpacked.find(|it| stored.get(&it.id(quorum)) != Some(&it.size_bytes)) {
                let cause = ArchiveError::Missing { key: archive.object_key(quorum, lacked.name) };
                return Err(ArchiveError::RestoreMetDamage { cause: cause.into() });
            }
        }
        archive.check_stored(packed).await.map_err(|error| match error {
            cause if cause.is_damage() => ArchiveError::RestoreMetDamage { cause: cause.into() },
            error => error,
        })
    }

    /// Whether the cluster needs an archive of its own.
    pub fn has_tiered_topic(&self) -> bool {
        self.topics.iter().any(|topic| TopicConfig::is_tiered(&topic.configs))
    }
}

/// Finds what a restore brings back into the cluster with this image.
///
/// # Errors
/// The backup lacks the topic or a part that the restore must not skip, or the cluster's level is too low for it.
pub fn plan_restore(
    manifest: &Manifest,
    restore: &Restore,
    image: &Image,
) -> Result<RestorePlan, ArchiveError> {
    if manifest.image.level > image.level {
        return Err(ArchiveError::ClusterLevelTooLow { backup: manifest.image.level, cluster: image.level });
    }
    let topics =
        Vec::from_iter(manifest.topics().filter(|topic| restore.includes(&manifest.image, topic)).cloned());
    if topics.is_empty() && !restore.is_full() {
        return Err(ArchiveError::NoSuchTopic {
            number: manifest.backup.number,
            topic: restore.topic.clone(),
        });
    }

    let mut size_bytes = 0_u64;
    for partition in topics.iter().flat_map(|topic| &topic.partitions) {
        let saved = &manifest.partitions[&partition.quorum];
        saved::check_covered(saved)?;
        size_bytes = size_bytes.saturating_add(saved::size_bytes(saved));
    }

    let ids = BTreeSet::from_iter(topics.iter().map(|topic| topic.id));
    let omitted = omitted(manifest, restore, &ids)?;
    let mut groups =
        Vec::from_iter(manifest.groups.iter().map(|group| restored_group(manifest, restore, &ids, group)));
    groups.retain(|group| restore.is_full() || !group.offsets.is_empty());
    let users_count = if restore.is_full() { manifest.image.access.users.len() } else { 0 };
    let schedule = match manifest.origin {
        Some(origin) if restore.is_full() && image.has(RESTORED_SCHEDULE) => {
            Schedule::inherited(origin.every_ms, origin.keep_ms)
        }
        _ => None,
    };
    Ok(RestorePlan { topics, groups, omitted, users_count, size_bytes, schedule })
}

/// A coordinator that is lacking may have had offsets in any topic.
fn omitted(
    manifest: &Manifest,
    restore: &Restore,
    topics: &BTreeSet<TopicId>,
) -> Result<Vec<Gap>, ArchiveError> {
    let mut gaps = Vec::new();
    let mut names = Vec::new();
    for omission in &manifest.omissions {
        let quorum = QuorumId(omission.quorum);
        let Some((topic, partition)) = manifest.image.partition(quorum) else { continue };
        if !quorum.is_partition() || topics.contains(&topic.id) {
            let topic = if quorum.is_partition() { restore.name_of(topic) } else { &topic.name }.to_owned();
            gaps.push(Gap { topic, partition: partition.id.0, base_offset: 0, end_offset: None });
            names.push(partition_name(&manifest.image, quorum));
        }
    }
    if !gaps.is_empty() && !restore.skips_damage {
        return Err(ArchiveError::Incomplete {
            number: manifest.backup.number,
            lacks: Backup::sum_up(&names),
        });
    }
    Ok(gaps)
}

fn restored_group(
    manifest: &Manifest,
    restore: &Restore,
    topics: &BTreeSet<TopicId>,
    group: &SavedGroup,
) -> SavedGroup {
    let of_topics = group.offsets.iter().filter(|old| topics.contains(&old.partition.topic()));
    let offsets = of_topics.filter_map(|old| restored_offset(manifest, restore, old)).collect();
    let subscribed = if restore.is_full() { group.subscribed.clone() } else { Vec::new() };
    SavedGroup { name: group.name.clone(), kind: group.kind, offsets, subscribed }
}

/// `None`: the backup lacks the partition.
fn restored_offset(manifest: &Manifest, restore: &Restore, old: &PartitionOffset) -> Option<PartitionOffset> {
    let topic = &manifest.image.topics[&old.partition.topic()];
    let number = old.partition.partition();
    let quorum = topic.partitions.get(number.0 as usize)?.quorum;
    let end = manifest.partitions[&quorum].cut?.end_offset;

    Some(PartitionOffset {
        partition: TopicPartition::new(restore.new_id(topic.id), number),
        // A client may have committed any offset, and would skip the new records below it.
        offset: old.offset.min(end),
        // Terms begin anew.
        leader_epoch: -1,
        metadata: old.metadata.clone(),
    })
}
