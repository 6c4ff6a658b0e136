//! Files that another program deletes or replaces under a store, on the real disk.

use crate::fixture::*;
use mq_log::{FileChecks, OsDisk, PersistError, ShardStore};
use mq_types::persist::{ReplicaWrite, Trim};
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const INTERVAL_MS: u64 = 5_000;

/// A store with a log of several segments, whose files were found at the time 0.
struct Running {
    store: ShardStore<OsDisk>,
    model: Model,
    checks: FileChecks,
    disk: OsDisk,
    parent: TempDir,
}

impl Running {
    fn new(open_files_max: usize) -> Running {
        let parent = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
        fs::create_dir(parent.path().join("data")).expect("it is new");
        let disk = OsDisk::with_open_files_max(parent.path().join("data"), open_files_max);
        let (mut store, mut model) = filled(&disk, 2);
        let roll = ReplicaWrite { roll: true, ..model.write() };
        persist(&mut store, &mut model, &roll);
        append(&mut store, &mut model, 2, &[1]);
        let mut running = Running { store, model, checks: FileChecks::default(), disk, parent };
        running.check(0).expect("nothing has changed");
        running
    }

    fn check(&mut self, now_ms: u64) -> Result<(), PersistError> {
        self.checks.before_round(&self.store, [&self.model.write()], now_ms)
    }

    fn segments(&self) -> Vec<PathBuf> {
        partition_files(&self.disk, ".seg").iter().map(|path| self.disk.root().join(path)).collect()
    }

    fn active_segment(&self) -> PathBuf {
        self.segments().pop().expect("a log has one")
    }

    fn state_log(&self) -> PathBuf {
        let mut files = fs::read_dir(self.disk.root().join("state/0")).expect("it exists");
        files.next().expect("a shard has two").expect("it is readable").path()
    }
}

fn replace_by_copy(path: &Path) -> std::io::Result<()> {
    let bytes = fs::read(path)?;
    fs::remove_file(path)?;
    fs::write(path, bytes)
}

#[test]
fn a_file_that_is_gone_or_replaced_is_noticed_after_the_interval() {
    type Change = fn(&Running) -> std::io::Result<()>;
    let changes: [(&str, &str, Change); 9] = [
        ("state/0", "deleted", |running| fs::remove_dir_all(running.disk.root())),
        ("state/0", "moved", |running| fs::rename(running.disk.root(), running.parent.path().join("old"))),
        ("state/0", "deleted", |running| fs::remove_file(running.state_log())),
        ("state/0", "replaced", |running| replace_by_copy(&running.state_log())),
        (".seg", "deleted", |running| fs::remove_dir_all(running.disk.root().join(partition_dir()))),
        (".seg", "deleted", |running| fs::remove_file(running.active_segment())),
        (".seg", "replaced", |running| replace_by_copy(&running.active_segment())),
        (".seg", "shortened", |running| fs::write(running.active_segment(), "an older copy")),
        ("-1.seg", "deleted", |running| fs::remove_file(&running.segments()[0])),
    ];
    for (file, how, change) in changes {
        let mut running = Running::new(usize::MAX);
        change(&running).expect("it is writable");
        running.check(INTERVAL_MS - 1).expect("most rounds look nothing up");
        let error = running.check(INTERVAL_MS).expect_err(how).to_string();
        assert!(error.contains(file) && error.contains(how), "{file} was {how}: {error}");
    }
}

#[test]
fn an_idle_log_is_checked_before_its_next_write_but_not_before_its_deletion() {
    let mut running = Running::new(usize::MAX);
    fs::remove_file(running.active_segment()).expect("it is writable");
    let delete = ReplicaWrite { delete: true, ..running.model.write() };
    running.checks.before_round(&running.store, [&delete], INTERVAL_MS).expect("the log is not needed");
    running.check(INTERVAL_MS + 1).expect_err("the segment is gone");
}

#[test]
fn trims_hard_links_and_closed_descriptors_are_no_replacement() {
    let mut running = Running::new(1);
    let backup = running.parent.path().join("backup");
    fs::hard_link(running.active_segment(), &backup).expect("it is the same file system");
    running.check(INTERVAL_MS).expect("a second name changes nothing");
    fs::remove_file(backup).expect("it is writable");
    let commit = running.model.last_index();
    let end = running.model.next_offset();
    let trim = ReplicaWrite { commit, trim: Some(Trim::Offset(end)), ..running.model.write() };
    persist(&mut running.store, &mut running.model, &trim);
    assert_eq!(running.segments().len(), 1);
    running.check(2 * INTERVAL_MS).expect("the store itself has removed the segments");
}
