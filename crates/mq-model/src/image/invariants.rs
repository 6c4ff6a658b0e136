//! What holds of every image. An image that is decoded is checked, since its bytes may be damaged or foreign.

use super::{Image, Topic};
use mq_types::{QuorumId, ReplicaId};
use std::collections::BTreeSet;

/// An invariant that an image breaks. Only an image that was decoded from damaged or foreign bytes can do so.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the image breaks an invariant at {at}: {rule}")]
pub struct InvalidImage {
    /// The invariant.
    pub rule: &'static str,
    /// The id or the name for which the invariant does not hold.
    pub at: String,
}

impl Image {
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
                // A standby gives a new quorum to a partition that it copies again.
                let floor = if self.has(crate::old_levels::STANDBY) { QuorumId(0) } else { previous };
                ensure(partition.quorum > floor, "the quorum ids of a topic ascend", &partition.quorum)?;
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

fn ensure(holds: bool, rule: &'static str, at: &impl ToString) -> Result<(), InvalidImage> {
    if holds { Ok(()) } else { Err(InvalidImage { rule, at: at.to_string() }) }
}
