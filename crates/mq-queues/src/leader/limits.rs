//! Limits on the time that a record waits, and on the length of a queue: which records die, and how many are refused.

use super::context::TurnContext;
use super::credit::Moment;
use super::lookahead::Head;
use super::queue::Queue;
use super::tally::Length;
use crate::backlog::QueueBacklog;
use crate::isolation::ISOLATION_MS;
use mq_model::queues::Cause;
use mq_types::Offset;

/// Delivery waits for scans that count the length only if no more than so many offsets are left to count. A new leader
/// of a very long queue rather delivers some records that would have been dropped.
const COUNTING_WAIT_OFFSETS_MAX: u64 = 65_536;

/// For how long limits are suspended after the delivery of a suspect, in ms: for its isolation, and as long again to catch up.
const SUSPENSION_MS: u64 = 2 * ISOLATION_MS;
/// How far later suspects can prolong that, in ms. A consumer that fails all records must not disable the limits.
const SUSPENSION_MAX_MS: u64 = 20_000;
/// The credit that suspends the limits.
const SUSPENSION_CREDIT: u64 = 1 << 20;

/// The records that have come after a moment, so that they need not be summed up for each delivery.
pub(super) type Later = Option<(Moment, Length)>;

impl Queue {
    /// Keeps records from overflowing or expiring while a consumer is slowed down by a suspect.
    pub(super) fn suspend_limits(&mut self, now_ms: u64) {
        let suspended_ms = self.limits_suspended_ms.get_or_insert(now_ms..now_ms);
        suspended_ms.end = (now_ms + SUSPENSION_MS).min(suspended_ms.start + SUSPENSION_MAX_MS);
    }

    /// The credit that stands for the records which consumers would take if no suspect were isolated.
    pub(super) fn credit_for_isolation(&mut self, now_ms: u64) -> u64 {
        self.limits_suspended_ms.take_if(|suspended_ms| suspended_ms.end <= now_ms);
        if self.limits_suspended_ms.is_some() { SUSPENSION_CREDIT } else { 0 }
    }

    /// Why the next record should have died before there was credit for it.
    pub(super) fn missed_death(&self, head: &Head, later: &mut Later, now: Moment) -> Option<Cause> {
        let Head { offset, known, .. } = head;
        // Credit spares a record once. Otherwise one that consumers give back again and again would never expire.
        if known.was_delivered {
            return (known.expires_at_ms < now.wall_ms).then_some(Cause::Expired);
        }
        let since = Some(self.credit.since().unwrap_or(now)).filter(|since| *offset < since.end)?;
        if known.expires_at_ms <= since.wall_ms {
            return Some(Cause::Expired);
        }
        let length =
            Some(self.lookahead.length()).filter(|length| since.tells_length && self.is_too_long(*length))?;
        later.take_if(|(moment, _)| *moment != since);
        let (_, later) = *later.get_or_insert_with(|| (since, self.lookahead.length_from(since.end)));
        self.is_too_long(length.less(later)).then_some(Cause::Overflow)
    }

    /// Dead-letters expired and surplus records. Waits while a pull could still get them.
    pub(super) fn expire_and_drop_head(&mut self, context: &mut TurnContext<'_>) {
        self.drops_from_ms.take_if(|from_ms| *from_ms <= context.now_ms());
        let wall_ms = Moment::now(context).wall_ms;
        while self.has_room_for_deaths(context)
            && self.drops_from_ms.is_none()
            && (self.credit.count() == 0 || self.lookahead.waits_for_keys())
        {
            let expired = self.lookahead.oldest().find(|head| head.known.expires_at_ms < wall_ms);
            let surplus = || {
                let oldest =
                    self.lookahead.oldest().next().filter(|_| self.is_too_long(self.lookahead.length()));
                let first_surplus = self.lookahead.first_surplus();
                oldest.filter(|head| {
                    head.offset < first_surplus.min(self.lookahead.first_unread(Some(head.priority_level)))
                })
            };
            match expired.map(|head| (head, Cause::Expired)).or_else(|| Some((surplus()?, Cause::Overflow))) {
                Some((head, cause)) => self.dead_letter(head.offset, cause, "", context),
                None => return,
            }
        }
    }

