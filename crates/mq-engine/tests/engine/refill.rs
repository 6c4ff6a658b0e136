//! Replicas that restart without a part of their state, or without all of it, and get it from the others.

use crate::brokers::{Cluster, broker_options, new_topic};
use crate::producers::{QUORUM, allocate, delete_all, record, send, with_first_record};
use crate::shell::Broker;
use mq_engine::{Completeness, Engine, Event, OpenError, PeerMessage, Recipient, StateContent, StateMessage};
use mq_log::{Disk, DiskFile, MemDisk};
use mq_model::api::{Acks, Error, Request};
use mq_model::controller;
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{BrokerId, DirectoryId, Offset, QuorumId, ReplicaId, TopicId};
use std::path::{Path, PathBuf};

const CONTROLLER: QuorumId = QuorumId::CONTROLLER;

/// The files with this ending of the quorum's replica.
fn files(disk: &MemDisk, quorum: QuorumId, ending: &str) -> Vec<PathBuf> {
    let replicas = disk.names(Path::new("quorums")).expect("it exists");
    let replica = replicas.iter().find(|name| name.starts_with(&format!("{quorum}-")));
    let dir = Path::new("quorums").join(replica.expect("the broker has one"));
    let names = disk.names(&dir).expect("it exists");
    names.iter().filter(|name| name.ends_with(ending)).map(|name| dir.join(name)).collect()
}

/// A crash may have brought back older snapshots.
fn corrupt_snapshot(disk: &MemDisk, quorum: QuorumId) {
    for snapshot in files(disk, quorum, ".snap") {
        disk.flip_bit(&snapshot, 8 * 30).expect("it exists");
    }
}

/// Corrupts the first frame that has these bytes.
fn corrupt_frame(disk: &MemDisk, quorum: QuorumId, part: &[u8]) {
    let found = files(disk, quorum, ".seg").into_iter().find_map(|segment| {
        let at = disk.bytes(&segment).ok()?.windows(part.len()).position(|bytes| bytes == part)?;
        Some((segment, at as u64))
    });
    let (segment, at) = found.expect("the bytes are stored");
    disk.flip_bit(&segment, at * 8).expect("it exists");
}

pub(crate) fn restart_without_snapshot(cluster: &mut Cluster, brokers: &[usize], quorum: QuorumId) {
    for at in brokers {
        cluster.restart(*at, |disk| corrupt_snapshot(disk, quorum));
        cluster.brokers[*at].turn();
        assert!(cluster.brokers[*at].shards[0].engine.lacks_state(quorum));
    }
}

/// Three brokers that heal their logs, with a partition whose first record is from producer 7.
fn three_brokers() -> Cluster {
    let mut cluster = with_first_record(3, 3);
    cluster.run_passes();
    cluster
}

/// Three replicas, which know of producer 7 only by their snapshots.
fn trimmed() -> Cluster {
    let mut cluster = three_brokers();
    delete_all(&mut cluster);
    cluster
}

fn is_complete(cluster: &Cluster, at: usize) -> bool {
    let engine = &cluster.brokers[at].shards[0].engine;
    engine.producer_table(QUORUM).is_some_and(|table| table.is_complete())
        && engine.queue_state(QUORUM).is_some_and(|state| state.is_complete())
}

fn health(cluster: &Cluster, quorum: QuorumId) -> Vec<ReplicaHealth> {
    cluster.brokers.iter().map(|broker| broker.views[&quorum].health).collect()
}

fn replica_ids(cluster: &Cluster, quorum: QuorumId) -> Vec<ReplicaId> {
    cluster.brokers.iter().map(|broker| broker.views[&quorum].replica).collect()
}

fn has_event(broker: &Broker, is_meant: fn(&Event) -> bool) -> bool {
    broker.events.iter().any(is_meant)
}

fn has_given_up(broker: &Broker) -> bool {
    has_event(broker, |event| matches!(event, Event::StateGivenUp { .. }))
}

fn transfer_to(cluster: &mut Cluster, at: usize) {
    let (leader, to) = (cluster.leader(QUORUM), Some(broker_at(at)));
    cluster.brokers[leader].ask(Request::TransferLeader { quorum: QUORUM, to, validate_only: false });
    cluster.settle();
    assert_eq!(cluster.leader(QUORUM), at);
}

