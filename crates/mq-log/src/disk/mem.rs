//! A disk in memory that tracks what is durable and fails on demand.
//!
//! # Fault model
//!
//! * **Crash of the machine** ([`Crash::Machine`]): for every 512-byte block written since the file's last sync, any
//!   version may survive, chosen by the seed. The length may be any that the file has had since. For every name
//!   changed since its directory's last sync, any version may survive, independently of other names.
//!   [`MemDisk::unsynced`] lists what a crash could lose, and [`MemDisk::crash_keeping`] keeps exactly the chosen
//!   changes.
//! * **Crash of the process** ([`Crash::Process`]): nothing is lost. Unsynced bytes stay readable but do not become
//!   durable: a crash of the machine right afterwards may lose them.
//! * **Failed sync** ([`Fault::Io`] at a sync): unsynced bytes stay readable and never become durable, even though a
//!   later sync succeeds. After [`DiskFile::drop_cached`], reads return what the disk really holds.
//! * **Concurrent syncs** ([`Disk::sync_together`]): any of them may come first, depending on the operation's number.
//! * **Failed write** ([`Fault::Io`] at a write): a beginning of the write was done, up to a block that depends on
//!   the operation's number.
//! * **Failed read** ([`MemDisk::plan_read_error`]): that read fails, and the next one may succeed.
//! * **Full disk** ([`MemDisk::set_capacity_bytes`], [`Fault::Full`]): the operation fails with `StorageFull` and
//!   changes nothing.
//! * **Stop** ([`Fault::Stop`]): this operation and all later ones fail until the crash. A write is done in part.
//! * **Rot** ([`MemDisk::damage`], [`MemDisk::flip_bit`]): stored bytes change.
//!
//! Handles from before a crash fail, since they belong to a process that has ended. A rename is not atomic across a
//! crash of the machine (both names may survive, or neither), which is harsher than real file systems.

use super::mem_dir::Directory;
use super::mem_file::{BLOCK_BYTES, FileContent};
use super::{Capacity, DirEntry, Disk, DiskFile, SyncError, SyncJob};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::ops::{Deref, Range};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// What goes wrong in one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// An input/output error.
    Io,
    /// The disk is full.
    Full,
    /// The process stops in this operation. See the module's documentation.
    Stop,
}

/// The in-memory disk. Clones share the same disk.
#[derive(Clone, Debug)]
pub struct MemDisk {
    pub(super) state: Arc<Mutex<DiskState>>,
    pub(super) incarnation: u64,
}

#[derive(Debug)]
pub(super) struct DiskState {
    pub(super) nodes: BTreeMap<u64, Node>,
    next_node: u64,
    /// How many crashes there were. Handles from before the last crash fail.
    pub(super) incarnation: u64,
    /// How many operations there were that change or sync something.
    operations: u64,
    reads: u64,
    pub(super) faults: BTreeMap<u64, Fault>,
    pub(super) read_faults: BTreeSet<u64>,
    pub(super) stopped: bool,
    capacity_bytes: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Node {
    File(FileContent),
    Dir(Directory),
}

pub(super) const ROOT: u64 = 0;

impl Default for MemDisk {
    fn default() -> MemDisk {
        MemDisk::new()
    }
}

impl MemDisk {
    /// An empty disk.
    pub fn new() -> MemDisk {
        let state = DiskState {
            nodes: BTreeMap::from([(ROOT, Node::Dir(Directory::default()))]),
            next_node: ROOT + 1,
            incarnation: 0,
            operations: 0,
            reads: 0,
            faults: BTreeMap::new(),
            read_faults: BTreeSet::new(),
            stopped: false,
            capacity_bytes: u64::MAX,
        };
        MemDisk { state: Arc::new(Mutex::new(state)), incarnation: 0 }
    }

    /// An independent copy with the same contents, including what is durable and what is not. Planned faults are not
    /// copied.
    pub fn fork(&self) -> MemDisk {
        let state = self.lock();
        let copy = DiskState {
            nodes: state.nodes.clone(),
            faults: BTreeMap::new(),
            read_faults: BTreeSet::new(),
            ..*state
        };
        MemDisk { state: Arc::new(Mutex::new(copy)), incarnation: self.incarnation }
    }

