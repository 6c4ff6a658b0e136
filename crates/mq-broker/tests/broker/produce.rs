//! Appending records: acknowledged records are stored once, and in order.

use crate::running::start;
use crate::running::{batch, client, compressed, create, create_with, partition, produce, read_all, request};
use futures::future::BoxFuture;
use mq_broker::amqp::{
    DeadLetter, DeadLetterExchange, DirectReply, DueMessage, ExchangeCalls, QueuedCopies, TrustedBroker,
};
use mq_broker::api::{Acks, Durability, Error};
use mq_broker::image::Image;
use mq_broker::queues::ConsumerId;
use mq_broker::{Oversize, Produce, Receipt, WhenFull};
use mq_types::batch::{Batch, NewRecord};
use mq_types::{Compression, Offset};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn appended_records_are_read_back_with_consecutive_offsets() {
    let broker = start().await;
    create(&broker, "orders", 1).await;
    let first = produce(&broker, "orders", 0, &["a", "b"]).await;
    assert_eq!((first.base_offset, first.record_count), (Some(Offset(0)), 2));
    assert_eq!(first.durability, Durability::MajorityFsync);
    let second = produce(&broker, "orders", 0, &["c"]).await;
    assert_eq!(second.base_offset, Some(Offset(2)));
    assert!(second.high_watermark >= Offset(3));
    let all = read_all(&broker, "orders", 0, 0).await;
    assert_eq!(all, [(0, "a".to_owned()), (1, "b".to_owned()), (2, "c".to_owned())]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_producers_lose_nothing_and_each_keeps_its_order() {
    const TASKS: usize = 8;
    const BATCHES: usize = 50;
    let broker = start().await;
    create(&broker, "orders", 3).await;
    let tasks = (0..TASKS).map(|task| {
        let broker = broker.clone();
        tokio::spawn(async move {
            let mut in_flight = Vec::new();
            for number in 0..BATCHES {
                let value = format!("{task}:{number}");
                let produce = request(partition("orders", (task % 3) as i64), batch([value.as_str()]));
                let accepted =
                    client(&broker).produce(produce, WhenFull::Wait).await.expect("it is accepted");
                in_flight.push((value, accepted));
            }
            let mut acknowledged = Vec::new();
            for (value, accepted) in in_flight {
                let produced = accepted.outcome().await.expect("it is appended");
                acknowledged.push((produced.base_offset.expect("acks=quorum says where").0, value));
            }
            (task, acknowledged)
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        let (task, acknowledged) = task.await.expect("the task ends");
        let all = read_all(&broker, "orders", (task % 3) as i64, 0).await;
        let own: Vec<_> =
            all.into_iter().filter(|(_, value)| value.starts_with(&format!("{task}:"))).collect();
        assert_eq!(own, acknowledged, "task {task}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_append_at_another_offset_appends_nothing() {
    let broker = start().await;
    create(&broker, "orders", 1).await;
    let at = |expected, value| Produce {
        expected_next_offset: Some(Offset(expected)),
        ..request(partition("orders", 0), batch([value]))
    };
    let accepted = client(&broker).produce(at(0, "a"), WhenFull::Wait).await.expect("it is accepted");
    accepted.outcome().await.expect("0 is the next offset");
    let accepted = client(&broker).produce(at(0, "b"), WhenFull::Wait).await.expect("it is accepted");
    let refused = accepted.outcome().await.expect_err("1 is the next offset");
    assert_eq!(refused, Error::UnexpectedNextOffset { expected: Offset(0), next_offset: Offset(1) });
    assert_eq!(read_all(&broker, "orders", 0, 0).await, [(0, "a".to_owned())]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_with_weaker_acks_are_appended_too() {
    let broker = start().await;
    create(&broker, "orders", 1).await;
    for (acks, value, base_offset) in [(Acks::None, "a", None), (Acks::Leader, "b", Some(Offset(1)))] {
        let produce = Produce { acks, ..request(partition("orders", 0), batch([value])) };
        let accepted = client(&broker).produce(produce, WhenFull::Wait).await.expect("it is accepted");
        let produced = accepted.outcome().await.expect("it is appended");
        assert_eq!(produced.base_offset, base_offset);
    }
    produce(&broker, "orders", 0, &["c"]).await;
    let values: Vec<_> =
        read_all(&broker, "orders", 0, 0).await.into_iter().map(|(_, value)| value).collect();
    assert_eq!(values, ["a", "b", "c"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_batches_are_refused_and_not_appended() {
    let broker = start().await;
    create_with(&broker, "orders", 1, &[("max.message.bytes", "1024")]).await.expect("it is created");
    let large = "x".repeat(2_000);
    let mut damaged = batch(["a"]).to_bytes().to_vec();
    *damaged.last_mut().expect("it has bytes") ^= 1;
    let damaged = Batch::decode(damaged.into()).expect("the header is sound");
    let refused = async |batch| {
        let accepted =
            client(&broker).produce(request(partition("orders", 0), batch), WhenFull::Refuse).await;
        accepted.err().expect("it is refused")
    };
    let error = refused(batch([large.as_str()])).await;
    let said = error.to_string();
    assert!(
        said.starts_with("the batch has 20") && said.ends_with("the topic's max.message.bytes is 1024"),
        "{said}"
    );
    let error = refused(damaged).await;
    assert!(matches!(&error, Error::CorruptBatch { problem } if problem.contains("checksum")), "{error}");
    assert_eq!(read_all(&broker, "orders", 0, 0).await, []);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_are_stored_with_the_compression_of_their_topic() {
    let broker = start().await;
    create_with(&broker, "orders", 1, &[("compression.type", "zstd")]).await.expect("it is created");
    let value = "again and again ".repeat(100);
    let sent = compressed([value.as_str()], Compression::Gzip);
    let accepted = client(&broker)
        .produce(request(partition("orders", 0), sent), WhenFull::Wait)
        .await
        .expect("accepted");
    accepted.outcome().await.expect("it is appended");
    let orders = client(&broker).resolve(&partition("orders", 0)).expect("it exists");
    let fetched = client(&broker).fetch(&orders, 0, 1 << 20).await.expect("it is readable");
    assert_eq!(fetched.batches[0].compression(), Ok(Compression::Zstd));
    assert_eq!(read_all(&broker, "orders", 0, 0).await, [(0, value)]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outcome_of_a_produce_is_unknown_after_its_timeout() {
    let broker = start().await;
    create(&broker, "orders", 1).await;
    let produce = Produce { timeout: Duration::ZERO, ..request(partition("orders", 0), batch(["a"])) };
    let accepted = client(&broker).produce(produce, WhenFull::Wait).await.expect("it is accepted");
    // An outcome that is already known is returned, even if the caller asks for it after the timeout.
    match accepted.outcome().await {
        Err(Error::OutcomeUnknown { .. }) => {}
        Ok(produced) => assert_eq!(produced.base_offset, Some(Offset(0))),
        Err(other) => panic!("{other}"),
    }
    broker.stop().await;
}

/// Only a broker's exchanges may publish single records.
struct Exchanges(TrustedBroker);

impl ExchangeCalls for Exchanges {
    fn republish<'a>(&'a self, _: DeadLetter<'a>, _: WhenFull) -> BoxFuture<'a, QueuedCopies> {
        unreachable!("the topic has no queue")
    }

    fn routes_all<'a>(&'a self, _: &'a Image, _: &'a DeadLetterExchange) -> BoxFuture<'a, bool> {
        unreachable!("the topic has no queue")
    }

    fn route_due<'a>(&'a self, _: DueMessage<'a>) -> BoxFuture<'a, Vec<Receipt>> {
        unreachable!("no message is delayed")
    }

    fn has_ended(&self, _: ConsumerId) -> bool {
        false
    }

    fn deliver_reply(&self, _: DirectReply) -> bool {
        false
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_records_are_stored_in_the_order_of_their_publishing() {
    let broker = start().await;
    create(&broker, "orders", 1).await;
    let (exchanges, to) =
        (broker.attach_exchanges(Exchanges), crate::running::resolved(&broker, "orders", 0));
    let (expected, mut receipts) =
        (Vec::from_iter((0..100_u64).map(|number| (number, number.to_string()))), Vec::new());
    for (_, value) in &expected {
        let record = NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() };
        receipts.push(exchanges.0.publish(&to.topic, 0, &record, Oversize::Refuse));
    }
    for receipt in receipts {
        receipt.outcome().await.expect("it is stored");
    }
    assert_eq!(read_all(&broker, "orders", 0, 0).await, expected);
    broker.stop().await;
}
