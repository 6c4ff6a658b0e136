//! The calls of a library on a healthy cluster.

use super::now_ms;
use crate::program::Program;
use crate::scene::Scene;
use mq_client::partitioner::Partitioner;
use mq_client::{ProducerRecord, v1};
use mq_tests::process::pause;

pub(crate) fn create(scene: &mut Scene) {
    assert!(scene.spawn("create", &[]).finish().is_empty());
    let topic = scene.wait_for_topic();
    assert_eq!((topic.partition_count, &*topic.configs["retention.ms"]), (3, "3600000"));
    assert_eq!(scene.describe_queue().queue.expect("it exists").configs["attempts.max"], "7");
}

/// Keys choose the same partitions as in the broker, offsets are exact, and the records of a partition keep their order.
/// Records that are sent together share batches, and one that is too large fails alone.
pub(crate) fn send(scene: &mut Scene) {
    const PARTITION_COUNT: i32 = 5;
    scene.create_topic_with(PARTITION_COUNT, 0, &[]);
    let mut keys =
        Vec::from_iter((1..=12).flat_map(|length| ["a", "é", "\u{10ffff}z"].map(|part| part.repeat(length))));
    keys.extend(["@0", "@4", "-"].map(str::to_owned));
    let partitioner = Partitioner::new(PARTITION_COUNT);

    let mut sender = scene.spawn("send", &[]);
    let count = 20 * keys.len();
    for number in 0..count {
        sender.write_line(&format!("{} {number}", keys[number % keys.len()]));
        if number == count / 2 {
            sender.write_line("@0 large");
        }
    }
    let (failed, stored): (Vec<_>, Vec<_>) =
        sender.finish().into_iter().partition(|line| line.starts_with("failed"));
    assert!(
        matches!(&failed[..], [line] if line.starts_with("failed large") && line.contains("TOO_LARGE")),
        "{failed:?}"
    );

    let logs = Vec::from_iter((0..PARTITION_COUNT).map(|partition| scene.numbers(partition)));
    assert!(logs.iter().all(|log| log.is_sorted()), "{logs:?}");
    assert_eq!((stored.len(), logs.concat().len()), (count, count));
    for line in stored {
        let numbers = Vec::from_iter(line.split(' ').filter_map(|word| word.parse::<usize>().ok()));
        let [number, partition, offset] = numbers[..] else { panic!("{line}") };
        assert_eq!(logs[partition][offset], number);
        match keys[number % keys.len()].as_str() {
            "-" => {}
            "@0" => assert_eq!(partition, 0),
            "@4" => assert_eq!(partition, 4),
            key => assert_eq!(partition as i32, partitioner.partition(Some(key.as_bytes())), "{key}"),
        }
    }
    let batch_count: usize = (0..PARTITION_COUNT).map(|partition| scene.batch_count(partition)).sum();
    assert!(batch_count < count / 2, "{count} records are in {batch_count} batches");
}

/// Idempotency keys, the atomic call, and the arguments that become headers.
pub(crate) fn keyed(scene: &mut Scene) {
    scene.on_topic("keyed-other", |scene| scene.create_topic(1));
    scene.create_topic(1);
    assert_eq!(scene.spawn("once", &["order-7", "tea"]).finish(), ["0 false"]);
    assert_eq!(scene.spawn("once", &["order-7", "tea"]).finish(), ["0 true"]);
    assert_eq!(scene.spawn("once", &["order-7", "rice"]).finish(), ["error INVALID_REQUEST"]);

    assert_eq!(scene.spawn("atomic", &["missing"]).finish(), ["error UNKNOWN_TOPIC"]);
    assert_eq!(scene.spawn("atomic", &["keyed-other"]).finish(), ["1 0"]);
    scene.wait_until_committed(1);

    let before_ms = now_ms();
    assert!(scene.spawn("schedule", &[]).finish().is_empty());
    let records = scene.records(0);
    assert_eq!(Vec::from_iter(records.iter().map(v1::Record::value)), [&b"tea"[..], b"a", b"later"]);
    let number = |value: &[u8]| String::from_utf8_lossy(value).parse::<u128>().expect("it is a number");
    let mut headers =
        Vec::from_iter(records[2].headers.iter().map(|it| (it.key.as_str(), number(it.value()))));
    headers.sort_unstable();
    let [("mq-deliver-at", due_ms), ("mq-priority", 3), ("mq-ttl-ms", 120_000)] = headers[..] else {
        panic!("{headers:?}")
    };
    assert!((before_ms..=now_ms()).contains(&(due_ms - 60_000)));
}

pub(crate) fn read(scene: &mut Scene) {
    scene.create_topic(1);
    scene.append_values(["a", "b"]);
    pause(); // append times are whole milliseconds
    let between_ms = now_ms().to_string();
    pause();
    scene.append_values(["c"]);

    let from_offset = scene.spawn("read", &["offset", "1"]);
    let from_time = scene.spawn("read", &["time", &between_ms]);
    from_offset.assert_prints(&["1 b", "2 c"]);
    from_time.assert_prints(&["2 c"]);
    scene.append_values(["d"]);
    from_offset.assert_prints(&["3 d"]);
    from_time.assert_prints(&["3 d"]);
}

/// A misspelled topic is reported, and not waited for.
pub(crate) fn errors(scene: &mut Scene) {
    let mut sender = scene.spawn("send", &[]);
    sender.write_line("- a");
    let others = [("consume", &["0"][..]), ("work", &["0"]), ("read", &["offset", "0"])];
    for program in others.map(|(command, words)| scene.spawn(command, words)).into_iter().chain([sender]) {
        let printed = program.finish();
        assert!(matches!(&printed[..], [line] if line.contains("UNKNOWN_TOPIC")), "{printed:?}");
    }
}

/// A consumer that starts at the end gets what is sent right after it was opened, and nothing older.
pub(crate) fn tail(scene: &mut Scene) {
    scene.create_topic(8);
    scene.append_all(
        (0..8).map(|partition| ProducerRecord { partition: Some(partition), ..ProducerRecord::value("old") }),
    );
    let consumer = scene.spawn("tail", &[]);
    consumer.assert_prints(&["marker"]);
    scene.wait_until_committed(9);
    assert!(consumer.kill().is_empty());
}

/// Records that were deleted before they were read are reported, and not skipped.
pub(crate) fn trimmed(scene: &mut Scene) {
    scene.create_topic(1);
    scene.append_values(["a"]);
    let consumer = scene.spawn("consume", &["0"]);
    consumer.assert_prints(&["a"]);
    assert!(consumer.terminate().is_empty());

    scene.append_values(["b", "c", "d"]);
    scene.trim(3);
    let programs = [scene.spawn("consume", &["0"]), scene.spawn("read", &["offset", "1"])];
    assert_eq!(programs.map(Program::finish), [["error OFFSET_OUT_OF_RANGE"]; 2]);
    scene.wait_until_committed(1);
}
