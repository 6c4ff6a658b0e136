//! Retention: which records a topic no longer keeps, and when to seal a segment so that retention can delete it.
//!
//! Only whole segments are deleted. The leader proposes a new log start, and every replica trims its log to it.

use crate::clock::APPEND_TIME_AHEAD_MS_MAX;
use crate::segments::Segments;
use mq_model::config::TopicConfig;
use mq_types::append_times::CLOCK_SKEW_MS_MAX;
use mq_types::{AppendTimes, Offset};

/// A segment covers at most an eighth of what a topic keeps, in time and in bytes. So at most an eighth more is kept
/// than was configured.
const SEGMENTS_PER_RETENTION: i64 = 8;
/// A segment is not sealed because of its age before it is this old, in ms, however short the retention is.
pub(crate) const SEGMENT_AGE_MS_MIN: i64 = 10_000;
/// A segment is not sealed because of its size before it has this many bytes, however small the retention is.
const SEGMENT_BYTES_MIN: u64 = 64 << 10;

/// With `cleanup.policy=acked`, the largest segment in bytes and the oldest active one in ms. Records that are settled
/// stay until their whole segment is.
const ACKED_SEGMENT_BYTES_MAX: u64 = 32 << 20;
const ACKED_SEGMENT_MS_MAX: i64 = 3_600_000;

/// The new log start that follows from the topic's retention; `None`: nothing is to be deleted. `wall_ms`: the time by
/// which age is judged; `None` while the clock is not believed.
///
/// The active segment is deleted if all its records are too old, but never because the log is too large.
pub(crate) fn new_log_start(
    segments: &Segments,
    log_start: Offset,
    high_watermark: Offset,
    config: &TopicConfig,
    wall_ms: Option<i64>,
) -> Option<Offset> {
    let mut left_bytes: u64 = segments.list().iter().map(|segment| segment.size_bytes).sum();
    // This broker's clock may be behind by up to a day without being noticed. Times that lie somewhat ahead of it
    // therefore count as plausible, and earlier times after them do not. The price is that records appended by a clock
    // that was ahead may be kept up to two days longer.
    let latest_ms = wall_ms.map_or(i64::MAX, |now| now.saturating_add(APPEND_TIME_AHEAD_MS_MAX));
    let mut times = AppendTimes::new(segments.start(), latest_ms);
    let mut start = log_start;
    for (at, segment) in segments.list().iter().enumerate() {
        let is_active = at + 1 == segments.list().len();
        left_bytes -= segment.size_bytes;
        if segment.end_offset > high_watermark {
            break;
        }
        let too_much = !is_active && config.retention_bytes.is_some_and(|max| left_bytes >= max);
        let time_ms = times.add_segment(segment.first_appended_at_ms, segment.last_appended_at_ms);
        let too_old = match (config.retention_ms, time_ms, wall_ms) {
            (Some(max), Some(last), Some(now)) => now.saturating_sub(last) > max,
            _ => false,
        };
        if too_much || too_old {
            start = start.max(segment.end_offset);
        } else if time_ms.is_some() {
            break;
        }
        // A segment with an implausible time is deleted together with the next one that has a plausible time.
    }
    (start > log_start).then_some(start)
}

/// Whether an entry with the present time should be appended: the newest entries have an implausible time, in the
/// future or before that of older entries, and the present time is plausible.
///
/// The present time is implausible while an older entry is ahead of it by less than the tolerated skew. A leader that
/// did not wait then would append another useless entry in every pass of retention.
pub(crate) fn needs_present_time(segments: &Segments, wall_ms: i64) -> bool {
    let mut times = AppendTimes::new(segments.start(), wall_ms.saturating_add(CLOCK_SKEW_MS_MAX));
    let with_entries = segments.list().iter().filter(|segment| segment.last_appended_at_ms.is_some());
    let ends = with_entries
        .map(|segment| times.add_segment(segment.first_appended_at_ms, segment.last_appended_at_ms));
    let has_wrong_end = ends.last() == Some(None);
    let is_present_plausible = times.add_segment(None, Some(wall_ms)).is_some();
    has_wrong_end && (is_present_plausible || mq_types::planted!("implausible_time_noted"))
}

/// Whether the active segment is old enough to be sealed, so that retention can delete it. A segment without records
/// is never sealed.
pub(crate) fn should_roll(segments: &Segments, config: &TopicConfig, wall_ms: i64) -> bool {
    let age_ms_max = config.segment_ms.min(segment_ms_max(config));
    let age_ms_max = if config.deletes_acked { age_ms_max.min(ACKED_SEGMENT_MS_MAX) } else { age_ms_max };
    let active = segments.list().last().filter(|active| active.base_offset < active.end_offset);
    let first = active.and_then(|active| active.first_appended_at_ms);
    first.is_some_and(|first| wall_ms.saturating_sub(first) > age_ms_max)
}

/// The longest time that retention lets one segment cover, in ms.
pub(crate) fn segment_ms_max(config: &TopicConfig) -> i64 {
    let kept_ms = config.retention_ms.into_iter().chain(config.tiering.and_then(|it| it.local_ms)).min();
    kept_ms.map_or(i64::MAX, |keep_ms| (keep_ms / SEGMENTS_PER_RETENTION).max(SEGMENT_AGE_MS_MIN))
}

/// The size at which a topic's segments are full, in bytes. `segment_bytes`: the configured size.
pub(crate) fn segment_bytes_max(config: &TopicConfig, segment_bytes: u64) -> u64 {
    let segment_bytes =
        if config.deletes_acked { segment_bytes.min(ACKED_SEGMENT_BYTES_MAX) } else { segment_bytes };
    let part_bytes = |keep_bytes: u64| (keep_bytes / SEGMENTS_PER_RETENTION as u64).max(SEGMENT_BYTES_MIN);
    let kept_bytes =
        config.retention_bytes.into_iter().chain(config.tiering.and_then(|it| it.local_bytes)).min();
    kept_bytes.map_or(segment_bytes, |keep| segment_bytes.min(part_bytes(keep)))
}

#[cfg(test)]
mod tests;
