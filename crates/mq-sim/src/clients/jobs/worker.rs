//! Workers pull jobs and acknowledge them, through a broker's [`Consumer`]. They fail jobs, forget them, stall, leave, die,
//! lose replies, change their prefetch, guess tokens, and send acks late and twice.

mod session;

pub(super) use session::StalePull;

use super::{DELAY_MS_MAX, JobCall, Jobs, WORKERS_COUNT};
use crate::job::{GREEDY_CREDIT, HIGHEST_WORKER_PRIORITY, Habit, QUEUES};
use crate::queue_judge::Report;
use crate::sometimes;
use mq_model::api::Error;
use mq_model::queues::{
    Ack, Acknowledge, ConsumerId, Delivery, Operation, PrefetchChange, Pull, Reply, Role, Session, Token,
    Verdict,
};
use mq_queues::client::consumer::{Consumer, FeedId, STALL_MS};
use mq_queues::client::credit::Credit;
use std::collections::BTreeSet;

/// In one of so many turns a worker stalls, and in as many it leaves, or dies.
const UPSET_TURNS: u64 = 400;
const STALL_US_MAX: u64 = 12_000_000;
const WAIT_MS_MAX: u64 = 2_500;
const PULL_BYTES_MAX: u64 = 2_000;
const STRAGGLERS_COUNT_MAX: usize = 16;
/// In one of so many turns, a worker's acks wait for the next one.
const LATE_ACKS_ONE_IN: u64 = 8;
/// For one in so many deliveries, somebody sends an ack with all of the token but its secret.
const GUESSES_ONE_IN: u64 = 100;
/// Where jobs wait for workers, somebody accepts the job after one in so many deliveries without having got it.
const NEXT_GUESSES_ONE_IN: u64 = 10;
/// Where workers have the habit, they begin to finish after one in so many replies with jobs.
const FINISHES_ONE_IN: u64 = 4;
/// How much longer than usual a finishing worker keeps its jobs, in microseconds.
const FINISH_US: u64 = 300_000;
/// Where workers have the habit, they crash on each job whose offset is a multiple of this.
const POISON_ONE_IN: u64 = 37;
/// Those workers keep one in so many suspects for longer than an isolation may last.
const SLOW_SUSPECTS_ONE_IN: u64 = 3;
const SLOW_SUSPECT_US: u64 = 3_000_000;
/// A consumer is a member of a dispatcher if its number is a multiple of this.
const MEMBERS_ONE_IN: u64 = 4;
/// The longest job of a worker with a session, in microseconds.
const LONG_JOB_US_MAX: u64 = 15_000_000;

#[derive(Debug)]
pub(super) struct Worker {
    id: ConsumerId,
    queue: usize,
    /// Each ack waits for its own result.
    consumer: Consumer<Ack>,
    feed: FeedId,
    /// Whether its locks belong to nobody. Then only its acks go through `consumer`.
    is_anonymous: bool,
    /// Whether its client never takes a job.
    is_stalled: bool,
    /// The [`Presence::sequence`](mq_model::queues::Presence::sequence) of its last pull.
    sequence: u64,
    is_pulling: bool,
    is_acknowledging: bool,
    renews_at_us: u64,
    wakes_at_us: u64,
    /// The jobs that its broker has pulled and not handed out, and the duration of their locks.
    withheld: Vec<Delivery>,
    lock_ms: u32,
    /// The acks that it will send, and when.
    plans: Vec<(u64, Ack)>,
    /// The tokens of the acks that `consumer` has not answered. A reply could not say which of two acks with the same token
    /// is lost, so the second one waits.
    acknowledged: BTreeSet<Token>,
    /// The locks that it was told it has lost.
    lost: BTreeSet<Token>,
}

impl Worker {
    pub(super) fn holds_any(&self) -> bool {
        !self.consumer.holder(self.feed).is_empty()
    }

