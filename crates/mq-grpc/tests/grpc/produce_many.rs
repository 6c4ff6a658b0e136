//! ProduceMany: each batch and each call has its own outcome.

use crate::keyed::{atomic, once};
use crate::running::{Connected, reason, start, start_three, to_partition, within};
use mq_proto::v1::{self, ErrorReason};

/// The first offset and whether it is a repeat, or the reason of the failure.
type Outcome = Result<(i64, bool), ErrorReason>;

impl Connected {
    /// The outcomes of the batches, and then those of the calls.
    async fn many(
        &self,
        batches: Vec<v1::ProduceRequest>,
        calls: Vec<v1::ProduceOnceRequest>,
    ) -> Vec<Outcome> {
        let (batches_count, mut outcomes) = (batches.len(), vec![None; batches.len() + calls.len()]);
        let responses = self.producer().produce_many(v1::ProduceManyRequest { batches, calls }).await;
        let mut responses = responses.expect("the request is valid").into_inner();

        while let Some(response) = within(responses.message()).await.expect("the stream ends well") {
            let of_batches = response.batches.into_iter().map(|it| {
                (it.index as usize, it.error, it.response.map(|done| (done.partitions[0].base_offset, false)))
            });
            let of_calls = response.calls.into_iter().map(|it| {
                (
                    batches_count + it.index as usize,
                    it.error,
                    it.response.map(|done| (done.offsets[0], done.is_repeat)),
                )
            });
            for (index, error, stored) in of_batches.chain(of_calls) {
                let outcome =
                    error.map_or_else(|| Ok(stored.expect("it has no error")), |error| Err(error.reason()));
                assert_eq!(outcomes[index].replace(outcome), None);
            }
        }
        outcomes.into_iter().map(|outcome| outcome.expect("each item has an outcome")).collect()
    }
}

#[tokio::test]
async fn batches_succeed_or_fail_separately() {
    let running = start().await;
    running.create("t", 2).await;
    running.append("t", 1, &["x"]).await;

    let batches =
        [("t", 0), ("t", 2), ("t", 1), ("u", 0)].map(|(topic, number)| to_partition(topic, number, &["a"]));
    assert_eq!(
        running.many(batches.into(), Vec::new()).await,
        [Ok((0, false)), Err(ErrorReason::UnknownPartition), Ok((1, false)), Err(ErrorReason::UnknownTopic)]
    );

    let empty = running.producer().produce_many(v1::ProduceManyRequest::default()).await;
    assert_eq!(reason(&empty.unwrap_err()), "INVALID_REQUEST");
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_share_a_batch_from_which_repeats_and_bad_calls_are_left_out() {
    let brokers = start_three().await;
    brokers[0].create_with("t", 1, &[("message.timestamp.after.max.ms", "1000")]).await;
    let call = |key: &str| once(key, "t", &[key]);
    // A broker first asks each coordinator whether it has older keys.
    for (number, broker) in brokers.iter().enumerate() {
        let topic = format!("first-{number}");
        brokers[0].create(&topic, 1).await;
        broker.many(Vec::new(), (0..200).map(|key| once(&key.to_string(), &topic, &["v"])).collect()).await;
    }

    let first = brokers[0].many(Vec::new(), ["a", "b", "c"].map(call).into()).await;
    assert_eq!(first, [Ok((0, false)), Ok((1, false)), Ok((2, false))]);
    let calls = vec![call("d"), call("b"), call("e"), once("c", "t", &["other"]), call("d"), call("")];
    let refused = Err(ErrorReason::InvalidRequest);
    assert_eq!(
        brokers[1].many(Vec::new(), calls).await,
        [Ok((3, false)), Ok((1, true)), Ok((4, false)), refused, Ok((3, true)), refused]
    );
    assert_eq!(brokers[1].values_and_batches_count("t", 5).await.1, 2);

    // Only the leader checks timestamps, and refuses the whole batch.
    let mut late = call("g");
    late.records[0].timestamp = Some(prost_types::Timestamp { seconds: 1 << 33, nanos: 0 });
    assert_eq!(brokers[2].many(Vec::new(), vec![late, call("f")]).await, [refused, Ok((5, false))]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_without_a_leader_delays_no_other_outcome() {
    let mut brokers = start_three().await;
    let request = v1::CreateTopicRequest {
        topic: "t".into(),
        partition_count: 3,
        replication_factor: 1,
        ..Default::default()
    };
    let topic = brokers[0].admin().create_topic(request).await.unwrap().into_inner().topic.unwrap();
    let on_broker = |id| topic.partitions.iter().find(|it| it.replicas[0].broker_id == id).unwrap().id;
    let (healthy, stalled) = (on_broker(1), on_broker(3));
    brokers[0].many(Vec::new(), (0..200).map(|key| once(&key.to_string(), "t", &["v"])).collect()).await;
    brokers.remove(2).stop().await;

    let call = |partition| v1::ProduceOnceRequest { partitions: vec![partition], ..once("k", "t", &["b"]) };
    let batches = vec![to_partition("t", stalled, &["a"]), to_partition("t", healthy, &["a"])];
    let request = v1::ProduceManyRequest { batches, calls: vec![call(stalled), call(healthy)] };
    let mut responses = brokers[0].producer().produce_many(request).await.unwrap().into_inner();

    let mut answered = Vec::new();
    while answered.len() < 2 {
        let response = within(responses.message()).await.unwrap().unwrap();
        answered.extend(response.batches.into_iter().map(|it| (it.index, it.error)));
        answered.extend(response.calls.into_iter().map(|it| (it.index, it.error)));
    }
    assert_eq!(answered, [(1, None), (1, None)]);
}

#[tokio::test]
async fn a_call_with_atomic_writes_is_the_same_as_produce_atomic() {
    let running = start().await;
    running.create("t", 1).await;
    running.create("u", 1).await;
    let whole = atomic("k", &[("t", "a"), ("u", "b")]);
    let as_once = |call: v1::ProduceAtomicRequest| v1::ProduceOnceRequest {
        idempotency_key: call.idempotency_key,
        atomic_writes: call.writes,
        ..Default::default()
    };

    let calls = vec![
        as_once(whole.clone()),
        as_once(atomic("missing", &[("t", "c"), ("missing", "d")])),
        v1::ProduceOnceRequest { topic: "t".into(), ..as_once(atomic("both", &[("t", "e")])) },
    ];
    let outcomes = running.many(Vec::new(), calls).await;
    assert_eq!(outcomes, [Ok((0, false)), Err(ErrorReason::UnknownTopic), Err(ErrorReason::InvalidRequest)]);
    assert!(running.atomic(&whole).await.unwrap().is_repeat);
    assert_eq!([running.stored("t").await, running.stored("u").await], [["a"], ["b"]]);
}
