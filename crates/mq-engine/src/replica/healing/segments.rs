//! Gets damaged segments out of the log, one at a time.
//!
//! A segment is sealed first, and left alone until all its entries are committed: then no leader can cut it, and every
//! member that has committed an index has the same entry there. A partition has the segment rewritten by a pass. The
//! controller and the coordinators have their whole state in memory, so they take a snapshot and trim the segment.
//!
//! A pass that meets a hole which no member can fill is given up. The search for that hole goes on without a pass, in
//! turn with the other segments, and the segment is copied again only after the search has succeeded.

use super::pause::Pause;
use super::search::Search;
use super::{DISK_RETRY_MS_MAX, Healing, HealingTurn, Order};
use crate::replica::core::Core;
use crate::segments::Segments;
use crate::{Effect, Event};
use mq_types::healing::{HealOrder, HealReport, Hole};
use mq_types::{Entry, Index, SegmentNumber};

/// The longest pause between two searches for a hole, in ms. A search costs each member one read.
const SEARCH_RETRY_MS_MAX: u64 = 8_000;
/// The longest pause between two requests to seal the active segment, in ms.
const ROLL_RETRY_MS_MAX: u64 = 8_000;

/// What has been tried with a damaged segment.
#[derive(Debug, Default)]
pub(super) struct DamagedSegment {
    /// Before the next pass or trim.
    pass_pause: Pause,
    /// The hole at which the last pass was given up, until a member offers its first entry.
    unfilled: Option<Hole>,
    /// Before the next search for that hole.
    search_pause: Pause,
    /// The first index of the hole that was last reported as having no good copy.
    pub(super) reported_index: Option<Index>,
}

impl DamagedSegment {
    fn pause(&self) -> Pause {
        if self.unfilled.is_some() { self.search_pause } else { self.pass_pause }
    }
}

/// The work on one segment: a pass, a search, or a pass that waits for a search.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) segment: SegmentNumber,
    pub(super) has_pass: bool,
    pub(super) search: Option<Search>,
}

impl Healing {
    /// Whether the shell is rewriting a segment.
    pub(in crate::replica) fn has_pass(&self) -> bool {
        self.task.as_ref().is_some_and(|task| task.has_pass)
    }

    /// The index before the first damaged segment; `None`: no segment is damaged.
    pub(in crate::replica) fn undamaged_through(&self, segments: &Segments) -> Option<Index> {
        let damaged = self.segments.keys().filter_map(|number| segments.find(*number));
        damaged.map(|at| segments.list()[at].first_index.previous()).min()
    }

    /// Seals a damaged active segment, and begins the work on the sealed one that has waited longest.
    pub(super) fn heal_segments(&mut self, context: &mut HealingTurn<'_>) {
        let now_ms = context.turn.now.monotonic_ms;
        self.seal_if_damaged(context);
        if context.is_compacting && !self.segments.is_empty() {
            context.orders.push(Order::HurryCompaction);
        }

        let is_busy = self.task.is_some() || context.is_compacting || context.core.writes.is_swapping();
        if is_busy {
            return;
        }
        let Some(segment) = self.next_segment(context.core, now_ms) else { return };
        let lacks_state = context.status.lacks_state;
        let damaged = self.segments.get_mut(&segment).expect("it was found just now");
        if !context.core.quorum.is_partition() {
            if !lacks_state {
                damaged.pass_pause.begin(now_ms, DISK_RETRY_MS_MAX);
                context.orders.push(Order::ReplaceSnapshot);
            }
        } else if let Some(hole) = damaged.unfilled {
            self.task = Some(Box::new(Task { segment, has_pass: false, search: None }));
            self.begin_search(hole, context);
        } else if context.turn.image.is_known() {
            // Only the metadata tells whether the members may be asked, and whether the topic is compacted.
            self.task = Some(Box::new(Task { segment, has_pass: true, search: None }));
            context.turn.push(Effect::Heal(HealOrder {
                quorum: context.core.quorum,
                replica: context.core.replica,
                segment,
            }));
        }
    }

