//! A segment of a log as readers see it, and the search for a frame in it.
//!
//! A value of [`Segment`] never changes. When a round is durable, the writer replaces the value by a newer one.

use crate::damage::bad_blocks;
use crate::format::frame::{ChecksumSeed, FrameHeader};
use crate::format::paths::ReplicaFile;
use crate::format::segment_header::SegmentHeader;
use crate::format::sparse_index::{self, Point, Points, SealedPoints, SearchResult};
use crate::journal::Unwritten;
use crate::read::walk::{Depth, Step, Walker};
use crate::{Disk, DiskFile};
use mq_types::persist::SegmentInfo;
use mq_types::{Index, Offset, SegmentNumber, Term};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// The distance in bytes between two points of an index that is rebuilt, or written by compaction.
pub(crate) const REBUILD_INTERVAL_BYTES: u64 = 16 << 10;

/// A segment as it was after a durable round.
#[derive(Debug)]
pub(crate) struct Segment<F: DiskFile> {
    pub(crate) number: SegmentNumber,
    /// The frame header of the segment header. It has the index, term and end offset of the entry before the first one.
    pub(crate) before_first: FrameHeader,
    /// The position of the first entry's frame.
    pub(crate) frames_at: u64,
    pub(crate) salt: [u8; 16],
    pub(crate) seed: ChecksumSeed,
    pub(crate) end: SegmentEnd,
    /// The open file of the active segment. That of a sealed one or of a closed log is opened for each read, or each replay.
    pub(crate) file: Option<F>,
    /// The frames that the file of the active segment may lack.
    pub(crate) unwritten: Option<Arc<Unwritten<F>>>,
    /// The open file of a replay that has not reached the end of the segment.
    pub(crate) replay_file: Mutex<Option<F>>,
    pub(crate) points: Points<F>,
}

/// The end of a segment. Bytes after it in the file are dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentEnd {
    pub(crate) position: u64,
    pub(crate) last_index: Index,
    pub(crate) end_offset: Offset,
    /// When the first entry with a known time was appended; `None`: there is no such entry.
    pub(crate) first_appended_at_ms: Option<i64>,
    /// When the last entry was appended; `None`: the segment is empty.
    pub(crate) last_appended_at_ms: Option<i64>,
}

/// The target of a search in a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    /// The entry with this index.
    Index(Index),
    /// The entry that holds this offset, or the next one with records.
    Offset(Offset),
    /// The first entry appended at or after this time (ms since the Unix epoch).
    Time(i64),
}

impl Target {
    /// Whether a walk that begins at this index point is certain to reach the target.
    pub(crate) fn is_at_or_after(self, point: &Point) -> bool {
        match self {
            Target::Index(index) => point.index <= index,
            Target::Offset(offset) => point.base_offset <= offset,
            Target::Time(time) => point.appended_at_ms < time,
        }
    }
}

impl<F: DiskFile> Segment<F> {
    pub(crate) fn first_index(&self) -> Index {
        self.before_first.index.next()
    }

    pub(crate) fn base_offset(&self) -> Offset {
        self.before_first.base_offset
    }

    pub(crate) fn prev_term(&self) -> Term {
        self.before_first.term
    }

    pub(crate) fn info(&self) -> SegmentInfo {
        SegmentInfo {
            number: self.number,
            first_index: self.first_index(),
            base_offset: self.base_offset(),
            end_offset: self.end.end_offset,
            size_bytes: self.end.position,
            first_appended_at_ms: self.end.first_appended_at_ms,
            last_appended_at_ms: self.end.last_appended_at_ms,
        }
    }

    pub(crate) fn path(&self, dir: &Path) -> PathBuf {
        segment_path(dir, self.first_index(), self.number)
    }

    pub(crate) fn index_path(&self, dir: &Path) -> PathBuf {
        index_path(dir, self.first_index(), self.number)
    }

    /// Reads the header from the segment's file; `None` if it is corrupt, or that of another segment.
    pub(crate) fn read_header(&self, file: &F) -> io::Result<Option<SegmentHeader>> {
        let header = SegmentHeader::from_frame(&bad_blocks::read_past(file, 0, self.frames_at as usize)?);
        Ok(header.filter(|header| header.frame_header() == self.before_first && header.salt == self.salt))
    }

