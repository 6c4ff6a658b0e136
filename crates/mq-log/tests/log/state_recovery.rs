//! Recovery with damaged state logs: one good copy is enough, and damage in both copies is never ignored.

use crate::fixture::*;
use crate::sized_log::*;
use mq_log::disk::Disk;
use mq_log::{MemDisk, OpenError};
use mq_types::persist::{LostReason, ReplicaHealth, ReplicaWrite};
use std::path::{Path, PathBuf};

fn state_logs(disk: &MemDisk) -> [PathBuf; 2] {
    let directory = Path::new("state/0");
    let names: Vec<_> =
        disk.list(directory).expect("it exists").into_iter().map(|entry| entry.name).collect();
    assert_eq!(names.len(), 2, "{names:?}");
    [directory.join(&names[0]), directory.join(&names[1])]
}

/// A partition whose state log has several blocks.
fn several_blocks(disk: &MemDisk) -> Model {
    let mut store = fresh(disk);
    let mut model = create_partition(&mut store);
    for term in 2..6 {
        let write = ReplicaWrite { vote: Some(vote(term)), ..model.write() };
        persist(&mut store, &mut model, &write);
        append(&mut store, &mut model, term, &[1]);
    }
    model
}

#[test]
fn a_flipped_bit_in_one_state_copy_is_repaired_from_the_other() {
    let disk = MemDisk::new();
    let model = several_blocks(&disk);
    let disk = crash_process(&disk);
    for file in state_logs(&disk) {
        for bit in (0..bytes_of(&disk, &file).len() as u64 * 8).step_by(5) {
            let disk = disk.fork();
            disk.flip_bit(&file, bit).expect("it exists");
            recover(&disk, &model);
            let [a, b] = state_logs(&disk);
            assert_eq!(bytes_of(&disk, &a), bytes_of(&disk, &b), "bit {bit}");
        }
        let disk = disk.fork();
        disk.unlink(&file).expect("it exists");
        recover(&disk, &model);
    }
}

#[test]
fn the_store_does_not_open_if_the_state_of_a_sole_replica_is_damaged_at_one_byte_in_both_copies() {
    let disk = MemDisk::new();
    let model = several_blocks(&disk);
    let disk = crash_process(&disk);
    let [a, b] = state_logs(&disk);
    let bytes = bytes_of(&disk, &a);
    // A length of the last block that is too large in both copies looks like a torn end.
    let last = bytes.windows(4).rposition(|window| window == b"mqst").expect("there is one");
    for byte in 0..bytes.len() as u64 {
        let disk = disk.fork();
        disk.flip_bit(&a, byte * 8).expect("it exists");
        disk.flip_bit(&b, byte * 8 + 3).expect("it exists");
        match mq_log::open(disk.clone(), small_options(1, 9)) {
            Err(OpenError::StateUnknown { files, position }) => {
                assert_eq!(files, [a.clone(), b.clone()]);
                assert!(position <= byte);
            }
            Ok(shards) => {
                assert!((last + 8..last + 12).contains(&(byte as usize)), "byte {byte} of {last}");
                // The last block held the vote of term 5. That term is also in a frame.
                let found = &shards[0].recovered[0];
                assert_eq!((found.vote.term, found.last_index), (model.vote.term, model.last_index()));
            }
            other => panic!("byte {byte}: {other:?}"),
        }
    }
}

#[test]
fn state_copies_that_are_damaged_at_different_bytes_are_read_whole() {
    let disk = MemDisk::new();
    let model = several_blocks(&disk);
    let disk = crash_process(&disk);
    let [a, b] = state_logs(&disk);
    let len = bytes_of(&disk, &a).len() as u64;
    for (byte, distance) in (0..len).flat_map(|byte| [(byte, 5), (byte, len / 2)]) {
        let disk = disk.fork();
        disk.flip_bit(&a, byte * 8).expect("it exists");
        disk.flip_bit(&b, (byte + distance) % len * 8 + 3).expect("it exists");
        assert_eq!(reopen(&disk, 2).1[0].vote, model.vote, "byte {byte}, and {distance} further");
    }
}

/// A partition of three voters whose state log ends with two votes. Returns the positions of their blocks.
fn with_two_votes(log: &mut SizedLog) -> [u64; 2] {
    log.change(|write| write.membership = Some(membership(1, &[1, 2, 3])));
    [(); 2].map(|()| {
        let position = log.len_bytes(state_copies()[0]);
        log.vote();
        position
    })
}

#[test]
fn a_block_that_is_corrupt_in_both_copies_makes_replicas_with_other_voters_lost() {
    for vote in 0..2 {
        let mut log = SizedLog::of(&[1_000]);
        let position = with_two_votes(&mut log)[vote];
        log.damage_state(position + 30);
        let operations = log.disk.operations();
        mq_log::repair::check_state(&log.disk).expect("a start needs no repair");
        assert_eq!(log.disk.operations(), operations);
        for _ in 0..2 {
            assert_eq!(log.restart().health, ReplicaHealth::Lost(LostReason::UnknownState), "vote {vote}");
        }
        assert_eq!(
            log.disk.names(Path::new("quarantine")).expect("it exists"),
            ["state-0-1.a", "state-0-1.b"]
        );
        assert_eq!(partition_files(&log.disk, ".seg"), [first_segment()]);
    }
}

#[test]
fn a_block_that_is_corrupt_in_both_copies_is_left_to_a_repair_if_a_log_may_have_no_other_copy() {
    for is_listed in [true, false] {
        let mut log = SizedLog::of(&[1_000]);
        match is_listed {
            true => drop(log.store.persist_round(vec![creation(1025)]).expect("nothing fails")),
            false => log.disk.create_dir(Path::new("quorums/1025-7")).expect("it is new"),
        }
        let position = with_two_votes(&mut log)[0];
        log.damage_state(position + 30);
        assert!(matches!(mq_log::repair::check_state(&log.disk), Err(OpenError::StateUnknown { .. })));
        let refused = mq_log::open(log.disk.clone(), defaults());
        assert!(matches!(refused, Err(OpenError::StateUnknown { .. })), "{refused:?}");
        assert_eq!(state_logs(&log.disk), state_copies());
    }
}

