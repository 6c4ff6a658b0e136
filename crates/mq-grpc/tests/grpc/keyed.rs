//! ProduceOnce and ProduceAtomic. The simulator has the faults; these tests have the API and real brokers.

use crate::running::{
    Connected, assert_refused, partition_of, reason, record, start, start_three, values, within,
};
use crate::users::of;
use futures::future::join_all;
use mq_proto::v1;
use mq_proto::v1::group_service_client::GroupServiceClient;
use mq_testkit::{eventually, require};
use mq_types::Compression;
use mq_types::batch::{BatchBuilder, NewRecord, ProducerIdentity};
use std::time::Duration;
use tonic::{Code, Status};

/// Each record has its value as its key.
pub(crate) fn once(key: &str, topic: &str, values: &[&str]) -> v1::ProduceOnceRequest {
    v1::ProduceOnceRequest {
        idempotency_key: key.into(),
        topic: topic.into(),
        records: values.iter().map(|value| record(Some(value), value)).collect(),
        ..Default::default()
    }
}

/// A write for each topic and value.
pub(crate) fn atomic(key: &str, writes: &[(&str, &str)]) -> v1::ProduceAtomicRequest {
    let write = |(topic, value): &(&str, &str)| v1::TopicRecords {
        topic: (*topic).into(),
        records: vec![record(None, value)],
        ..Default::default()
    };
    v1::ProduceAtomicRequest {
        idempotency_key: key.into(),
        writes: writes.iter().map(write).collect(),
        ..Default::default()
    }
}

/// The next offset of the group "g" in partition 0 of "t".
pub(crate) fn offset_of_g(next_offset: i64) -> v1::GroupOffsets {
    v1::GroupOffsets {
        group: "g".into(),
        offsets: vec![v1::NextOffset { topic_partition: Some(partition_of("t", 0)), next_offset }],
        ..Default::default()
    }
}

impl Connected {
    async fn once(&self, request: &v1::ProduceOnceRequest) -> Result<v1::ProduceOnceResponse, Status> {
        self.producer().produce_once(request.clone()).await.map(tonic::Response::into_inner)
    }

    pub(crate) async fn atomic(
        &self,
        request: &v1::ProduceAtomicRequest,
    ) -> Result<v1::ProduceAtomicResponse, Status> {
        self.producer().produce_atomic(request.clone()).await.map(tonic::Response::into_inner)
    }

    /// The committed records of a topic, each with its partition and offset.
    pub(crate) async fn placed(&self, topic: &str) -> Vec<(i32, i64, String)> {
        let stop = Some(crate::running::at_anchor(v1::Anchor::Latest));
        let request = v1::ReadRequest { topic: topic.into(), stop, ..Default::default() };
        let mut responses = self.consumer().read(request).await.expect("the topic exists").into_inner();

        let mut placed = Vec::new();
        while let Some(response) = within(responses.message()).await.expect("it can be read") {
            let partition = response.topic_partition.expect("it is named").partition;
            let records = response.records.iter().zip(values(&response.records));
            placed.extend(records.map(|(record, value)| (partition, record.offset, value)));
        }
        placed.sort();
        placed
    }

    pub(crate) async fn stored(&self, topic: &str) -> Vec<String> {
        self.placed(topic).await.into_iter().map(|(_, _, value)| value).collect()
    }

    pub(crate) async fn committed(&self) -> Vec<i64> {
        let request = v1::FetchOffsetsRequest { group: "g".into(), ..Default::default() };
        let found =
            GroupServiceClient::new(self.channel()).fetch_offsets(request).await.expect("nothing is staged");
        found.into_inner().offsets.iter().map(|offset| offset.next_offset).collect()
    }

    async fn add_partitions(&self, topic: &str, partition_count: i32) {
        let request = v1::AddPartitionsRequest { topic: topic.into(), partition_count, ..Default::default() };
        self.admin().add_partitions(request).await.expect("they are added");
    }
}

