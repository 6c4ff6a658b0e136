//! Acks, and the changes that operators make: what becomes of records that were delivered, or never will be.
//!
//! An ack that comes after its lock has ended still counts, unless another consumer holds the record by then. So an ack
//! may be repeated, also at the next leader. The token of such an ack cannot be checked, so it counts only for a record
//! that may have been delivered.

use super::Surroundings;
use super::queue::Queue;
use super::taken::{Hold, Lock, Outcome, TakenRecord};
use crate::api::Error;
use crate::queues::backlog::{END, Status};
use crate::queues::order::{Change, Deferral};
use crate::queues::{Ack, Acknowledge, Cause, RETURNS_COUNT, Token, Tokens, Verdict};
use mq_types::Offset;
use std::ops::Range;

/// How many characters of the reason for a rejection are kept.
const REASON_CHARS_MAX: usize = 200;
/// When a client should try again to cancel a record while the backlog is full, in ms.
const FULL_RETRY_MS: u32 = 5_000;

impl Queue {
    /// Carries out acks, and returns the tokens whose locks are lost.
    pub(super) fn acknowledge(&mut self, acks: &Acknowledge, around: &mut Surroundings<'_>) -> Tokens {
        let mut lost = Vec::new();
        for ack in &acks.acks {
            let reason = String::from_iter(ack.reason.chars().take(REASON_CHARS_MAX));
            lost.extend(
                ack.tokens.iter().filter(|token| !self.acknowledge_one(**token, ack, &reason, around)),
            );
        }
        Tokens { tokens: lost }
    }

    /// Returns whether the ack counts.
    fn acknowledge_one(
        &mut self,
        token: Token,
        ack: &Ack,
        reason: &str,
        around: &mut Surroundings<'_>,
    ) -> bool {
        let (backlog, offset, verdict) = (around.backlog(self.id), token.offset, ack.verdict());
        let taken = self.taken.get(offset).copied();
        let lock = match taken.as_ref().and_then(|taken| taken.lock()) {
            Some(lock) if lock.token == token || mq_types::planted!("stale_token_settles_anothers_lock") => {
                Some(*lock)
            }
            Some(lock) if mq_types::planted!("secret_not_compared") && lock.token.number == token.number => {
                Some(*lock)
            }
            Some(_) => return false,
            None if offset >= backlog.mark.max(self.inherited_mark).min(around.offsets.end) => return false,
            None if backlog.status(offset).is_none() => return verdict != Verdict::Renew,
            None => Some(Lock::new(token, 0, 0)).filter(|lock| self.claim(*lock, around)),
        };
        let status = lock.is_none().then(|| backlog.status(offset)).flatten();
        let is_being_settled = taken.as_ref().and_then(TakenRecord::outcome) == Some(Outcome::Settled);
        match (verdict, lock) {
            (Verdict::Accept | Verdict::Reject, None)
                if status.is_some_and(|status| !self.takes_late_acks(offset, status)) =>
            {
                return false;
            }
            (Verdict::Accept, _) => {
                if let Some(known) = taken.and_then(|taken| taken.known).filter(|_| lock.is_some()) {
                    let age_ms = around.turn.now.wall_ms.saturating_sub(known.appended_at_ms);
                    self.totals.count_ack(age_ms.max(0).cast_unsigned());
                }
                self.change(offset, Change::Settle(()), around);
            }
            (Verdict::Reject, None) if status.is_some_and(|status| status.death.is_some()) => {}
            // The delivery has ended without failing, or this rejection is repeated after a redrive.
            (Verdict::Reject, None)
                if taken.is_none() && status.is_some_and(|it| it.attempts <= token.attempts) =>
            {
                return false;
            }
            // Burying the record would count it as discarded once more.
            (Verdict::Reject, None) if is_being_settled => self.change(offset, Change::Settle(()), around),
            (Verdict::Reject, _) => self.bury(offset, Cause::Rejected, reason, around),
            (Verdict::Renew, Some(lock)) => {
                let expires_ms = around.now_ms() + u64::from(ack.delay_ms.unwrap_or(self.config.lock_ms));
                self.hold(offset, Hold::Locked(Lock { expires_ms, is_excused: false, ..lock }), around);
            }
            (Verdict::Renew, None) => return false,
            (Verdict::Release, Some(_)) if !ack.is_implied || token.term == around.term.0 => {
                self.fail(token, ack.delay_ms, around);
            }
            (Verdict::Release | Verdict::Return, Some(_)) => self.give_back(offset, around),
            (Verdict::Unsent, Some(_)) => {
                self.put_back(offset, backlog, false);
                self.credit.restore(1);
            }
            (Verdict::Release | Verdict::Return | Verdict::Unsent, None) => {}
        }
        true
    }

    /// Whether a worker may have a token for this record, which is not locked.
    fn takes_late_acks(&self, offset: u64, status: &Status) -> bool {
        let outcome = self.taken.get(offset).and_then(TakenRecord::outcome);
        status.was_delivered
            || outcome.is_some_and(Outcome::takes_late_acks)
            || (offset < self.inherited_mark && status.due_ms.is_none())
            || mq_types::planted!("ack_without_a_delivery_counts")
    }

    pub(super) fn lock_of(&self, token: Token) -> Option<&Lock> {
        self.taken.get(token.offset)?.lock().filter(|lock| lock.token == token)
    }

