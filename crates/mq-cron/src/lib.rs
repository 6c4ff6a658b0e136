//! The ticks of a cron expression in a time zone.
//!
//! Any broker may have to compute the next tick of a schedule, from any instant, and all must get the same answer. The
//! set of ticks therefore depends on the expression and the zone alone: this crate reads neither a clock nor the
//! machine's time zone database.

mod expression;
mod zone;

use std::ops::RangeInclusive;

use jiff::{SignedDuration, Timestamp};

use crate::expression::Expression;
use crate::zone::Zone;

/// All ticks lie in the years 1970 to 4998, in seconds since the Unix epoch. croner does not search beyond the year 4999.
const TICKS_SECONDS: RangeInclusive<i64> = 0..=95_586_047_999;

/// The calendar repeats every 28 years between two centuries, so an expression without a tick in this period has none.
const CALENDAR_CYCLE_SECONDS: i64 = 29 * 366 * 86_400;

/// No two offsets of a zone differ by more. An instant that is this far from both the start of a search and the nearest
/// matching local time therefore matches with no offset. The searches skip such instants; a rare date would otherwise be
/// searched again at each transition before it.
const OFFSET_CHANGE_MAX: SignedDuration = SignedDuration::from_hours(48);

/// Why a cron expression or its time zone is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CronError {
    /// The expression is malformed or never matches.
    #[error("{0}")]
    Expression(String),
    /// The time zone is unknown.
    #[error("{0}")]
    Zone(String),
}

/// A cron expression in a time zone. Its ticks are whole seconds in the years 1970 to 4998.
///
/// Daylight saving time is handled as in Debian's cron. If the minute or the hour field begins with `*`, the expression
/// ticks whenever the local time matches. Any other expression has fixed times: a time that the clocks skip ticks at the
/// end of the gap, and a time that they repeat ticks only at its first occurrence.
#[derive(Clone, Debug)]
pub struct Cron {
    expression: Expression,
    zone: Zone,
}

impl Cron {
    /// Parses five fields, six with leading seconds, or a nickname such as `@daily`. `zone` is an IANA name, or empty
    /// for UTC.
    pub fn parse(expression: &str, zone: &str) -> Result<Cron, CronError> {
        let expression = Expression::parse(expression).map_err(CronError::Expression)?;
        let zone = Zone::find(zone).map_err(CronError::Zone)?;
        let cron = Cron { expression, zone };

        // The search starts near the last year, so that it ends soon if nothing matches.
        let last_cycle_ms = (TICKS_SECONDS.end() - CALENDAR_CYCLE_SECONDS) * 1000;
        if cron.next_after(last_cycle_ms).is_none() {
            let reason = "the cron expression never matches: its date does not exist (such as 30 February), or \
                          daylight saving time always skips its time";
            return Err(CronError::Expression(reason.to_owned()));
        }

        Ok(cron)
    }

    /// The first tick strictly after `ms`. Both are milliseconds since the Unix epoch.
    #[must_use]
    pub fn next_after(&self, ms: i64) -> Option<i64> {
        let after = search_start(ms);

        let tick = if self.expression.has_fixed_times() {
            let local = self.expression.next_after(self.zone.latest_shown(after))?;
            self.zone.first_reached(local)?
        } else {
            self.next_wildcard_after(after)?
        };

        tick_ms(tick)
    }

    /// The last tick at or before `ms`. Both are milliseconds since the Unix epoch.
    #[must_use]
    pub fn latest_until(&self, ms: i64) -> Option<i64> {
        let until = search_start(ms);

        let tick = if self.expression.has_fixed_times() {
            let local = self.expression.latest_until(self.zone.latest_shown(until))?;
            self.zone.first_reached(local)?
        } else {
            self.latest_wildcard_until(until)?
        };

        tick_ms(tick)
    }

    /// Local time is continuous only while the zone's offset is constant, so each such period is searched on its own.
    fn next_wildcard_after(&self, mut after: Timestamp) -> Option<Timestamp> {
        loop {
            let first = after + zone::SECOND;
            let offset = self.zone.offset(first);
            let local = self.expression.next_after(offset.to_datetime(after))?;
            let tick = offset.to_timestamp(local).ok()?;

            match self.zone.transition_after(first) {
                Some(transition) if transition <= tick => {
                    let can_skip = after + OFFSET_CHANGE_MAX < transition;
                    after = transition - zone::SECOND;
                    if can_skip {
                        after = after.max(tick - OFFSET_CHANGE_MAX);
                    }
                }
                _ => return Some(tick),
            }
        }
    }

    /// Searches the periods of constant offset backwards, from the one that contains `until`.
    fn latest_wildcard_until(&self, mut until: Timestamp) -> Option<Timestamp> {
        loop {
            let offset = self.zone.offset(until);
            let local = self.expression.latest_until(offset.to_datetime(until))?;
            let tick = offset.to_timestamp(local).ok()?;

            match self.zone.transition_until(until) {
                Some(transition) if transition > tick => {
                    let can_skip = transition + OFFSET_CHANGE_MAX < until;
                    until = transition - zone::SECOND;
                    if can_skip {
                        until = until.min(tick + OFFSET_CHANGE_MAX);
                    }
                }
                _ => return Some(tick),
            }
        }
    }
}

/// The whole second at which a search begins. It is limited to the supported years, so that no arithmetic overflows.
fn search_start(ms: i64) -> Timestamp {
    let second = ms.div_euclid(1000).clamp(TICKS_SECONDS.start() - 1, *TICKS_SECONDS.end());
    Timestamp::from_second(second).expect("jiff supports the years up to 9999")
}

/// The tick in milliseconds since the Unix epoch, unless it lies outside the supported years.
fn tick_ms(tick: Timestamp) -> Option<i64> {
    TICKS_SECONDS.contains(&tick.as_second()).then(|| tick.as_millisecond())
}
