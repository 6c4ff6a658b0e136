//! Injects faults. Each kind recurs at random times, independently of the others, and each fault ends by itself.
//!
//! A fault counts once in the statistics, however long it lasts. Broker, disk and network implement how they behave
//! under a fault.

use crate::broker::Broker;
use crate::context::SimContext;
use crate::event_queue::{BrokerIndex, Event, Incarnation};
use crate::failover::report_down;
use crate::fault_kind::FaultKind;
use crate::flip_policy::flip_bits;
use crate::network::Network;
use crate::random::Random;
use crate::run_config::RunConfig;
use crate::shard::CheckpointFault;
use crate::sometimes;
use crate::time::ClockJumps;
use crate::turn::EffectFault;
use mq_engine::Input;
use mq_model::pressure::{Pressure, StateKind};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The time after the brokers have started and, in most runs, before the first record is appended.
const EARLY_CLOCK_JUMP_US: RangeInclusive<u64> = 400_000..=600_000;

/// Identifies an active fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FaultId(pub(crate) u64);

/// What to undo when a fault ends.
#[derive(Debug)]
enum Undo {
    /// Restore these links.
    RestoreLinks(Vec<(usize, usize)>),
    /// Switch these links on or off, this many more times.
    Flap { links: Vec<(usize, usize)>, is_cut: bool, times_left: u64 },
    /// Set the loss rate of these links back to normal.
    EndLoss(Vec<(usize, usize)>),
    /// Let this process run again.
    ResumeProcess(BrokerIndex, Incarnation),
    /// End the slowness of this disk.
    EndSlowDisk(BrokerIndex),
    /// Let this disk complete operations again.
    EndHungDisk(BrokerIndex),
    /// Free the space on this disk.
    EndFullDisk(BrokerIndex),
    /// End the memory pressure of this broker.
    EndLowMemory(BrokerIndex),
    /// Kill the process of this broker, this many more times.
    KillAgain(BrokerIndex, u64),
}

/// An order to end a broker's process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kill {
    pub(crate) broker: BrokerIndex,
    /// Whether the machine loses its power, and with it all unsynced data.
    pub(crate) is_power_loss: bool,
    /// Whether the disk is replaced by an empty one.
    pub(crate) loses_disk: bool,
    /// How long until a new process starts, in microseconds.
    pub(crate) down_us: u64,
}

/// The fault injector of a run.
#[derive(Debug)]
pub(crate) struct FaultInjector {
    /// One random stream for each kind, so that disabling a kind does not change the others.
    random: BTreeMap<FaultKind, Random>,
    means_us: BTreeMap<FaultKind, u64>,
    active: BTreeMap<FaultId, Undo>,
    last: u64,
    /// Whether the faults are over: no new fault begins.
    pub(crate) is_over: bool,
}

impl FaultInjector {
    pub(crate) fn new(config: &RunConfig) -> FaultInjector {
        let stream = |kind: FaultKind| (kind, Random::new(config.seed, &kind.name()));
        FaultInjector {
            random: FaultKind::ALL.into_iter().map(stream).collect(),
            means_us: config.faults.clone(),
            active: BTreeMap::new(),
            last: 0,
            is_over: false,
        }
    }

    /// Schedules the first fault of each kind.
    pub(crate) fn start(&mut self, from_us: u64, clock_jumps: ClockJumps, context: &mut SimContext) {
        for (kind, mean_us) in &self.means_us {
            let random = self.random.get_mut(kind).expect("each kind of fault has a random stream");
            // Retention stops at the first segment that is young enough, so a wrong time matters most in a log's first entry.
            let is_early = *kind == FaultKind::ClockJump && clock_jumps == ClockJumps::BeyondRetention;
            let first_us = if is_early {
                random.between(EARLY_CLOCK_JUMP_US)
            } else {
                from_us + random.below(2 * mean_us)
            };
            context.schedule_at(first_us, Event::FaultBegins { kind: *kind });
        }
    }

