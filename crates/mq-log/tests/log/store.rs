//! What a store guarantees its writer: the cost of a round, the effects of full and failing disks, and what is kept,
//! trimmed and deleted.

use crate::fixture::*;
use mq_log::disk::{Crash, Disk, DiskFile, Fault};
use mq_log::{MemDisk, Options, OsDisk, PersistError, ReadError, ShardStore, deletion};
use mq_types::persist::{NewReplica, ReplicaHealth, ReplicaWrite, Snapshot, Trim, TrimPoint};
use mq_types::{Index, Offset, QuorumId};
use std::path::Path;

/// Creates a replica and its model.
fn create<D: Disk>(store: &mut ShardStore<D>, quorum: QuorumId) -> Model {
    let create = NewReplica {
        start: TrimPoint::INITIAL,
        membership: membership(1, &[1]),
        accepted: false,
        snapshot: None,
    };
    let model = Model::of(&create, quorum, replica(1));
    let write = ReplicaWrite { create: Some(create), ..ReplicaWrite::new(quorum, replica(1)) };
    store.persist_round(vec![write]).expect("nothing fails");
    model
}

fn files(disk: &MemDisk, directory: &str) -> Vec<String> {
    disk.list(Path::new(directory)).expect("it exists").into_iter().map(|entry| entry.name).collect()
}

const DIRECTORY: &str = "quorums/1024-4294967297";

#[test]
fn a_round_of_entries_takes_one_sync_per_replica() {
    let mut store = fresh(&MemDisk::new());
    let mut one = create(&mut store, PARTITION);
    let mut two = create(&mut store, QuorumId(1025));
    assert_eq!(append(&mut store, &mut one, 2, &[1]).syncs, 1);
    let writes =
        [&one, &two].map(|model| ReplicaWrite { entries: model.next_entries(2, &[1, 1]), ..model.write() });
    one.apply(&writes[0]);
    two.apply(&writes[1]);
    let report = store.persist_round(writes.to_vec()).expect("nothing fails");
    assert_eq!(report.syncs, 2);
    assert!(report.changed.is_empty(), "no segment began or went");
    let idle = store.persist_round(vec![one.write()]).expect("nothing fails");
    assert_eq!((idle.syncs, idle.written_bytes), (0, 0), "nothing to write is nothing to sync");
}

#[test]
fn a_vote_syncs_both_copies_of_the_state_log() {
    let mut store = fresh(&MemDisk::new());
    let mut model = create(&mut store, PARTITION);
    let write = ReplicaWrite { vote: Some(vote(2)), ..model.write() };
    assert_eq!(persist(&mut store, &mut model, &write).syncs, 2);
    assert_eq!(persist(&mut store, &mut model, &write).syncs, 0, "the same again is no change");
}

#[test]
fn a_roll_reports_the_segments() {
    let mut store = fresh(&MemDisk::new());
    let mut model = create(&mut store, PARTITION);
    append(&mut store, &mut model, 2, &[2, 1]);
    let write = ReplicaWrite { roll: true, ..model.write() };
    let report = persist(&mut store, &mut model, &write);
    let [(PARTITION, status)] = &report.changed[..] else { panic!("{report:?}") };
    let [sealed, active] = &status.segments[..] else { panic!("{status:?}") };
    assert_eq!((sealed.first_index, sealed.base_offset, sealed.end_offset), (Index(2), Offset(0), Offset(3)));
    assert_eq!((sealed.first_appended_at_ms, sealed.last_appended_at_ms), (Some(1002), Some(1003)));
    assert_eq!((active.first_index, active.base_offset, active.end_offset), (Index(4), Offset(3), Offset(3)));
    assert_eq!((active.first_appended_at_ms, active.last_appended_at_ms), (None, None));
    let again = persist(&mut store, &mut model, &write);
    assert!(again.changed.is_empty(), "an empty segment is not rolled");
}