const LETTERS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_gets_the_first_answer_from_any_broker_after_added_partitions_and_a_failover() {
    let mut brokers = start_three().await;
    brokers[0].create("t", 2).await;
    let request = once("k", "t", &LETTERS);
    let first = brokers[0].once(&request).await.unwrap();
    assert!(!first.is_repeat);

    let answered = first.partitions.iter().zip(&first.offsets).zip(LETTERS);
    let mut answered =
        Vec::from_iter(answered.map(|((partition, offset), value)| (*partition, *offset, value.to_owned())));
    answered.sort();

    brokers[1].add_partitions("t", 7).await;
    brokers.remove(0).stop().await;
    for broker in &brokers {
        let repeat = eventually(async || {
            broker.once(&request).await.map_err(|status| {
                assert_eq!(reason(&status), "NO_LEADER");
                status.to_string()
            })
        })
        .await;
        assert_eq!(
            (&repeat.partitions, &repeat.offsets, repeat.is_repeat),
            (&first.partitions, &first.offsets, true)
        );
    }
    assert_eq!(brokers[0].placed("t").await, answered);
}

#[tokio::test]
async fn attempts_that_run_together_store_their_records_once() {
    let running = start().await;
    running.create("t", 3).await;
    let request = once("k", "t", &LETTERS);

    let answers = join_all((0..20).map(|_| running.once(&request))).await;
    let offsets = Vec::from_iter(answers.into_iter().map(|answer| answer.unwrap().offsets));
    assert!(offsets.iter().all(|other| *other == offsets[0]), "{offsets:?}");
    assert_eq!(running.stored("t").await.len(), LETTERS.len());
}

#[tokio::test]
async fn the_key_of_other_records_is_refused_but_not_that_of_another_topic_or_user() {
    let running = start().await;
    running.create("t", 1).await;
    running.create("u", 1).await;
    running.once(&once("k", "t", &["a"])).await.unwrap();

    for other in [once("k", "t", &["b"]), once("k", "t", &["a", "a"])] {
        let refused = running.once(&other).await.unwrap_err();
        assert_refused(&refused, Code::InvalidArgument, "INVALID_REQUEST");
        assert!(refused.message().contains("used for other records"), "{refused}");
    }
    assert_eq!(running.stored("t").await, ["a"]);
    assert!(!running.once(&once("k", "u", &["a"])).await.unwrap().is_repeat);

    running.enforce().await;
    for (user, offset) in [("ada", 1), ("bob", 2)] {
        running.create_user(user, &["writer"]).await;
        let answer = running.producer().produce_once(of(user, once("k", "t", &["a"]))).await.unwrap();
        assert_eq!(answer.into_inner().offsets, [offset]);
    }
}

#[tokio::test]
async fn a_repeat_may_differ_in_its_delay_and_its_tracing_headers_and_in_no_others() {
    let running = start().await;
    running.create("t", 1).await;
    let is_repeat = async |is_atomic, key: &str, value: &'static str| {
        let headers = vec![v1::Header { key: key.to_owned(), value: Some(value.into()) }];
        if is_atomic {
            let mut request = atomic("atomic", &[("t", "b")]);
            request.writes[0].records[0].headers = headers;
            return running.atomic(&request).await.map(|answer| answer.is_repeat).ok();
        }
        let mut request = once("k", "t", &["a"]);
        request.records[0].headers = headers;
        running.once(&request).await.map(|answer| answer.is_repeat).ok()
    };

    for is_atomic in [false, true] {
        assert_eq!(is_repeat(is_atomic, "mq-deliver-at", "1769860800000").await, Some(false));
        for key in ["mq-deliver-at", "traceparent", "tracestate", "baggage"] {
            assert_eq!(is_repeat(is_atomic, key, "1769860800001").await, Some(true), "{key}");
        }
        assert_eq!(is_repeat(is_atomic, "customer", "second").await, None);
    }
    assert_eq!(running.stored("t").await, ["a", "b"]);
}

#[tokio::test]
async fn a_repeat_is_stored_in_a_new_topic_of_the_same_name() {
    let running = start().await;
    running.create("t", 1).await;
    running.once(&once("k", "t", &["a"])).await.unwrap();

    running.delete("t").await;
    running.create("t", 1).await;
    assert!(!running.once(&once("k", "t", &["a"])).await.unwrap().is_repeat);
    assert_eq!(running.stored("t").await, ["a"]);
}

