//! Chooses the bytes to flip, by the rules in the header of `flips`, and flips them.

use super::Fate;
use super::survey::{Directory, FRAME_HEADER_BYTES, Frame, Replica};
use mq_tests::cluster::BROKERS;
use mq_types::QuorumId;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rand_chacha::ChaCha8Rng;
use std::fmt;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// How often a place is drawn for a kind, before the next kind has its turn.
const DRAWS_MAX: usize = 50;
/// The size of the smallest segment header.
const SEGMENT_HEADER_BYTES_MIN: u64 = 136;
/// Where a frame's header has the length.
const FRAME_LENGTH_BYTES: Range<u64> = 4..8;
/// How far after the end of a log its zeros are flipped. Recovery judges the first sectors differently from the others.
const ZEROS_BYTES_MAX: u64 = 2_048;
/// What each block of a state log begins with.
const STATE_BLOCK_MAGIC: &[u8] = b"mqst";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    SealedFrame,
    ActiveFrame,
    LastFrame,
    /// A second byte in the header of a flipped last frame. One byte alone hardly ever makes a replica lost.
    LastFrameAgain,
    SegmentHeader,
    Zeros,
    Index,
    Snapshot,
    State,
    /// The journal of a killed broker, which the next start replays. It is not in the deck, since few rounds have one.
    Journal,
    Meta,
    Roster,
    Clock,
    Ballast,
}

/// The kinds are dealt from this deck. Positions drawn from all bytes would hit little but records and the ballast.
#[rustfmt::skip]
pub(super) const DECK: [Kind; 25] = {
    use Kind::*;
    [
        SealedFrame, SealedFrame, SealedFrame, SealedFrame, SealedFrame, SealedFrame, ActiveFrame, ActiveFrame,
        ActiveFrame, LastFrame, LastFrame, SegmentHeader, SegmentHeader, Zeros, Index, Index, Snapshot, Snapshot,
        Snapshot, State, State, Meta, Roster, Clock, Ballast,
    ]
};

#[derive(Clone, Debug)]
pub(super) struct Flip {
    pub(super) kind: Kind,
    pub(super) broker: usize,
    /// `None`: the file belongs to no replica.
    pub(super) quorum: Option<QuorumId>,
    pub(super) frame: Option<Frame>,
    file: PathBuf,
    position: u64,
    /// Whether the flip may make its replica lost.
    is_risky: bool,
    /// The byte after the flip.
    written: u8,
}

impl Flip {
    pub(super) fn puts_at_risk(&self, broker: usize, quorum: QuorumId) -> bool {
        self.is_risky && self.broker == broker && self.may_touch(quorum)
    }

    /// Whether the flip may be in the data of this quorum. A journal has appends of all but the controller.
    fn may_touch(&self, quorum: QuorumId) -> bool {
        self.quorum == Some(quorum) || (self.kind == Kind::Journal && quorum != QuorumId::CONTROLLER)
    }

    /// Whether the flip is in a file of a replica that does not verify there.
    pub(super) fn is_unhealed(&self, directories: &[Directory; BROKERS]) -> bool {
        // After a start, a flip in the zeros is dead or gone, and its place may be the end of a log that grows.
        let is_in_log = self.quorum.is_some() && self.kind != Kind::Zeros;
        is_in_log && !directories[self.broker].verifies(&self.file, self.position)
    }

    /// Whether both flips are in the same entry, or both in snapshots.
    fn is_in_copy_of(&self, other: &Flip) -> bool {
        match (&self.frame, &other.frame) {
            (Some(one), Some(two)) => {
                one.indexes.start < two.indexes.end && two.indexes.start < one.indexes.end
            }
            _ => self.kind == Kind::Snapshot && other.kind == Kind::Snapshot,
        }
    }

    /// Whether both flips may be in the two copies of one block of a state log.
    fn is_in_block_of(&self, other: &Flip) -> bool {
        let is_other_copy =
            self.file != other.file && self.file.with_extension("") == other.file.with_extension("");
        let (first, last) = (self.position.min(other.position), self.position.max(other.position));
        let bytes = fs::read(&self.file).unwrap_or_default();
        let between = bytes.get(first as usize + 1..last as usize).unwrap_or_default();
        is_other_copy && !between.windows(STATE_BLOCK_MAGIC.len()).any(|window| window == STATE_BLOCK_MAGIC)
    }

