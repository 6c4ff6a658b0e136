//! The inspection of one segment and its sparse index.

use super::{Finding, Inspection, Item, Problem, problem_of};
use crate::disk::{Disk, DiskFile};
use crate::format::frame::{ChecksumSeed, FrameHeader, HEADER_BYTES};
use crate::format::paths::ReplicaFile;
use crate::format::segment_header::{self, BadSegmentHeader, SegmentHeader};
use crate::format::sparse_index::{self, POINT_BYTES, Point};
use crate::read::walk::{Depth, Frame, Step, Walker};
use crate::recovery::torn_end::scan_tail;
use crate::recovery::torn_write::has_sector_of_zeros;
use mq_types::{Body, Index, Position, QuorumId, ReplicaId};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// The most bytes that a batch's records may decompress to. Larger batches are reported as damaged.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;
const READ_AHEAD_BYTES: usize = 1 << 20;

/// What is known of a segment before it is read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Expected {
    pub(super) owner: Option<(QuorumId, ReplicaId)>,
    /// The last frame of the previous segment.
    pub(super) previous: Option<FrameHeader>,
    /// The end of the frames. `None`: the segment is not known to be sealed.
    pub(super) end_position: Option<u64>,
    /// The first index of the next segment. Frames from this index on are dead.
    pub(super) next_first_index: Option<Index>,
    /// For the newest segment, the last index known to be durable. `None`: nothing is known, so every bad byte is a
    /// finding.
    pub(super) known_durable: Option<Index>,
}

/// The inspection of one segment.
pub(super) struct SegmentCheck<'a, 'b, D: Disk> {
    inspection: &'a mut Inspection<'b, D>,
    path: PathBuf,
    expected: Expected,
}

impl<'a, 'b, D: Disk> SegmentCheck<'a, 'b, D> {
    pub(super) fn new(
        inspection: &'a mut Inspection<'b, D>,
        path: &Path,
        expected: Expected,
    ) -> SegmentCheck<'a, 'b, D> {
        SegmentCheck { inspection, path: path.to_owned(), expected }
    }

    /// Inspects the segment. Returns its last good frame.
    pub(super) fn run(mut self) -> Option<FrameHeader> {
        self.inspection.summary.segments += 1;
        match self.try_run() {
            Ok(last) => last,
            Err(error) => {
                self.report(0, None, problem_of(&error));
                None
            }
        }
    }

    fn report(&mut self, position: u64, previous: Option<&FrameHeader>, problem: Problem) {
        let finding = Finding {
            file: self.path.clone(),
            position: Position(position),
            index: previous.map(|previous| previous.index.next()),
            offset: previous.map(FrameHeader::end_offset),
            problem,
        };
        self.inspection.report(finding);
    }

    fn try_run(&mut self) -> io::Result<Option<FrameHeader>> {
        let file = self.inspection.disk.open(&self.path)?;
        let header = match SegmentHeader::read(&file)? {
            Ok(header) => header,
            Err(bad) => {
                let (previous, problem) = match bad {
                    BadSegmentHeader::Newer(_) => (None, Problem::NewerFormat),
                    BadSegmentHeader::Older(_) => (None, Problem::OlderFormat),
                    BadSegmentHeader::Corrupt => (self.expected.previous, Problem::BadSegmentHeader),
                };
                self.report(0, previous.as_ref(), problem);
                return Ok(None);
            }
        };
        self.check_header(&header);
        let seed = ChecksumSeed::of_salt(&header.salt);
        let frames_at = segment_header::size_bytes(header.term_history.runs().len());
        self.inspection.summary.bytes += frames_at;
        let len = file.len_bytes()?;
        let until = self.expected.end_position.unwrap_or(len);
        let mut points = self.read_points(&header, &seed);
        let mut last = header.frame_header();
        let mut position = frames_at;
        let mut walker = Walker::new(file.clone(), seed.clone(), frames_at, until, Some(last))
            .with_depth(Depth::Whole, READ_AHEAD_BYTES);
        loop {
            match walker.step()? {
                Step::Frame(frame) => {
                    if self.expected.next_first_index.is_some_and(|next| frame.header.index >= next) {
                        break;
                    }
                    last = frame.header;
                    position = frame.end_position();
                    self.check_entry(&frame);
                    let point = points.remove(&frame.position);
                    if point.as_ref().is_some_and(|(_, point)| !point.names(&frame.header, frame.position)) {
                        self.report_bad_points(point.map(|(number, _)| number));
                    }
                }
                Step::End => {
                    self.check_end(&file, &seed, position, &last, len)?;
                    break;
                }
                Step::Bad => {
                    let problem = diagnose_frame(&file, &seed, position, &last)?;
                    self.check_bad_frame(&file, &seed, position, &last, problem)?;
                    break;
                }
            }
        }
        // The remaining points below the end of the frames refer to positions where no frame begins.
        let unmatched = points.into_iter().filter(|(referred, _)| *referred < position);
        self.report_bad_points(unmatched.map(|(_, (number, _))| number).collect::<Vec<_>>());
        Ok(Some(last))
    }

