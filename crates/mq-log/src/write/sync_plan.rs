//! The files and directories that a round must sync. Each gets a sync of its own, and these run concurrently. Where the
//! disk allows it, many files share one sync of the whole file system instead.
//!
//! `round` decides what is synced before what.

use crate::disk::{SyncError, SyncJob};
use crate::{Disk, DiskFile, OpenError, PersistError};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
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
        // There may be fewer threads than files. The disk stores the later files while the first ones are waited for.
        for (path, file) in self.files.iter().skip(1) {
            file.begin_sync().map_err(|source| SyncError { path: path.into(), source })?;
        }
        if !mq_types::planted!("no_sync") {
            disk.sync_together(
                self.files.into_iter().map(|(path, file)| file_sync(path.into(), file)).collect(),
            )?;
        }
        if !mq_types::planted!("no_directory_sync") {
            disk.sync_together(
                self.directories.into_iter().map(|path| directory_sync(disk.clone(), path)).collect(),
            )?;
        }
        Ok(count as u32)
    }
}

fn file_sync(path: PathBuf, file: impl DiskFile) -> SyncJob {
    Box::new(move || file.sync_data().map_err(|source| SyncError { path, source }))
}

fn directory_sync(disk: impl Disk, path: PathBuf) -> SyncJob {
    Box::new(move || disk.sync_dir(&path).map_err(|source| SyncError { path, source }))
}
