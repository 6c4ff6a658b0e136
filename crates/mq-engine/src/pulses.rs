//! Which brokers are alive, as one shard sees it. Sleeping partitions go by this instead of their own heartbeats.
//!
//! Every shard sends its own pulses. The pings of a connection would not do: they go on while a shard hangs in a write.

use crate::turn::Turn;
use crate::{Effect, PeerMessage, Pulse, Recipient};
use mq_model::pressure::Pressure;
use mq_types::{BrokerId, ShardId};
use std::collections::BTreeMap;

/// The least time between two pulses of a shard, in ms. Pulses leave at ticks, so every third tick has one.
const INTERVAL_MS: u64 = 250;
/// A shard is silent when it has sent no pulse for an election timeout and so many ticks more. Time is counted in ticks,
/// so that a shard that was held up does not blame the others.
const EXTRA_SILENT_TICKS: usize = 5;

/// A broker's process, all of whose shards send pulses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LiveBroker {
    /// See [`Pulse::seed`].
    pub(crate) seed: u64,
    /// Whether all its shards are fit to lead.
    pub(crate) is_fit: bool,
}

/// The pulses that a shard has got.
#[derive(Default)]
pub(crate) struct Pulses {
    /// The last pulse of each shard that is not silent, and the ticks since.
    heard: BTreeMap<BrokerId, BTreeMap<ShardId, (Pulse, usize)>>,
    /// What followed from `heard` at the last [`Pulses::judge`].
    live: BTreeMap<BrokerId, LiveBroker>,
    next_ms: u64,
}

impl Pulses {
    /// `None`: a shard of the broker is silent.
    pub(crate) fn of(&self, broker: BrokerId) -> Option<LiveBroker> {
        self.live.get(&broker).copied()
    }

    /// The memory pressure that each broker has reported last. A broker that has fallen silent holds up nobody.
    pub(crate) fn pressures(&self) -> impl Iterator<Item = (BrokerId, Pressure)> {
        self.heard.iter().map(|(broker, shards)| {
            let reported = shards.values().map(|(pulse, _)| pulse.pressure);
            (*broker, reported.fold(Pressure::NONE, Pressure::with))
        })
    }

    pub(crate) fn heard(&mut self, pulse: Pulse) {
        self.heard.entry(pulse.broker).or_default().insert(pulse.shard, (pulse, 0));
    }

    /// Lets a broker count as silent until each of its shards is heard again.
    pub(crate) fn peer_down(&mut self, broker: BrokerId) {
        self.heard.remove(&broker);
    }

    /// Advances time by one tick, and sends this shard's pulse if that is due.
    pub(crate) fn tick(&mut self, is_fit: bool, turn: &mut Turn) {
        let silent_ticks_min = turn.options.election_ticks() + EXTRA_SILENT_TICKS;
        self.heard.retain(|_, shards| {
            shards.values_mut().for_each(|(_, ticks)| *ticks += 1);
            shards.retain(|_, (_, ticks)| *ticks < silent_ticks_min);
            !shards.is_empty()
        });
        if !turn.image.has_served_level() || turn.now.monotonic_ms < self.next_ms {
            return;
        }
        self.next_ms = turn.now.monotonic_ms + INTERVAL_MS;
        let crate::Options { broker, shard, shards, seed, .. } = *turn.options;
        let pressure = turn.pressures.of(broker);
        let pulse = Pulse { broker, shard, shards, seed, is_fit, pressure };
        for other in Vec::from_iter(turn.image.brokers.keys().copied().filter(|other| *other != broker)) {
            turn.push(Effect::Send { to: Recipient::Broker(other), message: PeerMessage::Pulse(pulse) });
        }
    }

    /// Decides anew which brokers are alive. Returns whether anything has changed.
    pub(crate) fn judge(&mut self) -> bool {
        let live = BTreeMap::from_iter(self.heard.iter().filter_map(|(broker, shards)| {
            let (first, _) = shards.get(&ShardId(0))?;
            let mut is_fit = true;
            for shard in (0..first.shards).map(ShardId) {
                is_fit &= shards.get(&shard)?.0.is_fit;
            }
            Some((*broker, LiveBroker { seed: first.seed, is_fit }))
        }));
        std::mem::replace(&mut self.live, live) != self.live
    }
}
