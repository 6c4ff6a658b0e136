//! The thread that rewrites damaged segments, and verifies the logs of replicas that were damaged before a restart.
//!
//! The thread copies one segment at a time, in the order in which the engines ask for it. A pass that waits for entries or for
//! its swap is set aside meanwhile. Logs are verified while no pass has work to do.

use crate::local::Local;
use crate::replicas::Replicas;
use crate::shards::events;
use crate::upkeep::corrupt_ranges::{CorruptRanges, HealingObstacle};
use mq_engine::Input;
use mq_log::compaction::SWAP_WAIT_MS_MAX;
use mq_log::healing::{HealingOptions, HealingPass, HealingState};
use mq_log::{OsDisk, ReadError, Reader, ScrubCursor};
use mq_types::healing::{HealOrder, HealReport};
use mq_types::{Entry, QuorumId, ReplicaId};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

/// How much one step reads.
const STEP_BYTES_MAX: usize = 2 << 20;
/// The passes that are open at a time. Each keeps three files open, and buffers of about three steps. An engine
/// lets a pass wait for entries only for one round of requests.
const PASSES_MAX: usize = 8;
/// The thread rests this many times as long as a step took, which leaves most of the disk's time to producers.
const REST_FACTOR: u32 = 3;
/// Rests are cut short so that a segment of any size is copied in this time, if the disk is fast enough.
const COPY_TIME_MAX: Duration = Duration::from_secs(7);
/// The longest rest, for a step during which the process was paused or the disk hung.
const REST_MAX: Duration = Duration::from_secs(1);
/// How often a pass looks whether its shard has swapped the segments.
const SWAP_POLL: Duration = Duration::from_millis(2);
/// How often a pass that waits for entries looks whether it is still wanted.
const ENTRIES_POLL: Duration = Duration::from_millis(500);

/// What an engine asks of the thread. A replica has at most one job of each kind under way, which bounds all queues here.
pub(crate) enum HealingJob {
    Heal(HealOrder),
    Supply { replica: ReplicaId, quorum: QuorumId, entries: Option<Vec<Entry>> },
    Verify { replica: ReplicaId, quorum: QuorumId },
}

/// The queue from the shards to the thread.
#[expect(
    clippy::disallowed_methods,
    reason = "the replicas bound the jobs, and a shard may neither wait nor drop one"
)]
pub(crate) fn job_queue() -> (Sender<HealingJob>, Receiver<HealingJob>) {
    channel()
}

struct OpenPass {
    order: HealOrder,
    pass: HealingPass<OsDisk>,
    /// When the last step of copying has ended.
    idle_since: Instant,
}

struct Verification {
    reader: Reader<OsDisk>,
    cursor: Option<ScrubCursor>,
    /// How much is still read with rests. Beyond the size that the log had, rests could let producers stay ahead for ever.
    paced_bytes: u64,
}

/// The state of the thread.
pub(crate) struct Healing {
    options: HealingOptions,
    jobs: Receiver<HealingJob>,
    waiting: VecDeque<HealOrder>,
    /// Oldest first.
    passes: Vec<OpenPass>,
    verifications: VecDeque<Verification>,
    replicas: Arc<Replicas>,
    corrupt_ranges: Arc<CorruptRanges>,
}

impl Healing {
    /// Returns the thread's state, and the sender of its jobs.
    pub(crate) fn new(local: &Local, reserve_bytes: u64) -> (Healing, Sender<HealingJob>) {
        let (sender, jobs) = job_queue();
        let healing = Healing {
            options: HealingOptions { step_bytes_max: STEP_BYTES_MAX, free_bytes_min: reserve_bytes },
            jobs,
            waiting: VecDeque::new(),
            passes: Vec::new(),
            verifications: VecDeque::new(),
            replicas: Arc::clone(&local.replicas),
            corrupt_ranges: Arc::clone(&local.corrupt_ranges),
        };
        (healing, sender)
    }

    /// Runs until all shards have ended.
    pub(crate) fn run(mut self) {
        loop {
            self.tend_waiting_passes();
            self.open_passes();
            let is_running = match self.copy().or_else(|| self.verify()) {
                Some(rest) => self.rest(rest.min(REST_MAX)),
                None => self.wait_for_job(),
            };
            if !is_running {
                return self.passes.into_iter().for_each(|open| open.pass.cancel());
            }
        }
    }

    /// Takes new jobs for this long. Returns false if the shards have ended.
    fn rest(&mut self, duration: Duration) -> bool {
        let until = Instant::now() + duration;
        loop {
            match self.jobs.recv_timeout(until.saturating_duration_since(Instant::now())) {
                Ok(job) => self.take(job),
                Err(error) => return error == RecvTimeoutError::Timeout,
            }
        }
    }

    /// Waits for one job, or until an open pass has to be looked at. Returns false if the shards have ended.
    fn wait_for_job(&mut self) -> bool {
        let poll = self.passes.iter().map(|open| match open.pass.state() {
            HealingState::NeedsEntries => ENTRIES_POLL,
            _ => SWAP_POLL,
        });
        let job = match poll.min() {
            Some(poll) => self.jobs.recv_timeout(poll),
            None => self.jobs.recv().map_err(RecvTimeoutError::from),
        };
        job.map(|job| self.take(job)) != Err(RecvTimeoutError::Disconnected)
    }

