//! The places at which operators have cut logs, by a recovery or by `mqctl log repair`. New records get the offsets that
//! were cut off, so each coordinator moves its groups back to these places (`mq-groups/leader/cuts`).

use super::{Cut, Image};
use mq_types::{Index, Offset, QuorumId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many cuts of one log are kept apart. Beyond that, the oldest two become one.
const CUTS_PER_LOG_MAX_COUNT: usize = 4;

impl Cut {
    /// A cut that is yet to be recorded.
    pub fn new(quorum: QuorumId, next_offset: Offset) -> Cut {
        Cut { quorum: quorum.0, next_offset: next_offset.0, revision: 0 }
    }
}

impl Image {
    /// Adds cuts as of `revision`, and forgets those of logs that no longer exist.
    pub fn record_cuts(&mut self, new: &[Cut], revision: Index) {
        let mut by_log =
            BTreeMap::from_iter(self.partitions().map(|(_, it)| (it.quorum.0, Vec::<Cut>::new())));
        let new = new.iter().map(|cut| Cut { revision: revision.0, ..*cut });
        for cut in self.cuts.iter().copied().chain(new) {
            let Some(cuts) = by_log.get_mut(&cut.quorum) else { continue };
            // A coordinator may not have seen an earlier cut yet, so one stays unless this one goes back as far.
            cuts.retain(|earlier| earlier.next_offset < cut.next_offset);
            cuts.push(cut);
            if cuts.len() > CUTS_PER_LOG_MAX_COUNT {
                let oldest = cuts.remove(0);
                cuts[0].next_offset = oldest.next_offset;
            }
        }
        self.cuts = Arc::new(by_log.into_values().flatten().collect());
    }

    /// The lowest offset at which one log was cut after this revision.
    pub fn cut_after(&self, quorum: QuorumId, revision: Index) -> Option<Offset> {
        self.cuts_of(quorum).find(|cut| cut.revision > revision.0).map(|cut| Offset(cut.next_offset))
    }

    fn cuts_of(&self, quorum: QuorumId) -> impl Iterator<Item = &Cut> {
        let from_quorum = &self.cuts[self.cuts.partition_point(|cut| cut.quorum < quorum.0)..];
        from_quorum.iter().take_while(move |cut| cut.quorum == quorum.0)
    }

    /// Bytes that tell the record at this offset from those that had the offset before a cut; empty: none had. A handle
    /// that includes them in its signature cannot be applied to another record.
    pub fn lineage(&self, quorum: QuorumId, offset: Offset) -> Vec<u8> {
        let last = self.cuts_of(quorum).take_while(|cut| cut.next_offset <= offset.0).last();
        // Two recoveries from the same copy of the data have the same revision, but different cluster ids.
        last.map_or_else(Vec::new, |cut| [&cut.revision.to_le_bytes(), self.cluster_id.as_bytes()].concat())
    }

    /// The offset below which a restored partition has the records of the original. They have other leader epochs here, so
    /// a later epoch below this offset is no sign of a truncation.
    pub fn inherited_end(&self, quorum: QuorumId) -> Offset {
        let end = self.assignment(quorum).map_or(Offset(0), |assignment| assignment.inherited_end);
        self.cut_after(quorum, Index(0)).map_or(end, |cut| cut.min(end))
    }

    /// Where the log was last cut, or else where its restored records end; `None`: no offset has had two records.
    pub fn last_divergence(&self, quorum: QuorumId) -> Option<Offset> {
        let restored = self.assignment(quorum).filter(|assignment| assignment.base_term.0 > 0);
        let cut = self.cuts_of(quorum).last().map(|cut| Offset(cut.next_offset));
        cut.or(restored.map(|assignment| assignment.inherited_end))
    }

    /// The logs that were cut after this revision, each with the lowest offset at which that happened.
    pub fn cuts_after(&self, revision: Index) -> BTreeMap<QuorumId, Offset> {
        let mut lowest = BTreeMap::new();
        for cut in self.cuts.iter().filter(|cut| cut.revision > revision.0) {
            lowest.entry(QuorumId(cut.quorum)).or_insert(Offset(cut.next_offset));
        }
        lowest
    }
}