    /// The pull that is due. `has_heard_news`: of a new leader, for example.
    fn next_pull(&mut self, has_heard_news: bool, now_us: u64) -> Option<Pull> {
        let Worker { consumer, feed, .. } = self;
        if self.is_anonymous {
            return Some(Pull {
                broker: Some(self.id.broker),
                keeps_locks: consumer.keeps_locks,
                ..consumer.credit().pull(0, 0)
            });
        }
        let (now_ms, can_take) = (now_us / 1_000, !self.is_stalled && self.withheld.is_empty());
        let is_due = has_heard_news || consumer.is_finishing || now_us >= self.renews_at_us;
        let pull = can_take.then(|| consumer.pull_records(*feed, |wanted_count| wanted_count)).flatten();
        let pull = pull.or_else(|| {
            (is_due && consumer.needs_lease(*feed, now_ms)).then(|| consumer.pull_nothing(can_take, now_ms))
        });
        let pull = consumer.sending(*feed, &pull?, false);
        self.sequence = pull.presence.as_ref()?.sequence;
        Some(pull)
    }
}

fn credit(records: u64) -> Credit {
    Credit { records, ..Credit::UNLIMITED }
}

impl Jobs {
    pub(super) fn run_workers(&mut self, brokers: usize, is_healed: bool, now_us: u64) {
        if is_healed {
            self.options.fails_one_in = u64::MAX;
            self.options.habit = None;
        }
        for slot in 0..WORKERS_COUNT + usize::from(self.options.has_stalled_worker) {
            if slot == self.workers.len() {
                let worker = self.hire(slot, brokers);
                self.workers.push(worker);
            }
            let worker = &self.workers[slot];
            let has_ended =
                worker.consumer.failure.is_some() || (worker.consumer.is_finishing && !worker.holds_any());
            let has_session = worker.consumer.session.is_some();
            let is_busy = worker.holds_any();
            match self.random.below(UPSET_TURNS) {
                _ if has_ended => self.replace(slot, brokers, true, now_us),
                _ if is_healed => self.work(slot, now_us),
                _ if now_us < self.workers[slot].wakes_at_us => {}
                0 => self.workers[slot].wakes_at_us = now_us + self.random.scaled(500_000..=STALL_US_MAX),
                upset @ (1 | 2) => self.replace(slot, brokers, upset == 1, now_us),
                3..8 => self.change_prefetch(slot, now_us),
                8..11 if has_session => self.cut_stream(slot, brokers, now_us),
                11..35 if has_session && is_busy => self.cut_stream(slot, brokers, now_us),
                _ => self.work(slot, now_us),
            }
        }
        self.send_stale_pulls(now_us);
        if !self.stragglers.is_empty() && self.random.one_in(10) {
            let (queue, ack) =
                self.stragglers.swap_remove(self.random.below(self.stragglers.len() as u64) as usize);
            self.ask(queue, Operation::Acknowledge(Acknowledge { acks: vec![ack] }), JobCall::Ignored);
        }
        if self.former_leader.is_some() && !is_healed && self.random.one_in(4) {
            let queue = self.random.below(2) as usize;
            let pull = Credit { records: 4, bytes: PULL_BYTES_MAX }.pull(0, 0);
            self.ask(queue, Operation::Pull(pull), JobCall::Stray { queue });
        }
    }

    fn hire(&mut self, slot: usize, brokers: usize) -> Worker {
        let mut worker = self.connect(slot, brokers);
        let credit_count = worker.consumer.credit().records;
        // Each crash would keep its jobs for a lease, so that few would reach their limit.
        let may_have_session = self.options.has_sessions
            && !worker.is_anonymous
            && credit_count != GREEDY_CREDIT
            && !self.options.has_habit(worker.queue, Habit::Crash);
        if may_have_session && !self.random.one_in(4) {
            worker.join(Session { id: worker.id.number, stream_number: 1 }, credit_count);
        }
        worker
    }

