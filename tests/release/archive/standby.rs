//! A standby follows a primary through a shared directory, and takes over from it.

use super::{change, copy_directory, corrupt_record, files, files_with, remarks, restart, wait_for_finding};
use crate::fixtures::brokers::{Clients, wait_until};
use crate::fixtures::subjects::batches;
use crate::fixtures::subjects::records::{batch, fetch_all, record, whole_segment};
use crate::fixtures::subjects::transactions::Producer;
use mq_amqp_wire::{Method, Properties, Table};
use mq_kafka_wire::{ErrorCode, Uuid, metadata};
use mq_proto::v1::IsolationLevel::ReadCommitted;
use mq_tests::cluster::Cluster;
use mq_tests::process::{free_address, scratch};
use std::fs;
use std::io::Read;
use std::net::TcpStream;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

const COPIES_AGAIN: &str = "copies a partition again";

/// A primary whose topic `t` has the record "first", and its standby with so many brokers.
pub(super) fn pair(dir: &Path, standby_count: usize) -> [Cluster; 2] {
    let [primary, standby] = [("primary", 1), ("standby", standby_count)].map(|(name, count)| {
        fs::create_dir_all(dir.join(name)).expect("the directory is writable");
        let mut brokers = super::brokers(&dir.join(name), count);
        brokers.set("MQ__STORE__URL", &dir.join("store").to_string_lossy());
        brokers.start_all();
        brokers
    });
    run(&primary, &["topic create t -p 1", "produce t first", "backup create"]);
    standby.ok("standby start");
    [primary, standby]
}

#[track_caller]
pub(super) fn run(brokers: &Cluster, lines: &[&str]) {
    for line in lines {
        brokers.ok(line);
    }
}

/// Takes a backup, and waits until the standby has applied it.
pub(super) fn ship(primary: &Cluster, standby: &Cluster, name: &str) {
    primary.ok(&format!("backup create --name {name}"));
    wait_for_status(standby, &format!("applied      backup {name} "));
}

#[track_caller]
pub(super) fn wait_for_status(standby: &Cluster, text: &str) {
    wait_until(|| standby.ok("standby status"), |status| status.contains(text));
}

pub(super) fn contents(brokers: &Cluster, topic: &str) -> String {
    brokers.ok(&format!("consume {topic} -o start:end -f %o:%v,"))
}

fn assert_refuses_writes(brokers: &Cluster, why: &str) {
    let lines = [
        "topic trim t --to 1 --yes",
        "topic create u",
        "topic delete t --yes",
        "group delete g --yes",
        "user delete ann --yes",
    ];
    for line in lines {
        brokers.refused(&format!("{line} -X request.timeout.ms=1500"), why);
    }
}

/// The test's AMQP client panics with the broker's reason.
fn amqp_refusal(act: impl FnOnce()) -> String {
    let panic = catch_unwind(AssertUnwindSafe(act)).expect_err("the broker refuses");
    *panic.downcast().expect("the message is formatted")
}

pub(super) fn archive_of(brokers: &Cluster) -> String {
    let status: serde_json::Value =
        serde_json::from_str(&brokers.ok("backup status -o json")).expect("it is JSON");
    status["archive_id"].as_str().expect("it is text").to_owned()
}

#[test]
fn it_follows_every_kind_of_change_and_is_promoted_without_the_store() {
    let dir = scratch();
    let [mut primary, mut standby] = pair(dir.path(), 3);
    for line in [
        "produce t x",
        "consume t -n 1",
        "consume t -g g -n 1",
        "consume t --queue q -n 1",
        "topic create u",
        "backup create",
    ] {
        standby.refused(line, "this is a standby");
    }
    assert!(wait_for_finding(&standby, "STANDBY", true).contains("s behind its primary"));
    assert_eq!(standby.metric("mq_standby "), 1);

    run(&primary, &["topic create gone -p 1", "topic create again -p 2", "produce again old"]);
    run(
        &primary,
        &[
            "produce t second third",
            "consume t -g g -n 1",
            "consume t -g deleted -n 1",
            "consume t --queue q -n 1",
        ],
    );
    ship(&primary, &standby, "one");
    run(
        &primary,
        &[
            "topic delete gone --yes",
            "topic delete again --yes",
            "topic create again -p 1",
            "produce again new",
        ],
    );
    run(&primary, &["consume t -g g -n 1", "consume t --queue q -n 1", "group delete deleted --yes"]);
    run(
        &primary,
        &["topic trim t --to 1 --yes", "topic alter again --partitions 3", "produce again -p 2 added"],
    );
    run(&primary, &["topic alter t --set max.message.bytes=4321", "user create ann --generate-password"]);
    ship(&primary, &standby, "two");

    primary.kill_all();
    fs::rename(dir.path().join("store"), dir.path().join("lost")).unwrap();
    restart(&mut standby);
    standby.refused("standby promote --min-backup 1000000", "has not applied backup 1000000");
    assert!(remarks(&standby, "standby promote --fence").contains("a newer backup may exist"));
    wait_for_status(&standby, "from backup two of");
    assert_eq!(contents(&standby, "t"), "1:second,2:third,");
    assert_eq!([contents(&standby, "again -p 0"), contents(&standby, "again -p 2")], ["0:new,", "0:added,"]);
    assert_eq!([standby.ok("consume t -g g -n 1"), standby.ok("consume t --queue q -n 1")], ["third\n"; 2]);
    assert!(!standby.ok("topic list").contains("gone") && !standby.ok("group list").contains("deleted"));
    assert!(standby.ok("topic describe t").contains("4321") && standby.ok("user list").contains("ann"));
    standby.ok("produce t fourth");
}

