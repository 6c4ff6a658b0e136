//! A topic and its partitions.

use super::Assignment;
use mq_types::{Offset, PartitionId, QuorumId, ReplicaId, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// For how long nothing of a restored topic is deleted by age, in ms. An old backup would be erased at once.
const RETENTION_PAUSE_MS: i64 = 24 * 60 * 60 * 1_000;

/// A topic, live or in the trash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic's id. A topic that is deleted and created again gets another one.
    pub id: TopicId,
    /// The topic's name, unique among live topics.
    pub name: String,
    /// The configs that are set on the topic. All others have their defaults.
    pub configs: BTreeMap<String, String>,
    /// [`super::Image::topic_defaults`]. They are not stored with the topic.
    pub defaults: Arc<BTreeMap<String, String>>,
    /// How many replicas a new partition of the topic should have.
    pub replication_factor: u32,
    /// The topic's partitions. A partition's id is its position in this list.
    pub partitions: Vec<PartitionInfo>,
    /// When the topic was moved to the trash, in ms since the Unix epoch; `None`: it is live.
    pub deleted_at_ms: Option<i64>,
    /// The topic's queues, by their groups.
    pub queues: BTreeMap<String, super::QueueInfo>,
    /// The user whose share of the cluster's partitions the topic takes: the last who added any. Empty: none.
    pub charged_to: String,
    /// `None`: the topic does not come from a backup.
    pub restored: Option<Arc<super::Restored>>,
    /// The isolated AMQP queue that has left the topic behind, and whose rules still apply.
    pub isolated_for: Option<Arc<super::QueueName>>,
    /// The numbers of partitions by which keyed calls may have been routed before, ascending.
    pub earlier_partition_counts: Vec<u32>,
}

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionInfo {
    /// The partition's number within the topic.
    pub id: PartitionId,
    /// The quorum that replicates the partition.
    pub quorum: QuorumId,
    /// How many replicas the partition should have: as many as the topic says, until an operator moves it to more or
    /// fewer brokers. The assignment has fewer while too few brokers can take one.
    pub replication_factor: u32,
    /// The replicas that the controller has assigned to the quorum.
    pub assignment: Assignment,
}

impl Topic {
    /// The name under which operators see the coordinators' quorums. It is not a legal name for other topics.
    pub const COORDINATORS_NAME: &str = "@groups";

    /// The id of the coordinators' topic.
    pub const COORDINATORS_ID: TopicId = TopicId(*b"the coordinators");

    /// The position in `partitions` of the partition that this quorum replicates.
    pub fn partition(&self, quorum: QuorumId) -> Option<usize> {
        // The quorum ids of a topic ascend, except where a standby has copied a partition again.
        let found = self.partitions.binary_search_by_key(&quorum, |partition| partition.quorum).ok();
        found.or_else(|| self.partitions.iter().position(|partition| partition.quorum == quorum))
    }

    /// Whether this topic keeps the half messages or the scheduled records of another.
    pub fn is_companion(&self) -> bool {
        super::Companion::named(&self.name).is_some()
    }

    /// Whether the topic is being restored from a backup.
    pub fn is_closed(&self) -> bool {
        self.restored.as_ref().is_some_and(|restored| restored.opened_at_ms.is_none())
    }

    /// See [`super::Restored::stored_below`].
    pub fn stored_below(&self, partition: u32) -> Offset {
        let offset = self.restored.as_ref().and_then(|it| it.stored_below.get(partition as usize));
        Offset(offset.copied().unwrap_or(0))
    }

    /// See [`super::Restored::ends`].
    pub fn restored_end(&self, partition: u32) -> Offset {
        let offset = self.restored.as_ref().and_then(|it| it.ends.get(partition as usize));
        Offset(offset.copied().unwrap_or(0))
    }

    /// Until when nothing is deleted by age, in ms since the Unix epoch.
    pub fn keeps_all_until_ms(&self) -> Option<i64> {
        Some(self.restored.as_ref()?.opened_at_ms?.saturating_add(RETENTION_PAUSE_MS))
    }
}

impl PartitionInfo {
    /// The ids of the replicas that are assigned to the partition.
    pub fn replica_ids(&self) -> Vec<ReplicaId> {
        self.assignment.replicas.iter().map(|info| info.replica).collect()
    }
}
