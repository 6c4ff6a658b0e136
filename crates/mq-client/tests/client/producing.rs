//! What a producer reports for each record when requests succeed, fail, or have no response.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicI64, AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures::FutureExt;
use mq_client::{
    Ack, BatchBuilder, ClientError, NewRecord, Options, ProducerOptions, ProducerRecord,
    v1::{
        Acks, Compression, Durability, ErrorReason, Header, ItemError, Partition, ProduceResponse,
        ProduceStreamRequest, ProduceStreamResponse, ProducedPartition, Topic,
    },
};
use mq_testkit::{eventually, require};
use tonic::Status;

use crate::peer::{self, Peer, run};

/// The response that the records were appended from this offset on.
fn appended(request: &ProduceStreamRequest, base_offset: i64) -> ProduceStreamResponse {
    let records = &request.request.as_ref().expect("every message has a request").records;
    let produced = ProducedPartition {
        base_offset,
        record_count: i32::try_from(records.len()).expect("few"),
        durability: Durability::MajorityFsync.into(),
        ..Default::default()
    };
    ProduceStreamResponse {
        correlation_id: request.correlation_id,
        response: Some(ProduceResponse { partitions: vec![produced] }),
        ..Default::default()
    }
}

fn refused(request: &ProduceStreamRequest, reason: ErrorReason, retriable: bool) -> ProduceStreamResponse {
    let error =
        ItemError { reason: reason.into(), message: "refused".to_owned(), retriable, ..Default::default() };
    ProduceStreamResponse { correlation_id: request.correlation_id, error: Some(error), ..Default::default() }
}

/// Options with which batches are only sent when they are full or flushed.
fn patient() -> ProducerOptions {
    ProducerOptions { linger: Duration::from_secs(3600), ..ProducerOptions::default() }
}

#[test]
fn records_sent_together_share_a_batch_and_get_offsets_in_order() {
    run(async {
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&requests);
        let peer = Peer::new().on_produce(move |request| {
            counted.fetch_add(1, Ordering::SeqCst);
            Ok(appended(&request, 100))
        });
        let producer = peer.connect().await.producer("t", patient()).await.expect("the topic is there");
        let mut deliveries = Vec::new();
        for value in ["a", "b", "c"] {
            deliveries.push(producer.send(ProducerRecord::value(value)).await);
        }
        producer.flush().await.expect("no failure is left");
        for (delivery, offset) in deliveries.into_iter().zip(100..) {
            let ack = delivery.await.expect("it was appended");
            assert_eq!(ack, Ack { partition: 0, offset, durability: Durability::MajorityFsync });
        }
        assert_eq!(requests.load(Ordering::SeqCst), 1);
    });
}

#[test]
fn a_batch_with_a_retriable_error_is_sent_again() {
    run(async {
        let mut requests = 0;
        let peer = Peer::new().on_produce(move |request| {
            requests += 1;
            Ok(if requests < 3 {
                refused(&request, ErrorReason::NoLeader, true)
            } else {
                appended(&request, 7)
            })
        });
        let producer =
            peer.connect().await.producer("t", ProducerOptions::default()).await.expect("the topic is there");
        let ack =
            producer.send(ProducerRecord::value("a")).await.await.expect("the third time it is appended");
        assert_eq!(ack.offset, 7);
    });
}

#[test]
fn after_the_delivery_timeout_a_rejected_batch_is_certainly_not_appended() {
    run(async {
        let peer = Peer::new().on_produce(|request| Ok(refused(&request, ErrorReason::NoLeader, true)));
        let options =
            ProducerOptions { delivery_timeout: Duration::from_millis(200), ..ProducerOptions::default() };
        let producer = peer.connect().await.producer("t", options).await.expect("the topic is there");
        let error =
            producer.send(ProducerRecord::value("a")).await.await.expect_err("it is refused for ever");
        let ClientError::DeliveryTimedOut { last: Some(last), .. } = &error else { panic!("{error}") };
        assert_eq!(last.reason(), ErrorReason::NoLeader);
        assert!(!error.outcome_unknown());
    });
}

