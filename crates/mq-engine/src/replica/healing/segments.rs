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
use super::{DISK_RETRY_MS_MAX, Healing};
use crate::replica::Replica;
use crate::segments::Segments;
use crate::turn::Turn;
use crate::{Effect, Engine, Event};
use mq_types::healing::{HealOrder, HealReport, Hole};
use mq_types::{Entry, Index, QuorumId, ReplicaId, SegmentNumber};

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
}

impl Engine {
    /// Takes the progress of a pass. A pass whose replica has been deleted must not wait for entries for ever.
    pub(crate) fn healing_reported(
        &mut self,
        quorum: QuorumId,
        replica: ReplicaId,
        report: HealReport,
        turn: &mut Turn,
    ) {
        match (self.touch(quorum).filter(|here| here.id() == replica), report) {
            (Some(here), report) => here.healing_reported(report, turn),
            (None, HealReport::Needs(_)) => turn.push(Effect::Supply { quorum, replica, entries: None }),
            (None, _) => {}
        }
    }
}

impl Replica {
    /// Seals a damaged active segment, and begins the work on the sealed one that has waited longest.
    pub(super) fn heal_segments(&mut self, turn: &mut Turn) {
        let now_ms = turn.now.monotonic_ms;
        self.seal_if_damaged(now_ms);
        let is_busy = self.healing.task.is_some() || self.compaction.is_running || self.writes.is_swapping();
        if is_busy {
            return;
        }
        let Some(segment) = self.next_segment(now_ms) else { return };
        let lacks_state = self.lacks_state();
        let damaged = self.healing.segments.get_mut(&segment).expect("it was found just now");
        if !self.quorum.is_partition() {
            if !lacks_state {
                damaged.pass_pause.begin(now_ms, DISK_RETRY_MS_MAX);
                self.replace_snapshot();
            }
        } else if let Some(hole) = damaged.unfilled {
            self.healing.task = Some(Box::new(Task { segment, has_pass: false, search: None }));
            self.begin_search(hole, turn);
        } else if turn.image.is_known() {
            // Only the metadata tells whether the members may be asked, and whether the topic is compacted.
            self.healing.task = Some(Box::new(Task { segment, has_pass: true, search: None }));
            turn.push(Effect::Heal(HealOrder { quorum: self.quorum, replica: self.replica, segment }));
        }
    }

    fn seal_if_damaged(&mut self, now_ms: u64) {
        let active = self.segments.list().last();
        if active.is_none_or(|active| !self.healing.segments.contains_key(&active.number)) {
            self.healing.roll_pause = Pause::default();
        } else if self.healing.roll_pause.is_over(now_ms) && !self.writes.is_rolling() {
            self.healing.roll_pause.begin(now_ms, ROLL_RETRY_MS_MAX);
            self.writes.next_write().roll = true;
        }
    }

    /// The sealed and committed segment whose pause has ended first.
    fn next_segment(&self, now_ms: u64) -> Option<SegmentNumber> {
        // Recovery applies the entries above the stored commit index again, so those must stay as they are.
        let index_max = self.applied.min(self.writes.next_commit(self.applied));
        let is_committed = |number: SegmentNumber| {
            let next = self.segments.find(number).and_then(|at| self.segments.list().get(at + 1));
            next.is_some_and(|next| {
                next.first_index.previous() <= index_max
                    || mq_types::planted!("healing_takes_uncommitted_entries")
            })
        };
        let due = self.healing.segments.iter().filter(|(_, damaged)| damaged.pause().is_over(now_ms));
        let due = due.filter(|(number, _)| is_committed(**number));
        due.min_by_key(|(_, damaged)| damaged.pause().end_ms).map(|(number, _)| *number)
    }

    fn healing_reported(&mut self, report: HealReport, turn: &mut Turn) {
        let Some(task) = self.healing.task.as_ref().filter(|task| task.has_pass) else { return };
        let segment = task.segment;
        match report {
            HealReport::Needs(hole) => return self.begin_search(hole, turn),
            HealReport::Rewritten(swap) if self.member.is_some() && !self.writes.is_marking_lost() => {
                self.writes.next_write().swap = Some(swap);
            }
            HealReport::Rewritten(_) | HealReport::Failed => {}
        }
        self.healing.task = None;
        if let Some(damaged) = self.healing.segments.get_mut(&segment) {
            damaged.pass_pause.begin(turn.now.monotonic_ms, DISK_RETRY_MS_MAX);
        }
    }

    /// Ends the search, which has found these first entries of its hole, or none.
    pub(super) fn end_search(&mut self, entries: Option<Vec<Entry>>, turn: &mut Turn) {
        let task = self.healing.task.as_mut().expect("a search belongs to a task");
        let hole = task.search.take().expect("a search ends once").hole;
        if let Some(damaged) = self.healing.segments.get_mut(&task.segment) {
            damaged.unfilled = entries.is_none().then_some(hole);
            if entries.is_none() {
                damaged.search_pause.begin(turn.now.monotonic_ms, SEARCH_RETRY_MS_MAX);
            }
        }
        match task.has_pass {
            true => turn.push(Effect::Supply { quorum: self.quorum, replica: self.replica, entries }),
            false => self.healing.task = None,
        }
    }

    /// The last pause between two searches for the task's segment, in ms; 0: none has failed.
    pub(super) fn search_pause_ms(&self) -> u64 {
        let damaged = self.healing.task.as_ref().and_then(|task| self.healing.segments.get(&task.segment));
        damaged.map_or(0, |damaged| damaged.search_pause.length_ms)
    }

    /// Forgets the damaged segments that have left the log. Must be called whenever the segments have changed.
    pub(in crate::replica) fn forget_healed_segments(&mut self, turn: &mut Turn) {
        let (quorum, replica, before_count) = (self.quorum, self.replica, self.healing.segments.len());
        self.healing.segments.retain(|&segment, _| {
            let is_listed = self.segments.find(segment).is_some();
            if !is_listed {
                turn.event(Event::SegmentHealed { quorum, replica, segment });
            }
            is_listed
        });
        if self.healing.segments.len() < before_count {
            self.compaction.end_pause(); // the corrupt frame may be why its last passes have failed
            if mq_types::planted!("sound_with_damage_left") {
                self.healing.segments.clear();
            }
        }
    }
}
