//! Gives new partitions their quorums and replicas. No id is given out twice.

use crate::rejection::Rejection;
use mq_model::image::{Assignment, Image, PartitionInfo, ReplicaInfo, ReportedHealth};
use mq_types::{BrokerId, PartitionId, QuorumId, ReplicaId};
use std::collections::BTreeSet;

pub(crate) fn check_placement(image: &Image, placement: &[Vec<BrokerId>]) -> Result<(), Rejection> {
    if placement.is_empty() {
        return Err(Rejection::NoPartitions);
    }
    placement.iter().try_for_each(|brokers| check_brokers_of_partition(image, brokers, &[]))
}

/// Checks that a partition gets at least one replica, and that its replicas are on different registered brokers. A
/// leaving broker may only keep a `present` replica: it may not get the metadata to create one any more.
pub(crate) fn check_brokers_of_partition(
    image: &Image,
    brokers: &[BrokerId],
    present: &[BrokerId],
) -> Result<(), Rejection> {
    if brokers.is_empty() {
        return Err(Rejection::NoReplicas);
    }
    let mut seen = BTreeSet::new();
    for &broker in brokers {
        check_registered(image, broker)?;
        if image.leaving.contains(&broker) && !present.contains(&broker) {
            return Err(Rejection::BrokerLeaving { broker });
        }
        if !seen.insert(broker) {
            return Err(Rejection::DuplicateBroker { broker });
        }
    }
    Ok(())
}

/// Allocates the quorum ids of new partitions and the ids of their replicas.
pub(crate) fn allocate_partitions(
    image: &mut Image,
    first_partition: u32,
    replication_factor: u32,
    placement: &[Vec<BrokerId>],
) -> Vec<PartitionInfo> {
    let mut partitions = Vec::with_capacity(placement.len());
    for (id, brokers) in (first_partition..).zip(placement) {
        let quorum = QuorumId(image.next_quorum);
        image.next_quorum += 1;
        partitions.push(allocate_partition(image, id, quorum, replication_factor, brokers));
    }
    partitions
}

pub(crate) fn allocate_partition(
    image: &mut Image,
    id: u32,
    quorum: QuorumId,
    replication_factor: u32,
    brokers: &[BrokerId],
) -> PartitionInfo {
    let replicas = brokers.iter().map(|broker| allocate_replica(image, *broker)).collect();
    let assignment = Assignment { replicas, ..Assignment::default() };
    PartitionInfo { id: PartitionId(id), quorum, replication_factor, assignment }
}

pub(crate) fn allocate_replica(image: &mut Image, broker: BrokerId) -> ReplicaInfo {
    let next = image.next_allocation.entry(broker).or_insert(Image::FIRST_ALLOCATION);
    let allocation = *next;
    *next = allocation.checked_add(1).expect("a broker gets fewer than 2^32 replicas in its life");
    let replica = ReplicaId::new(broker, allocation);
    ReplicaInfo { replica, accepted_directory: None, begins_empty: false, health: ReportedHealth::Sound }
}

pub(crate) fn check_registered(image: &Image, broker: BrokerId) -> Result<(), Rejection> {
    image.brokers.contains_key(&broker).then_some(()).ok_or(Rejection::UnknownBroker { broker })
}
