//! The in-memory disk with a record of the calls on its files, for tests of what an operation costs.

use mq_log::disk::{Capacity, DirEntry, MemFile, MemMap, SyncError, SyncJob};
use mq_log::{Disk, DiskFile, MemDisk};
use std::collections::BTreeMap;
use std::io::{IoSlice, Result};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// The calls on one file, in order.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// The position of every read, and the number of bytes that it asked for.
    pub(crate) reads: Vec<(u64, usize)>,
    /// The sizes of the slices of every write.
    pub(crate) writes: Vec<Vec<usize>>,
    /// The bytes of every direct write. They are not among the `writes`.
    pub(crate) direct_writes: Vec<Range<u64>>,
    /// The end of every allocation that succeeded.
    pub(crate) allocations: Vec<u64>,
    /// The ranges that were dropped from the page cache.
    pub(crate) dropped: Vec<Range<u64>>,
}

#[derive(Clone, Debug)]
pub(crate) struct WatchedDisk {
    inner: MemDisk,
    calls: Arc<Mutex<BTreeMap<PathBuf, Calls>>>,
    bad_blocks: Arc<Mutex<BTreeMap<PathBuf, Range<u64>>>>,
    sync_counts: Arc<Mutex<Vec<usize>>>,
}

impl WatchedDisk {
    pub(crate) fn new(disk: &MemDisk) -> WatchedDisk {
        WatchedDisk {
            inner: disk.clone(),
            calls: Arc::default(),
            bad_blocks: Arc::default(),
            sync_counts: Arc::default(),
        }
    }

    /// Lets every read fail that touches these bytes of a file.
    pub(crate) fn break_block(&self, path: &Path, bytes: Range<u64>) {
        self.bad_blocks.lock().expect("no panic while it is held").insert(path.to_owned(), bytes);
    }

    /// The calls on this file since they were last taken.
    pub(crate) fn take(&self, path: &Path) -> Calls {
        self.calls.lock().expect("no panic while it is held").remove(path).unwrap_or_default()
    }

    /// The size of each group of concurrent syncs since they were last taken.
    pub(crate) fn take_sync_counts(&self) -> Vec<usize> {
        std::mem::take(&mut self.sync_counts.lock().expect("no panic while it is held"))
    }

    fn watch(&self, path: &Path, inner: MemFile) -> WatchedFile {
        WatchedFile { inner, path: path.to_owned(), disk: self.clone(), is_direct: false }
    }
}

impl Disk for WatchedDisk {
    type File = WatchedFile;

    fn create(&self, path: &Path) -> Result<WatchedFile> {
        Ok(self.watch(path, self.inner.create(path)?))
    }
    fn open(&self, path: &Path) -> Result<WatchedFile> {
        Ok(self.watch(path, self.inner.open(path)?))
    }
    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.inner.rename(from, to)
    }
    fn unlink(&self, path: &Path) -> Result<()> {
        self.inner.unlink(path)
    }
    fn capacity(&self) -> Result<Capacity> {
        self.inner.capacity()
    }
    fn list(&self, directory: &Path) -> Result<Vec<DirEntry>> {
        self.inner.list(directory)
    }
    fn create_dir(&self, directory: &Path) -> Result<()> {
        self.inner.create_dir(directory)
    }
    fn remove_dir(&self, directory: &Path) -> Result<()> {
        self.inner.remove_dir(directory)
    }
    fn sync_dir(&self, directory: &Path) -> Result<()> {
        self.inner.sync_dir(directory)
    }
    fn sync_together(&self, syncs: Vec<SyncJob>) -> std::result::Result<(), SyncError> {
        if !syncs.is_empty() {
            self.sync_counts.lock().expect("no panic while it is held").push(syncs.len());
        }
        self.inner.sync_together(syncs)
    }
    fn sync_all(&self) -> Result<()> {
        self.inner.sync_all()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct WatchedFile {
    inner: MemFile,
    path: PathBuf,
    disk: WatchedDisk,
    is_direct: bool,
}

impl WatchedFile {
    fn note(&self, add: impl FnOnce(&mut Calls)) {
        add(self.disk.calls.lock().expect("no panic while it is held").entry(self.path.clone()).or_default());
    }
}

impl DiskFile for WatchedFile {
    type Map = MemMap;

    fn read_at(&self, position: u64, len_max: usize) -> Result<Vec<u8>> {
        self.note(|calls| calls.reads.push((position, len_max)));
        let bad = self.disk.bad_blocks.lock().expect("no panic while it is held").get(&self.path).cloned();
        if bad.is_some_and(|bad| position < bad.end && position.saturating_add(len_max as u64) > bad.start) {
            return Err(std::io::Error::from_raw_os_error(5));
        }
        self.inner.read_at(position, len_max)
    }
    fn write_at(&self, position: u64, slices: &mut [IoSlice<'_>]) -> Result<()> {
        let sizes = slices.iter().map(|slice| slice.len());
        self.note(|calls| match self.is_direct {
            true => calls.direct_writes.push(position..position + sizes.sum::<usize>() as u64),
            false => calls.writes.push(sizes.collect()),
        });
        self.inner.write_at(position, slices)
    }
    fn open_direct(&self) -> Option<WatchedFile> {
        Some(WatchedFile { is_direct: true, ..self.clone() })
    }
    fn allocate(&self, end: u64) -> Result<()> {
        self.inner.allocate(end).inspect(|()| self.note(|calls| calls.allocations.push(end)))
    }
    fn drop_cached(&self, range: Range<u64>) -> Result<()> {
        self.note(|calls| calls.dropped.push(range.clone()));
        self.inner.drop_cached(range)
    }
    fn sync_data(&self) -> Result<()> {
        self.inner.sync_data()
    }
    fn set_len(&self, len: u64) -> Result<()> {
        self.inner.set_len(len)
    }
    fn len_bytes(&self) -> Result<u64> {
        self.inner.len_bytes()
    }
    fn map(&self) -> Result<MemMap> {
        self.inner.map()
    }
}
