//! What people type: units, times in headers, mistyped names, and the words of other tools. And what they are shown of
//! other clients' text.

use std::fs;

use mq_client::v1::{Header, Record};
use mq_client::{BatchBuilder, NewRecord, v1::ProduceRequest};
use mq_types::Compression;
use mqctl::{
    output::printable_with_colours, queue_headers::normalize, record_format::printable_record,
    units::config_value,
};
use serde_json::json;
use tokio::process::Command;

use crate::{
    broker::broker_after,
    program::{Mqctl, assert_fields, outcome},
};

fn normalized(key: &str, value: &'static str) -> Result<String, String> {
    let mut header = Header { key: key.to_owned(), value: Some(value.into()) };
    normalize(&mut header).map(|()| String::from_utf8_lossy(header.value()).into_owned())
}

#[test]
fn a_header_that_queues_act_on_is_understood_or_refused() {
    for (key, value, expected) in [
        ("mq-deliver-at", "1769860800123", "1769860800123"),
        ("mq-deliver-at", "1769860800", "1769860800000"),
        ("mq-deliver-at", "1769860800123456", "1769860800123"),
        ("mq-deliver-at", "2026-01-31T13:00:00+01:00", "1769860800000"),
        ("mq-deliver-at", "0", "0"),
        ("mq-ttl-ms", "5s", "5000"),
        ("mq-ttl-ms", "5", "5"),
        ("mq-priority", " 7\r", "7"),
        ("priority", "high", "high"),
    ] {
        assert_eq!(normalized(key, value).as_deref(), Ok(expected), "{key}={value}");
    }
    for (key, value, advice) in [
        ("mq-deliver-at", "60000", "--delay"),
        ("mq-deliver-at", "5m", "--delay"),
        ("mq-deliver-at", "31.01.2026", "write a time"),
        ("mq-ttl-ms", "-1", "write a duration"),
        ("mq-ttl-ms", "", "write a duration"),
        ("mq-priority", "high", "0 to 255"),
    ] {
        let problem = normalized(key, value).expect_err(value);
        assert!(problem.starts_with(key) && problem.contains(advice), "{problem}");
    }
}

