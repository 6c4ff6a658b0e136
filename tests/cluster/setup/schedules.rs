//! Schedules in state files.

use super::apply::{MATCHES, apply, broker_with, try_apply};
use super::{PASSWORD, local, run, write};
use mq_tests::process::{Mqd, scratch};
use serde_json::{Value, json};

/// The schedule comes before its topic. Its first tick comes long after the test has ended.
const REPORT: &str = r#"
[[schedules]]
name = "report"
topic = "jobs"
every = "36h"
value = "sales"
headers = { type = "daily", area = "eu" }

[[topics]]
name = "jobs"
partitions = 1
"#;

const UNUSUAL: &str = r#"
[[schedules]]
name = "binary"
topic = "jobs"
cron = "0 2 29 2 *"
zone = "Europe/Berlin"
key_hex = "ff00"
value_hex = "c328"
headers = [{ key = "b", value_hex = "80" }, { key = "a\n" }, { key = "b", value = "" }]
skip_missed = true
skip_if_unfinished = true
paused = true

[[schedules]]
name = "text"
topic = "jobs"
every = "400d 1ms"
key = ""
value = "\"\\\r\n\u0000\u007f\u009b\u202e😀"

[[schedules]]
name = "null"
topic = "jobs"
every = "1h"
"#;

fn described(mqd: &Mqd, name: &str) -> Value {
    serde_json::from_str(&local(mqd, &format!("schedule describe {name} -q -o json"))).expect("it is JSON")
}

