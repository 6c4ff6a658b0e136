//! Single records and batches.

use crate::server::{HttpPort, JSON, start, start_with};
use serde_json::{Value, json};

const BATCH: &str = "/v1/topics/t/batch";

fn lines(records: impl IntoIterator<Item = Value>) -> String {
    records.into_iter().map(|record| format!("{record}\r\n")).collect()
}

#[tokio::test]
async fn the_body_is_the_value_and_only_the_named_headers_are_kept() {
    let server = start().await;
    let headers = [("x-signature", "one"), ("x-signature", "two"), ("cookie", "secret"), JSON];
    let line = "POST /v1/topics/t/records/?partition=1&key=a+b%2Bc&headers=X-Signature,absent";
    assert_eq!(
        server.send(line, &headers, &b" \xff\r\n"[..]).await.ok(),
        json!({"partition": 1, "offset": 0})
    );
    server.append(1, "").await;
    for query in [
        "headers=Cookie",
        "headers=a,authorization",
        "headers=x-signature,X-Signature",
        "kye=a",
        "key=a&key=b",
    ] {
        server
            .send(&format!("POST /v1/topics/t/records?{query}"), &headers, "x")
            .await
            .refused(400, "INVALID_REQUEST");
    }
    let [first, empty] = &server.read("").await.lines()[..] else { panic!("two records were stored") };
    assert_eq!([&first["key"], &first["value_hex"], &empty["value"]], ["a b+c", "20ff0d0a", ""]);
    assert_eq!(
        first["headers"],
        json!([{"key": "X-Signature", "value": "one"}, {"key": "X-Signature", "value": "two"}])
    );
    server.stop().await;
}

#[tokio::test]
async fn a_copy_goes_to_the_partition_of_its_key_unless_its_own_is_kept() {
    let server = start().await;
    let home =
        server.post(BATCH, lines([json!({"key": "k", "value": "new"})])).await.ok()["records"][0].clone();
    let home = home["partition"].as_i64().unwrap();
    let copy = |key: Option<&str>, partition: i64| json!({"topic": "old", "partition": partition, "offset": 0, "key": key, "value": ""});

    for (query, line, expected) in [
        ("", copy(Some("k"), 1 - home), home),
        ("?atomic=true", copy(Some("k"), 1 - home), home),
        ("", copy(None, 5), 1),
        ("", copy(None, 4), 0),
        ("?partition=1", copy(None, 4), 1),
        ("?keep_partitions=true", copy(Some("k"), 1 - home), 1 - home),
    ] {
        let stored = server.post(&format!("{BATCH}{query}"), lines([line.clone()])).await.ok();
        assert_eq!(stored["records"][0]["partition"], expected, "{query} {line}");
    }
    let both = format!("{BATCH}?keep_partitions=true&partition=0");
    server.post(&both, lines([copy(None, 0)])).await.refused(400, "contradicts");
    server.stop().await;
}

