//! The platform of production.

mod memory;
mod process;

use crate::{FileSystem, Footprint, Memory, Platform, ProcessUsage, count_entries, raw};
use rustix::fs::{Advice, AtFlags, FallocateFlags, IFlags, OFlags, SeekFrom, StatxFlags};
use rustix::io::{Errno, ReadWriteFlags};
use rustix::process::{getpid, getpriority_process, setpriority_process};
use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

/// The first Linux version whose `syncfs` reports all failed writes. From 5.8 on it reports those of data, but drops the
/// error of the file system's own `sync_fs`, which commits the journal and flushes the disk.
const SYNCFS_REPORTS_ERRORS_SINCE: (u32, u32) = (5, 17);
const DESCRIPTORS_DIRECTORY: &str = "/proc/self/fd";
const HUGE_PAGES_SETTING: &str = "/sys/kernel/mm/transparent_hugepage/enabled";
/// A flag of `PR_SET_THP_DISABLE`, which Linux rejects before 6.18.
const THP_DISABLE_EXCEPT_ADVISED: libc::c_ulong = 1 << 1;

pub(crate) struct Linux;

impl Platform for Linux {
    fn file_system(&self, file: &File) -> Option<FileSystem> {
        // The numbers are those of <linux/magic.h>.
        match rustix::fs::fstatfs(file).ok()?.f_type as u32 {
            0xEF53 => Some(FileSystem::Ext4),
            0x5846_5342 => Some(FileSystem::Xfs),
            0x9123_683E => Some(FileSystem::Btrfs),
            0x0102_1994 | 0x8584_58F6 => Some(FileSystem::Memory),
            _ => None,
        }
    }

    /// `syncfs` must always flush the disk's write cache and report failed writes. Only ext4 is known to do both: XFS
    /// flushes the cache only when it commits its journal, overlayfs does not report errors of the file system below, and
    /// FUSE does not ask the server to sync.
    fn can_sync_file_system(&self, directory: &File) -> bool {
        self.file_system(directory) == Some(FileSystem::Ext4)
            && kernel_version().is_some_and(|version| version >= SYNCFS_REPORTS_ERRORS_SINCE)
    }

    fn sync_file_system(&self, directory: &File) -> io::Result<()> {
        Ok(rustix::fs::syncfs(directory)?)
    }

    fn start_writeback(&self, file: &File, position: u64, len: usize) -> io::Result<()> {
        match raw::write_file_range(file, position, len) {
            // Some sandboxes lack or forbid the call.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => Ok(()),
            other => other,
        }
    }

