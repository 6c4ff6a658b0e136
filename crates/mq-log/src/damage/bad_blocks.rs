//! Reads past blocks that the disk cannot read: bad sectors, or blocks that fail the file system's own checksum.
//!
//! Such a block reads as filler bytes here, so what it holds counts as corrupt, and is healed. Recovery must not read
//! segments in this way: it could take the filler for a torn end of the log.

use crate::DiskFile;
use std::io;

/// The unit in which file systems fail reads.
const BLOCK_BYTES: u64 = 4_096;
/// The error number of a failed read of the medium.
pub(crate) const EIO: i32 = 5;
/// Not zero, which is what a crash leaves of a write that was not synced.
pub(crate) const FILLER: u8 = 0xff;

/// As [`DiskFile::read_at`], with filler for each block whose read fails again. The error is returned if it does not
/// repeat, or if the file's length cannot be read either: then the disk has failed, and not a block.
pub(crate) fn read_past<F: DiskFile>(file: &F, position: u64, len_max: usize) -> io::Result<Vec<u8>> {
    read_noting_filler(file, position, len_max).map(|(bytes, _)| bytes)
}

/// As [`read_past`], and returns whether there is any filler.
pub(crate) fn read_noting_filler<F: DiskFile>(
    file: &F,
    position: u64,
    len_max: usize,
) -> io::Result<(Vec<u8>, bool)> {
    let first_error = match file.read_at(position, len_max) {
        Err(error) if error.raw_os_error() == Some(EIO) => error,
        other => return Ok((other?, false)),
    };
    let end = file.len_bytes()?.min(position.saturating_add(len_max as u64));
    let (mut bytes, mut has_repeated) = (Vec::new(), false);
    let mut from = position;
    while from < end {
        let until = (from + 1).next_multiple_of(BLOCK_BYTES).min(end);
        match file.read_at(from, (until - from) as usize) {
            Ok(block) => bytes.extend_from_slice(&block),
            Err(error) if error.raw_os_error() == Some(EIO) => has_repeated = true,
            Err(error) => return Err(error),
        }
        bytes.resize((until - position) as usize, FILLER);
        from = until;
    }
    if has_repeated { Ok((bytes, true)) } else { Err(first_error) }
}
