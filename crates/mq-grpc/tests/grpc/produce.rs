//! Produce: the records that a request appends, and its response.

use crate::running::{assert_refused, at_offset, from, item_reason, record, start, start_with, to_partition};
use mq_proto::v1;
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::{Compression, partitioner};
use prost::Message;
use std::collections::BTreeMap;
use tonic::Code;
use tonic_types::pb;

fn unpartitioned(topic: &str, records: Vec<v1::Record>) -> v1::ProduceRequest {
    v1::ProduceRequest { topic: topic.to_owned(), records, ..Default::default() }
}

fn kafka_batch(values: &[&str]) -> bytes::Bytes {
    let mut builder = BatchBuilder::new();
    for value in values {
        let record = NewRecord { timestamp_ms: 1, value: Some(value.as_bytes()), ..NewRecord::default() };
        builder.push(&record).expect("it fits");
    }
    builder.finish(Compression::None).to_bytes()
}

#[tokio::test]
async fn records_for_a_partition_are_appended_to_it_in_order() {
    let running = start().await;
    let topic = running.create("orders", 3).await;
    let first = running.append("orders", 2, &["a", "b"]).await;
    let second = running.append("orders", 2, &["c"]).await;
    let at = first.topic_partition.expect("it is named");
    assert_eq!((at.topic.as_str(), at.partition, at.topic_id), ("orders", 2, topic.topic_id));
    assert_eq!((first.base_offset, first.record_count, first.high_watermark), (0, 2, 2));
    assert_eq!((second.base_offset, second.record_count, second.high_watermark), (2, 1, 3));
    assert!(first.record_indexes.is_empty(), "empty means all");
    running.stop().await;
}

#[tokio::test]
async fn keys_are_spread_as_kafka_does_and_keyless_records_share_one_partition() {
    let running = start().await;
    running.create("orders", 4).await;
    let keys: Vec<Option<String>> = (0..40).map(|n| (n % 5 != 0).then(|| format!("key-{n}"))).collect();
    let records = keys.iter().map(|key| record(key.as_deref(), "v")).collect();
    let produced = running.producer().produce(unpartitioned("orders", records)).await;
    let produced = produced.expect("all are appended").into_inner();
    let mut partition_of_index = BTreeMap::new();
    for part in &produced.partitions {
        let partition = part.topic_partition.as_ref().expect("it is named").partition;
        assert_eq!(part.record_indexes.len(), part.record_count as usize);
        assert!(part.record_indexes.is_sorted(), "the order of the request");
        for index in &part.record_indexes {
            assert_eq!(partition_of_index.insert(*index, partition), None, "a record is appended once");
        }
    }
    assert_eq!(partition_of_index.len(), keys.len());
    let mut keyless = Vec::new();
    for (index, partition) in partition_of_index {
        match &keys[index as usize] {
            Some(key) => assert_eq!(
                partition,
                partitioner::partition_for_key(key.as_bytes(), 4).0 as i32,
                "the partition of {key}"
            ),
            None => keyless.push(partition),
        }
    }
    keyless.dedup();
    assert_eq!(keyless.len(), 1, "records without a key share one partition: {keyless:?}");
    running.stop().await;
}

#[tokio::test]
async fn requests_with_keyless_records_take_turns_among_the_partitions() {
    let running = start().await;
    running.create("orders", 3).await;
    running.create("other", 1).await;
    let mut turns = Vec::new();
    for _ in 0..6 {
        let mut producer = running.producer();
        // Neither requests to another topic nor those with keys take a turn.
        producer.produce(unpartitioned("other", vec![record(None, "v")])).await.expect("it is appended");
        producer
            .produce(unpartitioned("orders", vec![record(Some("k"), "v")]))
            .await
            .expect("it is appended");
        let keyless = vec![record(None, "v"), record(None, "v")];
        let produced = producer.produce(unpartitioned("orders", keyless)).await.expect("they are appended");
        let partitions = produced.into_inner().partitions;
        assert_eq!((partitions.len(), partitions[0].record_count), (1, 2), "one batch for one request");
        turns.push(partitions[0].topic_partition.as_ref().expect("it is named").partition);
    }
    assert_eq!(turns, [0, 1, 2, 0, 1, 2]);
    running.stop().await;
}

