//! Rotten bytes on the disk: a read either returns what was written, or fails and names the damaged place.
//!
//! Other tests cover flipped bits in frames (`src/walk/tests.rs`), in a whole data directory (`inspect.rs`) and in
//! state logs (`state_recovery.rs`).

use crate::fixture::*;
use mq_log::disk::Disk;
use mq_log::inspect::{Item, Problem, inspect};
use mq_log::{MemDisk, OpenedShard, Options, ReadError};
use mq_types::persist::{LostReason, ReplicaHealth, ReplicaWrite, Snapshot};
use mq_types::{Index, Term};
use std::path::Path;

/// A cleanly stopped partition with several small segments, some of them with several index points.
fn several_segments(disk: &MemDisk) -> Model {
    let mut store = fresh(disk);
    let mut model = create_partition(&mut store);
    for _ in 0..12 {
        let commit = model.last_index();
        let write = ReplicaWrite { commit, entries: model.next_entries(2, &[1, 0]), ..model.write() };
        persist(&mut store, &mut model, &write);
    }
    store.close().expect("nothing fails");
    model
}

fn open_one(disk: &MemDisk) -> OpenedShard<MemDisk> {
    open(disk, small_options(1, 77)).remove(0)
}

/// The problems that `mqctl log verify` reports for this file.
fn problems_of(disk: &MemDisk, file: &Path) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut take = |item| match item {
        Item::Finding(finding) if finding.file == file => problems.push(finding.problem),
        _ => {}
    };
    inspect(disk, Path::new(""), &mut take).expect("it can be listed");
    problems
}

#[test]
fn a_flipped_bit_in_a_segment_header_costs_no_entry() {
    let disk = MemDisk::new();
    let model = several_segments(&disk);
    let files = partition_files(&disk, ".seg");
    assert!(files.len() > 2);
    for file in [&files[0], &files[1], &files[files.len() - 1]] {
        let head_bytes = 64 + u32::from_le_bytes(bytes_of(&disk, file)[4..8].try_into().expect("4 bytes"));
        for bit in 0..u64::from(head_bytes) * 8 {
            let disk = disk.fork();
            disk.flip_bit(file, bit).expect("it exists");
            assert_eq!(problems_of(&disk, file)[0], Problem::BadSegmentHeader, "bit {bit}");
            let shard = open_one(&disk);
            let found = &shard.recovered[0];
            assert_eq!(
                (found.health, found.last_index),
                (ReplicaHealth::Damaged, model.last_index()),
                "bit {bit}"
            );
        }
    }
}

#[test]
fn a_flipped_bit_in_the_newest_segment_never_changes_an_entry_that_is_read() {
    let disk = MemDisk::new();
    let model = several_segments(&disk);
    let disk = crash_process(&disk);
    let file = partition_files(&disk, ".seg").pop().expect("there is one");
    let (mut lost, mut refused) = (0, 0);
    for bit in (0..frames_end(&disk, &file) * 8).step_by(3) {
        let disk = disk.fork();
        disk.flip_bit(&file, bit).expect("it exists");
        let shard = open_one(&disk);
        let found = &shard.recovered[0];
        let reader = shard.store.reader(PARTITION).expect("it was recovered");
        let read = read_entries(&reader, Index(2), found.last_index.next());
        match (found.health, read) {
            // The damaged entry was known to be durable, so the replica is lost.
            (ReplicaHealth::Lost(_), Ok(entries)) => {
                assert_eq!(entries, model.entries[..entries.len()], "bit {bit}");
                lost += 1;
            }
            // The bit is in the segment's header.
            (ReplicaHealth::Damaged, Ok(entries)) => assert_eq!(entries, model.entries, "bit {bit}"),
            // Recovery reads only headers below the synced index, so the reader is the first to detect the damage.
            (ReplicaHealth::Sound | ReplicaHealth::Lost(_), Err(ReadError::Corrupt(place))) => {
                assert!(place.file == file && place.position.0 <= bit / 8, "bit {bit}: {place}");
                refused += 1;
            }
            (health, read) => panic!("bit {bit}: {health:?}, {read:?}"),
        }
    }
    assert!(lost > 100 && refused > 100, "{lost} lost, {refused} refused");
}

