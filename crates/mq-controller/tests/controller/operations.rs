//! Draining, removing and rebalancing brokers, levels, and what the leader changes without a request.

use crate::images::{brokers, create, delete, directory, refused, replica};
use crate::operator::{Operator, info, join};
use mq_controller::{Command, Options, Rejection};
use mq_model::Feature;
use mq_model::controller::{Move, Reply, Request};
use mq_model::image::{BrokerInfo, Drain, ReportedHealth};
use mq_types::{BrokerId, Level, Levels, QuorumId};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const REBALANCE: Request = Request::Rebalance { sizes_bytes: BTreeMap::new(), validate_only: false };
const NO_MOVES: Result<Reply, String> = Ok(Reply::Moves(Vec::new()));

fn moved(from: &[u32], to: &[u32]) -> Result<Reply, String> {
    Ok(Reply::Moves(vec![Move { topic: "a".to_owned(), partition: 0, from: brokers(from), to: brokers(to) }]))
}

fn voters(operator: &Operator) -> Vec<u32> {
    operator.image().controller_voters().iter().map(|replica| replica.broker().0).collect()
}

#[test]
fn the_topics_of_a_single_broker_grow_with_the_cluster_and_spread_their_leaders() {
    let mut operator = Operator::of(1, &[]);
    operator.create(6);
    assert_eq!(operator.due(), []);
    for broker in 2..=4 {
        operator.apply(&join(broker, info(broker as u8)));
        operator.upkeep();
    }
    assert_eq!(operator.loads(), [(6, 2), (6, 2), (6, 2), (0, 0)]);
}

#[test]
fn a_move_to_fewer_or_more_brokers_is_not_undone() {
    for to in [&[2][..], &[1, 2, 3, 4]] {
        let mut operator = Operator::of(4, &[&[1, 2, 3]]);
        assert_eq!(operator.reassign(to), moved(&[1, 2, 3], to));
        operator.finish_moves();
        assert_eq!((operator.due(), operator.ask(REBALANCE)), (vec![], NO_MOVES));
    }
}

#[test]
fn a_planned_move_gives_way_to_one_that_was_applied_meanwhile() {
    let mut operator = Operator::of(1, &[]);
    operator.create(1);
    operator.apply(&join(2, info(2)));
    let due = operator.due();
    operator.reassign(&[2]).unwrap();
    operator.apply(&due[0]);
    assert_eq!(operator.placement(), [[2]]);
    operator.finish_moves();
    operator.upkeep();
    assert_eq!(operator.placement(), [[2, 1]], "a move to as many brokers keeps the replication factor");
}

#[test]
fn no_replica_moves_to_an_unknown_silent_drained_or_full_broker() {
    let mut operator = Operator::of(5, &[&[1, 5]]);
    operator.silence(&[2, 5]);
    operator.drain(3, true).unwrap();
    operator.apply(&join(4, BrokerInfo { disk_full: true, ..info(4) }));
    for (broker, why) in [(2, "does not answer"), (3, "is drained"), (4, "has a full disk")] {
        let said = format!("brokers: broker {broker} {why}, so it cannot take a replica; name another one");
        assert_eq!(operator.reassign(&[broker]), Err(said));
    }
    assert_eq!(operator.reassign(&[6]).unwrap_err(), "there is no broker 6");
    assert_eq!(operator.reassign(&[5, 1]), moved(&[1, 5], &[5, 1]), "a replica may stay on such a broker");
}

#[test]
fn a_drain_moves_all_replicas_even_those_in_the_trash_or_created_meanwhile() {
    let mut operator = Operator::of(3, &[&[1, 2], &[2, 3]]);
    operator.apply(&delete(1));
    let check = Request::DrainBroker { broker: BrokerId(1), leaders_only: false, validate_only: true };
    assert_eq!(operator.ask(check), moved(&[1, 2], &[3, 2]));
    assert!(operator.image().drained.is_empty());
    assert_eq!(operator.drain(1, false), moved(&[1, 2], &[3, 2]));
    operator.apply(&create(2, "b", &[&[2, 1]]));
    operator.finish_moves();
    operator.upkeep();
    assert_eq!(operator.placement(), [[3, 2], [2, 3], [2, 3]]);

    assert_eq!(operator.drain(1, true), NO_MOVES);
    assert_eq!(operator.image().drained, [(BrokerId(1), Drain::Replicas)].into());
    assert_eq!(operator.undrain(1), Ok(Reply::Done));
    assert!(operator.image().drained.is_empty());
}

