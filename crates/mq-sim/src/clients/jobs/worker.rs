//! Workers pull jobs and acknowledge them. They fail jobs, forget them, stall, leave, die, lose replies, change their
//! prefetch, guess tokens, and send acks late and twice.

use super::{DELAY_MS_MAX, JobCall, Jobs, WORKERS_COUNT};
use crate::job::{GREEDY_CREDIT, Habit, QUEUES};
use crate::sometimes;
use mq_engine::queues::{
    Ack, Acknowledge, ConsumerId, Holder, LOCK_SECRETS, Operation, PREFETCH_CHANGES, Prefetch,
    PrefetchChange, Presence, Pull, Reply, Role, Token, Verdict,
};

/// In one of so many turns a worker stalls, and in as many it leaves, or dies.
const UPSET_TURNS: u64 = 400;
const STALL_US_MAX: u64 = 12_000_000;
const WAIT_MS_MAX: u64 = 2_500;
const STRAGGLERS_COUNT_MAX: usize = 16;
/// For one in so many deliveries, somebody sends an ack with all of the token but its secret.
const GUESSES_ONE_IN: u64 = 100;
/// Where jobs wait for workers, somebody accepts the job after one in so many deliveries without having got it.
const NEXT_GUESSES_ONE_IN: u64 = 10;
/// Where workers have the habit, they begin to finish after one in so many replies with jobs.
const FINISHES_ONE_IN: u64 = 4;
/// How much longer than usual a finishing worker keeps its jobs, in microseconds.
const FINISH_US: u64 = 300_000;

#[derive(Debug)]
pub(super) struct Worker {
    id: ConsumerId,
    queue: usize,
    /// `None`: its locks belong to nobody.
    holder: Option<Holder>,
    prefetch: Prefetch,
    priority: i32,
    is_pulling: bool,
    is_finishing: bool,
    wakes_at_us: u64,
    /// The acks that it will send, and when.
    plans: Vec<(u64, Ack)>,
}

impl Worker {
    pub(super) fn holds_any(&self) -> bool {
        self.holder.as_ref().is_some_and(|holder| !holder.is_empty())
    }
}

