//! Healing in a simulated broker: the passes that rewrite damaged segments, and the scrubs that engines order. Where
//! `mq-node` has a thread, the steps are small and far apart, so that crashes, trims and faults fall between them.

use crate::broker::{Broker, ExitReason};
use crate::context::SimContext;
use crate::event_queue::Event;
use crate::healing_checks::PassAudit;
use crate::random::Random;
use crate::sometimes;
use mq_engine::Input;
use mq_log::healing::{HealingOptions, HealingPass, HealingState};
use mq_log::{MemDisk, Reader, ScrubCursor};
use mq_types::healing::{HealOrder, HealReport, Place};
use mq_types::{Entry, Offset, QuorumId, ReplicaId, SegmentNumber};
use std::collections::{BTreeMap, BTreeSet};

/// The healing of one process.
pub(crate) struct Healing {
    passes: BTreeMap<QuorumId, Pass>,
    scrubs: Vec<Scrub>,
    /// The offset below which each log is compacted, as its engine has last stored it.
    pub(crate) clean_ends: BTreeMap<QuorumId, Offset>,
    /// The corrupt segments that engines have been told of in their past turns.
    pub(crate) reported: BTreeSet<(QuorumId, ReplicaId, SegmentNumber)>,
    /// Whether the scrub after the end of the faults has begun.
    pub(crate) is_last_scrub_begun: bool,
    is_step_due: bool,
    step_bytes_max: u64,
    pause_us_max: u64,
    random: Random,
}

struct Pass {
    replica: ReplicaId,
    pass: HealingPass<MemDisk>,
    audit: PassAudit,
}

/// A scrub of one whole log.
struct Scrub {
    reader: Reader<MemDisk>,
    from: Option<ScrubCursor>,
    /// Whether the engine waits for the end.
    is_ordered: bool,
}

impl Healing {
    pub(crate) fn new(seed: u64) -> Healing {
        let mut random = Random::new(seed, "healing");
        Healing {
            passes: BTreeMap::new(),
            scrubs: Vec::new(),
            clean_ends: BTreeMap::new(),
            reported: BTreeSet::new(),
            is_last_scrub_begun: false,
            is_step_due: false,
            step_bytes_max: random.scaled(1_000..=16_000),
            pause_us_max: random.scaled(1_000..=40_000),
            random,
        }
    }

    /// Whether a pass is under way.
    pub(crate) fn is_rewriting(&self) -> bool {
        !self.passes.is_empty()
    }
}

/// The segment that an input reports as corrupt.
pub(crate) fn reported_segment(input: &Input) -> Option<(QuorumId, ReplicaId, SegmentNumber)> {
    match *input {
        Input::Damaged { quorum, replica, place: Place::Segment(number) } => Some((quorum, replica, number)),
        _ => None,
    }
}

impl Broker {
    /// Begins a pass over a damaged segment.
    pub(crate) fn begin_healing(&mut self, order: HealOrder, context: &mut SimContext) {
        let HealOrder { quorum, replica, segment } = order;
        let Some(process) = &mut self.process else { return };
        let Some(reader) = process.readers.get(&quorum).filter(|reader| reader.replica() == replica) else {
            let failed = Input::Healing { quorum, replica, report: HealReport::Failed };
            return self.deliver_to_quorum(quorum, failed, context);
        };
        let healing = &mut process.healing;
        if let Some(earlier) = healing.passes.remove(&quorum) {
            earlier.pass.cancel();
        }
        let options = HealingOptions { step_bytes_max: healing.step_bytes_max as usize, free_bytes_min: 0 };
        let salt = std::array::from_fn(|_| healing.random.draw() as u8);
        let pass = HealingPass::new(reader.clone(), segment, options, salt);
        healing.passes.insert(quorum, Pass { replica, pass, audit: PassAudit::new(self.disk.mem(), order) });
        self.schedule_healing_step(context);
    }

    /// Gives a pass the entries that it waits for.
    pub(crate) fn supply(
        &mut self,
        (quorum, replica): (QuorumId, ReplicaId),
        entries: Option<Vec<Entry>>,
        context: &mut SimContext,
    ) -> Result<(), ExitReason> {
        let pass = self.process.as_mut().and_then(|process| process.healing.passes.get_mut(&quorum));
        let Some(Pass { pass, audit, .. }) = pass.filter(|pass| pass.replica == replica) else {
            return Ok(());
        };
        if let Some(entries) = &entries {
            sometimes!("a corrupt entry was fetched from a peer");
            audit.supplied(entries, &self.disk.bit_flips).map_err(ExitReason::Violation)?;
            context.history.supplied(context.queue.now_us(), quorum, entries);
        }
        pass.supply(entries);
        self.schedule_healing_step(context);
        Ok(())
    }

