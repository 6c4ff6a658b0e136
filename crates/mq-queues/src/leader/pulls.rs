//! Pulls: who waits for records, and how many each gets.

use super::consumers::{CreditAbove, Receivers};
use super::context::{PREPARATION_MS_MAX, TurnContext};
use super::credit::Moment;
use super::deliveries::{deliver, deliverable_count, raise_delivery_bound};
use super::leases;
use super::queue::Queue;
use super::waiting_pulls::{Rank, WaitingPull};
use crate::backlog::QueueBacklog;
use mq_model::api::{Error, RequestId};
use mq_model::queues::{
    Borrow, ConsumerId, IDLE_WAIT_MS_MAX, Loan, PULL_WAIT_MS_MAX, PrefetchChange, Presence, Pull, Pulled,
    Reply, Role,
};
use mq_types::{BrokerId, Index};

/// How many pulls without a consumer may wait. Their clients may have gone, so the oldest is answered to make room.
const WAITING_PULLS_MAX_COUNT: usize = 4_096;
/// The most records of one reply.
const PULL_RECORDS_MAX_COUNT: u32 = 8_192;
/// A full backlog with one parked or dead record for each so many of its bytes gets no more: records that were never
/// delivered wait.
const BYTES_PER_FAILED_MIN: u64 = 128;

/// The part of its presence that a waiting pull keeps. See [`WaitingPull`] for the fields.
#[derive(Clone, Copy)]
struct Caller {
    consumer: Option<ConsumerId>,
    is_of_holder: bool,
    has_local_rival: bool,
}

impl Queue {
    /// Takes a pull. Returns its reply if that has to wait for commands: the consumer has left.
    pub(super) fn pull(
        &mut self,
        id: RequestId,
        mut pull: Pull,
        context: &mut TurnContext<'_>,
    ) -> Result<Option<Reply>, Error> {
        self.filter.check(&pull)?;
        if pull.lock_ms == 0 {
            pull.lock_ms = self.config.lock_ms;
        }

        let consumer = pull.presence.as_ref().map(|presence| presence.consumer);
        let role = pull.presence.as_ref().map(Presence::role);
        let has_session = pull.presence.as_ref().is_some_and(|presence| presence.session.is_some());
        let has_local_rival = pull.presence.as_ref().is_some_and(|presence| presence.rival_credit > 0);
        let is_heard = pull.presence.take().map_or(Ok(true), |it| leases::renew(self, it, &pull, context))?;
        self.used_at_ms = context.now_ms();
        // A session that ends must first make itself known, or its restored locks would wait for it.
        if role == Some(Role::Gone) && (is_heard || !has_session) {
            return Ok(Some(Reply::Pulled(self.nothing(context))));
        }
        let heard = consumer.filter(|_| is_heard).and_then(|id| self.consumers.all.get_mut(&id));
        if let Some(heard) = heard.filter(|heard| !heard.losses.is_empty()) {
            let lost = heard.losses.report();
            context.reply(id, Reply::Pulled(Pulled { lost, is_inconclusive: true, ..self.nothing(context) }));
            return Ok(None);
        }

        let known = consumer.and_then(|id| self.consumers.all.get(&id));
        let is_detached = consumer.is_some() && known.is_none_or(|known| known.detached_by.is_some());
        let is_outdated = known.zip(pull.prefetch).is_some_and(|(known, own)| known.has_replaced(&own));
        if !is_heard || is_detached || is_outdated || (pull.records_max, pull.wait_ms) == (0, 0) {
            let is_throttled = self.is_throttled(context);
            let pulled = Pulled { is_unknown: !is_heard, is_throttled, ..self.nothing(context) };
            context.reply(id, Reply::Pulled(pulled));
            return Ok(None);
        }

        let is_of_holder =
            role == Some(Role::Holder) && known.is_some_and(|known| known.dispatcher.is_none());
        self.add_waiting(id, &pull, Caller { consumer, is_of_holder, has_local_rival }, context);
        Ok(None)
    }

