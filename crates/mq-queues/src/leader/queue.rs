//! One queue on the leader of a partition: what it keeps beside the backlog, and how that follows the log.

use super::consumers::Consumers;
use super::context::{Output, TurnContext};
use super::credit::FreeCredit;
use super::death_times::DeathTimes;
use super::filter::{Filter, UNUSED_MS_MIN};
use super::kept_locks::LockKeeper;
use super::key_handover::KeyHandover;
use super::key_order::KeyOrder;
use super::key_rates::KeyRates;
use super::lender::Lender;
use super::lookahead::{Known, Lookahead};
use super::outcomes::Forgetting;
use super::parked::Parked;
use super::permits::Permits;
use super::pollers::Pollers;
use super::retries::Retries;
use super::taken::{Hold, Lock, Outcome, TakenRecord, TakenRecords};
use super::wait_clock::WaitClock;
use super::waiting_pulls::WaitingPulls;
use crate::backlog::{ALL, END, QueueBacklog, Transition};
use crate::isolation::{Isolation, Stagger};
use crate::ttl::TtlRecorder;
use crate::{QueueOfTopic, QueueState};
use mq_model::api::Error;
use mq_model::config::QueueConfig;
use mq_model::invariants::Check;
use mq_model::queues::{
    Cause, Change, Death, Deferral, Ending, LEASE_MS, LossCause, Progress, Status, Totals,
};
use mq_types::{Index, Offset};
use rangemap::RangeSet;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// For how long a new leader delivers nothing if its predecessor may have, in ms. Consumers name their locks meanwhile.
const GRACE_MS: u64 = 500;
/// For how long a new leader drops and refuses nothing if its predecessor had consumers, in ms. They tell their credit
/// meanwhile.
const DROP_GRACE_MS: u64 = 1_000;

/// Why the last scan has failed or stopped, and when to scan again.
pub(super) struct ScanPause {
    pub(super) problem: String,
    pub(super) until_ms: u64,
}

/// The open queues of a partition, by their ids. Boxed, since most partitions have one, and a node of the map has room for eleven.
pub(super) type OpenQueues = BTreeMap<u64, Box<Queue>>;

