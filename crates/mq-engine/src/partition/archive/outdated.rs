//! An object is *outdated* when compaction has removed records that it has. A backup or a tiered topic must not bring these back.
//!
//! So after each pass the leader empties the list, and the next backup uploads the log again. A tiered topic, which was
//! compacted earlier, needs its list: its objects are replaced one by one. Each replica compacts by itself, so a new leader
//! cannot tell from which log an object was made. It takes all objects of the compacted offsets for outdated.

use super::{Archive, Compacting, LocalLog};
use crate::segments::Segments;
use crate::turn::Turn;
use mq_model::archive::STANDBY;
use mq_types::{Offset, planted};

/// How a leader's objects relate to its log.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Freshness {
    /// The leader is new, or a pass has rewritten segments.
    #[default]
    Unknown,
    /// A pass is under way. An upload that began now could read segments from before and after it.
    Rewriting,
    /// The list must be emptied.
    Outdated,
    /// No object has records that the log lacks.
    Fresh,
}

impl Archive {
    /// A pass has rewritten segments.
    pub(crate) fn outdate_objects(&mut self) {
        if let Some(uploader) = &mut self.uploader {
            uploader.freshness = Freshness::Unknown;
        }
    }

    /// Finds out which objects are outdated.
    pub(crate) fn follow_compaction(
        &mut self,
        log: &LocalLog<'_>,
        compacting: Compacting,
        segments: &Segments,
    ) {
        let local_start = self.local_start(log, segments);
        let is_tiered = self.is_tiered(log);
        let list = &self.list;
        let (Some(uploader), Some(topic)) = (&mut self.uploader, log.topic) else { return };
        let is_compacted = topic.config.compaction.is_some();

        if compacting.is_rewriting && (is_compacted || uploader.freshness != Freshness::Fresh) {
            uploader.freshness = Freshness::Rewriting;
            return;
        }
        // An object that is on its way into the list may be outdated too.
        if uploader.freshness == Freshness::Fresh || !uploader.is_idle() {
            return;
        }

        // A pass that a crash has ended may have removed records beyond the clean end.
        let compacted_end = if is_compacted { Offset::MAX } else { compacting.clean_end };
        let mut outdated = list.objects().filter(|object| object.base_offset < compacted_end.0);
        if is_tiered {
            outdated
                .filter(|object| object.base_offset >= local_start.0)
                .for_each(|object| uploader.distrust(*object));
            uploader.freshness = Freshness::Fresh;
        } else if outdated.next().is_some() && !planted!("outdated_objects_stay_listed") {
            uploader.freshness = Freshness::Outdated;
        } else {
            uploader.freshness = Freshness::Fresh;
        }
    }

    /// The offset up to which this leader may let tombstones expire. While an object may have a value, its tombstone stays.
    pub(crate) fn expiry_max(&self, log: &LocalLog<'_>, turn: &Turn) -> Offset {
        let is_safe = match &self.uploader {
            Some(uploader) => {
                uploader.freshness == Freshness::Fresh || (self.list.is_empty() && uploader.is_idle())
            }
            None => !turn.image.catalog.is_open(),
        };
        if !is_safe {
            return Offset(0);
        }
        let is_recorded = self.uploader.is_some()
            && turn.image.has(STANDBY)
            && log.topic.is_some_and(|topic| topic.is_archived);
        if is_recorded { self.list.expired_below } else { Offset::MAX }
    }
}
