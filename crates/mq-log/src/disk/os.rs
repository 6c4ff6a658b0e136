//! The real disk: files below one directory, accessed by plain system calls.

use super::descriptor_pool::DescriptorPool;
use super::os_file::{Mode, OsFile, PooledFile, Uncounted};
use super::os_sync_threads::SyncThreads;
use super::{Capacity, DirEntry, Disk, SyncError, SyncJob, os_space};
use mq_platform::{FileSystem, platform};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A sync keeps a descriptor in use, and a round fails if it can neither get one nor close an idle file. So each sync thread
/// needs this many files of the limit on open files.
const FILES_PER_SYNC_THREAD_COUNT: usize = 8;

/// A directory of the file system, used as a disk.
#[derive(Clone, Debug)]
pub struct OsDisk {
    root: Arc<PathBuf>,
    writable: bool,
    /// The root directory, opened before this disk's writer wrote anything: `syncfs` reports a failed write once to
    /// each handle that was open at the time.
    root_handle: Arc<io::Result<File>>,
    /// Whether `syncfs` is allowed, and guarantees as much as a sync of every file.
    can_sync_all: bool,
    /// The open files, shared with the disks of all writers.
    descriptors: Arc<DescriptorPool<PooledFile>>,
    /// Shared with the disks of all writers.
    sync_threads: Arc<SyncThreads>,
    /// Shared with the disks of all writers.
    uncounted: Uncounted,
    /// The user and group that own new files and directories. `None`: this process's user.
    owner: Option<(u32, u32)>,
}

impl OsDisk {
    /// Opens this directory, which must exist.
    pub fn new(root: impl Into<PathBuf>) -> OsDisk {
        OsDisk::with_open_files_max(root, usize::MAX)
    }

    /// Opens this directory with a limit on open files. Idle files are closed to keep the limit, and opened again
    /// when they are used. The limit is exceeded only while no file is idle.
    pub fn with_open_files_max(root: impl Into<PathBuf>, files_max: usize) -> OsDisk {
        OsDisk::open_root(root.into(), true, Arc::new(DescriptorPool::new(files_max)))
    }

    /// Opens this directory for reading only. Every change fails with `PermissionDenied`.
    pub fn read_only(root: impl Into<PathBuf>) -> OsDisk {
        OsDisk::open_root(root.into(), false, Arc::new(DescriptorPool::new(usize::MAX)))
    }

    /// Whether the file system is in memory, where a sync succeeds and keeps nothing over a reboot.
    pub fn is_in_memory(&self) -> bool {
        matches!(&*self.root_handle, Ok(root) if platform().file_system(root) == Some(FileSystem::Memory))
    }

    fn open_root(root: PathBuf, writable: bool, descriptors: Arc<DescriptorPool<PooledFile>>) -> OsDisk {
        let root_handle = descriptors.open(|| File::open(&root));
        let can_sync_all = root_handle.as_ref().is_ok_and(|root| platform().can_sync_file_system(root));
        let uncounted = root_handle.as_ref().is_ok_and(os_space::is_on_btrfs).then(Arc::default);
        let (root, root_handle) = (Arc::new(root), Arc::new(root_handle));
        let sync_threads = SyncThreads::new(0);
        OsDisk {
            root,
            writable,
            root_handle,
            can_sync_all,
            descriptors,
            sync_threads,
            uncounted,
            owner: None,
        }
    }

    /// Opens this directory for an offline tool, which may run as another user than the broker. New files are given
    /// to the owner of the directory; otherwise the broker could not open them.
    pub fn for_tool(root: impl Into<PathBuf>) -> io::Result<OsDisk> {
        let disk = OsDisk::new(root);
        let owner = fs::metadata(disk.root())?;
        Ok(OsDisk { owner: Some((owner.uid(), owner.gid())), ..disk })
    }

    /// Sets whether one `syncfs` may replace the syncs of many files, where that is safe. By default it may.
    pub fn allow_syncfs(self, is_allowed: bool) -> OsDisk {
        OsDisk { can_sync_all: self.can_sync_all && is_allowed, ..self }
    }

    /// Lets up to this many threads help with [`Disk::sync_together`], or fewer under a low limit on open files. By default
    /// there are none.
    pub fn with_sync_threads(self, count: usize) -> OsDisk {
        let count = count.min(self.descriptors.files_max() / FILES_PER_SYNC_THREAD_COUNT);
        OsDisk { sync_threads: SyncThreads::new(count), ..self }
    }