#[tokio::test]
async fn a_produce_waits_no_longer_than_the_broker_allows() {
    let limits = mq_port::Limits { produce_timeout_ms_max: 0, ..mq_port::Limits::default() };
    let running = start_with(limits).await;
    running.create("orders", 1).await;
    let request = v1::ProduceRequest { timeout_ms: i32::MAX, ..to_partition("orders", 0, &["a"]) };
    // The disk may be faster than the first check of the timeout, but not every time.
    for _ in 0..1_000 {
        if let Err(late) = running.producer().produce(request.clone()).await {
            assert_refused(&late, Code::Unknown, "OUTCOME_UNKNOWN");
            return running.stop().await;
        }
    }
    panic!("a produce waited for its response although no time was allowed");
}

#[tokio::test]
async fn a_request_that_is_appended_in_part_says_which_batches_were() {
    let running = start().await;
    running.create_with("orders", 8, &[("message.timestamp.before.max.ms", "86400000")]).await;
    // The odd partitions refuse their batches, whose records are from 1970.
    let keyed = |key: String| {
        let is_old = partitioner::partition_for_key(key.as_bytes(), 8).0 % 2 == 1;
        v1::Record { timestamp: is_old.then(Default::default), ..record(Some(&key), "v") }
    };
    let records = (0..40).map(|n| keyed(format!("key-{n}"))).collect();
    let refused = running.producer().produce(unpartitioned("orders", records)).await;
    let refused = refused.expect_err("not all of it is appended");
    assert_refused(&refused, Code::Aborted, "PARTLY_APPENDED");
    let details = pb::Status::decode(refused.details()).expect("google.rpc.Status").details;
    let response = details.iter().find(|any| any.type_url.ends_with("mq.v1.ProduceResponse"));
    let response =
        v1::ProduceResponse::decode(&*response.expect("it says what was").value).expect("it decodes");
    let (failed, appended): (Vec<_>, Vec<_>) =
        response.partitions.iter().partition(|part| part.error.is_some());
    assert!(!failed.is_empty() && !appended.is_empty(), "{response:?}");
    let counts = mq_broker::api::Error::PartlyAppended { appended: appended.len(), failed: failed.len() };
    assert_eq!(refused.message(), counts.to_string());
    assert_eq!(
        running.errors(),
        [("INVALID_REQUEST".to_owned(), failed.len() as u64)].into(),
        "one for each batch"
    );
    for part in failed {
        assert_eq!(part.topic_partition.as_ref().expect("it is named").topic, "orders");
        assert_eq!((part.record_count as usize, part.log_start_offset), (part.record_indexes.len(), -1));
        assert_eq!(item_reason(part.error.as_ref()), v1::ErrorReason::InvalidRequest);
        assert_eq!((part.base_offset, part.high_watermark), (-1, -1), "an offset that is not known is -1");
    }
    for part in appended {
        assert_eq!((part.base_offset, part.durability()), (0, v1::Durability::MajorityFsync));
    }
    let mut indexes: Vec<i32> =
        response.partitions.iter().flat_map(|part| part.record_indexes.clone()).collect();
    indexes.sort_unstable();
    assert_eq!(indexes, (0..40).collect::<Vec<_>>(), "every record is accounted for");
    running.stop().await;
}

#[tokio::test]
async fn a_response_says_which_durability_was_reached() {
    let running = start().await;
    running.create("orders", 1).await;
    let with = |acks: v1::Acks| v1::ProduceRequest { acks: acks.into(), ..to_partition("orders", 0, &["a"]) };
    let mut producer = running.producer();
    let mut produce_with = async |acks| {
        let produced = producer.produce(with(acks)).await.expect("it is appended").into_inner();
        produced.partitions.into_iter().next().expect("one partition")
    };
    let none = produce_with(v1::Acks::None).await;
    assert_eq!((none.durability(), none.base_offset), (v1::Durability::None, -1));
    let leader = produce_with(v1::Acks::Leader).await;
    let reached = leader.durability();
    assert!(
        matches!(reached, v1::Durability::LeaderFsync | v1::Durability::MajorityFsync),
        "the leader has synced: {reached:?}"
    );
    assert_eq!(leader.base_offset, 1);
    for acks in [v1::Acks::Majority, v1::Acks::Unspecified] {
        assert_eq!(produce_with(acks).await.durability(), v1::Durability::MajorityFsync);
    }
    running.stop().await;
}

#[tokio::test]
async fn a_conditional_append_happens_at_the_expected_offset_only() {
    let running = start().await;
    running.create("orders", 1).await;
    let expecting = |offset, partition| v1::ProduceRequest {
        expected_next_offset: Some(offset),
        partition,
        ..to_partition("orders", 0, &["a"])
    };
    let mut producer = running.producer();
    producer.produce(expecting(0, Some(0))).await.expect("0 is the next offset");
    let refused = producer.produce(expecting(0, Some(0))).await.expect_err("now it is 1");
    assert_refused(&refused, Code::FailedPrecondition, "UNEXPECTED_NEXT_OFFSET");
    let info = error_info(&refused);
    assert_eq!(info.metadata["next_offset"], "1");
    for (offset, partition) in [(1, None), (-1, Some(0))] {
        let refused =
            producer.produce(expecting(offset, partition)).await.expect_err("it cannot mean anything");
        assert_refused(&refused, Code::InvalidArgument, "INVALID_REQUEST");
        assert_eq!(error_info(&refused).metadata["field"], "expected_next_offset");
    }
    running.stop().await;
}

