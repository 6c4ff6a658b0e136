//! The bytes of a journal. Only this file knows the layout. All numbers are little endian.
//!
//! The file is a ring of pages of 4 KiB. A block takes whole pages, so no write touches a sector that an earlier round has
//! synced. Each sector of 512 bytes begins and ends with a *stamp*: a u32 with twice the number of the lap (from 1), plus 1
//! in the last sector of a block. A ring that is used again has no zeros, so only stamps tell a torn block from a corrupt one.
//!
//! The bytes between the stamps hold a table, the frames of its appends, zeros, and the same table again. Both copies may
//! lie in one page, so the zeros can end with the table of the block before, if that fits. A table:
//!
//! ```text
//!  0 count        u32  of appends
//!  4 salt         u64  of the journal; clients do not know it, so no record can pass for a table
//! 12 page         u64  the block's first page, counted over all laps
//! 20 pages        u64  the size of the block
//! 28 start_page   u64  the first page that a replay needs
//! 36 appends, each:    0 quorum u64 · 8 replica u64 · 16 segment number u64 · 24 position u64 · 32 last index u64
//!                     40 length u32 · 44 crc32 u32 of the frames
//!    crc32        u32  of all before
//!    count        u32  again, so that the table can be found from its end
//! ```

use crate::disk::DIRECT_BLOCK_BYTES;
use crate::format::frame::{read_u32, read_u64};
use bytes::Bytes;
use mq_types::{Index, QuorumId, ReplicaId, SegmentNumber};

pub(super) const PAGE_BYTES: usize = DIRECT_BLOCK_BYTES as usize;
pub(super) const SECTOR_BYTES: usize = 512;
pub(super) const SECTORS_PER_PAGE: usize = PAGE_BYTES / SECTOR_BYTES;
const STAMP_BYTES: usize = 4;
/// The room between the stamps of a sector, and of a page.
const SECTOR_CONTENT_BYTES: usize = SECTOR_BYTES - 2 * STAMP_BYTES;
pub(super) const PAGE_CONTENT_BYTES: usize = SECTORS_PER_PAGE * SECTOR_CONTENT_BYTES;

pub(super) const COUNT_BYTES: usize = 4;
pub(super) const TABLE_HEADER_BYTES: usize = 36;
const TABLE_FOOTER_BYTES: usize = 8;
const APPEND_BYTES: usize = 48;

/// Names a segment for as long as a journal lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentId {
    pub(crate) quorum: QuorumId,
    pub(crate) replica: ReplicaId,
    pub(crate) number: SegmentNumber,
}

/// The frames that one round has appended to one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Append {
    pub(super) segment: SegmentId,
    pub(super) position: u64,
    pub(super) last_index: Index,
    pub(super) len: u32,
    checksum: u32,
}

impl Append {
    pub(super) fn of(segment: SegmentId, position: u64, last_index: Index, frames: &[u8]) -> Append {
        let len = u32::try_from(frames.len()).expect("only small appends go to the journal");
        Append { segment, position, last_index, len, checksum: crc32fast::hash(frames) }
    }

    /// Whether these are the bytes that were appended.
    pub(super) fn matches(&self, frames: &[u8]) -> bool {
        frames.len() == self.len as usize && crc32fast::hash(frames) == self.checksum
    }

    fn encode(&self, bytes: &mut Vec<u8>) {
        let SegmentId { quorum, replica, number } = self.segment;
        for field in [quorum.0, replica.0, number.0, self.position, self.last_index.0] {
            bytes.extend_from_slice(&field.to_le_bytes());
        }
        bytes.extend_from_slice(&self.len.to_le_bytes());
        bytes.extend_from_slice(&self.checksum.to_le_bytes());
    }

    fn decode(bytes: &[u8]) -> Append {
        Append {
            segment: SegmentId {
                quorum: QuorumId(read_u64(bytes, 0)),
                replica: ReplicaId(read_u64(bytes, 8)),
                number: SegmentNumber(read_u64(bytes, 16)),
            },
            position: read_u64(bytes, 24),
            last_index: Index(read_u64(bytes, 32)),
            len: read_u32(bytes, 40),
            checksum: read_u32(bytes, 44),
        }
    }
}

/// A block's appends, and its place in the ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) page: u64,
    pub(super) pages_count: u64,
    pub(super) start_page: u64,
    pub(super) appends: Vec<Append>,
}

impl Table {
    /// The first page of the next block.
    pub(super) fn end_page(&self) -> u64 {
        self.page + self.pages_count
    }
}

/// The state of a sector, by its stamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stamp {
    /// The sector was written in the expected lap.
    Written { ends_block: bool },
    /// The sector is as the lap before has left it.
    Unwritten,
    /// No crash leaves such a sector.
    Corrupt,
}

/// The identity and the size of a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ring {
    pub(crate) salt: u64,
    pub(crate) pages_count: u64,
}

impl Ring {
    pub(super) fn size_bytes(self) -> u64 {
        self.pages_count * PAGE_BYTES as u64
    }

    /// The position of a page in the file.
    pub(super) fn position(self, page: u64) -> u64 {
        page % self.pages_count * PAGE_BYTES as u64
    }

