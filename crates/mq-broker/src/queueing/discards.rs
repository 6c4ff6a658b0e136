//! Tells the leaders of queues what this broker has discarded for them, so that each has all counts of its queue.

use super::maintenance::find_queue;
use super::{Queues, Receipt};
use futures::StreamExt;
use mq_model::image::DeclaredQueue;
use mq_model::queues::{DiscardCause, Discards, Operation};
use mq_node::forward::Caller;
use mq_types::{ErrorReason, QuorumId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Notify;

/// The pause between two rounds of reports, and how many reports are on their way at once.
const REPORT_PAUSE: Duration = Duration::from_millis(100);
const REPORTS_MAX_COUNT: usize = 32;

/// The partition, the id of the queue, and the cause.
type Account = (QuorumId, u64, DiscardCause);

/// Discards that no leader knows of yet.
#[derive(Default)]
pub(crate) struct UnreportedDiscards {
    counts: Mutex<BTreeMap<Account, u64>>,
    has_news: Notify,
}

impl UnreportedDiscards {
    /// Counts one record.
    pub(super) fn add(&self, quorum: QuorumId, queue: u64, cause: DiscardCause) {
        self.add_many((quorum, queue, cause), 1);
    }

    fn add_many(&self, account: Account, count: u64) {
        *self.counts.lock().entry(account).or_default() += count;
        self.has_news.notify_one();
    }

    /// Counts a message as discarded if its AMQP queue was full, and has made no dead letter of it.
    pub(crate) fn count_if_refused(&self, queues: &Queues, receipt: &Receipt) {
        if receipt.is_discarded()
            && let Some((topic, _)) = queues.node.images.current().partition(receipt.quorum)
            && let Some(queue) = topic.queues.get(DeclaredQueue::GROUP)
        {
            self.add(receipt.quorum, queue.id, DiscardCause::Refused);
        }
    }

    pub(super) async fn report(&self, queues: &Queues, caller: &Caller) {
        loop {
            self.has_news.notified().await;
            let counts = std::mem::take(&mut *self.counts.lock());
            let report = |(account, count)| self.report_to_leader(queues, caller, account, count);
            futures::stream::iter(counts).for_each_concurrent(REPORTS_MAX_COUNT, report).await;
            tokio::time::sleep(REPORT_PAUSE).await;
        }
    }

    async fn report_to_leader(&self, queues: &Queues, caller: &Caller, account: Account, count: u64) {
        let ((quorum, queue, cause), image) = (account, queues.node.images.current());
        let Some(of) = find_queue(&image, quorum, queue) else { return };
        let operation = Operation::CountDiscards(Discards { cause: cause.into(), count });
        let outcome = queues.call_queue(caller, &of, operation).await;
        if outcome
            .is_err_and(|error| matches!(error.reason(), ErrorReason::NoLeader | ErrorReason::Overloaded))
        {
            self.add_many(account, count);
        }
    }
}
