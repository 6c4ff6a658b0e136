//! Writes to the real disk that bypass the page cache (`O_DIRECT`).

use super::DIRECT_BLOCK_BYTES;
use super::os::EXT4_MAGIC;
use memmap2::{Advice, MmapMut};
use rustix::fs::{AtFlags, FsWord, StatxFlags};
use std::cell::RefCell;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;

/// The type that `statfs` returns for XFS.
const XFS_MAGIC: FsWord = 0x5846_5342;
/// The most that one call writes, in bytes.
const BUFFER_BYTES: usize = 4 << 20;

thread_local! {
    /// The disk takes only aligned memory, so a writer copies its frames here.
    static BUFFER: RefCell<Option<MmapMut>> = const { RefCell::new(None) };
}

/// Whether blocks of [`DIRECT_BLOCK_BYTES`] can be written directly, which Linux tells from 6.1 on. Readers still use the
/// page cache, and only ext4 and XFS are tested with that mixture.
pub(super) fn is_supported(file: &File) -> bool {
    let fits = |alignment: u32| alignment > 0 && DIRECT_BLOCK_BYTES.is_multiple_of(alignment.into());
    rustix::fs::fstatfs(file).is_ok_and(|stats| [EXT4_MAGIC, XFS_MAGIC].contains(&stats.f_type))
        && rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).is_ok_and(|stat| {
            [stat.stx_dio_mem_align, stat.stx_dio_offset_align, stat.stx_blksize].into_iter().all(fits)
        })
}

pub(super) fn write(file: &File, mut position: u64, slices: &[IoSlice<'_>]) -> io::Result<()> {
    BUFFER.with_borrow_mut(|buffer| {
        let buffer = match buffer {
            Some(buffer) => buffer,
            None => buffer.insert(new_buffer()?),
        };
        let mut filled = 0;
        for mut rest in slices.iter().map(|slice| &**slice) {
            while let Some(part) = rest.split_off(..BUFFER_BYTES - filled) {
                buffer[filled..].copy_from_slice(part);
                file.write_all_at(buffer, position)?;
                (position, filled) = (position + BUFFER_BYTES as u64, 0);
            }
            buffer[filled..filled + rest.len()].copy_from_slice(rest);
            filled += rest.len();
        }
        file.write_all_at(&buffer[..filled], position)
    })
}

fn new_buffer() -> io::Result<MmapMut> {
    let buffer = MmapMut::map_anon(BUFFER_BYTES)?;
    // The kernel pins each page for each write. Small pages only make that slower.
    let _ = buffer.advise(Advice::HugePage);
    Ok(buffer)
}
