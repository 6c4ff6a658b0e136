//! `mqctl mirror --verify`.

use mq_types::{
    Compression, Offset, Term,
    batch::{BatchBuilder, NewRecord},
};

use crate::{
    broker::broker_after,
    kafka::{Kafka, State, batch},
};

#[tokio::test(flavor = "multi_thread")]
async fn verification_finds_each_kind_of_difference() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let batches = vec![batch(0, "ab"), batch(3, "d")];
    let kafka = Kafka::start(State { batches, ..State::default() }).await;
    assert!(mqctl.fails(1, &kafka.mirror("--verify")).await.contains("no such topic"));
    mqctl.ok(&kafka.mirror("")).await;

    for (first, last, expected) in [
        ("aX", "d", "offset 1 differ"),
        ("abc", "d", "only Kafka has a record at offset 2"),
        ("a", "d", "only mq has a record at offset 1"),
        ("ab", "def", "lacks the last 2 offsets"),
    ] {
        kafka.state().batches = vec![batch(0, first), batch(3, last)];
        let error = mqctl.fails(1, &kafka.mirror("--verify")).await;
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn verification_of_a_compacted_topic_compares_the_newest_values() {
    let keyed = |(offset, key): (u64, &str)| {
        let mut builder = BatchBuilder::new();
        builder
            .push(&NewRecord { key: Some(key.as_bytes()), value: Some(b"v"), ..Default::default() })
            .unwrap();
        let mut batch = builder.finish(Compression::None);
        batch.stamp(Offset(offset), Term(1));
        batch
    };
    let (mqctl, _broker) = broker_after(&[]).await;
    let batches = (0..).zip(["a", "b", "a"]).map(keyed).collect();
    let kafka =
        Kafka::start(State { batches, configs: vec![("cleanup.policy", "compact")], ..State::default() })
            .await;
    mqctl.ok(&kafka.mirror("")).await;

    kafka.state().batches.remove(0);
    mqctl.ok(&kafka.mirror("--verify")).await;
    kafka.state().batches.remove(0);
    assert!(
        mqctl
            .fails(1, &kafka.mirror("--verify"))
            .await
            .contains("offset 1 has the newest value of its key only in mq")
    );
}
