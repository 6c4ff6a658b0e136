//! The work that a shell does away from its shards, on a real log: scrubs, and the passes of healing and compaction.

use mq_engine::{Effect, Input};
use mq_log::compaction::{Compactor, CompactorOptions};
use mq_log::healing::{HealingOptions, HealingPass, HealingState};
use mq_log::{MemDisk, Reader, ShardStore};
use mq_types::{QuorumId, ReplicaId};
use std::collections::BTreeMap;

/// The passes of one shard.
pub(crate) struct Passes {
    healing: BTreeMap<(QuorumId, ReplicaId), HealingPass<MemDisk>>,
    compactor: Compactor<MemDisk>,
    /// Whether a pass of compaction that is ordered makes no progress.
    pub(crate) is_compaction_paused: bool,
    /// True if other logs keep the compactor busy for ever, so that only a hurried pass makes progress.
    pub(crate) is_compactor_busy: bool,
    is_hurried: bool,
    /// How many passes of healing were ordered.
    pub(crate) ordered_count: u8,
    /// How many entries they were supplied with.
    pub(crate) supplied_count: usize,
}

impl Passes {
    pub(crate) fn new() -> Passes {
        let options = CompactorOptions {
            key_map_bytes_max: 1 << 16,
            step_bytes_max: 1 << 16,
            decompressed_bytes_max: 1 << 20,
            free_bytes_min: 0,
        };
        let compactor = Compactor::new(options, [5; 32]);
        Passes {
            healing: BTreeMap::new(),
            compactor,
            is_compaction_paused: false,
            is_compactor_busy: false,
            is_hurried: false,
            ordered_count: 0,
            supplied_count: 0,
        }
    }

    pub(crate) fn carry_out(&mut self, effect: Effect, log: &ShardStore<MemDisk>, inputs: &mut Vec<Input>) {
        let reader = |quorum| log.reader(quorum).expect("the replica is here");
        match effect {
            Effect::Verify { quorum, replica } => {
                inputs.extend(scrub(&reader(quorum)));
                inputs.push(Input::Verified { quorum, replica, is_complete: true });
            }
            Effect::Heal(order) => {
                self.ordered_count += 1;
                let options = HealingOptions { step_bytes_max: 1 << 16, free_bytes_min: 0 };
                let salt = [self.ordered_count; 16];
                let pass = HealingPass::new(reader(order.quorum), order.segment, options, salt);
                assert!(self.healing.insert((order.quorum, order.replica), pass).is_none(), "one at a time");
            }
            Effect::Supply { quorum, replica, entries } => {
                let pass = self.healing.get_mut(&(quorum, replica)).expect("a pass has asked");
                assert_eq!(pass.state(), HealingState::NeedsEntries);
                self.supplied_count += entries.as_ref().map_or(0, Vec::len);
                pass.supply(entries);
            }
            Effect::Compact(order) => {
                self.is_hurried = false;
                self.compactor.begin(reader(order.quorum), order);
            }
            Effect::HurryCompaction { .. } => {
                assert!(!self.is_hurried, "a pass is hurried once");
                self.is_hurried = true;
            }
            other => panic!("not for a pass: {other:?}"),
        }
    }

    /// Runs each pass until it waits for its engine.
    pub(crate) fn run(&mut self, inputs: &mut Vec<Input>) {
        for (&(quorum, replica), pass) in &mut self.healing {
            loop {
                let step = pass.step();
                assert!(step.error.is_none(), "{:?}", step.error);
                inputs.extend(step.report.map(|report| Input::Healing { quorum, replica, report }));
                if pass.state() != HealingState::Copying {
                    break;
                }
            }
        }
        self.healing.retain(|_, pass| pass.state() != HealingState::Ended);
        while !self.is_compaction_paused
            && (self.is_hurried || !self.is_compactor_busy)
            && let Some((quorum, replica)) = self.compactor.order().map(|order| (order.quorum, order.replica))
        {
            let step = self.compactor.step(0);
            inputs.extend(step.report.map(|report| Input::Compaction { quorum, replica, report }));
            if step.is_waiting {
                break;
            }
        }
    }
}

/// Scrubs a whole log. Answers the reports for its engine.
pub(crate) fn scrub(reader: &Reader<MemDisk>) -> Vec<Input> {
    let (quorum, replica) = (reader.quorum(), reader.replica());
    let (mut found, mut next) = (Vec::new(), None);
    loop {
        let report = reader.scrub(next, 1 << 20).expect("the disk works");
        found.extend(report.bad.iter().map(|range| Input::Damaged { quorum, replica, place: range.place }));
        next = report.next;
        if next.is_none() {
            return found;
        }
    }
}