    /// Gives a new file or directory to the configured owner.
    fn give_to_owner(&self, path: &Path) -> io::Result<()> {
        let Some((user, group)) = self.owner else { return Ok(()) };
        let made = fs::metadata(path)?;
        if (made.uid(), made.gid()) == (user, group) {
            return Ok(()); // what changes nothing may be forbidden all the same
        }
        std::os::unix::fs::chown(path, Some(user), Some(group))
    }

    /// Closes the files that nobody has used since the last call, until only `kept_count` are open. May take long, since
    /// changed files are synced first.
    pub fn close_unused_files(&self, kept_count: usize) {
        self.descriptors.close_unused(kept_count);
    }

    /// The root directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    fn reported_capacity(&self) -> io::Result<Capacity> {
        let stats = rustix::fs::statvfs(&*self.root)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize);
        Ok(Capacity { available_bytes: bytes(stats.f_bavail), total_bytes: bytes(stats.f_blocks) })
    }

    fn writable_path(&self, path: &Path) -> io::Result<PathBuf> {
        if !self.writable {
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "this disk was opened for reading only",
            ));
        }
        Ok(self.root.join(path))
    }
}

impl Disk for OsDisk {
    type File = OsFile;

    fn create(&self, path: &Path) -> io::Result<OsFile> {
        let path = self.writable_path(path)?;
        let file = OsFile::create(&self.descriptors, &self.uncounted, &path)?;
        self.give_to_owner(&path)?;
        Ok(file)
    }

    fn open(&self, path: &Path) -> io::Result<OsFile> {
        OsFile::open(&self.descriptors, &self.uncounted, &self.root.join(path), self.writable, Mode::Cached)
    }

    fn open_for_scan(&self, path: &Path) -> io::Result<OsFile> {
        OsFile::open(&self.descriptors, &self.uncounted, &self.root.join(path), self.writable, Mode::Scan)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(self.writable_path(from)?, self.writable_path(to)?)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(self.writable_path(path)?)
    }

    fn capacity(&self) -> io::Result<Capacity> {
        let reported = self.reported_capacity()?;
        if !self.uncounted.as_ref().is_some_and(|it| it.take_if_excessive(reported.available_bytes)) {
            return Ok(reported);
        }
        // A failed write is reported to each handle, so a new one takes that report from no writer.
        if let Ok(root) = self.descriptors.open(|| File::open(&*self.root)) {
            let _ = platform().sync_file_system(&root);
        }
        self.reported_capacity()
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        let directory = self.root.join(directory);
        for entry in self.descriptors.open(|| fs::read_dir(&directory))? {
            let entry = entry?;
            // mq creates no names that are not UTF-8. With replacement characters, such a name matches none of ours.
            let name = entry.file_name().to_string_lossy().into_owned();
            entries.push(DirEntry { name, is_dir: entry.file_type()?.is_dir() });
        }
        entries.sort();
        Ok(entries)
    }

    fn create_dir(&self, directory: &Path) -> io::Result<()> {
        let directory = self.writable_path(directory)?;
        fs::create_dir(&directory)?;
        self.give_to_owner(&directory)
    }

    fn remove_dir(&self, directory: &Path) -> io::Result<()> {
        fs::remove_dir(self.writable_path(directory)?)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        let directory = self.writable_path(directory)?;
        self.descriptors.open(|| File::open(&directory))?.sync_all()
    }

    fn sync_all(&self) -> io::Result<()> {
        match &*self.root_handle {
            Ok(root) => platform().sync_file_system(root),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        }
    }

    fn can_sync_all(&self) -> bool {
        self.can_sync_all
    }

    fn sync_together(&self, syncs: Vec<SyncJob>) -> Result<(), SyncError> {
        if self.descriptors.has_run_out() {
            // One after the other, the syncs need only a single descriptor.
            return syncs.into_iter().try_for_each(|sync| sync());
        }
        self.sync_threads.run(syncs)
    }

    fn side_by_side<J: Send, T: Send>(&self, jobs: Vec<J>, run: impl Fn(J) -> T + Sync) -> Vec<T> {
        if jobs.len() < 2 {
            return jobs.into_iter().map(run).collect();
        }
        std::thread::scope(|scope| {
            let threads = Vec::from_iter(jobs.into_iter().map(|job| scope.spawn(|| run(job))));
            threads.into_iter().map(|thread| thread.join().expect("no job panics")).collect()
        })
    }

    fn for_writer(&self) -> OsDisk {
        let disk = OsDisk::open_root(self.root.to_path_buf(), self.writable, Arc::clone(&self.descriptors));
        let sync_threads = Arc::clone(&self.sync_threads);
        let uncounted = self.uncounted.clone();
        OsDisk { owner: self.owner, sync_threads, uncounted, ..disk }.allow_syncfs(self.can_sync_all)
    }
}
