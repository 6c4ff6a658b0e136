//! C3 and C5 for the refusals that idempotent producers get. A producer that is wrongly told "stored" loses records;
//! one that is wrongly told "not stored" sends them again in a new epoch.

use crate::found_records::FoundRecords;
use crate::history::ProduceOutcome;
use crate::sent::{Batch, RecordId, Sent};
use crate::violation::{Check, Findings};
use mq_types::{Offset, Term};
use std::collections::BTreeMap;

/// How many records of a producer are acknowledged, and the term from which on every leader knows that.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    records_count: u32,
    term: Term,
}

/// What the idempotent producers of one partition were told.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    progress: BTreeMap<u32, Progress>,
    /// The first record of each batch that was called stored without an offset, and the event of that answer.
    called_stored: Vec<(RecordId, u32)>,
}

impl Retries {
    /// The progress of the batch's producer.
    pub(crate) fn progress(&self, batch: Batch) -> Option<Progress> {
        self.progress.get(&batch.first.producer).copied()
    }

    pub(crate) fn acknowledge(&mut self, batch: Batch, term: Term) {
        let records_count = batch.first.number + batch.count;
        if self.progress(batch).is_none_or(|known| known.records_count < records_count) {
            self.progress.insert(batch.first.producer, Progress { records_count, term });
        }
    }

    /// Checks a refusal against the producer's progress `before` the attempt was sent.
    pub(crate) fn refuse(
        &mut self,
        first: RecordId,
        before: Option<Progress>,
        outcome: &ProduceOutcome,
        sent: &Sent,
        findings: &mut Findings,
    ) {
        let knows =
            |term, count| before.is_some_and(|known| known.term <= term && known.records_count >= count);
        let problem = match *outcome {
            ProduceOutcome::AlreadyStored => return self.called_stored.push((first, findings.event)),
            ProduceOutcome::OutOfOrder(term) if knows(term, first.number) => {
                "out of order, but all before it"
            }
            ProduceOutcome::ConditionFailed(term) if knows(term, first.number + 1) => "not appended, but it",
            _ => return,
        };
        findings.add(Check::C5, format!("{} is called {problem} was acknowledged", sent.identity(first)));
    }

    /// Checks that the records which were called stored were found, unless records were deleted unseen where they could
    /// be.
    pub(crate) fn finish(
        &self,
        sent: &Sent,
        found_records: &FoundRecords,
        end: Offset,
        findings: &mut Findings,
    ) {
        let last_unseen = (0..end.0).rev().map(Offset).find(|offset| found_records.get(*offset).is_none());
        for (id, event) in &self.called_stored {
            let record = sent.record(*id);
            if record.copies == 0 && last_unseen < Some(record.floor) {
                let text = format!("{} was called stored (event {event}), but is not", sent.identity(*id));
                findings.add(Check::C3, text);
            }
        }
    }
}
