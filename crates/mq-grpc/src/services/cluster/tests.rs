//! Partitions in states that a single broker does not get into.

use super::{is_healthy, partition_status};
use crate::tests::Local;
use mq_broker::controller::Topic;
use mq_proto::v1;
use mq_types::QuorumId;

#[test]
fn a_healthy_partition_has_a_leader_and_all_replicas_in_sync() {
    for (leader_id, in_sync, expected) in
        [(1, [true, true], true), (0, [true, true], false), (1, [true, false], false)]
    {
        let replicas = in_sync.map(|in_sync| v1::Replica { in_sync, ..Default::default() }).into();
        let partition = v1::Partition { leader_id, replicas, ..Default::default() };
        assert_eq!(is_healthy(&partition), expected, "{partition:?}");
    }
}

#[tokio::test]
async fn the_offsets_and_the_size_of_a_partition_without_a_replica_here_are_minus_one() {
    let local = Local::start().await;
    let mut topic = Topic::clone(local.session.image().topic("orders").expect("it exists"));
    topic.partitions[0].quorum = QuorumId(99);
    let status = partition_status(&local.session, &topic, 0);
    assert_eq!((status.log_start_offset, status.high_watermark, status.size_bytes), (-1, -1, -1));
    local.stop().await;
}
