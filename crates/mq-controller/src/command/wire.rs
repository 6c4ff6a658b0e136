//! The byte format of commands.
//!
//! Decoding does not check whether a command makes sense; applying it to the image does.

use super::Command;
use bytes::Bytes;
use mq_model::store::controller::command::Change;
use mq_model::store::controller::{
    AcceptReplica, AddPartitions, AlterTopicConfigs, AnnounceLeader, Broker as BrokerWire,
    Command as CommandWire, CreateCluster, CreateTopic, JoinBroker, MembersRemoved, PurgeTopic,
    ReassignPartition, ReplicaHealthChanged, ReplicaRef,
};
use mq_model::wire::{
    DecodeError, FORMAT_VERSION, brokers_from_wire, brokers_to_wire, check_version, directory_id,
    health_from_wire, health_to_wire, level_from_wire, level_to_wire, placement_from_wire, placement_to_wire,
    topic_id,
};
use mq_types::{DirectoryId, Level, QuorumId, ReplicaId, Term, TopicId};
use prost::Message;

impl Command {
    /// The command as the bytes of a log entry.
    pub fn encode(&self) -> Bytes {
        let charged_to = if let Command::Charged { user, .. } = self { user.clone() } else { String::new() };
        CommandWire { version: FORMAT_VERSION, change: Some(Change::from(self)), charged_to }
            .encode_to_vec()
            .into()
    }

    /// Decodes the bytes of [`Command::encode`].
    ///
    /// # Errors
    /// The bytes are not a command that this version knows.
    pub fn decode(bytes: &[u8]) -> Result<Command, DecodeError> {
        let wire = CommandWire::decode(bytes)?;
        check_version(wire.version)?;
        let command = Command::try_from(wire.change.ok_or(DecodeError::Missing { field: "the change" })?)?;
        let user = wire.charged_to;
        Ok(if user.is_empty() { command } else { Command::Charged { user, command: Box::new(command) } })
    }
}

impl From<&Command> for Change {
    fn from(command: &Command) -> Change {
        match command.clone() {
            Command::CreateCluster { cluster_id, first_replica, level } => {
                Change::CreateCluster(create_cluster_to_wire(&cluster_id, first_replica, level))
            }
            Command::Cluster(command) => Change::Cluster((&command).into()),
            Command::Charged { command, .. } => Change::from(&*command),
            Command::JoinBroker { broker, info, seed, replaces } => {
                let replaces = replaces.map(|replica| replica.0);
                let broker = Some(BrokerWire::new(broker, &info));
                Change::JoinBroker(JoinBroker { broker, seed, replaces })
            }
            Command::RegisterBroker { broker, info } => {
                Change::RegisterBroker(BrokerWire::new(broker, &info))
            }
            Command::CreateTopic { topic_id, name, configs, replication_factor, placement } => {
                let (topic_id, placement) = (topic_id.0.to_vec(), placement_to_wire(&placement));
                Change::CreateTopic(CreateTopic { topic_id, name, configs, replication_factor, placement })
            }
            Command::AlterTopicConfigs { topic_id, set, unset } => {
                Change::AlterTopicConfigs(AlterTopicConfigs { topic_id: topic_id.0.to_vec(), set, unset })
            }
            Command::AddPartitions { topic_id, first_partition, placement } => {
                let (topic_id, placement) = (topic_id.0.to_vec(), placement_to_wire(&placement));
                Change::AddPartitions(AddPartitions { topic_id, first_partition, placement })
            }
            Command::DeleteTopic { topic_id } => Change::DeleteTopic(topic_id.0.to_vec()),
            Command::RestoreTopic { topic_id } => Change::RestoreTopic(topic_id.0.to_vec()),
            Command::PurgeTopic { topic_id, in_trash_since_ms } => {
                Change::PurgeTopic(purge_to_wire(topic_id, in_trash_since_ms))
            }
            Command::RestartTrashGrace { topic_id, in_trash_since_ms } => {
                Change::RestartTrashGrace(purge_to_wire(topic_id, Some(in_trash_since_ms)))
            }
            Command::AcceptReplica { quorum, replica, directory } => Change::AcceptReplica(AcceptReplica {
                quorum: quorum.0,
                replica: replica.0,
                directory: directory.0.to_vec(),
            }),
            Command::ReplicaDeleted { quorum, replica } => {
                Change::ReplicaDeleted(replica_ref(quorum, replica))
            }
            Command::ReplicaHealthChanged { quorum, replica, health } => {
                let (quorum, replica, health) = (quorum.0, replica.0, health_to_wire(health));
                Change::ReplicaHealthChanged(ReplicaHealthChanged { quorum, replica, health })
            }
            Command::ReplicaHealed { quorum, replica } => Change::ReplicaHealed(replica_ref(quorum, replica)),
            Command::ReplaceReplica { quorum, replica } => {
                Change::ReplaceReplica(replica_ref(quorum, replica))
            }
            Command::ReassignPartition { quorum, brokers } => Change::ReassignPartition(ReassignPartition {
                quorum: quorum.0,
                brokers: brokers_to_wire(&brokers),
            }),
            Command::AnnounceLeader { quorum, term } => {
                Change::AnnounceLeader(AnnounceLeader { quorum: quorum.0, term: term.0 })
            }
            Command::MembersRemoved { quorum, replicas, revivals } => {
                Change::MembersRemoved(MembersRemoved {
                    quorum: quorum.0,
                    replicas: replicas.iter().map(|replica| replica.0).collect(),
                    revivals,
                })
            }
        }
    }
}