    /// The position of the first corruption in the index file. A missing file is none, since the index is a cache.
    pub(crate) fn verify_index(&self, disk: &impl Disk<File = F>, dir: &Path) -> io::Result<Option<u64>> {
        let len_max = match self.points {
            Points::Growing { count, .. } | Points::Closed { count } => {
                sparse_index::point_position(count) as usize
            }
            Points::Sealed(_) => usize::MAX,
        };
        let file = disk.open_for_scan(&self.index_path(dir));
        match file.and_then(|file| bad_blocks::read_past(&file, 0, len_max)) {
            Ok(bytes) => Ok(sparse_index::first_corruption(&bytes, &self.salt)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The same segment, sealed at this end.
    pub(crate) fn sealed(&self, end: SegmentEnd) -> Segment<F> {
        Segment {
            number: self.number,
            before_first: self.before_first,
            frames_at: self.frames_at,
            salt: self.salt,
            seed: self.seed.clone(),
            end,
            file: None,
            unwritten: None,
            replay_file: Mutex::default(),
            points: Points::Sealed(Arc::new(OnceLock::new())),
        }
    }

    /// A walker that begins at or before the target and stops at the segment's end.
    pub(crate) fn walk_towards<D: Disk<File = F>>(
        &self,
        disk: &D,
        dir: &Path,
        target: Target,
    ) -> io::Result<Walker<F>> {
        let file = self.open(disk, dir)?;
        let holds = |point: &Point| {
            target.is_at_or_after(point)
                && point.position < self.end.position
                && point.position >= self.frames_at
        };
        let found = match &self.points {
            Points::Growing { file, count, unwritten } => match unwritten.iter().rposition(holds) {
                Some(at) => SearchResult::Point(count + at as u64, unwritten[at]),
                None => sparse_index::last_matching(
                    *count,
                    |at| sparse_index::read_point(file, at, &self.seed),
                    holds,
                )?,
            },
            Points::Closed { count: 0 | 1 } => SearchResult::Nothing, // the first point is at the first frame
            Points::Closed { count } => match disk.open(&self.index_path(dir)) {
                Ok(file) => {
                    let get = |at| sparse_index::read_point(&file, at, &self.seed);
                    sparse_index::last_matching(*count, get, holds)?
                }
                Err(_) => SearchResult::BadIndex,
            },
            Points::Sealed(points) => {
                let points = match points.get() {
                    Some(points) => points,
                    None => {
                        let found = self.find_points(disk, dir, &file)?;
                        points.get_or_init(|| found)
                    }
                };
                let get = |at| Ok::<_, io::Error>(points.get(at, &self.seed));
                sparse_index::last_matching(points.count(), get, holds)?
            }
        };
        if let SearchResult::Point(_, point) = found {
            let mut walker = self.walker(file.clone(), point.position, None).with_offset(point.base_offset);
            match walker.step()? {
                Step::Frame(frame) if point.names(&frame.header, frame.position) => {
                    walker.rewind_to(&frame);
                    return Ok(walker);
                }
                Step::Bad | Step::End => return Ok(walker),
                Step::Frame(_) => {} // an index point of another frame does not count
            }
        }
        // Walk from the first frame: slow, but right whatever the index says.
        Ok(self.walker(file, self.frames_at, Some(self.before_first)))
    }

    /// A walker over the whole segment.
    pub(crate) fn walk_from_start<D: Disk<File = F>>(&self, disk: &D, dir: &Path) -> io::Result<Walker<F>> {
        Ok(self.walker(self.open(disk, dir)?, self.frames_at, Some(self.before_first)))
    }

    fn open<D: Disk<File = F>>(&self, disk: &D, dir: &Path) -> io::Result<F> {
        let open = self.file.clone().or_else(|| self.replay_file().clone());
        open.map_or_else(|| disk.open(&self.path(dir)), Ok)
    }

    pub(crate) fn replay_file(&self) -> MutexGuard<'_, Option<F>> {
        self.replay_file.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn walker(&self, file: F, position: u64, previous: Option<FrameHeader>) -> Walker<F> {
        Walker::new(file, self.seed.clone(), position, self.end.position, previous)
            .with_unwritten(self.unwritten.clone())
    }

    /// The index points of a sealed segment: mapped from the index file if that is readable and valid, otherwise rebuilt.
    fn find_points<D: Disk<File = F>>(
        &self,
        disk: &D,
        dir: &Path,
        file: &F,
    ) -> io::Result<SealedPoints<F::Map>> {
        if let Ok(index) = disk.open(&self.index_path(dir)).and_then(|index| index.map()) {
            let points = SealedPoints::Mapped(index);
            let good = |at| points.get(at, &self.seed).is_some();
            if points.fits(&self.salt) && (0..points.count()).all(good) {
                return Ok(points);
            }
        }
        let walker = self.walker(file.clone(), self.frames_at, Some(self.before_first));
        let points = rebuild(walker, &self.seed, self.end.position)?;
        let mut bytes = sparse_index::encode_header(&self.salt).to_vec();
        bytes.extend_from_slice(&points);
        Ok(SealedPoints::Rebuilt(bytes))
    }
}

/// Rebuilds the index points for the frames from the walker's position up to `until`. Corrupt frames are skipped.
pub(crate) fn rebuild<F: DiskFile>(
    walker: Walker<F>,
    seed: &ChecksumSeed,
    until: u64,
) -> io::Result<Vec<u8>> {
    let mut walker = walker.with_depth(Depth::Headers, 1 << 20);
    let mut points = Vec::new();
    let mut next_at = 0;
    loop {
        match walker.step()? {
            Step::Frame(frame) if frame.position >= next_at => {
                points.extend_from_slice(&Point::of(&frame.header, frame.position).encode(seed));
                next_at = frame.position + REBUILD_INTERVAL_BYTES;
            }
            Step::Frame(_) => {}
            Step::End => return Ok(points),
            Step::Bad => {
                // The next valid frame gets an index point, so that later searches need not skip the corrupt bytes
                // again.
                let Some(frame) = walker.next_valid_frame(until)? else { return Ok(points) };
                walker.skip_to(frame.position);
                next_at = frame.position;
            }
        }
    }
}

pub(crate) fn segment_path(dir: &Path, first_index: Index, number: SegmentNumber) -> PathBuf {
    dir.join(ReplicaFile::Segment { first_index, number }.name())
}

pub(crate) fn index_path(dir: &Path, first_index: Index, number: SegmentNumber) -> PathBuf {
    dir.join(ReplicaFile::Index { first_index, number }.name())
}
