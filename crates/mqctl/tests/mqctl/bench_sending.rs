//! `mqctl bench produce`: which records it sends, where and when, and when it stops.

use mq_client::v1;
use mq_testkit::within;
use mqctl::commands::bench::payload::Stamp;
use serde_json::json;

use crate::{
    broker::broker_after,
    peer::Peer,
    produce::acknowledging,
    program::{Mqctl, assert_fields, json_of, text},
};

/// Runs a bench with records of 100 bytes on a topic with three partitions. Returns the records of each batch.
async fn batches(options: &str) -> Vec<Vec<Stamp>> {
    let topic = v1::Topic { name: "t".to_owned(), partition_count: 3, ..Default::default() };
    let (peer, mut requests) = acknowledging(Peer::new().on_describe(move |_| Ok(topic.clone())));
    let report =
        Mqctl::against(peer).await.json(&format!("bench produce t --record-size 100B {options}")).await;
    let mut batches: Vec<Vec<Stamp>> = Vec::new();
    while let Ok(request) = requests.try_recv() {
        let stamp = |record: &v1::Record| {
            assert!(record.timestamp.is_some_and(|at| at.seconds > 1_700_000_000), "{record:?}");
            let stamp = record.value.as_deref().and_then(Stamp::read).expect("of a bench").expect("intact");
            assert_eq!(request.partition, Some(stamp.partition.cast_signed()));
            stamp
        };
        batches.push(request.records.iter().map(stamp).collect());
    }
    let count = batches.concat().len();
    assert_fields(&report, &json!({ "sent": count, "acknowledged": count, "bytes": count * 100 }));
    batches
}

#[tokio::test]
async fn at_full_speed_full_batches_go_to_one_partition_after_the_other() {
    // A batch of three records has 388 bytes.
    for (options, expected) in [
        (
            "-n 11 --batch-size 388B",
            vec![(0, vec![0, 1, 2]), (0, vec![3, 4]), (1, vec![0, 1, 2]), (2, vec![0, 1, 2])],
        ),
        ("-n 3 --batch-size 387B", vec![(0, vec![0, 1]), (1, vec![0])]),
        ("-n 2 --batch-size 1B", vec![(0, vec![0]), (1, vec![0])]),
    ] {
        let place =
            |batch: &Vec<Stamp>| (batch[0].partition, batch.iter().map(|stamp| stamp.sequence).collect());
        let mut sent: Vec<(u32, Vec<u64>)> = batches(options).await.iter().map(place).collect();
        sent.sort();
        assert_eq!(sent, expected, "{options}");
    }
}

#[tokio::test]
async fn records_sent_one_at_a_time_change_the_partition_after_the_size_of_a_batch() {
    let batches = batches("-n 7 --outstanding 1 --batch-size 250B").await;
    let sent: Vec<_> = batches.iter().map(|batch| (batch[0].partition, batch[0].sequence)).collect();
    assert_eq!(sent, [(0, 0), (0, 1), (1, 0), (1, 1), (2, 0), (2, 1), (0, 2)]);
}

#[tokio::test]
async fn at_a_fixed_rate_the_connections_take_turns_and_each_record_changes_the_partition() {
    let sent = batches("-n 6 --rate 50 --connections 2").await.concat();
    assert_eq!(sent.len(), 6);
    let schedules = [
        [(0, 0), (40_000, 1), (80_000, 2), (120_000, 0), (160_000, 1), (200_000, 2)],
        [(20_000, 1), (60_000, 2), (100_000, 0), (140_000, 1), (180_000, 2), (220_000, 0)],
    ];
    for (connection, schedule) in (0..).zip(schedules) {
        let own = sent.iter().filter(|stamp| stamp.connection == connection);
        let mut own: Vec<_> = own.map(|stamp| (stamp.due_us, stamp.partition)).collect();
        own.sort_unstable();
        // A connection that is late leaves more of the records to the other one.
        assert_eq!(own, schedule[..own.len()], "connection {connection}");
    }
}

#[tokio::test]
async fn a_bench_ends_when_its_time_is_over_even_if_nobody_reads_its_progress() {
    let (peer, _requests) = acknowledging(Peer::new());
    let mut bench = Mqctl::against(peer).await.start("bench produce t --rate 10 --for 1200ms -o json");
    drop(bench.child.stderr.take());
    assert_fields(&json_of(&bench.finish().await), &json!({ "interrupted": false, "errors": [] }));
}

