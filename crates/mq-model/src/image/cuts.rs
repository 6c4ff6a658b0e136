//! The places at which operators have cut logs, by a recovery or by `mqctl log repair`. New records get the offsets that
//! were cut off, so each coordinator moves its groups back to these places (`mq-groups/leader/cuts`).

use super::{Cut, Image};
use crate::Feature;
use mq_types::{Index, Level, Offset, QuorumId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many cuts of one log are kept apart. Beyond that, the oldest two become one.
const CUTS_PER_LOG_MAX_COUNT: usize = 4;

impl Cut {
    /// Below this level, the image has no cuts.
    pub const FEATURE: Feature = Feature { name: "moving groups back to a cut", level: Level::THIRD };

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
        let from_quorum = &self.cuts[self.cuts.partition_point(|cut| cut.quorum < quorum.0)..];
        let mut of_quorum = from_quorum.iter().take_while(|cut| cut.quorum == quorum.0);
        of_quorum.find(|cut| cut.revision > revision.0).map(|cut| Offset(cut.next_offset))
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
