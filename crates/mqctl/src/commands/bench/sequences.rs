//! Checks from the numbers of a bench's records that each arrives once and in order.
//!
//! The memory for that is limited, so the result is less exact if very many records are out of order.

use std::collections::BTreeMap;

use super::payload::Stamp;

/// The most sequences that are followed. Beyond that one is forgotten, and begins anew with its next record.
const SEQUENCES_MAX: usize = 65_536;
/// The most gaps of one sequence that are remembered. A record that fills a forgotten gap counts as repeated.
const GAPS_MAX: usize = 1_024;

/// Whether a record arrived in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// No later record of the sequence has arrived before.
    InOrder,
    /// A later record of the sequence arrived first.
    Late,
    /// The record has arrived before.
    Repeated,
}

/// The numbers that have arrived, for each run, connection and partition.
#[derive(Debug, Default)]
pub struct Sequences {
    sequences: BTreeMap<(u32, u16, u32), Sequence>,
    from_zero: bool,
    missing: u64,
}

#[derive(Debug, Default)]
struct Sequence {
    next: u64,
    /// The numbers that were skipped: ranges from the key up to, not including, the value.
    gaps: BTreeMap<u64, u64>,
}

impl Sequences {
    /// Nothing has arrived yet. With `from_zero`, each sequence begins at 0, else at the first number that arrives.
    pub fn new(from_zero: bool) -> Sequences {
        Sequences { from_zero, ..Sequences::default() }
    }

    /// Adds a record that has arrived.
    #[inline]
    pub fn arrived(&mut self, stamp: &Stamp) -> Arrival {
        let key = (stamp.run, stamp.connection, stamp.partition);
        if self.sequences.len() >= SEQUENCES_MAX && !self.sequences.contains_key(&key) {
            self.sequences.pop_first();
        }
        let first = if self.from_zero { 0 } else { stamp.sequence };
        let seen =
            self.sequences.entry(key).or_insert_with(|| Sequence { next: first, gaps: BTreeMap::new() });
        let sequence = stamp.sequence;
        if sequence >= seen.next {
            if sequence > seen.next {
                self.missing += sequence - seen.next;
                seen.gaps.insert(seen.next, sequence);
                if seen.gaps.len() > GAPS_MAX {
                    seen.gaps.pop_first();
                }
            }
            seen.next = sequence.saturating_add(1);
            return Arrival::InOrder;
        }
        if !seen.fill(sequence) {
            return Arrival::Repeated;
        }
        assert!(self.missing > 0, "{sequence} filled a gap that nobody counted");
        self.missing -= 1;
        Arrival::Late
    }

    /// How many numbers were skipped and have not arrived since.
    pub fn missing(&self) -> u64 {
        self.missing
    }
}

impl Sequence {
    /// Removes a number from its gap. Returns false if it is in none.
    fn fill(&mut self, sequence: u64) -> bool {
        let before = self.gaps.range(..=sequence).next_back();
        let Some((&from, &to)) = before.filter(|&(_, &to)| sequence < to) else { return false };
        self.gaps.remove(&from);
        if from < sequence {
            self.gaps.insert(from, sequence);
        }
        if sequence + 1 < to {
            self.gaps.insert(sequence + 1, to);
        }
        true
    }
}