pub(super) struct Queue {
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) config: QueueConfig,
    pub(super) filter: Filter,
    /// See [`QueueOfTopic::commits_when_due`].
    pub(super) commits_when_due: bool,
    /// See [`QueueOfTopic::delivers_check_backs`].
    pub(super) delivers_check_backs: bool,
    pub(super) ttl: TtlRecorder,
    pub(super) lookahead: Lookahead,
    pub(super) taken: TakenRecords,
    pub(super) keeper: LockKeeper,
    /// Taken records that a command changes without settling them, by the entry of the command, and whether what a scan
    /// has told of them still holds.
    changing: VecDeque<(Index, Offset, bool)>,
    /// The jobs that an entry on its way replaces, each with that entry. They are not delivered.
    pub(super) replaced: BTreeMap<Offset, Index>,
    /// What workers have last reported of taken records.
    pub(super) progress: BTreeMap<Offset, Progress>,
    pub(super) forgetting: Forgetting,
    pub(super) parked: Parked,
    /// The records that wait to be copied to their topic. The backlog may have millions of parked runs between them.
    pub(super) committed: RangeSet<Offset>,
    /// Entries that give records their priorities, each with the lowest of these offsets.
    pub(super) sorting: VecDeque<(Index, Offset)>,
    pub(super) consumers: Consumers,
    pub(super) pulls: WaitingPulls,
    pub(super) pollers: Pollers,
    pub(super) credit: FreeCredit,
    pub(super) retries: Retries,
    pub(super) lender: Lender,
    pub(super) permits: Permits,
    pub(super) handover: KeyHandover,
    /// The isolation of suspects in batch pulls. Each failure at the delivery limit restarts it.
    pub(super) isolation: Isolation,
    /// What batch pulls wait for after a merged batch has failed at the delivery limit.
    pub(super) stagger: Option<Stagger>,
    /// The time during which nothing overflows or expires, because suspects were delivered.
    pub(super) limits_suspended_ms: Option<Range<u64>>,
    pub(super) waiting: WaitClock,
    /// Records below this offset may have been delivered by an earlier leader, or before a restart.
    pub(super) inherited_bound: Offset,
    /// The unsettled records whose locks this leader has taken over. A request that was overtaken by the end of such a lock
    /// must not revive it for a consumer that has forgotten it.
    pub(super) claimed: RangeSet<Offset>,
    /// The highest delivery bound that was proposed.
    pub(super) proposed_bound: Offset,
    pub(super) grace_ends_ms: u64,
    pub(super) drops_from_ms: Option<u64>,
    /// The newest entry that makes delivered records ready again.
    pub(super) last_return: Index,
    /// The newest entry that makes dead letters.
    pub(super) last_death: Index,
    /// Nothing is delivered until this entry is applied, which changes what comes next.
    pub(super) paused_until: Index,
    /// How many scans are in flight. The next ones are asked for when all have ended.
    pub(super) scans_count: usize,
    /// Why the first of these scans to fail has done so.
    pub(super) scan_problem: Option<String>,
    /// Whether an ack of this turn waits for a scan.
    pub(super) is_key_awaited: bool,
    /// The offsets in which the latest consecutive scans have found no record.
    pub(super) gap: Range<Offset>,
    /// Whether the windows wanted no more records when they were last asked.
    pub(super) is_read_far_enough: bool,
    pub(super) scan_pause: Option<ScanPause>,
    /// Records that are located below this offset should be appended again.
    pub(super) pinning_below: Option<Offset>,
    /// Whether there are new dead letters, or new half messages that are committed.
    pub(super) has_more_to_pass_on: bool,
    /// See [`mq_model::queues::Summary::inherited_committed_count`].
    pub(super) inherited_committed_count: u64,
    pub(super) death_times: DeathTimes,
    pub(super) used_at_ms: u64,
    /// When the queue last had a subscriber; `None`: never.
    pub(super) subscribed_at_ms: Option<u64>,
    pub(super) totals: Totals,
}

impl Queue {
    pub(super) fn new(listed: &QueueOfTopic, is_inherited: bool, context: &TurnContext<'_>) -> Queue {
        let (backlog, now_ms) = (context.backlog(listed.id), context.now_ms());
        let delivery_bound = if context.state.is_complete() { backlog.delivery_bound } else { END };
        let inherited_bound = if mq_types::planted!("mark_ignored") {
            Offset(0)
        } else {
            delivery_bound.min(context.offsets.end)
        };
        let mut queue = Queue {
            id: listed.id,
            name: listed.name.clone(),
            config: listed.config,
            filter: Filter::of(listed, is_inherited, now_ms),
            commits_when_due: listed.commits_when_due,
            delivers_check_backs: listed.delivers_check_backs,
            ttl: TtlRecorder::of(listed),
            lookahead: Lookahead::default(),
            taken: TakenRecords::default(),
            keeper: LockKeeper::default(),
            changing: VecDeque::new(),
            replaced: BTreeMap::new(),
            progress: BTreeMap::new(),
            forgetting: Forgetting::default(),
            parked: Parked::default(),
            committed: RangeSet::new(),
            sorting: VecDeque::new(),
            consumers: Consumers::default(),
            pulls: WaitingPulls::default(),
            pollers: Pollers::default(),
            credit: FreeCredit::default(),
            retries: Retries::default(),
            lender: if is_inherited { Lender::succeeding(context.steady_ms) } else { Lender::default() },
            permits: Permits::default(),
            handover: KeyHandover::default(),
            isolation: Isolation::default(),
            stagger: None,
            limits_suspended_ms: None,
            waiting: WaitClock::default(),
            inherited_bound,
            claimed: RangeSet::new(),
            proposed_bound: backlog.delivery_bound,
            grace_ends_ms: if backlog.first() < inherited_bound { now_ms + GRACE_MS } else { 0 },
            drops_from_ms: (delivery_bound > Offset(0)).then_some(now_ms + DROP_GRACE_MS),
            last_return: Index(0),
            last_death: Index(0),
            paused_until: Index(0),
            scans_count: 0,
            scan_problem: None,
            is_key_awaited: false,
            gap: Range::default(),
            is_read_far_enough: false,
            scan_pause: None,
            pinning_below: None,
            has_more_to_pass_on: backlog.dead_count() + backlog.committed_count() > 0,
            inherited_committed_count: backlog.committed_count(),
            death_times: DeathTimes::default(),
            used_at_ms: now_ms,
            subscribed_at_ms: backlog.had_subscriber.then_some(now_ms),
            totals: Totals::default(),
        };
        queue.rebuild(backlog);
        queue.load_key_rates(context);
        queue
    }

