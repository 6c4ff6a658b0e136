//! Chooses the brokers for the replicas of new partitions.
//!
//! The leader does this before it proposes a command, and the command carries the result. So brokers that apply the
//! command need not agree on which brokers answer.

use super::Image;
use mq_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// Why replicas cannot be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// Fewer brokers answer than there are replicas. A broker holds at most one replica of a partition.
    #[error(
        "{replication_factor} replicas need as many brokers, and the cluster has {broker_count} that answer; \
         ask for at most {broker_count}, or add brokers"
    )]
    TooFewBrokers {
        /// How many replicas each partition should have.
        replication_factor: u32,
        /// How many brokers answer.
        broker_count: u32,
    },
}

/// Chooses the brokers of each new partition's replicas, the preferred leader first. `unresponsive` brokers get none.
///
/// Each replica goes to the rack with the fewest replicas of this partition, since a rack may fail as a whole, and there
/// to the broker with the fewest replicas. Among equal brokers the choice rotates from partition to partition. Of the
/// chosen brokers, the one with the fewest preferred leaders comes first.
///
/// # Errors
/// Fewer brokers answer than there are replicas.
pub fn place_replicas(
    image: &Image,
    unresponsive: &BTreeSet<BrokerId>,
    partition_count: u32,
    replication_factor: u32,
) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
    assert!(replication_factor > 0, "a partition has a replica");
    let available: BTreeMap<BrokerId, &str> = image
        .brokers
        .iter()
        .filter(|(broker, _)| !unresponsive.contains(broker))
        .map(|(broker, info)| (*broker, info.rack.as_str()))
        .collect();
    let broker_count = available.len() as u32;
    if replication_factor > broker_count {
        return Err(PlacementError::TooFewBrokers { replication_factor, broker_count });
    }
    let mut loads = loads(image);
    let rotations = (image.next_quorum..).take(partition_count as usize);
    Ok(rotations
        .map(|rotation| place_partition(&available, &mut loads, rotation, replication_factor as usize))
        .collect())
}

/// What a broker holds.
#[derive(Clone, Copy, Default)]
struct Load {
    replicas: usize,
    preferred_leaders: usize,
}

/// The load of each broker. Topics in the trash count, since they still take disk space and may be restored.
fn loads(image: &Image) -> BTreeMap<BrokerId, Load> {
    let mut loads: BTreeMap<BrokerId, Load> =
        image.brokers.keys().map(|broker| (*broker, Load::default())).collect();
    for partition in image.topics.values().flat_map(|topic| &topic.partitions) {
        for (at, replica) in partition.assignment.ids().enumerate() {
            if let Some(load) = loads.get_mut(&replica.broker()) {
                load.replicas += 1;
                load.preferred_leaders += usize::from(at == 0);
            }
        }
    }
    loads
}

fn place_partition(
    available: &BTreeMap<BrokerId, &str>,
    loads: &mut BTreeMap<BrokerId, Load>,
    rotation: u64,
    replica_count: usize,
) -> Vec<BrokerId> {
    let broker_count = available.len();
    let first = (rotation % broker_count as u64) as usize;
    let mut chosen = Vec::with_capacity(replica_count);
    let mut racks: BTreeMap<&str, usize> = BTreeMap::new();
    for _ in 0..replica_count {
        let candidates = available.iter().enumerate().filter(|(_, (broker, _))| !chosen.contains(*broker));
        let best = candidates.min_by_key(|(at, (broker, rack))| {
            let in_rack = racks.get(*rack).copied().unwrap_or(0);
            let distance = (at + broker_count - first) % broker_count;
            (in_rack, loads[*broker].replicas, distance)
        });
        let (_, (broker, rack)) = best.expect("there are at least as many brokers as replicas");
        chosen.push(*broker);
        *racks.entry(rack).or_default() += 1;
        loads.entry(*broker).or_default().replicas += 1;
    }
    chosen.sort_by_key(|broker| loads[broker].preferred_leaders);
    loads.entry(chosen[0]).or_default().preferred_leaders += 1;
    let distinct: BTreeSet<&BrokerId> = chosen.iter().collect();
    assert_eq!(distinct.len(), replica_count, "each replica is on a broker of its own: {chosen:?}");
    chosen
}
