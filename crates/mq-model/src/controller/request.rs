//! Requests to the controller, and its replies.

use crate::access;
use crate::config::TopicConfig;
use crate::image::{BrokerConfigs, Cut, Topic};
use crate::schedules::ScheduleChange;
use mq_types::{BrokerId, Level, QuorumId, TopicId};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// A request to change the cluster's metadata. With `validate_only` the request is checked, and nothing changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Create a topic.
    CreateTopic {
        /// The new topic's name.
        name: String,
        /// The new topic's id, drawn by the shell.
        topic_id: TopicId,
        /// How many partitions the topic gets; `None`: `topic_defaults.partitions` of the broker that leads the
        /// controller.
        partition_count: Option<u32>,
        /// How many replicas each partition gets; `None`: `topic_defaults.replication_factor` of the broker that leads
        /// the controller.
        replication_factor: Option<u32>,
        /// The topic's configs, under Kafka's names.
        configs: BTreeMap<String, String>,
        /// Only check the request.
        validate_only: bool,
    },
    /// Change some of a topic's configs.
    AlterTopicConfigs {
        /// The topic's name.
        name: String,
        /// If given, the topic must have this id.
        topic_id: Option<TopicId>,
        /// Configs to set.
        set: BTreeMap<String, String>,
        /// Configs to return to their default.
        unset: Vec<String>,
        /// Only check the request.
        validate_only: bool,
    },
    /// Raise a topic's number of partitions.
    AddPartitions {
        /// The topic's name.
        name: String,
        /// The topic's id, if the client knows it. A topic of the same name with another id is not changed.
        topic_id: Option<TopicId>,
        /// How many partitions the topic should have in all. The present number changes nothing.
        partition_count: u32,
        /// Only check the request.
        validate_only: bool,
    },
    /// Create a topic or add partitions, on brokers that the client has chosen.
    Placed {
        /// A [`Request::CreateTopic`] without numbers of partitions and replicas, or a [`Request::AddPartitions`].
        request: Box<Request>,
        /// The brokers of each new partition's replicas, the preferred leader first.
        placement: Vec<Vec<BrokerId>>,
    },
    /// Carry out a request within a user's share of the limits that all users have together.
    Charged {
        /// The user; not empty.
        user: String,
        /// A request of another kind.
        request: Box<Request>,
    },
    /// Move a topic to the trash, or delete it for good.
    DeleteTopic {
        /// The topic's name. Empty for a topic in the trash, which is found by its id.
        name: String,
        /// The topic's id, if the client knows it. A topic of the same name with another id is not deleted.
        topic_id: Option<TopicId>,
        /// Delete the topic for good, without a stay in the trash.
        purge: bool,
        /// Only check the request.
        validate_only: bool,
    },
    /// Move a partition's replicas to these brokers. The reply comes when the metadata lists the new replicas; moving
    /// the data takes longer.
    ReassignPartition {
        /// The topic's name, or [`Topic::COORDINATORS_NAME`].
        topic: String,
        /// The partition's number within the topic.
        partition: u32,
        /// The brokers that should hold the replicas, the preferred leader first.
        brokers: Vec<BrokerId>,
        /// Only check the request.
        validate_only: bool,
    },
    /// Restore a topic from the trash.
    RestoreTopic {
        /// The topic's id.
        topic_id: TopicId,
    },
    /// Create the quorums of the groups' coordinators, unless they exist.
    CreateCoordinators,
    /// Record where a repair has cut logs, so that groups go back to there.
    RecordCuts(Vec<Cut>),
    /// Let a partition go on that has lost its majority. The reply has one move, to the broker of the replica that is left.
    RecoverPartition {
        /// What the engine's `Survivors::choose` has found.
        recovery: super::RecoverPartition,
        /// Only check the request.
        validate_only: bool,
    },
    /// Take leadership, and perhaps all replicas, off a broker. The reply lists the moves, which have only begun.
    DrainBroker {
        /// The broker.
        broker: BrokerId,
        /// Leave the replicas where they are.
        leaders_only: bool,
        /// Only check the request.
        validate_only: bool,
    },
    /// Let a drained broker lead and get replicas again, and cancel its removal. No replica moves back.
    UndrainBroker {
        /// The broker.
        broker: BrokerId,
        /// Only check the request.
        validate_only: bool,
    },
    /// Remove a broker that is drained or does not answer. The reply lists the moves. When they have ended, the broker
    /// disappears from the image.
    RemoveBroker {
        /// The broker.
        broker: BrokerId,
        /// Only check the request.
        validate_only: bool,
    },
    /// Spread replicas and preferred leaders evenly. The reply lists the moves, which have only begun.
    Rebalance {
        /// The size of each partition, which the controller does not know. The broker that takes the request fills it in.
        sizes_bytes: BTreeMap<QuorumId, u64>,
        /// Only check the request.
        validate_only: bool,
    },
    /// Change users, roles, rules or quotas.
    ChangeAccess {
        /// The change.
        change: access::Change,
        /// Only check the request.
        validate_only: bool,
    },
    /// Change the queues of topics, or AMQP's topology.
    ChangeQueues(super::QueueChange),
    /// Set, pause or delete a recurring schedule.
    ChangeSchedule {
        /// The change.
        change: Box<ScheduleChange>,
        /// Only check the request.
        validate_only: bool,
    },
    /// Change the catalog, or take a step of a restore.
    ChangeArchive {
        /// The change.
        change: super::ArchiveChange,
        /// Only check the request.
        validate_only: bool,
    },
    /// Change the configs that Kafka's tools have set on a broker.
    ConfigureBroker {
        /// The change.
        change: BrokerConfigs,
        /// Only check the request.
        validate_only: bool,
    },
    /// Get a block of ids for idempotent producers. A repeated request gets another block.
    AllocateProducerIds,
    /// Raise the cluster's level. That cannot be undone.
    RaiseLevel {
        /// The new level; `None`: the newest that all brokers support.
        level: Option<Level>,
        /// Only check the request.
        validate_only: bool,
    },
}

