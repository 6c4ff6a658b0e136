//! A shard's receipts, which say how much of its journal, its state log and its newest segments has been synced.
//!
//! A file that has lost its end, or was replaced by an older copy, looks like one that was never written further. Only
//! another file can tell the difference. So a round writes receipts after its syncs, and before it is acknowledged.
//!
//! Receipts are not synced themselves, which would double the time of a round. They survive the end of the process, and
//! after a power cut they are as old as the kernel's last writeback. A receipt never claims more than was durable, so a stale,
//! corrupt or missing one raises no false alarm.
//!
//! The file has slots of 64 bytes, which are overwritten in place: five u64, little endian, their crc32, and zeros.
//!
//! ```text
//! slot 0   set of state logs · generation · synced bytes of the state log · salt of the journal · its synced pages
//! others   set of state logs · quorum · replica · segment number · synced index
//! ```

use crate::damage::bad_blocks;
use crate::format::frame::{read_u32, read_u64};
use crate::format::paths;
use crate::format::state_record::SyncedIndex;
use crate::write::allocate::is_full;
use crate::{Disk, DiskFile};
use mq_types::{Index, QuorumId, ReplicaId, SegmentNumber, ShardId};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

const SLOT_BYTES: usize = 64;
const CHECKSUM_AT: usize = 40;

/// The receipt for the files that the logs of a shard share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardReceipt {
    pub(crate) set: u64,
    pub(crate) generation: u64,
    pub(crate) state_bytes: u64,
    pub(crate) journal_salt: u64,
    /// Counted over all laps; 0 without a journal.
    pub(crate) journal_end_page: u64,
}

/// The receipts of a shard, for writing.
#[derive(Debug)]
pub(crate) struct Receipts<F> {
    pub(crate) path: PathBuf,
    /// `None` before the first round.
    file: Option<F>,
    written: ShardReceipt,
    slots: BTreeMap<QuorumId, usize>,
    free_slots: Vec<usize>,
}

impl<F: DiskFile> Receipts<F> {
    pub(crate) fn new(shard: ShardId) -> Receipts<F> {
        let path = paths::state_dir(shard).join(paths::RECEIPTS);
        Receipts {
            path,
            file: None,
            written: ShardReceipt::default(),
            slots: BTreeMap::new(),
            free_slots: Vec::new(),
        }
    }

    /// Writes receipts for what is durable now. A disk without room does without them, since the round cannot be undone.
    pub(crate) fn write<D: Disk<File = F>>(
        &mut self,
        disk: &D,
        shard: ShardReceipt,
        logs: &[SyncedIndex],
    ) -> io::Result<()> {
        match self.try_write(disk, shard, logs) {
            Err(error) if is_full(&error) => Ok(()),
            other => other,
        }
    }

    fn try_write<D: Disk<File = F>>(
        &mut self,
        disk: &D,
        shard: ShardReceipt,
        logs: &[SyncedIndex],
    ) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(create(disk, &self.path)?),
        };

        let ShardReceipt { set, generation, state_bytes, journal_salt, journal_end_page } = shard;
        if shard != self.written {
            write_slot(file, 0, [set, generation, state_bytes, journal_salt, journal_end_page])?;
            self.written = shard;
        }
        for SyncedIndex { quorum, replica, segment, index, .. } in logs {
            let next = self.slots.len() + 1;
            let slot = self.slots.entry(*quorum).or_insert_with(|| self.free_slots.pop().unwrap_or(next));
            write_slot(file, *slot, [set, quorum.0, replica.0, segment.0, index.0])?;
        }
        Ok(())
    }

    /// Frees the slot of a deleted replica.
    pub(crate) fn forget(&mut self, quorum: QuorumId) {
        self.free_slots.extend(self.slots.remove(&quorum));
    }
}

/// Each start gets a new file, since a backup by hard links may share the old one.
fn create<D: Disk>(disk: &D, path: &Path) -> io::Result<D::File> {
    match disk.unlink(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        other => other?,
    }
    let file = disk.create(path)?;
    disk.sync_dir(path.parent().expect("it is in the directory of a shard"))?;
    Ok(file)
}

fn write_slot<F: DiskFile>(file: &F, slot: usize, fields: [u64; 5]) -> io::Result<()> {
    let mut bytes = [0; SLOT_BYTES];
    let (covered, rest) = bytes.split_at_mut(CHECKSUM_AT);
    covered.copy_from_slice(fields.map(u64::to_le_bytes).as_flattened());
    rest[..4].copy_from_slice(&crc32fast::hash(covered).to_le_bytes());
    file.write_at((slot * SLOT_BYTES) as u64, &mut [IoSlice::new(&bytes)])
}

/// The valid receipts in a file.
#[derive(Debug, Default)]
pub(crate) struct FoundReceipts {
    pub(crate) shard: ShardReceipt,
    /// Each with its set of state logs.
    pub(crate) logs: Vec<(u64, SyncedIndex)>,
}

pub(crate) fn read<D: Disk>(disk: &D, path: &Path) -> io::Result<FoundReceipts> {
    let bytes = bad_blocks::read_past(&disk.open(path)?, 0, usize::MAX)?;
    let mut slots = bytes.as_chunks::<SLOT_BYTES>().0.iter().map(|slot| {
        let is_valid = crc32fast::hash(&slot[..CHECKSUM_AT]) == read_u32(slot, CHECKSUM_AT);
        is_valid.then(|| [0, 8, 16, 24, 32].map(|at| read_u64(slot, at)))
    });

    let mut found = FoundReceipts::default();
    if let Some([set, generation, state_bytes, journal_salt, journal_end_page]) = slots.next().flatten() {
        found.shard = ShardReceipt { set, generation, state_bytes, journal_salt, journal_end_page };
    }
    for [set, quorum, replica, segment, index] in slots.flatten() {
        let synced = SyncedIndex {
            quorum: QuorumId(quorum),
            replica: ReplicaId(replica),
            segment: SegmentNumber(segment),
            index: Index(index),
            commit: Index(0),
        };
        found.logs.push((set, synced));
    }
    Ok(found)
}
