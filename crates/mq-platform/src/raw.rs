//! The only file of the project with `unsafe`: a memory map, system calls that our build of rustix lacks, and two
//! calls of the allocator.

use std::fs::File;
use std::io;
use std::ops::Deref;

/// A file mapped into memory.
#[derive(Debug)]
pub struct FileMap {
    map: Option<memmap2::Mmap>,
}

impl FileMap {
    /// Maps a file that is never written to or truncated again.
    pub fn of_sealed(file: &File) -> io::Result<FileMap> {
        if file.metadata()?.len() == 0 {
            return Ok(FileMap { map: None }); // an empty file cannot be mapped
        }
        // SAFETY: a mapped file must not be truncated or changed while it is mapped. Only indexes of sealed segments
        // are mapped. This process never writes to them again, the data directory is locked against other brokers,
        // and removing a file by `unlink` leaves its map intact.
        #[allow(unsafe_code)]
        let map = unsafe { memmap2::Mmap::map(file)? };
        Ok(FileMap { map: Some(map) })
    }
}

impl Deref for FileMap {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.map.as_deref().unwrap_or(&[])
    }
}

/// `sync_file_range` with `SYNC_FILE_RANGE_WRITE`.
#[cfg(target_os = "linux")]
pub(crate) fn write_file_range(file: &File, position: u64, len: usize) -> io::Result<()> {
    let fd = std::os::fd::AsRawFd::as_raw_fd(file);
    let flags = libc::SYNC_FILE_RANGE_WRITE;
    // SAFETY: the call takes no pointers, and `file` keeps the descriptor open.
    #[allow(unsafe_code)]
    let result = unsafe { libc::sync_file_range(fd, position.cast_signed(), len as i64, flags) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// `prctl` with `PR_SET_THP_DISABLE`.
#[cfg(target_os = "linux")]
pub(crate) fn disable_huge_pages(flags: libc::c_ulong) -> io::Result<()> {
    const SET: libc::c_ulong = 1;
    const UNUSED: libc::c_ulong = 0;
    // SAFETY: this option takes no pointers, and all four arguments have the width that the kernel reads.
    #[allow(unsafe_code)]
    let result = unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, SET, flags, UNUSED, UNUSED) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// `ioctl` with `SIOCOUTQ`, which is another name of `TIOCOUTQ`.
#[cfg(target_os = "linux")]
pub(crate) fn send_queue_bytes(socket: std::os::fd::BorrowedFd<'_>) -> io::Result<libc::c_int> {
    let fd = std::os::fd::AsRawFd::as_raw_fd(&socket);
    let mut bytes: libc::c_int = 0;
    // SAFETY: this request writes one `int` through the pointer, and `socket` keeps the descriptor open.
    #[allow(unsafe_code)]
    let result = unsafe { libc::ioctl(fd, libc::TIOCOUTQ, &raw mut bytes) };
    if result == 0 { Ok(bytes) } else { Err(io::Error::last_os_error()) }
}

/// The first value of `getsockopt` with `SO_MEMINFO`, which is `SK_MEMINFO_RMEM_ALLOC`. Unlike `FIONREAD`, it includes the
/// overhead of each packet, as the cgroup's count does.
#[cfg(target_os = "linux")]
pub(crate) fn receive_buffer_bytes(socket: std::os::fd::BorrowedFd<'_>) -> io::Result<u32> {
    let fd = std::os::fd::AsRawFd::as_raw_fd(&socket);
    let mut bytes: u32 = 0;
    let mut length = size_of::<u32>() as libc::socklen_t;
    // SAFETY: the call writes at most `length` bytes through the pointer, and `socket` keeps the descriptor open.
    #[allow(unsafe_code)]
    let result = unsafe {
        libc::getsockopt(fd, libc::SOL_SOCKET, libc::SO_MEMINFO, (&raw mut bytes).cast(), &raw mut length)
    };
    if result == 0 { Ok(bytes) } else { Err(io::Error::last_os_error()) }
}

/// Calls of mimalloc for which its crate has no binding.
#[cfg(target_os = "linux")]
pub(crate) mod allocator {
    use libc::{c_int, c_long};
    use mimalloc as _;

    /// The position of `purge_delay` in `mi_option_t`. Retired options keep theirs.
    const OPTION: c_int = 15;

    // SAFETY: these are the signatures in `mimalloc.h`. The functions check an option's range, and take no pointers.
    #[allow(unsafe_code)]
    unsafe extern "C" {
        safe fn mi_option_set_default(option: c_int, value: c_long);
        safe fn mi_collect(force: bool);
        #[cfg(test)]
        safe fn mi_option_get(option: c_int) -> c_long;
    }

    /// `MIMALLOC_PURGE_DELAY` takes precedence.
    pub(crate) fn set_purge_delay(delay_ms: u16) {
        mi_option_set_default(OPTION, delay_ms.into());
    }

    /// Purges all free pages without the delay.
    pub(crate) fn collect() {
        mi_collect(true);
    }

    #[test]
    fn the_option_is_the_one_with_a_default_of_a_second() {
        assert_eq!(mi_option_get(OPTION), 1_000);
        set_purge_delay(10);
        assert_eq!(mi_option_get(OPTION), 10);
    }
}
