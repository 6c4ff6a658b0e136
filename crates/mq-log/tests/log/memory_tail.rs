//! The newest batches in memory.

use crate::fixture::*;
use mq_log::{MemDisk, Options, Reader, ShardStore};
use mq_types::Offset;
use mq_types::persist::{ReplicaWrite, Trim};

const TAIL_BYTES: u64 = 3_000;

/// A log whose reader has reached the end.
fn followed(disk: &MemDisk) -> (ShardStore<MemDisk>, Model, Reader<MemDisk>) {
    let options = Options { tail_bytes_max: TAIL_BYTES, ..Options::new(1, [1; 32]) };
    let mut store = open(disk, options).remove(0).store;
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1]);
    let reader = store.reader(PARTITION).expect("it was created");
    reader.read(Offset(0), Offset(1), 1).expect("it is there");
    (store, model, reader)
}

fn is_in_memory(reader: &Reader<MemDisk>, offset: u64) -> bool {
    reader.read_tail(Offset(offset), Offset(u64::MAX), 1).is_some()
}

#[test]
fn every_read_gives_what_the_files_would_without_touching_them() {
    let disk = MemDisk::new();
    let (mut store, mut model, reader) = followed(&disk);
    append(&mut store, &mut model, 2, &[2, 0, 1]);
    append(&mut store, &mut model, 2, &[3]);
    let (other_store, _) = reopen(&crash_process(&disk.fork()), 2);
    let of_files = other_store.reader(PARTITION).unwrap();

    let reads = disk.reads();
    for from in (1..7).map(Offset) {
        for until in (from.0..=8).map(Offset) {
            for bytes_max in (0..400).step_by(7) {
                let read = reader.read(from, until, bytes_max).unwrap();
                assert_eq!(
                    read,
                    of_files.read(from, until, bytes_max).unwrap(),
                    "{from}..{until}, {bytes_max}"
                );
            }
        }
    }
    assert_eq!(disk.reads(), reads);
}

#[test]
fn old_batches_make_room_and_an_idle_shard_keeps_none() {
    let (mut store, mut model, reader) = followed(&MemDisk::new());
    for offset in 1..=50 {
        append(&mut store, &mut model, 2, &[1]);
        assert!(is_in_memory(&reader, offset));
    }
    assert_eq!((1..=50).filter(|offset| is_in_memory(&reader, *offset)).count(), 10);
    store.idle().unwrap();
    assert!(!is_in_memory(&reader, 50));
}

#[test]
fn a_log_that_nobody_reads_keeps_nothing() {
    let (mut store, mut model, reader) = followed(&MemDisk::new());
    for _ in 1..=20 {
        append(&mut store, &mut model, 2, &[1]);
    }
    assert!((0..=20).all(|offset| !is_in_memory(&reader, offset)));
}

#[test]
fn cut_and_trimmed_batches_are_not_read() {
    let (mut store, mut model, reader) = followed(&MemDisk::new());
    append(&mut store, &mut model, 2, &[1, 1, 1]);
    assert!(is_in_memory(&reader, 2));
    let cut = ReplicaWrite { entries: model.entries_from(4, 3, &[2, 1]), ..model.write() };
    persist(&mut store, &mut model, &cut);
    append(&mut store, &mut model, 3, &[1, 1]);
    let end = model.next_offset();
    assert_eq!(read_batches(&reader, Offset(0), end).unwrap(), batches_of(&model, Offset(0), end));

    assert!(is_in_memory(&reader, 5));
    let trim =
        ReplicaWrite { commit: model.last_index(), trim: Some(Trim::Offset(Offset(6))), ..model.write() };
    persist(&mut store, &mut model, &trim);
    assert!(reader.read(Offset(5), end, 1).is_err());
}
