//! Damage that has cost a replica no knowledge makes it damaged, and other damage makes it lost.

use crate::fixture::*;
use crate::sized_log::*;
use mq_log::inspect::{Item, inspect};
use mq_log::{MemDisk, ReadError};
use mq_types::persist::ReplicaHealth::{self, Damaged, Lost, Sound};
use mq_types::persist::{LostReason, NewReplica, RecoveredReplica, ReplicaWrite, Snapshot, TrimPoint};
use mq_types::{Body, Index, Term};
use std::ops::Range;
use std::path::{Path, PathBuf};

const CORRUPT: ReplicaHealth = Lost(LostReason::CorruptEnd);

fn add_voters(write: &mut ReplicaWrite) {
    write.membership = Some(membership(1, &[1, 2, 3]));
}

/// The index of each entry of a segment, and the bytes of its frame.
fn frames_of(disk: &MemDisk, file: &Path) -> Vec<(Index, Range<u64>)> {
    let mut frames = Vec::new();
    let mut take = |item| {
        if let Item::Entry { position, len_bytes, meta, .. } = item {
            frames.push((meta.index, position.0..position.0 + 64 + u64::from(len_bytes)));
        }
    };
    inspect(disk, file, &mut take).expect("it can be read");
    frames
}

/// Checks that a replica knows all that Raft and its state machine would know without the damage.
fn assert_nothing_is_forgotten(found: &RecoveredReplica, intact: &RecoveredReplica, context: &str) {
    let expected = RecoveredReplica {
        health: found.health,
        producer_replay: found.producer_replay.clone(),
        segments: found.segments.clone(),
        ..intact.clone()
    };
    assert_eq!(*found, expected, "{context}");
}

/// A killed replica with two segments. Terms begin with no-ops and with batches, and entries 11 to 13 are not known to
/// be committed or synced.
fn small_replica() -> (MemDisk, Model) {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    let mut write = ReplicaWrite { segment_size_bytes_max: Some(1 << 20), ..model.write() };
    add_voters(&mut write);
    write.vote = Some(vote(5));
    persist(&mut store, &mut model, &write);
    let rounds: [(u64, &[u32]); 6] =
        [(2, &[0, 1, 2]), (2, &[0]), (3, &[0, 1]), (3, &[0, 0]), (4, &[1]), (5, &[1, 0, 1])];
    for (number, (term, sizes)) in rounds.into_iter().enumerate() {
        let (commit, entries) = (model.last_index(), model.next_entries(term, sizes));
        let write = ReplicaWrite { commit, entries, roll: number == 0, ..model.write() };
        persist(&mut store, &mut model, &write);
    }
    drop(store);
    (crash_process(&disk), model)
}

#[test]
fn any_flipped_byte_costs_a_replica_with_other_members_at_most_the_payload_of_one_entry() {
    let (sound, model) = small_replica();
    let intact = reopen(&sound.fork(), 2).1.remove(0);
    assert_eq!((intact.commit, intact.tail.len()), (Index(10), 3));
    for file in partition_files(&sound, ".seg") {
        let frames = frames_of(&sound, &file);
        for byte in 0..frames_end(&sound, &file) {
            let context = format!("{} at byte {byte}", file.display());
            let corrupt = frames.iter().find(|(_, bytes)| bytes.contains(&byte)).map(|(index, _)| *index);
            let disk = sound.fork();
            let flipped_bits = [0x01, 0x10, 0xFF][byte as usize % 3];
            disk.damage(&file, |bytes| bytes[byte as usize] ^= flipped_bits).expect("it exists");
            let (store, found) = reopen(&disk, 2);
            assert_nothing_is_forgotten(&found[0], &intact, &context);
            // Recovery does not read all committed entries. The scrub finds the others.
            let may_be_unread = corrupt.is_some_and(|index| index <= intact.commit);
            assert!(found[0].health == Damaged || (found[0].health == Sound && may_be_unread), "{context}");
            let reader = store.reader(PARTITION).expect("it was recovered");
            for entry in &model.entries {
                match reader.entries(entry.index, entry.index.next(), 1) {
                    Ok(read) => assert!(read == [entry.clone()] && corrupt != Some(entry.index), "{context}"),
                    Err(ReadError::Corrupt(_)) => assert_eq!(corrupt, Some(entry.index), "{context}"),
                    Err(error) => panic!("{context}: {error}"),
                }
            }
            drop(store);
            assert_eq!(reopen(&crash_process(&disk), 3).1, found, "{context}, again");
        }
    }
}