    /// Begins a fault and schedules the next one of its kind. Returns the processes to kill.
    pub(crate) fn begin(
        &mut self,
        kind: FaultKind,
        brokers: &mut [Broker],
        network: &mut Network,
        context: &mut SimContext,
    ) -> Vec<Kill> {
        if self.is_over {
            return Vec::new();
        }
        let mut random = self.random.remove(&kind).expect("each kind of fault has a random stream");
        let mut next_us = 1 + random.below(2 * self.means_us[&kind]);
        let mut broker = Some(random.below(brokers.len() as u64) as BrokerIndex);
        if kind == FaultKind::DiskLost {
            broker = broker.and_then(|broker| {
                context.disk_loss.choose_disk(broker, brokers, &context.history, &mut random)
            });
            next_us = context.disk_loss.retry_after_us().unwrap_or(next_us);
        }
        if kind == FaultKind::BitFlip {
            broker = broker.filter(|broker| flip_bits(*broker, brokers, &mut random, context));
        }
        if kind.deposes() {
            broker = brokers.iter().position(|broker| is_to_depose(broker, kind, context));
            broker.inspect(|broker| report_down(*broker, brokers.len(), &mut random, context));
        }
        context.schedule_after(next_us, Event::FaultBegins { kind });
        let Some(broker) = broker else {
            self.random.insert(kind, random);
            return Vec::new();
        };
        *context.stats.faults.entry(kind).or_default() += 1;
        let kills = self.apply(kind, broker, &mut random, brokers, network, context);
        self.random.insert(kind, random);
        kills
    }

    fn apply(
        &mut self,
        kind: FaultKind,
        broker: BrokerIndex,
        random: &mut Random,
        brokers: &mut [Broker],
        network: &mut Network,
        context: &mut SimContext,
    ) -> Vec<Kill> {
        match kind {
            FaultKind::Crash
            | FaultKind::PowerCut
            | FaultKind::PowerCutOfAll
            | FaultKind::CrashLoop
            | FaultKind::DiskLost => self.kill(kind, broker, brokers.len(), random, context),
            FaultKind::BitFlip if brokers[broker].disk.journal_damage.is_planned => {
                let kinds = [FaultKind::Crash, FaultKind::CrashLoop, FaultKind::PowerCutOfAll];
                self.kill(*random.pick(&kinds), broker, brokers.len(), random, context)
            }
            // A restart makes recovery find the flipped bits, unless a read has found them before.
            FaultKind::BitFlip if random.one_in(2) => {
                let kind = match random.below(4) {
                    0 if brokers[broker].config.damages_all_replicas => FaultKind::PowerCutOfAll,
                    0 | 1 => FaultKind::CrashLoop,
                    _ => FaultKind::Crash,
                };
                self.kill(kind, broker, brokers.len(), random, context)
            }
            FaultKind::BitFlip => Vec::new(),
            FaultKind::ReadError if random.one_in(4) => {
                let (reads_ahead, count) = (random.scaled(1..=200), random.scaled(1..=20));
                brokers[broker].disk.plan_read_errors_at_start(reads_ahead - 1, count);
                self.kill(FaultKind::Crash, broker, brokers.len(), random, context)
            }
            FaultKind::StopAtOperation
            | FaultKind::StopAtRecord
            | FaultKind::StopAtEffect
            | FaultKind::PauseAtEffect
            | FaultKind::GracefulStop
            | FaultKind::LowMemory
            | FaultKind::Pause => {
                self.process(kind, &mut brokers[broker], random, context);
                Vec::new()
            }
            FaultKind::DiskError
            | FaultKind::DiskFull
            | FaultKind::DiskSlow
            | FaultKind::DiskHung
            | FaultKind::ReadError => {
                self.disk(kind, &mut brokers[broker], random, context);
                Vec::new()
            }
            FaultKind::FreezeOfAll => {
                self.freeze(random.between(1_000_000..=5_000_000), brokers, network, context);
                Vec::new()
            }
            FaultKind::FalseAlarm => {
                report_down(broker, brokers.len(), random, context);
                Vec::new()
            }
            FaultKind::ClockJump | FaultKind::ClockDrift => {
                clock(kind, &mut brokers[broker], random, context.now_us());
                Vec::new()
            }
            _ => {
                self.network(kind, broker, brokers.len(), network, random, context);
                Vec::new()
            }
        }
    }