#[tokio::test]
async fn a_batch_with_one_bad_line_stores_nothing() {
    let server = start().await;
    for (bad, said) in [
        (r#"{"key":"k","vaule":"x"}"#, "line 3: unknown field `vaule`"),
        (r#"{"key":"k"}"#, "write null to send a tombstone"),
        (r#"{"value_hex":{"a":1}}"#, "expected a string"),
        ("[null,null,null,null,null,null]", "an array"),
    ] {
        server.post(BATCH, format!("\u{feff}{{\"value\":\"good\"}}\n\n{bad}")).await.refused(400, said);
    }
    server.post(BATCH, "{\"value\":\"\"}\n".repeat(100_001)).await.refused(413, "100000 records");
    assert_eq!(server.read("").await.values(), "");
    server.stop().await;
}

#[tokio::test]
async fn a_batch_larger_than_the_topic_takes_keeps_its_order_and_says_where_each_line_is() {
    let server = start().await;
    server
        .call(
            "AdminService/AlterConfigs",
            json!({"scope": "CONFIG_SCOPE_TOPIC", "name": "t", "set": {"max.message.bytes": "50000"}}),
        )
        .await;
    let line = |n: usize| json!({"key": n.to_string(), "value": "x".repeat(2_000), "partition": (n / 500 != 1).then_some(n % 2)});
    let places = &server.post(BATCH, lines((0..1_100).map(line))).await.ok()["records"];
    let (mut query, mut numbers) = (String::new(), [Vec::new(), Vec::new()]);
    while let Some(page) = Some(server.read(&query).await).filter(|page| !page.text.is_empty()) {
        for record in page.lines() {
            let number: usize = record["key"].as_str().unwrap().parse().unwrap();
            assert_eq!(places[number], json!({"partition": record["partition"], "offset": record["offset"]}));
            numbers[usize::from(record["partition"] == 1)].push(number);
        }
        query = format!("cursor={}", page.header("mq-cursor"));
    }
    assert!(numbers.iter().all(|numbers| numbers.is_sorted()));
    assert_eq!(numbers.concat().len(), 1_100);
    server.stop().await;
}

#[tokio::test]
async fn a_retry_is_offered_only_if_nothing_was_stored() {
    let server = start_with(mq_port::Limits { followed_partitions_max_count: 1, ..Default::default() }).await;
    let set = json!({"length.max": "1", "overflow": "refuse"});
    server.call("QueueService/ConfigureQueue", json!({"topic": "t", "group": "g", "set": set})).await;
    server.append(1, "fills the queue").await;
    let batch = lines(
        [json!(0), json!(1), json!(null)].map(|partition| json!({"partition": partition, "value": "x"})),
    );
    let partly = server.post(BATCH, batch).await;
    let outcomes = json!([{"partition": 0, "offset": 0}, {"error": "QUEUE_FULL"}, {"error": "NOT_SENT"}]);
    assert_eq!(
        (&partly.refused(409, "PARTLY_APPENDED")["records"], partly.header("retry-after")),
        (&outcomes, "")
    );
    server.call("AdminService/AddPartitions", json!({"topic": "t", "partitionCount": 17})).await;
    let refused = server.read("").await;
    assert_eq!(
        (&refused.refused(429, "OVERLOADED")["retriable"], refused.header("retry-after")),
        (&json!(true), "1")
    );
    server.stop().await;
}

#[tokio::test]
async fn a_batch_may_be_compressed_and_have_any_json_as_its_values() {
    let gzip = |text: &[u8]| {
        let mut packed = Vec::new();
        let mut encoder = flate2::read::GzEncoder::new(text, flate2::Compression::fast());
        std::io::Read::read_to_end(&mut encoder, &mut packed).expect("it is in memory");
        packed
    };
    let server = start().await;
    let send =
        async |body| server.send(&format!("POST {BATCH}"), &[("content-encoding", "gzip")], body).await;
    let value = r#"{"id":18446744073709551616,"at":[1.10]}"#;
    send(gzip(format!("{{\"value\":{value}}}").as_bytes())).await.ok();
    assert_eq!(server.read("").await.values(), value);

    let mut bomb = gzip(&vec![b' '; 17 << 20]);
    send(bomb.clone()).await.refused(413, "");
    let trailer = bomb.len() - 4;
    bomb[trailer..].copy_from_slice(&100_u32.to_le_bytes());
    send(bomb).await.refused(400, "gzip");
    server.stop().await;
}

#[tokio::test]
async fn a_request_that_repeats_its_idempotency_key_gets_the_first_answer() {
    let server = start().await;
    let batch = lines([json!({"value": "b", "partition": 1}), json!({"value": "c", "partition": 0})]);
    let call = json!({"topic": "t", "partitions": [1], "records": [{"value": "ZA=="}]}).to_string();
    for (key, line, body) in [
        ("record", "POST /v1/topics/t/records?partition=1", "a".to_owned()),
        ("batch", "POST /v1/topics/t/batch", batch),
        ("call", "POST /mq.v1.ProducerService/ProduceOnce", call),
        ("atomic", "POST /v1/topics/t/batch?atomic=true&partition=1", lines([json!({"value": "e"})])),
    ] {
        let headers = [("idempotency-key", key), JSON];
        let first = server.send(line, &headers, body.clone()).await;
        let repeat = server.send(line, &headers, body).await;
        if key == "call" {
            assert_eq!(first.ok()["offsets"], repeat.ok()["offsets"]);
        } else {
            assert_eq!(first.ok(), repeat.ok());
            assert_eq!(
                [&first, &repeat].map(|answer| answer.header("idempotent-replayed")),
                ["false", "true"]
            );
        }
    }

    for key in ["record", ""] {
        let other =
            server.send("POST /v1/topics/t/records?partition=1", &[("idempotency-key", key)], "x").await;
        other.refused(400, "INVALID_REQUEST");
    }
    let stored = server.read("").await.lines();
    let mut values = Vec::from_iter(stored.iter().map(|record| record["value"].as_str().unwrap()));
    values.sort_unstable();
    assert_eq!(values, ["a", "b", "c", "d", "e"]);
    server.stop().await;
}

#[tokio::test]
async fn an_atomic_batch_with_a_line_that_fails_stores_nothing() {
    let server = start().await;
    let batch = lines([json!({"value": "a", "partition": 0}), json!({"value": "b", "partition": 9})]);
    server.post(&format!("{BATCH}?atomic=true"), batch).await.refused(404, "UNKNOWN_PARTITION");
    assert_eq!(server.read("").await.text, "");
    server.stop().await;
}

#[tokio::test]
async fn the_headers_for_queues_are_stored_with_a_record_and_refused_with_a_batch() {
    let server = start().await;
    let headers = [("mq-deliver-at", "4102444800000"), ("mq-ttl-ms", "60000"), ("mq-priority", "3")];
    for query in ["", "&headers=MQ-Deliver-At"] {
        server.send(&format!("POST /v1/topics/t/records?partition=0{query}"), &headers, "x").await.ok();
    }
    for header in headers {
        let batch = lines([json!({"value": "y"})]);
        server.send(&format!("POST {BATCH}"), &[header], batch).await.refused(400, header.0);
    }

    let expected = json!(headers.map(|(key, value)| json!({"key": key, "value": value})));
    let stored = server.read("").await.lines();
    assert_eq!(Vec::from_iter(stored.iter().map(|record| &record["headers"])), [&expected; 2]);
    server.stop().await;
}

#[tokio::test]
async fn an_invalid_delay_is_refused_before_any_line_is_appended() {
    let server = start().await;
    let line = "POST /v1/topics/t/records?headers=mq-deliver-at";
    server
        .send(line, &[("mq-deliver-at", "tomorrow")], "job")
        .await
        .refused(400, "Unix time in milliseconds");

    let late =
        json!({"partition": 1, "value": "b", "headers": [{"key": "mq-deliver-at", "value": "1900000000"}]});
    server
        .post(BATCH, lines([json!({"partition": 0, "value": "a"}), late]))
        .await
        .refused(400, "line 2: mq-deliver-at");
    assert_eq!(server.read("").await.values(), "");
    server.stop().await;
}