    fn take(&mut self, job: HealingJob) {
        match job {
            HealingJob::Heal(order) => {
                // The replica's last pass may still wait for a swap that has not happened, and names the same files.
                self.tend_waiting_passes();
                let earlier = self.passes.extract_if(.., |open| open.order.quorum == order.quorum);
                earlier.for_each(|open| open.pass.cancel());
                self.waiting.push_back(order);
            }
            HealingJob::Supply { quorum, replica, entries } => {
                let size_bytes = entries.iter().flatten().map(|entry| entry.body.len_bytes() as u64).sum();
                self.replicas.metrics.healing_fetched_bytes.inc_by(size_bytes);
                let is_for =
                    |open: &&mut OpenPass| (open.order.quorum, open.order.replica) == (quorum, replica);
                if let Some(open) = self.passes.iter_mut().find(is_for) {
                    open.pass.supply(entries);
                }
            }
            HealingJob::Verify { quorum, replica } => match self.replicas.views.reader_of(quorum, replica) {
                Some(reader) => {
                    let paced_bytes = reader.size_bytes();
                    self.verifications.push_back(Verification { reader, cursor: None, paced_bytes });
                }
                None => self.tell(quorum, Input::Verified { quorum, replica, is_complete: false }),
            },
        }
    }

    /// Ends the passes whose swap is done or overdue, and gives up those whose replica was deleted while they waited.
    fn tend_waiting_passes(&mut self) {
        let Replicas { metrics, views, .. } = &*self.replicas;
        for OpenPass { order, pass, .. } in &mut self.passes {
            match pass.state() {
                HealingState::Swapping => metrics.count_healing(&pass.step()),
                HealingState::NeedsEntries if views.reader_of(order.quorum, order.replica).is_none() => {
                    pass.supply(None);
                }
                _ => {}
            }
        }
        self.passes.retain(|open| match open.pass.state() {
            HealingState::Swapping => open.idle_since.elapsed() < Duration::from_millis(SWAP_WAIT_MS_MAX),
            state => state != HealingState::Ended,
        });
    }

    fn open_passes(&mut self) {
        while self.passes.len() < PASSES_MAX
            && let Some(order) = self.waiting.pop_front()
        {
            let HealOrder { quorum, replica, segment } = order;
            match self.replicas.views.reader_of(quorum, replica) {
                Some(reader) => {
                    let pass = HealingPass::new(reader, segment, self.options, rand::random());
                    self.passes.push(OpenPass { order, pass, idle_since: Instant::now() });
                }
                None => self.tell(quorum, Input::Healing { quorum, replica, report: HealReport::Failed }),
            }
        }
    }

    /// Does a step of the oldest pass that has work to do. Returns how long to rest; `None`: there is no such pass.
    fn copy(&mut self) -> Option<Duration> {
        let open = self.passes.iter_mut().find(|open| open.pass.state() == HealingState::Copying)?;
        let began = Instant::now();
        let step = open.pass.step();
        open.idle_since = Instant::now();
        let rest = rest_after(open.idle_since - began, step.read_bytes, open.pass.size_bytes());
        let HealOrder { quorum, replica, segment } = open.order;
        self.replicas.metrics.count_healing(&step);
        if let Some(error) = step.error {
            let partition = events::partition_name(&self.replicas.images.current(), quorum);
            tracing::warn!(partition, %quorum, %error, "could not heal a segment; it is tried again");
            let obstacle = HealingObstacle::Failure(error.to_string());
            self.corrupt_ranges.set_obstacle(quorum, replica, segment, obstacle);
        }
        if let Some(report) = step.report {
            self.tell(quorum, Input::Healing { quorum, replica, report });
        }
        Some(rest)
    }

    /// Verifies the next part of a log. Returns how long to rest; `None`: no log waits for that.
    fn verify(&mut self) -> Option<Duration> {
        let Verification { reader, cursor, paced_bytes } = self.verifications.pop_front()?;
        let (quorum, replica, began) = (reader.quorum(), reader.replica(), Instant::now());
        match reader.scrub(cursor, STEP_BYTES_MAX as u64) {
            Ok(scrubbed) => {
                scrubbed.bad.iter().for_each(|range| self.corrupt_ranges.record(&reader, range));
                if scrubbed.next.is_some() {
                    // At the back, so that a small log does not wait for a large one.
                    let paced_bytes = paced_bytes.saturating_sub(scrubbed.read_bytes);
                    self.verifications.push_back(Verification { reader, cursor: scrubbed.next, paced_bytes });
                } else {
                    self.tell(quorum, Input::Verified { quorum, replica, is_complete: true });
                }
            }
            Err(error) => {
                if !matches!(error, ReadError::Deleted) {
                    tracing::warn!(%quorum, %error, "could not verify a damaged log to its end; it is tried again");
                }
                self.tell(quorum, Input::Verified { quorum, replica, is_complete: false });
            }
        }
        Some(if paced_bytes > 0 { began.elapsed() * REST_FACTOR } else { Duration::ZERO })
    }

    fn tell(&self, quorum: QuorumId, input: Input) {
        self.replicas.inboxes.of(quorum).push([input]);
    }
}

/// How long to rest after a step that has copied `read_bytes` of a segment of `size_bytes`.
fn rest_after(took: Duration, read_bytes: u64, size_bytes: u64) -> Duration {
    let share = COPY_TIME_MAX.mul_f64(read_bytes as f64 / size_bytes.max(1) as f64);
    (took * REST_FACTOR).min(share.saturating_sub(took))
}

#[cfg(test)]
mod tests;
