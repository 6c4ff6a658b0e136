//! Each replica of a tiered topic *evicts* the oldest segments that final objects cover. The log start stays where it is.
//!
//! An object may have been lost since its upload, and the segment may be the last copy. So a replica has the shell *inspect*
//! the objects first, and evicts only what those cover that the store has shown just now.

use super::{Archive, LocalLog};
use crate::Effect;
use crate::replica::ReplicaStatus;
use crate::segments::Segments;
use crate::turn::Turn;
use crate::writes::Writes;
use mq_model::archive::{Inspection, Object};
use mq_model::config::Tiering;
use mq_types::persist::{ReplicaHealth, SegmentInfo, TrimPoint};
use mq_types::{Index, Offset, planted};
use std::borrow::Cow;

/// For how long the result of an inspection is relied on, in ms.
const INSPECTED_MS_MAX: u64 = 10_000;

/// What a replica knows of the objects for which it wants to evict.
#[derive(Default)]
pub(super) enum Inspected {
    #[default]
    Nothing,
    Awaited,
    Present {
        objects: Vec<Object>,
        /// On the monotonic clock.
        until_ms: u64,
    },
}

/// What a replica is to do with its segments.
pub(crate) enum Eviction {
    /// Delete those below this offset.
    Below(Offset),
    /// Seal the active one, so that it can be deleted next.
    Roll,
}

/// The ends of the oldest segments that the local retention no longer keeps. `None` keeps nothing.
fn unwanted_ends(
    segments: &[SegmentInfo],
    kept: Option<Tiering>,
    commit: Index,
    now_ms: Option<i64>,
) -> Vec<Offset> {
    let mut left_bytes: u64 = segments.iter().map(|segment| segment.size_bytes).sum();
    let mut ends = Vec::new();
    for (segment, next) in segments.iter().zip(segments.iter().skip(1)) {
        left_bytes -= segment.size_bytes;
        let age_ms =
            now_ms.zip(segment.last_appended_at_ms).map(|(now_ms, last_ms)| now_ms.saturating_sub(last_ms));
        let is_unwanted = kept.is_none_or(|Tiering { local_ms, local_bytes, .. }| {
            local_bytes.is_some_and(|kept_bytes| left_bytes >= kept_bytes)
                || local_ms.zip(age_ms).is_some_and(|(kept_ms, age_ms)| age_ms > kept_ms)
        });
        if !is_unwanted || next.first_index.previous() > commit {
            break;
        }
        ends.push(segment.end_offset);
    }
    ends
}

/// The last of the `ends` up to which objects that are `good` cover all offsets from `start` on.
fn evictable_end(
    ends: &[Offset],
    start: Offset,
    objects: &[Object],
    is_good: impl Fn(&Object) -> bool,
) -> Option<Offset> {
    let wanted = *ends.last()?;
    let mut covered = start;
    for object in objects {
        if covered >= wanted || object.offsets().start > covered || !is_good(object) {
            break;
        }
        covered = covered.max(object.offsets().end);
    }
    ends.iter().copied().rfind(|end| start < *end && *end <= covered)
}

impl Archive {
    /// Decides to evict what the topic's local retention no longer keeps. A full disk keeps nothing, and neither does a damaged
    /// replica, whose peers may have evicted the entries that would heal it.
    pub(crate) fn plan_eviction(
        &mut self,
        log: &LocalLog<'_>,
        status: &ReplicaStatus,
        segments: &Segments,
        writes: &Writes,
        turn: &mut Turn,
    ) -> Option<Eviction> {
        let tiering = log.topic?.config.tiering?;
        let is_busy = status.is_installing || writes.is_marking_lost() || writes.is_evicting();
        if is_busy || !turn.admission.sees_archive || self.is_list_lost(log) || status.withholds_state {
            return None;
        }
        if !self.list.is_pinned {
            return None;
        }

        let keeps_nothing = turn.admission.disk_full || status.health == ReplicaHealth::Damaged;
        let kept = if keeps_nothing { None } else { Some(tiering) };
        let ends =
            unwanted_ends(segments.list(), kept, writes.next_commit(status.applied), turn.believed_wall_ms);
        let start = segments.start().base_offset.max(log.log_start);

        if let Some(end) = self.inspect(&ends, start, status, turn) {
            Some(Eviction::Below(end))
        } else if turn.admission.disk_full
            && let [active] = segments.list()
            && (start.plus(1)..=self.list.covered_from(start)).contains(&active.end_offset)
            && !writes.is_rolling()
        {
            Some(Eviction::Roll)
        } else {
            None
        }
    }

