//! `mqctl schedule set`, `pause`, `resume`, `run` and `delete`.

use mq_client::v1;

use super::{group::time_text, schedule::find};
use crate::{
    cli::schedule::{ScheduleDelete, ScheduleSet},
    json::exchange::Changed,
    json::schedule::{Appended, Pause, Set},
    queue_headers,
    session::Session,
};

/// `schedule set`.
pub(super) async fn set(session: &Session, args: ScheduleSet) -> anyhow::Result<()> {
    let name = args.schedule.name;
    let schedule = v1::Schedule {
        name: name.clone(),
        cron: args.cron.unwrap_or_default(),
        every_ms: args.every.unwrap_or_default(),
        zone: args.zone.unwrap_or_default(),
        topic: args.topic,
        key: args.key.map(Into::into),
        value: args.value.map(Into::into),
        headers: queue_headers::normalized(queue_headers::from_flags(&args.headers))?,
        skip_missed: args.skip_missed,
        skip_if_unfinished: args.skip_if_unfinished,
    };
    let request = v1::SetScheduleRequest {
        schedule: Some(schedule),
        validate_only: args.dry_run,
        create_only: args.create_only,
    };
    let set = Set::new(session.call(session.client.set_schedule(request)).await?, args.dry_run);

    let outcome = match set {
        Set { created: true, dry_run: true, .. } => format!("would create the schedule {name}"),
        Set { created: true, .. } => format!("created the schedule {name}"),
        Set { changed: true, dry_run: true, .. } => format!("would change the schedule {name}"),
        Set { changed: true, .. } => format!("changed the schedule {name}"),
        Set { .. } => format!("the schedule {name} is unchanged"),
    };
    if set.next_run_at_ms.is_some() {
        session.say(&format!("{outcome}; next run: {}", time_text(set.next_run_at_ms)));
    } else {
        session.say(&format!("{outcome}; it is paused"));
    }
    session.output.print_json(&set)
}

/// `schedule pause`.
pub(super) async fn pause(session: &Session, name: &str) -> anyhow::Result<()> {
    session.call(session.client.pause_schedule(name)).await?;
    session.say(&format!("the schedule {name} is paused until mqctl schedule resume"));
    session.output.print_json(&Pause { paused: true })
}

/// `schedule resume`.
pub(super) async fn resume(session: &Session, name: &str) -> anyhow::Result<()> {
    session.call(session.client.resume_schedule(name)).await?;
    session.say(&format!("the schedule {name} is not paused"));
    session.output.print_json(&Pause { paused: false })
}

/// `schedule run`.
pub(super) async fn run_now(session: &Session, name: &str) -> anyhow::Result<()> {
    let v1::RunScheduleResponse { topic_partition, offset } =
        session.call(session.client.run_schedule(name)).await?;
    let v1::TopicPartition { topic, partition, .. } = topic_partition.unwrap_or_default();

    session.say(&format!("appended the record of {name} to {topic}/{partition} at offset {offset}"));
    session.output.print_json(&Appended { topic, partition, offset })
}

/// `schedule delete`.
pub(super) async fn delete(session: &Session, args: ScheduleDelete) -> anyhow::Result<()> {
    let name = args.schedule.name;
    // The response to the deletion cannot reveal a mistyped name: a retried call also finds no schedule.
    find(session, &name).await?;

    if args.dry_run {
        session.say(&format!("would delete the schedule {name}"));
    } else {
        session.confirm(&format!("Delete the schedule {name}?"), args.yes, "nothing was deleted")?;
        session.call(session.client.delete_schedule(&name)).await?;
        session.say(&format!("deleted the schedule {name}"));
    }
    session.output.print_json(&Changed { existed: true, dry_run: args.dry_run })
}
