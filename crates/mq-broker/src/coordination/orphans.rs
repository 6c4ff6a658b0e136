//! Finds and ends the transactions that no coordinator is going to end, in the partitions and groups that this broker
//! leads. `mq-groups/orphans` has the rules.
//!
//! Nothing is stored for this. Whatever stays open for a whole round is checked against all coordinators, since a
//! partition knows only the producer id, and not the transactional id that chooses the coordinator.

use crate::api::{self, Error, ProducerState};
use crate::coordination::transactions::Transactions;
use mq_auth::Session;
use mq_groups::{orphan_outcome_in_group, orphan_outcome_in_partition};
use mq_model::groups::{Action, Marker, Producer, Reply, TransactionDescription};
use mq_node::forward::Caller;
use mq_node::health::{Finding, Severity};
use mq_node::{OffsetSpec, ResolvedPartition, wall_ms};
use mq_types::{ErrorReason, FindingCode, Offset, QuorumId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often this broker looks at what is open.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// After how many rounds a transaction is checked again that its coordinator knew.
const RECHECK_ROUNDS_COUNT: u64 = 12;

/// For how long health shows that an orphan was aborted, and how many it shows.
const SHOWN_FOR: Duration = Duration::from_secs(24 * 3_600);
const SHOWN_COUNT_MAX: usize = 16;

/// The orphans that this broker has aborted last. Their coordinator may have committed them, and forgotten that.
#[derive(Default)]
pub(crate) struct GuessedAborts(Mutex<VecDeque<(Instant, Finding)>>);

impl GuessedAborts {
    fn add(&self, partition: &ResolvedPartition, seen: ProducerState) {
        let message = format!(
            "the transaction of producer {} from offset {} on was aborted here after a repair or a recovery, and may be \
             committed in other partitions",
            seen.id,
            seen.open_from.unwrap_or_default()
        );
        let finding = Finding::new(
            Severity::Info,
            FindingCode::TransactionPerhapsSplit,
            partition.to_string(),
            message,
        );
        let mut all = self.0.lock();
        if all.len() == SHOWN_COUNT_MAX {
            all.pop_front();
        }
        all.push_back((Instant::now(), finding.since(Some(wall_ms()))));
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        let all = self.0.lock();
        all.iter().filter(|(at, _)| at.elapsed() < SHOWN_FOR).map(|(_, finding)| finding.clone()).collect()
    }
}

/// Something that holds readers back.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Open {
    Records { quorum: QuorumId, last_stable: Offset },
    Offsets { group: String, producer_id: i64, number: i32 },
}

/// Transactional ids, without their partitions, by the producer ids that they know.
type Owners = BTreeMap<i64, TransactionDescription>;

impl Transactions {
    /// Ends orphans, for ever.
    pub(crate) async fn end_orphans(self: Arc<Self>) {
        let caller = Caller::new(Session::local("transactions"));
        let mut due_in = BTreeMap::<Open, u64>::new();
        for round in 0..u64::MAX {
            tokio::time::sleep(ROUND_INTERVAL).await;
            let open = self.open_here().await.into_iter();
            due_in =
                open.map(|open| (open.clone(), due_in.get(&open).copied().unwrap_or(round + 1))).collect();
            let due = Vec::from_iter(due_in.iter().filter(|(_, at)| **at <= round).map(|(it, _)| it.clone()));
            if due.is_empty() {
                continue;
            }
            match self.end_orphans_among(&caller, due).await {
                Ok(checked) => {
                    due_in.extend(checked.into_iter().map(|it| (it, round + RECHECK_ROUNDS_COUNT)));
                }
                Err(error) => {
                    tracing::debug!(%error, "could not ask the coordinators for their transactions");
                }
            }
        }
    }

    async fn open_here(&self) -> Vec<Open> {
        let mut open = Vec::new();
        let led = self.node.views.select(|quorum, view| {
            view.serving && (quorum.is_coordinator() || view.last_stable < view.high_watermark)
        });
        for (quorum, view) in led {
            if view.last_stable < view.high_watermark {
                open.push(Open::Records { quorum, last_stable: view.last_stable });
            }
            let (groups, request) = (&self.node.local.groups, Action::ListStaged(()).on(""));
            if quorum.is_coordinator()
                && let Ok(Reply::Endings(page)) = groups.call(quorum, String::new(), request, view.term).await
            {
                open.extend(page.endings.into_iter().map(|it| Open::Offsets {
                    group: it.id,
                    producer_id: it.marker.producer.id,
                    number: it.marker.number,
                }));
            }
        }
        open
    }

