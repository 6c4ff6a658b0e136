//! A rebalance uses the sizes of the replicas on all brokers.

use crate::cluster::start_three;
use crate::running::{batch, client, partition, request, unary};
use mq_broker::controller::{Reply, Request};
use mq_testkit::{eventually, require};
use mq_types::BrokerId;
use std::collections::BTreeMap;

#[tokio::test(flavor = "multi_thread")]
async fn every_broker_plans_to_separate_two_large_partitions() {
    let cluster = start_three().await;
    let session = client(&cluster[1]);
    let create = Request::Placed {
        request: Box::new(Request::CreateTopic {
            name: "a".to_owned(),
            topic_id: session.new_topic_id(),
            partition_count: None,
            replication_factor: None,
            configs: BTreeMap::new(),
            validate_only: false,
        }),
        placement: [1, 1, 2, 3].map(|broker| vec![BrokerId(broker)]).into(),
    };
    // The controller refuses both requests while it is unsure whether a broker answers.
    eventually(async || session.change_metadata(create.clone()).await.map_err(|error| error.to_string()))
        .await;
    for number in [0, 1] {
        let large = request(partition("a", number), batch(["x".repeat(60_000).as_str()]));
        unary(&session, large).await.expect("the batch is appended");
    }

    for broker in cluster.brokers() {
        eventually(async || {
            let rebalance = Request::Rebalance { sizes_bytes: BTreeMap::new(), validate_only: true };
            let reply = client(broker).change_metadata(rebalance).await;
            let Ok(Reply::Moves(moves)) = reply else { return Err(format!("{reply:?}")) };
            require(moves.len() == 1 && moves[0].from == [BrokerId(1)], format!("{moves:?}"))
        })
        .await;
    }
}
