//! Notices files that another program has deleted, moved or replaced.
//!
//! Writes and syncs of such a file still succeed, but the next start does not find what they stored. So the files that
//! a round relies on are looked up by name first, at most once in an interval. A log that is not written costs nothing.

use crate::format::paths::{self, ReplicaFile};
use crate::log::closed_log::LogSlot;
use crate::shard_store::{PersistError, Replica, ShardStore};
use crate::{Disk, DiskFile};
use mq_types::QuorumId;
use mq_types::persist::ReplicaWrite;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;

/// For how long files that were found count as present, in ms.
const INTERVAL_MS: u64 = 5_000;

/// Which files of a store were found in the current interval.
#[derive(Debug, Default)]
pub struct FileChecks {
    /// When the state logs were found, which begins an interval.
    began_at_ms: Option<u64>,
    /// The quorums whose segments were found since.
    checked: BTreeSet<QuorumId>,
}

impl FileChecks {
    /// To be called before a round with these writes.
    ///
    /// # Errors
    /// A state log, the journal, or a segment of a log to be written, is gone or replaced. The process must end.
    pub fn before_round<'a, D: Disk>(
        &mut self,
        store: &ShardStore<D>,
        writes: impl IntoIterator<Item = &'a ReplicaWrite>,
        now_ms: u64,
    ) -> Result<(), PersistError> {
        if self.began_at_ms.is_none_or(|began_at_ms| now_ms >= began_at_ms + INTERVAL_MS) {
            let state_log = &store.state_log;
            for (copy, path) in state_log.copies().iter().zip(state_log.paths()) {
                check_open_file(copy, path, state_log.len_bytes())?;
            }
            if let Some(journal) = store.journal.open() {
                check_open_file(&journal.file, &journal.path, journal.len_bytes())?;
            }
            self.began_at_ms = Some(now_ms);
            self.checked.clear();
        }
        // Deleting a replica needs none of its files.
        for write in writes.into_iter().filter(|write| !write.delete) {
            if self.checked.insert(write.quorum)
                && let Some(replica) = store.replicas.get(&write.quorum)
            {
                check_replica(&store.disk, replica)?;
            }
        }
        Ok(())
    }
}

fn check_replica<D: Disk>(disk: &D, replica: &Replica<D>) -> Result<(), PersistError> {
    match &replica.log {
        LogSlot::Open(log) => {
            let active = &log.active;
            check_open_file(&active.file, &log.active_path(), active.position - active.unwritten_bytes())?;
        }
        LogSlot::Closed(_) => {} // the round is about to open the active segment by name
        LogSlot::Lost => return Ok(()),
    }
    let Some((_, sealed @ [_, ..])) = replica.state.segments.split_last() else { return Ok(()) };
    let dir = paths::replica_dir(replica.state.quorum, replica.state.replica);
    // An error, such as a lack of descriptors, does not show that a segment is gone.
    let Ok(entries) = disk.list(&dir) else { return Ok(()) };
    for segment in sealed {
        let name = ReplicaFile::Segment { first_index: segment.first_index, number: segment.number }.name();
        if entries.binary_search_by(|entry| entry.name.cmp(&name)).is_err() {
            return Err(changed_by_others(&dir.join(name), "deleted or moved"));
        }
    }
    Ok(())
}

fn check_open_file(file: &impl DiskFile, path: &Path, len_min: u64) -> Result<(), PersistError> {
    match file.is_replaced(len_min) {
        Ok(true) => Err(changed_by_others(path, "replaced or shortened")),
        Err(error) if is_gone(&error) => Err(changed_by_others(path, "deleted or moved")),
        // Another error does not show that the file is gone. If the disk has failed, the round will report that.
        Ok(false) | Err(_) => Ok(()),
    }
}

pub(crate) fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

pub(crate) fn changed_by_others(path: &Path, how: &str) -> PersistError {
    let source = io::Error::other(format!("it was {how} while the broker was running"));
    PersistError::Io { action: "find", path: path.to_owned(), source }
}
