//! The records that a leader must not deliver although their status may say ready: those that are locked, and those
//! that an order on its way will change.

use super::lookahead::Known;
use crate::queues::Token;
use mq_types::{BrokerId, Index};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

/// The lock of a record.
#[derive(Clone, Copy)]
pub(super) struct Lock {
    pub(super) token: Token,
    /// The consumer's seat; 0: the lock belongs to nobody.
    pub(super) seat: u64,
    pub(super) expires_ms: u64,
    /// What the record takes of its consumer's prefetch; 0 for a lock of an earlier leader.
    pub(super) size_bytes: u32,
    /// The broker that has handed out the record, if the lock belongs to nobody.
    pub(super) broker: Option<u32>,
    /// Whether that broker has gone down, so that the client may never have got the record, or cannot acknowledge it.
    pub(super) is_excused: bool,
}

impl Lock {
    pub(super) fn new(token: Token, seat: u64, expires_ms: u64) -> Lock {
        Lock { token, seat, expires_ms, size_bytes: 0, broker: None, is_excused: false }
    }
}

/// How many locks a consumer has got, or lost if that is negative, and the size of their records.
#[derive(Clone, Copy)]
pub(super) struct HeldChange {
    pub(super) seat: u64,
    pub(super) count: i64,
    pub(super) bytes: i64,
}

/// Why a record is taken.
#[derive(Clone, Copy)]
pub(super) enum Hold {
    Locked(Lock),
    /// Until this entry is applied. With `returns`, the record will be ready then, and counts as ready meanwhile.
    Changing {
        entry: Index,
        returns: bool,
        settles: bool,
        ends_delivery: bool,
    },
}

#[derive(Clone, Copy)]
pub(super) struct TakenRecord {
    /// `None`: the record was taken before a scan had read it, and is still unread.
    pub(super) known: Option<Known>,
    pub(super) hold: Hold,
}

#[derive(Default)]
pub(super) struct TakenRecords {
    records: BTreeMap<u64, TakenRecord>,
    pub(super) locked_count: u64,
    pub(super) returning_count: u64,
    /// No lock expires before this time.
    pub(super) next_expiry_ms: Option<u64>,
    /// What the consumers have not been told yet. Each turn tells them, which is cheaper than a lookup for each record.
    pub(super) held_changes: Vec<HeldChange>,
}

impl TakenRecords {
    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn get(&self, offset: u64) -> Option<&TakenRecord> {
        self.records.get(&offset)
    }

    /// The place for what is known of a taken record.
    pub(super) fn known_mut(&mut self, offset: u64) -> Option<&mut Option<Known>> {
        self.records.get_mut(&offset).map(|record| &mut record.known)
    }

    /// Whether any of these records is taken.
    pub(super) fn overlaps(&self, offsets: Range<u64>) -> bool {
        self.records.range(offsets).next().is_some()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &TakenRecord)> {
        self.records.iter().map(|(offset, record)| (*offset, record))
    }

    pub(super) fn locked_within(&self, offsets: Range<u64>) -> impl Iterator<Item = u64> + use<'_> {
        self.records.range(offsets).filter(|(_, record)| record.lock().is_some()).map(|(offset, _)| *offset)
    }

    pub(super) fn locks(&self) -> impl Iterator<Item = &Lock> {
        self.records.values().filter_map(TakenRecord::lock)
    }

    /// Takes a record, or holds one that is taken for another reason. `known` is asked only about a new one.
    pub(super) fn hold(&mut self, offset: u64, hold: Hold, known: impl FnOnce() -> Option<Known>) {
        let before = match self.records.entry(offset) {
            Entry::Occupied(mut taken) => Some(std::mem::replace(&mut taken.get_mut().hold, hold)),
            Entry::Vacant(free) => {
                free.insert(TakenRecord { known: known(), hold });
                None
            }
        };
        before.into_iter().for_each(|before| self.count(before, -1));
        self.count(hold, 1);
        if let Hold::Locked(Lock { expires_ms, .. }) = hold {
            self.next_expiry_ms = Some(self.next_expiry_ms.map_or(expires_ms, |next| next.min(expires_ms)));
        }
    }

    /// Frees these records, and shows each one that was taken to `freed`.
    pub(super) fn free(&mut self, offsets: Range<u64>, mut freed: impl FnMut(u64, Option<Known>)) {
        let mut records = std::mem::take(&mut self.records);
        for (offset, record) in records.extract_if(offsets, |_, _| true) {
            self.count(record.hold, -1);
            freed(offset, record.known);
        }
        self.records = records;
    }

    /// Notes that a broker is down.
    pub(super) fn excuse(&mut self, broker: BrokerId) {
        for record in self.records.values_mut() {
            if let Hold::Locked(lock) = &mut record.hold {
                lock.is_excused |= lock.broker == Some(broker.0);
            }
        }
    }

    /// The locks that have expired.
    pub(super) fn expired(&mut self, now_ms: u64) -> Vec<Lock> {
        if self.next_expiry_ms.is_none_or(|next_ms| now_ms < next_ms) {
            return Vec::new();
        }
        self.next_expiry_ms = self.locks().map(|lock| lock.expires_ms).filter(|at_ms| *at_ms > now_ms).min();
        self.locks().filter(|lock| lock.expires_ms <= now_ms).copied().collect()
    }

    fn count(&mut self, hold: Hold, sign: i64) {
        match hold {
            Hold::Locked(Lock { seat, size_bytes, .. }) => {
                self.locked_count = self.locked_count.strict_add_signed(sign);
                let bytes = sign * i64::from(size_bytes);
                match self.held_changes.last_mut() {
                    Some(last) if last.seat == seat => {
                        last.count += sign;
                        last.bytes += bytes;
                    }
                    _ => self.held_changes.push(HeldChange { seat, count: sign, bytes }),
                }
            }
            Hold::Changing { returns: true, .. } => {
                self.returning_count = self.returning_count.strict_add_signed(sign);
            }
            Hold::Changing { returns: false, .. } => {}
        }
    }
}

impl TakenRecord {
    pub(super) fn lock(&self) -> Option<&Lock> {
        if let Hold::Locked(lock) = &self.hold { Some(lock) } else { None }
    }
}