    /// How many operations there were that change or sync something.
    pub fn operations(&self) -> u64 {
        self.lock().operations
    }

    /// How many reads there were.
    pub fn reads(&self) -> u64 {
        self.lock().reads
    }

    /// Plans a fault for the operation with this number, counted from 0 since the disk was created.
    pub fn plan_fault(&self, operation: u64, fault: Fault) {
        self.lock().faults.insert(operation, fault);
    }

    /// Removes all planned faults. A disk that has stopped stays stopped until the crash.
    pub fn forget_faults(&self) {
        let mut state = self.lock();
        state.faults.clear();
        state.read_faults.clear();
    }

    /// Plans an error for the read with this number, counted from 0 since the disk was created.
    pub fn plan_read_error(&self, read: u64) {
        self.lock().read_faults.insert(read);
    }

    /// The space that all files take together.
    pub fn space_bytes(&self) -> u64 {
        self.lock().space_bytes()
    }

    /// Limits the space that all files may take together.
    pub fn set_capacity_bytes(&self, capacity_bytes: u64) {
        self.lock().capacity_bytes = capacity_bytes;
    }

    /// Changes a file's stored bytes, as rot would. Unsynced changes become durable first.
    pub fn damage(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let mut state = self.lock();
        let node = state.find(path)?;
        state.content(node)?.damage(change);
        Ok(())
    }

    /// Flips one stored bit: bit `bit % 8` of byte `bit / 8`. The bit is flipped in every version of the byte that a
    /// crash may leave. Nothing becomes durable by it.
    pub fn flip_bit(&self, path: &Path, bit: u64) -> io::Result<()> {
        let mut state = self.lock();
        let node = state.find(path)?;
        state.content(node)?.flip_bit(bit);
        Ok(())
    }

    /// The names in a directory, for an observer outside the process: does not count as a read and never fails by a
    /// fault.
    pub fn names(&self, directory: &Path) -> io::Result<Vec<String>> {
        Ok(self.lock().directory(directory)?.entries.keys().cloned().collect())
    }

    /// The readable bytes of a file, for an observer outside the process.
    pub fn bytes(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut state = self.lock();
        let node = state.find(path)?;
        Ok(state.content(node)?.readable().read(0..usize::MAX))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn begin_read(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        let mut state = self.lock();
        state.check_alive(self.incarnation)?;
        let number = state.reads;
        state.reads += 1;
        if state.read_faults.contains(&number) {
            return Err(input_output_error());
        }
        Ok(state)
    }

    /// Begins an operation that may be done in part. Returns its number and the fault planned for it.
    fn begin_change(&self) -> io::Result<(MutexGuard<'_, DiskState>, u64, Option<Fault>)> {
        let mut state = self.lock();
        state.check_alive(self.incarnation)?;
        let number = state.operations;
        state.operations += 1;
        let fault = state.faults.get(&number).copied();
        state.stopped |= fault == Some(Fault::Stop);
        Ok((state, number, fault))
    }

    /// Begins an operation that is either done or fails without any effect.
    fn begin_atomic_change(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        let (state, _, fault) = self.begin_change()?;
        match fault {
            None => Ok(state),
            Some(fault) => Err(error_of(fault)),
        }
    }
}

fn input_output_error() -> io::Error {
    io::Error::from_raw_os_error(5)
}

fn error_of(fault: Fault) -> io::Error {
    match fault {
        Fault::Io => input_output_error(),
        Fault::Full => io::ErrorKind::StorageFull.into(),
        Fault::Stop => io::Error::other("the process was stopped here"),
    }
}

/// How many bytes of a failed write are done: whole blocks, since the kernel copies whole pages.
fn partial_write_bytes(position: usize, len: usize, operation: u64) -> usize {
    let done = operation.wrapping_mul(0x9E37_79B9) as usize % (len + 1);
    if done == len { len } else { ((position + done) / BLOCK_BYTES * BLOCK_BYTES).saturating_sub(position) }
}

impl DiskState {
    fn check_alive(&self, incarnation: u64) -> io::Result<()> {
        if self.stopped || incarnation != self.incarnation {
            return Err(io::Error::other("this handle belongs to a process that has crashed"));
        }
        Ok(())
    }

    /// The number of the current operation.
    fn operation(&self) -> u64 {
        self.operations - 1
    }