/// These protocols would not tell a client that its message has no queue.
#[test]
fn amqp_and_zeromq_clients_cannot_publish_into_a_standby() {
    let dir = scratch();
    let [_primary, mut standby] = pair(dir.path(), 1);
    let zeromq = free_address();
    standby.ok("standby stop --yes");
    standby.set("MQ__ZEROMQ__LISTEN", &format!("{zeromq}=t"));
    restart(&mut standby);
    let mut connected = standby.amqp();
    standby.ok("standby start");

    assert!(
        amqp_refusal(|| connected.publish("", "t", &Properties::default(), "x")).contains("is a standby")
    );
    assert!(amqp_refusal(|| drop(standby.amqp())).contains("is a standby"));
    assert_eq!(TcpStream::connect(zeromq).unwrap().read(&mut [0]).unwrap(), 0, "the handshake has begun");
}

#[test]
fn an_amqp_message_is_not_dropped_as_unroutable_during_a_full_restore() {
    let dir = scratch();
    let [_primary, restored] = pair(dir.path(), 1);
    for path in files_with(&dir.path().join("store"), "/logs/", "first") {
        change(&path, |bytes| bytes[0] ^= 1);
    }
    run(&restored, &["standby stop --yes", "backup restore --no-wait"]);

    // A new queue would make a message routable, which would then miss the queues in the backup.
    for (durable, exclusive) in [(true, false), (false, false), (false, true)] {
        let declare = Method::QueueDeclare {
            queue: "early".to_owned(),
            passive: false,
            durable,
            exclusive,
            auto_delete: false,
            no_wait: false,
            arguments: Table::default(),
        };
        assert!(amqp_refusal(|| restored.amqp().ok(&declare)).contains("is being restored"));
    }
    let publish = || restored.amqp().publish("", "t", &Properties::default(), "x");
    assert!(amqp_refusal(publish).contains("is being restored"));
    restored.ok("backup restore --cancel");
    publish();
}

#[test]
fn a_kafka_producer_finds_a_leader_that_refuses_it_with_the_reason() {
    let dir = scratch();
    let [_primary, standby] = pair(dir.path(), 1);
    let kafka = &mut standby.kafka();
    let topic = metadata::MetadataRequestTopic { name: Some("t".to_owned()), ..Default::default() };
    let request = metadata::Request { topics: Some(vec![topic]), ..Default::default() };
    let described = kafka.call(12, &request, |response| response.topics[0].error_code).topics.remove(0);
    assert_eq!(described.partitions[0].error_code, ErrorCode::NONE);

    // Version 13 names the topic by its id.
    let mut request = batches::request("t", batches::one("x", None).to_bytes());
    for (version, topic_id) in [(12, Uuid::ZERO), (13, described.topic_id)] {
        request.topic_data[0].topic_id = topic_id;
        let (code, response) = kafka.try_call(version, &request, batches::code_of);
        assert_eq!(code, ErrorCode::INVALID_REQUEST);
        let message = response.responses[0].partition_responses[0].error_message.as_ref().unwrap();
        assert!(message.contains("this is a standby"), "{message}");
    }
}

#[test]
fn transactions_that_span_backups_end_as_on_the_primary() {
    let dir = scratch();
    let [primary, standby] = pair(dir.path(), 1);
    let kafka = &mut primary.kafka();
    let [mut committed, mut aborted, _] = ["committed", "aborted", "open"].map(|name| {
        let producer = Producer::start(kafka, name.to_owned());
        producer.write(kafka, "t", name);
        producer
    });
    primary.ok("produce t plain");
    ship(&primary, &standby, "one");
    committed.end(kafka, true);
    aborted.end(kafka, false);
    primary.ok("backup create --name two");

    assert!(standby.ok("standby promote --fence").contains("the state of backup two of"));
    // The new producer has the same id as one of the primary's.
    let kafka = &mut standby.kafka();
    let mut later = Producer::start(kafka, "later".to_owned());
    later.write(kafka, "t", "later");
    later.end(kafka, true);
    wait_until(|| contents(&standby, "t"), |all| all == "0:first,1:committed,4:plain,8:later,");
    assert!(!standby.log(0).contains(COPIES_AGAIN));
}

