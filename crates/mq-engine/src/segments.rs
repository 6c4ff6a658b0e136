//! Sizes, offsets and times of a replica's segments, for retention: as the log last reported them, plus the entries
//! appended since.
//!
//! The numbers are estimates, which is enough to decide when to trim or roll, and to show the size of a partition.

use mq_types::persist::{LogStatus, SegmentInfo, TrimPoint};
use mq_types::{Entry, Index, Offset, SegmentNumber};
use std::ops::Range;

/// Bytes of a frame's header, which precedes every entry on disk.
const FRAME_HEADER_BYTES: u64 = 64;

/// A summary of entries that were appended by one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Appended {
    /// The last entry's index.
    pub(crate) last_index: Index,
    size_bytes: u64,
    end_offset: Offset,
    /// The time of the first entry that has one. A new leader's no-op takes the time of the entry before it; in an
    /// empty log there is none (0).
    first_appended_at_ms: Option<i64>,
    last_appended_at_ms: i64,
}

impl Appended {
    /// Summarizes these entries; `None`: there are none.
    pub(crate) fn of(entries: &[Entry]) -> Option<Appended> {
        let last = entries.last()?;
        let size_bytes = entries.iter().map(|entry| FRAME_HEADER_BYTES + entry.body.len_bytes() as u64).sum();
        Some(Appended {
            last_index: last.index,
            size_bytes,
            end_offset: last.meta().end_offset(),
            first_appended_at_ms: entries.iter().map(|entry| entry.appended_at_ms).find(|ms| *ms > 0),
            last_appended_at_ms: last.appended_at_ms,
        })
    }
}

/// The segments of a log, oldest first. The last one is the active segment, to which entries are appended.
#[derive(Clone, Debug)]
pub(crate) struct Segments {
    start: TrimPoint,
    list: Vec<SegmentInfo>,
    size_bytes: u64,
}

impl Segments {
    /// The segments that recovery found, or that a new log has.
    pub(crate) fn new(start: TrimPoint, list: Vec<SegmentInfo>) -> Segments {
        Segments { start, size_bytes: size_of_all(&list), list }
    }

    /// Frees the room for further segments.
    pub(crate) fn release_memory(&mut self) {
        self.list.shrink_to_fit();
    }

    /// Where the log begins.
    pub(crate) fn start(&self) -> &TrimPoint {
        &self.start
    }

    /// The segments, oldest first.
    pub(crate) fn list(&self) -> &[SegmentInfo] {
        &self.list
    }

    /// The position of a segment in the list; `None`: the segment has left the log.
    pub(crate) fn find(&self, number: SegmentNumber) -> Option<usize> {
        let at = self.list.binary_search_by_key(&number.sequence(), |segment| segment.number.sequence());
        at.ok().filter(|at| self.list[*at].number == number)
    }

    /// The bytes of all segments together.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// About how many bytes the records at these offsets have.
    pub(crate) fn bytes_within(&self, offsets: &Range<Offset>) -> u64 {
        let later = self.list.iter().rev().take_while(|segment| segment.end_offset > offsets.start);
        later.map(|segment| bytes_within(segment, offsets)).sum()
    }

    /// The latest time up to `latest_ms` that is known of any entry up to the last record below `end`; 0: none.
    pub(crate) fn reached_ms(&self, end: Offset, latest_ms: i64) -> i64 {
        let begun = self.list.iter().take_while(|segment| segment.base_offset < end);
        let times = begun
            .flat_map(|it| [it.first_appended_at_ms, it.last_appended_at_ms.filter(|_| it.end_offset < end)]);
        times
            .flatten()
            .chain([self.start.prev_appended_at_ms])
            .filter(|ms| *ms <= latest_ms)
            .max()
            .unwrap_or(0)
    }

    /// The end of the first sealed segment that ends above this offset.
    pub(crate) fn sealed_end_after(&self, offset: Offset) -> Option<Offset> {
        let (_active, sealed) = self.list.split_last()?;
        Some(sealed.get(sealed.partition_point(|segment| segment.end_offset <= offset))?.end_offset)
    }

    /// The end offset of the oldest segments that hold no record at or above `log_start` and can be deleted; `None`:
    /// there are none. Only committed segments can be deleted. `commit` is the stored commit index; `is_all_committed`
    /// tells whether the whole log is committed, and with it the active segment.
    pub(crate) fn trimmable_until(
        &self,
        log_start: Offset,
        commit: Index,
        is_all_committed: bool,
    ) -> Option<Offset> {
        if let [active] = self.list.as_slice() {
            let has_records = active.base_offset < active.end_offset;
            let is_trimmable = has_records && active.end_offset <= log_start && is_all_committed;
            return is_trimmable.then_some(active.end_offset);
        }
        let is_trimmable = |pair: &&[SegmentInfo]| {
            pair[0].end_offset <= log_start && pair[1].first_index.previous() <= commit
        };
        self.list.windows(2).take_while(is_trimmable).last().map(|pair| pair[0].end_offset)
    }

    /// Adds entries that are durable now to the active segment. Used while the log reports no change of its segments.
    pub(crate) fn append(&mut self, appended: Appended) {
        let Some(active) = self.list.last_mut() else { return };
        active.size_bytes += appended.size_bytes;
        self.size_bytes += appended.size_bytes;
        active.end_offset = active.end_offset.max(appended.end_offset);
        active.first_appended_at_ms = active.first_appended_at_ms.or(appended.first_appended_at_ms);
        active.last_appended_at_ms = Some(appended.last_appended_at_ms);
    }

    /// Takes the log's own report of its start and segments. Returns whether the start has changed.
    pub(crate) fn update(&mut self, status: LogStatus) -> bool {
        let moved = self.start != status.start;
        assert!(
            status.start.log_start >= self.start.log_start,
            "the log start went back from {} to {}",
            self.start.log_start,
            status.start.log_start
        );
        self.start = status.start;
        self.size_bytes = size_of_all(&status.segments);
        self.list = status.segments;
        moved
    }
}

fn size_of_all(segments: &[SegmentInfo]) -> u64 {
    segments.iter().map(|segment| segment.size_bytes).sum()
}

/// The share of a segment's bytes that these offsets have, if all records are equally large.
pub(crate) fn bytes_within(segment: &SegmentInfo, offsets: &Range<Offset>) -> u64 {
    let count =
        segment.end_offset.min(offsets.end).0.saturating_sub(segment.base_offset.max(offsets.start).0);
    let all_count = segment.end_offset.0.saturating_sub(segment.base_offset.0).max(1);
    (u128::from(segment.size_bytes) * u128::from(count) / u128::from(all_count)) as u64
}
