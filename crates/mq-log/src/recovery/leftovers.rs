//! Tells the files that an interrupted round has left from those that the state records should have listed.

use crate::disk::{DIRECT_BLOCK_BYTES, DirEntry, Disk, DiskFile};
use crate::format::frame::{ChecksumSeed, FrameHeader};
use crate::format::paths::ReplicaFile;
use crate::format::segment_header::{self, SegmentHeader};
use crate::format::state_record::ReplicaState;
use crate::read::walk::{Step, Walker};
use crate::recovery::{OpenError, io_failed, torn_end};
use mq_types::persist::RecoveredReplica;
use std::io;
use std::path::Path;

/// Whether the record is outdated, because a later segment than its newest was written in several rounds. The first of
/// those rounds ended with a durable record that listed the segment.
pub(super) fn has_newer_segment<D: Disk>(
    disk: &D,
    dir: &Path,
    files: &[DirEntry],
    state: &ReplicaState,
) -> Result<bool, OpenError> {
    let newest = state.segments.last().expect("a record lists at least one segment").number;
    for file in files.iter().filter(|file| !file.is_dir) {
        if let Some(ReplicaFile::Segment { first_index, number }) = ReplicaFile::parse(&file.name)
            && number.sequence() > newest.sequence()
        {
            let path = dir.join(&file.name);
            let found =
                disk.open(&path).and_then(|file| has_frame(&file, &|frame| frame.synced >= first_index));
            if found.map_err(io_failed("read", &path))? == Some(true) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Whether an unlisted segment begins with a committed entry that the log has neither kept nor trimmed. Only a repair drops
/// such a segment: a truncation drops no committed entry, and compaction and healing keep all terms.
pub(super) fn has_other_history<F: DiskFile>(file: &F, log: &RecoveredReplica) -> io::Result<bool> {
    let Ok(header) = SegmentHeader::read(file)? else { return Ok(false) };
    let first_index = header.prev_index.next();
    if first_index <= log.start.prev_index {
        return Ok(false);
    }

    let frames_at = segment_header::size_bytes(header.term_history.runs().len());
    let seed = ChecksumSeed::of_salt(&header.salt);
    let mut walker = Walker::new(file.clone(), seed, frames_at, file.len_bytes()?, None);
    let Step::Frame(first) = walker.step()? else { return Ok(false) };
    if first_index <= log.last_index && log.term_history.term(first_index) == Some(first.header.term) {
        return Ok(false);
    }

    Ok(has_frame(file, &|frame| frame.commit >= first_index)? == Some(true))
}

/// Whether a directory holds no more than the creation of a replica writes.
pub(super) fn is_unused_replica<D: Disk>(disk: &D, dir: &Path) -> io::Result<bool> {
    for entry in disk.list(dir)? {
        let is_unused = match ReplicaFile::parse(&entry.name).filter(|_| !entry.is_dir) {
            Some(ReplicaFile::Segment { first_index, .. }) => {
                let file = disk.open(&dir.join(&entry.name))?;
                match has_frame(&file, &|frame| frame.index >= first_index)? {
                    Some(has_entry) => !has_entry,
                    None => file.len_bytes()? <= DIRECT_BLOCK_BYTES,
                }
            }
            Some(ReplicaFile::Index { .. } | ReplicaFile::Snapshot { .. }) => true,
            None => false,
        };
        if !is_unused {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether a segment has such a valid frame; `None`: its header is torn or corrupt.
fn has_frame<F: DiskFile>(file: &F, is_wanted: &dyn Fn(&FrameHeader) -> bool) -> io::Result<Option<bool>> {
    let Ok(header) = SegmentHeader::read(file)? else { return Ok(None) };
    let mut is_found = false;
    torn_end::scan(file, &ChecksumSeed::of_salt(&header.salt), 0, is_wanted, |_| is_found = true)?;
    Ok(Some(is_found))
}
