//! A partition that has lost its majority is recovered or given up, while the controller works.

use crate::brokers::Cluster;
use mq_engine::{Event, GivenUp, HasMajority, PartitionView, PeerMessage, Survivors};
use mq_log::inspect::{Item, inspect};
use mq_log::quarantine::kept_replicas;
use mq_log::{MemDisk, repair};
use mq_model::api::{Acks, Outcome};
use mq_model::controller::{RecoverPartition, Request};
use mq_types::persist::{LostReason, ReplicaHealth, ReplicaWrite};
use mq_types::{Index, Offset, QuorumId, Term};
use std::path::Path;

/// The positions of brokers 4 and 5.
const GONE: [usize; 2] = [3, 4];

/// Five brokers, and a partition with three records on these.
fn with_partition(brokers: &[u32]) -> (Cluster, QuorumId) {
    let mut cluster = Cluster::of(5);
    let quorum = cluster.create_topic(brokers.len() as u32);
    cluster.reassign(brokers);
    cluster.pass(10_000);
    cluster.produce(quorum, 3);
    cluster.pass(1_000);
    (cluster, quorum)
}

/// Broker 3 has three records. Brokers 4 and 5 have committed two more, and are gone.
fn without_majority() -> (Cluster, QuorumId) {
    let (mut cluster, quorum) = with_partition(&[4, 5, 3]);
    cluster.cut.insert(2);
    assert_eq!(cluster.produce(quorum, 2), Offset(5));
    cluster.cut = GONE.into();
    cluster.pass(10_000);
    (cluster, quorum)
}

fn survivors(cluster: &Cluster, quorum: QuorumId) -> Result<Survivors, HasMajority> {
    let answering = cluster.brokers.iter().enumerate().filter(|(at, _)| !cluster.cut.contains(at));
    let answers = answering.map(|(_, broker)| (broker.options.broker, broker.views.get(&quorum))).collect();
    let image = cluster.image();
    Survivors::choose(&image, image.partition(quorum).expect("it exists").1, &answers)
}

fn request(cluster: &mut Cluster, recovery: RecoverPartition) -> Outcome {
    cluster.control(&Request::RecoverPartition { recovery, validate_only: false })
}

fn recover(cluster: &mut Cluster, quorum: QuorumId) {
    let recovery = survivors(cluster, quorum).expect("the majority is lost").request;
    request(cluster, recovery).expect("the controller agrees");
}

/// Asserts that the partition has this many voters, all with this many records.
fn assert_whole(cluster: &mut Cluster, quorum: QuorumId, voters: usize, records: u64) {
    cluster.pass(15_000);
    let members = &cluster.brokers[cluster.leader(quorum)].views[&quorum].members;
    assert_eq!(members.iter().filter(|member| member.voter && member.in_sync).count(), voters);
    for broker in cluster.brokers_of(quorum) {
        assert_eq!(cluster.end_of(broker as usize - 1, quorum), Offset(records));
    }
}

fn assert_quarantined(cluster: &Cluster, quorum: QuorumId, at: usize) {
    let kept = kept_replicas(&cluster.disks[at]).expect("it can be listed");
    assert_eq!(Vec::from_iter(kept.iter().map(|kept| kept.quorum)), [quorum]);
}

#[test]
fn a_partition_goes_on_from_its_survivor_and_the_others_keep_their_files() {
    let (mut cluster, quorum) = without_majority();
    let left = survivors(&cluster, quorum).unwrap();
    assert_eq!(left.next_offset, Offset(3));
    assert_eq!(Vec::from_iter(left.given_up.iter().map(|(_, why)| *why)), [GivenUp::Silent; 2]);
    request(&mut cluster, left.request.clone()).unwrap();
    assert_eq!(cluster.image().cuts_after(Index(0))[&quorum], Offset(3));
    assert!(request(&mut cluster, left.request).unwrap_err().to_string().contains("have changed"));
    assert_whole(&mut cluster, quorum, 3, 3);
    assert_eq!(cluster.produce(quorum, 1), Offset(4));

    cluster.cut.clear();
    assert_whole(&mut cluster, quorum, 3, 4);
    GONE.into_iter().for_each(|at| assert_quarantined(&cluster, quorum, at));
    assert!(cluster.image().replicas_to_delete.is_empty());
}

