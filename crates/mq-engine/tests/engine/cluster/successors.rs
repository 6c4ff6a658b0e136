//! The partitions of a leader that stops are spread over the other brokers, although all list the same replicas in the same
//! order. Broker 1, at position 0, leads them all.

use super::Cluster;
use super::sleep::many_asleep;
use mq_engine::Input;
use mq_model::api::Acks;
use mq_types::{Level, Term};

const PARTITIONS_COUNT: u32 = 40;

/// Without `is_active`, all partitions sleep.
fn cluster(is_active: bool) -> Cluster {
    let mut cluster = many_asleep(PARTITIONS_COUNT - 1);
    cluster.image.level = Level::FIFTEENTH;
    cluster.publish_image();
    cluster.pass(200);
    if is_active {
        write_to_each(&mut cluster);
        cluster.settle();
    }
    cluster
}

fn write_to_each(cluster: &mut Cluster) {
    for quorum in Vec::from_iter(cluster.brokers[0].views.keys().copied()) {
        cluster.brokers[0].produce(quorum, 1, Acks::Majority);
    }
}

/// How many partitions each of the other brokers has won in a single election.
fn inherited_counts(cluster: &Cluster) -> [usize; 2] {
    let views = |at: usize| cluster.brokers[at].views.values();
    [1, 2].map(|at| views(at).filter(|view| view.serving && view.term == Term(3)).count())
}

fn assert_spread(cluster: &Cluster) {
    let [second, third] = inherited_counts(cluster);
    assert_eq!(second + third, PARTITIONS_COUNT as usize);
    assert!(second.abs_diff(third) <= 4, "the brokers have inherited {second} and {third} partitions");
}

#[test]
fn the_partitions_of_a_killed_leader_are_spread_without_a_tick() {
    for is_active in [false, true] {
        let mut cluster = cluster(is_active);
        cluster.kill(0);
        cluster.settle();
        assert_spread(&cluster);
    }
}

#[test]
fn the_partitions_of_a_stopping_leader_are_spread_without_a_tick() {
    for is_active in [false, true] {
        let mut cluster = cluster(is_active);
        cluster.tell(0, Input::HandOver);
        cluster.settle();
        assert_spread(&cluster);
    }
}

/// Broker 3 has not synced the last so many entries of each partition when the leader begins to stop.
fn hand_over_with_lag(entries_count: usize) -> Cluster {
    let mut cluster = cluster(true);
    (0..entries_count).for_each(|_| write_to_each(&mut cluster));
    for at in [0, 1, 0] {
        cluster.brokers[at].settle();
        cluster.deliver();
    }

    cluster.tell(0, Input::HandOver);
    cluster.settle();
    cluster
}

#[test]
fn a_follower_that_is_one_sync_behind_inherits_its_share() {
    assert_spread(&hand_over_with_lag(2));
}

#[test]
fn a_follower_that_lags_inherits_nothing() {
    assert_eq!(inherited_counts(&hand_over_with_lag(40)), [PARTITIONS_COUNT as usize, 0]);
}
