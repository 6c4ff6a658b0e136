//! The metrics of the queues that this broker leads, summed over their partitions here. They are half a second old at most.

use super::ranking::{AGE_STEP_MS, BACKLOG_STEP_RECORDS, worst_first};
use super::{BrokerMetrics, Omitted, counters, gauges};
use crate::amqp;
use mq_model::image::{DeclaredQueue, Image, Topic};
use mq_model::queues::{ACK_AGE_BOUNDS_MS, DiscardCause, Summary};
use mq_node::{Views, wall_ms};
use mq_types::{QuorumId, TopicId};
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::Histogram;
use std::fmt;

/// A queue with the summaries of the partitions that this broker leads.
pub(crate) struct LedQueue<'a> {
    topic: &'a str,
    pub(crate) topic_id: TopicId,
    pub(crate) group: &'a str,
    pub(crate) partitions: Vec<(QuorumId, Summary)>,
}

type Series = (&'static str, &'static str, fn(&Summary) -> u64);

const GAUGES: [Series; 5] = [
    ("queue_ready_records", "Records ready for delivery.", |it| it.ready_count),
    ("queue_locked_records", "Delivered, unacked records.", |it| it.locked_count),
    ("queue_parked_records", "Records that are delayed or waiting for a retry.", |it| it.parked_count),
    ("queue_dead_records", "Dead letters.", |it| it.dead_count),
    ("queue_trimmed_records", "Offsets that were deleted from the log before they were settled.", |it| {
        it.trimmed_count
    }),
];
const COUNTERS: [Series; 2] = [
    ("queue_delivered_records", "Deliveries.", |it| it.totals.delivered),
    ("queue_redelivered_records", "Deliveries of records that may have been delivered before.", |it| {
        it.totals.redelivered
    }),
];

pub(super) fn encode(metrics: &BrokerMetrics, encoder: &mut DescriptorEncoder) -> fmt::Result {
    let image = metrics.images.current();
    let mut queues = worst_first(
        led_queues(&image, &metrics.views, |topic| !image.is_exclusive(topic)),
        LedQueue::problems,
    );
    let omitted = Omitted {
        over_limit_count: queues.len().saturating_sub(metrics.queues_max),
        exclusive_count: led_queues(&image, &metrics.views, |topic| image.is_exclusive(topic)).len(),
    };
    let help = "Queues without metrics: beyond the limit (telemetry.queues_max), or exclusive AMQP queues.";
    omitted.encode(encoder, "queues_omitted", help)?;
    queues.truncate(metrics.queues_max);

    for (name, help, value) in GAUGES {
        gauges(encoder, name, help, queues.iter().map(|queue| (queue.labels(), queue.sum(value))))?;
    }
    for (name, help, value) in COUNTERS {
        counters(encoder, name, help, queues.iter().map(|queue| (queue.labels(), queue.sum(value))))?;
    }

    let help = "Records discarded without being acknowledged, by cause.";
    let unroutable = [("topic", ""), ("group", DeclaredQueue::GROUP), ("cause", "unroutable")];
    let unroutable = Some((unroutable, metrics.measured.unroutable.get())).filter(|(_, count)| *count > 0);
    let discards = queues.iter().flat_map(LedQueue::discards).chain(unroutable);
    counters(encoder, "queue_discarded_records", help, discards)?;

    let help = "The age of the oldest record that is ready or locked.";
    let ages = queues.iter().map(|queue| (queue.labels(), queue.oldest_age_ms() as f64 / 1e3));
    gauges(encoder, "queue_oldest_age_seconds", help, ages)?;

    let help = "Time from a record's append to its acknowledgement.";
    let mut family = encoder.encode_descriptor("queue_ack_seconds", help, None, Histogram)?;
    for queue in &queues {
        let bounds = ACK_AGE_BOUNDS_MS.iter().map(|ms| *ms as f64 / 1e3).chain([f64::INFINITY]);
        let count = |at: usize| queue.sum(|it| it.totals.ack_ages.get(at).copied().unwrap_or(0));
        let buckets = Vec::from_iter(bounds.enumerate().map(|(at, bound)| (bound, count(at))));
        let sum = queue.summaries().map(|it| it.totals.ack_ages_sum_ms as f64 / 1e3).sum();
        let total = buckets.iter().map(|(_, count)| count).sum();
        family.encode_family(&queue.labels())?.encode_histogram::<NoLabelSet>(sum, total, &buckets, None)?;
    }
    Ok(())
}

