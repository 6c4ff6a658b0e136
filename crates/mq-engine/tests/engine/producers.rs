//! Idempotent producers on a real log: a retry is appended once, whatever has happened since the first attempt.

use crate::brokers::Cluster;
use crate::shell::{Broker, batch, produced};
use mq_engine::{Event, Input};
use mq_log::{Disk, DiskFile, MemDisk};
use mq_model::api::{Acks, Durability, Error, Outcome, Produce, Reply, Request};
use mq_model::controller;
use mq_model::groups::{Marker, Producer};
use mq_types::batch::{
    BatchBuilder, NewRecord, Offer, ProducerIdentity, Provenance, ValidateOptions, validate,
};
use mq_types::message::MessageKind;
use mq_types::persist::ReplicaHealth;
use mq_types::{Compression, Offset, QuorumId};
use std::ops::Range;
use std::path::{Path, PathBuf};

pub(crate) const QUORUM: QuorumId = QuorumId::FIRST_PARTITION;

/// A request with one record.
pub(crate) fn record(id: i64, base_sequence: i32) -> Produce {
    let mut batch = batch(1).into_batch();
    batch.set_producer(Some(ProducerIdentity { id, epoch: 0, base_sequence }));
    let limits = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };
    let batch = validate(&batch, &limits).expect("it is well-formed");
    Produce { quorum: QUORUM, batch, acks: Acks::Majority, expected_next_offset: None }
}

pub(crate) fn call(cluster: &mut Cluster, request: Request) -> Outcome {
    let leader = cluster.leader(QUORUM);
    let id = cluster.brokers[leader].ask(request);
    cluster.settle();
    cluster.brokers[leader].replies.remove(&id).expect("every request is answered")
}

/// The offset of a batch, and whether it is a duplicate.
fn placed(outcome: &Outcome) -> Result<(u64, bool), Error> {
    outcome.clone()?;
    Ok((produced(outcome).base_offset.expect("an offset").0, produced(outcome).is_duplicate))
}

pub(crate) fn send(cluster: &mut Cluster, id: i64, base_sequence: i32) -> Result<(u64, bool), Error> {
    placed(&call(cluster, Request::Produce(record(id, base_sequence))))
}

pub(crate) fn allocate(cluster: &mut Cluster) -> Range<i64> {
    match cluster.control(&controller::Request::AllocateProducerIds) {
        Ok(Reply::Controller(controller::Reply::ProducerIds(ids))) => ids,
        other => panic!("no ids: {other:?}"),
    }
}

/// A partition whose first record is from producer 7.
pub(crate) fn with_first_record(brokers: usize, replicas: u32) -> Cluster {
    let mut cluster = Cluster::of(brokers);
    assert_eq!((cluster.create_topic(replicas), allocate(&mut cluster)), (QUORUM, 0..1_000));
    assert_eq!(send(&mut cluster, 7, 0), Ok((0, false)));
    cluster
}

pub(crate) fn delete_all(cluster: &mut Cluster) {
    call(cluster, Request::DeleteRecords { quorum: QUORUM, before: None, validate_only: false })
        .expect("it leads");
    cluster.pass(3_000);
}

pub(crate) fn restart(cluster: &mut Cluster, meanwhile: impl Fn(&MemDisk)) {
    cluster.restart(0, meanwhile);
    cluster.settle();
}

/// The partition's first file with this ending.
fn file(disk: &MemDisk, ending: &str) -> Option<PathBuf> {
    let replica =
        disk.names(Path::new("quorums")).ok()?.into_iter().find(|name| name.starts_with("1024-"))?;
    let dir = Path::new("quorums").join(replica);
    Some(dir.join(disk.names(&dir).ok()?.into_iter().find(|name| name.ends_with(ending))?))
}

fn corrupt_snapshot(disk: &MemDisk) {
    disk.flip_bit(&file(disk, ".snap").expect("there is one"), 8 * 50).expect("it exists");
}

