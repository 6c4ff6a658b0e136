//! Producing, fetching and finding offsets.

use crate::client::{Client, base_offsets, batch, batches, builder, fetch_request, produce_request};
use crate::running::{KafkaPort, start};
use bytes::Bytes;
use mq_kafka_wire::fetch::ForgottenTopic;
use mq_kafka_wire::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use mq_kafka_wire::{ErrorCode, Uuid, delete_records, fetch, init_producer_id, list_offsets, produce};
use mq_testkit::{eventually, require};
use mq_types::Compression;
use mq_types::batch::{Batch, BatchBuilder, NewRecord, ProducerIdentity};

#[tokio::test]
async fn records_come_back_byte_for_byte_in_every_version() {
    let running = start().await;
    let (mut client, topic_id) = (running.connect().await, running.topic_id("orders"));
    let sent = builder(&[7; 9_000], &[5, 3]).finish(Compression::Lz4);
    for (version, offset) in (3..=13).zip((0..).step_by(2)) {
        let mut request = produce_request(1, sent.to_bytes());
        request.topic_data[0].topic_id = topic_id;
        let response =
            client.call_in(version, &request).await.responses.remove(0).partition_responses.remove(0);
        assert_eq!(
            (response.error_code, response.base_offset),
            (ErrorCode::NONE, offset),
            "version {version}"
        );
    }
    for version in 4..=18 {
        let mut request = fetch_request(&[(1, 19)]);
        request.topics[0].topic_id = topic_id;
        let data = client.call_in(version, &request).await.responses.remove(0).partitions.remove(0);
        assert_eq!((data.high_watermark, data.last_stable_offset), (22, 22), "version {version}");
        assert_eq!(base_offsets(&data), [18, 20], "an offset within a batch gets the whole batch");
        assert!(batches(&data).iter().all(|batch| batch.rest() == sent.rest() && batch.checksum_matches()));
    }
}

#[tokio::test]
async fn batches_that_are_cached_for_a_consumer_stay_in_the_buffers_of_their_requests() {
    let running = start().await;
    let mut client = running.connect().await;
    client.produce(0, &batch(b"a log is cached once it has been read")).await;
    client.call_in(12, &fetch_request(&[(0, 0)])).await;

    let sent = [1, 2, 3, 4, 5].map(|byte| batch(&[byte; 30_000]));
    for batch in &sent {
        client.produce(0, batch).await;
    }
    assert_eq!(running.memory().usage()["buffers"], sent.len() * (32 << 10));

    let fetched = client.call_in(12, &fetch_request(&[(0, 1)])).await;
    let found = batches(&fetched.responses[0].partitions[0]);
    assert!(found.iter().map(Batch::rest).eq(sent.iter().map(Batch::rest)));
}

#[tokio::test]
async fn requests_in_flight_are_appended_and_answered_in_order_and_acks_0_is_not_answered() {
    let running = start().await;
    let (mut client, mut expected) = (running.connect().await, Vec::new());
    for offset in 0..300 {
        let acks = [-1, 0, 1][offset as usize % 3];
        let id =
            client.send(9, &produce::Request { acks, ..produce_request(0, batch(b"x").to_bytes()) }).await;
        expected.extend((acks != 0).then_some((id, offset)));
    }
    let fetch_id = client.send(12, &fetch_request(&[(0, 0)])).await;
    for (id, offset) in expected {
        let response = client.receive::<produce::Request>(9, id).await;
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
    }
    let fetched = client.receive::<fetch::Request>(12, fetch_id).await;
    assert_eq!(base_offsets(&fetched.responses[0].partitions[0]), Vec::from_iter(0..300));
}