impl Request {
    /// Whether the request is only to be checked.
    pub fn is_validate_only(&self) -> bool {
        match self {
            Request::CreateTopic { validate_only, .. }
            | Request::AlterTopicConfigs { validate_only, .. }
            | Request::AddPartitions { validate_only, .. }
            | Request::DeleteTopic { validate_only, .. }
            | Request::ReassignPartition { validate_only, .. }
            | Request::RecoverPartition { validate_only, .. }
            | Request::DrainBroker { validate_only, .. }
            | Request::UndrainBroker { validate_only, .. }
            | Request::RemoveBroker { validate_only, .. }
            | Request::Rebalance { validate_only, .. }
            | Request::ChangeAccess { validate_only, .. }
            | Request::ChangeArchive { validate_only, .. }
            | Request::ChangeSchedule { validate_only, .. }
            | Request::ConfigureBroker { validate_only, .. }
            | Request::RaiseLevel { validate_only, .. } => *validate_only,
            Request::Placed { request, .. } | Request::Charged { request, .. } => request.is_validate_only(),
            Request::RestoreTopic { .. }
            | Request::ChangeQueues(_)
            | Request::AllocateProducerIds
            | Request::RecordCuts(_)
            | Request::CreateCoordinators => false,
        }
    }

    /// Whether the request makes a topic a tiered one, for which the cluster needs an archive.
    pub fn enables_tiering(&self) -> bool {
        match self {
            Request::CreateTopic { configs, .. } | Request::AlterTopicConfigs { set: configs, .. } => {
                TopicConfig::is_tiered(configs)
            }
            Request::Placed { request, .. } | Request::Charged { request, .. } => request.enables_tiering(),
            _ => false,
        }
    }

    /// Whether the request would be refused for good, or be planned wrongly, if a working broker counted as silent.
    pub fn depends_on_silence(&self) -> bool {
        if let Request::Charged { request, .. } = self {
            return request.depends_on_silence();
        }
        matches!(
            self,
            Request::ReassignPartition { .. }
                | Request::RecoverPartition { .. }
                | Request::Placed { .. }
                | Request::DrainBroker { leaders_only: false, .. }
                | Request::RemoveBroker { .. }
                | Request::Rebalance { .. }
                | Request::RaiseLevel { .. }
        )
    }
}

/// The result of a command, and so the reply to a request. It is sent when the change is committed and visible
/// in the image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The topic as it is after the change; with `validate_only`, as it would be.
    Topic(Arc<Topic>),
    /// The topic was moved to the trash or deleted for good.
    Deleted,
    /// The moves that have begun; with `validate_only`, those that would.
    Moves(Vec<Move>),
    /// The cluster's level after the change.
    Level(Level),
    /// Producer ids that nobody else gets.
    ProducerIds(Range<i64>),
    /// The change was made.
    Done,
}

/// A change of a partition's brokers. Both lists begin with the preferred leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The topic's name. The topic may be in the trash.
    pub topic: String,
    /// The partition's number within the topic.
    pub partition: u32,
    /// The brokers before the move.
    pub from: Vec<BrokerId>,
    /// The brokers after the move.
    pub to: Vec<BrokerId>,
}