#[test]
fn a_batch_with_a_permanent_error_fails_at_once_and_the_next_one_is_sent() {
    run(async {
        let mut requests = 0;
        let peer = Peer::new().on_produce(move |request| {
            requests += 1;
            Ok(if requests == 1 {
                refused(&request, ErrorReason::BatchTooLarge, false)
            } else {
                appended(&request, 0)
            })
        });
        let producer =
            peer.connect().await.producer("t", ProducerOptions::default()).await.expect("the topic is there");
        let error =
            producer.send(ProducerRecord::value("a")).await.await.expect_err("the first one is refused");
        assert_eq!(error.reason(), ErrorReason::BatchTooLarge);
        producer.send(ProducerRecord::value("b")).await.await.expect("the second one is appended");
    });
}

/// The status of a broken stream may be retriable. This only means that a new stream can be opened: the batches in
/// flight may have been appended all the same.
#[test]
fn without_idempotence_batches_on_a_broken_stream_have_an_unknown_outcome_and_are_never_sent_again() {
    run(async {
        let values = Arc::new(std::sync::Mutex::new(Vec::new()));
        let seen = Arc::clone(&values);
        let peer = Peer::new().on_produce(move |request| {
            let value = request
                .request
                .as_ref()
                .and_then(|request| request.records[0].value.clone())
                .expect("a value");
            seen.lock().unwrap().push(value.clone());
            if value == "good" {
                return Ok(appended(&request, 0));
            }
            let mut status = Status::unavailable("going away");
            status.metadata_mut().insert("mq-reason", "OVERLOADED".parse().expect("ASCII"));
            status.metadata_mut().insert("mq-retriable", "true".parse().expect("ASCII"));
            Err(status)
        });
        let options = ProducerOptions { idempotent: false, ..ProducerOptions::default() };
        let producer = peer.connect().await.producer("t", options).await.expect("the topic is there");
        producer.send(ProducerRecord::value("good")).await.await.expect("the stream is up");
        let error = producer.send(ProducerRecord::value("bad")).await.await.expect_err("the stream breaks");
        assert!(error.outcome_unknown() && !error.retriable(), "{error}");
        producer.send(ProducerRecord::value("good")).await.await.expect("a new stream is opened");
        producer.close().await.expect("no failure is left");
        assert_eq!(*values.lock().unwrap(), ["good", "bad", "good"]);
    });
}

#[test]
fn the_offset_of_a_record_without_an_ack_is_unknown() {
    run(async {
        let peer = Peer::new().on_produce(|request| Ok(appended(&request, -1)));
        let producer = peer.connect().await.producer("t", patient()).await.expect("the topic is there");
        let (first, second) = (
            producer.send(ProducerRecord::value("a")).await,
            producer.send(ProducerRecord::value("b")).await,
        );
        producer.flush().await.expect("no failure is left");
        assert_eq!(first.await.expect("it was accepted").offset, -1);
        assert_eq!(second.await.expect("it was accepted").offset, -1);
    });
}

#[test]
fn full_batches_are_sent_without_lingering_and_in_order() {
    run(async {
        let next_offset = Arc::new(AtomicI64::new(0));
        let offsets = Arc::clone(&next_offset);
        let peer = Peer::new().on_produce(move |request| {
            let count = request.request.as_ref().map_or(0, |request| request.records.len());
            Ok(appended(&request, offsets.fetch_add(count as i64, Ordering::SeqCst)))
        });
        let options = ProducerOptions { batch_bytes_max: 1_000, buffer_bytes_max: 10_000, ..patient() };
        let producer = peer.connect().await.producer("t", options).await.expect("the topic is there");
        let mut deliveries = Vec::new();
        for number in 0..500_i64 {
            deliveries.push(producer.send(ProducerRecord::value(number.to_string())).await);
        }
        producer.close().await.expect("no failure is left");
        for (delivery, offset) in deliveries.into_iter().zip(0..) {
            assert_eq!(delivery.await.expect("it was appended").offset, offset);
        }
    });
}

