//! Lets partitions fall asleep, and checks that they get over faults without a client to wake them.

use crate::broker::broker_id;
use crate::event_queue::{BrokerIndex, Event};
use crate::faults::Kill;
use crate::liveness::{views, wait};
use crate::random::Random;
use crate::run_config::RunConfig;
use crate::sometimes;
use crate::world::World;
use mq_engine::SleepLimits;
use mq_types::QuorumId;
use std::ops::Range;

/// How long a quorum may take to have a leader and equal replicas, or to fall asleep, in microseconds. A transfer to the
/// preferred leader that has failed may be repeated only after a minute.
const SETTLED_US_MAX: u64 = 70_000_000;
/// How long a quorum may take to replace its leader, in microseconds.
const FAILOVER_US_MAX: u64 = 15_000_000;
/// How often a client looks whether its lull is over, in microseconds.
const LOOK_US: u64 = 500_000;

/// The times in which clients leave the partitions alone, in microseconds.
pub(crate) struct Lulls(Vec<Range<u64>>);

impl Lulls {
    /// A quarter of the runs have lulls. The last one outlasts the faults.
    pub(crate) fn draw(config: &RunConfig) -> Lulls {
        let mut random = Random::new(config.seed, "lulls");
        if config.faults.is_empty() || config.has_standby || !random.one_in(4) {
            return Lulls(Vec::new());
        }
        let (mut lulls, mut begin_us) = (Vec::new(), 10_000_000);
        while begin_us < config.safety_us {
            let end_us = begin_us + random.scaled(1_000_000..=12_000_000);
            lulls.push(begin_us..end_us.min(config.safety_us));
            begin_us = end_us + random.scaled(500_000..=12_000_000);
        }
        lulls.push(config.safety_us - random.below(8_000_000)..u64::MAX);
        Lulls(lulls)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Begins a lull that does not end.
    pub(crate) fn begin_last(&mut self) {
        self.0.push(0..u64::MAX);
    }

    /// Until when an event has to wait; `None`: it happens now.
    pub(crate) fn postpones(&self, event: &Event, now_us: u64) -> Option<u64> {
        let uses_partitions = matches!(
            event,
            Event::ProducerTurn { .. }
                | Event::ConsumerTurn { .. }
                | Event::AdminTurn
                | Event::TransactionsTurn
                | Event::JobsTurn
        );
        (uses_partitions && self.0.iter().any(|lull| lull.contains(&now_us))).then_some(now_us + LOOK_US)
    }
}

/// In most runs, a few partitions are treated as very many are.
pub(crate) fn draw_limits(seed: u64) -> SleepLimits {
    let mut random = Random::new(seed, "sleep limits");
    let default = SleepLimits::default();
    SleepLimits {
        whole_count_max: *random.pick(&[0, 0, 0, default.whole_count_max]),
        wakes_at_once_max: *random.pick(&[1, 2, default.wakes_at_once_max, default.wakes_at_once_max]),
        deletions_at_once_max: *random.pick(&[1, default.deletions_at_once_max]),
    }
}

/// If the faults have ended in a lull, waits until all partitions work again, and then ends the lull.
pub(crate) fn check_healed(world: &mut World) -> Result<(), String> {
    if world.lulls.is_empty() {
        return Ok(());
    }
    let until_us = world.context.now_us() + SETTLED_US_MAX;
    wait(world, until_us, "idle partitions do not recover", |world| {
        let known = |quorum: &QuorumId| !views(world, *quorum).is_empty();
        world
            .clients
            .partitions()
            .into_iter()
            .filter(known)
            .try_for_each(|quorum| agreed_leader(world, quorum, None).map(drop))
    })?;
    world.lulls.0.clear();
    Ok(())
}

/// Whether the run ends with [`check_failover`].
pub(crate) fn has_failover(config: &RunConfig) -> bool {
    Random::new(config.seed, "failover").one_in(4)
}

/// At the end of a run: a partition falls asleep, loses its leader's broker without any report of that, sleeps without
/// that broker, and gets it back.
pub(crate) fn check_failover(world: &mut World) -> Result<(), String> {
    let replicated = world.clients.partitions().into_iter().find(|quorum| views(world, *quorum).len() >= 3);
    let Some(quorum) = replicated.filter(|_| has_failover(&world.config)) else {
        return Ok(());
    };
    world.lulls.begin_last();
    let leader = wait_for_sleep(world, quorum, None)?;
    // A leader that only hears nothing knows of no election, and one that is only not heard knows of no silence.
    let (is_deaf, is_mute) = *world.random.pick(&[(true, true), (true, false), (false, true)]);
    for other in (0..world.brokers.len()).filter(|other| *other != leader) {
        if is_deaf {
            world.network.cut(other, leader);
        }
        if is_mute {
            world.network.cut(leader, other);
        }
    }
    if world.random.one_in(4) {
        world.kill(Kill { broker: leader, is_power_loss: true, loses_disk: false, down_us: LOOK_US });
    }
    let until_us = world.context.now_us() + FAILOVER_US_MAX;
    wait(world, until_us, "a sleeping leader is not replaced", |world| {
        let leads_on = views(world, quorum).iter().any(|(broker, view)| *broker == leader && view.serving);
        if leads_on {
            return Err(format!(
                "broker {} still takes itself for the leader of quorum {quorum}",
                leader + 1
            ));
        }
        agreed_leader(world, quorum, Some(leader)).map(drop)
    })?;
    sometimes!("a sleeping leader was replaced");
    if is_mute {
        wait_for_sleep(world, quorum, Some(leader))?;
    }
    world.network.heal();
    let leader = wait_for_sleep(world, quorum, None)?;
    check_return_of_follower(world, quorum, leader)
}

/// A follower that is not heard for a while notices nothing, and sleeps on. So its leader alone must notice its return.
fn check_return_of_follower(world: &mut World, quorum: QuorumId, leader: BrokerIndex) -> Result<(), String> {
    let follower =
        views(world, quorum).into_iter().map(|(broker, _)| broker).find(|broker| *broker != leader);
    let follower = follower.expect("the partition has three replicas");
    for other in (0..world.brokers.len()).filter(|other| *other != follower) {
        world.network.cut(follower, other);
    }
    wait_for_sleep(world, quorum, Some(follower))?;
    world.network.heal();
    wait_for_sleep(world, quorum, None).map(drop)
}

/// Waits until the replicas agree and sleep, and returns the leader's broker.
fn wait_for_sleep(
    world: &mut World,
    quorum: QuorumId,
    absent: Option<BrokerIndex>,
) -> Result<BrokerIndex, String> {
    let until_us = world.context.now_us() + SETTLED_US_MAX;
    wait(world, until_us, "an idle partition does not fall asleep", |world| {
        let leader = agreed_leader(world, quorum, absent)?;
        // A drained broker leads only for want of a better one, and stays awake to give way.
        let is_drained =
            world.brokers[leader].process.iter().any(|it| it.image.drained.contains_key(&broker_id(leader)));
        let is_awake = |broker: &BrokerIndex| {
            !world.brokers[*broker]
                .process
                .iter()
                .flat_map(|it| &it.shards)
                .any(|shard| shard.engine.is_asleep(quorum))
        };
        let mut present =
            views(world, quorum).into_iter().map(|(broker, _)| broker).filter(|it| Some(*it) != absent);
        let awake = present.find(is_awake).filter(|_| !is_drained);
        awake.map_or(Ok(()), |broker| Err(format!("quorum {quorum} is awake on broker {}", broker + 1)))
    })?;
    agreed_leader(world, quorum, absent)
}

/// The broker that serves a partition, if all replicas follow it and have its records, and it knows who is in sync.
fn agreed_leader(
    world: &World,
    quorum: QuorumId,
    absent: Option<BrokerIndex>,
) -> Result<BrokerIndex, String> {
    let mut views = views(world, quorum);
    views.retain(|(broker, _)| Some(*broker) != absent);
    let leader = views.iter().find(|(_, led)| {
        let is_agreed = views.iter().all(|(_, view)| {
            (view.leader, view.term, view.high_watermark) == (Some(led.replica), led.term, led.high_watermark)
        });
        let knows_lag = led
            .members
            .iter()
            .all(|member| member.in_sync == (Some(member.replica.broker()) != absent.map(broker_id)));
        led.serving && is_agreed && knows_lag
    });
    leader.map(|(broker, _)| *broker).ok_or_else(|| format!("quorum {quorum}: {views:?}"))
}
