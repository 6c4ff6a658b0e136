//! StatsService: the brokers' parts make one answer, what is missing is unknown, and rules hide rows and series.

use crate::running::{Connected, partition_of, start, start_three};
use mq_proto::v1::{self, Metric};
use mq_testkit::{eventually, require};

async fn commit(running: &Connected, group: &str, topic: &str, next_offset: i64) {
    let offsets = vec![v1::CommittedOffset {
        topic_partition: Some(partition_of(topic, 0)),
        next_offset,
        ..Default::default()
    }];
    let request = v1::CommitOffsetsRequest { group: group.to_owned(), offsets, ..Default::default() };
    running.ask::<()>("", "GroupService/CommitOffsets", request).await.expect("the group has no members");
}

/// The requests of all lists begin with their page.
async fn list<T: prost::Message + Default + 'static>(
    running: &Connected,
    user: &str,
    of: &str,
    page: v1::StatsPage,
) -> T {
    let request = v1::ListTopicStatsRequest { page: Some(page), without_groups: false };
    running.ask(user, &format!("StatsService/List{of}Stats"), request).await.expect("a login is enough")
}

async fn history(
    running: &Connected,
    user: &str,
    metric: Metric,
    (topic, group): (&str, &str),
    broker_id: i32,
) -> Vec<f32> {
    let series =
        vec![v1::SeriesName { metric: metric.into(), topic: topic.into(), group: group.into(), broker_id }];
    let asked =
        running.ask(user, "StatsService/ReadHistory", v1::ReadHistoryRequest { series, span_seconds: 600 });
    let mut response: v1::ReadHistoryResponse = asked.await.expect("a login is enough");
    response.series.remove(0).values
}

async fn until(holds: impl AsyncFn() -> bool) {
    eventually(async || require(holds().await, "the figures differ")).await;
}

fn by(field: &str) -> v1::StatsPage {
    v1::StatsPage { sort_by: field.to_owned(), descending: true, ..Default::default() }
}

#[tokio::test]
async fn the_parts_of_three_brokers_are_summed_and_without_one_the_sums_are_unknown() {
    let mut cluster = start_three().await;
    let (last, asked) = (cluster.remove(2), &cluster[0]);
    let spread = v1::CreateTopicRequest {
        topic: "t".into(),
        partition_count: 3,
        replication_factor: 1,
        ..Default::default()
    };
    asked.admin().create_topic(spread).await.unwrap();
    for partition in 0..3 {
        asked.append("t", partition, &["a", "b"]).await;
    }
    commit(asked, "readers", "t", 1).await;
    asked.local().queues().open("t", "g", mq_broker::QueueDefaults::Native).await.unwrap();
    let figures = async || {
        let topics: v1::ListTopicStatsResponse = list(asked, "", "Topic", by("name")).await;
        let groups: v1::ListGroupStatsResponse = list(asked, "", "Group", by("name")).await;
        let queues: v1::ListQueueStatsResponse = list(asked, "", "Queue", by("name")).await;
        (
            [topics.total.unwrap().record_count, groups.groups[0].lag_records, queues.queues[0].ready_count],
            topics.unanswered.len(),
        )
    };
    until(async || figures().await == ([Some(6), Some(5), Some(6)], 0)).await;
    let queues: v1::ListQueueStatsResponse = list(asked, "", "Queue", by("consumer_count")).await;
    assert_eq!((queues.queues[0].consumer_count, queues.queues[0].delivered_per_second), (Some(0), Some(0)));
    until(async || history(asked, "", Metric::ReadyRecords, ("t", "g"), 0).await.contains(&6.0)).await;
    assert!(history(asked, "", Metric::ReadyRecords, ("", ""), 2).await.contains(&2.0));
    let written = history(asked, "", Metric::RecordsIn, ("t", ""), 3).await;
    assert!(
        written.len() == 120 && written[0].is_nan() && written.iter().any(|rate| *rate > 0.0),
        "{written:?}"
    );
    last.stop().await;
    until(async || figures().await == ([None; 3], 1)).await;
    futures::future::join_all(cluster.into_iter().map(Connected::stop)).await;
}

