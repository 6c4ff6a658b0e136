//! The API as a client sees it that has only generated stubs: what `drivers/stubs.py` must do and print, and what the brokers
//! must hold then.
//!
//! The program is started as `stubs.py BROKER,BROKER,BROKER TOPIC STEP [ARGUMENTS]`, and calls the first broker. Its group has
//! the name of the topic.

use crate::language::STUBS;
use crate::program::Program;
use crate::scene::Scene;
use mq_client::{ProducerRecord, v1};
use mq_tests::cluster::BROKERS;
use mq_tests::process::pause;
use mq_tests::stored::hex;
use std::time::UNIX_EPOCH;

pub(crate) fn all(scene: &mut Scene) {
    STUBS.build();
    let steps: [(_, fn(&mut Scene)); 10] = [
        ("stubs-create", create),
        ("stubs-produce", produce),
        ("stubs-stream", stream),
        ("stubs-read", read),
        ("stubs-commit", commit),
        ("stubs-group", group),
        ("stubs-errors", errors),
        ("stubs-reflect", reflect),
        ("stubs-retry", retry),
        ("hello", examples),
    ];
    for (topic, step) in steps {
        scene.topic = topic;
        step(scene);
    }
}

/// Starts the program with `broker` as the first of its brokers.
fn spawn(scene: &Scene, broker: usize, step: &[&str]) -> Program {
    let mut endpoints = scene.endpoints.clone();
    endpoints.rotate_left(broker);
    let mut command = STUBS.driver();
    command.arg(endpoints.join(",")).arg(scene.topic).args(step);
    Program::start(command)
}

/// Creates the topic with a config, and prints its id.
fn create(scene: &mut Scene) {
    let printed = spawn(scene, 0, &["create"]).finish();
    let topic = scene.wait_for_topic();
    assert_eq!(printed, [hex(&topic.topic_id)]);
    assert_eq!((topic.partition_count, &*topic.configs["retention.ms"]), (3, "3600000"));
}

/// Sends records with keys in one request: a binary value with a repeated header, an empty value and a null value.
/// Prints each partition with its first offset and its number of records.
fn produce(scene: &mut Scene) {
    scene.create_topic(3);
    let mut printed = spawn(scene, 0, &["produce"]).finish();
    printed.sort();
    assert_eq!(printed, ["1 0 2", "2 0 1"]);
    assert_eq!(scene.stored(1), ["0 0x61 0x00ff h=0x31 h=null", "1 0x61 null"]);
    assert_eq!(scene.stored(2), ["0 0x62 0x"]);
}

/// Sends the numbers below 100 on one stream without waiting, and prints each correlation id with its offset. The
/// broker has to forward them.
fn stream(scene: &mut Scene) {
    let follower = (scene.create_topic(1) + 1) % BROKERS;
    let expected: Vec<_> = (0..100).map(|n| format!("{} {n}", 1000 + n)).collect();
    assert_eq!(spawn(scene, follower, &["stream"]).finish(), expected);
    let expected: Vec<_> =
        (0..100).map(|n| format!("{n} null 0x{}", hex(n.to_string().as_bytes()))).collect();
    assert_eq!(scene.stored(0), expected);
}

/// Prints the records from an offset, or from a time in ms, to the end.
fn read(scene: &mut Scene) {
    let follower = (scene.create_topic(1) + 1) % BROKERS;
    let headers = [Some("1".into()), None].map(|value| v1::Header { key: "h".into(), value }).into();
    scene.append(0, ProducerRecord::value("skipped"));
    scene.append(0, ProducerRecord { headers, ..ProducerRecord::value(vec![0, 255]).with_key("a") });
    pause(); // append times are whole milliseconds
    let between_ms = UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis().to_string();
    pause();
    scene.append(0, ProducerRecord::value(""));
    scene.append(0, ProducerRecord::default().with_key(""));

    let expected = ["1 0x61 0x00ff h=0x31 h=null", "2 null 0x", "3 0x null"];
    assert_eq!(spawn(scene, follower, &["read", "offset", "1"]).finish(), expected);
    assert_eq!(spawn(scene, follower, &["read", "time", &between_ms]).finish(), expected[1..]);
}

/// Commits an offset with metadata without being a member, and prints what it fetches back.
fn commit(scene: &mut Scene) {
    scene.create_topic(1);
    (0..3).for_each(|_| scene.append(0, ProducerRecord::value("any")));
    assert_eq!(spawn(scene, 0, &["commit"]).finish(), ["0 2 note"]);
    let lag = &scene.wait_for_group(|_| true).partitions[0];
    assert_eq!((lag.committed_offset, lag.lag_records), (2, 1));
}

