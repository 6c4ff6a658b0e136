//! The bytes of a shard that stay in the page cache: those written last, over all logs.
//!
//! Readers mostly read the end of a log. Older bytes would push out everything else that the machine caches, and the
//! kernel would need new memory for every page that is written. If old pages are dropped in time, the same memory is
//! used again and again, which is several times as fast on a virtual machine that gets its memory on demand. Older
//! records are read from the disk. The kernel may keep less or more than this.

use crate::DiskFile;
use std::collections::VecDeque;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// A log hands over the bytes that it has written in ranges of at least this size.
pub(crate) const RANGE_BYTES_MIN: u64 = 1 << 20;
/// The most ranges, since each keeps a file open. Sealed segments hand over what is left of them, however small.
const RANGES_MAX_COUNT: usize = 256;

/// The ranges of all logs that are still in the page cache, oldest first.
#[derive(Debug)]
pub(crate) struct CachedTail<F> {
    /// If the ranges have more bytes than this, the oldest are dropped from the page cache; 0: the kernel decides
    /// alone.
    bytes_max: u64,
    bytes: u64,
    ranges: VecDeque<CachedRange<F>>,
}

/// A range of a segment file.
#[derive(Debug)]
struct CachedRange<F> {
    path: PathBuf,
    file: F,
    range: Range<u64>,
}

impl<F: DiskFile> CachedTail<F> {
    pub(crate) fn new(bytes_max: u64) -> CachedTail<F> {
        CachedTail { bytes_max, bytes: 0, ranges: VecDeque::new() }
    }

    /// Adds a range. It must be durable, since only then can its pages be dropped.
    pub(crate) fn push(&mut self, path: PathBuf, file: F, range: Range<u64>) {
        if self.bytes_max == 0 || range.is_empty() {
            return;
        }
        self.bytes += range.end - range.start;
        self.ranges.push_back(CachedRange { path, file, range });
        while self.bytes > self.bytes_max || self.ranges.len() > RANGES_MAX_COUNT {
            let CachedRange { file, range, .. } =
                self.ranges.pop_front().expect("the bytes are those of the ranges");
            self.bytes -= range.end - range.start;
            // After an error the pages stay in the cache a little longer, which does no harm.
            let _ = file.drop_cached(range);
        }
    }

    /// Closes the files that are deleted: their space is freed only once no handle is open.
    pub(crate) fn forget(&mut self, is_deleted: impl Fn(&Path) -> bool) {
        self.ranges.retain(|cached| !is_deleted(&cached.path));
        self.bytes = self.ranges.iter().map(|cached| cached.range.end - cached.range.start).sum();
    }
}

#[cfg(test)]
mod tests;
