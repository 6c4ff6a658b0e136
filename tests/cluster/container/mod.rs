//! Ordinary workloads against brokers with the default configuration, each in a memory cgroup. No broker may be killed, and
//! every workload checks that all it has written is there. The printed peaks are in docs/benchmarks.md.
//!
//! `MQ_LIMITS_MIB=256`, `MQ_CLUSTER_SIZES=1,3` and `MQ_WORKLOADS=workers,fan-out` select some of the runs.

pub(crate) mod cgroup;
mod logs;
mod metadata;
mod pauses;
mod producers;
mod queues;
mod readers;
mod segments;
mod state;
mod watch;

use cgroup::Cgroup;
use mq_tests::cluster::{Cluster, Port};
use mq_tests::print_always;
use mq_tests::process::{free_address, scratch};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::panic::catch_unwind;
use std::time::{Duration, Instant};

/// This only ends a hung workload.
const WORKLOAD_TIME_MAX: Duration = Duration::from_secs(600);
const CLASSIC_LISTEN: &str = "MQ__ROCKETMQ_REMOTING__LISTEN";

type Workload = fn(&mut Cluster);

fn workload(name: &str) -> Workload {
    match name {
        "workers" => |cluster| block_on(queues::returning_workers(cluster, 300)),
        "readers" => |cluster| block_on(readers::slow_readers(cluster)),
        "producers" => logs::many_producers,
        "streams" => logs::large_records_on_many_streams,
        "publishers" => |cluster| block_on(queues::publishers(cluster, 1_800, 120 << 10)),
        "fan-out" => |cluster| block_on(queues::fan_out(cluster)),
        "follower" => logs::follower_catching_up,
        "archive" => logs::backup_and_tiered_read,
        "busy-workers" => |cluster| {
            block_on(pauses::busy_workers(cluster, 60, 1 << 20));
            block_on(pauses::busy_workers(cluster, 100, 20 << 10));
        },
        "paused" => |cluster| block_on(pauses::paused_consumers(cluster)),
        "connections" => |cluster| block_on(pauses::idle_connections(cluster)),
        "producer-ids" => |cluster| block_on(producers::short_lived_producers(cluster)),
        "aborts" => |cluster| block_on(producers::aborted_transactions(cluster)),
        "backlogs" => |cluster| block_on(state::backlogs_with_priorities(cluster)),
        "locks" => |cluster| block_on(state::hoarded_locks(cluster)),
        "groups" => |cluster| block_on(state::many_groups(cluster)),
        "keys" => |cluster| block_on(state::many_keys(cluster)),
        "partitions" => |cluster| block_on(state::many_partitions(cluster)),
        "recalls" => |cluster| block_on(state::many_recalls(cluster)),
        "segments" => |cluster| block_on(segments::many_segments(cluster)),
        "objects" => |cluster| block_on(segments::many_objects(cluster)),
        "metadata" => |cluster| block_on(metadata::all_metadata(cluster)),
        "all-state" => |cluster| {
            for name in ["producer-ids", "groups", "partitions"] {
                workload(name)(cluster);
            }
        },
        _ => panic!("there is no workload {name:?}"),
    }
}

fn block_on(clients: impl Future<Output = ()>) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
    runtime
        .block_on(async { tokio::time::timeout(WORKLOAD_TIME_MAX, clients).await })
        .expect("the workload ends");
}

