//! Acks, and the changes that operators make: what becomes of records that were delivered, or never will be.
//!
//! An ack that comes after its lock has ended still counts, unless another consumer holds the record by then. So an ack
//! may be repeated, also at the next leader. Such an ack needs a token with a valid signature, and counts only for a record
//! that may have been delivered.

use super::consumers::Departure;
use super::context::TurnContext;
use super::queue::Queue;
use super::taken::{Hold, Lock, Outcome, Owner, TakenRecord};
use crate::backlog::END;
use crate::failures::{Failure, count_failure, further_attempt, is_last_attempt};
use crate::isolation::{Isolation, Stagger};
use mq_model::api::Error;
use mq_model::queues::{
    Ack, Acknowledge, Cause, Change, Deferral, Discard, DiscardCause, DiscardRecords, Discards, Ending,
    JobState, LossCause, Status, Token, Tokens, Verdict,
};
use mq_types::Offset;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// How many characters of the reason for a rejection or a release are kept.
const REASON_CHARS_MAX: usize = 200;
/// When a client should try again to cancel a record while the backlog is full, in ms.
const FULL_RETRY_MS: u32 = 5_000;
/// The end of the year 9999, in ms since the Unix epoch. The API's timestamps cannot show a later due time.
const DUE_MS_MAX: i64 = 253_402_300_799_999;
/// The reasons of dead letters whose last attempt has ended without a verdict.
const TIMED_OUT: &str = "the consumer did not answer before its lock expired";
pub(super) const DISCONNECTED: &str = "the consumer disconnected without answering";

impl Queue {
    /// Carries out acks, and returns the tokens whose locks are lost.
    pub(super) fn acknowledge(&mut self, acks: &Acknowledge, context: &mut TurnContext<'_>) -> Tokens {
        let mut lost = Vec::new();
        for ack in &acks.acks {
            let reason = String::from_iter(ack.reason.chars().take(REASON_CHARS_MAX));
            let results =
                BTreeMap::from_iter(ack.results.iter().map(|result| (result.token, result.value.as_slice())));
            let is_lost = |token: &Token| {
                !self.acknowledge_one(*token, ack, (&reason, results.get(token).copied()), context)
            };
            lost.extend(ack.tokens.iter().copied().filter(is_lost));
        }
        Tokens { tokens: lost }
    }

    /// Returns whether the ack counts.
    fn acknowledge_one(
        &mut self,
        token: Token,
        ack: &Ack,
        (reason, result): (&str, Option<&[u8]>),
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
        if let Some(lock) = &lock
            && matches!(verdict, Verdict::Release | Verdict::Return | Verdict::Postpone)
        {
            self.note_last_holder(lock);
        }

        let is_being_settled = taken.as_ref().and_then(TakenRecord::outcome) == Some(Outcome::Settled);
        match (verdict, lock) {
            (Verdict::Accept | Verdict::Reject, None)
                if status.is_some_and(|status| !self.takes_late_acks(offset, status)) =>
            {
                return false;
            }
            (Verdict::Accept, _) => self.accept(offset, lock, result, context),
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
            (Verdict::Release, Some(_)) if !ack.is_implied => self.release(token, ack, reason, context),
            (Verdict::Release, Some(lock)) if token.term == context.term.0 => {
                self.fail_unanswered(lock, ack.delay_ms, DISCONNECTED, context);
            }
            (Verdict::Release | Verdict::Return, Some(_)) => self.give_back(offset, context),
            (Verdict::Postpone, Some(_)) => self.postpone(offset, ack.postpone_ms, context),
            (Verdict::Unsent, Some(_)) => {
                self.put_back(offset, backlog, false);
                self.credit.restore(1);
            }
            (Verdict::Release | Verdict::Return | Verdict::Postpone | Verdict::Unsent, None) => {}
        }
        true
    }

