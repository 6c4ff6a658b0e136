//! The image: the cluster's metadata as of an index of quorum 0, and the invariants that always hold.
//!
//! The functions here only read the image. Commands change it, in `apply`.

use super::{Assignment, Topics, assignment::ReportedHealth};
use crate::access::Access;
use imbl::OrdMap;
use mq_types::{BrokerId, DirectoryId, Index, Level, Levels, PartitionId, QuorumId, ReplicaId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The cluster's metadata. Images with the same `revision` are equal on all brokers.
///
/// [`Image::check`] checks the invariants: `names` lists exactly the live topics; every quorum id and replica id is
/// used once and is below its counter. Counters only grow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// The index of the last applied command.
    pub revision: Index,
    /// The cluster's id, drawn by the broker that created quorum 0. Empty until the first command is applied.
    pub cluster_id: String,
    /// The cluster's level. All registered brokers support it.
    pub level: Level,
    /// See `next_level`.
    #[cfg(mq_next_level)]
    pub greetings: BTreeSet<BrokerId>,
    /// All registered brokers.
    pub brokers: BTreeMap<BrokerId, BrokerInfo>,
    /// The brokers that an operator has drained.
    pub drained: BTreeMap<BrokerId, Drain>,
    /// The brokers that are being removed from the cluster. They are drained of replicas, and may still vote.
    pub leaving: BTreeSet<BrokerId>,
    /// The brokers that joined when there were topics already, and have not been part of a rebalance since.
    pub unbalanced: BTreeSet<BrokerId>,
    /// The data directories of the brokers that were removed.
    pub removed_directories: BTreeSet<DirectoryId>,
    /// The assignment of quorum 0: a replica on every broker. Empty only if the cluster was created during
    /// development, before the first release.
    pub controller_assignment: Assignment,
    /// The internal topic whose partitions are the coordinators' quorums; `None` until a group needs them.
    pub coordinators_topic: Option<Arc<Topic>>,
    /// All topics of clients, including those in the trash.
    pub topics: Topics,
    /// The live topics (those not in the trash) by name.
    pub names: OrdMap<String, TopicId>,
    /// Replicas that their brokers are to delete, because the topic was purged or the replica was removed from its
    /// quorum. An order stays until the broker has reported the deletion.
    pub replicas_to_delete: BTreeMap<QuorumId, Vec<ReplicaId>>,
    /// The id of the next new quorum.
    pub next_quorum: u64,
    /// The first producer id that was not given out yet.
    pub next_producer_id: i64,
    /// The allocation number of each broker's next new replica. It is the lower half of the replica's id.
    pub next_allocation: BTreeMap<BrokerId, u32>,
    /// Who may do what. Images share it until it changes.
    pub access: Arc<Access>,
    /// AMQP's exchanges, queues and bindings. Images share them until they change.
    pub topology: Arc<super::Topology>,
    /// The configs for the queues of groups, by group.
    pub group_configs: OrdMap<String, super::GroupConfigs>,
    /// The configs that Kafka's tools have set on brokers; under `None`, the defaults of all. Shared until they change.
    pub broker_configs: Arc<BTreeMap<Option<BrokerId>, BTreeMap<String, String>>>,
    /// Where operators have cut logs, ordered by quorum and then by offset. Shared in the same way.
    pub cuts: Arc<Vec<super::Cut>>,
    /// The archive and its backups. Shared in the same way.
    pub catalog: Arc<super::Catalog>,
}

/// What a broker has registered with the controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerInfo {
    /// The id of the broker's data directory.
    pub directory: DirectoryId,
    /// The address for gRPC clients, as host:port.
    pub grpc_endpoint: String,
    /// The addresses for Kafka clients, as host:port; one for each listener.
    pub kafka_endpoints: Vec<String>,
    /// The address for other brokers, as host:port.
    pub peer_endpoint: String,
    /// The rack that the broker stands in; empty: unknown.
    pub rack: String,
    /// The version of mq that the broker runs.
    pub version: String,
    /// The levels that the broker's version supports.
    pub levels: Levels,
    /// Whether the broker's disk has no room for records. The engine sets this when it registers the broker.
    pub disk_full: bool,
}

/// What a drained broker gives away.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drain {
    /// All leadership. The replicas stay.
    Leaders,
    /// All leadership, and all replicas of partitions.
    Replicas,
}