    fn add_waiting(&mut self, id: RequestId, pull: &Pull, caller: Caller, context: &mut TurnContext<'_>) {
        let Caller { consumer, is_of_holder, has_local_rival } = caller;
        let known = consumer.and_then(|id| self.consumers.all.get(&id));
        let priority = known.map_or(0, |known| known.priority);
        let is_idle = known.is_some_and(|known| known.held_count == 0);
        let wait_ms = pull.wait_ms.min(if is_idle { IDLE_WAIT_MS_MAX } else { PULL_WAIT_MS_MAX });
        if self.pulls.len() >= WAITING_PULLS_MAX_COUNT + self.consumers.all.len() {
            self.end_pull(None, context);
        }
        let (records_max, prefetch) =
            (pull.records_max.min(PULL_RECORDS_MAX_COUNT), pull.prefetch.unwrap_or_default());
        let credit = prefetch.records.min(PULL_RECORDS_MAX_COUNT.into()).max(records_max.into());
        match consumer {
            Some(consumer) => {
                self.consumers.set_asked(consumer, records_max);
                self.consumers.prolong_lease(consumer, wait_ms.saturating_sub(PULL_WAIT_MS_MAX).into());
            }
            None if records_max > 0 => self.credit.caller_came(),
            None => {}
        }
        let last_return =
            if mq_types::planted!("returned_record_overtaken") { Index(0) } else { self.last_return };

        if records_max > 0 && (consumer.is_none() || is_of_holder) {
            self.pollers.note_poll(context.now_ms());
        }
        let of_locks = self.taken.locks().filter_map(|lock| lock.label);
        let used = of_locks.chain(self.pulls.iter().filter_map(|waiting| waiting.label));
        let label = self.pollers.id_of(&pull.label, self.taken.len() + self.pulls.len(), used);

        self.pulls.add(WaitingPull {
            id,
            consumer,
            label,
            priority,
            is_of_holder,
            has_local_rival,
            revision: prefetch.revision,
            records_max,
            anonymous_credit: if consumer.is_none() { credit } else { 0 },
            bytes_max: pull.bytes_max,
            lock_ms: pull.lock_ms,
            keeps_locks: pull.keeps_locks,
            is_whole_batch: pull.is_whole_batch,
            broker: pull.broker.filter(|_| consumer.is_none()).map(BrokerId),
            deadline_ms: context.now_ms() + u64::from(wait_ms),
            arrival_end: context.offsets.end,
            last_return,
        });
    }

    /// Answers the oldest pull of this consumer, or of none, without records.
    pub(super) fn end_pull(&mut self, consumer: Option<ConsumerId>, context: &mut TurnContext<'_>) {
        if let Some(rank) = self.pulls.oldest_of(consumer) {
            self.answer(rank, self.nothing(context), context);
        }
    }

    pub(super) fn end_pulls_of_consumers(&mut self, context: &mut TurnContext<'_>) {
        for id in Vec::from_iter(self.pulls.iter().filter_map(|pull| pull.consumer)) {
            self.end_pull(Some(id), context);
        }
    }

    fn answer(&mut self, rank: Rank, pulled: Pulled, context: &mut TurnContext<'_>) {
        let pull = self.pulls.remove(rank);
        if pulled.deliveries.is_empty() && !pulled.has_more && (pull.consumer.is_none() || pull.is_of_holder)
        {
            self.waiting.note_empty_poll(context.now_ms());
        }
        match pull.consumer {
            Some(consumer) => self.consumers.pull_ended(consumer, context.now_ms()),
            None if pull.records_max == 0 && pulled.has_more => {
                self.credit.expect_caller(pull.anonymous_credit, context.now_ms());
            }
            None => {}
        }
        if self.config.key_limits.rate.is_some() && !pulled.deliveries.is_empty() {
            return self.handover.hold_reply(pull.id, pulled, context);
        }
        context.reply(pull.id, Reply::Pulled(pulled));
    }

