//! Moves the directories of deleted replicas out of `quorums/`.

use crate::format::paths;
use crate::write::allocate::{failed, is_full};
use crate::{Disk, PersistError, ShardStore, quarantine};
use std::io::ErrorKind;
use std::path::Path;

impl<D: Disk> ShardStore<D> {
    /// Moves the directories of deleted replicas to `deleting/` or to the quarantine. Their state records say already
    /// that the replicas are deleted. If the disk is too full for a new name, the directory stays until a later round
    /// or open of the store tries again.
    pub(crate) fn move_deleted_replicas(&mut self) -> Result<(), PersistError> {
        let waiting = std::mem::take(&mut self.directories_to_move);
        let count = waiting.len();
        for ((quorum, replica), is_quarantined) in waiting {
            let from = paths::replica_dir(quorum, replica);
            let (action, moved) = match is_quarantined {
                true => ("move to the quarantine", quarantine::keep_replica(&self.disk, quorum, replica)),
                false => {
                    ("move to deleting/", self.disk.rename(&from, &paths::deleting_dir(quorum, replica)))
                }
            };
            match moved {
                Err(error) if is_full(&error) => {
                    self.directories_to_move.insert((quorum, replica), is_quarantined);
                }
                // A missing directory may be why the replica was lost.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                other => other.map_err(failed(action, &from))?,
            }
        }
        if self.directories_to_move.len() == count {
            return Ok(());
        }
        for directory in [paths::DELETING, paths::QUORUMS] {
            let directory = Path::new(directory);
            self.disk.sync_dir(directory).map_err(failed("sync", directory))?;
        }
        Ok(())
    }
}