#[test]
fn a_record_over_the_topics_limit_is_not_sent_and_batches_are_within_the_limit() {
    run(async {
        let sent = Arc::new(Mutex::new(Vec::<usize>::new()));
        let seen = Arc::clone(&sent);
        let peer = Peer::new().on_produce(move |request| {
            let records = &request.request.as_ref().expect("every message has a request").records;
            let bytes = records.iter().map(|record| record.value.as_deref().map_or(0, <[u8]>::len)).sum();
            seen.lock().expect("no panic while it is held").push(bytes);
            Ok(appended(&request, 0))
        });
        let peer = Peer { message_bytes_max: Some(1_000), ..peer };
        let producer = peer.connect().await.producer("t", patient()).await.expect("the topic is there");
        let mut deliveries = Vec::new();
        for size_bytes in [600, 1_001, 600] {
            deliveries.push(producer.send(ProducerRecord::value(vec![b'x'; size_bytes])).await);
        }
        assert_eq!(producer.flush().await.expect_err("one is refused").name(), "RECORD_TOO_LARGE");
        let mut outcomes = Vec::new();
        for delivery in deliveries {
            outcomes.push(delivery.await);
        }
        let [Ok(_), Err(error), Ok(_)] = &outcomes[..] else { panic!("{outcomes:?}") };
        assert!(
            matches!(error, ClientError::RecordTooLarge { size_bytes: 1_001, max_bytes: 1_000 }),
            "{error:?}"
        );
        assert!(!error.outcome_unknown() && !error.retriable());
        let sent = sent.lock().expect("no panic while it is held").clone();
        assert_eq!(sent, [600, 600], "the values of each batch, in bytes");
    });
}

#[test]
fn records_are_sent_unchanged_with_the_id_of_the_topic() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        let peer = peer.on_describe(|request| {
            let name = request.get_ref().topic.clone();
            Ok(Topic { name, topic_id: vec![7; 16].into(), partition_count: 2, ..Default::default() })
        });
        let options = ProducerOptions { acks: Acks::Leader, compression: Compression::Zstd, ..patient() };
        let producer = peer.connect().await.producer("t", options).await.expect("the topic is there");
        let header = |key: &str, value| Header { key: key.to_owned(), value };
        let records = [
            ProducerRecord { partition: Some(1), timestamp_ms: Some(-1), ..ProducerRecord::default() },
            ProducerRecord {
                partition: Some(1),
                timestamp_ms: Some(1_700_000_000_001),
                headers: vec![header("a", None), header("a", Some("b".into()))],
                ..ProducerRecord::value("").with_key("k")
            },
            ProducerRecord {
                partition: Some(1),
                timestamp_ms: Some(0),
                ..ProducerRecord::value(vec![b'x'; 3_000])
            },
        ];
        for record in &records {
            drop(producer.send(record.clone()).await);
        }
        let request = tokio::select! {
            request = async { calls.recv().await.expect("a stream").next().await } => request,
            _ = producer.flush() => panic!("nothing was answered"),
        };
        let request = request.request.expect("every message has a request");
        assert_eq!((request.topic.as_str(), &request.topic_id[..]), ("t", &[7; 16][..]));
        assert_eq!((request.partition, request.acks()), (Some(1), Acks::Leader));
        assert_eq!(request.timeout_ms, 30_000);
        assert!(request.kafka_batch.len() < 1_000, "{} bytes, compressed", request.kafka_batch.len());
        let arrived = peer::records(&request.kafka_batch);
        assert_eq!(arrived.len(), records.len());
        for (arrived, sent) in arrived.iter().zip(&records) {
            assert_eq!((&arrived.key, &arrived.value), (&sent.key, &sent.value));
            assert_eq!(arrived.headers, sent.headers);
            let time = arrived.timestamp.expect("every record has one");
            assert_eq!(Some(time.seconds * 1_000 + i64::from(time.nanos) / 1_000_000), sent.timestamp_ms);
        }
    });
}

#[test]
fn batches_of_the_caller_are_stored_in_order_with_single_records() {
    run(async {
        let next_offset = Arc::new(AtomicI64::new(0));
        let values = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&values);
        let peer = Peer::new().on_produce(move |request| {
            let records = &request.request.as_ref().expect("every message has a request").records;
            let count = i64::try_from(records.len()).expect("few");
            seen.lock().unwrap().extend(records.iter().filter_map(|record| record.value.clone()));
            Ok(appended(&request, next_offset.fetch_add(count, Ordering::SeqCst)))
        });
        let producer = peer.connect().await.producer("t", patient()).await.expect("the topic is there");
        let first = producer.send(ProducerRecord::value("1")).await;
        let mut batch = BatchBuilder::new();
        for value in ["2", "3"] {
            batch
                .push(&NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() })
                .expect("it is small");
        }
        let batch = producer.send_batch(0, batch).await;
        let last = producer.send(ProducerRecord::value("4")).await;
        producer.flush().await.expect("no failure is left");
        let ack = batch.await.expect("it was appended");
        assert_eq!((ack.base_offset, ack.record_count, ack.partition), (1, 2, 0));
        assert_eq!(first.await.expect("it was appended").offset, 0);
        assert_eq!(last.await.expect("it was appended").offset, 3);
        assert_eq!(*values.lock().unwrap(), ["1", "2", "3", "4"]);
    });
}