    /// Returns those that were checked to the end. One that fails must not hold up the others.
    async fn end_orphans_among(&self, caller: &Caller, due: Vec<Open>) -> Result<Vec<Open>, Error> {
        let (mut found, mut producer_ids) = (Vec::new(), BTreeSet::new());
        for open in due {
            let producers = match open {
                Open::Records { quorum, .. } => {
                    match self.node.submit_and_wait(quorum, api::Request::Producers { quorum }).await {
                        Ok(api::Reply::Producers(all)) => {
                            Vec::from_iter(all.into_iter().filter(|it| it.open_from.is_some()))
                        }
                        _ => continue,
                    }
                }
                Open::Offsets { producer_id, .. } => {
                    producer_ids.insert(producer_id);
                    Vec::new()
                }
            };
            producer_ids.extend(producers.iter().map(|producer| producer.id));
            found.push((open, producers));
        }
        let (owners, mut checked) = (self.owners(caller, &producer_ids).await?, Vec::new());
        for (open, producers) in found {
            let ended = match &open {
                Open::Records { quorum, .. } => {
                    self.end_in_partition(caller, *quorum, producers, &owners).await
                }
                Open::Offsets { group, producer_id, number } => {
                    let producer = Producer { id: *producer_id, epoch: 0 };
                    let staged = Marker { producer, number: *number, is_commit: false };
                    self.end_in_group(caller, group, staged, &owners).await
                }
            };
            match ended {
                Ok(()) => checked.push(open),
                Err(error) => tracing::debug!(%error, "could not check an open transaction yet"),
            }
        }
        Ok(checked)
    }

    /// Fails unless every coordinator answers, since a producer that none of them knows is aborted.
    async fn owners(&self, caller: &Caller, producer_ids: &BTreeSet<i64>) -> Result<Owners, Error> {
        let is_wanted =
            |it: &TransactionDescription| it.info.producer_ids().any(|id| producer_ids.contains(&id));
        let mut owners = Owners::new();
        for quorum in self.coordinators.quorums(caller).await? {
            for owner in self.transactions_in(caller, quorum, "", usize::MAX, &is_wanted).await? {
                let wanted = owner.info.producer_ids().filter(|id| producer_ids.contains(id));
                owners.extend(wanted.map(|id| (id, owner.clone())));
            }
        }
        Ok(owners)
    }

    async fn end_in_partition(
        &self,
        caller: &Caller,
        quorum: QuorumId,
        producers: Vec<ProducerState>,
        owners: &Owners,
    ) -> Result<(), Error> {
        let image = self.node.images.current();
        let Some((topic, info)) = image.partition(quorum) else { return Ok(()) };
        let partition = ResolvedPartition { topic: Arc::clone(topic), partition: info.id.0, quorum };
        for seen in producers {
            let owner = match owners.get(&seen.id) {
                Some(owner) => {
                    match self.coordinators.call_group(caller, Action::Describe(()).on(&owner.id)).await? {
                        Reply::Transactions(mut page) => page.transactions.pop(),
                        _ => return Err(Error::WRONG_REPLY),
                    }
                }
                None => None,
            };
            let first = OffsetSpec::Offset(seen.open_from.map_or(0, Offset::as_i64));
            let first_ms = match self.node.local.reads.find_offset(&partition, first).await {
                Ok(found) => found.appended_at_ms,
                Err(error)
                    if matches!(error.reason(), ErrorReason::OffsetOutOfRange | ErrorReason::CorruptLog) =>
                {
                    None
                }
                Err(error) => return Err(error),
            };
            let producer = Producer { id: seen.id, epoch: seen.epoch.into() };
            let outcome = orphan_outcome_in_partition(owner.as_ref(), partition.key(), producer, first_ms);
            let Some(is_commit) = outcome else { continue };
            self.node.submit_and_wait(quorum, api::Request::EndOrphan { quorum, seen, is_commit }).await?;
            if !is_commit {
                self.guessed_aborts.add(&partition, seen);
            }
            tracing::warn!(
                topic = topic.name,
                partition = partition.partition,
                producer_id = seen.id,
                committed = is_commit,
                "ended a transaction that a repair or a recovery had left open"
            );
        }
        Ok(())
    }

    async fn end_in_group(
        &self,
        caller: &Caller,
        group: &str,
        staged: Marker,
        owners: &Owners,
    ) -> Result<(), Error> {
        let owner = owners.get(&staged.producer.id).map(|owner| &owner.info);
        let Some(is_commit) = orphan_outcome_in_group(owner, staged) else { return Ok(()) };
        // If the transaction has ended by itself meanwhile, the group ignores a second marker of its number.
        self.coordinators.call_group(caller, Action::Mark(Marker { is_commit, ..staged }).on(group)).await?;
        tracing::info!(
            group,
            producer_id = staged.producer.id,
            committed = is_commit,
            "sent a marker for offsets that were staged by a transaction that has ended"
        );
        Ok(())
    }
}