/// Lets time pass until a broker sends its state, and returns that message instead of delivering it.
fn intercept_offer(cluster: &mut Cluster) -> PeerMessage {
    let is_offer = |(_, message): &(Recipient, PeerMessage)| {
        matches!(message, PeerMessage::State(StateMessage { content: StateContent::Offer(_), .. }))
    };
    for _ in 0..100 {
        cluster.tick();
        for _ in 0..20 {
            for broker in &mut cluster.brokers {
                broker.turn();
                broker.sync();
                if let Some(at) = broker.sent.iter().position(is_offer) {
                    return broker.sent.remove(at).1;
                }
            }
            cluster.deliver();
        }
    }
    panic!("nobody sends a state");
}

fn create_topic(cluster: &mut Cluster, name: &str, id: u8) {
    let request = controller::Request::CreateTopic {
        name: name.to_owned(),
        topic_id: TopicId([id; 16]),
        partition_count: Some(1),
        replication_factor: Some(1),
        configs: Default::default(),
        validate_only: false,
    };
    cluster.control(&request).expect("the name is free");
}

/// Checks that the controller takes a change, and that all brokers have the same metadata, with the topic "a".
fn assert_controller_works(cluster: &mut Cluster) {
    create_topic(cluster, "later", 99);
    cluster.pass(3_000);
    let image = cluster.image();
    assert!(image.names.contains_key("a") && image.names.contains_key("later"));
    for broker in &cluster.brokers {
        assert_eq!(broker.image.encode(), image.encode());
        let view = &broker.views[&CONTROLLER];
        assert_eq!(view.health, ReplicaHealth::Sound);
        assert_eq!(view.members.iter().filter(|member| member.voter).count(), 3);
    }
}

#[test]
fn replicas_with_corrupt_snapshots_adopt_the_producers_of_the_third_and_store_them() {
    let mut cluster = trimmed();
    restart_without_snapshot(&mut cluster, &[0, 1], QUORUM);
    cluster.settle();
    assert_eq!(health(&cluster, QUORUM)[..2], [ReplicaHealth::Damaged; 2]);
    cluster.pass(8_000);
    assert_eq!(health(&cluster, QUORUM), [ReplicaHealth::Sound; 3]);
    for at in [0, 1] {
        transfer_to(&mut cluster, at);
        assert_eq!(send(&mut cluster, 7, 0), Ok((0, true)));
        assert!(!has_event(&cluster.brokers[at], |event| matches!(event, Event::ProducersForgotten { .. })));
        cluster.pass(500);
    }
    cluster.restart(0, |_| ());
    cluster.brokers[0].turn();
    assert!(is_complete(&cluster, 0));
}

#[test]
fn a_state_that_is_out_of_date_when_it_arrives_is_brought_up_to_date() {
    let mut cluster = trimmed();
    let leader = cluster.leader(QUORUM);
    let follower = (leader + 1) % 3;
    restart_without_snapshot(&mut cluster, &[follower], QUORUM);
    let offer = intercept_offer(&mut cluster);
    for sequence in 1..5 {
        assert_eq!(send(&mut cluster, 7, sequence), Ok((sequence as u64, false)));
    }
    assert!(cluster.end_of(follower, QUORUM).0 >= 3 && !is_complete(&cluster, follower));
    cluster.brokers[follower].receive(offer);
    cluster.settle();
    assert!(is_complete(&cluster, follower));
    cluster.pass(1_000);
    let table = |at: usize| cluster.brokers[at].shards[0].engine.producer_table(QUORUM);
    assert_eq!(table(follower), table(leader));
}

/// The position of the broker that leads without serving, and the broker that it waits for.
fn waiting_leader(cluster: &Cluster) -> (usize, Option<BrokerId>) {
    let waits = |(at, broker): (usize, &Broker)| {
        let view =
            broker.views.get(&QUORUM).filter(|view| view.leader == Some(view.replica) && !view.serving)?;
        let Completeness::Withheld { awaited } = view.completeness else { return None };
        Some((at, awaited))
    };
    cluster.brokers.iter().enumerate().find_map(waits).expect("a leader withholds its state")
}