#[tokio::test]
async fn ctrl_c_ends_a_bench_early_and_the_summary_is_printed() {
    let (mqctl, _broker) = broker_after(&["bench produce b --create --records 1"]).await;
    let interrupt = async |bench: &str| {
        let mut bench = mqctl.start(&format!("bench {bench} --for 1h -o json"));
        while bench.said_until("/s").await.contains(": 0 records") {}
        bench.interrupt();
        let ran = bench.finish().await;
        assert_fields(&json_of(&ran), &json!({ "interrupted": true, "errors": [] }));
        assert_ne!(json_of(&ran)["records"], 0);
        assert!(
            ran.status.success() && text(&ran.stderr).ends_with("interrupted before the end\n"),
            "{ran:?}"
        );
    };
    within(async {
        tokio::join!(interrupt("produce b --rate 5"), interrupt("e2e b --rate 5"), interrupt("consume b"))
    })
    .await;
}

#[tokio::test]
async fn a_rate_that_was_not_reached_is_called_an_overload() {
    let (peer, mut calls) = Peer::with_produce_calls();
    let bench = Mqctl::against(peer).await.start("bench produce t -n 1 --rate 1");
    let mut call = within(calls.recv()).await.expect("it connects");
    let correlation_id = within(call.next()).await.correlation_id;
    // The broker is slow. It does no harm if it is slower still.
    tokio::time::sleep(std::time::Duration::from_millis(1_100)).await;
    let partitions = vec![v1::ProducedPartition { record_count: 1, ..Default::default() }];
    let response = Some(v1::ProduceResponse { partitions });
    call.respond(v1::ProduceStreamResponse { correlation_id, response, ..Default::default() }).await;
    let ran = bench.finish().await;
    let overload =
        " of the 1 records per second asked for were reached: the latencies are those of an overload\n";
    assert!(text(&ran.stderr).ends_with(overload), "{ran:?}");
}

#[tokio::test]
async fn a_bench_whose_records_are_not_acknowledged_counts_them_by_reason_and_fails() {
    let peer = Peer::new().on_produce(|request| {
        Ok(v1::ProduceStreamResponse { correlation_id: request.correlation_id, ..Default::default() })
    });
    let ran = Mqctl::against(peer).await.run("bench produce t --records 10 -o json").await;
    let bench = json_of(&ran);
    assert_fields(&bench, &json!({ "sent": 10, "acknowledged": 0, "ack_latency": null }));
    assert_fields(&bench["errors"][0], &json!({ "reason": "UNEXPECTED_ANSWER", "count": 10 }));
    assert_eq!(ran.status.code(), Some(1));
}

#[tokio::test]
async fn a_record_larger_than_the_topic_takes_ends_the_bench_at_once() {
    let mqctl = Mqctl::against(Peer { message_bytes_max: Some(1000), ..Peer::new() }).await;
    for (options, reason) in [("--outstanding 1", "RECORD_TOO_LARGE"), ("", "BATCH_TOO_LARGE")] {
        let ran = mqctl.run(&format!("bench produce t --for 1h -o json {options}")).await;
        assert_eq!((ran.status.code(), &json_of(&ran)["errors"][0]["reason"]), (Some(1), &json!(reason)));
    }
}

#[tokio::test]
async fn create_makes_the_topic_as_asked_and_leaves_an_existing_one() {
    let (mqctl, _broker) =
        broker_after(&["bench produce b -n 1 --create -p 2", "bench produce b -n 1 --create"]).await;
    let said = mqctl.fails(1, "bench produce b -n 1 --create -p 3").await;
    assert!(said.contains("exists with other settings"), "{said}");
    assert_eq!(mqctl.json("topic list").await[0]["partition_count"], 2);
    let said = mqctl.fails(1, "bench produce other -n 1 --create -r 2").await;
    assert!(said.starts_with("mqctl: replication_factor: "), "{said}");
}

#[tokio::test]
async fn a_topic_that_does_not_exist_is_answered_with_what_to_type() {
    let (mqctl, _broker) = broker_after(&["topic create bench"]).await;
    for (bench, topic, hint) in [
        ("produce", "b", "--create makes it"),
        ("consume", "b", "mqctl bench produce b --create makes and fills it"),
        ("e2e", "bnech", "did you mean \"bench\"? --create makes it"),
    ] {
        let said = mqctl.fails(1, &format!("bench {bench} {topic}")).await;
        assert_eq!(said, format!("mqctl: there is no topic {topic:?} (UNKNOWN_TOPIC); {hint}"));
    }
}
