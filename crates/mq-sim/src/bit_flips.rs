//! Flipped bits on a broker's disk: which bits may flip in a file, and which have flipped. `flip_policy` decides what
//! a quorum can bear.
//!
//! The log promises to detect a corrupt frame below an end that it knows to be synced. For a sealed segment that is
//! the whole segment. For the newest segment it is the last index that its last frame records as synced. A corrupt
//! frame after that index looks like a torn write, which recovery truncates; so no bit flips there. A replica does not
//! survive a disk that loses what it has just synced, and does not promise to.

use crate::random::Random;
use crate::stored_files::{self, Frame, SegmentFile};
use mq_log::{CorruptRange, MemDisk};
use mq_types::healing::Place;
use mq_types::persist::{RecoveredReplica, ReplicaHealth};
use mq_types::{QuorumId, ReplicaId, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};

/// The most bits that one fault flips in a segment.
const BITS_MAX: u64 = 6;

/// All bits of one disk that have ever flipped.
#[derive(Debug, Default)]
pub(crate) struct BitFlips {
    flips: Vec<Flip>,
    /// The frames that a damaged journal has made corrupt, as they were written, with their files and positions.
    overwritten: Vec<(PathBuf, usize, Vec<u8>)>,
    /// The replicas to which a damaged journal has left an uncertain end.
    pub(crate) cut_by_journal: BTreeSet<(QuorumId, ReplicaId)>,
    /// The replicas that have started with an uncertain tail, and the last term that it may have had.
    pub(crate) lost_tails: BTreeMap<(QuorumId, ReplicaId), Term>,
    /// The replicas to which an install snapshot has brought an incomplete state.
    pub(crate) heirs_of_damage: BTreeSet<(QuorumId, ReplicaId)>,
}

/// One flipped bit.
#[derive(Clone, Debug)]
struct Flip {
    /// `None`: the bit is in a state log, which belongs to a whole shard.
    of: Option<(QuorumId, ReplicaId)>,
    file: PathBuf,
    bit: u64,
    /// The bit's value before.
    was_set: bool,
    target: Target,
}

impl Flip {
    /// Whether the bit is still wrong in these contents of its file. The write after a direct one repeats the last block
    /// from memory, and so restores it.
    fn lasts_in(&self, bytes: &[u8]) -> bool {
        is_set(bytes, self.bit) != self.was_set
    }
}

/// What a flip has made corrupt.
#[derive(Clone, Debug)]
enum Target {
    Frame {
        frame: Frame,
        risks_replica: bool,
    },
    /// The contents tell the corrupt file from a new snapshot of the same name.
    Snapshot {
        contents: Vec<u8>,
    },
    StateBlock {
        bytes: Range<u64>,
    },
}

/// What is corrupt in the files that a replica uses now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Corruption {
    /// Whether the next start may cost the replica all that it has, or its state.
    pub(crate) risks_replica: bool,
    /// The indexes of the corrupt frames.
    pub(crate) entries: Vec<RangeInclusive<u64>>,
}

impl Corruption {
    pub(crate) fn is_none(&self) -> bool {
        !self.risks_replica && self.entries.is_empty()
    }
}

impl BitFlips {
    /// Whether any bit of this replica has ever flipped.
    pub(crate) fn has(&self, quorum: QuorumId, replica: ReplicaId) -> bool {
        self.of((quorum, replica)).next().is_some() || self.cut_by_journal.contains(&(quorum, replica))
    }

    /// Whether a bit has ever flipped for which recovery may call this replica lost.
    pub(crate) fn explains_loss(&self, quorum: QuorumId, replica: ReplicaId) -> bool {
        self.cut_by_journal.contains(&(quorum, replica))
            || self.of((quorum, replica)).any(|flip| match flip.target {
                Target::Frame { risks_replica, .. } => risks_replica,
                Target::Snapshot { .. } => !quorum.is_partition(),
                Target::StateBlock { .. } => false,
            })
    }