#[test]
fn configs_are_sent_without_their_units() {
    for (key, value, expected) in [
        ("retention.ms", "7d", "604800000"),
        ("retention.ms", "1h 30m", "5400000"),
        ("retention.ms", "-1", "-1"),
        ("retention.ms", "500us", "500us"),
        ("retention.ms", "1GB", "1GB"),
        ("retention.bytes", "1GB", "1000000000"),
        ("retention.bytes", "1.5 GiB", "1610612736"),
        ("retention.bytes", "1.000", "1.000"),
        ("retention.bytes", "7d", "7d"),
        ("dead.letter.topic", "7d", "7d"),
    ] {
        assert_eq!(config_value(key, value), expected, "{key}={value}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delay_beyond_a_retention_that_was_set_is_refused() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1"]).await;
    for (configs, flags, is_refused) in [
        ("cleanup.policy=delete", "--delay 30d", false),
        ("retention.ms=1h", "--delay 30m", false),
        ("retention.ms=1h", "--delay 2h", true),
        ("retention.ms=1h", "--delay 2h --atomic", true),
        ("retention.ms=1h", "--at 2100-01-01T00:00:00Z", true),
        ("cleanup.policy=acked,delete", "--delay 2h", true),
        ("cleanup.policy=acked", "--delay 2h", false),
        ("cleanup.policy=delete --set retention.ms=-1", "--delay 2h", false),
    ] {
        mqctl.ok(&format!("topic alter t --yes --set {configs}")).await;
        let ran = mqctl.run(&format!("produce t a {flags}")).await;
        let said = String::from_utf8_lossy(&ran.stderr);
        let outcome = (!ran.status.success(), said.contains("would be deleted before it is due"));
        assert_eq!(outcome, (is_refused, is_refused), "{configs} {flags}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_records_wait_and_ignored_headers_are_explained() {
    let (mqctl, _broker) = broker_after(&[
        "topic create t -p 1 -c retention.ms=36500d",
        "produce t a --delay 1h",
        "produce t b --at 2100-01-01T00:00:00Z",
        "produce t c -H mq-deliver-at=4102444800",
    ])
    .await;
    assert!(
        mqctl.fails(1, "produce t d -H mq-deliver-at=4102444800 --raw-headers").await.contains("is invalid")
    );

    // Only a Kafka client or a mirror can store such a header.
    let mut batch = BatchBuilder::new();
    let headers = &[("mq-deliver-at", Some(&b"4102444800"[..]))];
    batch.push(&NewRecord { value: Some(b"d"), headers, ..NewRecord::default() }).unwrap();
    let copy = ProduceRequest {
        topic: "t".to_owned(),
        partition: Some(0),
        kafka_batch: batch.finish(Compression::None).to_bytes(),
        expected_next_offset: Some(3),
        ..Default::default()
    };
    crate::mirror::client(&mqctl).await.produce(copy).await.unwrap();

    assert_eq!(mqctl.json("topic describe t").await[0]["configs"]["retention.ms"], "3153600000000");
    assert_eq!(mqctl.ok("consume t --queue g -n 1").await, "d\n");
    let explained = mqctl.json("explain queue t").await;
    assert_fields(
        &explained["partitions"][0],
        &json!({"invalid_header_count": 1, "last_invalid_header_offset": 3}),
    );
    assert!(explained["findings"].to_string().contains("INVALID_HEADERS"), "{explained}");

    assert!(mqctl.fails(2, "produce t e -H mq-priority=high").await.contains("-H mq-priority=\"high\""));
    assert!(
        mqctl.fails(2, "produce t e -H mq-deliver-at=0 --delay 1s").await.contains("leave the header out")
    );
    let ran = mqctl.run_with_input(r"produce t -f %h:%v\n", "mq-ttl-ms=5s:e\nmq-ttl-ms=soon:f\n").await;
    assert!(outcome(&ran).2.contains("record 2 of the input: mq-ttl-ms=\"soon\""), "{ran:?}");
    assert_eq!(mqctl.ok("consume t -o 4:end -f %h").await, "mq-ttl-ms=5000");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_is_created_by_a_mistyped_name_is_pointed_out() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1", "produce t a"]).await;
    let alter = async |group: &str| mqctl.says(&format!("queue alter t {group} --set lock.ms=5m")).await;
    assert_eq!(alter("workers").await, "created the queue of workers on t, and set lock.ms");
    assert_eq!(alter("workers").await, "changed lock.ms of the queue of workers on t");
    assert!(mqctl.fails(1, "queue describe t wokers").await.ends_with("did you mean \"workers\"?"));
    assert!(alter("wokers").await.contains("did you mean \"workers\"? mqctl queue delete t wokers"));
    assert!(mqctl.says("consume t --queue worker -n 1").await.contains("did you mean \"workers\"?"));
}

#[tokio::test]
async fn the_words_of_other_tools_get_a_tip() {
    let mqctl = Mqctl { endpoint: String::new() };
    for (line, tip) in [
        ("topic produce t", "'mqctl produce TOPIC'"),
        ("pub t hello", "'mqctl produce TOPIC'"),
        ("topic consume t", "'mqctl consume TOPIC'"),
        ("-b host:9092 topic list", "'--brokers HOST:PORT'"),
        ("produce t --bootstrap-server=host:9092", "'--brokers HOST:PORT'"),
        ("consume t --from-beginning", "'-o start'"),
    ] {
        let said = mqctl.fails(2, line).await;
        assert!(said.contains(tip), "{line}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_result_or_message_has_a_bidirectional_character_raw() {
    let alter = "queue alter t a\u{202e}b --set lock.ms=1000";
    let (mqctl, _broker) = broker_after(&["topic create t -p 1", alter]).await;
    let shown = [mqctl.ok("queue list").await, mqctl.ok("queue describe t").await, mqctl.says(alter).await];
    for text in shown {
        assert!(text.contains(r"a\u{202e}b") && !text.contains('\u{202e}'), "{text}");
    }
    assert!(mqctl.ok("queue list -o json").await.contains(r"a\u202eb"));
    assert_eq!(mqctl.json("queue list").await[0]["group"], "a\u{202e}b");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_feed_in_a_message_begins_no_line() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1"]).await;
    let running =
        mqctl.spawn(Command::new(env!("CARGO_BIN_EXE_mqctl")).args(["produce", "t", "--file", "a\nforged"]));
    let ran = running.finish().await;
    let (code, _, said) = outcome(&ran);
    assert!(code != 0 && said.contains(r"a\nforged") && !said.contains("\nforged"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_a_ca_are_read_as_they_were_saved_or_refused_by_name() {
    let mqctl = Mqctl { endpoint: "never-called:1".to_owned() };
    let dir = tempfile::tempdir().unwrap();
    let generate = format!("generate certs {} --brokers mq1", dir.path().display());
    mqctl.ok(&generate).await;
    for name in ["ca.crt", "ca.key"] {
        let path = dir.path().join(name);
        fs::write(&path, fs::read_to_string(&path).unwrap().replace('\n', "\r\n\r\n  ")).unwrap();
    }
    mqctl.ok(&generate).await;
    fs::write(dir.path().join("cluster.name"), "").unwrap();
    assert!(mqctl.fails(1, &generate).await.contains("cluster.name must have one word"));
}

#[test]
fn only_colours_and_line_ends_are_not_escaped() {
    let text = "\x1b[38;5;9merror\x1b[39m\n\x1b[38;5;2Jm\x1b[8m\r";
    assert_eq!(
        printable_with_colours(text, true),
        "\x1b[38;5;9merror\x1b[39m\n\\u{1b}[38;5;2Jm\\u{1b}[8m\\r"
    );
    assert!(!printable_with_colours(text, false).contains('\x1b'));

    let headers = vec![Header { key: "a\x07".to_owned(), value: Some("\r".into()) }];
    let shown =
        printable_record(&Record { value: Some(b"1\t2\n\x9b"[..].into()), headers, ..Record::default() });
    assert_eq!((shown.key.as_deref(), shown.value()), (None, &b"1\t2\n\\x9b"[..]));
    assert_eq!((shown.headers[0].key.as_str(), shown.headers[0].value()), (r"a\u{7}", &br"\r"[..]));
}
