//! A pool of file descriptors that all logs share, so that a broker can have more logs than the system lets it open
//! files.
//!
//! Every log keeps two files open. When a file needs a descriptor and the pool is full, an idle file is closed. That
//! file opens itself again when it is used next. The pool picks the file to close by the clock algorithm.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// A file whose descriptor can be closed while the file is idle.
pub(super) trait Closable {
    /// Closes the descriptor, unless the file is in use or was used since the last call. Returns whether it was
    /// closed.
    fn close_if_idle(&self) -> bool;
}

/// The open files of all disks of a process.
#[derive(Debug)]
pub(super) struct DescriptorPool<F> {
    /// The number of open files above which idle ones are closed.
    files_max: usize,
    table: Mutex<Table<F>>,
}

#[derive(Debug)]
struct Table<F> {
    open: BTreeMap<u64, Weak<F>>,
    next_number: u64,
    /// The file that was asked last to close. The next search starts after it, so that every file is asked in order.
    clock_hand: u64,
    /// See [`DescriptorPool::has_run_out`].
    has_run_out: bool,
}

impl<F: Closable> DescriptorPool<F> {
    pub(super) fn new(files_max: usize) -> DescriptorPool<F> {
        let table = Table { open: BTreeMap::new(), next_number: 0, clock_hand: 0, has_run_out: false };
        DescriptorPool { files_max, table: Mutex::new(table) }
    }

    pub(super) fn files_max(&self) -> usize {
        self.files_max
    }

    /// Whether a file had to be closed because the system had no descriptor left, since the last
    /// [`DescriptorPool::close_unused`]. The pool may then have far fewer descriptors than its limit.
    pub(super) fn has_run_out(&self) -> bool {
        self.table().has_run_out
    }

    /// Runs `open`, which needs a descriptor. Closes idle files first if too many are open, and when the system has
    /// no descriptor left. So `open` fails for want of a descriptor only when no file is idle.
    pub(super) fn open<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        while self.open_count() >= self.files_max && self.close_idle() {}
        loop {
            match open() {
                Err(error) if is_out_of_descriptors(&error) && self.close_idle() => {
                    self.table().has_run_out = true;
                }
                other => return other,
            }
        }
    }

    /// Registers an open file. Returns its number for [`DescriptorPool::remove`].
    pub(super) fn add(&self, file: &Arc<F>) -> u64 {
        let mut table = self.table();
        let number = table.next_number;
        table.next_number += 1;
        table.open.insert(number, Arc::downgrade(file));
        number
    }

    /// Unregisters a file that was closed.
    pub(super) fn remove(&self, number: u64) {
        self.table().open.remove(&number);
    }

    /// Asks each file once to close, as long as more than `kept_count` are open.
    pub(super) fn close_unused(&self, kept_count: usize) {
        self.table().has_run_out = false;
        for _ in (0..self.open_count()).take_while(|_| self.open_count() > kept_count) {
            self.ask_next();
        }
    }

    /// Closes one idle file. Returns false if all are in use.
    fn close_idle(&self) -> bool {
        // The first request only clears the mark that a file was used recently, so ask every file twice.
        (0..2 * self.open_count()).any(|_| self.ask_next())
    }

    /// Returns whether the next file has closed.
    fn ask_next(&self) -> bool {
        // Do not hold the lock while a file closes: closing may need a sync.
        let file = self.table().next();
        file.is_some_and(|file| file.close_if_idle())
    }

    fn open_count(&self) -> usize {
        self.table().open.len()
    }

    fn table(&self) -> MutexGuard<'_, Table<F>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<F> Table<F> {
    /// The next file in clock order. `None` if that file is being dropped right now.
    fn next(&mut self) -> Option<Arc<F>> {
        let after_hand = self.open.range(self.clock_hand + 1..).next();
        let (number, file) = after_hand.or_else(|| self.open.first_key_value())?;
        self.clock_hand = *number;
        file.upgrade()
    }
}

/// Whether `open` failed because the process or the system has too many open files.
fn is_out_of_descriptors(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

#[cfg(test)]
mod tests;
