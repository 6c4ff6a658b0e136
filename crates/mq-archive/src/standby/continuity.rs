//! Whether appending can bring a standby's partition to the state of a backup, or whether it must be copied again.

use crate::{Manifest, saved};
use mq_model::archive::{Position, SavedPartition};
use mq_model::image::Standby;
use mq_types::{Index, Offset, QuorumId, planted};
use std::collections::BTreeMap;

/// The truncations and rollbacks of the primary's logs between the standby's last finished step and a backup.
pub(super) struct Continuity {
    /// Whether the backup may be from another history than the standby's records.
    is_rolled_back: bool,
    /// Where logs were truncated.
    cuts: BTreeMap<QuorumId, Offset>,
}

impl Continuity {
    pub(super) fn of(manifest: &Manifest, Standby { finished, .. }: &Standby) -> Continuity {
        let adopted_through = manifest.origin.unwrap_or_default().adopted_through;
        Continuity {
            is_rolled_back: adopted_through >= finished.backup.number.max(1)
                || manifest.image.revision.0 < finished.source_revision,
            cuts: manifest.image.cuts_after(Index(finished.source_revision)),
        }
    }

    /// Below this offset, the backup and those of earlier steps are from the same log.
    pub(super) fn agrees_below(&self, saved: &SavedPartition) -> u64 {
        if self.is_rolled_back {
            return 0;
        }
        self.cuts.get(&QuorumId(saved.quorum)).map_or(u64::MAX, |cut| cut.0).min(saved::end_offset(saved))
    }

    /// Why appending cannot bring a log from this position to the state of the backup.
    pub(super) fn obstacle(&self, position: Position, saved: &SavedPartition) -> Option<&'static str> {
        let next = position.next_offset;
        if position.has_lost_state {
            Some("corruption has hidden its state")
        } else if next > self.agrees_below(saved) {
            Some("the primary's log was truncated or rolled back")
        } else if next < saved.expired_below && !planted!("standby_misses_tombstones") {
            // An empty log is replaced too: if its load were interrupted, the next attempt would take it for one that is behind.
            Some("the primary has removed tombstones that it has not seen")
        } else if next < saved.log_start && position.awaits_markers {
            Some("the primary has deleted the ends of its open transactions")
        } else {
            None
        }
    }
}