    fn check_header(&mut self, header: &SegmentHeader) {
        let name = self.path.file_name().and_then(|name| name.to_str()).and_then(ReplicaFile::parse);
        let named = ReplicaFile::Segment { first_index: header.prev_index.next(), number: header.number };
        let other_owner = self.expected.owner.is_some_and(|owner| owner != (header.quorum, header.replica));
        if other_owner || name.is_some_and(|name| name != named) {
            self.report(0, None, Problem::WrongSegment);
        }
        if let Some(previous) = self.expected.previous {
            let is_contiguous = header.prev_index == previous.index
                && header.prev_term == previous.term
                && header.base_offset == previous.end_offset();
            if !is_contiguous {
                self.report(0, Some(&previous), Problem::BrokenChain);
            }
        }
        self.inspection.emit(Item::Segment {
            file: self.path.clone(),
            quorum: header.quorum,
            replica: header.replica,
            number: header.number,
            prev_index: header.prev_index,
            prev_term: header.prev_term,
            base_offset: header.base_offset,
        });
    }

    fn check_entry(&mut self, frame: &Frame) {
        let header = &frame.header;
        let summary = &mut self.inspection.summary;
        summary.entries += header.index.next().0 - header.first_index().0;
        summary.bytes += header.frame_bytes();
        if frame.gap.is_some() {
            return self.inspection.emit(Item::Gap {
                file: self.path.clone(),
                position: Position(frame.position),
                indexes: header.first_index()..header.index.next(),
                offsets: header.base_offset..header.end_offset(),
            });
        }
        if let Some(Body::Data(batch)) = &frame.body {
            summary.records += u64::from(batch.record_count());
            let records = batch.records(DECOMPRESSED_BYTES_MAX);
            let error = records.map(|mut records| records.find_map(Result::err)).unwrap_or_else(Some);
            if let Some(error) = error {
                let position = Position(frame.position);
                let (index, offset) = (Some(header.index), Some(header.base_offset));
                let problem = Problem::BadRecords(error);
                self.inspection.report(Finding { file: self.path.clone(), position, index, offset, problem });
            }
        }
        self.inspection.emit(Item::Entry {
            file: self.path.clone(),
            position: Position(frame.position),
            meta: frame.meta(),
            len_bytes: header.len,
            commit: header.commit,
            synced: header.synced,
        });
    }

    /// Checks whether the frames, all of them good, may end here.
    fn check_end(
        &mut self,
        file: &D::File,
        seed: &ChecksumSeed,
        position: u64,
        last: &FrameHeader,
        len: u64,
    ) -> io::Result<()> {
        let known = self.expected.known_durable.unwrap_or(Index(0));
        let next = self.expected.next_first_index;
        if known > last.index {
            self.report(position, Some(last), Problem::EndsEarly { known });
        } else if self.expected.end_position.is_some_and(|end| end > len)
            || next.is_some_and(|next| next > last.index.next())
        {
            self.check_bad_frame(file, seed, position, last, Problem::NotAFrame)?;
        }
        Ok(())
    }

