//! What the conversion of format 1 makes of sound, corrupt and torn segments, and what space it needs.

use crate::fixture::*;
use crate::old_format::{convert, downgrade, files, segments};
use crate::sized_log::*;
use mq_log::format_1::{self, ConvertError};
use mq_log::inspect::{Item, Problem, inspect};
use mq_log::{Disk, MemDisk, OpenError, OsDisk, repair};
use mq_types::persist::ReplicaHealth;
use mq_types::{Index, Offset};
use std::path::Path;

/// Where the first frame of a [`SizedLog`] begins.
const FRAMES_AT: usize = 136;

fn old(log: &SizedLog) -> MemDisk {
    let disk = crash_process(&log.disk.fork());
    downgrade(&disk);
    disk
}

/// What is wrong in the first segment, and the indexes of the entries that can be read in it.
fn verdict(disk: &MemDisk) -> (Vec<(u64, Problem)>, Vec<Index>) {
    let (mut problems, mut indexes) = (Vec::new(), Vec::new());
    inspect(disk, &first_segment(), &mut |item| match item {
        Item::Finding(finding) => problems.push((finding.position.0, finding.problem)),
        Item::Entry { meta, .. } => indexes.push(meta.index),
        _ => {}
    })
    .expect("it can be listed");
    (problems, indexes)
}

#[test]
fn sound_segments_become_byte_for_byte_what_format_2_writes_and_progress_is_reported_once() {
    let disk = MemDisk::new();
    filled(&disk, 30);
    let expected = segments(&disk);
    downgrade(&disk);
    assert!(segments(&disk).iter().all(|(path, bytes)| expected[path] != *bytes));
    let mut reports = Vec::new();
    for _ in 0..2 {
        format_1::open(&disk, small_options(1, 2), &mut |progress| reports.push(progress)).expect("it opens");
    }
    assert_eq!(segments(&disk), expected);
    let total_bytes = expected.values().map(|bytes| bytes.len() as u64).sum();
    assert!(reports.iter().all(|progress| progress.total_bytes == total_bytes));
    assert!(reports.is_sorted_by(|earlier, later| earlier.done_bytes < later.done_bytes));
    assert_eq!([reports[0].done_bytes, reports[reports.len() - 1].done_bytes], [0, total_bytes]);
}

#[test]
fn frames_across_the_ends_of_chunks_are_converted() {
    let chunk = 1 << 20;
    for before_end in [0, 1, 3, 64, 124, 125] {
        let log = SizedLog::of(&[chunk - before_end, 200, 2 * chunk + 300, 200]);
        let disk = old(&log);
        convert(&disk).expect("it opens");
        assert!(segments(&disk) == segments(&log.disk), "a frame begins {before_end} bytes before the end");
    }
}

#[test]
fn a_flipped_bit_is_not_made_valid_and_costs_only_its_frame() {
    let mut log = SizedLog::of(&[200; 3]);
    log.roll();
    log.change(|write| write.commit = Index(4));
    log.append(2, &[200]);
    let (frame, sound) = (FRAMES_AT + 200, bytes_of(&log.disk, &first_segment()));
    let batch = frame + 64;
    for (byte, bit) in (frame..frame + 200).flat_map(|byte| [0, 4, 5, 7].map(|bit| (byte, bit))) {
        let (disk, same_rot) = (old(&log), log.disk.fork());
        for disk in [&disk, &same_rot] {
            disk.flip_bit(&first_segment(), (byte * 8 + bit) as u64).expect("it exists");
        }
        let recovered = convert(&disk).expect("it opens").remove(0).recovered.remove(0);
        assert_eq!((recovered.health, recovered.next_offset), (ReplicaHealth::Sound, Offset(4)));
        let is_producer_id = (batch + 43..batch + 51).contains(&byte);
        if is_producer_id || (byte == batch + 22 && matches!(bit, 4 | 5)) {
            assert_eq!(
                bytes_of(&disk, &first_segment()),
                sound,
                "byte {byte}, bit {bit} has one possible value"
            );
        } else if (batch + 21..batch + 61).contains(&byte) && (byte, bit) != (batch + 60, 0) {
            // As in format 1, the frame's header is still valid, and the batch is not.
            assert_eq!(verdict(&disk).0, [(frame as u64, Problem::BatchChecksum)], "byte {byte}, bit {bit}");
        } else {
            assert_eq!(verdict(&disk), verdict(&same_rot), "byte {byte}, bit {bit}");
            assert!(!verdict(&disk).0.is_empty(), "byte {byte}, bit {bit}");
        }
    }
}

