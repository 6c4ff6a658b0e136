//! An object is *outdated* when compaction has removed records that it has. Those records must leave the store, and must not
//! return with a restore or an eviction. But uploading a log again takes long, and a backup must not wait for that.
//!
//! So outdated objects stay listed while the leader uploads their *replacements* in the background, and one entry then
//! exchanges them all. Meanwhile the list mixes objects from before, during and after passes. Such a list is a correct log:
//!
//! - A record is missing only in favour of a newer one, which every later backup includes (see `backups`).
//! - A tombstone does not expire until no listed object has a value that it deletes. The same holds for the marker and the
//!   batches of an aborted transaction.
//!
//! Each replica compacts by itself, so a new leader cannot tell from which log an object was made. It treats all objects of
//! its compacted offsets as outdated. Nothing of this is stored: a replacement that is interrupted leaves only garbage.

use super::uploads::Uploader;
use super::{Archive, Compacting, LocalLog, ObjectList};
use crate::segments::Segments;
use crate::turn::Turn;
use mq_model::archive::{Object, ObjectName};
use mq_types::{Offset, planted};
use std::ops::Range;

/// Without a schedule, another backup is expected for this long after the last one, in ms. A hand-over takes several in a row.
const RECENT_BACKUP_MS: u64 = 600_000;

/// How a leader's objects relate to its compacted log.
#[derive(Default)]
pub(super) struct Outdated {
    /// No object that is listed or being uploaded has a value that a record below this offset has replaced.
    clean_end: Offset,
    /// The objects that begin below this offset are outdated, even after the `replacement` that is under way.
    end: Offset,
    replacement: Option<Replacement>,
    /// When the next replacement may begin, on the monotonic clock.
    next_ms: u64,
}

/// The objects that are to take the place of the outdated ones. A later pass does not interrupt this, or a topic that is
/// compacted all the time would never lose its tombstones.
struct Replacement {
    /// The log was clean below this offset when the replacement began.
    clean_end: Offset,
    /// The new objects must reach at least this offset.
    end: Offset,
    /// Final objects without gaps, from the log start on.
    objects: Vec<Object>,
    uploading: Option<ObjectName>,
    /// The listed objects that stay, once the new list is proposed.
    kept: Option<Vec<Object>>,
}

impl Outdated {
    /// Whether any object may be outdated.
    pub(super) fn exists(&self) -> bool {
        self.whole_end() > Offset(0)
    }

    fn whole_end(&self) -> Offset {
        self.replacement.as_ref().map_or(self.end, |replacement| replacement.end.max(self.end))
    }

    fn is_listed(&self, list: &ObjectList, log_start: Offset) -> bool {
        let end = self.whole_end();
        end > log_start
            && list.objects().next().is_some_and(|first| first.base_offset < end.0)
            && !planted!("outdated_objects_stay_listed")
    }

    /// See [`Outdated::clean_end`].
    pub(super) fn expiry_max(&self) -> Offset {
        self.clean_end
    }

    /// The lowest name of an object that a replacement may yet add to the list.
    pub(super) fn first_name(&self) -> Option<ObjectName> {
        let replacement = self.replacement.as_ref()?;
        replacement.objects.first().map(|object| object.name).or(replacement.uploading)
    }

    /// The objects that a trim has dropped, and that the proposed list is about to bring back. Saved lists must have them,
    /// or the collector would delete them.
    pub(super) fn returning(&self, list: &ObjectList) -> &[Object] {
        let kept = self.replacement.as_ref().and_then(|it| it.kept.as_deref()).unwrap_or_default();
        let listed_from = list.finals.first().map_or(u64::MAX, |first| first.base_offset);
        &kept[..kept.partition_point(|object| object.end_offset <= listed_from)]
    }

    /// Takes the result of an upload. Returns whether it was one of the present replacement.
    pub(super) fn uploaded(&mut self, name: ObjectName, object: Option<Object>) -> bool {
        let Some(replacement) = self.replacement.as_mut().filter(|it| it.uploading == Some(name)) else {
            return false;
        };
        replacement.uploading = None;
        replacement.objects.extend(object);
        true
    }

    /// The leader's last change of the list is applied.
    pub(super) fn list_changed(&mut self) {
        if let Some(replacement) = self.replacement.take_if(|it| it.kept.is_some()) {
            self.clean_end = replacement.clean_end;
        }
    }

    /// Takes the offset below which the log is clean now. Healing can lower it.
    fn follow(&mut self, clean_end: Offset) {
        self.clean_end = self.clean_end.min(clean_end);
        if let Some(replacement) = &mut self.replacement {
            replacement.clean_end = replacement.clean_end.min(clean_end);
        }
        if clean_end > self.replacement.as_ref().map_or(self.clean_end, |it| it.clean_end) {
            self.end = self.end.max(clean_end);
        }
    }

    fn begin_replacement(&mut self, clean_end: Offset, turn: &Turn) {
        assert!(self.replacement.is_none(), "one replacement runs at a time");
        let end = std::mem::take(&mut self.end);
        self.replacement =
            Some(Replacement { clean_end, end, objects: Vec::new(), uploading: None, kept: None });

        // Replaced objects stay in the store for as long as backups are kept, so each pass must not add a copy of the log.
        self.next_ms = turn.now.monotonic_ms.saturating_add(turn.image.catalog.schedule.every_ms / 2);
    }
}

