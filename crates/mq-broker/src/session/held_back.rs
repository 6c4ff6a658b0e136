//! Finds the transactions that hold readers back, for the health check and for explanations.
//!
//! A partition knows only the producer of a transaction, and a coordinator only the transactional id of a producer. So
//! the batch at the last stable offset is read, and its producer is looked for in all coordinators.

use super::DiagnosisCalls;
use crate::api::Error;
use crate::coordination::group_lag::{GroupStatus, PartitionLag};
use crate::diagnosis::held_back::{HeldBack, Holder, SHORT_MS, unfinished_producer_id};
use crate::diagnosis::survey::Survey;
use futures::future::join_all;
use mq_auth::Permission;
use mq_model::access::Operation::Describe;
use mq_model::api::Isolation;
use mq_model::groups::TransactionDescription;
use mq_node::forward::Caller;
use mq_node::health::Finding;
use mq_node::{Bounds, ResolvedPartition, wall_ms};
use mq_types::QuorumId;
use std::cmp::Reverse;
use std::time::Duration;

/// How many partitions get a finding of their own. One more finding counts the rest.
const NAMED_MAX_COUNT: usize = 10;
/// How many partitions are asked at once.
const LOOKUPS_MAX_COUNT: usize = 256;
/// How long a leader has for its answer. A diagnosis must come also when leaders are missing.
const LOOKUP_WAIT: Duration = Duration::from_secs(2);
/// How much is read to see whether only markers and aborted records lie before a last stable offset.
const GAP_BYTES_MAX: usize = 64 << 10;

