//! Finds the blocks in the file of a journal, and tells a torn one from a corrupt one.
//!
//! A block is written only after the one before is synced, so only the newest can be torn.

use super::block::{
    self, Append, COUNT_BYTES, PAGE_CONTENT_BYTES, Ring, SECTOR_BYTES, SECTORS_PER_PAGE, Stamp,
    TABLE_HEADER_BYTES, Table,
};
use crate::format::frame::read_u32;
use mq_types::planted;
use std::collections::BTreeMap;

/// The parts of a journal that a replay needs.
#[derive(Debug, Default)]
pub(super) struct Scanned {
    /// In the order in which they were written. The frames may be corrupt.
    pub(super) appends: Vec<(Append, Vec<u8>)>,
    /// Whether the file has a table of this journal at all.
    pub(super) has_blocks: bool,
    /// The position of a block that may have been acknowledged, and of which no table is left.
    pub(super) unknown_at: Option<u64>,
}

pub(super) fn scan(ring: Ring, bytes: Vec<u8>) -> Scanned {
    let pages = Pages::new(ring, bytes);
    let tables = pages.tables();
    let Some(newest) = tables.values().next_back() else { return Scanned::default() };

    let mut scanned = Scanned { has_blocks: true, ..Scanned::default() };
    let mut next_page = newest.start_page;
    for (_, table) in tables.range(newest.start_page..) {
        if table.page != next_page {
            scanned.unknown_at.get_or_insert(ring.position(next_page));
        }
        if table.page == newest.page && pages.is_torn(table) {
            return scanned;
        }
        scanned.appends.extend(pages.appends(table));
        next_page = table.end_page();
    }
    if pages.has_whole_block_at(next_page) {
        scanned.unknown_at.get_or_insert(ring.position(next_page));
    }
    scanned
}

/// The whole ring in memory.
struct Pages {
    ring: Ring,
    bytes: Vec<u8>,
    /// The bytes without the stamps.
    content: Vec<u8>,
}

impl Pages {
    fn new(ring: Ring, mut bytes: Vec<u8>) -> Pages {
        // The file is short during its first lap. An unoptimised `resize` would take a second to fill the rest.
        let ring_bytes = ring.size_bytes() as usize;
        bytes.truncate(ring_bytes);
        bytes.append(&mut vec![0; ring_bytes - bytes.len()]);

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
        tables
    }

    fn table_from(&self, from: usize) -> Option<Table> {
        self.table(from, self.table_bytes_by_count_at(from)?)
    }

    fn table_until(&self, until: usize) -> Option<Table> {
        let len = self.table_bytes_by_count_at(until - COUNT_BYTES)?;
        self.table(until + self.content.len() - len, len)
    }

    fn table_bytes_by_count_at(&self, at: usize) -> Option<usize> {
        let count = read_u32(&self.content, at) as usize;
        Some(block::table_bytes(count)).filter(|len| *len <= self.content.len())
    }

    fn table(&self, from: usize, len: usize) -> Option<Table> {
        if !self.ring.may_begin_table(&self.read(from, TABLE_HEADER_BYTES)) {
            return None;
        }
        self.ring.decode_table(&self.read(from, len))
    }

    fn appends(&self, table: &Table) -> Vec<(Append, Vec<u8>)> {
        let first_page = (table.page % self.ring.pages_count) as usize;
        let mut from = first_page * PAGE_CONTENT_BYTES + block::table_bytes(table.appends.len());
        let mut appends = Vec::new();
        for append in &table.appends {
            appends.push((*append, self.read(from, append.len as usize)));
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
