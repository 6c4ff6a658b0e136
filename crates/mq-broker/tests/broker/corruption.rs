//! A bit that has flipped on the disk is found by the scrub or by a read. It is reported once and remembered, and costs
//! no more than the records of its batch. These brokers are alone, so no record has another copy to heal from.

use crate::running::*;
use mq_broker::api::Error;
use mq_broker::controller::Request;
use mq_broker::{Broker, Finding, OffsetSpec, ScrubOptions, Severity};
use mq_testkit::{Running, Stopped};
use mq_types::persist::ReplicaHealth;
use std::fs;
use std::path::{Path, PathBuf};

const OFF: ScrubOptions = ScrubOptions { bytes_per_second: 0, interval_ms: 1 };
/// Passes without a pause between them.
const ALWAYS: ScrubOptions = ScrubOptions { bytes_per_second: 1 << 40, interval_ms: 1 };

const BIT_ROT: &str = "a broker must find corruption that appears while it runs";

async fn start_scrubbing(stopped: Stopped, scrub: ScrubOptions) -> Running {
    stopped.with(&|options| options.scrub = scrub).start().await
}

/// Appends twenty records of 8 KB, each in a batch of its own. A segment holds seven of them.
async fn filled(broker: &Broker) {
    create_with(broker, "orders", 1, &[("segment.bytes", "65536")]).await.expect("the topic is created");
    for number in 0..20 {
        produce(broker, "orders", 0, &[&value(number)]).await;
    }
}

fn value(number: u64) -> String {
    format!("record {number:02} {}", "x".repeat(8_000))
}

/// Flips one bit in the first byte of `wanted`, wherever that is stored. Returns the file. A frame that went to the journal
/// reaches its segment only with the next checkpoint.
async fn flip_bit(directory: &Path, wanted: &[u8]) -> PathBuf {
    wait_for_some("a segment has the bytes", || flip_bit_in_segment(directory, wanted)).await
}

fn flip_bit_in_segment(directory: &Path, wanted: &[u8]) -> Option<PathBuf> {
    let quorums = fs::read_dir(directory.join("quorums")).expect("there are quorums");
    let files = quorums.flat_map(|dir| fs::read_dir(dir.expect("readable").path()).expect("readable"));
    let segments = files.map(|entry| entry.expect("readable").path());
    for path in segments.filter(|path| path.extension().is_some_and(|extension| extension == "seg")) {
        let mut bytes = fs::read(&path).expect("readable");
        if let Some(at) = bytes.windows(wanted.len()).position(|window| window == wanted) {
            bytes[at] ^= 1;
            // Written in place, because the broker has this file open.
            let file = fs::OpenOptions::new().write(true).open(&path).expect("writable");
            std::os::unix::fs::FileExt::write_all_at(&file, &bytes[at..=at], at as u64).expect("writable");
            return Some(path);
        }
    }
    None
}

/// Waits until the health check has such a finding.
async fn wait_for_finding(broker: &Broker, is_wanted: impl Fn(&Finding) -> bool) -> Finding {
    wait_for_some("health has the finding", || broker.health().into_iter().find(&is_wanted)).await
}

