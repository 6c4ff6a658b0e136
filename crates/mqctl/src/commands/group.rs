//! `mqctl group list`, `describe` and `history`.

use comfy_table::Color;
use jiff::Timestamp;
use mq_client::{
    ClientError,
    v1::{ErrorReason, ListGroupHistoryRequest, ListGroupsRequest},
};

use super::cluster::age_text;
use crate::{
    cli::group::GroupHistory,
    json::group::{Description, Lag, Member, OffsetChange, Partitions, PastChange, Summary},
    output::{counted, joined},
    session::{ErrorWithHint, Session},
    suggest::name_hint,
    table::{Table, coloured, or_dash},
};

/// Like [`Session::call`], with hints for the errors of groups.
pub(super) async fn call<T>(
    session: &Session,
    group: &str,
    answer: impl Future<Output = Result<T, ClientError>>,
) -> anyhow::Result<T> {
    let error: ClientError = match session.call(answer).await {
        Ok(answer) => return Ok(answer),
        Err(error) => error.downcast()?,
    };
    let hint = match error.reason() {
        ErrorReason::UnknownGroup => {
            let groups = session.client.list_groups(ListGroupsRequest::default()).await.unwrap_or_default();
            name_hint(group, groups.iter().map(|summary| &summary.group), "group list")
        }
        ErrorReason::GroupNotEmpty | ErrorReason::UnknownMember => {
            "mqctl group describe lists the members".to_owned()
        }
        ErrorReason::OffsetOutOfRange => {
            "nothing was changed: see the ranges in mqctl group describe, and choose with -t and -p"
                .to_owned()
        }
        ErrorReason::OutcomeUnknown => "see mqctl group history before you try again".to_owned(),
        _ => return Err(error.into()),
    };
    Err(ErrorWithHint { error, hint }.into())
}

/// `group list`.
pub(super) async fn list(session: &Session, pattern: Option<String>) -> anyhow::Result<()> {
    let request = ListGroupsRequest { name_pattern: pattern.unwrap_or_default(), ..Default::default() };
    let groups = session.call(session.client.list_groups(request)).await?;
    let groups: Vec<_> = groups.into_iter().map(Summary::from).collect();
    session.output.print(&groups, |wide| {
        Table::of(&groups)
            .column("GROUP", |group| &group.group)
            .column("STATE", |group| group.state)
            .column("MEMBERS", |group| group.member_count)
            .column_if(wide, "KIND", |group| group.kind)
            .column_if(wide, "REBALANCES", |group| group.rebalance_count)
            .column_if(wide, "CHANGED", |group| time_text(Some(group.changed_at_ms)))
            .text()
    })
}

/// `group describe`: prints a group with its partitions and its members.
pub(super) async fn describe(session: &Session, group: &str) -> anyhow::Result<()> {
    let found = Description::from(call(session, group, session.client.describe_group(group)).await?);
    session.output.print(&found, |wide| {
        let Summary { state, member_count, .. } = found.summary;
        let coordinator = found.coordinator_id.map_or("unknown".to_owned(), |id| format!("broker {id}"));
        let lag = found.lag_records.map_or("unknown".to_owned(), |lag| counted(lag, "record"));
        let mut parts = vec![format!(
            "group        {group}\nstate        {state}\nmembers      {member_count}\n\
             coordinator  {coordinator}\nlag          {lag}"
        )];
        parts.extend((!found.partitions.is_empty()).then(|| lag_text(&found.partitions, wide)));
        parts.extend((!found.members.is_empty()).then(|| members_text(&found.members, wide)));
        parts.join("\n\n")
    })
}

/// `group history`.
pub(super) async fn history(session: &Session, args: GroupHistory) -> anyhow::Result<()> {
    let request = ListGroupHistoryRequest {
        group: args.group.clone(),
        topic_partition: args.partition,
        ..Default::default()
    };
    let listed = session.client.list_group_history(request, args.count.saturating_add(1));
    let listed = call(session, &args.group, listed).await?;
    let has_more = listed.len() > args.count;
    let past: Vec<_> = listed.into_iter().take(args.count).map(PastChange::from).collect();
    session.output.print(&past, |_| {
        Table::of(&past)
            .column("TIME", |past| time_text(Some(past.committed_at_ms)))
            .column("KIND", |past| past.kind)
            .column("TOPIC", |past| &past.change.topic)
            .column("PARTITION", |past| past.change.partition)
            .column("FROM", |past| or_dash(past.change.from_offset))
            .column("TO", |past| or_dash(past.change.to_offset))
            .column("MEMBER", |past| or_dash(past.member_id.as_ref()))
            .text()
    })?;
    if has_more {
        session.say("there are older changes: --count shows more");
    }
    Ok(())
}

pub(super) fn changes_text(changes: &[OffsetChange]) -> String {
    let has_effects = changes.iter().any(|change| change.skipped_count.is_some());
    Table::of(changes)
        .column("TOPIC", |change| &change.topic)
        .column("PARTITION", |change| change.partition)
        .column("FROM", |change| or_dash(change.from_offset))
        .column("TO", |change| or_dash(change.to_offset))
        .column_if(has_effects, "EFFECT", |change| match change.skipped_count {
            None => "unknown".to_owned(),
            Some(0) => "none".to_owned(),
            Some(count @ 1..) => format!("skips {count}"),
            Some(count) => format!("rereads {}", count.unsigned_abs()),
        })
        .text()
}

fn lag_text(lags: &[Lag], wide: bool) -> String {
    Table::of(lags)
        .column("TOPIC", |lag| &lag.topic)
        .column("PARTITION", |lag| lag.partition)
        .column("COMMITTED", |lag| or_dash(lag.committed_offset))
        .column("START", |lag| or_dash(lag.log_start_offset))
        .column("END", |lag| or_dash(lag.high_watermark))
        .column("LAG", |lag| match lag.out_of_range {
            true => coloured("out-of-range", Color::Red),
            false => or_dash(lag.lag_records).into(),
        })
        .column("BEHIND", |lag| or_dash(lag.lag_ms.map(age_text)))
        .column("MEMBER", |lag| or_dash(lag.member_id.as_ref()))
        .column_if(wide, "LAST COMMIT", |lag| time_text(lag.committed_at_ms))
        .text()
}

/// A table of who holds what.
pub(super) fn members_text(members: &[Member], wide: bool) -> String {
    Table::of(members)
        .column("MEMBER", |member| &member.member_id)
        .column("CLIENT", |member| or_dash(member.client_id.as_ref()))
        .column("ADDRESS", |member| &member.address)
        .column("PARTITIONS", |member| partitions_text(&member.partitions))
        .column("REVOKING", |member| partitions_text(&member.revoking))
        .column_if(wide, "INSTANCE", |member| or_dash(member.instance_id.as_ref()))
        .column_if(wide, "EPOCH", |member| member.member_epoch)
        .column_if(wide, "SILENT", |member| age_text(member.silent_ms))
        .column_if(wide, "JOINED", |member| time_text(Some(member.joined_at_ms)))
        .text()
}

/// Partitions as one word: "orders/0,1;refunds/2".
pub(super) fn partitions_text(partitions: &Partitions) -> String {
    let topics =
        partitions.iter().map(|(topic, numbers)| format!("{topic}/{}", joined(numbers.iter().copied())));
    or_dash(topics.reduce(|all, next| format!("{all};{next}")))
}

pub(super) fn time_text(time_ms: Option<i64>) -> String {
    or_dash(time_ms.and_then(|ms| Timestamp::from_millisecond(ms).ok()).map(|time| format!("{time:.0}")))
}
