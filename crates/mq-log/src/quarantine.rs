//! The directory `quarantine/`, for what may hold the last copy of records: deleted replicas, and files that recovery does
//! not understand. Only an operator removes them.

use crate::Disk;
use crate::format::paths;
use mq_types::{QuorumId, ReplicaId};
use std::io;
use std::path::{Path, PathBuf};

/// Follows the replica's name, and so tells a whole replica from what a repair has cut off.
const KEPT: &str = ".kept";
/// Follows the name of a file that a start did not find.
const MISSING: &str = ".missing";
/// Leaves room for a number within the 255 bytes that file systems allow.
const NAME_BYTES_MAX: usize = 240;

/// The directory of a replica in the quarantine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptReplica {
    /// The quorum of the replica.
    pub quorum: QuorumId,
    /// The directory, below the data directory.
    pub path: PathBuf,
}

/// A file or directory that recovery has moved to the quarantine. Both paths are below the data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptFile {
    /// Where it was found.
    pub from: PathBuf,
    /// Where it is now.
    pub to: PathBuf,
}

/// Lists the whole replicas in the quarantine.
pub fn kept_replicas<D: Disk>(disk: &D) -> io::Result<Vec<KeptReplica>> {
    let quarantine = Path::new(paths::QUARANTINE);
    let entries = match disk.list(quarantine) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let parse = |name: &str| {
        let (quorum, _) = paths::parse_replica_name(name.split_once(KEPT)?.0)?;
        Some(KeptReplica { quorum, path: quarantine.join(name) })
    };
    Ok(entries.iter().filter_map(|entry| parse(&entry.name)).collect())
}

/// Moves the directory of a replica to the quarantine, durably. An earlier directory of the same replica stays.
pub(crate) fn keep_replica<D: Disk>(disk: &D, quorum: QuorumId, replica: ReplicaId) -> io::Result<()> {
    let stem = paths::replica_name(quorum, replica);
    keep_as(disk, &paths::replica_dir(quorum, replica), &|number| format!("{stem}{KEPT}{number}")).map(drop)
}

/// Moves a file or directory to the quarantine, durably, under its path with dashes for slashes.
pub(crate) fn keep<D: Disk>(disk: &D, path: &Path) -> io::Result<KeptFile> {
    let name = flat_name(path);
    let numbered = |number| if number == 1 { name.clone() } else { format!("{name}.{number}") };
    Ok(KeptFile { from: path.to_owned(), to: keep_as(disk, path, &numbered)? })
}

/// Notes durably, by an empty file, that a start has continued without this file. If the file is put back, nothing else
/// may tell it from one that a crash has left.
pub(crate) fn note_missing<D: Disk>(disk: &D, path: &Path) -> io::Result<()> {
    create_quarantine(disk)?;
    match disk.create(&missing_note(path)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        other => drop(other?),
    }
    disk.sync_dir(Path::new(paths::QUARANTINE))
}

/// Whether [`note_missing`] was called for this file.
pub(crate) fn was_missing<D: Disk>(disk: &D, path: &Path) -> io::Result<bool> {
    match disk.open(&missing_note(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        other => other.map(|_| true),
    }
}

fn missing_note(path: &Path) -> PathBuf {
    Path::new(paths::QUARANTINE).join(flat_name(path) + MISSING)
}

fn flat_name(path: &Path) -> String {
    let mut name = path.to_string_lossy().replace('/', "-");
    while name.len() > NAME_BYTES_MAX {
        name.pop();
    }
    name
}

fn create_quarantine<D: Disk>(disk: &D) -> io::Result<()> {
    match disk.create_dir(Path::new(paths::QUARANTINE)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        other => other?,
    }
    disk.sync_dir(Path::new(""))
}

/// Takes the first free name, counting from 1, and returns the new path.
fn keep_as<D: Disk>(disk: &D, path: &Path, name: &dyn Fn(usize) -> String) -> io::Result<PathBuf> {
    let quarantine = Path::new(paths::QUARANTINE);
    create_quarantine(disk)?;

    let taken = disk.list(quarantine)?;
    let free = (1..=taken.len() + 1).map(name).find(|name| taken.iter().all(|entry| entry.name != *name));
    let new_path = quarantine.join(free.expect("there are more names than entries"));
    disk.rename(path, &new_path)?;
    disk.sync_dir(quarantine)?;
    disk.sync_dir(path.parent().expect("the data directory itself is never moved"))?;
    Ok(new_path)
}
