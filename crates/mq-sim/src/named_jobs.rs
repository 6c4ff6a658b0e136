//! Jobs with names, their outcomes, and waits for them. `clients/named_jobs` makes the requests. The `judge` sees each request
//! when a broker gets it, each reply when an engine gives it, and the committed log. It keeps what it has learned in the `register`.
//!
//! | rule | |
//! |---|---|
//! | J1 | A job that does not replace is stored only when all earlier jobs with its name have ended in all queues. Otherwise the caller is told of one that has not. |
//! | J2 | The repeat of a call stores nothing while its job is remembered. |
//! | J3 | A replacement ends the jobs that have not started. It does not run while a job with its name has a lock at the same leader. |
//! | J4 | A job that has ended or was replaced is not delivered again, and is not reported as unfinished, unless it is redriven. |
//! | J5 | No job is delivered before its time, or before that of a confirmed reschedule. This is checked while all clocks are right. |
//! | J6 | Each outcome has its cause: a job has succeeded only if it was accepted, and has the result of that ack. |
//! | J7 | An outcome changes only by a redrive. A job is unknown only after its outcome may have been forgotten. |
//! | J8 | A wait is answered no later than any later query that finds its job ended or its queue deleted. |
//! | J9 | After the faults, every job and every wait ends. |
//!
//! Q9 of [`crate::queue_judge`] compares the replicas.

mod judge;
mod record;
mod register;

pub(crate) use judge::JobJudge;
pub(crate) use record::SentJob;

use crate::clients::ClientIo;
use crate::fault_kind::FaultKind;
use crate::liveness::wait;
use crate::random::Random;
use crate::run_config::{RunConfig, Scenario};
use crate::world::World;

/// The topic of the jobs. It has one partition.
pub(crate) const TASKS: &str = "tasks";
/// The first queue keeps its dead letters. The second one discards them, and only some runs have it.
pub(crate) const QUEUES: [&str; 2] = ["keeping", "discarding"];
/// The `attempts.max` of both queues.
pub(crate) const ATTEMPTS_MAX: usize = 3;
/// How long the jobs and the waits may take to end after the faults.
const ENDED_US_MAX: u64 = 60_000_000;

/// Which queues the topic has during a run. Times are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueuePlan {
    /// The jobs begin without a queue.
    One { created_at_us: u64 },
    /// Both queues are open before the first job, since a later one would deliver the jobs that have ended.
    Two { second_deleted_at_us: u64 },
}

/// The options of a run with named jobs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NamedJobOptions {
    pub(crate) queues: QueuePlan,
    /// `None`: no outcome expires.
    pub(crate) outcome_ttl_ms: Option<u64>,
    /// The `backoff.ms` of each queue. It is 0 if clocks jump, since a leader that is ahead would park a job for days.
    pub(crate) backoffs_ms: [u64; 2],
}

impl RunConfig {
    /// No run with named jobs has flipped bits, because a replica that has missed entries forgets names and outcomes. A third of
    /// the other runs with a standby have them, so that their backups contain jobs.
    pub(crate) fn with_named_jobs(mut self, scenario: Scenario) -> RunConfig {
        let random = &mut Random::new(self.seed, "named jobs");
        if scenario == Scenario::Jobs {
            self = self.with_few_clients(random);
            self.faults.remove(&FaultKind::BitFlip);
            if random.one_in(2) {
                self.faults.retain(|kind, _| !kind.is_of(Scenario::Time));
            }
        } else if !self.has_standby || self.heals() || !random.one_in(3) {
            return self;
        }

        let queues = if random.one_in(2) {
            QueuePlan::One { created_at_us: random.below(self.safety_us / 4) }
        } else {
            QueuePlan::Two {
                second_deleted_at_us: random.between(self.safety_us / 2..=self.safety_us * 3 / 2),
            }
        };
        let expires = !self.has_wrong_clocks() && random.one_in(3);
        let outcome_ttl_ms = expires.then(|| random.between(2_000..=10_000));
        let backoffs_ms = [if self.are_clocks_believed() { 200 } else { 0 }, 0];
        self.named_jobs = Some(NamedJobOptions { queues, outcome_ttl_ms, backoffs_ms });
        self
    }
}

impl World {
    /// Lets the users of the named jobs act, and compares the replicas.
    pub(crate) fn run_named_jobs(&mut self) -> Result<(), String> {
        let judge = self.context.job_judge.as_mut().expect("this run has named jobs");
        judge.violation.clone().map_or(Ok(()), Err)?;
        if let Some(quorum) = judge.quorum {
            let shards = self.brokers.iter().flat_map(|broker| &broker.process).flat_map(|it| &it.shards);
            shards
                .filter_map(|shard| shard.engine.queue_state(quorum))
                .for_each(|it| judge.observe_state(&it));
            self.compare_queue_states(quorum)?;
        }

        let io = &mut ClientIo { network: &mut self.network, context: &mut self.context };
        self.clients.run_named_jobs(&self.brokers, io);
        Ok(())
    }
}

/// Checks J9. The faults must have ended, and the clients must be draining.
pub(crate) fn wait_for_endings(world: &mut World) -> Result<(), String> {
    if world.config.named_jobs.is_none() {
        return Ok(());
    }

    let until_us = world.context.now_us() + ENDED_US_MAX;
    wait(world, until_us, "named jobs or their waits do not end (J9)", |world| {
        let judge = world.context.job_judge.as_ref().expect("this run has named jobs");
        judge.violation.clone().map_or(Ok(()), Err)?;
        if world.clients.job_users.is_enqueueing() {
            return Err("an enqueue has no answer".to_owned());
        }
        judge.has_all_ended(|(broker, incarnation)| world.brokers[broker].incarnation == incarnation)
    })
}
