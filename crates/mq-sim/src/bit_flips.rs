//! Flipped bits on a broker's disk: which bits may flip, and which have flipped.
//!
//! The log promises to detect a corrupt frame below an end that it knows to be synced. For a sealed segment that is
//! the whole segment. For the newest segment it is the last index that its last frame records as synced. A corrupt
//! frame after that index looks like a torn write, which recovery truncates; so no bit flips there. A replica does not
//! survive a disk that loses what it has just synced, and does not promise to.
//!
//! This module has its own parser of frames on purpose: the hunt for planted bugs must not depend on the code that
//! contains the bugs.

use crate::random::Random;
use mq_log::{CorruptRange, MemDisk};
use mq_types::{QuorumId, ReplicaId};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The size of a frame's header.
const HEADER_BYTES: usize = 64;
/// The most bits that one fault flips.
const BITS_MAX: u64 = 6;

/// All flipped bits of one disk.
#[derive(Debug, Default)]
pub(crate) struct BitFlips {
    flips: Vec<Flip>,
}

/// One flipped bit.
#[derive(Clone, Debug)]
struct Flip {
    quorum: QuorumId,
    replica: ReplicaId,
    file: PathBuf,
    bit: u64,
    /// The offsets that the flip makes unreadable.
    offsets: Range<u64>,
}

/// A frame, as its header describes it.
#[derive(Clone, Debug)]
struct Frame {
    bytes: Range<u64>,
    is_segment_header: bool,
    index: u64,
    synced: u64,
    offsets: Range<u64>,
}

impl BitFlips {
    /// Whether any bit of this replica has flipped.
    pub(crate) fn has(&self, quorum: QuorumId, replica: ReplicaId) -> bool {
        self.flips.iter().any(|flip| (flip.quorum, flip.replica) == (quorum, replica))
    }

    /// Whether flipped bits account for everything that a read reports as corrupt. Every unreadable offset needs a
    /// flip of its own; otherwise the log lost records without a cause.
    pub(crate) fn explains(&self, place: &CorruptRange) -> bool {
        let here = || self.flips.iter().filter(|flip| flip.file == place.file);
        let is_at_place = here().any(|flip| flip.bit / 8 >= place.position.0);
        let mut offsets = place.offset.0..place.end_offset.0;
        is_at_place && offsets.all(|offset| here().any(|flip| flip.offsets.contains(&offset)))
    }

    /// Flips a few bits in one segment of a replica whose process runs, so that the segment's frames are synced.
    /// Returns how many bits; 0 if no frame qualifies.
    pub(crate) fn flip_some(
        &mut self,
        disk: &MemDisk,
        (quorum, replica): (QuorumId, ReplicaId),
        random: &mut Random,
    ) -> usize {
        let dir = Path::new("quorums").join(format!("{quorum}-{replica}"));
        let mut segments: Vec<((u64, u64), PathBuf)> = disk
            .names(&dir)
            .unwrap_or_default()
            .into_iter()
            .filter_map(|name| Some((number(&name)?, dir.join(name))))
            .collect();
        segments.sort_unstable();
        // Of two generations of a segment, compaction is still writing the newer one.
        segments.dedup_by_key(|((sequence, _), _)| *sequence);
        let Some((newest, _)) = segments.last().cloned() else { return 0 };
        let at =
            if random.one_in(2) { segments.len() - 1 } else { random.below(segments.len() as u64) as usize };
        let (number, file) = segments.swap_remove(at);
        let frames = detectable(frames(&self.as_written(disk, &file)), number == newest);
        if frames.is_empty() {
            return 0;
        }
        let bits = random.scaled(1..=BITS_MAX) as usize;
        for _ in 0..bits {
            let frame = random.pick(&frames);
            let bit = random.between(frame.bytes.start * 8..=frame.bytes.end * 8 - 1);
            // A second flip would restore the bit.
            if self.flips.iter().any(|flip| flip.file == file && flip.bit == bit) {
                continue;
            }
            disk.flip_bit(&file, bit).expect("the directory has just listed this file");
            let offsets = if frame.is_segment_header { 0..u64::MAX } else { frame.offsets.clone() };
            self.flips.push(Flip { quorum, replica, file: file.clone(), bit, offsets });
        }
        bits
    }

    /// The file's contents before any bit flipped.
    fn as_written(&self, disk: &MemDisk, file: &Path) -> Vec<u8> {
        let mut bytes = disk.bytes(file).expect("the directory has just listed this file");
        for flip in self.flips.iter().filter(|flip| flip.file == file) {
            bytes[(flip.bit / 8) as usize] ^= 1 << (flip.bit % 8);
        }
        bytes
    }
}

/// The sequence number and the generation of the segment in a file name.
fn number(name: &str) -> Option<(u64, u64)> {
    let number = name.strip_suffix(".seg")?.split_once('-')?.1;
    let (sequence, generation) = number.split_once('.').unwrap_or((number, "0"));
    sequence.parse().ok().zip(generation.parse().ok())
}

/// The frames whose corruption the log must detect.
fn detectable(mut frames: Vec<Frame>, is_newest: bool) -> Vec<Frame> {
    if let Some(last) = frames.last().filter(|_| is_newest) {
        let synced = last.synced;
        frames.retain(|frame| frame.is_segment_header || frame.index <= synced);
    }
    frames
}

/// The frames of a segment, its header frame first.
fn frames(bytes: &[u8]) -> Vec<Frame> {
    let mut frames: Vec<Frame> = Vec::new();
    let mut at = 0;
    while let Some(header) = bytes.get(at..at + HEADER_BYTES).filter(|header| header[8..10] == *b"mq") {
        let u32_at =
            |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().expect("the slice has four bytes"));
        let u64_at =
            |at: usize| u64::from_le_bytes(header[at..at + 8].try_into().expect("the slice has eight bytes"));
        let end = at + HEADER_BYTES + u32_at(4) as usize;
        if end > bytes.len() {
            break; // A torn write from an earlier crash.
        }
        frames.push(Frame {
            bytes: at as u64..end as u64,
            is_segment_header: frames.is_empty(),
            index: u64_at(16),
            synced: u64_at(40),
            offsets: u64_at(48)..u64_at(48) + u64::from(u32_at(12)),
        });
        at = end;
    }
    frames
}
