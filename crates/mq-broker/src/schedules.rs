//! Recurring schedules: the task that fires them, and why one cannot fire. `mq-model/schedules` has the rules.

mod obstacles;
mod scheduler;

pub use mq_model::schedules::{
    LastTick, NAME_HEADER, Run, ScheduleDefinition, ScheduleHeader, StoredSchedule, TIME_HEADER,
    check_definition,
};
pub(crate) use obstacles::{Refusals, findings, obstacle};
pub(crate) use scheduler::fire_schedules;