/// The queues on the topics that are wanted.
pub(crate) fn led_queues<'a>(
    image: &'a Image,
    views: &Views,
    is_wanted: impl Fn(&Topic) -> bool,
) -> Vec<LedQueue<'a>> {
    let mut queues = Vec::new();
    let topics = image.names.values().map(|id| &image.topics[id]);
    for topic in topics.filter(|topic| !topic.queues.is_empty() && is_wanted(topic)) {
        let summaries_of = |quorum| views.queues.of(quorum).into_iter().map(move |it| (quorum, it));
        let mut led = Vec::from_iter(topic.partitions.iter().flat_map(|it| summaries_of(it.quorum)));
        for (group, info) in &topic.queues {
            let mut partitions = Vec::from_iter(led.extract_if(.., |(_, summary)| summary.queue == info.id));
            for (_, summary) in &mut partitions {
                amqp::correct_for_stream(summary, image, topic, group);
            }
            if !partitions.is_empty() {
                queues.push(LedQueue { topic: &topic.name, topic_id: topic.id, group, partitions });
            }
        }
    }
    queues
}

impl LedQueue<'_> {
    fn summaries(&self) -> impl Iterator<Item = &Summary> {
        self.partitions.iter().map(|(_, summary)| summary)
    }

    fn labels(&self) -> [(&str, &str); 2] {
        [("topic", self.topic), ("group", self.group)]
    }

    /// What the alerts on queues look at, and the backlog.
    fn problems(&self) -> [u64; 4] {
        let undeliverable = [DiscardCause::NoRoute, DiscardCause::Cycle, DiscardCause::TargetRefused];
        [
            self.oldest_age_ms().unsigned_abs() / AGE_STEP_MS,
            self.sum(|it| it.dead_count),
            undeliverable.into_iter().map(|cause| self.sum(|it| it.totals.discarded_for(cause))).sum(),
            self.sum(|it| it.ready_count) / BACKLOG_STEP_RECORDS,
        ]
    }

    pub(crate) fn sum(&self, value: impl Fn(&Summary) -> u64) -> u64 {
        self.summaries().map(value).sum()
    }

    /// `None` unless all partitions have the value.
    pub(crate) fn sum_if_known(&self, value: fn(&Summary) -> Option<u64>) -> Option<u64> {
        self.summaries().map(value).sum()
    }

    pub(crate) fn subscribers_count(&self) -> u32 {
        self.summaries().map(|summary| summary.subscribers_count).max().unwrap_or(0)
    }

    pub(crate) fn oldest_age_ms(&self) -> i64 {
        let oldest_ms = self.summaries().filter_map(|summary| summary.oldest_appended_at_ms).min();
        oldest_ms.map_or(0, |at_ms| wall_ms().saturating_sub(at_ms).max(0))
    }

    /// Each cause has its series from the start: `increase()` misses the first value of a series.
    fn discards(&self) -> impl Iterator<Item = ([(&str, &str); 3], u64)> {
        let counts =
            DiscardCause::ALL.map(|cause| (cause.name(), self.sum(|it| it.totals.discarded_for(cause))));
        let counts = counts.into_iter().chain([("trimmed", self.sum(|it| it.trimmed_count))]);
        counts.map(|(cause, count)| ([("topic", self.topic), ("group", self.group), ("cause", cause)], count))
    }
}
