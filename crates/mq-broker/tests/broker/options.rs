//! Options that are refused, and options that must reach the logs.

use crate::running::*;
use mq_broker::{Broker, Limits, Options};
use mq_types::{BrokerId, QuorumId};
use std::os::unix::fs::MetadataExt;

#[tokio::test(flavor = "multi_thread")]
async fn an_option_that_must_not_be_zero_is_named_before_anything_is_created() {
    let directory = directory();
    let (path, limits) = (directory.path().join("data"), Limits::default());
    let with = |limits| Options { limits, ..options(&path) };
    for (name, options) in [
        ("broker_id", Options { broker_id: BrokerId(0), ..options(&path) }),
        ("shards", Options { shards: 0, ..options(&path) }),
        ("limits.shard_requests_max", with(Limits { shard_requests_max: 0, ..limits })),
        ("limits.produce_inflight_bytes_max", with(Limits { produce_inflight_bytes_max: 0, ..limits })),
        ("limits.fetch_reads_max", with(Limits { fetch_reads_max: 0, ..limits })),
        ("limits.fetch_bytes_max", with(Limits { fetch_bytes_max: 0, ..limits })),
    ] {
        let refused = Broker::start(options).await.err().expect("the broker does not start");
        assert_eq!(refused.to_string(), format!("{name} is 0; it must be at least 1"));
        assert!(!path.exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_controllers_log_has_the_brokers_segment_size() {
    let directory = directory();
    let options = Options { segment_size_bytes_max: 1_024, ..options(directory.path()) };
    let broker = Broker::start(options).await.expect("the broker starts");
    for letter in ["a", "b", "c", "d", "e"] {
        create(&broker, &letter.repeat(240), 1).await;
    }
    stop(&broker).await;
    assert!(segments(directory.path(), QuorumId::CONTROLLER).len() > 1, "the names alone overfill a segment");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_takes_space_ahead_in_steps_of_the_configured_size() {
    let directory = directory();
    let options = Options { preallocate_step_bytes: 4_096, ..options(directory.path()) };
    let broker = Broker::start(options).await.expect("the broker starts");
    let topic = create(&broker, "orders", 1).await;
    produce(&broker, "orders", 0, &[&"x".repeat(500_000)]).await;
    stop(&broker).await;
    let segment = &segments(directory.path(), topic.partitions[0].quorum)[0];
    let taken_bytes = segment.metadata().expect("it is there").blocks() * 512;
    assert!(taken_bytes < 750_000, "{taken_bytes} bytes; without a limit on the step the space doubles");
}
