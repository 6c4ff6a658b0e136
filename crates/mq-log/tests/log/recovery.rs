//! Recovery after a crash or disk failure: torn ends are cut off, and corruption is never mistaken for a torn end.

use crate::fixture::*;
use mq_log::disk::{Crash, Disk, Fault};
use mq_log::{MemDisk, OpenError};
use mq_types::persist::{
    LostReason, NewReplica, RecoveredReplica, ReplicaHealth, ReplicaWrite, Snapshot, TrimPoint,
};
use mq_types::{Index, Offset, Term};
use std::path::{Path, PathBuf};

/// Recovers a replica that must be lost for this reason, twice with the same result. Its readable entries must match
/// the model.
fn recover_lost(disk: &MemDisk, reason: LostReason, model: &Model) -> RecoveredReplica {
    let shards = open(disk, small_options(1, 77));
    let (found, entries) = found_on(&shards)[&PARTITION].clone();
    assert_eq!(found.health, ReplicaHealth::Lost(reason));
    assert_eq!(entries, model.entries[..entries.len()], "what can be read is what was written");
    assert!(found.commit <= found.last_index && found.high_watermark <= found.next_offset);
    let again = open(disk, small_options(1, 78));
    assert_eq!(again[0].recovered, std::slice::from_ref(&found), "the verdict and its ground stay");
    found
}

/// A partition in one segment: three entries in one round, then more rounds with these entries.
fn one_segment(disk: &MemDisk, rounds: &[&[u32]]) -> Model {
    let mut store = fresh(disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 0, 2]);
    for sizes in rounds {
        append(&mut store, &mut model, 2, sizes);
    }
    model
}

/// Leaves half a frame header after the last frame, as if the file's length had not been written in full.
fn tear(disk: &MemDisk) {
    let file = active(disk);
    let end = frames_end(disk, &file) as usize;
    let change = |bytes: &mut Vec<u8>| {
        bytes.truncate(end);
        bytes.extend([0xAB; 32]);
    };
    disk.damage(&file, change).expect("it exists");
}

fn active(disk: &MemDisk) -> PathBuf {
    partition_files(disk, ".seg").pop().expect("there is one")
}

#[test]
fn a_last_round_truncated_at_any_byte_recovers_a_prefix_of_it() {
    let disk = MemDisk::new();
    let model = one_segment(&disk, &[]);
    let before = frames_end(&disk, &active(&disk)) as usize;
    let mut full = model.clone();
    let disk = crash_process(&disk);
    let (mut store, _) = reopen(&disk, 2);
    let entries = full.next_entries(2, &[1, 2, 0]);
    let write = ReplicaWrite { entries, segment_size_bytes_max: Some(1 << 20), ..full.write() };
    persist(&mut store, &mut full, &write);
    drop(store);
    let disk = crash_process(&disk);
    let end = frames_end(&disk, &active(&disk)) as usize;
    let mut whole = Vec::new();
    let mut count_before = model.entries.len();
    for len in before..=end {
        let disk = disk.fork();
        disk.damage(&active(&disk), |bytes| bytes.truncate(len)).expect("it exists");
        let shards = open(&disk, small_options(1, 77));
        let (found, entries) = found_on(&shards)[&PARTITION].clone();
        assert_eq!(found.health, ReplicaHealth::Sound, "cut at {len}");
        assert_eq!(entries, full.entries[..entries.len()], "cut at {len}");
        assert!(entries.len() >= count_before, "cut at {len}");
        count_before = entries.len();
        // If the segment ends with a whole frame, the log continues in the same segment.
        if found.segments.len() == 1 {
            whole.push(entries.len());
        }
    }
    assert_eq!(whole, [3, 4, 5, 6]);
}

#[test]
fn a_torn_end_is_cut_off_by_a_new_segment_and_its_bytes_stay() {
    let disk = MemDisk::new();
    let mut model = one_segment(&disk, &[]);
    let disk = crash_process(&disk);
    let file = active(&disk);
    tear(&disk);
    let torn = bytes_of(&disk, &file);
    let found = recover(&disk, &model);
    assert_eq!(found.segments.len(), 2);
    assert_eq!(bytes_of(&disk, &file), torn, "a torn end is evidence for a person");
    let (mut store, _) = reopen(&disk, 3);
    append(&mut store, &mut model, 2, &[1]);
    drop(store);
    assert_eq!(recover(&disk, &model).segments.len(), 2, "it is cut once");
}

