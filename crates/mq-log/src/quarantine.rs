//! Whole replicas in `quarantine/`: those that were deleted while they may have had the last copy of records. Only an
//! operator removes them.

use crate::Disk;
use crate::format::paths;
use mq_types::{QuorumId, ReplicaId};
use std::io;
use std::path::{Path, PathBuf};

/// Follows the replica's name, and so tells a whole replica from what a repair has cut off.
const KEPT: &str = ".kept";

/// The directory of a replica in the quarantine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptReplica {
    /// The quorum of the replica.
    pub quorum: QuorumId,
    /// The directory, below the data directory.
    pub path: PathBuf,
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
    let quarantine = Path::new(paths::QUARANTINE);
    match disk.create_dir(quarantine) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        other => other?,
    }
    disk.sync_dir(Path::new(""))?;
    let (taken, stem) = (disk.list(quarantine)?, paths::replica_name(quorum, replica));
    let mut names = (1..=taken.len() + 1).map(|number| format!("{stem}{KEPT}{number}"));
    let free = names.find(|name| taken.iter().all(|entry| entry.name != *name));
    let free = free.expect("there are more names than entries");
    disk.rename(&paths::replica_dir(quorum, replica), &quarantine.join(free))?;
    disk.sync_dir(quarantine)?;
    disk.sync_dir(Path::new(paths::QUORUMS))
}
