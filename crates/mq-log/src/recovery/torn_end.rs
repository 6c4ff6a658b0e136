//! Recovery step 5: judges whether the invalid bytes after a frame of the newest segment are a torn end.

use crate::DiskFile;
use crate::damage::flipped_byte::{self, SEARCHED_BYTES_MAX};
use crate::format::frame::{ChecksumSeed, FrameHeader, HEADER_BYTES, MAGIC, MAGIC_AT};
use crate::read::walk::{SCAN_PAYLOAD_BYTES_MAX, Step, Walker};
use crate::recovery::torn_write;
use mq_types::Index;
use std::io;

/// How many bytes are searched at once after a corrupt frame.
const SCAN_CHUNK_BYTES: usize = 1 << 20;

/// The bytes that follow the last valid frame of a segment.
pub(crate) struct TailScan {
    pub(crate) all_zeros: bool,
    /// The highest `synced` index in a valid frame there.
    pub(crate) synced: Index,
    /// Whether the first frame there was written as a whole and is corrupt now. A crash does not cause that, and the
    /// frame's records may have been acknowledged.
    pub(crate) is_corrupt: bool,
}

/// Looks for valid frames of this segment after the last one of the log. If such a frame says that more entries were
/// durable than the log has, entries are missing.
pub(crate) fn scan_tail<F: DiskFile>(
    file: &F,
    seed: &ChecksumSeed,
    from: u64,
    last_index: Index,
) -> io::Result<TailScan> {
    let mut synced = Index(0);
    let all_zeros = scan(
        file,
        seed,
        from,
        |header| {
            let is_short = header.covered_bytes() <= SCAN_PAYLOAD_BYTES_MAX;
            is_short && header.synced > last_index && header.synced < header.index
        },
        |header| synced = synced.max(header.synced),
    )?;
    let is_corrupt = !all_zeros
        && (torn_write::is_written_whole(file, from)?
            || flipped_byte::restore_extent(&file.read_at(from, SEARCHED_BYTES_MAX)?, seed).is_some());
    Ok(TailScan { all_zeros, synced, is_corrupt })
}

/// Passes every valid frame after `from` to `found`, at whatever position it begins, if `is_wanted` accepts its
/// header. Returns whether there are only zeros.
pub(crate) fn scan<F: DiskFile>(
    file: &F,
    seed: &ChecksumSeed,
    from: u64,
    is_wanted: impl Fn(&FrameHeader) -> bool,
    mut found: impl FnMut(&FrameHeader),
) -> io::Result<bool> {
    let len = file.len_bytes()?;
    let mut all_zeros = true;
    let mut position = from;
    while position < len {
        // The chunks overlap, so that a header that lies across two of them is found.
        let chunk = file.read_at(position, SCAN_CHUNK_BYTES + HEADER_BYTES)?;
        // Nearly every log ends in the zeros that were written ahead. Without an early exit, this loop is vectorised.
        let is_zeros = chunk.iter().fold(0, |any, byte| any | byte) == 0;
        all_zeros &= is_zeros;
        let starts =
            if is_zeros { 0 } else { chunk.len().saturating_sub(HEADER_BYTES - 1).min(SCAN_CHUNK_BYTES) };
        for at in 0..starts {
            if chunk[at + MAGIC_AT..at + MAGIC_AT + 2] != MAGIC {
                continue;
            }
            let bytes = chunk[at..at + HEADER_BYTES].try_into().expect("a header's bytes");
            if FrameHeader::decode(bytes).filter(&is_wanted).is_none() {
                continue;
            }
            let mut walker = Walker::new(file.clone(), seed.clone(), position + at as u64, len, None);
            if let Step::Frame(frame) = walker.step()? {
                found(&frame.header);
            }
        }
        position += SCAN_CHUNK_BYTES as u64;
    }
    Ok(all_zeros)
}
