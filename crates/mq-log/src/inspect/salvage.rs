//! Reads every batch that still verifies, for an operator who rescues records from a damaged data directory.
//!
//! Recovery and repair keep only what connects to a log's start, and need the state logs. This reader needs neither: it
//! finds segments by their names, and searches for the next valid frame after any damage.

use super::segment_chain;
use crate::disk::{Disk, DiskFile};
use crate::format::frame::ChecksumSeed;
use crate::format::paths::{self, ReplicaFile};
use crate::format::segment_header::{self, SegmentHeader};
use crate::format::sparse_index;
use crate::journal::{Redo, ReplayedDisk};
use crate::log::segment::segment_path;
use crate::read::walk::{Depth, Step, Walker};
use crate::recovery::state_recovery::{self, Purpose};
use mq_types::batch::Batch;
use mq_types::{Body, EntryMeta, Index, Offset};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

const READ_AHEAD_BYTES: usize = 1 << 20;

/// The remains of a log, in the order of its offsets.
#[derive(Debug)]
pub enum Salvaged {
    /// A batch, which need not have been committed.
    Batch(EntryMeta, Batch),
    /// Entries are missing before the next batch.
    Hole,
    /// The rest of this file is skipped.
    Unreadable(PathBuf, io::Error),
}

/// The logs on a disk, with the frames that its journals hold.
#[derive(Debug)]
pub struct Salvage<D> {
    pub(super) disk: ReplayedDisk<D>,
    /// By the directories of the replicas.
    log_starts: BTreeMap<PathBuf, Offset>,
}

impl<D: Disk> Salvage<D> {
    /// Reads what it can of the state logs and journals, if the disk's root is a data directory.
    pub fn new(disk: &D) -> Salvage<D> {
        let state = state_recovery::salvage(disk, Purpose::Inspection).ok().flatten();
        let records = state.iter().flat_map(|state| state.found.replicas.values());
        let log_starts = records.map(|it| (paths::replica_dir(it.quorum, it.replica), it.start.log_start));
        Salvage { disk: Redo::without_state(disk).preview(disk), log_starts: log_starts.collect() }
    }

    /// The offset below which the records in a replica's directory were deleted; 0 if no state log tells.
    pub fn log_start(&self, replica_dir: &Path) -> Offset {
        self.log_starts.get(replica_dir).copied().unwrap_or(Offset(0))
    }

    /// Reads a replica's directory or a single segment.
    pub fn read(&self, path: &Path, sink: &mut dyn FnMut(Salvaged)) {
        let mut reading = Reading { disk: &self.disk, sink, next_index: None };
        let files = match self.disk.list(path) {
            Ok(entries) => Vec::from_iter(entries.iter().filter_map(|entry| ReplicaFile::parse(&entry.name))),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => return reading.segment(path, None),
            Err(error) => return (reading.sink)(Salvaged::Unreadable(path.to_owned(), error)),
        };

        let chain = segment_chain(&files);
        for (at, (number, first_index)) in chain.iter().enumerate() {
            let until = chain.get(at + 1).map(|(_, first_index)| *first_index);
            reading.segment(&segment_path(path, *first_index, *number), until);
        }
    }
}

/// One log while it is being read.
struct Reading<'a, D> {
    disk: &'a D,
    sink: &'a mut dyn FnMut(Salvaged),
    /// The index after the last frame that was found.
    next_index: Option<Index>,
}

impl<D: Disk> Reading<'_, D> {
    /// `until` is the index from which a later segment has replaced the frames of this one.
    fn segment(&mut self, path: &Path, until: Option<Index>) {
        if let Err(error) = self.frames(path, until) {
            (self.sink)(Salvaged::Unreadable(path.to_owned(), error));
        }
    }

    fn frames(&mut self, path: &Path, until: Option<Index>) -> io::Result<()> {
        let file = self.disk.open(path)?;
        let len = file.len_bytes()?;
        let (seed, frames_at) = self.beginning(path, &file)?;
        let mut walker = Walker::new(file, seed, frames_at, len, None)
            .with_depth(Depth::Whole, READ_AHEAD_BYTES)
            .past_bad_blocks();

        loop {
            let frame = match walker.step()? {
                Step::Frame(frame) if until.is_none_or(|until| frame.header.index < until) => frame,
                Step::Frame(_) | Step::End => return Ok(()),
                Step::Bad => {
                    let Some(next) = walker.next_valid_frame(len)? else { return Ok(()) };
                    walker.skip_to(next.position);
                    continue;
                }
            };

            let expected = self.next_index.replace(frame.header.index.next());
            if expected.is_some_and(|expected| expected != frame.header.first_index()) {
                (self.sink)(Salvaged::Hole);
            }
            if let Some(Body::Data(batch)) = &frame.body {
                (self.sink)(Salvaged::Batch(frame.meta(), batch.clone()));
            }
        }
    }

    /// The seed of a segment's checksums, and a position at or before its first frame. The index has a copy of the salt.
    fn beginning(&self, path: &Path, file: &D::File) -> io::Result<(ChecksumSeed, u64)> {
        if let Ok(Ok(header)) = SegmentHeader::read(file) {
            let frames_at = segment_header::size_bytes(header.term_history.runs().len());
            return Ok((ChecksumSeed::of_salt(&header.salt), frames_at));
        }

        let salt =
            self.disk.open(&path.with_extension("idx")).and_then(|index| sparse_index::read_salt(&index));
        match salt {
            Ok(Some(salt)) => Ok((ChecksumSeed::of_salt(&salt), segment_header::size_bytes(1))),
            Ok(None) | Err(_) => Err(io::Error::other("neither its header nor its index can be read")),
        }
    }
}
