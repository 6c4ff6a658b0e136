//! Scenarios in which brokers are killed, paused, restarted and upgraded.

use crate::history::PARTITIONS;
use crate::run::{Run, faults, require};
use mq_proto::v1;
use mq_proto::v1::cluster_service_client::ClusterServiceClient;
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::process::{program, scratch};
use rustix::process::Signal;
use std::path::Path;

/// What the build with the next level logs when it has used its new message, command and format.
const NEXT_LEVEL_USED: &str = "the next level is in use";

#[test]
fn killed_leaders_are_replaced_and_nothing_is_lost() {
    let dir = scratch();
    let mut run = Run::start("leader kills", Cluster::new(dir.path()));
    for _ in 0..faults(10, 100) {
        let leader = run.any_leader();
        run.before_fault();
        run.cluster.kill(leader.broker);
        run.wait_for_failover(leader);
        run.cluster.start(leader.broker);
        run.recover();
    }
    run.finish();
}

#[test]
fn paused_leaders_are_replaced_and_tell_nothing_stale_when_they_wake_up() {
    let dir = scratch();
    let mut run = Run::start("pauses", Cluster::new(dir.path()));
    for _ in 0..faults(10, 50) {
        let leader = run.any_leader();
        run.before_fault();
        run.cluster.process(leader.broker).signal(Signal::STOP);
        run.wait_for_failover(leader);
        run.cluster.process(leader.broker).signal(Signal::CONT);
        run.recover();
    }
    run.finish();
}

#[test]
fn rolling_restarts_show_no_error_to_the_client_library() {
    let dir = scratch();
    let mut run = Run::start("graceful restarts", Cluster::new(dir.path()));
    for _ in 0..faults(2, 15) {
        restart_all(&mut run);
    }
    run.finish();
}

#[test]
#[ignore = "needs a second build of mqd: cargo xtask upgrade"]
fn an_upgrade_can_be_rolled_back_until_the_level_is_raised() {
    let next_dir = std::env::var_os("MQ_NEXT_BIN_DIR").expect("cargo xtask upgrade names the second build");
    let (old, next) = (program("mqd"), Path::new(&next_dir).join("mqd"));
    let dir = scratch();
    let mut run = Run::start("upgrades and rollbacks", Cluster::new(dir.path()));
    let raise = |run: &Run| {
        run.runtime.block_on(run.client.raise_level(v1::RaiseLevelRequest { level: 2, validate_only: false }))
    };
    let change_to = |run: &mut Run, program: &Path| {
        run.cluster.hosts.iter_mut().for_each(|host| host.program = program.to_owned());
        restart_all(run);
    };
    change_to(&mut run, &next);
    wait_for_levels(&mut run, 1, 2);
    change_to(&mut run, &old);
    wait_for_levels(&mut run, 1, 1);
    let refusal = raise(&run).expect_err("no broker supports level 2").to_string();
    assert!(refusal.contains("level 2"), "{refusal}");
    change_to(&mut run, &next);
    wait_for_levels(&mut run, 1, 2);
    let users = |cluster: &Cluster| {
        (0..BROKERS).filter(|broker| cluster.log(*broker).contains(NEXT_LEVEL_USED)).count()
    };
    assert_eq!(users(&run.cluster), 0);
    assert_eq!(raise(&run).expect("all brokers support level 2"), 2);
    wait_for_levels(&mut run, 2, 2);
    run.wait_for(|cluster| require(users(cluster) == BROKERS, || "a broker does not use level 2".to_owned()));
    run.recover();

    stop(&mut run, 0);
    let logged_bytes = run.cluster.log(0).len();
    run.cluster.hosts[0].program = old;
    run.cluster.start(0);
    assert_eq!(run.cluster.take(0).wait_for_end().code(), Some(1));
    let refusal = run.cluster.log(0).split_off(logged_bytes);
    assert!(refusal.contains("level 2"), "{refusal}");

    // The refused build has damaged nothing, and all brokers can read what they wrote at the new level.
    run.cluster.hosts[0].program = next;
    run.cluster.start(0);
    run.recover();
    restart_all(&mut run);
    wait_for_levels(&mut run, 2, 2);
    run.finish();
}

/// Waits until each broker says that the cluster has this level, and that all brokers support `newest` at most.
fn wait_for_levels(run: &mut Run, level: i32, newest: i32) {
    let runtime = run.runtime.clone();
    for mut broker in run.workload.channels.clone().map(ClusterServiceClient::new) {
        run.wait_for(|_| {
            let described = runtime.block_on(broker.describe_cluster(v1::DescribeClusterRequest::default()));
            let cluster = described.map_err(|status| status.to_string())?.into_inner();
            let supported: Vec<_> = cluster.brokers.iter().map(|broker| broker.newest_level).collect();
            require(cluster.level == level && supported == [newest; BROKERS], || format!("{cluster:?}"))
        });
    }
}

/// Restarts one broker after the other, each as soon as the previous one says that it is ready.
fn restart_all(run: &mut Run) {
    for broker in 0..BROKERS {
        stop(run, broker);
        run.cluster.start(broker);
        run.cluster.wait_until_ready();
    }
    run.recover();
}

fn stop(run: &mut Run, broker: usize) {
    run.before_fault();
    assert_eq!(run.cluster.take(broker).terminate().code(), Some(0));
    run.wait_for_acks(0..PARTITIONS);
}
