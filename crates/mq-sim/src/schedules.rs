//! Recurring schedules. `clients/schedules` sets them, each process has a `scheduler` that offers their ticks, and the `judge`
//! reads the committed log.
//!
//! | rule | |
//! |---|---|
//! | R1 | The ticks of a schedule ascend, so none has two records. Only a clock that is set back far may fire earlier ones again. |
//! | R2 | Each record has the time of a tick, from after the schedule was set or resumed. Setting it again changes nothing. |
//! | R3 | No tick is missing, unless it was missed or skipped. |
//! | R4 | No record is early, and missed ticks do not all fire. |
//! | R5 | A schedule that skips unfinished runs has no new record while its last one is in the queue. |
//! | R6 | After the faults, each schedule fires again, unless it waits for a time that is a few minutes ahead at most. |
//! | R7 | A standby offers no tick until it is promoted. The other rules then apply to the log that it has copied. |

mod judge;
mod scheduler;

pub(crate) use judge::TickJudge;
pub(crate) use scheduler::Scheduler;

use crate::clients::{ClientIo, GroupOptions};
use crate::liveness::wait;
use crate::random::Random;
use crate::run_config::{RunConfig, Scenario};
use crate::time::EPOCH_WALL_MS;
use crate::world::World;

/// The topic of all schedules. It has one partition.
pub(crate) const TICKS: &str = "ticks";
/// The only cron expression in a run, and the time between its ticks.
pub(crate) const CRON: &str = "*/3 * * * * *";
const CRON_EVERY_MS: i64 = 3_000;
/// How long the schedules may take to fire again after the faults.
const FIRED_US_MAX: u64 = 60_000_000;
/// A schedule that waits for a time which is further ahead than this need not fire within [`FIRED_US_MAX`].
const AWAITED_MS_MAX: i64 = 20_000;

impl RunConfig {
    /// A third of the runs with a standby have schedules. Their own scenario has few other clients, so that its runs are fast.
    pub(crate) fn with_schedules(mut self, scenario: Scenario) -> RunConfig {
        let random = &mut Random::new(self.seed, "schedules");
        if scenario != Scenario::Schedules {
            self.has_schedules = self.has_standby && random.one_in(3);
            return self;
        }

        self.has_schedules = true;
        self.with_few_clients(random)
    }

    /// Leaves most of a run's time to the feature of its scenario.
    pub(crate) fn with_few_clients(mut self, random: &mut Random) -> RunConfig {
        while self.groups.members > 0 {
            self.groups = GroupOptions::draw(random);
        }
        self.contest = None;
        self.jobs = None;
        self.publishers = None;
        self.compaction = None;
        self.partitions = 2;
        self.load.pause_us_max *= 6;
        self.load.consumers = 1;
        self
    }

    /// Whether a schedule skips unfinished runs. The judge sees no skipped ticks, so it could not tell which of them had a wrong
    /// time, or which one a backup has.
    pub(crate) fn has_skipping_schedule(&self) -> bool {
        self.has_schedules && self.are_clocks_believed() && !self.has_standby
    }
}

impl World {
    /// Lets the owner of the schedules act.
    pub(crate) fn run_schedules(&mut self) -> Result<(), String> {
        let io = &mut ClientIo { network: &mut self.network, context: &mut self.context };
        self.clients.run_schedules(&self.brokers, io)
    }

    /// Judges the records that were committed since the last call.
    pub(crate) fn judge_ticks(&mut self) -> Result<(), String> {
        let context = &mut self.context;
        let Some(judge) = &mut context.tick_judge else { return Ok(()) };
        judge.read_log(&context.newest_image, context.history.batches())
    }
}

/// Checks R6. The faults must have ended.
pub(crate) fn wait_for_ticks(world: &mut World) -> Result<(), String> {
    if !world.config.has_schedules {
        return Ok(());
    }

    let wall_ms = |world: &World| EPOCH_WALL_MS + (world.context.now_us() / 1_000) as i64;
    let began_ms = wall_ms(world);
    let until_us = world.context.now_us() + FIRED_US_MAX;
    wait(world, until_us, "a schedule is silent (R6)", |world| {
        let judge = world.context.tick_judge.as_ref().expect("this run has schedules");
        judge.have_all_fired(&world.context.newest_image, began_ms..=wall_ms(world), &world.config)
    })
}
