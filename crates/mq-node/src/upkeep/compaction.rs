//! The thread that compacts logs, one at a time, in the order in which the engines ask for it. Passes for which the
//! healing of a replica waits are *hurried*: they run first, and end a running pass that is not hurried.
//!
//! After each step it rests for a multiple of the time that the step took. So it takes a fixed share of one processor
//! and of the disk's time, and slows down by itself when these are busy.

use crate::local::Local;
use crate::options::Options;
use crate::replicas::Replicas;
use crate::shards::events;
use crate::shards::inbox::Inboxes;
use crate::upkeep::corrupt_ranges::CorruptRanges;
use mq_engine::Input;
use mq_log::compaction::{CompactionError, Compactor, CompactorOptions};
use mq_log::{OsDisk, ReadError};
use mq_model::config::TopicConfig;
use mq_types::compaction::{CompactionOrder, CompactionReport};
use mq_types::{QuorumId, ReplicaId};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// The orders that can arrive during one step. Further ones fail, and the engines repeat them.
const ARRIVING_ORDERS_MAX: usize = 1_024;
/// How much one step reads.
const STEP_BYTES_MAX: usize = 1 << 20;
/// How often a pass looks whether its shard has swapped the segments.
const SWAP_POLL: Duration = Duration::from_millis(2);
/// The longest rest, for a step during which the process was paused or the disk hung.
const REST_MAX: Duration = Duration::from_secs(5);

/// An engine's request to the compaction thread.
#[derive(Clone)]
pub(crate) enum CompactionJob {
    Pass(CompactionOrder),
    /// See [`mq_engine::Effect::HurryCompaction`].
    Hurry {
        quorum: QuorumId,
        replica: ReplicaId,
    },
}

/// The order in which passes run. Each replica has at most one pass.
#[derive(Default)]
struct Schedule {
    hurried: VecDeque<CompactionOrder>,
    ordinary: VecDeque<CompactionOrder>,
    /// The replica of the running pass; `None`: that pass is hurried, and so never gives way.
    interruptible: Option<(QuorumId, ReplicaId)>,
}

impl Schedule {
    fn add(&mut self, job: CompactionJob) {
        match job {
            CompactionJob::Pass(order) => self.ordinary.push_back(order),
            CompactionJob::Hurry { quorum, replica } => {
                self.interruptible.take_if(|running| *running == (quorum, replica));
                let at = self.ordinary.iter().position(|it| it.quorum == quorum && it.replica == replica);
                self.hurried.extend(at.and_then(|at| self.ordinary.remove(at)));
            }
        }
    }

    fn begin_next(&mut self) -> Option<CompactionOrder> {
        self.interruptible = None;
        if let Some(order) = self.hurried.pop_front() {
            return Some(order);
        }

        let order = self.ordinary.pop_front()?;
        self.interruptible = Some((order.quorum, order.replica));
        Some(order)
    }

    /// True if the running pass must end for a hurried one. Suspending it instead would need memory for a second key map.
    fn must_give_way(&self) -> bool {
        self.interruptible.is_some() && !self.hurried.is_empty()
    }

    fn waiting_count(&self) -> usize {
        self.hurried.len() + self.ordinary.len()
    }
}

/// The compactor, and everything that its thread needs to run it.
pub(crate) struct Compaction {
    compactor: Compactor<OsDisk>,
    busy_percent_max: u32,
    orders: Receiver<CompactionJob>,
    schedule: Schedule,
    replicas: Arc<Replicas>,
    corrupt_ranges: Arc<CorruptRanges>,
}

impl Compaction {
    /// Returns the thread's state, and the sender of its orders.
    pub(crate) fn new(
        local: &Local,
        options: &Options,
        reserve_bytes: u64,
    ) -> (Compaction, SyncSender<CompactionJob>) {
        let limits = CompactorOptions {
            key_map_bytes_max: options.compaction.key_map_bytes_max,
            step_bytes_max: STEP_BYTES_MAX,
            decompressed_bytes_max: options.limits.decompressed_bytes_max,
            // Compaction may use half of the reserve, since it may be the only thing that makes room again.
            free_bytes_min: reserve_bytes / 2,
        };
        let (sender, orders) = sync_channel(ARRIVING_ORDERS_MAX);
        let compaction = Compaction {
            compactor: Compactor::new(limits, rand::random()),
            busy_percent_max: options.compaction.busy_percent_max,
            orders,
            schedule: Schedule::default(),
            replicas: Arc::clone(&local.replicas),
            corrupt_ranges: Arc::clone(&local.corrupt_ranges),
        };
        (compaction, sender)
    }

