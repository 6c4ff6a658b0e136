//! The image: the cluster's metadata as of an index of quorum 0.
//!
//! The functions here only read the image. Commands change it, in `mq-controller`.

mod assignment;
mod broker;
mod catalog;
mod companion;
mod cuts;
pub mod identifiers;
mod invariants;
mod queue;
mod schedules;
mod special_topics;
mod topic;
mod topics;
mod topology;
mod wire;

pub use crate::store::controller::{
    ActingUser, Backup, Binding, BrokerConfigs, Catalog, Cut, Damage, DeclaredQueue, Exchange, Gap,
    GroupConfigs, HandOver, HostSettings, Policy, Predecessor, Promoted, Promotion, QueueInfo, QueueName,
    Recovery, Restore, Restored, SavedMetadata, Schedule, Standby, Step, Successor,
};
pub use assignment::{Assignment, ReplicaInfo, ReportedHealth};
pub use broker::{BrokerInfo, Drain};
pub use catalog::{BackupId, Fate};
pub use companion::{
    Companion, DELAYED_MESSAGES_TOPIC, DELAYED_ROUTING, UNRESOLVED_GROUP, topic_of_companion,
};
pub use invariants::InvalidImage;
pub use queue::QUEUES_PER_TOPIC_MAX_COUNT;
pub use schedules::Schedules;
pub use topic::{PartitionInfo, Topic};
pub use topics::{AssignedCounts, Topics};
pub use topology::{BindingMap, BindingSet, Bindings, ByName, Host, Policies, Topology};

use crate::Feature;
use crate::access::Access;
use crate::api::{Error, invalid};
use crate::config::GroupConfig;
use crate::store::controller::StoredSchedule;
use imbl::OrdMap;
use mq_types::{BrokerId, DirectoryId, Index, Level, QuorumId, ReplicaId, TopicId};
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
    /// See [`crate::NEXT_LEVEL`].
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
    /// AMQP's virtual hosts and what is in them. Images share them until they change.
    pub topology: Arc<Topology>,
    /// The configs for the queues of groups, by group.
    pub group_configs: OrdMap<String, GroupConfigs>,
    /// The configs that Kafka's tools have set on brokers; under `None`, the defaults of all. Shared until they change.
    pub broker_configs: Arc<BTreeMap<Option<BrokerId>, BTreeMap<String, String>>>,
    /// Where operators have cut logs, ordered by quorum and then by offset. Shared in the same way.
    pub cuts: Arc<Vec<Cut>>,
    /// The archive and its backups. Shared in the same way.
    pub catalog: Arc<Catalog>,
    /// The recurring schedules.
    pub schedules: Schedules,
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
            schedules: Schedules::default(),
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
    pub fn is_being_emptied(&self, broker: BrokerId) -> bool {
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
        self.topics.of_quorum(quorum).or_else(|| {
            let topic = self.coordinators_topic.as_ref()?;
            Some((topic, &topic.partitions[topic.partition(quorum)?]))
        })
    }

    /// The partition that gets the records of a schedule; `None`: no live topic has it.
    pub fn partition_of_schedule(&self, schedule: &StoredSchedule) -> Option<(&Arc<Topic>, &PartitionInfo)> {
        let topic = self.topic(&schedule.definition.topic)?;
        Some((topic, topic.partitions.get(schedule.partition as usize)?))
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
    pub fn mentions(&self, quorum: QuorumId, replica: ReplicaId) -> bool {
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

    /// Whether the cluster is known to have a level at which this version serves.
    pub fn has_served_level(&self) -> bool {
        self.level >= Level::OLDEST_SERVED
    }

    /// Whether the cluster's level allows this feature.
    pub fn has(&self, feature: Feature) -> bool {
        self.level >= feature.level
    }

    /// Checks that the cluster's level allows this feature.
    ///
    /// # Errors
    /// An invalid request with the field `level`, which names the brokers to upgrade and the command to run. A new
    /// reason would not do: the request may have been forwarded by an older broker, which cannot pass that on.
    pub fn require(&self, feature: Feature) -> Result<(), Error> {
        if self.has(feature) {
            return Ok(());
        }
        let older = self.brokers.iter().filter(|(_, info)| info.levels.newest < feature.level);
        let older = Vec::from_iter(older.map(|(broker, _)| broker.to_string()));
        let first_step = match older.as_slice() {
            [] => "once you no longer need to roll back to the older version,".to_owned(),
            [broker] => format!("upgrade broker {broker}, then"),
            brokers => format!("upgrade brokers {}, then", brokers.join(", ")),
        };
        let problem = format!(
            "{} needs level {}, and the cluster has level {}; {first_step} run `mqctl cluster raise-level`",
            feature.name, feature.level, self.level
        );
        Err(invalid("level", problem))
    }

    /// The name of the cluster's archive, which need not exist yet.
    pub fn archive_id(&self) -> &str {
        if self.catalog.is_open() { &self.catalog.archive_id } else { &self.cluster_id }
    }

    /// The value that is set on this broker or, with `None`, as the default of all brokers.
    pub fn broker_config(&self, broker: Option<BrokerId>, name: &str) -> Option<&String> {
        self.broker_configs.get(&broker)?.get(name)
    }

    /// The configs that are set on a group.
    pub fn configs_of_group(&self, group: &str) -> BTreeMap<String, String> {
        self.group_configs.get(group).map(|configs| configs.set.clone()).unwrap_or_default()
    }

    /// The parsed configs of a group.
    pub fn group_config(&self, group: &str) -> GroupConfig {
        GroupConfig::of(self.group_configs.get(group).map_or(&BTreeMap::new(), |configs| &configs.set))
    }

    /// The defaults that an operator has set, by their names on topics.
    pub fn topic_defaults(&self) -> Arc<BTreeMap<String, String>> {
        let set =
            self.broker_configs.get(&None).into_iter().flat_map(crate::config::topic_defaults::defaults_in);
        Arc::new(set.map(|(name, value)| (name.to_owned(), value.clone())).collect())
    }

    /// Gives all topics the present defaults.
    pub fn spread_topic_defaults(&mut self) {
        let defaults = self.topic_defaults();
        self.topics
            .change_each(|topic| topic.defaults != defaults, |topic| topic.defaults = Arc::clone(&defaults));
    }
}