    /// Whether flipped bits account for everything that a read reports as corrupt. Every unreadable offset needs a
    /// flip of its own; otherwise the log lost records without a cause.
    pub(crate) fn explains(&self, place: &CorruptRange) -> bool {
        if place.place == Place::Snapshot {
            return self.in_file(&place.file).next().is_some();
        }
        let is_at_place = self.in_file(&place.file).any(|flip| flip.bit / 8 >= place.position.0);
        let hides = |offset: u64| {
            self.corrupt_frames(&place.file)
                .any(|frame| frame.is_segment_header() || frame.offsets.contains(&offset))
        };
        is_at_place && (place.offset.0..place.end_offset.0).all(hides)
    }

    /// The corrupt frames of a segment, each once for every flipped bit.
    pub(crate) fn corrupt_frames(&self, file: &Path) -> impl Iterator<Item = &Frame> {
        self.in_file(file).filter_map(|flip| match &flip.target {
            Target::Frame { frame, .. } => Some(frame),
            _ => None,
        })
    }

    /// What is still corrupt in a replica whose process runs. Flips end with their file, when that is swapped out,
    /// trimmed or replaced, and with their entry, when that is cut off.
    pub(crate) fn corruption(&self, disk: &MemDisk, of: (QuorumId, ReplicaId)) -> Corruption {
        let mut corruption = Corruption::default();
        if !self.has(of.0, of.1) {
            return corruption;
        }
        let segments = stored_files::segments(disk, of);
        for flip in self.of(of) {
            match &flip.target {
                Target::Frame { frame, risks_replica } => {
                    if segments.iter().any(|segment| segment.path == flip.file && is_in_log(frame, segment))
                        && disk.bytes(&flip.file).is_ok_and(|bytes| flip.lasts_in(&bytes))
                    {
                        corruption.risks_replica |= risks_replica;
                        corruption.entries.push(frame.indexes.clone());
                    }
                }
                Target::Snapshot { contents } => {
                    corruption.risks_replica |= disk.bytes(&flip.file).is_ok_and(|bytes| bytes == *contents);
                }
                Target::StateBlock { .. } => {}
            }
        }
        corruption
    }

    /// The frames of a segment as they were written.
    pub(crate) fn frames(&self, disk: &MemDisk, segment: &SegmentFile) -> Vec<Frame> {
        stored_files::frames(&self.as_written(disk, &segment.path))
    }

    /// The commit index that recovery would find in a replica's log.
    pub(crate) fn stored_commit(&self, disk: &MemDisk, of: (QuorumId, ReplicaId)) -> u64 {
        let newest = stored_files::segments(disk, of).pop();
        let last = newest.and_then(|newest| self.frames(disk, &newest).pop());
        last.map_or(0, |frame| frame.commit)
    }

    /// Whether a replica has lost its tail, and its segments do not show yet that it has got that back for good.
    pub(crate) fn may_lack_tail(&self, disk: &MemDisk, of: (QuorumId, ReplicaId)) -> bool {
        let Some(lost) = self.lost_tails.get(&of) else { return false };
        let newest = stored_files::segments(disk, of).pop();
        newest.and_then(|newest| self.frames(disk, &newest).pop()).is_none_or(|last| last.term <= lost.0)
    }

    /// Counts each frame of a recovered replica as flipped that is not the same as on the `undamaged` disk.
    pub(crate) fn note_differences(&mut self, disk: &MemDisk, undamaged: &MemDisk, found: &RecoveredReplica) {
        let of = (found.quorum, found.replica);
        for SegmentFile { path, .. } in stored_files::segments(undamaged, of) {
            let Ok(stored) = disk.bytes(&path) else { continue };
            let written = self.as_written(undamaged, &path);
            // Each recovery gives its new segments headers of its own.
            for frame in stored_files::frames(&written).into_iter().skip(1) {
                let range = frame.bytes.start as usize..frame.bytes.end as usize;
                let may_be_rewritten = *frame.indexes.end() > found.last_index.0
                    && found.lost_tail_term.is_none()
                    && !matches!(found.health, ReplicaHealth::Lost(_));
                if range.end > stored.len() || may_be_rewritten {
                    break;
                }
                let Some(at) = range.clone().find(|at| stored[*at] != written[*at]) else { continue };

                let bit = 8 * at as u64 + u64::from((stored[at] ^ written[at]).trailing_zeros());
                let was_set = is_set(&written, bit);
                let target = Target::Frame { frame, risks_replica: true };
                self.flips.push(Flip { of: Some(of), file: path.clone(), bit, was_set, target });
                self.overwritten.push((path.clone(), range.start, written[range].to_vec()));
            }
        }
    }