#[tokio::test]
async fn keyless_records_are_found_again_however_often_the_topic_grows() {
    let running = start().await;
    running.create("t", 1).await;
    let request = |number: usize| v1::ProduceOnceRequest {
        records: vec![record(None, &number.to_string())],
        ..once(&number.to_string(), "t", &[])
    };

    let mut answers = Vec::new();
    for partition_count in [2, 5, 6, 7] {
        for number in answers.len()..answers.len() + 20 {
            let answer = running.once(&request(number)).await.unwrap();
            answers.push(v1::ProduceOnceResponse { is_repeat: !answer.is_repeat, ..answer });
        }
        running.add_partitions("t", partition_count).await;
        for (number, answer) in answers.iter().enumerate() {
            assert_eq!(running.once(&request(number)).await.unwrap(), *answer);
        }
    }
    assert_eq!(running.stored("t").await.len(), answers.len());
    assert!(answers.iter().any(|answer| answer.partitions[0] >= 2), "{answers:?}");
}

#[tokio::test]
async fn bad_input_stores_nothing_and_leaves_its_key_free() {
    let running = start().await;
    let configs = [
        ("max.message.bytes", "2000"),
        ("cleanup.policy", "compact"),
        ("message.timestamp.after.max.ms", "1000"),
    ];
    running.create_with("t", 2, &configs).await;

    let changed = |change: fn(&mut v1::ProduceOnceRequest)| {
        let mut request = once("k", "t", &["a", "b"]);
        request.partitions = vec![0, 1];
        change(&mut request);
        request
    };
    let late = |it: &mut v1::ProduceOnceRequest| {
        it.records[1].timestamp = Some(prost_types::Timestamp { seconds: 1 << 33, nanos: 0 });
    };
    for (request, expected, said) in [
        (changed(|it| it.idempotency_key.clear()), "INVALID_REQUEST", "idempotency_key"),
        (changed(|it| it.idempotency_key = "k".repeat(256)), "INVALID_REQUEST", "256 bytes"),
        (changed(|it| it.topic = "tt".into()), "UNKNOWN_TOPIC", "tt"),
        (changed(|it| it.partitions = vec![0, 2]), "UNKNOWN_PARTITION", "partition 2"),
        (changed(|it| it.partitions = vec![0, -2]), "INVALID_REQUEST", "negative"),
        (changed(|it| it.partitions = vec![0, 1, 1]), "INVALID_REQUEST", "3 for 2 records"),
        (changed(|it| it.records[1].key = None), "INVALID_REQUEST", "compacted"),
        (changed(|it| it.records[1].value = Some(vec![0; 2_000].into())), "BATCH_TOO_LARGE", "2000"),
        (changed(late), "INVALID_REQUEST", "timestamp"),
        (changed(|it| it.compression = 99), "INVALID_REQUEST", "compression"),
        (once("k", "t", &[]), "INVALID_REQUEST", "there are none"),
        (once("k", "t", &[&*"x".repeat(900); 17]), "INVALID_REQUEST", "17 batches"),
    ] {
        let refused = running.once(&request).await.unwrap_err();
        assert_eq!(reason(&refused), expected, "{refused}");
        assert!(refused.message().contains(said), "{refused}");
    }

    assert_eq!(running.stored("t").await, [""; 0]);
    assert!(!running.once(&changed(|_| {})).await.unwrap().is_repeat);
}

#[tokio::test]
async fn records_beyond_one_batch_keep_their_order() {
    let running = start().await;
    running.create_with("t", 1, &[("max.message.bytes", "2000")]).await;
    let large = LETTERS.map(|letter| letter.repeat(400));
    let request = once("k", "t", &large.each_ref().map(String::as_str));

    // The repeats divide the records into other batches.
    for size_bytes in ["3000", "9000", "2000"] {
        assert_eq!(running.once(&request).await.unwrap().offsets, Vec::from_iter(0..8));
        let set = [("max.message.bytes".to_owned(), size_bytes.to_owned())].into();
        let scope = v1::ConfigScope::Topic.into();
        let change = v1::AlterConfigsRequest { scope, name: "t".into(), set, ..Default::default() };
        running.admin().alter_configs(change).await.unwrap();
    }
    assert_eq!(running.stored("t").await, large);
}