    pub(super) fn configure(&mut self, listed: &QueueOfTopic, context: &mut TurnContext<'_>) {
        // Counting earlier idle time would delete the queue before an operator could correct a wrong limit.
        if self.config.idle_ms_max != listed.config.idle_ms_max {
            self.used_at_ms = context.now_ms();
        }

        // An idle consumer's pull would keep the old duration for its next locks, and the old prefetch.
        if self.config.lock_ms != listed.config.lock_ms
            || self.config.is_metered() != listed.config.is_metered()
        {
            self.end_pulls_of_consumers(context);
        }
        if self.config.throttle.rate.is_none() {
            self.lender = Lender::default();
        }

        // A queue may be paused often, and that changes nothing that scans have told.
        self.config.throttle = listed.config.throttle;
        self.config.outcome_ttl_ms = listed.config.outcome_ttl_ms;
        let has_new_key_rate = self.config.key_limits.rate != listed.config.key_limits.rate;
        let has_new_filter = self.filter.follow(listed);
        if std::mem::replace(&mut self.config, listed.config) != listed.config || has_new_filter {
            self.rebuild(context.backlog(self.id));
        }
        if has_new_key_rate {
            self.load_key_rates(context);
        }
    }

    fn load_key_rates(&mut self, context: &TurnContext<'_>) {
        let logged = &context.backlog(self.id).resting_keys;
        if let Some(keys) = &mut self.lookahead.keys {
            let rate = self.config.key_limits.rate;
            keys.rates = rate.map(|rate| KeyRates::new(rate, logged, context.now.wall_ms, context.steady_ms));
        }
    }

    /// Notes that the subscribers have been there until this turn. An idle queue has no turns.
    pub(super) fn note_subscribers(&mut self, now_ms: u64) {
        if self.consumers.subscribers_count > 0 {
            self.used_at_ms = now_ms;
            self.subscribed_at_ms = self.subscribed_at_ms.map(|_| now_ms);
        }
    }

    /// Logs a change of `ttl.ms`, ahead of the records of this turn.
    pub(super) fn record_ttl(&mut self, context: &mut TurnContext<'_>) {
        let history = &context.backlog(self.id).ttls;
        if let Some(change) = self.ttl.record(self.config.ttl_ms, history, context.entry) {
            context.commands.add_for_queue(self.id, Change::SetTtl(change));
        }
    }

    /// The backlog was replaced, and all locks have ended.
    pub(super) fn restarted(&mut self, backlog: &QueueBacklog) {
        self.taken.free(ALL, |_, _| {});
        self.progress.clear();
        self.rebuild(backlog);
    }

    /// Forgets all that scans have told.
    pub(super) fn rebuild(&mut self, backlog: &QueueBacklog) {
        let rates = self.lookahead.keys.take().and_then(|keys| keys.rates);
        let keys = self.config.has_key_rules().then(|| KeyOrder::new(&self.config, rates));
        self.lookahead = Lookahead::new(keys, self.has_length_limit());
        self.parked.clear();
        self.committed.clear();
        self.filter.stopped_at_ms = None;
        self.filter.aside.clear();
        for offset in Vec::from_iter(self.taken.iter().map(|(offset, _)| offset)) {
            self.taken.known_mut(offset).map(Option::take);
            self.note_unidentified(offset);
        }
        backlog.within(ALL).for_each(|(offsets, status)| self.index(offsets, status));
    }