#[test]
fn a_promotion_in_the_middle_of_a_step_says_what_is_missing_and_needs_a_flag() {
    let dir = scratch();
    let [mut primary, mut standby] = pair(dir.path(), 1);
    standby.kill_all();
    run(
        &primary,
        &["produce t unreachable", "topic create u -p 1", "produce u arrived", "backup create --name one"],
    );
    primary.kill_all();
    corrupt_record(&dir.path().join("store"), "unreachable");
    standby.start_all();
    wait_for_status(&standby, "is corrupt in the store");
    let assert_refused = |cause: &str| {
        for line in ["standby promote --fence --dry-run", "standby promote --fence"] {
            let said = standby.refused(line, "--accept-incomplete");
            assert!(said.contains("offsets 1 to 1 of t/0") && said.contains(cause), "{said}");
        }
    };
    assert_refused("is corrupt");
    fs::rename(dir.path().join("store"), dir.path().join("lost")).unwrap();
    assert_refused("has no backups");

    assert!(
        remarks(&standby, "standby promote --fence --accept-incomplete")
            .contains("missing: the offsets 1 to 1 of t/0")
    );
    standby.ok("produce t later");
    assert_eq!([contents(&standby, "t"), contents(&standby, "u")], ["0:first,2:later,", "0:arrived,"]);
}

#[test]
fn a_switchover_and_the_way_back_lose_nothing() {
    let dir = scratch();
    let [mut first, second] = pair(dir.path(), 1);
    let switch = |from: &Cluster, to: &Cluster| {
        let advice = from.ok("standby hand-over --yes");
        to.ok(advice.trim().split_once("mqctl ").unwrap().1);
    };
    run(&first, &["standby hand-over --yes", "standby hand-over --cancel --yes", "produce t second"]);
    run(&first, &["user create ann --generate-password", "consume t -g g -n 1"]);
    first.ok("standby hand-over --yes");
    restart(&mut first);
    assert_refuses_writes(&first, "handed over");
    wait_for_finding(&first, "HANDED_OVER", true);

    switch(&first, &second);
    assert!(!wait_for_finding(&first, "REPLACED", true).contains("HANDED_OVER"));
    assert_refuses_writes(&first, "its standby was promoted");

    run(&second, &["produce t third", "user delete ann --yes", "consume t -g g -n 1", "backup create"]);
    let start = format!("standby start --archive {}", archive_of(&second));
    first.refused(
        &format!("standby start --archive {} --replace --yes", archive_of(&first)),
        "this cluster's own",
    );
    first.refused(&start, "--replace");
    first.refused(&format!("{start} --replace"), "--yes");
    first.ok(&format!("{start} --replace --yes"));
    assert_eq!(first.ok("topic trash list").lines().count(), 2);

    second.ok("produce t fourth");
    switch(&second, &first);
    first.ok("produce t fifth");
    assert_eq!(first.ok("consume t -g g -n 3 --auto-ack"), "third\nfourth\nfifth\n");
    assert!(!first.ok("user list").contains("ann"));
    for brokers in [&first, &second] {
        brokers.ok("backup verify --deep");
    }
}

/// Truncates the log that has the record "doomed".
fn cut_off_doomed(brokers: &mut Cluster) {
    brokers.stop_all();
    for path in files_with(brokers.data_dir(0), "/quorums/", "doomed") {
        change(&path, |bytes| {
            let at = bytes.windows(6).position(|window| window == b"doomed").expect("the file has it");
            bytes.truncate(at);
        });
    }
    mq_tests::secured::stdout(&mq_tests::secured::mqctl(&format!(
        "log repair {} --yes",
        brokers.data_dir(0).display()
    )));
    brokers.start_all();
    wait_until(|| files(&brokers.live_files("waits until the cut is reported")[0], "/cuts/"), Vec::is_empty);
}

#[test]
fn records_that_the_standby_has_lost_are_copied_again_without_a_new_backup() {
    let dir = scratch();
    let [primary, mut standby] = pair(dir.path(), 1);
    primary.ok("produce t doomed");
    ship(&primary, &standby, "one");
    cut_off_doomed(&mut standby);
    standby.ok("standby promote --fence");
    assert_eq!(contents(&standby, "t"), "0:first,1:doomed,");
}

