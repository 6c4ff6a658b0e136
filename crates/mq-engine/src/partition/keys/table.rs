//! The key table: where a partition has stored the records of each recent call with an idempotency key.
//!
//! The table follows from the log alone. A control entry *announces* the keys of the batch in the next entry, and the two are
//! proposed and synced together. The keys count once that batch is committed.

use bytes::{Buf, BufMut};
use mq_model::keys::{FoundKey, Ring, RingEntry};
use mq_model::store::partition::{KeyChange, KeyRun, KeyTable as TableWire};
use mq_types::batch::{CallKey, KeyHash};
use mq_types::{EntryKind, EntryMeta, Offset, planted};
use prost::Message;
use std::ops::Range;

/// The memory of one key.
pub(super) const KEY_BYTES: usize = Ring::<Entry>::ENTRY_BYTES;
/// The size of an encoded [`Entry`].
const ENTRY_BYTES: usize = CallKey::BYTES + size_of::<u64>();

#[derive(Clone, Copy)]
#[repr(Rust, packed(4))]
struct Entry {
    key: CallKey,
    base_offset: u64,
}

impl Entry {
    fn end_offset(self) -> u64 {
        self.base_offset.saturating_add(self.key.record_count.into())
    }
}

impl RingEntry for Entry {
    const RUN_MS: u64 = 1_000;

    fn hash(&self) -> u64 {
        self.key.hash.high
    }
}

/// The fields are those of the stored message.
#[derive(Default)]
pub(crate) struct KeyTable {
    /// In the order of their offsets.
    entries: Ring<Entry>,
    pub(super) clock_ms: u64,
    expired_before_ms: u64,
    announced: Vec<u8>,
    pub(super) fence: u32,
    fenced_at: u64,
}

impl KeyTable {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the partition has never had a key or a fence.
    pub(super) fn is_unused(&self) -> bool {
        self.clock_ms == 0
    }

