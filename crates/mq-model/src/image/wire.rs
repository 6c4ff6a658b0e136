//! The byte format of the image, which is the content of quorum 0's snapshots.
//!
//! Equal images have equal bytes. `Image::names` is not written, since it follows from the topics.

use super::{Assignment, BrokerConfigs, Catalog, Image, PartitionInfo, ReplicaInfo, Topic};
use crate::store::controller::{
    Broker as BrokerWire, Image as ImageWire, Partition as PartitionWire, Replica as ReplicaWire,
    ReplicasToDelete as ReplicasToDeleteWire, Topic as TopicWire, Topology as TopologyWire,
};
use crate::wire::{
    DecodeError, FORMAT_VERSION, brokers_from_wire, brokers_to_wire, check_version, directory_id,
    drain_from_wire, drain_to_wire, health_from_wire, health_to_wire, level_from_wire, level_to_wire,
    topic_id,
};
use bytes::Bytes;
use mq_types::{BrokerId, Index, PartitionId, QuorumId, ReplicaId, Term};
use prost::Message;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::iter::once;
use std::sync::Arc;

impl Image {
    /// The image as the bytes of a snapshot.
    ///
    /// Many users and rules continue in further messages, which protobuf merges into the first. A copy of all of them at once
    /// would not fit into a small broker.
    pub fn encode(&self) -> Bytes {
        let mut access_parts = self.access.wire_parts();
        let first = ImageWire { access: access_parts.next(), ..ImageWire::without_access(self) };
        let others = access_parts.map(|access| ImageWire { access: Some(access), ..ImageWire::default() });
        let parts = Vec::from_iter(once(first).chain(others).map(|part| part.encode_to_vec()));

        // Unlike `concat`, this frees each part as soon as it is copied.
        let mut bytes = Vec::with_capacity(parts.iter().map(Vec::len).sum());
        parts.into_iter().for_each(|part| bytes.extend(part));
        bytes.into()
    }

    /// Decodes the bytes of [`Image::encode`], and checks the invariants of the image.
    ///
    /// # Errors
    /// The bytes are not an image that this version knows, or the image breaks an invariant.
    pub fn decode(bytes: &[u8]) -> Result<Image, DecodeError> {
        let wire = ImageWire::decode(bytes)?;
        check_version(wire.version)?;
        let image = Image::try_from(wire)?;
        image.check()?;
        Ok(image)
    }
}

impl ImageWire {
    fn without_access(image: &Image) -> ImageWire {
        let replicas_to_delete =
            image.replicas_to_delete.iter().map(|(quorum, replicas)| ReplicasToDeleteWire {
                quorum: quorum.0,
                replicas: replicas.iter().map(|replica| replica.0).collect(),
            });
        let broker_configs = image.broker_configs.iter().map(|(broker, set)| BrokerConfigs {
            broker: broker.map(|broker| broker.0),
            set: set.clone(),
            unset: Vec::new(),
        });
        ImageWire {
            #[cfg(mq_next_level)]
            version: FORMAT_VERSION + u32::from(image.has(crate::NEXT_LEVEL)),
            #[cfg(not(mq_next_level))]
            version: FORMAT_VERSION,
            revision: image.revision.0,
            cluster_id: image.cluster_id.clone(),
            brokers: image.brokers.iter().map(|(broker, info)| BrokerWire::new(*broker, info)).collect(),
            topics: image.replicated_topics().map(|topic| TopicWire::from(&**topic)).collect(),
            replicas_to_delete: replicas_to_delete.collect(),
            next_quorum: image.next_quorum,
            next_producer_id: image.next_producer_id,
            topology: (!image.topology.hosts.is_empty()).then(|| TopologyWire::from(&*image.topology)),
            group_configs: image.group_configs.clone().into_iter().collect(),
            broker_configs: broker_configs.collect(),
            cuts: image.cuts.to_vec(),
            schedules: image.schedules.values().map(|schedule| (**schedule).clone()).collect(),
            catalog: Some(Catalog::clone(&image.catalog)).filter(|catalog| *catalog != Catalog::default()),
            access: None,
            next_allocation: image.next_allocation.iter().map(|(broker, next)| (broker.0, *next)).collect(),
            controller_assignment: (image.controller_assignment != Assignment::default())
                .then(|| PartitionWire::of(QuorumId::CONTROLLER, &image.controller_assignment)),
            level: level_to_wire(image.level),
            drained: image.drained.iter().map(|(broker, drain)| (broker.0, drain_to_wire(*drain))).collect(),
            #[cfg(mq_next_level)]
            greetings: brokers_to_wire(&image.greetings),
            #[cfg(not(mq_next_level))]
            greetings: Vec::new(),
            leaving: brokers_to_wire(&image.leaving),
            unbalanced: brokers_to_wire(&image.unbalanced),
            removed_directories: image.removed_directories.iter().map(|id| id.0.to_vec()).collect(),
        }
    }
}