    /// Runs until all shards have ended.
    pub(crate) fn run(mut self) {
        loop {
            let Some(order) = self.schedule.begin_next() else {
                let Ok(job) = self.orders.recv() else { return };
                self.schedule.add(job);
                continue;
            };
            if !self.run_pass(&order) {
                return;
            }
            self.replicas.metrics.compaction_pending_logs.set(self.schedule.waiting_count() as i64);
        }
    }

    /// Returns false if the shards have ended meanwhile.
    fn run_pass(&mut self, order: &CompactionOrder) -> bool {
        let CompactionOrder { quorum, replica, .. } = *order;
        let Some(reader) = self.replicas.views.reader_of(quorum, replica) else {
            return true; // the replica is deleted
        };
        self.compactor.begin(reader.clone(), order.clone());
        let (pass_began, busy_percent) = (Instant::now(), self.busy_percent_max.clamp(1, 100));
        while self.compactor.order().is_some() {
            if !self.is_wanted(order) || self.schedule.must_give_way() {
                self.compactor.cancel();
                tell_engine(&self.replicas.inboxes, order, CompactionReport::Failed);
                break;
            }
            self.replicas.metrics.compaction_pending_logs.set(self.schedule.waiting_count() as i64 + 1);
            let began = Instant::now();
            let step = self.compactor.step((began - pass_began).as_millis() as u64);
            let rest = (began.elapsed() * (100 - busy_percent) / busy_percent).min(REST_MAX);
            self.replicas.metrics.count_compaction(&step);
            if let Some(error) = step.error {
                let partition = events::partition_name(&self.replicas.images.current(), quorum);
                tracing::warn!(partition, %error, "could not compact a log; nothing is lost, and it is tried again");
                if let CompactionError::Read(ReadError::Corrupt(range)) = error {
                    self.corrupt_ranges.record(&reader, &range);
                }
            }
            step.report.into_iter().for_each(|report| tell_engine(&self.replicas.inboxes, order, report));
            if !self.rest(if step.is_waiting { SWAP_POLL } else { rest }) {
                return false;
            }
        }
        true
    }

    /// Whether the topic is still a compacted one, and not in the trash. A pass may wait and run for hours, and must
    /// not go on removing records after an operator has taken a wrong `cleanup.policy` back.
    fn is_wanted(&self, order: &CompactionOrder) -> bool {
        let image = self.replicas.images.current();
        image.partition(order.quorum).is_some_and(|(topic, _)| {
            image.is_maintained(topic) && TopicConfig::of(topic).compaction.is_some()
        })
    }

    /// Takes new orders for this long. Returns false if the shards have ended.
    fn rest(&mut self, duration: Duration) -> bool {
        let until = Instant::now() + duration;
        loop {
            match self.orders.recv_timeout(until.saturating_duration_since(Instant::now())) {
                Ok(job) => self.schedule.add(job),
                Err(error) => return error == RecvTimeoutError::Timeout,
            }
        }
    }
}

/// Reports to the engine that has given this order.
pub(crate) fn tell_engine(inboxes: &Inboxes, order: &CompactionOrder, report: CompactionReport) {
    let CompactionOrder { quorum, replica, .. } = *order;
    inboxes.of(quorum).push([Input::Compaction { quorum, replica, report }]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use mq_types::outcomes::Outcomes;
    use mq_types::{Index, Offset};

    const REPLICA: ReplicaId = ReplicaId(1);

    fn pass(quorum: u64) -> CompactionJob {
        CompactionJob::Pass(CompactionOrder {
            quorum: QuorumId(quorum),
            replica: REPLICA,
            dirty_from: Offset(0),
            through: Index(1),
            tombstones_below: Offset(0),
            outcomes: Outcomes::default(),
            merged_bytes_max: 1,
            merged_ms_max: 1,
        })
    }

    #[test]
    fn a_hurried_pass_runs_next_and_ends_only_a_pass_that_is_not_hurried() {
        let hurry = |quorum| CompactionJob::Hurry { quorum: QuorumId(quorum), replica: REPLICA };
        let begin_next = |schedule: &mut Schedule| schedule.begin_next().map(|order| order.quorum.0);
        let mut schedule = Schedule::default();
        (11..=15).for_each(|quorum| schedule.add(pass(quorum)));
        assert_eq!(begin_next(&mut schedule), Some(11));

        schedule.add(hurry(99));
        assert!(!schedule.must_give_way(), "that pass has ended already");
        schedule.add(hurry(14));
        assert!(schedule.must_give_way());
        assert_eq!(begin_next(&mut schedule), Some(14));

        schedule.add(hurry(13));
        assert!(!schedule.must_give_way());
        assert_eq!([begin_next(&mut schedule), begin_next(&mut schedule)], [Some(13), Some(12)]);

        schedule.add(hurry(12));
        schedule.add(hurry(15));
        assert!(!schedule.must_give_way(), "the running pass was hurried after it had begun");
    }
}