/// A crash can leave only frames and zeros in a new file. Anything else may once have been an acknowledged frame.
#[test]
fn garbage_after_the_last_frame_makes_the_replica_lost() {
    let disk = MemDisk::new();
    let model = one_segment(&disk, &[]);
    let disk = crash_process(&disk);
    disk.damage(&active(&disk), |bytes| bytes.extend([0xAB; 700])).expect("it exists");
    assert_eq!(recover_lost(&disk, LostReason::CorruptEnd, &model).last_index, model.last_index());
}

#[test]
fn zeros_after_the_last_frame_are_overwritten() {
    let disk = MemDisk::new();
    let mut model = one_segment(&disk, &[]);
    let disk = crash_process(&disk);
    disk.damage(&active(&disk), |bytes| bytes.extend([0; 700])).expect("it exists");
    assert_eq!(recover(&disk, &model).segments.len(), 1);
    let (mut store, _) = reopen(&disk, 3);
    append(&mut store, &mut model, 2, &[1]);
    drop(store);
    assert_eq!(recover(&disk, &model).segments.len(), 1);
}

#[test]
fn a_log_that_ends_before_its_known_synced_index_is_lost() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 1, 1]);
    store.close().expect("nothing fails");
    let end = frames_end(&disk, &active(&disk)) as usize;
    for len in [end - 1, end - 200, 150] {
        let disk = disk.fork();
        disk.damage(&active(&disk), |bytes| bytes.truncate(len)).expect("it exists");
        recover_lost(&disk, LostReason::CorruptEnd, &model);
    }
}

#[test]
fn a_bad_frame_that_a_later_frame_proves_durable_makes_the_replica_lost() {
    let disk = MemDisk::new();
    let model = one_segment(&disk, &[&[1], &[1]]);
    let disk = crash_process(&disk);
    let intact = recover(&disk.fork(), &model);
    assert_eq!(intact.health, ReplicaHealth::Sound);
    // Damages the third entry. The fifth and sixth entries prove that it was durable.
    let file = active(&disk);
    let text = b"4 of term 2";
    disk.damage(&file, |bytes| {
        let at = bytes.windows(text.len()).position(|window| window == text).expect("it is there");
        bytes[at] ^= 1;
    })
    .expect("it exists");
    let found = recover_lost(&disk, LostReason::CorruptEnd, &model);
    assert_eq!((found.last_index, found.commit), (Index(3), Index(1)));
}

/// Regression test: recovery trusted an index point after the bad frame. It assigned entries of the second term to
/// the first, and the next recovery, which no longer had that point, found another end.
#[test]
fn a_term_that_begins_in_a_bad_frame_is_not_guessed() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    let write = ReplicaWrite { segment_size_bytes_max: Some(1 << 20), ..model.write() };
    persist(&mut store, &mut model, &write);
    append(&mut store, &mut model, 2, &[1]);
    append(&mut store, &mut model, 3, &[0]);
    for _ in 0..6 {
        append(&mut store, &mut model, 3, &[1]);
    }
    store.close().expect("nothing fails");
    let text = b"3 of term 3";
    disk.damage(&active(&disk), |bytes| {
        let at = bytes.windows(text.len()).position(|window| window == text).expect("it is there");
        bytes[at] ^= 1;
    })
    .expect("it exists");
    let found = recover_lost(&disk, LostReason::CorruptEnd, &model);
    assert_eq!((found.last_index, found.term_history.last_term()), (Index(2), Term(2)));
}

/// Regression test: without an index, recovery did not read the records of entries known to be durable, and accepted
/// damaged ones. With an index it did read them.
#[test]
fn damaged_records_at_the_end_make_the_replica_lost_with_and_without_an_index() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 1, 1]);
    store.close().expect("nothing fails");
    let text = b"4 of term 2";
    disk.damage(&active(&disk), |bytes| {
        let at = bytes.windows(text.len()).position(|window| window == text).expect("it is there");
        bytes[at] ^= 1;
    })
    .expect("it exists");
    let without = disk.fork();
    for file in partition_files(&disk, ".idx") {
        without.unlink(&file).expect("it exists");
    }
    let found = recover_lost(&disk, LostReason::CorruptEnd, &model);
    assert_eq!(recover_lost(&without, LostReason::CorruptEnd, &model), found);
    assert_eq!(found.last_index, Index(3));
}