#[test]
fn a_flipped_bit_in_a_sparse_index_changes_no_result() {
    let disk = MemDisk::new();
    let model = several_segments(&disk);
    let files = partition_files(&disk, ".idx");
    let mut flips = 0;
    for file in [&files[0], files.last().expect("there is one")] {
        for bit in 0..bytes_of(&disk, file).len() as u64 * 8 {
            let disk = disk.fork();
            disk.flip_bit(file, bit).expect("it exists");
            let shard = open_one(&disk);
            assert_eq!(shard.recovered[0].health, ReplicaHealth::Sound, "{} bit {bit}", file.display());
            let reader = shard.store.reader(PARTITION).expect("it was recovered");
            for entry in [&model.entries[1], &model.entries[10], &model.entries[22]] {
                let next = entry.index.next();
                let read = reader.entries(entry.index, next, 1).expect("it is there");
                assert_eq!(read, std::slice::from_ref(entry), "{} bit {bit}", file.display());
            }
            flips += 1;
        }
    }
    assert!(flips > 500, "{flips} flips");
}

#[test]
fn a_missing_or_damaged_index_is_rebuilt() {
    let disk = MemDisk::new();
    let model = several_segments(&disk);
    for garbage in [None, Some(vec![]), Some(vec![0xAB; 4000])] {
        let disk = disk.fork();
        for file in partition_files(&disk, ".idx") {
            match &garbage {
                None => disk.unlink(&file).expect("it exists"),
                Some(bytes) => disk.damage(&file, |stored| stored.clone_from(bytes)).expect("it exists"),
            }
        }
        let shards = open(&disk, small_options(1, 77));
        let (found, entries) = found_on(&shards)[&PARTITION].clone();
        model.matches(&found, &entries).unwrap_or_else(|error| panic!("{error}"));
        // The index of the active segment is on the disk again. Indexes of sealed segments are rebuilt in memory when
        // they are used.
        let newest = partition_files(&disk, ".idx").pop().expect("it was made");
        assert_eq!(problems_of(&disk, &newest), []);
    }
}

#[test]
fn a_partitions_snapshot_with_any_flipped_bit_is_dropped() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[0, 0, 0]);
    let snapshot = Some(Snapshot { index: Index(3), data: "what stands for the log".into() });
    let write = ReplicaWrite { commit: Index(3), snapshot, ..model.write() };
    persist(&mut store, &mut model, &write);
    store.close().expect("nothing fails");
    let file = partition_files(&disk, ".snap").remove(0);
    let bytes = bytes_of(&disk, &file).len() as u64;
    let is_dropped = |disk: &MemDisk| {
        let found = &open_one(disk).recovered[0];
        assert_eq!((found.health, &found.snapshot), (ReplicaHealth::Sound, &None));
    };
    for bit in 0..bytes * 8 {
        let disk = disk.fork();
        disk.flip_bit(&file, bit).expect("it exists");
        assert_eq!(problems_of(&disk, &file), [Problem::BadSnapshot], "bit {bit}");
        is_dropped(&disk);
    }
    for len in 0..bytes {
        let disk = disk.fork();
        disk.damage(&file, |stored| stored.truncate(len as usize)).expect("it exists");
        is_dropped(&disk);
    }
    disk.unlink(&file).expect("it exists");
    assert_eq!(problems_of(&disk, &file), [Problem::Missing]);
    is_dropped(&disk);
}

/// The process is killed right after a round, before the synced index was recorded. The round's entry was
/// acknowledged all the same, so the replica must not start without it, whichever of its bits has flipped.
#[test]
fn a_flipped_bit_in_the_last_entry_is_not_mistaken_for_a_torn_write() {
    let disk = MemDisk::new();
    let mut store = open(&disk, Options::new(1, [1; 32])).remove(0).store;
    let mut model = create_partition(&mut store);
    let file = partition_files(&disk, ".seg").remove(0);
    // The last frame must begin in one sector and end in the next.
    while frames_end(&disk, &file) % 512 < 400 {
        append(&mut store, &mut model, 2, &[0]);
    }
    let begin = frames_end(&disk, &file);
    append(&mut store, &mut model, 2, &[2]);
    drop(store);
    let disk = crash_process(&disk);
    let end = frames_end(&disk, &file);
    assert!(begin / 512 < end / 512, "{begin} to {end}");
    let open_one = |disk: &MemDisk| open(disk, Options::new(1, [2; 32])).remove(0).recovered.remove(0);
    for bit in begin * 8..end * 8 {
        let disk = disk.fork();
        disk.flip_bit(&file, bit).expect("it exists");
        assert!(matches!(problems_of(&disk, &file)[..], [_]), "bit {bit} of {begin} to {end}");
        let found = open_one(&disk);
        assert_eq!(
            found.health,
            ReplicaHealth::Lost(LostReason::CorruptEnd),
            "bit {bit} of {begin} to {end}"
        );
        assert_eq!(found.last_index, model.last_index().previous());
    }
    // If one of the frame's sectors was never written, the write was torn by a crash, and the entry was not
    // acknowledged.
    let border = end / 512 * 512;
    for sector in [begin..border, border..end] {
        let disk = disk.fork();
        let lose = |bytes: &mut Vec<u8>| bytes[sector.start as usize..sector.end as usize].fill(0);
        disk.damage(&file, lose).expect("it exists");
        let found = open_one(&disk);
        assert_eq!((found.health, found.last_index), (ReplicaHealth::Sound, model.last_index().previous()));
    }
}

