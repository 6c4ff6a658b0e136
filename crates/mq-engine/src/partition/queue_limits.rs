//! The memory of a partition's queues, and the limits that their leader gets under memory pressure.
//!
//! Queues already slow down at the limits of their partition. Under pressure these limits are lowered, but never below an
//! equal share of the broker's limit, so the queues that have taken the memory are the ones that slow down.

use crate::turn::Turn;
use mq_model::pressure::{StateBytes, StateKind};
use mq_queues::{Leader, Limits, QueueState};
use mq_types::QuorumId;

/// The memory of an idle queue in one partition.
const QUEUE_BYTES: usize = 8 << 10;
/// Backlogs take about this many times the memory that they count for.
const BACKLOG_FACTOR: usize = 2;
/// A run of recalled records, in a tree whose nodes are about half full.
const RECALL_BYTES: usize = 48;
/// A lock, at its leader and in its consumer's subscription.
const LOCK_BYTES: usize = 400;
/// A record that the leader has scanned ahead or set aside, with its place in the order of its key.
const SCANNED_BYTES: usize = 128;
/// However many partitions share a broker, each may have this many locks, and backlogs of this size.
const LOCKS_MIN_COUNT: usize = 16;
const BACKLOG_BYTES_MIN: usize = 2 << 10;
/// Outcomes may take half of the memory for backlogs. Without pressure, a partition shares that with at most so many others.
const OUTCOME_SHARES_MAX_COUNT: usize = 32;
/// However many partitions share a broker, each may have this many bytes of outcomes, which is more than the largest one.
const OUTCOMES_BYTES_MIN: usize = 256 << 10;

pub(super) fn queue_state_bytes(state: &QueueState, leader: Option<&Leader>) -> StateBytes {
    let mut bytes = StateBytes::default();
    let queues_count = state.queues_count();
    bytes[StateKind::Partitions] = queues_count * QUEUE_BYTES;
    // Every queue counts for something, since the engine finds the partitions with queues by this number.
    bytes[StateKind::Backlogs] = queues_count
        + BACKLOG_FACTOR * state.size_bytes() as usize
        + state.recalled_runs_count() * RECALL_BYTES
        + state.jobs_bytes() as usize;
    if let Some(leader) = leader {
        bytes[StateKind::Deliveries] = leader.taken_count() * LOCK_BYTES
            + leader.scanned_count() * SCANNED_BYTES
            + leader.surplus_bytes();
    }
    bytes
}

/// Chooses the limits of one partition's queues.
#[derive(Default)]
pub(super) struct QueueLimits {
    /// The size of the backlogs when the present pressure began. They may keep this size, so that nothing that works stops.
    backlog_bytes_at_pressure: Option<u64>,
}

impl QueueLimits {
    pub(super) fn for_turn(&mut self, state: &QueueState, quorum: QuorumId, turn: &Turn) -> Limits {
        let options = &turn.options;
        let mut limits = Limits::new(
            options.queue_state_bytes_max,
            options.delivery_bound_ahead_count,
            options.queue_lookahead_records_max,
        );
        let fair_bytes =
            |kind| options.state_limits.bytes[kind] / turn.image.topics.queue_partition_count().max(1);

        limits.growth_refusal = turn.check_may_grow(quorum, StateKind::Backlogs).err();
        if limits.growth_refusal.is_some() {
            let kept_bytes = *self.backlog_bytes_at_pressure.get_or_insert_with(|| state.size_bytes());
            let share_bytes = (fair_bytes(StateKind::Backlogs) / BACKLOG_FACTOR).max(BACKLOG_BYTES_MIN);
            limits.full_bytes = limits.full_bytes.min(kept_bytes.max(share_bytes as u64));
        } else {
            self.backlog_bytes_at_pressure = None;
        }

        let shares_max_count =
            if limits.growth_refusal.is_some() { usize::MAX } else { OUTCOME_SHARES_MAX_COUNT };
        let shares_count = turn.image.topics.queue_partition_count().clamp(1, shares_max_count);
        let share_bytes = options.state_limits.bytes[StateKind::Backlogs] / 2 / shares_count;
        limits.outcomes_bytes_max =
            limits.outcomes_bytes_max.min(share_bytes as u64).max(OUTCOMES_BYTES_MIN as u64);

        // Only the leader has locks, so the memory of the followers does not matter.
        if turn.pressures.of(options.broker).is_full(StateKind::Deliveries) {
            let share_count =
                (fair_bytes(StateKind::Deliveries) / (LOCK_BYTES + SCANNED_BYTES)).max(LOCKS_MIN_COUNT);
            limits.locks_max_count = limits.locks_max_count.min(share_count);
            limits.scanned_max_count = share_count;
            limits.surplus_bytes_max = limits.surplus_bytes_max.min(share_count * SCANNED_BYTES);
        }
        limits
    }
}