#[test]
fn a_batch_over_the_topics_limit_is_not_sent() {
    run(async {
        let peer = Peer::new().on_produce(|_| panic!("nothing is sent"));
        let peer = Peer { message_bytes_max: Some(1_000), ..peer };
        let producer = peer.connect().await.producer("t", patient()).await.expect("the topic is there");
        let mut batch = BatchBuilder::new();
        batch.push(&NewRecord { value: Some(&[0; 1_000]), ..NewRecord::default() }).expect("it is small");
        let size_bytes = batch.size_bytes();
        let error = producer.send_batch(0, batch).await.await.expect_err("it is too large");
        let told = matches!(error, ClientError::BatchTooLarge { size_bytes: told, max_bytes: 1_000 } if told == size_bytes);
        assert!(told, "{error}");
    });
}

/// A broker that appends every batch at offset 0, so that the offset of a record is its index in its batch.
fn appending() -> Peer {
    Peer::new().on_produce(|request| Ok(appended(&request, 0)))
}

/// A record whose key, value and three headers have 22 bytes.
fn with_headers() -> ProducerRecord {
    let headers = vec![Header { key: "id".to_owned(), value: Some("abc".into()) }; 3];
    ProducerRecord { headers, ..ProducerRecord::value("value").with_key("ky") }
}

#[test]
fn records_linger_again_after_a_flush() {
    run(async {
        let producer =
            appending().connect().await.producer("t", patient()).await.expect("the topic is there");
        producer.flush().await.expect("no failure is left");
        drop(producer.send(ProducerRecord::value("a")).await);
        // The batch of another partition shows that the producer had time to send a.
        let mut other = BatchBuilder::new();
        other.push(&NewRecord::default()).expect("it is small");
        producer.send_batch(1, other).await.await.expect("it was appended");
        let b = producer.send(ProducerRecord::value("b")).await;
        producer.flush().await.expect("no failure is left");
        assert_eq!(b.await.expect("it was appended").offset, 1, "it shares a batch with a");
    });
}

#[test]
fn every_record_has_its_outcome_when_close_returns() {
    run(async {
        let producer =
            appending().connect().await.producer("t", patient()).await.expect("the topic is there");
        let delivery = producer.send(ProducerRecord::value("a")).await;
        producer.close().await.expect("no failure is left");
        delivery.into_future().now_or_never().expect("it has its outcome").expect("it was appended");
    });
}

#[test]
fn send_waits_while_the_buffer_is_full() {
    run(async {
        let client = appending().connect().await;
        // With its overhead, each record counts as 88 bytes.
        for (buffer_bytes_max, expected) in [(10, 1), (175, 1), (176, 2)] {
            let options = ProducerOptions { buffer_bytes_max, ..patient() };
            let producer = client.producer("t", options).await.expect("the topic is there");
            for round in 0..2 {
                let taken = (0..5).filter_map(|_| producer.send(with_headers()).now_or_never()).count();
                assert_eq!(taken, expected, "round {round} with {buffer_bytes_max} bytes");
                producer.flush().await.expect("no failure is left");
            }
        }
    });
}

#[test]
fn a_record_that_is_too_large_is_told_its_size_and_the_limit() {
    run(async {
        const GIB: usize = 1 << 30;
        let peer = Peer { message_bytes_max: Some(21), ..Peer::new() };
        let producer = peer.connect().await.producer("t", patient()).await.expect("the topic is there");
        let zeros = bytes::Bytes::from(vec![0; GIB + 1]); // never touched, so they take no memory
        for (record, expected) in [
            (with_headers(), (22, 21)),
            (ProducerRecord::value(zeros.slice(..GIB)), (GIB, 21)),
            (ProducerRecord::value(zeros), (GIB + 1, GIB)),
        ] {
            let error = producer.send(record).await.await.expect_err("it is too large");
            let ClientError::RecordTooLarge { size_bytes, max_bytes } = error else { panic!("{error}") };
            assert_eq!((size_bytes, max_bytes), expected);
        }
    });
}

