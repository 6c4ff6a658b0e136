//! The real disk: files below one directory, accessed by plain system calls. The only file of the project with
//! `unsafe` (a memory map and a system call), and the only one of this crate that uses `std::fs`.

use super::descriptor_pool::{Closable, DescriptorPool};
use super::{Capacity, DirEntry, Disk, DiskFile, os_read, os_scan, os_space};
use rustix::fs::Advice;
use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::ops::{Deref, Range};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

/// The most slices that one call accepts (Linux's IOV_MAX).
const SLICES_MAX: usize = 1024;
/// A large write is made in parts of at least this size, in bytes. The disk stores one while the next is copied.
const PART_BYTES_MIN: usize = 512 << 10;

/// The type that `statfs` returns for ext4 (and ext2 and ext3).
const EXT4_MAGIC: rustix::fs::FsWord = 0xEF53;
/// The first Linux version whose `syncfs` reports failed writes.
const SYNCFS_REPORTS_ERRORS_SINCE: (u32, u32) = (5, 8);

/// A directory of the file system, used as a disk.
#[derive(Clone, Debug)]
pub struct OsDisk {
    root: Arc<PathBuf>,
    writable: bool,
    /// The root directory, opened before this disk's writer wrote anything: `syncfs` reports a failed write once to
    /// each handle that was open at the time.
    root_handle: Arc<io::Result<File>>,
    /// Whether `syncfs` is allowed, and guarantees as much as a sync of every file.
    can_sync_all: bool,
    /// The open files, shared with the disks of all writers.
    descriptors: Arc<DescriptorPool<PooledFile>>,
    /// The user and group that own new files and directories. `None`: this process's user.
    owner: Option<(u32, u32)>,
}

impl OsDisk {
    /// Opens this directory, which must exist.
    pub fn new(root: impl Into<PathBuf>) -> OsDisk {
        OsDisk::with_open_files_max(root, usize::MAX)
    }

    /// Opens this directory with a limit on open files. Idle files are closed to keep the limit, and opened again
    /// when they are used. The limit is exceeded only while no file is idle.
    pub fn with_open_files_max(root: impl Into<PathBuf>, files_max: usize) -> OsDisk {
        OsDisk::open_root(root.into(), true, Arc::new(DescriptorPool::new(files_max)))
    }

    /// Opens this directory for reading only. Every change fails with `PermissionDenied`.
    pub fn read_only(root: impl Into<PathBuf>) -> OsDisk {
        OsDisk::open_root(root.into(), false, Arc::new(DescriptorPool::new(usize::MAX)))
    }

    fn open_root(root: PathBuf, writable: bool, descriptors: Arc<DescriptorPool<PooledFile>>) -> OsDisk {
        let root_handle = descriptors.open(|| File::open(&root));
        let can_sync_all =
            root_handle.as_ref().is_ok_and(syncfs_flushes_disk_cache) && syncfs_reports_write_errors();
        let (root, root_handle) = (Arc::new(root), Arc::new(root_handle));
        OsDisk { root, writable, root_handle, can_sync_all, descriptors, owner: None }
    }

    /// Opens this directory for an offline tool, which may run as another user than the broker. New files are given
    /// to the owner of the directory; otherwise the broker could not open them.
    pub fn for_tool(root: impl Into<PathBuf>) -> io::Result<OsDisk> {
        let disk = OsDisk::new(root);
        let owner = fs::metadata(disk.root())?;
        Ok(OsDisk { owner: Some((owner.uid(), owner.gid())), ..disk })
    }

    /// Sets whether one `syncfs` may replace the syncs of many files, where that is safe. By default it may.
    pub fn allow_syncfs(self, is_allowed: bool) -> OsDisk {
        OsDisk { can_sync_all: self.can_sync_all && is_allowed, ..self }
    }

    /// Gives a new file or directory to the configured owner.
    fn give_to_owner(&self, path: &Path) -> io::Result<()> {
        let Some((user, group)) = self.owner else { return Ok(()) };
        let made = fs::metadata(path)?;
        if (made.uid(), made.gid()) == (user, group) {
            return Ok(()); // what changes nothing may be forbidden all the same
        }
        std::os::unix::fs::chown(path, Some(user), Some(group))
    }

