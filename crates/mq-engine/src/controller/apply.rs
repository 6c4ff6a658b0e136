//! Applies commands to the image.
//!
//! A command must have the same result on every broker, whatever the broker's version and options. So the code here
//! checks only what keeps the image consistent. Whether clients may ask for a name, a config or a number is checked
//! once, by the leader, before it proposes the command (see `plan`).

use super::{
    Assignment, BrokerInfo, Command, Image, PartitionInfo, Rejection, ReplicaInfo, ReportedHealth, Topic,
};
use mq_types::{BrokerId, DirectoryId, Index, PartitionId, QuorumId, ReplicaId, Term, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The result of a command that was not refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandOutput {
    /// The topic as it is after the command.
    Topic(Arc<Topic>),
    /// The topic was moved to the trash or deleted for good.
    Deleted,
    /// The image was updated. No client waits for this command: it came from a broker.
    Done,
}

impl Image {
    /// Applies a command. A refused command changes nothing but the revision.
    ///
    /// `index` and `at_ms` are the index and the append time of the command's log entry.
    ///
    /// # Errors
    /// Why the command was refused.
    pub fn apply(&mut self, command: &Command, index: Index, at_ms: i64) -> Result<CommandOutput, Rejection> {
        assert!(index > self.revision, "commands are applied in order: {index} after {}", self.revision);
        let next_quorum_before = self.next_quorum;
        let applied = match command {
            Command::CreateCluster { cluster_id, first_replica } => {
                self.create_cluster(cluster_id, *first_replica)
            }
            Command::JoinBroker { broker, info, .. } => self.join_broker(*broker, info),
            Command::RegisterBroker { broker, info } => self.register_broker(*broker, info),
            Command::CreateTopic { topic_id, name, configs, placement } => {
                self.create_topic(*topic_id, name, configs, placement)
            }
            Command::AlterTopicConfigs { topic_id, set, unset } => self.alter_configs(*topic_id, set, unset),
            Command::AddPartitions { topic_id, first_partition, placement } => {
                self.add_partitions(*topic_id, *first_partition, placement)
            }
            Command::DeleteTopic { topic_id } => self.delete_topic(*topic_id, at_ms),
            Command::RestoreTopic { topic_id } => self.restore_topic(*topic_id),
            Command::PurgeTopic { topic_id, in_trash_since_ms } => {
                self.purge_topic(*topic_id, *in_trash_since_ms)
            }
            Command::RestartTrashGrace { topic_id, in_trash_since_ms } => {
                self.restart_trash_grace(*topic_id, *in_trash_since_ms, at_ms)
            }
            Command::AcceptReplica { quorum, replica, directory } => {
                self.accept_replica(*quorum, *replica, *directory)
            }
            Command::ReplicaHealthChanged { quorum, replica, health } => {
                self.replica_health_changed(*quorum, *replica, *health)
            }
            Command::ReplaceReplica { quorum, replica } => self.replace_replica(*quorum, *replica),
            Command::ReassignPartition { quorum, brokers } => self.reassign_partition(*quorum, brokers),
            Command::AnnounceLeader { quorum, term } => self.announce_leader(*quorum, *term),
            Command::MembersRemoved { quorum, replicas } => self.members_removed(*quorum, replicas),
            Command::ReplicaDeleted { quorum, replica } => self.replica_deleted(*quorum, *replica),
        };
        self.revision = index;
        assert!(
            self.next_quorum >= next_quorum_before,
            "quorum ids are never reused: the counter went from {next_quorum_before} to {}",
            self.next_quorum
        );
        assert!(
            self.names.len() <= self.topics.len(),
            "{} names lead to {} topics",
            self.names.len(),
            self.topics.len()
        );
        applied
    }

    fn create_cluster(
        &mut self,
        cluster_id: &str,
        first_replica: Option<(ReplicaId, DirectoryId)>,
    ) -> Result<CommandOutput, Rejection> {
        if cluster_id.is_empty() {
            return Err(Rejection::NoClusterId);
        }
        if !self.cluster_id.is_empty() {
            return Err(Rejection::ClusterExists { cluster_id: self.cluster_id.clone() });
        }
        cluster_id.clone_into(&mut self.cluster_id);
        let first_replica = first_replica.map(|(replica, directory)| ReplicaInfo {
            replica,
            accepted_directory: Some(directory),
            begins_empty: false,
            health: ReportedHealth::Sound,
        });
        self.controller_assignment.replicas.extend(first_replica);
        Ok(CommandOutput::Done)
    }

    /// A broker that asks again keeps its replica, since the first reply may have been lost. A broker with another
    /// data directory gets a new replica: it no longer has what the old one acknowledged.
    fn join_broker(&mut self, broker: BrokerId, info: &BrokerInfo) -> Result<CommandOutput, Rejection> {
        self.register_broker(broker, info)?;
        let here = Some(info.directory);
        let own = self.controller_assignment.on(broker).copied();
        if own.is_some_and(|own| own.accepted_directory == here && own.health != ReportedHealth::Lost) {
            return Ok(CommandOutput::Done);
        }
        let new =
            ReplicaInfo { accepted_directory: here, begins_empty: true, ..self.allocate_replica(broker) };
        match own {
            Some(own) => self.controller_assignment.replace(own.replica, new),
            None => self.controller_assignment.replicas.push(new),
        }
        Ok(CommandOutput::Done)
    }

    /// A broker may register again with other addresses and another data directory. Partition replicas are not
    /// affected: each is bound to its directory when the controller accepts it.
    fn register_broker(&mut self, broker: BrokerId, info: &BrokerInfo) -> Result<CommandOutput, Rejection> {
        if broker.0 == 0 {
            return Err(Rejection::BrokerIdZero);
        }
        self.brokers.insert(broker, info.clone());
        Ok(CommandOutput::Done)
    }

    fn create_topic(
        &mut self,
        topic_id: TopicId,
        name: &str,
        configs: &BTreeMap<String, String>,
        placement: &[Vec<BrokerId>],
    ) -> Result<CommandOutput, Rejection> {
        if self.topics.contains_key(&topic_id) {
            return Err(Rejection::TopicIdTaken { topic_id });
        }
        self.check_name_free(name)?;
        let replica_count = placement.first().ok_or(Rejection::NoPartitions)?.len().max(1);
        self.check_placement(placement, Some(replica_count))?;
        let topic = Arc::new(Topic {
            id: topic_id,
            name: name.to_owned(),
            configs: configs.clone(),
            replication_factor: replica_count as u32,
            partitions: self.allocate_partitions(0, placement),
            deleted_at_ms: None,
        });
        self.names.insert(name.to_owned(), topic_id);
        self.topics.insert(topic_id, Arc::clone(&topic));
        Ok(CommandOutput::Topic(topic))
    }

    fn alter_configs(
        &mut self,
        topic_id: TopicId,
        set: &BTreeMap<String, String>,
        unset: &[String],
    ) -> Result<CommandOutput, Rejection> {
        let topic = self.live_topic_mut(topic_id)?;
        topic.configs.retain(|key, _| !unset.contains(key));
        topic.configs.extend(set.iter().map(|(key, value)| (key.clone(), value.clone())));
        Ok(self.current_topic(topic_id))
    }

    fn add_partitions(
        &mut self,
        topic_id: TopicId,
        first_partition: u32,
        placement: &[Vec<BrokerId>],
    ) -> Result<CommandOutput, Rejection> {
        self.check_placement(placement, None)?;
        let topic = self.live_topic_mut(topic_id)?;
        let found = topic.partitions.len() as u32;
        let wanted = first_partition.saturating_add(placement.len() as u32);
        if found == wanted {
            return Ok(self.current_topic(topic_id));
        }
        if found != first_partition {
            let name = topic.name.clone();
            return Err(Rejection::PartitionCountChanged {
                name,
                planned_on: first_partition,
                found,
                wanted,
            });
        }
        let added = self.allocate_partitions(first_partition, placement);
        self.live_topic_mut(topic_id)?.partitions.extend(added);
        Ok(self.current_topic(topic_id))
    }

    fn delete_topic(&mut self, topic_id: TopicId, at_ms: i64) -> Result<CommandOutput, Rejection> {
        let topic = self.live_topic_mut(topic_id)?;
        topic.deleted_at_ms = Some(at_ms);
        let name = topic.name.clone();
        let named = self.names.remove(&name);
        assert_eq!(named, Some(topic_id), "the live topic {name:?} has its name");
        Ok(CommandOutput::Deleted)
    }

    /// Restoring a live topic succeeds without a change, since the reply to a first attempt may have been lost.
    fn restore_topic(&mut self, topic_id: TopicId) -> Result<CommandOutput, Rejection> {
        let topic = self.topics.get(&topic_id).ok_or(Rejection::UnknownTopic { topic_id })?;
        if topic.deleted_at_ms.is_some() {
            let name = topic.name.clone();
            self.check_name_free(&name)?;
            self.topics.entry(topic_id).and_modify(|topic| Arc::make_mut(topic).deleted_at_ms = None);
            self.names.insert(name, topic_id);
        }
        Ok(self.current_topic(topic_id))
    }

    fn purge_topic(
        &mut self,
        topic_id: TopicId,
        in_trash_since_ms: Option<i64>,
    ) -> Result<CommandOutput, Rejection> {
        let topic = self.topics.get(&topic_id).ok_or(Rejection::UnknownTopic { topic_id })?;
        if in_trash_since_ms.is_some() && topic.deleted_at_ms != in_trash_since_ms {
            return Err(Rejection::Restored { name: topic.name.clone(), topic_id });
        }
        let topic = self.topics.remove(&topic_id).expect("it was found just now");
        if topic.deleted_at_ms.is_none() {
            let named = self.names.remove(&topic.name);
            assert_eq!(named, Some(topic_id), "the live topic {:?} has its name", topic.name);
        }
        for partition in &topic.partitions {
            self.replicas_to_delete.entry(partition.quorum).or_default().extend(partition.assignment.ids());
        }
        Ok(CommandOutput::Deleted)
    }

    fn restart_trash_grace(
        &mut self,
        topic_id: TopicId,
        in_trash_since_ms: i64,
        at_ms: i64,
    ) -> Result<CommandOutput, Rejection> {
        let topic = self.topics.get_mut(&topic_id).ok_or(Rejection::UnknownTopic { topic_id })?;
        if topic.deleted_at_ms != Some(in_trash_since_ms) {
            return Err(Rejection::Restored { name: topic.name.clone(), topic_id });
        }
        Arc::make_mut(topic).deleted_at_ms = Some(at_ms);
        Ok(CommandOutput::Done)
    }

    fn accept_replica(
        &mut self,
        quorum: QuorumId,
        replica: ReplicaId,
        directory: DirectoryId,
    ) -> Result<CommandOutput, Rejection> {
        let info = self.replica_mut(quorum, replica)?;
        match info.accepted_directory {
            // The broker repeats the command until the image shows that it was applied.
            Some(accepted_directory) if accepted_directory == directory => Ok(CommandOutput::Done),
            Some(accepted_directory) => {
                Err(Rejection::AcceptedElsewhere { replica, accepted_directory, asked: directory })
            }
            None => {
                info.accepted_directory = Some(directory);
                Ok(CommandOutput::Done)
            }
        }
    }

    fn replica_health_changed(
        &mut self,
        quorum: QuorumId,
        replica: ReplicaId,
        health: ReportedHealth,
    ) -> Result<CommandOutput, Rejection> {
        let info = self.replica_mut(quorum, replica)?;
        info.health = info.health.max(health);
        Ok(CommandOutput::Done)
    }

    /// Replicas of quorum 0 are not replaced here. A broker whose replica of quorum 0 is lost receives no more
    /// metadata, and joins again.
    fn replace_replica(&mut self, quorum: QuorumId, replica: ReplicaId) -> Result<CommandOutput, Rejection> {
        let info = self.replica_mut(quorum, replica)?;
        if info.health != ReportedHealth::Lost || quorum == QuorumId::CONTROLLER {
            return Err(Rejection::NotReplaceable { quorum, replica });
        }
        let new = ReplicaInfo { begins_empty: true, ..self.allocate_replica(replica.broker()) };
        self.assignment_mut(quorum).expect("it was found just now").replace(replica, new);
        Ok(CommandOutput::Done)
    }

    fn reassign_partition(
        &mut self,
        quorum: QuorumId,
        brokers: &[BrokerId],
    ) -> Result<CommandOutput, Rejection> {
        self.check_placement(&[brokers.to_vec()], None)?;
        let (topic, partition) = self.partition(quorum).ok_or(Rejection::UnknownQuorum { quorum })?;
        let topic_id = topic.id;
        let old = partition.assignment.clone();
        if !old.can_elect_leader() {
            return Err(Rejection::CannotElectLeader { quorum });
        }
        let keep = |broker: &BrokerId| old.on(*broker).copied();
        // A broker creates a new replica of a quorum only after its old one was deleted. So refuse the move while the
        // old replica of a target broker is still being removed from the quorum: if that were so on all of them, no new
        // replica could join, and the old ones could never be removed.
        let still_has_old_replica =
            |broker: &&BrokerId| old.removing.iter().any(|removed| removed.replica.broker() == **broker);
        if let Some(broker) =
            brokers.iter().filter(|broker| keep(broker).is_none()).find(still_has_old_replica)
        {
            return Err(Rejection::StillRemoving { quorum, broker: *broker });
        }
        let desired: Vec<ReplicaInfo> = brokers
            .iter()
            .map(|broker| {
                keep(broker)
                    .unwrap_or_else(|| ReplicaInfo { begins_empty: true, ..self.allocate_replica(*broker) })
            })
            .collect();
        self.assignment_mut(quorum).expect("it was found just now").reassign(desired);
        Ok(self.current_topic(topic_id))
    }

    fn announce_leader(&mut self, quorum: QuorumId, term: Term) -> Result<CommandOutput, Rejection> {
        self.assignment_mut(quorum).ok_or(Rejection::UnknownQuorum { quorum })?.announced_term = term;
        Ok(CommandOutput::Done)
    }

    fn members_removed(
        &mut self,
        quorum: QuorumId,
        replicas: &[ReplicaId],
    ) -> Result<CommandOutput, Rejection> {
        let assignment = self.assignment_mut(quorum).ok_or(Rejection::UnknownQuorum { quorum })?;
        let (removed, removing): (Vec<_>, _) =
            assignment.removing.drain(..).partition(|removed| replicas.contains(&removed.replica));
        assignment.removing = removing;
        if !removed.is_empty() {
            let removed = removed.into_iter().map(|info| info.replica);
            self.replicas_to_delete.entry(quorum).or_default().extend(removed);
        }
        Ok(CommandOutput::Done)
    }

    fn assignment_mut(&mut self, quorum: QuorumId) -> Option<&mut Assignment> {
        if quorum == QuorumId::CONTROLLER {
            return Some(&mut self.controller_assignment);
        }
        let (topic, partition) = self.partition(quorum)?;
        let (topic_id, at) = (topic.id, partition.id.0 as usize);
        let topic = self.topics.get_mut(&topic_id).expect("it was found just now");
        Some(&mut Arc::make_mut(topic).partitions[at].assignment)
    }

    /// A replica that is not being removed.
    fn replica_mut(&mut self, quorum: QuorumId, replica: ReplicaId) -> Result<&mut ReplicaInfo, Rejection> {
        let assignment = self.assignment_mut(quorum).ok_or(Rejection::UnknownQuorum { quorum })?;
        assignment.get_mut(replica).ok_or(Rejection::UnknownReplica { quorum, replica })
    }

    fn replica_deleted(&mut self, quorum: QuorumId, replica: ReplicaId) -> Result<CommandOutput, Rejection> {
        let unknown = Rejection::UnknownReplica { quorum, replica };
        let Some(replicas) = self.replicas_to_delete.get_mut(&quorum) else { return Err(unknown) };
        let Some(at) = replicas.iter().position(|id| *id == replica) else { return Err(unknown) };
        replicas.remove(at);
        if replicas.is_empty() {
            self.replicas_to_delete.remove(&quorum);
        }
        Ok(CommandOutput::Done)
    }

    pub(super) fn check_name_free(&self, name: &str) -> Result<(), Rejection> {
        match self.names.get(name) {
            Some(topic_id) => Err(Rejection::NameTaken { name: name.to_owned(), topic_id: *topic_id }),
            None => Ok(()),
        }
    }

    /// Checks that each partition gets at least one replica (exactly `replica_count`, if given), and that its replicas
    /// are on different registered brokers.
    fn check_placement(
        &self,
        placement: &[Vec<BrokerId>],
        replica_count: Option<usize>,
    ) -> Result<(), Rejection> {
        if placement.is_empty() {
            return Err(Rejection::NoPartitions);
        }
        for (partition, brokers) in placement.iter().enumerate() {
            let expected = replica_count.unwrap_or(brokers.len().max(1));
            if brokers.len() != expected {
                return Err(Rejection::ReplicaCount { partition, found: brokers.len(), expected });
            }
            let mut seen = BTreeSet::new();
            for broker in brokers {
                if !self.brokers.contains_key(broker) {
                    return Err(Rejection::UnknownBroker { broker: *broker });
                }
                if !seen.insert(broker) {
                    return Err(Rejection::DuplicateBroker { broker: *broker });
                }
            }
        }
        Ok(())
    }

    /// Allocates the quorum ids of new partitions and the ids of their replicas.
    fn allocate_partitions(
        &mut self,
        first_partition: u32,
        placement: &[Vec<BrokerId>],
    ) -> Vec<PartitionInfo> {
        let mut partitions = Vec::with_capacity(placement.len());
        for (id, brokers) in (first_partition..).zip(placement) {
            let quorum = QuorumId(self.next_quorum);
            self.next_quorum += 1;
            let replicas = brokers.iter().map(|broker| self.allocate_replica(*broker)).collect();
            let assignment = Assignment { replicas, ..Assignment::default() };
            partitions.push(PartitionInfo { id: PartitionId(id), quorum, assignment });
        }
        partitions
    }

    fn allocate_replica(&mut self, broker: BrokerId) -> ReplicaInfo {
        let next = self.next_allocation.entry(broker).or_insert(Image::FIRST_ALLOCATION);
        let allocation = *next;
        *next = allocation.checked_add(1).expect("a broker gets fewer than 2^32 replicas in its life");
        let replica = ReplicaId::new(broker, allocation);
        ReplicaInfo { replica, accepted_directory: None, begins_empty: false, health: ReportedHealth::Sound }
    }

    fn live_topic_mut(&mut self, topic_id: TopicId) -> Result<&mut Topic, Rejection> {
        let topic = self.topics.get_mut(&topic_id).ok_or(Rejection::UnknownTopic { topic_id })?;
        if topic.deleted_at_ms.is_some() {
            return Err(Rejection::InTrash { name: topic.name.clone(), topic_id });
        }
        Ok(Arc::make_mut(topic))
    }

    fn current_topic(&self, topic_id: TopicId) -> CommandOutput {
        CommandOutput::Topic(Arc::clone(&self.topics[&topic_id]))
    }
}
