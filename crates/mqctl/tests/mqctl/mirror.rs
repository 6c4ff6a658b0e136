//! `mqctl mirror` into a real broker.

mod acls;
mod configs;
mod omissions;
mod problems;
mod rollback;
mod shared_cluster;
mod verify;

use std::rc::Rc;

use bytes::Bytes;
use mq_broker::access::{Change, CreateUser, Mode};
use mq_client::{Client, Options, v1};
use mq_kafka_wire::ErrorCode;
use mq_testkit::{Running, Stopped, listen};
use mq_types::{
    Batch, Compression,
    batch::{BatchBuilder, NewRecord, Record},
};
use mqctl::{
    kafka::Chunk,
    mirror::{Destination, GROUP, Target},
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    broker::{broker_after, scratch, serve, small_files},
    kafka::{Kafka, MARKER, State, TRANSACTIONAL, batch, batch_of},
    program::{Mqctl, assert_fields},
};

/// The values of a topic in mq.
async fn values(mqctl: &Mqctl, topic: &str) -> String {
    mqctl.ok(&format!("consume {topic} -o start:end -f %v")).await
}

/// The groups of a summary, as "group offset outcome".
fn groups(summary: &Value) -> Vec<String> {
    let groups = summary["groups"].as_array().expect("a list").iter();
    groups
        .map(|one| format!("{} {} {}", one["group"], one["mq_offset"], one["outcome"]).replace('"', ""))
        .collect()
}

fn records(batch: &Batch) -> Vec<Record> {
    batch.records(1 << 20).expect("it is not compressed").map(|record| record.expect("it is valid")).collect()
}

pub(crate) async fn client(mqctl: &Mqctl) -> Client {
    Client::connect([&mqctl.endpoint], Options::default()).await.expect("the broker runs")
}

async fn commit(mqctl: &Mqctl, group: &str, next_offset: i64, metadata: &str) {
    let topic_partition = Some(v1::TopicPartition { topic: "t".to_owned(), ..Default::default() });
    let offsets = vec![v1::CommittedOffset {
        topic_partition,
        next_offset,
        metadata: metadata.to_owned(),
        ..Default::default()
    }];
    let request = v1::CommitOffsetsRequest { group: group.to_owned(), offsets, ..Default::default() };
    client(mqctl).await.commit_offsets(request).await.expect("the group has no members");
}

/// Partition 0 of a topic, as a run finds it that has just started. Two records of one letter fit into a batch.
async fn resumed(client: &Client, topic: &str, accepts_gaps: bool) -> anyhow::Result<Target> {
    let configs = [("max.message.bytes".to_owned(), "84".to_owned())].into();
    let topic = v1::Topic { name: topic.to_owned(), configs, ..Default::default() };
    let mut target =
        Target::new(Rc::new(Destination::new(client.clone(), topic, accepts_gaps)), 0, "/".to_owned());
    target.resume().await?;
    Ok(target)
}

/// An mq broker in the place of Kafka, with the command that mirrors it.
async fn source() -> (Mqctl, Running, String) {
    let (listener, address) = listen().await;
    let stopped = Stopped::default().with(&small_files);
    let mut broker =
        stopped.with(&|options| options.kafka_endpoints = vec![address.to_string()]).start().await;
    broker.serve_on(Box::<mq_kafka::Kafka>::default(), mq_port::Limits::default(), vec![listener]);
    (serve(&mut broker).await, broker, format!("mirror --from kafka://{address}"))
}

/// Creates the administrator `root`, and returns a directory with its password in the file `password`.
async fn create_root(broker: &Running) -> TempDir {
    let directory = scratch();
    let password = "a long password";
    std::fs::write(directory.path().join("password"), password).expect("the directory is writable");

    let keys = broker.local().access().password_keys(password.to_owned()).await.expect("it is valid");
    let root = CreateUser {
        name: "root".to_owned(),
        password: Some(keys),
        roles: vec!["admin".to_owned()],
        initial_mode: Some(Mode::Observe.into()),
        ..CreateUser::default()
    };
    broker.local().access().change(Change::CreateUser(root.into()), false).await.expect("it is new");
    directory
}

