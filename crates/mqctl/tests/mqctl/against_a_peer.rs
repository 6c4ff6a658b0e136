//! `mqctl` against a fake broker with fixed answers: what it prints, where, and its exit code.

use std::{
    io::{BufRead, BufReader, Read, Write},
    process::{Child, ChildStdout, Command, Output, Stdio},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    time::{Duration, Instant},
};

use mq_client::v1;
use mq_testkit::LONG;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::AsyncReadExt;
use tonic::Status;

use crate::{
    peer::Peer,
    program::{Mqctl, text},
};

/// Runs `mqctl` against the peer with this stdin.
async fn mqctl(peer: Peer, args: &[&str], stdin: impl AsRef<[u8]>) -> Output {
    Mqctl::against(peer).await.run_with_input(&args.join(" "), stdin).await
}

/// A peer that appends all records to `kept`.
fn keeping(kept: &Arc<Mutex<Vec<v1::Record>>>) -> Peer {
    let (kept, next_offset) = (Arc::clone(kept), AtomicI64::new(0));
    Peer::new().on_produce(move |request| {
        let records = request.request.map(|request| request.records).unwrap_or_default();
        let record_count = i32::try_from(records.len()).expect("few");
        let base_offset = next_offset.fetch_add(i64::from(record_count), Ordering::SeqCst);
        kept.lock().expect("no panic while it is held").extend(records);
        let produced = v1::ProducedPartition { base_offset, record_count, ..Default::default() };
        let response = Some(v1::ProduceResponse { partitions: vec![produced] });
        Ok(v1::ProduceStreamResponse {
            correlation_id: request.correlation_id,
            response,
            ..Default::default()
        })
    })
}

/// The values of the records in `kept`. None may be null.
fn values(kept: &Mutex<Vec<v1::Record>>) -> Vec<Vec<u8>> {
    let kept = kept.lock().expect("no panic while it is held");
    kept.iter().map(|record| record.value.as_ref().expect("a value").to_vec()).collect()
}

