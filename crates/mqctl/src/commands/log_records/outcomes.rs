//! How the transactions in a salvaged log have ended. A marker follows its records, so this takes a pass of its own.

use std::collections::BTreeMap;

use mq_log::inspect::Salvaged;
use mq_types::{EntryMeta, Offset, batch::TransactionPart};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed,
    Aborted,
    /// The log ends or has a hole before the marker.
    Undecided,
}

#[derive(Default)]
pub(super) struct Outcomes {
    /// By the producer's id and the transaction's first offset.
    transactions: BTreeMap<(i64, Offset), Outcome>,
    /// The first offset of each producer's open transaction.
    open: BTreeMap<i64, Offset>,
}

impl Outcomes {
    /// Takes the next part of the log.
    pub(super) fn note(&mut self, salvaged: &Salvaged) {
        let Salvaged::Batch(meta, _) = salvaged else {
            // A producer's next marker may belong to a later transaction.
            return self.open.clear();
        };
        let Some((producer, part)) = meta.producer.zip(meta.transaction) else { return };

        let (first_offset, outcome) = match part {
            TransactionPart::Records => {
                (Some(*self.open.entry(producer.id).or_insert(meta.base_offset)), Outcome::Undecided)
            }
            TransactionPart::Commit => (self.open.remove(&producer.id), Outcome::Committed),
            TransactionPart::Abort => (self.open.remove(&producer.id), Outcome::Aborted),
        };
        if let Some(first_offset) = first_offset {
            self.transactions.insert((producer.id, first_offset), outcome);
        }
    }

    /// The outcome of a batch of records. Outside a transaction, a batch counts as committed.
    pub(super) fn of(&self, meta: &EntryMeta) -> Outcome {
        let Some((producer, _)) = meta.producer.zip(meta.transaction) else { return Outcome::Committed };
        let mut earlier = self.transactions.range((producer.id, Offset(0))..=(producer.id, meta.base_offset));
        earlier.next_back().map_or(Outcome::Undecided, |(_, outcome)| *outcome)
    }
}
