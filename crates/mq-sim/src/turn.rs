//! A turn of a shard: the engine decides, and the shard carries out the effects in order. A fault may stop the
//! process or hold up the shard's thread between two effects.

use crate::broker::{Broker, ExitReason};
use crate::clients::{COMPANION, HIDDEN_TOPICS, SCHEDULED};
use crate::compaction::Compaction;
use crate::context::{Outgoing, SimContext};
use crate::event_queue::{Event, LogRead};
use crate::queue_judge::Scene;
use crate::{healing, sometimes, trace};
use mq_checker::history::Fact;
use mq_engine::{Effect, Input, PartitionView, PeerMessage, WriteNumber};
use mq_types::persist::ReplicaWrite;
use mq_types::{Body, QuorumId};
use std::collections::VecDeque;
use std::sync::Arc;

/// An optimised engine does not recount by itself. A wrong count stays wrong, so one turn in so many is enough to see it.
const TURNS_PER_RECOUNT_COUNT: u64 = 32;

/// A fault between two effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EffectFault {
    /// The process stops.
    Stop,
    /// The shard's thread pauses for this many microseconds. Other shards and reads go on.
    PauseUs(u64),
}

impl Broker {
    /// Plans a fault after this many more effects.
    pub(crate) fn plan_effect_fault(&mut self, effects_left: u64, effect_fault: EffectFault) {
        self.effect_fault = Some((effects_left, effect_fault));
    }

    /// Gives all waiting inputs to the shard's engine.
    pub(crate) fn turn(&mut self, shard: usize, context: &mut SimContext) -> Result<(), ExitReason> {
        let now = self.clock.read(context.now_us());
        let Some(process) = &mut self.process else { return Ok(()) };
        let running = &mut process.shards[shard];
        running.turn_is_due = false;
        if running.suspended_effects.is_some() {
            return Ok(());
        }
        let is_here = |quorum| usize::from(self.shard_rule.shard(quorum, self.shards).0) == shard;
        let has_tick = std::mem::take(&mut running.waiting_ticks) > 0;
        if has_tick {
            for (&quorum, view) in process.views.range(..QuorumId::FIRST_PARTITION) {
                if quorum.is_coordinator() && is_here(quorum) && view.leader == Some(view.replica) {
                    context
                        .history
                        .fact(context.queue.now_us(), Fact::CoordinatorTicked { quorum, term: view.term });
                }
            }
        }
        let mut inputs = std::mem::take(&mut running.writer_inputs);
        inputs.append(&mut running.inputs);
        let reported = Vec::from_iter(inputs.iter().filter_map(healing::reported_segment));
        let now_us = context.now_us();
        let judged = context.queue_judge.as_mut().and_then(|judge| Some((judge.quorum?, judge)));
        let effects = match judged.filter(|(quorum, _)| is_here(*quorum)) {
            Some((quorum, judge)) => {
                let (view, reader) = (process.views.get(&quorum), process.readers.get(&quorum));
                let scene = Scene { process: (self.index, self.incarnation), now, now_us, view, reader };
                judge.before_turn(&scene, &inputs);
                let effects = running.engine.turn(now, inputs);
                judge.after_turn(&scene, &running.engine, &effects);
                effects
            }
            None => running.engine.turn(now, inputs),
        };
        if has_tick && let Some(quorum) = running.engine.overslept(now) {
            return Err(ExitReason::Violation(format!("quorum {quorum} has work, and gets no ticks")));
        }
        for effect in &effects {
            if let Effect::Event(mq_engine::Event::SnapshotInstalled { quorum, replica, .. }) = *effect
                && running.engine.lacks_state(quorum)
            {
                self.disk.bit_flips.heirs_of_damage.insert((quorum, replica));
            }
        }
        running.turns_count += 1;
        if running.turns_count.is_multiple_of(TURNS_PER_RECOUNT_COUNT) {
            running.engine.recount();
        }
        self.check_levels(&effects, context).map_err(ExitReason::Violation)?;
        if self.config.heals() {
            self.check_healing_effects(shard, &effects).map_err(ExitReason::Violation)?;
        }
        self.process.iter_mut().for_each(|process| process.healing.reported.extend(&reported));
        self.carry_out_all(shard, effects.into(), context)
    }