#[tokio::test]
async fn a_request_that_names_a_leader_is_appended_by_no_other() {
    let running = start().await;
    running.create("orders", 1).await;
    let naming = |leader_id| v1::ProduceRequest { leader_id, ..to_partition("orders", 0, &["a"]) };
    let mut producer = running.producer();
    let refused = producer.produce(naming(2)).await.expect_err("broker 1 leads");
    assert_refused(&refused, Code::Unavailable, "NOT_LEADER");
    assert_eq!(error_info(&refused).metadata["leader_id"], "1");
    let refused = producer.produce(naming(-1)).await.expect_err("no broker has this id");
    assert_eq!(error_info(&refused).metadata["field"], "leader_id");
    let produced = producer.produce(naming(1)).await.expect("it leads").into_inner();
    assert_eq!(produced.partitions[0].base_offset, 0);
    running.stop().await;
}

fn error_info(status: &tonic::Status) -> pb::ErrorInfo {
    let details = pb::Status::decode(status.details()).expect("google.rpc.Status").details;
    let info = details.iter().find(|any| any.type_url.ends_with("google.rpc.ErrorInfo"));
    pb::ErrorInfo::decode(&*info.expect("an ErrorInfo").value).expect("it decodes")
}

#[tokio::test]
async fn a_kafka_batch_is_stored_as_it_is_and_a_broken_one_is_refused() {
    let running = start().await;
    running.create("orders", 1).await;
    let with = |partition, kafka_batch| v1::ProduceRequest {
        topic: "orders".to_owned(),
        partition,
        kafka_batch,
        ..Default::default()
    };
    let mut producer = running.producer();
    let produced = producer.produce(with(Some(0), kafka_batch(&["a", "b"]))).await.expect("it is appended");
    assert_eq!(produced.into_inner().partitions[0].record_count, 2);
    let mut damaged = kafka_batch(&["a"]).to_vec();
    *damaged.last_mut().expect("it has bytes") ^= 1;
    let mut two = kafka_batch(&["a"]).to_vec();
    two.extend_from_slice(&kafka_batch(&["b"]));
    for broken in [damaged, two, b"no batch".to_vec()] {
        let refused = producer.produce(with(Some(0), broken.into())).await.expect_err("it is broken");
        assert_refused(&refused, Code::InvalidArgument, "CORRUPT_BATCH");
    }
    let refused = producer.produce(with(None, kafka_batch(&["a"]))).await.expect_err("it needs a partition");
    assert_refused(&refused, Code::InvalidArgument, "INVALID_REQUEST");
    running.stop().await;
}

#[tokio::test]
async fn contradictory_requests_are_refused() {
    let running = start().await;
    let topic = running.create("orders", 1).await;
    let good = to_partition("orders", 0, &["a"]);
    let refusals: Vec<(v1::ProduceRequest, Code, &str)> = vec![
        (
            v1::ProduceRequest { records: Vec::new(), ..good.clone() },
            Code::InvalidArgument,
            "INVALID_REQUEST",
        ),
        (
            v1::ProduceRequest { kafka_batch: kafka_batch(&["a"]), ..good.clone() },
            Code::InvalidArgument,
            "INVALID_REQUEST",
        ),
        (v1::ProduceRequest { timeout_ms: -1, ..good.clone() }, Code::InvalidArgument, "INVALID_REQUEST"),
        (v1::ProduceRequest { acks: 9, ..good.clone() }, Code::InvalidArgument, "INVALID_REQUEST"),
        (v1::ProduceRequest { compression: 9, ..good.clone() }, Code::InvalidArgument, "INVALID_REQUEST"),
        (
            v1::ProduceRequest { topic_id: vec![1].into(), ..good.clone() },
            Code::InvalidArgument,
            "INVALID_REQUEST",
        ),
        (
            v1::ProduceRequest { topic: "x".repeat(250), ..good.clone() },
            Code::InvalidArgument,
            "INVALID_REQUEST",
        ),
        (
            v1::ProduceRequest { topic_id: vec![1; 16].into(), ..good.clone() },
            Code::FailedPrecondition,
            "TOPIC_ID_MISMATCH",
        ),
        (v1::ProduceRequest { topic: "nope".to_owned(), ..good.clone() }, Code::NotFound, "UNKNOWN_TOPIC"),
        (v1::ProduceRequest { partition: Some(1), ..good.clone() }, Code::NotFound, "UNKNOWN_PARTITION"),
        (v1::ProduceRequest { partition: Some(-1), ..good.clone() }, Code::NotFound, "UNKNOWN_PARTITION"),
    ];
    for (request, code, reason) in refusals {
        let refused = running.producer().produce(request).await.expect_err(reason);
        assert_refused(&refused, code, reason);
    }
    let guarded = v1::ProduceRequest { topic_id: topic.topic_id, ..good };
    let produced = running.producer().produce(guarded).await.expect("it is that topic").into_inner();
    assert_eq!(produced.partitions[0].base_offset, 0, "nothing that was refused was appended");
    running.stop().await;
}

