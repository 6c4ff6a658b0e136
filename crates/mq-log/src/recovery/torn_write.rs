//! Tells a torn write from corruption at the end of a log. Both leave an invalid frame after the last valid one, but
//! they mean opposite things.
//!
//! A crash tears a write whose sync has not returned. Nobody was told that its records are stored, so they may be
//! dropped. A corrupt frame had been written whole, and was most likely acknowledged: dropping it silently would lose
//! records that somebody relies on.
//!
//! A crash loses whole sectors. A sector that was never written reads as zeros, since segments are new files and
//! only zeros in them are overwritten. So a torn frame has a sector in which all bytes of the frame are zeros, and a
//! frame without such a sector was written whole.
//!
//! Some corruption still passes for a torn write. One case is a frame whose contents have such a run of zeros. Another
//! is an entry of more than 4 KiB without records whose length field has become too large: the frame then seems to
//! reach into the zeros after the log. (A batch stores its length a second time, and `flipped_byte` finds that of a
//! shorter entry.)

use crate::DiskFile;
use crate::format::frame::{FrameHeader, FrameKind, HEADER_BYTES};
use mq_types::{EntryKind, batch};
use std::io;

/// The smallest unit that a disk writes as a whole, in bytes.
const SECTOR_BYTES: u64 = 512;
/// How many bytes are read at once.
const CHUNK_BYTES: u64 = 1 << 20;

/// Whether the invalid frame at this position was written whole. If so, no crash has caused the damage.
pub(crate) fn is_written_whole<F: DiskFile>(file: &F, position: u64) -> io::Result<bool> {
    let begin = file.read_at(position, HEADER_BYTES + batch::PREFIX_BYTES)?;
    let Some(header) = begin.first_chunk::<HEADER_BYTES>() else { return Ok(false) };
    let end = match FrameHeader::decode(header) {
        Some(header) if header.kind != FrameKind::Entry(EntryKind::Data) => Some(header.frame_bytes()),
        Some(header) => {
            let Some(prefix) = begin[HEADER_BYTES..].first_chunk() else { return Ok(false) };
            // A batch stores its length too. If the two lengths differ, one of them is corrupt.
            let is_agreed = batch::size_bytes_from_prefix(prefix) == Ok(u64::from(header.len));
            is_agreed.then_some(header.frame_bytes())
        }
        None => None,
    };
    // If the length is not known, look at the sectors of the frame header only.
    let end = match end {
        Some(frame_bytes) => position + frame_bytes,
        None => (position + begin.len() as u64).next_multiple_of(SECTOR_BYTES).min(file.len_bytes()?),
    };
    Ok(!has_unwritten_sector(file, position, end)?)
}

/// Whether this range has a sector in which all bytes of the range are zeros or lie beyond the end of the file.
pub(crate) fn has_unwritten_sector<F: DiskFile>(file: &F, from: u64, until: u64) -> io::Result<bool> {
    let mut position = from;
    while position < until {
        let end = (position + 1).next_multiple_of(CHUNK_BYTES).min(until);
        let bytes = file.read_at(position, (end - position) as usize)?;
        if (bytes.len() as u64) < end - position || has_sector_of_zeros(&bytes, position) {
            return Ok(true);
        }
        position = end;
    }
    Ok(false)
}

/// Whether these bytes, which lie at this position of a file, are all zeros in one of their sectors.
pub(crate) fn has_sector_of_zeros(bytes: &[u8], position: u64) -> bool {
    let in_first = (SECTOR_BYTES - position % SECTOR_BYTES) as usize;
    let (first, others) = bytes.split_at(in_first.min(bytes.len()));
    let is_unwritten = |sector: &[u8]| sector.iter().all(|byte| *byte == 0);
    is_unwritten(first) || others.chunks(SECTOR_BYTES as usize).any(is_unwritten)
}
