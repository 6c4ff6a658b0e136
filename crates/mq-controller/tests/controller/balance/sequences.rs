//! Random sequences of changes to clusters of 3 to 100 brokers. The seeds are fixed, so every run is the same.

use super::cluster::{Cluster, Placement, copy_count};
use super::oracle::{assert_even, best_replicas, gap, is_even, obeys_racks, sorted};
use mq_controller::Command;
use mq_types::BrokerId;
use proptest::prelude::Strategy;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use std::collections::BTreeMap;

struct Sequence {
    cluster: Cluster,
    random: TestRunner,
    brokers_max: usize,
    /// 0: the brokers name no rack.
    rack_count: usize,
    has_equal_racks: bool,
}

impl Sequence {
    fn run(seed: u64, brokers_max: usize, step_count: usize) {
        let generator = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        let mut sequence = Sequence {
            cluster: Cluster::in_racks(&[]),
            random: TestRunner::new_with_rng(Config::default(), generator),
            brokers_max,
            rack_count: [0, 3, 2, 0, 4, 3, 9][seed as usize % 7],
            has_equal_racks: seed.is_multiple_of(2),
        };
        let broker_count = 3 + sequence.below(brokers_max - 2);
        sequence.join(broker_count);
        sequence.create();
        (0..step_count).for_each(|_| sequence.step());
        sequence.rebalance();
    }

    fn below(&mut self, end: usize) -> usize {
        (0..end).new_tree(&mut self.random).unwrap().current()
    }

    fn any_broker(&mut self) -> u32 {
        let at = self.below(self.cluster.racks.len());
        *self.cluster.racks.keys().nth(at).unwrap()
    }

    fn any_partition_count(&mut self) -> usize {
        let most = [3, self.cluster.racks.len(), 3 * self.cluster.racks.len()][self.below(3)];
        1 + self.below(most)
    }

    fn step(&mut self) {
        match self.below(12) {
            0 | 1 => self.create(),
            2 | 3 => self.grow(),
            4 | 5 => self.drain(),
            6 | 7 => self.rebalance(),
            8 => self.rebalance_bytes(),
            9 => self.reassign(),
            10 => self.undrain_or_remove(),
            _ => {
                let count = 1 + self.below(self.cluster.racks.len());
                self.join(count);
            }
        }
    }

    fn join(&mut self, count: usize) {
        for number in (self.cluster.image.brokers.len()..self.brokers_max).take(count) {
            let rack = match self.rack_count {
                0 => 0,
                count if self.has_equal_racks => 1 + number % count,
                count => 1 + self.below(count).min(self.below(count)),
            };
            self.cluster.join(rack);
        }
    }

    fn create(&mut self) {
        let partition_count = self.any_partition_count();
        let replication_factor = [1, 2, 3, 3, 3, 4, 5][self.below(7)].min(self.cluster.racks.len());
        self.cluster.create(partition_count, replication_factor);
        assert_even(&self.cluster, &self.cluster.placement(self.cluster.image.topics.len() - 1));
    }

    fn grow(&mut self) {
        let topic = self.below(self.cluster.image.topics.len());
        let added_count = self.any_partition_count();
        let cluster = &mut self.cluster;
        let before = cluster.placement(topic);
        assert_eq!(copy_count(&cluster.grow(topic, added_count)), 0);

        let after = cluster.placement(topic);
        assert!(obeys_racks(cluster, &after[before.len()..]));
        assert_eq!(sorted(cluster.replicas(&after)), best_replicas(cluster, &after, before.len()));
        if gap(&cluster.leaders(&before)) > 1 {
            assert_eq!(after[..before.len()], before);
        } else if gap(&cluster.replicas(&after)) <= 1 {
            assert!(gap(&cluster.leaders(&after)) <= 1, "{before:?} became {after:?}");
        }
    }

    fn drain(&mut self) {
        let broker = self.any_broker();
        let cluster = &mut self.cluster;
        let before = cluster.placements();
        if before.iter().any(|placement| placement[0].len().max(3) == cluster.racks.len()) {
            return;
        }
        let was_even = Vec::from_iter(before.iter().map(|placement| is_even(cluster, placement)));
        cluster.drain(broker);

        for (topic, after) in cluster.placements().iter().enumerate() {
            assert!(!after.concat().contains(&broker));
            if !before[topic].concat().contains(&broker) {
                assert_eq!(*after, before[topic]);
            } else if was_even[topic] {
                assert_even(cluster, after);
            }
        }
    }

