//! Each kind of file is moved away, and put back after a start without it. Its data returns or goes to the quarantine.

use crate::fixture::*;
use crate::journal::{Logs, assert_recovers, healths, journal_file, options, power_cut};
use mq_log::disk::{Crash, Fault};
use mq_log::inspect::{Salvage, Salvaged};
use mq_log::{Disk, MemDisk, Options, repair};
use mq_types::persist::{ReplicaHealth, ReplicaWrite, Snapshot};
use std::path::{Path, PathBuf};

const ELSEWHERE: &str = "elsewhere";

/// The disk of a killed broker with two logs, whose newest entries are only in the journal. The first log also has a sealed
/// segment and a snapshot.
fn killed(voters: &[u32]) -> (MemDisk, Vec<Model>) {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 2, voters);
    logs.store.allow_receipts();
    let model = &mut logs.models[0];
    for roll in [false, false, true] {
        let (commit, entries) = (model.last_index(), model.next_entries(2, &[1]));
        let snapshot = roll.then(|| Snapshot { index: commit, data: "queues".into() });
        let write = ReplicaWrite { entries, commit, roll, snapshot, ..model.write() };
        persist(&mut logs.store, model, &write);
    }
    logs.append(&[1]);
    logs.append(&[2]);
    (crash_process(&disk), logs.models)
}

/// Runs `meanwhile` while these files or directories are away.
fn without(disk: &MemDisk, moved: &[PathBuf], meanwhile: impl FnOnce()) {
    let away = |at: usize| PathBuf::from(format!("{ELSEWHERE}{at}"));
    for (at, path) in moved.iter().enumerate() {
        disk.rename(path, &away(at)).expect("it exists");
    }
    meanwhile();
    for (at, path) in moved.iter().enumerate() {
        disk.rename(&away(at), path).expect("it exists");
    }
    disk.sync_all().expect("nothing fails");
}

fn start(disk: &MemDisk) {
    drop(open(disk, Options { fetches_lost_tails: true, ..options(1) }));
}

fn run_repair(disk: &MemDisk) {
    let plan = repair::plan(disk).expect("the state can be read");
    repair::apply(disk.clone(), options(1), &plan).expect("nothing fails");
}

/// All files and directories below this one.
fn paths_below(disk: &MemDisk, dir: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in disk.list(dir).unwrap_or_default() {
        paths.push(dir.join(&entry.name));
        paths.extend(paths_below(disk, &dir.join(&entry.name)));
    }
    paths
}

/// The file in the quarantine that has these bytes.
fn kept_as(disk: &MemDisk, bytes: &[u8]) -> Option<PathBuf> {
    let mut kept = paths_below(disk, Path::new("quarantine")).into_iter();
    kept.find(|path| disk.bytes(path).is_ok_and(|stored| stored == bytes))
}

fn assert_has_all_entries(disk: &MemDisk, models: &[Model], context: &str) {
    let found = found_on(&open(disk, options(1)));
    for model in models {
        let (replica, entries) = &found[&model.quorum];
        assert_eq!((replica.health, entries), (ReplicaHealth::Sound, &model.entries), "{context}");
    }
}

#[test]
fn no_file_or_directory_that_is_put_back_before_a_repair_costs_an_entry_or_a_snapshot() {
    let (killed, models) = killed(&[1]);
    let journal = journal_file(&killed).unwrap();
    let snapshot = partition_files(&killed, ".snap").remove(0);
    let state_copies = ["state/0/1.a", "state/0/1.b"].map(PathBuf::from);
    let mut cases = Vec::from_iter(paths_below(&killed, Path::new("")).into_iter().map(|path| vec![path]));
    cases.extend([state_copies.to_vec(), vec![journal.clone(), state_copies[0].clone()]]);
    assert_eq!(cases.len(), 19, "{cases:?}");

    for moved in cases {
        let disk = killed.fork();
        // A start without any state log is refused.
        without(&disk, &moved, || drop(mq_log::open(disk.clone(), options(1))));
        let context = format!("{moved:?}");

        // A journal waits in the quarantine if a segment was missing. The manual says to move it back.
        if let Some(kept) = kept_as(&disk, &bytes_of(&killed, &journal)) {
            disk.rename(&kept, &journal).unwrap();
        }
        start(&disk);
        run_repair(&disk);

        assert_has_all_entries(&disk, &models, &context);
        let is_used = open(&disk, options(1))[0].recovered[0].snapshot == models[0].snapshot;
        assert!(is_used || kept_as(&disk, &bytes_of(&killed, &snapshot)).is_some(), "{context}");
    }
}

#[test]
fn a_journal_restores_lost_logs_whenever_a_crash_interrupts_that_and_is_reported() {
    let (disk, models) = killed(&[1]);
    let journal = journal_file(&disk).unwrap();
    let bytes = bytes_of(&disk, &journal);
    without(&disk, std::slice::from_ref(&journal), || start(&disk));

    let trial = disk.fork();
    let opened = open(&trial, options(1)).remove(0);
    assert!(opened.restored_logs.iter().eq(models.iter().map(|model| &model.quorum)));
    assert_eq!(Vec::from_iter(opened.kept_files.iter().map(|kept| &kept.from)), [&journal]);
    assert_eq!(kept_as(&trial, &bytes).as_ref(), Some(&opened.kept_files[0].to));

    for operation in disk.operations()..trial.operations() {
        let stopped = disk.fork();
        stopped.plan_fault(operation, Fault::Stop);
        mq_log::open(stopped.clone(), options(1)).unwrap_err();
        let crashed = stopped.crash(Crash::Machine { seed: operation });
        run_repair(&crashed);
        assert_has_all_entries(&crashed, &models, &format!("operation {operation}"));
    }
}

