//! Compaction in a simulated broker. Its steps come after ticks and rounds, where `mq-node` has a thread. The checker
//! is shown the log before and after each pass.

use crate::broker::{Broker, ExitReason, Process};
use crate::context::SimContext;
use crate::random::Random;
use crate::run_config::Scenario;
use crate::sometimes;
use mq_engine::Input;
use mq_log::compaction::{CompactionError, Compactor, CompactorOptions};
use mq_log::{MemDisk, ReadError};
use mq_types::compaction::{CompactionOrder, CompactionReport};
use mq_types::{Offset, QuorumId, ReplicaId};
use std::collections::{BTreeMap, VecDeque};

/// More than any batch has.
const READ_BYTES: usize = 1 << 20;

/// How the topics of a run are compacted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompactionOptions {
    limits: CompactorOptions,
    deletes: bool,
    delete_retention_ms: u64,
    pub(crate) lag_ms_min: u64,
    lag_ms_max: u64,
    dirty_percent_min: u64,
}

/// The compactor of a process, and the orders that wait for it.
pub(crate) struct Compaction {
    compactor: Compactor<MemDisk>,
    pub(crate) waiting: VecDeque<CompactionOrder>,
}

impl CompactionOptions {
    /// A quarter of the runs compact. Where bits flip often, half do: few sources of healing lag in compaction.
    pub(crate) fn draw(random: &mut Random, scenario: Scenario) -> Option<CompactionOptions> {
        random.one_in(if scenario == Scenario::Corruption { 2 } else { 4 }).then(|| CompactionOptions {
            limits: CompactorOptions {
                key_map_bytes_max: random.scaled(300..=10_000) as usize,
                step_bytes_max: random.scaled(2_000..=64_000) as usize,
                decompressed_bytes_max: READ_BYTES,
                free_bytes_min: 0,
            },
            deletes: random.one_in(2),
            delete_retention_ms: random.scaled(1..=5_000) - 1,
            lag_ms_min: if random.one_in(4) { random.below(3_000) } else { 0 },
            lag_ms_max: random.scaled(1_000..=30_000),
            dirty_percent_min: random.between(10..=50),
        })
    }

    pub(crate) fn topic_configs(&self) -> BTreeMap<String, String> {
        let configs = [
            ("cleanup.policy", if self.deletes { "compact,delete" } else { "compact" }.to_owned()),
            ("delete.retention.ms", self.delete_retention_ms.to_string()),
            ("min.compaction.lag.ms", self.lag_ms_min.to_string()),
            ("max.compaction.lag.ms", self.lag_ms_max.to_string()),
            ("min.cleanable.dirty.ratio", format!("0.{}", self.dirty_percent_min)),
        ];
        configs.map(|(key, value)| (key.to_owned(), value)).into()
    }

    pub(crate) fn start(&self, seed: u64) -> Compaction {
        let seed = std::array::from_fn(|at| seed.to_le_bytes()[at % 8]);
        Compaction { compactor: Compactor::new(self.limits, seed), waiting: VecDeque::new() }
    }
}

impl Compaction {
    /// The compaction of a process whose engine has ordered a pass.
    pub(crate) fn of(process: &mut Process) -> &mut Compaction {
        process.compaction.as_mut().expect("this run compacts")
    }

    /// Makes this replica's pass the next one, if the pass has not begun.
    pub(crate) fn hurry(&mut self, quorum: QuorumId, replica: ReplicaId) {
        let at = self.waiting.iter().position(|order| order.quorum == quorum && order.replica == replica);
        if let Some(order) = at.and_then(|at| self.waiting.remove(at)) {
            self.waiting.push_front(order);
        }
    }
}

impl Broker {
    /// Begins the next pass, or does a step of the present one.
    pub(crate) fn compact(&mut self, context: &mut SimContext) -> Result<(), ExitReason> {
        let Some(process) = self.process.as_mut().filter(|_| self.disk.hang_faults == 0) else {
            return Ok(());
        };
        let Some(Compaction { compactor, waiting }) = &mut process.compaction else { return Ok(()) };
        let Some(&CompactionOrder { quorum, replica, tombstones_below, .. }) = compactor.order() else {
            if let Some(order) = waiting.pop_front()
                && let Some(reader) = process.readers.get(&order.quorum)
                && reader.replica() == order.replica
            {
                let quorum = order.quorum;
                compactor.begin(reader.clone(), order);
                self.record_compacted_log(quorum, context);
            }
            return Ok(());
        };
        let step = compactor.step(self.clock.read(context.now_us()).monotonic_ms);
        if self.disk.has_stopped() {
            return Err(ExitReason::Stopped);
        }
        if let Some(CompactionError::Read(ReadError::Corrupt(place))) = &step.error {
            self.report_corruption((quorum, replica), place, context)?;
        }
        let Some(report) = step.report else { return Ok(()) };
        match report {
            CompactionReport::Rewritten(_) => sometimes!("a segment was compacted"),
            CompactionReport::Failed => sometimes!("a pass of compaction failed"),
            CompactionReport::Finished(_) => {
                if tombstones_below > Offset(0) {
                    sometimes!("a pass of compaction ran with expired tombstones");
                }
                self.record_compacted_log(quorum, context);
            }
        }
        self.deliver_to_quorum(quorum, Input::Compaction { quorum, replica, report }, context);
        Ok(())
    }

    /// Tells the history which committed records this broker has of a partition, up to the first that cannot be read.
    pub(crate) fn record_compacted_log(&self, quorum: QuorumId, context: &mut SimContext) {
        let Some(process) = &self.process else { return };
        let Some((view, reader)) = process.views.get(&quorum).zip(process.readers.get(&quorum)) else {
            return;
        };
        let (mut range, mut offsets) = (view.log_start..view.log_start, Vec::new());
        while let Ok(read) = reader.read(range.end, view.high_watermark, READ_BYTES)
            && read.next_offset > range.end
        {
            let records = read.batches.iter().flat_map(|batch| batch.records(READ_BYTES)).flatten().flatten();
            offsets.extend(records.map(|record| record.offset).filter(|offset| *offset >= range.start));
            range.end = read.next_offset;
        }
        context.history.read_compacted(
            context.queue.now_us(),
            (quorum, Some(reader.replica())),
            range,
            offsets,
        );
    }
}
