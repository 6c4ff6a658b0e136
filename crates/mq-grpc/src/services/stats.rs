//! StatsService: lists with figures, and the history.

mod page;
mod queues;

use self::page::{Figure, Page, figures};
use self::queues::list_queue_stats;
use super::admin::count_up_to;
use super::cluster::optional_broker_id;
use super::convert::{from_ms, topic_name};
use super::describe::{signed, unanswered};
use super::group::budget::within_budget;
use super::group::messages::summary;
use crate::call::Call;
use crate::status::{Answer, counted};
use mq_broker::api::{Error, invalid};
use mq_broker::image::Topic;
use mq_broker::{GroupLags, Lag, Metric, SERIES_PER_CALL_MAX, SeriesName, TopicTotals};
use mq_proto::v1;
use mq_proto::v1::stats_service_server::StatsService;
use std::collections::HashMap;
use std::ops::Add;
use std::sync::Arc;
use std::time::Duration;

/// The memory that a list reserves while it is made. This also limits how many are made at once.
const LIST_BYTES: usize = 8 << 20;
/// The same for the history, which has at most 100 series of 720 values.
const HISTORY_BYTES: usize = 1 << 20;
/// How long the list of topics waits for a coordinator, before it goes without groups and lag.
const COORDINATOR_WAIT: Duration = Duration::from_secs(1);
const GROUP_TOPICS_MAX_COUNT: usize = 10;
const SPAN_DEFAULT_SECONDS: usize = 3_600;
const SPAN_MAX_SECONDS: usize = 86_400;

const TOPIC_FIGURES: &[Figure<v1::TopicStats>] = figures! {
    partition_count: i64::saturating_add, size_bytes: i64::saturating_add, record_count: i64::saturating_add,
    records_in_per_second: i64::saturating_add, records_in_rate: f64::add,
    bytes_in_per_second: i64::saturating_add, bytes_out_per_second: i64::saturating_add,
    group_count: i64::saturating_add, lag_ms: i64::max
};
const GROUP_FIGURES: &[Figure<v1::GroupStats>] =
    figures! { member_count: i64::saturating_add, lag_records: i64::saturating_add, lag_ms: i64::max };

/// Serves StatsService.
pub(crate) struct Stats;

service! {
    impl StatsService for Stats;
    list_topic_stats(v1::ListTopicStatsRequest) -> v1::ListTopicStatsResponse;
    list_group_stats(v1::ListGroupStatsRequest) -> v1::ListGroupStatsResponse;
    list_queue_stats(v1::ListQueueStatsRequest) -> v1::ListQueueStatsResponse;
    read_history(v1::ReadHistoryRequest) -> v1::ReadHistoryResponse;
}

async fn list_topic_stats(
    call: &Call,
    request: v1::ListTopicStatsRequest,
) -> Answer<v1::ListTopicStatsResponse> {
    let page = &Page::new(request.page, TOPIC_FIGURES)?;
    within_budget(call, LIST_BYTES, || async move {
        let impatient = call.broker.waiting_for_leaders(COORDINATOR_WAIT);
        let groups =
            impatient.stats().groups(|_, topics| topics.iter().any(|topic| page.includes(&topic.name)));
        let groups = async { if request.without_groups { None } else { groups.await.ok() } };
        let topics = call.broker.stats().topics(|topic| topic.deleted_at_ms.is_none());
        let (topics, groups) = tokio::join!(topics, groups);
        let mut lags = HashMap::<_, Vec<_>>::new();
        for (topic, lag) in groups.iter().flatten().flat_map(|group| &group.topics) {
            lags.entry(topic.id).or_default().push(*lag);
        }
        let answers = topics.map_err(counted)?;
        let (topics, total_count, total) = page.cut(answers.items.iter().map(|(topic, parts)| {
            let lags = groups.is_some().then(|| lags.remove(&topic.id).unwrap_or_default());
            (topic.name.clone(), topic_row(topic, parts.as_deref(), lags.as_deref()))
        }));
        Ok(v1::ListTopicStatsResponse {
            topics,
            total_count,
            total,
            unanswered: unanswered(answers.unanswered),
        })
    })
    .await
}

