//! Turns a standby into a primary, without the store: ends the steps, aborts the open transactions, hands the group offsets
//! from the partitions to the coordinators, and opens the topics.

use super::survey::{Survey, closed_partitions};
use super::{change, current};
use crate::cluster::{CALLS_COUNT_MAX, each};
use crate::restore::{load_groups, record_gaps};
use crate::{ArchiveError, Cluster};
use bytes::Bytes;
use mq_model::controller::{ArchiveAction, FinishRestore, StepAction};
use mq_model::groups::{SavedGroup, SavedGroups};
use mq_model::image::{Image, Standby};
use mq_types::{Offset, TopicId};
use prost::Message;
use std::collections::BTreeMap;

pub(super) async fn run(cluster: &dyn Cluster, token: u64) -> Result<(), ArchiveError> {
    let before = cluster.image();
    let (restore, standby) = current(&before, token)?;
    if !standby.has_ended {
        change(cluster, restore, StepAction::End(())).await?;
    }

    let image = cluster.image();
    let (restore, standby) = current(&image, token)?;
    assert!(standby.has_ended, "no step may begin while partitions are promoted");
    if standby.is_within_step() && !mq_types::planted!("standby_hides_gaps") {
        let survey = Survey::of_all(cluster).await?;
        if let Some(error) = survey.silent.values().next() {
            return Err(error.clone());
        }
        record_gaps(cluster, restore, &survey.gaps(&image)).await?;
    }
    let ends = closed_partitions(&image).map(|(topic, it)| (it.quorum, topic.restored_end(it.id.0)));
    let promote = |(quorum, end)| cluster.leader(quorum).promote(end);
    let offsets = each(Vec::from_iter(ends), CALLS_COUNT_MAX, promote).await?;
    abort_transactions_in_trash(cluster, &image, standby).await?;
    load_groups(cluster, groups_with(&standby.metadata.groups, &offsets)?).await?;

    cluster.change(ArchiveAction::FinishRestore(FinishRestore { token, ..FinishRestore::default() })).await?;
    tracing::info!(backup = restore.backup.number, "the standby is promoted");
    Ok(())
}

/// A topic that is restored from the trash must not have transactions that no coordinator knows. A deleted topic is no
/// reason to delay the promotion, so `mqctl transaction abort` is left for a partition that fails.
async fn abort_transactions_in_trash(
    cluster: &dyn Cluster,
    image: &Image,
    standby: &Standby,
) -> Result<(), ArchiveError> {
    let topics =
        standby.trashed_topic_ids.iter().filter_map(|id| image.topics.get(&TopicId::from_slice(id)?));
    let quorums =
        Vec::from_iter(topics.flat_map(|topic| &topic.partitions).map(|partition| partition.quorum));
    let abort = |quorum| async move {
        if let Err(error) = cluster.leader(quorum).promote(Offset(0)).await {
            tracing::warn!("a topic in the trash may keep open transactions: {error}");
        }
        Ok(())
    };
    each(quorums, CALLS_COUNT_MAX, abort).await.map(drop)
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
