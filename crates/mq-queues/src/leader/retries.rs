//! A worker that hangs on a record, or fails it for reasons of its own, should not get that record again.
//!
//! The leader remembers who has last held each record that comes back. If another consumer of the same priority has room when
//! the record is due, the record is *reserved* for the others. Its last holder then gets nothing, because no record may overtake
//! it. A consumer of several partitions first asks whether there are records, and may never come for them, so a record is
//! reserved only once and briefly. Nothing here is logged.

use super::consumers::Identity;
use mq_model::queues::ConsumerId;
use mq_types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;

/// For how long a record is reserved, in ms.
const RESERVED_MS: u64 = 250;
/// For how many records of a queue the last holder is remembered. The oldest records are forgotten first.
const REMEMBERED_MAX_COUNT: usize = 8_192;

struct Retry {
    last_holder: Identity,
    /// The dispatcher of the last holder. It may ask for that member alone, and tells of others with the member's pull.
    dispatcher: Option<ConsumerId>,
    reserved_until_ms: Option<u64>,
}

/// The last holders of the records that are not settled, and have not been delivered since.
#[derive(Default)]
pub(super) struct Retries {
    records: BTreeMap<Offset, Retry>,
    /// Whether a pull was passed over in this turn. Other pulls may have taken the reserved record since.
    pub(super) has_passed_over: bool,
}

impl Retries {
    pub(super) fn note(&mut self, offset: Offset, last_holder: Identity, dispatcher: Option<ConsumerId>) {
        if self.records.len() >= REMEMBERED_MAX_COUNT {
            self.records.pop_first();
        }
        self.records.insert(offset, Retry { last_holder, dispatcher, reserved_until_ms: None });
    }

    pub(super) fn forget(&mut self, offsets: Range<Offset>) {
        if !self.records.is_empty() {
            self.records.extract_if(offsets, |_, _| true).for_each(drop);
        }
    }

    /// Whether a subscriber must leave the next record to others. `has_rival`: another pull of its priority waits.
    pub(super) fn passes_over(
        &mut self,
        offset: Offset,
        who: Identity,
        has_rival: bool,
        now_ms: u64,
    ) -> bool {
        let Some(retry) = self.records.get_mut(&offset).filter(|retry| retry.last_holder == who) else {
            return false;
        };
        if has_rival {
            retry.reserved_until_ms.get_or_insert(now_ms + RESERVED_MS);
        }

        let is_reserved = retry.reserved_until_ms.is_some_and(|until_ms| now_ms < until_ms);
        self.has_passed_over |= is_reserved;
        is_reserved && !mq_types::planted!("retry_goes_to_last_holder")
    }

    /// A caller with room was told that this record is ready, and will come for it.
    pub(super) fn offer(
        &mut self,
        offset: Offset,
        who: Option<Identity>,
        id: Option<ConsumerId>,
        now_ms: u64,
    ) {
        if let Some(retry) = self.records.get_mut(&offset)
            && Some(retry.last_holder) != who
            && (id.is_none() || retry.dispatcher != id)
        {
            retry.reserved_until_ms.get_or_insert(now_ms + RESERVED_MS);
        }
    }
}
