//! The ballast: a file that only takes space, to be released when the disk is full.
//!
//! The reserve is enough while only this broker grows. When something else fills the file system to the last byte,
//! elections, trims, deletions and the state log use the space that the ballast gives up, until there is room again.
//!
//! The file is never read, so it needs no sync: after a crash it is made again. On a file system that cannot allocate
//! space ahead, the file holds nothing.

use mq_log::{Disk, DiskFile};
use std::io;
use std::path::Path;

/// The name of the file in the data directory.
const NAME: &str = "ballast";
/// A running broker keeps one part in this many of the ballast. Opening the log writes a little, and a broker that
/// restarts on the full disk must find room for that.
const KEPT_FOR_START_DIVISOR: u64 = 4;

/// The ballast of one disk.
#[derive(Debug)]
pub(crate) struct Ballast<D: Disk> {
    disk: D,
    /// `None` until the file is created.
    file: Option<D::File>,
    /// The full size.
    size_bytes: u64,
    /// The present size.
    held_bytes: u64,
}

impl<D: Disk> Ballast<D> {
    /// Finds the file, if there is one, and cuts it to `size_bytes`.
    pub(crate) fn open(disk: D, size_bytes: u64) -> io::Result<Ballast<D>> {
        let file = match disk.open(Path::new(NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            other => Some(other?),
        };
        let mut held_bytes = 0;
        if let Some(file) = &file {
            held_bytes = file.len_bytes()?.min(size_bytes);
            file.set_len(held_bytes)?;
            // In a copied directory the file may be sparse and hold no space at all.
            if file.allocate(held_bytes).is_err() {
                held_bytes = 0;
                file.set_len(0)?;
            }
        }
        Ok(Ballast { disk, file, size_bytes, held_bytes })
    }

    /// The full size, in bytes.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// The present size, in bytes.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.held_bytes
    }

    /// How many bytes are missing to the full size.
    pub(crate) fn missing_bytes(&self) -> u64 {
        self.size_bytes - self.held_bytes
    }

    /// Grows the file to its full size. After an error its size is unchanged.
    pub(crate) fn refill(&mut self) -> io::Result<()> {
        if self.missing_bytes() == 0 {
            return Ok(());
        }
        let file = match &self.file {
            Some(file) => file.clone(),
            None => self.file.insert(self.disk.create(Path::new(NAME))?).clone(),
        };
        // Two allocations, because btrfs frees the space of one only as a whole. The length tells the next process how
        // much space is held, so it must not grow before the space is allocated.
        let grown = file
            .allocate(self.size_bytes / KEPT_FOR_START_DIVISOR)
            .and_then(|()| file.allocate(self.size_bytes))
            .and_then(|()| file.set_len(self.size_bytes));
        if let Err(error) = grown {
            // A failed allocation may have taken some space.
            file.set_len(self.held_bytes)?;
            return Err(error);
        }
        self.held_bytes = self.size_bytes;
        Ok(())
    }

    /// Releases what a running broker may release. Returns how many bytes that has freed.
    pub(crate) fn release(&mut self) -> io::Result<u64> {
        self.shrink_to(self.size_bytes / KEPT_FOR_START_DIVISOR)
    }

    /// Releases everything. Returns how many bytes that has freed.
    pub(crate) fn release_all(&mut self) -> io::Result<u64> {
        self.shrink_to(0)
    }

    fn shrink_to(&mut self, bytes: u64) -> io::Result<u64> {
        let freed_bytes = self.held_bytes.saturating_sub(bytes);
        if let (Some(file), 1..) = (&self.file, freed_bytes) {
            file.set_len(bytes)?;
            self.held_bytes = bytes;
        }
        Ok(freed_bytes)
    }
}

#[cfg(test)]
mod tests;
