//! Which tick of a schedule fires next, also after an outage or a jump of the clock.
//!
//! The ticks follow from the stored schedule alone, so they neither drift nor depend on which broker leads.

use super::{ScheduleDefinition, StoredSchedule};
use crate::api::{Error, invalid};
use mq_cron::{Cron, CronError};
use mq_types::planted;
use std::ops::RangeInclusive;

/// A tick that is at most this late fires in any case, so a failover loses none. Later ones count as missed.
pub const LATE_MS_MAX: i64 = 60_000;
/// A schedule waits for a clock that is at most this far behind its last tick, so brokers whose clocks differ repeat no tick.
/// A clock that is further behind has been corrected, and waiting for it could silence the schedule for years.
pub const SET_BACK_MS_MAX: i64 = 5 * 60_000;
/// From one second to ten years.
const INTERVALS_MS: RangeInclusive<u64> = 1_000..=3_653 * 24 * 3_600_000;

/// The ticks of one schedule.
#[derive(Clone, Debug)]
pub struct Timing {
    ticks: Ticks,
    since_ms: i64,
    skips_missed: bool,
}

#[derive(Clone, Debug)]
enum Ticks {
    Cron(Box<Cron>),
    Interval { every_ms: i64, anchor_ms: i64 },
}

impl Ticks {
    fn of(definition: &ScheduleDefinition, anchor_ms: i64) -> Result<Ticks, Error> {
        let ScheduleDefinition { cron, every_ms, zone, .. } = definition;
        if cron.is_empty() == (*every_ms == 0) {
            return Err(invalid("cron", "a schedule needs either a cron expression or an interval"));
        }
        if *every_ms == 0 {
            return match Cron::parse(cron, zone) {
                Ok(cron) => Ok(Ticks::Cron(Box::new(cron))),
                Err(CronError::Expression(problem)) => Err(invalid("cron", problem)),
                Err(CronError::Zone(problem)) => Err(invalid("zone", problem)),
            };
        }

        if !zone.is_empty() {
            return Err(invalid(
                "zone",
                "an interval has no time zone; use a cron expression for local times",
            ));
        }
        if !INTERVALS_MS.contains(every_ms) {
            return Err(invalid(
                "every_ms",
                format_args!("{every_ms} ms is not from one second to ten years"),
            ));
        }
        Ok(Ticks::Interval { every_ms: every_ms.cast_signed(), anchor_ms })
    }

    fn latest_until(&self, ms: i64) -> Option<i64> {
        match self {
            Ticks::Cron(cron) => cron.latest_until(ms),
            Ticks::Interval { every_ms, anchor_ms } => {
                ms.checked_sub(ms.checked_sub(*anchor_ms)?.rem_euclid(*every_ms))
            }
        }
    }

    fn next_after(&self, ms: i64) -> Option<i64> {
        match self {
            Ticks::Cron(cron) => cron.next_after(ms),
            Ticks::Interval { every_ms, .. } => self.latest_until(ms)?.checked_add(*every_ms),
        }
    }
}

impl Timing {
    /// The timing of a stored schedule.
    ///
    /// # Errors
    /// This version does not know the schedule's zone.
    pub fn of(schedule: &StoredSchedule) -> Result<Timing, Error> {
        Ok(Timing {
            ticks: Ticks::of(&schedule.definition, schedule.anchor_ms)?,
            since_ms: schedule.since_ms,
            skips_missed: schedule.definition.skips_missed,
        })
    }

    pub(super) fn check(definition: &ScheduleDefinition) -> Result<(), Error> {
        Ticks::of(definition, 0).map(drop)
    }

    /// The tick that is to fire after `last_ms`. It is due if it is not after `now_ms`. `None`: there is no further tick.
    pub fn next_tick(&self, last_ms: Option<i64>, now_ms: i64) -> Option<i64> {
        let following_ms = self.following(last_ms, now_ms)?;
        if !is_missed(following_ms, now_ms) || planted!("missed_ticks_all_fire") {
            return Some(following_ms);
        }

        let latest_ms = self.ticks.latest_until(now_ms)?;
        assert!(
            latest_ms >= following_ms,
            "the tick at {following_ms} is before {now_ms}, unlike {latest_ms}"
        );
        if self.skips_missed && is_missed(latest_ms, now_ms) {
            return self.ticks.next_after(now_ms);
        }
        Some(latest_ms)
    }

    /// Whether a tick after `last_ms` has been missed.
    pub fn has_missed(&self, last_ms: Option<i64>, now_ms: i64) -> bool {
        self.following(last_ms, now_ms).is_some_and(|tick_ms| is_missed(tick_ms, now_ms))
    }

    /// The first tick that has not fired.
    fn following(&self, last_ms: Option<i64>, now_ms: i64) -> Option<i64> {
        let is_plausible =
            |ms: i64| ms.saturating_sub(now_ms) <= SET_BACK_MS_MAX || planted!("future_tick_awaited");
        let fired_until_ms = last_ms.map(|ms| if is_plausible(ms) { ms } else { now_ms });
        let since_ms = Some(self.since_ms).filter(|ms| is_plausible(*ms));
        let following_ms = self.ticks.next_after(fired_until_ms.max(since_ms).unwrap_or(now_ms))?;

        // A clock that is set back by an hour must not double a daily run.
        if Some(following_ms) == last_ms { self.ticks.next_after(following_ms) } else { Some(following_ms) }
    }
}

pub(super) fn is_missed(tick_ms: i64, now_ms: i64) -> bool {
    now_ms.saturating_sub(tick_ms) > LATE_MS_MAX
}