    /// The root directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    fn writable_path(&self, path: &Path) -> io::Result<PathBuf> {
        if !self.writable {
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "this disk was opened for reading only",
            ));
        }
        Ok(self.root.join(path))
    }
}

impl Disk for OsDisk {
    type File = OsFile;

    fn create(&self, path: &Path) -> io::Result<OsFile> {
        let file = PooledFile::new(self, self.writable_path(path)?, false);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o640);
        let created = self.descriptors.open(|| options.open(&file.path))?;
        os_space::overwrite_in_place(created.as_fd());
        file.set_open(&mut file.descriptor(), created)?;
        self.give_to_owner(&file.path)?;
        Ok(OsFile(file))
    }

    fn open(&self, path: &Path) -> io::Result<OsFile> {
        let file = OsFile(PooledFile::new(self, self.root.join(path), false));
        file.file_for_reading()?;
        Ok(file)
    }

    fn open_for_scan(&self, path: &Path) -> io::Result<OsFile> {
        let file = OsFile(PooledFile::new(self, self.root.join(path), true));
        file.file_for_reading()?;
        Ok(file)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(self.writable_path(from)?, self.writable_path(to)?)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(self.writable_path(path)?)
    }

    fn capacity(&self) -> io::Result<Capacity> {
        let stats = rustix::fs::statvfs(&*self.root)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize);
        Ok(Capacity { available_bytes: bytes(stats.f_bavail), total_bytes: bytes(stats.f_blocks) })
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        let directory = self.root.join(directory);
        for entry in self.descriptors.open(|| fs::read_dir(&directory))? {
            let entry = entry?;
            // mq creates no names that are not UTF-8. With replacement characters, such a name matches none of ours.
            let name = entry.file_name().to_string_lossy().into_owned();
            entries.push(DirEntry { name, is_dir: entry.file_type()?.is_dir() });
        }
        entries.sort();
        Ok(entries)
    }

    fn create_dir(&self, directory: &Path) -> io::Result<()> {
        let directory = self.writable_path(directory)?;
        fs::create_dir(&directory)?;
        self.give_to_owner(&directory)
    }

    fn remove_dir(&self, directory: &Path) -> io::Result<()> {
        fs::remove_dir(self.writable_path(directory)?)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        let directory = self.writable_path(directory)?;
        self.descriptors.open(|| File::open(&directory))?.sync_all()
    }

    fn sync_all(&self) -> io::Result<()> {
        match &*self.root_handle {
            Ok(root) => Ok(rustix::fs::syncfs(root)?),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        }
    }

    fn can_sync_all(&self) -> bool {
        self.can_sync_all
    }

    fn for_writer(&self) -> OsDisk {
        let disk = OsDisk::open_root(self.root.to_path_buf(), self.writable, Arc::clone(&self.descriptors));
        OsDisk { owner: self.owner, ..disk }.allow_syncfs(self.can_sync_all)
    }
}

/// Whether `syncfs` on this file system always flushes the disk's write cache and reports failed writes. Only ext4 is
/// known to do both: XFS flushes the cache only when it commits its journal, overlayfs does not report errors of the
/// file system below, and FUSE does not ask the server to sync.
fn syncfs_flushes_disk_cache(root: &File) -> bool {
    rustix::fs::fstatfs(root).is_ok_and(|stats| stats.f_type == EXT4_MAGIC)
}

/// Whether `syncfs` reports failed writes on this kernel: since Linux 5.8.
fn syncfs_reports_write_errors() -> bool {
    let Ok(release) = fs::read_to_string("/proc/sys/kernel/osrelease") else { return false };
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(|number| number.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) >= SYNCFS_REPORTS_ERRORS_SINCE
}

/// An open file. Its descriptor may be closed while the file is idle, and the next use opens the file again by name.
/// That is safe because a log never reuses the name of a file.
#[derive(Clone, Debug)]
pub struct OsFile(Arc<PooledFile>);

