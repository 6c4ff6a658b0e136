//! This broker's part of the lists of topics and queues: sums over the partitions that it leads.

use crate::figures::history::Metric;
use crate::figures::metrics::queues::led_queues;
use mq_engine::PartitionView;
use mq_model::image::{Image, Topic};
use mq_node::Node;
use mq_peer::wire::response::{Flow, QueueTotals, TopicTotals};
use mq_types::TopicId;

/// `rate` gives this broker's present rates.
pub(crate) fn of_topics(node: &Node, rate: impl Fn(Metric, TopicId) -> f64) -> Vec<TopicTotals> {
    let image = node.images.current();
    let all = image.topics.values().map(|topic| {
        let mut totals = TopicTotals {
            topic_id: topic.id.0.to_vec(),
            records_in_per_second: rate(Metric::RecordsIn, topic.id),
            bytes_in_per_second: rate(Metric::BytesIn, topic.id),
            bytes_out_per_second: rate(Metric::BytesOut, topic.id),
            ..TopicTotals::default()
        };
        let sizes = |view: &PartitionView| {
            view.serving.then(|| (view.size_bytes, view.high_watermark - view.log_start))
        };
        for (size_bytes, offset_count) in
            topic.partitions.iter().filter_map(|it| node.views.with_view(it.quorum, sizes)?)
        {
            totals.led_count += 1;
            totals.size_bytes += size_bytes;
            totals.offset_count += offset_count;
        }
        totals
    });
    all.filter(|it| it.led_count > 0 || it.bytes_in_per_second + it.bytes_out_per_second > 0.0).collect()
}

/// The totals of the queues on the topics that are wanted. Their flows have no rates yet.
pub(crate) fn of_queues(node: &Node, is_wanted: impl Fn(&Image, &Topic) -> bool) -> Vec<QueueTotals> {
    let image = node.images.current();
    let flow = |count| Some(Flow { count, per_second: 0.0 });
    let led_end = |view: &PartitionView| view.serving.then_some(view.high_watermark.0);
    let appended_count = |topic: &Topic| {
        topic.partitions.iter().filter_map(|it| node.views.with_view(it.quorum, led_end)?).sum()
    };
    let led = led_queues(&image, &node.views, |topic| is_wanted(&image, topic));
    let all = led.into_iter().map(|queue| QueueTotals {
        topic_id: queue.topic_id.0.to_vec(),
        group: queue.group.to_owned(),
        led_count: queue.sum(|_| 1),
        ready_count: queue.sum(|it| it.ready_count),
        locked_count: queue.sum(|it| it.locked_count),
        parked_count: queue.sum(|it| it.parked_count),
        dead_count: queue.sum(|it| it.dead_count),
        oldest_age_ms: queue.oldest_age_ms().unsigned_abs(),
        subscribers_count: queue.subscribers_count(),
        appended: flow(appended_count(&image.topics[&queue.topic_id])),
        delivered: flow(queue.sum(|it| it.totals.delivered)),
        accepted: flow(queue.sum(|it| it.totals.ack_ages.iter().sum())),
        redelivered_count: Some(queue.sum(|it| it.totals.redelivered)),
        ready_bytes: queue.sum_if_known(|it| it.ready_bytes),
        locked_bytes: queue.sum_if_known(|it| it.locked_bytes),
    });
    all.collect()
}