#[tokio::test]
async fn a_repeat_stores_what_a_full_queue_has_refused_even_after_partitions_were_added() {
    let running = start().await;
    running.create("t", 2).await;
    let configure = async |length_max: &str| {
        let set = [("length.max".into(), length_max.into()), ("overflow".into(), "refuse".into())].into();
        let request =
            v1::ConfigureQueueRequest { topic: "t".into(), group: "g".into(), set, ..Default::default() };
        v1::queue_service_client::QueueServiceClient::new(running.channel())
            .configure_queue(request)
            .await
            .unwrap();
    };
    configure("20").await;
    running.append("t", 1, &["x"; 10]).await;
    running.producer().produce(crate::running::to_partition("t", 1, &["x"; 10])).await.ok();

    let request = once("k", "t", &LETTERS);
    let refused = running.once(&request).await.unwrap_err();
    assert_refused(&refused, Code::Aborted, "PARTLY_APPENDED");
    assert!(refused.message().contains("1 of 2 batches are stored"), "{refused}");

    running.add_partitions("t", 5).await;
    configure("1000").await;
    let answer = running.once(&request).await.unwrap();
    assert!(answer.is_repeat);

    let mut stored = running.stored("t").await;
    stored.retain(|value| value != "x");
    stored.sort();
    assert_eq!(stored, LETTERS);
}

#[tokio::test]
async fn an_atomic_call_stores_all_or_nothing_and_may_be_repeated() {
    let running = start().await;
    running.create("t", 1).await;
    running.create("u", 1).await;
    let mut request = atomic("k", &[("t", "a"), ("u", "b"), ("t", "c")]);
    request.commit = Some(offset_of_g(7));

    let mut fenced = request.clone();
    fenced.commit.as_mut().unwrap().member_id = "gone".into();
    assert_refused(&running.atomic(&fenced).await.unwrap_err(), Code::FailedPrecondition, "FENCED_EPOCH");
    let mistyped = atomic("k", &[("t", "a"), ("uu", "b")]);
    assert_refused(&running.atomic(&mistyped).await.unwrap_err(), Code::NotFound, "UNKNOWN_TOPIC");
    assert_eq!((running.stored("t").await.len(), running.committed().await.len()), (0, 0));

    // The aborted records and their marker have taken offsets.
    for is_repeat in [false, true] {
        let answer = running.atomic(&request).await.unwrap();
        assert_eq!((answer.offsets, answer.is_repeat), (vec![3, 2, 4], is_repeat));
    }
    assert_eq!(running.stored("t").await, ["a", "c"]);
    assert_eq!(running.stored("u").await, ["b"]);
    assert_eq!(running.committed().await, [7]);

    let listed = running.anonymous().transactions().list_after("", 10, |_| true).await.unwrap();
    assert_eq!(listed, [], "a call keeps no transactional id");
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_atomic_calls_share_markers_and_each_has_its_own_answer_at_any_broker() {
    const COUNT: usize = 200;
    let brokers = start_three().await;
    brokers[0].create("t", 1).await;
    brokers[0].create("u", 1).await;
    let call = |number: usize| {
        let first = format!("{number}a");
        let second = format!("{number}b");
        atomic(&number.to_string(), &[("t", &first), ("u", &first), ("t", &second)])
    };
    let calls = Vec::from_iter((0..COUNT).map(call));
    let last = atomic("last", &[("u", "last")]);
    let send = async |broker: &Connected, call| {
        eventually(async || broker.atomic(call).await.map_err(|status| status.to_string())).await
    };
    let answers = join_all(calls.iter().map(|call| send(&brokers[0], call))).await;

    let stored = async |topic, count| {
        eventually(async || {
            let placed = brokers[1].placed(topic).await;
            require(placed.len() == count, format!("{topic} has {} records", placed.len())).map(|()| placed)
        })
        .await
    };
    let t = stored("t", 2 * COUNT).await;
    let u = stored("u", COUNT).await;
    for (number, answer) in answers.iter().enumerate() {
        let place = |at: usize, letter| (0, answer.offsets[at], format!("{number}{letter}"));
        assert!(t.contains(&place(0, 'a')) && u.contains(&place(1, 'a')) && t.contains(&place(2, 'b')));
    }
    let next_offset = send(&brokers[0], &last).await.offsets[0];
    assert!(next_offset < 2 * COUNT as i64, "each of the calls has its own marker");

    // Repeats and a reused key arrive among new calls.
    let new = Vec::from_iter((COUNT..2 * COUNT).map(call));
    let reused = atomic("0", &[("t", "x"), ("u", "x")]);
    let mixed = join_all(calls.iter().zip(&new).flat_map(<[_; 2]>::from).map(|call| send(&brokers[2], call)));
    let (mixed, refusal) = tokio::join!(mixed, brokers[2].atomic(&reused));
    assert_eq!(refusal.unwrap_err().code(), Code::InvalidArgument);
    for (first, repeat) in answers.iter().zip(mixed.iter().step_by(2)) {
        assert!(repeat.is_repeat && repeat.offsets == first.offsets, "{first:?} {repeat:?}");
    }
    stored("u", 2 * COUNT + 1).await;
}

#[tokio::test]
async fn atomic_calls_share_batches_within_the_size_limit_of_their_topics() {
    const COUNT: i64 = 400;
    let running = start().await;
    running.create_with("t", 1, &[("max.message.bytes", "4096")]).await;
    running.create("u", 1).await;
    let value = "v".repeat(400);
    let call = |number: i64| atomic(&number.to_string(), &[("t", &value), ("u", "")]);
    let calls = Vec::from_iter((0..COUNT).map(call));
    for answer in join_all(calls.iter().map(|call| running.atomic(call))).await {
        answer.unwrap();
    }

    let next_offset = running.atomic(&call(COUNT)).await.unwrap().offsets[1];
    assert!(next_offset < 2 * COUNT, "{COUNT} calls took {next_offset} offsets, so they were stored alone");
}

#[tokio::test]
async fn keyless_records_of_atomic_calls_reach_all_partitions() {
    let running = start().await;
    running.create("t", 16).await;
    // Only the small calls can share a transaction.
    for value in ["small".to_owned(), "large".repeat(2_000)] {
        let mut reached = std::collections::BTreeSet::new();
        let mut number = 0;
        eventually(async || {
            // The partitions are drawn at random, so it takes dozens of calls, and the pauses between attempts grow.
            for _ in 0..16 {
                number += 1;
                let call = atomic(&format!("{} {number}", value.len()), &[("t", &value)]);
                reached.extend(running.atomic(&call).await.unwrap().partitions);
            }
            require(reached.len() == 16, format!("only the partitions {reached:?} have records"))
        })
        .await;
    }
}

#[tokio::test]
async fn an_atomic_call_that_its_client_cancels_holds_no_reader_back() {
    let running = start().await;
    running.create("t", 1).await;
    running.atomic(&atomic("first", &[("t", "a")])).await.unwrap();

    for number in 0..40 {
        let request = atomic(&number.to_string(), &[("t", "a")]);
        drop(tokio::time::timeout(Duration::from_micros(number * 250), running.atomic(&request)).await);
    }

    // The timeout of a transaction would take 10 s.
    running.append("t", 0, &["last"]).await;
    let is_readable = eventually(async || {
        require(running.stored("t").await.iter().any(|value| value == "last"), "the last record is held back")
    });
    tokio::time::timeout(Duration::from_secs(8), is_readable).await.expect("no transaction is left open");
}

fn with_key<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("idempotency-key", tonic::metadata::MetadataValue::from_static("\"k\""));
    request
}