/// Entries 2 to 6 of term 2, and 7 to 13 of term 3. All are known to be synced, and those up to 11 to be committed.
fn two_terms() -> SizedLog {
    let mut log = SizedLog::of(&[1_000; 5]);
    log.change(add_voters);
    log.append(3, &[1_000; 5]);
    log.model.commit = Index(11);
    log.append(3, &[1_000; 2]);
    log.store.idle().expect("nothing fails");
    log
}

/// The position of an entry in [`two_terms`].
fn at(index: usize) -> usize {
    136 + 1_000 * (index - 2)
}

fn fill(log: &SizedLog, range: Range<usize>, value: u8) {
    log.damage(&first_segment(), |bytes| bytes[range].fill(value));
}

#[test]
fn a_larger_hole_is_crossed_only_if_all_its_terms_and_the_end_of_the_log_are_certain() {
    let intact = two_terms().restart();
    for (what, range, value, health) in [
        ("inside a term", at(3) + 500..at(5) + 200, 0, Damaged),
        ("with an index point", at(2)..at(3) + 200, 0, Damaged),
        ("in the records of a term's first entry", at(7) + 200..at(8), 0, Damaged),
        ("in the records of the last entry", at(13) + 200..at(14), 0xAB, Damaged),
        ("across the end of a term", at(6)..at(7) + 200, 0, CORRUPT),
        ("in the header of a term's first entry", at(7)..at(7) + 200, 0, CORRUPT),
        ("in the header of an entry above the commit index", at(12)..at(12) + 200, 0, CORRUPT),
        ("in the header of the last entry", at(13)..at(13) + 200, 0xAB, CORRUPT),
        ("of zeros that may have held later entries", at(13) + 200..at(14), 0, CORRUPT),
    ] {
        let mut log = two_terms();
        fill(&log, range, value);
        for _ in 0..2 {
            let found = log.restart();
            assert_eq!(found.health, health, "a hole {what}");
            if health == Damaged {
                assert_nothing_is_forgotten(&found, &intact, what);
            }
        }
    }
}

#[test]
fn a_torn_write_after_a_corrupt_frame_is_cut_off() {
    let mut log = two_terms();
    log.append(3, &[1_000; 3]);
    log.damage_frame(13);
    fill(&log, at(15)..at(16), 0);
    let found = log.restart();
    assert_eq!((found.health, found.last_index), (Damaged, Index(14)));
}

#[test]
fn a_corrupt_last_entry_can_be_followed_or_replaced() {
    for index in [14, 13] {
        let mut log = two_terms();
        log.damage_frame(13);
        assert_eq!(log.restart().health, Damaged);
        log.cut(index);
        let found = log.restart();
        assert_eq!((found.health, found.last_index), (Damaged, Index(index)));
        let read = log.reader().entries(Index(index), Index(index + 1), 1).expect("it is sound");
        assert_eq!(read[0].term, Term(9));
    }
}

#[test]
fn a_corrupt_payload_that_may_not_be_applied_yet_makes_the_replica_lost() {
    let mut log = SizedLog::of(&[1_000]);
    log.change(add_voters);
    log.append_body(Body::Control("acknowledged".into()));
    log.append(2, &[1_000]);
    log.damage_frame(3);
    assert_eq!(log.restart().health, CORRUPT);
}

#[test]
fn a_destroyed_segment_header_is_rebuilt_from_other_files() {
    let committed = || {
        let mut log = SizedLog::four_segments();
        log.change(add_voters);
        log.model.commit = Index(13);
        log.append(5, &[1_000]);
        log
    };
    let intact = committed().restart();
    for (first_index, number) in [(2, 1), (5, 2), (8, 3), (11, 4)] {
        // A whole sector takes the first frame with it.
        for (zeros, unreadable) in [(112, None), (512, Some(Index(first_index)))] {
            let mut log = committed();
            log.damage(&segment(first_index, number), |bytes| bytes[..zeros].fill(0));
            for _ in 0..2 {
                let found = log.restart();
                assert_eq!(found.health, Damaged, "segment {number}, {zeros} bytes");
                assert_nothing_is_forgotten(&found, &intact, "after a rebuilt header");
                for entry in &log.model.entries {
                    let read = log.reader().entries(entry.index, entry.index.next(), 1).ok();
                    assert_eq!(read, (unreadable != Some(entry.index)).then(|| vec![entry.clone()]));
                }
            }
        }
    }
}