    fn kill(
        &mut self,
        kind: FaultKind,
        broker: BrokerIndex,
        brokers: usize,
        random: &mut Random,
        context: &mut SimContext,
    ) -> Vec<Kill> {
        let is_power_loss = kind != FaultKind::Crash && !(kind == FaultKind::CrashLoop && random.one_in(2));
        let loses_disk = kind == FaultKind::DiskLost;
        let mut kill =
            |broker| Kill { broker, is_power_loss, loses_disk, down_us: random.scaled(50_000..=4_000_000) };
        match kind {
            FaultKind::PowerCutOfAll => {
                sometimes!("all brokers were down");
                (0..brokers).map(kill).collect()
            }
            FaultKind::CrashLoop => {
                let first = Kill { down_us: 20_000, ..kill(broker) };
                let times = random.between(2..=6);
                self.schedule_end(random.scaled(30_000..=500_000), Undo::KillAgain(broker, times), context);
                vec![first]
            }
            _ => vec![kill(broker)],
        }
    }

    fn process(
        &mut self,
        kind: FaultKind,
        broker: &mut Broker,
        random: &mut Random,
        context: &mut SimContext,
    ) {
        if broker.process.is_none() {
            return;
        }
        match kind {
            FaultKind::StopAtOperation => broker.disk.plan_stop(random.scaled(1..=200)),
            FaultKind::GracefulStop => broker.begin_stop(context),
            FaultKind::LowMemory => {
                let all = StateKind::ALL
                    .map(Pressure::full)
                    .into_iter()
                    .chain([Pressure::ALARM, Pressure::MANY_PRODUCERS]);
                let pressure = all.filter(|_| random.one_in(2)).fold(Pressure::NONE, Pressure::with);
                broker.deliver_to_all(|| Input::Memory(pressure), context);
                self.schedule_end(
                    random.scaled(200_000..=8_000_000),
                    Undo::EndLowMemory(broker.index),
                    context,
                );
            }
            FaultKind::StopAtRecord => broker.stops_in_mixed_round = true,
            FaultKind::StopAtEffect => broker.plan_effect_fault(random.scaled(1..=400), EffectFault::Stop),
            FaultKind::PauseAtEffect => {
                let effect_fault = EffectFault::PauseUs(random.scaled(1_000..=2_000_000));
                broker.plan_effect_fault(random.scaled(1..=400), effect_fault);
            }
            _ => {
                broker.pause_faults += 1;
                let undo = Undo::ResumeProcess(broker.index, broker.incarnation);
                self.schedule_end(random.scaled(20_000..=6_000_000), undo, context);
            }
        }
    }

    fn freeze(
        &mut self,
        lasts_us: u64,
        brokers: &mut [Broker],
        network: &mut Network,
        context: &mut SimContext,
    ) {
        for broker in brokers.iter_mut().filter(|broker| broker.process.is_some()) {
            broker.pause_faults += 1;
            network.cut(network.clients(), broker.index);
            self.schedule_end(lasts_us, Undo::ResumeProcess(broker.index, broker.incarnation), context);
            self.schedule_end(lasts_us, Undo::RestoreLinks(vec![(network.clients(), broker.index)]), context);
        }
    }