    pub(super) fn is_paused(&self, context: &TurnContext<'_>) -> bool {
        context.now.wall_ms < self.config.throttle.paused_until_ms
    }

    /// How many deliveries the pause and the rate of the queue allow now.
    pub(super) fn allowed_count(&self, context: &TurnContext<'_>) -> u64 {
        match self.config.throttle.rate {
            _ if self.is_paused(context) => 0,
            Some(_) => self.permits.count(context),
            None => u64::MAX,
        }
    }

    pub(super) fn lend(&mut self, borrow: Borrow, context: &TurnContext<'_>) -> Loan {
        self.lender.lend(self.config.throttle, borrow, context.steady_ms)
    }

    /// Asks for the permits that waiting pulls could use at once.
    pub(super) fn borrow_permits(&mut self, context: &mut TurnContext<'_>) {
        if let Some(rate) = self.config.throttle.rate
            && !self.pulls.is_empty()
            && context.now_ms() >= self.grace_ends_ms
            && !self.is_stopped(context)
        {
            let credit = self.consumer_credit(context.now_ms());
            let wanted_count = deliverable_count(self, credit, context);
            self.permits.borrow(self.id, rate, wanted_count, context);
        }
    }

    /// Whether there are records, and the lender has yet to say whether they may be delivered.
    fn awaits_permits(&mut self, context: &TurnContext<'_>) -> bool {
        !self.permits.is_deferred() && self.is_throttled(context)
    }

    /// Whether there are records that lack only a permit.
    fn is_throttled(&mut self, context: &TurnContext<'_>) -> bool {
        self.allowed_count(context) == 0
            && !self.is_stopped(context)
            && deliverable_count(self, 1, context) > 0
    }

    pub(super) fn nothing(&self, context: &TurnContext<'_>) -> Pulled {
        let ready_count = self.ready_count(context.backlog(self.id), context.offsets.end);
        // A busy consumer of the last leader may come only with its next sign of life.
        let is_count_known =
            self.grace_ends_ms == 0 || context.now_ms() > self.grace_ends_ms + u64::from(PULL_WAIT_MS_MAX);
        let subscribers_count = if is_count_known { self.consumers.subscribers_count } else { u32::MAX };
        Pulled { ready_count, subscribers_count, is_metered: self.config.is_metered(), ..Pulled::default() }
    }

    /// Deals the records that can be delivered among the pulls, by priority and then the oldest pull first, and answers
    /// those that are over.
    pub(super) fn serve_pulls(&mut self, context: &mut TurnContext<'_>) {
        if self.pulls.is_empty() {
            return;
        }
        let (backlog, now_ms) = (context.backlog(self.id), context.now_ms());
        raise_delivery_bound(self, backlog.first(), context);
        // The pull of a single consumer's successor has come before the records were given back.
        let last_return = if self.config.has_single_consumer { self.last_return } else { Index(0) };
        let is_held_back =
            now_ms < self.grace_ends_ms || context.applied < self.paused_until.max(last_return);
        let may_deliver = !is_held_back
            && !self.has_too_many_dead(backlog)
            && self.allowed_count(context) > 0
            && self.handover.unidentified.is_empty();
        // The pulls to look at even if no record is left for everybody. Idle consumers are not among them.
        let mut listed = self.pulls.overdue(now_ms);
        if !(may_deliver && self.lookahead.available_count() > 0) && listed.is_empty() {
            return;
        }
        let receivers = if may_deliver { self.receivers(now_ms) } else { Receivers::Nobody };
        if let Receivers::Only(active) = receivers {
            listed.extend(self.pulls.beside_single(active));
        }
        let (is_for_all, mut above) = (receivers == Receivers::All, CreditAbove::HIGHEST);
        let mut next = self.pulls.priority_from(Rank::before(i32::MAX));
        while let Some(priority) = next {
            let mut left = self.count_for(priority, &mut above, receivers, context);
            let share = left.div_ceil(if is_for_all { self.pulls.count_of(priority) } else { 1 });
            let mut last = Rank::before(priority);
            while let Some(rank) = match is_for_all && left > 0 {
                true => self.pulls.next_after(last),
                false => listed.range(last.later()).next().copied(),
            } {
                last = rank;
                let pull = *self.pulls.get(rank);
                let is_receiver = match receivers {
                    Receivers::Only(active) => pull.consumer == Some(active) || pull.is_of_holder,
                    Receivers::All => true,
                    Receivers::Nobody => false,
                };
                let has_turn = left > 0 && is_receiver && pull.last_return <= context.applied;
                let pulled = has_turn.then(|| deliver(self, &pull, share.min(left), context)).flatten();
                if let Some(pulled) = pulled.or_else(|| self.nothing_if_over(&pull, is_held_back, context)) {
                    let delivered_count = pulled.deliveries.len() as u64;
                    let available_count = left.saturating_sub(delivered_count).min(share);
                    // A pull that only asks comes back for records, so no more of them are woken than there are. The
                    // caller of an overdue one has stopped waiting.
                    let comes_back = pulled.has_more && now_ms < pull.deadline_ms;
                    left = left.saturating_sub(delivered_count.max(comes_back.into()));
                    self.answer(rank, Pulled { available_count, ..pulled }, context);
                }
            }
            // If this priority had no records and its credit is as it was, the lower ones have none either.
            next = match is_for_all && last != Rank::before(priority) {
                true => self.pulls.priority_from(Rank::behind(priority)),
                false => listed.range(Rank::behind(priority)..).next().map(|rank| rank.priority()),
            };
        }
    }

