//! Recurring schedules: what the controller, the partitions and the brokers that fire them have in common.
//!
//! The image has each schedule, and its partition has its last tick. The broker that leads the partition keeps an [`Agenda`], and
//! offers each tick that is due together with the tick that it believes to be the last. `mq-engine/partition/ticks` appends the
//! record only if that belief is right, so an offer may be repeated by any leader.

mod agenda;
mod definition;
mod timing;

pub use crate::store::controller::schedule_change::Action as ScheduleAction;
pub use crate::store::controller::{ScheduleChange, ScheduleDefinition, ScheduleHeader, StoredSchedule};
pub use crate::store::partition::{LastTick, Run};
pub use agenda::{Agenda, DueTick};
pub use definition::{NAME_HEADER, RECORD_BYTES_MAX, TIME_HEADER, check_definition};
pub use timing::{LATE_MS_MAX, SET_BACK_MS_MAX, Timing};

use crate::Feature;
use crate::api::Produce;
use mq_types::Level;

/// Older brokers could read neither the commands nor the ticks.
pub const SCHEDULES: Feature = Feature { name: "a recurring schedule", level: Level::SIXTEENTH };

/// Asks a partition to append the record of a tick. May be repeated.
#[derive(Debug)]
pub struct OfferTick {
    /// The tick.
    pub tick: DueTick,
    /// The batch with its record.
    pub produce: Produce,
}

#[cfg(test)]
mod tests;
