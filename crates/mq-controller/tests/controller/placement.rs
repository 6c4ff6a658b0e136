//! The placement of new partitions on brokers.

use crate::images::{apply, in_racks, register, three_brokers};
use mq_controller::{Command, LeaderView, place_replicas};
use mq_model::image::Image;
use mq_types::{BrokerId, TopicId};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

/// Places a topic's replicas and creates the topic. Returns the brokers of each partition.
fn create(image: &mut Image, id: u8, partition_count: u32, replication_factor: u32) -> Vec<Vec<u32>> {
    let placement =
        place_replicas(image, &LeaderView::default(), partition_count, replication_factor).unwrap();
    let numbers = placement.iter().map(|brokers| brokers.iter().map(|b| b.0).collect()).collect();
    let (topic_id, name) = (TopicId([id; 16]), format!("topic-{id}"));
    apply(
        image,
        &Command::CreateTopic { topic_id, name, configs: BTreeMap::new(), replication_factor, placement },
    )
    .unwrap();
    numbers
}

/// How many replicas each broker gets. With `first_only`, only preferred leaders count.
fn counts(placement: &[Vec<u32>], first_only: bool) -> BTreeMap<u32, usize> {
    let take = if first_only { 1 } else { usize::MAX };
    let mut counts = BTreeMap::new();
    for broker in placement.iter().flat_map(|brokers| brokers.iter().take(take)) {
        *counts.entry(*broker).or_default() += 1;
    }
    counts
}

#[test]
fn partitions_that_are_only_proposed_count_as_load() {
    let proposed = [(mq_types::Index(9), vec![vec![BrokerId(2)]])].into();
    let view = LeaderView { proposed, ..LeaderView::default() };
    assert_eq!(place_replicas(&three_brokers(), &view, 2, 1).unwrap(), [[BrokerId(3)], [BrokerId(1)]]);
}

#[test]
fn a_single_broker_gets_all_replicas() {
    assert_eq!(create(&mut in_racks(&[""]), 1, 3, 1), [[1], [1], [1]]);
}

#[test]
fn leaders_and_replicas_are_spread_over_the_brokers() {
    let mut image = three_brokers();
    let placement = create(&mut image, 1, 6, 2);
    assert_eq!(counts(&placement, false), BTreeMap::from([(1, 4), (2, 4), (3, 4)]));
    let everywhere = create(&mut image, 2, 6, 3);
    assert_eq!(counts(&everywhere, true), BTreeMap::from([(1, 2), (2, 2), (3, 2)]));
}

#[test]
fn topics_with_one_partition_have_different_preferred_leaders() {
    let mut image = three_brokers();
    let placement: Vec<Vec<u32>> = (1..=6).flat_map(|id| create(&mut image, id, 1, 3)).collect();
    assert_eq!(counts(&placement, true), BTreeMap::from([(1, 2), (2, 2), (3, 2)]));
}

#[test]
fn the_followers_of_each_leader_are_spread_over_all_brokers_of_other_racks() {
    for racks in [&[""; 5][..], &[""; 6], &["a", "b", "c", "a", "b", "c"]] {
        for (topics_count, partition_count) in [(1, 240), (240, 1)] {
            let mut image = in_racks(racks);
            let topics = (1..=topics_count).map(|id| create(&mut image, id, partition_count, 3));
            let placement = Vec::from_iter(topics.flatten());

            for leader in 1..=racks.len() as u32 {
                let led = Vec::from_iter(placement.iter().filter(|brokers| brokers[0] == leader).cloned());
                let mut followed = counts(&led, false);
                followed.remove(&leader);
                let rack = racks[leader as usize - 1];
                let others_count = racks.iter().filter(|other| **other != rack).count();
                let eligible_count = if rack.is_empty() { racks.len() - 1 } else { others_count };
                assert_eq!(followed.len(), eligible_count, "broker {leader} in {racks:?}: {followed:?}");
                assert!(followed.values().all(|count| *count < led.len()), "{followed:?}");
                assert!(led.len().abs_diff(240 / racks.len()) <= 1, "broker {leader} leads {}", led.len());
            }
        }
    }
}

#[test]
fn a_new_broker_gets_replicas_first() {
    let mut image = in_racks(&["", ""]);
    create(&mut image, 1, 4, 1);
    apply(&mut image, &register(3, "")).unwrap();
    assert_eq!([2, 3].map(|id| create(&mut image, id, 1, 1)), [[[3]], [[3]]]);
}

