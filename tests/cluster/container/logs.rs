//! Workloads of `mqctl bench`, which write more than 300 MiB to one topic and verify it.

use super::WORKLOAD_TIME_MAX;
use mq_tests::cluster::Cluster;
use mq_tests::process::program;
use mq_wait::require;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

const RECORDS_COUNT: u64 = 20_000;
const PARTITIONS_COUNT: usize = 4;

/// Returns what the command has printed.
fn try_mqctl(cluster: &Cluster, line: &str) -> Result<Vec<u8>, String> {
    let mut command = Command::new("timeout");
    command.arg(WORKLOAD_TIME_MAX.as_secs().to_string()).arg(program("mqctl"));
    command.args(["--brokers", &cluster.hosts[0].grpc.to_string()]).args(line.split(' '));
    let output = command.output().expect("mqctl starts");
    require(output.status.success(), format!("{output:?}")).map(|()| output.stdout)
}

pub(super) fn mqctl(cluster: &Cluster, line: &str) -> Vec<u8> {
    try_mqctl(cluster, line).expect(line)
}

fn produce(cluster: &Cluster, connections_count: usize) {
    mqctl(
        cluster,
        &format!("bench produce t -n {RECORDS_COUNT} --record-size 16KiB --connections {connections_count}"),
    );
}

/// The command fails on a gap, a duplicate or a changed value.
fn verify(cluster: &Cluster) {
    let summary = mqctl(cluster, &format!("bench consume t --connections {PARTITIONS_COUNT} -o json"));
    let summary: Value = serde_json::from_slice(&summary).expect("the summary is JSON");
    assert_eq!(summary["records"], RECORDS_COUNT, "{summary}");
}

pub(super) fn many_producers(cluster: &mut Cluster) {
    mqctl(cluster, &format!("topic create t -p {PARTITIONS_COUNT}"));
    produce(cluster, 200);
    verify(cluster);
}

/// Each of 250 streams in either direction carries records of a megabyte, and stays open afterwards.
pub(super) fn large_records_on_many_streams(cluster: &mut Cluster) {
    mqctl(cluster, "topic create t -p 250");
    mqctl(cluster, "bench produce t -n 500 --record-size 1000KiB --connections 250 --outstanding 1");
    let summary = mqctl(cluster, "bench consume t -n 500 --connections 250 -o json");
    let summary: Value = serde_json::from_slice(&summary).expect("the summary is JSON");
    assert_eq!(summary["records"], 500, "{summary}");
}

/// A broker misses all records, and becomes the leader of every partition once it has them.
pub(super) fn follower_catching_up(cluster: &mut Cluster) {
    mqctl(cluster, &format!("topic create t -p {PARTITIONS_COUNT}"));
    cluster.stop(2);
    produce(cluster, 4);

    cluster.start_all();
    for partition in 0..PARTITIONS_COUNT {
        cluster.wait_for(|cluster| try_mqctl(cluster, &format!("partition transfer t/{partition} --to 3")));
    }
    verify(cluster);
}

pub(super) fn backup_and_tiered_read(cluster: &mut Cluster) {
    let configs = "-c remote.storage.enable=true -c segment.bytes=8000000 -c local.retention.bytes=1";
    mqctl(cluster, &format!("topic create t -p {PARTITIONS_COUNT} {configs}"));
    produce(cluster, 4);
    mqctl(cluster, "backup create");

    for dir in cluster.live_files("the read must wait for the eviction") {
        // Of this size, the ballast and the journal take up to 96 MiB.
        cluster
            .wait_for(|_| require(size_bytes(&dir) < 200 << 20, "most records are still on the local disk"));
    }
    verify(cluster);
}

/// The size of a file or a directory, without the files that vanish meanwhile.
fn size_bytes(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|entry| size_bytes(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |metadata| metadata.len()),
    }
}