/// Three members, each at a broker of its own. A member prints each record with its partition and offset, commits it
/// unless its value is `hold`, and prints the commit's result. It half-closes its stream after the value `leave`.
fn group(scene: &mut Scene) {
    scene.create_topic(3);
    // Only the member that is killed has a short session timeout. The others must leave to be gone in time.
    let [killed, first, second] = [(0, "killed", "4000"), (1, "first", "120000"), (2, "second", "120000")]
        .map(|(broker, id, timeout_ms)| spawn(scene, broker, &["member", id, timeout_ms]));
    let ids = ["killed", "first", "second"];
    let group = scene.wait_for_group(|group| {
        group.summary.as_ref().is_some_and(|summary| summary.state() == v1::GroupState::Stable)
            && ids.iter().all(|id| held_by(group, id).len() == 1)
    });
    let [of_killed, of_first, of_second] = ids.map(|id| held_by(&group, id)[0]);
    for (member, partition) in [(&killed, of_killed), (&first, of_first), (&second, of_second)] {
        scene.append(partition, ProducerRecord::value("before"));
        member.assert_prints(&[&format!("{partition} 0 before"), "committed 1"]);
    }

    let uncommitted = format!("{of_killed} 1 hold");
    scene.append(of_killed, ProducerRecord::value("hold"));
    killed.assert_prints(&[&uncommitted]);
    drop(killed);
    scene.append(of_killed, ProducerRecord::value("after"));
    let has_taken_over = |group: &_, id| held_by(group, id).contains(&of_killed);
    let group =
        scene.wait_for_group(|group| has_taken_over(group, "first") || has_taken_over(group, "second"));
    let successor = if has_taken_over(&group, "first") { &first } else { &second };
    successor.assert_prints(&[&uncommitted, &format!("{of_killed} 2 after"), "committed 3"]);

    for (member, partition) in [(first, of_first), (second, of_second)] {
        scene.append(partition, ProducerRecord::value("leave"));
        assert_eq!(member.finish(), [&format!("{partition} 1 leave"), "committed 2"]);
    }
    let group = scene.wait_for_group(|group| group.members.is_empty());
    let offsets = [of_killed, of_first, of_second].map(|partition| committed(&group, partition));
    assert_eq!(offsets, [Some(3), Some(2), Some(2)]);
}

fn held_by(group: &v1::DescribeGroupResponse, member_id: &str) -> Vec<i32> {
    let held = group.partitions.iter().filter(|lag| lag.member_id == member_id);
    held.filter_map(|lag| Some(lag.topic_partition.as_ref()?.partition)).collect()
}

fn committed(group: &v1::DescribeGroupResponse, partition: i32) -> Option<i64> {
    let mut lags = group.partitions.iter();
    lags.find_map(|lag| {
        (lag.topic_partition.as_ref()?.partition == partition).then_some(lag.committed_offset)
    })
}

/// Prints the gRPC code and the trailers `mq-reason` and `mq-retriable` of two calls and a stream that fail. Then
/// prints the reason of a partition that fails within a response, and the high watermark from its metadata.
fn errors(scene: &mut Scene) {
    let follower = (scene.create_topic(1) + 1) % BROKERS;
    scene.append(0, ProducerRecord::value("a"));
    let expected = [
        "6 TOPIC_EXISTS false",
        "9 UNEXPECTED_NEXT_OFFSET false",
        "5 UNKNOWN_TOPIC false",
        "ERROR_REASON_OFFSET_OUT_OF_RANGE 1",
    ];
    assert_eq!(spawn(scene, follower, &["errors"]).finish(), expected);
    assert_eq!(scene.stored(0), ["0 null 0x61"]);
}

/// Prints the services that server reflection lists.
fn reflect(scene: &mut Scene) {
    let expected = [
        "Access",
        "Admin",
        "Backup",
        "Cluster",
        "Consumer",
        "Exchange",
        "Group",
        "Job",
        "Producer",
        "Queue",
        "Schedule",
        "Search",
        "Stats",
        "Transaction",
    ]
    .map(|name| format!("mq.v1.{name}Service"));
    assert_eq!(spawn(scene, 0, &["reflect"]).finish(), expected);
}

/// Gets a producer id, and sends each number of its input with that number as its sequence, trying one broker after the
/// other. Prints the offset, and whether the record was a duplicate.
fn retry(scene: &mut Scene) {
    let leader = scene.create_topic(1);
    let mut producer = spawn(scene, leader, &["retry"]);
    producer.write_line("0");
    producer.write_line("1");
    producer.assert_prints(&["0 false", "1 false"]);
    scene.cluster.kill(leader);
    // As if the leader had died before its response: its successor must recognise the record.
    producer.write_line("1");
    producer.assert_prints(&["1 true"]);
    producer.write_line("2");
    assert_eq!(producer.finish(), ["2 false"]);
    scene.cluster.start_all();
    assert_eq!(scene.stored(0), ["0 null 0x30", "1 null 0x31", "2 null 0x32"]);
}

/// The two examples that the manual shows.
fn examples(scene: &mut Scene) {
    scene.remove_members("readers");
    scene.replace_topic("hello", 1);
    let start = |name| {
        let mut command = STUBS.example(name);
        command.arg(scene.endpoints.join(","));
        Program::start(command)
    };
    assert_eq!(start("producer").finish(), ["stored at offset 0"]);
    start("consumer").assert_prints(&["0 from Python"]);
}
