//! The summaries that engines publish of the queues that this broker leads.

use mq_engine::queues::Summary;
use mq_types::QuorumId;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use tokio::sync::Notify;

/// How the queues stand that this broker leads, as their engines have last said.
#[derive(Default)]
pub struct LedQueues {
    summaries: Mutex<HashMap<QuorumId, Vec<Summary>>>,
    /// The partitions whose newest summaries have not been looked at for maintenance.
    news: Mutex<BTreeSet<QuorumId>>,
    has_news: Notify,
}

/// Whether the leader of a queue may have something to do unasked.
pub fn may_need_maintenance(summary: &Summary) -> bool {
    summary.dead_count > 0 || summary.is_pinning || summary.is_abandoned
}

impl LedQueues {
    pub(crate) fn publish(&self, quorum: QuorumId, summaries: Vec<Summary>) {
        let is_news = summaries.iter().any(may_need_maintenance);
        match summaries.is_empty() {
            true => self.summaries.lock().remove(&quorum),
            false => self.summaries.lock().insert(quorum, summaries),
        };
        if is_news {
            self.news.lock().insert(quorum);
            self.has_news.notify_one();
        }
    }

    /// The summaries of the queues of one partition.
    pub fn of(&self, quorum: QuorumId) -> Vec<Summary> {
        self.summaries.lock().get(&quorum).cloned().unwrap_or_default()
    }

    /// The partition and the id of each queue that has dead letters.
    pub fn with_dead_letters(&self) -> BTreeSet<(QuorumId, u64)> {
        let summaries = self.summaries.lock();
        let queues = summaries.iter().flat_map(|(quorum, all)| all.iter().map(move |it| (*quorum, it)));
        queues.filter(|(_, it)| it.dead_count > 0).map(|(quorum, it)| (quorum, it.queue)).collect()
    }

    /// Whether a queue of this partition has dead letters.
    pub fn has_dead_letters(&self, quorum: QuorumId) -> bool {
        self.summaries.lock().get(&quorum).is_some_and(|all| all.iter().any(|it| it.dead_count > 0))
    }

    /// Completes when there may be news to take.
    pub async fn changed(&self) {
        self.has_news.notified().await;
    }

    /// Takes the partitions with news, but leaves those that are `busy`.
    pub fn take_news(&self, busy: &BTreeSet<QuorumId>) -> Vec<QuorumId> {
        self.news.lock().extract_if(.., |quorum| !busy.contains(quorum)).collect()
    }

    /// Makes news of all partitions that still have something to do.
    pub fn repeat_news(&self) {
        let all = self.summaries.lock();
        let left = all.iter().filter(|(_, all)| all.iter().any(may_need_maintenance));
        self.news.lock().extend(left.map(|(quorum, _)| quorum));
    }
}