/// A peer with the records a, b and c in one partition. A fetch returns them one by one, followed by records that lie
/// beyond the end.
fn holding_abc() -> Peer {
    let fetched = |offset: i64| {
        let value = Some(["a", "b", "c"].get(offset as usize).copied().unwrap_or("more").into());
        v1::FetchedPartition {
            topic_partition: Some(v1::TopicPartition { topic: "t".to_owned(), ..Default::default() }),
            records: vec![v1::Record { value, offset, ..Default::default() }],
            next_offset: offset + 1,
            ..Default::default()
        }
    };
    Peer::new().on_fetch(move |start| {
        let spec = start.partitions[0].start.as_ref().and_then(|start| start.spec);
        let Some(v1::offset_spec::Spec::Offset(first)) = spec else { panic!("{spec:?} is no offset") };
        ((first..5).map(fetched).collect(), None)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_of_stdin_are_produced_in_order_and_accounted_for() {
    let kept = Arc::default();
    let ran = mqctl(keeping(&kept), &["produce", "t"], b"one\n\n\xff\ntwo").await;
    let (notice, summary) = text(&ran.stderr).split_once('\n').expect("two lines");
    assert!(notice.starts_with("mqctl: record 2 is an empty line"), "{notice}");
    assert_eq!(summary, "4 records, 7 bytes to t (partition 0: offsets 0-3)\n");
    assert_eq!((ran.status.code(), ran.stdout.len()), (Some(0), 0));
    let expected: [&[u8]; 4] = [b"one", b"", b"\xff", b"two"];
    assert_eq!(values(&kept), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn produce_without_idempotence_needs_no_producer_id() {
    let peer = Peer { producer_id_max: 0, ..keeping(&Arc::default()) };
    let ran = mqctl(peer, &["produce", "t", "--no-idempotence"], b"a").await;
    assert_eq!(ran.status.code(), Some(0), "{ran:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn arguments_are_produced_and_verbose_tells_each_ack() {
    let kept = Arc::default();
    let ran = mqctl(keeping(&kept), &["-v", "produce", "t", "a", "b"], b"").await;
    let said = text(&ran.stderr);
    assert!(said.contains("t/0 @ 0 ") && said.contains("t/0 @ 1 "), "{said}");
    assert_eq!(values(&kept), [b"a", b"b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_produce_whose_messages_nobody_reads_goes_on() {
    let kept = Arc::default();
    let endpoint = keeping(&kept).connect().await.endpoint();
    let ran = tokio::task::spawn_blocking(move || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqctl"));
        let command = command.args(["-v", "produce", "t"]).env("MQ_BROKERS", endpoint);
        let mut child =
            command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program was built");
        drop(child.stderr.take());
        child.stdin.take().expect("it is piped").write_all(b"a\nb\n").expect("it is read");
        child.wait().expect("it ends by itself").code()
    });
    assert_eq!(ran.await.expect("it ran"), Some(0));
    assert_eq!(values(&kept), [b"a", b"b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_produce_reports_records_with_unknown_outcome() {
    let mut reasons = [v1::ErrorReason::OutcomeUnknown].into_iter();
    let peer = Peer::new().on_produce(move |v1::ProduceStreamRequest { correlation_id, .. }| {
        let reason = reasons.next().unwrap_or(v1::ErrorReason::UnknownTopic).into();
        let error = Some(v1::ItemError { reason, ..Default::default() });
        Ok(v1::ProduceStreamResponse { correlation_id, error, ..Default::default() })
    });
    let ran = mqctl(peer, &["produce", "t", "-o", "json"], b"a\nb\n").await;
    assert_eq!(ran.status.code(), Some(1));
    let account: serde_json::Value = serde_json::from_slice(&ran.stdout).expect("it is JSON");
    assert_eq!(account["records"], 0);
    assert!(account["unknown"].as_u64().is_some_and(|unknown| unknown > 0), "{account}");
    assert!(text(&ran.stderr).contains("unknown"), "{}", text(&ran.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_is_printed_to_its_end_and_no_further() {
    let ran = mqctl(holding_abc(), &["consume", "t", "-o", "start:end", "-f", "%o=%v\\n"], b"").await;
    assert_eq!((ran.status.code(), text(&ran.stdout)), (Some(0), "0=a\n1=b\n2=c\n"), "{}", text(&ran.stderr));
    for (range, printed) in [("1:2", "b\n"), ("1:1", ""), ("1:100", "b\nc\n"), ("start:100", "a\nb\nc\n")] {
        let ran = mqctl(holding_abc(), &["consume", "t", "-o", range], b"").await;
        assert_eq!(
            (ran.status.code(), text(&ran.stdout)),
            (Some(0), printed),
            "{range}: {}",
            text(&ran.stderr)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_n_and_a_count_are_exact() {
    let ran = mqctl(holding_abc(), &["consume", "t", "-o", "-1:end"], b"").await;
    assert_eq!((ran.status.code(), text(&ran.stdout)), (Some(0), "c\n"), "{}", text(&ran.stderr));
    let ran = mqctl(holding_abc(), &["consume", "t", "-o", "-10:end"], b"").await;
    assert_eq!((ran.status.code(), text(&ran.stdout)), (Some(0), "a\nb\nc\n"), "{}", text(&ran.stderr));
    let ran = mqctl(holding_abc(), &["consume", "t", "-n", "2", "--output", "json"], b"").await;
    let offsets: Vec<i64> = text(&ran.stdout)
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).expect("a line is an object"))
        .map(|record| record["offset"].as_i64().expect("it has an offset"))
        .collect();
    assert_eq!((ran.status.code(), offsets), (Some(0), vec![0, 1]));
}

/// Runs `consume -o` on a topic whose partitions all end at offset 3. Returns the offsets it fetches from, and its
/// first message.
async fn begin_at(offsets: &str, partition_count: i32) -> (Vec<Option<v1::offset_spec::Spec>>, String) {
    let starts = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&starts);
    let peer = Peer::new()
        .on_describe(move |request| {
            Ok(v1::Topic { name: request.get_ref().topic.clone(), partition_count, ..Default::default() })
        })
        .on_fetch(move |start| {
            let begins = start.partitions.iter().map(|one| one.start.as_ref().and_then(|start| start.spec));
            seen.lock().expect("no panic while it is held").extend(begins);
            (vec![], Some(refusal("UNKNOWN_TOPIC", "false"))) // ends the program
        });
    let ran = mqctl(peer, &["consume", "t", "-o", offsets], b"").await;
    let starts = starts.lock().expect("no panic while it is held").clone();
    (starts, text(&ran.stderr).lines().next().unwrap_or_default().to_owned())
}

/// An error of a broker, in the form that the client parses.
fn refusal(reason: &'static str, retriable: &'static str) -> Status {
    let mut status = Status::unavailable("the peer says no");
    status.metadata_mut().insert("mq-reason", reason.parse().expect("ASCII"));
    status.metadata_mut().insert("mq-retriable", retriable.parse().expect("ASCII"));
    status
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_is_taken_as_it_is_for_one_partition_and_within_bounds_for_several() {
    let offset = |offset| Some(v1::offset_spec::Spec::Offset(offset));
    for offsets in ["5", "5:end"] {
        let (starts, _) = begin_at(offsets, 1).await;
        assert_eq!(starts, [offset(5)], "{offsets}: the broker refuses it, and says what there is");
    }
    let (starts, said) = begin_at("5", 2).await;
    assert_eq!(starts, [offset(3), offset(3)]);
    assert_eq!(
        said,
        "t: not every partition has offset 5; reading from the nearest: partition 0 ends at 3, partition 1 ends at 3"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_without_a_zone_is_in_the_zone_of_the_environment() {
    let endpoint = holding_abc().connect().await.endpoint();
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqctl"));
    command.args(["-v", "consume", "t", "-o", "@2026-01-31:end"]);
    command.env("MQ_BROKERS", endpoint).env("TZ", "FIVE-5").stdin(Stdio::null());
    let ran = tokio::task::spawn_blocking(move || command.output().expect("the program was built"));
    let said = ran.await.expect("it ran").stderr;
    assert!(text(&said).contains("2026-01-30T19:00:00Z is looked for"), "{}", text(&said));
}

#[tokio::test(flavor = "multi_thread")]
async fn records_printed_as_json_are_produced_again_unchanged() {
    let header = |key: &str, value: Option<&'static [u8]>| v1::Header {
        key: key.to_owned(),
        value: value.map(Into::into),
    };
    let at = |seconds, nanos| Some(prost_types::Timestamp { seconds, nanos });
    let originals = vec![
        v1::Record { key: Some("k".into()), timestamp: at(1_700_000_000, 123_000_000), ..Default::default() },
        v1::Record {
            key: Some(vec![0xff, 0].into()),
            value: Some(vec![0x80, b'\n'].into()),
            headers: vec![header("a", Some(b"1,2=3")), header("a", None), header("\u{fc}", Some(&[0xff]))],
            timestamp: at(-1, 5_000_000),
            ..Default::default()
        },
        v1::Record { value: Some("\"\u{0}\r\n\u{1f980}".into()), timestamp: at(1, 0), ..Default::default() },
    ];
    let mut records = originals.clone();
    records.iter_mut().zip(0..).for_each(|(record, offset)| record.offset = offset);
    let peer = Peer::new().on_fetch(move |_| {
        let topic_partition = Some(v1::TopicPartition { topic: "t".to_owned(), ..Default::default() });
        let records = records.clone();
        (vec![v1::FetchedPartition { topic_partition, records, next_offset: 3, ..Default::default() }], None)
    });
    let printed = mqctl(peer, &["consume", "t", "-o", "start:end", "-f", "json"], b"").await;
    assert_eq!(printed.status.code(), Some(0), "{}", text(&printed.stderr));
    let kept = Arc::default();
    let copied = mqctl(keeping(&kept), &["produce", "copy", "-f", "json"], printed.stdout).await;
    assert_eq!(copied.status.code(), Some(0), "{}", text(&copied.stderr));
    assert_eq!(*kept.lock().expect("no panic while it is held"), originals);
}

#[tokio::test(flavor = "multi_thread")]
async fn options_for_all_records_are_added_to_each_record() {
    let kept = Arc::default();
    let args = ["produce", "t", "-Z", "-k", "K", "-H", "a=1", "-f", "%h|%v\\n"];
    let ran = mqctl(keeping(&kept), &args, b"b=2|v\n|\n").await;
    assert_eq!(ran.status.code(), Some(0), "{}", text(&ran.stderr));
    let header = |key: &str, value| v1::Header { key: key.to_owned(), value: Some(value) };
    let record = v1::Record { key: Some("K".into()), ..Default::default() };
    let expected = [
        v1::Record {
            value: Some("v".into()),
            headers: vec![header("a", "1".into()), header("b", "2".into())],
            ..record.clone()
        },
        v1::Record { headers: vec![header("a", "1".into())], ..record },
    ];
    let mut kept = kept.lock().expect("no panic while it is held");
    for record in kept.iter_mut() {
        assert!(record.timestamp.take().is_some(), "the client's clock stamps what brings no time");
    }
    assert_eq!(*kept, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_in_the_input_is_part_of_the_report() {
    let kept = Arc::default();
    let ran =
        mqctl(keeping(&kept), &["produce", "t", "-f", "json", "-o", "json"], "{\"value\":\"a\"}\nb\n").await;
    assert_eq!(ran.status.code(), Some(1));
    let account: serde_json::Value = serde_json::from_slice(&ran.stdout).expect("one JSON object");
    assert_eq!((&account["records"], &account["stopped_after_record"]), (&1.into(), &1.into()), "{account}");
    let error = account["error"].as_str().expect("a text");
    assert!(error.starts_with("record 2 of the input") && text(&ran.stderr).contains(error), "{account}");
    assert_eq!(values(&kept), [b"a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_produce_that_waits_says_so_and_goes_on() {
    let has_room = Arc::new(AtomicBool::new(false));
    let asked = Arc::clone(&has_room);
    let peer = Peer::new().on_produce(move |request| {
        let correlation_id = request.correlation_id;
        let answer = v1::ProduceStreamResponse { correlation_id, ..Default::default() };
        if asked.load(Ordering::SeqCst) {
            let partitions = vec![v1::ProducedPartition { record_count: 1, ..Default::default() }];
            return Ok(v1::ProduceStreamResponse {
                response: Some(v1::ProduceResponse { partitions }),
                ..answer
            });
        }
        let reason = v1::ErrorReason::DiskFull.into();
        let error = Some(v1::ItemError { reason, retriable: true, ..Default::default() });
        Ok(v1::ProduceStreamResponse { error, ..answer })
    });
    let endpoint = peer.connect().await.endpoint();
    let ran = tokio::task::spawn_blocking(move || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqctl"));
        let command = command.args(["produce", "t", "a"]).env("MQ_BROKERS", endpoint).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the program was built");
        let mut messages = BufReader::new(child.stderr.take().expect("it is piped")).lines();
        let first = messages.next().expect("it says something").expect("it is text");
        has_room.store(true, Ordering::SeqCst);
        let rest: Vec<String> = messages.map(|line| line.expect("it is text")).collect();
        (first, rest, child.wait().expect("it ends by itself").code())
    });
    let (first, rest, code) = ran.await.expect("it ran");
    assert!(first.starts_with("no acknowledgement yet, giving up 30 s after"), "{first}");
    assert_eq!(rest, ["1 record, 1 byte to t (partition 0: offset 0)"]);
    assert_eq!(code, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consume_that_waits_ends_when_its_reader_goes_away() {
    let peer = Peer::new().on_fetch(|_| {
        let topic_partition = Some(v1::TopicPartition { topic: "t".to_owned(), ..Default::default() });
        let records = vec![v1::Record { value: Some("a".into()), ..Default::default() }];
        (vec![v1::FetchedPartition { topic_partition, records, next_offset: 1, ..Default::default() }], None)
    });
    let endpoint = peer.connect().await.endpoint();
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_mqctl"));
    command.args(["consume", "t"]).env("MQ_BROKERS", endpoint).stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().expect("the program was built");
    let mut stdout = child.stdout.take().expect("it is piped");
    let mut line = [0; 2];
    stdout.read_exact(&mut line).await.expect("it prints");
    assert_eq!(&line, b"a\n");
    drop(stdout);
    let ended = tokio::time::timeout(LONG, child.wait()).await.expect("it still waits for records");
    assert_eq!(ended.expect("it is our child").code(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_range_prints_nothing_and_does_not_wait() {
    let ran = mqctl(holding_abc(), &["consume", "t", "-o", "end:end"], b"").await;
    assert_eq!((ran.status.code(), ran.stdout.len()), (Some(0), 0), "{}", text(&ran.stderr));
}

/// Starts `consume` on records larger than a pipe's buffer and reads only the first byte of its output, so that
/// printing blocks.
async fn consume_without_end() -> (Child, ChildStdout) {
    let fetched = |offset: i64| v1::FetchedPartition {
        topic_partition: Some(v1::TopicPartition { topic: "t".to_owned(), ..Default::default() }),
        records: vec![v1::Record { value: Some(vec![b'x'; 1 << 20].into()), offset, ..Default::default() }],
        next_offset: offset + 1,
        ..Default::default()
    };
    let peer = Peer::new().on_fetch(move |_| ((0..3).map(fetched).collect(), None));
    let endpoint = peer.connect().await.endpoint();
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqctl"));
    command.args(["consume", "t"]).env("MQ_BROKERS", endpoint).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program was built");
    let mut stdout = child.stdout.take().expect("it is piped");
    let reading = tokio::task::spawn_blocking(move || {
        stdout.read_exact(&mut [0]).expect("it prints");
        stdout
    });
    (child, reading.await.expect("it ran"))
}

fn interrupt(child: &Child) {
    kill_process(Pid::from_child(child), Signal::INT).expect("it is running");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_ctrl_c_ends_a_consume_that_nobody_reads() {
    let (mut child, unread) = consume_without_end().await;
    // Signals that arrive together count as one, so two would not be enough.
    let mut presses = tokio::time::interval(Duration::from_millis(10));
    let deadline = Instant::now() + LONG;
    while child.try_wait().expect("it is our child").is_none() && Instant::now() < deadline {
        interrupt(&child);
        presses.tick().await;
    }
    child.kill().expect("it is our child");
    assert_eq!(child.wait().expect("it is our child").code(), Some(130));
    drop(unread);
}

#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_says_what_was_acknowledged_although_stdin_is_still_open() {
    let endpoint = keeping(&Arc::default()).connect().await.endpoint();
    let ran = tokio::task::spawn_blocking(move || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqctl"));
        let command = command.args(["-v", "produce", "t"]).env("MQ_BROKERS", endpoint);
        let mut child =
            command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program was built");
        let mut stdin = child.stdin.take().expect("it is piped");
        stdin.write_all(b"a\n").expect("it is read");
        let mut messages = BufReader::new(child.stderr.take().expect("it is piped")).lines();
        let acknowledged = messages.by_ref().any(|line| line.expect("it is text").starts_with("t/0 @ 0"));
        assert!(acknowledged, "the program ended without an ack");
        interrupt(&child);
        let rest: Vec<String> = messages.map(|line| line.expect("it is text")).collect();
        let status = child.wait().expect("it ends by itself");
        drop(stdin);
        (status.code(), rest)
    });
    let (code, rest) = ran.await.expect("it ran");
    assert_eq!(
        rest,
        ["1 record, 1 byte to t (partition 0: offset 0)", "interrupted after record 1 of the input"]
    );
    assert_eq!(code, Some(1));
}

#[tokio::test]
async fn the_client_id_is_mqctl_unless_another_is_set() {
    let (seen, mut ids) = tokio::sync::watch::channel(None);
    let peer = Peer::new().on_describe(move |request| {
        seen.send_replace(request.metadata().get("mq-client-id").cloned());
        Err(refusal("UNKNOWN_TOPIC", "false"))
    });
    let mqctl = Mqctl::against(peer).await;
    for (options, id) in [("", "mqctl"), ("-X client.id=a=b", "a=b")] {
        mqctl.fails(1, &format!("topic describe t {options}")).await;
        assert_eq!(ids.borrow_and_update().as_ref().expect("it has sent one"), id);
    }
}
