//! The lists of queues with their figures.

use super::LIST_BYTES;
use super::page::{Figure, Page};
use crate::call::Call;
use crate::services::describe::{signed, unanswered};
use crate::services::group::budget::within_budget;
use crate::services::queue::messages::dead_letter_route;
use crate::status::{Answer, counted};
use mq_broker::image::{DeclaredQueue, Image};
use mq_broker::{Flow, QueueFigures, QueueTotals};
use mq_proto::v1;
use std::collections::HashMap;
use std::ops::Add;

const FIGURES: &[Figure<v1::QueueStats>] = super::page::figures! {
    ready_count: i64::saturating_add,
    locked_count: i64::saturating_add,
    parked_count: i64::saturating_add,
    dead_count: i64::saturating_add,
    oldest_age_ms: i64::max,
    consumer_count: i64::saturating_add,
    records_in_per_second: i64::saturating_add,
    delivered_per_second: i64::saturating_add,
    accepted_per_second: i64::saturating_add,
    records_in_rate: f64::add,
    delivered_rate: f64::add,
    accepted_rate: f64::add
};

pub(super) async fn list_queue_stats(
    call: &Call,
    request: v1::ListQueueStatsRequest,
) -> Answer<v1::ListQueueStatsResponse> {
    let request = &request;
    let _admitted = call.shared.waiting.admit(request, 0)?;
    let page = &Page::new(request.page.clone(), FIGURES)?;
    let fits = |wanted: &str, own: &str| wanted.is_empty() || wanted == own;
    within_budget(call, LIST_BYTES, || async move {
        let answers = call.broker.stats().queues().await.map_err(counted)?;
        let image = call.broker.image();
        let declared = amqp_names(&image);
        let rows = answers.items.iter().filter_map(|(queue, parts)| {
            let names = declared.get(&queue.topic.id.0[..]).filter(|_| queue.group == DeclaredQueue::GROUP);
            let (virtual_host, amqp_name) = names.copied().unwrap_or_default();
            if !fits(&request.topic, &queue.topic.name) || !fits(&request.virtual_host, virtual_host) {
                return None;
            }
            let stats = v1::QueueStats {
                topic: queue.topic.name.clone(),
                group: queue.group.clone(),
                virtual_host: virtual_host.to_owned(),
                amqp_name: amqp_name.to_owned(),
                dead_letter_route: call.broker.queues().dead_letter_route(queue).map(dead_letter_route),
                ..parts.as_deref().map(figures).unwrap_or_default()
            };
            Some((searched_name(&stats), stats))
        });
        let (queues, total_count, total) = page.cut(rows);
        Ok(v1::ListQueueStatsResponse {
            queues,
            total_count,
            total,
            unanswered: unanswered(answers.unanswered),
        })
    })
    .await
}

/// The virtual host and the name of each queue that was declared, by the id of its topic.
fn amqp_names(image: &Image) -> HashMap<&[u8], (&str, &str)> {
    let mut names = HashMap::new();
    for (host, declared) in image.topology.hosts.iter() {
        for (name, queue) in declared.queues.iter() {
            names.insert(&queue.topic_id[..], (host.as_str(), name.as_str()));
        }
    }
    names
}

/// The text by which a row is sorted and searched for.
fn searched_name(row: &v1::QueueStats) -> String {
    let is_named_otherwise = !row.amqp_name.is_empty() && row.amqp_name != row.topic;
    let amqp_name = if is_named_otherwise { format!("\n{}", row.amqp_name) } else { String::new() };
    format!("{}/{}{amqp_name}", row.topic, row.group)
}

fn figures(parts: &[QueueTotals]) -> v1::QueueStats {
    let sum = |of: fn(&QueueTotals) -> u64| Some(signed(parts.iter().map(of).sum()));
    let traffic = QueueFigures::of(&Vec::from_iter(parts));
    let rate = |flow: Flow| Some(flow.per_second.ceil() as i64);
    v1::QueueStats {
        ready_count: sum(|it| it.ready_count),
        locked_count: sum(|it| it.locked_count),
        parked_count: sum(|it| it.parked_count),
        dead_count: sum(|it| it.dead_count),
        oldest_age_ms: parts.iter().map(|it| signed(it.oldest_age_ms)).max(),
        consumer_count: Some(traffic.subscribers_count.into()),
        records_in_per_second: rate(traffic.appended),
        delivered_per_second: rate(traffic.delivered),
        accepted_per_second: rate(traffic.accepted),
        records_in_rate: Some(traffic.appended.per_second),
        delivered_rate: Some(traffic.delivered.per_second),
        accepted_rate: Some(traffic.accepted.per_second),
        ..Default::default()
    }
}
