//! Interrupts the conversion of format 1 inside every disk operation. The next start must find what recovery finds in
//! the same logs in format 2.

use crate::fixture::*;
use crate::old_format::{convert, downgrade, files};
use crate::scenario::{create, run_until, run_whole, snapshot};
use mq_log::disk::{Crash, Fault};
use mq_log::{Disk, DiskFile, MemDisk, OpenedShard};
use mq_types::persist::{RecoveredReplica, ReplicaWrite, Trim};
use mq_types::{Entry, Index, QuorumId};
use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::Path;

/// With up to this many unsynced changes, every subset of them survives a power cut once. With more, as many are drawn.
const ALL_SUBSETS_CHANGES_MAX: usize = 5;

type Found = BTreeMap<QuorumId, (RecoveredReplica, Vec<Entry>)>;

/// The replicas and their entries, without what a conversion adds, and without the numbers of segments, since recovery
/// skips those that a crashed process has used.
fn found(shards: &[OpenedShard<MemDisk>]) -> Found {
    let mut found = found_on(shards);
    for (replica, _) in found.values_mut() {
        replica.segments.iter_mut().for_each(|segment| segment.number.0 = 0);
        if replica.quorum.is_partition() {
            replica.snapshot = None;
            replica.producer_replay = Default::default();
        }
    }
    found
}

/// Downgrades the disk, and returns what it holds.
fn downgraded(disk: &MemDisk) -> Found {
    let expected = found(&open(&disk.fork(), small_options(2, 90)));
    downgrade(disk);
    expected
}

/// A controller and a trimmed partition with a torn end, a quarantine, and a replica in `trash/`.
fn old_directory() -> (MemDisk, Found) {
    let disk = MemDisk::new();
    let (mut store, mut model) = filled(&disk, 9);
    let commit = model.last_index();
    let trim = Some(Trim::Index(Index(12)));
    let write = ReplicaWrite { commit, trim, ..model.write() };
    persist(&mut store, &mut model, &write);
    append(&mut store, &mut model, 3, &[2]);
    store.persist_round(vec![create(CONTROLLER, 2, snapshot(1))]).expect("nothing fails");
    let disk = crash_process(&disk);
    let newest = partition_files(&disk, ".seg").pop().expect("there are several");
    let (end, bytes) = (frames_end(&disk, &newest) as usize, bytes_of(&disk, &newest));
    disk.damage(&newest, |bytes| bytes.splice(end.., [7; 30]).for_each(drop)).expect("it exists");
    for parent in ["trash", "quarantine"] {
        let directory = Path::new(parent).join(format!("1025-{}", replica(3)));
        disk.create_dir(Path::new(parent)).and_then(|()| disk.create_dir(&directory)).expect("it is new");
        let file =
            disk.create(&directory.join(newest.file_name().expect("it has a name"))).expect("it is new");
        file.write_at(0, &mut [IoSlice::new(&bytes)]).expect("it is writable");
    }
    disk.sync_all().expect("nothing fails");
    let expected = downgraded(&disk);
    assert!(expected[&PARTITION].0.start.base_offset.0 > 0 && expected[&PARTITION].0.segments.len() > 3);
    (disk, expected)
}

/// Starts, cuts the power, and starts again.
fn check_next_start(disk: &MemDisk, expected: &Found, context: &str) {
    let shards = convert(disk).unwrap_or_else(|error| panic!("{context}: {error}"));
    assert_eq!(found(&shards), *expected, "{context}");
    let disk = disk.crash_keeping([]);
    let shards = mq_log::open(disk.clone(), small_options(1, 91));
    let shards = shards.unwrap_or_else(|error| panic!("{context}, again: {error}"));
    assert_eq!(found(&shards), *expected, "{context}, again");
    let mut replicas = shards[0].recovered.iter();
    assert!(replicas.all(|replica| replica.snapshot.is_some()), "{context}: a snapshot is missing");
    for (path, bytes) in files(&disk, Path::new("")) {
        let name = path.to_string_lossy();
        let is_old = name.ends_with(".seg") && !name.starts_with("deleting") && bytes.get(64) == Some(&1);
        let is_left = name.ends_with(".new") || name.starts_with("trash") || name == "converting";
        assert!(!is_old && !is_left, "{context}: {name} is left");
    }
}

/// The directory after a conversion that has met this fault, for each of its operations.
fn interrupted(disk: &MemDisk, fault: Fault) -> impl Iterator<Item = (u64, MemDisk)> {
    let whole = disk.fork();
    convert(&whole).expect("nothing fails");
    let steps = whole.operations() - disk.operations();
    assert!(steps > 60, "the conversion has only {steps} operations");
    (0..steps).map(move |step| {
        let disk = disk.fork();
        disk.plan_fault(disk.operations() + step, fault);
        assert!(convert(&disk).is_err(), "{fault:?} in step {step} is not reported");
        (step, disk)
    })
}

#[test]
fn a_power_cut_at_any_operation_of_a_conversion_loses_nothing() {
    let (disk, expected) = old_directory();
    for (step, disk) in interrupted(&disk, Fault::Stop) {
        let unsynced = disk.unsynced();
        for bits in 0..1 << unsynced.len().min(ALL_SUBSETS_CHANGES_MAX) {
            let kept = unsynced.iter().enumerate().filter(|(at, _)| bits >> at & 1 == 1);
            let crashed = match unsynced.len() {
                0..=ALL_SUBSETS_CHANGES_MAX => disk.fork().crash_keeping(kept.map(|(_, change)| change)),
                _ => disk.fork().crash(Crash::Machine { seed: step << 8 | bits }),
            };
            check_next_start(&crashed, &expected, &format!("step {step}, subset {bits}"));
        }
    }
}

#[test]
fn a_kill_a_full_disk_or_an_error_at_any_operation_of_a_conversion_loses_nothing() {
    let (disk, expected) = old_directory();
    for fault in [Fault::Stop, Fault::Full, Fault::Io] {
        for (step, disk) in interrupted(&disk, fault) {
            // A failed sync leaves bytes that can be read and are never durable, until the machine restarts.
            let crash = if fault == Fault::Io { Crash::Machine { seed: step } } else { Crash::Process };
            check_next_start(&disk.crash(crash), &expected, &format!("{fault:?} in step {step}"));
        }
    }
}

#[test]
fn a_power_cut_in_the_start_after_a_kill_loses_nothing() {
    let (disk, expected) = old_directory();
    for (step, disk) in interrupted(&disk, Fault::Stop) {
        let killed = crash_process(&disk);
        for second_step in [0, 2, 4, 6, 8, 12, 20] {
            let disk = killed.fork();
            disk.plan_fault(disk.operations() + second_step, Fault::Stop);
            drop(convert(&disk));
            let crashed = disk.crash(Crash::Machine { seed: step << 8 | second_step });
            check_next_start(&crashed, &expected, &format!("steps {step} and {second_step}"));
        }
    }
}

#[test]
fn whatever_a_crash_of_the_old_broker_has_left_is_converted() {
    for operation in 0..run_whole([1, 2, 1]).0.operations() {
        for crash in [Crash::Process, Crash::Machine { seed: operation }] {
            let disk = run_until(operation, [1, 2, 1]).0.crash(crash);
            let expected = downgraded(&disk);
            let shards = convert(&disk).unwrap_or_else(|error| panic!("operation {operation}: {error}"));
            assert_eq!(found(&shards), expected, "operation {operation}, {crash:?}");
        }
    }
}
