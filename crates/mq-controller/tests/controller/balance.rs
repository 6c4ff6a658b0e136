//! Each topic's replicas and preferred leaders are spread evenly, and then the brokers' totals and bytes.

mod cluster;
mod oracle;
mod sequences;

use crate::images::create;
use cluster::{Cluster, copy_count};
use mq_types::QuorumId;
use std::collections::BTreeMap;

const GIB: u64 = 1 << 30;

/// Brokers without racks, and a topic with each placement. The topics are numbered from 0.
fn with_topics(broker_count: usize, placements: &[&[&[u32]]]) -> Cluster {
    let mut cluster = Cluster::in_racks(&vec![0; broker_count]);
    for (topic, placement) in (0..).zip(placements) {
        cluster.apply(&create(topic + 1, &topic.to_string(), placement));
    }
    cluster.finish_moves();
    cluster
}

fn sizes(cluster: &Cluster, sizes_bytes: &[u64]) -> BTreeMap<QuorumId, u64> {
    cluster
        .image
        .partitions()
        .map(|(_, partition)| partition.quorum)
        .zip(sizes_bytes.iter().copied())
        .collect()
}

#[test]
fn doubling_the_cluster_spreads_every_topic_and_copies_half_of_the_replicas() {
    for racks in [[0, 0, 0], [1, 2, 3]] {
        let mut cluster = Cluster::in_racks(&racks);
        (0..4).for_each(|_| cluster.create(18, 3));
        racks.into_iter().for_each(|rack| cluster.join(rack));

        assert_eq!(copy_count(&cluster.rebalance(BTreeMap::new())), 4 * 27);
        for topic in 0..4 {
            assert_eq!(cluster.replicas(&cluster.placement(topic)), [9; 6]);
            assert_eq!(cluster.leaders(&cluster.placement(topic)), [3; 6]);
        }
    }
}

#[test]
fn topics_of_one_partition_are_spread_by_the_totals() {
    let mut cluster = Cluster::in_racks(&[0; 3]);
    (0..20).for_each(|_| cluster.create(1, 3));
    (0..2).for_each(|_| cluster.join(0));

    assert_eq!(copy_count(&cluster.rebalance(BTreeMap::new())), 24);
    assert_eq!(cluster.replicas(&cluster.placements().concat()), [12; 5]);
    assert_eq!(cluster.leaders(&cluster.placements().concat()), [4; 5]);
}

#[test]
fn a_drain_moves_other_replicas_only_to_keep_an_even_topic_even() {
    // Broker 2 has the fewest replicas, but already has the partition that leaves broker 1.
    let even: &[&[u32]] = &[&[1, 2], &[3, 4], &[4, 3]];
    let mut cluster = with_topics(4, &[even]);
    assert_eq!(copy_count(&cluster.drain(1)), 2);
    assert_eq!(cluster.replicas(&cluster.placement(0)), [2; 3]);

    assert_eq!(copy_count(&with_topics(4, &[even]).remove_drained_of_leaders(1)), 1);
    assert_eq!(with_topics(4, &[&[&[1, 2], &[3, 4], &[3, 4]]]).drain(1).len(), 1, "the leaders were uneven");
    assert_eq!(with_topics(7, &[even]).drain(1).len(), 1, "the replicas were uneven");
}

#[test]
fn added_partitions_change_an_existing_leader_only_to_keep_an_even_topic_even() {
    // Brokers 1 and 3 lack a replica, and broker 4 lacks a leader.
    let mut cluster = with_topics(4, &[&[&[1, 2], &[3, 4], &[2, 4]]]);
    assert_eq!(copy_count(&cluster.grow(0, 1)), 0);
    assert_eq!(cluster.replicas(&cluster.placement(0)), [2; 4]);
    assert_eq!(cluster.leaders(&cluster.placement(0)), [1; 4]);

    assert_eq!(with_topics(2, &[&[&[1, 2], &[1, 2], &[1, 2]]]).grow(0, 1), []);
}