#[test]
fn a_newest_segment_without_frames_is_replaced_only_if_its_header_proves_that_it_had_none() {
    for (corrupt_bytes, health) in [(1, Damaged), (112, Lost(LostReason::MissingSegment))] {
        let mut log = two_terms();
        log.roll();
        log.damage(&segment(14, 2), |bytes| bytes[..corrupt_bytes].iter_mut().for_each(|byte| *byte ^= 0xAB));
        let found = log.restart();
        assert_eq!((found.health, found.last_index), (health, Index(13)));
    }
}

/// A replica of the controller with a snapshot at index 1 and the entries 2 to 7, which are known to be committed up to
/// 6. Returns its directory.
fn controller(disk: &MemDisk, voters: &[u32]) -> PathBuf {
    let snapshot = Some(Snapshot { index: Index(1), data: "the image".into() });
    let membership = membership(1, voters);
    let create = NewReplica { start: TrimPoint::INITIAL, membership, accepted: true, snapshot };
    let mut model = Model::of(&create, CONTROLLER, replica(1));
    let mut store = fresh(disk);
    let write = ReplicaWrite { create: Some(create), ..ReplicaWrite::new(CONTROLLER, replica(1)) };
    store.persist_round(vec![write]).expect("nothing fails");
    append(&mut store, &mut model, 2, &[0; 5]);
    model.commit = Index(6);
    append(&mut store, &mut model, 2, &[0]);
    store.close().expect("nothing fails");
    Path::new("quorums").join(format!("{CONTROLLER}-{}", replica(1)))
}

#[test]
fn a_controller_replica_with_other_voters_outlives_a_corrupt_snapshot_or_committed_command() {
    let (snapshot, segment) = ("00000000000000000001.snap", "00000000000000000002-1.seg");
    for (voters, name, text, health) in [
        (&[1, 2, 3][..], snapshot, "the image", Damaged),
        (&[1, 2, 3], segment, "5 of term 2", Damaged),
        (&[1, 2, 3], segment, "7 of term 2", CORRUPT),
        (&[1], snapshot, "the image", Lost(LostReason::BadSnapshot)),
        (&[1], segment, "5 of term 2", CORRUPT),
    ] {
        let disk = MemDisk::new();
        let file = controller(&disk, voters).join(name);
        let byte = bytes_of(&disk, &file).windows(text.len()).position(|window| window == text.as_bytes());
        disk.flip_bit(&file, 8 * byte.expect("it is there") as u64).expect("it exists");
        for start in 2..4 {
            let found = reopen(&disk, start).1.remove(0);
            assert_eq!(found.health, health, "{text} of {voters:?}");
            if health == Damaged {
                assert_eq!(Vec::from_iter(found.tail.iter().map(|entry| entry.meta.index)), [Index(7)]);
                assert_eq!(found.snapshot.is_some(), name == segment);
                assert_eq!(found.producer_replay.has_corrupt_frame, name == segment);
            }
        }
    }
}

/// Without an append time, a frame ends in zeros. If only those reach into a sector, it looks as if that were not written.
#[test]
fn two_frames_in_a_row_with_a_flipped_byte_are_identified_wherever_a_sector_begins() {
    let mut log = SizedLog::empty();
    log.change(add_voters);
    for term in 2..14 {
        let mut entries = log.model.next_entries(term, &[0]);
        (entries[0].body, entries[0].appended_at_ms) = (Body::NoOp, 0);
        log.change(|write| write.entries = entries);
    }
    for pair in frames_of(&log.disk, &first_segment()).windows(2) {
        let disk = crash_process(&log.disk.fork());
        let flip = |bytes: &mut Vec<u8>| pair.iter().for_each(|(_, frame)| bytes[frame.start as usize] ^= 1);
        disk.damage(&first_segment(), flip).unwrap();
        let found = reopen(&disk, 2).1.remove(0);
        assert_eq!((found.health, found.last_index), (Damaged, Index(13)), "{pair:?}");
    }
}

#[test]
fn every_recovery_tells_of_a_corrupt_snapshot_that_has_replaced_entries_without_records() {
    let mut log = SizedLog::empty();
    log.append_body(Body::NoOp);
    log.change(snapshot_at(2, "queues"));
    log.change(trim_to(2));
    assert!(!log.restart().producer_replay.has_lost_snapshot);
    log.disk.damage(&partition_files(&log.disk, ".snap")[0], |bytes| bytes[50] ^= 1).unwrap();
    assert_eq!([(); 2].map(|()| log.restart().producer_replay.has_lost_snapshot), [true; 2]);
    log.change(snapshot_at(2, "refilled"));
    assert!(!log.restart().producer_replay.has_lost_snapshot);
}
