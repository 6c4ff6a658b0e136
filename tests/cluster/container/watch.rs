//! What a workload observes of its brokers' memory.

use mq_tests::cluster::Cluster;
use mq_tests::print_always;
use std::collections::BTreeSet;
use std::fs::{read_dir, read_link, read_to_string};

/// The value of a series in a broker's metrics.
fn metric(cluster: &Cluster, broker: usize, series: &str) -> u64 {
    let (_, metrics) = cluster.process(broker).admin_get("/metrics");
    let value = metrics.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("there is no {series}"))
}

/// The most state of this kind that any broker has.
pub(super) fn state_bytes(cluster: &Cluster, kind: &str) -> u64 {
    let series = format!("mq_memory_state_bytes{{kind=\"{kind}\"}}");
    (0..cluster.count()).map(|broker| metric(cluster, broker, &series)).max().expect("there is a broker")
}

/// The memory limit of the brokers.
pub(super) fn limit_bytes(cluster: &Cluster) -> u64 {
    metric(cluster, 0, "mq_memory_limit_bytes")
}

/// The bytes in the send and receive queues of a process's TCP sockets.
fn socket_bytes(process_id: u32) -> u64 {
    let descriptors = read_dir(format!("/proc/{process_id}/fd")).expect("the broker runs").flatten();
    let targets = BTreeSet::from_iter(descriptors.filter_map(|entry| read_link(entry.path()).ok()));
    let table = read_to_string(format!("/proc/{process_id}/net/tcp")).expect("the broker runs");
    let queued_bytes = |row: &str| {
        let fields = Vec::from_iter(row.split_whitespace());
        let is_own = targets.contains(std::path::Path::new(&format!("socket:[{}]", fields[9])));
        let queues = fields[4].split(':').map(|hex| u64::from_str_radix(hex, 16).expect("it is a number"));
        if is_own { queues.sum() } else { 0 }
    };
    table.lines().skip(1).map(queued_bytes).sum()
}

/// Checks that each broker is within its limit if its sockets count, as they do in a cgroup of version 2.
pub(super) fn check_within_limit(cluster: &Cluster, what: &str) {
    let charged_mib = |broker| {
        let process_id = cluster.process(broker).id();
        let status = read_to_string(format!("/proc/{process_id}/status")).expect("the broker runs");
        let heap_kib =
            status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next());
        let heap_kib: u64 = heap_kib.and_then(|number| number.parse().ok()).expect("Linux reports it");
        (heap_kib >> 10, socket_bytes(process_id) >> 20)
    };
    let largest = (0..cluster.count()).map(charged_mib).max_by_key(|(heap, sockets)| heap + sockets);
    let (heap_mib, sockets_mib) = largest.expect("there is a broker");
    print_always(&format!("  {what}: heap {heap_mib} MiB, sockets {sockets_mib} MiB"));
    assert!(heap_mib + sockets_mib < limit_bytes(cluster) >> 20);
}

/// Kills all brokers while their state is as large as it gets, and starts them within the same limit.
pub(super) fn restart_when_full(cluster: &mut Cluster, kind: &str, what: &str) {
    let counted_mib = state_bytes(cluster, kind) >> 20;
    check_within_limit(cluster, &format!("{what}, counted as {counted_mib} MiB"));
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_until_ready();
    check_within_limit(cluster, "after a restart");
}
