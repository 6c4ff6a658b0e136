//! The bytes of a frame, which is an entry or a segment header on disk. Only this file knows the layout.
//!
//! A 64-byte header, little endian, then the payload:
//!
//! ```text
//!  0 crc32        u32  over the segment's salt, header bytes 4..64 and, for data, the 61 bytes of the batch header
//!                      (the rest is covered by the batch's own CRC-32C); otherwise the whole payload
//!  4 len          u32  payload bytes, header not counted
//!  8 magic        u16  "mq"
//! 10 kind         u8   0 segment header · 1 data · 2 no-op · 3 membership · 4 control · 5 command · 6 gap (see `gap`)
//! 11 flags        u8   0
//! 12 span         u32  offsets consumed; 0 for anything but data and gaps
//! 16 index        u64
//! 24 term         u64
//! 32 commit       u64  commit index known when the frame was written
//! 40 synced       u64  last index known to be durable on this replica when the frame was written
//! 48 base_offset  u64
//! 56 appended_at  i64  ms since the Unix epoch
//! ```
//!
//! The salt is different in every segment, so a frame is valid only in the segment that it was written to. A frame of
//! another replica, a stale one, and one forged inside a client's record all fail the checksum. The checksum of a
//! segment header is not seeded with the salt, because a reader learns the salt only from the payload of that header.

use mq_types::batch::{self, Batch};
use mq_types::{Body, Entry, EntryKind, Index, Offset, Term};

/// The size of a frame header.
pub(crate) const HEADER_BYTES: usize = 64;
/// The size of the beginning of a batch that the frame's checksum covers: its header, so that recovery can trust the
/// producer's fields without reading the records.
pub(crate) const DATA_COVERED_BYTES: usize = batch::HEADER_BYTES;
/// The position of the payload's length in the frame header.
pub(crate) const LEN_AT: usize = 4;
/// The position of the kind in the frame header.
pub(crate) const KIND_AT: usize = 10;
/// The position of the magic in the frame header.
pub(crate) const MAGIC_AT: usize = 8;
/// The magic: "mq".
pub(crate) const MAGIC: [u8; 2] = *b"mq";

/// The kind of a gap's frame. No [`EntryKind`] may have this number.
const GAP_KIND: u8 = 6;

/// The state of a segment's checksums before the first byte is added.
#[derive(Clone, Debug)]
pub(crate) struct ChecksumSeed(crc32fast::Hasher);

impl ChecksumSeed {
    /// For a segment header, which cannot be checked with the salt that it holds.
    pub(crate) fn without_salt() -> ChecksumSeed {
        ChecksumSeed(crc32fast::Hasher::new())
    }

    /// For every other frame of a segment, and its index points.
    pub(crate) fn of_salt(salt: &[u8; 16]) -> ChecksumSeed {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(salt);
        ChecksumSeed(hasher)
    }

    pub(crate) fn checksum(&self, inputs: &[&[u8]]) -> u32 {
        let mut hasher = self.0.clone();
        for input in inputs {
            hasher.update(input);
        }
        hasher.finalize()
    }
}

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameKind {
    SegmentHeader,
    Entry(EntryKind),
    /// Successive data entries without records.
    Gap,
}

/// A frame header.
///
/// The frame header of a segment header stands in for the entry before the segment's first one: `index`, `term` and
/// `appended_at_ms` (0: not known) are that entry's, and `base_offset` is the offset of the segment's first record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    pub(crate) len: u32,
    pub(crate) kind: FrameKind,
    pub(crate) span: u32,
    pub(crate) index: Index,
    pub(crate) term: Term,
    pub(crate) commit: Index,
    pub(crate) synced: Index,
    pub(crate) base_offset: Offset,
    pub(crate) appended_at_ms: i64,
}

impl FrameHeader {
    /// The frame header of an entry.
    pub(crate) fn of_entry(entry: &Entry, commit: Index, synced: Index) -> FrameHeader {
        let len = u32::try_from(entry.body.len_bytes()).expect("an entry is far smaller than 4 GiB");
        assert!(
            commit <= synced && synced < entry.index,
            "commit {commit}, synced {synced}, index {}",
            entry.index
        );
        FrameHeader {
            len,
            kind: FrameKind::Entry(entry.body.kind()),
            span: entry.body.span(),
            index: entry.index,
            term: entry.term,
            commit,
            synced,
            base_offset: entry.base_offset,
            appended_at_ms: entry.appended_at_ms,
        }
    }

    /// The index of the frame's first entry. Only a gap has more than one.
    pub(crate) fn first_index(&self) -> Index {
        if self.kind == FrameKind::Gap { self.synced.next() } else { self.index }
    }

    /// The first offset after this frame.
    pub(crate) fn end_offset(&self) -> Offset {
        self.base_offset.plus(self.span)
    }

    /// When the entry was appended, if that is known.
    pub(crate) fn time_ms(&self) -> Option<i64> {
        (self.appended_at_ms != 0).then_some(self.appended_at_ms)
    }

    /// The size of the whole frame in bytes.
    pub(crate) fn frame_bytes(&self) -> u64 {
        HEADER_BYTES as u64 + u64::from(self.len)
    }

    /// How many bytes of the payload the frame's checksum covers.
    pub(crate) fn covered_bytes(&self) -> usize {
        match self.kind {
            FrameKind::Entry(EntryKind::Data) => DATA_COVERED_BYTES,
            _ => self.len as usize,
        }
    }