#[test]
fn a_duplicate_of_a_batch_in_flight_is_answered_when_that_is_committed() {
    let mut cluster = with_first_record(3, 3);
    let leader = cluster.leader(QUORUM);
    cluster.lost = Some(MessageKind::Append);
    let ids =
        [(1, Acks::Leader), (2, Acks::Majority), (1, Acks::None), (1, Acks::Leader), (1, Acks::Majority)]
            .map(|(sequence, acks)| {
                let id =
                    cluster.brokers[leader].ask(Request::Produce(Produce { acks, ..record(7, sequence) }));
                cluster.settle();
                id
            });
    let replies = &cluster.brokers[leader].replies;
    let early = ids.map(|id| replies.get(&id).map(|outcome| produced(outcome).durability));
    assert_eq!(early, [Some(Durability::LeaderFsync), None, Some(Durability::None), None, None]);
    cluster.lost = None;
    cluster.pass(1_000);
    let late = [1, 3, 4].map(|at| placed(&cluster.brokers[leader].replies[&ids[at]]));
    assert_eq!(late, [Ok((2, false)), Ok((1, true)), Ok((1, true))]);
    assert_eq!(cluster.end_of(leader, QUORUM), Offset(3));
}

#[test]
fn a_duplicate_is_refused_neither_for_its_condition_nor_for_a_full_disk() {
    let mut cluster = with_first_record(1, 1);
    cluster.brokers[0].shards[0].inputs.push(Input::DiskRoom { available: false });
    let conditional = Produce { expected_next_offset: Some(Offset(0)), ..record(7, 0) };
    assert_eq!(placed(&call(&mut cluster, Request::Produce(conditional))), Ok((0, true)));
    assert_eq!(send(&mut cluster, 7, 1), Err(Error::DiskFull));
}

#[test]
fn a_new_leader_holds_batches_until_it_has_applied_those_of_its_predecessor() {
    let mut cluster = with_first_record(3, 3);
    cluster.cut.insert(cluster.leader(QUORUM));
    cluster.lost = Some(MessageKind::AppendResponse);
    let leader = (0..100).find_map(|_| {
        cluster.pass(100);
        let view = |at: usize| &cluster.brokers[at].views[&QUORUM];
        (0..3).find(|at| !cluster.cut.contains(at) && view(*at).leader == Some(view(*at).replica))
    });
    let leader = leader.expect("one is elected");
    let ids = [0, 1].map(|sequence| cluster.brokers[leader].ask(Request::Produce(record(7, sequence))));
    cluster.settle();
    assert!(cluster.brokers[leader].replies.is_empty());
    cluster.lost = None;
    (0..100)
        .find(|_| {
            cluster.pass(100);
            cluster.brokers[leader].views[&QUORUM].serving
        })
        .expect("it serves");
    assert_eq!(ids.map(|id| placed(&cluster.brokers[leader].replies[&id])), [Ok((0, true)), Ok((1, false))]);
}

#[test]
fn a_snapshot_is_taken_only_after_128_entries_and_a_restart_needs_none() {
    let mut cluster = with_first_record(1, 1);
    for (batches, has_snapshot) in [(100, false), (30, true)] {
        cluster.produce(QUORUM, batches);
        cluster.pass(2_000);
        assert_eq!(file(&cluster.disks[0], ".snap").is_some(), has_snapshot);
        restart(&mut cluster, |_| ());
        assert_eq!(send(&mut cluster, 7, 0), Ok((0, true)));
    }
    restart(&mut cluster, corrupt_snapshot);
    assert_eq!(send(&mut cluster, 7, 0), Ok((0, true)), "the log has all entries");
}

#[test]
fn a_replica_that_has_never_had_a_batch_recognises_its_retry_also_after_a_restart() {
    let mut cluster = with_first_record(2, 1);
    delete_all(&mut cluster);
    assert_eq!(send(&mut cluster, 7, 1), Ok((1, false)));
    let other = 1 - cluster.leader(QUORUM);
    cluster.reassign(&[other as u32 + 1]);
    cluster.pass(10_000);
    for _ in 0..2 {
        assert_eq!(cluster.leader(QUORUM), other);
        assert_eq!([0, 1].map(|sequence| send(&mut cluster, 7, sequence)), [Ok((0, true)), Ok((1, true))]);
        cluster.restart(other, |_| ());
        cluster.pass(5_000);
    }
}

#[test]
fn producers_outlive_their_records_unless_the_snapshot_is_corrupt() {
    let mut cluster = with_first_record(1, 1);
    delete_all(&mut cluster);
    restart(&mut cluster, |_| ());
    assert_eq!(send(&mut cluster, 7, 0), Ok((0, true)));
    restart(&mut cluster, corrupt_snapshot);
    assert_eq!(cluster.brokers[0].views[&QUORUM].health, ReplicaHealth::Sound);
    assert_eq!(send(&mut cluster, 7, 0), Err(Error::UnknownProducer { producer_id: 7 }));
    assert_eq!(allocate(&mut cluster), 1_000..2_000);
    assert_eq!(send(&mut cluster, 1_000, 0), Ok((1, false)));
}

