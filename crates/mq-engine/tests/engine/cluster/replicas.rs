//! What brokers tell the controller about their replicas, and which of its decisions let them delete one.

use super::{Cluster, QUORUM, elected};
use crate::lost::heartbeat_beyond;
use mq_controller::Command;
use mq_engine::PeerMessage;
use mq_model::api::{Acks, Error};
use mq_model::image::ReportedHealth;
use mq_types::persist::Membership;
use mq_types::{BrokerId, Index, ReplicaId, TopicId};

/// A cluster with a lost follower; the follower's position and replica.
fn with_lost_follower() -> (Cluster, usize, ReplicaId) {
    let mut cluster = elected();
    let at = (cluster.leader() + 1) % 3;
    let replica = cluster.brokers[at].stored(QUORUM).replica;
    cluster.brokers[at].receive(PeerMessage::Raft(heartbeat_beyond(QUORUM, replica)));
    cluster.settle();
    (cluster, at, replica)
}

fn commands_of_a_second(cluster: &mut Cluster) -> Vec<Command> {
    cluster.commands.clear();
    cluster.pass(1_000);
    std::mem::take(&mut cluster.commands)
}

#[test]
fn a_lost_follower_tells_producers_to_try_again() {
    let (mut cluster, at, _) = with_lost_follower();
    let id = cluster.produce(at, 1, Acks::Majority);
    cluster.settle();
    assert_eq!(
        cluster.brokers[at].replies[&id].as_ref().unwrap_err(),
        &Error::NoLeader { retry_after_ms: 100 }
    );
}

#[test]
fn a_lost_replica_is_reported_and_kept_until_the_leader_has_had_it_replaced() {
    let (mut cluster, at, replica) = with_lost_follower();
    for command in [
        Command::ReplicaHealthChanged { quorum: QUORUM, replica, health: ReportedHealth::Lost },
        Command::ReplaceReplica { quorum: QUORUM, replica },
    ] {
        assert_eq!(commands_of_a_second(&mut cluster), std::slice::from_ref(&command));
        assert_eq!(cluster.brokers[at].stored(QUORUM).replica, replica);
        cluster.decide(&command);
    }
    cluster.brokers[at].pass(200);
    assert_eq!(cluster.brokers[at].stored(QUORUM).replica, ReplicaId::new(replica.broker(), 3));
}

/// The leader goes on serving until an election timeout has passed. The lost replicas may have records that it lacks.
#[test]
fn a_leader_that_has_lost_its_majority_has_no_replica_replaced() {
    let mut cluster = elected();
    let leader = cluster.leader();
    for at in (0..3).filter(|at| *at != leader) {
        let replica = cluster.brokers[at].stored(QUORUM).replica;
        cluster.brokers[at].receive(PeerMessage::Raft(heartbeat_beyond(QUORUM, replica)));
        cluster.decide(&Command::ReplicaHealthChanged {
            quorum: QUORUM,
            replica,
            health: ReportedHealth::Lost,
        });
    }
    assert_eq!(commands_of_a_second(&mut cluster), []);
    assert!(cluster.brokers[leader].views[&QUORUM].serving);
}

#[test]
fn a_sound_replica_is_kept_although_the_metadata_lists_its_successor() {
    let mut cluster = elected();
    let replica = ReplicaId::new(BrokerId(3), 2);
    cluster.decide(&Command::ReplicaHealthChanged { quorum: QUORUM, replica, health: ReportedHealth::Lost });
    cluster.decide(&Command::ReplaceReplica { quorum: QUORUM, replica });
    cluster.settle();
    assert_eq!(cluster.brokers[2].stored(QUORUM).replica, replica);
}

#[test]
fn nothing_is_reported_about_a_lost_replica_that_is_being_removed_and_still_a_member() {
    let (mut cluster, _, replica) = with_lost_follower();
    // Broker 4 never creates its replica, so the members stay as they are.
    cluster.decide(&Command::RegisterBroker { broker: BrokerId(4), info: Default::default() });
    let brokers = (1..=4).map(BrokerId).filter(|broker| *broker != replica.broker()).collect();
    cluster.decide(&Command::ReassignPartition { quorum: QUORUM, brokers });
    let term = cluster.brokers[cluster.leader()].views[&QUORUM].term;
    let announce = Command::AnnounceLeader { quorum: QUORUM, term };
    assert_eq!(commands_of_a_second(&mut cluster), std::slice::from_ref(&announce));
    cluster.decide(&announce);
    assert_eq!(commands_of_a_second(&mut cluster), []);
}

#[test]
fn an_unlisted_replica_is_deleted_only_if_it_was_never_accepted_and_the_metadata_is_newer() {
    for (is_accepted, next_allocation, is_kept) in [(true, 3, true), (false, 2, true), (false, 3, false)] {
        let mut cluster = Cluster::start();
        cluster.brokers[0].settle();
        if is_accepted {
            cluster.settle();
        }
        cluster.image.topics = Default::default();
        cluster.image.names.clear();
        cluster.image.next_allocation.insert(BrokerId(1), next_allocation);
        cluster.crash(0);
        cluster.brokers[0].settle();
        let is_on_disk = cluster.brokers[0].shards[1].disk.replicas.contains_key(&QUORUM);
        assert_eq!(is_on_disk, is_kept, "accepted: {is_accepted}, next allocation: {next_allocation}");
    }
}

#[test]
fn a_deletion_is_reported_only_once_it_is_durable_and_not_again_with_every_image() {
    let mut cluster = Cluster::start();
    cluster.settle();
    cluster.decide(&Command::PurgeTopic { topic_id: TopicId([1; 16]), in_trash_since_ms: None });
    cluster.brokers[0].turn();
    assert_eq!(cluster.brokers[0].commands().count(), 0);
    cluster.brokers[0].settle();
    cluster.publish_image();
    cluster.brokers[0].settle();
    let deleted = Command::ReplicaDeleted { quorum: QUORUM, replica: ReplicaId::new(BrokerId(1), 2) };
    assert_eq!(Vec::from_iter(cluster.brokers[0].commands()), [&deleted]);
}

#[test]
fn an_initial_replica_begins_with_all_voters_and_a_later_one_without_members() {
    let (mut cluster, at, replica) = with_lost_follower();
    let voters = (1..=3).map(|broker| ReplicaId::new(BrokerId(broker), 2)).collect();
    let initial = Membership { conf_index: Index(1), voters, ..Membership::default() };
    assert_eq!(cluster.brokers[at].stored(QUORUM).membership, initial);
    cluster.decide(&Command::ReplicaHealthChanged { quorum: QUORUM, replica, health: ReportedHealth::Lost });
    cluster.decide(&Command::ReplaceReplica { quorum: QUORUM, replica });
    cluster.brokers[at].pass(200);
    let later = cluster.brokers[at].stored(QUORUM);
    assert_eq!((&later.membership, later.last_index()), (&Membership::default(), Index(0)));
}
