//! When a log is due for compaction, and when its tombstones expire.

use crate::clock::APPEND_TIME_AHEAD_MS_MAX;
use crate::partition::retention::SEGMENT_AGE_MS_MIN;
use crate::segments::Segments;
use mq_model::config::CompactionConfig;
use mq_types::compaction::{CleanPart, CompactionState};
use mq_types::persist::SegmentInfo;
use mq_types::{AppendTimes, Index, Offset};

/// What compaction does next with a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    Wait,
    /// Seal the active segment, which in a quiet partition would never be full.
    Roll,
    /// Compact the segments up to the one that ends at this index and offset.
    Pass {
        through: Index,
        end_offset: Offset,
    },
}

/// What a plan follows from, besides the segments.
#[derive(Clone, Copy, Debug)]
pub(super) struct Planner {
    pub(super) config: CompactionConfig,
    pub(super) clean: CleanPart,
    /// A damaged replica waits until the log is clean up to here.
    pub(super) awaited_end: Offset,
    /// No later entry may be compacted.
    pub(super) index_max: Index,
    /// Tombstones below this offset may be removed.
    pub(super) tombstones_below: Offset,
    /// `None` while the clock is not believed.
    pub(super) wall_ms: Option<i64>,
}

impl Planner {
    pub(super) fn plan(&self, segments: &Segments) -> Plan {
        let all = segments.list();
        let Some((active, sealed)) = all.split_last() else { return Plan::Wait };
        let allowed = &all[..self.allowed_count(segments)];
        let has_expired = self.clean.first_tombstone.is_some_and(|first| first < self.tombstones_below);
        let is_awaited = self.awaited_end > self.clean.end_offset;
        // A pass covers the whole clean part, or it would not know where the first tombstone is afterwards.
        if let Some(last) = allowed.last()
            && last.end_offset >= self.clean.end_offset
            && (has_expired || (is_awaited && last.end_offset >= self.awaited_end) || self.is_due(allowed))
        {
            return Plan::Pass {
                through: all[allowed.len()].first_index.previous(),
                end_offset: last.end_offset,
            };
        }
        if is_awaited && active.base_offset < self.awaited_end.min(active.end_offset) {
            return Plan::Roll;
        }
        let roll_ms = SEGMENT_AGE_MS_MIN.min(self.config.lag_ms_max).max(self.config.lag_ms_min);
        // While sealed segments are due and have to wait, more of them would be of no use.
        match self.is_due(all) && !self.is_due(sealed) && self.is_older(active.first_appended_at_ms, roll_ms)
        {
            true => Plan::Roll,
            false => Plan::Wait,
        }
    }

    /// How many of the oldest segments may be compacted. As in retention, one with an implausible time is as old as
    /// the next one with a plausible time.
    fn allowed_count(&self, segments: &Segments) -> usize {
        let all = segments.list();
        let count = all[1..].partition_point(|next| next.first_index.previous() <= self.index_max);
        if self.config.lag_ms_min == 0 {
            return count;
        }
        let latest_ms = self.wall_ms.map_or(i64::MAX, |now| now.saturating_add(APPEND_TIME_AHEAD_MS_MAX));
        let mut times = AppendTimes::new(segments.start(), latest_ms);
        let mut old_count = 0;
        for (at, segment) in all.iter().enumerate() {
            let last_ms = times.add_segment(segment.first_appended_at_ms, segment.last_appended_at_ms);
            if self.is_older(last_ms, self.config.lag_ms_min) {
                old_count = at + 1;
            }
        }
        count.min(old_count)
    }

    /// Whether these segments have enough dirty records for a pass, or old enough ones.
    fn is_due(&self, segments: &[SegmentInfo]) -> bool {
        let is_dirty =
            |segment: &&SegmentInfo| segment.end_offset > self.clean.end_offset.max(segment.base_offset);
        let Some(oldest) = segments.iter().find(is_dirty) else { return false };
        let size = |segment: &SegmentInfo| u128::from(segment.size_bytes);
        let dirty_bytes: u128 = segments.iter().filter(is_dirty).map(size).sum();
        let all_bytes: u128 = segments.iter().map(size).sum();
        dirty_bytes * 1_000_000 >= all_bytes * u128::from(self.config.dirty_millionths_min)
            || self.is_older(oldest.first_appended_at_ms, self.config.lag_ms_max)
    }

    fn is_older(&self, time_ms: Option<i64>, age_ms: i64) -> bool {
        self.wall_ms.zip(time_ms).is_some_and(|(now, time)| now.saturating_sub(time) >= age_ms)
    }
}

/// Lets the tombstones of the clean part expire. One offset waits at a time, so a tombstone expires after one to two
/// times `delete.retention.ms`.
pub(super) fn expire(mut state: CompactionState, config: &CompactionConfig, wall_ms: i64) -> CompactionState {
    if state.expiring.is_none() && state.clean.end_offset > state.expired_below {
        state.expiring = Some((state.clean.end_offset, wall_ms));
    }
    match state.expiring {
        Some((offset, since_ms)) if wall_ms.saturating_sub(since_ms) >= config.delete_retention_ms => {
            (state.expired_below, state.expiring) = (offset, None);
        }
        // A clock that was far ahead must not keep tombstones until its time has come.
        Some((_, since_ms)) if since_ms > wall_ms.saturating_add(APPEND_TIME_AHEAD_MS_MAX) => {
            state.expiring = None;
        }
        _ => {}
    }
    state
}

#[cfg(test)]
mod tests;