    fn carry_out_all(
        &mut self,
        shard: usize,
        mut effects: VecDeque<Effect>,
        context: &mut SimContext,
    ) -> Result<(), ExitReason> {
        while let Some(effect) = effects.pop_front() {
            if let Some(what) =
                crate::engine_events::violation(&effect, self.has_lost_disk, &self.disk.bit_flips)
            {
                return Err(ExitReason::Violation(what));
            }
            match &mut self.effect_fault {
                Some((0, EffectFault::Stop)) => return Err(ExitReason::Stopped),
                Some((0, EffectFault::PauseUs(for_us))) => {
                    sometimes!("a thread was held up between two effects");
                    let event =
                        Event::ResumeTurn { broker: self.index, incarnation: self.incarnation, shard };
                    context.schedule_after(*for_us, event);
                    self.effect_fault = None;
                    effects.push_front(effect);
                    if let Some(process) = &mut self.process {
                        process.shards[shard].suspended_effects = Some(effects);
                    }
                    return Ok(());
                }
                Some((left, _)) => *left -= 1,
                None => {}
            }
            self.carry_out(shard, effect, context)?;
        }
        self.begin_round(shard, context);
        Ok(())
    }

    /// Continues the turn of a thread that was held up.
    pub(crate) fn resume_turn(&mut self, shard: usize, context: &mut SimContext) -> Result<(), ExitReason> {
        let Some(process) = &mut self.process else { return Ok(()) };
        let Some(effects) = process.shards[shard].suspended_effects.take() else { return Ok(()) };
        self.schedule_turn(shard, context);
        self.carry_out_all(shard, effects, context)
    }

    /// Lets all threads that are held up continue.
    pub(crate) fn clear_effect_faults(&mut self, context: &mut SimContext) {
        self.effect_fault = None;
        for shard in 0..usize::from(self.shards) {
            context.schedule_after(
                0,
                Event::ResumeTurn { broker: self.index, incarnation: self.incarnation, shard },
            );
        }
    }

    fn carry_out(
        &mut self,
        shard: usize,
        effect: Effect,
        context: &mut SimContext,
    ) -> Result<(), ExitReason> {
        let broker = self.index;
        context.step(&trace::effect_numbers(broker, &effect), || trace::effect_text(broker, &effect));
        let Some(process) = &mut self.process else { return Ok(()) };
        match effect {
            Effect::Persist { number, write } => self.queue_write(shard, number, write, context),
            Effect::Send { to, message } => {
                if let PeerMessage::Raft(message) = &message {
                    crate::engine_events::mark_sent(message, &process.views);
                    context.history.sent(context.queue.now_us(), message);
                }
                context.outgoing.push(Outgoing::PeerMessage(to, Box::new(message)));
            }
            Effect::ReadLog { quorum, replica, read, from, until, size_bytes_max } => {
                let log_read = Box::new(LogRead { quorum, replica, read, from, until, size_bytes_max });
                let event = Event::PeerLogRead { broker, incarnation: self.incarnation, shard, log_read };
                context.schedule_after(self.disk.read_us(), event);
            }
            Effect::Scan(scan) => self.schedule_scan(shard, scan, context),
            Effect::Upload(order) => {
                self.shell().upload(order);
                self.run_tasks(context)?;
            }
            Effect::Inspect(order) => {
                self.shell().inspect(*order);
                self.run_tasks(context)?;
            }
            Effect::Queues { .. } => {}
            Effect::Borrow(borrowing) => context.borrowings.push(borrowing),
            Effect::AskGroups { quorum, settled_until } => context.await_groups(quorum, settled_until),
            Effect::Verify { quorum, replica } => self.begin_scrub((quorum, replica), true, context),
            Effect::Heal(order) => self.begin_healing(order, context),
            Effect::Supply { quorum, replica, entries } => {
                self.supply((quorum, replica), entries, context)?;
            }
            Effect::Compact(order) => Compaction::of(process).waiting.push_back(order),
            Effect::HurryCompaction { quorum, replica } => Compaction::of(process).hurry(quorum, replica),
            Effect::Publish { quorum, view } => {
                show_view_to_judges(quorum, &view, context).map_err(ExitReason::Violation)?;
                if process.views.get(&quorum).is_some_and(|old| old.log_start < view.log_start) {
                    sometimes!("the log start moved");
                }
                process.views.insert(quorum, view);
            }
            Effect::Reply { id, outcome } => self.reply(shard, id, outcome, context),
            Effect::Image(image) => {
                show_to_judges(&image, context);
                self.creates_cluster &= image.cluster_id.is_empty();
                process.image = Arc::clone(&image);
                for other in 1..process.shards.len() {
                    self.deliver(other, Input::Image(Arc::clone(&image)), context);
                }
            }
            Effect::ReplicaDeleted { quorum } => {
                process.views.remove(&quorum);
                process.readers.remove(&quorum);
            }
            Effect::NoteClock(note) => self.clock_note = Some(note),
            Effect::Event(event) => crate::engine_events::mark(&event, &process.views),
        }
        Ok(())
    }

