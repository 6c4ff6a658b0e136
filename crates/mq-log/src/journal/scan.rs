//! Finds the blocks in the file of a journal, and tells a torn one from a corrupt one.
//!
//! A block is written only after the one before is synced, so only the newest can be torn.

use super::block::{
    self, Append, COUNT_BYTES, PAGE_CONTENT_BYTES, Ring, SECTOR_BYTES, SECTORS_PER_PAGE, Stamp,
    TABLE_HEADER_BYTES, Table,
};
use crate::damage::bad_blocks::FILLER;
use crate::format::frame::read_u32;
use mq_types::planted;
use std::collections::BTreeMap;

/// The extent of a journal according to other files.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Expected {
    /// All blocks below this page were synced.
    pub(super) end_page: u64,
    /// Whether the file was as long as the ring.
    pub(super) has_full_length: bool,
}

/// A part of a journal that a replay needs.
#[derive(Debug)]
pub(super) enum Part {
    /// The frames may be corrupt.
    Append(Append, Vec<u8>),
    /// Any number of blocks that may have been acknowledged, and of which no table is left.
    Unknown,
}

/// Returns the parts in the order in which they were written, each with the position of its block.
pub(super) fn scan(ring: Ring, bytes: Vec<u8>, expected: Expected) -> Vec<(u64, Part)> {
    let is_length_known = expected.has_full_length && !planted!("damage_by_truncation_is_padded");
    let pages = Pages::new(ring, bytes, if is_length_known { FILLER } else { 0 });
    let tables = pages.tables();
    let Some(newest) = tables.values().next_back() else { return vec![(0, Part::Unknown)] };
    let synced_end_page = if planted!("damage_despite_receipt_is_torn") { 0 } else { expected.end_page };
    let seems_torn = pages.is_torn(newest);

    let mut parts = Vec::new();
    let mut next_page = newest.start_page;
    for (_, table) in tables.range(newest.start_page..) {
        if table.page != next_page {
            parts.push((ring.position(next_page), Part::Unknown));
        }
        if table.page == newest.page && seems_torn && table.page >= synced_end_page {
            return parts;
        }
        parts.extend(pages.appends(table).into_iter().map(|append| (ring.position(table.page), append)));
        next_page = table.end_page();
    }
    // Whatever has made a synced block look torn may have erased later ones too.
    if seems_torn || next_page < synced_end_page || pages.has_whole_block_at(next_page) {
        parts.push((ring.position(next_page), Part::Unknown));
    }
    parts
}

/// The whole ring in memory.
struct Pages {
    ring: Ring,
    bytes: Vec<u8>,
    /// The bytes without the stamps.
    content: Vec<u8>,
}

impl Pages {
    /// `padding` stands for the bytes that a short file lacks.
    fn new(ring: Ring, mut bytes: Vec<u8>, padding: u8) -> Pages {
        // An unoptimised `resize` would take a second to fill the rest.
        let ring_bytes = ring.size_bytes() as usize;
        bytes.truncate(ring_bytes);
        bytes.append(&mut vec![padding; ring_bytes - bytes.len()]);

        let content = Vec::from_iter(bytes.chunks(SECTOR_BYTES).map(block::content_of)).concat();
        Pages { ring, bytes, content }
    }

    /// The valid tables, by their first page.
    fn tables(&self) -> BTreeMap<u64, Table> {
        let mut tables = BTreeMap::new();
        for from in (0..self.content.len()).step_by(PAGE_CONTENT_BYTES) {
            let first = self.table_from(from);
            let second = self.table_until(from + PAGE_CONTENT_BYTES).filter(|_| !planted!("one_table_read"));
            tables.extend(first.into_iter().chain(second).map(|table| (table.page, table)));
        }

        let repeated = Vec::from_iter(tables.values().filter_map(|table| self.table_repeated_by(table)));
        tables.extend(repeated.into_iter().map(|table| (table.page, table)));
        tables
    }

    /// The table of the block before this one.
    fn table_repeated_by(&self, table: &Table) -> Option<Table> {
        let end_page = table.page % self.ring.pages_count + table.pages_count;
        let until = end_page as usize * PAGE_CONTENT_BYTES - block::table_bytes(table.appends.len());
        self.table_until(until).filter(|previous| previous.end_page() == table.page)
    }

    fn table_from(&self, from: usize) -> Option<Table> {
        self.table(from, self.table_bytes_by_count_at(from)?)
    }

    fn table_until(&self, until: usize) -> Option<Table> {
        let len = self.table_bytes_by_count_at(until - COUNT_BYTES)?;
        self.table(until + self.content.len() - len, len)
    }

    fn table_bytes_by_count_at(&self, at: usize) -> Option<usize> {
        let count = read_u32(&self.read(at, COUNT_BYTES), 0) as usize;
        Some(block::table_bytes(count)).filter(|len| *len <= self.content.len())
    }

    fn table(&self, from: usize, len: usize) -> Option<Table> {
        if !self.ring.may_begin_table(&self.read(from, TABLE_HEADER_BYTES)) {
            return None;
        }
        self.ring.decode_table(&self.read(from, len))
    }

    fn appends(&self, table: &Table) -> Vec<Part> {
        let first_page = (table.page % self.ring.pages_count) as usize;
        let mut from = first_page * PAGE_CONTENT_BYTES + block::table_bytes(table.appends.len());
        let mut appends = Vec::new();
        for append in &table.appends {
            appends.push(Part::Append(*append, self.read(from, append.len as usize)));
            from += append.len as usize;
        }
        appends
    }

    /// Reads content, which goes on at the beginning of the ring.
    fn read(&self, from: usize, len: usize) -> Vec<u8> {
        let from = from % self.content.len();
        let before_end = len.min(self.content.len() - from);
        [&self.content[from..from + before_end], &self.content[..len - before_end]].concat()
    }

    fn is_torn(&self, table: &Table) -> bool {
        let mut stamps = self.stamps_from(table.page).take(table.pages_count as usize * SECTORS_PER_PAGE);
        stamps.any(|stamp| stamp == Stamp::Unwritten) && !planted!("torn_block_replayed")
    }

    /// Whether a block was written whole at this page, or the sectors there are too corrupt to tell.
    fn has_whole_block_at(&self, page: u64) -> bool {
        let mut stamps = self.stamps_from(page);
        let decisive = stamps.find(|stamp| *stamp != Stamp::Written { ends_block: false });
        decisive != Some(Stamp::Unwritten)
    }

    /// The stamps of one lap of sectors.
    fn stamps_from(&self, first_page: u64) -> impl Iterator<Item = Stamp> {
        (first_page..first_page + self.ring.pages_count).flat_map(move |page| {
            let sectors = self.bytes[self.ring.position(page) as usize..].chunks(SECTOR_BYTES);
            sectors.take(SECTORS_PER_PAGE).map(move |sector| self.ring.read_stamp(page, sector))
        })
    }
}
