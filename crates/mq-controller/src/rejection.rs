//! Why a committed command was refused when it was applied, and the API error that a waiting client gets for it.

use mq_model::api::{self, invalid};
use mq_types::{BrokerId, DirectoryId, Level, Levels, QuorumId, ReplicaId, TopicId};

/// Why a command was refused, and so has changed nothing. All brokers refuse the same commands for the same reasons.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The cluster has an id already.
    #[error("the cluster exists already, with id {cluster_id:?}")]
    ClusterExists {
        /// The cluster's id.
        cluster_id: String,
    },
    /// A change of users, roles, rules or quotas is refused.
    #[error(transparent)]
    Access(api::Error),
    /// A change that concerns the archive is refused.
    #[error(transparent)]
    Archive(api::Error),
    /// A change of a schedule is refused.
    #[error(transparent)]
    Schedule(api::Error),
    /// A creation would replace something.
    #[error("the {kind} {name:?} already exists; choose another name")]
    NameInUse {
        /// The kind of object, such as `policy`.
        kind: &'static str,
        /// The name.
        name: String,
    },
    /// The virtual host was deleted, or never created.
    #[error("there is no virtual host {host:?}")]
    UnknownHost {
        /// The host's name.
        host: String,
    },
    /// The partition has other replicas than those that were asked for a recovery, or is deleted.
    #[error("the replicas of quorum {quorum} have changed since they were asked; nothing was given up")]
    ReplicasChanged {
        /// The partition's quorum.
        quorum: QuorumId,
    },
    /// The cluster's new id is empty.
    #[error("a cluster cannot be created without an id")]
    NoClusterId,
    /// The broker's id is 0, which stands for "no broker".
    #[error("broker ids begin at 1")]
    BrokerIdZero,
    /// The topic does not exist, or was deleted for good.
    #[error("there is no topic with id {topic_id}")]
    UnknownTopic {
        /// The id in the command.
        topic_id: TopicId,
    },
    /// The topic is in the trash.
    #[error("topic {name:?} ({topic_id}) is in the trash; restore it first")]
    InTrash {
        /// The topic's name.
        name: String,
        /// The topic's id.
        topic_id: TopicId,
    },
    /// The topic was in the trash when the command was planned, and has been restored since.
    #[error("topic {name:?} ({topic_id}) has been restored since it was to be purged from the trash")]
    Restored {
        /// The topic's name.
        name: String,
        /// The topic's id.
        topic_id: TopicId,
    },
    /// Another topic has the id that was drawn for the new one.
    #[error("a topic with id {topic_id} exists already")]
    TopicIdTaken {
        /// The id of both topics.
        topic_id: TopicId,
    },
    /// Another live topic has the name.
    #[error("topic {name:?} exists already, with id {topic_id}")]
    NameTaken {
        /// The name.
        name: String,
        /// The id of the topic that has the name.
        topic_id: TopicId,
    },
    /// Partitions were added to the topic after the command was planned.
    #[error("topic {name:?} has {found} partitions now, not {planned_on} as when {wanted} were asked for")]
    PartitionCountChanged {
        /// The topic's name.
        name: String,
        /// How many partitions the topic had when the command was planned.
        planned_on: u32,
        /// How many partitions the topic has now.
        found: u32,
        /// How many partitions the command would have given it.
        wanted: u32,
    },
    /// The command adds no partition.
    #[error("the command adds no partition")]
    NoPartitions,
    /// A partition would have no replica.
    #[error("a partition needs at least one replica")]
    NoReplicas,
    /// Two replicas of a partition would be on the same broker.
    #[error("broker {broker} is to hold two replicas of one partition")]
    DuplicateBroker {
        /// The broker.
        broker: BrokerId,
    },
    /// The broker is not registered.
    #[error("there is no broker {broker}")]
    UnknownBroker {
        /// The broker in the command.
        broker: BrokerId,
    },
    /// The broker is being removed from the cluster.
    #[error("broker {broker} is being removed from the cluster")]
    BrokerLeaving {
        /// The broker.
        broker: BrokerId,
    },
    /// No other broker would be left.
    #[error(
        "broker {broker} is the last one, and has the only copy of the metadata; add another broker first"
    )]
    LastBroker {
        /// The broker.
        broker: BrokerId,
    },
    /// A request to join does not name the replica that another data directory has under the same broker id.
    #[error("broker {broker} has joined with another data directory")]
    IdTaken {
        /// The broker.
        broker: BrokerId,
    },
    /// The data directory belongs to a broker that was removed.
    #[error(
        "the broker with data directory {directory} was removed; to let it join again, move that directory away"
    )]
    DirectoryRemoved {
        /// The data directory.
        directory: DirectoryId,
    },
    /// A broker does not support the level that the cluster has, or is to get.
    #[error("broker {broker} supports {levels}, not level {level}; run a version on it that does")]
    LevelUnsupported {
        /// The broker.
        broker: BrokerId,
        /// The levels that the broker supports.
        levels: Levels,
        /// The level that is needed.
        level: Level,
    },
    /// The cluster has a higher level already.
    #[error("the cluster has level {present}, and cannot go back to level {level}")]
    LevelLowered {
        /// The cluster's level.
        present: Level,
        /// The level in the command.
        level: Level,
    },
    /// The quorum does not have the replica, or no longer.
    #[error("quorum {quorum} has no replica {replica}")]
    UnknownReplica {
        /// The quorum.
        quorum: QuorumId,
        /// The replica in the command.
        replica: ReplicaId,
    },
    /// The quorum does not exist, or its topic was deleted for good.
    #[error("there is no quorum {quorum}")]
    UnknownQuorum {
        /// The quorum in the command.
        quorum: QuorumId,
    },
    /// A replica was assigned again after the leader had got the metadata by which it reports removed members.
    #[error("the report of the removed members of quorum {quorum} is out of date")]
    StaleReport {
        /// The quorum.
        quorum: QuorumId,
    },
    /// A lost replica of the quorum is still being removed from this broker.
    #[error("a lost replica of quorum {quorum} is still being removed from broker {broker}; try again later")]
    StillRemoving {
        /// The quorum.
        quorum: QuorumId,
        /// The broker.
        broker: BrokerId,
    },
    /// Fewer than a majority of the quorum's initial replicas are accepted, so they cannot elect a leader. Without a
    /// leader the members cannot be changed.
    #[error("the initial replicas of quorum {quorum} are still being created; try again later")]
    CannotElectLeader {
        /// The quorum.
        quorum: QuorumId,
    },
    /// The replica is not lost, or belongs to quorum 0, whose replicas are replaced when their broker joins again.
    #[error(
        "replica {replica} of quorum {quorum} is not replaced: it is not lost, or it is the controller's"
    )]
    NotReplaceable {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// The replica was accepted in another data directory. A replica with the same id elsewhere does not have what the
    /// accepted one has acknowledged.
    #[error("replica {replica} was accepted in directory {accepted_directory}, not {asked}")]
    AcceptedElsewhere {
        /// The replica.
        replica: ReplicaId,
        /// The data directory that holds the accepted replica.
        accepted_directory: DirectoryId,
        /// The data directory in the command.
        asked: DirectoryId,
    },
}