    /// The stamp of a sector that does not end its block.
    fn stamp(self, page: u64) -> u32 {
        ((page / self.pages_count + 1) as u32).wrapping_mul(2)
    }

    /// The pages of a block.
    pub(super) fn encode(self, table: &Table, frames: &[Bytes], previous: Option<&Table>) -> Vec<u8> {
        let encoded = self.encode_table(table);
        let content_bytes = table.pages_count as usize * PAGE_CONTENT_BYTES;
        let mut content = Vec::with_capacity(content_bytes);
        content.extend_from_slice(&encoded);
        frames.iter().for_each(|frames| content.extend_from_slice(frames));

        let padding_end = content_bytes - encoded.len();
        assert!(content.len() <= padding_end, "the frames do not fit into {} pages", table.pages_count);
        assert!(previous.is_none_or(|it| it.end_page() == table.page), "blocks follow without a gap");
        let repeated = previous.filter(|it| content.len() + table_bytes(it.appends.len()) <= padding_end);
        let repeated = repeated.map(|previous| self.encode_table(previous)).unwrap_or_default();
        content.resize(padding_end - repeated.len(), 0);
        content.extend_from_slice(&repeated);
        content.extend_from_slice(&encoded);

        let sectors_count = table.pages_count as usize * SECTORS_PER_PAGE;
        let mut bytes = Vec::with_capacity(sectors_count * SECTOR_BYTES);
        for (at, sector) in content.chunks(SECTOR_CONTENT_BYTES).enumerate() {
            let page = table.page + (at / SECTORS_PER_PAGE) as u64;
            let stamp = self.stamp(page) + u32::from(at + 1 == sectors_count);
            bytes.extend_from_slice(&stamp.to_le_bytes());
            bytes.extend_from_slice(sector);
            bytes.extend_from_slice(&stamp.to_le_bytes());
        }
        bytes
    }

    fn encode_table(self, table: &Table) -> Vec<u8> {
        let count = u32::try_from(table.appends.len()).expect("a shard has fewer logs");
        let mut bytes = Vec::with_capacity(table_bytes(table.appends.len()));
        bytes.extend_from_slice(&count.to_le_bytes());
        for field in [self.salt, table.page, table.pages_count, table.start_page] {
            bytes.extend_from_slice(&field.to_le_bytes());
        }
        table.appends.iter().for_each(|append| append.encode(&mut bytes));
        bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
        bytes.extend_from_slice(&count.to_le_bytes());
        bytes
    }

    /// Whether a table of this journal may begin with these [`TABLE_HEADER_BYTES`].
    pub(super) fn may_begin_table(self, header: &[u8]) -> bool {
        read_u64(header, 4) == self.salt
    }

    /// `None`: the table is corrupt.
    pub(super) fn decode_table(self, bytes: &[u8]) -> Option<Table> {
        let (covered, footer) = bytes.split_at(bytes.len() - TABLE_FOOTER_BYTES);
        if crc32fast::hash(covered) != read_u32(footer, 0) {
            return None;
        }
        let table = Table {
            page: read_u64(covered, 12),
            pages_count: read_u64(covered, 20),
            start_page: read_u64(covered, 28),
            appends: covered[TABLE_HEADER_BYTES..]
                .as_chunks::<APPEND_BYTES>()
                .0
                .iter()
                .map(|bytes| Append::decode(bytes))
                .collect(),
        };
        let frames_bytes = table.appends.iter().map(|append| append.len as usize).sum();
        let used_pages = table.page.checked_sub(table.start_page)?.checked_add(table.pages_count)?;
        let is_consistent = table.pages_count == pages_needed(table.appends.len(), frames_bytes)
            && used_pages <= self.pages_count;
        is_consistent.then_some(table)
    }

    /// Reads the stamps of a sector that belongs to this page.
    pub(super) fn read_stamp(self, page: u64, sector: &[u8]) -> Stamp {
        let stamps = [read_u32(sector, 0), read_u32(sector, SECTOR_BYTES - STAMP_BYTES)];
        let has = |lap_stamp: u32| stamps.iter().any(|stamp| stamp & !1 == lap_stamp);
        let expected = self.stamp(page);
        if has(expected) {
            Stamp::Written { ends_block: stamps == [expected + 1; 2] }
        } else if has(expected.wrapping_sub(2)) {
            Stamp::Unwritten
        } else {
            Stamp::Corrupt
        }
    }
}

/// The bytes of a sector between its stamps.
pub(super) fn content_of(sector: &[u8]) -> &[u8] {
    &sector[STAMP_BYTES..SECTOR_BYTES - STAMP_BYTES]
}

/// The size of a table with so many appends.
pub(super) fn table_bytes(appends_count: usize) -> usize {
    TABLE_HEADER_BYTES + appends_count * APPEND_BYTES + TABLE_FOOTER_BYTES
}

/// The size of a block, in pages.
pub(super) fn pages_needed(appends_count: usize, frames_bytes: usize) -> u64 {
    (2 * table_bytes(appends_count) + frames_bytes).div_ceil(PAGE_CONTENT_BYTES) as u64
}
