//! A queue's scans: asks for them, and sorts what they find into bands, parked records and nothing.

use super::context::{Output, TurnContext};
use super::key_order::KEYLESS;
use super::lookahead::{Depth, Known, SCAN_OFFSETS_MAX, WINDOW_RECORDS_MIN};
use super::queue::{Queue, ScanPause};
use crate::ttl::longer_ttl_ms;
use crate::{RecordInfo, Scan, Scanned};
use mq_model::queues::{Acknowledge, Change, Ending, JobState, Status, Verdict};
use mq_types::{Offset, planted};
use std::ops::Range;
use std::sync::Arc;

/// How far a queue with consumers looks ahead. The shell still has these records decoded when they are delivered.
const BUSY_DEPTH_BYTES: u64 = 8 << 20;
/// A queue that must find other keys looks so many times as far ahead, whatever the size of its records.
const WIDE_FACTOR: usize = 16;
/// A group of woken records is this fraction of the usual look-ahead.
const WOKEN_GROUP_DIVISOR: u64 = 4;
/// How far a queue without consumers looks: it only has to see when its oldest records expire.
const IDLE_DEPTH: Depth = Depth { records: WINDOW_RECORDS_MIN, bytes: 1 << 20 };
/// The pause after a scan that has failed or stopped, in ms.
const SCAN_PAUSE_MS: u64 = 500;

impl Queue {
    fn is_busy(&self) -> bool {
        self.is_asked() || self.taken.len() > 0
    }

    /// Lets woken records be scanned. This follows the deliveries of a turn, which these records would hold up.
    pub(super) fn admit_woken(&mut self, context: &TurnContext<'_>) {
        if self.scans_count > 0 {
            return;
        }

        // A length limit must count all records at once, and a full backlog delivers no new ones.
        let is_paced = self.is_busy()
            && !self.has_length_limit()
            && !self.is_backlog_full(context.backlog(self.id), context);
        let is_stopped =
            self.scan_pause.is_some() || self.filter.stopped_at_ms.is_some() || self.is_surplus_full(context);
        let group_count = (context.limits.lookahead_records_max as u64).div_ceil(WOKEN_GROUP_DIVISOR);
        self.lookahead.admit_woken(
            is_paced.then_some(group_count),
            if is_stopped { Offset(0) } else { context.offsets.end },
        );
    }

    pub(super) fn is_surplus_full(&self, context: &TurnContext<'_>) -> bool {
        self.lookahead.surplus_bytes() >= context.limits.surplus_bytes_max
    }

    /// Whether only records beyond a window full of stuck keys could be delivered, and the surplus has room for those keys.
    pub(super) fn may_pass_stuck_keys(&self, context: &TurnContext<'_>) -> bool {
        let has_others = self.lookahead.first_unread(None) < context.offsets.end
            || (self.config.key_limits.is_fair && self.lookahead.has_surplus_due());
        self.lookahead.is_held_up_by_keys() && has_others && !self.is_surplus_full(context)
    }

    pub(super) fn scan_ahead(&mut self, context: &mut TurnContext<'_>) {
        let is_key_awaited = std::mem::take(&mut self.is_key_awaited);
        self.lookahead.depth = match is_key_awaited || self.is_busy() || self.config.key_limits.is_fair {
            true if self.config.has_key_rules() => {
                Depth { records: WIDE_FACTOR * context.limits.lookahead_records_max, bytes: u64::MAX }
            }
            false if !self.drops_head() && !self.commits_when_due => IDLE_DEPTH,
            _ => Depth { records: context.limits.lookahead_records_max, bytes: BUSY_DEPTH_BYTES },
        };
        self.lookahead.depth.records = self.lookahead.depth.records.min(context.limits.scanned_max_count);
        let is_paused = self.scan_pause.as_ref().is_some_and(|pause| context.now_ms() < pause.until_ms);
        self.is_read_far_enough = false;
        if self.may_filter() {
            self.filter.stopped_at_ms = None;
        }
        if self.scans_count > 0 || is_paused || self.filter.stopped_at_ms.is_some() || context.locks_left == 0
        {
            return;
        }

        if !self.handover.unidentified.is_empty() {
            let offsets = Vec::from_iter(self.handover.unidentified.iter().copied().take(WINDOW_RECORDS_MIN));
            return offsets.into_iter().for_each(|offset| self.scan(offset.alone(), context));
        }

        if !self.pulls.is_empty() && self.lookahead.waits_for_keys() && self.may_pass_stuck_keys(context) {
            self.lookahead.shed_surplus();
        }
        self.lookahead.refill_from_surplus();
        let reads_all =
            self.sorts(context) || (self.lookahead.seeks_keys() && !self.is_surplus_full(context));
        let mut wanted = self.lookahead.wanted(context.offsets.end, reads_all);
        self.is_read_far_enough = wanted.is_empty();

        // Otherwise new records that need their priorities could put off the count for ever, and with it the deliveries.
        let is_count_awaited = self.awaits_counting(context.offsets.end, context);
        if is_count_awaited
            && wanted.first().is_some_and(|first| first.start > self.lookahead.first_uncounted())
        {
            wanted.clear();
        }
        if wanted.is_empty() && self.needs_counting(context) {
            wanted.extend(self.lookahead.uncounted(context.offsets.end));
        }

        if wanted.is_empty() {
            self.scan_pause = None;
        }
        for run in wanted {
            self.scan(run, context);
        }
    }

