//! An open file of the real disk, whose descriptor comes from a pool.

use super::descriptor_pool::{Closable, DescriptorPool};
use super::os_uncounted::UncountedSpace;
use super::{DIRECT_BLOCK_BYTES, DiskFile, OsMap, os_direct, os_read, os_scan, os_space};
use mq_platform::platform;
use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

/// The most slices that one call accepts (IOV_MAX of Linux and macOS).
const SLICES_MAX: usize = 1024;
/// A large write is made in parts of at least this size, in bytes. The disk stores one while the next is copied.
const PART_BYTES_MIN: usize = 512 << 10;

/// An open file. Its descriptor may be closed while the file is idle, and the next use opens the file again by name.
/// That is safe because a log never reuses the name of a file.
#[derive(Clone, Debug)]
pub struct OsFile(Arc<PooledFile>);

/// The state that all clones of an open file share.
#[derive(Debug)]
pub(super) struct PooledFile {
    path: Box<Path>,
    writable: bool,
    mode: Mode,
    descriptors: Pool,
    uncounted: Uncounted,
    descriptor: Mutex<Descriptor>,
    /// Locked during a sync. The kernel reports a failed write only once, so a round must not miss what a checkpoint is told.
    syncing: Mutex<()>,
}

/// How an open file uses the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Cached,
    /// Reads leave nothing new in it.
    Scan,
    /// See [`DiskFile::open_direct`].
    Direct {
        open_flags: i32,
    },
}

type Pool = Arc<DescriptorPool<PooledFile>>;
/// `None`: the file system counts each allocation at once.
pub(super) type Uncounted = Option<Arc<UncountedSpace>>;

/// The descriptor of a file, while the file has one.
#[derive(Debug, Default)]
struct Descriptor {
    /// The open file and its number in the pool.
    open: Option<(Arc<File>, u64)>,
    /// Whether the file was used since the pool last asked to close it.
    is_used: bool,
    /// Whether the file was written to since its last sync. The kernel reports a failed write only to open files, so
    /// a dirty file is synced before its descriptor is closed.
    is_dirty: bool,
    /// Whether a sync has failed. Every later change is refused, since another sync would report
    /// success.
    has_failed: bool,
    /// All bytes below this position are known to be allocated.
    allocated_end: u64,
    /// The file that the path named when it was first opened.
    identity: Option<FileIdentity>,
}

/// Tells a file from another one of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileIdentity {
    device: u64,
    inode: u64,
    /// The time of creation, where the file system has one. A new file may get the inode number of a deleted one.
    created: Option<Duration>,
}

impl FileIdentity {
    fn of(metadata: &fs::Metadata) -> FileIdentity {
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        FileIdentity { device: metadata.dev(), inode: metadata.ino(), created }
    }
}

impl PooledFile {
    fn new(pool: &Pool, uncounted: &Uncounted, path: &Path, writable: bool, mode: Mode) -> Arc<PooledFile> {
        let (path, descriptors) = (path.into(), Arc::clone(pool));
        Arc::new(PooledFile {
            path,
            writable,
            mode,
            descriptors,
            uncounted: uncounted.clone(),
            descriptor: Mutex::default(),
            syncing: Mutex::default(),
        })
    }

    fn descriptor(&self) -> MutexGuard<'_, Descriptor> {
        self.descriptor.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_open(self: &Arc<Self>, descriptor: &mut Descriptor, file: File) -> io::Result<Arc<File>> {
        if descriptor.identity.is_none() {
            descriptor.identity = Some(FileIdentity::of(&file.metadata()?));
        }
        let file = Arc::new(file);
        descriptor.open = Some((Arc::clone(&file), self.descriptors.add(self)));
        Ok(file)
    }

    fn open(&self) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.read(true).write(self.writable);
        if let Mode::Direct { open_flags } = self.mode {
            options.custom_flags(open_flags);
        }
        let file = self.descriptors.open(|| options.open(&self.path))?;
        // Recovery reads the header of every segment, faster than the kernel would write and free their inodes.
        platform().disable_access_times(&file);
        if self.mode == Mode::Scan {
            // Pages read ahead would look as if they had been in the page cache before.
            platform().disable_read_ahead(&file)?;
        }
        Ok(file)
    }
}

impl Closable for PooledFile {
    fn close_if_idle(&self) -> bool {
        let Ok(mut descriptor) = self.descriptor.try_lock() else { return false };
        if std::mem::take(&mut descriptor.is_used) || descriptor.has_failed {
            return false;
        }
        let Some((file, number)) = descriptor.open.take_if(|(file, _)| Arc::strong_count(file) == 1) else {
            return false;
        };
        if descriptor.is_dirty && file.sync_data().is_err() {
            (descriptor.open, descriptor.has_failed) = (Some((file, number)), true);
            return false;
        }
        descriptor.is_dirty = false;
        drop(file);
        self.descriptors.remove(number);
        true
    }
}

impl Drop for PooledFile {
    fn drop(&mut self) {
        let descriptor = self.descriptor.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let Some((file, number)) = descriptor.open.take() {
            drop(file);
            self.descriptors.remove(number);
        }
    }
}

impl OsFile {
    pub(super) fn create(pool: &Pool, uncounted: &Uncounted, path: &Path) -> io::Result<OsFile> {
        let created =
            pool.open(|| OpenOptions::new().read(true).write(true).create_new(true).mode(0o640).open(path))?;
        os_space::overwrite_in_place(&created);
        let file = PooledFile::new(pool, uncounted, path, true, Mode::Cached);
        file.set_open(&mut file.descriptor(), created)?;
        Ok(OsFile(file))
    }

