//! Filters, recalls and half messages.

use crate::queues::{configure, shown};
use crate::running::{
    Connected, assert_refused, partition_of, record, start, start_three, to_partition, within,
};
use crate::users::next;
use mq_proto::v1::{self, Resolution};
use tonic::{Code, Status};

async fn append_with(running: &Connected, key: &str, value: i64) {
    let headers = vec![v1::Header { key: key.to_owned(), value: Some(value.to_string().into()) }];
    let records = vec![v1::Record { headers, ..record(None, "x") }];
    running
        .producer()
        .produce(v1::ProduceRequest { records, ..to_partition("t", 0, &[]) })
        .await
        .expect("it is valid");
}

async fn prepare(running: &Connected, value: &str) -> Result<String, Status> {
    let request =
        v1::PrepareRequest { topic: "t".into(), record: Some(record(None, value)), check_after_ms: Some(0) };
    Ok(running.producer().prepare(request).await?.into_inner().handle)
}

/// Returns whether an earlier decision has been carried out.
async fn resolve(running: &Connected, handle: &str, resolution: Resolution) -> Result<bool, Status> {
    let request =
        v1::ResolveRequest { topic: "t".into(), handle: handle.into(), resolution: resolution.into() };
    Ok(running.producer().resolve(request).await?.into_inner().already_resolved)
}

async fn pull_with_filter(running: &Connected, filter: &str) -> Result<(), Status> {
    let request = v1::PullRequest {
        group: "g".into(),
        topics: vec!["t".into()],
        filter: Some(filter.into()),
        max_wait_ms: Some(0),
        ..Default::default()
    };
    running.queues().pull(request).await.map(drop)
}

#[tokio::test]
async fn a_pull_creates_its_queue_with_its_filter_and_one_with_another_is_refused() {
    let running = start().await;
    running.create("t", 1).await;
    assert!(pull_with_filter(&running, "weight >").await.unwrap_err().message().contains("at character 9"));
    pull_with_filter(&running, "weight > 50").await.unwrap();
    for weight in [5, 900, 7, 70] {
        append_with(&running, "weight", weight).await;
    }
    assert_eq!(shown(&running.pull("t", 2).await), [(1, 1, false), (3, 1, false)]);

    for other in ["weight < 50", ""] {
        let refused = pull_with_filter(&running, other).await.unwrap_err();
        assert_refused(&refused, Code::InvalidArgument, "INVALID_REQUEST");
    }
    assert_eq!(running.describe_queue("t").await.filtered_count, 2);

    let change =
        v1::ConfigureQueueRequest { allow_deletions: true, ..configure("g", "filter", "weight < 50") };
    running.queues().configure_queue(change).await.unwrap();
    pull_with_filter(&running, "weight < 50").await.unwrap();
    running.stop().await;
}

#[tokio::test]
async fn no_worker_puts_its_filter_on_the_backlog_of_other_workers() {
    let running = start().await;
    running.create("t", 1).await;
    running.queues().configure_queue(configure("g", "attempts.max", "3")).await.unwrap();
    append_with(&running, "weight", 5).await;

    let filter = "weight > 50";
    let refused = pull_with_filter(&running, filter).await.unwrap_err();
    assert!(refused.message().contains("mqctl queue alter t g"), "{refused:?}");

    let start = v1::WorkStart {
        group: "g".into(),
        topics: vec!["t".into()],
        filter: Some(filter.into()),
        ..Default::default()
    };
    let request = v1::WorkRequest { action: Some(v1::work_request::Action::Start(start)) };
    let working = async {
        let mut responses = running.queues().work(futures::stream::iter([request])).await?.into_inner();
        responses.message().await
    };
    assert_refused(&within(working).await.unwrap_err(), Code::InvalidArgument, "INVALID_REQUEST");

    assert_eq!(shown(&running.pull("t", 1).await), [(0, 1, false)]);
    running.stop().await;
}

#[tokio::test]
async fn a_recalled_record_is_in_no_later_queue() {
    let running = start().await;
    running.create("t", 1).await;
    for due_ms in [i64::MAX, i64::MAX, 0] {
        append_with(&running, "mq-deliver-at", due_ms).await;
    }
    running.append("t", 0, &["not delayed"]).await;
    let recall = async |offset| {
        running
            .producer()
            .recall(v1::RecallRequest { topic_partition: Some(partition_of("t", 0)), offset })
            .await
    };
    recall(0).await.unwrap();
    for offset in [-1, 2, 3, 4] {
        assert_refused(&recall(offset).await.unwrap_err(), Code::InvalidArgument, "INVALID_REQUEST");
    }
    running.pull("t", 2).await;
    assert_eq!(running.describe_queue("t").await.oldest_offset, 1);
    running.stop().await;
}