    fn has_room_for_deaths(&self, context: &TurnContext<'_>) -> bool {
        context.locks_left > 0 && !(context.is_full && self.config.keeps_dead_letters)
    }

    /// Whether records below `end` may have expired or be surplus, and die as soon as scans and commits have caught up.
    pub(super) fn may_drop_below(&self, end: Offset, context: &TurnContext<'_>) -> bool {
        let lookahead = &self.lookahead;
        let could_deliver = self.credit.count() > 0 && !lookahead.is_held_up_by_keys();
        let is_stopped = self.scan_pause.is_some() || self.filter.stopped_at_ms.is_some();
        if could_deliver || is_stopped || !self.has_room_for_deaths(context) {
            return false;
        }

        let wall_ms = Moment::now(context).wall_ms;
        let is_due = lookahead.oldest().any(|head| head.offset < end && head.known.expires_at_ms < wall_ms)
            || self.is_too_long(lookahead.length().less(lookahead.length_from(end)));
        let is_unknown = lookahead.has_unread_head(end)
            || (lookahead.has_woken() && !self.is_asked())
            || (self.drops_head() && lookahead.first_uncounted() < end && self.needs_counting(context));
        let is_returning =
            context.applied < self.last_return || self.sorting.iter().any(|(_, offset)| *offset < end);
        is_due || is_unknown || is_returning
    }

    /// How many offsets below `end` wait for a consumer. Those that no scan has seen may have no record.
    pub(super) fn ready_count(&self, backlog: &QueueBacklog, end: Offset) -> u64 {
        let busy_count = backlog.parked_count() + backlog.dead_count() + self.taken.withheld_count();
        (backlog.count_below(end) + self.taken.returning_count).saturating_sub(busy_count)
    }

    pub(super) fn has_length_limit(&self) -> bool {
        self.config.ready_records_max.is_some() || self.config.bytes_max.is_some()
    }

    pub(super) fn drops_head(&self) -> bool {
        (!self.config.refuses_overflow || mq_types::planted!("refusing_queue_drops_head"))
            && self.has_length_limit()
    }

    fn is_too_long(&self, length: Length) -> bool {
        self.drops_head()
            && (self.config.ready_records_max.is_some_and(|max| length.count > max)
                || self.config.bytes_max.is_some_and(|max| length.value_bytes > max))
    }

    /// Whether the queue may be so near its limit that scans must count it.
    pub(super) fn needs_counting(&self, context: &TurnContext<'_>) -> bool {
        let is_near = |max: u64| self.ready_count(context.backlog(self.id), context.offsets.end) > max / 2;
        !context.is_full
            && (self.config.bytes_max.is_some() || self.config.ready_records_max.is_some_and(is_near))
    }

    /// Whether records below `end` are about to be counted that may push the oldest ones out.
    pub(super) fn awaits_counting(&self, end: Offset, context: &TurnContext<'_>) -> bool {
        let end = self.credit.since().map_or(end, |since| since.end.min(end));
        let uncounted_count = end - self.lookahead.first_uncounted().min(end);
        self.drops_head()
            && (1..=COUNTING_WAIT_OFFSETS_MAX).contains(&uncounted_count)
            && self.scan_pause.is_none()
            && context.locks_left > 0
            && self.needs_counting(context)
    }

    /// How many more records the queue takes; `None`: it refuses none. Records for which there is credit take no room.
    pub(super) fn room(&self, backlog: &QueueBacklog, next_offset: Offset) -> Option<u64> {
        let ready_count = self.config.refuses_overflow.then(|| self.ready_count(backlog, next_offset))?;
        let credit = if self.lookahead.is_held_up_by_keys() { 0 } else { self.credit.count() };
        let credit = if mq_types::planted!("credit_makes_no_room") { 0 } else { credit };
        let is_full = |max: u64| {
            let bytes = self.lookahead.length().value_bytes;
            bytes >= max
                && (max == 0 || ready_count > credit)
                && bytes - self.lookahead.first_bytes(credit) >= max
        };
        match self.config.bytes_max.is_some_and(is_full) {
            true => Some(credit.saturating_sub(ready_count)),
            false => self.config.ready_records_max.map(|max| (max + credit).saturating_sub(ready_count)),
        }
    }
}