#[test]
fn a_corrupt_committed_frame_damages_the_replica_and_its_retry_is_not_appended() {
    let mut cluster = with_first_record(1, 1);
    assert_eq!(send(&mut cluster, 999, 0), Ok((1, false)));
    cluster.produce(QUORUM, 200);
    assert_eq!(send(&mut cluster, 7, 1), Ok((202, false)));
    // Without its sparse index, recovery would take the corrupt frame for the end of the log.
    let index = cluster.disks[0].open(&file(&cluster.disks[0], ".idx").expect("there is one"));
    index.and_then(|index| index.sync_data()).expect("nothing fails");
    restart(&mut cluster, |disk| {
        let segment = file(disk, ".seg").expect("there is one");
        let bytes = disk.bytes(&segment).expect("it exists");
        let id_at = bytes.windows(8).position(|field| field == 999_i64.to_be_bytes()).expect("it is stored");
        disk.flip_bit(&segment, (id_at as u64 + 7) * 8).expect("it exists");
    });
    let view = cluster.brokers[0].views[&QUORUM].clone();
    assert_eq!((view.health, view.high_watermark), (ReplicaHealth::Damaged, Offset(203)));
    let forgotten = Event::ProducersForgotten { quorum: QUORUM, replica: view.replica, before: Offset(2) };
    assert!(cluster.brokers[0].events.contains(&forgotten));
    assert_eq!(allocate(&mut cluster), 1_000..2_000);
    cluster.pass(2_000);
    restart(&mut cluster, |_| ());
    assert_eq!(send(&mut cluster, 999, 0), Err(Error::UnknownProducer { producer_id: 999 }));
    assert_eq!(send(&mut cluster, 7, 1), Ok((202, true)));
    assert_eq!(send(&mut cluster, 1_000, 0), Ok((203, false)));
}

#[test]
fn a_new_leader_lets_a_producer_resume_only_with_a_batch_that_has_come_again() {
    let offer = |cluster: &mut Cluster, id, offer| {
        let plain = record(id, 5);
        let batch = plain.batch.with_provenance(Provenance { offer: Some(offer), ..Provenance::default() });
        placed(&call(cluster, Request::Produce(Produce { batch, ..plain }))).is_ok()
    };
    let mut cluster = with_first_record(1, 1);
    assert!(offer(&mut cluster, 8, Offer::First), "the first leader has no predecessor");
    restart(&mut cluster, |_| ());
    assert_eq!([Offer::First, Offer::Repeated].map(|it| offer(&mut cluster, 9, it)), [false, true]);
    cluster.pass(Offer::EARLIER_BATCH_MS_MAX);
    assert!(offer(&mut cluster, 10, Offer::First));
}

#[test]
fn a_record_may_have_many_headers() {
    let mut cluster = Cluster::of(1);
    cluster.create_topic(1);
    let mut builder = BatchBuilder::new();
    builder.push(&NewRecord { headers: &[("", None); 1_025], ..NewRecord::default() }).unwrap();
    let limits = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };
    let batch = validate(&builder.finish(Compression::None), &limits).unwrap();
    let outcome = placed(&call(&mut cluster, Request::Produce(Produce { batch, ..record(7, 0) })));
    assert_eq!(outcome, Ok((0, false)));
}

#[test]
fn a_marker_that_is_repeated_before_its_commit_waits_for_the_first() {
    let mut broker = Broker::founded(1);
    assert_eq!(broker.create_topic("a", 1, &[]), [QUORUM]);
    let marker = Marker { producer: Producer { id: 1, epoch: 0 }, number: 1, is_commit: false };

    let requests = [(); 2].map(|()| {
        let id = broker.ask(Request::Mark { quorum: QUORUM, marker });
        broker.turn();
        id
    });
    assert!(requests.iter().all(|id| !broker.replies.contains_key(id)), "nothing is synced yet");

    broker.settle();
    assert!(requests.iter().all(|id| matches!(broker.replies[id], Ok(Reply::Marked))));
    assert_eq!(broker.views[&QUORUM].high_watermark, Offset(1));
}