/// The state that all clones of an open file share.
#[derive(Debug)]
struct PooledFile {
    path: PathBuf,
    writable: bool,
    /// Whether reads leave nothing new in the page cache.
    is_for_scan: bool,
    descriptors: Arc<DescriptorPool<PooledFile>>,
    descriptor: Mutex<Descriptor>,
}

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
    /// Whether the sync before closing has failed. Every later change is refused, since another sync would report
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
    fn new(disk: &OsDisk, path: PathBuf, is_for_scan: bool) -> Arc<PooledFile> {
        let (writable, descriptors) = (disk.writable, Arc::clone(&disk.descriptors));
        Arc::new(PooledFile { path, writable, is_for_scan, descriptors, descriptor: Mutex::default() })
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
        let file = self.descriptors.open(|| options.open(&self.path))?;
        if self.is_for_scan {
            // Turns read-ahead off. Pages read ahead would look as if they had been in the page cache before.
            rustix::fs::fadvise(&file, 0, None, Advice::Random)?;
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

/// Lets the disk begin to store a range. This makes nothing durable, and waits for nothing: a wait would take the report
/// of a failed write away from the sync that follows.
fn start_writeback(file: &File, position: u64, len: usize) -> io::Result<()> {
    let (fd, flags) = (file.as_raw_fd(), libc::SYNC_FILE_RANGE_WRITE);
    // SAFETY: the call takes no pointers, and `file` keeps the descriptor open.
    #[allow(unsafe_code)]
    let result = unsafe { libc::sync_file_range(fd, position.cast_signed(), len as i64, flags) };
    match (result != 0).then(io::Error::last_os_error) {
        // Some sandboxes lack or forbid the call.
        Some(error) if !matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => Err(error),
        _ => Ok(()),
    }
}

impl DiskFile for OsFile {
    type Map = OsMap;

    fn read_at(&self, position: u64, len_max: usize) -> io::Result<Vec<u8>> {
        let file = self.file_for_reading()?;
        let wanted = os_read::bounded_len(file.as_fd(), position, len_max)?;
        match self.0.is_for_scan {
            true => os_scan::read(file.as_fd(), position, wanted),
            false => os_read::read(file.as_fd(), position, wanted),
        }
    }

    fn write_at(&self, position: u64, slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        let file = self.file_for_writing()?;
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
                        start_writeback(&file, position, count)?;
                    }
                    position += count as u64;
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        // Sync even if this process wrote nothing: an earlier process may have left bytes in the page cache only.
        let file = self.file_for_writing()?;
        file.sync_data()?;
        // No write can have come in between: a log has one writer.
        self.0.descriptor().is_dirty = false;
        Ok(())
    }

    fn allocate(&self, end: u64) -> io::Result<()> {
        let allocated_end = self.0.descriptor().allocated_end;
        if end > allocated_end {
            os_space::allocate(self.file_for_writing()?.as_fd(), allocated_end..end)?;
            self.0.descriptor().allocated_end = end;
        }
        Ok(())
    }

    fn allocate_for_appends(&self, end: u64) -> io::Result<()> {
        self.allocate(end)?;
        os_space::keep_first_block(self.file_for_writing()?.as_fd())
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
        let len = NonZeroU64::new(range.end.saturating_sub(range.start).min(i64::MAX as u64));
        let Some(len) = len else { return Ok(()) };
        Ok(rustix::fs::fadvise(&*self.file_for_reading()?, range.start, Some(len), Advice::DontNeed)?)
    }

    fn prefetch(&self, end: u64) {
        // The read that follows reports any error.
        let _ = self
            .file_for_reading()
            .map(|file| rustix::fs::fadvise(&*file, 0, NonZeroU64::new(end), Advice::WillNeed));
    }

    fn map(&self) -> io::Result<OsMap> {
        let file = self.file_for_reading()?;
        if file.metadata()?.len() == 0 {
            return Ok(OsMap { map: None }); // an empty file cannot be mapped
        }
        // SAFETY: a mapped file must not be truncated or changed while it is mapped. Only indexes of sealed segments
        // are mapped. This process never writes to them again, the data directory is locked against other brokers,
        // and removing a file by `unlink` leaves its map intact.
        #[allow(unsafe_code)]
        let map = unsafe { memmap2::Mmap::map(&*file)? };
        Ok(OsMap { map: Some(map) })
    }
}

/// A file mapped into memory.
#[derive(Debug)]
pub struct OsMap {
    map: Option<memmap2::Mmap>,
}

impl Deref for OsMap {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.map.as_deref().unwrap_or(&[])
    }
}
