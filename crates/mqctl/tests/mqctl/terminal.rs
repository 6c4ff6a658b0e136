//! What `mqctl` does only on a terminal: questions and colours. The terminal is made by `script` of util-linux.

use mq_client::v1::Severity;
use tokio::process::Command;

use crate::{
    broker::broker_after,
    cluster::Cluster,
    peer::Peer,
    program::{Mqctl, Running, text},
};

/// Starts a line of the shell, in which `"$MQCTL"` is the program. All that the terminal shows comes on stdout.
fn on_terminal(mqctl: &Mqctl, line: &str) -> Running {
    let mut command = Command::new("script");
    command.args(["--quiet", "--return", "--command", line, "/dev/null"]);
    mqctl.spawn(command.envs([
        ("MQCTL", env!("CARGO_BIN_EXE_mqctl")),
        ("SHELL", "/bin/sh"),
        ("TERM", "xterm"),
    ]))
}

#[tokio::test]
#[ignore = "needs script: cargo xtask ci"]
async fn a_topic_is_deleted_only_if_the_answer_is_yes() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    for (answer, code, said) in
        [("\n", 1, "nothing was deleted"), ("no\n", 1, "nothing was deleted"), ("yes\n", 0, "deleted t with")]
    {
        let mut delete = on_terminal(&mqctl, r#""$MQCTL" topic delete t --purge"#);
        delete.printed_until("Delete t permanently? Type yes: ").await;
        delete.write(answer).await;
        delete.printed_until(said).await;
        assert_eq!(delete.finish().await.status.code(), Some(code), "{answer:?}");
    }
}

#[tokio::test]
#[ignore = "needs script: cargo xtask ci"]
async fn a_retention_is_shortened_only_if_the_answer_is_yes() {
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t a b"]).await;
    for (answer, code, said) in [("no\n", 1, "nothing was changed"), ("yes\n", 0, "changed retention.ms")] {
        let mut alter = on_terminal(&mqctl, r#""$MQCTL" topic alter t --set retention.ms=1h"#);
        alter.printed_until("can delete records: up to 2. Make the change? Type yes: ").await;
        alter.write(answer).await;
        alter.printed_until(said).await;
        assert_eq!(alter.finish().await.status.code(), Some(code), "{answer:?}");
    }
}

#[tokio::test]
#[ignore = "needs script: cargo xtask ci"]
async fn states_and_severities_are_coloured_unless_no_color_is_set() {
    let mqctl = Cluster::finding(&[Some(Severity::Error), Some(Severity::Warning)]).start().await;
    let (red, green, yellow) = ("\x1b[38;5;9m", "\x1b[38;5;10m", "\x1b[38;5;11m");
    for (command, colour, word) in
        [("brokers", green, "up"), ("health", red, "error"), ("health", yellow, "warning")]
    {
        let mut running = on_terminal(&mqctl, &format!(r#""$MQCTL" cluster {command}"#));
        running.printed_until(&format!("{colour}{word}")).await;
    }
    let plain = on_terminal(&mqctl, r#"NO_COLOR=1 "$MQCTL" cluster brokers"#).printed_until("b2:9650").await;
    assert!(!plain.contains('\x1b'), "{plain:?}");
}

#[tokio::test]
#[ignore = "needs script: cargo xtask ci"]
async fn a_produce_explains_how_to_end_what_is_typed() {
    let mut produce = on_terminal(&Mqctl::against(Peer::new()).await, r#""$MQCTL" produce t"#);
    produce.printed_until("one record per line; ctrl-D ends").await;
    produce.write("\x04").await;
    produce.printed_until("0 records, 0 bytes to t").await;
}

#[tokio::test]
#[ignore = "needs script: cargo xtask ci"]
async fn a_file_is_produced_with_a_progress_bar_unless_quiet() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    for (options, has_bar) in [("--file Cargo.toml", true), ("--file Cargo.toml -q", false)] {
        let ran = on_terminal(&mqctl, &format!(r#""$MQCTL" produce t {options}"#)).finish().await;
        assert_eq!((ran.status.code(), text(&ran.stdout).contains("B/s")), (Some(0), has_bar), "{ran:?}");
    }
}

#[tokio::test]
#[ignore = "needs script: cargo xtask ci"]
async fn a_record_is_escaped_on_a_terminal_and_stays_bytes_in_a_pipe() {
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t a\x1b[2J\u{202e}b"]).await;
    assert_eq!(mqctl.ok("consume t -n 1").await, "a\x1b[2J\u{202e}b\n");
    for (format, shown) in [("%v", r"a\u{1b}[2J\u{202e}b"), ("json", r"a\u001b[2J\u202eb")] {
        on_terminal(&mqctl, &format!(r#""$MQCTL" consume t -n 1 -f {format}"#)).printed_until(shown).await;
    }
}
