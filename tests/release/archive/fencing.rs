//! A promotion fences the former primary unless it is a rehearsal, so that only one cluster accepts writes.

use super::standby::{archive_of, contents, pair, run, wait_for_status};
use super::{remarks, restart};
use crate::fixtures::brokers::{Clients, wait_until};
use crate::fixtures::subjects::records::{batch, values};
use mq_proto::v1;
use mq_tests::cluster::Cluster;
use mq_tests::process::scratch;
use std::fs;

/// The body of the answer to a load balancer's check.
fn role(brokers: &Cluster) -> String {
    brokers.process(0).http("GET", "/primary", "").1
}

/// Restarts a cluster whose keeper then renews its claim only once a minute, as by default.
fn renew_claims_rarely(brokers: &mut Cluster) {
    brokers.set("MQ__STORE__COLLECT_INTERVAL", "1h");
    restart(brokers);
}

#[test]
fn a_promotion_beside_a_primary_that_may_be_running_needs_a_decision() {
    let dir = scratch();
    let [primary, standby] = pair(dir.path(), 1);
    for flags in ["", " --yes", " --dry-run", " --accept-incomplete", " --min-backup 1"] {
        let refusal = standby.refused(&format!("standby promote{flags}"), "may still be running");
        assert!(refusal.contains("--fence") && refusal.contains("--rehearsal"), "{refusal}");
    }
    let mut request = v1::PromoteStandbyRequest::default();
    assert!(standby.grpc(0).call_once(&request).unwrap_err().message().contains("may still be running"));
    request.fence = true;
    request.rehearsal = true;
    assert!(standby.grpc(0).call_once(&request).unwrap_err().message().contains("cannot be combined"));
    assert!(role(&standby).contains("is a standby"));

    // A hand-over that was cancelled is no reason to assume that the primary has stopped.
    run(&primary, &["standby hand-over --yes", "standby hand-over --cancel --yes", "backup create"]);
    standby.refused("standby promote", "may still be running");
}

#[test]
fn a_promotion_fences_without_being_asked_to() {
    let dir = scratch();
    let [mut primary, standby] = pair(dir.path(), 1);
    primary.ok("standby hand-over --yes");
    assert!(remarks(&standby, "standby promote").contains("the former primary is fenced"));
    restart(&mut primary);
    assert!(role(&primary).contains("fenced by its promoted standby"));
}

#[test]
fn a_running_primary_finds_the_fence_without_a_backup_or_a_claim() {
    let dir = scratch();
    let [mut primary, standby] = pair(dir.path(), 1);
    renew_claims_rarely(&mut primary);
    primary.ok("backup create");
    let claims = || {
        let mut found = super::files(&dir.path().join("store").join(archive_of(&primary)), "/claims/");
        found.retain(|path| !path.to_string_lossy().contains("promoted."));
        found
    };
    let before = claims();

    standby.ok("standby promote --fence");
    wait_until(|| role(&primary), |role| role.contains("fenced"));
    assert_eq!(claims(), before);
}

#[test]
fn no_broker_of_a_restarted_primary_acknowledges_a_write() {
    let dir = scratch();
    let [mut primary, mut standby] = [("primary", 3), ("standby", 1)].map(|(name, count)| {
        fs::create_dir(dir.path().join(name)).unwrap();
        let mut brokers = super::brokers(&dir.path().join(name), count);
        brokers.set("MQ__STORE__URL", &dir.path().join("store").to_string_lossy());
        brokers.start_all();
        brokers
    });
    run(&primary, &["topic create t -p 6", "produce t first", "backup create"]);
    standby.ok("standby start");
    primary.kill_all();
    standby.ok("standby promote --fence");
    standby.kill_all();

    // Without the archive's identity, the keeper's claims fail, so only the look at the start can find the notice.
    let archive = super::files(&dir.path().join("store"), "/fence").remove(0).parent().unwrap().to_owned();
    for name in ["identity", "fence"] {
        fs::remove_file(archive.join(name)).unwrap();
    }
    primary.start_all();
    for broker in 0..3 {
        for partition in 0..6 {
            let outcome = primary.grpc(broker).call_once(&batch("t", partition, values(&["late"])));
            assert!(outcome.is_err(), "broker {broker} has acknowledged a record for partition {partition}");
        }
    }
    assert!(role(&primary).contains("fenced"));
}

#[test]
fn a_primary_starts_and_writes_without_its_store() {
    let dir = scratch();
    let [mut primary, _standby] = pair(dir.path(), 1);
    fs::rename(dir.path().join("store"), dir.path().join("away")).unwrap();
    fs::write(dir.path().join("store"), "").unwrap();
    primary.ok("produce t second");
    restart(&mut primary);
    primary.ok("produce t third");
    assert_eq!(contents(&primary, "t"), "0:first,1:second,2:third,");
}

#[test]
fn a_second_standby_is_not_promoted_beside_the_first() {
    let dir = scratch();
    let [primary, first] = pair(dir.path(), 1);
    fs::create_dir(dir.path().join("second")).unwrap();
    let mut second = super::brokers(&dir.path().join("second"), 1);
    second.set("MQ__STORE__URL", &dir.path().join("store").to_string_lossy());
    second.start_all();
    second.ok("standby start");

    primary.ok("standby hand-over --yes");
    first.ok("standby promote");
    wait_for_status(&second, "has handed over");
    second.refused("standby promote", &format!("archive {}, has already replaced", archive_of(&first)));
}