    /// Begins to scrub a whole log. With `is_ordered`, the engine is told of the end.
    pub(crate) fn begin_scrub(
        &mut self,
        (quorum, replica): (QuorumId, ReplicaId),
        is_ordered: bool,
        context: &mut SimContext,
    ) {
        let Some(process) = &mut self.process else { return };
        if let Some(reader) = process.readers.get(&quorum).filter(|reader| reader.replica() == replica) {
            process.healing.scrubs.push(Scrub { reader: reader.clone(), from: None, is_ordered });
            self.schedule_healing_step(context);
        } else if is_ordered {
            self.deliver_to_quorum(quorum, Input::Verified { quorum, replica, is_complete: false }, context);
        }
    }

    fn schedule_healing_step(&mut self, context: &mut SimContext) {
        let Some(healing) = self.process.as_mut().map(|process| &mut process.healing) else { return };
        let can_go_on = |pass: &Pass| pass.pass.state() != HealingState::NeedsEntries;
        if healing.is_step_due || (healing.scrubs.is_empty() && !healing.passes.values().any(can_go_on)) {
            return;
        }
        healing.is_step_due = true;
        let pause_us = healing.random.between(1..=healing.pause_us_max) + self.disk.read_us();
        context.schedule_after(
            pause_us,
            Event::HealingStep { broker: self.index, incarnation: self.incarnation },
        );
    }

    /// Does one step of each pass and each scrub.
    pub(crate) fn step_healing(&mut self, context: &mut SimContext) -> Result<(), ExitReason> {
        let Some(healing) = self.process.as_mut().map(|process| &mut process.healing) else { return Ok(()) };
        healing.is_step_due = false;
        let (quorums, scrubs) =
            (Vec::from_iter(healing.passes.keys().copied()), std::mem::take(&mut healing.scrubs));
        for quorum in quorums {
            self.step_pass(quorum, context)?;
        }
        for scrub in scrubs {
            self.step_scrub(scrub, context)?;
        }
        self.schedule_healing_step(context);
        Ok(())
    }

    fn step_pass(&mut self, quorum: QuorumId, context: &mut SimContext) -> Result<(), ExitReason> {
        let Some(process) = &mut self.process else { return Ok(()) };
        let Some(Pass { replica, pass, .. }) = process.healing.passes.get_mut(&quorum) else { return Ok(()) };
        let (replica, step) = (*replica, pass.step());
        if self.disk.has_stopped() {
            return Err(ExitReason::Stopped);
        }
        if pass.state() == HealingState::Ended {
            process.healing.passes.remove(&quorum);
        }
        if step.is_healed {
            sometimes!("a damaged segment was rewritten");
            self.check_healed_log(quorum, context).map_err(ExitReason::Violation)?;
        }
        let Some(report) = step.report else { return Ok(()) };
        if report == HealReport::Failed {
            sometimes!("a pass of healing failed");
        }
        context.step(&[104, self.index as u64, quorum.0], || {
            format!("b{} heals q{quorum}: {report:?} {:?}", self.index + 1, step.error)
        });
        self.deliver_to_quorum(quorum, Input::Healing { quorum, replica, report }, context);
        Ok(())
    }

    fn step_scrub(&mut self, mut scrub: Scrub, context: &mut SimContext) -> Result<(), ExitReason> {
        let Some(process) = &mut self.process else { return Ok(()) };
        let (quorum, replica) = (scrub.reader.quorum(), scrub.reader.replica());
        let scrubbed = scrub.reader.scrub(scrub.from, 8 * process.healing.step_bytes_max);
        let (is_ordered, is_complete) = (scrub.is_ordered, scrubbed.is_ok());
        let (next, bad) = scrubbed.map_or((None, Vec::new()), |report| (report.next, report.bad));
        if next.is_some() {
            scrub.from = next;
            process.healing.scrubs.push(scrub);
        }
        for place in &bad {
            self.report_corruption((quorum, replica), place, context)?;
        }
        if next.is_none() && is_ordered {
            sometimes!("a damaged replica was scrubbed after a restart");
            self.deliver_to_quorum(quorum, Input::Verified { quorum, replica, is_complete }, context);
        }
        Ok(())
    }
}
