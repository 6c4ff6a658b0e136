//! What the controller's leader plans, carried out by a cluster of engines: growth, removal, votes and levels.

use crate::brokers::{Cluster, broker_options, new_topic};
use crate::lost::heartbeat_beyond;
use crate::shell::{Broker, topic_of};
use mq_controller::Command;
use mq_engine::{Engine, Input, PeerMessage};
use mq_log::MemDisk;
use mq_log::disk::Crash;
use mq_model::api::{self, Error};
use mq_model::controller::Request;
use mq_model::image::BrokerInfo;
use mq_types::{BrokerId, DirectoryId, Index, Level, Levels, Offset, QuorumId, ReplicaId, TopicId};

fn check_move(cluster: &mut Cluster, to: u32) -> Result<(), Error> {
    let (topic, brokers) = ("a".to_owned(), vec![BrokerId(to)]);
    cluster
        .control(&Request::ReassignPartition { topic, partition: 0, brokers, validate_only: true })
        .map(drop)
}

fn voters(cluster: &Cluster, quorum: QuorumId) -> Vec<u32> {
    let members = cluster.brokers[cluster.leader(quorum)].views[&quorum].members.iter();
    members.filter(|member| member.voter).map(|member| member.replica.broker().0).collect()
}

#[test]
fn a_topic_that_is_created_while_one_of_three_brokers_is_down_ends_with_three_voters() {
    let mut cluster = Cluster::of(3);
    cluster.cut.insert(2);
    cluster.pass(3_000);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 5);
    assert_eq!(voters(&cluster, quorum), [1, 2]);
    cluster.cut.clear();
    cluster.pass(8_000);
    assert_eq!((voters(&cluster, quorum), cluster.end_of(2, quorum)), (vec![1, 2, 3], Offset(5)));
}

#[test]
fn topics_that_are_created_in_one_turn_get_different_brokers() {
    let mut cluster = Cluster::of(3);
    let ids = [1, 2, 3].map(|n| {
        let mut request = new_topic(1);
        if let Request::CreateTopic { name, topic_id, .. } = &mut request {
            (*name, *topic_id) = (format!("topic-{n}"), TopicId([n; 16]));
        }
        cluster.brokers[0].ask(api::Request::Controller(request))
    });
    cluster.settle();
    let topics = ids.map(|id| topic_of(cluster.brokers[0].replies.remove(&id).unwrap()));
    assert_eq!(topics.map(|topic| cluster.brokers_of(topic.partitions[0].quorum)), [[2], [3], [1]]);
}

#[test]
fn a_move_is_refused_while_the_disk_is_full_and_for_good_only_once_a_silence_is_certain() {
    let mut cluster = Cluster::of(3);
    cluster.create_topic(1);
    cluster.brokers[2].shards[0].inputs.push(Input::DiskRoom { available: false });
    cluster.pass(1_000);
    assert!(check_move(&mut cluster, 3).unwrap_err().to_string().contains("broker 3 has a full disk"));
    cluster.brokers[2].shards[0].inputs.push(Input::DiskRoom { available: true });
    cluster.pass(1_000);
    assert_eq!(check_move(&mut cluster, 3), Ok(()));
    cluster.cut.insert(2);
    cluster.pass(1_800);
    assert!(matches!(check_move(&mut cluster, 3), Err(Error::Overloaded { .. })));
    cluster.pass(1_000);
    assert!(matches!(check_move(&mut cluster, 3), Err(Error::InvalidRequest { .. })));
}

#[test]
fn a_move_to_a_broker_that_has_died_can_be_taken_back() {
    let mut cluster = Cluster::of(3);
    let quorum = cluster.create_topic(1);
    let before = cluster.assignment(quorum).replicas;
    cluster.produce(quorum, 5);
    cluster.cut.insert(2);
    cluster.reassign(&[3]);
    cluster.pass(5_000);
    cluster.reassign(&[2]);
    cluster.pass(3_000);
    let after = cluster.assignment(quorum);
    assert_eq!((after.replicas, after.removing), (before, vec![]));
    assert_eq!(cluster.produce(quorum, 1), Offset(6));
}

#[test]
fn a_dead_broker_loses_its_vote_in_quorum_0_and_can_be_removed() {
    let mut cluster = Cluster::of(4);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 5);
    cluster.cut.insert(1);
    cluster.pass(25_000);
    assert_eq!(voters(&cluster, QuorumId::CONTROLLER), [1, 2, 3]);
    cluster.pass(10_000);
    assert_eq!(voters(&cluster, QuorumId::CONTROLLER), [1, 3, 4]);
    cluster.control(&Request::RemoveBroker { broker: BrokerId(2), validate_only: false }).unwrap();
    cluster.pass(8_000);
    assert!(
        cluster.image().is_removed(DirectoryId([2; 16])) && cluster.image().replicas_to_delete.is_empty()
    );
    assert_eq!((voters(&cluster, quorum), cluster.end_of(3, quorum)), (vec![1, 3, 4], Offset(5)));
}