fn pull(presence: Option<Presence>, records_max: u64, wait_ms: u64) -> Pull {
    let (records_max, wait_ms) = (records_max as u32, wait_ms as u32);
    Pull { presence, records_max, bytes_max: 2_000, wait_ms, ..Pull::default() }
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
            match self.random.below(UPSET_TURNS) {
                _ if self.workers[slot].is_finishing && !self.workers[slot].holds_any() => {
                    self.replace(slot, brokers, true);
                }
                _ if is_healed => self.work(slot, now_us),
                _ if now_us < self.workers[slot].wakes_at_us => {}
                0 => self.workers[slot].wakes_at_us = now_us + self.random.scaled(500_000..=STALL_US_MAX),
                upset @ (1 | 2) => self.replace(slot, brokers, upset == 1),
                3..8 => self.change_prefetch(slot),
                _ => self.work(slot, now_us),
            }
        }
        if !self.stragglers.is_empty() && self.random.one_in(10) {
            let (queue, ack) =
                self.stragglers.swap_remove(self.random.below(self.stragglers.len() as u64) as usize);
            self.ask(queue, Operation::Acknowledge(Acknowledge { acks: vec![ack] }), JobCall::Ignored);
        }
        if self.former_leader.is_some() && !is_healed && self.random.one_in(4) {
            let queue = self.random.below(2) as usize;
            self.ask(queue, Operation::Pull(pull(None, 4, 0)), JobCall::Stray { queue });
        }
    }

    fn hire(&mut self, slot: usize, brokers: usize) -> Worker {
        self.last_worker += 1;
        let id =
            ConsumerId { number: self.last_worker, broker: self.random.between(1..=brokers as u64) as u32 };
        let (queue, is_consumer) = (slot % QUEUES.len(), slot >= QUEUES.len());
        let is_greedy = is_consumer && self.options.has_greedy_workers && self.random.one_in(2);
        let is_stalled = slot == WORKERS_COUNT;
        let records = if is_greedy || is_stalled { GREEDY_CREDIT } else { self.draw_credit(queue) };
        Worker {
            id,
            queue,
            holder: is_consumer.then(|| Holder::new(id, format!("worker {}", id.number))),
            prefetch: Prefetch { records, bytes: u64::MAX, is_stalled, ..Prefetch::default() },
            priority: match self.options.has_ranked_workers {
                _ if is_stalled => 2,
                true => self.random.below(3) as i32 - 1,
                false => 0,
            },
            is_pulling: false,
            is_finishing: false,
            wakes_at_us: 0,
            plans: Vec::new(),
        }
    }

    /// A single consumer must keep up with the producer alone.
    fn draw_credit(&mut self, queue: usize) -> u64 {
        self.random.scaled(1..=15) + if self.options.queues[queue].has_single_consumer { 8 } else { 0 }
    }

    fn change_prefetch(&mut self, slot: usize) {
        let Worker { id: consumer, queue, prefetch, ref holder, .. } = self.workers[slot];
        if holder.is_none() || prefetch.records == GREEDY_CREDIT {
            return;
        }
        let prefetch =
            Prefetch { records: self.draw_credit(queue), revision: prefetch.revision + 1, ..prefetch };
        self.workers[slot].prefetch = prefetch;
        if self.level >= PREFETCH_CHANGES.level {
            self.ask(queue, Operation::SetPrefetch(PrefetchChange { consumer, prefetch }), JobCall::Ignored);
        }
    }

    fn replace(&mut self, slot: usize, brokers: usize, says_goodbye: bool) {
        let successor = self.hire(slot, brokers);
        let Worker { queue, holder, plans, .. } = std::mem::replace(&mut self.workers[slot], successor);
        plans.into_iter().for_each(|(_, ack)| self.keep_straggler(queue, ack));
        if let Some(mut holder) = holder.filter(|_| says_goodbye) {
            let presence = Presence { is_interrupted: self.random.one_in(2), ..holder.presence(Role::Gone) };
            self.ask(queue, Operation::Pull(pull(Some(presence), 0, 0)), JobCall::Ignored);
        }
    }

    fn keep_straggler(&mut self, queue: usize, ack: Ack) {
        if self.stragglers.len() < STRAGGLERS_COUNT_MAX && ack.verdict() != Verdict::Renew {
            self.stragglers.push((queue, ack));
        }
    }

    /// Sends the acks that are due, and a pull if there is credit.
    fn work(&mut self, slot: usize, now_us: u64) {
        let worker = &mut self.workers[slot];
        let Worker { id: ConsumerId { number, broker }, queue, prefetch, priority, is_finishing, .. } =
            *worker;
        let mut acks =
            Vec::from_iter(worker.plans.extract_if(.., |plan| plan.0 <= now_us).map(|plan| plan.1));
        // The reply could not say which of two acks with the same token is lost.
        acks.sort_by_key(|ack| (ack.tokens[0], ack.verdict() == Verdict::Renew));
        acks.dedup_by_key(|ack| ack.tokens[0]);
        let mut credit = prefetch.records;
        if let Some(holder) = &mut worker.holder {
            holder.expire(now_us / 1_000);
            acks.iter().for_each(|ack| holder.acknowledging(ack, now_us / 1_000));
            credit = credit.saturating_sub(holder.credit_used().0);
        }
        if self.options.has_habit(queue, Habit::GiveBack) {
            credit = credit.min(1);
        }
        if is_finishing || prefetch.is_stalled {
            credit = 0;
        }
        let role = if is_finishing { Role::Holder } else { Role::Subscriber };
        let pulls = !worker.is_pulling && (credit > 0 || is_finishing || self.random.one_in(10));
        worker.is_pulling |= pulls;
        let presence = worker.holder.as_mut().filter(|_| pulls).map(|holder| Presence {
            priority,
            is_finishing,
            ..holder.presence(role)
        });
        if !acks.is_empty() {
            let operation = Operation::Acknowledge(Acknowledge { acks: acks.clone() });
            self.ask(queue, operation, JobCall::Acks { worker: number, acks });
        }
        if pulls {
            let wait_ms = if self.random.one_in(8) { 0 } else { self.random.below(WAIT_MS_MAX) };
            let pull = Pull {
                prefetch: presence.is_some().then_some(prefetch),
                secret: if self.level >= LOCK_SECRETS.level { self.random.between(1..=1 << 40) } else { 0 },
                broker: presence.is_none().then_some(broker),
                ..pull(presence, credit, wait_ms)
            };
            self.ask(queue, Operation::Pull(pull), JobCall::Pull { worker: number });
        }
    }

    pub(super) fn pull_answered(&mut self, number: u64, reply: Option<Reply>, now_us: u64) {
        let Some(slot) = self.workers.iter().position(|worker| worker.id.number == number) else { return };
        let worker = &mut self.workers[slot];
        worker.is_pulling = false;
        let Some(Reply::Pulled(pulled)) = reply else { return };
        if self.random.below(self.options.fails_one_in.saturating_mul(4)) == 0 {
            return; // the reply is lost
        }
        if let Some(holder) = &mut worker.holder {
            if pulled.is_unknown && !holder.is_empty() {
                sometimes!("a consumer named its locks to a new leader");
            }
            holder.pulled(&pulled, now_us / 1_000);
        }
        let queue = worker.queue;
        worker.is_finishing |= self.options.has_habit(queue, Habit::Finish)
            && worker.holder.is_some()
            && !pulled.deliveries.is_empty()
            && self.random.one_in(FINISHES_ONE_IN);
        let begins_at_us = now_us + if worker.is_finishing { FINISH_US } else { 0 };
        if self.options.has_habit(queue, Habit::RejectBackwards)
            && pulled.deliveries.len() > 1
            && self.random.one_in(3)
        {
            let tokens = pulled.deliveries.iter().rev().map(|delivery| delivery.token).collect();
            worker.plans.push((now_us, Ack::new(Verdict::Reject, tokens)));
            return self.received.extend(pulled.deliveries.into_iter().map(|delivery| (queue, delivery)));
        }
        for delivery in pulled.deliveries {
            let plans = self.plan(queue, delivery.token, begins_at_us);
            if plans.first().is_none_or(|first| first.1.verdict() != Verdict::Unsent) {
                self.received.push((queue, delivery));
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
            self.received.push((queue, delivery));
            self.workers[queue].plans.push((0, Ack::new(Verdict::Accept, vec![delivery.token])));
        }
    }

    /// Decides what becomes of a job.
    fn plan(&mut self, queue: usize, token: Token, now_us: u64) -> Vec<(u64, Ack)> {
        let ack = |verdict| Ack::new(verdict, vec![token]);
        let (random, lock_us) = (&mut self.random, self.options.queues[queue].lock_ms * 1_000);
        let done_us = now_us + random.scaled(1_000..=200_000);
        if self.options.has_habit(queue, Habit::GiveBack) && random.one_in(3) {
            return vec![(done_us, ack(Verdict::Return))];
        }
        if self.options.has_habit(queue, Habit::PutOff) && random.one_in(5) {
            let delay_ms = Some(random.below(DELAY_MS_MAX) as u32);
            return vec![(done_us, Ack { delay_ms, ..ack(Verdict::Release) })];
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
        match random.below(12) {
            0..3 => vec![(done_us, ack(Verdict::Release))],
            3 => vec![(done_us, Ack { delay_ms: Some(random.below(2_000) as u32), ..ack(Verdict::Release) })],
            4 => vec![(done_us, Ack { reason: "it is bad".to_owned(), ..ack(Verdict::Reject) })],
            5 => vec![(done_us, ack(Verdict::Return))],
            6 => vec![(now_us, ack(Verdict::Unsent))],
            7 | 8 => {
                vec![(now_us + lock_us / 2, ack(Verdict::Renew)), (now_us + lock_us, ack(Verdict::Accept))]
            }
            9 => Vec::new(),
            _ => {
                let verdict = *random.pick(&[Verdict::Accept, Verdict::Release, Verdict::Reject]);
                vec![(now_us + lock_us + random.scaled(10_000..=2_000_000), ack(verdict))]
            }
        }
    }

    pub(super) fn acks_answered(&mut self, number: u64, acks: Vec<Ack>, reply: Option<Reply>) {
        let Some(worker) = self.workers.iter_mut().find(|worker| worker.id.number == number) else { return };
        let Some(Reply::Acknowledged(lost)) = reply else {
            return worker.plans.extend(acks.into_iter().map(|ack| (0, ack)));
        };
        let queue = worker.queue;
        if let Some(holder) = &mut worker.holder {
            holder.forget(&lost.tokens);
            acks.iter()
                .filter(|ack| ack.verdict() != Verdict::Renew)
                .for_each(|ack| holder.forget(&ack.tokens));
        }
        for ack in acks {
            if self.random.one_in(if ack.verdict() == Verdict::Accept { 40 } else { 4 }) {
                self.keep_straggler(queue, ack);
            }
        }
    }
}
