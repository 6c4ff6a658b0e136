//! The size of batches, the wait for them, and commits of their parts.

use super::{Action, copy_of, join_with, with_records};
use crate::running::{assert_refused, partition_of, values};
use mq_proto::v1;
use tonic::Code;

#[tokio::test]
async fn batches_have_the_chosen_size_from_the_first_on_however_the_records_were_written() {
    let large = "x".repeat(5_000);
    let running = with_records(1, &["a"; 4]).await;
    for _ in 0..6 {
        running.append("t", 0, &[&large]).await;
    }

    let mut member = join_with(&running, &|start| start.max_records = 3).await;
    for expected in [0..3, 3..6, 6..9, 9..10] {
        let offsets = Vec::from_iter(member.response().await.records.iter().map(|record| record.offset));
        assert_eq!(offsets, Vec::from_iter(expected));
        member.processed().await;
    }
}

#[tokio::test]
async fn a_short_batch_waits_until_it_is_full_or_due_and_holds_up_no_other_partition() {
    let running = with_records(2, &["a"]).await;
    let join = async |max_wait_ms| {
        join_with(&running, &|start| {
            start.max_records = 2;
            start.max_wait_ms = max_wait_ms;
        })
        .await
    };

    let mut patient = join(30_000).await;
    for (partition, more) in [(1, ["b"].as_slice()), (0, &["c", "d"])] {
        running.append("t", partition, more).await;
        assert_eq!(patient.values().await, ["a", more[0]]);
        patient.processed().await;
    }
    patient.leave().await;
    assert_eq!(join(50).await.values().await, ["d"]);
}

#[tokio::test]
async fn part_of_a_batch_is_committed_and_not_taken_back() {
    let running = with_records(1, &["a", "b", "c"]).await;
    let mut member = join_with(&running, &|start| start.max_records = 9).await;
    let partition = member.response().await.topic_partition;
    member.commit(partition.as_ref(), 2).await;
    member.commit(partition.as_ref(), 1).await;
    member.leave().await;

    for (partition, next_offset) in [(partition, 4), (Some(partition_of("t", 0)), 3)] {
        let mut member = join_with(&running, &|_| {}).await;
        assert_eq!(member.values().await, ["c"]);
        member.commit(partition.as_ref(), next_offset).await;
        assert_refused(&member.failure().await, Code::InvalidArgument, "INVALID_REQUEST");
    }
}

#[tokio::test]
async fn processed_does_not_take_back_a_commit_in_a_later_batch() {
    let running = with_records(1, &["a"; 4]).await;
    let mut member = join_with(&running, &|start| start.max_records = 2).await;
    member.response().await;
    let partition = member.response().await.topic_partition;
    member.commit(partition.as_ref(), 3).await;
    member.processed().await;
    member.leave().await;
    assert_eq!(running.committed().await, [3]);
}

#[tokio::test]
async fn an_atomic_batch_is_stored_in_parts_but_not_by_commit() {
    let running = with_records(1, &["a", "b"]).await;
    running.create("u", 1).await;
    let mut member = join_with(&running, &|start| {
        start.atomic = true;
        start.max_records = 2;
    })
    .await;

    let whole = member.response().await;
    assert_eq!(values(&whole.records), ["a", "b"]);
    for record in &whole.records {
        let mut part = whole.clone();
        part.records = vec![record.clone()];
        part.commit.as_mut().unwrap().offsets[0].next_offset = record.offset + 1;
        running.atomic(&copy_of(&part)).await.unwrap();
        assert_eq!(running.committed().await, [record.offset + 1]);
    }
    member.commit(whole.topic_partition.as_ref(), 1).await;
    assert!(member.failure().await.message().contains("ProduceAtomic"));
}

#[tokio::test]
async fn options_that_would_have_no_effect_are_refused() {
    let running = with_records(1, &["a"]).await;
    let refuses = async |field: &str, set: fn(&mut v1::ReceiveStart)| {
        let failure = join_with(&running, &set).await.failure().await;
        assert_refused(&failure, Code::InvalidArgument, "INVALID_REQUEST");
        assert!(failure.message().contains(field), "{failure}");
    };
    refuses("max_records", |start| start.max_records = -1).await;
    refuses("max_records", |start| start.max_wait_ms = 1).await;
    refuses("30000", |start| start.max_wait_ms = 30_001).await;
    refuses("manual", |start| start.member_id = "m".into()).await;
    refuses("member_id", |start| start.stream_number = 1).await;

    let mut member = join_with(&running, &|_| {}).await;
    member.response().await;
    member.send(Action::Release(v1::Release::default())).await;
    assert!(member.failure().await.message().contains("manual"));
}
