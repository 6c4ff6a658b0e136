//! The rule by which a broker divides its replicas among its shards.

use crate::cluster::start_three;
use crate::running::wait_until;
use mq_broker::Broker;
use mq_peer::Roster;
use mq_types::Level;
use std::fs;

/// How many of a cluster's first three partitions each of two shards runs.
const MODULO: [usize; 2] = [2, 1];
const SCATTERED: [usize; 2] = [1, 2];

/// A replica sleeps only after an exchange with its peers, so this also shows that their messages find its shard.
async fn wait_for_sleeping(broker: &Broker, counts: [usize; 2]) {
    for (shard, count) in counts.iter().enumerate() {
        let series = format!("mq_sleeping_replicas{{shard=\"{shard}\"}} {count}");
        wait_until(&series, || broker.metrics().encode().lines().any(|line| line == series)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_broker_follows_the_level_of_its_cluster_and_a_restarted_one_that_of_its_directory() {
    let mut cluster = start_three().await;
    for name in ["a", "b", "c"] {
        cluster.create(name, Some(3)).await;
    }
    for broker in cluster.brokers() {
        wait_for_sleeping(broker, SCATTERED).await;
    }

    // A broker that was down while the level was raised has the older level in its roster.
    for (level, counts) in [(Level::THIRTEENTH, MODULO), (Level::FOURTEENTH, SCATTERED)] {
        cluster.stop(2).await;
        let file = cluster.files(2).join("roster");
        let mut roster = Roster::decode(&fs::read(&file).expect("it exists").into()).expect("it is sound");
        roster.cluster_level = Some(level);
        fs::write(&file, roster.encode()).expect("it is writable");

        cluster.start(&[2]).await;
        wait_for_sleeping(&cluster[2], counts).await;
    }
}
