//! `mqctl cluster disks`: how full the brokers' disks are, and what fills them.

use comfy_table::Color;
use mq_client::v1::DescribeDisksRequest;

use super::{change::size, group::table_text};
use crate::{
    cli::cluster::ClusterDisks,
    exit::Exit,
    json::disks::{Disk, Disks},
    output::print_message,
    session::Session,
    table::{Cell, coloured},
};

pub(super) async fn run(session: &Session, args: ClusterDisks) -> anyhow::Result<Exit> {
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
    Ok(Exit::Ok)
}

fn disk_table(disks: &[Disk]) -> String {
    let rows = disks.iter().map(|disk| {
        let state = if disk.full { coloured("full", Color::Red) } else { coloured("ok", Color::Green) };
        let [total, free, reserve, logs] =
            [disk.total_bytes, disk.free_bytes, disk.reserve_bytes, disk.log_bytes]
                .map(|bytes| Cell::new(size(bytes)));
        [Cell::new(disk.broker_id), state, total, free, reserve, logs]
    });
    table_text(["BROKER", "STATE", "TOTAL", "FREE", "RESERVE", "LOGS"], None, rows)
}

fn topic_table(disks: &[Disk]) -> String {
    let rows = disks.iter().flat_map(|disk| {
        disk.topics.iter().map(|used| {
            let (topic, replicas) = (topic_cell(&used.topic, used.in_trash), Cell::new(used.replica_count));
            [Cell::new(disk.broker_id), topic, replicas, Cell::new(size(used.size_bytes))]
        })
    });
    table_text(["BROKER", "TOPIC", "REPLICAS", "SIZE"], None, rows)
}

fn partition_table(disks: &[Disk]) -> String {
    let rows = disks.iter().flat_map(|disk| {
        disk.partitions.iter().map(|used| {
            let (topic, partition) = (topic_cell(&used.topic, used.in_trash), Cell::new(used.partition));
            [Cell::new(disk.broker_id), topic, partition, Cell::new(size(used.size_bytes))]
        })
    });
    table_text(["BROKER", "TOPIC", "PARTITION", "SIZE"], None, rows)
}

fn topic_cell(topic: &str, in_trash: bool) -> Cell {
    Cell::new(if in_trash { format!("{topic}(trash)") } else { topic.to_owned() })
}