    /// A new consumer on any broker.
    fn connect(&mut self, slot: usize, brokers: usize) -> Worker {
        self.last_worker += 1;
        let id =
            ConsumerId { number: self.last_worker, broker: self.random.between(1..=brokers as u64) as u32 };
        let (queue, is_consumer) = (slot % QUEUES.len(), slot >= QUEUES.len());
        let is_greedy = is_consumer && self.options.has_greedy_workers && self.random.one_in(2);
        let is_stalled = slot == WORKERS_COUNT;
        let records = if is_greedy || is_stalled { GREEDY_CREDIT } else { self.draw_credit(queue) };
        let mut consumer = Consumer::new(Role::Subscriber, credit(records));
        consumer.keeps_locks = self.keeps_locks && !self.random.one_in(4);
        consumer.priority = match self.options.has_ranked_workers {
            _ if is_stalled => HIGHEST_WORKER_PRIORITY + 1,
            true => HIGHEST_WORKER_PRIORITY - self.random.below(3) as i32,
            false => 0,
        };
        let has_backoff = self.options.queues[queue].backoff_ms > 0;
        let feed = consumer.add_feed(id, format!("worker {}", id.number), has_backoff);
        // The topic has one partition, so a member decides for itself when to pull.
        let may_be_member = records != GREEDY_CREDIT && !self.options.queues[queue].has_single_consumer;
        if may_be_member && id.number.is_multiple_of(MEMBERS_ONE_IN) {
            consumer.set_dispatcher(feed, Some(ConsumerId { number: u64::MAX, ..id }));
        }
        Worker {
            id,
            queue,
            feed,
            consumer,
            is_anonymous: !is_consumer,
            is_stalled,
            sequence: 0,
            is_pulling: false,
            is_acknowledging: false,
            renews_at_us: 0,
            // The judge knows no worker that has credit first, and stalls later.
            wakes_at_us: if is_stalled { STALL_MS * 1_000 } else { 0 },
            withheld: Vec::new(),
            lock_ms: 0,
            plans: Vec::new(),
            acknowledged: BTreeSet::new(),
            lost: BTreeSet::new(),
        }
    }

    /// A single consumer must keep up with the producer alone.
    fn draw_credit(&mut self, queue: usize) -> u64 {
        self.random.scaled(1..=15) + if self.options.queues[queue].has_single_consumer { 8 } else { 0 }
    }

    fn change_prefetch(&mut self, slot: usize, now_us: u64) {
        let Worker { id, queue, is_anonymous, ref consumer, .. } = self.workers[slot];
        if is_anonymous || consumer.credit().records == GREEDY_CREDIT {
            return;
        }
        let records = self.draw_credit(queue);
        let consumer = &mut self.workers[slot].consumer;
        if consumer.session.is_some() {
            consumer.set_concurrency(records, now_us / 1_000);
        } else {
            consumer.revise_credit(credit(records), now_us / 1_000);
        }
        let change = PrefetchChange { consumer: id, prefetch: consumer.prefetch() };
        self.ask(queue, Operation::SetPrefetch(change), JobCall::Ignored);
    }

    fn replace(&mut self, slot: usize, brokers: usize, says_goodbye: bool, now_us: u64) {
        let successor = self.hire(slot, brokers);
        let mut worker = std::mem::replace(&mut self.workers[slot], successor);
        let Worker { queue, feed, .. } = worker;
        worker.plans.drain(..).for_each(|(_, ack)| self.keep_straggler(queue, ack));
        if !says_goodbye || worker.is_anonymous {
            return;
        }

        if !worker.withheld.is_empty() {
            let unsent = Ack::new(Verdict::Unsent, worker.withheld.iter().map(|it| it.token).collect());
            worker.consumer.acknowledge(feed, unsent.clone(), unsent.clone(), now_us / 1_000);
            self.ask(queue, Operation::Acknowledge(Acknowledge { acks: vec![unsent] }), JobCall::Ignored);
        }

        let is_interrupted = self.random.one_in(2);
        let consumer = &mut worker.consumer;
        let goodbye = if consumer.session.is_some() && self.random.one_in(2) {
            worker.detach(is_interrupted)
        } else {
            consumer.role = Role::Gone;
            // Locks outlast only a consumer whose broker stops. Its remaining acks come as stragglers.
            consumer.keeps_locks &= is_interrupted && consumer.session.is_none();
            if consumer.keeps_locks && !consumer.holder(feed).is_empty() {
                sometimes!("a consumer left its kept locks behind");
            }
            consumer.sending(feed, &Pull::default(), is_interrupted)
        };
        self.ask(queue, Operation::Pull(goodbye), JobCall::Ignored);
    }

