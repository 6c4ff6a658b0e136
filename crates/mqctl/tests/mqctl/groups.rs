//! `mqctl group` and `mqctl explain group` against a real broker.

use mq_proto::v1::{self, group_service_client::GroupServiceClient};
use mq_testkit::within;
use serde_json::json;
use tokio_stream::StreamExt;

use crate::{
    broker::broker_after,
    program::{Mqctl, assert_fields, json_of, rows},
};

const PREPARED: [&str; 4] = [
    "topic create t -p 2",
    "produce t -p 0 a b c d",
    "produce t -p 1 a b",
    "group seek billing -t t --to earliest",
];

/// The rows of a table without its headings, in one line.
async fn table(mqctl: &Mqctl, line: &str) -> String {
    rows(&mqctl.ok(line).await)[1..].join(", ")
}

#[tokio::test(flavor = "multi_thread")]
async fn seeks_are_shown_first_made_listed_and_taken_back() {
    let (mqctl, _broker) = broker_after(&PREPARED).await;
    assert_eq!(
        mqctl.fails(1, "group seek billing --to 3").await,
        "mqctl: offset 3 is out of range: the log starts at 0 and its high watermark is 2 (OFFSET_OUT_OF_RANGE); \
         nothing was changed: see the ranges in mqctl group describe, and choose with -t and -p"
    );
    assert_eq!(
        mqctl.fails(1, "group seek biling --to 0").await,
        "mqctl: there is no group \"biling\" (UNKNOWN_GROUP); did you mean \"billing\"?"
    );
    for (command, expected) in [
        ("seek billing --to latest --dry-run", "t 0 0 4 skips 4, t 1 0 2 skips 2"),
        ("seek billing --by 3", "t 0 0 3 skips 3, t 1 0 2 skips 2"),
        ("seek billing --to @-1h --dry-run", "t 0 3 0 rereads 3, t 1 2 0 rereads 2"),
        ("seek billing --by -1 -t t -p 1", "t 1 2 1 rereads 1"),
        ("undo billing --dry-run", "t 1 1 2 skips 1"),
        ("undo billing", "t 1 1 2 skips 1"),
        ("list", "billing empty 0"),
    ] {
        assert_eq!(table(&mqctl, &format!("group {command}")).await, expected, "{command}");
    }
    let history = mqctl.json("group history billing t/1 -n 2").await;
    assert_eq!(history.as_array().unwrap().len(), 2);
    assert_fields(&history[1], &json!({"kind": "seek", "from_offset": 2, "to_offset": 1, "member_id": null}));
    assert_fields(
        &mqctl.json("group describe billing").await,
        &json!({"state": "empty", "lag_records": 1, "coordinator_id": 1}),
    );

    mqctl.ok("topic trim t --to end --yes").await;
    assert_eq!(
        rows(&mqctl.ok("group describe billing").await)[6..],
        [
            "TOPIC PARTITION COMMITTED START END LAG BEHIND MEMBER",
            "t 0 3 4 4 out-of-range 0s -",
            "t 1 2 2 2 0 0s -"
        ]
    );
    let explained = mqctl.run("explain group billing -o json").await;
    assert_eq!(explained.status.code(), Some(10));
    assert_fields(
        &json_of(&explained)["findings"][0],
        &json!({"code": "OFFSET_OUT_OF_RANGE", "subject": "t/0"}),
    );
    assert_eq!(
        mqctl.json("group seek billing --to earliest --out-of-range").await,
        json!({"dry_run": false, "changes": [{"topic": "t", "partition": 0, "from_offset": 3, "to_offset": 4, "skipped_count": 0}]})
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_with_the_version_of_its_dry_run_is_refused_after_another_seek() {
    let (mqctl, _broker) = broker_after(&PREPARED).await;
    let exact_undo = async || {
        let said = mqctl.says("group undo billing --dry-run").await;
        format!("group undo billing --if-version {}", said.rsplit(' ').next().unwrap())
    };
    mqctl.ok("group seek billing --to 1").await;
    let outdated = exact_undo().await;
    mqctl.ok("group seek billing --to 2").await;

    assert!(mqctl.fails(1, &outdated).await.contains("have changed since they were shown"));
    assert_eq!(table(&mqctl, &exact_undo().await).await, "t 0 2 1 rereads 1, t 1 2 1 rereads 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_deleted_only_without_members_and_after_a_confirmation() {
    let (mqctl, _broker) = broker_after(&PREPARED).await;
    let mut client = GroupServiceClient::connect(format!("http://{}", mqctl.endpoint)).await.unwrap();
    let subscribe = v1::Subscribe {
        group: "billing".into(),
        member_id: "m".into(),
        instance_id: "worker".into(),
        topics: vec!["t".into(), "typo".into()],
        session_timeout_ms: 600_000,
        ..Default::default()
    };
    let request = v1::ConsumeRequest { action: Some(v1::consume_request::Action::Subscribe(subscribe)) };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let mut responses = client.consume(requests).await.unwrap().into_inner();
    let mut next_event = async || within(responses.message()).await.unwrap().unwrap().event;
    while !matches!(next_event().await, Some(v1::consume_response::Event::Fetched(_))) {}

    let explained = table(&mqctl, "explain group billing").await;
    assert!(
        explained.contains("warning typo MISSING_TOPIC") && explained.ends_with(" t/0,1 -"),
        "{explained}"
    );
    let removal = mqctl.json("group remove-member billing worker --dry-run").await;
    assert_fields(&removal["member"], &json!({"member_id": "m", "partitions": {"t": [0, 1]}}));
    assert!(mqctl.fails(1, "group delete billing --yes").await.contains("still has members (1)"));
    mqctl.ok("group remove-member billing m").await;
    assert!(
        mqctl
            .fails(2, "group delete billing")
            .await
            .contains("Delete billing with 2 committed offsets permanently?")
    );
    for option in ["--dry-run", "--yes"] {
        assert_eq!(table(&mqctl, &format!("group delete billing {option}")).await, "t 0 0 -, t 1 0 -");
    }
    assert_eq!(mqctl.json("group list").await, json!([]));
}
