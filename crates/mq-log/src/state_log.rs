//! A shard's state log, in two copies. Blocks of state records and synced indexes are appended to both.
//!
//! A block, little endian:
//!
//! ```text
//!  0 magic     "mqst"
//!  4 version   u16  3 with a lost tail, 2 with a journal's mark, otherwise 1: older versions must not ignore those
//!  6 zero      u16
//!  8 length    u32  payload bytes
//! 12 checksum  u32  crc32 of shard u16, generation u64, header bytes 0..12 and 16..24, and the payload
//! 16 durable   u64  bytes of this file that were synced when the block was written
//! 24 payload        see `state_record`
//! ```
//!
//! Every open of the data directory writes a new set of files, one for each shard. When a file has grown too large,
//! the shard replaces it within the set by one of a higher generation. The first block of a file names the set and
//! the number of its files.
//!
//! Recovery takes the newest set that is complete, and of each shard the newest file whose first block is valid.
//! Older files are deleted only once their successors are durable, so a crash leaves a complete set at any time.

use crate::disk::{Disk, DiskFile};
use crate::format::frame::{read_u32, read_u64};
use crate::format::paths;
use crate::format::state_record::{ReplicaState, StateBlock, StateLogSet};
use crate::recovery::torn_write;
use crate::write::allocate::is_full;
use mq_types::{QuorumId, ReplicaId, ShardId};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::PathBuf;

/// The newest state format that this code writes and reads.
pub(crate) const VERSION: u16 = 3;
const VERSION_WITH_JOURNAL: u16 = 2;
const VERSION_WITHOUT_JOURNAL: u16 = 1;
/// The size of a block's header in bytes.
pub(crate) const HEADER_BYTES: usize = 24;

const MAGIC: &[u8; 4] = b"mqst";
/// How much space is allocated ahead, in bytes.
const ALLOCATE_STEP_BYTES: u64 = 256 << 10;
/// At how many places the two corrupt copies of a block are joined, in search of a valid one.
const SPLICES_MAX: usize = 64;

/// A failed operation on a state log.
#[derive(Debug)]
pub(crate) struct StateIoError {
    pub(crate) action: &'static str,
    pub(crate) path: PathBuf,
    pub(crate) source: io::Error,
}

/// The two copies of a shard's state log, open for appending.
#[derive(Debug)]
pub(crate) struct StateLog<F> {
    shard: ShardId,
    generation: u64,
    copies: [F; 2],
    paths: [PathBuf; 2],
    first_bytes: u64,
    end: u64,
    durable: u64,
    allocated: u64,
}

impl<F: DiskFile> StateLog<F> {
    /// Creates the two empty copies of a new generation. If the disk has no room for both, neither is left.
    pub(crate) fn create<D: Disk<File = F>>(
        disk: &D,
        shard: ShardId,
        generation: u64,
    ) -> Result<StateLog<F>, StateIoError> {
        let paths = paths::state_log_copies(shard, generation);
        let create = |at: usize| {
            disk.create(&paths[at]).map_err(|source| StateIoError {
                action: "create",
                path: paths[at].clone(),
                source,
            })
        };
        let first = create(0)?;
        let second = match create(1) {
            Ok(second) => second,
            Err(error) => {
                // Remove the first copy, so that the attempt can be repeated.
                let path = paths[0].clone();
                disk.unlink(&path).map_err(|source| StateIoError { action: "remove", path, source })?;
                return Err(error);
            }
        };
        let copies = [first, second];
        Ok(StateLog { shard, generation, copies, paths, first_bytes: 0, end: 0, durable: 0, allocated: 0 })
    }

    /// Writes and syncs the first block, which names the set that the file belongs to.
    pub(crate) fn begin(&mut self, first: &StateBlock) -> Result<(), StateIoError> {
        assert!(first.file_set.is_some(), "a file's first block names its set");
        assert_eq!(self.end, 0, "there is one first block");
        self.append(first)?;
        self.first_bytes = self.end;
        self.sync()
    }

