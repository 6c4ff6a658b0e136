//! Workers with sessions lose their streams, and resume on any broker: early, too late or never, with some of their jobs.

use super::Worker;
use crate::clients::jobs::{JobCall, Jobs};
use crate::job::HOLD_MS;
use crate::queue_judge::Report;
use mq_model::queues::{Ack, LEASE_MS, LostLock, Operation, Pull, Pulled, Role, Session, Verdict};

/// The longest time without a stream, and the longest delay of a lost stream's last pull, in microseconds.
const OUTAGE_US_MAX: u64 = LEASE_MS * 1_500;
/// One in so many lost streams is the last of its session.
const ABANDONED_ONE_IN: u64 = 5;
/// A worker that resumes has not begun one in so many jobs, and does not name them.
const UNNAMED_ONE_IN: u64 = 3;

/// The last pull of a stream that its worker has left.
pub(in crate::clients::jobs) struct StalePull {
    at_us: u64,
    queue: usize,
    pull: Pull,
}

impl Worker {
    /// Makes a new consumer a stream of this session.
    pub(super) fn join(&mut self, session: Session, concurrency: u64) {
        self.consumer.session = Some(session);
        self.consumer.keeps_locks = true;
        self.consumer.lock_ms = HOLD_MS;
        self.consumer.revise_credit(super::credit(2 * concurrency), 0);
        self.consumer.set_concurrency(concurrency, 0);
    }

    /// The pull by which a broker reports a lost stream.
    pub(super) fn detach(&mut self, is_interrupted: bool) -> Pull {
        self.consumer.role = Role::Holder;
        self.consumer.is_detached = true;
        self.consumer.sending(self.feed, &Pull { lock_ms: HOLD_MS, ..Pull::default() }, is_interrupted)
    }
}

impl Jobs {
    /// Replaces a worker's stream by the next one of its session, or by a new worker.
    pub(super) fn cut_stream(&mut self, slot: usize, brokers: usize, now_us: u64) {
        if self.random.one_in(ABANDONED_ONE_IN) {
            let successor = self.hire(slot, brokers);
            let lost = std::mem::replace(&mut self.workers[slot], successor);
            return self.end_stream(lost, now_us);
        }

        let session = self.workers[slot].consumer.session.expect("only a session outlives its stream");
        let resumed = Session { stream_number: session.stream_number + 1, ..session };
        let mut next = self.connect(slot, brokers);
        next.join(resumed, self.draw_credit(next.queue));
        next.consumer.priority = self.workers[slot].consumer.priority;
        next.wakes_at_us = now_us + self.random.scaled(10_000..=OUTAGE_US_MAX);

        next.plans = std::mem::take(&mut self.workers[slot].plans);
        next.plans.retain(|_| !self.random.one_in(UNNAMED_ONE_IN));
        for (_, ack) in &next.plans {
            next.consumer.adopt(next.feed, &ack.tokens);
        }

        let lost = std::mem::replace(&mut self.workers[slot], next);
        self.end_stream(lost, now_us);
    }

    /// The broker of a lost stream detaches it, has failed, or has not noticed and pulls again.
    fn end_stream(&mut self, mut lost: Worker, now_us: u64) {
        let delay_us = if self.random.one_in(2) { 0 } else { self.random.scaled(100_000..=OUTAGE_US_MAX) };
        let pull = match self.random.below(4) {
            0 => None,
            1 => {
                // A leader that has replaced the consumer asks for its locks.
                let unknown = Pulled { is_unknown: true, ..Pulled::default() };
                lost.consumer.free_reserved(lost.feed, now_us / 1_000);
                lost.consumer.pulled(lost.feed, &unknown, now_us / 1_000);
                lost.next_pull(true, now_us)
            }
            _ => Some(lost.detach(self.random.one_in(2))),
        };
        self.stale_pulls.extend(pull.map(|pull| StalePull {
            at_us: now_us + delay_us,
            queue: lost.queue,
            pull,
        }));
    }

    /// Tells a worker of its lost locks. Half of the handlers obey, and their jobs are returned at once.
    pub(super) fn take_losses(&mut self, slot: usize, lost: Vec<LostLock>, now_us: u64) {
        let worker = &mut self.workers[slot];
        if lost.is_empty() {
            let running = worker.plans.iter().map(|(_, ack)| ack.tokens[0]);
            let (consumer, sequence) = (worker.id, worker.sequence);
            for token in running.filter(|token| !worker.lost.contains(token)) {
                self.reports.push((worker.queue, Report::Running { consumer, sequence, token }));
            }
        }

        for LostLock { token, .. } in worker.consumer.lose(worker.feed, lost) {
            worker.lost.insert(token);
            let plan = worker.plans.iter_mut().find(|(_, ack)| ack.tokens == [token]);
            if let Some(plan) = plan
                && self.random.one_in(2)
            {
                *plan = (now_us, Ack::new(Verdict::Return, vec![token]));
            }
        }
    }

    pub(super) fn send_stale_pulls(&mut self, now_us: u64) {
        for stale in Vec::from_iter(self.stale_pulls.extract_if(.., |stale| stale.at_us <= now_us)) {
            self.ask(stale.queue, Operation::Pull(stale.pull), JobCall::Ignored);
        }
    }
}
