//! The files and directories that a round must sync. A few files are synced one by one, many by one sync of the whole
//! file system.
//!
//! `round` decides what is synced before what.

use crate::{Disk, DiskFile, OpenError, PersistError};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::PathBuf;

/// From this number of files on, the whole file system is synced at once. Each sync of a single file waits for the
/// file system's journal.
const SYNC_ALL_FILES_MIN_COUNT: usize = 16;

/// Whether so many files are synced by one sync of the whole file system.
pub(crate) fn syncs_at_once(disk: &impl Disk, files_count: usize) -> bool {
    files_count >= SYNC_ALL_FILES_MIN_COUNT && disk.can_sync_all()
}

/// The files and directories to sync.
#[derive(Debug)]
pub(crate) struct SyncPlan<F> {
    /// By their paths, which take far less time to compare as strings.
    files: BTreeMap<OsString, F>,
    /// Directories are synced after the files, each of them once.
    directories: BTreeSet<PathBuf>,
}

/// A failed sync.
#[derive(Debug)]
pub(crate) struct SyncError {
    pub(crate) path: PathBuf,
    pub(crate) source: io::Error,
}

impl From<SyncError> for PersistError {
    fn from(SyncError { path, source }: SyncError) -> PersistError {
        PersistError::Io { action: "sync", path, source }
    }
}

impl From<SyncError> for OpenError {
    fn from(SyncError { path, source }: SyncError) -> OpenError {
        OpenError::Io { action: "sync", path, source }
    }
}

impl<F: DiskFile> SyncPlan<F> {
    pub(crate) fn new() -> SyncPlan<F> {
        SyncPlan { files: BTreeMap::new(), directories: BTreeSet::new() }
    }

    pub(crate) fn add_file(&mut self, path: PathBuf, file: F) {
        self.files.insert(path.into(), file);
    }

    pub(crate) fn add_directory(&mut self, path: PathBuf) {
        self.directories.insert(path);
    }

    /// Whether [`SyncPlan::run`] syncs the whole file system.
    pub(crate) fn syncs_file_system(&self, disk: &impl Disk) -> bool {
        syncs_at_once(disk, self.files.len())
    }

    /// Syncs everything, and returns the number of syncs. A failed sync is never repeated.
    pub(crate) fn run<D: Disk<File = F>>(self, disk: &D) -> Result<u32, SyncError> {
        if self.syncs_file_system(disk) {
            if !mq_types::planted!("no_sync") {
                disk.sync_all().map_err(|source| SyncError { path: PathBuf::from("."), source })?;
            }
            return Ok(1);
        }
        let count = self.files.len() + self.directories.len();
        // The disk stores the later files while the first one is waited for.
        for (path, file) in self.files.iter().skip(1) {
            file.begin_sync().map_err(|source| SyncError { path: path.into(), source })?;
        }
        for (path, file) in self.files {
            if mq_types::planted!("no_sync") {
                continue;
            }
            file.sync_data().map_err(|source| SyncError { path: path.into(), source })?;
        }
        for path in self.directories {
            if mq_types::planted!("no_directory_sync") {
                continue;
            }
            disk.sync_dir(&path).map_err(|source| SyncError { path, source })?;
        }
        Ok(count as u32)
    }
}