    fn find(&self, path: &Path) -> io::Result<u64> {
        let mut node = ROOT;
        for part in path.components() {
            let name = part.as_os_str().to_str().ok_or(io::ErrorKind::InvalidInput)?;
            node = match self.nodes.get(&node) {
                Some(Node::Dir(directory)) => *directory.entries.get(name).ok_or(io::ErrorKind::NotFound)?,
                _ => return Err(io::ErrorKind::NotADirectory.into()),
            };
        }
        Ok(node)
    }

    fn directory(&mut self, path: &Path) -> io::Result<&mut Directory> {
        let node = self.find(path)?;
        match self.nodes.get_mut(&node) {
            Some(Node::Dir(directory)) => Ok(directory),
            _ => Err(io::ErrorKind::NotADirectory.into()),
        }
    }

    fn content(&mut self, node: u64) -> io::Result<&mut FileContent> {
        match self.nodes.get_mut(&node) {
            Some(Node::File(content)) => Ok(content),
            _ => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    /// The directory that holds `path`, and the name of `path` in it.
    fn parent<'a>(&mut self, path: &'a Path) -> io::Result<(&mut Directory, &'a str)> {
        let name = path.file_name().and_then(|name| name.to_str()).ok_or(io::ErrorKind::InvalidInput)?;
        Ok((self.directory(path.parent().unwrap_or(Path::new("")))?, name))
    }

    fn add_node(&mut self, path: &Path, new: Node) -> io::Result<u64> {
        let (node, operation) = (self.next_node, self.operation());
        let (directory, name) = self.parent(path)?;
        if directory.entries.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        directory.set(name, Some(node), operation);
        self.next_node += 1;
        self.nodes.insert(node, new);
        Ok(node)
    }

    /// The space that all reachable files take.
    fn space_bytes(&self) -> u64 {
        let mut space_bytes = 0;
        let mut unvisited = vec![ROOT];
        while let Some(node) = unvisited.pop() {
            match self.nodes.get(&node) {
                Some(Node::Dir(directory)) => unvisited.extend(directory.entries.values()),
                Some(Node::File(content)) => space_bytes += content.space_bytes(),
                None => {}
            }
        }
        space_bytes
    }

    fn check_space(&mut self, node: u64, end: u64) -> io::Result<()> {
        let more = end.saturating_sub(self.content(node)?.space_bytes());
        if more > 0
            && self.capacity_bytes < u64::MAX
            && self.space_bytes().saturating_add(more) > self.capacity_bytes
        {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

impl Disk for MemDisk {
    type File = MemFile;

    fn create(&self, path: &Path) -> io::Result<MemFile> {
        let node = self.begin_atomic_change()?.add_node(path, Node::File(FileContent::default()))?;
        Ok(MemFile { disk: self.clone(), node })
    }

    fn open(&self, path: &Path) -> io::Result<MemFile> {
        let mut state = self.begin_read()?;
        let node = state.find(path)?;
        state.content(node)?;
        Ok(MemFile { disk: self.clone(), node })
    }

    fn capacity(&self) -> io::Result<Capacity> {
        let state = self.lock();
        state.check_alive(self.incarnation)?;
        let total_bytes = state.capacity_bytes;
        Ok(Capacity { available_bytes: total_bytes.saturating_sub(state.space_bytes()), total_bytes })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.begin_atomic_change()?;
        let (node, operation) = (state.find(from)?, state.operation());
        if state.directory(to).is_ok_and(|directory| !directory.entries.is_empty()) {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        let (directory, name) = state.parent(to)?;
        directory.set(name, Some(node), operation);
        let (directory, name) = state.parent(from)?;
        directory.set(name, None, operation);
        Ok(())
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        let mut state = self.begin_atomic_change()?;
        let node = state.find(path)?;
        state.content(node)?;
        let operation = state.operation();
        let (directory, name) = state.parent(path)?;
        directory.set(name, None, operation);
        Ok(())
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<DirEntry>> {
        let mut state = self.begin_read()?;
        let entries = state.directory(directory)?.entries.clone();
        let is_dir = |node| matches!(state.nodes.get(&node), Some(Node::Dir(_)));
        Ok(entries.into_iter().map(|(name, node)| DirEntry { name, is_dir: is_dir(node) }).collect())
    }

    fn create_dir(&self, directory: &Path) -> io::Result<()> {
        self.begin_atomic_change()?.add_node(directory, Node::Dir(Directory::default()))?;
        Ok(())
    }

    fn remove_dir(&self, directory: &Path) -> io::Result<()> {
        let mut state = self.begin_atomic_change()?;
        if !state.directory(directory)?.entries.is_empty() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        let operation = state.operation();
        let (parent, name) = state.parent(directory)?;
        parent.set(name, None, operation);
        Ok(())
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        self.begin_atomic_change()?.directory(directory)?.sync();
        Ok(())
    }

    fn sync_together(&self, mut syncs: Vec<SyncJob>) -> Result<(), SyncError> {
        let first = self.operations() as usize % syncs.len().max(1);
        syncs.rotate_left(first);
        syncs.into_iter().try_for_each(|sync| sync())
    }

    fn sync_all(&self) -> io::Result<()> {
        let (mut state, _, fault) = self.begin_change()?;
        for node in state.nodes.values_mut() {
            match (node, fault) {
                (Node::File(content), None) => content.sync(),
                (Node::File(content), Some(Fault::Io)) => content.fail_sync(),
                (Node::Dir(directory), None) => directory.sync(),
                (_, Some(_)) => {}
            }
        }
        fault.map_or(Ok(()), |fault| Err(error_of(fault)))
    }
}

/// An open file of a [`MemDisk`].
#[derive(Clone, Debug)]
pub struct MemFile {
    disk: MemDisk,
    node: u64,
}

impl DiskFile for MemFile {
    type Map = MemMap;

    fn read_at(&self, position: u64, len_max: usize) -> io::Result<Vec<u8>> {
        let mut state = self.disk.begin_read()?;
        let from = usize::try_from(position).unwrap_or(usize::MAX);
        Ok(state.content(self.node)?.readable().read(from..from.saturating_add(len_max)))
    }

    fn write_at(&self, position: u64, slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(slices.iter().map(|slice| slice.len()).sum());
        slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
        let (mut state, number, fault) = self.disk.begin_change()?;
        if fault != Some(Fault::Full) {
            state.check_space(self.node, position + bytes.len() as u64)?;
        }
        match fault {
            Some(Fault::Full) => return Err(error_of(Fault::Full)),
            Some(_) => bytes.truncate(partial_write_bytes(position as usize, bytes.len(), number)),
            None => {}
        }
        if !bytes.is_empty() {
            state.content(self.node)?.write(position as usize, bytes, number);
        }
        fault.map_or(Ok(()), |fault| Err(error_of(fault)))
    }

    fn open_direct(&self) -> Option<MemFile> {
        Some(self.clone())
    }

    fn sync_data(&self) -> io::Result<()> {
        let (mut state, _, fault) = self.disk.begin_change()?;
        let content = state.content(self.node)?;
        match fault {
            None => content.sync(),
            Some(Fault::Io) => content.fail_sync(),
            Some(_) => {}
        }
        fault.map_or(Ok(()), |fault| Err(error_of(fault)))
    }

    fn allocate(&self, end: u64) -> io::Result<()> {
        let mut state = self.disk.begin_atomic_change()?;
        state.check_space(self.node, end)?;
        state.content(self.node)?.allocate(end);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.begin_atomic_change()?;
        let operation = state.operation();
        state.content(self.node)?.set_len(len as usize, operation);
        Ok(())
    }

    fn len_bytes(&self) -> io::Result<u64> {
        let mut state = self.disk.begin_read()?;
        Ok(state.content(self.node)?.readable().len() as u64)
    }

    fn drop_cached(&self, _: Range<u64>) -> io::Result<()> {
        let mut state = self.disk.begin_read()?;
        state.content(self.node)?.drop_cached();
        Ok(())
    }

    fn map(&self) -> io::Result<MemMap> {
        let mut state = self.disk.begin_read()?;
        Ok(MemMap(state.content(self.node)?.readable().read(0..usize::MAX)))
    }
}

/// A copy of a file's bytes, where a real disk maps them.
#[derive(Debug)]
pub struct MemMap(Vec<u8>);

impl Deref for MemMap {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}
