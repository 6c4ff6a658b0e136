//! `mqctl group seek`, `undo`, `remove-member` and `delete`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail};
use mq_client::v1::{self, ErrorReason};

use super::{
    consume::{at_offset, offsets},
    group::{call, changes_text, members_text},
};
use crate::{
    cli::group::{GroupChange, GroupSeek},
    exit::usage,
    json::group::{Changes, Description, Lag, OffsetChange, Removal},
    output::counted,
    session::Session,
};

/// `group seek`: looks up the offsets, and sets all of them in one step, which `undo` takes back as a whole.
pub(super) async fn seek(session: &Session, args: GroupSeek) -> anyhow::Result<()> {
    let GroupChange { group, dry_run, .. } = &args.change;
    let may_create = !args.topics.is_empty() && args.to.is_some() && !args.out_of_range;
    let described = call(session, group, async {
        match session.client.describe_group(group).await {
            Err(error) if may_create && error.reason() == ErrorReason::UnknownGroup => Ok(None),
            described => described.map(Some),
        }
    })
    .await?;
    let is_new = described.is_none();
    let lags = Description::from(described.unwrap_or_default()).partitions;
    let topics: BTreeSet<_> = match args.topics.is_empty() {
        true => lags.iter().map(|lag| &lag.topic).collect(),
        false => args.topics.iter().collect(),
    };
    if topics.is_empty() {
        return Err(usage(format!("{group} has no offsets yet; name a topic with --topic")));
    }
    let mut partitions = Vec::new();
    for topic in topics {
        partitions.extend(targets(session, &args, topic, &lags).await?);
    }
    if partitions.is_empty() {
        return report(session, *dry_run, Vec::new(), "no offset is out of range");
    }
    let request = v1::SeekGroupRequest { group: group.clone(), partitions, validate_only: *dry_run };
    let changes = call(session, group, session.client.seek_group(request)).await?;
    let done = match moved_count(&changes) {
        0 => "the offsets already had these values".to_owned(),
        count if is_new => format!("created the group {group} with {}", counted(count, "offset")),
        count => format!("moved {}; mqctl group undo reverts this", counted(count, "offset")),
    };
    report(session, *dry_run, changes, &done)
}

/// The chosen partitions of one topic, with their new offsets.
async fn targets(
    session: &Session,
    args: &GroupSeek,
    topic: &str,
    lags: &[Lag],
) -> anyhow::Result<Vec<v1::PartitionOffsetSpec>> {
    let v1::Topic { topic_id, partition_count, .. } = session.topic(topic).await?;
    if let Some(unknown) = args.partitions.iter().find(|number| **number >= partition_count) {
        bail!("topic {topic:?} has no partition {unknown}; it has {partition_count}, numbered from 0");
    }
    let lags =
        BTreeMap::from_iter(lags.iter().filter(|lag| lag.topic == topic).map(|lag| (lag.partition, lag)));
    let mut numbers = Vec::from_iter(0..partition_count);
    numbers.retain(|number| args.partitions.is_empty() || args.partitions.contains(number));
    let is_unknown = |number: &&i32| lags.get(number).is_some_and(|lag| lag.high_watermark.is_none());
    if let Some(number) = numbers.iter().find(is_unknown) {
        bail!(
            "no leader of {topic}/{number} answers, so nothing was changed; mqctl explain partition shows the cause"
        );
    }
    numbers.retain(|number| !args.out_of_range || lags.get(number).is_some_and(|lag| lag.out_of_range));
    let shifted = |number| {
        let lag = lags.get(number)?;
        let (start, end) = (lag.log_start_offset?, lag.high_watermark?);
        Some(lag.committed_offset.unwrap_or(start).saturating_add(args.by?).min(end).max(start))
    };
    let found =
        match args.to {
            _ if numbers.is_empty() => Vec::new(),
            Some(bound) => offsets(session, topic, &numbers, bound).await?,
            None => numbers.iter().map(shifted).collect::<Option<_>>().with_context(|| {
                format!("the group has no offsets in {topic} to move; set them with --to")
            })?,
        };
    let target = |(partition, offset)| at_offset(topic, &topic_id, partition, offset);
    Ok(numbers.into_iter().zip(found).map(target).collect())
}