impl TryFrom<ImageWire> for Image {
    type Error = DecodeError;

    fn try_from(wire: ImageWire) -> Result<Image, DecodeError> {
        let broker_configs = wire.broker_configs.into_iter().map(|of| (of.broker.map(BrokerId), of.set));
        let mut image = Image {
            revision: Index(wire.revision),
            cluster_id: wire.cluster_id,
            next_quorum: wire.next_quorum,
            next_producer_id: if mq_types::planted!("producer_ids_given_twice") {
                0
            } else {
                wire.next_producer_id
            },
            next_allocation: wire.next_allocation.into_iter().map(|(b, next)| (BrokerId(b), next)).collect(),
            controller_assignment: wire
                .controller_assignment
                .map(Assignment::try_from)
                .transpose()?
                .unwrap_or_default(),
            level: level_from_wire(wire.level),
            topology: Arc::new(wire.topology.unwrap_or_default().into()),
            group_configs: wire.group_configs.into_iter().collect(),
            broker_configs: Arc::new(broker_configs.collect()),
            cuts: Arc::new(wire.cuts),
            schedules: wire.schedules.into_iter().collect(),
            catalog: Arc::new(wire.catalog.unwrap_or_default()),
            access: Arc::new(wire.access.unwrap_or_default().into()),
            #[cfg(mq_next_level)]
            greetings: brokers_from_wire(wire.greetings),
            leaving: brokers_from_wire(wire.leaving),
            unbalanced: brokers_from_wire(wire.unbalanced),
            ..Image::default()
        };
        for (broker, drain) in wire.drained {
            image.drained.insert(BrokerId(broker), drain_from_wire(drain)?);
        }
        for directory in wire.removed_directories {
            image.removed_directories.insert(directory_id(&directory)?);
        }
        for broker in wire.brokers {
            let (broker, info) = broker.into_parts()?;
            check_new(image.brokers.insert(broker, info).is_none(), "broker", broker)?;
        }
        for topic in wire.topics {
            let topic = Topic::try_from(topic)?;
            if topic.id == Topic::COORDINATORS_ID {
                check_new(image.coordinators_topic.is_none(), "topic", topic.id)?;
                image.coordinators_topic = Some(Arc::new(topic));
                continue;
            }
            if topic.deleted_at_ms.is_none() {
                let new = image.names.insert(topic.name.clone(), topic.id).is_none();
                check_new(new, "the name of topic", topic.id)?;
            }
            let id = topic.id;
            check_new(image.topics.insert(Arc::new(topic)).is_none(), "topic", id)?;
        }
        for to_delete in wire.replicas_to_delete {
            let quorum = QuorumId(to_delete.quorum);
            let replicas = to_delete.replicas.into_iter().map(ReplicaId).collect();
            let new = image.replicas_to_delete.insert(quorum, replicas).is_none();
            check_new(new, "the replicas to delete of quorum", quorum)?;
        }
        image.spread_topic_defaults();
        Ok(image)
    }
}

impl PartitionWire {
    fn of(quorum: QuorumId, assignment: &Assignment) -> PartitionWire {
        let replica = |info: &ReplicaInfo| ReplicaWire {
            replica: info.replica.0,
            accepted_directory: info.accepted_directory.map(|directory| directory.0.to_vec()),
            begins_empty: info.begins_empty,
            health: health_to_wire(info.health),
        };
        PartitionWire {
            quorum: quorum.0,
            replication_factor: None,
            revivals: assignment.revivals,
            replicas: assignment.replicas.iter().map(replica).collect(),
            removing: assignment.removing.iter().map(replica).collect(),
            announced_term: assignment.announced_term.0,
            recovery: assignment.recovery.as_deref().cloned(),
            base_term: assignment.base_term.0,
            inherited_end: assignment.inherited_end.0,
        }
    }
}

