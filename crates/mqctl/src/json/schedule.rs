//! The JSON of the commands about recurring schedules.

use mq_client::v1;
use mq_notation::json_record::Content;
use serde::Serialize;

use super::{time_ms, unless_empty};

/// `schedule describe`, and an item of `schedule list`.
#[derive(Debug, Serialize)]
pub struct Schedule<'a> {
    pub name: &'a str,
    pub topic: &'a str,
    pub partition: i32,
    /// Null if the schedule has an interval.
    pub cron: Option<String>,
    /// Null for UTC, and if the schedule has an interval.
    pub zone: Option<String>,
    /// Null if the schedule has a cron expression.
    pub every_ms: Option<i64>,
    pub skip_missed: bool,
    pub skip_if_unfinished: bool,
    /// Null if the caller may not read it.
    pub record: Option<Content<'a>>,
    pub paused: bool,
    /// Whose permissions each tick needs; null if the schedule was set without a login.
    pub user: Option<String>,
    pub last_run_at_ms: Option<i64>,
    pub last_run_offset: Option<i64>,
    /// The latest tick, if it was skipped because the previous job was unfinished.
    pub last_skip_at_ms: Option<i64>,
    /// Null while the schedule is paused.
    pub next_run_at_ms: Option<i64>,
    /// Why the schedule cannot fire.
    pub problem: Option<String>,
}

impl<'a> Schedule<'a> {
    /// `None` if the broker has left out the definition.
    pub fn new(info: &'a v1::ScheduleInfo) -> Option<Schedule<'a>> {
        let schedule = info.schedule.as_ref()?;
        let record = Content::new(schedule.key.as_deref(), schedule.value.as_deref(), &schedule.headers);
        Some(Schedule {
            name: &schedule.name,
            topic: &schedule.topic,
            partition: info.partition,
            cron: unless_empty(&schedule.cron),
            zone: unless_empty(&schedule.zone),
            every_ms: (schedule.every_ms > 0).then_some(schedule.every_ms),
            skip_missed: schedule.skip_missed,
            skip_if_unfinished: schedule.skip_if_unfinished,
            record: (!info.record_hidden).then_some(record),
            paused: info.paused,
            user: unless_empty(&info.user),
            last_run_at_ms: info.last_run.and_then(|run| time_ms(run.time)),
            last_run_offset: info.last_run.map(|run| run.offset),
            last_skip_at_ms: time_ms(info.last_skip_time),
            next_run_at_ms: time_ms(info.next_time),
            problem: unless_empty(&info.problem),
        })
    }
}

/// `schedule set`.
#[derive(Debug, Serialize)]
pub struct Set {
    pub created: bool,
    /// True if the definition is new or differs.
    pub changed: bool,
    /// Null while the schedule is paused.
    pub next_run_at_ms: Option<i64>,
    pub dry_run: bool,
}

impl Set {
    pub fn new(response: v1::SetScheduleResponse, dry_run: bool) -> Set {
        let v1::SetScheduleResponse { created, changed, next_time } = response;
        Set { created, changed, next_run_at_ms: time_ms(next_time), dry_run }
    }
}

/// `schedule pause` and `schedule resume`.
#[derive(Debug, Serialize)]
pub struct Pause {
    pub paused: bool,
}

/// `schedule run`.
#[derive(Debug, Serialize)]
pub struct Appended {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}
