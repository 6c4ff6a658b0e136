//! The segment header: the first frame of every segment file. It names the replica that the segment belongs to and
//! the entry before the segment's first one, and holds the salt of all other frames in the file.
//!
//! The frame has the usual frame header (see `frame`). Its payload, little endian:
//!
//! ```text
//!  0 version      u16  2
//!  2 zero         u16
//!  4 term runs    u32  the number of term runs below
//!  8 quorum       u64
//! 16 replica      u64
//! 24 number       u64  the number of the segment
//! 32 salt         16 bytes
//! 48 term runs         each: term u64 · first index u64 · base offset u64. They reach from the log's start to this
//!                      segment, so that the term of any index is known without a scan
//! ```

use crate::DiskFile;
use crate::damage::flipped_byte::{self, Restored, SEARCHED_BYTES_MAX};
use crate::format::frame::{ChecksumSeed, FrameHeader, FrameKind, HEADER_BYTES, read_u32, read_u64};
use mq_types::persist::TrimPoint;
use mq_types::term_history::TermRun;
use mq_types::{Index, Offset, QuorumId, ReplicaId, SegmentNumber, Term, TermHistory};
use std::io;

/// The segment format that this code writes, and the only one that it reads. `format_1` converts version 1.
pub(crate) const VERSION: u16 = 2;

const FIXED_BYTES: usize = 48;
const RUN_BYTES: usize = 24;

/// The contents of a segment header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) quorum: QuorumId,
    pub(crate) replica: ReplicaId,
    pub(crate) number: SegmentNumber,
    pub(crate) salt: [u8; 16],
    pub(crate) prev_index: Index,
    pub(crate) prev_term: Term,
    pub(crate) base_offset: Offset,
    pub(crate) commit: Index,
    pub(crate) synced: Index,
    /// When the entry before the segment's first one was appended; 0: not known.
    pub(crate) prev_appended_at_ms: i64,
    pub(crate) term_history: TermHistory,
}

/// Why a segment header cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BadSegmentHeader {
    /// The bytes are no segment header, or fail their checksum.
    Corrupt,
    /// The checksum matches, but a newer mq wrote the header, in this version of the format.
    Newer(u16),
    /// The checksum matches, but an older mq wrote the header, in this version of the format.
    Older(u16),
}

/// The size in bytes of a segment header's frame that lists this many term runs.
pub(crate) fn size_bytes(term_runs: usize) -> u64 {
    (HEADER_BYTES + FIXED_BYTES + term_runs * RUN_BYTES) as u64
}

impl SegmentHeader {
    /// The header of a new replica's first segment.
    pub(crate) fn of_new_replica(
        quorum: QuorumId,
        replica: ReplicaId,
        start: &TrimPoint,
        salt: [u8; 16],
    ) -> SegmentHeader {
        SegmentHeader {
            quorum,
            replica,
            number: SegmentNumber(1),
            salt,
            prev_index: start.prev_index,
            prev_term: start.prev_term,
            base_offset: start.base_offset,
            commit: start.prev_index,
            synced: start.prev_index,
            prev_appended_at_ms: start.prev_appended_at_ms,
            term_history: TermHistory::starting_at(start.prev_index, start.prev_term, start.base_offset),
        }
    }

    /// The frame header. It stands in for the entry before the segment's first one, so that the first entry can be
    /// checked against it like every later one.
    pub(crate) fn frame_header(&self) -> FrameHeader {
        FrameHeader {
            len: (FIXED_BYTES + self.term_history.runs().len() * RUN_BYTES) as u32,
            kind: FrameKind::SegmentHeader,
            span: 0,
            index: self.prev_index,
            term: self.prev_term,
            commit: self.commit,
            synced: self.synced,
            base_offset: self.base_offset,
            appended_at_ms: self.prev_appended_at_ms,
        }
    }

    /// The whole frame: frame header and payload.
    pub(crate) fn encode(&self) -> Vec<u8> {
        assert_eq!(
            self.term_history.last_term(),
            self.prev_term,
            "the runs end with the entry before the segment"
        );
        assert!(
            self.commit <= self.synced && self.synced <= self.prev_index,
            "nothing beyond is known to be durable"
        );
        let runs = self.term_history.runs();
        let mut payload = Vec::with_capacity(FIXED_BYTES + runs.len() * RUN_BYTES);
        payload.extend_from_slice(&VERSION.to_le_bytes());
        payload.extend_from_slice(&[0; 2]);
        payload.extend_from_slice(&(runs.len() as u32).to_le_bytes());
        payload.extend_from_slice(&self.quorum.0.to_le_bytes());
        payload.extend_from_slice(&self.replica.0.to_le_bytes());
        payload.extend_from_slice(&self.number.0.to_le_bytes());
        payload.extend_from_slice(&self.salt);
        for run in runs {
            payload.extend_from_slice(&run.term.0.to_le_bytes());
            payload.extend_from_slice(&run.first_index.0.to_le_bytes());
            payload.extend_from_slice(&run.base_offset.0.to_le_bytes());
        }
        let mut frame = self.frame_header().encode(&ChecksumSeed::without_salt(), &payload).to_vec();
        frame.append(&mut payload);
        frame
    }

