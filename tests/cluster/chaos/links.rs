//! Scenarios in which the network between the brokers loses or damages what they send.

use super::history::PARTITIONS;
use super::proxy::Proxy;
use super::run::{Run, faults, others};
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::network::Network;
use mq_tests::print_always;
use mq_tests::process::scratch;
use mq_wait::require;

/// Only records make brokers send so much at once.
const RECORDS_BYTES_MIN: usize = 2_000;

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn one_way_cuts_stop_no_partition_and_lose_nothing() {
    let network = match Network::enter(BROKERS) {
        Ok(network) => network,
        Err(why) => return print_always(&format!("skipped: one-way cuts need network namespaces: {why}")),
    };
    let dir = scratch();
    let mut run = Run::start("one-way cuts", Cluster::in_network(dir.path(), &network));
    for round in 0..faults(5, 50) {
        let leader = run.any_leader();
        let followers = others(leader.broker);
        let links = match round % 5 {
            0 | 2 => followers.map(|follower| (leader.broker, follower)).to_vec(),
            1 | 3 => followers.map(|follower| (follower, leader.broker)).to_vec(),
            _ => vec![(leader.broker, followers[0])],
        };
        run.before_fault();
        links.iter().for_each(|(from, to)| network.cut(*from, *to));
        if links.len() == followers.len() {
            run.wait_for_failover(leader);
        } else {
            // The third broker still reaches both ends of the link. Unless it leads, one of them falls behind.
            run.wait_for_partitions(followers[1], |partitions| {
                let partition = &partitions[leader.partition];
                let third_leads = partition.leader_id as usize == followers[1] + 1;
                (third_leads || partition.replicas.iter().any(|replica| !replica.in_sync)).then_some(())
            });
            run.wait_for_acks(0..PARTITIONS);
        }
        links.iter().for_each(|(from, to)| network.heal(*from, *to));
        run.recover();
    }
    run.finish();
}

#[test]
fn bits_that_flip_between_brokers_are_noticed_and_reach_no_disk() {
    let dir = scratch();
    let mut cluster = Cluster::new(dir.path());
    let proxy = Proxy::new();
    for host in &mut cluster.hosts {
        host.peer_advertise = proxy.listen_for(host.peer);
    }
    let mut run = Run::start("flipped bits", cluster);
    for round in 0..faults(5, 100) {
        run.before_fault();
        proxy.flip_a_bit(if round % 2 == 0 { RECORDS_BYTES_MIN } else { 1 });
        run.wait_for(|_| require(proxy.damaged_and_closed() > round, "the damaged connection is in use"));
        run.wait_for_acks(0..PARTITIONS);
        run.recover();
    }
    assert!(
        (0..BROKERS).any(|broker| run.cluster.log(broker).contains("checksum")),
        "no log tells of the damage"
    );
    run.finish();
}
