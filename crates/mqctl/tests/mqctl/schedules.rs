//! `mqctl schedule` against a real broker.

use mq_client::{Client, Options, v1};
use serde_json::json;

use crate::{
    broker::broker_after,
    program::{assert_fields, json_of, rows},
};

const TOPIC: &str = "topic create jobs -p 1";
/// Its first tick comes long after the test has ended.
const SET: &str = "schedule set report jobs sales --every 36h -k shop -H type=daily -H mq-ttl-ms=5m";

#[tokio::test]
async fn set_says_whether_it_creates_changes_or_keeps_a_schedule() {
    let (mqctl, _broker) = broker_after(&[TOPIC]).await;
    let planned = mqctl.says(&format!("{SET} --dry-run")).await;
    assert!(planned.starts_with("would create the schedule report; next run: 2"), "{planned}");
    assert_eq!(mqctl.json("schedule list").await, json!([]));

    let created = mqctl.json(SET).await;
    let next = &created["next_run_at_ms"];
    assert_fields(&created, &json!({"created": true, "changed": true, "dry_run": false}));
    assert!(next.is_i64(), "{created}");
    assert_fields(
        &mqctl.json(SET).await,
        &json!({"created": false, "changed": false, "next_run_at_ms": next}),
    );

    let headers = json!([{"key": "type", "value": "daily"}, {"key": "mq-ttl-ms", "value": "300000"}]);
    let expected = json!({
        "name": "report", "topic": "jobs", "partition": 0, "cron": null, "zone": null, "every_ms": 129_600_000,
        "skip_missed": false, "skip_if_unfinished": false,
        "record": {"key": "shop", "value": "sales", "headers": headers},
        "paused": false, "user": null, "problem": null,
        "last_run_at_ms": null, "last_run_offset": null, "last_skip_at_ms": null, "next_run_at_ms": next,
    });
    assert_eq!(mqctl.json("schedule list").await, json!([expected]));

    let other =
        "schedule set report jobs --cron @yearly --zone Asia/Tokyo --skip-missed --skip-if-unfinished";
    assert!(mqctl.says(&format!("{other} --dry-run")).await.starts_with("would change the schedule report;"));
    assert_eq!(mqctl.json("schedule describe report").await, expected);
    assert!(mqctl.says(other).await.starts_with("changed the schedule report;"));
    let replaced = json!({
        "cron": "@yearly", "zone": "Asia/Tokyo", "every_ms": null, "skip_missed": true, "skip_if_unfinished": true,
        "record": {"key": null, "value": null, "headers": []},
    });
    assert_fields(&mqctl.json("schedule describe report").await, &replaced);
}

#[tokio::test]
async fn a_paused_schedule_stays_paused_when_it_is_set_or_run() {
    let (mqctl, _broker) = broker_after(&[TOPIC, SET]).await;
    assert_eq!(mqctl.json("schedule pause report").await, json!({"paused": true}));
    assert_eq!(mqctl.says(SET).await, "the schedule report is unchanged; it is paused");

    assert_eq!(
        mqctl.says("schedule run report").await,
        "appended the record of report to jobs/0 at offset 0"
    );
    assert_eq!(
        mqctl.json("schedule run report").await,
        json!({"topic": "jobs", "partition": 0, "offset": 1})
    );
    assert_eq!(mqctl.ok("consume jobs -o start:end -f %k=%v;").await, "shop=sales;shop=sales;");
    assert_eq!(
        rows(&mqctl.ok("schedule list").await),
        ["NAME TOPIC WHEN LAST RUN NEXT RUN PAUSED PROBLEM", "report jobs every 36h - - yes -"]
    );

    assert_eq!(mqctl.json("schedule resume report").await, json!({"paused": false}));
    let resumed = mqctl.json("schedule describe report").await;
    assert!(resumed["paused"] == false && resumed["next_run_at_ms"].is_i64(), "{resumed}");
}

