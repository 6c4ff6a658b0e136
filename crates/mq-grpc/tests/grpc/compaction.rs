//! Compacted topics in a cluster: every replica compacts, and readers get across the gaps.

use crate::running::{
    Connected, assert_refused, at_offset, at_time, from, record, serve, start_three, to_partition, within,
};
use crate::search;
use mq_broker::Options;
use mq_proto::v1;
use mq_testkit::{eventually, require};

/// The offsets of all records, as this broker's own replica has them. Each fetch has room for one batch.
async fn offsets(running: &Connected, mut start: v1::OffsetSpec, format: v1::BatchFormat) -> Vec<i64> {
    let mut offsets = Vec::new();
    loop {
        let partitions = vec![v1::FetchPartition { max_bytes: 1, ..from("users", 0, start) }];
        let request = v1::FetchRequest { partitions, format: format.into(), ..Default::default() };
        let mut fetched = running
            .consumer()
            .fetch(request)
            .await
            .expect("it is answered")
            .into_inner()
            .partitions
            .remove(0);
        if fetched.error.is_some() {
            return Vec::new();
        }
        offsets.extend(fetched.records.iter().map(|record| record.offset));
        while let Some(batch) = mq_types::batch::next_batch(&mut fetched.kafka_batches).expect("it is whole")
        {
            let records = batch.records(1 << 20).expect("it is valid");
            offsets.extend(records.map(|record| record.expect("it is valid").offset.as_i64()));
        }
        if fetched.next_offset == fetched.high_watermark {
            return offsets;
        }
        start = at_offset(fetched.next_offset);
    }
}

async fn wait_for_offsets(cluster: &[Connected], expected: &[i64]) {
    let ways = [(at_offset(1), v1::BatchFormat::Records), (at_time(1), v1::BatchFormat::KafkaV2)];
    for running in cluster {
        for (start, format) in ways {
            eventually(async || {
                require(
                    offsets(running, start, format).await == expected,
                    format!("the offsets are not {expected:?}"),
                )
            })
            .await;
        }
        let request = v1::SearchRequest { topic: "users".to_owned(), backward: true, ..Default::default() };
        let found = search::offsets(&search::search(running, request).await);
        assert!(found.iter().rev().eq(expected), "a search backward has found {found:?}");
    }
}

async fn set_config(running: &Connected, key: &str, value: &str) {
    let request = v1::AlterConfigsRequest {
        scope: v1::ConfigScope::Topic.into(),
        name: "users".to_owned(),
        set: [(key.to_owned(), value.to_owned())].into(),
        allow_deletions: true,
        ..Default::default()
    };
    running.admin().alter_configs(request).await.expect("the value is valid");
}

#[tokio::test]
async fn a_pass_ends_when_the_cleanup_policy_is_taken_back() {
    let started = mq_testkit::start(&|options| {
        *options =
            Options { fatal: options.fatal.clone(), ..Options::new(&options.data_dir, options.broker_id) };
        options.retention_interval_ms = 100;
        // The pass rests 99 times as long as it works, so it is slow on a slow machine too.
        options.compaction.busy_percent_max = 1;
    })
    .await;
    let running = serve(started, Default::default()).await;
    running.create_with("users", 1, &[("max.compaction.lag.ms", "1")]).await;
    for _ in 0..16 {
        let records = vec![record(Some("key"), &"v".repeat(600)); 1_000];
        let request = v1::ProduceRequest { records, ..to_partition("users", 0, &[]) };
        running.producer().produce(request).await.unwrap();
    }
    for (policy, pending) in [("compact", 1), ("delete", 0)] {
        set_config(&running, "cleanup.policy", policy).await;
        let line = format!("mq_compaction_pending_logs {pending}\n");
        eventually(async || {
            require(running.broker.metrics().encode().contains(&line), format!("the metrics lack {line}"))
        })
        .await;
    }
    assert_eq!(offsets(&running, at_offset(0), v1::BatchFormat::KafkaV2).await.len(), 16_000);
}

#[tokio::test]
async fn a_quiet_topic_keeps_the_newest_records_and_its_tombstones_until_they_expire() {
    let cluster = start_three().await;
    cluster[0]
        .create_with("users", 1, &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "1")])
        .await;
    let refused = cluster[0].producer().produce(to_partition("users", 0, &["no key"])).await.unwrap_err();
    assert_refused(&refused, tonic::Code::InvalidArgument, "INVALID_REQUEST");

    let value = |key| record(Some(key), "value");
    let tombstone = |key| v1::Record { value: None, ..value(key) };
    for records in [
        vec![value("a"), value("b")],
        vec![value("a"), value("c"), tombstone("b")],
        vec![value("d")],
        vec![value("a")],
        vec![tombstone("d")],
    ] {
        let request = v1::ProduceRequest { records, ..to_partition("users", 0, &[]) };
        cluster[0].producer().produce(request).await.unwrap();
    }
    within(wait_for_offsets(&cluster, &[3, 4, 6, 7])).await;

    set_config(&cluster[0], "delete.retention.ms", "0").await;
    // The last record stays although it is a tombstone.
    within(wait_for_offsets(&cluster, &[3, 6, 7])).await;
    let metrics = cluster[0].broker.metrics().encode();
    assert!(
        metrics.contains("mq_compaction_failures_total 0\n")
            && !metrics.contains("mq_compaction_passes_total 0\n")
    );
}
