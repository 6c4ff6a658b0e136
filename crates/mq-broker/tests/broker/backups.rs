//! Backups of a broker whose topics change meanwhile.

use crate::running::{client, create, delete, start_with};
use mq_testkit::within;
use std::time::Duration;

/// An auto-delete queue is such a topic. The wait for its leader would outlast this test.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_does_not_wait_for_a_topic_that_is_purged_meanwhile() {
    let broker = start_with(&|options| options.limits.leaders_wait_ms = 3_600_000).await;
    let session = client(&broker);
    let catalog = async || session.backups().overview().await.expect("it is allowed").catalog;

    for round in 0..3 {
        let backup = format!("backup-{round}");
        let topics = ["a", "b", "c", "d", "e", "f"];
        for topic in topics {
            create(&broker, topic, 1).await;
        }
        session.backups().create(backup.clone(), false).await.expect("the broker has a store");
        within(async {
            while catalog().await.attempt.name != backup {
                tokio::task::yield_now().await;
            }
            for topic in topics {
                delete(&broker, topic, true).await;
            }
            while !catalog().await.wanted_name.is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await;
        assert_eq!(catalog().await.last_backup().map(|last| &*last.lacks), Some(""));
    }
}