    /// Decides whether a bad frame is a torn end, which a crash may leave in the newest segment, or a finding.
    fn check_bad_frame(
        &mut self,
        file: &D::File,
        seed: &ChecksumSeed,
        position: u64,
        last: &FrameHeader,
        problem: Problem,
    ) -> io::Result<()> {
        let tail = scan_tail(file, seed, position, last.index)?;
        let known = self.expected.known_durable.map(|known| known.max(tail.synced));
        let is_torn = self.is_newest()
            && !tail.is_corrupt
            && (tail.all_zeros || known.is_some())
            && known.is_none_or(|known| known <= last.index);
        if is_torn && tail.all_zeros {
            // Only space that was allocated for later frames.
        } else if is_torn {
            let len_bytes = file.len_bytes()? - position;
            self.inspection.emit(Item::Torn {
                file: self.path.clone(),
                position: Position(position),
                len_bytes,
            });
        } else {
            self.report(position, Some(last), problem);
        }
        Ok(())
    }

    fn is_newest(&self) -> bool {
        self.expected.end_position.is_none() && self.expected.next_first_index.is_none()
    }

    /// Reports an invalid part of the index, unless a crash explains it: the newest segment's index is written without syncs.
    fn report_unless_torn(&mut self, index: &[u8], position: u64, len_bytes: usize) {
        let part = index.get(position as usize..position as usize + len_bytes);
        let is_torn = self.is_newest() && part.is_none_or(|part| has_sector_of_zeros(part, position));
        if !is_torn {
            self.inspection.report_file(&self.index_path(), position, Problem::BadIndexPoint);
        }
    }

    fn index_path(&self) -> PathBuf {
        self.path.with_extension("idx")
    }

    fn report_bad_points(&mut self, numbers: impl IntoIterator<Item = u64>) {
        let path = self.index_path();
        for number in numbers {
            let position = sparse_index::point_position(number);
            self.inspection.report_file(&path, position, Problem::BadIndexPoint);
        }
    }

    /// Reads the points of the sparse index: the position that each refers to, with the point and its number. A
    /// missing index is no finding.
    fn read_points(&mut self, header: &SegmentHeader, seed: &ChecksumSeed) -> BTreeMap<u64, (u64, Point)> {
        let path = self.index_path();
        let bytes = match self.inspection.disk.open(&path).and_then(|file| file.read_at(0, usize::MAX)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return BTreeMap::new(),
            Err(error) => {
                self.inspection.report_file(&path, 0, problem_of(&error));
                return BTreeMap::new();
            }
        };
        if bytes.get(..sparse_index::HEADER_BYTES) != Some(&sparse_index::encode_header(&header.salt)[..]) {
            self.report_unless_torn(&bytes, 0, sparse_index::HEADER_BYTES);
            return BTreeMap::new();
        }
        let mut points = BTreeMap::new();
        for (number, point) in bytes[sparse_index::HEADER_BYTES..].chunks(POINT_BYTES).enumerate() {
            match Point::decode(point, seed) {
                Some(point) => {
                    points.insert(point.position, (number as u64, point));
                }
                None => {
                    let position = sparse_index::point_position(number as u64);
                    self.report_unless_torn(&bytes, position, POINT_BYTES);
                }
            }
        }
        points
    }
}

/// Determines what is wrong with the frame at this position.
fn diagnose_frame<F: DiskFile>(
    file: &F,
    seed: &ChecksumSeed,
    position: u64,
    previous: &FrameHeader,
) -> io::Result<Problem> {
    let bytes = file.read_at(position, HEADER_BYTES)?;
    let Ok(header_bytes) = <&[u8; HEADER_BYTES]>::try_from(bytes.as_slice()) else {
        return Ok(Problem::NotAFrame);
    };
    let Some(header) = FrameHeader::decode(header_bytes) else { return Ok(Problem::NotAFrame) };
    let covered = file.read_at(position + HEADER_BYTES as u64, header.covered_bytes())?;
    let whole = covered.len() == header.covered_bytes();
    Ok(if !whole || !FrameHeader::verifies(header_bytes, seed, &covered) {
        Problem::FrameChecksum
    } else if !header.follows(previous) {
        Problem::OutOfOrder
    } else {
        Problem::BatchChecksum
    })
}
