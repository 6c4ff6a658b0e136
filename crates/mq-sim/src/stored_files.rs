//! Finds the segments, frames, snapshots and state blocks on a broker's disk, as an observer outside the process.
//!
//! This module has its own parsers on purpose: the hunt for planted bugs must not depend on the code that contains the
//! bugs.

use mq_log::MemDisk;
use mq_types::{QuorumId, ReplicaId, SegmentNumber};
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};

pub(crate) const FRAME_HEADER_BYTES: usize = 64;
const STATE_HEADER_BYTES: usize = 24;
/// The kinds of frames that matter here.
const SEGMENT_HEADER_KIND: u8 = 0;
const DATA_KIND: u8 = 1;
const NO_OP_KIND: u8 = 2;
const GAP_KIND: u8 = 6;

/// A segment that is part of a log.
#[derive(Clone, Debug)]
pub(crate) struct SegmentFile {
    pub(crate) path: PathBuf,
    pub(crate) number: SegmentNumber,
    /// The first index of the next segment; `None`: this is the newest. Frames from that index on were cut off.
    pub(crate) next_index: Option<u64>,
}

/// A frame, as its header describes it.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    pub(crate) bytes: Range<u64>,
    kind: u8,
    /// One index, or several for a gap. A segment header has the index before its segment.
    pub(crate) indexes: RangeInclusive<u64>,
    pub(crate) term: u64,
    pub(crate) commit: u64,
    pub(crate) synced: u64,
    pub(crate) offsets: Range<u64>,
}

impl Frame {
    pub(crate) fn is_segment_header(&self) -> bool {
        self.kind == SEGMENT_HEADER_KIND
    }

    /// Whether the frame has a batch, or nothing: recovery then needs only its header.
    pub(crate) fn is_data_or_no_op(&self) -> bool {
        matches!(self.kind, DATA_KIND | NO_OP_KIND)
    }
}

fn replica_dir((quorum, replica): (QuorumId, ReplicaId)) -> PathBuf {
    Path::new("quorums").join(format!("{quorum}-{replica}"))
}

/// The segments of a replica whose process runs, oldest first.
pub(crate) fn segments(disk: &MemDisk, of: (QuorumId, ReplicaId)) -> Vec<SegmentFile> {
    let dir = replica_dir(of);
    let names = disk.names(&dir).unwrap_or_default();
    let mut found: Vec<_> = names.iter().filter_map(|name| Some((parse_segment_name(name)?, name))).collect();
    found.sort_unstable();
    // Of two generations of a segment, compaction or healing is still writing the newer one.
    found.dedup_by_key(|((sequence, ..), _)| *sequence);
    let next_indexes = found.iter().skip(1).map(|((.., first_index), _)| Some(*first_index)).chain([None]);
    let with_next = found.iter().zip(next_indexes);
    with_next
        .map(|(&((sequence, generation, _), name), next_index)| SegmentFile {
            path: dir.join(name),
            number: SegmentNumber::new(sequence, generation),
            next_index,
        })
        .collect()
}

/// The sequence number, the generation and the first index of a segment.
fn parse_segment_name(name: &str) -> Option<(u64, u64, u64)> {
    let (first_index, number) = name.strip_suffix(".seg")?.split_once('-')?;
    let (sequence, generation) = number.split_once('.').unwrap_or((number, "0"));
    Some((sequence.parse().ok()?, generation.parse().ok()?, first_index.parse().ok()?))
}

/// The index and the file of a replica's snapshot.
pub(crate) fn snapshot(disk: &MemDisk, of: (QuorumId, ReplicaId)) -> Option<(u64, PathBuf)> {
    let dir = replica_dir(of);
    let parse = |name: &String| Some((name.strip_suffix(".snap")?.parse::<u64>().ok()?, dir.join(name)));
    disk.names(&dir).ok()?.iter().filter_map(parse).max()
}

/// Both copies of the state logs of all shards.
pub(crate) fn state_logs(disk: &MemDisk) -> Vec<PathBuf> {
    files_of_shards(disk).filter(|file| !is_journal(file) && !file.ends_with("receipts")).collect()
}

pub(crate) fn journals(disk: &MemDisk) -> Vec<PathBuf> {
    files_of_shards(disk).filter(|file| is_journal(file)).collect()
}

fn files_of_shards(disk: &MemDisk) -> impl Iterator<Item = PathBuf> {
    let list =
        |dir: PathBuf| disk.names(&dir).unwrap_or_default().into_iter().map(move |name| dir.join(name));
    list(PathBuf::from("state")).flat_map(list)
}

fn is_journal(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "journal")
}

/// The frames of a segment, its header frame first.
pub(crate) fn frames(bytes: &[u8]) -> Vec<Frame> {
    let mut frames: Vec<Frame> = Vec::new();
    let mut at = 0;
    while let Some(header) = bytes.get(at..at + FRAME_HEADER_BYTES).filter(|header| header[8..10] == *b"mq") {
        let end = at + FRAME_HEADER_BYTES + u32_at(header, 4) as usize;
        if end > bytes.len() {
            break; // A torn write from an earlier crash.
        }
        let (index, synced, base_offset) = (u64_at(header, 16), u64_at(header, 40), u64_at(header, 48));
        frames.push(Frame {
            bytes: at as u64..end as u64,
            kind: header[10],
            indexes: if header[10] == GAP_KIND { synced + 1..=index } else { index..=index },
            term: u64_at(header, 24),
            commit: u64_at(header, 32),
            synced,
            offsets: base_offset..base_offset + u64::from(u32_at(header, 12)),
        });
        at = end;
    }
    frames
}

/// Where the blocks of a state log lie, in bytes.
pub(crate) fn state_blocks(bytes: &[u8]) -> Vec<Range<u64>> {
    let mut blocks = Vec::new();
    let mut at = 0;
    while let Some(header) = bytes.get(at..at + STATE_HEADER_BYTES).filter(|header| header[..4] == *b"mqst") {
        let end = at + STATE_HEADER_BYTES + u32_at(header, 8) as usize;
        if end > bytes.len() {
            break;
        }
        blocks.push(at as u64..end as u64);
        at = end;
    }
    blocks
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("the slice has four bytes"))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("the slice has eight bytes"))
}