    /// Asks for these records, as far as their locations are consecutive.
    fn scan(&mut self, wanted: Range<Offset>, context: &mut TurnContext<'_>) {
        let location = context.state.location(wanted.start);
        let same_until = context.state.consecutive_until(wanted.start);
        let distance = location - wanted.start;
        if location < context.offsets.start {
            // The queue was opened at a log start that an entry on its way has raised.
            let deleted = wanted.start..same_until.min(Offset(context.offsets.start.0 - distance));
            for (priority_level, run) in self.lookahead.unread_within(&deleted) {
                self.lookahead.remove_unread(priority_level, run.clone());
                self.skip(run, context);
            }
            return;
        }
        // A mirrored or compacted log can lack billions of offsets, so each scan within a gap reaches twice as far.
        let stride = if self.gap.end == wanted.start { self.gap.end - self.gap.start } else { 0 };
        let until = wanted.end.max(context.offsets.end.min(wanted.start + stride));
        let locations = location..until.min(same_until) + distance;
        let scan = Scan {
            quorum: context.quorum,
            queue: self.id,
            locations,
            distance,
            filter: self.filter.condition.clone(),
            wishes: Arc::clone(&self.filter.wishes.conditions),
        };
        context.outputs.push(Output::Scan(scan));
        self.scans_count += 1;
    }

    /// Whether acks must wait for a scan, because they postpone a record of an earlier leader whose key is unknown. Without its
    /// key, the record could not be parked.
    pub(super) fn awaits_key(&mut self, acks: &Acknowledge, context: &TurnContext<'_>) -> bool {
        let is_stopped =
            self.scan_pause.is_some() || self.filter.stopped_at_ms.is_some() || context.locks_left == 0;
        let is_window_full = self.is_read_far_enough && self.lookahead.depth.bytes == u64::MAX;
        if !self.config.has_key_order || is_stopped || is_window_full {
            return false;
        }

        let unread = self.lookahead.first_unread(None)..context.offsets.end;
        let is_unknown = |offset: Offset| {
            unread.contains(&offset) && self.taken.get(offset).is_none_or(|it| it.known.is_none())
        };
        let postponing = acks.acks.iter().filter(|ack| ack.verdict() == Verdict::Postpone);
        let awaits = postponing.flat_map(|ack| &ack.tokens).any(|token| is_unknown(Offset(token.offset)));
        self.is_key_awaited |= awaits;
        awaits
    }

    /// Whether new records get their priorities now. With a full backlog they wait behind all that have one.
    pub(super) fn sorts(&self, context: &TurnContext<'_>) -> bool {
        self.config.highest_priority > 0 && !context.is_full
    }

    /// Whether records wait for their priorities until the backlog has room.
    pub(super) fn is_unsorted(&self, context: &TurnContext<'_>) -> bool {
        let first = self.lookahead.first_of(0);
        self.config.highest_priority > 0 && context.is_full && first < context.offsets.end
    }

    /// Takes the outcome of a scan, which an earlier leader may have asked for: committed records never change.
    pub(super) fn scanned(
        &mut self,
        scan: &Scan,
        outcome: Result<Scanned, String>,
        context: &mut TurnContext<'_>,
    ) {
        let has_same_filter =
            scan.filter == self.filter.condition || mq_types::planted!("scan_by_the_former_filter_counts");
        let has_same_wishes = scan.filter.is_none() || scan.wishes == self.filter.wishes.conditions;
        if has_same_filter
            && has_same_wishes
            && let Err(problem) = outcome.and_then(|scanned| self.read_scan(scan, scanned, context))
        {
            self.scan_problem.get_or_insert(problem);
        }

        self.scans_count = self.scans_count.saturating_sub(1);
        if self.scans_count == 0 {
            self.scan_pause = self.scan_problem.take().map(|problem| ScanPause {
                problem: format!("offset {}: {problem}", self.lookahead.first_unread(None)),
                until_ms: context.now_ms() + SCAN_PAUSE_MS,
            });
        }
    }

