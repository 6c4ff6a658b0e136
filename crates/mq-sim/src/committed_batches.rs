//! Remembers batches as their leaders wrote them. The judges of compaction and of backups need every committed record,
//! and one may be gone before any client has seen it.

use mq_engine::PartitionView;
use mq_types::persist::ReplicaWrite;
use mq_types::{Batch, Body, Entry, Offset, QuorumId, ReplicaId, Term, TermHistory};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct CommittedBatches {
    /// Every batch that was written, committed or not. The last write counts: a sole voter
    /// that crashes before its vote is durable leads the same term again, with other batches.
    batches: BTreeMap<(QuorumId, Term, Offset), Batch>,
    /// The terms in each replica's log, which tell its batches from others at the same offsets.
    terms: BTreeMap<(QuorumId, ReplicaId), TermHistory>,
    logs: BTreeMap<QuorumId, Vec<Committed>>,
    count: u64,
}

#[derive(Debug)]
pub(crate) struct Committed {
    pub(crate) batch: Batch,
    /// How many batches of any partition were seen as committed before this one.
    place: u64,
}

impl CommittedBatches {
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
            // A restore appends batches that are compacted already.
            if !batch.has_gaps() || !self.batches.contains_key(&place) {
                self.batches.insert(place, batch.clone());
            }
        }
    }

    /// The checksum that a batch had before compaction; `None` if the entry is not compacted.
    pub(crate) fn original_checksum(&self, quorum: QuorumId, entry: &Entry) -> Option<u32> {
        let Body::Data(batch) = &entry.body else { return None };
        let original = self.batches.get(&(quorum, entry.term, entry.base_offset))?;
        batch.has_gaps().then(|| original.checksum())
    }

    /// The batches that this view is the first to show as committed.
    pub(crate) fn published(&mut self, quorum: QuorumId, view: &PartitionView) -> &[Committed] {
        let (mut next, log) = (self.end(quorum), self.logs.entry(quorum).or_default());
        let known_count = log.len();
        while next < view.high_watermark
            && let Some(terms) = self.terms.get(&(quorum, view.replica))
            && let Some(run) = terms.runs().iter().rfind(|run| run.base_offset <= next)
            && let Some(batch) = self.batches.get(&(quorum, run.term, next))
        {
            log.push(Committed { batch: batch.clone(), place: self.count });
            self.count += 1;
            next = next.plus(batch.span());
        }
        &log[known_count..]
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn log(&self, quorum: QuorumId) -> &[Committed] {
        self.logs.get(&quorum).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn end(&self, quorum: QuorumId) -> Offset {
        self.log(quorum).last().map_or(Offset(0), |last| last.batch.end_offset())
    }

    /// See [`Committed::place`]; `None`: the offset is not committed.
    pub(crate) fn place(&self, quorum: QuorumId, offset: u64) -> Option<u64> {
        let log = self.log(quorum);
        Some(log.get(log.partition_point(|it| it.batch.end_offset().0 <= offset))?.place)
    }
}

#[cfg(test)]
mod tests;