    pub(crate) fn shard(&self) -> ShardId {
        self.shard
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn paths(&self) -> &[PathBuf; 2] {
        &self.paths
    }

    pub(crate) fn copies(&self) -> &[F; 2] {
        &self.copies
    }

    /// The length of each copy, in bytes.
    pub(crate) fn len_bytes(&self) -> u64 {
        self.end
    }

    /// How much of each copy is synced, in bytes.
    pub(crate) fn durable_bytes(&self) -> u64 {
        self.durable
    }

    /// Whether a new file would be much smaller: this one is larger than `size_bytes_max`, and more than four times
    /// as large as its first block.
    pub(crate) fn is_overgrown(&self, size_bytes_max: u64) -> bool {
        self.end > size_bytes_max.max(4 * self.first_bytes)
    }

    /// Allocates space in both copies for a block of about this size, and more ahead if the disk has room.
    pub(crate) fn ensure_room(&mut self, bytes: u64) -> Result<(), StateIoError> {
        let needed = self.end + bytes;
        if needed <= self.allocated {
            return Ok(());
        }
        // Both copies get what they need first, so that the first one cannot take the other's space.
        self.allocate(needed)?;
        match self.allocate(needed + ALLOCATE_STEP_BYTES) {
            Err(error) if is_full(&error.source) => Ok(()),
            other => other,
        }
    }

    fn allocate(&mut self, bytes: u64) -> Result<(), StateIoError> {
        for (copy, path) in self.copies.iter().zip(&self.paths) {
            copy.allocate_for_appends(bytes).map_err(|source| StateIoError {
                action: "allocate space in",
                path: path.clone(),
                source,
            })?;
        }
        self.allocated = bytes;
        Ok(())
    }

    /// Appends a block to both copies without a sync. Returns the number of bytes written.
    pub(crate) fn append(&mut self, block: &StateBlock) -> Result<u64, StateIoError> {
        let payload = block.encode();
        let version = if block.records.iter().any(|record| record.lost_tail_term.is_some()) {
            VERSION
        } else if block.journal.is_some() {
            VERSION_WITH_JOURNAL
        } else {
            VERSION_WITHOUT_JOURNAL
        };
        let header = encode_header(version, self.shard, self.generation, self.durable, &payload);
        for (copy, path) in self.copies.iter().zip(&self.paths) {
            copy.write_at(self.end, &mut [IoSlice::new(&header), IoSlice::new(&payload)])
                .map_err(|source| StateIoError { action: "write to", path: path.clone(), source })?;
        }
        let bytes = (HEADER_BYTES + payload.len()) as u64;
        self.end += bytes;
        Ok(2 * bytes)
    }

    /// Syncs both copies.
    pub(crate) fn sync(&mut self) -> Result<(), StateIoError> {
        for (copy, path) in self.copies.iter().zip(&self.paths) {
            if mq_types::planted!("no_state_sync") {
                continue;
            }
            copy.sync_data().map_err(|source| StateIoError { action: "sync", path: path.clone(), source })?;
        }
        self.durable = self.end;
        Ok(())
    }
}

pub(crate) fn encode_header(
    version: u16,
    shard: ShardId,
    generation: u64,
    durable: u64,
    payload: &[u8],
) -> [u8; HEADER_BYTES] {
    let mut bytes = [0; HEADER_BYTES];
    let len =
        u32::try_from(payload.len()).expect("the state of a shard's replicas is far smaller than 4 GiB");
    bytes[..4].copy_from_slice(MAGIC);
    bytes[4..6].copy_from_slice(&version.to_le_bytes());
    bytes[8..12].copy_from_slice(&len.to_le_bytes());
    bytes[16..24].copy_from_slice(&durable.to_le_bytes());
    let crc = checksum(shard, generation, &bytes, payload);
    bytes[12..16].copy_from_slice(&crc.to_le_bytes());
    bytes
}

fn checksum(shard: ShardId, generation: u64, header: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&shard.0.to_le_bytes());
    hasher.update(&generation.to_le_bytes());
    hasher.update(&header[..12]);
    hasher.update(&header[16..HEADER_BYTES]);
    hasher.update(payload);
    hasher.finalize()
}