    fn read(&self) -> Option<u8> {
        let mut byte = [0];
        File::open(&self.file).and_then(|file| file.read_exact_at(&mut byte, self.position)).ok()?;
        Some(byte[0])
    }

    /// Changes one bit of the byte, or several. `None`: the broker has removed the file meanwhile.
    fn apply(mut self, random: &mut ChaCha8Rng) -> Option<Flip> {
        let one_bit = 1_u8 << random.random_range(0..8_u32);
        let bits = if random.random_bool(0.5) { one_bit } else { random.random_range(1..=u8::MAX) };
        self.written = self.read()? ^ bits;
        let file = File::options().write(true).open(&self.file).ok()?;
        file.write_all_at(&[self.written], self.position).expect("the scratch directory is writable");
        Some(self)
    }
}

impl fmt::Display for Flip {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Flip { kind, position, written, .. } = self;
        write!(formatter, "{kind:?}: byte {position} of {} is {written:#04x}", self.file.display())?;
        if let Some(frame) = &self.frame {
            write!(formatter, ", byte {} of entry {}", position - frame.bytes.start, frame.indexes.start)?;
        }
        formatter.write_str(if self.is_risky { ", at risk" } else { "" })
    }
}

/// The flips that outlast a round, and the kinds that come next.
#[derive(Default)]
pub(super) struct Damage {
    /// The flips in state logs and small files since each broker's last start.
    until_start: Vec<Flip>,
    deck: Vec<Kind>,
    /// Whether the last round has hit a journal. That keeps all risk to one broker, so the next round does without.
    has_hit_journal: bool,
}

impl Damage {
    /// Flips this many bytes. Half of those in logs go to the replicas of one partition.
    pub(super) fn flip(
        &mut self,
        random: &mut ChaCha8Rng,
        directories: &[Directory; BROKERS],
        fates: [Fate; BROKERS],
        count: usize,
    ) -> Vec<Flip> {
        let quorums: Vec<_> =
            directories.iter().flat_map(|directory| directory.replicas.keys().copied()).collect();
        let partitions: Vec<_> = quorums.iter().copied().filter(|quorum| quorum.is_partition()).collect();
        let focus = *partitions.choose(random).expect("there are partitions");
        let mut round = Round { directories, fates, flips: Vec::new() };
        if !self.has_hit_journal {
            self.deck.push(Kind::Journal);
        }
        while round.flips.len() < count {
            let kind = self.deal(random);
            let is_focused = random.random_bool(0.5);
            let flip = (0..DRAWS_MAX).find_map(|draw| {
                let quorum =
                    if is_focused && draw < DRAWS_MAX / 2 { focus } else { *quorums.choose(random)? };
                let flip = round.draw(random, kind, quorum)?;
                (self.allows(&flip) && round.allows(&flip)).then_some(flip)?.apply(random)
            });
            self.until_start.extend(flip.clone().filter(|flip| flip.quorum.is_none()));
            if kind == Kind::LastFrame && flip.is_some() {
                self.deck.push(Kind::LastFrameAgain);
            }
            round.flips.extend(flip);
        }
        self.has_hit_journal = round.flips.iter().any(|flip| flip.kind == Kind::Journal);
        round.flips
    }

    fn deal(&mut self, random: &mut ChaCha8Rng) -> Kind {
        if self.deck.is_empty() {
            self.deck = DECK.to_vec();
            self.deck.shuffle(random);
        }
        self.deck.pop().expect("the deck was filled")
    }

    fn allows(&self, flip: &Flip) -> bool {
        match flip.kind {
            Kind::Meta | Kind::Roster | Kind::Clock => {
                self.until_start.iter().all(|old| old.file != flip.file)
            }
            Kind::State => {
                !self.until_start.iter().any(|old| old.kind == Kind::State && flip.is_in_block_of(old))
            }
            _ => true,
        }
    }

    pub(super) fn has_bad_state_copy(&self, broker: usize) -> bool {
        self.until_start.iter().any(|flip| flip.broker == broker && flip.kind == Kind::State)
    }