    /// Flips a few bits in one segment of a replica whose process runs, so that the segment's frames are synced.
    /// `may_flip` is asked with each frame, and with whether its corruption risks the replica. False: no frame
    /// qualifies.
    pub(crate) fn flip_frames(
        &mut self,
        disk: &MemDisk,
        of: (QuorumId, ReplicaId),
        may_flip: impl Fn(&Frame, bool) -> bool,
        random: &mut Random,
    ) -> bool {
        let segments = stored_files::segments(disk, of);
        let Some(newest) = segments.last() else { return false };
        let segment = if random.one_in(3) { newest } else { random.pick(&segments) };
        let commit = self.stored_commit(disk, of);
        let needless_index_max = match of.0.is_partition() {
            true => commit,
            false => stored_files::snapshot(disk, of).map_or(0, |(index, _)| index),
        };
        let frames = detectable(self.frames(disk, segment), segment);
        // The term of a leader's first entry cannot be told from the entry before.
        let first_of_terms: Vec<&Frame> =
            frames.windows(2).filter(|pair| pair[0].term < pair[1].term).map(|pair| &pair[1]).collect();
        let Some(last) = frames.last() else { return false };
        // Two flips in one header hide its index and term. Where a term begins, or above the commit index, that makes the
        // replica lost.
        let hides_header = segment.next_index.is_none() && random.one_in(4);
        let count_before = self.flips.len();
        for _ in 0..random.scaled(1..=BITS_MAX) + u64::from(hides_header) {
            let frame = match () {
                () if hides_header => first_of_terms.last().copied().unwrap_or(last),
                () if !first_of_terms.is_empty() && random.one_in(4) => *random.pick(&first_of_terms),
                () => random.pick(&frames),
            };
            let is_corrupt = self.corrupt_frames(&segment.path).any(|other| other.bytes == frame.bytes);
            // Recovery reads no sealed entry that is committed, or in the snapshot of a controller or coordinator.
            let is_needless = segment.next_index.is_some()
                && !frame.is_segment_header()
                && *frame.indexes.end() <= needless_index_max;
            // Recovery locates one changed byte by the checksum, and so can still read the header. Of an uncommitted
            // entry it needs the payload too, unless that is a batch.
            let needs_payload =
                !frame.is_segment_header() && !frame.is_data_or_no_op() && *frame.indexes.end() > commit;
            let is_located = !is_corrupt && !needs_payload;
            let risks_replica = !is_needless && !is_located;
            if may_flip(frame, risks_replica) {
                let header = frame.bytes.start..frame.bytes.start + stored_files::FRAME_HEADER_BYTES as u64;
                let bit =
                    bit_in(if hides_header || random.one_in(4) { &header } else { &frame.bytes }, random);
                let target = Target::Frame { frame: frame.clone(), risks_replica };
                self.flip(disk, Some(of), segment.path.clone(), bit, target);
            }
        }
        self.flips.len() > count_before
    }

