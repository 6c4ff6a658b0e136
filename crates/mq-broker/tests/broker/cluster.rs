//! Clusters of brokers with the options of these tests.

use crate::running::adjust;
use mq_testkit::Cluster;
use mq_types::QuorumId;

/// No broker runs yet.
pub(crate) fn new_cluster() -> Cluster {
    Cluster::new(|options| {
        adjust(options);
        options.grpc_endpoint = format!("broker-{}:9650", options.broker_id);
        options.limits.disk_ballast_bytes = 0;
        options.controller.rebalance_tolerance_bytes = 10_000;
    })
}

/// Three brokers, all of which vote in quorum 0.
pub(crate) async fn start_three() -> Cluster {
    let mut cluster = new_cluster();
    cluster.start(&[1, 2, 3]).await;
    cluster.wait_for_voters(QuorumId::CONTROLLER, 3).await;
    cluster.wait_for_connections().await;
    cluster
}
