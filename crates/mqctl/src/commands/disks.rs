//! `mqctl cluster disks`: how full the brokers' disks are, and what fills them.

use comfy_table::Color;
use mq_client::v1::DescribeDisksRequest;

use super::change::size;
use crate::{
    cli::cluster::ClusterDisks,
    json::disks::{Disk, Disks},
    output::print_message,
    session::Session,
    table::{Table, coloured},
};

pub(super) async fn run(session: &Session, args: ClusterDisks) -> anyhow::Result<()> {
    let request = DescribeDisksRequest { broker_id: args.broker.unwrap_or(0), largest_count: args.count };
    let found = Disks::from(session.call(session.client.describe_disks(request)).await?);
    session.output.print(&found, |_| {
        let mut parts = vec![disk_table(&found.disks)];
        if found.disks.iter().any(|disk| !disk.topics.is_empty()) {
            parts.push(if args.partitions {
                partition_table(&found.disks)
            } else {
                topic_table(&found.disks)
            });
        }
        parts.join("\n\n")
    })?;
    for broker in &found.unanswered {
        print_message(&format!("mqctl: {broker}"));
    }
    Ok(())
}

fn disk_table(disks: &[Disk]) -> String {
    let state = |is_full| if is_full { coloured("full", Color::Red) } else { coloured("ok", Color::Green) };
    Table::of(disks)
        .column("BROKER", |disk| disk.broker_id)
        .column("STATE", |disk| state(disk.full))
        .column("TOTAL", |disk| size(disk.total_bytes))
        .column("FREE", |disk| size(disk.free_bytes))
        .column("RESERVE", |disk| size(disk.reserve_bytes))
        .column("LOGS", |disk| size(disk.log_bytes))
        .text()
}

fn topic_table(disks: &[Disk]) -> String {
    Table::of(disks.iter().flat_map(|disk| disk.topics.iter().map(|used| (disk.broker_id, used))))
        .column("BROKER", |(broker_id, _)| broker_id)
        .column("TOPIC", |(_, used)| topic_name(&used.topic, used.in_trash))
        .column("REPLICAS", |(_, used)| used.replica_count)
        .column("SIZE", |(_, used)| size(used.size_bytes))
        .text()
}

fn partition_table(disks: &[Disk]) -> String {
    Table::of(disks.iter().flat_map(|disk| disk.partitions.iter().map(|used| (disk.broker_id, used))))
        .column("BROKER", |(broker_id, _)| broker_id)
        .column("TOPIC", |(_, used)| topic_name(&used.topic, used.in_trash))
        .column("PARTITION", |(_, used)| used.partition)
        .column("SIZE", |(_, used)| size(used.size_bytes))
        .text()
}

fn topic_name(topic: &str, in_trash: bool) -> String {
    if in_trash { format!("{topic}(trash)") } else { topic.to_owned() }
}
