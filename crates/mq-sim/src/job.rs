//! The topic that is read as queues: the options of a run, and the records, which are called jobs.

use crate::payload;
use crate::random::Random;
use mq_model::queues::{DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER};
use mq_types::Offset;
use mq_types::batch::{Record, RecordHeader, ValidatedBatch};
use std::collections::BTreeMap;

/// The topic of the queues. It has one partition, and the other clients do not write to it or read it.
pub(crate) const JOBS: &str = "jobs";
/// The names of its queues. The first has key order, and the second may have priorities, a greatest length
/// and a single consumer.
pub(crate) const QUEUES: [&str; 2] = ["ordered", "urgent"];
/// Keys below this are used again and again, and all others once.
pub(crate) const SHARED_KEYS_COUNT: u16 = 6;
/// The prefetch of a worker that has credit for all jobs of a run.
pub(crate) const GREEDY_CREDIT: u64 = 1_000_000;
/// The highest priority of a worker whose client reads.
pub(crate) const HIGHEST_WORKER_PRIORITY: i32 = 1;
/// How long the locks of a session last, in ms. A session that falls silent ends well before them.
pub(crate) const HOLD_MS: u32 = 30_000;

/// The options of the queues of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JobOptions {
    pub(crate) queues: [QueueOptions; 2],
    pub(crate) bound_ahead_count: u64,
    /// A short look-ahead lets a few jobs meet the rules for a stuck key's surplus, groups of due jobs and steps of sweeps.
    pub(crate) lookahead_records_max: usize,
    /// Whether the topic has `cleanup.policy=acked`, unless it is compacted.
    pub(crate) deletes_acked: bool,
    /// The built-in `retention.ms` if the topic has `cleanup.policy=delete`. Many jobs outlast it.
    pub(crate) short_retention_ms: i64,
    /// Whether the operator purges the queues and deletes records. That excuses the loss of all older jobs.
    pub(crate) has_purges: bool,
    /// One in so many attempts fails.
    pub(crate) fails_one_in: u64,
    /// One in so many scans waits long for a thread.
    pub(crate) slow_scans_one_in: u64,
    /// Whether some workers have [`GREEDY_CREDIT`].
    pub(crate) has_greedy_workers: bool,
    /// Whether workers differ in priority.
    pub(crate) has_ranked_workers: bool,
    /// Whether the first queue has one more worker, with the highest priority and [`GREEDY_CREDIT`], whose client does not
    /// read. The queue never drains if its leader keeps jobs for that worker.
    pub(crate) has_stalled_worker: bool,
    /// Whether the operator reports discards, as a broker does that cannot route a dead letter.
    pub(crate) reports_discards: bool,
    /// The operator gives the second queue a time to live once the jobs below this offset are stored, and keeps changing it.
    pub(crate) ttl_from: Option<u64>,
    /// Whether most consumers have sessions, and the operator releases locks.
    pub(crate) has_sessions: bool,
    /// Most runs have one.
    pub(crate) habit: Option<Habit>,
}

/// What the workers of the second queue do all the time, because a rule needs a coincidence that chance seldom brings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Habit {
    /// Pull one job at a time and give many back, so that later jobs are ready while a return is being committed.
    GiveBack,
    /// Put jobs off for longer than they have to live. The operator copies the parked ones meanwhile.
    PutOff,
    /// Reject all jobs of a reply in one ack, the last one first.
    RejectBackwards,
    /// Ask for no more jobs, finish those that are held, and leave the queue to the next single consumer.
    Finish,
    /// Crash on certain jobs, and acknowledge none of those that are held.
    Crash,
}

/// The configs of one queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueOptions {
    pub(crate) has_key_order: bool,
    pub(crate) highest_priority: u64,
    pub(crate) lock_ms: u64,
    pub(crate) attempts_max: u32,
    pub(crate) backoff_ms: u64,
    pub(crate) keeps_dead_letters: bool,
    /// A limit excuses the death of any job for which there was no credit.
    pub(crate) ready_records_max: Option<u64>,
    pub(crate) ready_bytes_max: Option<u64>,
    /// Whether a limit refuses batches. Such a limit excuses no death.
    pub(crate) refuses_overflow: bool,
    pub(crate) has_single_consumer: bool,
}

impl JobOptions {
    pub(crate) fn draw(random: &mut Random) -> JobOptions {
        let queue = |has_key_order: bool| QueueOptions {
            has_key_order,
            highest_priority: if has_key_order { 0 } else { random.below(4) },
            lock_ms: random.scaled(300..=2_000),
            attempts_max: random.between(2..=6) as u32,
            backoff_ms: random.scaled(1..=1_000) - 1,
            keeps_dead_letters: !random.one_in(4),
            ready_records_max: None,
            ready_bytes_max: None,
            refuses_overflow: false,
            has_single_consumer: false,
        };
        let mut options = JobOptions {
            queues: [true, false].map(queue),
            bound_ahead_count: random.scaled(1..=31),
            lookahead_records_max: 4_096,
            deletes_acked: !random.one_in(4),
            short_retention_ms: random.scaled(500..=5_000).cast_signed(),
            has_purges: random.one_in(3),
            fails_one_in: random.scaled(4..=40),
            slow_scans_one_in: random.scaled(2..=20),
            has_greedy_workers: random.one_in(3),
            has_ranked_workers: random.one_in(2),
            has_stalled_worker: false,
            reports_discards: false,
            ttl_from: None,
            has_sessions: false,
            habit: None,
        };
        options.queues[1].ready_records_max = random.one_in(4).then(|| random.scaled(1..=50) - 1);
        options.queues[1].has_single_consumer = random.one_in(5);
        options.draw_habit(random);
        options.has_sessions = random.one_in(3);
        if random.one_in(3) {
            options.lookahead_records_max = 2;
        }
        options
    }

