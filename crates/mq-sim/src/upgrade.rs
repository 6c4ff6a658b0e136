//! The level at which a cluster starts, when its operator raises it, and what levels promise.
//!
//! | rule | |
//! |---|---|
//! | U1 | The level never falls, and rises only to one that the operator has asked for. |
//! | U2 | No broker keeps a journal, or sends a message of healing or sleep, before the cluster has the level for that. |
//! | U3 | After the faults, every broker has the last level that was asked for. |
//!
//! U2 has its own numbers, so that a wrong constant in the product cannot excuse itself.

use crate::broker::{Broker, broker_id};
use crate::context::SimContext;
use crate::liveness::wait;
use crate::random::Random;
use crate::run_config::{RunConfig, Scenario};
use crate::shard::Shard;
use crate::world::World;
use crate::{sometimes, stored_files};
use mq_engine::{Effect, Input, PeerMessage};
use mq_model::archive::ARCHIVE;
use mq_model::image::Image;
use mq_types::{Level, Levels};

const NEWEST: Level = Levels::SUPPORTED.newest;
/// The levels of the releases that `tests/fixtures` has data of. Real clusters start their upgrades from these.
const RELEASED_LEVELS: [u32; 11] = [1, 2, 3, 6, 7, 8, 9, 10, 11, 12, 13];
/// How much more often a run starts at such a level than at another one.
const RELEASED_WEIGHT: usize = 3;
/// The level of scheduled records and partition locks, which all runs with decisions use.
pub(crate) const DECISIONS_LEVEL: Level = Level::THIRTEENTH;
/// How long the last level may take to reach all brokers after the faults, in microseconds.
const RAISED_US_MAX: u64 = 10_000_000;

/// The operator asks for a level from this time on, until the cluster has it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raise {
    from_us: u64,
    level: Level,
}

/// Half of the runs start at the newest level, and the others at any older one that has the scenario's features.
pub(crate) fn draw_first_level(random: &mut Random, scenario: Scenario) -> Level {
    if (!random.one_in(2) && scenario != Scenario::Upgrades) || scenario == Scenario::Standby {
        return NEWEST;
    }
    let oldest = match scenario {
        Scenario::Corruption => Level::THIRD,
        Scenario::Archive => ARCHIVE.level,
        Scenario::Decisions => DECISIONS_LEVEL,
        _ => Levels::SUPPORTED.oldest,
    };
    let weight = |level| if RELEASED_LEVELS.contains(&level) { RELEASED_WEIGHT } else { 1 };
    let levels = (oldest.0..NEWEST.0).flat_map(|level| std::iter::repeat_n(Level(level), weight(level)));
    *random.pick(&Vec::from_iter(levels))
}

impl RunConfig {
    /// Two thirds of the older clusters are raised to the newest level, half of these by way of another one.
    pub(crate) fn with_raises(mut self, scenario: Scenario) -> RunConfig {
        let random = &mut Random::new(self.seed, "raises");
        // A7 expects that garbage is freed, which older levels do not promise.
        let needs_raise = self.archive.is_some() && self.level < Level::NINTH;
        let stays = random.one_in(3) && !needs_raise && scenario != Scenario::Upgrades;
        if self.level == NEWEST || stays {
            return self;
        }

        let last_us = random.between(self.safety_us / 4..=self.safety_us * 3 / 4);
        let between = Vec::from_iter((self.level.0 + 1..NEWEST.0).map(Level));
        if !between.is_empty() && random.one_in(2) {
            let from_us = random.between(last_us / 3..=last_us);
            self.raises.push(Raise { from_us, level: *random.pick(&between) });
        }
        self.raises.push(Raise { from_us: last_us, level: NEWEST });
        self
    }

    /// The cluster's level at the end of the run.
    #[must_use]
    pub fn last_level(&self) -> Level {
        self.wanted_level(u64::MAX)
    }

    /// The level that the operator wants at this time.
    pub(crate) fn wanted_level(&self, now_us: u64) -> Level {
        self.raises.iter().rfind(|raise| raise.from_us <= now_us).map_or(self.level, |raise| raise.level)
    }
}

impl Broker {
    /// Checks U1 and U2 for the effects of a turn, before they are carried out.
    pub(crate) fn check_levels(&self, effects: &[Effect], context: &SimContext) -> Result<(), String> {
        let mut level = context.newest_image.level.max(self.config.level);
        for effect in effects {
            if let Effect::Image(image) = effect {
                check_image(image, &self.config, context)?;
                level = level.max(image.level);
            }
        }

        for effect in effects {
            if let Effect::Send { message, .. } = effect
                && level_of(message) > level
            {
                return Err(format!("U2: {message:?} is sent at level {level}"));
            }
        }
        Ok(())
    }

    /// Checks U2 for the disk.
    pub(crate) fn check_stored_level(&self, level: Level) -> Result<(), String> {
        if level < Level::TENTH && !stored_files::journals(self.disk.mem()).is_empty() {
            return Err(format!("U2: broker {} has a journal at level {level}", broker_id(self.index)));
        }
        Ok(())
    }
}

/// Follows the level of a shard that begins a turn with these inputs.
pub(crate) fn note_inputs(shard: &mut Shard, inputs: &[Input], context: &mut SimContext) {
    if shard.level < Some(Level::SECOND) {
        context.last_unmixed_turn_us = context.now_us();
    }
    for input in inputs {
        if let Input::Image(image) = input {
            shard.level = Some(image.level);
        }
    }
}

/// Follows the level of a shard that has ended a turn with these effects.
pub(crate) fn note_effects(shard: &mut Shard, effects: &[Effect]) {
    for effect in effects {
        if let Effect::Image(image) = effect {
            shard.level = Some(image.level);
        }
    }
}

fn level_of(message: &PeerMessage) -> Level {
    match message {
        PeerMessage::EntryRequest(_) | PeerMessage::EntryReply(_) | PeerMessage::State(_) => Level::THIRD,
        PeerMessage::Pulse(_) => Level::FOURTH,
        _ => Level::FIRST,
    }
}

fn check_image(image: &Image, config: &RunConfig, context: &SimContext) -> Result<(), String> {
    let (level, newest) = (image.level, &context.newest_image);
    if image.revision >= newest.revision && level < newest.level {
        return Err(format!("U1: the level falls from {} to {level}", newest.level));
    }
    if level <= newest.level.max(config.level) {
        return Ok(());
    }

    let now_us = context.now_us();
    if !config.raises.iter().any(|raise| raise.level == level && raise.from_us <= now_us) {
        return Err(format!("U1: the cluster has level {level}, which nobody has asked for"));
    }
    if now_us < config.safety_us {
        sometimes!("the level was raised while faults were on");
    }
    Ok(())
}

/// Checks U3.
pub(crate) fn wait_for_last_level(world: &mut World) -> Result<(), String> {
    let until_us = world.context.now_us() + RAISED_US_MAX;
    wait(world, until_us, "brokers lack the last level (U3)", |world| {
        let processes = world.brokers.iter().filter_map(|broker| broker.process.as_ref());
        let levels = Vec::from_iter(processes.map(|process| process.image.level));
        let is_raised = levels.iter().all(|level| *level == world.config.last_level());
        is_raised.then_some(()).ok_or_else(|| format!("{levels:?}"))
    })
}
