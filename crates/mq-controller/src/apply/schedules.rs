//! Sets, pauses and deletes recurring schedules. Each command may be repeated.

use super::acting_user::user_to_store;
use crate::rejection::Rejection;
use mq_model::api::{Error, invalid};
use mq_model::controller::Reply;
use mq_model::image::{ActingUser, Image};
use mq_model::schedules::{ScheduleAction, ScheduleChange, ScheduleDefinition, StoredSchedule};
use mq_types::partitioner::partition_for_key;

pub(crate) fn change_schedule(
    image: &mut Image,
    change: &ScheduleChange,
    at_ms: i64,
) -> Result<Reply, Rejection> {
    let ScheduleChange { definition, action } = change;
    // The client's permission was checked for this topic only.
    let found = image.schedules.get(&definition.name).filter(|it| it.definition.topic == definition.topic);
    match (action, found) {
        (Some(ScheduleAction::Create(_)), Some(old)) if old.definition != *definition => {
            return Err(Rejection::NameInUse { kind: "schedule", name: definition.name.clone() });
        }
        (Some(ScheduleAction::Set(client) | ScheduleAction::Create(client)), _) => {
            let schedule = with_definition(image, definition, client, at_ms).map_err(Rejection::Schedule)?;
            store(image, schedule);
        }
        (Some(ScheduleAction::Pause(_)), None) => {
            return Err(Rejection::Schedule(Error::UnknownSchedule { name: definition.name.clone() }));
        }
        (Some(ScheduleAction::Pause(is_paused)), Some(old)) if old.is_paused != *is_paused => {
            let schedule = StoredSchedule { is_paused: *is_paused, since_ms: at_ms, ..(**old).clone() };
            store(image, schedule);
        }
        (Some(ScheduleAction::Delete(())), Some(_)) => image.schedules.remove(&definition.name),
        _ => {}
    }
    Ok(Reply::Done)
}

/// The schedule as it is after a client has set it.
fn with_definition(
    image: &Image,
    definition: &ScheduleDefinition,
    client: &ActingUser,
    at_ms: i64,
) -> Result<StoredSchedule, Error> {
    let ScheduleDefinition { name, topic, key, .. } = definition;
    let topic = image.topic(topic).ok_or_else(|| Error::UnknownTopic { topic: topic.clone() })?;
    let partition_count = topic.partitions.len() as u32;
    let mut new = StoredSchedule {
        definition: definition.clone(),
        revision: 0,
        partition: partition_for_key(key.as_deref().unwrap_or(name.as_bytes()), partition_count).0,
        since_ms: at_ms,
        anchor_ms: at_ms - at_ms.rem_euclid(1_000),
        is_paused: false,
        acting_user: user_to_store(client, &image.access),
    };
    let Some(old) = image.schedules.get(name) else { return Ok(new) };

    // Two applications that have chosen one name would otherwise silence each other.
    if old.definition.topic != definition.topic {
        let problem = format_args!(
            "schedule {name:?} writes to another topic; choose another name, or delete it first"
        );
        return Err(invalid("name", problem));
    }
    new.revision = old.revision;
    new.is_paused = old.is_paused;
    if old.definition.key == *key && old.partition < partition_count {
        new.partition = old.partition;
    }
    if definition.has_timing_of(&old.definition) {
        new.anchor_ms = old.anchor_ms;
        // Another partition does not know the last tick, and would fire it again as a missed one.
        if new.partition == old.partition {
            new.since_ms = old.since_ms;
        }
    }
    Ok(new)
}

/// Stores a schedule with the revision of this command, unless the image has it as it is.
fn store(image: &mut Image, schedule: StoredSchedule) {
    if image.schedules.get(&schedule.definition.name).is_none_or(|old| **old != schedule) {
        image.schedules.insert(StoredSchedule { revision: image.revision.next().0, ..schedule });
    }
}

/// Adds the schedules of a backup. Those that this cluster has stay.
pub(super) fn add_saved(image: &mut Image, saved: &Image) {
    for (name, schedule) in saved.schedules.iter() {
        if !image.schedules.contains_key(name) {
            store(image, (**schedule).clone());
        }
    }
}

/// Stops the schedules of a deleted user. A later user of the same name is somebody else.
pub(super) fn mark_user_deleted(image: &mut Image, name: &str) {
    for schedule in image.schedules.clone().values() {
        if let Some(user) = schedule.acting_user.as_ref().filter(|user| user.name == name) {
            let acting_user = Some(ActingUser { is_deleted: true, ..user.clone() });
            store(image, StoredSchedule { acting_user, ..(**schedule).clone() });
        }
    }
}
