//! Flips bits in the journals that a power cut has left, where that must do no harm: in the first table of a block, and in
//! frames that their segment has too. Any cluster must bear that; `journal_damage` needs one that can spare the replicas.
//!
//! This module has its own parser, for the reason that `stored_files` gives.

use crate::random::Random;
use crate::sometimes;
use crate::stored_files::{self, u32_at, u64_at};
use mq_log::MemDisk;
use mq_types::{QuorumId, ReplicaId, SegmentNumber};
use std::ops::Range;

const SECTOR_BYTES: usize = 512;
const STAMP_BYTES: usize = 4;
/// The bytes of a sector and of a page between their stamps.
const SECTOR_CONTENT_BYTES: usize = SECTOR_BYTES - 2 * STAMP_BYTES;
const PAGE_CONTENT_BYTES: usize = 8 * SECTOR_CONTENT_BYTES;
const TABLE_HEADER_BYTES: usize = 36;
const TABLE_FOOTER_BYTES: usize = 8;
const APPEND_BYTES: usize = 48;

/// Flips a bit in each journal. All that the disk holds must be durable.
pub(crate) fn flip(disk: &MemDisk, random: &mut Random) {
    for file in stored_files::journals(disk) {
        let name = file.file_name().and_then(|name| name.to_str()).expect("it was listed");
        let salt = name.split('-').nth(1).and_then(|salt| u64::from_str_radix(salt, 16).ok());
        let bytes = disk.bytes(&file).expect("it was listed");
        let sectors = bytes
            .as_chunks::<SECTOR_BYTES>()
            .0
            .iter()
            .map(|sector| &sector[STAMP_BYTES..][..SECTOR_CONTENT_BYTES]);
        let content = Vec::from_iter(sectors).concat();

        let pages = (0..content.len() / PAGE_CONTENT_BYTES).map(|page| page * PAGE_CONTENT_BYTES);
        let blocks = pages.filter(|at| Some(u64_at(&content, at + 4)) == salt);
        let places = Vec::from_iter(blocks.flat_map(|at| harmless_places(disk, &content, at)));
        if places.is_empty() {
            continue;
        }
        let place = random.pick(&places);
        let at = random.between(place.start as u64..=place.end as u64 - 1) as usize;
        let position = at / SECTOR_CONTENT_BYTES * SECTOR_BYTES + STAMP_BYTES + at % SECTOR_CONTENT_BYTES;
        disk.flip_bit(&file, 8 * position as u64 + random.below(8)).expect("it was listed");
        sometimes!("a bit of a journal flipped");
    }
}

/// Those of the block that begins at this place of the content. None if its tables differ, or it goes round the ring's end.
fn harmless_places(disk: &MemDisk, content: &[u8], at: usize) -> Vec<Range<usize>> {
    let count = u32_at(content, at) as usize;
    let table = at..at + TABLE_HEADER_BYTES + count * APPEND_BYTES + TABLE_FOOTER_BYTES;
    let end = at + u32_at(content, at + 20) as usize * PAGE_CONTENT_BYTES;
    let second_table = end.saturating_sub(table.len())..end;
    if end > content.len()
        || second_table.start < table.end
        || content[table.clone()] != content[second_table]
    {
        return Vec::new();
    }

    let mut frames_at = table.end;
    let mut places = vec![table];
    for append in content[at + TABLE_HEADER_BYTES..].chunks(APPEND_BYTES).take(count) {
        let frames = frames_at..frames_at + u32_at(append, 40) as usize;
        frames_at = frames.end;
        if is_in_segment(disk, append, &content[frames.clone()]) {
            places.push(frames);
        }
    }
    places
}

fn is_in_segment(disk: &MemDisk, append: &[u8], frames: &[u8]) -> bool {
    let of = (QuorumId(u64_at(append, 0)), ReplicaId(u64_at(append, 8)));
    let (number, position) = (SegmentNumber(u64_at(append, 16)), u64_at(append, 24) as usize);
    let segment = stored_files::segments(disk, of).into_iter().find(|segment| segment.number == number);
    let stored = segment.and_then(|segment| disk.bytes(&segment.path).ok()).unwrap_or_default();
    stored.get(position..position + frames.len()) == Some(frames)
}