fn topic_row(topic: &Topic, parts: Option<&[TopicTotals]>, lags: Option<&[Lag]>) -> v1::TopicStats {
    let sum = |of: fn(&TopicTotals) -> u64| parts.map(|parts| signed(parts.iter().map(of).sum()));
    let exact_rate = |of: fn(&TopicTotals) -> f64| parts.map(|parts| parts.iter().map(of).sum::<f64>());
    let rate = |of| exact_rate(of).map(|rate| rate.ceil() as i64);
    v1::TopicStats {
        topic: topic.name.clone(),
        replication_factor: topic.replication_factor as i32,
        partition_count: Some(topic.partitions.len() as i64),
        size_bytes: sum(|it| it.size_bytes),
        record_count: sum(|it| it.offset_count),
        records_in_per_second: rate(|it| it.records_in_per_second),
        records_in_rate: exact_rate(|it| it.records_in_per_second),
        bytes_in_per_second: rate(|it| it.bytes_in_per_second),
        bytes_out_per_second: rate(|it| it.bytes_out_per_second),
        group_count: lags.map(|lags| lags.len() as i64),
        lag_ms: lags.and_then(|lags| highest_ms(lags.iter())),
    }
}

fn highest_ms<'a>(mut lags: impl Iterator<Item = &'a Lag>) -> Option<i64> {
    lags.try_fold(0, |most, lag| Some(signed(lag.ms?).max(most)))
}

async fn list_group_stats(
    call: &Call,
    request: v1::ListGroupStatsRequest,
) -> Answer<v1::ListGroupStatsResponse> {
    let (page, only) = (&Page::new(request.page, GROUP_FIGURES)?, &topic_name(request.topic)?);
    let is_wanted = |name: &str, topics: &[&Arc<Topic>]| {
        page.includes(name) && (only.is_empty() || topics.iter().any(|topic| topic.name == *only))
    };
    let row = |GroupLags { group, mut topics }| {
        topics.retain(|(topic, _)| only.is_empty() || topic.name == *only);
        let v1::GroupSummary { group: name, state, member_count, .. } = summary(&group);
        let row = v1::GroupStats {
            group: name,
            state,
            topics: topics.iter().take(GROUP_TOPICS_MAX_COUNT).map(|(topic, _)| topic.name.clone()).collect(),
            member_count: Some(member_count.into()),
            lag_records: topics.iter().map(|(_, lag)| lag.records.map(signed)).sum(),
            lag_ms: highest_ms(topics.iter().map(|(_, lag)| lag)),
        };
        (group.name, row)
    };
    within_budget(call, LIST_BYTES, || async move {
        let groups = call.broker.stats().groups(is_wanted).await.map_err(counted)?;
        let (groups, total_count, total) = page.cut(groups.into_iter().map(row));
        Ok(v1::ListGroupStatsResponse { groups, total_count, total })
    })
    .await
}

async fn read_history(call: &Call, request: v1::ReadHistoryRequest) -> Answer<v1::ReadHistoryResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    if !(1..=SERIES_PER_CALL_MAX).contains(&request.series.len()) {
        let problem = format!("{} are named; expected 1 to {SERIES_PER_CALL_MAX}", request.series.len());
        return Err(invalid("series", problem).into());
    }
    let seconds =
        count_up_to("span_seconds", request.span_seconds, SPAN_MAX_SECONDS)?.unwrap_or(SPAN_DEFAULT_SECONDS);
    let names = &request.series.into_iter().map(series_name).collect::<Result<Vec<_>, _>>()?;
    within_budget(call, HISTORY_BYTES, || async move {
        let samples =
            call.broker.stats().history(names, Duration::from_secs(seconds as u64)).await.map_err(counted)?;
        Ok(v1::ReadHistoryResponse {
            first_time: Some(from_ms(signed(samples.first_ms))),
            step_seconds: (samples.step_ms / 1_000) as i32,
            series: samples.series.items.into_iter().map(|values| v1::Series { values }).collect(),
            unanswered: unanswered(samples.series.unanswered),
        })
    })
    .await
}

fn series_name(name: v1::SeriesName) -> Result<SeriesName, Error> {
    let metric = Metric::of_number(name.metric.cast_unsigned());
    Ok(SeriesName {
        metric: metric
            .ok_or_else(|| invalid("metric", "it is missing or unknown; for example, use METRIC_BYTES_IN"))?,
        topic: topic_name(name.topic)?,
        group: name.group,
        broker: optional_broker_id(name.broker_id)?,
    })
}