#[tokio::test]
async fn the_list_shows_last_runs_and_problems() {
    let (mqctl, _broker) =
        broker_after(&[TOPIC, SET, "topic create beats -p 1", "schedule set beat beats --every 1s"]).await;
    mqctl.ok("consume beats -n 1").await;
    mqctl.ok("topic delete jobs --yes").await;

    let listed = mqctl.json("schedule list").await;
    assert!(listed[0]["last_run_at_ms"].is_i64() && listed[0]["last_run_offset"].is_i64(), "{listed}");
    let problem = listed[1]["problem"].as_str().expect("its topic is deleted");
    let [_, row] = rows(&mqctl.ok("schedule list --topic jobs").await).try_into().expect("one row");
    assert!(row.starts_with("report jobs ") && row.ends_with(problem), "{row}");
    assert!(mqctl.ok("schedule describe report").await.contains(problem));

    let [_, row] = rows(&mqctl.ok("schedule list --topic beats").await).try_into().expect("one row");
    assert!(row.starts_with("beat beats every 1s 2") && row.ends_with("Z no -"), "{row}");
}

#[tokio::test]
async fn a_record_is_described_without_raw_binary_data_or_control_characters() {
    let (mqctl, _broker) = broker_after(&[TOPIC]).await;
    let schedule = v1::Schedule {
        name: "odd".to_owned(),
        cron: "0 2 * * *".to_owned(),
        topic: "jobs".to_owned(),
        key: Some(vec![0xff, 0].into()),
        value: Some("a\nproblem \x1b[2J".into()),
        headers: vec![v1::Header { key: "line\nfeed".to_owned(), value: None }],
        ..Default::default()
    };
    let client = Client::connect([&mqctl.endpoint], Options::default()).await.expect("the broker listens");
    let request = v1::SetScheduleRequest { schedule: Some(schedule), ..Default::default() };
    client.set_schedule(request).await.expect("the schedule is valid");

    let lines = rows(&mqctl.ok("schedule describe odd").await);
    for line in
        ["when 0 2 * * * (UTC)", "key 0xff00", r#"value "a\nproblem \u{1b}[2J""#, r"header line\nfeed=null"]
    {
        assert!(lines.iter().any(|found| found == line), "{line}: {lines:?}");
    }
    assert_eq!(mqctl.json("schedule describe odd").await["record"]["key_hex"], "ff00");
}

#[tokio::test]
async fn a_deletion_needs_confirmation_and_an_unknown_name_is_an_error() {
    let (mqctl, _broker) = broker_after(&[TOPIC, SET]).await;
    assert!(mqctl.fails(2, "schedule delete report").await.contains("--yes"));
    assert_eq!(mqctl.says("schedule delete report --dry-run").await, "would delete the schedule report");
    assert_eq!(mqctl.says("schedule delete report --yes").await, "deleted the schedule report");

    for command in ["describe", "pause", "resume", "run", "delete --yes"] {
        let said = mqctl.fails(1, &format!("schedule {command} report")).await;
        assert!(said.contains("report"), "{command}: {said}");
    }
    assert_eq!(json_of(&mqctl.run("schedule run report -o json").await)["reason"], "UNKNOWN_SCHEDULE");
}

#[tokio::test]
async fn an_invalid_schedule_is_refused_with_the_reason() {
    let (mqctl, _broker) = broker_after(&[TOPIC]).await;
    for (code, arguments, reason) in [
        (2, "jobs", "--cron <EXPRESSION>|--every <DURATION>"),
        (2, "jobs --cron @daily --every 1h", "cannot be used with"),
        (2, "jobs --every 1h --zone UTC", "cannot be used with"),
        (2, "jobs --every 60", "expected an interval"),
        (2, "jobs --every 0s", "expected an interval"),
        (2, "jobs --every 1h -H mq-ttl-ms=soon", "write a duration"),
        (1, "jobs --every 10ms", "from one second"),
        (1, "jobs --cron sometimes", "cron"),
        (1, "jobs --cron @daily --zone Europe/Atlantis", "Europe/Atlantis"),
        (1, "jobz --every 1h", "did you mean \"jobs\"?"),
    ] {
        let said = mqctl.fails(code, &format!("schedule set report {arguments}")).await;
        assert!(said.contains(reason), "{arguments}: {said}");
    }
    assert_eq!(mqctl.json("schedule list").await, json!([]));
}

#[tokio::test]
async fn create_only_keeps_an_existing_schedule() {
    let (mqctl, _broker) = broker_after(&[TOPIC]).await;
    mqctl.says(&format!("{SET} --create-only")).await;

    let said = mqctl.fails(1, "schedule set report jobs --every 1h --create-only").await;
    assert!(said.contains("already exists"), "{said}");
    assert_fields(&mqctl.json(SET).await, &json!({"created": false, "changed": false}));
}