#[test]
fn a_journal_changes_no_log_that_has_continued_without_it() {
    for voters in [&[1][..], &[1, 2, 3]] {
        let (disk, _) = killed(voters);
        let journal = journal_file(&disk).unwrap();
        let bytes = bytes_of(&disk, &journal);
        without(&disk, std::slice::from_ref(&journal), || {
            if voters.len() == 1 { run_repair(&disk) } else { start(&disk) }
        });
        let continued = disk.fork();
        continued.unlink(&journal).unwrap();

        let found = |disk| found_on(&open(disk, Options { fetches_lost_tails: true, ..options(1) }));
        assert_eq!(found(&disk), found(&continued));
        assert!(kept_as(&disk, &bytes).is_some());
    }
}

#[test]
fn the_records_of_a_journal_can_be_rescued_after_a_repair() {
    let (disk, models) = killed(&[1]);
    without(&disk, &[journal_file(&disk).unwrap()], || run_repair(&disk));

    let mut batches_count = 0;
    for segment in ["quorums", "quarantine"].iter().flat_map(|dir| paths_below(&disk, Path::new(dir))) {
        if segment.extension().is_some_and(|ending| ending == "seg") {
            let mut count = |salvaged| batches_count += usize::from(matches!(salvaged, Salvaged::Batch(..)));
            Salvage::new(&disk).read(&segment, &mut count);
        }
    }
    assert_eq!(batches_count, models.iter().map(|model| model.entries.len()).sum());
}

#[test]
fn a_journal_is_kept_even_if_older_state_logs_return_with_it() {
    let (disk, _) = killed(&[1]);
    let (journal, copy) = (journal_file(&disk).unwrap(), PathBuf::from("state/0/1.a"));
    let bytes = bytes_of(&disk, &journal);
    without(&disk, &[journal, copy], || run_repair(&disk));
    start(&disk);
    assert!(kept_as(&disk, &bytes).is_some());
}

#[test]
fn a_segment_that_is_put_back_after_a_repair_is_kept_even_if_the_quarantine_was_cleared() {
    for is_cleared in [false, true] {
        let (disk, _) = killed(&[1]);
        start(&disk);
        let sealed = partition_files(&disk, ".seg").remove(0);
        let bytes = bytes_of(&disk, &sealed);
        without(&disk, std::slice::from_ref(&sealed), || run_repair(&disk));
        if is_cleared {
            disk.rename(Path::new("quarantine"), Path::new(ELSEWHERE)).unwrap();
        }

        assert_eq!(open(&disk, options(1))[0].kept_files[0].from, sealed);
        let kept = kept_as(&disk, &bytes).expect("it has the only copy of its records");

        // Another file of the same name must not replace it.
        if !is_cleared {
            disk.create(&sealed).unwrap();
            start(&disk);
            assert_eq!(bytes_of(&disk, &kept), bytes);
        }
    }
}

#[test]
fn the_directory_of_a_replica_that_was_forgotten_meanwhile_is_kept() {
    let (disk, models) = killed(&[1, 2, 3]);
    start(&disk);
    without(&disk, &[partition_dir()], || {
        let mut store = open(&disk, options(1)).remove(0).store;
        store.persist_round(vec![ReplicaWrite { delete: true, ..models[0].write() }]).unwrap();
        start(&disk);
    });
    assert_eq!(open(&disk, options(1))[0].kept_files[0].from, partition_dir());
}

#[test]
fn the_state_logs_that_remain_without_any_replica_are_kept() {
    let (disk, _) = killed(&[1]);
    drop(open(&disk, options(2)));
    let bytes = bytes_of(&disk, Path::new("state/0/2.a"));
    without(&disk, &["quorums", "state/1"].map(PathBuf::from), || {
        assert_eq!(healths(&disk), []);
    });
    assert!(kept_as(&disk, &bytes).is_some());
}

#[test]
fn a_journal_that_an_interrupted_start_has_left_is_not_kept() {
    let (disk, mut models) = killed(&[1]);
    // The journal still has frames for a segment that is gone.
    let mut logs = Logs { store: open(&disk, options(1)).remove(0).store, models: models.clone() };
    logs.store.allow_journal();
    logs.append(&[1]);
    logs.store.persist_round(vec![ReplicaWrite { delete: true, ..models.remove(1).write() }]).unwrap();
    let disk = power_cut(&disk);
    let trial = disk.fork();
    start(&trial);

    for operation in disk.operations()..trial.operations() {
        let stopped = disk.fork();
        stopped.plan_fault(operation, Fault::Stop);
        mq_log::open(stopped.clone(), options(1)).unwrap_err();
        let power_cuts = (0..3).map(|seed| Crash::Machine { seed: operation * 3 + seed });
        for crash in power_cuts.chain([Crash::Process]) {
            let crashed = stopped.fork().crash(crash);
            assert_recovers(&crashed, 1, &logs.models[..1]);
            assert!(crashed.list(Path::new("quarantine")).is_err(), "operation {operation}, {crash:?}");
        }
    }
}
