//! Plain reads of the real disk.

use std::io;
use std::os::fd::BorrowedFd;

/// A read of up to this many bytes does not ask for the file's length first, which takes as long as a small read.
const UNCHECKED_BYTES_MAX: usize = 64 << 10;

/// How many bytes to allocate for a read. `len_max` may come from a damaged length on the disk.
pub(super) fn bounded_len(file: BorrowedFd<'_>, position: u64, len_max: usize) -> io::Result<usize> {
    // The kernel refuses a read that ends beyond the largest position.
    if len_max <= UNCHECKED_BYTES_MAX && i64::try_from(position.saturating_add(len_max as u64)).is_ok() {
        return Ok(len_max);
    }
    let there = (rustix::fs::fstat(file)?.st_size as u64).saturating_sub(position);
    Ok(len_max.min(usize::try_from(there).unwrap_or(usize::MAX)))
}

/// Reads `wanted` bytes, or those up to the end of the file.
pub(super) fn read(file: BorrowedFd<'_>, position: u64, wanted: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(wanted);
    while bytes.len() < wanted {
        let from = position + bytes.len() as u64;
        let missing = wanted - bytes.len();
        // The buffer's capacity may exceed what was requested. Surplus bytes are cut off below.
        let count = match rustix::io::pread(file, rustix::buffer::spare_capacity(&mut bytes), from) {
            Ok(count) => count,
            Err(rustix::io::Errno::INTR) => continue,
            Err(error) => return Err(error.into()),
        };
        if count == 0 || count >= missing {
            break;
        }
    }
    bytes.truncate(wanted);
    Ok(bytes)
}