#[test]
fn a_record_without_a_timestamp_gets_the_time_of_the_clock() {
    run(async {
        let (peer, mut calls) = Peer::with_produce_calls();
        let producer =
            peer.connect().await.producer("t", ProducerOptions::default()).await.expect("the topic is there");
        let before = SystemTime::now() - Duration::from_millis(1); // timestamps are rounded down
        drop(producer.send(ProducerRecord::value("a")).await);
        let request = calls.recv().await.expect("a stream").next().await.request.unwrap();
        let time = SystemTime::try_from(peer::records(&request.kafka_batch)[0].timestamp.unwrap()).unwrap();
        assert!((before..=SystemTime::now()).contains(&time), "{time:?}");
    });
}

#[test]
fn each_error_that_suggests_a_changed_topic_refreshes_the_metadata() {
    run(async {
        use ErrorReason::{BatchTooLarge, TopicIdMismatch, UnknownTopic};
        let mut reasons = [UnknownTopic, TopicIdMismatch, BatchTooLarge].into_iter();
        let mut counts = 1..;
        let peer = Peer::new()
            .on_produce(move |request| Ok(refused(&request, reasons.next().unwrap(), false)))
            .on_describe(move |_| {
                // A record for a partition without a leader would cause one more refresh.
                let partitions =
                    (0..4).map(|id| Partition { id, leader_id: 1, ..Default::default() }).collect();
                Ok(Topic { partition_count: counts.next().unwrap(), partitions, ..Default::default() })
            });
        // A late response would cause one more refresh too.
        let hour = Duration::from_secs(3600);
        let options =
            Options { metadata_refresh_interval: hour, silence_timeout: hour, ..Options::default() };
        let client = peer.connect_with(options).await;
        let producer = client.producer("t", ProducerOptions::default()).await.expect("the topic is there");
        for partition_count in 2..=4 {
            producer.send(ProducerRecord::value("a")).await.await.expect_err("it is refused");
            eventually(async || {
                require(producer.partition_count() == partition_count, "the new partition is unknown")
            })
            .await;
        }
    });
}

#[test]
fn a_real_broker_that_stops_under_load_leaves_no_outcome_unknown() {
    run(async {
        let running = crate::broker::start().await;
        running.create(1).await;
        let options =
            ProducerOptions { delivery_timeout: Duration::from_secs(2), ..ProducerOptions::default() };
        let producer = running.client.producer("t", options).await.expect("the topic is there");
        let mut deliveries = Vec::new();
        for _ in 0..120 {
            deliveries.push(producer.send(ProducerRecord::value(vec![0; 256 << 10])).await);
        }
        // On a slow disk, a record can time out while the broker runs, and the next one takes its offset.
        let mut offsets = 0..;
        for (index, delivery) in deliveries.into_iter().enumerate() {
            match delivery.await {
                Ok(ack) => assert_eq!(Some(ack.offset), offsets.next()),
                Err(error) => assert_eq!(error.name(), "DELIVERY_TIMED_OUT", "{error}"),
            }
            if index == 3 {
                running.server.broker.stop(Duration::from_secs(30)).await.expect("it stops");
            }
        }
    });
}

#[test]
fn a_batch_is_sent_again_if_the_broker_does_not_know_its_partition_yet() {
    run(async {
        let mut reasons = [ErrorReason::UnknownPartition, ErrorReason::BatchTooLarge].into_iter();
        let peer =
            Peer::new().on_produce(move |request| Ok(refused(&request, reasons.next().unwrap(), false)));
        let producer =
            peer.connect().await.producer("t", ProducerOptions::default()).await.expect("the topic is there");
        let error = producer.send(ProducerRecord::value("a")).await.await.expect_err("it is refused");
        assert_eq!(error.name(), "BATCH_TOO_LARGE");
    });
}
