//! What the leader of a partition's queues is told in a turn, and what it asks for.

use crate::backlog::QueueBacklog;
use crate::command::CommandsBuilder;
use crate::job_table::NO_QUEUE;
use crate::listing::Listing;
use crate::scan::Scan;
use crate::state::QueueState;
use mq_model::Now;
use mq_model::api::{self, RequestId};
use mq_model::image::Image;
use mq_model::queues::{Borrow, Change, Reply, Summary};
use mq_types::{Index, Offset, QuorumId, Term};
use std::ops::Range;

/// How many records of a partition may be locked, or wait for a command. With that many, nothing is delivered.
const LOCKS_MAX_COUNT: usize = 262_144;
/// How much memory the records that wait behind stuck keys may take in one queue: about five million consecutive ones.
const SURPLUS_BYTES_MAX: usize = 64 << 20;
/// How many runs of recalled records a partition keeps. A queue that begins before them has as many runs.
pub(super) const RECALLED_RUNS_MAX_COUNT: usize = 500_000;
/// A partition whose jobs take less memory accepts more of them under any memory pressure.
const RESERVED_JOBS_BYTES: u64 = 128 << 10;
/// When a client should try again while a partition has no room for jobs, in ms.
const JOBS_FULL_RETRY_MS: u32 = 1_000;
/// How long a pull or a purge may wait beyond its time for records that are about to be known, in ms.
pub(super) const PREPARATION_MS_MAX: u64 = 1_500;

/// The limits of queues that a broker sets.
#[derive(Clone)]
pub struct Limits {
    /// How large the backlogs of a partition may grow.
    pub state_bytes_max: u64,
    /// How far beyond the next record the delivery bound is raised.
    pub delivery_bound_ahead_count: u64,
    /// How many records a queue with consumers looks ahead, unless it must find other keys. The groups of woken records and the
    /// steps of sweeps are in proportion.
    pub lookahead_records_max: usize,
    /// The size at which the backlogs are full: `state_bytes_max`, or less while a broker is short of memory.
    pub full_bytes: u64,
    /// How many records of the partition may be locked, or wait for a command.
    pub locks_max_count: usize,
    /// How many records any queue may look ahead, and how many it may set aside.
    pub scanned_max_count: usize,
    /// How much memory a queue may use for the records that wait behind stuck keys.
    pub surplus_bytes_max: usize,
    /// How much memory the jobs that have ended may take.
    pub outcomes_bytes_max: u64,
    /// The refusal of further recalls and jobs while a broker is short of memory.
    pub growth_refusal: Option<api::Error>,
}

impl Limits {
    /// The limits of a broker that has enough memory.
    pub fn new(
        state_bytes_max: u64,
        delivery_bound_ahead_count: u64,
        lookahead_records_max: usize,
    ) -> Limits {
        Limits {
            state_bytes_max,
            delivery_bound_ahead_count,
            lookahead_records_max,
            full_bytes: state_bytes_max,
            locks_max_count: LOCKS_MAX_COUNT,
            scanned_max_count: usize::MAX,
            surplus_bytes_max: SURPLUS_BYTES_MAX,
            outcomes_bytes_max: state_bytes_max / 2,
            growth_refusal: None,
        }
    }

    /// Checks that the partition may remember more jobs.
    ///
    /// # Errors
    /// Its jobs have reached their limit, or a broker is short of memory.
    pub fn check_room_for_jobs(&self, state: &QueueState) -> Result<(), api::Error> {
        let pending_bytes = state.jobs.size_bytes() - state.jobs.ended_bytes();
        if pending_bytes < RESERVED_JOBS_BYTES {
            return Ok(());
        }
        if pending_bytes >= self.state_bytes_max {
            let problem = format!(
                "the partition's unfinished and dead jobs take {pending_bytes} bytes (limits.queue_state_bytes_max)"
            );
            return Err(api::Error::Overloaded { problem, retry_after_ms: JOBS_FULL_RETRY_MS });
        }
        self.growth_refusal.clone().map_or(Ok(()), Err)
    }
}

/// What a leader asks of its replica.
pub enum Output {
    /// Reply to a request.
    Reply(RequestId, api::Outcome),
    /// Read records, and report them to [`super::Leader::scanned`].
    Scan(Scan),
    /// Tell the broker how the queues stand.
    Summaries(Vec<Summary>),
    /// Get permits for a queue with a rate limit.
    Borrow(Borrowing),
}

/// Asks the shell to send a request to the first partition of the topic, and to pass its loan back to this partition. After a loan
/// without permits, the shell waits for the loan's time, and passes back an empty one. That is more exact than a tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Borrowing {
    /// The id of the queue.
    pub queue: u64,
    /// The request.
    pub request: Borrow,
}