    pub(super) fn open(
        pool: &Pool,
        uncounted: &Uncounted,
        path: &Path,
        writable: bool,
        mode: Mode,
    ) -> io::Result<OsFile> {
        let file = OsFile(PooledFile::new(pool, uncounted, path, writable, mode));
        file.file_for_reading()?;
        Ok(file)
    }

    /// The open file, for operations that change nothing. The descriptor stays open while the result is held.
    fn file_for_reading(&self) -> io::Result<Arc<File>> {
        let mut descriptor = self.0.descriptor();
        descriptor.is_used = true;
        if let Some((file, _)) = &descriptor.open {
            return Ok(Arc::clone(file));
        }
        let file = self.0.open()?;
        self.0.set_open(&mut descriptor, file)
    }

    /// The open file, for operations that change the file or make changes durable.
    fn file_for_writing(&self) -> io::Result<Arc<File>> {
        let file = self.file_for_reading()?;
        let mut descriptor = self.0.descriptor();
        if descriptor.has_failed {
            return Err(io::Error::other("an earlier write to this file failed"));
        }
        descriptor.is_dirty = true;
        Ok(file)
    }
}

impl DiskFile for OsFile {
    type Map = OsMap;

    fn read_at(&self, position: u64, len_max: usize) -> io::Result<Vec<u8>> {
        let file = self.file_for_reading()?;
        let wanted = os_read::bounded_len(file.as_fd(), position, len_max)?;
        match self.0.mode == Mode::Scan {
            true => os_scan::read(&file, position, wanted),
            false => os_read::read(file.as_fd(), position, wanted),
        }
    }

    fn write_at(&self, position: u64, slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        let file = self.file_for_writing()?;
        if matches!(self.0.mode, Mode::Direct { .. }) {
            return os_direct::write(&file, position, slices);
        }
        let mut rest = slices;
        let mut position = position;
        IoSlice::advance_slices(&mut rest, 0); // skips leading empty slices: a write of 0 bytes would look stuck
        while !rest.is_empty() {
            let (mut batch, mut part_bytes) = (0, 0);
            while batch < rest.len().min(SLICES_MAX) && part_bytes < PART_BYTES_MIN {
                part_bytes += rest[batch].len();
                batch += 1;
            }
            match rustix::io::pwritev(&*file, &rest[..batch], position) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    IoSlice::advance_slices(&mut rest, count);
                    if !rest.is_empty() {
                        platform().start_writeback(&file, position, count)?;
                    }
                    position += count as u64;
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn open_direct(&self) -> Option<OsFile> {
        let open_flags =
            platform().direct_write_flags(&*self.file_for_reading().ok()?, DIRECT_BLOCK_BYTES)?;
        let mode = Mode::Direct { open_flags };
        let PooledFile { descriptors, uncounted, path, writable, .. } = &*self.0;
        let direct = OsFile::open(descriptors, uncounted, path, *writable, mode).ok()?;
        let identity = direct.0.descriptor().identity;
        (identity == self.0.descriptor().identity).then_some(direct)
    }

    fn begin_sync(&self) -> io::Result<()> {
        platform().start_writeback(&*self.file_for_writing()?, 0, 0)
    }

    fn sync_data(&self) -> io::Result<()> {
        let _syncing = self.0.syncing.lock().unwrap_or_else(PoisonError::into_inner);
        // Sync even if this process wrote nothing: an earlier process may have left bytes in the page cache only.
        let file = self.file_for_writing()?;
        let mut descriptor = self.0.descriptor();
        // If another thread holds the file too, the sync may miss its write.
        descriptor.is_dirty = Arc::strong_count(&file) > 2;
        drop(descriptor);
        file.sync_data().inspect_err(|_| self.0.descriptor().has_failed = true)
    }

    fn allocate(&self, end: u64) -> io::Result<()> {
        let allocated_end = self.0.descriptor().allocated_end;
        if end > allocated_end {
            let added_bytes = os_space::allocate(&*self.file_for_writing()?, allocated_end..end)?;
            if let Some(uncounted) = &self.0.uncounted {
                uncounted.add(added_bytes);
            }
            self.0.descriptor().allocated_end = end;
        }
        Ok(())
    }

    fn allocate_for_appends(&self, end: u64) -> io::Result<()> {
        self.allocate(end)?;
        os_space::keep_first_block(&*self.file_for_writing()?)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let file = self.file_for_writing()?;
        let mut descriptor = self.0.descriptor();
        descriptor.allocated_end = descriptor.allocated_end.min(len);
        drop(descriptor);
        file.set_len(len)
    }

    fn len_bytes(&self) -> io::Result<u64> {
        Ok(self.file_for_reading()?.metadata()?.len())
    }

    fn is_hard_linked(&self) -> io::Result<bool> {
        Ok(self.file_for_reading()?.metadata()?.nlink() > 1)
    }

    fn is_replaced(&self, len_min: u64) -> io::Result<bool> {
        let named = fs::metadata(&self.0.path)?;
        Ok(named.len() < len_min || self.0.descriptor().identity != Some(FileIdentity::of(&named)))
    }

    fn drop_cached(&self, range: Range<u64>) -> io::Result<()> {
        if range.is_empty() {
            return Ok(());
        }
        platform().drop_cached(&*self.file_for_reading()?, range)
    }

    fn map(&self) -> io::Result<OsMap> {
        let file = self.file_for_reading()?;
        OsMap::of_sealed(&file)
    }
}
