//! What a broker's shell does to move leadership early: it reports dead peers and a wrong clock, and stops gracefully.

use crate::broker::{Broker, ExitReason};
use crate::context::SimContext;
use crate::event_queue::{BrokerIndex, Event};
use crate::random::Random;
use crate::shard::Shard;
use crate::sometimes;
use crate::time::EPOCH_WALL_MS;
use mq_engine::Input;
use mq_types::append_times::CLOCK_SKEW_MS_MAX;

/// How long each phase of a graceful stop may take, in microseconds.
const PHASE_US_MAX: u64 = 1_000_000;

/// How far a graceful stop has come.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StopPhase {
    /// The engines give away their leadership.
    HandingOver { until_us: u64 },
    /// The engines answer the requests that they have taken.
    Answering { until_us: u64 },
}

/// Tells most of the other brokers that this one is down: some before its last messages arrive, some when it is up
/// again.
pub(crate) fn report_down(peer: BrokerIndex, brokers: usize, random: &mut Random, context: &mut SimContext) {
    let delay_us_max = random.scaled(1_000..=3_000_000);
    for broker in (0..brokers).filter(|broker| *broker != peer) {
        if !random.one_in(8) {
            context.schedule_after(random.below(delay_us_max), Event::PeerDown { broker, peer });
        }
    }
}

impl Broker {
    /// Queues an input for the engines of all shards.
    pub(crate) fn deliver_to_all(&mut self, input: impl Fn() -> Input, context: &mut SimContext) {
        for shard in 0..usize::from(self.shards) {
            self.deliver(shard, input(), context);
        }
    }

    /// Tells the engines when the wall clock has begun or ceased to be far off.
    pub(crate) fn report_clock_skew(&mut self, context: &mut SimContext) {
        let Some(process) = &mut self.process else { return };
        let true_ms = EPOCH_WALL_MS + (context.now_us() / 1_000) as i64;
        let is_skewed = (self.clock.read(context.now_us()).wall_ms - true_ms).abs() > CLOCK_SKEW_MS_MAX;
        if std::mem::replace(&mut process.is_clock_skewed, is_skewed) != is_skewed {
            sometimes!("a broker was told that its clock is wrong");
            self.deliver_to_all(|| Input::ClockSkew { is_skewed }, context);
        }
    }

    /// Begins a graceful stop, unless one is under way.
    pub(crate) fn begin_stop(&mut self, context: &mut SimContext) {
        if let Some(process) = self.process.as_mut().filter(|process| process.stop.is_none()) {
            process.stop = Some(StopPhase::HandingOver { until_us: context.now_us() + PHASE_US_MAX });
            self.deliver_to_all(|| Input::HandOver, context);
        }
    }

    /// Moves a graceful stop on to its next phase, or ends the process.
    pub(crate) fn continue_stop(&mut self, context: &mut SimContext) -> Result<(), ExitReason> {
        let Some(process) = &mut self.process else { return Ok(()) };
        let now_us = context.now_us();
        let is_quiet = |shard: &Shard| {
            shard.inputs.is_empty() && shard.suspended_effects.is_none() && shard.engine.is_quiet()
        };
        match process.stop {
            Some(StopPhase::HandingOver { until_us })
                if now_us >= until_us
                    || process.shards.iter().all(|shard| shard.engine.has_handed_over()) =>
            {
                process.stop = Some(StopPhase::Answering { until_us: now_us + PHASE_US_MAX });
                self.deliver_to_all(|| Input::Stop, context);
                Ok(())
            }
            Some(StopPhase::Answering { .. }) if process.shards.iter().all(is_quiet) => {
                if let Some((_, id)) = process.pending_replies.keys().next() {
                    return Err(ExitReason::Violation(format!(
                        "the engines are quiet, but {id:?} has no reply"
                    )));
                }
                sometimes!("a broker stopped gracefully");
                let first_read = self.disk.mem().reads();
                let closed = process.shards.drain(..).try_for_each(|shard| shard.writer.close().map(drop));
                Err(closed.map_or_else(
                    |error| self.write_exit_reason(&error, first_read),
                    |()| ExitReason::Stopped,
                ))
            }
            Some(StopPhase::Answering { until_us }) if now_us >= until_us => Err(ExitReason::Stopped),
            _ => Ok(()),
        }
    }
}