    fn queue_write(
        &mut self,
        shard: usize,
        number: WriteNumber,
        mut write: Box<ReplicaWrite>,
        context: &mut SimContext,
    ) {
        let Some(process) = &mut self.process else { return };
        context.history.written(context.queue.now_us(), &write);
        if write
            .entries
            .iter()
            .any(|entry| matches!(&entry.body, Body::Data(batch) if batch.record_count() == 0))
        {
            sometimes!("a new replica was sent emptied entries");
        }
        if !write.entries.is_empty() {
            // Smaller segments than a topic may ask for make the log roll often.
            write.segment_size_bytes_max = Some(self.disk.segment_bytes());
        }
        if write.create.is_some() || write.install.is_some() {
            process.healing.clean_ends.remove(&write.quorum);
        } else if let Some(state) = write.compaction {
            process.healing.clean_ends.insert(write.quorum, state.clean.end_offset);
        }
        process.shards[shard].writer.push(number, write);
    }
}

fn show_view_to_judges(
    quorum: QuorumId,
    view: &PartitionView,
    context: &mut SimContext,
) -> Result<(), String> {
    context.history.published(context.queue.now_us(), quorum, view);
    if let Some(judge) = &mut context.tick_judge {
        judge.published(quorum, view);
    }
    if let Some(judge) = &mut context.job_judge {
        judge.published(quorum, view, context.history.batches(), context.queue.now_us());
    }
    context.archive.as_mut().map_or(Ok(()), |archive| archive.judge.published(quorum, view))
}

fn show_to_judges(image: &Arc<mq_model::image::Image>, context: &mut SimContext) {
    if image.revision >= context.newest_image.revision {
        context.newest_image = Arc::clone(image);
    }
    context.disk_loss.observe_image(image);
    let hidden = HIDDEN_TOPICS.iter().filter_map(|name| image.topic(name));
    context.history.hidden.extend(hidden.flat_map(|topic| &topic.partitions).map(|it| it.quorum));
    if let Some(quorum) = context.queue_judge.as_mut().and_then(|judge| judge.observe_image(image)) {
        context.history.fact(context.queue.now_us(), Fact::Policy { quorum, retention: true });
    }
    if let Some(judge) = &mut context.job_judge {
        judge.observe_image(image);
    }
    let trimmed = [COMPANION, SCHEDULED, crate::schedules::TICKS, crate::named_jobs::TASKS];
    for topic in trimmed.into_iter().filter_map(|name| image.topic(name)) {
        let quorum = topic.partitions[0].quorum;
        context.history.fact(context.queue.now_us(), Fact::Policy { quorum, retention: true });
    }
    if let Some(archive) = &mut context.archive {
        archive.judge.observe_image(image, context.history.batches());
    }
    for (_, partition) in image.partitions().filter(|(topic, _)| topic.restored.is_some()) {
        context.history.hidden.insert(partition.quorum);
        context
            .history
            .fact(context.queue.now_us(), Fact::Policy { quorum: partition.quorum, retention: true });
    }
}