    /// Draws a habit of the workers, and the options that give it an effect.
    fn draw_habit(&mut self, random: &mut Random) {
        match random.below(8) {
            0 => {
                self.habit = Some(Habit::GiveBack);
                self.has_greedy_workers = false;
                self.queues[1].ready_records_max = None;
                self.queues[1].has_single_consumer = false;
            }
            1 | 2 => {
                self.habit = Some(Habit::PutOff);
                self.deletes_acked = true;
            }
            3 => {
                self.habit = Some(Habit::RejectBackwards);
                self.queues[1].keeps_dead_letters = true;
            }
            4 => {
                self.habit = Some(Habit::Finish);
                self.queues[1].has_single_consumer = true;
                self.has_stalled_worker = true;
                self.reports_discards = true;
            }
            5 => {
                self.has_greedy_workers = true;
                self.queues[1].limit_tightly(random);
            }
            6 => {
                self.habit = Some(Habit::Crash);
                self.queues[1].attempts_max = random.between(1..=3) as u32;
                self.queues[1].keeps_dead_letters = true;
            }
            _ => {
                self.habit = random.one_in(2).then_some(Habit::PutOff);
                self.ttl_from = Some(random.between(10..=100));
            }
        }
    }

    /// Whether the workers of this queue have this habit.
    pub(crate) fn has_habit(&self, queue: usize, habit: Habit) -> bool {
        queue == 1 && self.habit == Some(habit)
    }
}

impl QueueOptions {
    /// Sets a limit so low that most batches fit only if a worker has credit for them.
    fn limit_tightly(&mut self, random: &mut Random) {
        let (count, is_in_bytes) = (random.below(3), random.one_in(3));
        self.ready_records_max = (!is_in_bytes).then_some(count);
        self.ready_bytes_max = is_in_bytes.then_some(count / 2 * 600);
        self.refuses_overflow = !random.one_in(4);
        self.has_single_consumer = false;
    }

    /// Whether a limit pushes the oldest jobs out.
    pub(crate) fn drops_head(&self) -> bool {
        !self.refuses_overflow && self.ready_records_max.or(self.ready_bytes_max).is_some()
    }

    pub(crate) fn configs(&self, backoff_ms_max: u64) -> BTreeMap<String, String> {
        let configs = [
            ("key.order", self.has_key_order.to_string()),
            ("priority.max", self.highest_priority.to_string()),
            ("length.max", self.ready_records_max.map_or(-1, u64::cast_signed).to_string()),
            ("single.consumer", self.has_single_consumer.to_string()),
            ("lock.ms", self.lock_ms.to_string()),
            ("attempts.max", self.attempts_max.to_string()),
            ("backoff.ms", self.backoff_ms.to_string()),
            ("backoff.max.ms", backoff_ms_max.to_string()),
            ("dead.letters", if self.keeps_dead_letters { "keep" } else { "discard" }.to_owned()),
        ];
        let bytes = self.ready_bytes_max.map(|max| ("length.max.bytes", max.to_string()));
        let overflow = self.refuses_overflow.then(|| ("overflow", "refuse".to_owned()));
        configs.into_iter().chain(bytes).chain(overflow).map(|(key, value)| (key.to_owned(), value)).collect()
    }
}

/// What a record says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Job {
    /// Unique in the run. No job is sent twice.
    pub(crate) id: u16,
    pub(crate) key: Option<u16>,
    pub(crate) due_ms: Option<i64>,
    pub(crate) ttl_ms: Option<i64>,
    pub(crate) priority: Option<i64>,
}

impl Job {
    pub(crate) fn of(record: &Record) -> Job {
        let short = |bytes: &[u8]| u16::from_be_bytes([bytes[0], bytes[1]]);
        let number = |name: &str| {
            let header = record.headers.iter().find(|header| header.key == name)?;
            str::from_utf8(header.value.as_deref()?).ok()?.parse().ok()
        };
        Job {
            id: short(record.value.as_deref().expect("every job has a value")),
            key: record.key.as_deref().map(short),
            due_ms: number(DELIVER_AT_HEADER),
            ttl_ms: number(TTL_HEADER),
            priority: number(PRIORITY_HEADER),
        }
    }

    /// A batch of jobs with values of this size.
    pub(crate) fn batch(jobs: &[Job], value_bytes: usize) -> ValidatedBatch {
        let record = |job: &Job| {
            let numbers =
                [(DELIVER_AT_HEADER, job.due_ms), (TTL_HEADER, job.ttl_ms), (PRIORITY_HEADER, job.priority)];
            let headers = numbers.into_iter().filter_map(|(key, number)| {
                Some(RecordHeader { key: key.to_owned(), value: Some(number?.to_string().into()) })
            });
            let mut value = job.id.to_be_bytes().to_vec();
            value.resize(value_bytes.max(2), 0);
            let key = job.key.map(|key| key.to_be_bytes().to_vec().into());
            Record {
                offset: Offset(0),
                timestamp_ms: 0,
                key,
                value: Some(value.into()),
                headers: headers.collect(),
            }
        };
        payload::of_records(&Vec::from_iter(jobs.iter().map(record)))
    }
}