    fn disk(&mut self, kind: FaultKind, broker: &mut Broker, random: &mut Random, context: &mut SimContext) {
        let index = broker.index;
        match kind {
            FaultKind::DiskError if random.one_in(3) => {
                set_checkpoint_fault(
                    broker,
                    Some(CheckpointFault::Error { operations_ahead: random.below(8) }),
                );
            }
            FaultKind::DiskHung if random.one_in(3) => {
                set_checkpoint_fault(
                    broker,
                    Some(CheckpointFault::Stall { ticks_left: random.between(50..=200) }),
                );
            }
            FaultKind::DiskError => broker.disk.plan_error(random.scaled(1..=100)),
            FaultKind::ReadError => broker.disk.plan_read_errors(random.below(300), random.scaled(1..=20)),
            FaultKind::DiskFull => {
                // Some disks fill up at once, before the reserve can keep records away.
                let free_bytes_max = *random.pick(&[1, 600_000, 600_000]);
                broker.disk.limit_free_space(random.below(free_bytes_max));
                self.schedule_end(random.scaled(200_000..=8_000_000), Undo::EndFullDisk(index), context);
            }
            FaultKind::DiskSlow => {
                broker.disk.slow_faults += 1;
                self.schedule_end(random.scaled(100_000..=5_000_000), Undo::EndSlowDisk(index), context);
            }
            _ => {
                broker.disk.hang_faults += 1;
                self.schedule_end(random.scaled(100_000..=6_000_000), Undo::EndHungDisk(index), context);
            }
        }
    }

    fn network(
        &mut self,
        kind: FaultKind,
        broker: BrokerIndex,
        brokers: usize,
        network: &mut Network,
        random: &mut Random,
        context: &mut SimContext,
    ) {
        let clients = network.clients();
        let other = (broker + 1 + random.below(brokers as u64) as usize) % (brokers + 1);
        let other = if other == broker { clients } else { other };
        let both = |a, b| [(a, b), (b, a)];
        let links: Vec<(usize, usize)> = match kind {
            FaultKind::CutPair | FaultKind::Flap => both(broker, other).to_vec(),
            FaultKind::CutOneWay if random.one_in(2) => vec![(broker, other)],
            FaultKind::CutOneWay => vec![(other, broker)],
            FaultKind::Isolate | FaultKind::DeposeCoordinator | FaultKind::DeposeQueueLeader => {
                let nodes = if kind.deposes() || random.one_in(2) { brokers } else { brokers + 1 };
                (0..nodes).filter(|node| *node != broker).flat_map(|node| both(broker, node)).collect()
            }
            FaultKind::Bridge => both((broker + 1) % brokers, (broker + 2) % brokers).to_vec(),
            _ => (0..=brokers).filter(|node| *node != broker).flat_map(|node| both(broker, node)).collect(),
        };
        let shortest_us = if kind.deposes() { 2_000_000 } else { 50_000 };
        let lasts_us = random.scaled(shortest_us..=6_000_000);
        match kind {
            FaultKind::Lossy => {
                let loss_ppm = random.between(50_000..=600_000) as u32;
                links.iter().for_each(|(from, to)| network.lose(*from, *to, loss_ppm));
                self.schedule_end(lasts_us, Undo::EndLoss(links), context);
            }
            FaultKind::Flap => {
                links.iter().for_each(|(from, to)| network.cut(*from, *to));
                let times_left = random.between(3..=20);
                let undo = Undo::Flap { links, is_cut: true, times_left };
                self.schedule_end(random.scaled(10_000..=500_000), undo, context);
            }
            _ => {
                links.iter().for_each(|(from, to)| network.cut(*from, *to));
                self.schedule_end(lasts_us, Undo::RestoreLinks(links), context);
            }
        }
    }

    fn schedule_end(&mut self, after_us: u64, undo: Undo, context: &mut SimContext) {
        self.last += 1;
        let fault = FaultId(self.last);
        self.active.insert(fault, undo);
        context.schedule_after(after_us, Event::FaultEnds { fault });
    }

