//! A cluster of an older level raises itself before it publishes any metadata.

use crate::brokers::{Cluster, broker_options};
use crate::shell::Broker;
use mq_engine::Input;
use mq_log::MemDisk;
use mq_types::{BrokerId, Level};

/// Three brokers at the first level. The first has registered a version without the level, and does not hear the others.
fn with_older_broker() -> Cluster {
    let start = |at: usize| {
        let mut options = mq_engine::Options { new_cluster_level: Level::FIRST, ..broker_options(at) };
        if at == 0 {
            options.info.levels.newest = Level::FIRST;
        }
        let mut broker = Broker::start_on_log(options, MemDisk::new());
        broker.leads_controller = false;
        broker
    };
    let mut cluster = Cluster::of(0);
    cluster.brokers = (0..3).map(start).collect();
    cluster.pass(20_000);
    cluster.cut.insert(0);
    cluster
}

#[test]
fn brokers_that_all_support_the_level_raise_it_and_no_further() {
    let mut cluster = Cluster::at_level(3, Level::FIRST);
    assert!(cluster.brokers.iter().all(|broker| broker.image.level == Level::OLDEST_SERVED));
    let quorum = cluster.create_topic(3);
    assert_eq!(cluster.produce(quorum, 1), cluster.end_of(cluster.leader(quorum), quorum));
}

#[test]
fn an_older_broker_holds_up_the_raise_until_the_shell_reports_its_absence() {
    let mut cluster = with_older_broker();
    cluster.pass(20_000);
    assert!(cluster.brokers.iter().all(|broker| broker.image.cluster_id.is_empty()));

    for broker in &mut cluster.brokers[1..] {
        broker.shards[0].inputs.push(Input::NoOlderPeer);
    }
    cluster.pass(2_000);
    for broker in &cluster.brokers[1..] {
        assert_eq!(broker.image.level, Level::OLDEST_SERVED);
        assert_eq!(broker.image.brokers[&BrokerId(1)].levels.newest, Level::OLDEST_SERVED);
    }
}
