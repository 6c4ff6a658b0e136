//! The best possible balance of a topic, computed from the sizes of the racks alone. Unlike the controller, this neither
//! places nor moves a partition.

use super::cluster::Cluster;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

pub(super) fn gap(counts: &[u64]) -> u64 {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

pub(super) fn sorted(mut counts: Vec<u64>) -> Vec<u64> {
    counts.sort_unstable();
    counts
}

/// How many replicas of one partition each rack holds if they are spread as widely as possible.
fn rack_shares(cluster: &Cluster, replication_factor: usize) -> BTreeMap<usize, RangeInclusive<usize>> {
    let mut sizes: BTreeMap<usize, usize> = BTreeMap::new();
    cluster.racks.values().for_each(|rack| *sizes.entry(*rack).or_default() += 1);
    let fits = |most: &usize| sizes.values().map(|size| size.min(most)).sum::<usize>() >= replication_factor;
    let most = (1..=replication_factor).find(fits).unwrap();
    sizes.into_iter().map(|(rack, size)| (rack, size.min(most - 1)..=size.min(most))).collect()
}

pub(super) fn obeys_racks(cluster: &Cluster, placement: &[Vec<u32>]) -> bool {
    let shares = rack_shares(cluster, placement[0].len());
    placement.iter().all(|brokers| {
        let racks = Vec::from_iter(brokers.iter().map(|broker| cluster.racks[broker]));
        shares.iter().all(|(rack, share)| share.contains(&racks.iter().filter(|used| *used == rack).count()))
    })
}

/// The most even replica counts, sorted, if the first `fixed_count` partitions cannot move. Each other replica goes to the
/// emptiest broker that has room: first until every rack has its smallest share, and then up to the largest.
pub(super) fn best_replicas(cluster: &Cluster, placement: &[Vec<u32>], fixed_count: usize) -> Vec<u64> {
    let free_count = placement.len() - fixed_count;
    let racks = Vec::from_iter(cluster.racks.values().copied());
    let shares = rack_shares(cluster, placement[0].len());
    let fixed = cluster.replicas(&placement[..fixed_count]);

    let mut counts = fixed.clone();
    let mut room = vec![0; racks.iter().max().unwrap() + 1];
    let mut left_count = free_count * placement[0].len();
    for is_required in [true, false] {
        for (rack, share) in &shares {
            room[*rack] = free_count * if is_required { *share.start() } else { share.end() - share.start() };
        }
        while left_count > 0 {
            let has_room = |at: &usize| room[racks[*at]] > 0 && counts[*at] < fixed[*at] + free_count as u64;
            let Some(at) = (0..racks.len()).filter(has_room).min_by_key(|at| counts[*at]) else { break };
            counts[at] += 1;
            room[racks[at]] -= 1;
            left_count -= 1;
        }
    }
    sorted(counts)
}

/// The replicas differ by at most one, or else by as little as the racks allow. The leaders differ by at most one.
pub(super) fn is_even(cluster: &Cluster, placement: &[Vec<u32>]) -> bool {
    obeys_racks(cluster, placement)
        && sorted(cluster.replicas(placement)) == best_replicas(cluster, placement, 0)
        && gap(&cluster.leaders(placement)) <= 1
}

#[track_caller]
pub(super) fn assert_even(cluster: &Cluster, placement: &[Vec<u32>]) {
    assert!(
        is_even(cluster, placement),
        "leaders {:?}, replicas {:?}, racks {:?}: {placement:?}",
        cluster.leaders(placement),
        cluster.replicas(placement),
        cluster.racks
    );
}
