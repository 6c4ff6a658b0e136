//! `mqctl produce`: what it asks of the broker, and how it accounts for records that were not stored.

use mq_client::v1::{self, Acks};
use mq_testkit::within;
use mq_types::{Batch, Compression};
use serde_json::json;
use tokio::sync::mpsc;

use crate::{
    broker::{broker_after, scratch},
    peer::{Peer, records},
    program::{Mqctl, json_of, outcome, text},
};

/// More requests than any test sends.
const REQUESTS_MAX: usize = 10_000;

/// Makes a peer acknowledge every request to produce, and pass it on to the test.
pub(crate) fn acknowledging(peer: Peer) -> (Peer, mpsc::Receiver<v1::ProduceRequest>) {
    let (passed, requests) = mpsc::channel(REQUESTS_MAX);
    let peer = peer.on_produce(move |message| {
        let request = message.request.expect("every message has a request");
        let produced = v1::ProducedPartition {
            record_count: i32::try_from(request.records.len()).expect("few"),
            ..Default::default()
        };
        passed.try_send(request).expect("the test takes them");
        let response = Some(v1::ProduceResponse { partitions: vec![produced] });
        Ok(v1::ProduceStreamResponse {
            correlation_id: message.correlation_id,
            response,
            ..Default::default()
        })
    });
    (peer, requests)
}

#[tokio::test]
async fn the_broker_is_asked_for_the_acks_and_the_codec_of_the_command_line() {
    let (peer, mut requests) = acknowledging(Peer::new());
    let mqctl = Mqctl::against(peer).await;
    for (options, acks, codec) in [
        ("", Acks::Majority, Compression::None),
        ("--acks 0 -z none", Acks::None, Compression::None),
        ("--acks 1 -z gzip", Acks::Leader, Compression::Gzip),
        ("--acks -1 -z snappy", Acks::Majority, Compression::Snappy),
        ("--acks all -z lz4", Acks::Majority, Compression::Lz4),
        ("--acks leader -z zstd", Acks::Leader, Compression::Zstd),
    ] {
        mqctl.ok(&format!("produce t {} {options}", "compressible".repeat(100))).await;
        let request = requests.try_recv().expect("it was acknowledged");
        let batch = Batch::decode(request.kafka_batch.clone()).expect("a batch");
        assert_eq!((request.acks(), batch.compression().expect("a codec")), (acks, codec), "{options}");
    }
}

#[tokio::test]
async fn records_come_from_a_file_and_a_dash_means_stdin() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    let directory = scratch();
    let file = directory.path().join("input");
    std::fs::write(&file, "key=value\nk=v\n").expect("it can be written");
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_mqctl"));
    let ran =
        mqctl.spawn(command.args(["produce", "t", "-f", r"%k=%v\n", "--file"]).arg(file)).finish().await;
    assert!(text(&ran.stderr).ends_with("2 records, 10 bytes to t (partition 0: offsets 0-1)\n"), "{ran:?}");
    assert_eq!(outcome(&mqctl.run_with_input("produce t -q --file -", "piped").await), (0, "", ""));
    assert_eq!(mqctl.ok("consume t -o start:end -f %k:%v,").await, "key:value,k:v,:piped,");
}

#[tokio::test]
async fn a_record_that_is_too_large_is_named_and_its_neighbours_are_stored() {
    let (mqctl, _broker) = broker_after(&["topic create t -c max.message.bytes=2000"]).await;
    let ran = mqctl.run(&format!("produce t a {} bc -o json", "x".repeat(3_000))).await;
    let error = "the record has 3000 bytes; the topic's max.message.bytes is 2000: send less, or raise that";
    let report = json!({
        "topic": "t", "records": 2, "bytes": 3, "failed": 1, "unknown": 0,
        "partitions": [{ "partition": 0, "records": 2, "first_offset": 0, "last_offset": 1 }],
        "missing": [{ "first_record": 2, "last_record": 2, "unknown": false, "error": error }],
        "stopped_after_record": null, "error": null,
    });
    assert_eq!((ran.status.code(), json_of(&ran)), (Some(1), report));
    let summary = "2 records, 3 bytes to t (partition 0: offsets 0-1); 1 not stored";
    assert!(text(&ran.stderr).ends_with(&format!("{summary}\nmqctl: record 2: {error}\n")), "{ran:?}");
}