#[test]
fn a_hole_is_detected_without_an_index() {
    let disk = MemDisk::new();
    let model = one_segment(&disk, &[&[1], &[1]]);
    let disk = crash_process(&disk);
    for file in partition_files(&disk, ".idx") {
        disk.unlink(&file).expect("it exists");
    }
    let text = b"4 of term 2";
    disk.damage(&active(&disk), |bytes| {
        let at = bytes.windows(text.len()).position(|window| window == text).expect("it is there");
        bytes[at - 60..at].fill(0);
    })
    .expect("it exists");
    recover_lost(&disk, LostReason::CorruptEnd, &model);
}

#[test]
fn a_frame_copied_from_another_segment_is_not_accepted() {
    let written = |start, entries| {
        let disk = MemDisk::new();
        let mut store = open(&disk, small_options(1, start)).remove(0).store;
        let mut model = create_partition(&mut store);
        append(&mut store, &mut model, 2, &[1, 2]);
        let end = frames_end(&disk, &active(&disk)) as usize;
        append(&mut store, &mut model, 2, entries);
        (disk, model, end)
    };
    let (mut disk, model, end) = written(1, &[]);
    // The same log in a segment with another salt, with one more entry that would continue the first log.
    let (other, _, _) = written(2, &[3]);
    let frame = bytes_of(&other, &active(&other))[end..].to_vec();
    disk = crash_process(&disk);
    let append = |bytes: &mut Vec<u8>| {
        bytes.truncate(end);
        bytes.extend(&frame);
    };
    disk.damage(&active(&disk), append).expect("it exists");
    assert_eq!(recover_lost(&disk, LostReason::CorruptEnd, &model).last_index, model.last_index());
    // With the right salt, the frame is accepted.
    let (mut disk, _, _) = written(2, &[]);
    let (_, more, _) = written(2, &[3]);
    disk = crash_process(&disk);
    let append = |bytes: &mut Vec<u8>| {
        bytes.truncate(end);
        bytes.extend(&frame);
    };
    disk.damage(&active(&disk), append).expect("it exists");
    assert_eq!(recover(&disk, &more).last_index, more.last_index());
}

#[test]
fn bytes_that_a_failed_sync_left_in_the_page_cache_are_not_recovered() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1]);
    // The first operation is the write, the second the sync.
    disk.plan_fault(disk.operations() + 1, Fault::Io);
    let write = ReplicaWrite { entries: model.next_entries(2, &[1]), ..model.write() };
    let readable = frames_end(&disk, &active(&disk)) as usize;
    store.persist_round(vec![write]).expect_err("the sync fails");
    drop(store);
    let disk = crash_process(&disk);
    assert!(frames_end(&disk, &active(&disk)) as usize > readable, "it can be read");
    recover(&disk, &model);
    recover(&disk.crash(Crash::Machine { seed: 5 }), &model);
}

#[test]
fn the_synced_index_of_an_older_segment_is_ignored() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 1, 1, 1]);
    store.idle().expect("nothing fails");
    // Cut the log below the synced index recorded for the old segment.
    let write =
        ReplicaWrite { entries: model.entries_from(3, 3, &[1]), vote: Some(vote(3)), ..model.write() };
    persist(&mut store, &mut model, &write);
    drop(store);
    assert_eq!(recover(&crash_process(&disk), &model).health, ReplicaHealth::Sound);
}

#[test]
fn a_missing_or_headless_segment_makes_the_replica_lost() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1; 30]);
    let commit = model.last_index();
    persist(&mut store, &mut model, &ReplicaWrite { commit, ..ReplicaWrite::new(PARTITION, replica(1)) });
    append(&mut store, &mut model, 2, &[1]);
    store.close().expect("nothing fails");
    let files = partition_files(&disk, ".seg");
    assert!(files.len() > 4);
    for file in &files {
        for headless in [false, true] {
            let disk = disk.fork();
            match headless {
                true => destroy_header(&disk, file),
                false => disk.unlink(file).expect("it exists"),
            }
            let found = recover_lost(&disk, LostReason::MissingSegment, &model);
            let expected = (file != &files[0]).then_some(found.last_index.next());
            let name = file.file_name().and_then(|name| name.to_str()).expect("it has a name");
            let first: u64 = name[..20].parse().expect("it begins with its first index");
            assert_eq!(expected.unwrap_or(Index(2)), Index(first), "what lies before it can be read");
            assert_eq!(partition_files(&disk, ".seg").len(), files.len() - usize::from(!headless));
        }
    }
    let moved = disk.fork();
    moved.rename(&partition_dir(), Path::new("elsewhere")).expect("it exists");
    assert_eq!(recover_lost(&moved, LostReason::MissingSegment, &model).last_index, Index(1));
}