#[test]
fn a_write_that_was_torn_at_any_byte_of_a_frame_is_cut_off() {
    for written_bytes in 1..200 {
        for is_zeroed in [true, false] {
            let disk = old(&SizedLog::of(&[512 - FRAMES_AT + 512 - written_bytes, 700]));
            let tear = |bytes: &mut Vec<u8>| {
                if is_zeroed { bytes[1_024..1_536].fill(0) } else { bytes.truncate(1_024) }
            };
            disk.damage(&first_segment(), tear).expect("it exists");
            let recovered = convert(&disk).expect("it opens").remove(0).recovered.remove(0);
            let found = (recovered.health, recovered.next_offset);
            assert_eq!(
                found,
                (ReplicaHealth::Sound, Offset(1)),
                "{written_bytes} bytes, zeroed: {is_zeroed}"
            );
        }
    }
}

#[test]
fn a_conversion_needs_room_for_one_segment_and_does_not_begin_without_it() {
    let disk = old(&SizedLog::four_segments());
    let before = files(&disk, Path::new(""));
    let needed = segments(&disk).values().map(Vec::len).max().expect("there are four") as u64 + (1 << 20);
    disk.set_capacity_bytes(disk.space_bytes() + needed - 1);
    let refused = convert(&disk).expect_err("there is no room");
    assert!(
        matches!(refused, ConvertError::NoRoom { needed_bytes, .. } if needed_bytes == needed),
        "{refused}"
    );
    assert_eq!(files(&disk, Path::new("")), before);
    disk.set_capacity_bytes(disk.space_bytes() + needed);
    convert(&disk).expect("there is room");
}

#[test]
fn a_backup_by_hard_links_keeps_format_1() {
    let directory = tempfile::tempdir().expect("a directory can be made");
    let disk = OsDisk::new(directory.path());
    filled(&disk, 3);
    downgrade(&disk);
    let (old, backup) = (bytes_of(&disk, &first_segment()), directory.path().join("backup"));
    std::fs::hard_link(directory.path().join(first_segment()), &backup).expect("it can be linked");
    convert(&disk).expect("it opens");
    assert_eq!(std::fs::read(backup).expect("it is there"), old);
    assert_ne!(bytes_of(&disk, &first_segment()), old);
}

#[test]
fn corrupt_state_logs_can_be_repaired_after_the_start_that_they_have_stopped() {
    let mut log = SizedLog::of(&[200]);
    let position =
        bytes_of(&log.disk, state_copies()[0]).iter().rposition(|byte| *byte != 0).expect("it has blocks");
    (0..3).for_each(|_| drop(log.vote()));
    log.damage_state(position as u64 + 30);
    let disk = old(&log);
    let refused = convert(&disk).expect_err("the state is not known");
    assert!(matches!(refused, ConvertError::Open(OpenError::StateUnknown { .. })), "{refused}");
    let plan = repair::plan(&disk).expect("the segments can be read");
    repair::apply(disk.clone(), defaults(), &plan).expect("nothing fails");
    assert_eq!(convert(&disk).expect("it opens")[0].recovered[0].next_offset, Offset(1));
}

#[test]
fn only_partitions_that_format_2_has_not_served_get_a_snapshot() {
    let mut log = SizedLog::of(&[200; 2]);
    log.change(|write| write.commit = Index(3));
    log.append(3, &[200]);
    let snapshot = |disk: &MemDisk| convert(disk).expect("it opens").remove(0).recovered.remove(0).snapshot;
    let added = snapshot(&old(&log)).expect("there is one");
    assert_eq!((added.index, &added.data[..]), (Index(3), &[8, 1, 16, 3, 24, 2, 32, 2][..]));
    assert_eq!(snapshot(&crash_process(&log.disk.fork())), None);
    let restored = old(&log);
    restored.create(Path::new("clock")).expect("it is new");
    assert_eq!(snapshot(&restored), None);
}