    fn undrain_or_remove(&mut self) {
        let Some(&broker) = self.cluster.image.drained.keys().next() else { return };
        if self.below(2) == 0 {
            self.cluster.undrain(broker);
        } else {
            assert_eq!(self.cluster.remove_drained_of_leaders(broker.0), []);
        }
    }

    /// An operator moves some partitions of a topic to the same brokers, without regard to racks.
    fn reassign(&mut self) {
        let name = self.below(self.cluster.image.topics.len()).to_string();
        let topic = self.cluster.image.topic(&name).unwrap().clone();
        let mut brokers = Vec::from_iter(self.cluster.racks.keys().copied().map(BrokerId));
        while brokers.len() > topic.replication_factor as usize {
            brokers.swap_remove(self.below(brokers.len()));
        }
        for partition in &topic.partitions[self.below(topic.partitions.len())..] {
            self.cluster
                .apply(&Command::ReassignPartition { quorum: partition.quorum, brokers: brokers.clone() });
        }
        self.cluster.finish_moves();
    }

    fn rebalance(&mut self) {
        let before = self.cluster.placements();
        let moves = self.cluster.rebalance(BTreeMap::new());
        self.assert_all_even();
        if self.rack_count == 0 {
            assert_eq!(copy_count(&moves) as u64, self.gained_count(&before), "no copy is superfluous");
        }
        assert_eq!(self.cluster.rebalance(BTreeMap::new()), []);
    }

    /// The fewest copies that lead from these placements to the present counts of each topic.
    fn gained_count(&self, before: &[Placement]) -> u64 {
        let old = before.iter().flat_map(|placement| self.cluster.replicas(placement));
        let new =
            self.cluster.placements().into_iter().flat_map(|placement| self.cluster.replicas(&placement));
        new.zip(old).map(|(new, old)| new.saturating_sub(old)).sum()
    }

    fn rebalance_bytes(&mut self) {
        self.cluster.rebalance(BTreeMap::new());
        let image = self.cluster.image.clone();
        let sizes = image.partitions().map(|(_, partition)| (partition.quorum, 1 << (24 + self.below(12))));
        let sizes_bytes = BTreeMap::from_iter(sizes);
        let fullest_first =
            |cluster: &Cluster| Vec::from_iter(sorted(cluster.bytes(&sizes_bytes)).into_iter().rev());
        let before = fullest_first(&self.cluster);

        let moves = self.cluster.rebalance(sizes_bytes.clone());
        self.assert_all_even();
        assert!(moves.is_empty() || fullest_first(&self.cluster) < before, "the moves even out the bytes");
    }

    fn assert_all_even(&self) {
        let placements = self.cluster.placements();
        placements.iter().for_each(|placement| assert_even(&self.cluster, placement));

        let mut totals: BTreeMap<usize, Vec<u64>> = BTreeMap::new();
        for (rack, total) in self.cluster.racks.values().zip(self.cluster.replicas(&placements.concat())) {
            totals.entry(*rack).or_default().push(total);
        }
        assert!(totals.values().all(|of_rack| gap(of_rack) <= 1), "totals by rack: {totals:?}");
    }
}

fn check(seed: u64, brokers_max: usize, step_count: usize) {
    let outcome = std::panic::catch_unwind(|| Sequence::run(seed, brokers_max, step_count));
    assert!(outcome.is_ok(), "seed {seed} has failed with up to {brokers_max} brokers");
}

#[test]
fn sample_of_random_changes_keeps_every_topic_even() {
    (0..7).for_each(|seed| check(seed, 10, 16));
    check(8, 100, 4);
    check(243, 30, 30); // even leaders need an exchange of replicas
    check(892, 12, 30); // saving a copy needs a third partition
    check(27, 12, 30); // a later goal opens a path for the totals
}

#[test]
#[ignore = "takes minutes: cargo xtask long --only placement"]
fn random_changes_keep_every_topic_even() {
    (0..1_000).for_each(|seed| check(seed, [5, 8, 12, 30, 100][seed as usize % 5], 30));
}
