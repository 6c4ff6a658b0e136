//! What the audit log says, and how much.

use crate::fixture::{Fixture, client};
use mq_auth::AuditedChange;
use mq_model::access::{Change, Mode};
use serde_json::{Value, json};
use std::sync::{Arc, OnceLock};
use tempfile::NamedTempFile;

/// The lines about one address. All tests write to one log: a subscriber for each thread would miss lines whose
/// call site another thread has reached first.
fn lines_from(ip: &str) -> Vec<Value> {
    static LOG: OnceLock<NamedTempFile> = OnceLock::new();
    let log = LOG.get_or_init(|| {
        let log = NamedTempFile::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let file = Arc::new(std::fs::File::options().append(true).open(&log).unwrap());
        tracing_subscriber::fmt()
            .json()
            .flatten_event(true)
            .without_time()
            .with_level(false)
            .with_writer(file)
            .init();
        log
    });
    let text = std::fs::read_to_string(log).unwrap();
    let own = text.lines().filter(|line| line.contains(&format!("\"{ip}:9\"")));
    own.map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test]
async fn a_refusal_says_who_from_where_and_what_once() {
    let (mut fixture, ip) = (Fixture::new().await, "10.9.0.1");
    lines_from(ip);
    let alice = fixture.log_in_from(ip, "alice", crate::fixture::PASSWORD).await;
    for mode in [Mode::Open, Mode::Observe, Mode::Observe, Mode::Enforce, Mode::Enforce] {
        fixture.change(&Change::SetMode(mode.into()));
        fixture.allows(&alice, "write topic:orders");
    }
    let line = |result| {
        let why = "user \"alice\" may not write topic:orders; an administrator can allow it";
        json!({"target": "audit", "user": "alice", "method": "password", "address": "10.9.0.1:9", "listener": "test",
            "action": "write topic:orders", "result": result, "why": why, "count": 1})
    };
    assert_eq!(lines_from(ip), [line("would be refused"), line("refused")]);
    assert_eq!(fixture.authority.refusal_counts(), (2, 2));
}

#[tokio::test]
async fn a_failed_login_names_only_a_user_who_exists() {
    let (fixture, ip) = (Fixture::new().await, "10.9.0.2");
    lines_from(ip);
    fixture.log_in_from(ip, "alice", "guess").await;
    fixture.log_in_from(ip, "my password, typed too early", "").await;
    // If unknown names shared a line, the time of writing one would tell which names exist.
    fixture.log_in_from(ip, "bob", "guess").await;
    let actions = Vec::from_iter(lines_from(ip).into_iter().map(|line| line["action"].clone()));
    assert_eq!(actions, ["log in as alice", "log in", "log in"]);
}

#[tokio::test]
async fn one_client_can_neither_fill_the_log_nor_hide_another() {
    let (fixture, flooder, other) = (Fixture::new().await, "10.9.0.3", "10.9.0.4");
    lines_from(flooder);
    for number in 0..20_000 {
        fixture.allows(&client(flooder), &format!("read topic:{number}"));
    }
    fixture.allows(&client(other), "read topic:t");
    fixture.allows(&client(flooder), "delete topic:t");
    let lines = lines_from(flooder);
    assert_eq!((lines.len(), lines_from(other).len()), (202, 1));
    assert_eq!(
        (&lines[200]["result"], &lines[201]["action"]),
        (&json!("not logged"), &json!("delete topic:t"))
    );
}

#[test]
fn a_change_whose_call_is_cancelled_still_gets_its_line() {
    let ip = "10.9.0.5";
    lines_from(ip);
    AuditedChange::begin(&client(ip), &"delete topic a").end(&Ok(()));
    drop(AuditedChange::begin(&client(ip), &"delete topic b"));
    assert_eq!(
        Vec::from_iter(lines_from(ip).into_iter().map(|line| line["result"].clone())),
        ["done", "unknown"]
    );
}

#[tokio::test]
async fn a_routine_change_gets_one_line_for_each_object_and_result() {
    let (fixture, ip) = (Fixture::new().await, "10.9.0.7");
    lines_from(ip);
    let begin =
        |group: &str| AuditedChange::begin(&client(ip), &group).once_a_minute(&fixture.authority, group);
    for _ in 0..3 {
        drop(begin("a"));
        begin("a").end(&Ok(()));
        begin("b").end(&Ok(()));
    }
    let lines = Vec::from_iter(lines_from(ip).iter().map(|line| json!([line["action"], line["result"]])));
    assert_eq!(lines, [json!(["a", "unknown"]), json!(["a", "done"]), json!(["b", "done"])]);
}

#[tokio::test]
async fn a_refused_call_is_named_and_a_long_name_is_cut() {
    let (fixture, ip) = (Fixture::new().await, "10.9.0.6");
    lines_from(ip);
    fixture.authority.admit_call(&client(ip), &"x".repeat(1_000)).unwrap_err();
    assert_eq!(lines_from(ip)[0]["action"], format!("call {}", "x".repeat(128)));
}
