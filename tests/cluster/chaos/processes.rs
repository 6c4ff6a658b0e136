//! Scenarios in which brokers are killed, paused and restarted.

use super::history::PARTITIONS;
use super::run::{Run, faults};
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::process::scratch;
use rustix::process::Signal;

#[test]
fn killed_leaders_are_replaced_and_nothing_is_lost() {
    kill_leaders(faults(5, 100));
}

#[test]
fn sample_a_killed_leader_is_replaced_and_nothing_is_lost() {
    kill_leaders(1);
}

fn kill_leaders(kills: usize) {
    let dir = scratch();
    let mut run = Run::start("leader kills", Cluster::new(dir.path()));
    for _ in 0..kills {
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
    for _ in 0..faults(5, 50) {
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

/// Restarts one broker after the other, each as soon as the previous one says that it is ready.
pub(crate) fn restart_all(run: &mut Run) {
    for broker in 0..BROKERS {
        stop(run, broker);
        run.cluster.start(broker);
        run.cluster.wait_until_ready();
    }
    run.recover();
}

pub(crate) fn stop(run: &mut Run, broker: usize) {
    run.before_fault();
    run.cluster.stop(broker);
    run.wait_for_acks(0..PARTITIONS);
}
