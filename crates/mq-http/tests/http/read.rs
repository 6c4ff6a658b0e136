//! Pages with their cursors, and server-sent events.

use crate::server::{Answer, HttpPort, start};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use mq_broker::controller::Request;
use mq_broker::image::Cut;
use mq_testkit::{Running, within};
use mq_types::Offset;
use serde_json::json;

const EVENTS: (&str, &str) = ("accept", "text/event-stream");

/// The values 0 to 5, by turns in the two partitions.
async fn start_with_records() -> Running {
    let server = start().await;
    let lines = (0..6)
        .map(|n| format!("{}\n", json!({"partition": n % 2, "timestamp_ms": n, "value": n.to_string()})));
    server.post("/v1/topics/t/batch", String::from_iter(lines)).await.ok();
    server
}

async fn after(server: &Running, page: &Answer, query: &str) -> Answer {
    server.read(&format!("cursor={}&{query}", page.header("mq-cursor"))).await
}

#[tokio::test]
async fn a_cursor_goes_on_in_the_range_and_direction_of_its_page() {
    let server = start_with_records().await;
    for (query, first, rest) in [
        ("", "0 1", "2 3 4 5"),
        ("backward=true", "5 4", "3 2 1 0"),
        ("to=2", "0 1", "2 3"),
        ("from=-1", "4 5", ""),
        ("from=@-1h&partition=1", "1 3", "5"),
        ("filter=value%3E2", "3 4", "5"),
    ] {
        let page = server.read(&format!("limit=2&{query}")).await;
        assert_eq!([page.values(), after(&server, &page, "").await.values()], [first, rest], "{query}");
        assert_eq!(page.header("mq-more") == "false", rest.is_empty(), "{query}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_cursor_never_skips_records_without_an_error() {
    let server = start_with_records().await;
    let (early, end) = (server.read("limit=1").await, server.read("from=end").await);
    let add = async {
        server.call("AdminService/AddPartitions", json!({"topic": "t", "partitionCount": 3})).await;
        server.append(2, "new").await;
    };
    assert_eq!(tokio::join!(after(&server, &end, "wait_ms=50000"), add).0.values(), "new");
    assert_eq!(after(&server, &end, "").await.values(), "new");

    let cursor = end.header("mq-cursor");
    server.read(&format!("cursor={}", &cursor[..cursor.len() - 4])).await.refused(400, "unchanged");
    let trim = json!({"partitions": [{"topicPartition": {"topic": "t"}, "spec": {"offset": 2}}]});
    server.call("AdminService/DeleteRecords", trim).await;
    after(&server, &early, "").await.refused(400, "OFFSET_OUT_OF_RANGE");
    server.call("AdminService/DeleteTopic", json!({"topic": "t"})).await;
    server.call("AdminService/CreateTopic", json!({"topic": "t"})).await;
    after(&server, &end, "").await.refused(400, "TOPIC_ID_MISMATCH");
    server.stop().await;
}

/// The events up to the end of the one that has this text.
async fn events_until(body: &mut Incoming, text: &str) -> String {
    let mut events = String::new();
    while !(events.contains(text) && events.ends_with("\n\n")) {
        let frame = within(body.frame()).await.expect("the stream goes on").expect("it is whole");
        events += &String::from_utf8_lossy(frame.data_ref().expect("there are no trailers"));
    }
    events
}

#[tokio::test]
async fn events_follow_the_topic_go_on_from_their_id_and_end_with_the_reason() {
    let server = start_with_records().await;
    let bounded = server.send("GET /v1/topics/t/records?to=end", &[EVENTS], "").await.text;
    assert_eq!(bounded.split("\n\n").filter(|event| event.starts_with("data: {\"topic\"")).count(), 6);
    assert!(bounded.ends_with("\n\nevent: end\ndata: {}\n\n"), "{bounded}");

    let line = "GET /v1/topics/t/records?from=end";
    let mut body = server.open(line, &[EVENTS], "").await.into_body();
    server.append(0, "live\n\nevent: forged").await;
    let events = events_until(&mut body, "live").await;
    assert!(!events.contains("\nevent"), "{events}");
    server.append(1, "missed").await;
    let id = events.rsplit("id: ").next().unwrap().trim();
    let mut body = server.open(line, &[EVENTS, ("last-event-id", id)], "").await.into_body();
    assert_eq!(events_until(&mut body, "missed").await.matches("data: ").count(), 1);
    server.call("AdminService/DeleteTopic", json!({"topic": "t"})).await;
    assert!(events_until(&mut body, "event: error").await.contains("UNKNOWN_TOPIC"));
    server.stop().await;
}

#[tokio::test]
async fn events_that_pause_after_a_large_record_keep_their_filter_and_limit() {
    let server = start_with_records().await;
    let line = "GET /v1/topics/t/records?from=end&filter=wanted&limit=2";
    let mut body = server.open(line, &[EVENTS], "").await.into_body();
    server.append(0, &format!("wanted{}first", "\0".repeat(100_000))).await;
    events_until(&mut body, "first").await;
    // The next call begins with an id.
    assert!(!events_until(&mut body, "id: ").await.contains("data: "));
    for value in ["other", "wanted second", "wanted third"] {
        server.append(0, value).await;
    }
    let rest = events_until(&mut body, "event: end").await;
    assert!(rest.contains("second") && rest.matches("data: {\"topic").count() == 1, "{rest}");
    server.stop().await;
}

/// Records a truncation in the metadata. The records from that offset on then stand for those that were appended after it.
async fn record_cut(server: &Running, partition: usize, offset: u64) {
    let quorum = server.local().topic("t").expect("it was created").partitions[partition].quorum;
    let request = Request::RecordCuts(vec![Cut::new(quorum, Offset(offset))]);
    server.local().change_metadata(request).await.expect("the controller has a leader");
}

#[tokio::test]
async fn a_cursor_beyond_a_truncation_is_rewound_once() {
    let server = start_with_records().await;
    let mut pages = Vec::new();
    for (query, rest) in [
        ("", "3 5"),
        ("to=end", "3 5"),
        ("partition=1", "3 5"),
        ("partition=0", ""),
        ("limit=1", "1 2 3 4 5"),
        ("backward=true&from=2&limit=1", "4"),
    ] {
        pages.push((query, server.read(query).await, rest));
    }

    record_cut(&server, 1, 1).await;
    for (query, page, rest) in pages {
        let next = after(&server, &page, "").await;
        assert_eq!(next.values(), rest, "{query}");
        assert_eq!(after(&server, &next, "").await.values(), "", "{query}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_cursor_without_a_revision_continues_and_one_from_another_recovery_is_rewound() {
    let server = start_with_records().await;
    record_cut(&server, 1, 1).await;

    // The topic's id, and offset 2 in both partitions, as 0.13 encodes them.
    let released = [&[0x0a, 16][..], &server.local().topic("t").unwrap().id.0, &[0x1a, 2, 2, 2]].concat();
    // Revision 16,383 of the cluster "x".
    let foreign = [&released[..], &[0x32, 7], b"16383@x"].concat();
    for (mut cursor, values) in [(released, "4 5"), (foreign, "3 4 5")] {
        cursor.extend(crc32fast::hash(&cursor).to_le_bytes());
        assert_eq!(server.read(&format!("cursor={}", BASE64.encode(cursor))).await.values(), values);
    }
    server.stop().await;
}

#[tokio::test]
async fn events_end_at_a_truncation_and_their_last_id_continues_without_a_gap() {
    let server = start_with_records().await;
    for (cut, reason, rest) in [(3, "OFFSET_NOT_AVAILABLE", ""), (1, "OFFSET_OUT_OF_RANGE", "3 5")] {
        let response = server.open("GET /v1/topics/t/records?from=end", &[EVENTS], "").await;
        assert_eq!(response.headers()["content-type"], "text/event-stream; charset=utf-8");

        record_cut(&server, 1, cut).await;
        let events = events_until(&mut response.into_body(), "event: error").await;
        assert!(events.contains(reason), "{events}");

        let id = events.lines().rev().find_map(|line| line.strip_prefix("id: ")).unwrap();
        assert_eq!(server.read(&format!("cursor={id}")).await.values(), rest);
    }
    server.stop().await;
}

#[tokio::test]
async fn a_read_from_a_deleted_offset_is_refused() {
    let server = start_with_records().await;
    let trim = json!({"partitions": [{"topicPartition": {"topic": "t"}, "spec": {"offset": 2}}]});
    server.call("AdminService/DeleteRecords", trim).await;
    for query in ["from=1", "from=0&partition=0", "from=0&to=1"] {
        server.read(query).await.refused(400, "the log starts at 2");
    }
    for (query, values) in
        [("from=2", "4 5"), ("from=1&partition=1", "3 5"), ("from=start", "1 3 4 5"), ("from=-9", "1 3 4 5")]
    {
        assert_eq!(server.read(query).await.values(), values, "{query}");
    }
    server.stop().await;
}
