//! What the archive must neither lose nor bring back.

use super::{change, files, files_with, remarks, replace_disks, wait_for_finding};
use crate::fixtures::brokers::{Clients, wait_until};
use crate::fixtures::subjects::records::{batch, values, whole_segment};
use mq_tests::cluster::Cluster;
use mq_tests::process::scratch;
use std::fs;
use std::path::Path;

const READ: &str = "consume t -o start:end";

fn started(dir: &Path) -> Cluster {
    let mut brokers = super::brokers(dir, 1);
    brokers.start_all();
    brokers
}

#[test]
fn records_whose_object_is_lost_are_uploaded_again_before_they_are_evicted() {
    lose_object_and_evict(0);
}

#[test]
fn a_lost_object_that_begins_below_the_log_start_is_uploaded_again() {
    lose_object_and_evict(1);
}

fn lose_object_and_evict(log_start: u64) {
    let dir = scratch();
    let mut brokers = super::brokers(dir.path(), 1);
    brokers.set("MQ__STORE__COLLECT_INTERVAL", "1h"); // so that only the eviction looks
    brokers.start_all();
    brokers.ok("topic create t -p 1 -c segment.bytes=65536");
    for records in
        [values(&["old"]), values(&["precious"]), whole_segment(), whole_segment(), values(&["last"])]
    {
        brokers.grpc(0).call(&batch("t", 0, records));
    }
    brokers.ok("topic alter t --set remote.storage.enable=true");
    wait_until(|| brokers.metric("mq_uploaded_bytes_total"), |bytes| *bytes > 0);
    brokers.ok(&format!("topic trim t --partition 0 --to {log_start} --yes"));
    let all = brokers.ok(READ);
    fs::remove_file(&files_with(dir.path(), "/logs/", "precious")[0]).expect("the object exists");

    brokers.ok("topic alter t --set local.retention.bytes=1");
    let data_dirs = brokers.live_files("waits until the broker has evicted the segment");
    wait_until(|| files_with(&data_dirs[0], "/quorums/", "precious"), Vec::is_empty);
    assert!(brokers.ok(READ) == all);
    assert!(brokers.log(0).contains("is missing in the store"));
}

#[test]
fn a_restore_goes_past_damage_only_when_asked_and_names_the_offsets() {
    for (is_tiered, is_gone) in [(false, false), (true, false), (true, true)] {
        let dir = scratch();
        let mut brokers = super::brokers(dir.path(), 1);
        brokers.set("MQ__STORE__OBJECT_BYTES", "64KiB");
        brokers.start_all();
        brokers.ok(&format!("topic create t -p 1 -c remote.storage.enable={is_tiered}"));
        for offset in 0..20 {
            brokers.grpc(0).call(&batch("t", 0, values(&[&format!("record-{offset}-").repeat(1_000)])));
        }
        brokers.ok("user create ada --generate-password");
        brokers.ok("backup create");
        replace_disks(&mut brokers);
        for object in files_with(dir.path(), "/logs/", "record-3-") {
            change(&object, |bytes| {
                let at = bytes.windows(9).position(|window| window == b"record-3-").unwrap();
                bytes[at] ^= 1;
                bytes.truncate(if is_gone { 0 } else { bytes.len() });
            });
        }
        if is_gone {
            brokers.refused("backup restore", "--skip-damaged");
        }

        let restored = remarks(&brokers, "backup restore --skip-damaged");
        let gaps: serde_json::Value = serde_json::from_str(&brokers.ok("backup gaps -o json")).unwrap();
        let [first, last] = ["first_offset", "last_offset"].map(|name| gaps[0][name].as_u64().unwrap());
        assert!(restored.contains(&format!("missing: the offsets {first} to {last} of t/0")));
        assert!(
            gaps[1].is_null() && (first..=last).contains(&3) && last - first < if is_gone { 9 } else { 3 }
        );
        let expected =
            (0..20).filter(|offset| !(first..=last).contains(offset)).map(|offset| format!("{offset}\n"));
        assert_eq!(brokers.ok(&format!("{READ} -f %o\\n")), expected.collect::<String>());
        assert!(brokers.ok("user list").contains("ada"));
    }
}

