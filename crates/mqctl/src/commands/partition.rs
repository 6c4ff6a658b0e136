//! `mqctl partition`: lists partitions, and moves their replicas and their leadership.

use mq_client::v1::{ListPartitionsRequest, MovePartitionRequest, TopicPartition, TransferLeaderRequest};

use super::change::{follow, progress_of};
use crate::{
    cli::cluster::{PartitionList, PartitionMove, PartitionTransfer},
    json,
    output::joined,
    session::Session,
    table::{Table, or_dash},
};

/// `partition list`.
pub(super) async fn list(session: &Session, args: PartitionList) -> anyhow::Result<()> {
    // The coordinators' quorums have no topic to look up.
    for topic in args.topics.iter().filter(|topic| *topic != "@groups") {
        session.topic(topic).await?;
    }
    let unhealthy = args.leaderless || args.under_replicated;
    // The broker's filters narrow each other, and ours add up.
    let (unhealthy_only, moving_only) = (unhealthy && !args.moving, args.moving && !unhealthy);
    let request =
        ListPartitionsRequest { topics: args.topics, unhealthy_only, moving_only, ..Default::default() };
    let listed = session.wait_for(session.client.list_partitions(request)).await?;
    let is_wanted = |partition: &json::Partition| {
        !(unhealthy || args.moving)
            || (args.leaderless && partition.leader_id.is_none())
            || (args.under_replicated && partition.under_replicated == Some(true))
            || (args.moving && partition.moving.is_some())
    };
    let partitions: Vec<_> = listed.into_iter().map(json::Partition::from).filter(is_wanted).collect();
    session.output.print(&partitions, |wide| partition_table(&partitions, wide))
}

/// `partition move`. Asks before it drops replicas: who writes `--to 4` may mean to move only one of three.
pub(super) async fn move_replicas(session: &Session, args: PartitionMove) -> anyhow::Result<()> {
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
        if after < before {
            let question = format!("Move {what}, with {after} instead of {before} replicas?");
            session.confirm(&question, args.yes, "nothing was moved")?;
        }
        let request = MovePartitionRequest { validate_only: false, ..request };
        planned = session.call(session.client.move_partition(request)).await?;
    }
    let moves = [planned.into()];
    let (action, result) = (format!("move {what}"), format!("moved {what}"));
    follow(session, args.change, &action, &moves, async || progress_of(session, &moves, &result).await).await
}

/// `partition transfer`.
pub(super) async fn transfer(session: &Session, args: PartitionTransfer) -> anyhow::Result<()> {
    let TopicPartition { topic, partition, .. } = args.partition.clone();
    let request = TransferLeaderRequest {
        topic_partition: Some(args.partition),
        to_broker_id: args.to.unwrap_or(0),
        validate_only: args.dry_run,
    };
    let leader_id = session.call(session.client.transfer_leader(request)).await?;
    let leads = if args.dry_run { "would lead" } else { "leads" };
    session.say(&format!("broker {leader_id} {leads} {topic}/{partition}"));
    session.output.print_json(&json::Transfer { dry_run: args.dry_run, topic, partition, leader_id })
}

/// A table with one line per partition. It has columns for moves if there are any.
pub(super) fn partition_table(partitions: &[json::Partition], wide: bool) -> String {
    let has_moves = partitions.iter().any(|partition| partition.moving.is_some());
    let records = |it: &json::Partition| json::known(it.high_watermark? - it.log_start_offset?);
    let lag = |replica: &json::Replica| or_dash(replica.lag_entries);
    let targets = |moving: &json::Move| joined(moving.to_broker_ids.iter().copied());
    let copied = |moving: &json::Move| {
        let percent = moving.bytes_done.saturating_mul(100).checked_div(moving.bytes_total);
        or_dash(percent.map(|percent| format!("{percent}%")))
    };
    Table::of(partitions)
        .column("TOPIC", |it| &it.topic)
        .column("PARTITION", |it| it.partition)
        .column("LEADER", |it| it.leader_id.map_or("none".to_owned(), |id| id.to_string()))
        .column("REPLICAS", |it| joined(it.replicas.iter().map(|one| one.broker_id)))
        .column("IN SYNC", |it| joined(it.replicas.iter().filter(|one| one.in_sync).map(|one| one.broker_id)))
        .column("LOG START", |it| or_dash(it.log_start_offset))
        .column("HIGH WATERMARK", |it| or_dash(it.high_watermark))
        .column("RECORDS", |it| or_dash(records(it)))
        .column_if(wide, "BYTES", |it| or_dash(it.size_bytes))
        .column_if(wide, "EPOCH", |it| it.leader_epoch)
        .column_if(wide, "LAG", |it| Vec::from_iter(it.replicas.iter().map(lag)).join(","))
        .column_if(has_moves, "MOVING TO", |it| it.moving.as_ref().map(targets).unwrap_or_default())
        .column_if(has_moves, "COPIED", |it| it.moving.as_ref().map(copied).unwrap_or_default())
        .text()
}