    /// Ends a fault. Returns the process to kill, if the fault goes on that way.
    pub(crate) fn end(
        &mut self,
        fault: FaultId,
        brokers: &mut [Broker],
        network: &mut Network,
        context: &mut SimContext,
    ) -> Option<Kill> {
        match self.active.remove(&fault)? {
            Undo::RestoreLinks(links) => links.iter().for_each(|(from, to)| network.restore(*from, *to)),
            Undo::Flap { links, is_cut, times_left } => {
                if is_cut {
                    links.iter().for_each(|(from, to)| network.restore(*from, *to));
                } else {
                    links.iter().for_each(|(from, to)| network.cut(*from, *to));
                }
                if times_left > 0 || !is_cut {
                    let random = self
                        .random
                        .get_mut(&FaultKind::Flap)
                        .expect("each kind of fault has a random stream");
                    let after_us = random.scaled(10_000..=500_000);
                    let times_left = times_left.saturating_sub(1);
                    self.schedule_end(after_us, Undo::Flap { links, is_cut: !is_cut, times_left }, context);
                }
            }
            Undo::EndLoss(links) => links.iter().for_each(|(from, to)| network.lose(*from, *to, 0)),
            Undo::ResumeProcess(broker, incarnation) if brokers[broker].incarnation == incarnation => {
                brokers[broker].pause_faults -= 1;
                brokers[broker].resume(context);
            }
            Undo::ResumeProcess(..) => {}
            Undo::EndSlowDisk(broker) => brokers[broker].disk.slow_faults -= 1,
            Undo::EndHungDisk(broker) => {
                brokers[broker].disk.hang_faults -= 1;
                brokers[broker].resume(context);
            }
            Undo::EndFullDisk(broker) => brokers[broker].disk.lift_space_limit(),
            Undo::EndLowMemory(broker) => end_low_memory(&mut brokers[broker], context),
            Undo::KillAgain(broker, times_left) => {
                let random = self
                    .random
                    .get_mut(&FaultKind::CrashLoop)
                    .expect("each kind of fault has a random stream");
                let (after_us, is_power_loss) = (random.scaled(30_000..=500_000), random.one_in(2));
                if times_left > 1 {
                    self.schedule_end(after_us, Undo::KillAgain(broker, times_left - 1), context);
                }
                return Some(Kill { broker, is_power_loss, loses_disk: false, down_us: 20_000 });
            }
        }
        None
    }

    /// Ends all faults for good. Brokers that are down start by themselves.
    pub(crate) fn heal(&mut self, brokers: &mut [Broker], network: &mut Network, context: &mut SimContext) {
        self.is_over = true;
        self.active.clear();
        network.heal();
        for broker in brokers {
            broker.disk.clear_faults();
            set_checkpoint_fault(broker, None);
            broker.pause_faults = 0;
            broker.clock.set_right(context.now_us());
            broker.resume(context);
            broker.stops_in_mixed_round = false;
            broker.clear_effect_faults(context);
            end_low_memory(broker, context);
        }
    }
}

fn end_low_memory(broker: &mut Broker, context: &mut SimContext) {
    if broker.process.is_some() {
        broker.deliver_to_all(|| Input::Memory(Pressure::NONE), context);
    }
}

fn set_checkpoint_fault(broker: &mut Broker, fault: Option<CheckpointFault>) {
    for shard in broker.process.iter_mut().flat_map(|process| &mut process.shards) {
        shard.checkpoint_fault = fault;
    }
}

fn is_to_depose(broker: &Broker, kind: FaultKind, context: &SimContext) -> bool {
    let of_queues = context.queue_judge.as_ref().and_then(|judge| judge.quorum);
    let views = broker.process.iter().flat_map(|process| &process.views);
    views.filter(|(_, view)| view.serving).any(|(quorum, _)| match kind {
        FaultKind::DeposeQueueLeader => Some(*quorum) == of_queues,
        _ => quorum.is_coordinator(),
    })
}

fn clock(kind: FaultKind, broker: &mut Broker, random: &mut Random, now_us: u64) {
    let is_back = random.one_in(2);
    let sign = if is_back { -1 } else { 1 };
    if kind == FaultKind::ClockDrift {
        return broker.clock.drift(now_us, sign * random.scaled(10..=100_000) as i64);
    }
    if is_back {
        sometimes!("a clock jumped back");
    }
    let by_ms = random.scaled(broker.config.clock_jumps.range_ms());
    if by_ms > 24 * 60 * 60 * 1_000 {
        sometimes!("a clock jumped by more than a day");
    }
    broker.clock.jump(sign * by_ms as i64);
}
