//! Scheduled backups do not lapse, and do not end up where they are lost with the data.

use super::standby::{archive_of, run};
use super::{files, remarks, replace_disks, wait_for_finding};
use crate::fixtures::brokers::{Clients, wait_until};
use mq_tests::cluster::Cluster;
use mq_tests::process::scratch;
use std::path::Path;

/// An empty cluster whose store has a backup of a cluster with a schedule.
fn after_a_loss(dir: &Path) -> Cluster {
    let mut brokers = super::brokers(dir, 1);
    brokers.start_all();
    run(
        &brokers,
        &["topic create t -p 1", "produce t one", "backup enable --every 1h --keep 5h", "backup create"],
    );
    replace_disks(&mut brokers);
    brokers
}

#[test]
fn a_restored_cluster_continues_the_schedule_in_its_own_archive() {
    let dir = scratch();
    let brokers = after_a_loss(dir.path());
    assert!(remarks(&brokers, "backup restore").contains("backups continue every 1h, kept for 5h"));

    let own_id = archive_of(&brokers);
    wait_until(|| files(&dir.path().join("store").join(&own_id), "/backups/"), |found| !found.is_empty());
    wait_until(|| brokers.ok("backup status"), |status| !status.contains("last backup  none"));
    brokers.ok(&format!("backup restore --archive {own_id} --topic t --as copy"));
    assert_eq!(brokers.ok("consume copy -o start:end"), "one\n");
}

#[test]
fn neither_a_restored_topic_nor_a_restored_cluster_replaces_a_decision() {
    let dir = scratch();
    let mut brokers = after_a_loss(dir.path());
    let listed = brokers.grpc(0).call(&mq_proto::v1::ListBackupsRequest::default());
    let lost_id = &listed.backups[0].archive_id;
    brokers.ok("backup restore --topic t");
    assert!(brokers.ok("backup status").contains("schedule     off"));

    replace_disks(&mut brokers);
    // The schedule takes its first backup at once, and a restore does not guess between two clusters.
    run(&brokers, &["backup enable --every 2h --keep 9h", "backup create"]);
    brokers.refused("backup restore", "choose an archive");
    brokers.ok(&format!("backup restore --archive {lost_id}"));
    assert!(brokers.ok("backup status").contains("every 2h, kept for 9h"));
}

#[test]
fn a_cluster_without_a_store_for_the_schedule_is_restored_and_says_so() {
    let dir = scratch();
    let mut brokers = after_a_loss(dir.path());
    brokers.set("MQ__STORE__RESTORE_URL", &dir.path().join("store").to_string_lossy());
    brokers.set("MQ__STORE__URL", "");
    super::restart(&mut brokers);
    assert!(remarks(&brokers, "backup restore -q").contains("the backup schedule is not running"));
    assert!(wait_for_finding(&brokers, "BACKUP_OVERDUE", true).contains("set store.url"));

    brokers.set("MQ__STORE__URL", &dir.path().join("other").to_string_lossy());
    super::restart(&mut brokers);
    brokers.ok("backup enable");
    wait_for_finding(&brokers, "BACKUP_OVERDUE", false);
}

#[test]
fn backups_are_not_scheduled_into_the_data_directory() {
    let dir = scratch();
    let mut brokers = super::brokers(dir.path(), 1);
    std::os::unix::fs::symlink(brokers.data_dir(0), dir.path().join("link")).unwrap();
    let inside = [brokers.data_dir(0).join("new/store"), dir.path().join("link/store"), "".into()];
    for store in inside {
        brokers.set("MQ__STORE__URL", &store.to_string_lossy());
        brokers.start_all();
        for line in ["backup enable --dry-run", "backup enable"] {
            brokers.refused(line, "is inside the broker's data directory");
        }
        brokers.ok("backup disable");
        brokers.kill_all();
    }

    brokers.set("MQ__STORE__URL", &format!("{}-backups", brokers.data_dir(0).display()));
    brokers.start_all();
    brokers.ok("backup enable");
}

#[test]
fn a_backup_with_a_name_is_found_without_reading_the_others() {
    let dir = scratch();
    let mut brokers = super::brokers(dir.path(), 1);
    brokers.start_all();
    run(&brokers, &["backup create --name one", "backup create --name two"]);
    let request = mq_proto::v1::ListBackupsRequest { name: "one".to_owned() };
    let listed = brokers.grpc(0).call(&request).backups;
    assert_eq!(Vec::from_iter(listed.iter().map(|backup| &*backup.name)), ["one"]);
}
