//! A single broker with a directory, and what goes wrong with them.

use super::{change, files, replace_disks, restart, wait_for_finding};
use crate::fixtures::brokers::{Clients, wait_until};
use crate::fixtures::subjects::{archive, records};
use mq_kafka_wire::{list_offsets, offset_for_leader_epoch as epochs};
use mq_proto::v1::{IsolationLevel::ReadCommitted, offset_spec::Spec};
use mq_tests::cluster::{Cluster, Port};
use mq_tests::process::scratch;
use mq_tests::secured::{mqctl, stderr, stdout};
use std::fs;
use std::path::Path;

const READ: &str = "consume t -o start:end";

/// A broker with the topic `t`, whose first records only the store has, and all its records.
fn with_history(dir: &Path) -> (Cluster, String) {
    let mut brokers = super::brokers(dir, 1);
    brokers.start_all();
    archive::write_history(&brokers, "t");
    let all = brokers.ok(READ);
    (brokers, all)
}

#[test]
fn a_cluster_that_asks_for_nothing_leaves_the_store_alone_and_backups_are_incremental() {
    let dir = scratch();
    let mut brokers = super::brokers(dir.path(), 1);
    brokers.start_all();
    for line in [
        "topic create t -p 1",
        "produce t a",
        "backup status",
        "backup list",
        "backup create --dry-run",
        "backup enable --dry-run",
    ] {
        brokers.ok(line);
    }
    assert!(!dir.path().join("store").exists());
    for (line, objects_count) in [("topic list", 1), ("topic list", 1), ("produce t b", 2)] {
        brokers.ok(line);
        brokers.ok("backup create");
        assert_eq!(files(dir.path(), "/logs/").len(), objects_count);
    }
    wait_for_finding(&brokers, "BACKUP_ON_OWN_DISK", true);
    brokers.ok("backup restore --topic t --as copy --dry-run");
    brokers.refused("topic describe copy", "copy");
    brokers.refused("backup restore", "the cluster is not empty");
    brokers.refused("backup restore --topic t", "exists");
    brokers.refused("backup restore --topic t --as copy --at @-1h", "no such backup");
    brokers.refused("backup restore --topic u", "has no topic");
}

#[test]
fn while_the_store_is_away_writes_go_on_and_nothing_is_evicted() {
    let dir = scratch();
    let (brokers, before) = with_history(dir.path());
    let (store, away) = (dir.path().join("store"), dir.path().join("away"));
    // An empty directory takes its place, as for a file system that is not mounted.
    fs::rename(&store, &away).unwrap();
    for _ in 0..5 {
        brokers.grpc(0).call(&records::batch("t", 0, records::whole_segment()));
    }
    wait_for_finding(&brokers, "STORE_FAILING", true);
    assert!(brokers.metric("mq_store_failing") == 1 && brokers.metric("mq_upload_waiting_bytes") > 300_000);
    brokers.refused("backup create", "identity");
    let tail = brokers.ok(&format!("consume t -o {}:end", before.lines().count()));
    assert_eq!(tail.lines().count(), 5);

    wait_until(
        || {
            drop(fs::remove_dir_all(&store));
            fs::rename(&away, &store).err()
        },
        Option::is_none,
    );
    brokers.ok("backup create");
    brokers.ok("backup verify --deep");
    wait_for_finding(&brokers, "STORE_FAILING", false);
    assert!(brokers.ok(READ) == before + &tail);
}

#[test]
fn a_corrupt_or_missing_object_is_an_error_and_no_skip() {
    let dir = scratch();
    let (mut brokers, _) = with_history(dir.path());
    brokers.ok("backup create");
    let first = files(dir.path(), "/logs/").remove(0);
    change(&first, |bytes| bytes[1_000] ^= 1);
    for cause in ["is corrupt in the store", "is missing in the store"] {
        restart(&mut brokers);
        let read = brokers.mqctl(READ);
        assert!(stderr(&read).contains(cause) && read.stdout.is_empty(), "{}", stderr(&read));
        brokers.refused("backup verify --deep", cause);
        drop(fs::remove_file(&first));
    }
    wait_for_finding(&brokers, "ARCHIVE_DAMAGED", true);
    brokers.refused("backup restore --topic t --as copy", "is missing in the store");
}

