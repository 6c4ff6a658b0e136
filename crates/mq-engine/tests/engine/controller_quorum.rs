//! Replicas of quorum 0: joining again, restarts, and brokers that are cut off.

use crate::brokers::{Cluster, broker_options, new_topic};
use crate::disk::Disk;
use crate::lost::heartbeat_beyond;
use crate::shell::{Broker, topic_of};
use mq_controller::Command;
use mq_engine::{Input, PeerMessage};
use mq_model::api::{Error, Request};
use mq_model::controller;
use mq_types::{BrokerId, DirectoryId, ErrorReason, Offset, QuorumId, ReplicaId};

const QUORUM: QuorumId = QuorumId::CONTROLLER;

/// Answers broker 2's request to join. Returns the allocation number of the replica that it has afterwards.
fn admit(broker: &mut Broker, allocation: u32) -> Option<u32> {
    let (replica, seed) = (ReplicaId::new(BrokerId(2), allocation), broker.options.seed);
    broker.receive(PeerMessage::Joined { replica, seed });
    broker.settle();
    broker.views.get(&QUORUM).map(|view| view.replica.allocation())
}

#[test]
fn a_broker_joins_again_only_when_its_replica_is_lost_and_never_under_the_old_id() {
    let joins =
        |broker: &Broker| broker.commands().filter(|sent| matches!(sent, Command::JoinBroker { .. })).count();
    let mut broker = Broker::start(broker_options(1), vec![Disk::default()]);
    assert_eq!([2, 3].map(|allocation| admit(&mut broker, allocation)), [Some(2), Some(2)]);
    broker.sent.clear();
    broker.pass(1_000);
    assert_eq!(joins(&broker), 0);

    broker.receive(PeerMessage::Raft(heartbeat_beyond(QUORUM, ReplicaId::new(BrokerId(2), 2))));
    broker.pass(1_000);
    assert_eq!(joins(&broker), 1);
    assert_eq!([2, 3].map(|allocation| admit(&mut broker, allocation)), [Some(2), None]);
    assert_eq!(joins(&broker), 2, "it asks again as soon as the lost replica is deleted");
    assert_eq!([2, 3].map(|allocation| admit(&mut broker, allocation)), [None, Some(3)]);
}

#[test]
fn a_late_request_to_join_from_a_lost_disk_does_not_throw_its_successor_out() {
    let mut cluster = Cluster::of(3);
    let third = |cluster: &Cluster| *cluster.assignment(QUORUM).on(BrokerId(3)).unwrap();
    let (first, now, mut options) = (third(&cluster), cluster.brokers[2].now, broker_options(2));
    (options.directory, options.info.directory) = (DirectoryId([7; 16]), DirectoryId([7; 16]));
    cluster.brokers[2] = Broker::start_on_log(options, mq_log::MemDisk::new());
    (cluster.brokers[2].now, cluster.brokers[2].leads_controller) = (now, false);
    cluster.pass(5_000);
    let successor = third(&cluster);
    assert_eq!(successor.accepted_directory, Some(DirectoryId([7; 16])));

    for replaces in [None, Some(first.replica)] {
        let late =
            Command::JoinBroker { broker: BrokerId(3), info: broker_options(2).info, seed: 1, replaces };
        let leader = cluster.leader(QUORUM);
        cluster.brokers[leader].receive(PeerMessage::Command(late));
        cluster.settle();
        assert_eq!(third(&cluster), successor);
    }
}

#[test]
fn a_change_waits_at_a_leader_that_is_cut_off_until_three_seconds_after_it_steps_down() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader(QUORUM);
    let broker = &mut cluster.brokers[leader];
    let id = broker.ask(Request::Controller(new_topic(1)));
    broker.settle();
    assert!(!broker.shards[0].engine.is_quiet());
    broker.pass(6_000);
    assert!(matches!(broker.replies[&id], Err(Error::OutcomeUnknown { .. })));
    assert!(broker.shards[0].engine.is_quiet());
}

#[test]
fn a_broker_gets_no_new_replicas_while_it_is_cut_off() {
    let mut cluster = Cluster::of(2);
    cluster.cut.insert(1);
    cluster.pass(3_000);
    let refused = cluster.control(&new_topic(2));
    assert!(matches!(refused, Err(Error::Overloaded { .. })), "{refused:?}");
    cluster.cut.clear();
    cluster.pass(1_000);
    assert!(cluster.control(&new_topic(2)).is_ok());
}

#[test]
fn a_restarted_follower_publishes_no_image_until_it_has_applied_its_whole_log_again() {
    let mut cluster = Cluster::of(2);
    cluster.create_topic(1);
    cluster.restart(1, |_| {});
    cluster.brokers[1].settle();
    assert!(!cluster.brokers[1].image.is_known());
    cluster.pass(1_000);
    assert_eq!(cluster.brokers[1].image, cluster.brokers[0].image);
}

#[test]
fn an_idle_leader_sends_nothing_between_ticks() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader(QUORUM);
    cluster.brokers[leader].turn();
    assert!(cluster.brokers[leader].sent.is_empty(), "{:?}", cluster.brokers[leader].sent);
}

#[test]
fn a_new_broker_asks_to_join_at_once_then_at_each_tick_and_later_each_second() {
    let mut broker = Broker::start(broker_options(1), vec![Disk::default()]);
    broker.turn();
    let asked = [0, 2_000, 2_000].map(|ms| {
        broker.pass(ms);
        std::mem::take(&mut broker.sent).len()
    });
    assert_eq!(asked, [1, 20, 2]);
}

#[test]
fn a_topic_with_three_replicas_takes_records_one_tick_after_its_creation() {
    let mut cluster = Cluster::of(3);
    let quorum = topic_of(cluster.control(&new_topic(3))).partitions[0].quorum;
    cluster.pass(100);
    assert_eq!(cluster.produce(quorum, 1), Offset(1));
}

#[test]
fn a_deposed_controller_learns_from_its_successor_whether_a_change_was_made() {
    for is_replicated in [true, false] {
        let mut cluster = Cluster::of(3);
        let id = cluster.brokers[0].ask(Request::Controller(new_topic(1)));
        if is_replicated {
            cluster.step();
        }
        cluster.cut.insert(0);
        for at in [1, 2] {
            cluster.brokers[at].shards[0].inputs.push(Input::PeerDown { broker: BrokerId(1) });
        }
        cluster.settle();
        cluster.cut.clear();
        cluster.pass(600);
        let refusal = cluster.brokers[0].replies[&id].as_ref().err().map(Error::reason);
        assert_eq!(refusal, (!is_replicated).then_some(ErrorReason::NotLeader));
    }
}

#[test]
fn a_broker_hands_over_all_quorums_at_once_and_gets_them_back_one_from_each_shard_and_tick() {
    let mut cluster = Cluster::of(3);
    let mut request = new_topic(3);
    let controller::Request::CreateTopic { partition_count, .. } = &mut request else { unreachable!() };
    *partition_count = Some(15);
    topic_of(cluster.control(&request));
    cluster.pass(500);
    let led = |cluster: &Cluster| cluster.brokers[0].views.values().filter(|view| view.serving).count();
    assert_eq!(led(&cluster), 6);
    cluster.brokers[0].shards[0].inputs.push(Input::HandOver);
    cluster.settle();
    assert_eq!(led(&cluster), 0);
    cluster.restart(0, |_| {});
    for _ in 0..40 {
        let before = led(&cluster);
        cluster.pass(100);
        assert!(led(&cluster) <= before + 2);
    }
    assert_eq!(led(&cluster), 6);
}