    fn keep_straggler(&mut self, queue: usize, ack: Ack) {
        if self.stragglers.len() < STRAGGLERS_COUNT_MAX && ack.verdict() != Verdict::Renew {
            self.stragglers.push((queue, ack));
        }
    }

    fn work(&mut self, slot: usize, now_us: u64) {
        self.send_acks(slot, now_us);
        self.hand_out(slot, now_us);
        let worker = &mut self.workers[slot];
        if worker.consumer.pace_review_ms().is_some_and(|at_ms| at_ms <= now_us / 1_000) {
            worker.consumer.review_pace(now_us / 1_000);
        }
        if worker.is_pulling || worker.consumer.failure.is_some() {
            return;
        }
        let Some(mut pull) = worker.next_pull(self.random.one_in(10), now_us) else { return };
        worker.is_pulling = true;
        let (queue, call) = (worker.queue, JobCall::Pull { worker: worker.id.number });
        // Smaller pulls and other waits than a broker's meet more of the leader's rules.
        if self.options.has_habit(queue, Habit::GiveBack) {
            pull.records_max = pull.records_max.min(1);
        }
        pull.bytes_max = PULL_BYTES_MAX;
        pull.wait_ms = if self.random.one_in(8) { 0 } else { self.random.below(WAIT_MS_MAX) as u32 };
        self.ask(queue, Operation::Pull(pull), call);
    }

    /// Hands the acks that are due to the consumer, and sends what it says.
    fn send_acks(&mut self, slot: usize, now_us: u64) {
        let worker = &mut self.workers[slot];
        let Worker { id, queue, feed, sequence, .. } = *worker;
        let is_due =
            |(at_us, ack): &mut (u64, Ack)| *at_us <= now_us && worker.acknowledged.insert(ack.tokens[0]);
        for (_, ack) in worker.plans.extract_if(.., is_due) {
            if ack.verdict() == Verdict::Return && !worker.is_anonymous {
                self.reports
                    .push((queue, Report::GivenBack { consumer: id, sequence, token: ack.tokens[0] }));
            }
            worker.consumer.acknowledge(feed, ack.clone(), ack, now_us / 1_000);
        }
        // A broker sends acks from a task of its own, which a pull can overtake.
        if !worker.is_acknowledging
            && !self.random.one_in(LATE_ACKS_ONE_IN)
            && let Some(acks) = worker.consumer.next_acks(feed, now_us / 1_000)
        {
            worker.is_acknowledging = true;
            self.ask(
                queue,
                Operation::Acknowledge(Acknowledge { acks }),
                JobCall::Acks { worker: id.number },
            );
        }
    }

    pub(super) fn pull_answered(&mut self, number: u64, reply: Option<Reply>, now_us: u64) {
        let Some(slot) = self.workers.iter().position(|worker| worker.id.number == number) else { return };
        let (worker, now_ms) = (&mut self.workers[slot], now_us / 1_000);
        worker.is_pulling = false;
        worker.renews_at_us = now_us;
        worker.consumer.free_reserved(worker.feed, now_ms);
        let Some(Reply::Pulled(pulled)) = reply else { return };
        // Replies that report lost locks are rare, and the leader must repeat them.
        let is_lost_report = !pulled.lost.is_empty() && self.random.one_in(3);
        if is_lost_report || self.random.below(self.options.fails_one_in.saturating_mul(4)) == 0 {
            return; // the reply is lost
        }
        if !worker.is_anonymous {
            if pulled.is_unknown && worker.holds_any() {
                sometimes!("a consumer named its locks to a new leader");
            }
            worker.consumer.pulled(worker.feed, &pulled, now_ms);
        }
        if !pulled.is_unknown {
            worker.renews_at_us += worker.consumer.idle_ms_max(worker.feed, now_ms) * 1_000;
        }
        if worker.consumer.session.is_some() && !pulled.is_unknown {
            self.take_losses(slot, pulled.lost, now_us);
        }

        let worker = &mut self.workers[slot];
        if worker.is_anonymous {
            self.receive(slot, pulled.deliveries, now_us);
        } else if !pulled.deliveries.is_empty() {
            worker.lock_ms = pulled.lock_ms;
            worker.withheld.extend(pulled.deliveries);
            self.hand_out(slot, now_us);
        }
    }