#[test]
fn a_leader_or_a_majority_that_answers_refuses_a_recovery() {
    let (mut cluster, quorum) = with_partition(&[4, 5, 3]);
    assert!(matches!(survivors(&cluster, quorum), Err(HasMajority::Leader(_))));
    cluster.cut.insert(3);
    cluster.restart(2, |_| ());
    cluster.restart(4, |_| ());
    cluster.settle();
    assert_eq!(survivors(&cluster, quorum), Err(HasMajority::Voters { answering: 2, voters: 3 }));

    // Broker 5 does not answer the broker that asks, but it does answer the controller.
    cluster.cut.insert(4);
    let recovery = survivors(&cluster, quorum).unwrap().request;
    cluster.cut.remove(&4);
    cluster.pass(10_000);
    let refused = request(&mut cluster, recovery).unwrap_err().to_string();
    assert!(refused.contains("broker 5 has not reported the state of its replica"), "{refused}");
}

#[test]
fn the_survivor_may_crash_at_any_step() {
    let steps: [fn(&Event) -> bool; 3] = [
        |event| matches!(event, Event::TookOver { .. }),
        |event| matches!(event, Event::BecameLeader { quorum, .. } if quorum.is_partition()),
        |event| matches!(event, Event::MembersChanged { quorum, .. } if quorum.is_partition()),
    ];
    for is_step in steps {
        let (mut cluster, quorum) = without_majority();
        let recovery = survivors(&cluster, quorum).unwrap().request;
        let leader = cluster.leader(QuorumId::CONTROLLER);
        let request = Request::RecoverPartition { recovery, validate_only: false };
        cluster.brokers[leader].ask(mq_model::api::Request::Controller(request));
        cluster.brokers[2].events.clear();
        for step in 0.. {
            assert!(step < 1_000, "the survivor does not get so far");
            if step % 5 == 0 {
                cluster.tick();
            }
            // The crash comes between the turn and the sync of its writes.
            cluster.brokers[2].turn();
            if cluster.brokers[2].events.iter().any(is_step) {
                break;
            }
            cluster.step();
        }
        cluster.restart(2, |_| ());
        assert_whole(&mut cluster, quorum, 3, 3);
    }
}

#[test]
fn replicas_that_were_given_up_take_no_records_when_they_start_again() {
    let (mut cluster, quorum) = without_majority();
    recover(&mut cluster, quorum);
    assert_whole(&mut cluster, quorum, 3, 3);
    GONE.into_iter().for_each(|at| cluster.restart(at, |_| ()));

    // Without metadata they elect a leader, which calls the survivor. Then the metadata comes entry by entry.
    cluster.cut.clear();
    cluster.uninformed = GONE.into();
    cluster.pass(5_000);
    assert!(GONE.iter().any(|at| cluster.brokers[*at].views[&quorum].leader.is_some()));
    cluster.uninformed.clear();
    cluster.entries_max = 1;
    let mut asked = Vec::new();
    for _ in 0..100 {
        cluster.tick();
        for _ in 0..5 {
            asked.extend(GONE.map(|at| (at, cluster.brokers[at].produce(quorum, 1, Acks::Majority))));
            cluster.step();
        }
    }
    cluster.entries_max = usize::MAX;
    assert_whole(&mut cluster, quorum, 3, 3);
    assert!(asked.iter().all(|(at, id)| cluster.brokers[*at].replies[id].is_err()));
    GONE.into_iter().for_each(|at| assert_quarantined(&cluster, quorum, at));
}