#[test]
fn a_drain_is_refused_if_a_replica_has_nowhere_to_go() {
    let mut operator = Operator::of(3, &[&[1, 2], &[2, 1]]);
    operator.silence(&[3]);
    assert_eq!(
        operator.drain(1, false).unwrap_err(),
        "broker_id: no other broker can take the replica that broker 1 has of partition 0 of topic \"a\" and 1 more \
         (broker 3 does not answer); add a broker, or drain only the leaders"
    );
    assert_eq!(operator.drain(1, true), NO_MOVES);
    assert!(Operator::of(1, &[&[1]]).drain(1, false).unwrap_err().contains("no other broker"));
    for outcome in
        [operator.drain(9, true), operator.drain(9, false), operator.undrain(9), operator.remove(9)]
    {
        assert_eq!(outcome.unwrap_err(), "there is no broker 9");
    }
}

#[test]
fn a_broker_is_removed_only_when_no_quorum_needs_it_and_returns_only_with_an_empty_directory() {
    let mut operator = Operator::of(3, &[&[1, 2, 3]]);
    let is_refused =
        |operator: &Operator, command, why| refused(&mut (*operator.image()).clone(), &command, &why);
    let leaving = Rejection::BrokerLeaving { broker: BrokerId(3) };
    operator.silence(&[3]);
    assert_eq!(operator.remove(3), moved(&[1, 2, 3], &[1, 2]));
    assert_eq!(voters(&operator), [1, 2, 3]);
    is_refused(&operator, join(3, info(9)), leaving.clone());
    is_refused(&operator, create(2, "b", &[&[3]]), leaving.clone());
    operator.finish_moves();
    is_refused(&operator, join(3, info(3)), leaving);
    assert!(operator.undrain(3).unwrap_err().contains("is being removed"));
    assert!(!operator.image().is_removed(directory(3)));

    operator.report_removed(QuorumId::CONTROLLER);
    let image = operator.image();
    assert!(image.is_removed(directory(3)) && image.replicas_to_delete.is_empty());
    assert_eq!((image.brokers.len(), image.drained.len(), image.leaving.len()), (2, 0, 0));
    for command in [join(3, info(3)), Command::RegisterBroker { broker: BrokerId(4), info: info(3) }] {
        is_refused(&operator, command, Rejection::DirectoryRemoved { directory: directory(3) });
    }
    operator.apply(&join(3, info(9)));
    operator.silence(&[]);
    operator.upkeep();
    assert_eq!(operator.image().topic("a").unwrap().partitions[0].replica_ids()[2], replica(3, 5));
}

#[test]
fn a_removal_that_cannot_end_is_refused() {
    let refusal = |count, on: &[u32], silent: &[u32]| {
        let mut operator = Operator::of(count, &[on]);
        operator.silence(silent);
        operator.drain(1, true).unwrap();
        operator.remove(1).unwrap_err()
    };
    assert!(refusal(1, &[1], &[]).contains("broker 1 is the last one"));
    assert!(refusal(3, &[1], &[1]).contains("has the only copy of partition 0 of topic \"a\""));
    assert!(refusal(3, &[1, 2], &[1]).contains("topic \"a\" would have no working majority"));
    assert!(refusal(5, &[1, 2, 3], &[1, 2]).contains("topic \"a\" would have no working majority"));
    assert!(refusal(3, &[3], &[2]).contains("the controller would have no working majority"));
    assert!(Operator::of(3, &[]).remove(1).unwrap_err().contains("is running and not drained"));
}

#[test]
fn a_voter_is_not_removed_while_the_learner_that_needs_its_vote_is_down_or_full() {
    let mut operator = Operator::of(4, &[]);
    operator.drain(3, true).unwrap();
    operator.apply(&join(4, BrokerInfo { disk_full: true, ..info(4) }));
    assert!(operator.remove(3).unwrap_err().contains("vote of broker 4, which has a full disk"));
    operator.silence(&[4]);
    assert!(operator.remove(3).unwrap_err().contains("vote of broker 4, which does not answer"));
    assert_eq!(operator.remove(4), NO_MOVES);
}

fn report_first_replica(operator: &mut Operator, health: ReportedHealth) {
    let image = operator.image();
    let (_, partition) = image.partitions().next().expect("there is a topic");
    let (quorum, replica) = (partition.quorum, partition.assignment.replicas[0].replica);
    operator.apply(&Command::ReplicaHealthChanged { quorum, replica, health });
}

#[test]
fn a_report_of_healing_takes_back_damage_but_no_loss() {
    for (reported, healed) in
        [(ReportedHealth::Damaged, ReportedHealth::Sound), (ReportedHealth::Lost, ReportedHealth::Lost)]
    {
        let mut operator = Operator::of(2, &[&[1, 2]]);
        report_first_replica(&mut operator, reported);
        let first = |operator: &Operator| {
            let image = operator.image();
            let (_, partition) = image.partitions().next().expect("there is a topic");
            let info = &partition.assignment.replicas[0];
            (partition.quorum, info.replica, info.health)
        };
        let (quorum, replica, _) = first(&operator);
        operator.apply(&Command::ReplicaHealed { quorum, replica });
        assert_eq!(first(&operator), (quorum, replica, healed));
    }
}