#[tokio::test]
async fn sending_stops_once_a_record_is_known_to_have_failed() {
    let (peer, _requests) = acknowledging(Peer { message_bytes_max: Some(1_000), ..Peer::new() });
    let mut produce = Mqctl::against(peer).await.start("-v produce t -o json");
    produce.write(format!("{}\na\n", "x".repeat(2_000))).await;
    produce.said_until("t/0 @ 0").await;
    produce.write("b\nc\nd\n").await;
    let report = json_of(&produce.finish().await);
    // The failure is noticed with the record that is sent next after it has become known: a or b.
    assert!(matches!(report["stopped_after_record"].as_u64(), Some(2 | 3)), "{report}");
}

#[tokio::test]
async fn sending_goes_on_after_each_ack() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    let mut produce = mqctl.start("-v produce t");
    assert_eq!(produce.said_until("\n").await, format!("mqctl: connected to {}\n", mqctl.endpoint));
    for offset in 0..4 {
        produce.write("a\n").await;
        produce.said_until(&format!("t/0 @ {offset} majority_fsync\n")).await;
    }
    assert_eq!(produce.finish().await.status.code(), Some(0));
}

#[tokio::test]
async fn bad_input_is_reported_with_the_record_after_which_to_continue() {
    let (peer, _requests) = acknowledging(Peer::new());
    let mqctl = Mqctl::against(peer).await;
    for (input, ends) in [
        ("x:a\n", "0 records, 0 bytes to t\nmqctl: record 1"),
        ("0:a\nx:b\n0:c\n", "offset 0)\nstopped after record 1 of the input\nmqctl: record 2"),
    ] {
        let ran = mqctl.run_with_input(r"produce t -f %p:%v\n", input).await;
        assert!(
            text(&ran.stderr).ends_with(&format!("{ends} of the input: \"x\" is not a partition\n")),
            "{ran:?}"
        );
        assert_eq!(ran.status.code(), Some(1));
    }
}

#[tokio::test]
async fn people_are_shown_ten_failures_and_scripts_all() {
    let (peer, mut calls) = Peer::with_produce_calls();
    let mqctl = Mqctl::against(Peer { message_bytes_max: Some(1_000), ..peer }).await;
    // While the first record has no answer, the failures after it are not noticed, and sending goes on.
    let too_large: String = (0..11).map(|more| format!("0:{}\n", "x".repeat(2_000 + more))).collect();
    let mut produce = mqctl.start(r"produce t -o json -f %p:%v\n");
    produce.write(format!("0:first\n{too_large}1:last\n")).await;
    let mut call = within(calls.recv()).await.expect("it connects");
    let mut received = 0;
    while received < 2 {
        let request = within(call.next()).await.request.expect("every message has a request");
        received += records(&request.kafka_batch).len();
    }
    call.break_off().await;
    let ran = produce.finish().await;
    assert_eq!(json_of(&ran)["missing"].as_array().map(Vec::len), Some(13));
    assert_eq!(text(&ran.stderr).matches("mqctl: record ").count(), 10);
    assert!(text(&ran.stderr).ends_with("mqctl: and 3 times more; -o json names all records\n"), "{ran:?}");
}

#[tokio::test]
async fn a_second_run_with_an_idempotency_key_stores_nothing_and_prints_the_same() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    for flags in ["--idempotency-key one --delay 1h", "--idempotency-key two --atomic"] {
        let line = format!("produce t a b {flags}");
        assert_eq!(mqctl.json(&line).await, mqctl.json(&line).await);

        let refusal = mqctl.fails(1, &format!("produce t c {flags}")).await;
        assert!(refusal.contains("used for other records"), "{refusal}");
    }
    assert_eq!(mqctl.ok("consume t -o start:end").await, "a\nb\na\nb\n");
}

#[tokio::test]
async fn an_atomic_run_stores_nothing_if_one_record_is_bad() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    for bad in ["{\"value\":\"b\",\"partition\":7}", "{"] {
        let ran =
            mqctl.run_with_input("produce t --atomic -f json", format!("{{\"value\":\"a\"}}\n{bad}\n")).await;
        assert_eq!(outcome(&ran).0, 1, "{}", text(&ran.stderr));
    }
    assert_eq!(mqctl.ok("consume t -o start:end").await, "");
}

#[tokio::test]
async fn the_key_of_the_command_line_replaces_those_in_json() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    mqctl.run_with_input("produce t -f json -k new", br#"{"key":"old","value":"a"}"#).await;
    assert_eq!(mqctl.ok("consume t -o start:end -f %k=%v").await, "new=a");
}