    fn preallocate(&self, file: &File, range: Range<u64>) -> io::Result<()> {
        let len = range.end - range.start;
        let allocate = || rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, range.start, len);
        match rustix::io::retry_on_intr(allocate) {
            Err(Errno::OPNOTSUPP) => Ok(()),
            other => Ok(other?),
        }
    }

    fn first_hole(&self, file: &File) -> Option<u64> {
        rustix::fs::seek(file, SeekFrom::Hole(0)).ok()
    }

    fn disable_copy_on_write(&self, file: &File) -> io::Result<()> {
        let flags = rustix::fs::ioctl_getflags(file)?;
        Ok(rustix::fs::ioctl_setflags(file, flags | IFlags::NOCOW)?)
    }

    /// Linux reports the alignment of direct I/O from 6.1 on. Readers still use the page cache, and only ext4 and XFS are
    /// tested with that mixture.
    fn direct_write_flags(&self, file: &File, block_bytes: u64) -> Option<i32> {
        if !matches!(self.file_system(file)?, FileSystem::Ext4 | FileSystem::Xfs) {
            return None;
        }

        let stat = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
        let alignments = [stat.stx_dio_mem_align, stat.stx_dio_offset_align, stat.stx_blksize];
        let fits = |alignment: u32| alignment > 0 && block_bytes.is_multiple_of(alignment.into());
        alignments.into_iter().all(fits).then_some(libc::O_DIRECT)
    }

    /// Only the owner of a file may set the flag. As an argument of `open`, it would make that fail for others.
    fn disable_access_times(&self, file: &File) {
        let flags = rustix::fs::fcntl_getfl(file);
        _ = flags.and_then(|flags| rustix::fs::fcntl_setfl(file, flags | OFlags::NOATIME));
    }

    fn read_cached(&self, file: &File, position: u64, bytes: &mut [u8]) -> usize {
        // Where the file system does not support the flag, the whole range counts as not cached.
        rustix::io::preadv2(file, &mut [IoSliceMut::new(bytes)], position, ReadWriteFlags::NOWAIT)
            .unwrap_or(0)
    }

    fn drop_cached(&self, file: &File, range: Range<u64>) -> io::Result<()> {
        // To the kernel, a length of 0 means the rest of the file.
        let len = NonZeroU64::new(range.end.saturating_sub(range.start).min(i64::MAX as u64));
        let Some(len) = len else { return Ok(()) };
        Ok(rustix::fs::fadvise(file, range.start, Some(len), Advice::DontNeed)?)
    }

    fn disable_read_ahead(&self, file: &File) -> io::Result<()> {
        Ok(rustix::fs::fadvise(file, 0, None, Advice::Random)?)
    }

    fn prefer_huge_pages(&self, map: &memmap2::MmapMut) {
        let _ = map.advise(memmap2::Advice::HugePage);
    }

    /// A sandbox may forbid the call, and the process then merely uses more memory.
    fn restrict_huge_pages(&self) {
        if raw::disable_huge_pages(THP_DISABLE_EXCEPT_ADVISED).is_ok() {
            return;
        }
        let is_on_request =
            fs::read_to_string(HUGE_PAGES_SETTING).is_ok_and(|text| text.contains("[madvise]"));
        if !is_on_request {
            let _ = raw::disable_huge_pages(0);
        }
    }

    fn set_purge_delay(&self, delay_ms: u16) {
        raw::allocator::set_purge_delay(delay_ms);
    }

    fn memory(&self) -> Memory {
        memory::detect(Path::new("/"))
    }

    fn footprint(&self) -> Option<Footprint> {
        static STATISTICS: LazyLock<Option<PathBuf>> =
            LazyLock::new(|| memory::socket_statistics(Path::new("/")));
        let socket_bytes = STATISTICS.as_deref().and_then(memory::socket_bytes).unwrap_or(0);
        Some(Footprint { heap_bytes: process::anonymous_bytes()?, socket_bytes })
    }

    fn release_free_memory(&self) {
        raw::allocator::collect();
    }

    fn process_usage(&self) -> ProcessUsage {
        process::usage()
    }

    fn open_files_count(&self) -> Option<u64> {
        count_entries(Path::new(DESCRIPTORS_DIRECTORY))
    }

    fn short_path(&self, directory: &File) -> Option<PathBuf> {
        Some(Path::new(DESCRIPTORS_DIRECTORY).join(directory.as_raw_fd().to_string()))
    }

    /// A thread inherits the value of the thread that starts it, so the base is that of the main thread. If the call is
    /// refused, the thread is at least as nice already.
    fn lower_thread_priority(&self, niceness: i32) {
        let of_process = getpriority_process(Some(getpid())).unwrap_or(0);
        let _ = setpriority_process(None, of_process + niceness);
    }

    fn limit_unsent_bytes(&self, socket: BorrowedFd<'_>, bytes_max: u32) -> io::Result<()> {
        socket2::SockRef::from(&socket).set_tcp_notsent_lowat(bytes_max)
    }

    fn set_unacknowledged_timeout(&self, socket: BorrowedFd<'_>, timeout: Duration) -> io::Result<()> {
        socket2::SockRef::from(&socket).set_tcp_user_timeout(Some(timeout))
    }

    fn receive_buffer_bytes(&self, socket: BorrowedFd<'_>) -> usize {
        raw::receive_buffer_bytes(socket).map_or(0, |bytes| bytes as usize)
    }

    fn has_unacknowledged_data(&self, socket: BorrowedFd<'_>) -> bool {
        raw::send_queue_bytes(socket).is_ok_and(|bytes| bytes > 0)
    }
}

/// The major and minor version of the running kernel.
fn kernel_version() -> Option<(u32, u32)> {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map_while(|number| number.parse().ok());
    Some((numbers.next()?, numbers.next()?))
}
