//! Replicas of quorum 0: joining again, restarts, and brokers that are cut off.

use crate::brokers::{Cluster, broker_options, new_topic};
use crate::disk::Disk;
use crate::lost::heartbeat_beyond;
use crate::shell::Broker;
use mq_engine::PeerMessage;
use mq_engine::api::{Error, Request};
use mq_engine::controller::Command;
use mq_types::{BrokerId, QuorumId, ReplicaId};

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
fn a_change_waits_at_a_leader_that_is_cut_off_until_it_steps_down() {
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