/// Checks that the record at offset 3 cannot be read, and that all others can.
async fn check_all_but_offset_3(broker: &Broker, end: u64) {
    let orders = resolved(broker, "orders", 0);
    for _ in 0..3 {
        let refused = client(broker).fetch(&orders, 3, 1).await.expect_err("it does not verify");
        assert!(matches!(&refused, Error::CorruptLog { offset, .. } if offset.0 == 3), "{refused}");
    }
    let fetched = client(broker).fetch(&orders, 0, 1 << 20).await.expect("what lies before it is sound");
    assert_eq!(fetched.next_offset.0, 3);
    let rest = read_all(broker, "orders", 0, 4).await;
    assert_eq!(rest.iter().map(|(offset, _)| *offset).collect::<Vec<_>>(), (4..end).collect::<Vec<_>>());
    assert!(rest.iter().all(|(offset, text)| *text == value(*offset)));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scrub_finds_a_flipped_bit_and_all_other_records_stay_readable() {
    let broker = start_scrubbing(new_broker(), ALWAYS).await;
    filled(&broker).await;
    wait_until("the scrub goes on", || metric(&broker, "mq_scrub_passes_total") > 0.0).await;
    assert_eq!(broker.health(), []);
    assert_eq!(metric(&broker, "mq_log_corrupt_frames_total"), 0.0);

    let file = flip_bit(broker.live_files(BIT_ROT), b"record 03").await;
    let found = wait_for_finding(&broker, |found| found.code == "DAMAGED_REPLICA").await;
    assert_eq!((found.subject.as_str(), found.severity), ("orders/0", Severity::Error));
    let name = file.strip_prefix(broker.live_files(BIT_ROT)).expect("it is below").display().to_string();
    for words in [name.as_str(), "at byte ", "offset 3 ", "mqctl log verify"] {
        assert!(found.message.contains(words), "{words:?} is not in: {}", found.message);
    }
    produce(&broker, "orders", 0, &[&value(20)]).await;
    check_all_but_offset_3(&broker, 21).await;
    let passes = metric(&broker, "mq_scrub_passes_total");
    wait_until("the scrub goes on", || metric(&broker, "mq_scrub_passes_total") >= passes + 2.0).await;
    assert_eq!(
        metric(&broker, "mq_log_corrupt_frames_total"),
        1.0,
        "it is one place, however often it is met"
    );
    assert_eq!(metric(&broker, "mq_replicas_damaged"), 1.0);
    assert!(metric(&broker, "mq_scrub_bytes_total") > 160_000.0);
    assert!(metric(&broker, "mq_scrub_last_pass_timestamp_seconds") > 1e9);
    let stopped = broker.stop().await;

    let broker = start_scrubbing(stopped, OFF).await;
    let view = client(&broker).view(resolved(&broker, "orders", 0).quorum).expect("it is here");
    assert_eq!(view.health, ReplicaHealth::Damaged);
    assert_eq!(metric(&broker, "mq_replicas_damaged"), 1.0);
    // Neither the scrub nor a reader finds the place again: a damaged replica is verified at its start.
    let found = wait_for_finding(&broker, |found| found.message.contains("No replica has a good copy")).await;
    assert_eq!((found.subject.as_str(), found.severity), ("orders/0", Severity::Error));
    for words in [name.as_str(), "seek to offset 4.", "once its log starts at offset 4 "] {
        assert!(found.message.contains(words), "{words:?} is not in: {}", found.message);
    }
    check_all_but_offset_3(&broker, 21).await;
    produce(&broker, "orders", 0, &[&value(21)]).await;

    let orders = resolved(&broker, "orders", 0);
    client(&broker).delete_records(&orders, OffsetSpec::Offset(4), false).await.expect("they are deleted");
    wait_until("the replica is sound", || broker.health().is_empty()).await;
    assert_eq!(read_all(&broker, "orders", 0, 4).await.len(), 18);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_reports_a_corrupt_range_like_the_scrub() {
    let broker = start_scrubbing(new_broker(), OFF).await;
    filled(&broker).await;
    flip_bit(broker.live_files(BIT_ROT), b"record 03").await;
    assert_eq!(broker.health(), [], "nobody has met it");
    check_all_but_offset_3(&broker, 20).await;
    let found = wait_for_finding(&broker, |found| found.code == "DAMAGED_REPLICA").await;
    assert!(found.message.contains("offset 3 "), "{}", found.message);
    assert_eq!(metric(&broker, "mq_log_corrupt_frames_total"), 1.0);
    assert_eq!(metric(&broker, "mq_scrub_bytes_total"), 0.0);
    delete(&broker, "orders", false).await;
    assert_eq!(broker.health(), [], "nobody has to care for what lies in the trash");
    assert_eq!(metric(&broker, "mq_replicas_damaged"), 0.0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_many_corrupt_ranges_some_are_remembered_and_the_others_are_mentioned() {
    let broker = start_scrubbing(new_broker(), OFF).await;
    filled(&broker).await;
    for number in 0..19 {
        flip_bit(broker.live_files(BIT_ROT), format!("record {number:02}").as_bytes()).await;
    }
    let orders = resolved(&broker, "orders", 0);
    for offset in 0..19 {
        client(&broker).fetch(&orders, offset, 1).await.expect_err("it does not verify");
    }
    let found = wait_for_finding(&broker, |found| found.message.contains("and 13 more")).await;
    assert!(found.message.contains("in places beyond those counted"), "{}", found.message);
    assert_eq!(metric(&broker, "mq_log_corrupt_frames_total"), 16.0);
    assert_eq!(read_all(&broker, "orders", 0, 19).await, [(19, value(19))]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_last_record_that_is_found_before_a_restart_does_not_make_the_replica_lost() {
    let broker = start_scrubbing(new_broker(), ALWAYS).await;
    filled(&broker).await;
    flip_bit(broker.live_files(BIT_ROT), b"record 19").await;
    // By then the segment is sealed.
    wait_for_finding(&broker, |found| found.message.contains("No replica has a good copy")).await;
    let stopped = broker.stop().await;
    let broker = start_scrubbing(stopped, OFF).await;
    assert_eq!(findings(&broker), ["Error DAMAGED_REPLICA orders/0"]);
    produce(&broker, "orders", 0, &[&value(20)]).await;
    assert_eq!(read_all(&broker, "orders", 0, 20).await, [(20, value(20))]);
    broker.stop().await;
}

/// The last record lies in a small batch that was written after a restart, and that batch is corrupted. The stored
/// commit index does not cover the records before it.
#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_last_record_hides_no_record_before_it() {
    let broker = start_scrubbing(new_broker(), OFF).await;
    create(&broker, "orders", 1).await;
    let values: Vec<String> = (0..100).map(|number| format!("line {number}")).collect();
    produce(&broker, "orders", 0, &values.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let stopped = broker.stop().await;
    let broker = start_scrubbing(stopped, OFF).await;
    produce(&broker, "orders", 0, &["the last one"]).await;
    let stopped = broker.stop().await;
    flip_bit(stopped.files(), b"the last one").await;
    let broker = start_scrubbing(stopped, OFF).await;
    let found = wait_for_finding(&broker, |found| found.code == "LOST_REPLICA").await;
    assert_eq!((found.subject.as_str(), found.severity), ("orders/0", Severity::Error));
    let words = "before offset 100 can be read, acknowledged records from there on may be gone";
    assert!(found.message.contains(words), "{}", found.message);
    assert_eq!(metric(&broker, "mq_replicas_lost"), 1.0);
    let read = read_all(&broker, "orders", 0, 0).await;
    assert_eq!(read.into_iter().map(|(_, value)| value).collect::<Vec<_>>(), values);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_controllers_log_is_scrubbed_too_and_heals_from_memory() {
    let broker = start_scrubbing(new_broker(), ALWAYS).await;
    filled(&broker).await;
    let file = flip_bit(broker.live_files(BIT_ROT), b"orders").await;
    assert!(file.to_string_lossy().contains("quorums/0-"), "{}", file.display());
    wait_until("the controller is sound", || !file.exists() && broker.health().is_empty()).await;
    assert_eq!(metric(&broker, "mq_log_corrupt_frames_total"), 1.0);
    let stopped = broker.stop().await;
    let broker = start_scrubbing(stopped, OFF).await;
    assert_eq!(read_all(&broker, "orders", 0, 0).await.len(), 20);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_header_and_an_index_heal_without_another_replica() {
    let broker = start_scrubbing(new_broker(), ALWAYS).await;
    filled(&broker).await;
    let mut files = segments(broker.live_files(BIT_ROT), resolved(&broker, "orders", 0).quorum);
    files.sort();
    // The index is that of the active segment. Both bytes belong to a magic.
    for (path, at) in [(files[0].clone(), 8), (files[2].with_extension("idx"), 0)] {
        let file = fs::OpenOptions::new().write(true).open(path).expect("writable");
        std::os::unix::fs::FileExt::write_all_at(&file, b"?", at).expect("writable");
    }
    let is_healed = || metric(&broker, "mq_healing_segments_total") == 2.0 && broker.health().is_empty();
    wait_until("both are healed", is_healed).await;
    assert_eq!(metric(&broker, "mq_healing_fetched_bytes_total"), 0.0);
    assert_eq!(read_all(&broker, "orders", 0, 0).await.len(), 20);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_controller_is_reported_and_its_topics_are_served() {
    let broker = start_scrubbing(new_broker(), OFF).await;
    create(&broker, "orders", 1).await;
    let alter = Request::AlterTopicConfigs {
        name: "orders".to_owned(),
        topic_id: None,
        set: [("retention.ms".to_owned(), "123456789".to_owned())].into(),
        unset: Vec::new(),
        validate_only: false,
    };
    client(&broker).change_metadata(alter).await.expect("it is altered");
    let stopped = broker.stop().await;
    flip_bit(stopped.files(), b"123456789").await; // in the last entry of the controller's log
    let broker = start_scrubbing(stopped, OFF).await;
    let findings = broker.health();
    let found: Vec<_> = findings.iter().map(|found| (found.code.as_str(), found.subject.as_str())).collect();
    assert_eq!(found, [("LOST_REPLICA", "controller")]);
    assert_eq!(metric(&broker, "mq_replicas_lost"), 1.0);
    produce(&broker, "orders", 0, &["a"]).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_help_of_each_metric_ends_with_one_period() {
    let broker = start().await;
    create(&broker, "orders", 1).await;
    let text = broker.metrics().encode();
    let helps: Vec<_> = text.lines().filter(|line| line.starts_with("# HELP ")).collect();
    assert!(helps.len() > 20, "{text}");
    for help in helps {
        assert!(help.ends_with('.') && !help.ends_with(".."), "{help}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_range_is_named_until_its_last_record_is_deleted() {
    let broker = start_scrubbing(new_broker(), OFF).await;
    create(&broker, "orders", 1).await;
    produce(&broker, "orders", 0, &["first", "second"]).await;
    produce(&broker, "orders", 0, &["third"]).await;
    flip_bit(broker.live_files(BIT_ROT), b"second").await;
    let orders = resolved(&broker, "orders", 0);
    client(&broker).fetch(&orders, 0, 1).await.expect_err("it does not verify");
    wait_for_finding(&broker, |found| found.code == "DAMAGED_REPLICA").await;
    for (before, is_named) in [(1, true), (2, false)] {
        client(&broker)
            .delete_records(&orders, OffsetSpec::Offset(before), false)
            .await
            .expect("they are deleted");
        let findings = broker.health();
        let names_it = |found: &Finding| found.message.contains("offsets 0 to 1 cannot be read");
        assert_eq!(findings.iter().any(names_it), is_named, "from {before} on: {findings:?}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_clean_stop_a_shortened_log_is_not_taken_for_a_torn_write() {
    let broker = start().await;
    let topic = create(&broker, "orders", 1).await;
    produce(&broker, "orders", 0, &[&value(0)]).await;
    let stopped = broker.stop().await;
    let segment = &segments(stopped.files(), topic.partitions[0].quorum)[0];
    fs::OpenOptions::new().write(true).open(segment).and_then(|file| file.set_len(4_096)).expect("writable");
    let broker = stopped.start().await;
    assert_eq!(findings(&broker), ["Error LOST_REPLICA orders/0"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_that_restarts_interrupt_after_each_segment_reaches_a_later_one() {
    // Each step reads a whole segment, and is followed by a pause of a second.
    const SLOW: ScrubOptions = ScrubOptions { bytes_per_second: 100_000, interval_ms: 1 };
    const RESTARTS_MAX_COUNT: usize = 8;
    let broker = start_scrubbing(new_broker(), OFF).await;
    filled(&broker).await;
    let mut stopped = broker.stop().await;
    flip_bit(stopped.files(), b"record 10").await;

    let file = stopped.files().join("scrub.progress");
    for _ in 0..RESTARTS_MAX_COUNT {
        let before = fs::read(&file).unwrap_or_default();
        let broker = start_scrubbing(stopped, SLOW).await;
        wait_until("the progress is saved", || fs::read(&file).unwrap_or_default() != before).await;
        if metric(&broker, "mq_log_corrupt_frames_total") > 0.0 {
            return;
        }
        stopped = broker.kill().await;
    }
    panic!("the scrub does not reach the corrupt segment");
}