    fn read_scan(
        &mut self,
        scan: &Scan,
        Scanned { records, until }: Scanned,
        context: &mut TurnContext<'_>,
    ) -> Result<(), String> {
        // The scan that leaves a gap may have found more records than one turn should handle.
        let until = records.get(SCAN_OFFSETS_MAX as usize).map_or(until, |first_left| first_left.location);
        let offsets = scan.offset_at(scan.locations.start)..scan.offset_at(until.min(scan.locations.end));
        if offsets.is_empty() {
            return Err("nothing could be read".to_owned());
        }
        if records.is_empty() {
            let start = if self.gap.end == offsets.start { self.gap.start } else { offsets.start };
            self.gap = start..offsets.end;
        }
        let mut unread = self.lookahead.unread_within(&offsets).into_iter();
        unread
            .try_for_each(|(priority_level, run)| self.read_run(priority_level, run, &records, scan, context))
    }

    /// Reads unread records of one band, as far as its window has room. A limit on the length counts the others.
    fn read_run(
        &mut self,
        priority_level: u32,
        run: Range<Offset>,
        records: &[RecordInfo],
        scan: &Scan,
        context: &mut TurnContext<'_>,
    ) -> Result<(), String> {
        let position =
            |offset: Offset| records.partition_point(|info| info.location < offset + scan.distance);
        // The offsets from `placed.start` to `placed.end` are read, and not yet removed from the unread ones.
        let (mut placed, mut outcome) = (run.start..run.start, Ok(()));
        let mut has_room =
            self.lookahead.tally.is_none() || self.lookahead.first_unread(Some(priority_level)) >= run.start;
        'reading: for (offsets, status) in context.backlog(self.id).within(run.clone()) {
            let has_taken = self.taken.overlaps(offsets.clone());
            for info in &records[position(offsets.start)..position(offsets.end)] {
                let offset = scan.offset_at(info.location);
                let due_ms = context.state.jobs.due_ms(offset).filter(|_| !planted!("reschedule_ignored"));
                let info = &RecordInfo { due_ms: due_ms.or(info.due_ms), ..*info };
                self.skip(placed.end..offset, context);
                placed.end = offset;
                if is_filtered(info, context) && !self.may_filter() {
                    self.filter.stopped_at_ms = Some(info.first_appended_at_ms(offset));
                    break 'reading;
                }
                let is_placed = match self.read_record(offset, status, info, has_taken, context) {
                    Ok(None) => true,
                    Ok(Some(known))
                        if self.lookahead.is_surplus(known.key, offset) && !self.is_surplus_full(context) =>
                    {
                        self.lookahead.remove_unread(priority_level, placed);
                        self.lookahead.add_to_surplus(offset, &known);
                        placed = offset + 1..offset + 1;
                        continue;
                    }
                    Ok(Some(known)) => has_room && self.lookahead.put(status.priority_level, offset, known),
                    Err(problem) => {
                        outcome = Err(problem);
                        break 'reading;
                    }
                };
                match &mut self.lookahead.tally {
                    None if is_placed => {}
                    None => break 'reading,
                    Some(tally) if is_placed => tally.uncount(offset, info.value_bytes),
                    Some(tally) => {
                        tally.count(offset, info.value_bytes);
                        self.lookahead.remove_unread(priority_level, placed.clone());
                        placed.start = offset + 1;
                        has_room = false;
                    }
                }
                placed.end = offset + 1;
            }
            self.skip(placed.end..offsets.end, context);
            placed.end = offsets.end;
        }
        self.lookahead.remove_unread(priority_level, placed);
        outcome
    }

    /// Settles offsets without a record: markers, aborted records, and those that compaction has removed.
    fn skip(&mut self, offsets: Range<Offset>, context: &mut TurnContext<'_>) {
        if !offsets.is_empty() {
            context.commands.add(self.id, Change::Settle(()), offsets);
            // The next leader may not have compacted these records, and would deliver them after newer ones of their keys.
            if self.config.has_key_order {
                self.paused_until = context.entry;
            }
        }
    }

    /// Returns what is known of the record if it belongs into its window; `None`: it is taken.
    fn read_record(
        &mut self,
        offset: Offset,
        status: &Status,
        info: &RecordInfo,
        may_be_taken: bool,
        context: &mut TurnContext<'_>,
    ) -> Result<Option<Known>, String> {
        if info.has_invalid_header {
            self.totals.count_invalid_header(offset);
        }
        let known = self.known(offset, info, status, context);
        if may_be_taken && self.taken.get(offset).is_some() {
            self.note_taken(offset, known);
            return Ok(None);
        }
        if is_filtered(info, context) && self.filter_out(offset, known.key, status, info, context)? {
            return Ok(None);
        }
        let is_ignored = planted!("delay_ignored_by_new_leader") && offset < self.inherited_bound;
        let due_ms = info.due_ms.filter(|due_ms| *due_ms > context.now.wall_ms && !is_ignored);
        if due_ms.is_some() && context.is_full {
            return Err("a record is not due, and no more can be parked".to_owned());
        }
        let is_sorted = self.lacks_priority(status) && self.sorts(context);
        if is_sorted {
            let priority_level = u32::from(info.priority.min(self.config.highest_priority)) + 1;
            self.change(offset, Change::SetPriority(priority_level), context);
            if self.sorting.back().is_none_or(|(entry, _)| *entry < context.entry) {
                self.sorting.push_back((context.entry, offset));
            }
        }
        if self.commits_when_due && (due_ms.is_none() || planted!("scheduled_record_committed_early")) {
            self.change(offset, Change::Commit(()), context);
        } else if let Some(due_ms) = due_ms {
            self.park(offset, due_ms, self.parked_key(known.key), context);
        } else if !is_sorted {
            return Ok(Some(known));
        }
        self.note_taken(offset, known);
        Ok(None)
    }

    fn note_taken(&mut self, offset: Offset, known: Known) {
        if let Some(place @ None) = self.taken.known_mut(offset) {
            *place = Some(known);
            self.lookahead.keys.iter_mut().for_each(|keys| keys.add_taken(known.key, offset));
        }
    }

    fn known(&self, offset: Offset, info: &RecordInfo, status: &Status, context: &TurnContext<'_>) -> Known {
        let mut queue_ttl_ms = self.ttl.ttl_ms_of(offset, &context.backlog(self.id).ttls);
        let mut kept_until_ms = i64::MIN;
        // The records of an old backup are all overdue, so an operator gets time to save them with a longer `ttl.ms`.
        if let Some((_, until_ms)) = context.restored.filter(|(end, _)| offset < *end) {
            queue_ttl_ms = longer_ttl_ms(queue_ttl_ms, self.config.ttl_ms);
            kept_until_ms = until_ms;
        }

        let appended_at_ms = info.first_appended_at_ms(offset);
        let waits_since_ms = appended_at_ms.max(info.due_ms.unwrap_or(i64::MIN));
        let expires_at_ms = match queue_ttl_ms.into_iter().chain(info.ttl_ms).min() {
            Some(ttl_ms) if !status.was_redriven => waits_since_ms.saturating_add(ttl_ms).max(kept_until_ms),
            _ => i64::MAX,
        };

        Known {
            size_bytes: info.size_bytes,
            value_bytes: info.value_bytes,
            key: self.key_of(info),
            appended_at_ms,
            expires_at_ms,
            attempts: status.attempts,
            was_delivered: status.was_delivered,
            was_delayed: info.due_ms.is_some(),
        }
    }

    fn key_of(&self, info: &RecordInfo) -> u64 {
        let config = &self.config;
        let is_exempt = config.has_key_order && !config.orders_routing_keys && info.has_routing_key;
        match info.key {
            _ if is_exempt || !config.has_key_rules() => 0,
            0 if config.key_limits.is_fair => KEYLESS,
            key => key,
        }
    }

    /// The key to log with a parked record. Without key order it holds up nothing, and equal statuses share a run.
    pub(super) fn parked_key(&self, key: u64) -> u64 {
        if self.config.has_key_order { key } else { 0 }
    }

    /// Limits of length and age hold without consumers too, and must not count what does not match.
    fn may_filter(&self) -> bool {
        self.is_asked()
            || self.has_length_limit()
            || self.config.ttl_ms.is_some()
            || planted!("filter_works_unasked")
    }

    /// Settles a record that does not match or sets it aside, and returns true. A record that was tried under an earlier
    /// filter is seen through to its end.
    fn filter_out(
        &mut self,
        offset: Offset,
        key: u64,
        status: &Status,
        info: &RecordInfo,
        context: &mut TurnContext<'_>,
    ) -> Result<bool, String> {
        if (status.was_delivered || status.was_redriven) && !planted!("new_filter_drops_retries") {
            return Ok(false);
        }
        if info.is_wished && !planted!("filter_settles_what_is_wished") {
            let count_max = context.limits.scanned_max_count;
            return self.filter.set_aside(offset, key, count_max, &mut self.lookahead).map(|()| true);
        }
        // Taken, since a change of the configs makes the leader read all other ready records again.
        self.finish(offset, || Ending::of(JobState::Filtered), context);
        self.totals.filtered += 1;
        Ok(true)
    }
}

/// Whether the filter keeps a record from the queue's consumers. A delayed one is parked, and judged when it is due.
fn is_filtered(info: &RecordInfo, context: &TurnContext<'_>) -> bool {
    let is_due = info.due_ms.is_none_or(|due_ms| due_ms <= context.now.wall_ms);
    info.is_unwanted && (is_due || mq_types::planted!("filter_judges_before_it_is_due"))
}