    /// Settles a record that is done. Without a lock, the ack is a late one.
    fn accept(
        &mut self,
        offset: Offset,
        lock: Option<Lock>,
        result: Option<&[u8]>,
        context: &mut TurnContext<'_>,
    ) {
        if let Some(lock) = lock {
            self.isolation.has_success |= lock.is_suspect;
            if let Some(known) = self.taken.get(offset).and_then(|taken| taken.known) {
                let age_ms = context.now.wall_ms.saturating_sub(known.appended_at_ms);
                self.totals.count_ack(age_ms.max(0).cast_unsigned());
            }
        }
        if context.may_keep_outcome(offset) {
            context.results_bytes += result.map_or(0, <[u8]>::len);
        }
        self.finish(offset, || Ending::success(result), context);
    }

    /// Parks a locked record without counting an attempt.
    fn postpone(&mut self, offset: Offset, delay_ms: u64, context: &mut TurnContext<'_>) {
        let delay_ms =
            DUE_MS_MAX.saturating_sub(context.now.wall_ms).min(delay_ms.try_into().unwrap_or(i64::MAX));
        let delay_ms = if mq_types::planted!("postponement_ignored") { 0 } else { delay_ms };
        let deferral = Deferral {
            counts_return: true,
            has_failed: mq_types::planted!("postponement_counts_an_attempt"),
            ..self.deferral_by(offset, delay_ms, context)
        };
        self.change(offset, Change::Defer(deferral), context);
    }