#[tokio::test]
async fn a_partition_without_a_leader_leaves_a_gap_in_the_counts_of_its_queue() {
    let mut cluster = start_three().await;
    let (last, asked) = (cluster.remove(2), &cluster[0]);
    let in_pairs = v1::CreateTopicRequest {
        topic: "t".into(),
        partition_count: 3,
        replication_factor: 2,
        ..Default::default()
    };
    asked.admin().create_topic(in_pairs).await.unwrap();
    for partition in 0..3 {
        asked.append("t", partition, &["a", "b"]).await;
    }
    asked.local().queues().open("t", "g", mq_broker::QueueDefaults::Native).await.unwrap();
    let ready = async |subject| history(asked, "", Metric::ReadyRecords, subject, 0).await;
    until(async || ready(("", "")).await.contains(&6.0)).await;

    last.stop().await;
    // Only a sample that was taken is a gap: the other metrics have a value for the same time.
    let newest = async |metric, subject| history(asked, "", metric, subject, 0).await[119];
    for subject in [("", ""), ("t", "g")] {
        until(async || {
            newest(Metric::ReadyRecords, subject).await.is_nan()
                && !newest(Metric::BytesIn, ("", "")).await.is_nan()
        })
        .await;
    }
    futures::future::join_all(cluster.into_iter().map(Connected::stop)).await;
}

#[tokio::test]
async fn totals_are_of_all_pages_and_only_of_what_the_user_may_describe() {
    let running = start().await;
    for (topic, count) in [("eu-a", 1), ("eu-b", 3), ("eu-c", 2), ("secret", 9)] {
        running.create(topic, 1).await;
        running.append(topic, 0, &vec!["x"; count]).await;
        commit(&running, "g", topic, 0).await;
    }
    commit(&running, "hidden", "eu-a", 0).await;
    running.pull("secret", 1).await;
    let page = v1::StatsPage { name_contains: "EU".into(), skip: 1, page_size: 1, ..by("record_count") };
    let found: v1::ListTopicStatsResponse = list(&running, "", "Topic", page).await;
    assert_eq!(Vec::from_iter(found.topics.iter().map(|row| &row.topic)), ["eu-c"]);
    assert_eq!((found.total_count, found.total.unwrap().record_count), (3, Some(6)));

    running.enforce().await;
    running.create_user("u", &[]).await;
    running.allow("u", &["describe topic:eu-a", "describe group:g"]).await;
    let total = list::<v1::ListTopicStatsResponse>(&running, "u", "Topic", by("")).await.total.unwrap();
    assert_eq!((total.record_count, total.group_count), (Some(1), Some(1)));
    let groups = list::<v1::ListGroupStatsResponse>(&running, "u", "Group", by("")).await.groups;
    assert_eq!(
        (groups.len(), groups[0].topics.join(" "), groups[0].lag_records),
        (1, "eu-a".into(), Some(1))
    );
    assert_eq!(list::<v1::ListQueueStatsResponse>(&running, "u", "Queue", by("")).await.total_count, 0);
    assert!(!history(&running, "u", Metric::BytesIn, ("eu-a", ""), 0).await.is_empty());
    running.create_user("v", &[]).await;
    running.allow("v", &["describe topic:eu-a", "describe group:hidden"]).await;
    assert!(!history(&running, "v", Metric::LagRecords, ("", "hidden"), 0).await.is_empty());
    for (metric, subject) in [
        (Metric::BytesIn, ("", "")),
        (Metric::BytesIn, ("secret", "")),
        (Metric::LagSeconds, ("", "hidden")),
        (Metric::LagSeconds, ("", "g")),
        (Metric::LagRecords, ("", "g")),
        (Metric::DeadRecords, ("secret", "g")),
    ] {
        assert!(history(&running, "u", metric, subject, 0).await.is_empty(), "{subject:?}");
        assert!(!history(&running, "admin", metric, subject, 0).await.is_empty(), "{subject:?}");
    }
    running.stop().await;
}