#[test]
fn what_compaction_has_erased_leaves_the_backups_and_does_not_return_with_tiering() {
    let dir = scratch();
    let brokers = started(dir.path());
    brokers.ok(
        "topic create t -p 1 -c cleanup.policy=compact -c delete.retention.ms=100 -c max.compaction.lag.ms=1000 \
         -c segment.ms=1000",
    );
    for line in
        ["produce t -k customer ERASE-ME", "backup create --name before", "produce t -k customer anonymous"]
    {
        brokers.ok(line);
    }
    brokers.ok("produce t -k other last");
    wait_until(|| brokers.ok(READ), |read| !read.contains("ERASE-ME"));

    // Backups list the outdated object until its replacement is uploaded.
    let back_up_and_restore = || {
        brokers.ok("backup create --name after");
        brokers.ok("backup restore --topic t --as copy");
        let restored = brokers.ok("consume copy -o start:end");
        brokers.ok("topic delete copy --purge --yes");
        if restored.contains("ERASE-ME") {
            brokers.ok("backup delete after --yes");
        }
        restored
    };
    wait_until(back_up_and_restore, |restored| restored == "anonymous\nlast\n");
    brokers.ok("backup delete before --yes");
    wait_until(|| files_with(dir.path(), "/logs/", "ERASE-ME"), Vec::is_empty);
    brokers.ok("topic alter t -y --set cleanup.policy=delete --set remote.storage.enable=true --set local.retention.bytes=0");
    let data_dirs = brokers.live_files("waits until the broker has evicted the segment");
    wait_until(|| files_with(&data_dirs[0], "/quorums/", "anonymous"), Vec::is_empty);
    assert_eq!(brokers.ok(READ), "anonymous\nlast\n");
}

#[test]
fn deleting_the_last_backup_frees_its_objects() {
    let dir = scratch();
    let brokers = started(dir.path());
    for line in
        ["topic create t -p 1", "produce t a", "backup create --name only", "backup delete only --yes"]
    {
        brokers.ok(line);
    }
    wait_until(|| brokers.metric("mq_archive_deleted_objects_total"), |count| *count == 1);
    assert_eq!(files(dir.path(), "/logs/").len(), 0);
    assert!(brokers.log(0).contains("deleted an object"));
}

#[test]
fn a_restored_copy_neither_expires_nor_loses_its_settled_records_at_once() {
    let dir = scratch();
    let brokers = started(dir.path());
    brokers.ok("topic create t -p 1 -c cleanup.policy=acked -c segment.ms=1000");
    brokers.ok("queue alter t w --set ttl.ms=3000 --set dead.letters=discard");
    for line in ["produce t a b c", "consume t --queue w -n 1", "backup create"] {
        brokers.ok(line);
    }
    let wait_until_empty =
        || wait_until(|| brokers.mqctl(READ), |ran| ran.status.success() && ran.stdout.is_empty());
    wait_until_empty();

    brokers.ok("backup restore --topic t --as copy");
    brokers.ok("produce t later");
    wait_until_empty();
    assert_eq!(brokers.ok("consume copy -o start:end"), "a\nb\nc\n");
    assert_eq!(brokers.ok("consume copy --queue w -n 2 --auto-ack"), "b\nc\n");
}

#[test]
fn a_restore_into_a_new_cluster_with_a_backup_of_its_own_asks_which_is_meant() {
    let dir = scratch();
    let mut brokers = started(dir.path());
    for line in ["topic create t -p 1", "produce t a", "backup create --name old"] {
        brokers.ok(line);
    }
    replace_disks(&mut brokers);
    brokers.ok("backup create --name empty");
    wait_for_finding(&brokers, "BACKUP_ON_OWN_DISK", true);

    let said = brokers.refused("backup restore", "several clusters");
    let candidate =
        said.split("--archive ").find(|it| it.contains("topics: 1")).unwrap().split(" (").next().unwrap();
    let restored = remarks(&brokers, &format!("backup restore --archive {candidate}"));
    assert!(restored.contains(candidate.split(' ').next().unwrap()), "{restored}");
    assert_eq!(brokers.ok(READ), "a\n");
}