/// The partition in one turn.
pub struct PartitionTurn<'a> {
    /// The partition.
    pub quorum: QuorumId,
    /// The queues as of the last applied entry.
    pub state: &'a QueueState,
    /// From the log start to the last stable offset.
    pub offsets: Range<Offset>,
    /// The end of the committed records, which an open transaction keeps apart from that of `offsets`.
    pub high_watermark: Offset,
    /// The records below this offset were restored, and do not expire before this time, in ms since the Unix epoch.
    pub restored: Option<(Offset, i64)>,
    /// The last applied entry.
    pub applied: Index,
    /// The index that the commands of this turn get.
    pub entry: Index,
    /// The number of the newest lock. It outlives the leader, which may begin again in one term.
    pub last_lock: &'a mut u64,
    /// The time. Its monotonic clock stands still while the broker is paused, so that no lease ends meanwhile.
    pub now: Now,
    /// The monotonic clock including such pauses, by which rates are measured.
    pub steady_ms: u64,
    /// The time by which records expire; `None` while the wall clock is not believed.
    pub believed_wall_ms: Option<i64>,
    /// The cluster's metadata.
    pub image: &'a Image,
    /// The broker's limits.
    pub limits: Limits,
}

/// What the queues of a partition see and share in one turn. See [`PartitionTurn`] for the fields that both have.
pub(super) struct TurnContext<'a> {
    pub(super) quorum: QuorumId,
    pub(super) term: Term,
    pub(super) state: &'a QueueState,
    pub(super) offsets: Range<Offset>,
    pub(super) high_watermark: Offset,
    pub(super) restored: Option<(Offset, i64)>,
    pub(super) applied: Index,
    pub(super) entry: Index,
    pub(super) last_lock: &'a mut u64,
    pub(super) now: Now,
    pub(super) steady_ms: u64,
    pub(super) believed_wall_ms: Option<i64>,
    pub(super) image: &'a Image,
    pub(super) limits: Limits,
    pub(super) commands: CommandsBuilder,
    /// The newest entry that makes the partition keep the outcomes of records without a name.
    pub(super) last_tracking: Index,
    /// The size of the results in `commands`.
    pub(super) results_bytes: usize,
    /// The outcomes up to this time must be forgotten early.
    pub(super) surplus_until_ms: Option<i64>,
    pub(super) locks_left: usize,
    /// Whether the backlogs have [`Limits::full_bytes`].
    pub(super) is_full: bool,
    /// Whether failed deliveries have made full backlogs grow as far as they may.
    pub(super) is_overfull: bool,
    pub(super) outputs: &'a mut Vec<Output>,
}

impl<'a> TurnContext<'a> {
    pub(super) fn new(term: Term, turn: PartitionTurn<'a>, outputs: &'a mut Vec<Output>) -> TurnContext<'a> {
        TurnContext {
            quorum: turn.quorum,
            term,
            state: turn.state,
            offsets: turn.offsets,
            high_watermark: turn.high_watermark,
            restored: turn.restored,
            applied: turn.applied,
            entry: turn.entry,
            last_lock: turn.last_lock,
            now: turn.now,
            steady_ms: turn.steady_ms,
            believed_wall_ms: turn.believed_wall_ms,
            image: turn.image,
            surplus_until_ms: None,
            limits: turn.limits,
            commands: CommandsBuilder::default(),
            last_tracking: Index(0),
            results_bytes: 0,
            locks_left: 0,
            is_full: false,
            is_overfull: false,
            outputs,
        }
    }

    pub(super) fn backlog(&self, queue: u64) -> &'a QueueBacklog {
        &self.state.backlogs[&queue]
    }

    /// Whether other brokers may lead other partitions of this partition's topic.
    pub(super) fn is_topic_spread(&self) -> bool {
        let has_others =
            self.image.partition(self.quorum).is_some_and(|(topic, _)| topic.partitions.len() > 1);
        has_others && self.image.brokers.len() > 1
    }

    /// The error for a queue that this leader's image does not list, perhaps because the image is behind.
    pub(super) fn unlisted(&self, queue: u64, topic: Listing<'_>) -> api::Error {
        if self.image.revision.0 < queue {
            return api::Error::NoLeader { retry_after_ms: api::NO_LEADER_RETRY_MS };
        }
        api::Error::UnknownQueue { group: format!("with id {queue}"), topic: topic.name.clone() }
    }

    /// Proposes to keep the outcome of a record.
    pub(super) fn track(&mut self, offset: Offset) {
        if self.state.jobs.get(offset).is_none() {
            self.commands.add(NO_QUEUE, Change::Track(()), offset.alone());
            self.last_tracking = self.entry;
        }
    }

    /// Whether the outcome of a record may be kept by the time that the commands of this turn are applied.
    pub(super) fn may_keep_outcome(&self, offset: Offset) -> bool {
        self.applied < self.last_tracking || self.state.jobs.get(offset).is_some()
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.now.monotonic_ms
    }

    pub(super) fn reply(&mut self, id: RequestId, reply: Reply) {
        self.outputs.push(Output::Reply(id, Ok(api::Reply::Queue(reply))));
    }
}
