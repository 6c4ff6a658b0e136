//! The topics of an image, with indexes. Copies share all that has not changed, so a command costs by what it changes.

use super::{Assignment, PartitionInfo, QueueInfo, Topic};
use imbl::ordmap::DiffItem::{Add, Remove, Update};
use imbl::{OrdMap, OrdSet};
use mq_types::{BrokerId, PartitionId, QuorumId, TopicId};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

/// The topics of clients by id, including those in the trash.
#[derive(Clone, Debug, Default, Eq)]
pub struct Topics {
    by_id: OrdMap<TopicId, Arc<Topic>>,
    stamps: OrdMap<TopicId, Stamp>,
    by_quorum: OrdMap<QuorumId, (TopicId, PartitionId)>,
    in_trash: OrdSet<TopicId>,
    /// Without the brokers that hold nothing.
    assigned: BTreeMap<BrokerId, AssignedCounts>,
    queue_partition_count: usize,
}

/// Replaced at each change of a topic, and equal only to its own copies. Comparing topics would not do: one whose queue was
/// created and deleted is as it was, but its partitions may have to close that queue.
#[derive(Clone, Debug, Default, Eq)]
struct Stamp(Arc<()>);

impl PartialEq for Stamp {
    fn eq(&self, other: &Stamp) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl PartialEq for Topics {
    fn eq(&self, other: &Topics) -> bool {
        let Topics { by_id, stamps: _, by_quorum, in_trash, assigned, queue_partition_count } = self;
        (by_id, by_quorum, in_trash, assigned, queue_partition_count)
            == (
                &other.by_id,
                &other.by_quorum,
                &other.in_trash,
                &other.assigned,
                &other.queue_partition_count,
            )
    }
}

/// What is assigned to a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AssignedCounts {
    /// How many replicas of partitions.
    pub replicas: usize,
    /// How many of them are preferred leaders.
    pub preferred_leaders: usize,
}

impl Deref for Topics {
    type Target = OrdMap<TopicId, Arc<Topic>>;

    fn deref(&self) -> &Self::Target {
        &self.by_id
    }
}

impl FromIterator<Arc<Topic>> for Topics {
    fn from_iter<I: IntoIterator<Item = Arc<Topic>>>(all: I) -> Topics {
        let mut topics = Topics::default();
        all.into_iter().for_each(|topic| drop(topics.insert(topic)));
        topics
    }
}

impl Topics {
    /// The topics that were added, changed or removed since `old`. All of them, if these are not derived from `old`.
    pub fn changed_since(&self, old: &Topics) -> Vec<TopicId> {
        let changes = old.stamps.diff(&self.stamps);
        changes.map(|(Add(id, _) | Remove(id, _) | Update { new: (id, _), .. })| *id).collect()
    }

    pub(super) fn of_quorum(&self, quorum: QuorumId) -> Option<(&Arc<Topic>, &PartitionInfo)> {
        let (topic, partition) = self.by_quorum.get(&quorum)?;
        let topic = self.by_id.get(topic)?;
        Some((topic, topic.partitions.get(partition.0 as usize)?))
    }

    pub(super) fn partition_count(&self) -> usize {
        self.by_quorum.len()
    }

    /// The number of queues, where each counts once for every partition of its topic.
    pub fn queue_partition_count(&self) -> usize {
        self.queue_partition_count
    }

    /// The topics in the trash, and the closed ones.
    pub fn in_trash(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.in_trash.iter().filter_map(|id| self.by_id.get(id))
    }

    /// What is assigned to this broker.
    pub fn assigned_to(&self, broker: BrokerId) -> AssignedCounts {
        self.assigned.get(&broker).copied().unwrap_or_default()
    }

    /// Adds a topic, and returns the one that had its id.
    pub fn insert(&mut self, topic: Arc<Topic>) -> Option<Arc<Topic>> {
        let replaced = self.remove(topic.id);
        for partition in &topic.partitions {
            self.by_quorum.insert(partition.quorum, (topic.id, partition.id));
            count(&mut self.assigned, &partition.assignment, 1);
        }
        self.queue_partition_count += queue_partitions_of(&topic);
        self.in_trash.extend(topic.deleted_at_ms.map(|_| topic.id));
        self.stamps.insert(topic.id, Stamp::default());
        self.by_id.insert(topic.id, topic);
        replaced
    }