/// The contents of a state log, read from its two copies. Either may be corrupt in places.
#[derive(Debug, Default)]
pub(crate) struct StateContent {
    /// The valid blocks, without their records.
    pub(crate) blocks: Vec<StateBlock>,
    /// The newest record of each replica. The older ones make up most of a file, and would take several times its size.
    pub(crate) records: BTreeMap<(QuorumId, ReplicaId), ReplicaState>,
    /// The end of the last valid block.
    pub(crate) end: u64,
    /// Where a copy lacks a block that could be read, and no crash explains that: the number of the copy, and the position.
    pub(crate) bad_copies: Vec<(usize, u64)>,
    /// The bytes after `end`, where neither copy has a valid block; 0 if they are all zeros.
    pub(crate) torn_bytes: u64,
}

impl StateContent {
    fn add(&mut self, mut block: StateBlock) {
        for record in std::mem::take(&mut block.records) {
            let key = (record.quorum, record.replica);
            if self.records.get(&key).is_none_or(|known| known.version < record.version) {
                self.records.insert(key, record);
            }
        }
        self.blocks.push(block);
    }
}

/// Why a state log cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StateReadError {
    /// Both copies are corrupt at this position, where no crash has torn them.
    Unknown { position: u64, file_set: Option<StateLogSet> },
    /// A newer mq wrote a block, in this version of the format.
    Newer { version: u16 },
}

enum BlockAt {
    Good { block: StateBlock, durable: u64, len: usize },
    Newer(u16),
    Bad,
}

/// Reads the two copies. A missing copy counts as empty.
pub(crate) fn read(
    shard: ShardId,
    generation: u64,
    copies: [&[u8]; 2],
) -> Result<StateContent, StateReadError> {
    let mut content = StateContent::default();
    let mut at = 0;
    let mut durable_bytes = 0;
    let mut unwritten = Vec::new();
    loop {
        let mut good = None;
        let mut bad = Vec::new();
        for (number, copy) in copies.iter().enumerate() {
            match block_at(shard, generation, copy, at) {
                BlockAt::Good { block, len, durable } => {
                    durable_bytes = durable.max(durable_bytes);
                    good = Some((block, len));
                }
                BlockAt::Newer(version) => return Err(StateReadError::Newer { version }),
                BlockAt::Bad => bad.push((number, at as u64)),
            }
        }
        let Some((block, len)) = good.or_else(|| splice(shard, generation, copies, at)) else { break };
        content.add(block);
        let is_unwritten = |(number, position): &mut (usize, u64)| {
            copies[*number]
                .get(at..at + len)
                .is_none_or(|bytes| torn_write::has_sector_of_zeros(bytes, *position))
        };
        unwritten.extend(bad.extract_if(.., is_unwritten));
        content.bad_copies.append(&mut bad);
        at += len;
    }
    // Before its sync, a block may reach only one of the copies.
    content.bad_copies.extend(unwritten.into_iter().filter(|(_, position)| *position < durable_bytes));
    content.end = at as u64;
    let rests =
        copies.iter().filter_map(|copy| copy.get(at..)).filter(|rest| rest.iter().any(|byte| *byte != 0));
    content.torn_bytes = rests.map(|rest| rest.len() as u64).max().unwrap_or(0);
    // A crash can tear the last blocks. But if a later block says that more bytes were durable, synced blocks are
    // corrupt.
    let was_durable = |copy: &[u8]| {
        (at + 1..copy.len().saturating_sub(HEADER_BYTES - 1)).any(|later| {
            matches!(block_at(shard, generation, copy, later), BlockAt::Good { durable, .. } if durable > content.end)
        })
    };
    if (at > 0 && is_written_whole(copies, at)) || copies.into_iter().any(was_durable) {
        let file_set = content.blocks.first().and_then(|block| block.file_set);
        return Err(StateReadError::Unknown { position: content.end, file_set });
    }
    Ok(content)
}