/// Committed and aborted transactions, in a log that starts within a batch.
fn transactions() -> State {
    let batches = vec![
        batch(8, "--ab"),
        batch_of(1, TRANSACTIONAL, 12, "XX"),
        batch_of(2, TRANSACTIONAL, 14, "c"),
        batch_of(1, TRANSACTIONAL, 15, "X"),
        batch_of(1, MARKER, 16, "!"),
        batch_of(1, TRANSACTIONAL, 17, "de"),
        batch_of(2, MARKER, 19, "!"),
        batch_of(1, MARKER, 20, "!"),
    ];
    State {
        log_start: 10,
        batches,
        aborted: vec![(1, 12, 16)],
        groups: vec![("g1", 11), ("g2", 13), ("g3", 18), ("g4", 21), ("g5", 99)],
        fetch_error: ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ..State::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn another_mq_is_mirrored_through_its_kafka_port() {
    let (source, _source, mirror) = source().await;
    for line in [
        "topic create t -p 2 --config retention.ms=86400000",
        "produce t -p 0 -k key -H h=1 -H h=2 a b c d e",
        "produce t -p 1 x y",
        "topic trim t -p 0 --to 2 --yes",
        "group seek billing -t t -p 0 --to 3",
    ] {
        source.ok(line).await;
    }
    let (target, _broker) = broker_after(&[]).await;
    assert_eq!(groups(&target.json(&mirror).await), ["billing 3 set"]);

    source.ok("produce t -p 0 f g").await;
    source.ok("group seek billing -t t -p 0 --to 6").await;
    let second = target.json(&mirror).await;
    assert_fields(&second["partitions"][0], &json!({"copied_records": 2, "kafka_offset": 7, "mq_offset": 7}));
    assert_eq!(groups(&second), ["billing 6 set"]);
    for partition in 0..2 {
        let consume = format!("consume t -p {partition} -o start:end -f %o/%k/%h/%d/%v;");
        assert_eq!(target.ok(&consume).await, source.ok(&consume).await);
    }
    assert_eq!(target.json("topic list").await[0]["configs"]["retention.ms"], "86400000");
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_records_are_copied_and_groups_go_on_where_they_were() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(transactions()).await;
    let planned = mqctl.json(&kafka.mirror("--dry-run")).await;
    assert_fields(&planned["partitions"][0], &json!({"kafka_offset": 10, "kafka_end_offset": 21}));
    assert_eq!(mqctl.json("topic list").await, json!([]));

    let first = mqctl.json(&kafka.mirror("")).await;
    assert_eq!(
        first["topics"],
        json!([{
            "name": "t", "created": true, "configs_changed": [], "configs_left_out": [],
            "configs_updated": [], "configs_differing": [], "configs_keeping_less": [], "configs_error": null
        }])
    );
    assert_eq!(mqctl.ok("consume t -o start:end -f %o%v,").await, "10a,11b,14c,17d,18e,");
    assert_eq!(groups(&first), ["g1 11 set", "g2 13 set", "g3 18 set", "g4 21 set", "g5 21 set_earlier"]);
    assert_fields(
        &mqctl.json("partition list t").await[0],
        &json!({"log_start_offset": 10, "high_watermark": 21}),
    );

    assert_eq!(mqctl.ok("consume t -g g1 -n 3 --auto-ack -f %v").await, "bcd");
    kafka.state().batches.push(batch(21, "fg"));
    kafka.state().groups = vec![("g1", 12), ("g2", 22), ("g3", 18), ("g4", 17)];
    let second = mqctl.json(&kafka.mirror("t")).await;
    assert_eq!(mqctl.ok("consume t -o 19:end -f %o%v,").await, "21f,22g,");
    assert_eq!(groups(&second), ["g1 18 moved_in_mq", "g2 22 set", "g3 18 unchanged", "g4 17 set"]);
    assert_eq!(mqctl.json(&kafka.mirror("--verify")).await["partitions"][0]["verified_records"], 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_an_older_version_has_renumbered_continues_with_a_warning() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1"]).await;
    let position = json!({"kafka_offset": 10, "mq_offset": 0, "gapless_from": 10});
    let checkpoint = json!({"origin": "/", "position": position, "leader_epoch": null, "announced": []});
    commit(&mqctl, GROUP, 0, &checkpoint.to_string()).await;
    let kafka = Kafka::start(transactions()).await;
    assert!(mqctl.says(&kafka.mirror("-q --dry-run")).await.contains("will skip records or lose state"));
    assert!(mqctl.fails(1, &kafka.mirror("--verify")).await.contains("cannot be verified"));

    let first = mqctl.json(&kafka.mirror("--without original-offsets")).await;
    assert!(mqctl.fails(1, &kafka.mirror("")).await.contains("--without original-offsets"));
    assert_eq!(first["partitions"][0]["offsets_preserved"], false);
    assert_eq!(values(&mqctl, "t").await, "abcde");
    assert_eq!(groups(&first), ["g1 1 set", "g2 2 set", "g3 4 set", "g4 5 set", "g5 5 set_earlier"]);

    assert_eq!(mqctl.ok("consume t -g g1 -n 3 --auto-ack -f %v").await, "bcd");
    kafka.state().batches.push(batch(21, "fg"));
    kafka.state().groups = vec![("g1", 12), ("g2", 22), ("g3", 18), ("g4", 17)];
    let second = mqctl.json(&kafka.mirror("t --without original-offsets")).await;
    assert_eq!(values(&mqctl, "t").await, "abcdefg");
    assert_eq!(groups(&second), ["g1 4 moved_in_mq", "g2 6 set", "g3 4 unchanged", "g4 3 set"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_skips_nothing_if_kafka_has_removed_records_since_they_were_copied() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1"]).await;
    let batches = vec![batch(0, "ab"), batch(5, "cd"), batch(7, "ef"), batch(20, "g")];
    let begun = Chunk { records: records(&batches[0]), next_offset: 5, ..Chunk::default() };
    let mut renumbering = resumed(&client(&mqctl).await, "t", false).await.unwrap();
    renumbering.write(&begun).await.unwrap();
    renumbering.save().await.unwrap();
    let kafka = Kafka::start(State { batches, ..State::default() }).await;
    let mirror = kafka.mirror("--without original-offsets");
    mqctl.ok(&mirror).await;
    assert_eq!(values(&mqctl, "t").await, "abcdefg");

    kafka.state().batches.remove(2);
    kafka.state().groups = vec![("g1", 1), ("g2", 3), ("g3", 6)];
    assert_eq!(groups(&mqctl.json(&mirror).await), ["g1 1 set", "g2 2 set", "g3 3 set"]);

    kafka.state().log_start = 20;
    kafka.state().groups = vec![("g4", 6)];
    assert_eq!(groups(&mqctl.json(&mirror).await), ["g4 0 set_earlier"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_keep_their_parts_and_times_and_topics_their_configs() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let headers: [(&str, Option<&[u8]>); 3] = [("h", Some(b"1")), ("h", None), ("h", Some(b""))];
    let large = [b'x'; 700];
    let mut builder = BatchBuilder::new();
    for (key, value) in
        [(None, Some(&large[..])), (Some(&large[..]), None), (Some(&large[..0]), Some(&large[..0]))]
    {
        builder.push(&NewRecord { timestamp_ms: 1, key, value, headers: &headers }).unwrap();
    }
    let mut original = builder.finish(Compression::None);
    original.set_log_append_time(1234);
    let configs = vec![
        ("max.message.bytes", "1024"),
        ("message.timestamp.type", "LogAppendTime"),
        ("message.timestamp.before.max.ms", "1000"),
        ("remote.storage.enable", "true"),
        ("retention.bytes", "1"),
    ];
    let kafka = Kafka::start(State { batches: vec![original.clone()], configs, ..State::default() }).await;
    assert_eq!(
        mqctl.json(&kafka.mirror("")).await["topics"][0]["configs_left_out"],
        json!([
            "message.timestamp.type=LogAppendTime",
            "message.timestamp.before.max.ms=1000",
            "remote.storage.enable=true",
            "retention.bytes=1"
        ])
    );

    let asked = v1::FetchPartition {
        topic_partition: Some(v1::TopicPartition { topic: "t".to_owned(), ..Default::default() }),
        start: Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(0)) }),
        ..Default::default()
    };
    let request = v1::FetchRequest {
        partitions: vec![asked],
        format: v1::BatchFormat::KafkaV2.into(),
        ..Default::default()
    };
    let fetched = client(&mqctl).await.fetch(request).await.unwrap().partitions.remove(0);
    assert_eq!(Chunk::decode(fetched.kafka_batches, Vec::new(), 0..3).unwrap().records, records(&original));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_says_what_it_does_not_copy() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let groups = vec![("plain", 0), ("noting", 0), ("shared", 0)];
    let kafka = Kafka::start(State { groups, ..State::default() }).await;
    assert!(mqctl.says(&kafka.mirror("--dry-run")).await.contains("not copied: ACLs"));
    let expected = ["the internal topics __consumer_offsets", "the progress of the share groups shared"];
    assert_eq!(mqctl.json(&kafka.mirror("")).await["not_copied"].as_array().unwrap()[1..], expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_may_be_killed_after_any_step() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let client = client(&mqctl).await;
    let all = [records(&batch(10, "abc")), records(&batch(20, "def"))].concat();
    for (steps, accepts_gaps) in (0..=6_usize).flat_map(|steps| [(steps, false), (steps, true)]) {
        let topic = format!("t{steps}{accepts_gaps}");
        mqctl.ok(&format!("topic create {topic} -p 1")).await;
        let mut killed = resumed(&client, &topic, accepts_gaps).await.unwrap();
        for number in 0..steps.div_ceil(2) {
            let announced = killed.announce(&all[2 * number..], Compression::None).await.unwrap();
            if 2 * number + 1 < steps {
                killed.append(announced).await.unwrap();
            }
        }
        let mut next = resumed(&client, &topic, accepts_gaps).await.unwrap();
        assert_eq!(next.position(), killed.position(), "after {steps} steps");
        next.write(&Chunk { records: all.clone(), next_offset: 23, ..Chunk::default() }).await.unwrap();
        assert_eq!(values(&mqctl, &topic).await, "abcdef", "after {steps} steps");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_late_batch_of_a_killed_run_is_told_from_that_of_a_stranger() {
    let (mqctl, _broker) = broker_after(&["topic create late foreign gaps -p 1"]).await;
    let client = client(&mqctl).await;
    let all = records(&batch(10, "abc"));

    let mut killed = resumed(&client, "late", true).await.unwrap();
    let late = killed.announce(&all[..1], Compression::None).await.unwrap();
    let mut next = resumed(&client, "late", true).await.unwrap();
    let overtaken = next.announce(&all, Compression::None).await.unwrap();
    killed.append(late).await.unwrap();
    next.append(overtaken).await.unwrap();
    assert_eq!(next.position().kafka_offset, 11);
    next.write(&Chunk { records: all.clone(), next_offset: 13, ..Chunk::default() }).await.unwrap();
    assert_eq!(values(&mqctl, "late").await, "abc");

    for (topic, accepts_gaps, values) in [("foreign", false, "x y"), ("gaps", true, "x y z")] {
        let mut killed = resumed(&client, topic, accepts_gaps).await.unwrap();
        killed.announce(&records(&batch(1, "ab")), Compression::None).await.unwrap();
        mqctl.ok(&format!("produce {topic} {values}")).await;
        let error = resumed(&client, topic, accepts_gaps).await.err().unwrap();
        assert!(error.to_string().contains("somebody else has written"), "{error}");
    }
}

#[test]
fn old_and_corrupt_batches_are_refused() {
    for (position, byte, expected) in [(16, 1, "message format 1"), (62, 0xff, "checksum")] {
        let mut bytes = batch(0, "abc").to_bytes().to_vec();
        bytes[position] = byte;
        let error = Chunk::decode(Bytes::from(bytes), Vec::new(), 0..3).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gaps_beyond_32_bits_survive_compression_and_a_restart() {
    let (mqctl, broker) = broker_after(&[]).await;
    let batches = vec![batch(10_000_000_000, "a"), batch(10_000_000_500, "b"), batch(15_000_000_000, "c")];
    let configs = vec![("compression.type", "zstd")];
    let kafka = Kafka::start(State { log_start: 9_999_999_999, batches, configs, ..State::default() }).await;
    mqctl.ok(&kafka.mirror("")).await;

    let mut broker = broker.stop().await.start().await;
    let mqctl = serve(&mut broker).await;
    mqctl.ok("produce t d").await;
    assert_eq!(
        mqctl.ok("consume t -o start:end -f %o%v,").await,
        "10000000000a,10000000500b,15000000000c,15000000001d,"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_keeps_its_metadata_until_the_group_moves_in_mq() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(State { batches: vec![batch(0, "abcd")], ..State::default() }).await;
    for (offset, expected) in [(1, "noting 1 set"), (1, "noting 1 unchanged"), (2, "noting 2 set")] {
        kafka.state().groups = vec![("noting", offset)];
        assert_eq!(groups(&mqctl.json(&kafka.mirror("")).await), [expected]);
    }
    let request = v1::FetchOffsetsRequest { group: "noting".to_owned(), ..Default::default() };
    assert_eq!(client(&mqctl).await.fetch_offsets(request).await.unwrap()[0].metadata, "note");

    commit(&mqctl, "noting", 3, "note").await;
    assert_eq!(groups(&mqctl.json(&kafka.mirror("")).await), ["noting 3 moved_in_mq"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_config_beyond_the_bounds_of_mq_gets_the_nearest_value() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let configs = vec![("segment.bytes", "100"), ("retention.ms", "-5"), ("max.message.bytes", "2147483647")];
    let kafka = Kafka::start(State { configs, ..State::default() }).await;
    let changed = &mqctl.json(&kafka.mirror("")).await["topics"][0]["configs_changed"];
    assert_eq!(changed[0], "segment.bytes=65536 instead of 100");

    let configs = &mqctl.json("topic list").await[0]["configs"];
    assert_eq!(configs["retention.ms"], "-1");
    let largest: u64 = configs["max.message.bytes"].as_str().unwrap().parse().unwrap();
    mqctl.fails(1, &format!("topic alter t --set max.message.bytes={}", largest + 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peek_at_a_queue_skips_large_gaps() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let offsets = [1_000_000_000, 15_000_000_000];
    // The leader settles the gaps that it has scanned, so a backlog must keep its scan from reaching them.
    let mut batches = vec![batch(0, &"x".repeat(50_000))];
    batches.extend(offsets.map(|offset| batch(offset, "x")));
    batches.push(batch_of(1, MARKER, 20_000_000_000, "!"));
    let kafka = Kafka::start(State { batches, ..State::default() }).await;
    mqctl.ok(&kafka.mirror("")).await;
    mqctl.ok("queue alter t g --set lock.ms=60000").await;

    let peeked = mqctl.json("queue peek t g --from 50000").await;
    let found = Vec::from_iter(peeked.as_array().unwrap().iter().map(|one| one["offset"].as_u64().unwrap()));
    assert_eq!(found, offsets);
}