#[test]
fn large_replicas_are_exchanged_for_small_ones_of_the_same_or_another_topic() {
    let one_topic: &[&[&[u32]]] = &[&[&[1], &[1], &[2], &[2]]];
    let four_topics: &[&[&[u32]]] = &[&[&[1]], &[&[1]], &[&[2]], &[&[2]]];
    for topics in [one_topic, four_topics] {
        let mut cluster = with_topics(2, topics);
        let sizes_bytes = sizes(&cluster, &[9 * GIB, 9 * GIB, GIB, GIB]);
        assert_eq!(copy_count(&cluster.rebalance(sizes_bytes.clone())), 2);
        assert_eq!(cluster.bytes(&sizes_bytes), [10 * GIB; 2]);
        assert_eq!(cluster.rebalance(sizes_bytes), []);
    }
}

#[test]
fn the_remainder_goes_to_the_broker_with_fewer_bytes() {
    let mut cluster = with_topics(2, &[&[&[1], &[1], &[2]]]);
    let sizes_bytes = sizes(&cluster, &[GIB, GIB, 0]);
    assert_eq!(copy_count(&cluster.rebalance(sizes_bytes.clone())), 1);
    assert_eq!(cluster.bytes(&sizes_bytes), [GIB; 2]);
}

#[test]
fn nothing_is_copied_for_a_small_or_uncertain_gain_in_bytes() {
    let mut cluster = with_topics(2, &[&[&[1], &[1], &[2], &[2]]]);
    for (sizes_bytes, why) in [
        ([GIB / 2, GIB / 2, 1, 1], "both are nearly empty"),
        ([100 * GIB, 4 * GIB, 96 * GIB, 0], "the gap is within the tolerance"),
        ([10 * GIB, 10 * GIB, 8 * GIB, 8 * GIB], "the replicas are similar"),
        ([100 * GIB, GIB, 0, 0], "one partition has nearly all the data"),
    ] {
        assert_eq!(cluster.rebalance(sizes(&cluster, &sizes_bytes)), [], "{why}");
    }
    assert_eq!(cluster.rebalance(sizes(&cluster, &[9 * GIB, 9 * GIB])), [], "broker 2 has not reported");
}

#[test]
#[ignore = "takes minutes: cargo xtask long --only placement"]
fn a_hundred_thousand_partitions_are_spread_over_a_hundred_brokers() {
    let unequal: &[usize] = &[1, 1, 1, 1, 1, 2, 2, 3, 3, 4];
    let shapes = [
        (10_000, &[0][..]),
        (10_000, &[1, 2, 3]),
        (10_000, unequal),
        (100, &[1, 2]),
        (10, unequal),
        (1, &[1, 2, 3]),
    ];
    for (partition_count, racks) in shapes {
        let mut cluster = Cluster::in_racks(&racks.repeat(50)[..50]);
        cluster.create_many(100_000 / partition_count, partition_count);
        racks.repeat(100)[50..100].iter().for_each(|rack| cluster.join(*rack));
        let sizes_bytes = Vec::from_iter((0..100_000).map(|at| GIB / (1 + at * 7_919 % 10_007) * 100));
        let sizes_bytes = sizes(&cluster, &sizes_bytes);

        let copy_count = copy_count(&cluster.rebalance(sizes_bytes.clone()));
        let rebalance_time = cluster.planning_time;
        let bytes = oracle::sorted(cluster.bytes(&sizes_bytes));
        cluster.drain(1);
        println!(
            "topics of {partition_count} in racks {racks:?}: {copy_count} copies, {} to {} GiB; rebalance \
             planned in {rebalance_time:.2?}, drain in {:.2?}",
            bytes[0] / GIB,
            bytes[99] / GIB,
            cluster.planning_time
        );
        assert!((149_000..153_000).contains(&copy_count), "half of the replicas have to move");
        cluster
            .placements()
            .iter()
            .take(1_000)
            .for_each(|placement| oracle::assert_even(&cluster, placement));
    }
}