/// `group undo`.
pub(super) async fn undo(
    session: &Session,
    args: GroupChange,
    if_version: Option<String>,
) -> anyhow::Result<()> {
    let offsets_version = match if_version {
        Some(version) => version,
        None if args.dry_run => present_version(session, &args.group).await?,
        None => String::new(),
    };
    let request = v1::UndoSeekRequest {
        group: args.group.clone(),
        validate_only: args.dry_run,
        offsets_version: offsets_version.clone(),
    };
    let changes = call(session, &args.group, session.client.undo_seek(request)).await?;
    let done = format!("moved {} back", counted(moved_count(&changes), "offset"));
    report(session, args.dry_run, changes, &done)?;
    if args.dry_run && !offsets_version.is_empty() {
        session.say(&format!(
            "to make exactly this change, replace --dry-run with --if-version {offsets_version}"
        ));
    }
    Ok(())
}

/// The version of a group's offsets, which makes a later change fail if they have moved. It is empty for an unknown group,
/// which may still have staged offsets to delete.
async fn present_version(session: &Session, group: &str) -> anyhow::Result<String> {
    call(session, group, async {
        match session.client.describe_group(group).await {
            Err(error) if error.reason() == ErrorReason::UnknownGroup => Ok(String::new()),
            described => described.map(|described| described.offsets_version),
        }
    })
    .await
}

/// `group remove-member`.
pub(super) async fn remove_member(
    session: &Session,
    change: GroupChange,
    member: String,
) -> anyhow::Result<()> {
    let GroupChange { group, dry_run, .. } = change;
    let request = v1::RemoveMemberRequest { group: group.clone(), member_id: member, validate_only: dry_run };
    let member = call(session, &group, session.client.remove_member(request)).await?.into();
    let removal = Removal { dry_run, member };
    session.output.print(&removal, |wide| members_text(std::slice::from_ref(&removal.member), wide))?;
    say_result(session, dry_run, "removed the member; if it still runs, it joins again");
    Ok(())
}

/// `group delete`. It prints the offsets that are lost, so that they can be set again.
pub(super) async fn delete(session: &Session, change: GroupChange, yes: bool) -> anyhow::Result<()> {
    let GroupChange { group, dry_run, .. } = change;
    let is_asked = !yes && !dry_run;
    let version = if is_asked { present_version(session, &group).await? } else { String::new() };
    let request = |validate_only| v1::DeleteGroupRequest {
        group: group.clone(),
        validate_only,
        offsets_version: version.clone(),
    };
    let delete = |validate_only| call(session, &group, session.client.delete_group(request(validate_only)));
    let mut lost = delete(true).await?;
    if !dry_run {
        let offsets = counted(lost.len() as u64, "committed offset");
        let question = format!("Delete {group} with {offsets} permanently?");
        session.confirm(&question, yes, "nothing was deleted")?;
        lost = delete(false).await?;
    }
    let changes = lost.into_iter().map(|offset| v1::OffsetChange {
        topic_partition: offset.topic_partition,
        from_offset: offset.next_offset,
        to_offset: -1,
        ..Default::default()
    });
    report(session, dry_run, changes.collect(), &format!("deleted {group}"))
}

fn moved_count(changes: &[v1::OffsetChange]) -> u64 {
    changes.iter().filter(|change| change.from_offset != change.to_offset).count() as u64
}

fn report(
    session: &Session,
    dry_run: bool,
    changes: Vec<v1::OffsetChange>,
    done: &str,
) -> anyhow::Result<()> {
    let mut changes: Vec<_> = changes.into_iter().map(OffsetChange::from).collect();
    changes.sort_by_cached_key(|change| (change.topic.clone(), change.partition));
    let changed = Changes { dry_run, changes };
    session.output.print(&changed, |_| changes_text(&changed.changes))?;
    say_result(session, dry_run, done);
    Ok(())
}

fn say_result(session: &Session, dry_run: bool, done: &str) {
    session.say(if dry_run { "nothing was changed: --dry-run" } else { done });
}