/// The positions of a segment's entries.
fn positions(disk: &MemDisk, file: &Path) -> Vec<u64> {
    let mut positions = Vec::new();
    inspect(disk, file, &mut |item| {
        if let Item::Entry { position, .. } = item {
            positions.push(position.0);
        }
    })
    .expect("it was listed");
    positions
}

/// The commit index lies in an older segment. To find the entries after it, recovery must pass a bad frame whose
/// entry it does not need.
#[test]
fn a_bad_committed_frame_does_not_keep_a_replica_from_starting() {
    let disk = MemDisk::new();
    let options = |start| Options {
        index_interval_bytes: 1 << 20,
        segment_size_bytes_max: 1 << 20,
        ..small_options(1, start)
    };
    let mut store = open(&disk, options(1)).remove(0).store;
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 1, 1, 1, 1]);
    let roll = ReplicaWrite { roll: true, ..model.write() };
    persist(&mut store, &mut model, &roll);
    let write = ReplicaWrite { commit: Index(4), entries: model.next_entries(2, &[1, 1]), ..model.write() };
    persist(&mut store, &mut model, &write);
    let sealed = partition_files(&disk, ".seg").remove(0);
    disk.flip_bit(&sealed, (positions(&disk, &sealed)[1] + 20) * 8).expect("it was listed");
    drop(store);

    let shard = open(&crash_process(&disk), options(2)).remove(0);
    let found = &shard.recovered[0];
    assert_eq!((found.health, found.commit, found.last_index), (ReplicaHealth::Sound, Index(4), Index(8)));
    assert_eq!(found.tail.first().map(|entry| entry.meta.index), Some(Index(5)));
    let replayed = Vec::from_iter(found.producer_replay.entries.iter().map(|meta| meta.index.0));
    assert_eq!((replayed, found.producer_replay.has_corrupt_frame), (vec![2, 4], true));
    let reader = shard.store.reader(PARTITION).expect("it is here");
    assert!(matches!(reader.entries(Index(3), Index(4), 1 << 20), Err(ReadError::Corrupt { .. })));
    assert_eq!(reader.entries(Index(4), Index(9), 1 << 20).expect("they are sound").len(), 5);
}

/// Entries 2 to 6 are committed. Entries 7 to 9 are of a deposed leader, and another leader replaces them from 7 on.
/// Entry 6 is damaged, but the cut after it needs nothing from it.
#[test]
fn a_conflicting_suffix_is_cut_even_right_after_a_bad_frame() {
    // Every frame gets an index point, as large frames do.
    let options = |start| Options {
        segment_size_bytes_max: 1 << 20,
        index_interval_bytes: 1,
        ..small_options(1, start)
    };
    let mut disk = MemDisk::new();
    let mut store = open(&disk, options(1)).remove(0).store;
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 1, 1, 1, 1]);
    for _ in 0..3 {
        let write = ReplicaWrite { commit: Index(6), entries: model.next_entries(2, &[1]), ..model.write() };
        persist(&mut store, &mut model, &write);
    }
    let file = partition_files(&disk, ".seg").pop().expect("there is one");
    let positions = positions(&disk, &file);
    disk.flip_bit(&file, (positions[4] + 20) * 8).expect("it was listed");

    let write = ReplicaWrite { entries: model.entries_from(7, 3, &[1]), ..model.write() };
    store.persist_round(vec![write]).expect("one bad frame is no reason to stop");
    for start in 2..6 {
        drop(store);
        disk = crash_process(&disk);
        let shard = open(&disk, options(start)).remove(0);
        assert_eq!(
            (shard.recovered[0].health, shard.recovered[0].last_index),
            (ReplicaHealth::Sound, Index(7))
        );
        store = shard.store;
        let reader = store.reader(PARTITION).expect("it is here");
        assert_eq!(reader.entries(Index(2), Index(6), 1 << 20).expect("they are sound").len(), 4);
        assert!(matches!(reader.entries(Index(6), Index(8), 1 << 20), Err(ReadError::Corrupt { .. })));
        assert_eq!(reader.entries(Index(7), Index(8), 1 << 20).expect("it is sound")[0].term, Term(3));
        let bad = reader.scrub(None, 1 << 20).expect("nothing fails").bad;
        assert_eq!(bad.iter().map(|place| place.position.0).collect::<Vec<_>>(), [positions[4]]);
    }
}