    /// Takes a topic out, and returns it.
    pub fn remove(&mut self, id: TopicId) -> Option<Arc<Topic>> {
        let topic = self.by_id.remove(&id)?;
        for partition in &topic.partitions {
            self.by_quorum.remove(&partition.quorum);
            count(&mut self.assigned, &partition.assignment, -1);
        }
        self.queue_partition_count -= queue_partitions_of(&topic);
        self.in_trash.remove(&id);
        self.stamps.remove(&id);
        Some(topic)
    }

    /// Changes anything of a topic that exists.
    pub fn change(&mut self, id: TopicId, change: impl FnOnce(&mut Topic)) {
        let mut topic = self.remove(id).expect("the caller has found the topic");
        change(Arc::make_mut(&mut topic));
        self.insert(topic);
    }

    /// Adds or removes queues of a topic that exists.
    pub fn change_queues<T>(
        &mut self,
        id: TopicId,
        change: impl FnOnce(&mut BTreeMap<String, QueueInfo>) -> T,
    ) -> T {
        self.stamps.insert(id, Stamp::default());
        let topic = Arc::make_mut(self.by_id.get_mut(&id).expect("the caller has found the topic"));
        self.queue_partition_count -= queue_partitions_of(topic);
        let result = change(&mut topic.queues);
        self.queue_partition_count += queue_partitions_of(topic);
        result
    }

    /// Changes the brokers of a partition that exists.
    pub fn reassign(&mut self, id: TopicId, partition: u32, change: impl FnOnce(&mut Assignment)) {
        self.stamps.insert(id, Stamp::default());
        let topic = Arc::make_mut(self.by_id.get_mut(&id).expect("the caller has found the topic"));
        let PartitionInfo { assignment, .. } = &mut topic.partitions[partition as usize];
        count(&mut self.assigned, assignment, -1);
        change(assignment);
        count(&mut self.assigned, assignment, 1);
    }

    /// A topic for a change that the indexes need not know of: its partitions stay on their brokers, it keeps its
    /// queues, and it neither enters nor leaves the trash. [`super::Image::check`] notices any other.
    pub fn get_mut(&mut self, id: &TopicId) -> Option<&mut Arc<Topic>> {
        *self.stamps.get_mut(id)? = Stamp::default();
        self.by_id.get_mut(id)
    }

    /// Makes a change like those of [`Topics::get_mut`] to each topic that is wanted.
    pub fn change_each(&mut self, is_wanted: impl Fn(&Topic) -> bool, change: impl Fn(&mut Topic)) {
        for id in Vec::from_iter(self.values().filter(|topic| is_wanted(topic)).map(|topic| topic.id)) {
            change(Arc::make_mut(self.get_mut(&id).expect("it was found just now")));
        }
    }

    /// Hides a topic from a client, whatever its size. The counts stay those of the whole cluster.
    pub(super) fn hide(&mut self, id: TopicId) {
        self.by_id.remove(&id);
    }

    /// Like [`Topics::hide`] for all but these.
    pub(super) fn show_only(&mut self, shown: &[&Arc<Topic>]) {
        self.by_id = shown.iter().map(|topic| (topic.id, Arc::clone(topic))).collect();
    }
}

fn queue_partitions_of(topic: &Topic) -> usize {
    topic.queues.len() * topic.partitions.len()
}

fn count(assigned: &mut BTreeMap<BrokerId, AssignedCounts>, assignment: &Assignment, step: isize) {
    for (at, broker) in assignment.replicas.iter().map(|info| info.replica.broker()).enumerate() {
        let counts = assigned.entry(broker).or_default();
        counts.replicas = counts.replicas.strict_add_signed(step);
        if at == 0 {
            counts.preferred_leaders = counts.preferred_leaders.strict_add_signed(step);
        }
        if counts.replicas == 0 {
            assigned.remove(&broker);
        }
    }
}