    /// Takes over a lock of an earlier leader, unless its delivery has ended or another one goes on.
    pub(super) fn claim(&mut self, lock: Lock, around: &mut Surroundings<'_>) -> bool {
        let Token { offset, attempts, term, .. } = lock.token;
        let status = around.backlog(self.id).status(offset);
        let is_free =
            self.taken.get(offset).is_none_or(|_| self.lock_of(lock.token).is_some_and(|it| it.seat == 0));
        let is_valid = is_free
            && term < around.term.0
            && offset < self.inherited_mark
            && status.is_some_and(|status| status.is_ready() && status.attempts == attempts);
        if is_valid {
            self.hold(offset, Hold::Locked(lock), around);
        }
        is_valid
    }

    /// Ends the delivery of a locked record without counting an attempt.
    pub(super) fn give_back(&mut self, offset: u64, around: &mut Surroundings<'_>) {
        let counts_return = around.turn.image.has(RETURNS_COUNT);
        let deferral = Deferral { was_delivered: true, counts_return, ..Deferral::default() };
        self.change(offset, Change::Defer(deferral), around);
    }

    /// Counts the delivery of a locked record as failed. It comes again after `delay_ms`, or after the queue's backoff.
    pub(super) fn fail(&mut self, token: Token, delay_ms: Option<u32>, around: &mut Surroundings<'_>) {
        let attempts = token.attempts.saturating_add(1);
        if self.config.attempts_max.is_some_and(|max| attempts >= max) {
            return self.bury(token.offset, Cause::Exhausted, "", around);
        }
        let known = self.taken.get(token.offset).and_then(|taken| taken.known);
        // Without its key, a parked record could be overtaken. One that is ready and unread holds up all later ones.
        let may_park = known.is_some() || !self.config.has_key_order;
        let delay_ms = delay_ms.map_or_else(|| self.config.backoff_ms(attempts), i64::from);
        let due_ms = (delay_ms > 0 && may_park).then(|| around.turn.now.wall_ms.saturating_add(delay_ms));
        let key = due_ms.and(known).map_or(0, |known| known.key);
        let deferral = Deferral { due_ms, key, was_delivered: true, has_failed: true, counts_return: false };
        self.change(token.offset, Change::Defer(deferral), around);
    }

    /// Settles records by their offsets. Returns how many were not settled.
    pub(super) fn cancel(&mut self, offsets: &[u64], around: &mut Surroundings<'_>) -> Result<u64, Error> {
        let (backlog, end) = (around.backlog(self.id), around.offsets.end);
        let open = Vec::from_iter(
            offsets.iter().filter_map(|at| Some((*at, backlog.status(*at).filter(|_| *at < end)?))),
        );
        if around.is_full && open.iter().any(|(_, status)| status.is_ready()) {
            let problem =
                "the queue's backlog is full, and a ready record that is cancelled splits a run".to_owned();
            return Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS });
        }
        open.iter().for_each(|(offset, _)| self.change(*offset, Change::Settle(()), around));
        Ok(open.len() as u64)
    }

    pub(super) fn redrive(&mut self, mut offsets: Vec<u64>, around: &mut Surroundings<'_>) -> u64 {
        offsets.sort_unstable();
        offsets.dedup();
        let all = offsets.is_empty().then_some(0..around.offsets.end);
        let named = offsets.into_iter().filter(|offset| *offset < END).map(|offset| offset..offset + 1);
        named.chain(all).map(|run| self.order(Change::Redrive(()), run, around)).sum()
    }

    pub(super) fn purge(&mut self, only_dead: bool, around: &mut Surroundings<'_>) -> u64 {
        let (mut from, mut count) = (0, 0);
        for (offset, taken) in self.taken.iter() {
            match taken.hold {
                Hold::Changing { outcome: Outcome::Ready { .. }, .. } => continue,
                // The record may be about to be parked. It is not counted, since most such records are about to end.
                Hold::Changing { .. } => {
                    around.orders.add(self.id, Change::Purge(only_dead), offset..offset + 1);
                }
                Hold::Locked(_) => {}
            }
            count += self.order(Change::Purge(only_dead), from..offset, around);
            from = offset + 1;
        }
        let ahead = if mq_types::planted!("purge_takes_later_records") { self.ordered_mark } else { 0 };
        count += self.order(Change::Purge(only_dead), from..around.offsets.end.max(ahead), around);
        self.paused_until = around.entry;
        count
    }

    /// Orders a change without taking the records. Returns how many of them it would touch now.
    fn order(&self, change: Change, offsets: Range<u64>, around: &mut Surroundings<'_>) -> u64 {
        let touched =
            around.backlog(self.id).within(offsets.clone()).filter(|(_, it)| it.is_touched_by(&change));
        let count = touched.map(|(run, _)| run.end - run.start).sum();
        around.orders.add(self.id, change, offsets);
        count
    }

    pub(super) fn restart(&mut self, from: u64, around: &mut Surroundings<'_>) -> Result<(), Error> {
        if self.taken.len() > 0 || self.consumers.subscribers_count > 0 {
            return Err(Error::QueueInUse { group: self.name.clone() });
        }
        if !(around.offsets.start..=around.offsets.end).contains(&from) {
            let (log_start, high_watermark) = (Offset(around.offsets.start), Offset(around.offsets.end));
            return Err(Error::OffsetOutOfRange { asked: from.cast_signed(), log_start, high_watermark });
        }
        around.orders.add(self.id, Change::Restart(from), 0..0);
        self.inherited_mark = self.inherited_mark.max(self.ordered_mark.min(around.offsets.end));
        self.paused_until = around.entry;
        Ok(())
    }
}
