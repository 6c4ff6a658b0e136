//! Remembers the batches of compacted partitions as their leaders wrote them. The checker needs the key of every
//! committed record, and compaction may remove a record before any client has seen it.

use crate::payload;
use mq_checker::history::KeyedRecord;
use mq_engine::PartitionView;
use mq_types::persist::ReplicaWrite;
use mq_types::{Batch, Body, Entry, Offset, QuorumId, ReplicaId, Term, TermHistory};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct CommittedKeys {
    /// The checksum and the keys of every batch that was written, committed or not. The last write counts: a sole voter
    /// that crashes before its vote is durable leads the same term again, with other batches.
    batches: BTreeMap<(QuorumId, Term, Offset), (u32, Vec<KeyedRecord>)>,
    /// The terms in each replica's log, which tell its batches from others at the same offsets.
    terms: BTreeMap<(QuorumId, ReplicaId), TermHistory>,
    high_watermarks: BTreeMap<QuorumId, Offset>,
}

impl CommittedKeys {
    pub(crate) fn started(&mut self, quorum: QuorumId, replica: ReplicaId, terms: TermHistory) {
        self.terms.insert((quorum, replica), terms);
    }

    pub(crate) fn written(&mut self, write: &ReplicaWrite) {
        let Some(terms) = self.terms.get_mut(&(write.quorum, write.replica)) else { return };
        if let Some((start, _)) = write.install {
            *terms = TermHistory::starting_at(start.prev_index, start.prev_term, start.base_offset);
        }
        for entry in &write.entries {
            terms.cut(entry.index);
            terms.append(entry.index, entry.term, entry.base_offset);
            let Body::Data(batch) = &entry.body else { continue };
            let place = (write.quorum, entry.term, entry.base_offset);
            let is_known =
                self.batches.get(&place).is_some_and(|(checksum, _)| *checksum == batch.checksum());
            if !is_known && !is_compacted(batch) {
                self.batches.insert(place, (batch.checksum(), payload::keys(batch)));
            }
        }
    }

    /// The checksum that a batch had before compaction; `None` if the entry is not compacted.
    pub(crate) fn original_checksum(&self, quorum: QuorumId, entry: &Entry) -> Option<u32> {
        let Body::Data(batch) = &entry.body else { return None };
        let (checksum, _) = self.batches.get(&(quorum, entry.term, entry.base_offset))?;
        is_compacted(batch).then_some(*checksum)
    }

    /// The records that this view is the first to show as committed.
    pub(crate) fn published(&mut self, quorum: QuorumId, view: &PartitionView) -> Vec<KeyedRecord> {
        let next = self.high_watermarks.entry(quorum).or_default();
        let mut committed = Vec::new();
        while *next < view.high_watermark
            && let Some(terms) = self.terms.get(&(quorum, view.replica))
            && let Some(run) = terms.runs().iter().rfind(|run| run.base_offset <= *next)
            && let Some((_, keys)) = self.batches.get(&(quorum, run.term, *next))
        {
            committed.extend(keys);
            *next = next.plus(keys.len() as u32);
        }
        committed
    }
}

fn is_compacted(batch: &Batch) -> bool {
    batch.record_count() < batch.span()
}

#[cfg(test)]
mod tests;
