//! Small calls that arrive together share their work, and each still gets its own answer.

use crate::keyed::once;
use crate::running::{Connected, assert_refused, at_offset, from, record, start, start_three, to_partition};
use futures::future::join_all;
use mq_proto::v1;
use mq_types::batch::next_batch;
use tonic::{Code, Response};

const CALLS_COUNT: usize = 200;

impl Connected {
    /// The `count` values of partition 0 by their offsets, and the number of its batches. A follower may return them in parts.
    pub(crate) async fn values_and_batches_count(&self, topic: &str, count: usize) -> (Vec<String>, usize) {
        let (mut values, mut batches_count) = (Vec::new(), 0);
        while values.len() < count {
            let partitions = vec![from(topic, 0, at_offset(values.len() as i64))];
            let format = v1::BatchFormat::KafkaV2.into();
            let fetched =
                self.consumer().fetch(v1::FetchRequest { partitions, format, ..Default::default() }).await;
            let mut fetched = fetched.expect("the topic exists").into_inner().partitions.remove(0);
            assert!(!fetched.kafka_batches.is_empty(), "the log ends after {} records", values.len());

            while let Some(batch) = next_batch(&mut fetched.kafka_batches).expect("batches are whole") {
                for record in batch.records(usize::MAX).expect("the batch is valid") {
                    let value = record.expect("the record is valid").value.unwrap_or_default();
                    values.push(String::from_utf8_lossy(&value).into_owned());
                }
                batches_count += 1;
            }
        }
        assert_eq!(values.len(), count);
        (values, batches_count)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_calls_share_batches_and_get_their_own_offsets_at_any_broker() {
    let brokers = start_three().await;
    for (number, broker) in brokers.iter().enumerate() {
        let topic = &format!("t{number}");
        brokers[0].create_with(topic, 1, &[("max.message.bytes", "2000")]).await;
        let calls = (0..CALLS_COUNT).map(async |call| {
            let sent = Vec::from_iter((0..=call % 3).map(|index| format!("{call}-{index}")));
            (broker.append(topic, 0, &Vec::from_iter(sent.iter().map(String::as_str))).await, sent)
        });
        let answers = join_all(calls).await;

        let count = answers.iter().map(|(_, sent)| sent.len()).sum();
        let (stored, batches_count) = broker.values_and_batches_count(topic, count).await;
        for (produced, sent) in answers {
            assert_eq!(stored[produced.base_offset as usize..][..produced.record_count as usize], sent);
        }
        assert!(batches_count < CALLS_COUNT, "{batches_count} batches");
    }
}

#[tokio::test]
async fn a_call_that_the_partition_refuses_fails_alone() {
    let running = start().await;
    running.create_with("t", 1, &[("cleanup.policy", "compact")]).await;
    let calls = (0..CALLS_COUNT).map(async |call| {
        let records = vec![record((call % 10 != 5).then_some("key"), &call.to_string())];
        running.producer().produce(v1::ProduceRequest { records, ..to_partition("t", 0, &[]) }).await
    });
    let answers = join_all(calls).await;

    let (stored, _) = running.values_and_batches_count("t", CALLS_COUNT / 10 * 9).await;
    for (call, answer) in answers.into_iter().enumerate() {
        match answer.map(|answer| answer.into_inner().partitions[0].base_offset) {
            Ok(offset) => assert_eq!(stored[offset as usize], call.to_string()),
            Err(status) if call % 10 == 5 => {
                assert_refused(&status, Code::InvalidArgument, "INVALID_REQUEST");
            }
            Err(status) => panic!("call {call}: {status}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reused_key_fails_alone_and_repeats_get_their_first_answers() {
    let brokers = start_three().await;
    brokers[0].create("t", 1).await;
    let send_all = async |broker: &Connected, value_of: fn(usize) -> String| {
        let send = async |call| {
            broker.producer().produce_once(once(&format!("k{call}"), "t", &[&value_of(call)])).await
        };
        Vec::from_iter(
            join_all((0..CALLS_COUNT).map(send)).await.into_iter().map(|it| it.map(Response::into_inner)),
        )
    };

    let first = send_all(&brokers[0], |call| call.to_string()).await;
    for broker in brokers.iter().rev() {
        let again =
            send_all(broker, |call| if call % 10 == 5 { "other".to_owned() } else { call.to_string() }).await;
        for (call, (first, again)) in first.iter().zip(again).enumerate() {
            match again {
                Ok(again) if call % 10 != 5 => {
                    assert_eq!((&again.offsets, again.is_repeat), (&first.as_ref().unwrap().offsets, true));
                }
                other => assert_refused(&other.unwrap_err(), Code::InvalidArgument, "INVALID_REQUEST"),
            }
        }
    }

    let (stored, _) = brokers[0].values_and_batches_count("t", CALLS_COUNT).await;
    for (call, answer) in first.into_iter().enumerate() {
        assert_eq!(stored[answer.unwrap().offsets[0] as usize], call.to_string());
    }
}

#[tokio::test]
async fn calls_with_keys_share_their_batches() {
    let running = start().await;
    running.create("t", 1).await;
    let send = async |call| running.producer().produce_once(once(&format!("k{call}"), "t", &["v"])).await;
    assert!(join_all((0..CALLS_COUNT).map(send)).await.iter().all(Result::is_ok));

    let (_, batches_count) = running.values_and_batches_count("t", CALLS_COUNT).await;
    assert!(batches_count < CALLS_COUNT, "each call has its own batch");
}
