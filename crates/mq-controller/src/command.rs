//! Commands: the entries in the log of quorum 0 that change the cluster's metadata.

mod cluster_wire;
mod wire;

use mq_model::access;
use mq_model::controller::{ArchiveChange, QueueChange};
use mq_model::image::{BrokerConfigs, BrokerInfo, Cut, Drain, ReportedHealth};
use mq_model::schedules::ScheduleChange;
use mq_types::{BrokerId, DirectoryId, Level, QuorumId, ReplicaId, Term, TopicId};
use std::collections::BTreeMap;

/// A change of the image. The result is the same on every broker: the time comes from the log entry, and ids come from
/// the command or from counters in the image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Give a new cluster its id. Sent by the broker that has created quorum 0.
    CreateCluster {
        /// The cluster's id.
        cluster_id: String,
        /// The first replica of quorum 0 and its data directory. `None` only in commands that were written
        /// during development, before the first release.
        first_replica: Option<(ReplicaId, DirectoryId)>,
        /// The level at which the cluster begins.
        level: Level,
    },
    /// Store a broker's addresses and data directory. A broker repeats this whenever the image shows other ones.
    RegisterBroker {
        /// The broker.
        broker: BrokerId,
        /// The addresses and the data directory.
        info: BrokerInfo,
    },
    /// Add a broker to the cluster and allocate a replica of quorum 0 to it. A broker that has one keeps it, unless
    /// that replica is lost or belongs to another data directory.
    JoinBroker {
        /// The broker.
        broker: BrokerId,
        /// The addresses and the data directory.
        info: BrokerInfo,
        /// The seed of the broker's present run (the engine's `Options::seed`), which the reply repeats.
        seed: u64,
        /// The replica that the peer message `IdTaken` has named. The replica of another directory is replaced
        /// only if it is this one. Otherwise a late request from a disk that is gone would throw its successor out.
        replaces: Option<ReplicaId>,
    },
    /// Create a topic.
    CreateTopic {
        /// The new topic's id, drawn by the broker that took the request.
        topic_id: TopicId,
        /// The new topic's name.
        name: String,
        /// The configs that are set on the topic.
        configs: BTreeMap<String, String>,
        /// How many replicas each partition should have. The placement may have fewer.
        replication_factor: u32,
        /// The brokers of each partition's replicas.
        placement: Vec<Vec<BrokerId>>,
    },
    /// Change configs of a topic.
    AlterTopicConfigs {
        /// The topic.
        topic_id: TopicId,
        /// Configs to set.
        set: BTreeMap<String, String>,
        /// Configs to return to their default.
        unset: Vec<String>,
    },
    /// Add partitions to a topic, after the existing ones.
    AddPartitions {
        /// The topic.
        topic_id: TopicId,
        /// The topic's number of partitions when the command was planned. If the number has changed since, the command
        /// is refused, unless the topic already has as many partitions as the command would have given it.
        first_partition: u32,
        /// The brokers of each new partition's replicas.
        placement: Vec<Vec<BrokerId>>,
    },
    /// Move a topic to the trash.
    DeleteTopic {
        /// The topic.
        topic_id: TopicId,
    },
    /// Restore a topic from the trash.
    RestoreTopic {
        /// The topic.
        topic_id: TopicId,
    },
    /// Delete a topic for good, and order its brokers to delete the replicas.
    PurgeTopic {
        /// The topic.
        topic_id: TopicId,
        /// The time at which the topic was moved to the trash, in ms since the Unix epoch. If it differs, the command
        /// is refused: somebody has restored the topic meanwhile. `None`: purge the topic whether it is in the trash or
        /// not.
        in_trash_since_ms: Option<i64>,
    },
    /// Restart the grace period of a topic in the trash. The clock was wrong when the topic was deleted.
    RestartTrashGrace {
        /// The topic.
        topic_id: TopicId,
        /// The time at which the topic was moved to the trash, in ms since the Unix epoch. If it differs, the command
        /// is refused.
        in_trash_since_ms: i64,
    },
    /// Accept a replica that a broker has created. The first data directory that asks is bound to the replica's id for
    /// ever and may ask again; any other directory is refused.
    AcceptReplica {
        /// The replica's quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The data directory that holds the replica.
        directory: DirectoryId,
    },
    /// A broker reports that one of its replicas is damaged, lost or repaired.
    ReplicaHealthChanged {
        /// The replica's quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The health that the broker reports. `Sound` takes back `Lost`; otherwise a better one changes nothing.
        health: ReportedHealth,
    },
    /// A broker reports that a damaged replica is sound again. A lost one stays lost.
    ReplicaHealed {
        /// The replica's quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// Replace a lost replica by a new one on the same broker. Sent by the quorum's leader, which shows that the quorum
    /// works without the lost replica.
    ReplaceReplica {
        /// The quorum.
        quorum: QuorumId,
        /// The lost replica.
        replica: ReplicaId,
    },
    /// Move a partition's replicas to other brokers. If their number changes, it becomes the partition's replication
    /// factor.
    ReassignPartition {
        /// The partition's quorum.
        quorum: QuorumId,
        /// The brokers that should hold the replicas, the preferred leader first.
        brokers: Vec<BrokerId>,
    },
    /// A quorum's leader reports that replicas which are being removed are no longer members. Their brokers are
    /// ordered to delete them.
    MembersRemoved {
        /// The quorum.
        quorum: QuorumId,
        /// The replicas that are no longer members.
        replicas: Vec<ReplicaId>,
        /// [`mq_model::image::Assignment::revivals`] in the leader's metadata. If it differs, the command is refused.
        revivals: u64,
    },
    /// The leader of a partition wants to give a replica a vote. An image that shows the leader's term is newer than its
    /// election, and so lists no replica as assigned that an earlier leader has reported as removed.
    AnnounceLeader {
        /// The quorum.
        quorum: QuorumId,
        /// The leader's term.
        term: Term,
    },
    /// A broker reports that it has deleted a replica as it was ordered to. The image drops the order.
    ReplicaDeleted {
        /// The replica's quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// Change brokers, or the cluster as a whole.
    Cluster(ClusterCommand),
    /// Apply a command, and charge what it creates to a user.
    Charged {
        /// The user; not empty.
        user: String,
        /// A command of another kind.
        command: Box<Command>,
    },
}

/// A change of brokers, or of the cluster as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterCommand {
    /// Mark a broker as drained.
    Drain {
        /// The broker.
        broker: BrokerId,
        /// What the broker gives away.
        drain: Drain,
        /// The moves of the broker's replicas.
        moves: Vec<PlannedMove>,
    },
    /// Let a drained broker lead and get replicas again.
    Undrain {
        /// The broker.
        broker: BrokerId,
    },
    /// Begin to remove a broker from the cluster.
    Remove {
        /// The broker.
        broker: BrokerId,
        /// The moves of the broker's replicas.
        moves: Vec<PlannedMove>,
    },
    /// Move partitions. Their replication factors stay.
    Move {
        /// The moves.
        moves: Vec<PlannedMove>,
        /// The brokers that have their share of the replicas after these moves.
        balanced: Vec<BrokerId>,
    },
    /// Create the quorums of the groups' coordinators, unless they exist.
    CreateCoordinators {
        /// The brokers of each coordinator's replicas.
        placement: Vec<Vec<BrokerId>>,
    },
    /// Record where a repair has cut logs.
    RecordCuts(Vec<Cut>),
    /// Give up all replicas of a partition but one, or all.
    RecoverPartition(mq_model::controller::RecoverPartition),
    /// Give one broker's vote in quorum 0 to another.
    SwapVoter {
        /// The broker that votes now.
        voter: BrokerId,
        /// The broker that is to vote instead.
        learner: BrokerId,
    },
    /// Give out the next producer ids.
    AllocateProducerIds {
        /// How many.
        count: u32,
    },
    /// Change users, roles, rules or quotas.
    ChangeAccess(access::Change),
    /// Change the queues of topics, or AMQP's topology.
    ChangeQueues(QueueChange),
    /// Set, pause or delete a recurring schedule.
    ChangeSchedule(Box<ScheduleChange>),
    /// Change the catalog, or take a step of a restore.
    ChangeArchive(ArchiveChange),
    /// Change the configs that Kafka's tools have set on a broker.
    ConfigureBroker(BrokerConfigs),
    /// See [`mq_model::NEXT_LEVEL`].
    #[cfg(mq_next_level)]
    Greeting(BrokerId),
    /// Raise the cluster's level. Refused unless all registered brokers support the new one.
    RaiseLevel {
        /// The new level.
        level: Level,
    },
}

/// A move of one partition that the controller's leader has planned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The partition's topic, which may be in the trash.
    pub topic_id: TopicId,
    /// The partition's number within the topic.
    pub partition: u32,
    /// The partition's brokers when the move was planned. If they have changed since, the move is left out: it would
    /// undo that change.
    pub from: Vec<BrokerId>,
    /// The brokers that should hold the replicas, the preferred leader first.
    pub to: Vec<BrokerId>,
}
