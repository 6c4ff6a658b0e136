//! Reads the topic of the transactions on each replica, as a reader of committed records would, and checks in the end
//! that no transaction hangs.

use crate::event_queue::BrokerIndex;
use crate::fault_kind::FaultKind;
use crate::sometimes;
use crate::world::World;
use mq_model::api::Isolation;
use mq_types::{Batch, Offset, QuorumId};
use std::collections::BTreeSet;

/// How many of the newest offsets a read during the run covers at most.
const RECENT_COUNT: u64 = 60;
const READ_BYTES: usize = 1 << 20;

impl World {
    /// Reads the newest records of one replica, or now and then all.
    pub(crate) fn read_ledger_somewhere(&mut self) {
        let quorums = self.ledger_quorums();
        if !quorums.is_empty() && self.random.one_in(3) {
            let (broker, quorum) =
                (self.random.below(self.brokers.len() as u64), *self.random.pick(&quorums));
            let count = if self.random.one_in(20) { u64::MAX } else { self.random.below(RECENT_COUNT) };
            self.read_ledger(broker as BrokerIndex, quorum, count);
        }
    }

    pub(crate) fn read_whole_ledger(&mut self) -> Result<(), String> {
        for quorum in self.ledger_quorums() {
            (0..self.brokers.len()).for_each(|broker| self.read_ledger(broker, quorum, u64::MAX));
        }
        self.clients.transactions.books.violation.clone().map_or(Ok(()), Err)
    }

    /// Whether the leaders have no open transaction, and the groups no staged offsets.
    pub(crate) fn transactions_have_ended(&self) -> Result<(), String> {
        for quorum in self.ledger_quorums() {
            let views = self.brokers.iter().filter_map(|broker| broker.process.as_ref()?.views.get(&quorum));
            let leader = views.filter(|view| view.serving).max_by_key(|view| view.term);
            if leader.is_none_or(|view| view.last_stable < view.high_watermark) {
                return Err(format!("quorum {quorum}: {leader:?}"));
            }
        }
        let unstable = &self.clients.transactions.books.unstable;
        unstable.is_empty().then_some(()).ok_or(format!("the groups {unstable:?} have staged offsets"))
    }

    fn ledger_quorums(&self) -> Vec<QuorumId> {
        self.clients.ledger().iter().flat_map(|topic| &topic.partitions).map(|it| it.quorum).collect()
    }

    /// Reads up to `count` offsets before the last stable one, as far as the replica can.
    fn read_ledger(&mut self, broker: BrokerIndex, quorum: QuorumId, count: u64) {
        let Some(process) = &self.brokers[broker].process else { return };
        let Some((view, reader)) = process.views.get(&quorum).zip(process.readers.get(&quorum)) else {
            return;
        };
        if reader.replica() != view.replica {
            return;
        }
        if view.last_stable < view.high_watermark {
            sometimes!("an open transaction held readers back");
        }
        let from = Offset(view.last_stable.0.saturating_sub(count)).max(view.log_start);
        let (mut range, mut offsets) = (from..from, BTreeSet::new());
        while range.end < view.last_stable
            && let Ok(read) = process.read_either_tier(
                quorum,
                range.end..view.last_stable,
                READ_BYTES,
                Isolation::Committed,
            )
            && read.next_offset > range.end
        {
            let Ok(batches) = mq_engine::fetch::visible_batches(Isolation::Committed, view, read.batches)
            else {
                if !self.config.faults.contains_key(&FaultKind::BitFlip) {
                    let text = format!("transactions: outcomes are unknown without corruption: {view:?}");
                    self.clients.transactions.books.violation.get_or_insert(text);
                }
                break;
            };
            let records =
                batches.iter().filter(|batch| !batch.attributes().is_control() && batch.record_count() > 0);
            offsets.extend(records.map(Batch::base_offset));
            range.end = read.next_offset;
        }
        self.clients.transactions.books.read(quorum, &range, &offsets);
    }
}
