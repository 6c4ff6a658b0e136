//! Brokers that act on stale metadata, because they learn late of the controller's decisions.

use crate::brokers::{Cluster, broker_options, new_topic};
use crate::lost::heartbeat_beyond;
use crate::shell::Broker;
use mq_controller::Command;
use mq_engine::{Event, Input, PeerMessage};
use mq_log::MemDisk;
use mq_model::api::Request;
use mq_types::healing::Place;
use mq_types::message::{Message, MessageKind};
use mq_types::{BrokerId, DirectoryId, Offset, QuorumId, SegmentNumber};
use std::collections::BTreeSet;

/// The brokers whose replicas vote in this quorum, according to its leader.
fn voters(cluster: &Cluster, quorum: QuorumId) -> Vec<u32> {
    let events = cluster.brokers[cluster.leader(quorum)].events.iter().rev();
    let mut changes = events.filter_map(|event| match event {
        Event::MembersChanged { quorum: of, voters, .. } if *of == quorum => Some(voters),
        _ => None,
    });
    changes.next().expect("the members have changed").iter().map(|id| id.broker().0).collect()
}

/// Broker 3's replica was removed. A leader with stale metadata adds the replica again.
#[test]
fn a_member_that_a_leader_with_stale_metadata_has_added_again_is_removed_later() {
    let mut cluster = Cluster::of(5);
    let quorum = cluster.create_topic(3);
    cluster.reassign(&[1, 2, 3]);
    cluster.pass(20_000);
    assert_eq!((cluster.brokers_of(quorum), cluster.leader(quorum)), (vec![1, 2, 3], 0));
    cluster.uninformed = BTreeSet::from([1, 2]);
    cluster.reassign(&[2, 1, 4]);
    cluster.pass(20_000);
    let has_third = |event: &Event| match event {
        Event::MembersChanged { quorum: of, voters, learners } if *of == quorum => {
            Some(voters.iter().chain(learners).any(|id| id.broker() == BrokerId(3)))
        }
        _ => None,
    };
    let mut changes = cluster.brokers[1].events.iter().filter_map(has_third);
    assert!(
        changes.any(|has_third| !has_third) && changes.any(|has_third| has_third),
        "broker 3 was removed and added again"
    );
    cluster.uninformed.clear();
    cluster.pass(60_000);
    assert_eq!(BTreeSet::from_iter(voters(&cluster, quorum)), BTreeSet::from([1, 2, 4]));
    cluster.cut.insert(3);
    cluster.pass(20_000);
    cluster.produce(quorum, 1);
}

/// The partition is moved to broker 3, and to broker 6 before that is done. Brokers 2 and 3 know only of the first move.
/// If broker 2 completed it, the only voter would be a replica whose deletion is ordered.
#[test]
fn a_leader_that_missed_the_second_of_two_moves_gives_no_vote_to_a_replica_that_is_to_be_deleted() {
    let mut cluster = Cluster::of(6);
    let quorum = cluster.create_topic(2);
    cluster.reassign(&[1, 2]);
    cluster.pass(15_000);
    cluster.lost = Some(MessageKind::Snapshot);
    cluster.reassign(&[3]);
    cluster.pass(2_000);
    cluster.uninformed = BTreeSet::from([1, 2, 5]);
    cluster.reassign(&[6]);
    cluster.pass(3_000);
    assert_eq!(cluster.image().replicas_to_delete[&quorum], [cluster.brokers[2].views[&quorum].replica]);

    let replica = cluster.brokers[0].views[&quorum].replica;
    let place = Place::Segment(SegmentNumber(2)); // an install snapshot has replaced the first
    cluster.brokers[0].shards[0].inputs.push(Input::Damaged { quorum, replica, place });
    cluster.pass(6_000);
    assert_eq!(cluster.leader(quorum), 1);
    cluster.lost = None;
    cluster.pass(10_000);
    assert_eq!(cluster.produce(quorum, 5), Offset(5));

    cluster.uninformed.clear();
    cluster.pass(20_000);
    let kept = cluster.brokers.iter().filter_map(|broker| Some(broker.views.get(&quorum)?.high_watermark));
    assert_eq!(kept.max(), Some(Offset(5)), "broken after 2 moves: acknowledged records are deleted");
    assert_eq!(voters(&cluster, quorum), [6]);
}

/// Broker 2 learns from one image that its replica was accepted and that it is being removed. The quorum needs the
/// replica's vote for the removal.
#[test]
fn an_initial_replica_that_is_removed_before_it_knows_that_it_is_accepted_votes_until_then() {
    let mut cluster = Cluster::of(4);
    for broker in &mut cluster.brokers {
        broker.ask(Request::Controller(new_topic(2)));
    }
    let asks =
        |broker: &Broker| broker.commands().any(|command| matches!(command, Command::AcceptReplica { .. }));
    for _ in 0..400 {
        for broker in &mut cluster.brokers {
            broker.turn();
            broker.sync();
        }
        let has_asked = asks(&cluster.brokers[1]);
        cluster.deliver();
        if has_asked {
            break;
        }
    }
    cluster.cut.insert(1); // broker 2 has asked to be accepted, and does not get the answer yet
    cluster.settle();
    let quorum = cluster.image().topics.values().next().expect("the topic").partitions[0].quorum;
    let is_accepted = |cluster: &Cluster| {
        let own =
            cluster.assignment(quorum).on(BrokerId(2)).expect("it has an initial replica").accepted_directory;
        own.is_some()
    };
    assert!(is_accepted(&cluster));
    assert!(!cluster.brokers[1].image.topics.values().any(|topic| {
        topic.partitions[0].assignment.on(BrokerId(2)).is_some_and(|info| info.accepted_directory.is_some())
    }));
    cluster.pass(1_000);
    cluster.reassign(&[3, 4]);
    cluster.cut.clear();
    cluster.pass(60_000);
    assert_eq!(BTreeSet::from_iter(voters(&cluster, quorum)), BTreeSet::from([3, 4]));
    assert!(cluster.assignment(quorum).removing.is_empty());
}

#[test]
fn a_replica_of_quorum_0_that_is_lost_before_its_broker_has_metadata_is_replaced() {
    let mut cluster = Cluster::of(3);
    let mut options = broker_options(2);
    options.directory = DirectoryId([77; 16]);
    options.info.directory = options.directory;
    cluster.disks[2] = MemDisk::new();
    let now = cluster.brokers[2].now;
    cluster.brokers[2] = Broker::start_on_log(options, cluster.disks[2].clone());
    (cluster.brokers[2].now, cluster.brokers[2].leads_controller) = (now, false);
    cluster.lost = Some(MessageKind::Snapshot);
    cluster.pass(8_000);
    let controller_replica = |broker| {
        let assignment = cluster.assignment(QuorumId::CONTROLLER);
        assignment.on(BrokerId(broker)).expect("it is a member").replica
    };
    let (from, own) = (controller_replica(1), controller_replica(3));
    let heartbeat = Message { from, ..heartbeat_beyond(QuorumId::CONTROLLER, own) };
    cluster.brokers[2].receive(PeerMessage::Raft(heartbeat));
    cluster.lost = None;
    cluster.settle();
    cluster.pass(60_000);
    assert_eq!(cluster.brokers[2].image.revision, cluster.image().revision);
    let replaced = cluster.assignment(QuorumId::CONTROLLER).on(BrokerId(3)).expect("it is a member").replica;
    assert_ne!(replaced, own);
}