    /// How many records the pulls of this priority may get: those for which consumers of higher priority have no credit.
    fn count_for(
        &mut self,
        priority: i32,
        above: &mut CreditAbove,
        receivers: Receivers,
        context: &TurnContext<'_>,
    ) -> u64 {
        let available_count = self.lookahead.available_count().min(self.allowed_count(context));
        match receivers {
            Receivers::Nobody => 0,
            Receivers::Only(_) => available_count,
            Receivers::All => {
                self.count_held();
                if available_count == 0 {
                    return 0;
                }
                let credit = above.descend_to(priority, &self.consumers);
                let count = match self.config.has_key_order || self.config.is_metered() {
                    _ if credit == 0 || mq_types::planted!("priority_only_among_waiting_pulls") => {
                        return available_count;
                    }
                    true => available_count,
                    false => self.ready_count(context.backlog(self.id), context.offsets.end),
                };
                available_count.min(count.saturating_sub(credit))
            }
        }
    }

    /// The answer to a pull that has got no record; `None`: it waits on.
    fn nothing_if_over(
        &mut self,
        pull: &WaitingPull,
        is_held_back: bool,
        context: &TurnContext<'_>,
    ) -> Option<Pulled> {
        let overdue_ms = context.now_ms().checked_sub(pull.deadline_ms)?;
        let is_inconclusive = is_held_back || self.is_preparing(pull, context);
        if is_inconclusive && overdue_ms < PREPARATION_MS_MAX {
            return None;
        }
        // A reserved record is not waited for, since the consumer may have other partitions to ask.
        let is_inconclusive = is_inconclusive || self.retries.has_passed_over;
        Some(Pulled { is_inconclusive, is_throttled: self.is_throttled(context), ..self.nothing(context) })
    }

    /// Whether a record that was there before the pull may become deliverable by a scan or a commit.
    fn is_preparing(&mut self, pull: &WaitingPull, context: &TurnContext<'_>) -> bool {
        let is_unread = self.lookahead.first_unread(None) < pull.arrival_end && self.scan_pause.is_none();
        let is_window_full =
            self.is_read_far_enough && self.lookahead.known_count >= self.lookahead.depth.records as u64 / 2;
        (is_unread && (!is_window_full || self.may_pass_stuck_keys(context)))
            || self.lookahead.waits_for_woken()
            || self.awaits_permits(context)
            || !self.handover.unidentified.is_empty()
            || (self.lookahead.has_surplus_due() && self.scan_pause.is_none())
            || self.taken.returning_count > 0
            || !self.replaced.is_empty()
            || self.awaits_counting(pull.arrival_end, context)
            || (context.backlog(self.id).delivery_bound < self.proposed_bound
                && self.lookahead.known_count > 0)
    }