#[test]
fn a_file_creates_a_topic_with_its_schedule_and_changes_only_what_differs() {
    let mqd = Mqd::fresh(&[]);
    let planned = apply(&mqd, REPORT, "--dry-run");
    assert!(planned.contains("+ schedule report: topic=jobs, every=\"36h\"\n"), "{planned}");
    assert!(!local(&mqd, "export").contains("report"));

    assert_eq!(apply(&mqd, REPORT, ""), planned.replace("would make", "made"));
    let created = described(&mqd, "report");
    let headers = json!([{"key": "type", "value": "daily"}, {"key": "area", "value": "eu"}]);
    assert_eq!(created["record"], json!({"key": null, "value": "sales", "headers": headers}));
    assert_eq!(apply(&mqd, REPORT, ""), MATCHES);
    assert_eq!(described(&mqd, "report")["next_run_at_ms"], created["next_run_at_ms"]);

    for (old, new, change) in [
        ("36h", "2d", r#"from every="36h" to every="48h""#),
        ("every = \"36h\"", "cron = '@yearly'", r#"from every="36h" to cron="@yearly""#),
        ("value =", "skip_missed = true\nvalue =", r#"from every="36h" to every="36h", skip_missed=true"#),
        ("sales", "costs", "the record"),
        ("value =", "key = ''\nvalue =", "the record"),
        ("eu", "us", "the record"),
    ] {
        let edited = REPORT.replace(old, new);
        assert_eq!(apply(&mqd, &edited, ""), format!("~ schedule report: {change}\nmade 1 change\n"));
        assert_eq!(apply(&mqd, &edited, "--check"), MATCHES, "{new}");
        apply(&mqd, REPORT, "");
    }
}

#[test]
fn an_export_reproduces_binary_empty_and_null_data() {
    let original = broker_with(&format!("{REPORT}{UNUSUAL}"));
    let exported = local(&original, "export");
    assert_eq!(apply(&original, &exported, "--check --prune"), MATCHES);
    assert!(!exported.contains(['\u{9b}', '\u{202e}']), "{exported}");

    let copy = broker_with(&exported);
    assert_eq!(local(&copy, "export"), exported);
    assert_eq!(apply(&copy, format!("{REPORT}{UNUSUAL}"), "--check"), MATCHES);

    let headers =
        json!([{"key": "b", "value_hex": "80"}, {"key": "a\n", "value": null}, {"key": "b", "value": ""}]);
    for (name, record) in [
        ("binary", json!({"key_hex": "ff00", "value_hex": "c328", "headers": headers})),
        ("text", json!({"key": "", "value": "\"\\\r\n\0\u{7f}\u{9b}\u{202e}😀", "headers": []})),
        ("null", json!({"key": null, "value": null, "headers": []})),
    ] {
        assert_eq!(described(&copy, name)["record"], record);
    }
}

#[test]
fn a_pause_changes_only_if_the_file_mentions_it() {
    let with_paused = |is_paused: bool| REPORT.replace("every =", &format!("paused = {is_paused}\nevery ="));
    let mqd = broker_with(&with_paused(true));
    assert_eq!(described(&mqd, "report")["paused"], true);

    apply(&mqd, REPORT.replace("sales", "costs"), "");
    apply(&mqd, REPORT, "");
    assert_eq!(described(&mqd, "report")["paused"], true);

    for is_paused in [false, true] {
        let change = format!("~ schedule report: paused from {} to {is_paused}", !is_paused);
        assert_eq!(apply(&mqd, with_paused(is_paused), ""), format!("{change}\nmade 1 change\n"));
        assert_eq!(described(&mqd, "report")["paused"], is_paused);
        assert_eq!(apply(&mqd, with_paused(is_paused), ""), MATCHES);
    }
}

#[test]
fn a_schedule_that_the_file_lacks_is_listed_and_never_pruned() {
    let mqd = broker_with(REPORT);
    local(&mqd, "schedule set other jobs --every 1h");
    let (code, printed) = try_apply(&mqd, REPORT, "--check");
    assert!(code == 4 && printed.contains("? schedule other\n"), "{code}: {printed}");

    apply(&mqd, REPORT, "--prune");
    assert_eq!(described(&mqd, "other")["paused"], false);
}

#[test]
fn a_schedule_whose_topic_is_deleted_still_matches_its_export() {
    let mqd = broker_with(REPORT);
    local(&mqd, "topic delete jobs --purge --yes");
    let exported = local(&mqd, "export");
    assert!(exported.contains("name = \"report\""), "{exported}");
    assert_eq!(apply(&mqd, &exported, "--check"), MATCHES);
}

#[test]
fn an_invalid_schedule_is_reported_with_its_line_and_nothing_changes() {
    let mqd = broker_with(REPORT);
    local(&mqd, "topic create compacted -p 1 --config cleanup.policy=compact");
    let exported = local(&mqd, "export");
    let new_topic = "[[topics]]\nname = 'new'\nconfigs = { cleanup.policy = 'compact' }";
    for (name, topic, rest, reason) in [
        ("a", "new", "cron = 'sometimes'", "cron"),
        ("a", "jobs", "cron = '@daily'\nzone = 'Europe/Atlantis'", "Europe/Atlantis"),
        ("a", "new", "every = '1h'\nzone = 'UTC'", "an interval has no time zone"),
        ("a", "new", "every = '1h'\ncron = '@daily'", "either a cron expression or an interval"),
        ("a", "new", "", "either a cron expression or an interval"),
        ("a", "new", "every = 60", "expected an interval"),
        ("a", "new", "every = '1h'\nvalue = 'a'\nvalue_hex = '61'", "mutually exclusive"),
        ("a", "new", "every = '1h'\nkey_hex = 'f'", "key_hex is not pairs"),
        ("a", "new", "every = '1h'\nheaders = 5", "expected headers"),
        ("a", "new", "every = '1h'\nvalu = ''", "unknown field"),
        ("a", "new", "every = '1h'\nrecord_hidden = true", "lacks the record"),
        ("a", "new", "every = '1h'", "the record needs a key"),
        ("a", "compacted", "every = '1h'", "the record needs a key"),
        ("a", "missing", "every = '1h'", "neither the file nor the cluster has the topic"),
        ("report", "new", "every = '1h'", "mqctl schedule delete"),
        ("report", "jobs", "every = '36h'\nrecord_hidden = true\nvalue = ''", "remove record_hidden"),
        ("a", "jobs", "every = '1h'\n[[schedules]]\nname = 'a'\ntopic = 'jobs'", "an earlier item"),
    ] {
        let file = format!("{new_topic}\n[[schedules]]\nname = '{name}'\ntopic = '{topic}'\n{rest}");
        let (code, printed) = try_apply(&mqd, &file, "");
        assert_eq!(code, 1, "{file}: {printed}");
        assert!(printed.contains("problem: line ") && printed.contains(reason), "{file}: {printed}");
    }
    assert_eq!(local(&mqd, "export"), exported);
}

#[test]
fn schedules_that_together_exceed_the_limit_are_refused_before_any_is_set() {
    let value = "v".repeat(60_000);
    let entry = |number| {
        format!("[[schedules]]\nname = 's{number}'\ntopic = 'jobs'\nevery = '1h'\nvalue = '{value}'\n")
    };
    let file = |count: u32| format!("{REPORT}{}", String::from_iter((0..count).map(entry)));
    let mqd = broker_with(REPORT);
    let (code, printed) = try_apply(&mqd, file(140), "");
    assert!(code == 1 && printed.contains("(bytes of all schedules)"), "{code}: {printed}");
    assert!(!local(&mqd, "schedule list").contains("s0"));

    // This file is larger than gRPC's default limit of 4 MiB.
    apply(&mqd, file(80), "");
    assert_eq!(apply(&mqd, local(&mqd, "export"), "--check"), MATCHES);
}

#[test]
fn an_export_marks_a_record_that_its_caller_may_not_read() {
    let access = "[[users]]\nname = 'ops'\npassword_env = 'SECRET'\nroles = ['admin']\n\
                  [[acls]]\nprincipal = 'ops'\nresource = 'topic:jobs'\ndeny = ['read']\n";
    let mqd = broker_with(&format!("{REPORT}{access}"));
    let directory = scratch();
    let as_ops = |arguments: &[&str]| {
        let broker = mqd.grpc.to_string();
        let ran = run([&["--brokers", &broker, "--user", "ops", "-q"], arguments].concat(), PASSWORD);
        (ran.status.code(), String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned())
    };
    let apply_as_ops = |file: &str| {
        let path = write(directory.path(), "state.toml", file);
        as_ops(&["apply", path.to_str().expect("the path is text"), "--prune"])
    };
    let no_change = (Some(0), String::new());

    let (_, exported) = as_ops(&["export"]);
    assert!(exported.contains("record_hidden = true"), "{exported}");
    assert!(!exported.contains("sales") && !exported.contains("daily"), "{exported}");
    assert!(as_ops(&["schedule", "describe", "report"]).1.contains("hidden, because you may not read"));
    assert_eq!(apply_as_ops(&exported), no_change);

    let (code, printed) = apply_as_ops(&exported.replace("36h", "48h"));
    assert!(code == Some(1) && printed.contains("lacks the record"), "{printed}");
    assert_eq!(described(&mqd, "report")["record"]["value"], "sales");

    // A correct guess of the record is a change like any other, so that a dry run cannot confirm it.
    let record = "value = 'sales'\nheaders = { type = 'daily', area = 'eu' }";
    let guessed = exported.replace("record_hidden = true", record);
    assert_eq!(apply_as_ops(&guessed).1, "~ schedule report: the record\n");
    assert_eq!(apply_as_ops(&guessed), no_change);
}
