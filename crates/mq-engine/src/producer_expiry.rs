//! Forgets idle producers while a broker has much producer state.
//!
//! A partition forgets producers only when it gets batches, and keeps its latest ones for days. That is too long for a broker
//! that is short of memory. Forgetting a producer that may still retry would store its batch twice, so the leader forgets
//! only those that have been idle for as long as every partition promises to remember them.
//!
//! The wall clock cannot prove that, because it may jump. There are two proofs: the clock of the producer table, which stands
//! still in an idle partition, and a [`Mark`] on the monotonic clock.

use crate::partition::{REMEMBERED_MS_MIN, RESERVED_PRODUCERS_BYTES};
use crate::replica::Replica;
use crate::replica_table::ReplicaTable;
use crate::state_counts::StateCounts;
use crate::turn::Turn;
use mq_model::pressure::{Pressure, StateKind};
use mq_types::{Offset, QuorumId};
use std::collections::BTreeMap;

/// How often a shard looks for partitions to check, in ms, and how many it checks at once. A check can wake a partition.
const ROUND_INTERVAL_MS: u64 = 1_000;
const CHECKS_PER_ROUND_MAX: usize = 256;
/// How often one partition is checked, in ms.
const CHECK_INTERVAL_MS: u64 = 60_000;

/// All records below `offset` were committed by the time `at_ms`.
#[derive(Clone, Copy)]
struct Mark {
    offset: Offset,
    at_ms: u64,
    next_check_ms: u64,
}

/// The partitions of a shard that were checked under pressure.
#[derive(Default)]
pub(crate) struct ProducerExpiry {
    marks: BTreeMap<QuorumId, Mark>,
    next_round_ms: u64,
}

impl ProducerExpiry {
    /// Forgets a replica that was deleted.
    pub(crate) fn forget(&mut self, quorum: QuorumId) {
        self.marks.remove(&quorum);
    }

    /// The partitions that this shard leads, and that are due for a check.
    pub(crate) fn due(
        &mut self,
        counts: &StateCounts,
        replicas: &ReplicaTable,
        turn: &Turn,
    ) -> Vec<QuorumId> {
        let now_ms = turn.running.monotonic_ms;
        let is_wanted = turn.pressures.brokers_with(Pressure::MANY_PRODUCERS).next().is_some();
        if !is_wanted || now_ms < self.next_round_ms {
            return Vec::new();
        }
        self.next_round_ms = now_ms + ROUND_INTERVAL_MS;

        let is_due = |quorum: &QuorumId| {
            self.marks.get(quorum).is_none_or(|mark| now_ms >= mark.next_check_ms)
                && replicas.leads(*quorum)
                && turn.pressed_member(*quorum, Pressure::MANY_PRODUCERS).is_some()
        };
        let large = counts.quorums_with(StateKind::Producers, RESERVED_PRODUCERS_BYTES);
        large.into_iter().filter(is_due).take(CHECKS_PER_ROUND_MAX).collect()
    }

    /// Lets a leader propose to forget its idle producers.
    pub(crate) fn check(&mut self, replica: &mut Replica, turn: &Turn) {
        let status = replica.status();
        if !status.serving {
            return;
        }
        let Some(partition) = replica.machine_mut().partition_mut() else { return };

        let now_ms = turn.running.monotonic_ms;
        let next_check_ms = now_ms + CHECK_INTERVAL_MS;
        let present = Mark { offset: partition.producers.table().end_offset(), at_ms: now_ms, next_check_ms };
        let mark = self.marks.entry(status.quorum).or_insert(present);
        mark.next_check_ms = next_check_ms;

        let is_old = now_ms >= mark.at_ms + REMEMBERED_MS_MIN;
        let old_end = if is_old { std::mem::replace(mark, present).offset } else { Offset(0) };
        partition.forget_idle_producers(old_end);
    }
}