#[test]
fn a_round_that_finds_the_disk_full_changes_nothing() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    append(&mut store, &mut model, 2, &[1]);
    disk.set_capacity_bytes(0);
    let room = store.room_bytes(PARTITION);
    let write = ReplicaWrite { entries: model.next_entries(2, &[1; 40]), ..model.write() };
    let before = files(&disk, DIRECTORY);
    let other = ReplicaWrite {
        create: Some(NewReplica {
            start: TrimPoint::INITIAL,
            membership: membership(1, &[1]),
            accepted: true,
            snapshot: Some(Snapshot { index: Index(1), data: "image".into() }),
        }),
        ..ReplicaWrite::new(CONTROLLER, replica(1))
    };
    for writes in [vec![write.clone()], vec![other.clone(), write.clone()]] {
        let refused = store.persist_round(writes);
        assert!(matches!(refused, Err(PersistError::DiskFull { .. })), "{refused:?}");
    }
    assert_eq!(files(&disk, DIRECTORY), before);
    assert_eq!(files(&disk, "quorums").len(), 1, "what was made for it is gone again");
    assert!(matches!(store.ensure_room(PARTITION, room + 1), Err(PersistError::DiskFull { .. })));
    store.ensure_room(PARTITION, room).expect("that much is there");
    // Entries that fit into the allocated space are still accepted, and everything else once there is space again.
    append(&mut store, &mut model, 2, &[1]);
    disk.set_capacity_bytes(u64::MAX);
    let again = write_again(&model);
    persist(&mut store, &mut model, &again);
    store.persist_round(vec![other]).expect("there is room");
    let reader = store.reader(PARTITION).expect("it is here");
    assert_eq!(
        read_entries(&reader, Index(2), model.last_index().next()).expect("it is sound"),
        model.entries
    );
}

fn write_again(model: &Model) -> ReplicaWrite {
    ReplicaWrite { entries: model.next_entries(2, &[1; 40]), ..model.write() }
}

#[test]
fn a_growing_segment_gets_one_step_of_space_ahead() {
    for step_bytes in [512, 4_096] {
        let sizes = Options {
            preallocate_step_bytes: step_bytes,
            segment_size_bytes_max: 1 << 20,
            ..small_options(1, 1)
        };
        let mut store = open(&MemDisk::new(), sizes).remove(0).store;
        let mut model = create(&mut store, PARTITION);
        let rooms = (0..100).map(|_| {
            append(&mut store, &mut model, 2, &[1]);
            store.room_bytes(PARTITION)
        });
        assert_eq!(rooms.max(), Some(step_bytes));
    }
}

#[test]
fn a_full_segment_takes_more_entries_while_the_disk_is_full() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    append(&mut store, &mut model, 2, &[1, 1, 1, 1]);
    store.ensure_room(PARTITION, 4000).expect("there is room");
    disk.set_capacity_bytes(0);
    let report = append(&mut store, &mut model, 2, &[1; 12]);
    assert!(report.changed.is_empty(), "no new segment could be made: {report:?}");
    disk.set_capacity_bytes(u64::MAX);
    assert_eq!(append(&mut store, &mut model, 2, &[1]).changed.len(), 1, "now it could");
}

#[test]
fn a_state_log_that_cannot_be_compacted_on_a_full_disk_keeps_growing() {
    let name = |disk: &MemDisk| files(disk, "state/0");
    let vote_until = |disk: &MemDisk, store: &mut ShardStore<MemDisk>, model: &mut Model, votes: u64| {
        for _ in 0..votes {
            let write = ReplicaWrite { vote: Some(vote(model.vote.term.0 + 1)), ..model.write() };
            persist(store, model, &write);
        }
        name(disk)
    };
    let start = || {
        let disk = MemDisk::new();
        let mut store = fresh(&disk);
        let model = create(&mut store, PARTITION);
        (disk, store, model)
    };
    let (disk, mut store, mut model) = start();
    let before = name(&disk);
    let mut votes = 0;
    while vote_until(&disk, &mut store, &mut model, 1) == before {
        votes += 1;
        assert!(votes < 1_000, "it is never written anew");
    }
    // The round takes two writes and two syncs. The next four operations create both copies of the new file and
    // allocate space in them.
    for nth in 4..8 {
        let (disk, mut store, mut model) = start();
        vote_until(&disk, &mut store, &mut model, votes);
        disk.plan_fault(disk.operations() + nth, Fault::Full);
        assert_eq!(vote_until(&disk, &mut store, &mut model, 1), before, "operation {nth}");
        assert_ne!(vote_until(&disk, &mut store, &mut model, 1), before, "now there is room");
        let (_, found) = reopen(&disk.crash(Crash::Machine { seed: nth }), 2);
        assert_eq!(found[0].vote, model.vote);
    }
    // Nothing is forgotten that the new file would have held: a clean stop still records the synced index.
    store.ensure_room(PARTITION, 4000).expect("there is room");
    disk.set_capacity_bytes(0);
    vote_until(&disk, &mut store, &mut model, 2 * votes);
    append(&mut store, &mut model, 2, &[1]);
    store.close().expect("there is room for that");
    disk.set_capacity_bytes(u64::MAX);
    let disk = disk.crash(Crash::Process);
    let segment = partition_files(&disk, ".seg").pop().expect("there is one");
    let cut = frames_end(&disk, &segment) as usize - 10;
    disk.damage(&segment, |bytes| bytes.truncate(cut)).expect("it exists");
    let (_, found) = reopen(&disk, 2);
    assert_eq!(found[0].health, ReplicaHealth::Lost(mq_types::persist::LostReason::CorruptEnd));
}

