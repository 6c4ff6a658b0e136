//! Recovery step 9: removes the files that the new state logs have made needless.
//!
//! A file that was moved away, and put back after a start without it, is unlisted like one that a crash has left. But it may
//! hold the only copy of its data. So a file is deleted only if a crash explains it, and otherwise goes to the quarantine.

use crate::deletion;
use crate::disk::{DirEntry, Disk};
use crate::format::paths::{self, ReplicaFile};
use crate::quarantine::{self, KeptFile};
use crate::recovery::replica_recovery::ReopenedReplica;
use crate::recovery::state_recovery::FoundState;
use crate::recovery::{OpenError, Reopened, io_failed, leftovers, sync};
use mq_types::persist::ReplicaHealth;
use mq_types::{QuorumId, ReplicaId};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

const QUARANTINING: &str = "move to the quarantine";

/// Returns the files that have gone to the quarantine.
pub(super) fn run<D: Disk>(
    disk: &D,
    state: &FoundState,
    present: &BTreeSet<(QuorumId, ReplicaId)>,
    replicas: &Reopened<D>,
) -> Result<Vec<KeptFile>, OpenError> {
    let mut clean_up = CleanUp { disk, kept: Vec::new() };
    clean_up.remove_old_state(state)?;
    clean_up.remove_from_replicas(present, replicas)?;
    Ok(clean_up.kept)
}

struct CleanUp<'a, D> {
    disk: &'a D,
    kept: Vec<KeptFile>,
}

impl<D: Disk> CleanUp<'_, D> {
    /// Removes the journals, and then the old state logs. So no crash leaves a journal without the state logs of its set,
    /// and such a journal is known to have been put back.
    fn remove_old_state(&mut self, state: &FoundState) -> Result<(), OpenError> {
        let journals = state.journals.iter().map(|(shard, name)| paths::state_dir(*shard).join(name.name()));
        let journals = Vec::from_iter(journals);
        self.remove_durably(&journals, state)?;

        // An old set that reappeared after a crash could stand in for a newer one that has become corrupt.
        let state_logs = Vec::from_iter(state.files.iter().filter(|path| !journals.contains(path)).cloned());
        self.remove_durably(&state_logs, state)
    }

    fn remove_durably(&mut self, files: &[PathBuf], state: &FoundState) -> Result<(), OpenError> {
        if files.is_empty() {
            return Ok(());
        }
        for path in files {
            if state.bad_files.contains(path) {
                self.keep(path)?;
            } else {
                self.disk.unlink(path).map_err(io_failed("remove", path))?;
            }
        }
        state.directories.iter().try_for_each(|directory| sync(self.disk, directory))
    }

    /// Removes the files and directories that no record lists. Interrupted rounds leave them behind, and so do replicas that
    /// were deleted or whose creation was interrupted.
    fn remove_from_replicas(
        &mut self,
        present: &BTreeSet<(QuorumId, ReplicaId)>,
        replicas: &Reopened<D>,
    ) -> Result<(), OpenError> {
        let disk = self.disk;
        let mut has_changed = false;
        for &(quorum, replica) in present {
            let dir = paths::replica_dir(quorum, replica);
            match replicas.get(&(quorum, replica)) {
                Some(reopened) if reopened.state.health != ReplicaHealth::Deleted => {
                    self.remove_unlisted(&dir, reopened)?;
                }
                Some(reopened) if reopened.state.is_quarantined => {
                    quarantine::keep_replica(disk, quorum, replica).map_err(io_failed(QUARANTINING, &dir))?;
                }
                Some(_) => {
                    let new_path = paths::deleting_dir(quorum, replica);
                    disk.rename(&dir, &new_path).map_err(io_failed("move to deleting/", &dir))?;
                    has_changed = true;
                }
                None if !leftovers::is_unused_replica(disk, &dir).map_err(io_failed("read", &dir))? => {
                    self.keep(&dir)?;
                }
                // Deleted at once. A move would fail if `deleting/` still had a directory of this name with files in it.
                None => {
                    deletion::delete_directory(disk, &dir).map_err(io_failed("remove", &dir))?;
                    has_changed = true;
                }
            }
        }
        if has_changed {
            sync(disk, Path::new(paths::DELETING))?;
            sync(disk, Path::new(paths::QUORUMS))?;
        }
        Ok(())
    }

    /// Removes the files that no record lists. If a repair has cut the replica, its quarantine exists, and the files are
    /// moved there instead.
    fn remove_unlisted(&mut self, dir: &Path, reopened: &ReopenedReplica<D>) -> Result<(), OpenError> {
        let ReopenedReplica { state, unlisted_files: unlisted, .. } = reopened;
        if unlisted.is_empty() {
            return Ok(());
        }
        let quarantine = &paths::quarantine_dir(state.quorum, state.replica);
        let cut_off = match self.disk.list(quarantine) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            other => Some(other.map_err(io_failed("list", quarantine))?),
        };

        for entry in unlisted {
            let path = dir.join(&entry.name);
            match &cut_off {
                _ if is_always_kept(entry, reopened) => self.keep(&path)?,
                // A rename would replace the file that an earlier repair has kept.
                Some(cut_off) if cut_off.contains(entry) => self.keep(&path)?,
                Some(_) => {
                    let to = quarantine.join(&entry.name);
                    self.disk.rename(&path, &to).map_err(io_failed(QUARANTINING, &path))?;
                    self.kept.push(KeptFile { from: path, to });
                }
                None if self.is_put_back(&path, entry, reopened).map_err(io_failed("read", &path))? => {
                    self.keep(&path)?;
                }
                None => self.disk.unlink(&path).map_err(io_failed("remove", &path))?,
            }
        }
        if cut_off.is_some() {
            sync(self.disk, quarantine)?;
            sync(self.disk, dir)?;
        }
        Ok(())
    }

    fn is_put_back(&self, path: &Path, entry: &DirEntry, reopened: &ReopenedReplica<D>) -> io::Result<bool> {
        let log = reopened.for_engine.as_ref().expect("only a deleted replica has no description");
        match ReplicaFile::parse(&entry.name) {
            Some(ReplicaFile::Segment { .. }) => leftovers::has_other_history(&self.disk.open(path)?, log),
            Some(ReplicaFile::Snapshot { .. }) => quarantine::was_missing(self.disk, path),
            Some(ReplicaFile::Index { .. }) | None => Ok(false),
        }
    }

    fn keep(&mut self, path: &Path) -> Result<(), OpenError> {
        self.kept.push(quarantine::keep(self.disk, path).map_err(io_failed(QUARANTINING, path))?);
        Ok(())
    }
}

/// Whether an unlisted file is kept whatever it contains.
fn is_always_kept<D: Disk>(entry: &DirEntry, reopened: &ReopenedReplica<D>) -> bool {
    match ReplicaFile::parse(&entry.name) {
        // A log that has lost the first frame of its newest segment goes on without that file.
        Some(ReplicaFile::Segment { .. }) => reopened.state.lost_tail_term.is_some(),
        Some(ReplicaFile::Index { .. } | ReplicaFile::Snapshot { .. }) => false,
        None => true,
    }
}
