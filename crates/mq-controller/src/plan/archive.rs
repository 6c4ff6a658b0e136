//! Checks changes of the catalog, and places the topics of a restore.

use super::partition_count::check_partition_count;
use crate::apply::restore::topic_id;
use crate::options::Options;
use crate::placement::{LeaderView, place_added_partitions, place_replicas};
use mq_model::api::{Error, invalid};
use mq_model::controller::{ArchiveAction, ArchiveChange, ClosedTopic, Recopy, StepAction};
use mq_model::image::{Image, Schedule};
use mq_model::wire::placement_to_wire;
use mq_types::QuorumId;
use mq_types::name::check_topic_name;

/// How many backups may have names.
const NAMED_COUNT_MAX: usize = 4_096;

/// The shortest time between two scheduled backups, in ms.
const EVERY_MS_MIN: u64 = 1_000;

/// Checks what a client may get wrong, and places a new topic.
pub(super) fn plan_archive_change(
    mut change: ArchiveChange,
    image: &Image,
    view: &LeaderView,
    options: &Options,
) -> Result<ArchiveChange, Error> {
    match &mut change.action {
        None => return Err(Error::Unimplemented { what: "this change of the archive".to_owned() }),
        Some(ArchiveAction::Schedule(schedule)) => check_schedule(*schedule)?,
        Some(ArchiveAction::Want(name) | ArchiveAction::HandOver(name)) => {
            if check_topic_name(name).is_err() || name.parse::<u64>().is_ok() {
                return Err(invalid(
                    "name",
                    "use up to 249 letters, digits, '.', '_' and '-', and not only digits",
                ));
            }
            if image.catalog.backups.iter().filter(|it| !it.name.is_empty()).count() >= NAMED_COUNT_MAX {
                return Err(invalid(
                    "name",
                    format_args!("{NAMED_COUNT_MAX} backups have names; delete some"),
                ));
            }
        }
        Some(ArchiveAction::AddTopic(topic)) => plan_closed_topic(topic, image, view, options)?,
        Some(ArchiveAction::Step(step)) => match &mut step.action {
            Some(StepAction::Topic(followed)) => {
                plan_closed_topic(&mut followed.topic, image, view, options)?;
            }
            Some(StepAction::Recopy(recopy)) => plan_recopy(recopy, image, view)?,
            _ => {}
        },
        Some(_) => {}
    }
    Ok(change)
}

fn check_schedule(schedule: Schedule) -> Result<(), Error> {
    if (1..EVERY_MS_MIN).contains(&schedule.every_ms) {
        return Err(invalid("every", "the backup interval must be at least one second"));
    }
    match schedule.keep_ms.checked_div(schedule.every_ms).filter(|count| *count > Schedule::KEPT_COUNT_MAX) {
        Some(count) => Err(invalid(
            "keep",
            format_args!("that would keep {count} backups; the limit is {}", Schedule::KEPT_COUNT_MAX),
        )),
        None => Ok(()),
    }
}

fn plan_closed_topic(
    topic: &mut ClosedTopic,
    image: &Image,
    view: &LeaderView,
    options: &Options,
) -> Result<(), Error> {
    let old = image.topics.get(&topic_id(&topic.topic_id));
    let count = topic.stored_below.len() as u32;
    let added_count = count.saturating_sub(old.map_or(0, |old| old.partitions.len() as u32));
    if old.is_some() && added_count == 0 {
        return Ok(());
    }
    check_partition_count(image, options, count, added_count)?;
    topic.placement = placement_to_wire(&match old {
        Some(old) => place_added_partitions(image, view, old, added_count)?.0,
        None => place_replicas(image, view, count, topic.replication_factor)?,
    });
    Ok(())
}

/// The partition stays on its brokers if they can all take a replica, so that its topic stays balanced.
fn plan_recopy(recopy: &mut Recopy, image: &Image, view: &LeaderView) -> Result<(), Error> {
    let Some((_, partition)) = image.partition(QuorumId(recopy.quorum)) else { return Ok(()) };
    let brokers = Vec::from_iter(partition.assignment.replicas.iter().map(|info| info.replica.broker()));
    let stays = brokers.iter().all(|broker| view.obstacle(image, *broker).is_none());
    let placement =
        if stays { vec![brokers] } else { place_replicas(image, view, 1, partition.replication_factor)? };
    recopy.placement = placement_to_wire(&placement);
    Ok(())
}
