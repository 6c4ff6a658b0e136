//! A disk as a replay of its journals would leave it, for reading only.

use crate::disk::{Capacity, DirEntry, Disk, DiskFile};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Bytes that belong at a position of a segment.
#[derive(Debug)]
pub(super) struct Patch {
    pub(super) position: u64,
    pub(super) bytes: Vec<u8>,
}

impl Patch {
    pub(super) fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ReplayedDisk<D> {
    disk: D,
    /// The directory of `disk` that is the root of this one.
    root: PathBuf,
    patches: Arc<BTreeMap<PathBuf, Arc<[Patch]>>>,
}

#[derive(Clone, Debug)]
pub(crate) struct ReplayedFile<F> {
    file: F,
    patches: Arc<[Patch]>,
}

impl<D: Disk> ReplayedDisk<D> {
    pub(super) fn new(disk: D, patches: BTreeMap<PathBuf, Vec<Patch>>) -> ReplayedDisk<D> {
        let patches = patches.into_iter().map(|(path, patches)| (path, patches.into()));
        ReplayedDisk { disk, root: PathBuf::new(), patches: Arc::new(patches.collect()) }
    }

    /// Only what is in this directory.
    pub(crate) fn within(self, directory: &Path) -> ReplayedDisk<D> {
        ReplayedDisk { root: directory.to_owned(), ..self }
    }
}

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl<D: Disk> Disk for ReplayedDisk<D> {
    type File = ReplayedFile<D::File>;

    fn open(&self, path: &Path) -> io::Result<Self::File> {
        let path = self.root.join(path);
        let patches = self.patches.get(&path).cloned().unwrap_or_default();
        Ok(ReplayedFile { file: self.disk.open(&path)?, patches })
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(&self.root.join(directory))
    }

    fn capacity(&self) -> io::Result<Capacity> {
        self.disk.capacity()
    }

    fn create(&self, _: &Path) -> io::Result<Self::File> {
        read_only()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn unlink(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn remove_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn sync_all(&self) -> io::Result<()> {
        read_only()
    }
}

impl<F: DiskFile> DiskFile for ReplayedFile<F> {
    type Map = F::Map;

    fn read_at(&self, position: u64, len_max: usize) -> io::Result<Vec<u8>> {
        let mut bytes = self.file.read_at(position, len_max)?;
        let Some(last) = self.patches.last() else { return Ok(bytes) };
        let patched_len = len_max.min(last.end().saturating_sub(position) as usize);
        bytes.resize(bytes.len().max(patched_len), 0);

        let end = position + bytes.len() as u64;
        for patch in self.patches.iter().filter(|patch| patch.position < end && position < patch.end()) {
            let from = patch.position.max(position);
            let len = (patch.end().min(end) - from) as usize;
            let source = &patch.bytes[(from - patch.position) as usize..][..len];
            bytes[(from - position) as usize..][..len].copy_from_slice(source);
        }
        Ok(bytes)
    }

    fn len_bytes(&self) -> io::Result<u64> {
        Ok(self.file.len_bytes()?.max(self.patches.last().map_or(0, Patch::end)))
    }

    fn drop_cached(&self, range: Range<u64>) -> io::Result<()> {
        self.file.drop_cached(range)
    }

    fn map(&self) -> io::Result<F::Map> {
        assert!(self.patches.is_empty(), "only indexes are mapped");
        self.file.map()
    }

    fn write_at(&self, _: u64, _: &mut [IoSlice<'_>]) -> io::Result<()> {
        read_only()
    }

    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }
}
