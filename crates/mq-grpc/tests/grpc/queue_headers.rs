//! The headers for delay, time to live and priority, on every call that takes records.

use crate::keyed::{atomic, once};
use crate::queues::configure;
use crate::running::{Connected, record, start, to_partition};
use mq_proto::v1;
use mq_types::Compression;
use mq_types::batch::{BatchBuilder, NewRecord};

fn with_header(key: &str, value: Option<&str>) -> v1::Record {
    let header = v1::Header { key: key.to_owned(), value: value.map(|value| value.to_owned().into()) };
    v1::Record { headers: vec![header], ..record(None, "job") }
}

/// A batch in which the header follows a null key, a compressible value and other headers.
fn encoded(key: &str, value: Option<&str>, compression: Compression) -> v1::ProduceRequest {
    let mut builder = BatchBuilder::new();
    for headers in [&[][..], &[("other", None), (key, value.map(str::as_bytes))]] {
        builder
            .push(&NewRecord { value: Some(&[0; 500]), headers, ..NewRecord::default() })
            .expect("it fits");
    }
    v1::ProduceRequest { kafka_batch: builder.finish(compression).to_bytes(), ..to_partition("t", 0, &[]) }
}

/// The outcome of each call.
async fn send_everywhere(
    running: &Connected,
    key: &str,
    value: Option<&str>,
) -> Vec<Result<(), tonic::Status>> {
    let records = vec![record(None, "plain"), with_header(key, value)];
    let mut producer = running.producer();
    let mut outcomes = Vec::new();
    for request in [
        v1::ProduceRequest { records: records.clone(), ..to_partition("t", 0, &[]) },
        v1::ProduceRequest { records: records.clone(), partition: None, ..to_partition("t", 0, &[]) },
        encoded(key, value, Compression::None),
        encoded(key, value, Compression::Zstd),
    ] {
        outcomes.push(producer.produce(request).await.map(drop));
    }

    let mut request = once(&format!("once {key} {value:?}"), "t", &[]);
    request.records.clone_from(&records);
    outcomes.push(producer.produce_once(request).await.map(drop));

    let mut request = atomic(&format!("atomic {key} {value:?}"), &[("t", "")]);
    request.writes[0].records = records;
    outcomes.push(producer.produce_atomic(request).await.map(drop));

    let request =
        v1::PrepareRequest { topic: "t".into(), record: Some(with_header(key, value)), check_after_ms: None };
    outcomes.push(producer.prepare(request).await.map(drop));
    outcomes
}

#[tokio::test]
async fn a_header_that_a_queue_would_not_honour_is_refused_by_every_call() {
    let running = start().await;
    running.create("t", 1).await;
    running.queues().configure_queue(configure("g", "priority.max", "9")).await.unwrap();
    for (key, value) in [
        ("mq-deliver-at", Some("2030-01-31T12:00:00Z")),
        ("mq-deliver-at", Some("60000")),
        ("mq-deliver-at", Some("1900000000")),
        ("mq-deliver-at", Some("1900000000000.5")),
        ("mq-deliver-at", Some("1900000000000000")),
        ("mq-deliver-at", None),
        ("mq-ttl-ms", Some("5s")),
        ("mq-ttl-ms", Some("-1")),
        ("mq-priority", Some("high")),
        ("mq-priority", Some("256")),
    ] {
        for (call, outcome) in send_everywhere(&running, key, value).await.into_iter().enumerate() {
            let is_refused = outcome
                .as_ref()
                .is_err_and(|status| status.message().starts_with(&format!("headers: {key}=")));
            assert!(is_refused, "call {call} with {key}={value:?}: {outcome:?}");
        }
    }
    assert_eq!(running.append("t", 0, &["first"]).await.base_offset, 0);

    for (key, value) in [
        ("mq-deliver-at", "0"),
        ("mq-deliver-at", "1900000000000"),
        ("mq-ttl-ms", "0"),
        ("mq-priority", "255"),
        ("mq-tag", "x"),
    ] {
        let outcomes = send_everywhere(&running, key, Some(value)).await;
        assert!(outcomes.iter().all(Result::is_ok), "{key}={value}: {outcomes:?}");
    }
    running.stop().await;
}

#[tokio::test]
async fn a_delay_beyond_a_retention_that_was_set_is_refused_by_every_call() {
    let running = start().await;
    running.create_with("t", 1, &[("retention.ms", "3600000")]).await;
    running.queues().configure_queue(configure("g", "attempts.max", "9")).await.unwrap();
    for (delay_ms, is_refused) in [(1_800_000, false), (7_200_000, true)] {
        let due_ms = (mq_broker::wall_ms() + delay_ms).to_string();
        for outcome in send_everywhere(&running, "mq-deliver-at", Some(&due_ms)).await {
            let problem = outcome.err().map(|status| status.message().contains("deleted before it is due"));
            assert_eq!(problem, is_refused.then_some(true), "after {delay_ms} ms");
        }
    }
    running.stop().await;
}

#[tokio::test]
async fn an_invalid_header_fails_no_concurrent_call_and_no_copy_of_a_log() {
    let running = start().await;
    running.create("t", 1).await;
    let copy = v1::ProduceRequest {
        expected_next_offset: Some(0),
        ..encoded("mq-ttl-ms", Some("5s"), Compression::None)
    };
    running.producer().produce(copy).await.expect("a mirror keeps what Kafka has accepted");

    let values = ["5000", "5s"].repeat(20);
    let calls = values.iter().map(async |value| {
        let records = vec![with_header("mq-ttl-ms", Some(value))];
        running.producer().produce(v1::ProduceRequest { records, ..to_partition("t", 0, &[]) }).await.is_ok()
    });
    assert_eq!(futures::future::join_all(calls).await, [true, false].repeat(20));
    running.stop().await;
}

#[tokio::test]
async fn a_batch_for_a_queue_is_checked_however_large_it_is_when_decompressed() {
    let running = start().await;
    running.create("t", 1).await;
    running.queues().configure_queue(configure("g", "attempts.max", "9")).await.unwrap();
    let value = vec![0; 5 << 20];
    let produce = async |ttl: &str| {
        let headers = &[("mq-ttl-ms", Some(ttl.as_bytes()))];
        let mut builder = BatchBuilder::new();
        builder.push(&NewRecord { value: Some(&value), headers, ..NewRecord::default() }).expect("it fits");
        let kafka_batch = builder.finish(Compression::Zstd).to_bytes();
        running.producer().produce(v1::ProduceRequest { kafka_batch, ..to_partition("t", 0, &[]) }).await
    };

    let refusal = produce("5s").await.unwrap_err();
    assert!(refusal.message().starts_with("headers: mq-ttl-ms="), "{refusal}");
    assert_eq!(produce("5000").await.unwrap().into_inner().partitions[0].base_offset, 0);
    running.stop().await;
}