    fn seal_if_damaged(&mut self, context: &mut HealingTurn<'_>) {
        let now_ms = context.turn.now.monotonic_ms;
        let active = context.core.segments.list().last();
        if active.is_none_or(|active| !self.segments.contains_key(&active.number)) {
            self.roll_pause = Pause::default();
        } else if self.roll_pause.is_over(now_ms) && !context.core.writes.is_rolling() {
            self.roll_pause.begin(now_ms, ROLL_RETRY_MS_MAX);
            context.orders.push(Order::Roll);
        }
    }

    /// The sealed and committed segment whose pause has ended first.
    fn next_segment(&self, core: &Core, now_ms: u64) -> Option<SegmentNumber> {
        // Recovery applies the entries above the stored commit index again, so those must stay as they are.
        let index_max = core.applied.min(core.writes.next_commit(core.applied));
        let is_committed = |number: SegmentNumber| {
            let next = core.segments.find(number).and_then(|at| core.segments.list().get(at + 1));
            next.is_some_and(|next| {
                next.first_index.previous() <= index_max
                    || mq_types::planted!("healing_takes_uncommitted_entries")
            })
        };
        let due = self.segments.iter().filter(|(_, damaged)| damaged.pause().is_over(now_ms));
        let due = due.filter(|(number, _)| is_committed(**number));
        due.min_by_key(|(_, damaged)| damaged.pause().end_ms).map(|(number, _)| *number)
    }

    /// Takes the progress of the pass that healing has ordered.
    pub(crate) fn pass_reported(&mut self, report: HealReport, context: &mut HealingTurn<'_>) {
        let Some(task) = self.task.as_ref().filter(|task| task.has_pass) else { return };
        let segment = task.segment;
        match report {
            HealReport::Needs(hole) => return self.begin_search(hole, context),
            HealReport::Rewritten(swap)
                if context.core.member.is_some() && !context.core.writes.is_marking_lost() =>
            {
                context.orders.push(Order::Swap(swap));
            }
            HealReport::Rewritten(_) | HealReport::Failed => {}
        }
        self.task = None;
        if let Some(damaged) = self.segments.get_mut(&segment) {
            damaged.pass_pause.begin(context.turn.now.monotonic_ms, DISK_RETRY_MS_MAX);
        }
    }

    /// Ends the search, which has found these first entries of its hole, or none.
    pub(super) fn end_search(&mut self, entries: Option<Vec<Entry>>, context: &mut HealingTurn<'_>) {
        let task = self.task.as_mut().expect("a search belongs to a task");
        let hole = task.search.take().expect("a search ends once").hole;
        if let Some(damaged) = self.segments.get_mut(&task.segment) {
            damaged.unfilled = entries.is_none().then_some(hole);
            if entries.is_none() {
                damaged.search_pause.begin(context.turn.now.monotonic_ms, SEARCH_RETRY_MS_MAX);
            }
        }
        match task.has_pass {
            true => context.turn.push(Effect::Supply {
                quorum: context.core.quorum,
                replica: context.core.replica,
                entries,
            }),
            false => self.task = None,
        }
    }

    /// The last pause between two searches for the task's segment, in ms; 0: none has failed.
    pub(super) fn search_pause_ms(&self) -> u64 {
        let damaged = self.task.as_ref().and_then(|task| self.segments.get(&task.segment));
        damaged.map_or(0, |damaged| damaged.search_pause.length_ms)
    }

    /// Forgets the damaged segments that have left the log. Must be called whenever the segments have changed.
    pub(in crate::replica) fn forget_healed_segments(&mut self, context: &mut HealingTurn<'_>) {
        let (quorum, replica, before_count) =
            (context.core.quorum, context.core.replica, self.segments.len());
        self.segments.retain(|&segment, _| {
            let is_listed = context.core.segments.find(segment).is_some();
            if !is_listed {
                context.turn.event(Event::SegmentHealed { quorum, replica, segment });
            }
            is_listed
        });
        if self.segments.len() < before_count {
            context.orders.push(Order::ResumeCompaction);
        }
    }
}