fn broker_at(at: usize) -> BrokerId {
    BrokerId(at as u32 + 1)
}

/// The leader's state is incomplete, one follower needs an install snapshot, and the other one, which is returned, is down.
fn with_complete_replica_down() -> (Cluster, usize) {
    let mut cluster = three_brokers();
    let leader = cluster.leader(QUORUM);
    let (lagging, complete) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.cut = [lagging].into();
    assert_eq!(send(&mut cluster, 7, 1), Ok((1, false)));
    delete_all(&mut cluster);
    cluster.cut = [complete].into();
    restart_without_snapshot(&mut cluster, &[leader], QUORUM);
    cluster.pass(40_000);
    assert_eq!(waiting_leader(&cluster), (leader, Some(broker_at(complete))));
    let is_install = |event: &Event| matches!(event, Event::SnapshotInstalled { quorum: QUORUM, .. });
    assert!(!has_event(&cluster.brokers[lagging], is_install));
    assert!(files(&cluster.disks[leader], QUORUM, ".snap").is_empty());
    (cluster, complete)
}

/// Two replicas have incomplete states, and the third one, which is returned, is down.
fn with_two_incomplete_replicas(brokers: usize) -> (Cluster, usize) {
    let mut cluster = with_first_record(brokers, 3);
    cluster.run_passes();
    delete_all(&mut cluster);
    let replicas = Vec::from_iter(cluster.brokers_of(QUORUM).iter().map(|id| *id as usize - 1));
    cluster.cut = [replicas[2]].into();
    restart_without_snapshot(&mut cluster, &replicas[..2], QUORUM);
    cluster.pass(20_000);
    assert_eq!(waiting_leader(&cluster).1, Some(broker_at(replicas[2])));
    (cluster, replicas[2])
}

fn remove_broker(cluster: &mut Cluster, at: usize) -> Result<(), Error> {
    let request = controller::Request::RemoveBroker { broker: broker_at(at), validate_only: false };
    cluster.control(&request).map(|_| ())
}

/// Checks that the partition works with this many sound voters, and has forgotten producer 7.
fn assert_goes_on_incomplete(cluster: &mut Cluster, voters: usize) {
    cluster.pass(40_000);
    let view = &cluster.brokers[cluster.leader(QUORUM)].views[&QUORUM];
    assert_eq!((view.completeness, view.health), (Completeness::Incomplete, ReplicaHealth::Sound));
    assert_eq!(Vec::from_iter(view.members.iter().map(|it| it.voter && it.in_sync)), vec![true; voters]);
    assert_eq!(send(cluster, 7, 0), Err(Error::UnknownProducer { producer_id: 7 }));
}

#[test]
fn an_incomplete_leader_waits_for_a_member_that_is_down_and_all_get_its_state() {
    let (mut cluster, _) = with_complete_replica_down();
    let (leader, _) = waiting_leader(&cluster);
    let id = cluster.brokers[leader].ask(Request::Produce(record(7, 1)));
    cluster.settle();
    assert!(matches!(cluster.brokers[leader].replies[&id], Err(Error::NoLeader { .. })));
    cluster.cut.clear();
    cluster.pass(15_000);
    assert!((0..3).all(|at| is_complete(&cluster, at)));
    assert_eq!(send(&mut cluster, 7, 1), Ok((1, true)));
}

#[test]
fn removing_the_awaited_broker_ends_the_wait() {
    let (mut cluster, gone) = with_complete_replica_down();
    remove_broker(&mut cluster, gone).unwrap();
    assert_goes_on_incomplete(&mut cluster, 2);

    let (mut cluster, gone) = with_two_incomplete_replicas(4);
    remove_broker(&mut cluster, gone).unwrap();
    assert_goes_on_incomplete(&mut cluster, 3);
}

