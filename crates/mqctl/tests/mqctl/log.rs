//! `mqctl log dump` and `mqctl log verify` on a real directory.

use std::fs::{self, File};

use serde_json::{Value, json};

use crate::{
    broker::{broker_after, scratch},
    data_directory::{SEGMENT, directory, directory_of, flip_a_byte, mqctl_in},
    program::{assert_fields, json_of, outcome, rows, text},
};

#[test]
fn a_good_log_is_clean_and_what_was_read_is_counted() {
    let (dir, _) = directory();
    let clean = "clean: 1 segment, 5 entries, 0 records, 956 bytes read\n";
    for path in [".", SEGMENT] {
        assert_eq!(outcome(&mqctl_in(&dir, &format!("log verify {path}"))), (0, "", clean), "{path}");
    }
    let ran = mqctl_in(&dir, "log verify . -q -o json");
    let report =
        json!({ "clean": true, "segments": 1, "entries": 5, "records": 0, "bytes": 956, "findings": [] });
    assert_eq!((json_of(&ran), text(&ran.stderr)), (report, ""));
}

#[test]
fn a_dump_has_a_line_for_each_replica_segment_and_entry() {
    let (dir, _) = directory();
    let ran = mqctl_in(&dir, "log dump .");
    let lines = rows(text(&ran.stdout));
    assert_eq!((ran.status.code(), lines.len()), (Some(0), 7), "{ran:?}");
    assert!(lines[0].starts_with("replica 1024-4294967298: "), "{ran:?}");
    let segment = "quorum 1024, replica 4294967298, number 1, after index 1 term 1, offset 0";
    assert_eq!(lines[1], format!("segment {SEGMENT}: {segment}"));
    assert_eq!(lines[3], "300 index 3, term 2, Command, offset 0+0, 100 bytes, at 7 ms, commit 1, synced 2");

    let ran = mqctl_in(&dir, "log dump . -o json");
    let items: Vec<Value> = text(&ran.stdout).lines().map(|line| line.parse().expect("it is JSON")).collect();
    assert_fields(&items[0], &json!({ "item": "replica", "quorum": 1024, "health": "Sound" }));
    assert_fields(&items[1], &json!({ "item": "segment", "file": format!("./{SEGMENT}"), "number": 1 }));
    assert_fields(&items[3], &json!({ "item": "entry", "position": 300, "index": 3, "len_bytes": 100 }));
}

#[test]
fn a_flipped_byte_is_reported_with_its_place_and_left_as_it_is() {
    let (dir, segment) = directory();
    flip_a_byte(&segment, 400);
    let before = fs::read(&segment).expect("it exists");
    for line in ["log verify .", "log dump .", &format!("log verify ./{SEGMENT}")] {
        let ran = mqctl_in(&dir, line);
        assert_eq!(ran.status.code(), Some(10), "{line}");
        assert!(
            text(&ran.stdout).contains(&format!("./{SEGMENT}: position 300, index 3, offset 0: ")),
            "{ran:?}"
        );
    }
    let ran = mqctl_in(&dir, "log verify . -o json");
    assert!(text(&ran.stderr).starts_with("1 found wrong: "), "{ran:?}");
    assert_fields(
        &json_of(&ran)["findings"][0],
        &json!({ "file": format!("./{SEGMENT}"), "position": 300, "index": 3 }),
    );
    assert_eq!(fs::read(&segment).expect("it exists"), before);
}

#[test]
fn only_the_quorum_asked_for_is_judged() {
    let (dir, segment) = directory_of(&[1024, 1025]);
    flip_a_byte(&segment, 400);
    assert_eq!(mqctl_in(&dir, "log verify . --quorum 1024").status.code(), Some(10));
    let ran = mqctl_in(&dir, "log dump . --quorum 1025");
    assert_eq!((ran.status.code(), text(&ran.stdout).lines().count()), (Some(0), 7), "{ran:?}");
    let ran = mqctl_in(&dir, "log verify . --quorum 7");
    assert_eq!(outcome(&ran), (1, "", "mqctl: . holds nothing of quorum 7\n"));
}

#[test]
fn a_directory_without_a_log_is_not_clean() {
    let ran = mqctl_in(&scratch(), "log verify . -o json");
    let failure = json!({ "error": ". holds no log: name a broker's data directory", "reason": "FAILED" });
    assert_eq!((ran.status.code(), json_of(&ran)), (Some(1), failure));
}

#[test]
fn a_directory_in_use_is_read_with_a_warning() {
    let (dir, _) = directory();
    let lock = File::create(dir.path().join("lock")).expect("it can be made");
    assert_eq!(text(&mqctl_in(&dir, "log dump .").stderr), "");
    lock.lock().expect("nobody else has it");
    let warning = "a broker is using .: what it writes meanwhile may look damaged\n";
    assert_eq!(text(&mqctl_in(&dir, "log dump .").stderr), warning);
    assert_eq!(text(&mqctl_in(&dir, "log dump . -q").stderr), "");
}

#[tokio::test]
async fn dumped_records_are_those_that_a_consumer_gets_and_can_be_produced_again() {
    let (mqctl, broker) =
        broker_after(&["topic create t -p 2", "topic create other", "produce other x"]).await;
    let records = r#"{"partition":1,"value":"trimmed"}
        {"partition":1,"key_hex":"ff00","value":null,"timestamp_ms":7,"headers":[{"key":"h","value_hex":"80"}]}
        {"partition":1,"key":"","value":"two\nlines"}"#;
    assert!(mqctl.run_with_input("produce t -f json -z zstd", records).await.status.success());
    mqctl.ok("topic trim t --partition 1 --to 1 --yes").await;
    let consumed = mqctl.ok("consume t -o start:end -f json").await;
    let stopped = broker.stop().await;

    let dump = format!("log dump {} --records --topic t", stopped.files().display());
    let dumped = mqctl.ok(&dump).await;
    assert_eq!(dumped, consumed);
    assert_eq!(mqctl.ok(&format!("{dump} --from-offset 2")).await.lines().count(), 1);
    assert!(mqctl.fails(1, &format!("{dump}ypo")).await.contains("typo"));

    let (mqctl, _broker) = broker_after(&["topic create t -p 2", "produce t -p 1 first"]).await;
    assert!(mqctl.run_with_input("produce t -f json --keep-partitions", dumped).await.status.success());
    assert!(mqctl.ok("consume t -o start:end -f json").await.ends_with(&consumed));
}