/// When a client should try again after two concurrent changes of a topic, in ms: the other change is applied already.
const CONFLICT_RETRY_MS: u32 = 10;

/// When a client should try again while the quorum's members are changing, in ms: new members first have to catch up.
const REASSIGNMENT_RETRY_MS: u32 = 1_000;

impl From<Rejection> for api::Error {
    fn from(rejection: Rejection) -> api::Error {
        match rejection {
            Rejection::Access(error) | Rejection::Archive(error) | Rejection::Schedule(error) => error,
            Rejection::NameInUse { .. } => invalid("name", rejection),
            Rejection::UnknownHost { .. } => invalid("virtual_host", rejection),
            Rejection::UnknownTopic { topic_id } => api::Error::UnknownTopic { topic: topic_id.to_string() },
            Rejection::InTrash { name, .. } => api::Error::UnknownTopic { topic: name },
            Rejection::NameTaken { name, topic_id } => api::Error::TopicExists { topic: name, topic_id },
            Rejection::PartitionCountChanged { name, planned_on, found, wanted } if found < wanted => {
                api::Error::Overloaded {
                    problem: format!(
                        "topic {name:?} was just raised from {planned_on} to {found} partitions"
                    ),
                    retry_after_ms: CONFLICT_RETRY_MS,
                }
            }
            Rejection::PartitionCountChanged { name, found, wanted, .. } => {
                fewer_partitions(&name, found, wanted)
            }
            Rejection::StillRemoving { broker, .. } => api::Error::Overloaded {
                problem: format!(
                    "a lost replica of this partition is still being removed from broker {broker}"
                ),
                retry_after_ms: REASSIGNMENT_RETRY_MS,
            },
            Rejection::CannotElectLeader { .. } => api::Error::Overloaded {
                problem: "the initial replicas of this partition are still being created".to_owned(),
                retry_after_ms: REASSIGNMENT_RETRY_MS,
            },
            Rejection::BrokerLeaving { .. } => api::Error::Overloaded {
                problem: rejection.to_string(),
                retry_after_ms: REASSIGNMENT_RETRY_MS,
            },
            Rejection::ReplicasChanged { .. } => invalid("topic_partition", rejection),
            Rejection::LastBroker { .. } => invalid("broker_id", rejection),
            Rejection::LevelUnsupported { .. } | Rejection::LevelLowered { .. } => {
                invalid("level", rejection)
            }
            Rejection::Restored { name, topic_id } => not_in_trash(&name, topic_id),
            Rejection::UnknownBroker { broker } => api::Error::UnknownBroker { broker: i64::from(broker.0) },
            Rejection::TopicIdTaken { .. } => {
                internal("the new topic's id is already in use; nothing was created")
            }
            Rejection::NoPartitions | Rejection::NoReplicas | Rejection::DuplicateBroker { .. } => {
                internal("the planned placement is invalid; nothing was changed")
            }
            Rejection::ClusterExists { .. }
            | Rejection::NoClusterId
            | Rejection::BrokerIdZero
            | Rejection::StaleReport { .. }
            | Rejection::IdTaken { .. }
            | Rejection::DirectoryRemoved { .. }
            | Rejection::UnknownReplica { .. }
            | Rejection::UnknownQuorum { .. }
            | Rejection::NotReplaceable { .. }
            | Rejection::AcceptedElsewhere { .. } => {
                internal("a client waits for a command that brokers send")
            }
        }
    }
}

/// The error for a request to reduce the number of partitions, which would lose records.
pub(crate) fn fewer_partitions(topic: &str, found: u32, wanted: u32) -> api::Error {
    let problem =
        format!("topic {topic:?} has {found} partitions; there cannot be fewer, as {wanted} would be");
    invalid("partition_count", problem)
}

/// The error for a request to delete a live topic by its id alone. The name is required, so that nobody deletes a topic
/// by mistake that somebody else has restored from the trash.
pub(crate) fn not_in_trash(name: &str, topic_id: TopicId) -> api::Error {
    let problem = format!("is missing: {topic_id} is not in the trash; its name is {name:?}");
    invalid("topic", problem)
}

fn internal(what: &'static str) -> api::Error {
    api::Error::Internal { what }
}

pub(crate) fn all_replicas_lost(field: &'static str, partitions: &str) -> api::Error {
    let problem = format!(
        "every replica of {partitions} is lost and cannot be copied; run `mqctl log repair` on a stopped broker that has one"
    );
    invalid(field, problem)
}