#[test]
fn a_restored_history_keeps_its_times_survives_a_kill_and_needs_the_old_archive_no_more() {
    let dir = scratch();
    let (mut brokers, all) = with_history(dir.path());
    let times = |brokers: &Cluster| {
        let find = |spec| records::find(&brokers.grpc(0), &records::point("t", 0, spec), ReadCommitted);
        [0, 1, 2, 3].map(|offset| {
            find(Spec::Offset(offset)).timestamp.map(|time| (time, find(Spec::Time(time)).offset)).unwrap()
        })
    };
    let before = times(&brokers);
    assert_eq!(before.map(|(_, offset)| offset), [0, 1, 2, 3]);
    brokers.ok("backup create");
    brokers.set("MQ__STORE__RESTORE_URL", &dir.path().join("store").to_string_lossy());
    brokers.set("MQ__STORE__URL", &dir.path().join("new").to_string_lossy());
    replace_disks(&mut brokers);
    let source = files(&dir.path().join("store"), "");
    brokers.ok("backup restore");
    assert_eq!(files(&dir.path().join("store"), ""), source);
    fs::remove_dir_all(dir.path().join("store")).unwrap();
    restart(&mut brokers);
    assert!(brokers.ok(READ) == all);
    assert_eq!(times(&brokers), before);
    assert!(!brokers.ok("cluster health").contains("INCOMPLETE_STATE"));
}

#[test]
fn a_sole_replica_rebuilds_its_list_from_the_store() {
    let dir = scratch();
    let (mut brokers, all) = with_history(dir.path());
    brokers.kill(0);
    let snapshot = files(brokers.data_dir(0), "/quorums/1024-")
        .into_iter()
        .find(|it| it.extension().is_some_and(|it| it == "snap"));
    fs::remove_file(snapshot.unwrap()).unwrap();
    brokers.start_all();
    wait_until(|| brokers.mqctl(READ).stdout == all.as_bytes(), |is_whole| *is_whole);
    brokers.ok("backup create");
    brokers.ok("backup verify --deep");
}

#[test]
fn a_clone_deletes_nothing_until_an_operator_claims_the_archive() {
    let (dir, other) = (scratch(), scratch());
    let (mut original, all) = with_history(dir.path());
    original.stop_all();
    super::copy_directory(original.data_dir(0), other.path());
    let mut clone = super::brokers(other.path(), 1);
    clone.environment = original.environment.clone();
    original.start_all();
    clone.start_all();
    wait_for_finding(&original, "ARCHIVE_CONTESTED", true);
    wait_for_finding(&clone, "ARCHIVE_CONTESTED", true);

    clone.ok("topic delete t --purge --yes");
    let lists_count = files(dir.path(), "/lists/").len();
    wait_until(|| files(dir.path(), "/lists/").len(), |count| *count > lists_count + 10); // far beyond the horizon
    assert!(original.ok(READ) == all);
    original.stop_all();
    clone.ok("store claim --yes");
    wait_until(|| files(dir.path(), "/logs/"), Vec::is_empty);
}

#[test]
fn a_backup_of_a_newer_format_is_refused_and_no_older_one_taken_for_it() {
    let dir = scratch();
    let (mut brokers, _) = with_history(dir.path());
    brokers.ok("backup create --name old");
    brokers.ok("backup create --name new");
    replace_disks(&mut brokers);
    change(&files(dir.path(), "/backups/").pop().unwrap(), |bytes| {
        let end = 12 + usize::from(bytes[11]);
        bytes[7] = 2;
        let checksum = crc32fast::hash(&bytes[..end]);
        bytes[end..end + 4].copy_from_slice(&checksum.to_be_bytes());
    });
    for line in ["backup restore", "backup restore new", "backup verify"] {
        brokers.refused(line, "has format 2, and this version reads format 1");
    }
    stdout(&mqctl(&format!("backup verify old --deep --store {}/store", dir.path().display())));
}

