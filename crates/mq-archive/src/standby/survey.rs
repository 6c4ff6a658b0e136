//! Asks a standby's partitions how far they are loaded. A partition that does not answer does not hide the others.

use crate::cluster::{CALLS_COUNT_MAX, each};
use crate::{ArchiveError, Cluster};
use mq_model::archive::Position;
use mq_model::image::{Gap, Image, PartitionInfo, Topic};
use mq_types::{Index, QuorumId};
use std::collections::BTreeMap;

/// For how long a promotion waits for a partition to get a leader, and the pause between its calls, in ms.
const SILENCE_MS_MAX: u64 = 10_000;
const ASK_AGAIN_MS: u64 = 200;

/// The answers of some partitions.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) positions: BTreeMap<QuorumId, Position>,
    /// The partitions that were asked and have not answered.
    pub(super) silent: BTreeMap<QuorumId, ArchiveError>,
}

impl Survey {
    /// Asks each of these partitions once.
    pub(super) async fn ask(
        &mut self,
        cluster: &dyn Cluster,
        quorums: Vec<QuorumId>,
    ) -> Result<(), ArchiveError> {
        let ask = |quorum| async move { Ok((quorum, cluster.leader(quorum).position().await)) };
        for (quorum, answer) in each(quorums, CALLS_COUNT_MAX, ask).await? {
            match answer {
                Ok(position) if position.high_watermark > position.next_offset => {
                    let cause = format!("the leader of quorum {quorum} reports {position:?}");
                    return Err(ArchiveError::LogUnreadable { cause });
                }
                Ok(position) => {
                    self.silent.remove(&quorum);
                    self.positions.insert(quorum, position);
                }
                Err(error @ ArchiveError::QuorumFailed { .. }) => drop(self.silent.insert(quorum, error)),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Asks all closed partitions, and those that fail again for as long as an election or a restart may take.
    pub(super) async fn of_all(cluster: &dyn Cluster) -> Result<Survey, ArchiveError> {
        let until_ms = cluster.now().monotonic_ms + SILENCE_MS_MAX;
        let mut survey = Survey::default();
        survey.ask(cluster, closed_quorums(&cluster.image())).await?;
        while !survey.silent.is_empty() {
            cluster.sleep(ASK_AGAIN_MS).await;
            survey.ask(cluster, survey.silent.keys().copied().collect()).await?;
            if cluster.now().monotonic_ms >= until_ms {
                break;
            }
        }
        Ok(survey)
    }

    /// Whether this partition must be copied again from its beginning before a promotion.
    pub(super) fn is_lost(&self, image: &Image, partition: &PartitionInfo) -> bool {
        has_lost_records(image, partition)
            || self.silent.contains_key(&partition.quorum)
            || self.positions.get(&partition.quorum).is_some_and(|position| position.has_lost_state)
    }

    /// Whether any closed partition must be copied again.
    pub(super) fn has_losses(&self, image: &Image) -> bool {
        closed_partitions(image).any(|(_, partition)| self.is_lost(image, partition))
    }

    /// The offsets of the last step that the partitions lack, in order. A partition that has not answered lacks all.
    pub(super) fn gaps(&self, image: &Image) -> Vec<Gap> {
        let mut gaps = Vec::new();
        for (topic, partition) in closed_partitions(image) {
            let base_offset = self.positions.get(&partition.quorum).map_or(0, |it| it.high_watermark);
            let end = topic.restored_end(partition.id.0).0;
            if base_offset < end {
                gaps.push(Gap {
                    topic: topic.name.clone(),
                    partition: partition.id.0,
                    base_offset,
                    end_offset: Some(end),
                });
            }
        }
        gaps.sort_unstable();
        gaps
    }
}

pub(super) fn closed_partitions(image: &Image) -> impl Iterator<Item = (&Topic, &PartitionInfo)> {
    image
        .closed_topics()
        .flat_map(|topic| topic.partitions.iter().map(move |partition| (&**topic, partition)))
}

pub(super) fn closed_quorums(image: &Image) -> Vec<QuorumId> {
    closed_partitions(image).map(|(_, partition)| partition.quorum).collect()
}

/// Whether all replicas of the standby's partition are lost, or an operator has truncated it.
pub(super) fn has_lost_records(image: &Image, partition: &PartitionInfo) -> bool {
    partition.assignment.is_lost() || image.cut_after(partition.quorum, Index(0)).is_some()
}
