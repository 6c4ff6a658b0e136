//! The writer's behaviour when the disk is full, and before the first image.

use super::ShardWriter;
use crate::DiskReserve;
use mq_engine::{Input, WriteNumber};
use mq_log::MemDisk;
use mq_model::image::Image;
use mq_types::persist::{Membership, NewReplica, ReplicaWrite, TrimPoint, Vote};
use mq_types::{Body, Entry, QuorumId, ReplicaId, Term};
use std::path::Path;

/// Replica 1 of broker 1.
const REPLICA: ReplicaId = ReplicaId(1 << 32 | 1);

/// A writer with a replica of quorum 1 and one of quorum 2.
fn writer(disk: &MemDisk) -> ShardWriter<MemDisk> {
    let options = mq_log::Options { preallocate_step_bytes: 1_000, ..mq_log::Options::new(1, [3; 32]) };
    let opened = mq_log::open(disk.clone(), options).expect("the disk is empty").remove(0);
    let mut writer = ShardWriter::new(opened.store);
    for quorum in [1, 2] {
        let membership = Membership { voters: vec![REPLICA], ..Membership::default() };
        let create = NewReplica { start: TrimPoint::INITIAL, membership, accepted: true, snapshot: None };
        let write = ReplicaWrite { create: Some(create), ..ReplicaWrite::new(QuorumId(quorum), REPLICA) };
        writer.push(WriteNumber(1), Box::new(write));
    }
    let created = persist(&mut writer, 0, &mut reserve(disk, 0));
    assert_eq!(created, [(1, 1), (2, 1)]);
    writer
}

fn reserve(disk: &MemDisk, ballast_bytes: u64) -> DiskReserve<MemDisk> {
    DiskReserve::open(disk.clone(), 0, ballast_bytes).expect("the disk works")
}

/// Persists the next round. Returns quorum and number of the writes that the engine is told about.
fn persist(
    writer: &mut ShardWriter<MemDisk>,
    now_ms: u64,
    reserve: &mut DiskReserve<MemDisk>,
) -> Vec<(u64, u64)> {
    let round = writer.next_round(now_ms);
    let done = writer.persist(round, now_ms, reserve).expect("a full disk is not an error");
    let told = done.inputs.iter().map(|input| match input {
        Input::Persisted { quorum, number, .. } => (quorum.0, number.0),
        other => panic!("not the result of a write: {other:?}"),
    });
    told.collect()
}

/// A write with one entry of 200,000 bytes.
fn large_write(quorum: u64) -> Box<ReplicaWrite> {
    let entry = Entry {
        index: TrimPoint::INITIAL.prev_index.next(),
        term: Term(1),
        base_offset: TrimPoint::INITIAL.base_offset,
        appended_at_ms: 0,
        body: Body::Command(vec![7; 200_000].into()),
    };
    Box::new(ReplicaWrite { entries: vec![entry], ..ReplicaWrite::new(QuorumId(quorum), REPLICA) })
}

fn room(input: Option<Input>) -> Option<bool> {
    input.map(|input| match input {
        Input::DiskRoom { available } => available,
        other => panic!("not about room: {other:?}"),
    })
}

#[test]
fn only_writes_that_need_room_wait_for_it_and_the_engine_is_told() {
    let disk = MemDisk::new();
    let (mut writer, mut reserve) = (writer(&disk), reserve(&disk, 0));
    disk.set_capacity_bytes(disk.space_bytes() + 10_000);
    writer.push(WriteNumber(2), large_write(1));
    let vote = Vote { term: Term(2), voted_for: None };
    let vote = ReplicaWrite { vote: Some(vote), ..ReplicaWrite::new(QuorumId(2), REPLICA) };
    writer.push(WriteNumber(2), Box::new(vote));
    assert_eq!(persist(&mut writer, 100, &mut reserve), [(2, 2)]);
    assert_eq!(room(writer.check_room(100, &mut reserve)), Some(false));

    disk.set_capacity_bytes(u64::MAX);
    assert_eq!(room(writer.check_room(200, &mut reserve)), None, "a write still waits");
    assert_eq!(persist(&mut writer, 1_000, &mut reserve), [(1, 2)]);
    assert_eq!(room(writer.check_room(1_000, &mut reserve)), Some(true));
}

#[test]
fn the_ballast_is_released_before_a_write_waits() {
    let disk = MemDisk::new();
    let (mut writer, mut reserve) = (writer(&disk), reserve(&disk, 400_000));
    assert_eq!(room(writer.check_room(100, &mut reserve)), None);
    assert_eq!(reserve.ballast_bytes(), 400_000);
    disk.set_capacity_bytes(disk.space_bytes());
    writer.push(WriteNumber(2), large_write(1));
    assert_eq!(persist(&mut writer, 200, &mut reserve), [(1, 2)]);
    assert_eq!(reserve.ballast_bytes(), 100_000);
    assert_eq!(room(writer.check_room(200, &mut reserve)), Some(false));
}

#[test]
fn receipts_wait_for_the_first_image() {
    for has_receipts in [false, true] {
        let disk = MemDisk::new();
        let mut writer = writer(&disk);
        writer.follow(&Image { revision: mq_types::Index(has_receipts.into()), ..Image::default() });
        writer.push(WriteNumber(2), large_write(1));
        persist(&mut writer, 100, &mut reserve(&disk, 0));
        assert_eq!(disk.bytes(Path::new("state/0/receipts")).is_ok(), has_receipts);
    }
}