/// A topic, live or in the trash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic's id. A topic that is deleted and created again gets another one.
    pub id: TopicId,
    /// The topic's name, unique among live topics.
    pub name: String,
    /// The configs that are set on the topic. All others have their defaults.
    pub configs: BTreeMap<String, String>,
    /// [`Image::topic_defaults`]. They are not stored with the topic.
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

/// An invariant that an image breaks. Only an image that was decoded from damaged or foreign bytes can do so.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the image breaks an invariant at {at}: {rule}")]
pub struct InvalidImage {
    /// The invariant.
    pub rule: &'static str,
    /// The id or the name for which the invariant does not hold.
    pub at: String,
}

/// How many voters quorum 0 has at most. The replicas on all other brokers are learners.
const CONTROLLER_VOTERS_MAX: usize = 5;

impl Default for Image {
    /// The image of a cluster that has not been created yet.
    fn default() -> Image {
        Image {
            revision: Index(0),
            cluster_id: String::new(),
            level: Level::FIRST,
            #[cfg(mq_next_level)]
            greetings: BTreeSet::new(),
            brokers: BTreeMap::new(),
            drained: BTreeMap::new(),
            leaving: BTreeSet::new(),
            unbalanced: BTreeSet::new(),
            removed_directories: BTreeSet::new(),
            controller_assignment: Assignment::default(),
            coordinators_topic: None,
            topics: Topics::default(),
            names: OrdMap::new(),
            replicas_to_delete: BTreeMap::new(),
            next_quorum: QuorumId::FIRST_PARTITION.0,
            next_producer_id: 0,
            next_allocation: BTreeMap::new(),
            access: Arc::default(),
            topology: Arc::default(),
            group_configs: OrdMap::new(),
            broker_configs: Arc::default(),
            cuts: Arc::default(),
            catalog: Arc::default(),
        }
    }
}

impl Image {
    /// The allocation number of the first replica of quorum 0, which a broker creates before there is an image.
    pub const CREATOR_ALLOCATION: u32 = 1;
    /// The first allocation number that the controller gives out on each broker.
    pub const FIRST_ALLOCATION: u32 = 2;

    /// Whether this is a real image. A broker starts with an empty one, and until the first real image arrives, a topic
    /// that is missing may exist all the same.
    pub fn is_known(&self) -> bool {
        self.revision > Index(0)
    }

    /// Whether the broker with this data directory was removed from the cluster. No quorum needs its vote any more, and
    /// the directory can never join again.
    pub fn is_removed(&self, directory: DirectoryId) -> bool {
        self.removed_directories.contains(&directory)
    }

    /// Whether all partition replicas are to be moved off this broker.
    pub(super) fn is_being_emptied(&self, broker: BrokerId) -> bool {
        self.drained.get(&broker) == Some(&Drain::Replicas)
    }

