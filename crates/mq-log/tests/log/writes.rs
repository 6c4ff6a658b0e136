//! What single writes do to a replica, how several in one round combine, and which ones are refused.

use crate::fixture::*;
use crate::sized_log::*;
use mq_log::deletion::{self, DeletionProgress};
use mq_log::{Disk, DiskFile, MemDisk, Options, OsDisk, ReadError};
use mq_types::persist::{LostReason, ReplicaHealth, ReplicaWrite, TrimPoint, Vote};
use mq_types::{Index, Offset, Term};
use std::panic::{AssertUnwindSafe, catch_unwind};

const LOST: ReplicaHealth = ReplicaHealth::Lost(LostReason::AcceptedElsewhere);

#[test]
fn a_segment_is_filled_to_its_last_byte() {
    let mut log = SizedLog::with(Options { segment_size_bytes_max: 2_136, ..defaults() });
    log.append(2, &[1_000; 3]);
    assert_eq!(partition_files(&log.disk, ".seg"), [segment(2, 1), segment(4, 2)]);
}

#[test]
fn a_cut_keeps_the_entries_before_it_and_their_times_even_after_a_bad_frame() {
    let mut log = SizedLog::of(&[1_000; 5]);
    log.damage_frame(3);
    let kept = log.cut(6).changed[0].1.segments[0];
    assert_eq!(
        (kept.size_bytes, kept.first_appended_at_ms, kept.last_appended_at_ms),
        (4_136, Some(1002), Some(1005))
    );
    assert_eq!(
        read_entries(&log.reader(), Index(4), Index(7)).expect("they are sound"),
        log.model.entries[2..]
    );
}

#[test]
fn a_snapshot_is_durable_when_its_round_returns_even_an_empty_one() {
    for data in ["image", ""] {
        let mut log = SizedLog::of(&[1_000]);
        log.change(snapshot_at(2, data));
        recover(&log.disk.crash_keeping([]), &log.model);
    }
}

#[test]
fn a_later_write_of_a_round_replaces_entries_of_an_earlier_one_and_adds_its_changes() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let create = creation(PARTITION.0);
    let mut model = Model::of(create.create.as_ref().expect("it creates"), PARTITION, replica(1));
    persist(&mut store, &mut model, &create);
    let earlier =
        ReplicaWrite { entries: model.next_entries(2, &[1; 4]), vote: Some(vote(3)), ..model.write() };
    model.apply(&earlier);
    let later =
        ReplicaWrite { entries: model.entries_from(3, 3, &[2]), accept: true, roll: true, ..model.write() };
    model.apply(&later);
    store.persist_round(vec![earlier, later]).expect("nothing fails");
    assert_eq!(partition_files(&disk, ".seg"), [segment(2, 1), segment(4, 2)]);
    recover(&disk.fork(), &model);

    store
        .persist_round(vec![model.write(), ReplicaWrite { delete: true, ..model.write() }])
        .expect("nothing fails");
    assert!(store.reader(PARTITION).is_none());
}

#[test]
fn a_trim_after_another_write_of_its_round_still_ignores_times_in_the_future() {
    let mut log = SizedLog::of(&[1_000; 2]);
    let mut trim = ReplicaWrite { plausible_time_ms_max: 1002, ..log.model.write() };
    trim_to(3)(&mut trim);
    let report = log.store.persist_round(vec![log.model.write(), trim]).expect("nothing fails");
    assert_eq!(report.changed[0].1.start.prev_appended_at_ms, 1002);
}

/// The message of the panic that this change must cause.
fn panic_of(mut log: SizedLog, change: impl FnOnce(&mut ReplicaWrite)) -> String {
    let panic = catch_unwind(AssertUnwindSafe(|| log.change(change))).expect_err("it breaks a promise");
    *panic.downcast().expect("it has a message")
}

#[test]
fn a_vote_is_never_taken_back() {
    for (term, message) in [(1, "the term fell from 2 to 1"), (2, "a second vote in term 2")] {
        let mut log = SizedLog::empty();
        log.vote();
        let other = Vote { term: Term(term), voted_for: Some(replica(2)) };
        assert_eq!(panic_of(log, |write| write.vote = Some(other)), message);
    }
}

#[test]
fn a_lost_replica_takes_no_entries_votes_or_snapshots() {
    let changes: [fn(&mut ReplicaWrite); 4] = [
        |write| write.entries = SizedLog::empty().entries(2, &[1_000]),
        |write| write.vote = Some(vote(2)),
        |write| write.install = Some((TrimPoint::INITIAL, membership(1, &[1]))),
        |write| snapshot_at(1, "image")(write),
    ];
    for change in changes {
        let mut log = SizedLog::empty();
        log.change(|write| write.health = Some(LOST));
        assert_eq!(panic_of(log, change), "replica 4294967297 is lost and writes no log");
    }
}

#[test]
fn a_lost_replica_keeps_its_first_reason_and_can_be_deleted_without_its_directory() {
    let mut log = SizedLog::of(&[1_000]);
    log.change(|write| write.health = Some(LOST));
    log.remove_directory();
    assert_eq!(log.restart().health, LOST);
    let reader = log.reader();
    log.change(|write| write.delete = true);
    assert!(matches!(reader.meta_at(Offset(0)), Err(ReadError::Deleted)));
    reopen(&log.disk, 3);
    assert_eq!(log.versions(), [0_u64; 0], "its record is forgotten");
}

#[test]
fn a_segment_without_an_index_waits_for_its_deletion_as_a_file_and_a_replica_as_a_whole() {
    let waiting = |disk: &MemDisk| -> Vec<bool> {
        deletion::list(disk).expect("it can be listed").iter().map(|item| item.is_replica()).collect()
    };
    assert!(waiting(&MemDisk::new()).is_empty(), "a directory that was never opened");
    let mut log = SizedLog::four_segments();
    log.remove(&first_index_file());
    log.change(trim_to(4));
    assert_eq!(waiting(&log.disk), [false]);
    log.change(|write| write.delete = true);
    assert_eq!(waiting(&log.disk), [true, false]);
}

#[test]
fn a_segment_of_sixteen_mebibytes_is_deleted_in_one_step() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    let disk = OsDisk::new(directory.path());
    disk.create_dir("deleting".as_ref()).expect("it is new");
    let file = disk.create("deleting/1024-7-00000000000000000002-1.seg".as_ref()).expect("it is new");
    file.set_len(16 << 20).expect("a hole takes no space");
    let step = deletion::delete_step(&disk, deletion::list(&disk).expect("it can be listed")[0]);
    assert_eq!(step.expect("nothing fails"), DeletionProgress { freed_bytes: 16 << 20, is_done: true });
}

#[test]
fn a_write_of_many_entries_fills_the_segments_that_it_begins() {
    let mut log = SizedLog::with(Options { segment_size_bytes_max: 20_500, ..defaults() });
    log.append(2, &[1_000; 60]);
    assert_eq!(partition_files(&log.disk, ".seg"), [segment(2, 1), segment(22, 2), segment(42, 3)]);
}
