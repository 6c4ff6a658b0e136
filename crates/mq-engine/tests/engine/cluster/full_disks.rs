//! A replicated partition, some of whose brokers have no room for records.

use super::{Cluster, QUORUM, elected};
use mq_engine::Input;
use mq_model::api::{Acks, Error, Outcome, Request};
use mq_types::Offset;

fn set_room(cluster: &mut Cluster, brokers: &[usize], available: bool) {
    brokers.iter().for_each(|at| cluster.brokers[*at].shards[1].inputs.push(Input::DiskRoom { available }));
}

fn produce(cluster: &mut Cluster, records: u32) -> Outcome {
    let leader = cluster.leader();
    let id = cluster.produce(leader, records, Acks::Majority);
    cluster.pass(400);
    cluster.brokers[leader].replies.remove(&id).expect("it is answered")
}

fn delete_before(cluster: &mut Cluster, offset: u64) {
    let id = cluster.brokers[0].ask(Request::DeleteRecords {
        quorum: QUORUM,
        before: Some(Offset(offset)),
        validate_only: false,
    });
    cluster.pass(2_000);
    assert!(cluster.brokers[0].replies[&id].is_ok());
}

/// The log start and the high watermark of each replica.
fn offsets(cluster: &Cluster) -> [(u64, u64); 3] {
    [0, 1, 2].map(|at| {
        let broker = &cluster.brokers[at];
        (broker.stored(QUORUM).start.log_start.0, broker.views[&QUORUM].high_watermark.0)
    })
}

#[test]
fn a_full_follower_gets_no_records_but_deletes_old_ones_and_catches_up_when_it_has_room() {
    let mut cluster = elected();
    set_room(&mut cluster, &[2], false);
    (0..4).for_each(|_| assert!(produce(&mut cluster, 5).is_ok()));
    assert_eq!(cluster.brokers[2].stored(QUORUM).record_count(), 5, "its first answer has told the leader");
    delete_before(&mut cluster, 3);
    assert_eq!(offsets(&cluster), [(3, 20), (3, 20), (3, 5)]);
    set_room(&mut cluster, &[2], true);
    cluster.pass(1_000);
    assert_eq!(offsets(&cluster), [(3, 20); 3]);
}

#[test]
fn without_a_majority_with_room_new_records_are_refused_and_appended_ones_and_deletions_are_committed() {
    let mut cluster = elected();
    let appended = cluster.produce(0, 5, Acks::Majority);
    cluster.brokers[0].settle();
    cluster.brokers[0].sent.clear();
    set_room(&mut cluster, &[1, 2], false);
    cluster.pass(1_000);
    assert!(cluster.brokers[0].replies[&appended].is_ok());
    assert_eq!(produce(&mut cluster, 1).unwrap_err(), Error::DiskFull);
    delete_before(&mut cluster, 4);
    assert_eq!(offsets(&cluster), [(4, 5); 3]);
    set_room(&mut cluster, &[1], true);
    cluster.pass(400);
    assert!(produce(&mut cluster, 1).is_ok());
}

#[test]
fn a_follower_whose_writes_wait_for_room_still_tells_its_leader() {
    let mut cluster = elected();
    cluster.isolated.insert(1);
    set_room(&mut cluster, &[2], false);
    cluster.produce(0, 1, Acks::Majority);
    for _ in 0..50 {
        cluster.brokers[0].pass(100);
        cluster.deliver();
        cluster.brokers[2].turn();
    }
    let id = cluster.produce(0, 1, Acks::Majority);
    cluster.brokers[0].settle();
    assert_eq!(cluster.brokers[0].replies[&id].as_ref().unwrap_err(), &Error::DiskFull);
    assert_eq!(cluster.brokers[2].shards[1].writes.len(), 1);
}

#[test]
fn a_full_leader_gives_way_to_a_follower_with_room() {
    let mut cluster = elected();
    set_room(&mut cluster, &[0], false);
    cluster.pass(10_000);
    assert_eq!(cluster.leader(), 1);
    assert!(produce(&mut cluster, 1).is_ok());
}

#[test]
fn writes_that_wait_for_room_do_not_pile_up() {
    let mut cluster = elected();
    (0..2).for_each(|_| assert!(produce(&mut cluster, 30).is_ok()));
    set_room(&mut cluster, &[2], false);
    for before in (1..60).map(Offset).map(Some) {
        cluster.brokers[0].ask(Request::DeleteRecords { quorum: QUORUM, before, validate_only: false });
        cluster.brokers[0].pass(100);
        cluster.deliver();
        cluster.brokers[1].settle();
        cluster.brokers[2].turn();
    }
    assert_eq!(cluster.brokers[2].shards[1].writes.len(), 32);
    cluster.pass(1_000);
    assert_eq!(offsets(&cluster), [(59, 60); 3]);
}