#[test]
fn starting_the_awaited_broker_on_an_empty_directory_ends_the_wait() {
    let (mut cluster, gone) = with_two_incomplete_replicas(3);
    assert!(remove_broker(&mut cluster, gone).unwrap_err().to_string().contains("add a broker"));
    let options =
        mq_engine::Options { directory: DirectoryId([99; 16]), new_cluster_id: None, ..broker_options(gone) };
    cluster.disks[gone] = MemDisk::new();
    let mut empty = Broker::start_on_log(options, cluster.disks[gone].clone());
    (empty.now, empty.leads_controller) = (cluster.brokers[gone].now, false);
    cluster.brokers[gone] = empty;
    cluster.cut.clear();
    assert_goes_on_incomplete(&mut cluster, 3);
}

#[test]
fn a_state_that_was_served_incomplete_waits_for_no_member_after_a_restart() {
    let mut cluster = trimmed();
    restart_without_snapshot(&mut cluster, &[0, 1, 2], QUORUM);
    assert_goes_on_incomplete(&mut cluster, 3);
    let leader = cluster.leader(QUORUM);
    cluster.cut = [(leader + 1) % 3].into();
    cluster.restart(leader, |_| ());
    cluster.brokers[leader].turn();
    let withholds = |cluster: &Cluster| cluster.brokers[leader].shards[0].engine.withholds_state(QUORUM);
    assert!(withholds(&cluster));
    cluster.pass(20_000);
    assert!(!withholds(&cluster));
}

#[test]
fn a_partition_goes_on_if_no_replica_has_a_complete_state() {
    let mut cluster = trimmed();
    restart_without_snapshot(&mut cluster, &[0, 1, 2], QUORUM);
    cluster.pass(8_000);
    assert!(cluster.brokers.iter().all(has_given_up));
    assert_eq!(health(&cluster, QUORUM), [ReplicaHealth::Sound; 3]);
    assert_eq!(send(&mut cluster, 7, 0), Err(Error::UnknownProducer { producer_id: 7 }));
    let id = allocate(&mut cluster).start;
    assert_eq!(send(&mut cluster, id, 0), Ok((1, false)));
}

#[test]
fn replicas_that_each_have_another_corrupt_entry_replay_their_healed_logs() {
    let mut cluster = three_brokers();
    let ids = [0x1111_i64, 0x2222, 0x3333];
    for (id, offset) in ids.into_iter().zip(1..) {
        assert_eq!(send(&mut cluster, id, 0), Ok((offset, false)));
    }
    cluster.produce(QUORUM, 100);
    for (at, id) in ids.into_iter().enumerate() {
        let index = cluster.disks[at].open(&files(&cluster.disks[at], QUORUM, ".idx")[0]);
        index.and_then(|index| index.sync_data()).expect("nothing fails");
        cluster.restart(at, |disk| corrupt_frame(disk, QUORUM, &id.to_be_bytes()));
        assert!(!is_complete(&cluster, at));
    }
    cluster.pass(15_000);
    assert!((0..3).all(|at| is_complete(&cluster, at)));
    assert_eq!(health(&cluster, QUORUM), [ReplicaHealth::Sound; 3]);
    assert_eq!(ids.map(|id| send(&mut cluster, id, 0)), [1, 2, 3].map(|offset| Ok((offset, true))));
}

#[test]
fn a_trim_waits_until_the_replicas_have_replayed_the_entries_that_it_removes() {
    let mut cluster = Cluster::of(3);
    let mut request = new_topic(3);
    if let controller::Request::CreateTopic { configs, .. } = &mut request {
        configs.insert("segment.bytes".to_owned(), "65536".to_owned());
    }
    cluster.control(&request).expect("the name is free");
    cluster.run_passes();
    cluster.pass(3_000);
    let ids = [0x1111_i64, 0x2222, 0x3333];
    ids.into_iter().for_each(|id| assert!(send(&mut cluster, id, 0).is_ok()));
    let leader = cluster.leader(QUORUM);
    for _ in 0..30 {
        cluster.brokers[leader].produce(QUORUM, 1_000, Acks::Majority);
        cluster.settle();
    }
    cluster.pass(500);

    // Only the leader learns that the deletion is committed, and it loses the snapshot that it has stored for it.
    cluster.brokers[leader].ask(Request::DeleteRecords {
        quorum: QUORUM,
        before: None,
        validate_only: false,
    });
    cluster.settle();
    for (at, id) in ids.into_iter().enumerate().filter(|(at, _)| *at != leader) {
        assert_eq!(cluster.brokers[at].views[&QUORUM].log_start, Offset(0));
        cluster.restart(at, |disk| corrupt_frame(disk, QUORUM, &id.to_be_bytes()));
        assert!(!is_complete(&cluster, at));
    }
    restart_without_snapshot(&mut cluster, &[leader], QUORUM);
    cluster.pass(30_000);

    for at in 0..3 {
        assert!(is_complete(&cluster, at), "at {at}");
        cluster.restart(at, |_| ());
        cluster.brokers[at].turn();
        assert_eq!(cluster.brokers[at].views[&QUORUM].log_start, Offset(30_003));
    }
}