#[test]
fn a_cluster_without_logins_does_not_give_away_the_backup_of_one_with_logins() {
    let dir = scratch();
    let (mut brokers, all) = with_history(dir.path());
    let grpc = brokers.endpoints(Port::Grpc).join(",");
    let assert_needs_login = |line: &str| {
        let said = String::from_utf8(mqctl(&format!("--brokers {grpc} {line} -o json")).stdout).unwrap();
        assert!(said.contains("UNAUTHENTICATED"), "{said}");
    };
    brokers.ok("auth observe");
    assert_needs_login("backup create");
    brokers.ok("auth enforce");
    brokers.ok("backup create");
    brokers.environment.retain(|(name, _)| !name.contains("ADMIN"));
    replace_disks(&mut brokers);
    assert_needs_login("backup restore --topic t");
    brokers.ok("backup restore");
    assert!(brokers.ok(READ) == all);
    assert!(mqctl(&format!("--brokers {grpc} {READ}")).stdout.is_empty());
}

#[test]
fn tiering_of_an_old_topic_excludes_compaction_and_stays_on() {
    let dir = mq_tests::fixture::unpack("format-5/single.tar.gz");
    let mut brokers = super::brokers(dir.path(), 1);
    brokers.start_all();
    let tier = "topic alter late.orders --set remote.storage.enable=true";
    brokers.ok(tier);
    brokers.ok("backup create");
    brokers.refused("topic alter late.orders --unset remote.storage.enable", "cannot be switched off");
    brokers.refused("topic alter late.orders --set cleanup.policy=compact", "both compacted and tiered");
    brokers.refused("topic alter late.prices --set remote.storage.enable=true", "both compacted and tiered");
}

#[test]
fn kafkas_clients_learn_the_ends_of_tiers_and_of_recent_epochs_without_the_store() {
    let dir = scratch();
    let (mut brokers, _) = with_history(dir.path());
    brokers.ok("produce t more");
    brokers.kill(0);
    fs::remove_dir_all(dir.path().join("store")).unwrap();
    brokers.start_all();
    let mut kafka = brokers.kafka();
    let [earliest, local, tiered] = [-2, -4, -5].map(|timestamp| {
        let partitions = vec![list_offsets::ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![list_offsets::ListOffsetsTopic { name: "t".to_owned(), partitions }];
        let request = list_offsets::Request { topics, ..Default::default() };
        kafka.call(9, &request, |it| it.topics[0].partitions[0].error_code).topics[0].partitions.remove(0)
    });
    assert!(earliest.offset == 0 && (3..=tiered.offset + 1).contains(&local.offset), "{local:?} {tiered:?}");
    let partitions =
        vec![epochs::OffsetForLeaderPartition { leader_epoch: earliest.leader_epoch, ..Default::default() }];
    let topics = vec![epochs::OffsetForLeaderTopic { topic: "t".to_owned(), partitions }];
    let ended = kafka.call(4, &epochs::Request { topics, ..Default::default() }, |it| {
        it.topics[0].partitions[0].error_code
    });
    assert_eq!(ended.topics[0].partitions[0].end_offset, 6);
}

#[test]
fn queues_groups_searches_and_retention_reach_evicted_records() {
    let dir = scratch();
    let (brokers, all) = with_history(dir.path());
    brokers.ok("group seek g -t t --to 1");
    let described =
        || serde_json::from_str::<serde_json::Value>(&brokers.ok("group describe g -o json")).unwrap();
    wait_until(described, |group| group["partitions"][0]["lag_ms"].as_i64() > Some(0));
    assert!(brokers.ok("consume t --queue q -n 5 --auto-ack") == all);
    assert!(brokers.ok("consume t -g g -n 1").starts_with("evicted-2"));
    assert!(brokers.ok("search t offset<1").contains("evicted-1"));
    brokers.ok("topic alter t --set retention.ms=1 --yes");
    wait_until(|| files(dir.path(), "/logs/"), Vec::is_empty);
    assert_eq!(brokers.ok(READ), "");
}