#[test]
fn replicas_of_a_partition_are_in_different_racks_if_possible() {
    let mut image = in_racks(&["a", "a", "a", "b"]);
    for brokers in create(&mut image, 1, 9, 2) {
        assert!(brokers.contains(&4), "{brokers:?} lie all in rack a");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_partition_gets_distinct_brokers_and_as_many_racks_as_possible(
        racks in prop::collection::vec("[abc]", 1..8),
        replication_factor in 1..5_u32,
        counts in prop::collection::vec(1..5_u32, 1..5),
    ) {
        let racks: Vec<&str> = racks.iter().map(String::as_str).collect();
        prop_assume!(replication_factor as usize <= racks.len());
        let rack_count = racks.iter().collect::<BTreeSet<_>>().len();
        let mut image = in_racks(&racks);
        for (id, partition_count) in (0..).zip(counts) {
            let again = place_replicas(&image, &LeaderView::default(), partition_count, replication_factor);
            prop_assert_eq!(&again, &place_replicas(&image, &LeaderView::default(), partition_count, replication_factor));
            let placement = create(&mut image, id, partition_count, replication_factor);
            prop_assert_eq!(placement.len(), partition_count as usize);
            for brokers in placement {
                let distinct: BTreeSet<u32> = brokers.iter().copied().collect();
                prop_assert_eq!(distinct.len(), replication_factor as usize);
                let used: BTreeSet<&str> = brokers.iter().map(|b| racks[*b as usize - 1]).collect();
                prop_assert_eq!(used.len(), rack_count.min(replication_factor as usize));
            }
        }
    }

    #[test]
    fn without_racks_no_broker_holds_two_replicas_more_than_another(
        brokers in 1..7_usize,
        replication_factor in 1..5_u32,
        partition_counts in prop::collection::vec(1..5_u32, 1..5),
    ) {
        prop_assume!(replication_factor as usize <= brokers);
        let mut image = in_racks(&vec![""; brokers]);
        let mut all = Vec::new();
        for (id, partition_count) in (0..).zip(partition_counts) {
            all.extend(create(&mut image, id, partition_count, replication_factor));
            let counts = counts(&all, false);
            let load = |broker: usize| counts.get(&(broker as u32)).copied().unwrap_or(0);
            let least = (1..=brokers).map(load).min().unwrap();
            let most = (1..=brokers).map(load).max().unwrap();
            prop_assert!(most - least <= 1, "{:?}", counts);
        }
    }
}

#[test]
fn silent_brokers_get_no_replicas_and_a_majority_must_be_left() {
    let mut view = LeaderView { silent: [BrokerId(2)].into(), ..LeaderView::default() };
    assert_eq!(place_replicas(&three_brokers(), &view, 1, 3).unwrap(), [[BrokerId(1), BrokerId(3)]]);
    view.silent.insert(BrokerId(3));
    assert_eq!(
        place_replicas(&three_brokers(), &view, 1, 3).unwrap_err().to_string(),
        "new partitions need 2 of the brokers, and 1 can take replicas now \
         (broker 2 does not answer, broker 3 does not answer)"
    );
}

#[test]
fn leaders_are_spread_even_if_one_broker_always_has_the_fewest_replicas() {
    let mut image = three_brokers();
    let mut placement = create(&mut image, 1, 2, 1);
    placement.extend(create(&mut image, 2, 7, 3));
    assert_eq!(counts(&placement, true), BTreeMap::from([(1, 3), (2, 3), (3, 3)]));
}

#[test]
fn among_equal_brokers_the_choice_rotates_with_the_quorum_id() {
    for (next_quorum, expected) in [(1024, [2, 3]), (1025, [3, 1]), (1026, [1, 2])] {
        assert_eq!(create(&mut Image { next_quorum, ..three_brokers() }, 1, 1, 2), [expected]);
    }
}

#[test]
fn a_broker_that_is_a_preferred_leader_already_comes_last() {
    for (existing, expected) in [([1, 2], [2, 1]), ([2, 1], [1, 2])] {
        let mut image = in_racks(&["", ""]);
        apply(&mut image, &crate::images::create(1, "a", &[&existing])).unwrap();
        assert_eq!(create(&mut image, 2, 1, 2), [expected]);
    }
}

#[test]
fn a_new_broker_gets_only_its_share_of_a_new_topic_and_the_remainder() {
    let mut image = in_racks(&[""]);
    create(&mut image, 1, 9, 1);
    apply(&mut image, &register(2, "")).unwrap();
    assert_eq!(counts(&create(&mut image, 2, 5, 1), false), BTreeMap::from([(1, 2), (2, 3)]));
}
