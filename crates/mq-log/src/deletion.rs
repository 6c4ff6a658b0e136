//! Deletion of large files, away from the shards' threads.
//!
//! Freeing a gigabyte takes some file systems a quarter of a second or more, and every sync waits meanwhile. So a
//! shard's thread only moves files to the directory `deleting/`, and the shell calls [`delete_step`] on another thread
//! until nothing is left. The directory is the queue: after a crash, the next process deletes the rest.

use crate::format::paths::{self, ReplicaFile};
use crate::{Disk, DiskFile};
use mq_types::{QuorumId, ReplicaId};
use std::io;
use std::path::Path;

/// The most bytes that one step frees. A sync that comes in between waits for about 10 ms.
const STEP_BYTES_MAX: u64 = 16 << 20;

/// A file or a whole replica in `deleting/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletingItem {
    /// The quorum of the replica.
    pub quorum: QuorumId,
    /// The replica.
    pub replica: ReplicaId,
    /// The file of the replica. `None`: the whole replica is deleted.
    pub(crate) file: Option<ReplicaFile>,
}

impl DeletingItem {
    /// Whether this is a whole replica and not a single file.
    pub fn is_replica(self) -> bool {
        self.file.is_none()
    }
}

/// The result of a [`delete_step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletionProgress {
    /// The number of bytes freed by the step.
    pub freed_bytes: u64,
    /// Whether everything is deleted.
    pub is_done: bool,
}

/// Lists everything that waits in `deleting/`.
pub fn list<D: Disk>(disk: &D) -> io::Result<Vec<DeletingItem>> {
    let entries = match disk.list(Path::new(paths::DELETING)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    Ok(entries.iter().filter_map(|entry| paths::parse_deleting_name(&entry.name)).collect())
}

/// Deletes a part of an item, so that repeated calls delete all of it. A reader that still has a segment open is told
/// that the segment was trimmed.
pub fn delete_step<D: Disk>(disk: &D, item: DeletingItem) -> io::Result<DeletionProgress> {
    let path = paths::deleting_path(item);
    if item.file.is_some() {
        return delete_part(disk, &path, STEP_BYTES_MAX);
    }
    let mut freed_bytes = 0;
    for entry in disk.list(&path)? {
        let progress =
            delete_part(disk, &path.join(&entry.name), STEP_BYTES_MAX.saturating_sub(freed_bytes))?;
        freed_bytes += progress.freed_bytes;
        if !progress.is_done {
            return Ok(DeletionProgress { freed_bytes, is_done: false });
        }
    }
    disk.remove_dir(&path)?;
    disk.sync_dir(Path::new(paths::DELETING))?;
    Ok(DeletionProgress { freed_bytes, is_done: true })
}

/// Deletes a file, or truncates a larger segment by `bytes_max`.
///
/// Only segments are truncated. A reader may have an index mapped into memory, and reading beyond the new end would
/// kill the process. A segment that a backup has hard-linked is not truncated either, since that would truncate the
/// backup.
fn delete_part<D: Disk>(disk: &D, path: &Path, bytes_max: u64) -> io::Result<DeletionProgress> {
    let file = disk.open(path)?;
    let len = file.len_bytes()?;
    let is_segment = path.extension().is_some_and(|extension| extension == "seg");
    if len > bytes_max && is_segment && !file.is_hard_linked()? {
        file.set_len(len - bytes_max)?;
        return Ok(DeletionProgress { freed_bytes: bytes_max, is_done: false });
    }
    drop(file);
    disk.unlink(path)?;
    Ok(DeletionProgress { freed_bytes: len, is_done: true })
}

/// Deletes a directory and its files in one go, without a sync.
pub(crate) fn delete_directory<D: Disk>(disk: &D, dir: &Path) -> io::Result<()> {
    for entry in disk.list(dir)? {
        disk.unlink(&dir.join(&entry.name))?;
    }
    disk.remove_dir(dir)
}

#[cfg(test)]
mod tests {
    use super::{DeletionProgress, delete_part};
    use crate::OsDisk;
    use std::{fs, path::Path};

    #[test]
    fn a_hard_linked_backup_is_not_truncated() {
        let directory = tempfile::tempdir().expect("a directory can be made");
        let (segment, copy) = (directory.path().join("1.seg"), directory.path().join("copy"));
        fs::write(&segment, [7; 300]).expect("it can be written");
        fs::hard_link(&segment, &copy).expect("it can be linked");
        let disk = OsDisk::new(directory.path());
        let progress = delete_part(&disk, Path::new("1.seg"), 100).expect("nothing fails");
        assert_eq!(progress, DeletionProgress { freed_bytes: 300, is_done: true });
        assert_eq!(fs::read(&copy).expect("it is there").len(), 300);
        // Without a hard link it is truncated in steps.
        fs::write(&segment, [7; 300]).expect("it can be written");
        let progress = delete_part(&disk, Path::new("1.seg"), 100).expect("nothing fails");
        assert_eq!(progress, DeletionProgress { freed_bytes: 100, is_done: false });
        assert_eq!(fs::read(&segment).expect("it is there").len(), 200);
    }
}