    /// Flips a bit in a replica's snapshot. False: the replica has none, or it is corrupt already.
    pub(crate) fn flip_snapshot(
        &mut self,
        disk: &MemDisk,
        of: (QuorumId, ReplicaId),
        random: &mut Random,
    ) -> bool {
        let Some((_, file)) = stored_files::snapshot(disk, of) else { return false };
        if self.in_file(&file).next().is_some() {
            return false;
        }
        let mut contents = disk.bytes(&file).expect("the directory has just listed this file");
        if contents.is_empty() {
            return false;
        }
        let bit = bit_in(&(0..contents.len() as u64), random);
        contents[(bit / 8) as usize] ^= 1 << (bit % 8);
        self.flip(disk, Some(of), file, bit, Target::Snapshot { contents });
        true
    }

    /// Flips a bit in one copy of a state log, in a block that is good in the other copy. False: there is none.
    pub(crate) fn flip_state(&mut self, disk: &MemDisk, random: &mut Random) -> bool {
        let files = stored_files::state_logs(disk);
        if files.is_empty() {
            return false;
        }
        let file = random.pick(&files).clone();
        let copies = [file.with_extension("a"), file.with_extension("b")];
        let mut blocks = stored_files::state_blocks(&self.as_written(disk, &file));
        blocks.retain(|block| {
            let mut flips = copies.iter().flat_map(|copy| self.in_file(copy));
            !flips.any(|flip| matches!(&flip.target, Target::StateBlock { bytes } if bytes == block))
        });
        let Some(last) = blocks.last() else { return false };
        // A corrupt last block could pass for a torn write.
        let bytes = if random.one_in(3) { last } else { random.pick(&blocks) }.clone();
        let bit = bit_in(&bytes, random);
        self.flip(disk, None, file, bit, Target::StateBlock { bytes });
        true
    }

    fn flip(
        &mut self,
        disk: &MemDisk,
        of: Option<(QuorumId, ReplicaId)>,
        file: PathBuf,
        bit: u64,
        target: Target,
    ) {
        // A second flip would restore the bit.
        if !self.in_file(&file).any(|earlier| earlier.bit == bit) {
            let was_set = is_set(&disk.bytes(&file).expect("the directory has just listed this file"), bit);
            disk.flip_bit(&file, bit).expect("it was just read");
            self.flips.push(Flip { of, file, bit, was_set, target });
        }
    }

    fn of(&self, of: (QuorumId, ReplicaId)) -> impl Iterator<Item = &Flip> {
        self.flips.iter().filter(move |flip| flip.of == Some(of))
    }

    fn in_file(&self, file: &Path) -> impl Iterator<Item = &Flip> {
        self.flips.iter().filter(move |flip| flip.file == file)
    }

    /// The contents of a segment or a state log before any bit flipped. Their names are never used again.
    fn as_written(&self, disk: &MemDisk, file: &Path) -> Vec<u8> {
        let mut bytes = disk.bytes(file).expect("the directory has just listed this file");
        for flip in self.in_file(file) {
            if flip.lasts_in(&bytes) {
                bytes[(flip.bit / 8) as usize] ^= 1 << (flip.bit % 8);
            }
        }
        for (_, position, frame) in self.overwritten.iter().filter(|(path, ..)| path == file) {
            bytes[*position..][..frame.len()].copy_from_slice(frame);
        }
        bytes
    }
}

fn is_set(bytes: &[u8], bit: u64) -> bool {
    bytes[(bit / 8) as usize] & (1 << (bit % 8)) != 0
}

fn bit_in(bytes: &Range<u64>, random: &mut Random) -> u64 {
    random.between(bytes.start * 8..=bytes.end * 8 - 1)
}

/// Whether a frame was not cut off.
fn is_in_log(frame: &Frame, segment: &SegmentFile) -> bool {
    frame.is_segment_header() || segment.next_index.is_none_or(|next| *frame.indexes.start() < next)
}

/// The frames whose corruption the log must detect.
fn detectable(mut frames: Vec<Frame>, segment: &SegmentFile) -> Vec<Frame> {
    if let Some(last) = frames.last().filter(|_| segment.next_index.is_none()) {
        let synced = last.synced;
        frames.retain(|frame| frame.is_segment_header() || *frame.indexes.end() <= synced);
    }
    frames
}