    /// Notes records that have got this status.
    fn index(&mut self, offsets: Range<Offset>, status: &Status) {
        if status.is_ready() {
            return self.lookahead.add_unread(status.priority_level, offsets);
        }
        if status.is_committed {
            return self.committed.insert(offsets);
        }
        let Some(due_ms) = status.due_ms else { return };
        self.parked.add(due_ms, offsets.clone());
        if let Some(keys) = self.lookahead.keys.as_mut().filter(|_| status.key != 0) {
            Offset::each(offsets).for_each(|offset| keys.add_waiting(status.key, offset));
        }
    }

    /// An entry was applied, with these consequences for the backlog.
    pub(super) fn applied(&mut self, backlog: &QueueBacklog, index: Index, transitions: &[Transition]) {
        self.ttl.applied(index);
        self.replaced.retain(|_, entry| index < *entry);
        for Transition { offsets, from, to } in transitions {
            let is_woken =
                from.due_ms.is_some() && !from.is_committed && to.as_ref().is_some_and(Status::is_ready);
            if is_woken {
                self.lookahead.add_woken(from.priority_level, offsets.clone(), from.key);
            } else if from.is_ready() {
                self.lookahead.remove(from.priority_level, offsets.clone());
                self.filter.end_aside(offsets.clone(), &mut self.lookahead);
            } else if from.is_committed {
                self.committed.remove(offsets.clone());
            } else if let Some(keys) = self.lookahead.keys.as_mut().filter(|_| from.key != 0) {
                Offset::each(offsets.clone()).for_each(|offset| keys.remove(from.key, offset));
                let has_ended = to.as_ref().is_none_or(|to| to.death.is_some());
                if let Some(due_ms) = from.due_ms.filter(|_| has_ended) {
                    self.parked.note_early_end(from.key, offsets.end, due_ms);
                }
            }
            match to {
                Some(to) => {
                    self.taken.note_status(offsets.clone(), to.is_ready());
                    if !is_woken {
                        self.index(offsets.clone(), to);
                    }
                }
                None => self.settled(offsets.clone()),
            }
            self.has_more_to_pass_on |= to.as_ref().is_some_and(|to| to.death.is_some() || to.is_committed);
            self.filter.stopped_at_ms = None;
        }
        let comes_back = |Transition { from, to, .. }: &Transition| {
            to.as_ref().is_some_and(|to| to.is_ready() && (to.was_delivered || !from.is_ready()))
        };
        if transitions.iter().any(comes_back) {
            self.credit.note_old_records();
        }
        while let Some((entry, offset, keeps_facts)) =
            self.changing.pop_front_if(|(entry, ..)| *entry <= index)
        {
            let hold = self.taken.get(offset).map(|taken| taken.hold);
            if matches!(hold, Some(Hold::Changing { entry: latest, .. }) if latest == entry) {
                self.put_back(offset, backlog, keeps_facts);
            }
        }
        while self.sorting.pop_front_if(|(entry, _)| *entry <= index).is_some() {}
        self.parked.prune(backlog);
    }

    /// Forgets records that were settled. Those that are still locked were deleted from the log.
    fn settled(&mut self, offsets: Range<Offset>) {
        let mut deleted: Vec<Lock> = Vec::new();
        self.free(offsets.clone(), |record| deleted.extend(record.lock()));
        deleted.iter().for_each(|lock| self.consumers.note_loss(lock, LossCause::Other));

        self.retries.forget(offsets.clone());
        if !self.claimed.is_empty() {
            self.claimed.remove(offsets);
        }
    }

