//! A queue's scans: asks for them, and sorts what they find into lanes, parked records and nothing.

use super::Surroundings;
use super::lookahead::{Depth, Known, WINDOW_RECORDS_MIN};
use super::queue::Queue;
use crate::Effect;
use crate::queues::backlog::Status;
use crate::queues::order::{Change, Deferral};
use crate::queues::{Facts, Scan, Scanned};
use std::ops::Range;

/// How far a queue with consumers looks ahead. The shell still has these records decoded when they are delivered.
const BUSY_DEPTH: Depth = Depth { records: 4_096, bytes: 8 << 20 };
/// How far a queue looks that must find other keys.
const WIDE_DEPTH: Depth = Depth { records: 65_536, bytes: u64::MAX };
/// How far a queue without consumers looks: it only has to see when its oldest records expire.
const IDLE_DEPTH: Depth = Depth { records: WINDOW_RECORDS_MIN, bytes: 1 << 20 };
/// The pause after a scan that has failed or stopped, in ms.
const SCAN_PAUSE_MS: u64 = 500;

impl Queue {
    pub(super) fn scan_ahead(&mut self, around: &mut Surroundings<'_>) {
        let is_busy = !self.pulls.is_empty() || self.taken.len() > 0 || self.consumers.subscribers_count > 0;
        self.lookahead.depth = match is_busy {
            true if self.config.has_key_order => WIDE_DEPTH,
            false if !self.drops_head() => IDLE_DEPTH,
            _ => BUSY_DEPTH,
        };
        let is_paused = self.scan_pause.as_ref().is_some_and(|pause| around.now_ms() < pause.1);
        self.is_read_far_enough = false;
        if self.is_scanning || is_paused || around.locks_left == 0 {
            return;
        }
        let wanted = self.lookahead.wanted(around.offsets.end, self.sorts(around));
        self.is_read_far_enough = wanted.is_none();
        // Otherwise new records that need their levels could put off the count for ever, and with it the deliveries.
        let is_count_awaited = self.awaits_counting(around.offsets.end, around);
        let wanted =
            wanted.filter(|wanted| !is_count_awaited || wanted.start <= self.lookahead.first_uncounted());
        let uncounted =
            || self.lookahead.uncounted(around.offsets.end).filter(|_| self.needs_counting(around));
        let Some(wanted) = wanted.or_else(uncounted) else {
            self.scan_pause = None;
            return;
        };
        let (location, same_until) = around.state.locate(wanted.start);
        let distance = location - wanted.start;
        if location < around.offsets.start {
            // The queue was opened at a log start that an entry on its way has raised.
            let deleted = wanted.start..same_until.min(around.offsets.start - distance);
            for (level, run) in self.lookahead.unread_within(&deleted) {
                self.lookahead.remove_unread(level, run.clone());
                self.skip(run, around);
            }
            return;
        }
        let locations = location..wanted.end.min(same_until) + distance;
        around.turn.push_last(Effect::Scan(Scan {
            quorum: around.quorum,
            queue: self.id,
            locations,
            distance,
        }));
        self.is_scanning = true;
    }

    /// Whether new records get their levels now. With a full backlog they wait behind all that have one.
    pub(super) fn sorts(&self, around: &Surroundings<'_>) -> bool {
        self.config.highest_priority > 0 && !around.is_full
    }

    /// Takes the outcome of a scan, which an earlier leader may have asked for: committed records never change.
    pub(super) fn scanned(
        &mut self,
        scan: &Scan,
        outcome: Result<Scanned, String>,
        around: &mut Surroundings<'_>,
    ) {
        (self.is_scanning, self.scan_pause) = (false, None);
        let outcome = outcome.and_then(|Scanned { records, until }| {
            let offsets = scan.locations.start - scan.distance
                ..until.min(scan.locations.end).saturating_sub(scan.distance);
            if offsets.is_empty() {
                return Err("nothing could be read".to_owned());
            }
            let mut unread = self.lookahead.unread_within(&offsets).into_iter();
            unread.try_for_each(|(level, run)| self.read_run(level, run, &records, scan.distance, around))
        });
        self.scan_pause = outcome.err().map(|problem| {
            (
                format!("offset {}: {problem}", self.lookahead.first_unread(None)),
                around.now_ms() + SCAN_PAUSE_MS,
            )
        });
    }

