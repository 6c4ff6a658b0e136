//! The records that a leader must not deliver although their status may say ready: those that are locked, and those
//! that a command on its way will change.

use super::lookahead::Known;
use super::pollers::LabelId;
use mq_model::invariants::{Check, RECOUNTED_MAX_COUNT};
use mq_model::queues::{Change, Deferral, Token};
use mq_types::{BrokerId, Index, Offset};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// After a search for expired locks, the next one waits a ms for each so many locks. Otherwise locks that expire one by one
/// would cost the square of their number.
pub(crate) const LOCKS_SEARCHED_PER_MS_COUNT: u64 = 1_024;

/// Whose a lock is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    /// The consumer in this slot.
    Consumer(u64),
    /// A caller without a consumer, and the broker that has handed out the record if that is known.
    Anonymous(Option<BrokerId>),
}

/// The lock of a record.
#[derive(Clone, Copy)]
pub(super) struct Lock {
    pub(super) token: Token,
    pub(super) owner: Owner,
    /// Who an anonymous owner is.
    pub(super) label: Option<LabelId>,
    /// In ms since the Unix epoch; `None` for a lock of an earlier leader.
    pub(super) taken_at_ms: Option<i64>,
    pub(super) expires_ms: u64,
    /// What the record takes of its consumer's prefetch; 0 for a lock of an earlier leader.
    pub(super) size_bytes: u32,
    /// Whether an anonymous owner's broker has gone down, so that the client may never have got the record, or cannot acknowledge it.
    pub(super) is_excused: bool,
    /// Whether an anonymous owner's batch had no other record.
    pub(super) is_alone: bool,
    pub(super) is_suspect: bool,
    /// Whether the lock is logged, see `kept_locks`.
    pub(super) is_kept: bool,
}

impl Lock {
    pub(super) fn new(token: Token, owner: Owner, expires_ms: u64) -> Lock {
        Lock {
            token,
            owner,
            label: None,
            taken_at_ms: None,
            expires_ms,
            size_bytes: 0,
            is_excused: false,
            is_alone: false,
            is_suspect: false,
            is_kept: false,
        }
    }
}

/// Consecutive records whose locks a consumer has got or lost.
pub(super) struct HeldChange {
    pub(super) consumer_slot: u64,
    pub(super) offsets: Range<Offset>,
    pub(super) size_bytes: u64,
    pub(super) is_gain: bool,
}

/// What a command that is not applied yet does to a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The record will be ready, and counts as ready meanwhile.
    Ready {
        ends_delivery: bool,
    },
    ParkedOrDead {
        ends_delivery: bool,
    },
    Settled,
}

impl Outcome {
    pub(super) fn of(change: &Change) -> Outcome {
        match *change {
            Change::Settle(()) | Change::Finish(_) | Change::Discard(_) => Outcome::Settled,
            Change::SetPriority(_) => Outcome::Ready { ends_delivery: false },
            Change::Defer(Deferral { due_ms: None, was_delivered, .. }) => {
                Outcome::Ready { ends_delivery: was_delivered }
            }
            Change::Defer(Deferral { was_delivered, .. }) => {
                Outcome::ParkedOrDead { ends_delivery: was_delivered }
            }
            Change::DeadLetter(ref death) => {
                Outcome::ParkedOrDead { ends_delivery: death.cause().is_failure() }
            }
            Change::Commit(()) | Change::RollBackUntil(_) => Outcome::ParkedOrDead { ends_delivery: false },
            _ => unreachable!("no other change takes its records"),
        }
    }

    /// Whether an ack without a lock counts, whatever the record's status says so far.
    pub(super) fn takes_late_acks(self) -> bool {
        match self {
            Outcome::Ready { ends_delivery } | Outcome::ParkedOrDead { ends_delivery } => ends_delivery,
            Outcome::Settled => true,
        }
    }
}

/// Why a record is taken.
#[derive(Clone, Copy)]
pub(super) enum Hold {
    Locked(Lock),
    /// Until this entry is applied.
    Changing {
        entry: Index,
        outcome: Outcome,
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
    records: BTreeMap<Offset, TakenRecord>,
    /// The taken records whose status is parked or dead, such as a forwarded dead letter that is being settled.
    unready: BTreeSet<Offset>,
    pub(super) locked_count: u64,
    pub(super) returning_count: u64,
    /// No lock expires before this time.
    pub(super) next_expiry_ms: Option<u64>,
    /// The locks are not searched for expired ones before this time.
    next_search_ms: u64,
    /// What the consumers have not been told yet. Each turn tells them, which is cheaper than a lookup for each record.
    pub(super) held_changes: Vec<HeldChange>,
}

impl TakenRecords {
    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    /// How many taken records have a status that says ready.
    pub(super) fn withheld_count(&self) -> u64 {
        (self.records.len() - self.unready.len()) as u64
    }

    /// Notes the status of those of these records that are taken. A newly taken record counts as ready.
    pub(super) fn note_status(&mut self, offsets: Range<Offset>, is_ready: bool) {
        if is_ready {
            self.unready.extract_if(offsets, |_| true).for_each(drop);
        } else {
            self.unready.extend(self.records.range(offsets).map(|(offset, _)| *offset));
        }
    }

    pub(super) fn get(&self, offset: Offset) -> Option<&TakenRecord> {
        self.records.get(&offset)
    }

    /// The place for what is known of a taken record.
    pub(super) fn known_mut(&mut self, offset: Offset) -> Option<&mut Option<Known>> {
        self.records.get_mut(&offset).map(|record| &mut record.known)
    }

