//! A shard's journal, which makes the small appends of many logs durable with one write and one sync.
//!
//! The journal is a redo log of bytes: these frames belong at this position of that segment. Frames never change, so a
//! replay can be repeated. Until a checkpoint has written them, the frames also wait in memory ([`Unwritten`]).
//!
//! The file is a ring of blocks (`block`), one for each round. A block's space is used again only after a `checkpoint` has
//! synced its frames in their segments. A round for which the ring has no room writes to the segments itself.
//!
//! The first round that needs a journal creates it (`lifecycle`). It is removed when it is no longer used, and at a clean
//! stop. After a crash, recovery finds its blocks (`scan`) and writes them to the segments (`replay`).
//! If blocks are gone (`damage`), only the logs that the state log lists as its `users` are affected.

mod block;
mod checkpoint;
mod damage;
mod lifecycle;
mod replay;
mod replayed_disk;
mod scan;
mod unwritten;
mod users;

pub(crate) use block::SegmentId;
pub use checkpoint::{CheckpointStep, FinishedStep};
pub use damage::JournalDamage;
pub(crate) use lifecycle::JournalUse;
pub(crate) use replay::Redo;
pub(crate) use replayed_disk::ReplayedDisk;
pub(crate) use unwritten::Unwritten;

use crate::DiskFile;
use block::{Append, PAGE_BYTES, Ring, Table};
use bytes::{Bytes, BytesMut};
use checkpoint::Checkpoints;
use mq_types::{Index, QuorumId};
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;
use users::Users;

/// In the first lap, so many zeros are written ahead at once. Syncs within them have no metadata to store.
const ZEROS_BYTES: u64 = 1 << 20;

/// The frames of appends share buffers of this size, in bytes. A checkpoint frees them all at about the same time.
const BUFFER_BYTES: usize = 64 << 10;

/// The open journal of a shard.
#[derive(Debug)]
pub(crate) struct Journal<F> {
    pub(crate) path: PathBuf,
    pub(crate) file: F,
    /// The same file for writes that bypass the page cache, where that is possible.
    direct: Option<F>,
    ring: Ring,
    /// The first page that a replay needs, as the last block says. Pages are counted over all laps.
    start_page: u64,
    /// The first page of the next block.
    end_page: u64,
    /// How much of the file has been written.
    len_bytes: u64,
    /// The appends of the next block, and their frames.
    appends: Vec<Append>,
    frames: Vec<Bytes>,
    /// What is left of the newest buffer.
    buffer: BytesMut,
    checkpoints: Checkpoints<F>,
    /// `None`: the state log does not list them, so any log may use the journal.
    users: Option<Users>,
    /// The table of the last block, for the next one to repeat.
    last_table: Option<Table>,
}

impl<F: DiskFile> Journal<F> {
    fn new(path: PathBuf, file: F, direct: Option<F>, ring: Ring) -> Journal<F> {
        Journal {
            path,
            file,
            direct,
            ring,
            start_page: 0,
            end_page: 0,
            len_bytes: 0,
            appends: Vec::new(),
            frames: Vec::new(),
            buffer: BytesMut::new(),
            checkpoints: Checkpoints::new(),
            users: None,
            last_table: None,
        }
    }

    pub(crate) fn salt(&self) -> u64 {
        self.ring.salt
    }

    pub(crate) fn end_page(&self) -> u64 {
        self.end_page
    }

    pub(crate) fn len_bytes(&self) -> u64 {
        self.len_bytes
    }

    /// Whether a block with so many appends fits. One page stays free, for the block that ends a checkpoint.
    pub(crate) fn has_room(&self, appends_count: usize, frames_bytes: u64) -> bool {
        let pages_count = block::pages_needed(appends_count, frames_bytes as usize);
        self.used_pages() + pages_count < self.ring.pages_count
    }

    fn used_pages(&self) -> u64 {
        self.end_page - self.start_page
    }

    /// Adds frames to the next block, and to those that wait for their segment.
    pub(crate) fn add(
        &mut self,
        segment: SegmentId,
        unwritten: &Arc<Unwritten<F>>,
        parts: &[&[u8]],
        last_index: Index,
    ) {
        let size_bytes: usize = parts.iter().map(|part| part.len()).sum();
        assert!(size_bytes > 0, "an append has at least one frame");
        assert_ne!(segment.quorum, QuorumId::CONTROLLER, "recovery assumes that no journal has metadata");
        if let Some(users) = &mut self.users {
            users.note_append(segment.quorum);
        }

        if self.buffer.capacity() < size_bytes {
            self.buffer = BytesMut::with_capacity(size_bytes.max(BUFFER_BYTES));
        }
        parts.iter().for_each(|part| self.buffer.extend_from_slice(part));
        let frames = self.buffer.split().freeze();

        let position = unwritten.push(frames.clone());
        self.appends.push(Append::of(segment, position, last_index, &frames));
        self.frames.push(frames);
        self.checkpoints.add(segment, unwritten);
    }

    /// Writes the next block, without a sync. Returns its size in bytes.
    pub(crate) fn write_block(&mut self) -> io::Result<u64> {
        self.write_block_with_start(self.start_page)
    }

    /// Frees the pages below this one. An empty block says so first: if one that overwrites them is torn, recovery goes by the
    /// block before it.
    fn free_below(&mut self, start_page: u64) -> io::Result<()> {
        assert!(self.appends.is_empty(), "a checkpoint ends between rounds");
        assert!(
            self.start_page < start_page && start_page <= self.end_page,
            "a checkpoint frees the pages below {start_page}, but {}..{} are in use",
            self.start_page,
            self.end_page
        );
        self.write_block_with_start(start_page)?;
        self.file.sync_data()?;
        self.start_page = start_page;
        Ok(())
    }

    fn write_block_with_start(&mut self, start_page: u64) -> io::Result<u64> {
        let (appends, frames) = (std::mem::take(&mut self.appends), std::mem::take(&mut self.frames));
        let pages_count = block::pages_needed(appends.len(), frames.iter().map(Bytes::len).sum());
        assert!(
            self.used_pages() + pages_count <= self.ring.pages_count,
            "a needed block would be overwritten"
        );
        let table = Table { page: self.end_page, pages_count, start_page, appends };
        let bytes = self.ring.encode(&table, &frames, self.last_table.as_ref());
        self.last_table = self.users.is_some().then_some(table);

        let position = self.ring.position(self.end_page);
        let before_end = bytes.len().min((self.ring.size_bytes() - position) as usize);
        let (first, wrapped) = bytes.split_at(before_end);
        self.write_at(position, first)?;
        if !wrapped.is_empty() {
            self.write_at(0, wrapped)?;
        }
        self.end_page += pages_count;
        Ok(bytes.len() as u64)
    }

    fn write_at(&mut self, position: u64, pages: &[u8]) -> io::Result<()> {
        let end = position + pages.len() as u64;
        assert!(position <= self.len_bytes, "the first lap leaves a gap before byte {position}");
        assert!(end <= self.ring.size_bytes(), "a write ends at byte {end}, beyond the ring");
        let mut zeros = Vec::new();
        if end > self.len_bytes {
            let ahead_bytes = (end / 2).min(ZEROS_BYTES).next_multiple_of(PAGE_BYTES as u64);
            self.len_bytes = (end + ahead_bytes).min(self.ring.size_bytes());
            zeros = vec![0; (self.len_bytes - end) as usize];
        }
        let file = self.direct.as_ref().unwrap_or(&self.file);
        file.write_at(position, &mut [IoSlice::new(pages), IoSlice::new(&zeros)])
    }
}