#[test]
fn the_survivor_ignores_a_replica_that_was_given_up_even_without_metadata() {
    let (mut cluster, quorum) = without_majority();
    let [survivor, gone] = [2, 3].map(|at| cluster.brokers[at].views[&quorum].replica);
    recover(&mut cluster, quorum);
    assert_whole(&mut cluster, quorum, 3, 3);
    let term = Term(1 << 30);
    let heartbeat = mq_types::Message { from: gone, term, ..crate::lost::heartbeat_beyond(quorum, survivor) };
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.restart(2, |_| ());
        }
        cluster.brokers[2].receive(PeerMessage::Raft(heartbeat.clone()));
        assert_whole(&mut cluster, quorum, 3, 3);
        assert!(cluster.brokers[2].views[&quorum].term < term);
        assert!(!cluster.brokers[2].events.iter().any(|event| matches!(event, Event::Lost { .. })));
    }
}

#[test]
fn a_learner_or_a_member_of_a_joint_configuration_can_be_the_survivor() {
    for voters in [2, 3] {
        let (mut cluster, quorum) = with_partition(&[4, 5]);
        cluster.reassign(&[4, 3]);
        let has_come_so_far = |view: &PartitionView| {
            let voting = view.members.iter().filter(|member| member.voter);
            view.high_watermark == Offset(3) && view.members.len() == 3 && voting.count() == voters
        };
        for step in 0.. {
            assert!(step < 1_000, "broker 3 never sees {voters} voters");
            if cluster.brokers[2].views.get(&quorum).is_some_and(has_come_so_far) {
                break;
            }
            if step % 10 == 0 {
                cluster.tick();
            }
            cluster.step();
        }
        cluster.cut = GONE.into();
        cluster.pass(10_000);
        recover(&mut cluster, quorum);
        assert_whole(&mut cluster, quorum, 2, 3);
    }
}

#[test]
fn a_partition_without_a_replica_begins_again_in_a_later_term() {
    let (mut cluster, quorum) = with_partition(&[4, 5]);
    let term = cluster.brokers[3].views[&quorum].term;
    cluster.cut = GONE.into();
    cluster.pass(10_000);
    assert_eq!(survivors(&cluster, quorum).unwrap().request.survivor, None);
    recover(&mut cluster, quorum);
    assert_eq!(cluster.image().cuts_after(Index(0))[&quorum], Offset(0));
    let only = cluster.brokers_of(quorum)[0] as usize - 1;
    cluster.restart(only, |_| ());
    assert_whole(&mut cluster, quorum, 2, 0);
    assert!(cluster.brokers[only].views[&quorum].term > term);
    assert_eq!(cluster.produce(quorum, 1), Offset(1));

    cluster.cut.clear();
    assert_whole(&mut cluster, quorum, 2, 1);
    GONE.into_iter().for_each(|at| assert_quarantined(&cluster, quorum, at));
}

/// Marks the replica on a stopped broker's disk as lost, and leaves it this many records.
fn lose_replica(disk: &MemDisk, quorum: QuorumId, records: u64) {
    let mut shard = mq_log::open(disk.clone(), mq_log::Options::new(1, [7; 32])).expect("it opens").remove(0);
    let replica = shard.recovered.iter().find(|found| found.quorum == quorum).expect("it is here").replica;
    let health = Some(ReplicaHealth::Lost(LostReason::UnknownState));
    shard
        .store
        .persist_round(vec![ReplicaWrite { health, ..ReplicaWrite::new(quorum, replica) }])
        .expect("it works");

    let mut truncate = |item| match item {
        Item::Entry { file, position, meta, .. } if meta.span > 0 && meta.base_offset == Offset(records) => {
            disk.damage(&file, |bytes| bytes.truncate(position.0 as usize)).expect("it exists");
        }
        _ => {}
    };
    inspect(&disk.fork(), Path::new(""), &mut truncate).expect("it can be listed");
}