impl TryFrom<PartitionWire> for Assignment {
    type Error = DecodeError;

    fn try_from(wire: PartitionWire) -> Result<Assignment, DecodeError> {
        let infos =
            |wire: Vec<ReplicaWire>| wire.into_iter().map(ReplicaInfo::try_from).collect::<Result<_, _>>();
        Ok(Assignment {
            replicas: infos(wire.replicas)?,
            removing: infos(wire.removing)?,
            revivals: wire.revivals,
            announced_term: Term(wire.announced_term),
            recovery: wire.recovery.map(Into::into),
            base_term: Term(wire.base_term),
            inherited_end: mq_types::Offset(wire.inherited_end),
        })
    }
}

impl From<&Topic> for TopicWire {
    fn from(topic: &Topic) -> TopicWire {
        let partition = |partition: &PartitionInfo| PartitionWire {
            replication_factor: Some(partition.replication_factor)
                .filter(|own| *own != topic.replication_factor),
            ..PartitionWire::of(partition.quorum, &partition.assignment)
        };
        TopicWire {
            id: topic.id.0.to_vec(),
            name: topic.name.clone(),
            configs: topic.configs.clone(),
            replication_factor: topic.replication_factor,
            partitions: topic.partitions.iter().map(partition).collect(),
            deleted_at_ms: topic.deleted_at_ms,
            queues: topic.queues.clone(),
            charged_to: topic.charged_to.clone(),
            restored: topic.restored.as_deref().cloned(),
            isolated_for: topic.isolated_for.as_deref().cloned(),
            earlier_partition_counts: topic.earlier_partition_counts.clone(),
            defaults: BTreeMap::new(),
        }
    }
}

impl TopicWire {
    /// A topic that is sent without its image.
    pub(crate) fn with_defaults(topic: &Topic) -> TopicWire {
        TopicWire { defaults: BTreeMap::clone(&topic.defaults), ..topic.into() }
    }
}

impl TryFrom<TopicWire> for Topic {
    type Error = DecodeError;

    fn try_from(wire: TopicWire) -> Result<Topic, DecodeError> {
        let mut partitions = Vec::with_capacity(wire.partitions.len());
        for (id, partition) in (0..).zip(wire.partitions) {
            let quorum = QuorumId(partition.quorum);
            let replication_factor = partition.replication_factor.unwrap_or(wire.replication_factor);
            let assignment = Assignment::try_from(partition)?;
            partitions.push(PartitionInfo { id: PartitionId(id), quorum, replication_factor, assignment });
        }
        Ok(Topic {
            id: topic_id(&wire.id)?,
            name: wire.name,
            configs: wire.configs,
            defaults: Arc::new(wire.defaults),
            replication_factor: wire.replication_factor,
            partitions,
            deleted_at_ms: wire.deleted_at_ms,
            queues: wire.queues,
            charged_to: wire.charged_to,
            restored: wire.restored.map(Arc::new),
            isolated_for: wire.isolated_for.map(Arc::new),
            earlier_partition_counts: wire.earlier_partition_counts,
        })
    }
}

impl TryFrom<ReplicaWire> for ReplicaInfo {
    type Error = DecodeError;

    fn try_from(wire: ReplicaWire) -> Result<ReplicaInfo, DecodeError> {
        let accepted_directory = wire.accepted_directory.map(|bytes| directory_id(&bytes)).transpose()?;
        let (replica, health) = (ReplicaId(wire.replica), health_from_wire(wire.health)?);
        Ok(ReplicaInfo { replica, accepted_directory, begins_empty: wire.begins_empty, health })
    }
}

fn check_new(is_new: bool, what: &'static str, id: impl Display) -> Result<(), DecodeError> {
    if is_new { Ok(()) } else { Err(DecodeError::Duplicate { what, id: id.to_string() }) }
}
