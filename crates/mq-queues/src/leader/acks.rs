//! Acks, and the changes that operators make: what becomes of records that were delivered, or never will be.
//!
//! An ack that comes after its lock has ended still counts, unless another consumer holds the record by then. So an ack
//! may be repeated, also at the next leader. Such an ack needs a token with a valid signature, and counts only for a record
//! that may have been delivered.

use super::context::TurnContext;
use super::kept_locks::time_left_ms;
use super::queue::Queue;
use super::taken::{Hold, Lock, Outcome, Owner, TakenRecord};
use crate::backlog::END;
use crate::failures::{Blame, attempts_left, count_failure};
use crate::isolation::{Company, Ending};
use mq_model::Feature;
use mq_model::api::Error;
use mq_model::queues::{
    Ack, Acknowledge, Cause, Change, DISCARD_HISTORY, Deferral, Discard, DiscardCause, DiscardRecords,
    Discards, LEASE_MS, OWN_FAILURES, Status, Token, Tokens, Verdict,
};
use mq_types::{Level, Offset};
use std::ops::Range;

/// [`Delivery::returns_count`]. An older replica would not count.
const RETURNS_COUNT: Feature = Feature { name: "the count of a record's returns", level: Level::SECOND };

/// How many characters of the reason for a rejection are kept.
const REASON_CHARS_MAX: usize = 200;
/// When a client should try again to cancel a record while the backlog is full, in ms.
const FULL_RETRY_MS: u32 = 5_000;

impl Queue {
    /// Carries out acks, and returns the tokens whose locks are lost.
    pub(super) fn acknowledge(&mut self, acks: &Acknowledge, context: &mut TurnContext<'_>) -> Tokens {
        let mut lost = Vec::new();
        for ack in &acks.acks {
            let reason = String::from_iter(ack.reason.chars().take(REASON_CHARS_MAX));
            let is_lost = |token: &Token| !self.acknowledge_one(*token, ack, &reason, context);
            lost.extend(ack.tokens.iter().copied().filter(is_lost));
        }
        Tokens { tokens: lost }
    }

