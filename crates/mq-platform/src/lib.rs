//! The calls that only Linux has, and their portable fallbacks.
//!
//! mq runs on Linux in production, but developers also start it on other Unix systems. Every call that those systems lack
//! is a method of [`Platform`], whose default body is the fallback. A fallback may be slower or know less, but must never
//! weaken a sync.
//!
//! Syncs of single files need no method here. The standard library's `File::sync_data` and `File::sync_all` use
//! `F_FULLFSYNC` on macOS, where a plain `fsync` leaves the data in the drive's cache. `clippy.toml` forbids the plain calls.

#[cfg(target_os = "linux")]
mod linux;
mod raw;

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use raw::FileMap;

/// The platform of this process.
#[must_use]
pub fn platform() -> &'static dyn Platform {
    #[cfg(target_os = "linux")]
    if !is_fallback() {
        return &linux::Linux;
    }
    &Portable
}

/// Whether this process uses the fallbacks. In a debug build, the environment variable `PORTABLE_PLATFORM` selects them on
/// Linux too, so that they can be tested there without a second build.
#[must_use]
pub fn is_fallback() -> bool {
    static IS_REQUESTED: std::sync::LazyLock<bool> =
        std::sync::LazyLock::new(|| std::env::var_os("PORTABLE_PLATFORM").is_some());
    !cfg!(target_os = "linux") || (cfg!(debug_assertions) && *IS_REQUESTED)
}

/// The file systems that need special treatment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    /// ext4, or ext2 or ext3, which report the same type.
    Ext4,
    /// XFS.
    Xfs,
    /// btrfs.
    Btrfs,
    /// tmpfs or ramfs, where a sync succeeds and nothing survives a reboot.
    Memory,
}

/// The memory that a process may use, as far as it is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The memory of the machine.
    pub machine_bytes: Option<u64>,
    /// The lowest limit of the process's cgroups, if that is below the machine's memory.
    pub cgroup_bytes: Option<u64>,
}

/// The memory of this process that counts against its limit, and that the kernel cannot reclaim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The resident memory that no file backs.
    pub heap_bytes: u64,
    /// The buffers of sockets, if a cgroup of version 2 charges them to the limit.
    pub socket_bytes: u64,
}

/// The resources that this process uses. A value is `None` if the system does not report it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessUsage {
    /// The resident set, including the pages of mapped files.
    pub resident_bytes: Option<u64>,
    /// The part of the resident set that no file backs, and that the kernel cannot reclaim without swap.
    pub anonymous_bytes: Option<u64>,
    /// The size of the address space.
    pub virtual_bytes: Option<u64>,
    /// The number of threads.
    pub threads_count: Option<u64>,
    /// When the process started, since the Unix epoch.
    pub started_at_seconds: Option<u64>,
}

/// What mq asks of the operating system beyond POSIX.
#[expect(unused_variables, reason = "most fallbacks do nothing, and the names document the parameters")]
pub trait Platform: Sync {
    /// The file system that holds this file, if it is a known one.
    fn file_system(&self, file: &File) -> Option<FileSystem> {
        None
    }

    /// Whether [`Platform::sync_file_system`] guarantees as much as a sync of every file.
    fn can_sync_file_system(&self, directory: &File) -> bool {
        false
    }

    /// Syncs all files of the file system that holds this directory.
    fn sync_file_system(&self, directory: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Lets the disk begin to store a range; with a length of 0, the rest of the file. This makes nothing durable, and waits
    /// for nothing: a wait would take the report of a failed write away from the sync that follows.
    fn start_writeback(&self, file: &File, position: u64, len: usize) -> io::Result<()> {
        Ok(())
    }

    /// Reserves disk space for a range without changing the file's length. Where that is impossible the call succeeds, and
    /// a later write may find the disk full.
    fn preallocate(&self, file: &File, range: Range<u64>) -> io::Result<()> {
        Ok(())
    }

    /// The position of the first hole in a sparse file.
    fn first_hole(&self, file: &File) -> Option<u64> {
        None
    }

    /// Turns copy-on-write off for an empty file, as `chattr +C` does.
    fn disable_copy_on_write(&self, file: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The flags of `open` with which blocks of this size can be written to the file without the page cache.
    fn direct_write_flags(&self, file: &File, block_bytes: u64) -> Option<i32> {
        None
    }

    /// Keeps reads through this descriptor from updating the file's access time, if the process may ask for that. An update
    /// keeps the inode in the kernel's memory until it is written, and a cgroup counts that memory.
    fn disable_access_times(&self, file: &File) {}

    /// Reads only what is in the page cache, up to the first missing page. Returns the number of bytes read.
    fn read_cached(&self, file: &File, position: u64, bytes: &mut [u8]) -> usize {
        0
    }

    /// Drops a range from the page cache.
    fn drop_cached(&self, file: &File, range: Range<u64>) -> io::Result<()> {
        Ok(())
    }

    /// Turns read-ahead off for this descriptor.
    fn disable_read_ahead(&self, file: &File) -> io::Result<()> {
        Ok(())
    }

    /// Asks for huge pages for an anonymous map.
    fn prefer_huge_pages(&self, map: &memmap2::MmapMut) {}

    /// Keeps transparent huge pages out of all memory that has not asked for them. Where the system cannot make that
    /// distinction, the process gets none at all.
    fn restrict_huge_pages(&self) {}

    /// Sets how long mimalloc keeps free pages before it returns them to the system. To be called before threads start.
    fn set_purge_delay(&self, delay_ms: u16) {}

    /// The memory that this process may use.
    fn memory(&self) -> Memory {
        Memory::default()
    }

    /// The memory that this process uses now. This is cheap enough to call ten times a second.
    fn footprint(&self) -> Option<Footprint> {
        None
    }

    /// Makes mimalloc return its free pages to the system now.
    fn release_free_memory(&self) {}

    /// The resources that this process uses now.
    fn process_usage(&self) -> ProcessUsage {
        ProcessUsage::default()
    }

    /// The number of file descriptors that this process has open.
    fn open_files_count(&self) -> Option<u64> {
        count_entries(Path::new("/dev/fd"))
    }

    /// A short path that leads to an open directory, for names with a length limit such as those of Unix sockets.
    fn short_path(&self, directory: &File) -> Option<PathBuf> {
        None
    }

    /// Gives the calling thread a nice value that is `niceness` above that of the process. The fallback does nothing, since
    /// the nice value of POSIX applies to the whole process.
    fn lower_thread_priority(&self, niceness: i32) {}

    /// Whether a TCP connection is known to have data that the other host has not acknowledged yet.
    fn has_unacknowledged_data(&self, socket: BorrowedFd<'_>) -> bool {
        false
    }

    /// The kernel's memory for what a socket has received and the process has not read; 0 if that is unknown.
    fn receive_buffer_bytes(&self, socket: BorrowedFd<'_>) -> usize {
        0
    }

    /// Makes a TCP connection accept no more data while this much has not been sent. Data in flight does not count, so
    /// this does not limit the throughput of a long link.
    fn limit_unsent_bytes(&self, socket: BorrowedFd<'_>, bytes_max: u32) -> io::Result<()> {
        Ok(())
    }

    /// Closes a TCP connection when sent data stays unacknowledged for this long.
    fn set_unacknowledged_timeout(&self, socket: BorrowedFd<'_>, timeout: Duration) -> io::Result<()> {
        Ok(())
    }
}

struct Portable;

impl Platform for Portable {}

fn count_entries(directory: &Path) -> Option<u64> {
    Some(fs::read_dir(directory).ok()?.count() as u64)
}
