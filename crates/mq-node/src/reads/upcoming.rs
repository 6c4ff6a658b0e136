//! Delayed records that will be due soon.
//!
//! Reminders become due in another order than they were sent, so each would cost a read of its whole batch. When a batch is read
//! for one of them, the others are therefore copied, and kept by their due times: those needed last are evicted first.

use crate::clock::wall_ms;
use crate::memory::CacheEntries;
use crate::reads::record_cache::Span;
use mq_types::QuorumId;
use mq_types::batch::Record;
use mq_types::queue_header::{self, DELIVER_AT_HEADER};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// For how long after its due time a record is probably still to be delivered, in ms.
pub(super) const OVERDUE_MS_MAX: i64 = 2_000;

/// A partition and an offset.
type Place = (QuorumId, u64);

#[derive(Default)]
pub(super) struct Upcoming {
    /// Each span has one record.
    by_place: BTreeMap<Place, Arc<Span>>,
    by_due: BTreeSet<(i64, Place)>,
    size_bytes: usize,
}

/// When a record is to be delivered, in ms since the Unix epoch; `None`: it is not delayed.
pub(super) fn due_ms(record: &Record) -> Option<i64> {
    let header = record.headers.iter().rfind(|header| header.key == DELIVER_AT_HEADER)?;
    header.value.as_deref().and_then(queue_header::number)
}

impl Upcoming {
    pub(super) fn get(&self, quorum: QuorumId, offset: u64) -> Option<&Arc<Span>> {
        self.by_place.get(&(quorum, offset))
    }

    /// Adds a span with one record. One that knows the time of its append replaces one that does not.
    pub(super) fn insert(&mut self, quorum: QuorumId, due_ms: i64, span: Span) {
        let place = (quorum, span.offsets.start);
        if self.by_place.get(&place).is_some_and(|known| known.has_times()) {
            return;
        }
        self.size_bytes += span.size_bytes;
        self.size_bytes -= self.by_place.insert(place, Arc::new(span)).map_or(0, |known| known.size_bytes);
        self.by_due.insert((due_ms, place));
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(QuorumId) -> bool) {
        self.by_place.retain(|(quorum, _), _| is_kept(*quorum));
        self.by_due.retain(|(_, (quorum, _))| is_kept(*quorum));
        self.size_bytes = self.by_place.values().map(|span| span.size_bytes).sum();
    }
}

impl CacheEntries for Upcoming {
    type Evicted = Arc<Span>;

    fn count(&self) -> usize {
        self.by_place.len()
    }

    fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    fn pop_oldest(&mut self) -> Option<Arc<Span>> {
        let is_past = self.by_due.first()?.0 < wall_ms() - OVERDUE_MS_MAX;
        let (_, place) = if is_past { self.by_due.pop_first()? } else { self.by_due.pop_last()? };
        let span = self.by_place.remove(&place).expect("each due time has its record");
        self.size_bytes -= span.size_bytes;
        Some(span)
    }
}