#[tokio::test]
async fn produce_with_a_key_answers_as_without_one_and_stores_once() {
    let running = start().await;
    let records = Vec::from_iter(["a", "b", "c", "d", "e"].map(|key| crate::running::record(Some(key), key)));
    let to = |topic: &str| v1::ProduceRequest {
        topic: topic.into(),
        records: records.clone(),
        ..Default::default()
    };
    running.create("t", 3).await;
    let topic_id = running.create("u", 3).await.topic_id;
    let mut expected = running.producer().produce(to("t")).await.unwrap().into_inner().partitions;
    assert!(expected.len() > 1);

    for is_repeat in [false, true] {
        for produced in &mut expected {
            let named = produced.topic_partition.as_mut().unwrap();
            named.topic = "u".into();
            named.topic_id = topic_id.clone();
            produced.duplicate = is_repeat;
        }
        let response = running.producer().produce(with_key(to("u"))).await.unwrap();
        assert_eq!(response.metadata().get("idempotent-replayed").unwrap(), is_repeat.to_string().as_str());
        assert_eq!(response.into_inner().partitions, expected);
    }

    for (request, refusal) in [
        (v1::ProduceRequest { records: vec![record(Some("a"), "other")], ..to("u") }, "INVALID_REQUEST"),
        (v1::ProduceRequest { topic_id, ..to("t") }, "TOPIC_ID_MISMATCH"),
        (
            v1::ProduceRequest { partition: Some(0), expected_next_offset: Some(99), ..to("u") },
            "UNEXPECTED_NEXT_OFFSET",
        ),
    ] {
        assert_eq!(reason(&running.producer().produce(with_key(request)).await.unwrap_err()), refusal);
    }
}