    /// Whether any of these records is taken.
    pub(super) fn overlaps(&self, offsets: Range<Offset>) -> bool {
        self.records.range(offsets).next().is_some()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Offset, &TakenRecord)> {
        self.within(Offset(0)..Offset::MAX)
    }

    pub(super) fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = (Offset, &TakenRecord)> {
        self.records.range(offsets).map(|(offset, record)| (*offset, record))
    }

    pub(super) fn locked_within(&self, offsets: Range<Offset>) -> impl Iterator<Item = Offset> + use<'_> {
        self.records.range(offsets).filter(|(_, record)| record.lock().is_some()).map(|(offset, _)| *offset)
    }

    pub(super) fn locks(&self) -> impl Iterator<Item = &Lock> {
        self.records.values().filter_map(TakenRecord::lock)
    }

    /// Marks a record as not deliverable, or replaces the reason. `known` is asked only about a new one.
    pub(super) fn hold(&mut self, offset: Offset, hold: Hold, known: impl FnOnce() -> Option<Known>) {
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
    pub(super) fn free(&mut self, offsets: Range<Offset>, mut freed: impl FnMut(Offset, &TakenRecord)) {
        let mut records = std::mem::take(&mut self.records);
        for (offset, record) in records.extract_if(offsets, |_, _| true) {
            self.count(record.hold, -1);
            self.unready.remove(&offset);
            freed(offset, &record);
        }
        self.records = records;
    }

    /// Notes that a broker is down.
    pub(super) fn excuse(&mut self, broker: BrokerId) {
        for record in self.records.values_mut() {
            if let Hold::Locked(lock) = &mut record.hold {
                lock.is_excused |= lock.owner == Owner::Anonymous(Some(broker));
            }
        }
    }

    /// The locks that have expired.
    pub(super) fn expired(&mut self, now_ms: u64) -> Vec<Lock> {
        if self.next_expiry_ms.is_none_or(|next_ms| now_ms < next_ms.max(self.next_search_ms)) {
            return Vec::new();
        }
        self.next_search_ms = now_ms + self.locked_count / LOCKS_SEARCHED_PER_MS_COUNT;
        self.next_expiry_ms = self.locks().map(|lock| lock.expires_ms).filter(|at_ms| *at_ms > now_ms).min();
        self.locks().filter(|lock| lock.expires_ms <= now_ms).copied().collect()
    }

    /// Asserts that the counts fit the records.
    pub(super) fn assert_counts(&self, check: Check) {
        let counted = self.locked_count + self.returning_count;
        assert!(counted <= self.len() as u64, "each counted record is taken");
        assert!(self.unready.len() <= self.len(), "only taken records are noted as parked or dead");
        if check == Check::Recount && self.len() <= RECOUNTED_MAX_COUNT {
            let is_returning =
                |record: &&TakenRecord| matches!(record.outcome(), Some(Outcome::Ready { .. }));
            assert_eq!(self.locked_count, self.locks().count() as u64, "the count of locks");
            let returning_count = self.records.values().filter(is_returning).count() as u64;
            assert_eq!(self.returning_count, returning_count, "the count of records that become ready");
        }
    }

    fn count(&mut self, hold: Hold, sign: i64) {
        match hold {
            Hold::Locked(lock) => {
                self.locked_count = self.locked_count.strict_add_signed(sign);
                let Owner::Consumer(consumer_slot) = lock.owner else { return };
                let offsets = Offset(lock.token.offset).alone();
                let (size_bytes, is_gain) = (u64::from(lock.size_bytes), sign > 0);
                let is_alike =
                    |last: &HeldChange| last.consumer_slot == consumer_slot && last.is_gain == is_gain;
                match self.held_changes.last_mut() {
                    Some(last) if is_alike(last) && last.offsets.end == offsets.start => {
                        last.offsets.end = offsets.end;
                        last.size_bytes += size_bytes;
                    }
                    _ => self.held_changes.push(HeldChange { consumer_slot, offsets, size_bytes, is_gain }),
                }
            }
            Hold::Changing { outcome: Outcome::Ready { .. }, .. } => {
                self.returning_count = self.returning_count.strict_add_signed(sign);
            }
            Hold::Changing { .. } => {}
        }
    }
}

impl TakenRecord {
    pub(super) fn outcome(&self) -> Option<Outcome> {
        if let Hold::Changing { outcome, .. } = self.hold { Some(outcome) } else { None }
    }

    pub(super) fn lock(&self) -> Option<&Lock> {
        if let Hold::Locked(lock) = &self.hold { Some(lock) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "each counted record is taken")]
    fn a_lock_that_is_counted_twice_fails_the_assert() {
        let mut taken = TakenRecords::default();
        taken.hold(Offset(0), Hold::Locked(Lock::new(Token::default(), Owner::Anonymous(None), 0)), || None);
        taken.assert_counts(Check::Counts);
        taken.locked_count += 1;
        taken.assert_counts(Check::Counts);
    }

    #[test]
    fn locks_that_expire_one_by_one_are_not_searched_for_each() {
        let (mut taken, count) = (TakenRecords::default(), 8 * LOCKS_SEARCHED_PER_MS_COUNT);
        for offset in 0..count {
            let token = Token { offset, ..Token::default() };
            taken.hold(
                Offset(offset),
                Hold::Locked(Lock::new(token, Owner::Anonymous(None), offset)),
                || None,
            );
        }
        let found = (0..=16).map(|now_ms| (now_ms, taken.expired(now_ms).len()));
        assert_eq!(Vec::from_iter(found.filter(|(_, count)| *count > 0)), [(0, 1), (8, 9), (16, 17)]);
    }
}