#[test]
fn after_a_partition_is_added_each_broker_leads_one() {
    let mut cluster = Cluster::of(4);
    cluster.pass(6_000);
    // The new partition belongs on brokers 1 and 3, which both lead already.
    let placement = [[1, 2], [3, 4], [2, 4]].map(|ids| ids.map(BrokerId).into()).into();
    cluster.control(&Request::Placed { request: Box::new(new_topic(2)), placement }).unwrap();
    cluster.pass(2_000);

    let add = Request::AddPartitions {
        name: "a".to_owned(),
        topic_id: None,
        partition_count: 4,
        validate_only: false,
    };
    let topic = topic_of(cluster.control(&add));
    cluster.pass(10_000);
    let mut leaders =
        Vec::from_iter(topic.partitions.iter().map(|partition| cluster.leader(partition.quorum)));
    leaders.sort_unstable();
    assert_eq!(leaders, [0, 1, 2, 3]);
}

#[test]
fn the_sole_voter_of_all_quorums_can_be_cut_off_as_soon_as_it_counts_as_removed() {
    let mut cluster = Cluster::of(2);
    let (quorum, broker) = (cluster.create_topic(1), BrokerId(1));
    cluster.produce(quorum, 5);
    assert_eq!(voters(&cluster, quorum), [1]);
    cluster.control(&Request::DrainBroker { broker, leaders_only: false, validate_only: false }).unwrap();
    cluster.control(&Request::RemoveBroker { broker, validate_only: false }).unwrap();
    assert!((0..300).any(|_| {
        cluster.pass(100);
        cluster.image().is_removed(DirectoryId([1; 16]))
    }));
    cluster.cut.insert(0);
    cluster.pass(5_000);
    assert_eq!((voters(&cluster, QuorumId::CONTROLLER), cluster.produce(quorum, 1)), (vec![2], Offset(6)));
}

#[test]
fn the_founder_joins_again_if_its_replica_of_quorum_0_is_lost_in_its_first_run() {
    let mut cluster = Cluster::of(3);
    cluster.cut.insert(0);
    cluster.pass(6_000);
    let mut proof = heartbeat_beyond(QuorumId::CONTROLLER, ReplicaId::new(BrokerId(1), 1));
    (proof.from, proof.commit) = (ReplicaId::new(BrokerId(2), 2), Index(1_000));
    cluster.brokers[0].receive(PeerMessage::Raft(proof));
    cluster.cut.clear();
    cluster.pass(10_000);
    assert_eq!(cluster.brokers[0].views[&QuorumId::CONTROLLER].replica.allocation(), 2);
    assert_eq!(voters(&cluster, QuorumId::CONTROLLER), [1, 2, 3]);
}

#[test]
fn a_refused_join_is_not_answered_with_the_replica_of_another_directory() {
    let leader = &mut Cluster::of(2).brokers[0];
    let levels = Levels { oldest: Level(7), newest: Level(7) };
    for (info, is_answered) in
        [(BrokerInfo { levels, ..BrokerInfo::default() }, false), (broker_options(1).info, true)]
    {
        leader.receive(PeerMessage::Command(Command::JoinBroker {
            broker: BrokerId(2),
            info,
            seed: 1,
            replaces: None,
        }));
        leader.settle();
        assert_eq!(
            leader.sent.iter().any(|(_, sent)| matches!(sent, PeerMessage::Joined { .. })),
            is_answered
        );
    }
}

#[test]
fn an_old_version_starts_until_the_level_is_raised() {
    let present = broker_options(0).info.levels.newest.0;
    let next = present + 1;
    for is_raised in [false, true] {
        let (disk, mut options) = (MemDisk::new(), broker_options(0));
        options.info.levels.newest = Level(next);
        let mut broker = Broker::start_on_log(options, disk.clone());
        broker.settle();
        broker.ask(api::Request::Controller(Request::RaiseLevel { level: None, validate_only: !is_raised }));
        broker.settle();
        let mut opened =
            mq_log::open(disk.crash(Crash::Machine { seed: 7 }), mq_log::Options::new(1, [3; 32])).unwrap();
        let refusal =
            Engine::new(broker_options(0), opened.remove(0).recovered).err().map(|error| error.to_string());
        let said = format!(
            "the cluster has level {next}, and this version supports levels 1 to {present}; run a version that \
             supports level {next}"
        );
        assert_eq!(refusal, is_raised.then_some(said));
    }
}
