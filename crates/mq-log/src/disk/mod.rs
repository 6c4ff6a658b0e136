//! The interface between the log and a disk: a few positional operations, and what each of them guarantees.
//!
//! [`OsDisk`] is the real disk. [`MemDisk`] keeps everything in memory, tracks what is durable, and fails on demand.
//! One conformance suite runs against both.
//!
//! # What is durable when
//!
//! * A file's bytes and length are durable once [`DiskFile::sync_data`] has returned. Before that, a crash of the
//!   machine may keep any part of the written bytes, in any order, torn at block boundaries. Bytes that were never
//!   written read as zeros. A crash of the process alone loses nothing that was written, but makes nothing durable
//!   either.
//! * A directory's entries (created, renamed and removed names) are durable once [`Disk::sync_dir`] of that directory
//!   has returned. Before that, a crash of the machine may lose any of them, each independently.
//! * After a failed sync, the contents of the disk are unknown, and a later sync that succeeds proves nothing. The
//!   caller must give up.
//! * Reads may be served from the page cache. After `sync_data` and [`DiskFile::drop_cached`] they are served from
//!   the disk.
//!
//! Paths are relative to the disk's root.

mod descriptor_pool;
mod mem;
mod mem_bytes;
mod mem_crash;
mod mem_dir;
mod mem_file;
mod os;
mod os_direct;
mod os_file;
mod os_read;
mod os_scan;
mod os_space;
mod os_sync_threads;
mod os_uncounted;

pub use mem::{Fault, MemDisk, MemFile, MemMap};
pub use mem_crash::{ChangedPart, Crash, UnsyncedChange};
pub use mq_platform::FileMap as OsMap;
pub use os::OsDisk;
pub use os_file::OsFile;

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::{Deref, Range};
use std::path::{Path, PathBuf};

/// Direct writes begin and end at multiples of this, in bytes.
pub const DIRECT_BLOCK_BYTES: u64 = 4 << 10;

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The name without the directory.
    pub name: String,
    /// Whether the entry is a directory.
    pub is_dir: bool,
}

/// How much space a disk has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// Free space that this process may use.
    pub available_bytes: u64,
    /// The size of the whole disk.
    pub total_bytes: u64,
}

/// The sync of one file or directory, for [`Disk::sync_together`].
pub type SyncJob = Box<dyn FnOnce() -> Result<(), SyncError> + Send>;

/// A failed sync.
#[derive(Debug)]
pub struct SyncError {
    /// The file or directory.
    pub path: PathBuf,
    /// The disk's error.
    pub source: io::Error,
}

/// A file system below one root directory. The module's documentation says what is durable when.
pub trait Disk: Clone + Debug + Send + Sync + 'static {
    /// An open file.
    type File: DiskFile;

    /// Creates an empty file, open for reading and writing. Fails with `AlreadyExists` if the name is taken.
    fn create(&self, path: &Path) -> io::Result<Self::File>;

    /// Opens a file for reading and writing. Fails with `NotFound` if there is none.
    fn open(&self, path: &Path) -> io::Result<Self::File>;

    /// Opens a file for one sequential scan. Unlike [`Disk::open`], a scan leaves nothing in the page cache that was
    /// not there before.
    fn open_for_scan(&self, path: &Path) -> io::Result<Self::File> {
        self.open(path)
    }

    /// Renames a file or directory atomically. Replaces an existing file or empty directory of the new name, and
    /// fails with `DirectoryNotEmpty` if that directory has entries.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file's name. Reads of open files may continue, and the space is freed when the last one is closed. A
    /// file that was open but idle may fail with `NotFound` from now on.
    fn unlink(&self, path: &Path) -> io::Result<()>;

    /// The free space and the size of the disk.
    fn capacity(&self) -> io::Result<Capacity>;

    /// The entries of a directory, ordered by name. Fails with `NotFound` if there is no such directory.
    fn list(&self, directory: &Path) -> io::Result<Vec<DirEntry>>;

    /// Creates a directory in an existing parent. Fails with `AlreadyExists` if the name is taken.
    fn create_dir(&self, directory: &Path) -> io::Result<()>;

    /// Removes an empty directory.
    fn remove_dir(&self, directory: &Path) -> io::Result<()>;

    /// Makes the entries of this directory durable, but neither those of its subdirectories nor the contents of
    /// files.
    fn sync_dir(&self, directory: &Path) -> io::Result<()>;

    /// Makes the contents of all files and the entries of all directories durable. On a real disk this syncs the
    /// whole file system, other programs' files included, so it pays only when many files need a sync. Allowed only
    /// where [`Disk::can_sync_all`] is true.
    fn sync_all(&self) -> io::Result<()>;

    /// Whether [`Disk::sync_all`] guarantees as much as a sync of every file: the data has left the disk's own write
    /// cache, and a failed write is reported.
    fn can_sync_all(&self) -> bool {
        true
    }

    /// Runs the syncs of different files in any order, or at the same time. Succeeds once all of them have succeeded. After
    /// a failure, the syncs that have not begun are skipped. In both cases, none is still running when this returns.
    fn sync_together(&self, syncs: Vec<SyncJob>) -> Result<(), SyncError> {
        syncs.into_iter().try_for_each(|sync| sync())
    }

    /// Runs jobs that use different files, and returns their results in order. A real disk gives each a thread, so that
    /// their waits overlap.
    fn side_by_side<J: Send, T: Send>(&self, jobs: Vec<J>, run: impl Fn(J) -> T + Sync) -> Vec<T> {
        jobs.into_iter().map(run).collect()
    }

    /// The same disk for one more writer. Every writer that calls [`Disk::sync_all`] needs its own, because the
    /// kernel reports a failed write once per open handle: with a shared handle, another writer might receive the
    /// error.
    fn for_writer(&self) -> Self {
        self.clone()
    }
}

