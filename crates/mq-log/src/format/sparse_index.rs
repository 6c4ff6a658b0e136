//! The sparse index of a segment: one point for about every 16 KiB of frames, at which a walk can begin.
//!
//! The index is a cache. A point does not count if another valid frame is at its position, and a missing or corrupt
//! index is rebuilt from the frames. Indexes, offsets, terms and append times all grow with the position, so one index
//! serves searches for each of them.
//!
//! The file, little endian:
//!
//! ```text
//!  0 magic "mqix" · 4 version u16 = 1 · 6 bytes of a point u16 = 48 · 8 salt 16 bytes · 24 crc32 u32 of 0..24
//! 28 zero u32
//! 32 points, each:  0 index u64 ·  8 base_offset u64 · 16 term u64 · 24 appended_at i64 · 32 position u64
//!                  40 crc32 u32 of the salt and 0..40 · 44 zero u32
//! ```
//!
//! The index of the active segment grows without syncs. When the segment is sealed, the index is synced and never
//! changes again. It is mapped into memory when it is first used.

use crate::DiskFile;
use crate::format::frame::{ChecksumSeed, FrameHeader, read_u32, read_u64};
use mq_types::{Index, Offset, Term};
use std::io::{self, IoSlice};
use std::sync::{Arc, OnceLock};

/// The size of the index header, after which the points begin.
pub(crate) const HEADER_BYTES: usize = 32;
/// The size of a point in bytes.
pub(crate) const POINT_BYTES: usize = 48;
/// The index format that this code writes, and the newest one that it reads.
pub(crate) const VERSION: u16 = 1;

const MAGIC: &[u8; 4] = b"mqix";

/// An index point: the position of one frame, and what a search compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Point {
    pub(crate) index: Index,
    pub(crate) base_offset: Offset,
    pub(crate) term: Term,
    pub(crate) appended_at_ms: i64,
    pub(crate) position: u64,
}

impl Point {
    pub(crate) fn of(header: &FrameHeader, position: u64) -> Point {
        Point {
            index: header.first_index(),
            base_offset: header.base_offset,
            term: header.term,
            appended_at_ms: header.appended_at_ms,
            position,
        }
    }

    /// Whether this is the point of this frame.
    pub(crate) fn names(&self, header: &FrameHeader, position: u64) -> bool {
        *self == Point::of(header, position)
    }

    pub(crate) fn encode(&self, seed: &ChecksumSeed) -> [u8; POINT_BYTES] {
        let mut bytes = [0; POINT_BYTES];
        bytes[..8].copy_from_slice(&self.index.0.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.base_offset.0.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.term.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.appended_at_ms.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.position.to_le_bytes());
        let crc = seed.checksum(&[&bytes[..40]]);
        bytes[40..44].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8], seed: &ChecksumSeed) -> Option<Point> {
        let sound = bytes.len() == POINT_BYTES
            && seed.checksum(&[&bytes[..40]]) == read_u32(bytes, 40)
            && read_u32(bytes, 44) == 0;
        sound.then(|| Point {
            index: Index(read_u64(bytes, 0)),
            base_offset: Offset(read_u64(bytes, 8)),
            term: Term(read_u64(bytes, 16)),
            appended_at_ms: read_u64(bytes, 24) as i64,
            position: read_u64(bytes, 32),
        })
    }
}

