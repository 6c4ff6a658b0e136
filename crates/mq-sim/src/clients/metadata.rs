//! What clients know about topics, partitions and leaders. It may be outdated.

use crate::broker::{broker_id, broker_index};
use crate::context::SimContext;
use crate::event_queue::BrokerIndex;
use mq_checker::history::Fact;
use mq_model::config::TopicConfig;
use mq_model::image::{Drain, Image};
use mq_types::{BrokerId, Index, QuorumId, ReplicaId, Term, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// A partition, as clients know it.
#[derive(Clone, Debug)]
pub(crate) struct KnownPartition {
    pub(crate) name: String,
    /// The partition's number within its topic.
    pub(crate) id: u32,
    pub(crate) replicas: BTreeMap<BrokerIndex, ReplicaId>,
    /// The presumed leader.
    pub(crate) leader: Option<BrokerIndex>,
    /// The last two presumed leaders, the newer one first.
    last_leaders: [Option<BrokerIndex>; 2],
    /// The highest term seen in a response.
    pub(crate) term: Term,
}

impl KnownPartition {
    /// The leader before the presumed one. It may not know yet that it was deposed.
    pub(crate) fn former_leader(&self) -> Option<BrokerIndex> {
        self.last_leaders[1]
    }

    fn set_leader(&mut self, leader: Option<BrokerIndex>) {
        self.leader = leader;
        if leader.is_some() && leader != self.last_leaders[0] {
            self.last_leaders = [leader, self.last_leaders[0]];
        }
    }
}

/// The metadata that all clients share.
#[derive(Debug, Default)]
pub(crate) struct Metadata {
    revision: Index,
    /// The partitions of topics that are not deleted.
    pub(crate) partitions: BTreeMap<QuorumId, KnownPartition>,
    /// The presumed leader of the controller.
    pub(crate) controller: Option<BrokerIndex>,
    pub(crate) brokers: usize,
    pub(crate) drained: BTreeMap<BrokerId, Drain>,
    /// All topics by name, including deleted ones that can be restored.
    pub(crate) names: BTreeMap<String, TopicId>,
    pub(crate) trash: Vec<TopicId>,
    /// Whether retention may trim a partition, as the history was told.
    policies: BTreeMap<QuorumId, bool>,
    /// Partitions that a client has tried to delete.
    pub(crate) deleted: BTreeSet<QuorumId>,
}

impl Metadata {
    /// Takes the image of a broker, if it is newer.
    pub(crate) fn observe_image(&mut self, image: &Image, context: &mut SimContext) {
        if image.revision <= self.revision {
            return;
        }
        self.revision = image.revision;
        self.brokers = image.brokers.len();
        self.drained = image.drained.clone();
        self.names = image.names.clone().into_iter().collect();
        self.names.retain(|name, _| !super::HIDDEN_TOPICS.contains(&name.as_str()));
        let in_trash = image.topics.values().filter(|topic| topic.deleted_at_ms.is_some());
        self.trash = in_trash.map(|topic| topic.id).collect();
        let mut partitions = BTreeMap::new();
        for topic in image.topics.values().filter(|topic| {
            topic.deleted_at_ms.is_none() && !super::HIDDEN_TOPICS.contains(&topic.name.as_str())
        }) {
            let config = TopicConfig::of(topic);
            let retention = config.retention_bytes.is_some();
            for partition in &topic.partitions {
                let quorum = partition.quorum;
                self.policy(quorum, retention, context);
                let replicas = partition.assignment.replicas.iter();
                let before = self.partitions.get(&quorum);
                let was_leader = before.and_then(|known| known.leader);
                let known = KnownPartition {
                    name: topic.name.clone(),
                    id: partition.id.0,
                    replicas: replicas.map(|r| (broker_index(r.replica.broker()), r.replica)).collect(),
                    leader: was_leader.filter(|broker| partition.assignment.on(broker_id(*broker)).is_some()),
                    last_leaders: before.map_or([None; 2], |known| known.last_leaders),
                    term: before.map_or(Term(0), |known| known.term),
                };
                partitions.insert(quorum, known);
            }
        }
        self.partitions = partitions;
    }

    /// Tells the history whether retention may trim the partition.
    pub(crate) fn policy(&mut self, quorum: QuorumId, retention: bool, context: &mut SimContext) {
        // Retention stays allowed after it was switched off: a trim may still be under way.
        let known = self.policies.get(&quorum).copied();
        if known.is_none() || (retention && known == Some(false)) {
            self.policies.insert(quorum, retention);
            context.history.fact(context.queue.now_us(), Fact::Policy { quorum, retention });
        }
    }

    /// Tells the history that a client tries to delete a topic.
    pub(crate) fn deleted(&mut self, name: &str, context: &mut SimContext) {
        context.history.fact(context.queue.now_us(), Fact::TopicDeleted(self.names[name]));
        for (quorum, _) in self.partitions.iter().filter(|(_, known)| known.name == name) {
            if self.deleted.insert(*quorum) {
                context.history.fact(context.queue.now_us(), Fact::Deleted { quorum: *quorum });
            }
        }
    }

    /// Applies a response's hint about the leader. `Some(None)`: the broker that was asked does not lead.
    pub(crate) fn hint(&mut self, quorum: QuorumId, hint: Option<Option<BrokerIndex>>) {
        if let (Some(known), Some(leader)) = (self.partitions.get_mut(&quorum), hint) {
            known.set_leader(leader);
        }
    }

    /// Notes that a broker has answered as the partition's leader in this term.
    pub(crate) fn confirm_leader(&mut self, quorum: QuorumId, broker: BrokerIndex, term: Term) {
        if let Some(known) = self.partitions.get_mut(&quorum)
            && term >= known.term
        {
            known.set_leader(Some(broker));
            known.term = term;
        }
    }
}
