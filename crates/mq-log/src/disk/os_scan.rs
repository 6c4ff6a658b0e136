//! Reads of the real disk that leave nothing new in the page cache.

use rustix::fs::Advice;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::BorrowedFd;

/// Reads only what is in the page cache, up to the first missing page. Returns the number of bytes read.
fn read_cached(file: BorrowedFd<'_>, position: u64, bytes: &mut [u8]) -> usize {
    let into = IoSliceMut::new(bytes);
    let flags = rustix::io::ReadWriteFlags::NOWAIT;
    // Where the file system does not support this, the whole range counts as not cached.
    rustix::io::preadv2(file, &mut [into], position, flags).unwrap_or(0)
}

/// Reads a range and then drops from the page cache everything from the first page on that was not cached before.
pub(super) fn read(file: BorrowedFd<'_>, position: u64, wanted: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; wanted];
    let mut count = read_cached(file, position, &mut bytes);
    let dropped_from = position + count as u64;
    while count < wanted {
        let from = position + count as u64;
        match rustix::io::pread(file, &mut bytes[count..], from) {
            Ok(0) => break,
            Ok(read) => count += read,
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let dropped_bytes = position + count as u64 - dropped_from;
    if let Some(len) = NonZeroU64::new(dropped_bytes) {
        rustix::fs::fadvise(file, dropped_from, Some(len), Advice::DontNeed)?;
    }
    bytes.truncate(count);
    Ok(bytes)
}