    /// Returns whether the ack counts.
    fn acknowledge_one(
        &mut self,
        token: Token,
        ack: &Ack,
        reason: &str,
        context: &mut TurnContext<'_>,
    ) -> bool {
        let (backlog, offset, verdict) = (context.backlog(self.id), Offset(token.offset), ack.verdict());
        let taken = self.taken.get(offset).copied();
        let lock = match taken.as_ref().and_then(|taken| taken.lock()) {
            Some(lock) if lock.token == token || mq_types::planted!("stale_token_settles_anothers_lock") => {
                Some(*lock)
            }
            Some(_) => return false,
            None if !context.is_genuine(self.id, token) => return false,
            None if offset >= backlog.delivery_bound.max(self.inherited_bound).min(context.offsets.end) => {
                return false;
            }
            None if backlog.status(offset).is_none() => {
                if verdict == Verdict::Accept {
                    self.forget_discard(offset, context);
                }
                return verdict != Verdict::Renew;
            }
            None => {
                Some(Lock::new(token, Owner::Anonymous(None), 0)).filter(|lock| self.claim(*lock, context))
            }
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
                    let age_ms = context.now.wall_ms.saturating_sub(known.appended_at_ms);
                    self.totals.count_ack(age_ms.max(0).cast_unsigned());
                }
                self.change(offset, Change::Settle(()), context);
            }
            (Verdict::Reject, None) if status.is_some_and(|status| status.death.is_some()) => {}
            // The delivery has ended without failing, or this rejection is repeated after a redrive.
            (Verdict::Reject, None)
                if taken.is_none() && status.is_some_and(|it| it.attempts <= token.attempts) =>
            {
                return false;
            }
            // Dead-lettering the record would count it as discarded once more.
            (Verdict::Reject, None) if is_being_settled => {}
            (Verdict::Reject, _) => self.dead_letter(offset, Cause::Rejected, reason, context),
            (Verdict::Renew, Some(lock)) => {
                let expires_ms = context.now_ms() + u64::from(ack.delay_ms.unwrap_or(self.config.lock_ms));
                self.hold(offset, Hold::Locked(Lock { expires_ms, is_excused: false, ..lock }), context);
            }
            (Verdict::Renew, None) => return false,
            (Verdict::Release, Some(_)) if !ack.is_implied => self.release(token, ack.delay_ms, context),
            (Verdict::Release, Some(lock)) if token.term == context.term.0 => {
                self.fail_unanswered(lock, Ending::Departure, ack.delay_ms, context);
            }
            (Verdict::Release | Verdict::Return, Some(_)) => self.give_back(offset, context),
            (Verdict::Unsent, Some(_)) => {
                self.put_back(offset, backlog, false);
                self.credit.restore(1);
            }
            (Verdict::Release | Verdict::Return | Verdict::Unsent, None) => {}
        }
        true
    }

    /// Whether a worker may have a token for this record, which is not locked.
    fn takes_late_acks(&self, offset: Offset, status: &Status) -> bool {
        let outcome = self.taken.get(offset).and_then(TakenRecord::outcome);
        status.was_delivered
            || outcome.is_some_and(Outcome::takes_late_acks)
            || (offset < self.inherited_bound && status.due_ms.is_none())
            || mq_types::planted!("ack_without_a_delivery_counts")
    }

    pub(super) fn lock_of(&self, token: Token) -> Option<&Lock> {
        self.taken.get(Offset(token.offset))?.lock().filter(|lock| lock.token == token)
    }

    /// Takes over a lock of an earlier leader, unless its delivery has ended or another one goes on.
    pub(super) fn claim(&mut self, lock: Lock, context: &mut TurnContext<'_>) -> bool {
        let Token { attempts, term, .. } = lock.token;
        let offset = Offset(lock.token.offset);
        let status = context.backlog(self.id).status(offset);
        let is_free = self.taken.get(offset).is_none()
            || self.lock_of(lock.token).is_some_and(|it| matches!(it.owner, Owner::Anonymous(_)));
        let is_valid = is_free
            && context.is_genuine(self.id, lock.token)
            && term < context.term.0
            && offset < self.inherited_bound
            && status.is_some_and(|status| status.is_ready() && status.attempts == attempts);
        if is_valid {
            self.hold(offset, Hold::Locked(lock), context);
        }
        is_valid
    }

    /// Takes over the locks that earlier leaders have logged.
    pub(super) fn restore_locks(&mut self, context: &mut TurnContext<'_>) {
        for (offset, kept) in &context.backlog(self.id).kept_locks {
            let mut left_ms = time_left_ms(kept, context.now.wall_ms);
            if kept.has_consumer {
                // A consumer that does not name the lock has failed, or has never received the record.
                left_ms = left_ms.min(LEASE_MS);
            }

            let lock = Lock::new(kept.token, Owner::Anonymous(None), context.now_ms() + left_ms);
            if left_ms > 0 && self.claim(Lock { is_kept: true, is_excused: true, ..lock }, context) {
                self.keeper.changed.remove(offset);
                self.keeper.orphans.push(kept.token);
            } else {
                self.keeper.changed.insert(*offset);
            }
        }
    }

    /// Ends the delivery of a locked record without counting an attempt.
    pub(super) fn give_back(&mut self, offset: Offset, context: &mut TurnContext<'_>) {
        let counts_return = context.image.has(RETURNS_COUNT);
        let deferral = Deferral { was_delivered: true, counts_return, ..Deferral::default() };
        self.change(offset, Change::Defer(deferral), context);
    }

    /// Ends the deliveries whose locks have expired.
    pub(super) fn expire_locks(&mut self, context: &mut TurnContext<'_>) {
        self.count_held();
        for lock in self.taken.expired(context.now_ms()) {
            if lock.is_excused {
                self.give_back(Offset(lock.token.offset), context);
            } else {
                self.fail_unanswered(lock, Ending::Expiry, None, context);
            }
        }
    }

    /// Ends a delivery that the consumer has declared failed.
    fn release(&mut self, token: Token, delay_ms: Option<u32>, context: &mut TurnContext<'_>) {
        // An ack may be sent again after a leader change. Repeats of the last attempt have the same number, so the token
        // does not tell whether the earlier leader has counted this release already.
        let status = context.backlog(self.id).status(Offset(token.offset));
        let may_be_counted = token.term != context.term.0
            && attempts_left(token.attempts, self.config.attempts_max) == Some(0)
            && status.is_some_and(|status| status.failures.is_some());
        let blame = if may_be_counted { Blame::Shared { can_pause: false } } else { Blame::Own };
        self.fail(token, blame, delay_ms, context);
    }

    /// Ends a delivery that has got no verdict, for which another record may be to blame.
    pub(super) fn fail_unanswered(
        &mut self,
        lock: Lock,
        ending: Ending,
        delay_ms: Option<u32>,
        context: &mut TurnContext<'_>,
    ) {
        let blame = self.blame(lock, ending, context);
        self.fail(lock.token, blame, delay_ms, context);
    }

    fn blame(&mut self, lock: Lock, ending: Ending, context: &TurnContext<'_>) -> Blame {
        if self.delivers_check_backs || !context.image.has(OWN_FAILURES) {
            return Blame::Own;
        }
        // Only the earlier leader knew what the record was delivered with.
        if lock.token.term != context.term.0 {
            return Blame::Shared { can_pause: false };
        }
        if let Some(consumer) = self.consumers.owner_mut(lock.owner) {
            return consumer.witness.blame(lock.token, ending, &consumer.held, context.now_ms());
        }

        // A share consumer merges the batches of several brokers, none of which knows what the others have sent.
        // An expiry does not reveal the protocol, so it gets this care wherever the record would be lost.
        let may_be_merged = ending == Ending::Departure || !self.config.keeps_dead_letters;
        match (lock.company, context.partition_of_spread_topic()) {
            (Company::Isolated, Some(partition)) if may_be_merged => Blame::Possible { partition },
            (Company::Isolated, _) => Blame::Own,
            (Company::Alone, _) if !may_be_merged => Blame::Own,
            (Company::Alone | Company::Others, _) => Blame::Shared { can_pause: false },
        }
    }

    /// Counts the delivery of a locked record as failed. The record comes again after `delay_ms` or the queue's backoff.
    fn fail(&mut self, token: Token, blame: Blame, delay_ms: Option<u32>, context: &mut TurnContext<'_>) {
        let offset = Offset(token.offset);
        let status = context.backlog(self.id).status(offset).expect("a locked record is not settled");
        let Some(retry) = count_failure(status, blame, self.config.attempts_max) else {
            return self.dead_letter(offset, Cause::Exhausted, "", context);
        };

        let attempts = token.attempts.saturating_add(1);
        let delay_ms = delay_ms.map_or_else(|| self.config.backoff_ms(attempts), i64::from);
        let deferral = Deferral {
            has_failed: !retry.repeats_attempt,
            counts_return: retry.repeats_attempt,
            failures: retry.failures,
            ..self.deferral(offset, delay_ms.saturating_add(retry.stagger_ms.into()), context)
        };
        self.change(offset, Change::Defer(deferral), context);
    }

    /// How a delivered record comes again after this delay.
    fn deferral(&self, offset: Offset, delay_ms: i64, context: &TurnContext<'_>) -> Deferral {
        let known = self.taken.get(offset).and_then(|taken| taken.known);
        // Without its key, a parked record could be overtaken. One that is ready and unread holds up all later ones.
        let may_park = known.is_some() || !self.config.has_key_order;
        let due_ms = (delay_ms > 0 && may_park).then(|| context.now.wall_ms.saturating_add(delay_ms));
        let key = due_ms.and(known).map_or(0, |known| known.key);
        Deferral { due_ms, key, was_delivered: true, ..Deferral::default() }
    }

    /// Settles records by their offsets. Returns how many were not settled.
    pub(super) fn cancel(&mut self, offsets: &[u64], context: &mut TurnContext<'_>) -> Result<u64, Error> {
        let (backlog, end) = (context.backlog(self.id), context.offsets.end);
        let existing = offsets.iter().copied().map(Offset).filter(|offset| *offset < end);
        let open = Vec::from_iter(existing.filter_map(|offset| Some((offset, backlog.status(offset)?))));
        if context.is_full && open.iter().any(|(_, status)| status.is_ready()) {
            let problem =
                "the queue's backlog is full, and a ready record that is cancelled splits a run".to_owned();
            return Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS });
        }
        open.iter().for_each(|(offset, _)| self.change(*offset, Change::Settle(()), context));
        for offset in offsets.iter().copied().map(Offset).filter(|offset| *offset < end) {
            self.forget_discard(offset, context);
        }
        Ok(open.len() as u64)
    }

    /// Gives up a record that is not settled.
    pub(super) fn discard(&mut self, offset: Offset, cause: DiscardCause, context: &mut TurnContext<'_>) {
        self.totals.count_discards(cause, 1);
        let change = if context.image.has(DISCARD_HISTORY) {
            Change::Discard(Discard { cause: cause.into(), at_ms: context.now.wall_ms })
        } else {
            Change::Settle(())
        };
        self.change(offset, change, context);
    }

    /// Gives up those of these records that are still dead letters, and returns their number.
    pub(super) fn discard_dead(&mut self, which: &DiscardRecords, context: &mut TurnContext<'_>) -> u64 {
        let backlog = context.backlog(self.id);
        let mut count = 0;
        for offset in which.offsets.iter().copied().map(Offset) {
            let is_dead = backlog.status(offset).is_some_and(|status| status.death.is_some());
            if is_dead && self.taken.get(offset).is_none() {
                self.discard(offset, which.cause(), context);
                count += 1;
            }
        }
        count
    }

    /// Counts messages that a broker has discarded outside the engine.
    pub(super) fn count_discards(&mut self, discards: Discards, context: &mut TurnContext<'_>) {
        self.totals.count_discards(discards.cause(), discards.count);
        if context.image.has(DISCARD_HISTORY) {
            context.commands.count_discards(self.id, discards);
        }
    }

    /// Keeps a redrive from bringing this record back, if it was discarded.
    fn forget_discard(&self, offset: Offset, context: &mut TurnContext<'_>) {
        if !context.backlog(self.id).discards.restorable(&offset.alone()).is_empty() {
            context.commands.add(self.id, Change::Settle(()), offset.alone());
        }
    }

    pub(super) fn redrive(&mut self, mut offsets: Vec<u64>, context: &mut TurnContext<'_>) -> u64 {
        offsets.sort_unstable();
        offsets.dedup();
        let all = offsets.is_empty().then_some(Offset(0)..context.offsets.end);
        let named = offsets.into_iter().map(Offset).filter(|offset| *offset < END).map(Offset::alone);
        let mut count = 0;
        for run in named.chain(all) {
            for discarded in context.backlog(self.id).discards.restorable(&run) {
                count += discarded.end - discarded.start;
                context.commands.add(self.id, Change::Restore(()), discarded);
            }
            count += self.command(Change::Redrive(()), run, context);
        }
        count
    }

    /// Purges the records below `end`, and returns their number.
    pub(super) fn purge(&mut self, end: Offset, only_dead: bool, context: &mut TurnContext<'_>) -> u64 {
        let (mut from, mut count) = (Offset(0), 0);
        for (offset, taken) in self.taken.iter().take_while(|(offset, _)| *offset < end) {
            match taken.hold {
                Hold::Changing { outcome: Outcome::Ready { .. }, .. } => continue,
                // The record may be about to be parked. It is not counted, since most such records are about to end.
                Hold::Changing { .. } => {
                    context.commands.add(self.id, Change::Purge(only_dead), offset.alone());
                }
                Hold::Locked(_) => {}
            }
            count += self.command(Change::Purge(only_dead), from..offset, context);
            from = offset + 1;
        }
        let ahead =
            if mq_types::planted!("purge_takes_later_records") { self.proposed_bound } else { Offset(0) };
        count += self.command(Change::Purge(only_dead), from..end.max(ahead), context);
        self.paused_until = context.entry;
        count
    }

    /// Proposes a change without taking the records. Returns how many of them it would touch now.
    fn command(&self, change: Change, offsets: Range<Offset>, context: &mut TurnContext<'_>) -> u64 {
        let touched =
            context.backlog(self.id).within(offsets.clone()).filter(|(_, it)| it.is_touched_by(&change));
        let count = touched.map(|(run, _)| run.end - run.start).sum();
        context.commands.add(self.id, change, offsets);
        count
    }

    pub(super) fn restart(&mut self, from: Offset, context: &mut TurnContext<'_>) -> Result<(), Error> {
        if self.taken.len() > 0 || self.consumers.subscribers_count > 0 {
            return Err(Error::QueueInUse { group: self.name.clone() });
        }
        if !(context.offsets.start..=context.offsets.end).contains(&from) {
            let Range { start: log_start, end: high_watermark } = context.offsets;
            return Err(Error::OffsetOutOfRange { asked: from.0.cast_signed(), log_start, high_watermark });
        }
        context.commands.add_for_queue(self.id, Change::Restart(from.0));
        self.inherited_bound = self.inherited_bound.max(self.proposed_bound.min(context.offsets.end));
        self.paused_until = context.entry;
        Ok(())
    }
}