    /// When the oldest key was stored, on the table's clock.
    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.entries.oldest_ms()
    }

    pub(super) fn find(&self, hash: KeyHash) -> Option<FoundKey> {
        let (Entry { key, base_offset }, _) = self.entries.find(hash.high, |entry| entry.key.hash == hash)?;
        Some(FoundKey {
            base_offset: Offset(base_offset),
            record_count: key.record_count,
            digest: key.digest,
        })
    }

    /// See [`mq_model::keys::FoundKeys::lowest_partition_count`].
    pub(super) fn lowest_partition_count(&self) -> u32 {
        let has_earlier_key = self.entries.get(0).is_some_and(|oldest| oldest.base_offset < self.fenced_at);
        if has_earlier_key && !planted!("fence_counts_as_drained") { 0 } else { self.fence }
    }

    /// The offset after the records of the newest key.
    fn end_offset(&self) -> u64 {
        self.len().checked_sub(1).and_then(|last| self.entries.get(last)).map_or(0, Entry::end_offset)
    }

    /// Applies the next committed entry. Returns whether that has changed the table.
    pub(super) fn apply(&mut self, meta: &EntryMeta, change: Option<&KeyChange>) -> bool {
        let announced = std::mem::take(&mut self.announced);
        if meta.kind == EntryKind::Data {
            let mut base_offset = meta.base_offset.0;
            for key in CallKey::decode_all(&announced).expect("the entry or the snapshot was checked") {
                self.entries.push(Entry { key, base_offset }, self.clock_ms);
                base_offset += u64::from(key.record_count);
            }
        }

        let Some(change) = change else { return !announced.is_empty() };
        self.advance(change.now_ms, change.expired_before_ms);
        self.announced.clone_from(&change.announced);
        if change.fence > self.fence {
            (self.fence, self.fenced_at) = (change.fence, meta.base_offset.0);
        }
        true
    }

    fn advance(&mut self, now_ms: u64, expired_before_ms: u64) {
        self.clock_ms = self.clock_ms.max(now_ms);
        self.expired_before_ms = self.expired_before_ms.max(expired_before_ms);
        self.entries.expire(expired_before_ms, drop);
    }

    /// The log goes on at this offset, after entries that corruption has hidden or that an operator has cut off. A key of a
    /// record that is gone would make a repeat succeed without storing anything.
    pub(super) fn jump(&mut self, next_offset: Offset) {
        self.announced.clear();
        self.fenced_at = self.fenced_at.min(next_offset.0);
        if self.end_offset() > next_offset.0 {
            let kept = self.to_wire(0..next_offset.0);
            self.entries = Ring::default();
            self.add(&kept);
        }
    }

    /// The bytes to append to a snapshot. A partition that has never had keys adds none.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let end_offset = if planted!("partition_snapshot_without_keys") { 0 } else { u64::MAX };
        let KeyTable { fence, fenced_at, .. } = *self;
        let announced = self.announced.clone();
        TableWire { announced, fence, fenced_at, ..self.to_wire(0..end_offset) }.encode_to_vec()
    }

    /// The table in a snapshot; `None` if this version cannot have written it.
    pub(crate) fn decode(snapshot: &[u8]) -> Option<KeyTable> {
        let wire = checked(snapshot)?;
        let mut table = KeyTable { fence: wire.fence, fenced_at: wire.fenced_at, ..KeyTable::default() };
        table.add(&wire);
        table.announced = wire.announced;
        Some(table)
    }

    /// Whether [`KeyTable::decode`] and [`KeyTable::load`] accept these bytes.
    pub(crate) fn can_decode(bytes: &[u8]) -> bool {
        checked(bytes).is_some()
    }

    /// The newest keys below the cut of a backup. No call is on its way to a restored partition, so that needs no fence.
    pub(crate) fn for_backup(&self, end_offset: u64, count_max: usize) -> Vec<u8> {
        let first = self.entries.get(self.len().saturating_sub(count_max));
        self.to_wire(first.map_or(0, |first| first.base_offset)..end_offset).encode_to_vec()
    }

    /// Leaves out the keys of a backup that this table already has.
    pub(crate) fn news_in(&self, saved: &[u8]) -> Option<Vec<u8>> {
        Some(KeyTable::decode(saved)?.to_wire(self.end_offset()..u64::MAX).encode_to_vec())
    }

    /// Adds the keys of a backup. A standby's earlier ones stay until they have expired on the primary.
    pub(super) fn load(&mut self, saved: &[u8]) {
        let saved = checked(saved).expect("the entry was checked");
        self.add(&saved);
        // The clock of a former primary may be ahead, and would make these keys expire early.
        self.clock_ms = saved.clock_ms;
    }

    fn add(&mut self, wire: &TableWire) {
        let known_end = self.end_offset();
        let mut encoded = wire.entries.as_slice();
        for run in &wire.runs {
            for _ in 0..run.count {
                let entry = Entry { key: CallKey::get(&mut encoded), base_offset: encoded.get_u64_le() };
                if entry.base_offset >= known_end {
                    self.entries.push(entry, run.stored_at_ms);
                }
            }
        }
        self.advance(wire.clock_ms, wire.expired_before_ms);
    }

    /// The clock, and the keys whose records are all at these offsets.
    fn to_wire(&self, offsets: Range<u64>) -> TableWire {
        let is_wanted =
            |entry: &Entry| entry.base_offset >= offsets.start && entry.end_offset() <= offsets.end;
        let KeyTable { clock_ms, expired_before_ms, .. } = *self;
        let mut wire = TableWire { clock_ms, expired_before_ms, ..TableWire::default() };
        for (stored_at_ms, entries) in self.entries.runs() {
            let mut count = 0;
            for Entry { key, base_offset } in entries.filter(is_wanted) {
                key.put(&mut wire.entries);
                wire.entries.put_u64_le(base_offset);
                count += 1;
            }
            wire.runs.extend((count > 0).then_some(KeyRun { stored_at_ms, count }));
        }
        wire
    }
}

fn checked(bytes: &[u8]) -> Option<TableWire> {
    let wire = TableWire::decode(bytes).ok()?;
    let size_bytes = wire
        .runs
        .iter()
        .try_fold(0u64, |sum, run| sum.checked_add(run.count.checked_mul(ENTRY_BYTES as u64)?))?;
    let is_valid = size_bytes == wire.entries.len() as u64 && CallKey::decode_all(&wire.announced).is_some();
    is_valid.then_some(wire)
}
