//! Commands that change which replicas a quorum has: joins, replacements and moves.

use crate::images::{apply, brokers, create, directory, in_racks, refused, replica};
use mq_controller::{Command, Rejection};
use mq_model::image::{BrokerInfo, Image, ReportedHealth};
use mq_types::{BrokerId, QuorumId, ReplicaId};

const QUORUM: QuorumId = QuorumId(1024);

/// Four brokers, and a partition on some of them, of whose replicas this many are accepted.
fn with_partition(on: &[u32], accepted_count: usize) -> Image {
    let mut image = in_racks(&[""; 4]);
    apply(&mut image, &create(1, "a", &[on])).unwrap();
    for &broker in &on[..accepted_count] {
        let (replica, directory) = (replica(broker, 2), directory(broker as u8));
        apply(&mut image, &Command::AcceptReplica { quorum: QUORUM, replica, directory }).unwrap();
    }
    image
}

fn join(image: &mut Image, broker: u32, in_directory: u8) {
    let info = BrokerInfo { directory: directory(in_directory), ..BrokerInfo::default() };
    let replaces = image.controller_assignment.on(BrokerId(broker)).map(|info| info.replica);
    apply(image, &Command::JoinBroker { broker: BrokerId(broker), info, seed: 0, replaces }).unwrap();
}

fn lose(image: &mut Image, quorum: QuorumId, replica: ReplicaId) {
    apply(image, &Command::ReplicaHealthChanged { quorum, replica, health: ReportedHealth::Lost }).unwrap();
}

fn reassign(to: &[u32]) -> Command {
    Command::ReassignPartition { quorum: QUORUM, brokers: brokers(to) }
}

/// The assigned replicas, and whether each begins empty.
fn assigned(image: &Image, quorum: QuorumId) -> Vec<(ReplicaId, bool)> {
    image.assignment(quorum).unwrap().replicas.iter().map(|info| (info.replica, info.begins_empty)).collect()
}

#[test]
fn a_broker_that_joins_again_keeps_its_replica_unless_that_is_in_another_directory_or_lost() {
    let (mut image, quorum) = (Image::default(), QuorumId::CONTROLLER);
    for (in_directory, allocation) in [(1, 2), (1, 2), (9, 3)] {
        join(&mut image, 1, in_directory);
        assert_eq!(assigned(&image, quorum), [(replica(1, allocation), true)]);
    }
    let lost = replica(1, 3);
    lose(&mut image, quorum, lost);
    let replace = Command::ReplaceReplica { quorum, replica: lost };
    refused(&mut image, &replace, &Rejection::NotReplaceable { quorum, replica: lost });
    join(&mut image, 1, 9);
    assert_eq!(assigned(&image, quorum), [(replica(1, 4), true)]);
}

#[test]
fn the_controller_has_an_odd_number_of_at_most_five_voters_and_none_is_lost() {
    let mut image = Image::default();
    let counts = [1, 2, 3, 4, 5, 6, 7].map(|broker| {
        join(&mut image, broker, 1);
        image.controller_voters().len()
    });
    assert_eq!(counts, [1, 1, 3, 3, 5, 5, 5]);
    lose(&mut image, QuorumId::CONTROLLER, replica(2, 2));
    assert_eq!(image.controller_voters(), [1, 3, 4, 5, 6].map(|broker| replica(broker, 2)).into());
}

#[test]
fn only_a_lost_replica_is_replaced_and_its_successor_begins_empty() {
    let (mut image, old) = (with_partition(&[1, 2], 2), replica(1, 2));
    let replace = Command::ReplaceReplica { quorum: QUORUM, replica: old };
    refused(&mut image, &replace, &Rejection::NotReplaceable { quorum: QUORUM, replica: old });
    lose(&mut image, QUORUM, old);
    apply(&mut image, &replace).unwrap();
    assert_eq!(assigned(&image, QUORUM), [(replica(1, 3), true), (replica(2, 2), false)]);
}

#[test]
fn half_of_the_initial_replicas_are_too_few_to_move_a_partition() {
    for mut image in [with_partition(&[1], 0), with_partition(&[1, 2], 1), with_partition(&[1, 2, 3, 4], 2)] {
        refused(&mut image, &reassign(&[3]), &Rejection::CannotElectLeader { quorum: QUORUM });
    }
}

#[test]
fn a_partition_moves_back_to_a_broker_only_after_its_lost_replica_there_was_removed() {
    let (mut image, old) = (with_partition(&[1], 1), replica(1, 2));
    lose(&mut image, QUORUM, old);
    apply(&mut image, &reassign(&[2])).unwrap();
    refused(&mut image, &reassign(&[1]), &Rejection::StillRemoving { quorum: QUORUM, broker: BrokerId(1) });
    assert!(!image.was_removed(QUORUM, old));

    apply(&mut image, &Command::MembersRemoved { quorum: QUORUM, replicas: vec![old], revivals: 0 }).unwrap();
    assert!(image.was_removed(QUORUM, old));
    assert!(!image.was_removed(QUORUM, replica(1, 3)), "this id is newer than the image");
    apply(&mut image, &reassign(&[1])).unwrap();
    assert_eq!(assigned(&image, QUORUM), [(replica(1, 3), true)]);
}

#[test]
fn a_move_back_revives_the_old_replica_and_voids_earlier_reports_of_its_removal() {
    let (mut image, old) = (with_partition(&[1], 1), replica(1, 2));
    let report = |revivals| Command::MembersRemoved { quorum: QUORUM, replicas: vec![old], revivals };
    apply(&mut image, &reassign(&[2])).unwrap();
    apply(&mut image, &reassign(&[1])).unwrap();
    assert_eq!(assigned(&image, QUORUM), [(old, false)]);
    apply(&mut image, &reassign(&[3])).unwrap();
    refused(&mut image, &report(0), &Rejection::StaleReport { quorum: QUORUM });
    apply(&mut image, &report(1)).unwrap();
    assert_eq!(image.replicas_to_delete[&QUORUM], [old]);
}