#[test]
fn replicas_without_any_state_are_never_taken_for_an_empty_directory() {
    let disk = MemDisk::new();
    several_blocks(&disk);
    let disk = crash_process(&disk);
    for file in state_logs(&disk) {
        disk.unlink(&file).expect("it exists");
    }
    let refused = mq_log::open(disk.clone(), small_options(1, 9));
    assert!(matches!(refused, Err(OpenError::StateMissing { replicas: 1, .. })), "{refused:?}");
}

/// Replaces both copies of the state log with a single block that has a valid checksum.
fn forge_state(disk: &MemDisk, version: u8, payload: &[u8]) {
    for path in state_logs(disk) {
        let name = path.file_stem().and_then(|name| name.to_str()).expect("it has a name");
        let generation: u64 = name.parse().expect("it begins with its generation");
        let mut header = *b"mqst\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
        header[4] = version;
        header[8..12].copy_from_slice(&(payload.len() as u32).to_le_bytes());
        let shard = 0_u16.to_le_bytes();
        let covered = [&shard[..], &generation.to_le_bytes(), &header[..12], &header[16..], payload].concat();
        header[12..16].copy_from_slice(&crc32fast::hash(&covered).to_le_bytes());
        disk.damage(&path, |bytes| *bytes = [&header[..], payload].concat()).expect("it exists");
    }
}

/// Regression test: a set of 0 files counted as complete, and every replica that it did not list was deleted.
#[test]
fn a_set_of_zero_state_logs_is_refused() {
    let disk = MemDisk::new();
    several_blocks(&disk);
    let disk = crash_process(&disk);
    // StateLogSet { shards: 0, set: 99 }
    forge_state(&disk, 1, &[0x0a, 2, 0x10, 99]);
    let refused = mq_log::open(disk.clone(), small_options(1, 9));
    assert!(matches!(refused, Err(OpenError::StateMissing { replicas: 1, .. })), "{refused:?}");
    assert!(!partition_files(&disk, ".seg").is_empty());
}

/// Regression test: two replicas of one quorum caused a panic during the open, after the old state logs were
/// deleted.
#[test]
fn two_replicas_of_a_quorum_are_refused_by_their_names() {
    let disk = MemDisk::new();
    several_blocks(&disk);
    let disk = crash_process(&disk);
    // StateLogSet { shards: 1, set: 99 }, and two state records:
    // { quorum: 1024, replica, start, membership, segments: [{ number, first_index }] }
    let mut payload = vec![0x0a, 4, 8, 1, 0x10, 99];
    for replica in [7, 8] {
        payload.extend([0x12, 15, 8, 0x80, 8, 0x10, replica, 0x42, 0, 0x4a, 0, 0x52, 4, 8, 1, 0x10, 1]);
    }
    forge_state(&disk, 1, &payload);
    let before = state_logs(&disk);
    let refused = mq_log::open(disk.clone(), small_options(1, 9));
    assert!(matches!(refused, Err(OpenError::TwoReplicas { quorum: PARTITION, .. })), "{refused:?}");
    assert_eq!(state_logs(&disk), before);
}

#[test]
fn a_state_log_of_a_newer_format_is_refused_with_its_version() {
    let disk = SizedLog::empty().disk;
    forge_state(&disk, 4, &[]);
    let refused = mq_log::open(disk, defaults());
    assert!(matches!(refused, Err(OpenError::NewerFormat { version: 4, known: 3, .. })), "{refused:?}");
}

#[test]
fn an_unwritten_block_that_was_never_synced_is_a_torn_end_even_before_a_good_one() {
    let mut log = SizedLog::empty();
    let position = log.len_bytes(state_copies()[0]);
    for _ in 0..2 {
        log.append(2, &[1_000]);
        log.store.idle().expect("nothing fails");
    }
    for copy in state_copies() {
        log.damage(copy, |bytes| {
            let block = &mut bytes[position as usize..];
            let next =
                block.windows(4).rposition(|window| window == b"mqst").expect("there is a later block");
            block[..next].fill(0);
        });
    }
    recover(&log.disk, &log.model);
}

#[test]
fn other_files_beside_the_state_logs_are_left_alone() {
    let mut log = SizedLog::empty();
    for name in ["state/0/01.a", "state/0/1.bak"] {
        log.disk.create(Path::new(name)).expect("it is new");
    }
    log.restart();
    assert_eq!(log.disk.names(Path::new("state/0")).expect("it exists"), ["01.a", "1.bak", "2.a", "2.b"]);
}

#[test]
fn the_state_logs_of_all_shards_are_read_and_needed() {
    let disk = MemDisk::new();
    for (number, mut shard) in (0..).zip(open(&disk, small_options(2, 1))) {
        assert_eq!(shard.store.shard().0, number);
        shard.store.persist_round(vec![creation(1024 + u64::from(number))]).expect("nothing fails");
    }
    let (_, found) = reopen(&disk.fork(), 2);
    assert_eq!(found.iter().map(|replica| replica.quorum.0).collect::<Vec<_>>(), [1024, 1025]);
    disk.rename(Path::new("state/1"), Path::new("elsewhere")).expect("it exists");
    let refused = mq_log::open(disk, small_options(2, 2));
    assert!(matches!(refused, Err(OpenError::StateMissing { replicas: 2, .. })), "{refused:?}");
}
