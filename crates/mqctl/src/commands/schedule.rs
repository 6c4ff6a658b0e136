//! `mqctl schedule list` and `describe`.

use anyhow::Context;
use mq_client::v1::{ListSchedulesRequest, ScheduleInfo};
use mq_notation::json_record::{Content, encode_hex};

use super::{backup::status_text, group::time_text};
use crate::{
    json::schedule::Schedule,
    output::yes_or_no,
    session::Session,
    table::{Table, or_dash},
    units::duration_text,
};

/// `schedule list`.
pub(super) async fn list(session: &Session, topic: Option<String>) -> anyhow::Result<()> {
    let request = ListSchedulesRequest { topic: topic.unwrap_or_default(), ..Default::default() };
    let listed = session.call(session.client.list_schedules(request)).await?;
    let schedules = Vec::from_iter(listed.iter().filter_map(Schedule::new));

    session.output.print(&schedules, |wide| {
        Table::of(&schedules)
            .column("NAME", |it| it.name)
            .column("TOPIC", |it| it.topic)
            .column_if(wide, "PARTITION", |it| it.partition)
            .column_if(wide, "USER", |it| or_dash(it.user.as_ref()))
            .column("WHEN", timing_text)
            .column("LAST RUN", |it| time_text(it.last_run_at_ms))
            .column("NEXT RUN", |it| time_text(it.next_run_at_ms))
            .column("PAUSED", |it| yes_or_no(it.paused))
            .column("PROBLEM", |it| or_dash(it.problem.as_ref()))
            .wrap_last_column()
            .text()
    })
}

/// `schedule describe`.
pub(super) async fn describe(session: &Session, name: &str) -> anyhow::Result<()> {
    let found = find(session, name).await?;
    let schedule = Schedule::new(&found).context("the broker has sent a schedule without its definition")?;
    session.output.print(&schedule, |_| description(&schedule))
}

/// The schedule with this name, which must not be empty.
pub(super) async fn find(session: &Session, name: &str) -> anyhow::Result<ScheduleInfo> {
    let request = ListSchedulesRequest { name: name.to_owned(), ..Default::default() };
    let mut listed = session.call(session.client.list_schedules(request)).await?;
    let unknown = || format!("there is no schedule {name:?}; mqctl schedule list shows those that exist");
    listed.pop().with_context(unknown)
}

fn description(schedule: &Schedule<'_>) -> String {
    let mut lines = vec![
        ("name", schedule.name.to_owned()),
        ("topic", schedule.topic.to_owned()),
        ("partition", schedule.partition.to_string()),
        ("when", timing_text(schedule)),
        ("if missed", if schedule.skip_missed { "skip" } else { "fire once" }.to_owned()),
        ("if busy", if schedule.skip_if_unfinished { "skip" } else { "fire" }.to_owned()),
        ("user", or_dash(schedule.user.as_ref())),
    ];
    match &schedule.record {
        Some(record) => lines.extend(record_lines(record)),
        None => lines.push(("record", "hidden, because you may not read the topic".to_owned())),
    }

    let offset = schedule.last_run_offset.map(|offset| format!(", offset {offset}")).unwrap_or_default();
    lines.push(("paused", yes_or_no(schedule.paused).to_owned()));
    lines.push(("last run", time_text(schedule.last_run_at_ms) + &offset));
    if schedule.last_skip_at_ms.is_some() {
        let time = time_text(schedule.last_skip_at_ms);
        lines.push(("skipped", format!("{time}, because the previous job was unfinished")));
    }
    lines.push(("next run", time_text(schedule.next_run_at_ms)));
    lines.extend(schedule.problem.clone().map(|problem| ("problem", problem)));
    status_text(&lines)
}

fn timing_text(schedule: &Schedule<'_>) -> String {
    match schedule.every_ms {
        Some(every_ms) => format!("every {}", duration_text(every_ms)),
        None => {
            format!("{} ({})", or_dash(schedule.cron.as_ref()), schedule.zone.as_deref().unwrap_or("UTC"))
        }
    }
}

fn record_lines(record: &Content<'_>) -> Vec<(&'static str, String)> {
    let mut lines = vec![("key", bytes_text(record.key)), ("value", bytes_text(record.value))];
    for header in &record.headers {
        lines.push(("header", format!("{}={}", header.key, bytes_text(header.value))));
    }
    lines
}

/// Text is quoted, so that it cannot be mistaken for a null or for binary data.
pub(super) fn bytes_text(bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else { return "null".to_owned() };
    match str::from_utf8(bytes) {
        Ok(text) => format!("{text:?}"),
        Err(_) => format!("0x{}", encode_hex(bytes)),
    }
}