/// Reads a block that is corrupt at different places in the two copies: its beginning from one, and the rest from the
/// other. Returns the block and its size in bytes.
fn splice(shard: ShardId, generation: u64, copies: [&[u8]; 2], at: usize) -> Option<(StateBlock, usize)> {
    if !copies.iter().any(|copy| copy.get(at..).is_some_and(|bytes| bytes.starts_with(MAGIC))) {
        return None;
    }
    for end in copies.into_iter().filter_map(|copy| stored_end(copy, at)) {
        let (Some(a), Some(b)) = (copies[0].get(at..end), copies[1].get(at..end)) else { continue };
        let begins_to_differ = |split: &usize| a[split - 1] == b[split - 1] && a[*split] != b[*split];
        for split in (1..a.len()).filter(begins_to_differ).take(SPLICES_MAX) {
            for (first, second) in [(a, b), (b, a)] {
                let spliced = [&first[..split], &second[split..]].concat();
                if let BlockAt::Good { block, len, .. } = block_at(shard, generation, &spliced, 0) {
                    return Some((block, len));
                }
            }
        }
    }
    None
}

/// Whether the invalid block at this position was written whole to both copies (see `torn_write`). If so, it may have
/// been synced, and may hold a vote.
fn is_written_whole(copies: [&[u8]; 2], at: usize) -> bool {
    // A length that has become too large reaches beyond the block, so the shorter one counts.
    let Some(end) = copies.into_iter().filter_map(|copy| stored_end(copy, at)).min() else { return false };
    let is_whole = |bytes: &[u8]| !torn_write::has_sector_of_zeros(bytes, at as u64);
    copies.iter().all(|copy| copy.get(at..end).is_some_and(is_whole))
}

/// Where the block at this position ends according to its header, which may be corrupt.
fn stored_end(copy: &[u8], at: usize) -> Option<usize> {
    let header = copy.get(at..at + HEADER_BYTES)?;
    Some(at + HEADER_BYTES + read_u32(header, 8) as usize)
}

/// The readable blocks of a state log that is corrupt in both copies at the same position.
#[derive(Debug, Default)]
pub(crate) struct Salvage {
    /// Every valid block, in order.
    pub(crate) blocks: Vec<StateBlock>,
    /// The number of blocks before the last corrupt range. The lost blocks may have held newer records.
    pub(crate) before_last_hole: usize,
}

/// Reads all valid blocks, and skips the ranges that are corrupt in both copies.
pub(crate) fn salvage(shard: ShardId, generation: u64, copies: [&[u8]; 2]) -> Salvage {
    let mut salvage = Salvage::default();
    let len = copies.iter().map(|copy| copy.len()).max().unwrap_or(0);
    let (mut at, mut hole_at) = (0, None);
    while at < len {
        let good = copies.iter().find_map(|copy| match block_at(shard, generation, copy, at) {
            BlockAt::Good { block, len, .. } => Some((block, len)),
            BlockAt::Newer(_) | BlockAt::Bad => None,
        });
        match good.or_else(|| splice(shard, generation, copies, at)) {
            Some((block, len)) => {
                if hole_at.take().is_some() {
                    salvage.before_last_hole = salvage.blocks.len();
                }
                salvage.blocks.push(block);
                at += len;
            }
            None => {
                hole_at.get_or_insert(at);
                at += 1;
            }
        }
    }
    if hole_at.is_some_and(|at| is_written_whole(copies, at)) {
        salvage.before_last_hole = salvage.blocks.len();
    }
    salvage
}

fn block_at(shard: ShardId, generation: u64, copy: &[u8], at: usize) -> BlockAt {
    let Some(bytes) = copy.get(at..).filter(|bytes| bytes.len() >= HEADER_BYTES) else { return BlockAt::Bad };
    if &bytes[..4] != MAGIC {
        return BlockAt::Bad;
    }
    let len = read_u32(bytes, 8) as usize;
    let Some(payload) = bytes[HEADER_BYTES..].get(..len) else { return BlockAt::Bad };
    if checksum(shard, generation, bytes, payload) != read_u32(bytes, 12) {
        return BlockAt::Bad;
    }
    let version = u16::from_le_bytes([bytes[4], bytes[5]]);
    if version > VERSION {
        return BlockAt::Newer(version);
    }
    match StateBlock::decode(payload) {
        Some(block) => BlockAt::Good { block, durable: read_u64(bytes, 16), len: HEADER_BYTES + len },
        None => BlockAt::Bad,
    }
}