    /// Notes who should not get a record again. A single consumer has no alternative.
    fn note_last_holder(&mut self, lock: &Lock) {
        if let Some(consumer) = self.consumers.owner(lock.owner)
            && !self.config.has_single_consumer
        {
            self.retries.note(Offset(lock.token.offset), consumer.identity(), consumer.dispatcher);
        }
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

    /// Takes over a lock without an owner, or one of an earlier leader unless its delivery has ended or another has begun.
    pub(super) fn claim(&mut self, lock: Lock, context: &mut TurnContext<'_>) -> bool {
        let Token { attempts, term, .. } = lock.token;
        let offset = Offset(lock.token.offset);
        let status = context.backlog(self.id).status(offset);
        let is_unowned = self.lock_of(lock.token).is_some_and(|it| matches!(it.owner, Owner::Anonymous(_)));
        let is_inherited = self.taken.get(offset).is_none()
            && !self.claimed.contains(&offset)
            && context.is_genuine(self.id, lock.token)
            && term < context.term.0
            && offset < self.inherited_bound
            && status.is_some_and(|status| status.is_ready() && status.attempts == attempts);

        let is_valid = is_unowned || is_inherited;
        if is_inherited {
            self.claimed.insert(offset.alone());
        }
        if is_valid {
            let taken_at_ms = self.lock_of(lock.token).and_then(|known| known.taken_at_ms);
            self.hold(offset, Hold::Locked(Lock { taken_at_ms, ..lock }), context);
        }
        is_valid
    }

    /// Ends the locks of these records, or all locks, for an operator. Returns their number.
    pub(super) fn release_locks(&mut self, offsets: &[u64], context: &mut TurnContext<'_>) -> u64 {
        let named = BTreeSet::from_iter(offsets);
        let is_named = |lock: &Lock| named.is_empty() || named.contains(&lock.token.offset);
        let released = Vec::from_iter(self.taken.locks().copied().filter(is_named));
        for lock in &released {
            if !mq_types::planted!("released_lock_not_reported") {
                self.consumers.note_loss(lock, LossCause::Other);
            }
            self.note_last_holder(lock);
            self.give_back(Offset(lock.token.offset), context);
            self.paused_until = context.entry;
        }
        released.len() as u64
    }

    /// Ends the delivery of a locked record without counting an attempt.
    pub(super) fn give_back(&mut self, offset: Offset, context: &mut TurnContext<'_>) {
        let deferral = Deferral { was_delivered: true, counts_return: true, ..Deferral::default() };
        self.change(offset, Change::Defer(deferral), context);
    }

    /// Ends the deliveries whose locks have expired.
    pub(super) fn expire_locks(&mut self, context: &mut TurnContext<'_>) {
        self.count_held();
        for lock in self.taken.expired(context.now_ms()) {
            self.consumers.note_loss(&lock, LossCause::TimedOut);
            self.note_last_holder(&lock);

            let detached_by = self.consumers.owner(lock.owner).and_then(|consumer| consumer.detached_by);
            if lock.is_excused || detached_by == Some(Departure::Interruption) {
                self.give_back(Offset(lock.token.offset), context);
            } else {
                self.fail_unanswered(lock, None, TIMED_OUT, context);
            }
        }
    }

    /// Ends a delivery that the consumer has declared failed.
    fn release(&mut self, token: Token, ack: &Ack, reason: &str, context: &mut TurnContext<'_>) {
        let delay_ms = ack.delay_ms;

        // An ack may be sent again after a leader change. Further attempts all have the same number, so the token does not
        // tell whether the earlier leader has counted this release already.
        let status = context.backlog(self.id).status(Offset(token.offset));
        let is_suspect = status.is_some_and(|status| further_attempt(status, self.config.attempts_max) > 0);
        if is_suspect && token.term != context.term.0 {
            let deferral = Deferral { counts_return: true, ..self.deferral(token, delay_ms, context) };
            return self.change(Offset(token.offset), Change::Defer(deferral), context);
        }
        self.fail(token, Failure::Own, delay_ms, reason, context);
    }

    /// Ends a delivery that has got no verdict, perhaps because of another record.
    pub(super) fn fail_unanswered(
        &mut self,
        lock: Lock,
        delay_ms: Option<u32>,
        reason: &str,
        context: &mut TurnContext<'_>,
    ) {
        let offset = Offset(lock.token.offset);
        let mut is_behind = false;
        let is_alone = if let Some(consumer) = self.consumers.owner_mut(lock.owner) {
            is_behind = consumer.held.first().is_some_and(|oldest| oldest.start < offset);
            let shared_up_to_lock = std::mem::replace(&mut consumer.shared_up_to_lock, *context.last_lock);
            consumer.held_count == 1 && !consumer.has_other_records && lock.token.number > shared_up_to_lock
        } else {
            // A share consumer, whose queue keeps no dead letters, merges the batches of several brokers.
            let may_be_merged = !self.config.keeps_dead_letters && context.is_topic_spread();
            if may_be_merged && is_last_attempt(lock.token.attempts, self.config.attempts_max) {
                self.stagger = Some(Stagger::default());
            }
            lock.is_alone && !may_be_merged
        };

        // Only the leader that has delivered a record knows what it was delivered with.
        let is_own = (is_alone && lock.token.term == context.term.0) || self.delivers_check_backs;
        let failure = if is_own { Failure::Own } else { Failure::Shared { is_behind } };
        self.fail(lock.token, failure, delay_ms, reason, context);
    }

    /// Counts the delivery of a locked record as failed. `reason` is kept if the record becomes a dead letter.
    fn fail(
        &mut self,
        token: Token,
        failure: Failure,
        delay_ms: Option<u32>,
        reason: &str,
        context: &mut TurnContext<'_>,
    ) {
        let offset = Offset(token.offset);
        let status = context.backlog(self.id).status(offset).expect("a locked record is not settled");
        let is_last = is_last_attempt(status.attempts, self.config.attempts_max);
        if is_last {
            self.isolation = Isolation::default();
        }
        let Some(failures) = count_failure(status, failure, self.config.attempts_max) else {
            return self.dead_letter(offset, Cause::Exhausted, reason, context);
        };

        let has_shared = status.failures.is_some() || failures.shared_count > 0;
        assert!(has_shared || !is_last, "only a shared failure earns a further attempt");
        let deferral = Deferral {
            has_failed: !is_last,
            counts_return: is_last,
            failures: has_shared.then_some(failures),
            ..self.deferral(token, delay_ms, context)
        };
        self.change(offset, Change::Defer(deferral), context);
    }

    /// How a failed record comes again, after `delay_ms` or the queue's backoff.
    fn deferral(&self, token: Token, delay_ms: Option<u32>, context: &TurnContext<'_>) -> Deferral {
        let delay_ms =
            delay_ms.map_or_else(|| self.config.backoff_ms(token.attempts.saturating_add(1)), i64::from);
        self.deferral_by(Offset(token.offset), delay_ms, context)
    }

    /// How a locked record comes again after this time.
    fn deferral_by(&self, offset: Offset, delay_ms: i64, context: &TurnContext<'_>) -> Deferral {
        let known = self.taken.get(offset).and_then(|taken| taken.known);
        // Without its key, a parked record could be overtaken. One that is ready and unread holds up all later ones.
        let may_park = known.is_some() || !self.config.has_key_order;
        let due_ms = (delay_ms > 0 && may_park).then(|| context.now.wall_ms.saturating_add(delay_ms));
        let key = due_ms.and(known).map_or(0, |known| self.parked_key(known.key));
        Deferral { due_ms, key, was_delivered: true, ..Deferral::default() }
    }

    /// Settles records by their offsets. Returns how many were not settled.
    pub(super) fn cancel(&mut self, offsets: &[u64], context: &mut TurnContext<'_>) -> Result<u64, Error> {
        let (backlog, end) = (context.backlog(self.id), context.offsets.end);
        let existing = offsets.iter().copied().map(Offset).filter(|offset| *offset < end);
        let open = Vec::from_iter(existing.filter_map(|offset| Some((offset, backlog.status(offset)?))));
        open.iter().try_for_each(|(_, status)| check_cancellable(status, context))?;
        for (offset, _) in &open {
            self.note_cancelled(*offset);
            self.finish(*offset, || Ending::of(JobState::Cancelled), context);
        }
        for offset in offsets.iter().copied().map(Offset).filter(|offset| *offset < end) {
            self.forget_discard(offset, context);
        }
        Ok(open.len() as u64)
    }

    /// Cancels a job that is not settled.
    pub(super) fn cancel_job(&mut self, offset: Offset, context: &mut TurnContext<'_>) -> Result<(), Error> {
        context
            .backlog(self.id)
            .status(offset)
            .map_or(Ok(()), |status| check_cancellable(status, context))?;
        self.note_cancelled(offset);
        self.finish(offset, || Ending::of(JobState::Cancelled), context);
        Ok(())
    }

    fn note_cancelled(&mut self, offset: Offset) {
        if let Some(lock) = self.taken.get(offset).and_then(TakenRecord::lock) {
            self.consumers.note_loss(lock, LossCause::Cancelled);
        }
    }

    /// Gives up a record that is not settled.
    pub(super) fn discard(&mut self, offset: Offset, cause: DiscardCause, context: &mut TurnContext<'_>) {
        self.totals.count_discards(cause, 1);
        let change = Change::Discard(Discard { cause: cause.into(), at_ms: context.now.wall_ms });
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
        context.commands.count_discards(self.id, discards);
    }

    /// Keeps a redrive from bringing this record back, if it was discarded.
    fn forget_discard(&self, offset: Offset, context: &mut TurnContext<'_>) {
        if !context.backlog(self.id).discards.restorable(&offset.alone()).is_empty() {
            context.commands.add(self.id, Change::Settle(()), offset.alone());
        }
    }

    /// Redrives these records, and returns the number of those that were dead or discarded.
    pub(super) fn redrive_named(&self, mut offsets: Vec<u64>, context: &mut TurnContext<'_>) -> u64 {
        offsets.sort_unstable();
        offsets.dedup();
        let named = offsets.into_iter().map(Offset).filter(|offset| *offset < END);
        named.map(|offset| self.redrive(offset.alone(), context)).sum()
    }

    pub(super) fn redrive(&self, offsets: Range<Offset>, context: &mut TurnContext<'_>) -> u64 {
        let mut count = 0;
        for discarded in context.backlog(self.id).discards.restorable(&offsets) {
            count += discarded.end - discarded.start;
            context.commands.add(self.id, Change::Restore(()), discarded);
        }
        count + self.command(Change::Redrive(()), offsets, context)
    }

    /// Purges these records, and returns their number.
    pub(super) fn purge(
        &mut self,
        offsets: Range<Offset>,
        only_dead: bool,
        context: &mut TurnContext<'_>,
    ) -> u64 {
        let Range { start: mut from, end } = offsets;
        let mut count = 0;
        for (offset, taken) in self.taken.within(offsets) {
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

fn check_cancellable(status: &Status, context: &TurnContext<'_>) -> Result<(), Error> {
    if context.is_full && status.is_ready() {
        let problem =
            "the queue's backlog is full, and a ready record that is cancelled splits a run".to_owned();
        return Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS });
    }
    Ok(())
}
