//! Checks changes of recurring schedules.

use crate::apply::schedules::change_schedule;
use crate::options::Options;
use mq_model::api::{Error, invalid};
use mq_model::image::Image;
use mq_model::schedules::{SCHEDULES, ScheduleAction, ScheduleChange, check_definition};

/// Returns whether the change has an effect. One without is not logged, since applications set their schedules at each start.
pub(super) fn check_change(change: &ScheduleChange, image: &Image, options: &Options) -> Result<bool, Error> {
    image.require(SCHEDULES)?;
    match change.action {
        None => return Err(Error::Unimplemented { what: "this change of a schedule".to_owned() }),
        Some(ScheduleAction::Set(_) | ScheduleAction::Create(_)) => check_definition(&change.definition)?,
        Some(_) => {}
    }

    let mut after = image.clone();
    change_schedule(&mut after, change, 0)?;

    let used_bytes = image.schedules.counted_bytes();
    let bytes_max = options.schedules_bytes_max;
    if after.schedules.counted_bytes() > used_bytes.max(bytes_max) {
        let count = image.schedules.len();
        let problem = format_args!(
            "the cluster's {count} schedules take {used_bytes} of {bytes_max} bytes; delete unused ones, or shorten their records"
        );
        return Err(invalid("schedule", problem));
    }

    let name = &change.definition.name;
    Ok(after.schedules.get(name) != image.schedules.get(name))
}