#[test]
fn a_failed_write_or_sync_is_final() {
    for nth in 0..3 {
        let disk = MemDisk::new();
        let mut store = fresh(&disk);
        let mut model = create(&mut store, PARTITION);
        append(&mut store, &mut model, 2, &[1]);
        disk.plan_fault(disk.operations() + nth, Fault::Io);
        let write =
            ReplicaWrite { vote: Some(vote(2)), entries: model.next_entries(2, &[1]), ..model.write() };
        let failed = store.persist_round(vec![write.clone()]);
        assert!(matches!(failed, Err(PersistError::Io { .. })), "operation {nth}: {failed:?}");
        assert!(matches!(store.persist_round(vec![write]), Err(PersistError::Failed)));
        assert!(matches!(store.idle(), Err(PersistError::Failed)));
        let reader = store.reader(PARTITION).expect("it is here");
        assert_eq!(reader.entries(Index(2), Index(9), 1000).expect("it is sound").len(), 1, "readers go on");
        drop(store);
        // Recovery ignores what a failed sync has left in the page cache.
        let (_, found) = reopen(&disk.crash(Crash::Process), 2);
        assert!(found[0].last_index >= model.last_index());
    }
}

#[test]
fn a_trimmed_segment_is_unreadable_at_once() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    append(&mut store, &mut model, 2, &[1; 20]);
    let files_before = files(&disk, DIRECTORY).len();
    let write =
        ReplicaWrite { commit: model.last_index(), trim: Some(Trim::Offset(Offset(15))), ..model.write() };
    let report = persist(&mut store, &mut model, &write);
    assert_eq!(report.changed[0].1.start.log_start, Offset(15));
    assert!(files(&disk, DIRECTORY).len() < files_before);
    let reader = store.reader(PARTITION).expect("it is here");
    let below = reader.read(Offset(14), Offset(20), 100);
    assert!(matches!(below, Err(ReadError::BelowStart { log_start: Offset(15) })), "{below:?}");
    assert_eq!(reader.read(Offset(15), Offset(20), 1).expect("it is kept").batches.len(), 1);
}

/// After a clock was set back, later entries have earlier times. The latest time of the trimmed entries must be kept,
/// or retention takes the following ones for old. A time in the future, from a clock that was ahead, is ignored.
#[test]
fn a_trimmed_log_keeps_the_latest_append_time_of_its_trimmed_entries() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    for time_ms in [900_000, 2_000_000] {
        let mut entries = model.next_entries(2, &[1]);
        entries[0].appended_at_ms = time_ms;
        let write = ReplicaWrite { entries, ..model.write() };
        persist(&mut store, &mut model, &write);
    }
    append(&mut store, &mut model, 2, &[1; 20]);
    let (commit, trim) = (model.last_index(), Some(Trim::Offset(Offset(15))));
    let write = ReplicaWrite { commit, trim, plausible_time_ms_max: 1_000_000, ..model.write() };
    persist(&mut store, &mut model, &write);
    drop(store);
    let (_store, found) = reopen(&crash_process(&disk), 2);
    assert!(found[0].start.base_offset > Offset(1), "a segment is gone");
    assert_eq!(found[0].start.prev_appended_at_ms, 900_000);
}

/// A shard's thread only moves files to `deleting/`. Deleting them would delay every sync.
#[test]
fn trimmed_segments_are_deleted_even_after_a_crash() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    append(&mut store, &mut model, 2, &[1; 20]);
    let before = files(&disk, DIRECTORY);
    let trim = Some(Trim::Offset(Offset(15)));
    let write = ReplicaWrite { commit: model.last_index(), trim, ..model.write() };
    assert!(persist(&mut store, &mut model, &write).has_files_to_delete);
    let after = files(&disk, DIRECTORY);
    let waiting = deletion::list(&disk).expect("it can be listed");
    assert!(waiting.len() > 2 && waiting.len() == before.len() - after.len(), "{waiting:?}");
    drop(store);
    let disk = crash_process(&disk);
    let (_store, _) = reopen(&disk, 2);
    for item in deletion::list(&disk).expect("it can be listed") {
        assert_eq!((item.quorum, item.replica), (PARTITION, replica(1)));
        let step = deletion::delete_step(&disk, item).expect("nothing fails");
        assert!(step.freed_bytes > 0 && step.is_done);
    }
    assert_eq!(files(&disk, "deleting"), [""; 0]);
    assert_eq!(files(&disk, DIRECTORY), after);
}