#[tokio::test]
async fn a_retry_is_stored_once_and_a_gap_is_refused_with_a_code_that_keeps_the_epoch() {
    let running = start().await;
    let mut client = running.connect().await;
    let id = client.call(&init_producer_id::Request::default()).await.producer_id;
    let numbered = |base_sequence| {
        builder(b"x", &[1])
            .finish_as(Some(ProducerIdentity { id, epoch: 0, base_sequence }), Compression::None)
    };
    for (sequence, offset) in [(0, 0), (1, 1), (0, 0), (1, 1)] {
        assert_eq!(client.produce(0, &numbered(sequence)).await, offset);
    }
    let refused = client.try_produce(&produce_request(0, numbered(3).to_bytes())).await;
    assert_eq!(refused.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(client.produce(0, &numbered(2)).await, 2);
}

#[tokio::test]
async fn a_wrong_produce_gets_its_code_and_our_words_and_appends_nothing() {
    let running = start().await;
    let (mut client, good) = (running.connect().await, batch(b"x").to_bytes());
    let changed = |at: usize, to: u8| Bytes::from([&good[..at], &[to], &good[at + 1..]].concat());
    let to_topic = |name: &str| {
        let mut request = produce_request(0, good.clone());
        request.topic_data[0].name = name.to_owned();
        request
    };
    for (request, code, words) in [
        (produce_request(0, changed(good.len() - 2, b'y')), ErrorCode::INVALID_RECORD, "checksum"),
        (produce_request(0, changed(16, 1)), ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT, "0.11"),
        (produce_request(0, good.repeat(2).into()), ErrorCode::INVALID_RECORD, ""),
        (produce_request(0, Bytes::new()), ErrorCode::INVALID_RECORD, ""),
        (
            produce_request(0, batch(&vec![0; 2 << 20]).to_bytes()),
            ErrorCode::MESSAGE_TOO_LARGE,
            "max.message.bytes",
        ),
        (produce_request(2, good.clone()), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "it has 2"),
        (produce_request(-1, good.clone()), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "it has 2"),
        (
            produce::Request { acks: 2, ..to_topic("orders") },
            ErrorCode::INVALID_REQUIRED_ACKS,
            "expected all",
        ),
        (to_topic("other"), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "no topic"),
        (to_topic("@groups"), ErrorCode::INVALID_TOPIC_EXCEPTION, "letters"),
    ] {
        let response = client.try_produce(&request).await;
        assert_eq!((response.error_code, response.base_offset), (code, -1), "{response:?}");
        assert!(
            response.error_message.as_ref().is_some_and(|message| message.contains(words)),
            "{response:?}"
        );
    }
    let mut by_id = to_topic("");
    by_id.topic_data[0].topic_id = Uuid([9; 16]);
    assert_eq!(
        client.call(&by_id).await.responses[0].partition_responses[0].error_code,
        ErrorCode::UNKNOWN_TOPIC_ID
    );
    assert_eq!(client.produce(0, &batch(b"x")).await, 0);
}

#[tokio::test]
async fn a_fetch_waits_until_it_has_its_minimum() {
    let running = start().await;
    let (mut consumer, mut producer, sent) =
        (running.connect().await, running.connect().await, batch(&[0; 100]));
    let request = fetch::Request { max_wait_ms: 600_000, min_bytes: 400, ..fetch_request(&[(0, 0), (1, 0)]) };
    let id = consumer.send(12, &request).await;
    for partition in [1, 0, 1] {
        producer.produce(partition, &sent).await;
    }
    let response = consumer.receive::<fetch::Request>(12, id).await;
    assert_eq!(
        Vec::from_iter(response.responses[0].partitions.iter().map(base_offsets)),
        [vec![0], vec![0, 1]]
    );
}

#[tokio::test]
async fn only_the_first_batch_of_a_response_may_exceed_its_limits_and_errors_do_not_wait() {
    let running = start().await;
    let mut client = running.connect().await;
    for partition in [0, 0, 1] {
        client.produce(partition, &batch(&[0; 5_000])).await;
    }
    for (max_bytes, expected) in
        [(0, [vec![0], vec![]]), (6_000, [vec![0], vec![]]), (11_000, [vec![0], vec![0]])]
    {
        let request = fetch::Request { max_bytes, ..fetch_request(&[(1, 0), (0, 0)]) };
        assert_eq!(
            Vec::from_iter(client.fetch(&request).await.iter().map(base_offsets)),
            expected,
            "{max_bytes}"
        );
    }
    let request = fetch::Request { max_wait_ms: 600_000, ..fetch_request(&[(0, 3), (1, -1), (2, 0)]) };
    let codes = Vec::from_iter(client.fetch(&request).await.iter().map(|data| data.error_code));
    let out_of_range = ErrorCode::OFFSET_OUT_OF_RANGE;
    assert_eq!(codes, [out_of_range, out_of_range, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]);
}

#[tokio::test]
async fn a_consumer_that_is_catching_up_gets_larger_responses_if_its_share_of_memory_allows() {
    let mut running = start().await;
    let mut client = running.connect().await;
    for partition in [0, 1].repeat(4) {
        client.produce(partition, &batch(&vec![0; 1_000_000])).await;
    }
    let mut request = fetch::Request { max_bytes: 7 << 20, ..fetch_request(&[(0, 0), (1, 0)]) };
    for partition in &mut request.topics[0].partitions {
        partition.partition_max_bytes = i32::MAX;
    }
    let count =
        async |client: &mut Client| client.fetch(&request).await.iter().flat_map(base_offsets).count();
    assert_eq!([count(&mut client).await, count(&mut client).await], [3, 3]);

    let roomy = running.serve(Box::<mq_kafka::Kafka>::default(), mq_port::Limits::default()).await;
    let mut client = Client::connect(roomy).await;
    assert_eq!(count(&mut client).await, 3);
    eventually(async || {
        let count = count(&mut client).await;
        require(count == 7, format!("the response has {count} batches"))
    })
    .await;
}

#[tokio::test]
async fn a_session_sends_only_news_takes_turns_and_ends_with_its_connection() {
    let running = start().await;
    let mut client = running.connect().await;
    let first =
        client.call_in(12, &fetch::Request { session_epoch: 0, ..fetch_request(&[(0, 0), (1, 0)]) }).await;
    assert_eq!(first.responses[0].partitions.len(), 2);
    let next = |session_epoch, offsets: &[(i32, i64)]| fetch::Request {
        session_id: first.session_id,
        session_epoch,
        max_bytes: 1,
        ..fetch_request(offsets)
    };
    let with_records = |all: Vec<fetch::PartitionData>| {
        Vec::from_iter(all.iter().filter(|data| !batches(data).is_empty()).map(|data| data.partition_index))
    };
    assert_eq!(client.fetch(&next(1, &[])).await, []);
    for partition in [0, 0, 1, 1] {
        client.produce(partition, &batch(b"x")).await;
    }
    assert_eq!(with_records(client.fetch(&next(2, &[])).await), [0]);
    assert_eq!(with_records(client.fetch(&next(3, &[(0, 1)])).await), [1], "it is the other's turn");
    let forgotten = ForgottenTopic { topic: "orders".to_owned(), partitions: vec![0], ..Default::default() };
    assert_eq!(
        client.fetch(&fetch::Request { forgotten_topics_data: vec![forgotten], ..next(4, &[(1, 2)]) }).await,
        []
    );
    let elsewhere = running.connect().await.call_in(12, &next(5, &[])).await;
    assert_eq!(elsewhere.error_code, ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    assert_eq!(client.call_in(12, &next(4, &[])).await.error_code, ErrorCode::INVALID_FETCH_SESSION_EPOCH);
}

#[tokio::test]
async fn a_fetch_of_more_partitions_than_may_be_followed_is_served_without_a_session() {
    let running = start().await;
    let mut client = running.connect().await;
    client.produce(0, &batch(b"x")).await;
    let request = fetch_request(&Vec::from_iter((0..200).map(|partition| (partition, 0))));
    let response = client.call_in(12, &fetch::Request { session_epoch: 0, ..request }).await;
    assert_eq!((response.session_id, response.responses[0].partitions.len()), (0, 200));
    assert_eq!(base_offsets(&response.responses[0].partitions[0]), [0]);
}

/// The offset and the timestamp that ListOffsets finds in partition 0.
async fn find(client: &mut Client, timestamp: i64) -> (i64, i64) {
    let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "orders".to_owned(), partitions }];
    let found = client
        .call(&list_offsets::Request { topics, ..Default::default() })
        .await
        .topics
        .remove(0)
        .partitions
        .remove(0);
    assert_eq!(found.error_code, ErrorCode::NONE);
    (found.offset, found.timestamp)
}

