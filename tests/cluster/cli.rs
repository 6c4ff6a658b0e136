//! mqctl against a running mqd, which is killed, restarted and damaged. `crates/mqctl/tests` has the other tests.

use mq_tests::process::{Mqd, program};
use mq_tests::segments::flip_bit;
use mq_wait::wait_for;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

/// Runs mqctl against this broker with this input.
fn mqctl(mqd: &Mqd, args: &[&str], input: &[u8]) -> Output {
    let mut child = Command::new(program("mqctl"))
        .env("MQ_BROKERS", mqd.grpc.to_string())
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("mqctl starts");
    let mut stdin = child.stdin.take().expect("it has an input");
    let input = input.to_vec();
    let writing = std::thread::spawn(move || drop(stdin.write_all(&input)));
    let output = child.wait_with_output().expect("mqctl ends");
    writing.join().expect("writing ends");
    output
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// As [`mqctl`], but must succeed. Returns the output.
fn ok(mqd: &Mqd, args: &[&str], input: &[u8]) -> String {
    let output = mqctl(mqd, args, input);
    assert!(output.status.success(), "mqctl {args:?}: {}\n{}", output.status, text(&output.stderr));
    text(&output.stdout)
}

/// As [`mqctl`], but must fail with this exit code. Returns the error message.
fn fails(mqd: &Mqd, code: i32, args: &[&str]) -> String {
    let output = mqctl(mqd, args, b"");
    assert_eq!(output.status.code(), Some(code), "mqctl {args:?}: {}", text(&output.stderr));
    text(&output.stderr)
}

fn lines() -> String {
    (0..2_000)
        .map(|i| format!("{i:05} a line of a log, with \u{fc}mlauts and\ttabs {}\n", "x".repeat(i % 90)))
        .collect()
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn records_survive_a_kill_and_verify_names_a_flipped_byte() {
    let input = lines();
    let mut mqd = Mqd::fresh(&[]);
    ok(&mqd, &["topic", "create", "ssh", "--partitions", "3"], b"");
    ok(&mqd, &["produce", "ssh"], input.as_bytes());
    let consume = ["consume", "ssh", "-o", "start:end", "-f", "%v\\n"];
    assert_eq!(sorted(&ok(&mqd, &consume, b"")), sorted(&input));
    assert!(ok(&mqd, &["topic", "describe", "ssh"], b"").contains("ssh"));
    let json = ok(&mqd, &["topic", "describe", "ssh", "-o", "json"], b"");
    assert!(json.trim_start().starts_with('[') && json.contains("\"ssh\""), "{json}");

    mqd.kill();
    mqd.restart();
    assert_eq!(sorted(&ok(&mqd, &consume, b"")), sorted(&input));
    assert!(mqd.terminate().success());

    let verify = || {
        let command = Command::new(program("mqctl")).args(["log", "verify"]).arg(mqd.data_dir()).output();
        command.expect("mqctl starts")
    };
    let clean = verify();
    assert!(clean.status.success(), "{}{}", text(&clean.stdout), text(&clean.stderr));
    let segment = flip_bit(mqd.data_dir(), "a line of a log, w").expect("records are stored as they are");
    let damaged = verify();
    let said = format!("{}{}", text(&damaged.stdout), text(&damaged.stderr));
    assert!(!damaged.status.success(), "{said}");
    let name = segment.file_name().expect("a file has a name").to_string_lossy().into_owned();
    for word in [name.as_str(), "position", "offset"] {
        assert!(said.contains(word), "{word:?} is not in: {said}");
    }
}

#[test]
fn records_that_are_too_large_are_named_and_nothing_around_them_is_lost() {
    let mqd = Mqd::fresh(&[]);
    ok(&mqd, &["topic", "create", "small", "-p", "1", "-c", "max.message.bytes=2000"], b"");
    let (short, long) = ("a line\n".repeat(1_000), format!("{}\n", "x".repeat(3_000)));
    let produced = mqctl(&mqd, &["produce", "small"], format!("{short}{long}b\n").as_bytes());
    let said = text(&produced.stderr);
    assert_eq!(produced.status.code(), Some(1), "{said}");
    for words in ["1 not stored", "record 1001: the record has 3000 bytes", "max.message.bytes is 2000"] {
        assert!(said.contains(words), "{words:?} is not in: {said}");
    }
    assert_eq!(ok(&mqd, &["consume", "small", "-o", "start:end"], b""), format!("{short}b\n"));

    // A record that is too large for a request does not affect the others.
    let huge = format!("{}\n", "x".repeat(20 << 20));
    let produced = mqctl(&mqd, &["produce", "small", "-o", "json"], format!("c\n{huge}d\n").as_bytes());
    let said = text(&produced.stdout);
    for field in ["\"records\": 2,", "\"failed\": 1,", "\"unknown\": 0,", "\"first_record\": 2,"] {
        assert!(said.contains(field), "{field} is not in: {said}");
    }
    assert_eq!(ok(&mqd, &["consume", "small", "-o", "-2:end"], b""), "c\nd\n");
}

#[test]
fn an_unreachable_broker_is_reported_in_words() {
    let nobody = mq_tests::process::free_address();
    let output = Command::new(program("mqctl"))
        .args(["--brokers", &nobody.to_string(), "topic", "list"])
        .output()
        .expect("mqctl starts");
    assert_eq!(output.status.code(), Some(1));
    let said = text(&output.stderr);
    assert!(said.contains(&nobody.to_string()) && said.contains("mqd"), "{said}");
}

#[test]
fn a_produce_that_waits_for_its_broker_says_so_and_continues_when_it_is_back() {
    let mut mqd = Mqd::fresh(&[]);
    ok(&mqd, &["topic", "create", "t"], b"");
    let mut child = Command::new(program("mqctl"))
        .env("MQ_BROKERS", mqd.grpc.to_string())
        .args(["-v", "produce", "t"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("mqctl starts");
    let mut input = child.stdin.take().expect("it has an input");
    let mut messages = BufReader::new(child.stderr.take().expect("it is piped")).lines();
    // mqctl gives up by itself 30 s after it has sent a record that no broker accepted.
    let mut until = |wanted: &str| {
        let found = messages.by_ref().map(|line| line.expect("text")).find(|line| line.contains(wanted));
        found.unwrap_or_else(|| panic!("it ended without {wanted:?}"))
    };
    input.write_all(b"a\n").expect("it reads");
    until("t/0 @ 0");
    mqd.kill();
    input.write_all(b"b\n").expect("it reads");
    // A slow acknowledgement of the first record may be reported too, with another reason.
    let said = until("connection refused");
    assert!(said.starts_with("no acknowledgement yet"), "{said}");
    mqd.restart();
    until("t/0 @ 1");
    drop(input);
    assert!(child.wait().expect("it ends").success());
}

#[test]
fn health_has_an_exit_code() {
    let mqd = Mqd::fresh(&[]);
    ok(&mqd, &["cluster", "health"], b"");
    ok(&mqd, &["healthcheck", "--timeout", "1m"], b"");
    ok(&mqd, &["cluster", "info"], b"");
    ok(&mqd, &["partition", "list"], b"");
    let completion = ok(&mqd, &["generate", "completion", "bash"], b"");
    assert!(completion.contains("mqctl"), "{completion}");
}

/// Waits until `mqctl cluster health` prints this text.
fn until_health_says(mqd: &Mqd, wanted: &str) -> String {
    wait_for(|| {
        let health = mqctl(mqd, &["cluster", "health", "-o", "json"], b"");
        let said = text(&health.stdout);
        if said.contains(wanted) {
            assert_eq!(health.status.code(), Some(10), "{said}");
            return Ok(said);
        }
        Err(format!("{wanted:?} is not in: {said}; its log:\n{}", mqd.log()))
    })
}

#[test]
fn a_flipped_byte_costs_only_its_batch_and_is_reported_everywhere() {
    let mut mqd = Mqd::fresh(&[]);
    ok(&mqd, &["topic", "create", "ssh"], b"");
    ok(&mqd, &["produce", "ssh"], lines().as_bytes());
    ok(&mqd, &["produce", "ssh", "the last line"], b"");
    assert!(mqd.terminate().success());
    let segment = flip_bit(mqd.data_dir(), "a line of a log, w").expect("records are stored as they are");

    mqd.restart();
    ok(&mqd, &["cluster", "health"], b"");
    let refused = fails(&mqd, 1, &["consume", "ssh", "-o", "start:end"]);
    assert!(refused.contains("is damaged at byte"), "{refused}");
    let name = segment.file_name().expect("a file has a name").to_string_lossy().into_owned();
    let said = until_health_says(&mqd, "DAMAGED_REPLICA");
    for words in [name.as_str(), "ssh/0", "offset", "mqctl log verify"] {
        assert!(said.contains(words), "{words:?} is not in: {said}");
    }
    assert_eq!(ok(&mqd, &["consume", "ssh", "-o", "-1:end"], b""), "the last line\n");
    ok(&mqd, &["produce", "ssh", "one more"], b"");
    let (status, ready) = mqd.admin_get("/readyz");
    assert!(
        status.contains("200") && ready.starts_with("ready\nDAMAGED_REPLICA ssh/0: "),
        "{status} {ready}"
    );
    let (_, metrics) = mqd.admin_get("/metrics");
    assert!(metrics.contains("\nmq_log_corrupt_frames_total 1\n"), "{metrics}");
    assert!(metrics.contains("\nmq_replicas_damaged 1\n"), "{metrics}");
    assert!(mqd.terminate().success());

    mqd.restart();
    until_health_says(&mqd, "DAMAGED_REPLICA");
    assert_eq!(ok(&mqd, &["consume", "ssh", "-o", "-2:end"], b""), "the last line\none more\n");
}

#[test]
fn a_running_consume_prints_the_records_of_added_partitions() {
    let mqd = Mqd::fresh(&[]);
    ok(&mqd, &["topic", "create", "t", "--partitions", "1"], b"");
    let mut consume = Command::new(program("mqctl"))
        .env("MQ_BROKERS", mqd.grpc.to_string())
        .args(["consume", "t", "-n", "2", "-f", "%p %v\\n"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .expect("mqctl starts");
    let (printed, lines) = std::sync::mpsc::sync_channel(2);
    let stdout = consume.stdout.take().expect("it is piped");
    std::thread::spawn(move || {
        BufReader::new(stdout).lines().map_while(Result::ok).all(|line| printed.send(line).is_ok())
    });
    let next = || lines.recv_timeout(Duration::from_secs(60)).expect("it is printed in time");
    // The first record shows that consume has started before partitions are added.
    ok(&mqd, &["produce", "t", "old"], b"");
    assert_eq!(next(), "0 old");
    ok(&mqd, &["topic", "alter", "t", "--partitions", "4"], b"");
    ok(&mqd, &["produce", "t", "-p", "3", "new"], b"");
    assert_eq!(next(), "3 new");
    assert!(consume.wait().expect("it is our child").success());
}