    /// Gives a worker the pulled jobs that its broker does not withhold.
    fn hand_out(&mut self, slot: usize, now_us: u64) {
        let at_ms = now_us / 1_000;
        while self.workers[slot].consumer.failure.is_none() {
            let worker = &mut self.workers[slot];
            let count = worker.consumer.hand_out(worker.feed, &worker.withheld, worker.lock_ms, at_ms);
            if count == 0 {
                if worker.consumer.is_isolating() || !worker.withheld.is_empty() {
                    self.reports.push((worker.queue, Report::Withheld { consumer: worker.id, at_ms }));
                }
                return;
            }

            let deliveries = worker.withheld.drain(..count).collect();
            self.receive(slot, deliveries, now_us);
        }
    }

    fn receive(&mut self, slot: usize, deliveries: Vec<Delivery>, now_us: u64) {
        let worker = &mut self.workers[slot];
        let queue = worker.queue;
        let has_poison = deliveries.iter().any(|it| it.token.offset.is_multiple_of(POISON_ONE_IN));
        if has_poison && self.options.has_habit(queue, Habit::Crash) {
            worker.plans.clear();
            worker.consumer.failure = Some(Error::Internal { what: "the worker has crashed" });
            return;
        }
        if self.options.has_habit(queue, Habit::Finish)
            && !worker.is_anonymous
            && !deliveries.is_empty()
            && self.random.one_in(FINISHES_ONE_IN)
        {
            worker.consumer.role = Role::Holder;
            worker.consumer.is_finishing = true;
        }
        let begins_at_us = now_us + if worker.consumer.is_finishing { FINISH_US } else { 0 };
        if self.options.has_habit(queue, Habit::RejectBackwards)
            && deliveries.len() > 1
            && self.random.one_in(3)
        {
            let tokens = deliveries.iter().rev().map(|delivery| delivery.token).collect();
            worker.plans.push((now_us, Ack::new(Verdict::Reject, tokens)));
            return self.reports.extend(deliveries.into_iter().map(|it| (queue, Report::Received(it))));
        }
        for delivery in deliveries {
            let is_slow = delivery.further_attempt > 0
                && self.options.has_habit(queue, Habit::Crash)
                && self.random.one_in(SLOW_SUSPECTS_ONE_IN);
            let plans =
                self.plan(slot, delivery.token, begins_at_us + if is_slow { SLOW_SUSPECT_US } else { 0 });
            if plans.first().is_none_or(|first| first.1.verdict() != Verdict::Unsent) {
                self.reports.push((queue, Report::Received(delivery)));
            }
            self.workers[slot].plans.extend(plans);
            if delivery.token.secret != 0 && self.random.one_in(GUESSES_ONE_IN) {
                let guess = Ack::new(Verdict::Accept, vec![Token { secret: 0, ..delivery.token }]);
                self.ask(queue, Operation::Acknowledge(Acknowledge { acks: vec![guess] }), JobCall::Ignored);
            }
            if self.options.has_habit(queue, Habit::GiveBack) && self.random.one_in(NEXT_GUESSES_ONE_IN) {
                let next = Token { offset: delivery.token.offset + 1, number: 0, ..delivery.token };
                let acks = vec![Ack::new(Verdict::Accept, vec![next])];
                self.ask(queue, Operation::Acknowledge(Acknowledge { acks }), JobCall::Ignored);
            }
        }
    }

    pub(super) fn stray_answered(&mut self, queue: usize, reply: Option<Reply>) {
        let Some(Reply::Pulled(pulled)) = reply else { return };
        for delivery in pulled.deliveries {
            self.reports.push((queue, Report::Received(delivery)));
            self.workers[queue].plans.push((0, Ack::new(Verdict::Accept, vec![delivery.token])));
        }
    }

