//! Allocates space on the real disk, so that a later write cannot find the disk full. ext4, XFS and btrfs each need
//! something else for that.

use mq_platform::{FileSystem, platform};
use std::fs::File;
use std::io;
use std::ops::Range;

/// The unit of `stat`'s block count, whatever the block size of the file system is.
const STAT_BLOCK_BYTES: u64 = 512;

/// Allocates a range of a file whose bytes before the range are allocated. The length does not change. Returns how many
/// bytes that has taken from the free space.
pub(super) fn allocate(file: &File, range: Range<u64>) -> io::Result<u64> {
    let stat = rustix::fs::fstat(file)?;
    let (len, allocated_bytes) = (stat.st_size as u64, stat.st_blocks as u64 * STAT_BLOCK_BYTES);
    // XFS needs free space for the whole range of a call, also for the part that is allocated already. So begin after
    // what the file holds, unless it has holes, as it may in a copied directory.
    let held_end = match allocated_bytes >= len {
        true => len,
        false => platform().first_hole(file).unwrap_or(0),
    };
    let start = range.start.max(held_end);
    if start >= range.end {
        return Ok(0);
    }
    // Check the free space first: when `fallocate` runs out of space half way, the first half stays allocated. Some
    // file systems report no size at all. btrfs counts freed space only after its next commit, which `fallocate` forces.
    let stats = rustix::fs::fstatvfs(file)?;
    let added_bytes = range.end.saturating_sub(allocated_bytes);
    let is_short = added_bytes > stats.f_bavail * stats.f_frsize;
    let exceeds_disk = range.end > stats.f_blocks * stats.f_frsize;
    if stats.f_blocks > 0 && is_short && (exceeds_disk || !is_on_btrfs(file)) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    // The length stays at the end of the frames, so that recovery need not read through zeros. Syncs cost the same either
    // way, because the allocated blocks must be marked as written in both cases. Where space cannot be reserved, a later
    // write may fail on a full disk, which ends the process.
    platform().preallocate(file, start..range.end)?;
    Ok(added_bytes)
}

/// Extends a short file on btrfs to a whole block. btrfs moves the bytes of a short file into its metadata, and gives up
/// the block that was allocated for them. The next write would need a free one.
pub(super) fn keep_first_block(file: &File) -> io::Result<()> {
    let stat = rustix::fs::fstat(file)?;
    let (len, block_bytes) = (stat.st_size as u64, stat.st_blksize as u64);
    if len >= block_bytes || !is_on_btrfs(file) {
        return Ok(());
    }
    rustix::fs::ftruncate(file, block_bytes)?;
    if len > 0 {
        // Bytes that have moved already get their block only now. A failed sync is final, and must not pass for a full
        // disk.
        file.sync_data().map_err(io::Error::other)?;
    }
    Ok(())
}

/// Turns copy-on-write off for an empty file on btrfs, as `chattr +C` does. Nearly every append writes the file's last
/// block again, and a copy of that block would need free space, however much is allocated.
pub(super) fn overwrite_in_place(file: &File) {
    if is_on_btrfs(file) {
        // Zoned devices and compressed directories refuse the flag. The file works without it until the disk is full.
        let _ = platform().disable_copy_on_write(file);
    }
}

pub(super) fn is_on_btrfs(file: &File) -> bool {
    platform().file_system(file) == Some(FileSystem::Btrfs)
}
