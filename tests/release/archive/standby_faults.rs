//! A standby keeps a backup that it can be promoted to, despite late objects, lost brokers and full disks.

use super::standby::{contents, pair, run, ship, wait_for_status};
use super::{files_with, remarks, wait_for_finding};
use crate::fixtures::brokers::{Clients, wait_until};
use crate::fixtures::subjects::records::{batch, values};
use mq_tests::cluster::Cluster;
use mq_tests::file_system::FileSystem;
use mq_tests::print_always;
use mq_tests::process::scratch;
use std::fs;
use std::path::Path;

#[test]
fn a_backup_is_applied_only_when_all_its_objects_have_arrived() {
    let dir = scratch();
    let [mut primary, mut standby] = pair(dir.path(), 1);
    standby.kill_all();
    run(&primary, &["produce t second", "backup create --name arrived"]);
    run(&primary, &["topic create u -p 1", "produce u debit", "backup create --name arrived-too"]);
    run(&primary, &["produce u refund", "produce t delayed", "backup create --name late"]);
    primary.kill_all();
    for path in files_with(&dir.path().join("store"), "", "delayed") {
        fs::remove_file(path).unwrap();
    }

    standby.start_all();
    wait_for_status(&standby, "applied      backup arrived-too ");
    wait_for_status(&standby, "may still arrive");
    for line in ["standby promote --fence --dry-run", "standby promote --fence"] {
        assert!(remarks(&standby, line).contains("a newer backup may exist"));
    }
    assert_eq!([contents(&standby, "t"), contents(&standby, "u")], ["0:first,1:second,", "0:debit,"]);
}

/// The standby's last broker is down, and has the only replica of one partition of `wide`.
fn standby_without_a_broker(dir: &Path) -> Cluster {
    let [mut primary, mut standby] = pair(dir, 3);
    primary.ok("topic create wide -p 3 --replication-factor 1");
    for partition in 0..3 {
        primary.ok(&format!("produce wide -p {partition} kept"));
    }
    primary.ok("consume wide -g g -n 3 --auto-ack");
    ship(&primary, &standby, "one");
    primary.kill_all();
    standby.kill(2);
    standby
}

#[test]
fn the_partitions_of_a_lost_broker_are_copied_again_for_a_promotion() {
    let dir = scratch();
    let standby = standby_without_a_broker(dir.path());
    assert!(standby.ok("standby promote --fence").contains("the state of backup one of"));
    assert_eq!(contents(&standby, "wide"), "0:kept,".repeat(3));
    standby.ok("produce wide new");
    assert_eq!(standby.ok("consume wide -g g -n 1"), "new\n");
}

#[test]
fn without_the_store_only_a_forced_promotion_gives_up_a_lost_broker() {
    let dir = scratch();
    let standby = standby_without_a_broker(dir.path());
    fs::rename(dir.path().join("store"), dir.path().join("lost")).unwrap();
    assert!(
        standby
            .refused("standby promote --fence", "--accept-incomplete")
            .contains("start the brokers of wide/")
    );
    assert!(
        remarks(&standby, "standby promote --fence --accept-incomplete")
            .contains("the offsets 0 to 0 of wide/")
    );
    assert_eq!([contents(&standby, "t"), contents(&standby, "wide")], ["0:first,", "0:kept,0:kept,"]);
}

/// Runs a test on a primary and its standby, whose disk is small.
fn with_small_disk(test: impl FnOnce(&Cluster, &Cluster, &FileSystem)) {
    let dir = scratch();
    let disk = match FileSystem::ext4(&dir.path().join("image"), &dir.path().join("standby"), 24 << 20) {
        Ok(disk) => disk,
        Err(why) => return print_always(&format!("skipped: {why}")),
    };
    let [primary, standby] = pair(dir.path(), 1);
    test(&primary, &standby, &disk);
}

/// Writes more into a new topic than the standby's disk can take.
fn overfill(primary: &Cluster, standby: &Cluster, topic: &str) {
    primary.ok(&format!("topic create {topic} -p 1"));
    for _ in 0..32 {
        let request = mq_proto::v1::ProduceRequest {
            compression: mq_proto::v1::Compression::None.into(),
            ..batch(topic, 0, values(&[&"x".repeat(900_000)]))
        };
        primary.grpc(0).call(&request);
    }
    primary.ok("backup create");
    wait_until(
        || standby.ok("standby status"),
        |status| status.contains("problem") && status.contains("full"),
    );
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn a_full_standby_catches_up_when_the_primary_deletes_the_cause() {
    with_small_disk(|primary, standby, _| {
        for (topic, remedy) in [
            ("purged", "topic delete purged --purge --yes"),
            ("trimmed", "topic trim trimmed --to end --yes"),
        ] {
            overfill(primary, standby, topic);
            run(primary, &[remedy, &format!("produce t {topic}")]);
            ship(primary, standby, topic);
        }
        standby.ok("standby promote --fence");
        assert_eq!(contents(standby, "t"), "0:first,1:purged,2:trimmed,");
    });
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn a_standby_that_a_step_has_filled_is_promoted_as_its_error_advises() {
    with_small_disk(|primary, standby, _| {
        primary.ok("consume t -g g -n 1");
        overfill(primary, standby, "runaway");
        for line in ["standby promote --fence --dry-run", "standby promote --fence"] {
            assert!(standby.refused(line, "--accept-incomplete").contains("is full"));
        }
        assert!(remarks(standby, "standby promote --fence --accept-incomplete").contains("of runaway/0"));
        assert!(contents(standby, "t") == "0:first," && standby.ok("group list").contains('g'));
    });
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn a_standby_whose_disk_is_full_between_steps_keeps_its_whole_backup() {
    with_small_disk(|primary, standby, disk| {
        primary.ok("consume t -g g -n 1");
        ship(primary, standby, "whole");
        let _filler = disk.fill_but("other", 600 << 10);
        wait_for_finding(standby, "DISK_FULL", true);
        run(primary, &["produce t second", "backup create"]);
        wait_for_status(standby, "needs room for t/0");

        assert!(standby.ok("standby promote --fence").contains("the state of backup whole of"));
        assert_eq!(contents(standby, "t"), "0:first,");
    });
}
