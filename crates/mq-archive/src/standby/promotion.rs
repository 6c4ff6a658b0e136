//! Turns a standby into a primary, without the store: ends the steps, aborts the open transactions, hands the group offsets
//! from the partitions to the coordinators, and opens the topics.

use super::{change, current};
use crate::cluster::{CALLS_COUNT_MAX, each};
use crate::restore::{load_groups, record_gaps};
use crate::{ArchiveError, Cluster};
use bytes::Bytes;
use mq_model::controller::{ArchiveAction, FinishRestore, StepAction};
use mq_model::groups::{SavedGroup, SavedGroups};
use mq_model::image::{Gap, Image, Topic};
use mq_types::Offset;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) async fn run(cluster: &dyn Cluster, token: u64) -> Result<(), ArchiveError> {
    let before = cluster.image();
    let (restore, standby) = current(&before, token)?;
    if !standby.has_ended {
        change(cluster, restore, StepAction::End(())).await?;
    }

    let image = cluster.image();
    let (restore, standby) = current(&image, token)?;
    if standby.is_within_step() && !mq_types::planted!("standby_hides_gaps") {
        record_gaps(cluster, restore, &unapplied(cluster).await?).await?;
    }
    let promote = |(topic, number): (Arc<Topic>, u32)| {
        cluster.leader(topic.partitions[number as usize].quorum).promote(topic.restored_end(number))
    };
    let offsets = each(closed_partitions(&image), CALLS_COUNT_MAX, promote).await?;
    load_groups(cluster, groups_with(&standby.metadata.groups, &offsets)?).await?;

    cluster.change(ArchiveAction::FinishRestore(FinishRestore { token, saved: Bytes::new() })).await?;
    tracing::info!(backup = restore.backup.number, "the standby is promoted");
    Ok(())
}

/// The offsets that the unfinished step of a standby has yet to load, by topic and partition.
///
/// # Errors
/// A partition has no leader.
pub async fn unapplied(cluster: &dyn Cluster) -> Result<Vec<Gap>, ArchiveError> {
    let gap_of = |(topic, partition): (Arc<Topic>, u32)| async move {
        let leader = cluster.leader(topic.partitions[partition as usize].quorum);
        let (base_offset, Offset(end)) =
            (leader.position().await?.high_watermark, topic.restored_end(partition));
        Ok((base_offset < end).then(|| Gap {
            topic: topic.name.clone(),
            partition,
            base_offset,
            end_offset: Some(end),
        }))
    };
    let found = each(closed_partitions(&cluster.image()), CALLS_COUNT_MAX, gap_of).await?;
    let mut gaps = Vec::from_iter(found.into_iter().flatten());
    gaps.sort_unstable();
    Ok(gaps)
}

fn closed_partitions(image: &Image) -> Vec<(Arc<Topic>, u32)> {
    let closed = image.closed_topics();
    closed.flat_map(|topic| topic.partitions.iter().map(|it| (Arc::clone(topic), it.id.0))).collect()
}

/// Joins the groups of the catalog with the offsets that the partitions have kept.
fn groups_with(groups: &[u8], offsets: &[Bytes]) -> Result<Vec<SavedGroup>, ArchiveError> {
    let decode = |bytes: &[u8]| {
        let saved = SavedGroups::decode(bytes)
            .map_err(|error| ArchiveError::LogUnreadable { cause: error.to_string() });
        saved.map(|saved| saved.groups)
    };
    let mut by_name =
        BTreeMap::from_iter(decode(groups)?.into_iter().map(|group| (group.name.clone(), group)));
    for of_partition in offsets {
        for part in decode(of_partition)? {
            by_name.entry(part.name).and_modify(|group| group.offsets.extend(part.offsets));
        }
    }
    Ok(by_name.into_values().collect())
}
