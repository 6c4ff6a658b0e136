//! When `consume` acknowledges or commits a record: in a pipe, in a file, and with `--exec`.

use std::{
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::Output,
};

use mq_testkit::within;
use tokio::process::Command;

use crate::{
    broker::{broker_after, scratch},
    program::{Mqctl, Running, outcome, rows, text},
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_mqctl");
/// The two ways of consuming that settle records.
const MODES: [&str; 2] = ["--queue q", "-g g"];

fn start_exec(mqctl: &Mqctl, options: &str, command: &str) -> Running {
    let line = format!("consume t {options} --exec");
    mqctl.spawn(Command::new(PROGRAM).args(line.split_whitespace()).arg(command))
}

async fn exec(mqctl: &Mqctl, options: &str, command: &str) -> Output {
    start_exec(mqctl, options, command).finish().await
}

/// Runs a line of shell in which `$0` is mqctl.
async fn shell(mqctl: &Mqctl, line: &str) -> Output {
    mqctl.spawn(Command::new("sh").args(["-c", line, PROGRAM])).finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn several_records_go_to_a_pipe_or_a_socket_only_on_request() {
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t a b c"]).await;
    for mode in MODES {
        for count in ["-n 2", ""] {
            let said = mqctl.fails(2, &format!("consume t {mode} {count}")).await;
            assert!(said.contains("--exec") && said.contains("--auto-ack"), "{said}");
        }

        let (_reader, writer) = UnixStream::pair().unwrap();
        let mut to_socket = Command::new(PROGRAM);
        to_socket.args(format!("consume t {mode} -n 1").split(' ')).env("MQ_BROKERS", &mqctl.endpoint);
        assert_eq!(within(to_socket.stdout(OwnedFd::from(writer)).status()).await.unwrap().code(), Some(2));

        assert_eq!(mqctl.ok(&format!("consume t {mode} -n 2 --auto-ack")).await, "a\nb\n");
        assert_eq!(mqctl.ok(&format!("consume t {mode} -n 1 --auto-ack")).await, "c\n");
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_single_record_in_a_pipe_is_settled_once_it_is_read() {
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t first second third"]).await;
    for mode in MODES {
        let line = format!("consume t {mode} -n 1");
        let mut abandoned = mqctl.start(&line);
        abandoned.printed_until("f").await;
        abandoned.child.stdout = None;
        abandoned.finish().await;

        let mut interrupted = mqctl.start(&line);
        assert_eq!(interrupted.printed_until("r").await, "fir");
        interrupted.interrupt();
        assert_eq!(within(interrupted.child.wait()).await.unwrap().code(), Some(1));

        assert_eq!(text(&shell(&mqctl, &format!("\"$0\" {line} | head -1")).await.stdout), "first\n");
        assert_eq!(mqctl.ok(&line).await, "second\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_in_a_file_are_settled() {
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t a b c"]).await;
    let directory = scratch();
    let file = directory.path().join("taken");
    for mode in MODES {
        assert!(
            shell(&mqctl, &format!("\"$0\" consume t {mode} -n 2 > {}", file.display()))
                .await
                .status
                .success()
        );
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "a\nb\n");
        assert_eq!(mqctl.ok(&format!("consume t {mode} -n 1 --auto-ack")).await, "c\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_exit_status_settles_a_job_and_a_dead_letter_keeps_the_error_text() {
    let alter = "queue alter t q --set attempts.max=2 --set backoff.ms=0";
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t good flaky bad broken", alter]).await;
    let command = r#"read job; case $job$MQ_ATTEMPT in
        flaky1) kill -9 $$;;
        bad*) echo "no such user" >&2; exit 65;;
        broken*) seq 500 >&2; echo "try $MQ_ATTEMPT" >&2; exit 3;;
        esac; echo $job"#;
    let ran = exec(&mqctl, "--queue q -n 6", command).await;
    let (code, printed, said) = outcome(&ran);
    assert_eq!((code, printed), (1, "good\nflaky\n"));
    assert!(
        said.contains("no such user\n") && said.contains("offset 1 of t/0: killed by signal 9"),
        "{said}"
    );

    let left = mqctl.ok("queue peek t q --state dead -o json").await;
    assert!(left.contains("\"exit status 65: no such user\""), "{left}");
    assert!(left.contains("\"exit status 3: ") && left.contains("499 500 try 2\""), "{left}");
    let described = mqctl.json("queue describe t q").await;
    assert_eq!([&described["ready_count"], &described["locked_count"], &described["dead_count"]], [0, 0, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_gets_its_record_and_the_metadata_and_need_not_read() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    let large = format!(r#"{{"key":"\u0000","value":"{}"}}"#, "x".repeat(500_000));
    let records = format!("{{\"key\":\"$(k)\",\"value\":\"v\",\"timestamp_ms\":7}}\n{large}\n{large}");
    assert!(mqctl.run_with_input("produce t -f json", records).await.status.success());

    for (mode, attempt) in MODES.into_iter().zip(["1", "none"]) {
        let show = "cat; echo $MQ_TOPIC $MQ_PARTITION $MQ_OFFSET $MQ_TIMESTAMP_MS $MQ_KEY ${MQ_ATTEMPT-none}";
        let shown = exec(&mqctl, &format!("{mode} -n 1 -f %v:"), show).await;
        assert_eq!(text(&shown.stdout), format!("v:t 0 0 7 $(k) {attempt}\n"));

        let skip = "echo ${MQ_KEY-unset}; [ $MQ_OFFSET = 1 ] || echo $(wc -c)";
        let skipped = exec(&mqctl, &format!("{mode} -n 2"), skip).await;
        assert_eq!((outcome(&skipped).0, outcome(&skipped).1), (0, "unset\nunset\n500001\n"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_stops_at_the_record_whose_command_fails() {
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t a b c"]).await;
    let failed = exec(&mqctl, "-g g --hold-time 30d", "grep -v b").await;
    assert_eq!((outcome(&failed).0, outcome(&failed).1), (1, "a\n"));
    assert_eq!(text(&exec(&mqctl, "-g g -n 2", "cat").await.stdout), "b\nc\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_cannot_run_does_not_use_up_the_queue() {
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t a b"]).await;
    assert_eq!(outcome(&exec(&mqctl, "--queue q", " ").await).0, 2);
    assert_eq!(outcome(&exec(&mqctl, "", "cat").await).0, 2);
    assert_eq!(outcome(&exec(&mqctl, "--queue q", "./mistyped").await).0, 1);
    let left = rows(&mqctl.ok("queue peek t q").await);
    assert_eq!((left.len(), left[2].as_str()), (3, "0 1 ready 0 - b"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_exceeds_its_hold_time_is_ended_with_its_children_and_has_failed() {
    let alter = "queue alter t q --set attempts.max=1";
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t a", alter]).await;
    // A surviving child would keep stdout open, and this would not return.
    let ran = exec(&mqctl, "--queue q -n 1 --hold-time 200ms", "trap 'exit 0' TERM; sleep 3600 & wait").await;
    assert_eq!(outcome(&ran).0, 1);
    assert!(mqctl.ok("queue peek t q --state dead").await.contains("exceeded --hold-time 200ms"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_signal_lets_the_command_finish_and_the_second_ends_it() {
    let alter = "queue alter t q --set backoff.ms=0";
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t a b", alter]).await;
    for mode in MODES {
        let directory = scratch();
        let gate = directory.path().join("gate");
        let command = format!("cat; until [ -e {0} ]; do sleep 0.05; done; rm {0}", gate.display());

        for (record, may_finish) in [("a\n", true), ("b\n", false), ("b\n", true)] {
            let mut running = start_exec(&mqctl, mode, &command);
            assert_eq!(running.printed_until("\n").await, record);
            running.interrupt();
            running.said_until("waiting for the running command").await;
            if may_finish {
                std::fs::write(&gate, "").unwrap();
            } else {
                running.interrupt();
            }
            assert_eq!(text(&running.finish().await.stdout), "");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_is_ended_when_its_record_is_cancelled_and_has_not_failed() {
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t hang next"]).await;
    let command = "read job; echo $job; [ $job = next ] || sleep 3600";
    let mut running = start_exec(&mqctl, "--queue q -n 1", command);
    assert_eq!(running.printed_until("\n").await, "hang\n");

    mqctl.ok("queue cancel t q --offset 0").await;
    running.said_until("the job was cancelled").await;
    let ran = running.finish().await;
    assert_eq!((ran.status.code(), text(&ran.stdout)), (Some(0), "next\n"));
}