    /// Notes that a broker has started, which must have made its `broker.meta` whole. The bytes of the other small files
    /// change by themselves.
    pub(super) fn note_start(&mut self, broker: usize) {
        for flip in self.until_start.extract_if(.., |flip| flip.broker == broker) {
            assert!(flip.kind != Kind::Meta || flip.read() != Some(flip.written), "after a start: {flip}");
        }
    }
}

/// The flips of one round, all of which may be there at the same time.
struct Round<'a> {
    directories: &'a [Directory; BROKERS],
    fates: [Fate; BROKERS],
    flips: Vec<Flip>,
}

impl Round<'_> {
    /// A random place of this kind on a random broker. `None`: there is none.
    fn draw(&self, random: &mut ChaCha8Rng, kind: Kind, quorum: QuorumId) -> Option<Flip> {
        let broker = random.random_range(0..BROKERS);
        let path = &self.directories[broker].path;
        let file = match kind {
            Kind::Meta => path.join("broker.meta"),
            Kind::Roster => path.join("roster"),
            Kind::Clock => path.join("clock"),
            Kind::Ballast => path.join("ballast"),
            Kind::State | Kind::Journal => {
                let mut files = list(list(&path.join("state")).choose(random)?);
                files.retain(|file| {
                    is_journal(file) == (kind == Kind::Journal) && !file.ends_with("receipts")
                });
                files.choose(random)?.clone()
            }
            Kind::LastFrameAgain => return self.draw_again(random),
            _ => return self.draw_in_replica(random, kind, broker, quorum),
        };
        let is_risky = kind == Kind::Journal;
        if is_risky && self.fates[broker] != Fate::IsKilledBefore {
            return None;
        }
        let bytes = match kind {
            Kind::State | Kind::Journal => {
                0..fs::read(&file).ok()?.iter().rposition(|byte| *byte != 0)? as u64
            }
            _ => all_bytes(&file),
        };
        let position = draw_position(random, bytes)?;
        Some(Flip { kind, broker, quorum: None, frame: None, file, position, is_risky, written: 0 })
    }

    fn draw_in_replica(
        &self,
        random: &mut ChaCha8Rng,
        kind: Kind,
        broker: usize,
        quorum: QuorumId,
    ) -> Option<Flip> {
        let replica = self.directories[broker].replicas.get(&quorum)?;
        let (active, sealed) = replica.segments.split_last()?;
        let (file, frame) = match kind {
            Kind::SealedFrame | Kind::ActiveFrame => {
                let segments = if kind == Kind::SealedFrame { sealed } else { std::slice::from_ref(active) };
                let frames: Vec<_> = segments
                    .iter()
                    .flat_map(|it| it.frames.iter().map(move |frame| (&it.file, frame)))
                    .collect();
                // Entries that are bad on two brokers would hardly ever come by chance.
                let in_quorum = self.flips.iter().filter(|flip| flip.quorum == Some(quorum));
                let bad: Vec<_> =
                    in_quorum.filter_map(|flip| Some(flip.frame.as_ref()?.indexes.start)).collect();
                let wanted = bad.choose(random).filter(|_| random.random_bool(0.5));
                let twin =
                    wanted.and_then(|index| frames.iter().find(|(_, frame)| frame.indexes.contains(index)));
                let (file, frame) = *twin.or(frames.choose(random))?;
                (file.clone(), Some(frame.clone()))
            }
            Kind::LastFrame => (active.file.clone(), Some(active.frames.last()?.clone())),
            Kind::Zeros => (self.fates[broker].is_down_for_flips().then(|| active.file.clone())?, None),
            Kind::SegmentHeader => {
                ([active, replica.segments.choose(random)?].choose(random)?.file.clone(), None)
            }
            Kind::Index => {
                ([active, replica.segments.choose(random)?].choose(random)?.file.with_extension("idx"), None)
            }
            _ => (
                list(active.file.parent()?)
                    .into_iter()
                    .rfind(|file| file.extension().is_some_and(|it| it == "snap"))?,
                None,
            ),
        };
        let bytes = match (kind, &frame) {
            // A frame's header is a small part of its bytes, and damage there is the harder case.
            (_, Some(frame)) if random.random_bool(0.4) => {
                frame.bytes.start..frame.bytes.start + FRAME_HEADER_BYTES
            }
            (_, Some(frame)) => frame.bytes.clone(),
            (Kind::SegmentHeader, _) => {
                let segment = replica.segments.iter().find(|segment| segment.file == file)?;
                0..segment.frames.first().map_or(SEGMENT_HEADER_BYTES_MIN, |frame| frame.bytes.start)
            }
            (Kind::Zeros, _) => {
                let end = active.frames.last()?.bytes.end;
                end..all_bytes(&file).end.min(end + ZEROS_BYTES_MAX)
            }
            _ => all_bytes(&file),
        };
        let position = draw_position(random, bytes)?;
        let flip =
            Flip { kind, broker, quorum: Some(quorum), frame, file, position, is_risky: false, written: 0 };
        Some(Flip { is_risky: self.fates[broker] != Fate::Runs && self.may_be_lost(replica, &flip), ..flip })
    }

    fn draw_again(&self, random: &mut ChaCha8Rng) -> Option<Flip> {
        let first = self.flips.last()?;
        let start = first.frame.as_ref()?.bytes.start;
        let position = random.random_range(start..start + FRAME_HEADER_BYTES);
        let is_risky = self.fates[first.broker] != Fate::Runs;
        (position != first.position).then(|| Flip {
            kind: Kind::LastFrameAgain,
            position,
            is_risky,
            ..first.clone()
        })
    }

    /// Whether a start may rightly find a replica lost after this flip, because its log is no longer certain.
    fn may_be_lost(&self, replica: &Replica, flip: &Flip) -> bool {
        let bytes = |flip: &Flip| flip.frame.as_ref().map(|frame| frame.bytes.clone());
        // A checksum locates one flipped byte of a frame or of a segment's header, but not two.
        let is_second = flip.file.extension().is_some_and(|extension| extension == "seg")
            && self.flips.iter().any(|other| other.file == flip.file && bytes(other) == bytes(flip));
        // Raft and the engine need what an uncommitted entry without records says, and only a batch repeats its length.
        let is_needed = flip.frame.as_ref().is_some_and(|frame| {
            let is_in_length = FRAME_LENGTH_BYTES.contains(&(flip.position - frame.bytes.start));
            !frame.is_data && (frame.indexes.start > replica.commit || is_in_length)
        });
        // What follows the last frame may be the rest of an acknowledged one.
        is_second || is_needed || flip.kind == Kind::Zeros
    }

    /// Whether all quorums can still heal themselves with this flip added.
    fn allows(&self, added: &Flip) -> bool {
        let quorums = self.directories[added.broker].replicas.keys();
        quorums.filter(|quorum| added.may_touch(**quorum)).all(|quorum| self.can_heal(*quorum, added))
    }

    fn can_heal(&self, quorum: QuorumId, added: &Flip) -> bool {
        let flips: Vec<_> = self.flips.iter().chain([added]).filter(|flip| flip.may_touch(quorum)).collect();
        let is_at_risk = |broker: usize| flips.iter().any(|flip| flip.puts_at_risk(broker, quorum));
        let has_good_copy = |broker: usize, bad: &Flip| {
            let replica = self.directories[broker].replicas.get(&quorum);
            !is_at_risk(broker)
                && replica.is_some_and(|replica| bad.frame.as_ref().is_none_or(|frame| replica.has(frame)))
                && !flips.iter().any(|flip| flip.broker == broker && flip.is_in_copy_of(bad))
        };
        (0..BROKERS).filter(|broker| is_at_risk(*broker)).count() <= 1
            && flips.iter().all(|flip| (0..BROKERS).any(|broker| has_good_copy(broker, flip)))
    }
}

fn draw_position(random: &mut ChaCha8Rng, bytes: Range<u64>) -> Option<u64> {
    (!bytes.is_empty()).then(|| random.random_range(bytes))
}

fn is_journal(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "journal")
}

fn all_bytes(file: &Path) -> Range<u64> {
    0..fs::metadata(file).map_or(0, |found| found.len())
}

/// The paths in a directory, in order.
fn list(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}
