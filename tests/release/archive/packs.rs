//! With a frequent schedule, the partitions of a broker share the requests of a backup.

use super::{files, files_with};
use crate::fixtures::brokers::{Clients, wait_until};
use crate::fixtures::subjects::records::{batch, values};
use mq_tests::cluster::Cluster;
use mq_tests::process::scratch;
use std::path::Path;

const PARTITIONS_COUNT: usize = 8;
const TOPICS: [&str; 2] = ["kept", "purged"];

/// A broker with a schedule that takes no further backup during a test.
fn scheduled(dir: &Path) -> Cluster {
    let mut brokers = super::brokers(dir, 1);
    brokers.start_all();
    for topic in TOPICS {
        brokers.ok(&format!("topic create {topic} -p {PARTITIONS_COUNT}"));
    }
    brokers.ok("backup enable --every 10m --keep 1s");
    brokers.ok("backup create --name empty");
    brokers
}

/// Writes a record to each partition, and takes a backup with the same name.
fn write_and_back_up(brokers: &Cluster, text: &str) {
    let grpc = brokers.grpc(0);
    for topic in TOPICS {
        for partition in 0..PARTITIONS_COUNT as i32 {
            grpc.call(&batch(topic, partition, values(&[&format!("{text}-of-{topic}")])));
        }
    }
    brokers.ok(&format!("backup create --name {text}"));
}

fn restored_count(brokers: &Cluster) -> usize {
    brokers.ok("backup verify --deep");
    brokers.ok("backup restore --topic kept --as copy");
    brokers.ok("consume copy -o start:end").lines().count()
}

#[test]
fn a_backup_writes_few_keys_and_a_lost_pack_is_uploaded_again_without_the_rest_of_the_logs() {
    let dir = scratch();
    let brokers = scheduled(dir.path());
    write_and_back_up(&brokers, "first");
    write_and_back_up(&brokers, "second");
    let keys_count = files(dir.path(), "/logs/").len();
    assert!(keys_count <= 2 * PARTITIONS_COUNT, "{keys_count} keys for {} objects", 4 * PARTITIONS_COUNT);

    let first = files_with(dir.path(), "/logs/", "first-of");
    std::fs::remove_file(&files_with(dir.path(), "/logs/packs/", "second-of")[0]).unwrap();
    brokers.ok("backup create --name repaired");
    assert_eq!(files_with(dir.path(), "/logs/", "first-of"), first);
    assert_eq!(restored_count(&brokers), 2 * PARTITIONS_COUNT);
}

#[test]
fn idle_partitions_do_not_keep_the_records_of_a_purged_topic_in_the_store() {
    let dir = scratch();
    let brokers = scheduled(dir.path());
    write_and_back_up(&brokers, "first");
    assert!(!files_with(dir.path(), "/logs/packs/", "first-of-purged").is_empty());

    brokers.ok("topic delete purged --purge --yes");
    brokers.ok("backup disable");
    brokers.ok("backup delete first --yes");
    wait_until(|| files_with(dir.path(), "/logs/", "first-of-purged"), Vec::is_empty);
    assert!(!files_with(dir.path(), "/logs/", "first-of-kept").is_empty(), "the lists have been emptied");

    brokers.ok("backup create");
    assert_eq!(restored_count(&brokers), PARTITIONS_COUNT);
}