/// The header of a segment's index file.
pub(crate) fn encode_header(salt: &[u8; 16]) -> [u8; HEADER_BYTES] {
    let mut bytes = [0; HEADER_BYTES];
    bytes[..4].copy_from_slice(MAGIC);
    bytes[4..6].copy_from_slice(&VERSION.to_le_bytes());
    bytes[6..8].copy_from_slice(&(POINT_BYTES as u16).to_le_bytes());
    bytes[8..24].copy_from_slice(salt);
    let crc = crc32fast::hash(&bytes[..24]);
    bytes[24..28].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// The position of the first corrupt header or point in the bytes of an index file.
///
/// An index grows without syncs, so a power cut can leave blocks of zeros in it, and these are no corruption. A point
/// that lies in one at least in part begins or ends with 16 zeros.
pub(crate) fn first_corruption(bytes: &[u8], salt: &[u8; 16]) -> Option<u64> {
    let (header, points) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    if *header != encode_header(salt) && *header != [0; HEADER_BYTES] {
        return Some(0);
    }
    let seed = ChecksumSeed::of_salt(salt);
    let is_written = |point: &[u8]| point[..16] != [0; 16] && point[32..] != [0; 16];
    let is_corrupt = |point: &[u8; POINT_BYTES]| is_written(point) && Point::decode(point, &seed).is_none();
    points.as_chunks().0.iter().position(is_corrupt).map(|at| point_position(at as u64))
}

/// The salt of the segment that an index file belongs to; `None` if the file's header is corrupt.
pub(crate) fn read_salt<F: DiskFile>(file: &F) -> io::Result<Option<[u8; 16]>> {
    let bytes = file.read_at(0, HEADER_BYTES)?;
    let salt: Option<[u8; 16]> = bytes.get(8..24).and_then(|salt| salt.try_into().ok());
    Ok(salt.filter(|salt| bytes == encode_header(salt)))
}

/// The index points of a segment.
#[derive(Clone, Debug)]
pub(crate) enum Points<F: DiskFile> {
    /// The index file of the active segment, the number of points written to it, and the points after those.
    Growing { file: F, count: u64, unwritten: Box<[Point]> },
    /// The number of points in the index file of a closed log's active segment.
    Closed { count: u64 },
    /// The points of a sealed segment, loaded or rebuilt when they are first needed.
    Sealed(Arc<OnceLock<SealedPoints<F::Map>>>),
}

/// The bytes of a sealed segment's index, header included.
#[derive(Debug)]
pub(crate) enum SealedPoints<M> {
    /// The index file, mapped into memory.
    Mapped(M),
    /// An index rebuilt from the frames, because the file was missing or corrupt.
    Rebuilt(Vec<u8>),
}

impl<M: std::ops::Deref<Target = [u8]>> SealedPoints<M> {
    fn bytes(&self) -> &[u8] {
        match self {
            SealedPoints::Mapped(map) => map,
            SealedPoints::Rebuilt(bytes) => bytes,
        }
    }

    /// Whether the header and the size are those of this segment's index.
    pub(crate) fn fits(&self, salt: &[u8; 16]) -> bool {
        let bytes = self.bytes();
        bytes.get(..HEADER_BYTES) == Some(&encode_header(salt)[..])
            && (bytes.len() - HEADER_BYTES).is_multiple_of(POINT_BYTES)
    }

    pub(crate) fn count(&self) -> u64 {
        (self.bytes().len().saturating_sub(HEADER_BYTES) / POINT_BYTES) as u64
    }

    pub(crate) fn get(&self, at: u64, seed: &ChecksumSeed) -> Option<Point> {
        let start = HEADER_BYTES + at as usize * POINT_BYTES;
        Point::decode(self.bytes().get(start..start + POINT_BYTES)?, seed)
    }
}

/// Reads one point of an index file; `None` if the point is missing or corrupt.
pub(crate) fn read_point<F: DiskFile>(file: &F, at: u64, seed: &ChecksumSeed) -> io::Result<Option<Point>> {
    let bytes = file.read_at(point_position(at), POINT_BYTES)?;
    Ok(Point::decode(&bytes, seed))
}

pub(crate) fn point_position(at: u64) -> u64 {
    HEADER_BYTES as u64 + at * POINT_BYTES as u64
}

/// Writes encoded points, the first of them as point number `at`.
pub(crate) fn write_points<F: DiskFile>(file: &F, at: u64, points: &[u8]) -> io::Result<()> {
    assert!(points.len().is_multiple_of(POINT_BYTES), "whole points only");
    file.write_at(point_position(at), &mut [IoSlice::new(points)])
}

/// The result of a search over index points.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SearchResult {
    /// The number of the last matching point, and the point.
    Point(u64, Point),
    /// No point matches.
    Nothing,
    /// The search met a corrupt point, so the index must not be used.
    BadIndex,
}

/// Finds the last of `count` points for which `holds` is true, by binary search. The matching points must come first.
pub(crate) fn last_matching<E>(
    count: u64,
    mut get: impl FnMut(u64) -> Result<Option<Point>, E>,
    holds: impl Fn(&Point) -> bool,
) -> Result<SearchResult, E> {
    let (mut low, mut high) = (0, count); // `holds` is true below `low`, and false from `high` on
    let mut found = SearchResult::Nothing;
    while low < high {
        let middle = low + (high - low) / 2;
        let Some(point) = get(middle)? else { return Ok(SearchResult::BadIndex) };
        if holds(&point) {
            found = SearchResult::Point(middle, point);
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(found)
}