    /// Decides what becomes of a job.
    fn plan(&mut self, slot: usize, token: Token, now_us: u64) -> Vec<(u64, Ack)> {
        let queue = self.workers[slot].queue;
        let ack = |verdict| Ack::new(verdict, vec![token]);
        let (random, lock_us) = (&mut self.random, self.options.queues[queue].lock_ms * 1_000);
        let done_us = now_us + random.scaled(1_000..=200_000);
        if self.options.has_habit(queue, Habit::GiveBack) && random.one_in(3) {
            // After a short job, its worker has the newest pull, and would not get the job again anyway.
            let returned_us = if random.one_in(2) { done_us } else { now_us + random.below(lock_us / 2) };
            return vec![(returned_us, ack(Verdict::Return))];
        }
        if self.options.has_habit(queue, Habit::PutOff) && random.one_in(5) {
            let delay_ms = random.below(DELAY_MS_MAX);
            if random.one_in(2) {
                return vec![(done_us, Ack { postpone_ms: delay_ms, ..ack(Verdict::Postpone) })];
            }
            return vec![(done_us, Ack { delay_ms: Some(delay_ms as u32), ..ack(Verdict::Release) })];
        }
        // Some jobs fail again and again.
        let fails_one_in = if token.offset.is_multiple_of(23) {
            self.options.fails_one_in / 4 + 1
        } else {
            self.options.fails_one_in
        };
        if !random.one_in(fails_one_in) {
            return vec![(done_us, ack(Verdict::Accept))];
        }
        match random.below(13) {
            0..3 => vec![(done_us, ack(Verdict::Release))],
            3 => vec![(done_us, Ack { delay_ms: Some(random.below(2_000) as u32), ..ack(Verdict::Release) })],
            4 => vec![(done_us, Ack { reason: "it is bad".to_owned(), ..ack(Verdict::Reject) })],
            5 => vec![(done_us, ack(Verdict::Return))],
            6 => vec![(now_us, ack(Verdict::Unsent))],
            // A session needs no renewals, and its jobs use credit until they are acknowledged.
            7..10 if self.workers[slot].consumer.session.is_some() => {
                vec![(now_us + random.scaled(500_000..=LONG_JOB_US_MAX), ack(Verdict::Accept))]
            }
            7 | 8 => {
                vec![(now_us + lock_us / 2, ack(Verdict::Renew)), (now_us + lock_us, ack(Verdict::Accept))]
            }
            9 => Vec::new(),
            10 => vec![(done_us, Ack { postpone_ms: random.below(2_000), ..ack(Verdict::Postpone) })],
            _ => {
                let verdict = *random.pick(&[Verdict::Accept, Verdict::Release, Verdict::Reject]);
                vec![(now_us + lock_us + random.scaled(10_000..=2_000_000), ack(verdict))]
            }
        }
    }

    pub(super) fn acks_answered(&mut self, number: u64, reply: Option<Reply>, now_us: u64) {
        let Some(slot) = self.workers.iter().position(|worker| worker.id.number == number) else { return };
        let outcome = match reply {
            Some(Reply::Acknowledged(lost)) => Ok(lost.tokens),
            _ => Err(Error::NoLeader { retry_after_ms: 0 }),
        };
        let worker = &mut self.workers[slot];
        worker.is_acknowledging = false;
        let (queue, results) =
            (worker.queue, worker.consumer.acks_answered(worker.feed, outcome, true, now_us / 1_000));
        for (ack, lost) in results.into_iter().flatten() {
            self.workers[slot].acknowledged.remove(&ack.tokens[0]);
            if ack.verdict() == Verdict::Accept && lost.is_ok_and(|lost| lost.is_empty()) {
                self.reports.push((queue, Report::Accepted(ack.tokens[0])));
            }
            if self.random.one_in(if ack.verdict() == Verdict::Accept { 40 } else { 4 }) {
                self.keep_straggler(queue, ack);
            }
        }
    }
}