#[test]
fn two_of_three_controllers_with_corrupt_snapshots_keep_their_votes_and_get_the_metadata() {
    let mut cluster = three_brokers();
    let before = (replica_ids(&cluster, CONTROLLER), replica_ids(&cluster, QUORUM));
    // The only broker with the metadata lacks the last entries, so one of the others has to lead.
    let lagging = (cluster.leader(CONTROLLER) + 1) % 3;
    cluster.cut.insert(lagging);
    allocate(&mut cluster);
    cluster.cut.clear();
    restart_without_snapshot(&mut cluster, &[(lagging + 1) % 3, (lagging + 2) % 3], CONTROLLER);
    cluster.pass(10_000);
    assert_controller_works(&mut cluster);
    assert_eq!((replica_ids(&cluster, CONTROLLER), replica_ids(&cluster, QUORUM)), before);
    assert_eq!(allocate(&mut cluster), 2_000..3_000);
    for at in 0..3 {
        cluster.restart(at, |_| ());
        assert!(!cluster.brokers[at].shards[0].engine.lacks_state(CONTROLLER));
    }
}

#[test]
fn controllers_that_each_have_another_corrupt_entry_fetch_it_from_the_others() {
    let mut cluster = three_brokers();
    let before = replica_ids(&cluster, CONTROLLER);
    let snapshot = files(&cluster.disks[0], CONTROLLER, ".snap");
    while files(&cluster.disks[0], CONTROLLER, ".snap") == snapshot {
        allocate(&mut cluster);
    }
    let names = ["first-topic", "second-topic", "third-topic"];
    for (name, id) in names.into_iter().zip(1..) {
        create_topic(&mut cluster, name, id);
    }
    for _ in 0..3 {
        allocate(&mut cluster); // so that the stored commit index covers the topics
    }
    for (at, name) in names.into_iter().enumerate() {
        cluster.restart(at, |disk| corrupt_frame(disk, CONTROLLER, name.as_bytes()));
        assert!(cluster.brokers[at].shards[0].engine.lacks_state(CONTROLLER));
    }
    cluster.pass(15_000);
    assert_controller_works(&mut cluster);
    assert!(names.iter().all(|name| cluster.image().names.contains_key(*name)));
    assert_eq!(replica_ids(&cluster, CONTROLLER), before);
}

#[test]
fn controllers_are_lost_if_none_has_the_metadata() {
    let mut cluster = Cluster::of(3);
    restart_without_snapshot(&mut cluster, &[0, 1, 2], CONTROLLER);
    cluster.pass(5_000);
    assert_eq!(health(&cluster, CONTROLLER), [ReplicaHealth::Lost(LostReason::BadSnapshot); 3]);
    assert!(cluster.brokers.iter().all(|broker| has_given_up(broker) && !broker.image.is_known()));
}

#[test]
fn the_only_voter_of_the_controller_does_not_start_without_its_snapshot() {
    let broker = Broker::founded(1);
    let mut recovered = broker.shards[0].disk.recover();
    recovered[0].snapshot = None;
    recovered[0].health = ReplicaHealth::Lost(LostReason::BadSnapshot);
    assert_eq!(Engine::new(broker.options.clone(), recovered).err(), Some(OpenError::NoImage));
}