#[test]
fn a_damaged_snapshot_makes_a_replica_of_the_controller_lost() {
    let disk = MemDisk::new();
    let snapshot = Some(Snapshot { index: Index(1), data: "the image".into() });
    let create =
        NewReplica { start: TrimPoint::INITIAL, membership: membership(1, &[1]), accepted: true, snapshot };
    let replica = create.membership.voters[0];
    let write = ReplicaWrite { create: Some(create), ..ReplicaWrite::new(CONTROLLER, replica) };
    fresh(&disk).persist_round(vec![write]).expect("nothing fails");
    let disk = crash_process(&disk);
    let dir = Path::new("quorums").join(format!("{CONTROLLER}-{replica}"));
    let name = disk.names(&dir).expect("it exists").into_iter().find(|name| name.ends_with(".snap"));
    disk.flip_bit(&dir.join(name.expect("there is one")), 8 * 50).expect("it exists");
    assert_eq!(reopen(&disk, 2).1[0].health, ReplicaHealth::Lost(LostReason::BadSnapshot));
}

#[test]
fn the_age_of_a_segment_is_known_after_a_restart() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    // A leader's first entry in an empty log has no time.
    let mut entries = model.next_entries(2, &[0, 1, 1, 1]);
    entries[0].appended_at_ms = 0;
    let write = ReplicaWrite { entries, ..model.write() };
    persist(&mut store, &mut model, &write);
    let write = ReplicaWrite { roll: true, ..model.write() };
    let rolled = persist(&mut store, &mut model, &write).changed[0].1.segments[0];
    assert_eq!((rolled.first_appended_at_ms, rolled.last_appended_at_ms), (Some(1003), Some(1005)));
    append(&mut store, &mut model, 2, &[1; 2]);
    drop(store);
    let (_, found) = reopen(&crash_process(&disk), 9);
    let times = found[0].segments.iter().map(|found| (found.first_appended_at_ms, found.last_appended_at_ms));
    assert_eq!(times.collect::<Vec<_>>(), [(Some(1003), Some(1005)), (Some(1006), Some(1007))]);
}

#[test]
fn terms_are_known_without_a_scan() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    let write = ReplicaWrite { segment_size_bytes_max: Some(1 << 20), ..model.write() };
    persist(&mut store, &mut model, &write);
    for round in 0..200u64 {
        append(&mut store, &mut model, 2 + round / 7 * (round % 3), &[]);
        append(&mut store, &mut model, 2 + round / 9, &[1, 0]);
    }
    store.close().expect("nothing fails");
    let before = disk.reads();
    let found = recover(&disk, &model);
    assert_eq!(found.segments.len(), 1);
    assert_eq!(found.term_history.runs().len(), 1 + 200usize.div_ceil(9));
    // The reads of recovery and of reading every entry back, a few bytes at a time.
    let reads = disk.reads() - before;
    assert!(reads < 3000, "{reads} reads");
    // Without the index, recovery scans the segment and finds the same terms.
    for file in partition_files(&disk, ".idx") {
        disk.unlink(&file).expect("it exists");
    }
    assert_eq!(recover(&disk, &model).term_history, found.term_history);
}

