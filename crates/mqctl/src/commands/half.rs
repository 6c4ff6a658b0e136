//! `mqctl half`.

use mq_client::v1::{self, ErrorReason, RecordState, Resolution};

use super::group::time_text;
use crate::{
    cli::half::{Half, OneHalf},
    json::transaction as json,
    output::yes_or_no,
    queue_headers,
    record_format::timestamp_ms,
    session::Session,
    table::Table,
};

const PREVIEW_CHARS: usize = 40;

pub(super) async fn run(session: &Session, command: Half) -> anyhow::Result<()> {
    match command {
        Half::Prepare { topic, value, key, headers, .. } => {
            let record = v1::Record {
                key: key.map(Into::into),
                value: Some(value.into()),
                headers: queue_headers::from_flags(&headers),
                ..Default::default()
            };
            let request = v1::PrepareRequest { topic, record: Some(record), check_after_ms: None };
            let prepared = json::Prepared { handle: session.call(session.client.prepare(request)).await? };
            session.output.print(&prepared, |_| prepared.handle.clone())
        }
        Half::List { topic, count, .. } => list(session, &topic, count).await,
        Half::Commit(half) => resolve(session, half, Resolution::Commit).await,
        Half::Rollback(half) => resolve(session, half, Resolution::Rollback).await,
    }
}

async fn resolve(
    session: &Session,
    OneHalf { topic, handle, .. }: OneHalf,
    resolution: Resolution,
) -> anyhow::Result<()> {
    let request = v1::ResolveRequest { topic, handle, resolution: resolution.into() };
    let already_resolved = session.call(session.client.resolve(request)).await?.already_resolved;
    session.say(match resolution {
        _ if already_resolved => "the half message was committed or rolled back before; nothing was changed",
        Resolution::Commit => "committed the half message",
        _ => "rolled the half message back",
    });
    session.output.print_json(&json::Resolved { already_resolved })
}

async fn list(session: &Session, topic: &str, count: usize) -> anyhow::Result<()> {
    session.topic(topic).await?;
    let request = v1::PeekRequest {
        topic: format!("{topic}~half"),
        group: "unresolved".to_owned(),
        ..Default::default()
    };
    let halves = match session.wait_for(session.client.peek(request, count)).await {
        Err(error) if error.reason() == ErrorReason::UnknownTopic => Vec::new(), // it has never had any
        peeked => peeked?.into_iter().map(describe).collect(),
    };
    session.output.print(&halves, |_| {
        Table::of(&halves)
            .column("HANDLE", |half| &half.handle)
            .column("SENT", |half| time_text(half.timestamp_ms))
            .column("UNANSWERED", |half| half.unanswered_check_count)
            .column("GIVEN UP", |half| yes_or_no(half.given_up))
            .column("VALUE", |half| &half.value_preview)
            .text()
    })
}

fn describe(queued: v1::QueuedRecord) -> json::Half {
    let value = queued.record.as_ref().and_then(|record| record.value.as_deref()).unwrap_or_default();
    json::Half {
        offset: queued.offset,
        timestamp_ms: queued.record.as_ref().map(|record| timestamp_ms(record.timestamp.as_ref())),
        unanswered_check_count: queued.failed_attempts,
        given_up: queued.state() == RecordState::Dead,
        value_preview: String::from_utf8_lossy(value).chars().take(PREVIEW_CHARS).collect(),
        handle: queued.half_handle,
    }
}