/// Three brokers that had five records. All replicas are lost, and have 2, 4 and 3 of them.
fn with_all_lost() -> (Cluster, QuorumId) {
    let mut cluster = Cluster::of(3);
    let quorum = cluster.create_topic(3);
    cluster.pass(3_000);
    for _ in 0..5 {
        cluster.produce(quorum, 1);
    }
    cluster.pass(1_000);
    for (at, records) in [2, 4, 3].into_iter().enumerate() {
        cluster.restart(at, |disk| lose_replica(disk, quorum, records));
    }
    cluster.pass(10_000);
    (cluster, quorum)
}

fn repair_log(disk: &MemDisk) {
    let plan = repair::plan(disk).expect("it can be read");
    let outcomes = repair::apply(disk.clone(), mq_log::Options::new(1, [8; 32]), &plan).expect("it works");
    assert!(outcomes.iter().all(|outcome| outcome.health == ReplicaHealth::Sound), "{plan:?}");
}

#[test]
fn a_partition_whose_replicas_are_all_lost_goes_on_from_the_longest_after_a_repair() {
    let (mut cluster, quorum) = with_all_lost();
    let left = survivors(&cluster, quorum).unwrap();
    assert_eq!((left.next_offset, left.needs_repair), (Offset(4), true));
    request(&mut cluster, left.request).unwrap();
    cluster.pass(2_000);
    [0, 2].into_iter().for_each(|at| assert_quarantined(&cluster, quorum, at));

    cluster.restart(1, repair_log);
    assert_whole(&mut cluster, quorum, 3, 4);
    assert_eq!(cluster.produce(quorum, 1), Offset(5));

    // The metadata still names the survivor, which must not make itself the only member again.
    cluster.restart(1, |disk| lose_replica(disk, quorum, 1));
    for _ in 0..50 {
        cluster.pass(100);
        let view = cluster.brokers[1].views.get(&quorum);
        assert!(!view.is_some_and(|view| view.serving && view.health != ReplicaHealth::Sound));
    }
    assert_whole(&mut cluster, quorum, 3, 5);
}

#[test]
fn lost_replicas_are_given_up_on_request() {
    let (mut cluster, quorum) = with_all_lost();
    let mut left = survivors(&cluster, quorum).unwrap();
    assert!(left.request.survivor.is_some());

    left.give_up_if_all_lost();
    assert!(left.abandons_records());
    request(&mut cluster, left.request).unwrap();
    assert_whole(&mut cluster, quorum, 3, 0);
}

#[test]
fn a_lost_replica_is_preferred_to_a_working_one_only_if_it_has_more_records() {
    for (records, needs_repair) in [(3, false), (4, true)] {
        let (mut cluster, quorum) = without_majority();
        cluster.restart(3, |disk| lose_replica(disk, quorum, records));
        cluster.cut.remove(&3);
        cluster.pass(5_000);

        let mut left = survivors(&cluster, quorum).unwrap();
        left.give_up_if_all_lost();
        assert_eq!((left.next_offset, left.needs_repair), (Offset(records), needs_repair));
    }
}

#[test]
fn a_lost_replica_counts_only_as_far_as_its_repair_would_keep_it() {
    let (mut cluster, quorum) = without_majority();
    cluster.restart(3, |disk| {
        lose_replica(disk, quorum, 5);
        let mut spoil_first_record = |item| match item {
            Item::Entry { file, position, meta, .. } if meta.span > 0 && meta.base_offset == Offset(0) => {
                disk.damage(&file, |bytes| bytes[position.0 as usize + 20] ^= 1).expect("it exists");
            }
            _ => {}
        };
        inspect(&disk.fork(), Path::new(""), &mut spoil_first_record).unwrap();
        assert_eq!(
            repair::preview(disk, mq_types::QuorumId::is_partition).unwrap()[0].next_offset,
            Offset(0)
        );
    });
    cluster.cut.remove(&3);
    cluster.pass(5_000);

    let left = survivors(&cluster, quorum).unwrap();
    assert_eq!((left.next_offset, left.needs_repair), (Offset(3), false));
}