    fn free(&mut self, offsets: Range<Offset>, mut freed: impl FnMut(&TakenRecord)) {
        if !self.progress.is_empty() {
            self.progress.extract_if(offsets.clone(), |_, _| true).for_each(drop);
        }
        let keys = &mut self.lookahead.keys;
        self.taken.free(offsets, |offset, record| {
            if let Some((keys, known)) = keys.as_mut().zip(record.known) {
                keys.remove_taken(known.key, offset);
            }
            freed(record);
        });
    }

    /// Frees a taken record, which goes where its status says. Without `keeps_facts`, it is scanned again.
    pub(super) fn put_back(&mut self, offset: Offset, backlog: &QueueBacklog, keeps_facts: bool) {
        if self.taken.get(offset).and_then(|taken| taken.lock()).is_some_and(|lock| lock.is_kept) {
            self.keeper.changed.insert(offset);
        }

        let mut known = None;
        self.free(offset.alone(), |freed| known = freed.known.filter(|_| keeps_facts));
        let Some(status) = backlog.status(offset) else { return };
        self.lookahead.recall(status.priority_level, &offset.alone());
        let known = known.filter(|_| status.is_ready() && !self.lacks_priority(status));
        match known.map(|known| known.with(status)) {
            Some(known) if self.lookahead.put(status.priority_level, offset, known) => {
                self.lookahead.remove_unread(status.priority_level, offset.alone());
            }
            _ if status.is_ready() => self.lookahead.add_unread(status.priority_level, offset.alone()),
            _ => self.lookahead.keys.iter_mut().for_each(|keys| keys.add_waiting(status.key, offset)),
        }
    }

    /// Whether a worker holds a record, or may be about to tell a new leader so.
    pub(super) fn may_be_running(&self, offset: Offset, state: &QueueState, now_ms: u64) -> bool {
        if let Some(taken) = self.taken.get(offset) {
            return taken.lock().is_some();
        }
        let status = state.backlogs.get(&self.id).and_then(|backlog| backlog.status(offset));
        now_ms < self.grace_ends_ms && offset < self.inherited_bound && status.is_some_and(Status::is_ready)
    }

    pub(super) fn lacks_priority(&self, status: &Status) -> bool {
        self.config.highest_priority > 0 && status.priority_level == 0
    }

    /// Takes a record that is not settled, out of its window if it is there.
    pub(super) fn hold(&mut self, offset: Offset, hold: Hold, context: &mut TurnContext<'_>) {
        if matches!(hold, Hold::Locked(lock) if lock.is_kept) {
            self.keeper.changed.insert(offset);
        }

        let (lookahead, mut is_ready) = (&mut self.lookahead, true);
        self.taken.hold(offset, hold, || {
            context.locks_left = context.locks_left.saturating_sub(1);
            let status = context.backlog(self.id).status(offset)?;
            is_ready = status.is_ready();
            let known = lookahead.withdraw(status.priority_level, offset)?;
            lookahead.keys.iter_mut().for_each(|keys| keys.add_taken(known.key, offset));
            Some(known)
        });
        if !is_ready {
            self.taken.note_status(offset.alone(), false);
        }
        self.note_unidentified(offset);
    }

    /// Notes a taken record whose key may be unknown. The next deliveries look at it again.
    fn note_unidentified(&mut self, offset: Offset) {
        if self.config.key_limits.locks_max.is_some()
            && self.taken.get(offset).is_some_and(|it| it.known.is_none())
        {
            self.handover.unidentified.insert(offset);
        }
    }

    /// Proposes a change of a record that is not settled, and takes the record until the command is applied.
    pub(super) fn change(&mut self, offset: Offset, change: Change, context: &mut TurnContext<'_>) {
        self.hold(offset, Hold::Changing { entry: context.entry, outcome: Outcome::of(&change) }, context);
        if matches!(change, Change::Defer(Deferral { due_ms: None, .. })) {
            self.last_return = context.entry;
        }
        if !matches!(change, Change::Settle(()) | Change::Finish(_)) {
            self.changing.push_back((context.entry, offset, true));
        } else if mq_types::planted!("key_freed_when_the_ack_arrives")
            && let Some((known, keys)) =
                self.taken.known_mut(offset).and_then(Option::take).zip(self.lookahead.keys.as_mut())
        {
            keys.remove_taken(known.key, offset);
        }
        context.commands.add(self.id, change, offset.alone());
    }