/// An open file of a [`Disk`]. Clones share the same open file.
pub trait DiskFile: Clone + Debug + Send + Sync + 'static {
    /// The bytes of a file mapped into memory.
    type Map: Deref<Target = [u8]> + Debug + Send + Sync + 'static;

    /// Reads up to `len_max` bytes from `position`. Returns fewer only at the end of the file.
    fn read_at(&self, position: u64, len_max: usize) -> io::Result<Vec<u8>>;

    /// Writes all slices one after the other from `position` on, and extends the file where needed.
    fn write_at(&self, position: u64, slices: &mut [IoSlice<'_>]) -> io::Result<()>;

    /// The same file for writes that bypass the page cache, and for nothing else; `None` where that is not possible. They
    /// must be whole blocks of [`DIRECT_BLOCK_BYTES`], and become durable like any other: by a sync of `self`.
    fn open_direct(&self) -> Option<Self> {
        None
    }

    /// Lets the disk begin with what the next sync will wait for. An error counts as that of a sync.
    fn begin_sync(&self) -> io::Result<()> {
        Ok(())
    }

    /// Makes bytes and length durable. Must not be repeated after a failure.
    fn sync_data(&self) -> io::Result<()>;

    /// Allocates space for all bytes below `end`, so that writing them cannot fail with a full disk. The length does
    /// not change. Fails with `StorageFull` if there is no space; nothing has changed then.
    fn allocate(&self, end: u64) -> io::Result<()>;

    /// Like [`DiskFile::allocate`], for a file that is synced again and again while it grows. A file of less than a block
    /// may be extended with zeros, so its readers must expect those.
    fn allocate_for_appends(&self, end: u64) -> io::Result<()> {
        self.allocate(end)
    }

    /// Sets the length and frees space that was allocated beyond it.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// The length in bytes, without space that is only allocated.
    fn len_bytes(&self) -> io::Result<u64>;

    /// Whether the file has more than one name, as backups by hard links create: changing its bytes would change the
    /// backup too.
    fn is_hard_linked(&self) -> io::Result<bool> {
        Ok(false)
    }

    /// Whether the path by which the file was opened names another file now, or one of fewer than `len_min` bytes.
    /// Fails with `NotFound` if the path names nothing. Only another program can bring either about for a file in use.
    fn is_replaced(&self, _len_min: u64) -> io::Result<bool> {
        Ok(false)
    }

    /// Drops this range of the file from the page cache where it is already on the disk, so that the next read comes
    /// from the disk. May drop more of the file than asked.
    fn drop_cached(&self, range: Range<u64>) -> io::Result<()>;

    /// Maps the whole file into memory. Allowed only for files that are never changed again, such as the index of a
    /// sealed segment.
    fn map(&self) -> io::Result<Self::Map>;
}