#[test]
fn the_last_sound_replica_may_move_but_is_not_dropped() {
    let mut operator = Operator::of(2, &[&[1, 2]]);
    report_first_replica(&mut operator, ReportedHealth::Damaged);
    assert!(operator.reassign(&[1]).unwrap_err().contains("would keep only damaged or lost replicas"));
    operator.drain(2, true).unwrap();
    assert!(operator.remove(2).unwrap_err().contains("broker 2 has the only healthy copy of partition 0"));
    operator.apply(&join(3, info(3)));
    assert_eq!(operator.reassign(&[1, 3]), moved(&[1, 2], &[1, 3]));
}

#[test]
fn a_partition_whose_replicas_are_all_lost_moves_only_after_a_repair() {
    let mut operator = Operator::of(2, &[&[1]]);
    report_first_replica(&mut operator, ReportedHealth::Lost);
    for outcome in [operator.reassign(&[2]), operator.drain(1, false)] {
        assert!(outcome.unwrap_err().contains("every replica of partition 0 of topic \"a\" is lost"));
    }
    report_first_replica(&mut operator, ReportedHealth::Sound);
    assert_eq!(operator.drain(1, false), moved(&[1], &[2]));
}

#[test]
fn a_move_can_be_taken_back_to_a_full_broker_that_still_has_the_replica() {
    let mut operator = Operator::of(2, &[&[1]]);
    operator.apply(&join(1, BrokerInfo { disk_full: true, ..info(1) }));
    operator.reassign(&[2]).unwrap();
    assert_eq!(operator.reassign(&[1]), moved(&[2], &[1]));
}

#[test]
fn undraining_cancels_a_removal_while_replicas_move() {
    let mut operator = Operator::of(3, &[&[1, 2, 3]]);
    operator.drain(3, true).unwrap();
    operator.remove(3).unwrap();
    operator.undrain(3).unwrap();
    operator.upkeep();
    assert_eq!((operator.placement(), voters(&operator)), (vec![vec![1, 2, 3]], vec![1, 2, 3]));
}

#[test]
fn a_rebalance_copies_only_the_share_of_the_new_broker() {
    let mut operator = Operator::of(3, &[]);
    operator.create(12);
    operator.apply(&join(4, info(4)));
    assert_eq!(operator.due(), []);
    let Ok(Reply::Moves(moves)) = operator.ask(REBALANCE) else { panic!("no moves") };
    let copied = moves.iter().flat_map(|one| one.to.iter().filter(|broker| !one.from.contains(broker)));
    assert_eq!((copied.count(), operator.loads()), (9, vec![(9, 3); 4]));
    assert_eq!(operator.ask(REBALANCE), NO_MOVES);
}

#[test]
fn with_rebalance_on_join_a_new_broker_gets_its_share_once_when_it_answers() {
    let mut operator =
        Operator::with(Options { rebalance_on_join: true, ..Options::default() }, 1, &[&[1], &[1]]);
    operator.apply(&join(2, info(2)));
    operator.silence(&[2]);
    assert_eq!(operator.due(), []);
    operator.silence(&[]);
    operator.upkeep();
    assert_eq!(operator.placement(), [[2], [1]]);
    operator.reassign(&[1]).unwrap();
    operator.apply(&join(2, info(2)));
    assert_eq!(operator.due(), []);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_rebalance_uses_all_racks_and_evens_out_each(racks in prop::collection::vec("[abc]", 3..7), count in 1..12_usize) {
        let mut operator = Operator::of(3, &vec![&[1, 2, 3][..]; count]);
        for (broker, rack) in (1..).zip(&racks) {
            operator.apply(&join(broker, BrokerInfo { rack: rack.clone(), ..info(broker as u8) }));
        }
        operator.ask(REBALANCE).unwrap();
        for brokers in operator.placement() {
            let used: BTreeSet<_> = brokers.iter().map(|broker| &racks[*broker as usize - 1]).collect();
            prop_assert_eq!((brokers.len(), used), (3, racks.iter().collect()));
        }
        let loads: Vec<_> = racks.iter().zip(operator.loads()).collect();
        for (rack, (replicas, _)) in &loads {
            prop_assert!(loads.iter().all(|(other, load)| other != rack || load.0 <= replicas + 1), "{:?}", loads);
        }
        prop_assert_eq!(operator.ask(REBALANCE), NO_MOVES);
    }
}

#[test]
fn a_learner_takes_the_vote_of_an_absent_or_drained_broker_and_keeps_it() {
    let mut operator = Operator::of(4, &[]);
    operator.silence(&[2]);
    let due = operator.due();
    operator.apply(&due[0]);
    operator.apply(&due[0]);
    operator.drain(1, true).unwrap();
    assert_eq!((voters(&operator), operator.due()), (vec![1, 3, 4], vec![]));
    operator.silence(&[]);
    operator.upkeep();
    operator.undrain(1).unwrap();
    assert_eq!((voters(&operator), operator.due()), (vec![2, 3, 4], vec![]));
}