    /// Settles a record. `ending` is logged only for a job whose outcome is kept.
    pub(super) fn finish(
        &mut self,
        offset: Offset,
        ending: impl FnOnce() -> Ending,
        context: &mut TurnContext<'_>,
    ) {
        let is_kept = context.may_keep_outcome(offset);
        self.change(offset, if is_kept { Change::Finish(ending()) } else { Change::Settle(()) }, context);
    }

    /// Makes a record that is ready or parked unread, once the commands of this turn are applied.
    pub(super) fn scan_again(&mut self, offset: Offset, context: &mut TurnContext<'_>) {
        let outcome = Outcome::ParkedOrDead { ends_delivery: false };
        self.hold(offset, Hold::Changing { entry: context.entry, outcome }, context);
        self.changing.push_back((context.entry, offset, false));
        context.commands.add(self.id, Change::Wake(i64::MAX), offset.alone());
    }

    /// Parks a record without a delivery.
    pub(super) fn park(&mut self, offset: Offset, due_ms: i64, key: u64, context: &mut TurnContext<'_>) {
        let deferral = Deferral { due_ms: Some(due_ms), key, ..Deferral::default() };
        self.change(offset, Change::Defer(deferral), context);
    }

    /// Makes a record a dead letter, or settles it if the queue keeps none. The next summary of the queue wakes the
    /// broker's maintenance, which passes the dead letter on.
    pub(super) fn dead_letter(
        &mut self,
        offset: Offset,
        cause: Cause,
        reason: &str,
        context: &mut TurnContext<'_>,
    ) {
        if !self.config.keeps_dead_letters {
            return self.discard(offset, cause.into(), context);
        }

        let at_ms = self.death_times.next(offset, context.now.wall_ms);
        let death = Death { cause: cause.into(), reason: reason.to_owned(), at_ms };
        self.change(offset, Change::DeadLetter(death), context);
        self.last_death = context.entry;
    }

    pub(super) fn assert_counts(&self, check: Check) {
        self.taken.assert_counts(check);
        self.consumers.assert_counts(&self.taken, check);
    }

    pub(super) fn abandon(self, refusal: &Error, outputs: &mut Vec<Output>) {
        let waiting = self.pulls.iter().map(|pull| pull.id).chain(self.handover.waiting_requests());
        outputs.extend(waiting.map(|id| Output::Reply(id, Err(refusal.clone()))));
    }

    pub(super) fn is_asked(&self) -> bool {
        !self.pulls.is_empty() || self.consumers.subscribers_count > 0
    }

    /// Whether a consumer may replace the filter by this one. Until then, what it wants is kept.
    pub(super) fn grant_filter(&mut self, text: String, now_ms: u64) -> bool {
        let is_unused = !self.is_asked() && now_ms >= self.used_at_ms + UNUSED_MS_MIN;
        self.filter.wishes.ask(text, is_unused, now_ms)
    }

    /// From when on the queue is to be deleted. Consumers get a lease's time to come back from a broker that has failed.
    pub(super) fn abandoned_at_ms(&self) -> Option<u64> {
        let left = self.subscribed_at_ms.filter(|_| self.config.ends_with_consumers).map(|at| at + LEASE_MS);
        let idle = self.config.idle_ms_max.map(|max| self.used_at_ms.saturating_add(max));
        left.into_iter().chain(idle).min().filter(|_| self.consumers.subscribers_count == 0)
    }
}

impl Known {
    /// The same record with a newer status.
    pub(super) fn with(self, status: &Status) -> Known {
        let expires_at_ms = if status.was_redriven { i64::MAX } else { self.expires_at_ms };
        Known { attempts: status.attempts, was_delivered: status.was_delivered, expires_at_ms, ..self }
    }
}