#[tokio::test]
async fn records_are_found_by_their_own_timestamps() {
    let running = start().await;
    let (mut client, tomorrow) = (running.connect().await, mq_broker::wall_ms() + 86_400_000);
    assert_eq!([find(&mut client, 0).await, find(&mut client, -3).await], [(-1, -1); 2]);
    for timestamps in [[10, 30], [20, 40], [tomorrow, tomorrow + 9], [tomorrow + 5, tomorrow + 9]] {
        client.produce(0, &builder(b"x", &timestamps).finish(Compression::Gzip)).await;
    }
    for (asked, found) in [
        (0, (0, 10)),
        (15, (1, 30)),
        (31, (3, 40)),
        (tomorrow - 5, (4, tomorrow)),
        (tomorrow + 1, (5, tomorrow + 9)),
        (tomorrow + 10, (-1, -1)),
        (i64::MAX, (-1, -1)),
        (-1, (8, -1)),
        (-2, (0, -1)),
        (-3, (5, tomorrow + 9)),
        (-5, (-1, -1)),
    ] {
        assert_eq!(find(&mut client, asked).await, found, "{asked}");
    }
    for (offset, expected) in
        [(3, (ErrorCode::NONE, 3)), (1, (ErrorCode::NONE, 3)), (9, (ErrorCode::OFFSET_OUT_OF_RANGE, -1))]
    {
        let partitions = vec![delete_records::DeleteRecordsPartition { partition_index: 0, offset }];
        let topics = vec![delete_records::DeleteRecordsTopic { name: "orders".to_owned(), partitions }];
        let deleted = client
            .call(&delete_records::Request { topics, timeout_ms: 0 })
            .await
            .topics
            .remove(0)
            .partitions
            .remove(0);
        assert_eq!((deleted.error_code, deleted.low_watermark), expected);
    }
    assert_eq!(find(&mut client, 0).await, (3, 40), "a deleted record of the first batch is not found");
}

