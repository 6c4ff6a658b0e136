//! Which files are closed when the system has no descriptor left.

use super::*;
use rustix::io::Errno;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// A file that closes at the request with this number, and at no other.
struct File {
    closes_at: u32,
    requests: AtomicU32,
}

impl Closable for File {
    fn close_if_idle(&self) -> bool {
        self.requests.fetch_add(1, Relaxed) + 1 == self.closes_at
    }
}

#[test]
fn only_a_lack_of_descriptors_closes_a_file_and_each_is_asked_twice_at_most() {
    for (error, closes_at, is_opened, requests) in [
        (Errno::MFILE, [9, 9, 1], true, [0, 1, 1]),
        (Errno::NFILE, [2, 9, 9], true, [2, 2, 2]),
        (Errno::MFILE, [9, 9, 9], false, [2, 2, 2]),
        (Errno::NOENT, [1, 1, 1], false, [0, 0, 0]),
    ] {
        let pool = DescriptorPool::new(usize::MAX);
        let files = closes_at.map(|closes_at| Arc::new(File { closes_at, requests: AtomicU32::new(0) }));
        for file in &files {
            pool.add(file);
        }
        let first_error = std::cell::Cell::new(Some(error));
        let opened = pool.open(|| first_error.take().map_or(Ok(()), |error| Err(error.into())));
        assert_eq!(
            (opened.is_ok(), files.map(|file| file.requests.load(Relaxed))),
            (is_opened, requests),
            "{error}"
        );

        assert_eq!(pool.has_run_out(), is_opened);
        pool.close_unused(usize::MAX);
        assert!(!pool.has_run_out());
    }
}

#[test]
fn unused_files_are_asked_once_and_only_while_more_than_those_to_keep_are_open() {
    for (kept_count, requests) in [(3, [0; 3]), (2, [1; 3])] {
        let pool = DescriptorPool::new(usize::MAX);
        let files = [9; 3].map(|closes_at| Arc::new(File { closes_at, requests: AtomicU32::new(0) }));
        for file in &files {
            pool.add(file);
        }
        pool.close_unused(kept_count);
        assert_eq!(files.map(|file| file.requests.load(Relaxed)), requests);
    }
}
