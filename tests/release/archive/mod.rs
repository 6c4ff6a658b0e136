//! Backups and tiered topics, with real brokers and real stores. They use the clients of the fixtures.

mod advice;
mod faults;
mod fencing;
mod identifiers;
mod jobs;
mod keys;
mod last_copy;
mod packs;
mod roles;
mod running_clients;
mod schedule;
mod small_disks;
mod standby;
mod standby_faults;
mod stores;
mod ticks;
mod under_load;

use crate::fixtures::brokers::{Clients, cluster_in, wait_until};
use mq_tests::cluster::Cluster;
use std::path::{Path, PathBuf};

/// Brokers with an administrator, small objects, an eager collector, and the store `dir/store`. None runs yet.
fn brokers(dir: &Path, count: usize) -> Cluster {
    let mut brokers = cluster_in(dir, count);
    brokers.add_administrator(dir);
    brokers.set("MQ__STORE__URL", &dir.join("store").to_string_lossy());
    brokers.set("MQ__STORE__OBJECT_BYTES", "1MiB");
    brokers.set("MQ__STORE__COLLECT_INTERVAL", "1s");
    brokers.set("MQ__RETENTION__INTERVAL", "1s");
    brokers.set("MQ__LIMITS__DISK_BALLAST_BYTES", "1MiB");
    brokers
}

/// Kills all brokers, and starts them with empty disks.
fn replace_disks(brokers: &mut Cluster) {
    brokers.kill_all();
    brokers.data_dirs().for_each(|dir| std::fs::remove_dir_all(dir).expect("the directory is ours"));
    brokers.start_all();
}

fn restart(brokers: &mut Cluster) {
    brokers.kill_all();
    brokers.start_all();
}

/// The files below `dir` whose paths have this text.
pub(crate) fn files(dir: &Path, part: &str) -> Vec<PathBuf> {
    let entries = dir.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let mut all =
        Vec::from_iter(entries.flat_map(|path| if path.is_dir() { files(&path, part) } else { vec![path] }));
    all.retain(|path| path.to_string_lossy().contains(part));
    all.sort();
    all
}

/// Those of the [`files`] that contain this text.
pub(crate) fn files_with(dir: &Path, part: &str, text: &str) -> Vec<PathBuf> {
    let mut found = files(dir, part);
    found.retain(|path| {
        std::fs::read(path).is_ok_and(|bytes| bytes.windows(text.len()).any(|it| it == text.as_bytes()))
    });
    found
}

#[track_caller]
pub(crate) fn wait_for_finding(brokers: &Cluster, code: &str, is_wanted: bool) -> String {
    let health = || String::from_utf8_lossy(&brokers.mqctl("cluster health").stdout).into_owned();
    wait_until(health, |said| !said.is_empty() && said.contains(code) == is_wanted)
}

/// The stderr of a command that must succeed.
#[track_caller]
fn remarks(brokers: &Cluster, line: &str) -> String {
    let ran = brokers.mqctl(line);
    let remarks = String::from_utf8_lossy(&ran.stderr).into_owned();
    assert!(ran.status.success(), "{remarks}");
    remarks
}

pub(crate) fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(path).expect("the file exists");
    change(&mut bytes);
    std::fs::write(path, bytes).expect("the file is writable");
}

/// Corrupts the objects that have a record with this text. They keep their size, so only reading that record shows it.
pub(crate) fn corrupt_record(store: &Path, text: &str) {
    let objects = files_with(store, "", text);
    assert!(!objects.is_empty(), "no object has {text:?}");
    for path in objects {
        change(&path, |bytes| {
            let at = bytes.windows(text.len()).position(|window| window == text.as_bytes());
            bytes[at.expect("the file has it")] ^= 1;
        });
    }
}

/// Copies a directory into another one.
fn copy_directory(from: &Path, into: &Path) {
    let copied = std::process::Command::new("cp").arg("-a").arg(from).arg(into).status();
    assert!(copied.expect("cp starts").success());
}