/// Runs a workload on new brokers, and returns the highest resident memory of any, in MiB. A broker without a cgroup gets its
/// limit from the configuration.
fn measure(workload: Workload, limit_mib: u64, cgroups: &[Option<Cgroup>]) -> u64 {
    let dir = scratch();
    let mut cluster = Cluster::of(dir.path(), cgroups.len());
    cluster.listen(&[Port::Amqp, Port::Kafka, Port::RocketMq, Port::ZeroMq]);
    let store = dir.path().join("store");
    std::fs::create_dir(&store).expect("the scratch directory is writable");
    cluster.set("MQ__STORE__URL", &store.to_string_lossy());
    for (host, cgroup) in cluster.hosts.iter_mut().zip(cgroups) {
        host.environment.push((CLASSIC_LISTEN, free_address().to_string()));
        match cgroup {
            Some(cgroup) => host.launcher = cgroup.launcher(),
            None => host.environment.push(("MQ__LIMITS__MEMORY_BYTES_MAX", format!("{limit_mib}MiB"))),
        }
    }
    cluster.start_all();

    workload(&mut cluster);

    // Nothing restarts a broker that the kernel has killed, so this would fail.
    cluster.wait_until_ready();
    let (_, metrics) = cluster.process(0).admin_get("/metrics");
    assert!(
        metrics.contains(&format!("mq_memory_limit_bytes {}\n", limit_mib << 20)),
        "the limit is not detected"
    );
    let peaks_bytes = (0..cluster.count()).map(|broker| cluster.process(broker).memory_peak_bytes());
    peaks_bytes.max().expect("there is a broker") >> 20
}

fn selected(variable: &str, all: &str) -> Vec<String> {
    std::env::var(variable).as_deref().unwrap_or(all).split(',').map(str::to_owned).collect()
}

/// The large messages alone are as large as the limit, so a broker that receives them all at once is killed.
#[test]
#[ignore = "needs root: cargo xtask ci"]
fn returning_workers_and_large_messages_fit_into_256_mib() {
    // Even root cannot create a cgroup in most containers. The peak is then all that is checked.
    let cgroup = Cgroup::create(256 << 20).inspect_err(|error| print_always(&format!("no cgroup: {error}")));
    let workload: Workload = |cluster| {
        block_on(queues::returning_workers(cluster, 20));
        block_on(queues::publishers(cluster, 32, 8 << 20));
    };
    let is_enforced = cgroup.is_ok();
    let peak_mib = measure(workload, 256, &[cgroup.ok()]);
    print_always(&format!("returning workers and large messages: peak {peak_mib} MiB"));
    // A cgroup is the exact judge, since the peak includes mapped program files that the kernel can drop.
    assert!(is_enforced || peak_mib < 256);
}

#[test]
#[ignore = "needs root, and takes a quarter of an hour: cargo xtask long --only container"]
fn all_workloads_fit_into_a_container() {
    run_all("256,1024", "workers,readers,producers,streams,publishers,fan-out,follower,archive");
}

/// Each workload grows something until it levels off or is refused. Those that store state then restart the brokers.
#[test]
#[ignore = "needs root, and takes half an hour: cargo xtask long --only container"]
fn all_state_levels_off_in_a_container() {
    run_all(
        "256",
        "busy-workers,paused,connections,producer-ids,aborts,backlogs,locks,groups,keys,partitions,\
         recalls,segments,objects,metadata,all-state",
    );
}

fn run_all(limits_mib: &str, workloads: &str) {
    let most = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })
        .expect("a process may raise its limit");

    let mut failures = Vec::new();
    for limit_mib in selected("MQ_LIMITS_MIB", limits_mib) {
        let limit_mib: u64 = limit_mib.parse().expect("a whole number");
        for brokers_count in selected("MQ_CLUSTER_SIZES", "1,3") {
            let brokers_count: usize = brokers_count.parse().expect("a whole number");
            let names = selected("MQ_WORKLOADS", workloads);
            for name in names.iter().filter(|name| brokers_count > 1 || *name != "follower") {
                let create = |_| Some(Cgroup::create(limit_mib << 20).expect("root can create a cgroup"));
                let cgroups = Vec::from_iter((0..brokers_count).map(create));
                let run = format!("{name}, {brokers_count} × {limit_mib} MiB");
                let begun = Instant::now();
                match catch_unwind(|| measure(workload(name), limit_mib, &cgroups)) {
                    Ok(peak_mib) => {
                        print_always(&format!(
                            "survived {run}: peak {peak_mib} MiB, {:.0?}",
                            begun.elapsed()
                        ));
                    }
                    Err(_) => failures.push(run),
                }
            }
        }
    }
    assert!(failures.is_empty(), "{failures:?}");
}