    /// All topics that have replicas: the live ones, those in the trash, and that of the coordinators.
    pub fn replicated_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.coordinators_topic.iter().chain(self.topics.values())
    }

    /// The one of [`Image::replicated_topics`] with this id.
    pub fn replicated_topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        if id == Topic::COORDINATORS_ID { self.coordinators_topic.as_ref() } else { self.topics.get(&id) }
    }

    /// All partitions with their topics, including those in the trash and those of the coordinators.
    pub fn partitions(&self) -> impl Iterator<Item = (&Topic, &PartitionInfo)> {
        self.replicated_topics()
            .flat_map(|topic| topic.partitions.iter().map(move |partition| (&**topic, partition)))
    }

    /// A copy with only the topics that a client may see. No command may be applied to it.
    pub fn showing(&self, is_shown: impl Fn(&Topic) -> bool) -> Image {
        let (shown, hidden): (Vec<_>, Vec<_>) = self.topics.values().partition(|topic| is_shown(topic));
        let mut image = self.clone();
        if shown.len() < hidden.len() {
            image.topics.show_only(&shown);
            let live = shown.iter().filter(|topic| topic.deleted_at_ms.is_none());
            image.names = live.map(|topic| (topic.name.clone(), topic.id)).collect();
            return image;
        }
        for topic in hidden {
            image.topics.hide(topic.id);
            if topic.deleted_at_ms.is_none() {
                image.names.remove(&topic.name);
            }
        }
        image
    }

    /// The live topic of this name.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.names.get(name).map(|id| &self.topics[id])
    }

    /// The partition that this quorum replicates, and its topic, which may be in the trash or that of the coordinators.
    pub fn partition(&self, quorum: QuorumId) -> Option<(&Arc<Topic>, &PartitionInfo)> {
        let topic = self.topics.of_quorum(quorum).or(self.coordinators_topic.as_ref())?;
        Some((topic, &topic.partitions[topic.partition(quorum)?]))
    }

    /// The replicas that the controller has assigned to a quorum; `None`: the image has no such quorum.
    pub fn assignment(&self, quorum: QuorumId) -> Option<&Assignment> {
        if quorum == QuorumId::CONTROLLER {
            return Some(&self.controller_assignment);
        }
        self.partition(quorum).map(|(_, partition)| &partition.assignment)
    }

    /// Whether this replica was removed from the quorum: its id was given out, and the assignment does not list it any
    /// more. The image may still order its broker to delete it. A replica that is newer than this image has an id that
    /// the image has not given out yet.
    pub fn was_removed(&self, quorum: QuorumId, replica: ReplicaId) -> bool {
        let next = self.next_allocation.get(&replica.broker()).copied().unwrap_or_default();
        replica.allocation() < next
            && self.assignment(quorum).is_some_and(|assignment| !assignment.lists(replica))
    }

    /// Whether the image mentions this replica of the quorum: as assigned, as being removed, or as one to delete.
    pub(crate) fn mentions(&self, quorum: QuorumId, replica: ReplicaId) -> bool {
        self.assignment(quorum).is_some_and(|assignment| assignment.lists(replica))
            || self.replicas_to_delete.get(&quorum).is_some_and(|ids| ids.contains(&replica))
    }

    /// The replicas of quorum 0 that should vote: the first ones that are not lost. There are at most five votes, and
    /// an odd number, since a further voter would not let the quorum survive one more failure.
    ///
    /// A lost replica does not lower the number of votes; its vote stays unused if no learner can take it. Otherwise a
    /// cluster of three would commit metadata on a single disk just after it has lost another.
    pub fn controller_voters(&self) -> BTreeSet<ReplicaId> {
        let replicas = &self.controller_assignment.replicas;
        let count = replicas.len().clamp(1, CONTROLLER_VOTERS_MAX);
        let not_lost = replicas.iter().filter(|info| info.health != ReportedHealth::Lost);
        not_lost.map(|info| info.replica).take(count - usize::from(count.is_multiple_of(2))).collect()
    }

    /// How many partitions the topics of clients have, including those in the trash.
    pub fn partition_count(&self) -> usize {
        self.topics.partition_count()
    }

    /// Checks all invariants of the image.
    ///
    /// # Errors
    /// The first invariant that does not hold.
    pub fn check(&self) -> Result<(), InvalidImage> {
        self.check_brokers()?;
        self.check_names()?;
        self.check_partitions()?;
        self.check_ids()?;
        ensure(
            self.topics == self.topics.values().cloned().collect(),
            "the indexes follow the topics",
            &self.revision,
        )
    }

    fn check_brokers(&self) -> Result<(), InvalidImage> {
        for broker in self.brokers.keys() {
            ensure(broker.0 > 0, "broker ids begin at 1", broker)?;
        }
        for broker in self.drained.keys().chain(&self.unbalanced).chain(self.broker_configs.keys().flatten())
        {
            ensure(self.brokers.contains_key(broker), "only registered brokers have a state", broker)?;
        }
        for broker in &self.leaving {
            ensure(self.is_being_emptied(*broker), "a leaving broker is drained", broker)?;
        }
        for (broker, next) in &self.next_allocation {
            ensure(*next >= Image::FIRST_ALLOCATION, "allocation numbers begin at 2", broker)?;
        }
        ensure(self.next_quorum >= QuorumId::FIRST_PARTITION.0, "quorums begin at 1024", &self.next_quorum)
    }

    fn check_names(&self) -> Result<(), InvalidImage> {
        for (id, topic) in self.topics.iter() {
            ensure(topic.id == *id, "a topic is stored under its own id", id)?;
            let named = self.names.get(&topic.name) == Some(id);
            let live = topic.deleted_at_ms.is_none();
            ensure(named == live, "a topic's name is listed exactly while the topic is live", &topic.name)?;
        }
        let id = Topic::COORDINATORS_ID;
        let is_reserved =
            !self.topics.contains_key(&id) && self.coordinators_topic.iter().all(|topic| topic.id == id);
        ensure(is_reserved, "the coordinators' topic has an id of its own", &id)?;
        for (name, id) in &self.names {
            let agrees = self.topics.get(id).is_some_and(|topic| topic.name == *name);
            ensure(agrees, "a name refers to the topic of that name", name)?;
        }
        Ok(())
    }

    fn check_partitions(&self) -> Result<(), InvalidImage> {
        for topic in self.replicated_topics() {
            ensure(!topic.partitions.is_empty(), "a topic has at least one partition", &topic.id)?;
            ensure(topic.replication_factor > 0, "the replication factor is at least 1", &topic.id)?;
            let mut previous = QuorumId(0);
            for (at, partition) in topic.partitions.iter().enumerate() {
                ensure(
                    partition.id.0 as usize == at,
                    "a partition's id is its position in the topic",
                    &partition.quorum,
                )?;
                ensure(partition.quorum > previous, "the quorum ids of a topic ascend", &partition.quorum)?;
                let fits = partition.quorum.is_coordinator() == (topic.id == Topic::COORDINATORS_ID);
                ensure(fits, "quorums 1 to 8 are those of the coordinators", &partition.quorum)?;
                let assignment = &partition.assignment;
                ensure(
                    !assignment.replicas.is_empty(),
                    "a partition has at least one replica",
                    &partition.quorum,
                )?;
                let spread = assignment.are_distinct();
                ensure(spread, "a partition's replicas are on different brokers", &partition.quorum)?;
                previous = partition.quorum;
            }
        }
        Ok(())
    }

    fn check_ids(&self) -> Result<(), InvalidImage> {
        let mut quorums = BTreeSet::new();
        for (_, partition) in self.partitions() {
            ensure(quorums.insert(partition.quorum), "quorum ids are unique", &partition.quorum)?;
        }
        ensure(
            self.controller_assignment.are_distinct(),
            "the controller has one replica on a broker",
            &QuorumId::CONTROLLER,
        )?;
        for (quorum, replicas) in &self.replicas_to_delete {
            ensure(!replicas.is_empty(), "an order to delete names a replica", quorum)?;
        }
        let mut replicas = BTreeSet::new();
        for (quorum, ids) in self.all_replicas() {
            let is_partition = quorum >= QuorumId::FIRST_PARTITION && quorum.0 < self.next_quorum;
            let counted = is_partition || quorum.is_coordinator() || quorum == QuorumId::CONTROLLER;
            ensure(counted, "quorum ids are below their counter", &quorum)?;
            for replica in ids {
                let allocation = replica.0 as u32; // the lower half
                let next = self.next_allocation.get(&replica.broker());
                let is_first = quorum == QuorumId::CONTROLLER && allocation == Image::CREATOR_ALLOCATION;
                let counted = is_first
                    || next.is_some_and(|next| (Image::FIRST_ALLOCATION..*next).contains(&allocation));
                ensure(counted, "replica ids are below their counter", &replica)?;
                ensure(replicas.insert(replica), "replica ids are unique", &replica)?;
            }
        }
        Ok(())
    }

    /// The ids of all replicas in the image by quorum, including those to delete.
    fn all_replicas(&self) -> impl Iterator<Item = (QuorumId, Vec<ReplicaId>)> + '_ {
        let assigned =
            self.partitions().map(|(_, partition)| (partition.quorum, partition.assignment.ids().collect()));
        let controller = std::iter::once((QuorumId::CONTROLLER, self.controller_assignment.ids().collect()));
        assigned
            .chain(controller)
            .chain(self.replicas_to_delete.iter().map(|(quorum, replicas)| (*quorum, replicas.clone())))
    }
}

impl Topic {
    /// The position in `partitions` of the partition that this quorum replicates.
    pub(crate) fn partition(&self, quorum: QuorumId) -> Option<usize> {
        // The quorum ids of a topic ascend: they come from a counter, and new partitions are added at the end.
        self.partitions.binary_search_by_key(&quorum, |partition| partition.quorum).ok()
    }
}

impl PartitionInfo {
    /// The ids of the replicas that are assigned to the partition.
    pub fn replica_ids(&self) -> Vec<ReplicaId> {
        self.assignment.replicas.iter().map(|info| info.replica).collect()
    }
}

fn ensure(holds: bool, rule: &'static str, at: &impl ToString) -> Result<(), InvalidImage> {
    if holds { Ok(()) } else { Err(InvalidImage { rule, at: at.to_string() }) }
}
