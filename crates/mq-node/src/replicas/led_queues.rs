//! The summaries that engines publish of the queues that this broker leads.

use mq_model::queues::Summary;
use mq_types::QuorumId;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use tokio::sync::Notify;

/// The latest summary of each queue that this broker leads.
#[derive(Default)]
pub struct LedQueues {
    summaries: Mutex<HashMap<QuorumId, Vec<Summary>>>,
    /// The partitions whose newest summaries have not been looked at for maintenance.
    due: Mutex<BTreeSet<QuorumId>>,
    has_due: Notify,
}

/// Whether a queue has dead letters to pass on, has records that pin the log, or is abandoned.
pub fn may_need_maintenance(summary: &Summary) -> bool {
    summary.dead_count + summary.committed_count > 0 || summary.is_pinning || summary.is_abandoned
}

impl LedQueues {
    pub(crate) fn publish(&self, quorum: QuorumId, summaries: Vec<Summary>) {
        let is_due = summaries.iter().any(may_need_maintenance);
        match summaries.is_empty() {
            true => self.summaries.lock().remove(&quorum),
            false => self.summaries.lock().insert(quorum, summaries),
        };
        if is_due {
            self.due.lock().insert(quorum);
            self.has_due.notify_one();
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

    /// The summaries that meet a condition, each with its partition.
    pub fn select(&self, is_wanted: impl Fn(&Summary) -> bool) -> Vec<(QuorumId, Summary)> {
        let summaries = self.summaries.lock();
        let queues = summaries.iter().flat_map(|(quorum, all)| all.iter().map(move |it| (*quorum, it)));
        queues.filter(|(_, it)| is_wanted(it)).map(|(quorum, it)| (quorum, it.clone())).collect()
    }

    /// Whether a queue of this partition has dead letters, or committed records.
    pub fn has_records_to_pass_on(&self, quorum: QuorumId) -> bool {
        self.summaries
            .lock()
            .get(&quorum)
            .is_some_and(|all| all.iter().any(|it| it.dead_count + it.committed_count > 0))
    }

    /// Completes when a partition may need maintenance.
    pub async fn changed(&self) {
        self.has_due.notified().await;
    }

    /// Takes the partitions that need maintenance, but leaves those that are `busy`.
    pub fn take_due(&self, busy: &BTreeSet<QuorumId>) -> Vec<QuorumId> {
        self.due.lock().extract_if(.., |quorum| !busy.contains(quorum)).collect()
    }

    /// Marks all partitions whose maintenance is left over.
    pub fn mark_left_over(&self) {
        let all = self.summaries.lock();
        let left = all.iter().filter(|(_, all)| all.iter().any(may_need_maintenance));
        self.due.lock().extend(left.map(|(quorum, _)| quorum));
    }
}