    /// Reads unread records of one lane, as far as its window has room. A limit on the length counts the others.
    fn read_run(
        &mut self,
        level: u32,
        run: Range<u64>,
        records: &[Facts],
        distance: u64,
        around: &mut Surroundings<'_>,
    ) -> Result<(), String> {
        let position = |offset: u64| records.partition_point(|facts| facts.location < offset + distance);
        // The offsets from `placed.start` to `placed.end` are read, and not yet removed from the unread ones.
        let (mut placed, mut outcome) = (run.start..run.start, Ok(()));
        let mut has_room =
            self.lookahead.tally.is_none() || self.lookahead.first_unread(Some(level)) >= run.start;
        'reading: for (offsets, status) in around.backlog(self.id).within(run.clone()) {
            let has_taken = self.taken.overlaps(offsets.clone());
            for facts in &records[position(offsets.start)..position(offsets.end)] {
                let offset = facts.location - distance;
                self.skip(placed.end..offset, around);
                placed.end = offset;
                let is_placed = match self.read_record(offset, status, facts, has_taken, around) {
                    Ok(None) => true,
                    Ok(Some(known)) => has_room && self.lookahead.put(status.level, offset, known),
                    Err(problem) => {
                        outcome = Err(problem);
                        break 'reading;
                    }
                };
                match &mut self.lookahead.tally {
                    None if is_placed => {}
                    None => break 'reading,
                    Some(tally) if is_placed => tally.uncount(offset, facts.value_bytes),
                    Some(tally) => {
                        tally.count(offset, facts.value_bytes);
                        self.lookahead.remove_unread(level, placed.clone());
                        placed.start = offset + 1;
                        has_room = false;
                    }
                }
                placed.end = offset + 1;
            }
            self.skip(placed.end..offsets.end, around);
            placed.end = offsets.end;
        }
        self.lookahead.remove_unread(level, placed);
        outcome
    }

    /// Settles offsets without a record: markers, aborted records, and those that compaction has removed.
    fn skip(&mut self, offsets: Range<u64>, around: &mut Surroundings<'_>) {
        if !offsets.is_empty() {
            around.orders.add(self.id, Change::Settle(()), offsets);
            // The next leader may not have compacted these records, and would deliver them after newer ones of their keys.
            if self.config.has_key_order {
                self.paused_until = around.entry;
            }
        }
    }

    /// Returns what is known of the record if it belongs into its window; `None`: it is taken.
    fn read_record(
        &mut self,
        offset: u64,
        status: &Status,
        facts: &Facts,
        may_be_taken: bool,
        around: &mut Surroundings<'_>,
    ) -> Result<Option<Known>, String> {
        if facts.has_invalid_header {
            self.totals.count_invalid_header(offset);
        }
        let known = self.known(offset, facts, status);
        if may_be_taken && self.taken.get(offset).is_some() {
            self.note_taken(offset, known);
            return Ok(None);
        }
        let before = self.lookahead.keys.as_ref().and_then(|keys| keys.before(known.key, offset));
        let parked_behind = before.and_then(|before| around.backlog(self.id).status(before)?.due_ms);
        let own_due_ms = facts.due_ms.filter(|due_ms| *due_ms > around.turn.now.wall_ms);
        let own_due_ms = own_due_ms
            .filter(|_| !mq_types::planted!("delay_ignored_by_new_leader") || offset >= self.inherited_mark);
        if own_due_ms.is_some() && around.is_full {
            return Err("a record is not due, and no more can be parked".to_owned());
        }
        let due_ms = own_due_ms.max(parked_behind.filter(|_| !around.is_full));
        let is_sorted = self.needs_sorting(status) && self.sorts(around);
        if is_sorted {
            self.change(
                offset,
                Change::Sort(u32::from(facts.priority.min(self.config.highest_priority)) + 1),
                around,
            );
            if self.sorting.back().is_none_or(|newest| newest.0 < around.entry) {
                self.sorting.push_back((around.entry, offset));
            }
        }
        if due_ms.is_some() {
            self.change(
                offset,
                Change::Defer(Deferral { due_ms, key: known.key, ..Deferral::default() }),
                around,
            );
        } else if !is_sorted {
            return Ok(Some(known));
        }
        self.note_taken(offset, known);
        Ok(None)
    }

    fn note_taken(&mut self, offset: u64, known: Known) {
        if let Some(place @ None) = self.taken.known_mut(offset) {
            *place = Some(known);
            self.lookahead.keys.iter_mut().for_each(|keys| keys.add_taken(known.key, offset));
        }
    }

    fn known(&self, offset: u64, facts: &Facts, status: &Status) -> Known {
        let ttl_ms =
            self.config.ttl_ms.into_iter().chain(facts.ttl_ms).min().filter(|_| !status.was_redriven);
        let appended_at_ms = facts.first_appended_at_ms(offset);
        let waits_since_ms = appended_at_ms.max(facts.due_ms.unwrap_or(i64::MIN));
        Known {
            size_bytes: facts.size_bytes,
            value_bytes: facts.value_bytes,
            key: if self.config.has_key_order { facts.key } else { 0 },
            appended_at_ms,
            expires_at_ms: ttl_ms.map_or(i64::MAX, |ttl_ms| waits_since_ms.saturating_add(ttl_ms)),
            attempts: status.attempts,
            was_delivered: status.was_delivered,
            was_delayed: facts.due_ms.is_some(),
        }
    }
}