#[tokio::test]
async fn a_search_finds_a_record_that_was_dated_ahead_of_all_others() {
    let running = start().await;
    let (mut client, value) = (running.connect().await, vec![0; 900_000]);
    let tomorrow = mq_broker::wall_ms() + 86_400_000;
    for offset in 0..16 {
        let timestamp = if offset == 6 { tomorrow } else { offset * 10 };
        client.produce(0, &builder(&value, &[timestamp]).finish(Compression::None)).await;
    }
    for (asked, found) in
        [(45, (5, 50)), (95, (6, tomorrow)), (tomorrow - 5, (6, tomorrow)), (-3, (6, tomorrow))]
    {
        assert_eq!(find(&mut client, asked).await, found, "{asked}");
    }
    running
        .local()
        .delete_records(&running.partition(0), mq_broker::OffsetSpec::Offset(7), false)
        .await
        .unwrap();
    for (asked, found) in [(95, (10, 100)), (151, (-1, -1)), (-3, (15, 150))] {
        assert_eq!(find(&mut client, asked).await, found, "{asked}");
    }
}

#[tokio::test]
async fn a_compacted_topic_names_the_records_that_lack_a_key() {
    let running = start().await;
    let set = [("cleanup.policy".to_owned(), "compact".to_owned())].into();
    let alter = mq_broker::controller::Request::AlterTopicConfigs {
        name: "orders".to_owned(),
        topic_id: None,
        set,
        unset: Vec::new(),
        validate_only: false,
    };
    running.local().change_metadata(alter).await.unwrap();
    let mut records = builder(b"x", &[1]);
    for key in [Some(&b"k"[..]), None] {
        records.push(&mq_types::batch::NewRecord { key, ..Default::default() }).unwrap();
    }
    let request = produce_request(0, records.finish(Compression::Zstd).to_bytes());
    let response = running.connect().await.try_produce(&request).await;
    let named = Vec::from_iter(response.record_errors.iter().map(|error| error.batch_index));
    assert_eq!((response.error_code, named), (ErrorCode::INVALID_RECORD, vec![0, 2]));

    // A response names 256 records of a batch, and 1,024 in all.
    let mut request = produce_request(0, builder(b"x", &[1; 300]).finish(Compression::Zstd).to_bytes());
    let batches = &mut request.topic_data[0].partition_data;
    *batches = vec![batches[0].clone(); 6];
    let answers = running.connect().await.call_in(12, &request).await.responses.remove(0).partition_responses;
    assert!(answers.iter().all(|answer| answer.error_code == ErrorCode::INVALID_RECORD));
    let named_counts = Vec::from_iter(answers.iter().map(|answer| answer.record_errors.len()));
    assert_eq!(named_counts, [256, 256, 256, 256, 0, 0]);
}

#[tokio::test]
async fn a_record_may_have_any_headers_that_fit_into_its_batch() {
    let running = start().await;
    let (mut client, trace) = (running.connect().await, vec![b'v'; 1_000_000]);
    for (offset, headers) in [(0, vec![("", None); 500_000]), (1, vec![("trace", Some(&trace[..]))])] {
        let mut builder = BatchBuilder::new();
        builder.push(&NewRecord { headers: &headers, ..NewRecord::default() }).unwrap();
        let sent = builder.finish(Compression::None);
        assert_eq!(client.produce(0, &sent).await, offset);
        assert_eq!(batches(&client.fetch(&fetch_request(&[(0, offset)])).await[0])[0].rest(), sent.rest());
    }
}

#[tokio::test]
async fn a_fetch_whose_request_fills_its_connections_share_of_memory_gets_records() {
    let running = start().await;
    let mut client = running.connect().await;
    client.produce(0, &batch(b"a")).await;

    let mut request = fetch_request(&[(0, 0)]);
    let partitions = vec![1; 9_000];
    request.forgotten_topics_data.push(ForgottenTopic { partitions, ..Default::default() });
    assert_eq!(base_offsets(&client.fetch(&request).await[0]), [0]);
}