impl Replacement {
    /// The offsets that are yet to be uploaded; empty if there are none. The new objects must not end inside a final one,
    /// since a list cannot use the second half of an object.
    fn missing(&self, list: &ObjectList, stable: Range<Offset>) -> Range<Offset> {
        let start = self.objects.last().map_or(stable.start, |last| last.offsets().end);
        let needed_end = self.end.min(stable.end).max(start);
        match list.finals_from(needed_end).first().map(Object::offsets) {
            Some(next) if next.start < needed_end => start..next.end,
            _ if start == needed_end => start..start,
            Some(next) => start..next.start,
            None => start..stable.end,
        }
    }
}

impl Archive {
    /// A pass has rewritten the segments below this offset.
    pub(crate) fn outdate_objects(&mut self, end: Offset) {
        if let Some(uploader) = &mut self.uploader {
            uploader.outdated.end = uploader.outdated.end.max(end);
        }
    }

    /// Finds out which objects are outdated.
    pub(super) fn follow_compaction(
        &self,
        log: &LocalLog<'_>,
        compacting: Compacting,
        uploader: &mut Uploader,
        segments: &Segments,
    ) {
        let is_idle = uploader.is_idle();
        let outdated = &mut uploader.outdated;
        outdated.follow(compacting.clean_end);

        // A pinned list had no outdated objects when it was pinned. Replacing it would remove the pin.
        let has_evicted = self.is_tiered(log) && self.local_start(log, segments) > log.log_start;
        let is_lost = self.is_list_lost(log) && log.topic.is_some_and(|topic| topic.is_archived);
        if self.list.is_pinned || has_evicted || is_lost {
            outdated.end = Offset(0);
            outdated.replacement.take_if(|it| it.kept.is_none());
            return;
        }

        // An object that is on its way into the list may be outdated too.
        if is_idle && !outdated.is_listed(&self.list, log.log_start) {
            outdated.clean_end = compacting.clean_end;
            outdated.replacement = None;
            if !compacting.is_rewriting {
                outdated.end = Offset(0);
            }
        }
    }

    /// Takes the next step towards a list without outdated objects. Returns the name and the offsets of an upload to order.
    pub(super) fn replace_outdated(
        &self,
        log: &LocalLog<'_>,
        compacting: Compacting,
        uploader: &mut Uploader,
        segments: &Segments,
        turn: &Turn,
    ) -> Option<(ObjectName, Range<Offset>)> {
        if !uploader.outdated.is_listed(&self.list, log.log_start) {
            return None;
        }
        let is_tiered = self.is_tiered(log);
        if !is_tiered && !self.is_backup_near(turn) {
            // The next backup may never come, and uploading the log after each pass would be wasted.
            uploader.replace_list(Vec::new());
            return None;
        }

        let outdated = &mut uploader.outdated;
        let is_due = is_tiered || turn.now.monotonic_ms >= outdated.next_ms;
        if outdated.replacement.is_none() && is_due && !compacting.is_rewriting {
            outdated.begin_replacement(compacting.clean_end, turn);
        }

        let mut replacement =
            outdated.replacement.take_if(|it| it.uploading.is_none() && it.kept.is_none())?;
        let local_start = self.local_start(log, segments);
        replacement.objects.retain(|object| object.end_offset > local_start.0);
        let missing = replacement.missing(&self.list, local_start..log.last_stable);
        if !missing.is_empty() {
            replacement.uploading = super::uploads::may_upload(turn).then(|| uploader.take_name());
        } else if uploader.is_idle() {
            // The partial objects are dropped. What they have beyond the new list is less than a final object's worth.
            let kept = self.list.finals_from(missing.start);
            let objects = [&replacement.objects, kept].concat();
            assert!(objects.is_sorted_by(|one, next| one.end_offset <= next.base_offset), "{objects:?}");
            uploader.replace_list(objects);
            replacement.kept = Some(kept.to_vec());
        }

        let name = uploader.outdated.replacement.insert(replacement).uploading?;
        Some((name, missing))
    }

    fn is_backup_near(&self, turn: &Turn) -> bool {
        let catalog = &turn.image.catalog;
        let age_ms = catalog.last_backup().map(|last| turn.now.wall_ms.abs_diff(last.taken_at_ms));
        catalog.expects_backup() || self.is_held(turn) || age_ms.is_some_and(|ms| ms < RECENT_BACKUP_MS)
    }

    /// The offset up to which this leader may let tombstones expire. While an object may have a value, its tombstone stays.
    pub(crate) fn expiry_max(&self, log: &LocalLog<'_>, turn: &Turn) -> Offset {
        let Some(uploader) = &self.uploader else {
            return if turn.image.catalog.is_open() { Offset(0) } else { Offset::MAX };
        };
        let clean_end = uploader.outdated.clean_end;
        let is_recorded = log.topic.is_some_and(|topic| topic.is_archived);
        if is_recorded { self.list.expired_below.min(clean_end) } else { clean_end }
    }
}