    /// Reads the segment header at the beginning of a segment file.
    pub(crate) fn read<F: DiskFile>(file: &F) -> io::Result<Result<SegmentHeader, BadSegmentHeader>> {
        let bytes = file.read_at(0, HEADER_BYTES)?;
        let Ok(header_bytes) = <&[u8; HEADER_BYTES]>::try_from(bytes.as_slice()) else {
            return Ok(Err(BadSegmentHeader::Corrupt));
        };
        let Some(header) =
            FrameHeader::decode(header_bytes).filter(|header| header.kind == FrameKind::SegmentHeader)
        else {
            return Ok(Err(BadSegmentHeader::Corrupt));
        };
        let payload = file.read_at(HEADER_BYTES as u64, header.len as usize)?;
        let whole = payload.len() == header.len as usize;
        if !whole || !FrameHeader::verifies(header_bytes, &ChecksumSeed::without_salt(), &payload) {
            return Ok(Err(BadSegmentHeader::Corrupt));
        }
        Ok(SegmentHeader::decode(&header, &payload))
    }

    /// Decodes the whole frame of a header whose size is known; `None` if it is corrupt.
    pub(crate) fn from_frame(frame: &[u8]) -> Option<SegmentHeader> {
        let (bytes, payload) = frame.split_first_chunk()?;
        let header = FrameHeader::decode(bytes).filter(|header| header.kind == FrameKind::SegmentHeader)?;
        let is_intact = FrameHeader::verifies(bytes, &ChecksumSeed::without_salt(), payload);
        SegmentHeader::decode(&header, payload).ok().filter(|_| is_intact)
    }

    /// Like [`SegmentHeader::read`], but one byte of the header may be flipped.
    pub(crate) fn restore<F: DiskFile>(file: &F) -> io::Result<Result<SegmentHeader, BadSegmentHeader>> {
        let stored = file.read_at(0, SEARCHED_BYTES_MAX)?;
        Ok(match flipped_byte::restore(&stored, &ChecksumSeed::without_salt()) {
            Some(Restored { header, bytes }) if header.kind == FrameKind::SegmentHeader => {
                SegmentHeader::decode(&header, &bytes[HEADER_BYTES..])
            }
            _ => Err(BadSegmentHeader::Corrupt),
        })
    }

    fn decode(header: &FrameHeader, payload: &[u8]) -> Result<SegmentHeader, BadSegmentHeader> {
        let version = payload.get(..2).map(|bytes| u16::from_le_bytes([bytes[0], bytes[1]]));
        match version {
            Some(VERSION) => {}
            Some(newer) if newer > VERSION => return Err(BadSegmentHeader::Newer(newer)),
            Some(older @ 1..) => return Err(BadSegmentHeader::Older(older)),
            _ => return Err(BadSegmentHeader::Corrupt),
        }
        if payload.len() < FIXED_BYTES
            || payload.len() != FIXED_BYTES + read_u32(payload, 4) as usize * RUN_BYTES
        {
            return Err(BadSegmentHeader::Corrupt);
        }
        let runs = payload[FIXED_BYTES..].as_chunks::<RUN_BYTES>().0.iter().map(|run| TermRun {
            term: Term(read_u64(run, 0)),
            first_index: Index(read_u64(run, 8)),
            base_offset: Offset(read_u64(run, 16)),
        });
        let term_history = TermHistory::from_stored(runs.collect()).ok_or(BadSegmentHeader::Corrupt)?;
        let consistent = term_history.last_term() == header.term
            && term_history
                .runs()
                .last()
                .is_some_and(|run| run.first_index <= header.index && run.base_offset <= header.base_offset)
            && header.commit <= header.synced
            && header.synced <= header.index;
        if !consistent {
            return Err(BadSegmentHeader::Corrupt);
        }
        Ok(SegmentHeader {
            quorum: QuorumId(read_u64(payload, 8)),
            replica: ReplicaId(read_u64(payload, 16)),
            number: SegmentNumber(read_u64(payload, 24)),
            salt: payload[32..48].try_into().expect("16 bytes"),
            prev_index: header.index,
            prev_term: header.term,
            base_offset: header.base_offset,
            commit: header.commit,
            synced: header.synced,
            prev_appended_at_ms: header.appended_at_ms,
            term_history,
        })
    }
}