    /// The last of the `ends` that an inspection allows to evict up to. Without one, orders an inspection that could.
    fn inspect(
        &mut self,
        ends: &[Offset],
        start: Offset,
        status: &ReplicaStatus,
        turn: &mut Turn,
    ) -> Option<Offset> {
        let listed = self.list.finals_from(start);
        let is_trusted = |object: &Object| {
            let is_replaced = self.uploader.as_ref().is_some_and(|uploader| uploader.distrusts(object));
            !is_replaced && !turn.image.catalog.is_damaged(object.id(status.quorum))
        };

        match std::mem::replace(&mut self.inspected, Inspected::Awaited) {
            Inspected::Awaited => return None,
            Inspected::Present { objects, until_ms } if turn.now.monotonic_ms < until_ms => {
                let is_present = |object: &Object| {
                    let at = objects.binary_search_by_key(&object.base_offset, |it| it.base_offset);
                    at.is_ok_and(|at| objects[at] == *object)
                };
                if let Some(end) = evictable_end(ends, start, listed, |it| is_trusted(it) && is_present(it)) {
                    self.inspected = Inspected::Nothing;
                    return Some(end);
                }
            }
            Inspected::Present { .. } | Inspected::Nothing => {}
        }

        let Some(end) = evictable_end(ends, start, listed, is_trusted) else {
            self.inspected = Inspected::Nothing;
            return None;
        };
        let objects = listed.iter().take_while(|object| object.base_offset < end.0).copied().collect();
        turn.push(Effect::Inspect(Box::new(Inspection { quorum: status.quorum, objects })));
        None
    }

    /// Takes the result of an inspection: the objects that the store has, in the order of their offsets.
    pub(crate) fn inspected(&mut self, objects: Vec<Object>, turn: &Turn) {
        self.inspected = Inspected::Present { objects, until_ms: turn.now.monotonic_ms + INSPECTED_MS_MAX };
    }

    /// The whole partition as retention sees it: the objects that stand for evicted records, and then the segments. Each
    /// offset counts once.
    pub(crate) fn both_tiers<'a>(&self, log: &LocalLog<'_>, segments: &'a Segments) -> Cow<'a, Segments> {
        let (list, boundary) = (&self.list, self.evicted_below(log, segments));
        let Some(first) = segments.list().first().filter(|_| boundary > log.log_start) else {
            return Cow::Borrowed(segments);
        };
        let as_segment = |object: &Object| {
            let whole = SegmentInfo {
                base_offset: Offset(object.base_offset),
                end_offset: Offset(object.end_offset),
                size_bytes: object.size_bytes,
                first_appended_at_ms: (!planted!("objects_hide_a_wrong_clock")).then_some(object.reached_ms),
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
            (!planted!("objects_hide_a_wrong_clock")).then_some(segments.start().prev_appended_at_ms),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_evicted_only_as_far_as_good_objects_cover_them_without_a_hole() {
        let ends = [10, 20, 30].map(Offset);
        for (what, start, ranges, bad_base, expected) in [
            ("all covered", 0, &[(0, 15), (15, 40)][..], None, Some(30)),
            ("a segment covered in part", 0, &[(0, 15), (15, 29)], None, Some(20)),
            ("a hole", 0, &[(0, 15), (16, 40)], None, Some(10)),
            ("a bad object", 0, &[(0, 25), (25, 40)], Some(25), Some(20)),
            ("a bad object beyond the segments", 0, &[(0, 30), (30, 40)], Some(30), Some(30)),
            ("a bad first object", 0, &[(0, 15), (15, 40)], Some(0), None),
            ("the first offsets not covered", 0, &[(1, 40)], None, None),
            ("the first offsets trimmed", 12, &[(11, 40)], None, Some(30)),
            ("no objects", 10, &[], None, None),
        ] {
            let object = |&(base_offset, end_offset)| Object { base_offset, end_offset, ..Object::default() };
            let objects = Vec::from_iter(ranges.iter().map(object));
            let end = evictable_end(&ends, Offset(start), &objects, |it| Some(it.base_offset) != bad_base);
            assert_eq!(end, expected.map(Offset), "{what}");
        }
    }
}