#[tokio::test]
async fn a_key_in_the_header_counts_or_is_refused() {
    let running = start().await;
    running.create("t", 1).await;

    running.producer().produce_once(with_key(once("", "t", &["a"]))).await.unwrap();
    assert!(running.once(&once("k", "t", &["a"])).await.unwrap().is_repeat);

    let other_key = running.producer().produce_once(with_key(once("other", "t", &["a"]))).await;
    assert_eq!(reason(&other_key.unwrap_err()), "INVALID_REQUEST");
    assert_eq!(running.stored("t").await, ["a"]);
}

#[tokio::test]
async fn produce_refuses_an_invalid_key_unless_something_else_prevents_duplicates() {
    let running = start().await;
    running.create("t", 1).await;
    let produce = async |keys: &[&str], expected_next_offset| {
        let plain = crate::running::to_partition("t", 0, &["a"]);
        let mut request = tonic::Request::new(v1::ProduceRequest { expected_next_offset, ..plain });
        for key in keys {
            request.metadata_mut().append("idempotency-key", key.parse().unwrap());
        }
        running.producer().produce(request).await
    };

    let too_long = "k".repeat(256);
    for (offset, keys) in (0..).zip([&[too_long.as_str()][..], &["one", "two"], &[""]]) {
        assert_eq!(reason(&produce(keys, None).await.unwrap_err()), "INVALID_REQUEST", "{keys:?}");
        produce(keys, Some(offset)).await.unwrap();
    }
    assert_eq!(running.stored("t").await.len(), 3);
}

#[tokio::test]
async fn a_key_that_cannot_take_effect_is_refused_unless_something_else_prevents_duplicates() {
    let running = start().await;
    running.create("t", 1).await;
    let initialized = running.producer().init_producer(v1::InitProducerRequest::default()).await;
    let id = initialized.unwrap().into_inner().producer_id;
    let plain = crate::running::to_partition("t", 0, &["a"]);
    let led = v1::ProduceRequest { leader_id: 1, ..plain.clone() };
    let encoded = |producer| {
        let mut builder = BatchBuilder::new();
        builder.push(&NewRecord { value: Some(b"a"), ..NewRecord::default() }).expect("it fits");
        let kafka_batch = builder.finish_as(producer, Compression::None).to_bytes();
        v1::ProduceRequest { kafka_batch, records: Vec::new(), ..plain.clone() }
    };
    let producer = Some(v1::ProducerIdentity { producer_id: id, producer_epoch: 0, base_sequence: 1 });
    let unprotected = [led.clone(), encoded(None)];
    let protected = [
        encoded(Some(ProducerIdentity { id, epoch: 0, base_sequence: 0 })),
        v1::ProduceRequest { producer, ..led },
    ];

    for request in unprotected.clone() {
        let refusal = running.producer().produce(with_key(request)).await.unwrap_err();
        assert!(refusal.message().contains("Idempotency-Key"), "{refusal}");
    }
    for request in protected.clone() {
        running.producer().produce(with_key(request)).await.unwrap();
    }

    let requests = [plain.clone()].into_iter().chain(unprotected).chain(protected);
    let requests =
        requests.map(|request| v1::ProduceStreamRequest { correlation_id: 0, request: Some(request) });
    let stream = running.producer().produce_stream(with_key(tokio_stream::iter(requests))).await;
    let mut responses = stream.unwrap().into_inner();
    for is_refused in [true, true, true, false, false] {
        let error = within(responses.message()).await.unwrap().expect("each request is answered").error;
        assert_eq!(error.map(|error| error.message.contains("Idempotency-Key")), is_refused.then_some(true));
    }
    assert_eq!(running.stored("t").await, ["a", "a"]);
}
