//! The level at which a cluster starts, when its operator raises it, and what levels promise.
//!
//! | rule | |
//! |---|---|
//! | U1 | The level never falls, and rises only to one that the operator has asked for. |
//! | U2 | After the faults, every broker has the last level that was asked for. |

use crate::broker::Broker;
use crate::context::SimContext;
use crate::liveness::wait;
use crate::random::Random;
use crate::run_config::{RunConfig, Scenario};
use crate::sometimes;
use crate::world::World;
use mq_engine::Effect;
use mq_model::image::Image;
use mq_types::{Level, Levels};

const NEWEST: Level = Levels::SUPPORTED.newest;
/// How long the last level may take to reach all brokers after the faults, in microseconds.
const RAISED_US_MAX: u64 = 10_000_000;

/// Half of the runs start at the newest level, and the others at that of the previous release.
pub(crate) fn draw_first_level(random: &mut Random, scenario: Scenario) -> Level {
    let needs_newest = matches!(scenario, Scenario::Standby | Scenario::Schedules | Scenario::Jobs);
    if (!random.one_in(2) && scenario != Scenario::Upgrades) || needs_newest {
        return NEWEST;
    }
    Level::OLDEST_SERVED
}

impl RunConfig {
    /// Two thirds of the older clusters are raised to the newest level.
    pub(crate) fn with_raise(mut self, scenario: Scenario) -> RunConfig {
        let random = &mut Random::new(self.seed, "raises");
        let stays = random.one_in(3) && scenario != Scenario::Upgrades;
        if self.level < NEWEST && !stays {
            self.raise_from_us = Some(random.between(self.safety_us / 4..=self.safety_us * 3 / 4));
        }
        self
    }

    /// The cluster's level at the end of the run.
    #[must_use]
    pub fn last_level(&self) -> Level {
        self.wanted_level(u64::MAX)
    }

    /// The level that the operator wants at this time.
    pub(crate) fn wanted_level(&self, now_us: u64) -> Level {
        if self.raise_from_us.is_some_and(|from_us| from_us <= now_us) { NEWEST } else { self.level }
    }
}

impl Broker {
    /// Checks U1 for the effects of a turn, before they are carried out.
    pub(crate) fn check_levels(&self, effects: &[Effect], context: &SimContext) -> Result<(), String> {
        for effect in effects {
            if let Effect::Image(image) = effect {
                check_image(image, &self.config, context)?;
            }
        }
        Ok(())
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
    if level != config.wanted_level(now_us) {
        return Err(format!("U1: the cluster has level {level}, which nobody has asked for"));
    }
    if now_us < config.safety_us {
        sometimes!("the level was raised while faults were on");
    }
    Ok(())
}

/// Checks U2.
pub(crate) fn wait_for_last_level(world: &mut World) -> Result<(), String> {
    let until_us = world.context.now_us() + RAISED_US_MAX;
    wait(world, until_us, "brokers lack the last level (U2)", |world| {
        let processes = world.brokers.iter().filter_map(|broker| broker.process.as_ref());
        let levels = Vec::from_iter(processes.map(|process| process.image.level));
        let is_raised = levels.iter().all(|level| *level == world.config.last_level());
        is_raised.then_some(()).ok_or_else(|| format!("{levels:?}"))
    })
}