#[test]
fn on_a_disk_that_is_nearly_full_a_trim_frees_its_space_at_once() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    append(&mut store, &mut model, 2, &[1; 20]);
    store.set_allocates_ahead(false);
    let before = disk.space_bytes();
    let trim = Some(Trim::Offset(Offset(15)));
    let write = ReplicaWrite { commit: model.last_index(), trim, ..model.write() };
    assert!(!persist(&mut store, &mut model, &write).has_files_to_delete);
    assert_eq!(deletion::list(&disk).expect("it can be listed"), []);
    assert!(disk.space_bytes() + 2_000 < before, "{} of {before} bytes are left", disk.space_bytes());
    // The same holds if the disk has no space for one more name in `deleting/`.
    store.set_allocates_ahead(true);
    append(&mut store, &mut model, 2, &[1; 20]);
    let trim = Some(Trim::Offset(Offset(35)));
    let write = ReplicaWrite { commit: model.last_index(), trim, ..model.write() };
    // The state record takes two writes and two syncs. The next operation moves the first segment.
    disk.plan_fault(disk.operations() + 4, Fault::Full);
    let before = files(&disk, DIRECTORY).len();
    assert!(persist(&mut store, &mut model, &write).has_files_to_delete);
    let waiting = deletion::list(&disk).expect("it can be listed").len();
    assert_eq!(waiting + 1 + files(&disk, DIRECTORY).len(), before, "one was deleted at once");
}

#[test]
fn large_files_are_deleted_in_steps() {
    let disk = MemDisk::new();
    fresh(&disk);
    let make = |name: &str, bytes: u64| {
        disk.create(Path::new(name)).and_then(|file| file.set_len(bytes)).expect("there is room");
    };
    make("deleting/1024-4294967297-00000000000000000009-7.seg", 40 << 20);
    // A reader may have an index mapped into memory, so an index is never truncated.
    make("deleting/1024-4294967297-00000000000000000009-7.idx", 20 << 20);
    disk.create_dir(Path::new("deleting/1025-4294967298")).expect("it is new");
    make("deleting/1025-4294967298/1.seg", 10 << 20);
    make("deleting/1025-4294967298/2.seg", 10 << 20);
    let mut steps = Vec::new();
    for item in deletion::list(&disk).expect("it can be listed") {
        loop {
            let step = deletion::delete_step(&disk, item).expect("nothing fails");
            steps.push((item.quorum.0, step.freed_bytes >> 20));
            if step.is_done {
                break;
            }
        }
    }
    assert_eq!(steps, [(1024, 20), (1024, 16), (1024, 16), (1024, 8), (1025, 16), (1025, 4)]);
    assert_eq!(files(&disk, "deleting"), [""; 0]);
}

#[test]
fn uncommitted_entries_are_not_trimmed() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    append(&mut store, &mut model, 2, &[1; 20]);
    let before = files(&disk, DIRECTORY);
    let write = ReplicaWrite { trim: Some(Trim::Index(model.last_index())), ..model.write() };
    let report = store.persist_round(vec![write]).expect("nothing fails");
    assert!(report.changed.is_empty());
    assert_eq!(files(&disk, DIRECTORY), before);
}

#[test]
fn a_deleted_replica_waits_in_deleting_until_its_files_are_deleted() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    append(&mut store, &mut model, 2, &[1, 1]);
    let reader = store.reader(PARTITION).expect("it is here");
    store.persist_round(vec![ReplicaWrite { delete: true, ..model.write() }]).expect("nothing fails");
    assert!(matches!(reader.read(Offset(0), Offset(1), 10), Err(ReadError::Deleted)));
    assert!(store.reader(PARTITION).is_none());
    drop(store);
    let disk = disk.crash(Crash::Machine { seed: 1 });
    let (store, found) = reopen(&disk, 2);
    assert!(found.is_empty());
    let waiting = deletion::list(&disk).expect("it can be listed");
    assert_eq!((waiting[0].quorum, waiting[0].replica), (PARTITION, replica(1)));
    let step = deletion::delete_step(&disk, waiting[0]).expect("nothing fails");
    assert!(step.freed_bytes > 0 && step.is_done);
    assert_eq!(deletion::list(&disk).expect("it can be listed"), []);
    drop(store);
}