#[test]
fn a_partition_that_the_primary_has_truncated_is_copied_again() {
    let dir = scratch();
    let [mut primary, mut standby] = pair(dir.path(), 1);
    run(&primary, &["topic create u -p 2", "produce u -p 0 doomed", "produce u -p 1 kept"]);
    ship(&primary, &standby, "one");
    cut_off_doomed(&mut primary);
    run(&primary, &["produce u -p 0 other", "produce u -p 0 next"]);
    ship(&primary, &standby, "two");

    assert_eq!(standby.log(0).matches(COPIES_AGAIN).count(), 1);
    standby.ok("standby promote --fence");
    restart(&mut standby);
    assert_eq!([contents(&standby, "u -p 0"), contents(&standby, "u -p 1")], ["0:other,1:next,", "0:kept,"]);
}

#[test]
fn a_primary_that_was_rolled_back_is_followed_only_after_its_claim() {
    let dir = scratch();
    let [mut primary, standby] = pair(dir.path(), 1);
    let snapshot = dir.path().join("snapshot");
    primary.stop_all();
    copy_directory(primary.data_dir(0), &snapshot);
    primary.start_all();
    primary.ok("produce t undone");
    ship(&primary, &standby, "one");

    primary.kill_all();
    fs::remove_dir_all(primary.data_dir(0)).and_then(|()| fs::rename(snapshot, primary.data_dir(0))).unwrap();
    primary.start_all();
    run(&primary, &["produce t other", "backup enable --every 1s --keep 1h"]);
    wait_for_status(&standby, "rolled back");
    run(&primary, &["backup disable", "store claim --yes"]);
    ship(&primary, &standby, "two");
    standby.ok("standby promote --fence");
    assert_eq!(contents(&standby, "t"), "0:first,1:other,");
}

#[test]
fn a_tombstone_that_expires_while_the_standby_is_down_still_deletes_its_key() {
    let dir = scratch();
    let [primary, mut standby] = pair(dir.path(), 1);
    let configs =
        "--config cleanup.policy=compact --config delete.retention.ms=0 --config max.compaction.lag.ms=1000";
    run(&primary, &[&format!("topic create c -p 1 {configs}"), "produce c -k key deleted"]);
    ship(&primary, &standby, "one");
    standby.kill_all();
    primary.grpc(0).call(&batch("c", 0, vec![record(Some("key"), None, &[])]));
    primary.ok("produce c -k other kept");
    wait_until(|| contents(&primary, "c"), |all| all == "2:kept,");
    primary.ok("backup create");

    standby.start_all();
    standby.ok("standby promote --fence");
    assert_eq!(contents(&standby, "c"), "2:kept,");
}

#[test]
fn the_standby_compacts_its_own_logs() {
    let dir = scratch();
    let [primary, standby] = pair(dir.path(), 1);
    let configs = "--config cleanup.policy=compact --config max.compaction.lag.ms=1000";
    run(&primary, &[&format!("topic create c -p 1 {configs}"), "produce c -k key replaced-value"]);
    ship(&primary, &standby, "one");
    let data_dir = &standby.live_files("waits for a pass of compaction")[0];
    let copies = || files_with(data_dir, "/quorums/", "replaced-value");
    wait_until(copies, |found| !found.is_empty());
    primary.ok("produce c -k key newer");
    ship(&primary, &standby, "two");
    wait_until(copies, Vec::is_empty);
    assert!(!standby.log(0).contains(COPIES_AGAIN));
}

#[test]
fn a_tiered_topic_moves_into_the_standbys_own_archive() {
    let dir = scratch();
    let [mut primary, standby] = pair(dir.path(), 1);
    primary.ok("topic create far -p 1 --config remote.storage.enable=true --config local.retention.bytes=1");
    primary.ok("produce far oldest-record");
    for name in ["one", "two"] {
        primary.grpc(0).call(&batch("far", 0, whole_segment()));
        ship(&primary, &standby, name);
    }
    let data_dir = &standby.live_files("waits for an eviction")[0];
    wait_until(|| files_with(data_dir, "/quorums/", "oldest-record"), Vec::is_empty);
    assert!(!files(&dir.path().join("store").join(archive_of(&standby)), "/logs/").is_empty());

    let read = |brokers: &Cluster| {
        let all = fetch_all(&brokers.grpc(0), "far", 0, ReadCommitted).records;
        Vec::from_iter(all.into_iter().map(|record| (record.offset, record.value)))
    };
    let (expected, archive) = (read(&primary), archive_of(&primary));
    primary.kill_all();
    fs::remove_dir_all(dir.path().join("store").join(archive)).unwrap();
    standby.ok("standby promote --fence");
    assert!(read(&standby) == expected, "the records differ");
}