    /// Whether failures have filled the backlog, so that records are not tried for the first time.
    pub(super) fn is_backlog_full(&self, backlog: &QueueBacklog, context: &TurnContext<'_>) -> bool {
        let bytes_max = context.limits.state_bytes_max;
        let is_large = backlog.parked_count() + backlog.dead_count() >= bytes_max / BYTES_PER_FAILED_MIN;
        context.is_full && (is_large || context.is_overfull)
    }

    pub(super) fn is_at_lock_limit(&self) -> bool {
        self.config.locks_max.is_some_and(|max| self.taken.locked_count >= max)
    }

    pub(super) fn has_too_many_dead(&self, backlog: &QueueBacklog) -> bool {
        self.config.dead_records_max.is_some_and(|max| backlog.dead_count() >= max)
    }

    /// Takes a consumer's new prefetch. Its waiting pull ends, since that asks for what the old one has allowed.
    pub(super) fn set_prefetch(&mut self, change: &PrefetchChange, context: &mut TurnContext<'_>) -> Reply {
        let PrefetchChange { consumer, prefetch } = *change;
        let waiting = self.pulls.oldest_of(Some(consumer));
        if waiting.is_some_and(|rank| self.pulls.get(rank).revision < prefetch.revision) {
            self.end_pull(Some(consumer), context);
        }
        self.consumers.set_prefetch(consumer, prefetch);
        Reply::Changed(0)
    }

    /// Tells the consumers which locks they have got and lost.
    pub(super) fn count_held(&mut self) {
        self.taken.held_changes.drain(..).for_each(|change| self.consumers.count_held(change));
    }

    pub(super) fn receivers(&mut self, now_ms: u64) -> Receivers {
        if !self.config.has_single_consumer {
            return Receivers::All;
        }
        // The last single consumer is still at work, and a successor would overtake it.
        if !self.keeper.orphans.is_empty() && self.consumers.subscribers_count > 0 {
            return Receivers::Nobody;
        }
        self.consumers.single(now_ms >= self.grace_ends_ms)
    }

    /// Whether no consumer can get a record, whatever its credit.
    fn is_stopped(&self, context: &TurnContext<'_>) -> bool {
        let backlog = context.backlog(self.id);
        context.locks_left == 0
            || self.is_paused(context)
            || self.is_at_lock_limit()
            || self.has_too_many_dead(backlog)
    }

    /// The credit of the consumers whose turn it is.
    pub(super) fn consumer_credit(&mut self, now_ms: u64) -> u64 {
        match self.receivers(now_ms) {
            Receivers::Nobody => 0,
            Receivers::Only(active) => self.consumers.all[&active].credit(),
            Receivers::All => {
                self.consumers.credit() + self.pulls.anonymous_credit() + self.credit.of_expected_callers()
            }
        }
    }

    /// Brings the free credit up to date. Credit counts only if it can get records.
    pub(super) fn count_credit(&mut self, context: &TurnContext<'_>) {
        let (now, now_ms) = (Moment::now(context), context.now_ms());
        self.count_held();
        self.credit.forget_late_callers(now_ms);
        let credit = self.consumer_credit(now_ms).min(self.allowed_count(context));
        let is_full = self.is_backlog_full(context.backlog(self.id), context);
        let count = if is_full || self.is_stopped(context) { 0 } else { credit };
        // Credit that was free while a record has waited for its key does not spare that record.
        if self.lookahead.waits_for_keys() && self.lookahead.first_unread(None) >= now.end {
            self.credit.set(0, now);
        }
        let count = count + self.credit_for_isolation(now_ms);
        self.credit.set(count, now);
    }
}