#[test]
fn a_quarantined_replica_keeps_its_files_even_if_a_crash_undoes_the_move() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    append(&mut store, &mut model, 2, &[1, 1]);
    let directory = std::path::Path::new(DIRECTORY);
    let names = disk.names(directory).expect("it exists");
    let write = ReplicaWrite { delete: true, quarantine: true, ..model.write() };
    store.persist_round(vec![write]).expect("nothing fails");
    drop(store);
    let kept = mq_log::quarantine::kept_replicas(&disk).expect("it can be listed");
    assert_eq!((kept.len(), kept[0].quorum), (1, PARTITION));
    mq_log::Disk::rename(&disk, &kept[0].path, directory).expect("it can be moved back");

    let (_store, found) = reopen(&disk, 2);
    assert!(found.is_empty());
    assert_eq!(disk.names(&kept[0].path).expect("it is there again"), names);
    assert_eq!(deletion::list(&disk).expect("it can be listed"), []);
}

#[test]
fn a_lost_replica_stays_lost_and_readable_after_a_restart() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    append(&mut store, &mut model, 2, &[1, 1]);
    let lost = ReplicaHealth::Lost(mq_types::persist::LostReason::ShorterThanAcknowledged);
    let write = ReplicaWrite { health: Some(lost), commit: Index(2), ..model.write() };
    persist(&mut store, &mut model, &write);
    assert_eq!(store.room_bytes(PARTITION), 0, "nothing can be appended");
    let reader = store.reader(PARTITION).expect("it can be read");
    assert_eq!(reader.read(Offset(0), Offset(1), 10).expect("it is sound").batches.len(), 1);
    drop(store);
    let (store, found) = reopen(&disk.crash(Crash::Machine { seed: 3 }), 2);
    assert_eq!(found[0].health, lost);
    let reader = store.reader(PARTITION).expect("it can be read");
    assert_eq!(read_entries(&reader, Index(2), Index(4)).expect("it is sound"), model.entries);
}

#[test]
fn opening_does_not_read_sealed_segments_below_the_snapshot() {
    let reads_to_open = |rounds: u32| {
        let disk = MemDisk::new();
        let mut store = fresh(&disk);
        let mut model = create(&mut store, PARTITION);
        for _ in 0..rounds {
            append(&mut store, &mut model, 2, &[30; 10]);
        }
        let last = model.last_index();
        let snapshot = Some(Snapshot { index: last, data: "producers".into() });
        persist(
            &mut store,
            &mut model,
            &ReplicaWrite { commit: last, roll: true, snapshot, ..ReplicaWrite::new(PARTITION, replica(1)) },
        );
        append(&mut store, &mut model, 2, &[1]);
        let before = disk.reads();
        let (_, found) = reopen(&crash_process(&disk), 2);
        (disk.reads() - before, found[0].segments.len() as u64)
    };
    let (few_reads, few_segments) = reads_to_open(2);
    let (many_reads, many_segments) = reads_to_open(20);
    assert!(many_segments > few_segments + 100);
    // Per segment: opening the file, its length, and two reads of its header.
    assert_eq!((many_reads - few_reads) / (many_segments - few_segments), 4);
}

#[test]
fn a_log_on_a_real_disk_is_recovered() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    let disk = OsDisk::new(directory.path());
    let mut store = fresh(&disk);
    let mut model = create(&mut store, PARTITION);
    for _ in 0..10 {
        append(&mut store, &mut model, 2, &[1, 0, 300]);
    }
    let cut = ReplicaWrite { entries: model.entries_from(25, 3, &[2, 2]), ..model.write() };
    persist(&mut store, &mut model, &cut);
    let write = ReplicaWrite { commit: Index(20), trim: Some(Trim::Offset(Offset(700))), ..model.write() };
    persist(&mut store, &mut model, &write);
    store.close().expect("nothing fails");
    for shards in [3, 1] {
        let found = found_on(&open(&disk, small_options(shards, 5)));
        let (replica, entries) = &found[&PARTITION];
        model.matches(replica, entries).unwrap_or_else(|error| panic!("{error}"));
    }
}

#[test]
fn a_data_directory_opens_after_two_interrupted_creations_of_a_replica() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    let disk = OsDisk::new(directory.path());
    drop(fresh(&disk));
    for _ in 0..2 {
        disk.create_dir(&partition_dir()).expect("it is new");
        disk.create(&partition_dir().join("00000000000000000002-1.seg")).expect("it is new");
        let (_, found) = reopen(&disk, 2);
        assert!(found.is_empty(), "no record names it");
        assert_eq!(disk.list(Path::new("quorums")).expect("it exists"), []);
    }
}
