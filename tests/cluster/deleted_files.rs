//! A data directory that another program takes away from a running broker. `mq-log` tests the single files.

use mq_tests::process::{Mqd, pause, scratch};
use mq_tests::recorded::RecordedTopic;
use std::time::{Duration, Instant};

/// Ends a test that hangs.
const LIMIT: Duration = Duration::from_secs(60);
const RECORD_BYTES: usize = 100;

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_whose_directory_was_moved_ends_and_has_its_records_when_it_is_moved_back() {
    let dir = scratch();
    let (data, moved) = (dir.path().join("data"), dir.path().join("moved"));
    let mut mqd = Mqd::start(&data);
    let channel = mqd.channel().await;
    let mut topic = RecordedTopic::create(&channel, "kept").await;
    topic.send(&channel, RECORD_BYTES).await.expect("the directory is in its place");

    std::fs::rename(&data, &moved).expect("it is writable");
    let begun = Instant::now();
    while topic.send(&channel, RECORD_BYTES).await.is_ok() {
        assert!(begun.elapsed() < LIMIT, "records are still acknowledged; the log:\n{}", mqd.log());
        pause();
    }
    assert!(!mqd.wait_for_end().success());
    std::fs::rename(&moved, &data).expect("it is writable");
    let log = mqd.log();
    assert!(log.contains("the process ends"), "it does not say what follows:\n{log}");

    let mqd = Mqd::start(&data);
    assert!(topic.check(&mqd.channel().await).await > 0);
}
