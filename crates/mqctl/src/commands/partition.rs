//! `mqctl partition`: lists partitions, and moves their replicas and their leadership.

use mq_client::v1::{ListPartitionsRequest, MovePartitionRequest, TopicPartition, TransferLeaderRequest};

use super::change::{follow, progress_of, to_json};
use crate::{
    cli::cluster::{PartitionList, PartitionMove, PartitionTransfer},
    exit::Exit,
    json,
    output::{joined, number_or_dash},
    session::{Session, confirm},
    table::{Table, table},
};

/// `partition list`.
pub(super) async fn list(session: &Session, args: PartitionList) -> anyhow::Result<Exit> {
    // The coordinators' quorums have no topic to look up.
    for topic in args.topics.iter().filter(|topic| *topic != "@groups") {
        session.topic(topic).await?;
    }
    let unhealthy = args.leaderless || args.under_replicated;
    // The broker's filters narrow each other, and ours add up.
    let (unhealthy_only, moving_only) = (unhealthy && !args.moving, args.moving && !unhealthy);
    let request =
        ListPartitionsRequest { topics: args.topics, unhealthy_only, moving_only, ..Default::default() };
    let partitions = session
        .wait_for(session.client.list_partitions(request))
        .await?
        .into_iter()
        .map(json::Partition::from);
    let is_wanted = |partition: &json::Partition| {
        !(unhealthy || args.moving)
            || (args.leaderless && partition.leader_id.is_none())
            || (args.under_replicated && partition.under_replicated == Some(true))
            || (args.moving && partition.moving.is_some())
    };
    let partitions: Vec<json::Partition> = partitions.filter(is_wanted).collect();
    session.output.print(&partitions, |wide| partition_table(&partitions, wide).trim_fmt())?;
    Ok(Exit::Ok)
}

/// `partition move`. Asks before it drops replicas: who writes `--to 4` may mean to move only one of three.
pub(super) async fn move_replicas(session: &Session, args: PartitionMove) -> anyhow::Result<Exit> {
    let what =
        format!("{}/{} to {}", args.partition.topic, args.partition.partition, joined(args.to.clone()));
    let request = MovePartitionRequest {
        topic_partition: Some(args.partition),
        to_broker_ids: args.to,
        validate_only: true,
    };
    let mut planned = session.call(session.client.move_partition(request.clone())).await?;
    if !args.change.dry_run {
        let (before, after) = (planned.from_broker_ids.len(), planned.to_broker_ids.len());
        if after < before
            && !confirm(&format!("Move {what}, with {after} instead of {before} replicas?"), args.yes)?
        {
            session.say("nothing was moved");
            return Ok(Exit::Error);
        }
        let request = MovePartitionRequest { validate_only: false, ..request };
        planned = session.call(session.client.move_partition(request)).await?;
    }
    let moves = to_json([planned]);
    let (action, result) = (format!("move {what}"), format!("moved {what}"));
    follow(session, args.change, &action, &moves, async || progress_of(session, &moves, &result).await).await
}

/// `partition transfer`.
pub(super) async fn transfer(session: &Session, args: PartitionTransfer) -> anyhow::Result<Exit> {
    let TopicPartition { topic, partition, .. } = args.partition.clone();
    let request = TransferLeaderRequest {
        topic_partition: Some(args.partition),
        to_broker_id: args.to.unwrap_or(0),
        validate_only: args.dry_run,
    };
    let leader_id = session.call(session.client.transfer_leader(request)).await?;
    let leads = if args.dry_run { "would lead" } else { "leads" };
    session.say(&format!("broker {leader_id} {leads} {topic}/{partition}"));
    session.output.print_json(&json::Transfer { dry_run: args.dry_run, topic, partition, leader_id })?;
    Ok(Exit::Ok)
}

/// A table with one line per partition. It has columns for moves if there are any.
pub(super) fn partition_table(partitions: &[json::Partition], wide: bool) -> Table {
    let mut headings =
        vec!["TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN SYNC", "LOG START", "HIGH WATERMARK", "RECORDS"];
    if wide {
        headings.extend(["BYTES", "EPOCH", "LAG"]);
    }
    if partitions.iter().any(|partition| partition.moving.is_some()) {
        headings.extend(["MOVING TO", "COPIED"]);
    }
    let mut table = table(&headings);
    let number = |number: Option<i64>| number_or_dash(number.unwrap_or(-1));
    for partition in partitions {
        let records =
            partition.high_watermark.zip(partition.log_start_offset).map(|(end, start)| end - start);
        let replicas = || partition.replicas.iter();
        let mut row = vec![
            partition.topic.clone(),
            partition.partition.to_string(),
            partition.leader_id.map_or("none".to_owned(), |id| id.to_string()),
            joined(replicas().map(|replica| replica.broker_id)),
            joined(replicas().filter(|replica| replica.in_sync).map(|replica| replica.broker_id)),
            number(partition.log_start_offset),
            number(partition.high_watermark),
            number(records),
        ];
        if wide {
            let lags: Vec<String> = replicas().map(|replica| number(replica.lag_entries)).collect();
            row.extend([number(partition.size_bytes), partition.leader_epoch.to_string(), lags.join(",")]);
        }
        if let Some(moving) = &partition.moving {
            let percent = moving.bytes_done.saturating_mul(100).checked_div(moving.bytes_total);
            row.push(joined(moving.to_broker_ids.iter().copied()));
            row.push(percent.map_or("-".to_owned(), |percent| format!("{percent}%")));
        }
        table.add_row(row);
    }
    table
}