/// A disk with one segment, whose header has this format version.
fn segment_of_version(version: u8) -> (MemDisk, PathBuf) {
    let disk = MemDisk::new();
    one_segment(&disk, &[]);
    let disk = crash_process(&disk);
    let path = active(&disk);
    disk.damage(&path, |bytes| {
        bytes[64] = version;
        let head = 64 + u32::from_le_bytes(bytes[4..8].try_into().expect("4 bytes")) as usize;
        let crc = crc32fast::hash(&bytes[4..head]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
    })
    .expect("it exists");
    (disk, path)
}

#[test]
fn a_newer_format_is_refused_by_name() {
    let (disk, path) = segment_of_version(9);
    let refused = mq_log::open(disk, small_options(1, 9));
    assert!(matches!(&refused, Err(OpenError::NewerFormat { file, version: 9, known: 2 }) if *file == path));
}

#[test]
fn an_older_format_is_neither_opened_nor_repaired_and_no_file_changes() {
    let (disk, path) = segment_of_version(1);
    let files = || {
        [partition_dir(), "state/0".into()].map(|dir| {
            let names = disk.names(&dir).unwrap().into_iter();
            Vec::from_iter(names.map(|name| (bytes_of(&disk, &dir.join(&name)), name)))
        })
    };
    let before = files();
    let why = format!("{} has format version 1. No log was changed. Start mqd", path.display());
    assert!(mq_log::open(disk.clone(), small_options(1, 9)).unwrap_err().to_string().contains(&why));
    assert!(mq_log::repair::plan(&disk).unwrap_err().to_string().contains(&why));
    assert_eq!(files(), before);
}

#[test]
fn files_left_by_an_interrupted_round_are_deleted() {
    let disk = MemDisk::new();
    let model = one_segment(&disk, &[]);
    let disk = crash_process(&disk);
    for name in ["00000000000000000005-9.seg", "00000000000000000005-9.idx", "00000000000000000004.snap"] {
        disk.create(&partition_dir().join(name)).expect("it is new");
    }
    disk.create_dir(Path::new("quorums/1030-4294967300")).expect("it is new");
    recover(&disk, &model);
    assert_eq!(disk.list(&partition_dir()).expect("it exists").len(), 2);
    assert_eq!(disk.list(Path::new("quorums")).expect("it exists").len(), 1);
    // Segment numbers of deleted files are not reused.
    tear(&disk);
    disk.create(&partition_dir().join("00000000000000000005-9.seg")).expect("it is new");
    assert_eq!(recover(&disk, &model).segments[1].number.0, 10);
}

#[test]
fn a_disk_error_fails_the_open_and_makes_no_replica_lost() {
    let disk = MemDisk::new();
    let model = one_segment(&disk, &[&[1]]);
    let disk = crash_process(&disk);
    let trial = disk.fork();
    let (reads, operations) = (trial.reads(), trial.operations());
    drop(open(&trial, small_options(1, 4)));
    let (reads_end, operations_end) = (trial.reads(), trial.operations());
    for read in reads..reads_end {
        let disk = disk.fork();
        disk.plan_read_error(read);
        let refused = mq_log::open(disk.clone(), small_options(1, 5));
        assert!(matches!(refused, Err(OpenError::Io { .. })), "read {read}: {refused:?}");
        recover(&disk, &model);
    }
    for operation in operations..operations_end {
        let disk = disk.fork();
        disk.plan_fault(operation, Fault::Io);
        let refused = mq_log::open(disk.clone(), small_options(1, 5));
        assert!(matches!(refused, Err(OpenError::Io { .. })), "operation {operation}: {refused:?}");
    }
}

#[test]
fn a_lost_replica_serves_its_sound_entries_up_to_the_commit_index() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[2, 2, 2, 2]);
    let write = ReplicaWrite { entries: model.next_entries(2, &[1]), commit: Index(4), ..model.write() };
    persist(&mut store, &mut model, &write);
    append(&mut store, &mut model, 2, &[1]);
    store.close().expect("nothing fails");
    let end = frames_end(&disk, &active(&disk)) as usize;
    disk.damage(&active(&disk), |bytes| bytes.truncate(end - 10)).expect("it exists");
    let found = recover_lost(&disk, LostReason::CorruptEnd, &model);
    assert_eq!((found.last_index, found.commit, found.high_watermark), (Index(6), Index(4), Offset(6)));
}

#[test]
fn members_that_came_with_an_install_snapshot_may_be_ahead_of_the_log() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 1]);
    let start = TrimPoint {
        prev_index: Index(10),
        prev_term: Term(3),
        prev_appended_at_ms: 0,
        base_offset: Offset(20),
        log_start: Offset(20),
    };
    // These members are newer than the log: the entry that made them so has not arrived yet.
    let members = membership(14, &[1, 2, 3]);
    let write = ReplicaWrite {
        vote: Some(vote(3)),
        install: Some((start, members.clone())),
        commit: Index(10),
        ..model.write()
    };
    store.persist_round(vec![write]).expect("the disk is sound");
    drop(store);
    let disk = disk.crash(Crash::Machine { seed: 5 });
    let opened = open(&disk, small_options(1, 77));
    let found = &opened[0].recovered[0];
    assert_eq!((found.health, found.last_index, found.commit), (ReplicaHealth::Sound, Index(10), Index(10)));
    assert_eq!(found.membership, members);
}