#[tokio::test]
async fn records_larger_than_the_topic_allows_are_refused_with_the_numbers() {
    let running = start().await;
    running.create_with("orders", 1, &[("max.message.bytes", "2000")]).await;
    let request = to_partition("orders", 0, &["x".repeat(3_000).as_str()]);
    let compressed = v1::ProduceRequest { compression: v1::Compression::Zstd.into(), ..request.clone() };
    for request in [request, compressed] {
        let refused = running.producer().produce(request).await.expect_err("it is too large");
        assert_refused(&refused, Code::InvalidArgument, "BATCH_TOO_LARGE");
        let info = error_info(&refused);
        assert_eq!(info.metadata["max_bytes"], "2000");
        assert!(info.metadata["size_bytes"].parse::<u32>().expect("a number") > 3_000);
    }
    running.stop().await;
}

#[tokio::test]
async fn the_reason_reaches_the_client_however_long_a_name_is() {
    let running = start().await;
    let topic = "ä".repeat(1 << 20);
    let refused = running
        .admin()
        .describe_topic(v1::DescribeTopicRequest { topic })
        .await
        .expect_err("there is no such topic");
    assert_refused(&refused, Code::NotFound, "UNKNOWN_TOPIC");
    running.stop().await;
}

#[tokio::test]
async fn records_are_stored_with_the_compression_that_the_request_names() {
    let running = start().await;
    running.create("orders", 1).await;
    let cases = [
        (v1::Compression::None, Compression::None),
        (v1::Compression::Gzip, Compression::Gzip),
        (v1::Compression::Snappy, Compression::Snappy),
        (v1::Compression::Lz4, Compression::Lz4),
        (v1::Compression::Zstd, Compression::Zstd),
    ];
    for (offset, (asked, expected)) in (0..).zip(cases) {
        let request = v1::ProduceRequest {
            compression: asked.into(),
            ..to_partition("orders", 0, &[&"x".repeat(1_000)])
        };
        running.producer().produce(request).await.expect("it is appended");
        let partitions = vec![from("orders", 0, at_offset(offset))];
        let request =
            v1::FetchRequest { partitions, format: v1::BatchFormat::KafkaV2.into(), ..Default::default() };
        let stored =
            running.consumer().fetch(request).await.expect("it is read").into_inner().partitions.remove(0);
        assert_eq!(
            mq_types::Batch::decode(stored.kafka_batches).expect("one batch").compression(),
            Ok(expected)
        );
    }
    running.stop().await;
}

#[tokio::test]
async fn a_batch_may_have_exactly_the_size_that_its_topic_allows() {
    let running = start().await;
    running.create_with("orders", 1, &[("max.message.bytes", "2070")]).await;
    running.append("orders", 0, &[&"x".repeat(2_000)]).await;
    let refused = running.producer().produce(to_partition("orders", 0, &[&"x".repeat(2_001)])).await;
    assert_refused(&refused.expect_err("one byte too many"), Code::InvalidArgument, "BATCH_TOO_LARGE");
    running.stop().await;
}

#[tokio::test]
async fn a_request_of_which_nothing_was_appended_has_no_response_in_its_details() {
    let running = start().await;
    running.create("orders", 1).await;
    let request = v1::ProduceRequest { expected_next_offset: Some(9), ..to_partition("orders", 0, &["a"]) };
    let refused = running.producer().produce(request).await.expect_err("the log is empty");
    let details = pb::Status::decode(refused.details()).expect("google.rpc.Status").details;
    let types: Vec<_> = details.into_iter().map(|any| any.type_url).collect();
    assert_eq!(types, ["type.googleapis.com/google.rpc.ErrorInfo"]);
    running.stop().await;
}