impl DiagnosisCalls<'_> {
    /// The transactions at which readers of these partitions stop, the oldest first.
    ///
    /// # Errors
    /// The client may not describe a topic.
    pub async fn explain_held_back(
        self,
        partitions: &[ResolvedPartition],
        includes_short: bool,
    ) -> Result<Vec<Finding>, Error> {
        let keys = partitions.iter().map(ResolvedPartition::key);
        self.client.count_if_error(self.client.permissions().authorize_partitions(Describe, keys))?;
        let (caller, mut known) = (self.diagnosing(), Vec::new());
        for some in partitions.chunks(LOOKUPS_MAX_COUNT) {
            let asked =
                Vec::from_iter(some.iter().map(|it| in_time(self.client.node().router.bounds(&caller, it))));
            let found = some.iter().zip(join_all(asked).await);
            known.extend(found.filter_map(|(partition, bounds)| Some((partition.clone(), bounds?))));
        }
        Ok(self.held_back_findings(known, if includes_short { 0 } else { SHORT_MS }).await)
    }

    /// Adds the transactions that hold back the partitions of a survey.
    pub(super) async fn with_held_back(self, findings: Vec<Finding>, survey: &Survey) -> Vec<Finding> {
        let mut known = Vec::new();
        for topic in survey.image.topics.values().filter(|topic| topic.deleted_at_ms.is_none()) {
            known.extend(topic.partitions.iter().filter_map(|info| {
                let views = survey.reports.values().filter_map(|report| report.views.get(&info.quorum));
                let view = views.filter(|view| view.serving).max_by_key(|view| view.term)?;
                let partition =
                    ResolvedPartition { topic: topic.clone(), partition: info.id.0, quorum: info.quorum };
                Some((partition, Bounds::of(view)))
            }));
        }
        merged(findings, self.held_back_findings(known, SHORT_MS).await)
    }

    /// The problems of a group. A member is not blamed for records that a transaction keeps from it.
    pub(super) async fn group_findings(self, mut status: GroupStatus) -> Vec<Finding> {
        let mut known = Vec::new();
        for some in status.partitions.chunks_mut(LOOKUPS_MAX_COUNT) {
            let asked = Vec::from_iter(some.iter().map(|lag| self.waits_for_transaction(lag)));
            let answers = join_all(asked).await;
            for (lag, waits) in some.iter_mut().zip(answers) {
                lag.lag_ms = lag.lag_ms.filter(|_| !waits);
                // A group beyond the last stable offset reads uncommitted records.
                let bounds = lag.bounds.filter(|bounds| lag.committed <= Some(bounds.last_stable));
                known.extend(bounds.map(|bounds| (lag.partition.clone(), bounds)));
            }
        }
        let held_back = self.held_back_findings(known, SHORT_MS).await;
        merged(status.findings(&self.client.image(), wall_ms()), held_back)
    }

    /// Whether a group has committed all records before an open transaction. Clients commit the offset after their
    /// last record, so markers and aborted records may lie in between.
    async fn waits_for_transaction(self, lag: &PartitionLag) -> bool {
        let Some(bounds) = lag.bounds.filter(is_held_back) else { return false };
        let next = lag.committed.unwrap_or(bounds.log_start);
        if next >= bounds.last_stable || lag.lag_ms < Some(SHORT_MS) {
            return next == bounds.last_stable;
        }
        let caller = Caller { isolation: Isolation::Committed, ..self.diagnosing() };
        let gap =
            in_time(self.client.node().fetch(&caller, &lag.partition, next.as_i64(), GAP_BYTES_MAX)).await;
        gap.is_some_and(|gap| {
            let has_records = gap.batches.iter().any(|batch| batch.attributes().is_for_readers());
            gap.next_offset >= bounds.last_stable && !has_records
        })
    }

    async fn held_back_findings(
        self,
        known: Vec<(ResolvedPartition, Bounds)>,
        age_ms_min: i64,
    ) -> Vec<Finding> {
        let mut held = self.held_back(known).await;
        held.retain(|one| one.age_ms >= age_ms_min);
        if held.is_empty() {
            return Vec::new();
        }
        held.sort_by_key(|one| Reverse(one.age_ms));
        let unnamed = held.split_off(held.len().min(NAMED_MAX_COUNT));
        let producer_ids = join_all(Vec::from_iter(held.iter().map(|one| self.producer_holding(one)))).await;
        let coordinators = Vec::from_iter(self.client.node().images.current().coordinators());
        let asked = coordinators.into_iter().map(|quorum| self.unfinished_in(quorum, &producer_ids));
        let unfinished = join_all(Vec::from_iter(asked)).await.concat();
        let now_ms = wall_ms();
        let mut findings = Vec::from_iter(held.iter().zip(&producer_ids).map(|(one, producer_id)| {
            let found = unfinished.iter().find(|it| unfinished_producer_id(&it.info) == *producer_id);
            let may_describe =
                |id: &&str| self.client.permissions().allows(Permission::transaction(Describe, id));
            let holder =
                found.map(|it| Holder { id: Some(it.id.as_str()).filter(may_describe), info: it.info });
            one.finding(holder.as_ref(), now_ms)
        }));
        findings.extend(unnamed.first().map(|oldest| Finding {
            subject: "other partitions".to_owned(),
            message: format!(
                "transactions hold readers back in {} more; `mqctl transaction list --unfinished` shows them",
                unnamed.len()
            ),
            ..oldest.finding(None, now_ms)
        }));
        findings
    }

    /// Asks the leaders for how long each last stable offset has stood, and leaves out those that have moved on.
    async fn held_back(self, mut known: Vec<(ResolvedPartition, Bounds)>) -> Vec<HeldBack> {
        known.retain(|(_, bounds)| is_held_back(bounds));
        let positions =
            known.iter().map(|(partition, bounds)| (partition.quorum, bounds.last_stable)).collect();
        let tails = self.client.parts.surveyor.tails_of_all_brokers(self.client.session(), positions).await;
        Vec::from_iter(known.into_iter().filter_map(|(partition, Bounds { last_stable, .. })| {
            let tail = tails.get(&(partition.quorum, last_stable))?;
            let held = HeldBack { partition, bounds: tail.bounds, age_ms: tail.age_ms.unwrap_or(0) };
            (tail.bounds.last_stable == last_stable).then_some(held)
        }))
    }

    async fn producer_holding(self, held: &HeldBack) -> Option<i64> {
        let (caller, from) = (self.diagnosing(), held.bounds.last_stable.as_i64());
        let fetched = in_time(self.client.node().fetch(&caller, &held.partition, from, 1)).await?;
        fetched.batches.first().map(mq_types::Batch::producer_id)
    }

    /// The unfinished transactions of these producers in one coordinator; none if it does not answer.
    async fn unfinished_in(
        self,
        quorum: QuorumId,
        producer_ids: &[Option<i64>],
    ) -> Vec<TransactionDescription> {
        let is_wanted = |it: &TransactionDescription| {
            unfinished_producer_id(&it.info).is_some_and(|id| producer_ids.contains(&Some(id)))
        };
        let (caller, transactions) = (self.diagnosing(), &self.client.parts.transactions);
        let listed = transactions.transactions_in(&caller, quorum, "", producer_ids.len(), &is_wanted);
        in_time(listed).await.unwrap_or_default()
    }

    /// A caller that reaches any leader, and reads uncommitted records.
    fn diagnosing(self) -> Caller {
        Caller::new(self.client.session().clone())
    }
}

fn is_held_back(bounds: &Bounds) -> bool {
    bounds.last_stable < bounds.high_watermark
}

async fn in_time<T>(lookup: impl Future<Output = Result<T, Error>>) -> Option<T> {
    tokio::time::timeout(LOOKUP_WAIT, lookup).await.ok()?.ok()
}

/// Puts each new finding before the first one that is less severe, and keeps the order of the others.
fn merged(mut findings: Vec<Finding>, new: Vec<Finding>) -> Vec<Finding> {
    for finding in new {
        let at = findings.iter().position(|other| other.severity < finding.severity);
        findings.insert(at.unwrap_or(findings.len()), finding);
    }
    findings
}
