//! Each replica of a tiered topic *evicts* the oldest segments that final objects cover. The log start stays where it is.

use crate::archive::Object;
use crate::partition::Partition;
use crate::replica::ReplicaStatus;
use crate::segments::Segments;
use crate::turn::Turn;
use crate::writes::Writes;
use mq_types::persist::{ReplicaHealth, SegmentInfo, Trim, TrimPoint};
use mq_types::{Offset, planted};
use std::borrow::Cow;

impl Partition {
    /// Evicts what the topic's local retention no longer keeps. A full disk keeps nothing, and neither does a damaged
    /// replica, whose peers may have evicted the entries that would heal it.
    pub(crate) fn evict(
        &mut self,
        status: &ReplicaStatus,
        segments: &Segments,
        writes: &mut Writes,
        turn: &Turn,
    ) {
        let Some(tiering) = self.topic.as_ref().and_then(|topic| topic.config.tiering) else { return };
        let is_busy = status.is_installing || writes.is_marking_lost() || writes.is_evicting();
        let Some((active, sealed)) = segments.list().split_last() else { return };
        if is_busy || !turn.admission.sees_archive || self.is_list_lost() || status.withholds_state {
            return;
        }
        let keeps_nothing = turn.admission.disk_full || status.health == ReplicaHealth::Damaged;
        let is_old = |segment: &SegmentInfo| match (
            tiering.local_ms,
            segment.last_appended_at_ms,
            turn.believed_wall_ms,
        ) {
            (Some(kept_ms), Some(last_ms), Some(now_ms)) => now_ms.saturating_sub(last_ms) > kept_ms,
            _ => false,
        };
        let (commit, mut left_bytes) = (writes.next_commit(status.applied), segments.size_bytes());
        let unwanted = sealed.iter().zip(&segments.list()[1..]).take_while(|(segment, next)| {
            left_bytes -= segment.size_bytes;
            let is_too_much = tiering.local_bytes.is_some_and(|kept_bytes| left_bytes >= kept_bytes);
            (keeps_nothing || is_too_much || is_old(segment)) && next.first_index.previous() <= commit
        });
        let mut ends = unwanted.map(|(segment, _)| segment.end_offset).peekable();
        if ends.peek().is_none() && !keeps_nothing {
            return;
        }
        let start = segments.start().base_offset.max(self.log_start);
        let covered = match planted!("eviction_before_commit") && self.is_uploading() {
            true => self.last_stable(),
            false => self.archive.list.covered_from(start),
        };
        if let Some(end) = ends.take_while(|end| *end <= covered).last().filter(|end| *end > start) {
            self.evict_below(end, status, writes);
        } else if turn.admission.disk_full
            && (start.plus(1)..=covered).contains(&active.end_offset)
            && sealed.is_empty()
            && !writes.is_rolling()
        {
            writes.next_write().roll = true;
        }
    }

    fn evict_below(&mut self, end: Offset, status: &ReplicaStatus, writes: &mut Writes) {
        self.archive.list.evicted_below = self.archive.list.evicted_below.max(end);
        if !planted!("eviction_before_snapshot") {
            self.take_snapshot(status, writes);
        }
        // As with a trim, segments that are not applied yet may hold orders, and must stay.
        writes.hold_commit_until_next(status.applied.next());
        writes.next_write().evict = Some(end);
        if planted!("eviction_raises_log_start") {
            writes.trim(Trim::Offset(end));
        }
    }

    /// The whole partition as retention sees it: the objects that stand for evicted records, and then the segments. Each
    /// offset counts once.
    pub(in crate::partition) fn both_tiers<'a>(&self, segments: &'a Segments) -> Cow<'a, Segments> {
        let (list, boundary) = (&self.archive.list, self.evicted_below(segments));
        let Some(first) = segments.list().first().filter(|_| boundary > self.log_start) else {
            return Cow::Borrowed(segments);
        };
        let as_segment = |object: &Object| {
            let whole = SegmentInfo {
                base_offset: Offset(object.base_offset),
                end_offset: Offset(object.end_offset),
                size_bytes: object.size_bytes,
                first_appended_at_ms: Some(object.reached_ms)
                    .filter(|_| !planted!("objects_hide_a_wrong_clock")),
                // The time of an object that reaches into the log would make the times there look set back.
                last_appended_at_ms: (object.end_offset <= boundary.0)
                    .then_some(object.latest_appended_at_ms),
                ..*first
            };
            let size_bytes = crate::segments::bytes_within(&whole, &(Offset(0)..boundary));
            SegmentInfo { end_offset: whole.end_offset.min(boundary), size_bytes, ..whole }
        };
        let mut all =
            Vec::from_iter(list.finals.iter().take_while(|it| it.base_offset < boundary.0).map(as_segment));
        if let Some(last) = all.last_mut().filter(|_| boundary == segments.start().base_offset) {
            last.last_appended_at_ms =
                last.last_appended_at_ms.or(Some(segments.start().prev_appended_at_ms).filter(|ms| *ms > 0));
        }
        // What the evicted entries have shown of the time counts for the segments too.
        let (first_appended_at_ms, end_offset) = (
            Some(segments.start().prev_appended_at_ms).filter(|_| !planted!("objects_hide_a_wrong_clock")),
            boundary,
        );
        all.push(SegmentInfo {
            base_offset: boundary,
            end_offset,
            size_bytes: 0,
            first_appended_at_ms,
            last_appended_at_ms: None,
            ..*first
        });
        all.extend(segments.list().iter().filter(|segment| segment.end_offset >= boundary));
        Cow::Owned(Segments::new(
            TrimPoint { prev_appended_at_ms: list.dropped_at_ms, ..*segments.start() },
            all,
        ))
    }
}