impl TryFrom<Change> for Command {
    type Error = DecodeError;

    fn try_from(change: Change) -> Result<Command, DecodeError> {
        Ok(match change {
            Change::CreateCluster(wire) => create_cluster_from_wire(wire)?,
            Change::Cluster(wire) => Command::Cluster(wire.try_into()?),
            Change::JoinBroker(wire) => {
                let (broker, info) = wire.broker.unwrap_or_default().into_parts()?;
                Command::JoinBroker { broker, info, seed: wire.seed, replaces: wire.replaces.map(ReplicaId) }
            }
            Change::RegisterBroker(wire) => {
                let (broker, info) = wire.into_parts()?;
                Command::RegisterBroker { broker, info }
            }
            Change::CreateTopic(wire) => Command::CreateTopic {
                topic_id: topic_id(&wire.topic_id)?,
                name: wire.name,
                configs: wire.configs,
                replication_factor: wire.replication_factor,
                placement: placement_from_wire(wire.placement),
            },
            Change::AlterTopicConfigs(AlterTopicConfigs { topic_id: id, set, unset }) => {
                Command::AlterTopicConfigs { topic_id: topic_id(&id)?, set, unset }
            }
            Change::AddPartitions(wire) => Command::AddPartitions {
                topic_id: topic_id(&wire.topic_id)?,
                first_partition: wire.first_partition,
                placement: placement_from_wire(wire.placement),
            },
            Change::DeleteTopic(id) => Command::DeleteTopic { topic_id: topic_id(&id)? },
            Change::RestoreTopic(id) => Command::RestoreTopic { topic_id: topic_id(&id)? },
            Change::PurgeTopic(wire) => Command::PurgeTopic {
                topic_id: topic_id(&wire.topic_id)?,
                in_trash_since_ms: wire.in_trash_since_ms,
            },
            Change::RestartTrashGrace(wire) => Command::RestartTrashGrace {
                topic_id: topic_id(&wire.topic_id)?,
                in_trash_since_ms: since_ms(&wire)?,
            },
            Change::AcceptReplica(wire) => Command::AcceptReplica {
                quorum: QuorumId(wire.quorum),
                replica: ReplicaId(wire.replica),
                directory: directory_id(&wire.directory)?,
            },
            Change::ReplicaDeleted(wire) => {
                Command::ReplicaDeleted { quorum: QuorumId(wire.quorum), replica: ReplicaId(wire.replica) }
            }
            Change::ReplicaHealthChanged(wire) => Command::ReplicaHealthChanged {
                quorum: QuorumId(wire.quorum),
                replica: ReplicaId(wire.replica),
                health: health_from_wire(wire.health)?,
            },
            Change::ReplicaHealed(wire) => {
                Command::ReplicaHealed { quorum: QuorumId(wire.quorum), replica: ReplicaId(wire.replica) }
            }
            Change::ReplaceReplica(wire) => {
                Command::ReplaceReplica { quorum: QuorumId(wire.quorum), replica: ReplicaId(wire.replica) }
            }
            Change::ReassignPartition(wire) => Command::ReassignPartition {
                quorum: QuorumId(wire.quorum),
                brokers: brokers_from_wire(wire.brokers),
            },
            Change::AnnounceLeader(wire) => {
                Command::AnnounceLeader { quorum: QuorumId(wire.quorum), term: Term(wire.term) }
            }
            Change::MembersRemoved(wire) => Command::MembersRemoved {
                quorum: QuorumId(wire.quorum),
                replicas: wire.replicas.into_iter().map(ReplicaId).collect(),
                revivals: wire.revivals,
            },
        })
    }
}

fn create_cluster_to_wire(
    cluster_id: &str,
    first_replica: Option<(ReplicaId, DirectoryId)>,
    level: Level,
) -> CreateCluster {
    let (replica, directory) =
        first_replica.map(|(id, directory)| (id.0, directory.0.to_vec())).unwrap_or_default();
    CreateCluster { cluster_id: cluster_id.to_owned(), replica, directory, level: level_to_wire(level) }
}

fn create_cluster_from_wire(wire: CreateCluster) -> Result<Command, DecodeError> {
    let first_replica = match wire.replica {
        0 => None,
        replica => Some((ReplicaId(replica), directory_id(&wire.directory)?)),
    };
    Ok(Command::CreateCluster {
        cluster_id: wire.cluster_id,
        first_replica,
        level: level_from_wire(wire.level),
    })
}

fn purge_to_wire(topic_id: TopicId, in_trash_since_ms: Option<i64>) -> PurgeTopic {
    PurgeTopic { topic_id: topic_id.0.to_vec(), in_trash_since_ms }
}

fn since_ms(purge: &PurgeTopic) -> Result<i64, DecodeError> {
    purge.in_trash_since_ms.ok_or(DecodeError::Missing { field: "since when the topic is in the trash" })
}

fn replica_ref(quorum: QuorumId, replica: ReplicaId) -> ReplicaRef {
    ReplicaRef { quorum: quorum.0, replica: replica.0 }
}
