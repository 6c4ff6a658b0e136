//! How evenly partitions are divided among shards.

use mq_types::{Level, QuorumId, ShardId, ShardRule};

/// How many of the partitions with these numbers each shard gets.
fn loads(shards: u16, numbers: impl Iterator<Item = usize>) -> Vec<usize> {
    let mut loads = vec![0; usize::from(shards)];
    for number in numbers {
        let quorum = QuorumId(QuorumId::FIRST_PARTITION.0 + number as u64);
        loads[usize::from(ShardRule::at(Level::FOURTEENTH).shard(quorum, shards).0)] += 1;
    }
    loads
}

/// The loads of the last broker, if partitions go to the brokers in turn.
fn loads_in_cluster(brokers: usize, shards: u16, mean: usize) -> Vec<usize> {
    loads(shards, (brokers - 1..).step_by(brokers).take(mean * usize::from(shards)))
}

#[test]
fn no_number_of_brokers_leaves_a_shard_idle_or_overloads_one() {
    for shards in 1..=64 {
        for brokers in 1..=100 {
            let loads = loads_in_cluster(brokers, shards, 16);
            assert!(loads.iter().all(|load| (1..48).contains(load)), "{brokers} brokers: {loads:?}");
        }
    }
}

#[test]
fn the_busiest_shard_has_the_load_that_the_manual_states() {
    for (shards, expected) in [(4, ["1.5", "1.2", "1.1"]), (32, ["2.0", "1.5", "1.2"])] {
        let ratios = [4, 16, 64].map(|mean| {
            let busiest = |brokers| loads_in_cluster(brokers, shards, mean).into_iter().max().unwrap();
            format!("{:.1}", (1..=100).map(busiest).sum::<usize>() as f64 / (100 * mean) as f64)
        });
        assert_eq!(ratios, expected, "{shards} shards");
    }
}

#[test]
fn shards_differ_by_at_most_two_partitions_of_a_topic_that_is_on_every_broker() {
    for shards in 1..=64 {
        for first in 0..70 {
            for count in [3, 12, 100] {
                let loads = loads(shards, first..first + count);
                assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 2, "{first}: {loads:?}");
            }
        }
    }
}

#[test]
fn as_many_brokers_as_shards_load_them_equally_if_that_is_a_power_of_two() {
    for shards in [2, 4, 8, 16, 32, 64] {
        assert_eq!(loads_in_cluster(shards.into(), shards, 3), vec![3; shards.into()]);
    }
}

#[test]
fn the_controller_is_on_the_first_shard() {
    for shards in 1..=64 {
        assert_eq!(ShardRule::Scattered.shard(QuorumId::CONTROLLER, shards), ShardId(0));
    }
}

#[test]
fn a_broker_that_can_be_rolled_back_divides_quorums_as_older_versions_assume() {
    for shards in 1..=8 {
        for id in 0..1_200_u16 {
            let shard = ShardRule::at(Level::THIRTEENTH).shard(QuorumId(id.into()), shards);
            assert_eq!(shard, ShardId(id % shards));
        }
    }
}