#[test]
fn two_brokers_of_three_keep_their_votes_while_the_third_is_lost() {
    let mut operator = Operator::of(3, &[]);
    let (quorum, health) = (QuorumId::CONTROLLER, ReportedHealth::Lost);
    operator.apply(&Command::ReplicaHealthChanged { quorum, replica: replica(1, 2), health });
    assert_eq!(voters(&operator), [2, 3]);
}

#[test]
fn the_level_rises_only_when_all_brokers_support_it_and_then_keeps_old_ones_out() {
    let mut operator = Operator::of(2, &[]);
    let raise = |level: Option<u32>| Request::RaiseLevel { level: level.map(Level), validate_only: false };
    let levels = Levels { oldest: Level(1), newest: Level(2) };
    operator.apply(&join(1, BrokerInfo { levels, ..info(1) }));
    assert_eq!(operator.ask(raise(None)), Ok(Reply::Level(Level(1))));
    let said = "level: broker 2 supports level 1, not level 2; run a version on it that does";
    assert_eq!(operator.ask(raise(Some(2))).unwrap_err(), said);
    operator.apply(&join(2, BrokerInfo { levels, ..info(2) }));
    operator.silence(&[2]);
    assert!(operator.ask(raise(None)).unwrap_err().contains("broker 2 does not answer"));
    operator.silence(&[]);
    assert_eq!(operator.ask(raise(None)), Ok(Reply::Level(Level(2))));
    let said = "level: the cluster has level 2, and cannot go back to level 1";
    assert_eq!(operator.ask(raise(Some(1))).unwrap_err(), said);
    let old = Rejection::LevelUnsupported { broker: BrokerId(3), levels: Levels::default(), level: Level(2) };
    refused(&mut (*operator.image()).clone(), &join(3, info(3)), &old);
}

#[test]
fn a_feature_that_waits_for_its_level_says_what_is_left_to_do() {
    let mut operator = Operator::of(2, &[]);
    let feature = Feature { name: "the config x", level: Level(2) };
    let levels = Levels { oldest: Level(1), newest: Level(2) };
    let assert_waits = |operator: &Operator, first_step: &str| {
        assert!(!operator.image().has(feature));
        let said = format!(
            "level: the config x needs level 2, and the cluster has level 1; {first_step} run `mqctl cluster raise-level`"
        );
        assert_eq!(operator.image().require(feature).unwrap_err().to_string(), said);
    };
    assert_waits(&operator, "upgrade brokers 1, 2, then");
    operator.apply(&join(1, BrokerInfo { levels, ..info(1) }));
    assert_waits(&operator, "upgrade broker 2, then");
    operator.apply(&join(2, BrokerInfo { levels, ..info(2) }));
    assert_waits(&operator, "once you no longer need to roll back to the older version,");
    operator.ask(Request::RaiseLevel { level: None, validate_only: false }).unwrap();
    assert_eq!(operator.image().require(feature), Ok(()));
    assert_eq!(operator.image().require(Feature { level: Level::FIRST, ..feature }), Ok(()));
}

#[test]
fn no_rack_keeps_a_majority_of_a_quorum_where_the_racks_allow_otherwise() {
    // The racks of the brokers, of the controller's voters, and of the partition. A dash is a broker without a rack.
    for (racks, of_voters, of_partition) in [
        ("aaabbcc", "aabbc", "abc"),
        ("aaaaabbcc", "aabbc", "abc"),
        ("aabc", "abc", "abc"),
        ("aaaabc", "aaaab", "abc"),
        ("aaabbb", "aaabb", "aaa"),
        ("aaabbc-", "aaabb", "aaa"),
    ] {
        let mut operator = Operator::of(3, &[&[1, 2, 3]]);
        for (broker, rack) in (1..).zip(racks.chars()) {
            let rack = rack.to_string().replace('-', "");
            operator.apply(&join(broker, BrokerInfo { rack, ..info(broker as u8) }));
        }
        for _ in 0..5 {
            for command in operator.due() {
                operator.apply(&command);
            }
            operator.finish_moves();
        }

        let racks_of = |brokers: &[u32]| {
            String::from_iter(
                (1..).zip(racks.chars()).filter(|(id, _)| brokers.contains(id)).map(|(_, rack)| rack),
            )
        };
        assert_eq!(racks_of(&voters(&operator)), of_voters, "{racks}");
        assert_eq!(racks_of(&operator.placement()[0]), of_partition, "{racks}");
        assert_eq!(operator.due(), [], "{racks}");
    }
}