    /// Whether compaction has removed all records of this frame's entries, and with them the producers' identities.
    pub(crate) fn is_emptied(&self) -> bool {
        self.kind == FrameKind::Gap || (self.span > 0 && self.len as usize == batch::HEADER_BYTES)
    }

    /// Whether this can be the frame after `previous`. Append times never decrease within a segment, so that its
    /// index can be searched by time: where a clock was set back, the log begins a new segment.
    pub(crate) fn follows(&self, previous: &FrameHeader) -> bool {
        self.kind != FrameKind::SegmentHeader
            && self.first_index() == previous.index.next()
            && self.term >= previous.term
            && self.base_offset == previous.end_offset()
            && (previous.kind == FrameKind::SegmentHeader || self.appended_at_ms >= previous.appended_at_ms)
            && self.commit >= previous.commit
            && self.commit <= self.synced
            && self.synced < self.index
    }

    /// Encodes the frame header. `covered` is the part of the payload that the checksum covers.
    pub(crate) fn encode(&self, seed: &ChecksumSeed, covered: &[u8]) -> [u8; HEADER_BYTES] {
        assert_eq!(covered.len(), self.covered_bytes(), "the checksum covers a fixed part of the payload");
        let mut bytes = [0; HEADER_BYTES];
        bytes[4..8].copy_from_slice(&self.len.to_le_bytes());
        bytes[8..10].copy_from_slice(&MAGIC);
        bytes[10] = match self.kind {
            FrameKind::SegmentHeader => 0,
            FrameKind::Entry(kind) => kind as u8,
            FrameKind::Gap => GAP_KIND,
        };
        bytes[12..16].copy_from_slice(&self.span.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.index.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.term.0.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.commit.0.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.synced.0.to_le_bytes());
        bytes[48..56].copy_from_slice(&self.base_offset.0.to_le_bytes());
        bytes[56..64].copy_from_slice(&self.appended_at_ms.to_le_bytes());
        let crc = seed.checksum(&[&bytes[4..], covered]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes a frame header without checking its checksum; `None` if the bytes cannot be a frame header.
    pub(crate) fn decode(bytes: &[u8; HEADER_BYTES]) -> Option<FrameHeader> {
        let kind = match bytes[10] {
            0 => FrameKind::SegmentHeader,
            GAP_KIND => FrameKind::Gap,
            number => FrameKind::Entry(EntryKind::from_u8(number)?),
        };
        let header = FrameHeader {
            len: read_u32(bytes, 4),
            kind,
            span: read_u32(bytes, 12),
            index: Index(read_u64(bytes, 16)),
            term: Term(read_u64(bytes, 24)),
            commit: Index(read_u64(bytes, 32)),
            synced: Index(read_u64(bytes, 40)),
            base_offset: Offset(read_u64(bytes, 48)),
            appended_at_ms: read_u64(bytes, 56) as i64,
        };
        let is_data = kind == FrameKind::Entry(EntryKind::Data);
        let plausible = bytes[8..10] == MAGIC
            && bytes[11] == 0
            && (is_data || kind == FrameKind::Gap || header.span == 0)
            && (!is_data || header.len as usize >= batch::HEADER_BYTES)
            && header.base_offset.0 <= i64::MAX as u64 - u64::from(u32::MAX)
            && header.index.0 < u64::MAX;
        plausible.then_some(header)
    }

    /// Whether the frame's checksum matches its bytes.
    pub(crate) fn verifies(bytes: &[u8; HEADER_BYTES], seed: &ChecksumSeed, covered: &[u8]) -> bool {
        seed.checksum(&[&bytes[4..], covered]) == read_u32(bytes, 0)
    }
}

/// [`FrameHeader::covered_bytes`] of a frame header whose other fields may be corrupt.
pub(crate) fn stored_covered_bytes(bytes: &[u8; HEADER_BYTES]) -> usize {
    match EntryKind::from_u8(bytes[KIND_AT]) {
        Some(EntryKind::Data) => DATA_COVERED_BYTES,
        _ => read_u32(bytes, LEN_AT) as usize,
    }
}

/// Decodes the body of a frame whose checksum matched, and checks the batch's own checksum. `None`: the payload is
/// corrupt.
pub(crate) fn decode_body(header: &FrameHeader, payload: bytes::Bytes) -> Option<Body> {
    assert_eq!(payload.len(), header.len as usize, "a body is the whole payload");
    let FrameKind::Entry(kind) = header.kind else { return None };
    Some(match kind {
        EntryKind::Data => {
            let prefix =
                payload[..batch::PREFIX_BYTES].try_into().expect("a data frame holds a batch header");
            let batch = Batch::from_parts(prefix, payload.slice(batch::PREFIX_BYTES..))?;
            let sound = batch.checksum_matches()
                && batch.base_offset() == header.base_offset
                && batch.span() == header.span;
            return sound.then_some(Body::Data(batch));
        }
        EntryKind::NoOp => return payload.is_empty().then_some(Body::NoOp),
        EntryKind::Membership => Body::Membership(payload),
        EntryKind::Control => Body::Control(payload),
        EntryKind::Command => Body::Command(payload),
    })
}

pub(crate) fn read_u32(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("4 bytes"))
}

pub(crate) fn read_u64(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"))
}