#[tokio::test]
async fn only_a_repeated_decision_is_reported_as_already_resolved() {
    let running = start().await;
    running.create("t", 1).await;
    let handle = prepare(&running, "rolled back").await.unwrap();
    assert!(!resolve(&running, &handle, Resolution::Rollback).await.unwrap());
    assert!(resolve(&running, &handle, Resolution::Rollback).await.unwrap());
    running.stop().await;
}

#[tokio::test]
async fn a_rollback_is_refused_after_the_committed_message_was_appended() {
    let running = start().await;
    running.create("t", 1).await;
    prepare(&running, "keeps the next one in the hidden topic").await.unwrap();
    let handle = prepare(&running, "committed").await.unwrap();
    resolve(&running, &handle, Resolution::Commit).await.unwrap();
    mq_testkit::eventually(async || {
        let is_settled = resolve(&running, &handle, Resolution::Commit).await.unwrap();
        mq_testkit::require(is_settled, "the message is not appended yet")
    })
    .await;

    let refused = resolve(&running, &handle, Resolution::Rollback).await.unwrap_err();
    assert!(refused.message().contains("committed already"), "{refused}");
    running.stop().await;
}

#[tokio::test]
async fn any_broker_asks_about_a_half_message_and_the_first_decision_holds() {
    let cluster = start_three().await;
    cluster[0].create("t", 1).await;
    // This one comes first, so that the next one stays in the hidden topic after its rollback.
    prepare(&cluster[1], "forgotten").await.unwrap();
    let rolled_back = prepare(&cluster[0], "rolled back").await.unwrap();
    // If the new partition changes its leader, the broker repeats the call and finds its own decision.
    resolve(&cluster[1], &rolled_back, Resolution::Rollback).await.unwrap();
    let refused = resolve(&cluster[2], &rolled_back, Resolution::Commit).await.unwrap_err();
    assert!(refused.message().contains("rolled back already"), "{refused}");
    let mut watcher = cluster[2]
        .producer()
        .watch_unresolved(v1::WatchUnresolvedRequest { topic: "t".into() })
        .await
        .unwrap()
        .into_inner();
    assert_eq!(next(&mut watcher).await.unwrap().messages, []);
    let asked = next(&mut watcher).await.unwrap().messages.remove(0);
    resolve(&cluster[0], &asked.handle, Resolution::Unspecified).await.unwrap_err();
    resolve(&cluster[0], &asked.handle, Resolution::Commit).await.unwrap();
    let delivered = cluster[0].pull("t", 1).await.remove(0).record.unwrap();
    assert_eq!((delivered.offset, delivered.value(), delivered.headers.len()), (0, &b"forgotten"[..], 0));
}

#[tokio::test]
async fn half_messages_are_hidden_and_go_with_their_topic() {
    let running = start().await;
    let topic_id = running.create("t", 1).await.topic_id;
    let handle = prepare(&running, "kept").await.unwrap();
    assert_eq!(
        crate::running::reason(&prepare(&running, &"x".repeat(2 << 20)).await.unwrap_err()),
        "BATCH_TOO_LARGE"
    );
    assert_eq!(
        running
            .admin()
            .list_topics(v1::ListTopicsRequest::default())
            .await
            .unwrap()
            .into_inner()
            .topics
            .len(),
        1
    );
    running.producer().produce(to_partition("t~half", 0, &["forged"])).await.unwrap_err();
    running
        .admin()
        .delete_topic(v1::DeleteTopicRequest { topic: "t~half".into(), ..Default::default() })
        .await
        .unwrap_err();
    let passing_on = v1::ConfigureQueueRequest {
        topic: "t~half".into(),
        ..configure("unresolved", "dead.letter.topic", "t")
    };
    running.queues().configure_queue(passing_on).await.unwrap_err();

    running.delete("t").await;
    running.create("t", 1).await;
    prepare(&running, "of another topic").await.unwrap();
    resolve(&running, &handle, Resolution::Commit).await.unwrap_err();
    running.delete("t").await;
    running.admin().restore_topic(v1::RestoreTopicRequest { topic_id }).await.unwrap();
    resolve(&running, &handle, Resolution::Commit).await.unwrap();
    assert_eq!(running.pull("t", 1).await[0].record.as_ref().unwrap().value(), b"kept");
    running.stop().await;
}
