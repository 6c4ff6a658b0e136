//! Which partitions of a shard store their producer table and queues to shorten recovery, and when.
//!
//! A snapshot costs up to four syncs, and recovery one read for each entry after it. So snapshots go by time and
//! entries, not by bytes, and are taken in one round, whose syncs they share. Idle partitions take none, not even at a
//! stop.

use crate::Engine;
use crate::partition::ProducerTable;
use mq_types::QuorumId;
use std::borrow::Cow;
use std::cmp::Reverse;

/// How often a shard takes snapshots, in ticks, and how many at most.
const INTERVAL_TICKS: u64 = 20;
const SNAPSHOTS_AT_ONCE_MAX: usize = 128;

impl Engine {
    /// The producer table of this shard's replica of a partition.
    pub fn producer_table(&self, quorum: QuorumId) -> Option<Cow<'_, ProducerTable>> {
        self.replicas.producer_table(quorum)
    }

    /// The queues of this shard's replica of a partition.
    pub fn queue_state(&self, quorum: QuorumId) -> Option<Cow<'_, crate::queues::QueueState>> {
        self.replicas.queue_state(quorum)
    }

    /// Takes snapshots of the partitions for which recovery would read most, if this is the tick for it.
    pub(crate) fn snapshot_producers(&mut self, tick_count: u64) {
        if !tick_count.is_multiple_of(INTERVAL_TICKS) {
            return;
        }
        let ticked = self.schedule.ticked.iter().filter_map(|quorum| self.replicas.whole(*quorum));
        let working = ticked.filter(|replica| replica.member.is_some() && !replica.withholds_state());
        let mut due: Vec<(usize, QuorumId)> = working
            .filter_map(|replica| Some((replica.machine.partition()?.snapshot_backlog()?, replica.quorum)))
            .collect();
        due.sort_by_key(|(backlog, _)| Reverse(*backlog));
        for (_, quorum) in due.into_iter().take(SNAPSHOTS_AT_ONCE_MAX) {
            let replica = self.touch(quorum).expect("it was found just now");
            let status = replica.status();
            let partition = replica.machine.partition_mut().expect("only partitions have a backlog");
            partition.take_snapshot(&status, &mut replica.writes);
        }
    }
}
