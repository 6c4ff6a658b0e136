//! `mqctl group list`, `describe` and `history`.

use comfy_table::Color;
use jiff::Timestamp;
use mq_client::{
    ClientError,
    v1::{ErrorReason, ListGroupHistoryRequest, ListGroupsRequest},
};

use super::cluster::age_text;
use crate::{
    cli::group::{GroupHistory, GroupList},
    exit::Exit,
    json::group::{Description, Lag, Member, OffsetChange, Partitions, PastChange, Summary},
    output::{counted, joined},
    session::{ErrorWithHint, Session},
    suggest::nearest,
    table::{Cell, coloured, table},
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
            let near = nearest(group, groups.iter().map(|summary| summary.group.as_str()));
            near.map_or("mqctl group list shows those that exist".to_owned(), |name| {
                format!("did you mean {name:?}?")
            })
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
pub(super) async fn list(session: &Session, args: GroupList) -> anyhow::Result<Exit> {
    let request = ListGroupsRequest { name_pattern: args.pattern.unwrap_or_default(), ..Default::default() };
    let groups = session.call(session.client.list_groups(request)).await?;
    let groups: Vec<_> = groups.into_iter().map(Summary::from).collect();
    session.output.print(&groups, |wide| {
        let rows = groups.iter().map(|group| {
            [
                Cell::new(&group.group),
                Cell::new(group.state),
                Cell::new(group.member_count),
                Cell::new(group.kind),
                Cell::new(group.rebalance_count),
                time_cell(Some(group.changed_at_ms)),
            ]
        });
        table_text(["GROUP", "STATE", "MEMBERS", "KIND", "REBALANCES", "CHANGED"], (!wide).then_some(3), rows)
    })?;
    Ok(Exit::Ok)
}

/// `group describe`: prints a group with its partitions and its members.
pub(super) async fn describe(session: &Session, group: &str) -> anyhow::Result<Exit> {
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
    })?;
    Ok(Exit::Ok)
}

/// `group history`.
pub(super) async fn history(session: &Session, args: GroupHistory) -> anyhow::Result<Exit> {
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
        let rows = past.iter().map(|past| {
            let [topic, partition, from, to] = change_cells(&past.change);
            let time = time_cell(Some(past.committed_at_ms));
            [time, Cell::new(past.kind), topic, partition, from, to, or_dash(past.member_id.as_ref())]
        });
        table_text(["TIME", "KIND", "TOPIC", "PARTITION", "FROM", "TO", "MEMBER"], None, rows)
    })?;
    if has_more {
        session.say("there are older changes: --count shows more");
    }
    Ok(Exit::Ok)
}

pub(super) fn changes_text(changes: &[OffsetChange]) -> String {
    table_text(["TOPIC", "PARTITION", "FROM", "TO"], None, changes.iter().map(change_cells))
}

fn change_cells(change: &OffsetChange) -> [Cell; 4] {
    [
        Cell::new(&change.topic),
        Cell::new(change.partition),
        or_dash(change.from_offset),
        or_dash(change.to_offset),
    ]
}

fn lag_text(lags: &[Lag], wide: bool) -> String {
    let rows = lags.iter().map(|lag| {
        [
            Cell::new(&lag.topic),
            Cell::new(lag.partition),
            or_dash(lag.committed_offset),
            or_dash(lag.log_start_offset),
            or_dash(lag.high_watermark),
            if lag.out_of_range { coloured("out-of-range", Color::Red) } else { or_dash(lag.lag_records) },
            or_dash(lag.lag_ms.map(age_text)),
            or_dash(lag.member_id.as_ref()),
            time_cell(lag.committed_at_ms),
        ]
    });
    let headings =
        ["TOPIC", "PARTITION", "COMMITTED", "START", "END", "LAG", "BEHIND", "MEMBER", "LAST COMMIT"];
    table_text(headings, (!wide).then_some(8), rows)
}

/// A table of who holds what.
pub(super) fn members_text(members: &[Member], wide: bool) -> String {
    let rows = members.iter().map(|member| {
        [
            Cell::new(&member.member_id),
            or_dash(member.client_id.as_ref()),
            Cell::new(&member.address),
            partitions_cell(&member.partitions),
            partitions_cell(&member.revoking),
            or_dash(member.instance_id.as_ref()),
            Cell::new(member.member_epoch),
            Cell::new(age_text(member.silent_ms)),
            time_cell(Some(member.joined_at_ms)),
        ]
    });
    let headings =
        ["MEMBER", "CLIENT", "ADDRESS", "PARTITIONS", "REVOKING", "INSTANCE", "EPOCH", "SILENT", "JOINED"];
    table_text(headings, (!wide).then_some(5), rows)
}

/// A table of the first `columns_max` columns; `None`: of all.
pub(super) fn table_text<const N: usize>(
    headings: [&str; N],
    columns_max: Option<usize>,
    rows: impl Iterator<Item = [Cell; N]>,
) -> String {
    let count = columns_max.unwrap_or(N);
    let mut table = table(&headings[..count]);
    rows.for_each(|row| table.add_row(row.into_iter().take(count)));
    table.trim_fmt()
}

/// Partitions as one word: "orders/0,1;refunds/2".
pub(super) fn partitions_cell(partitions: &Partitions) -> Cell {
    let topics =
        partitions.iter().map(|(topic, numbers)| format!("{topic}/{}", joined(numbers.iter().copied())));
    or_dash(topics.reduce(|all, next| format!("{all};{next}")))
}

pub(super) fn time_cell(time_ms: Option<i64>) -> Cell {
    or_dash(time_ms.and_then(|ms| Timestamp::from_millisecond(ms).ok()).map(|time| format!("{time:.0}")))
}

pub(super) fn or_dash(value: Option<impl ToString>) -> Cell {
    value.map_or_else(|| Cell::new("-"), Cell::new)
}
