//! The metrics of the queues that this broker leads, summed over their partitions here. They are half a second old at most.

use crate::amqp;
use mq_engine::controller::DeclaredQueue;
use mq_engine::queues::{ACK_AGE_BOUNDS_MS, DiscardCause, Summary};
use mq_node::routing::Images;
use mq_node::{Views, wall_ms};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use std::fmt;
use std::sync::Arc;

#[derive(EncodeLabelSet)]
struct ByQueue {
    topic: String,
    group: String,
}

pub(super) struct QueueMetrics {
    pub(super) views: Arc<Views>,
    pub(super) images: Arc<Images>,
    /// How many queues have series of their own.
    pub(super) queues_max: usize,
    pub(super) unroutable: Counter,
}

impl fmt::Debug for QueueMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueueMetrics").field("queues_max", &self.queues_max).finish_non_exhaustive()
    }
}

type Series = (&'static str, &'static str, fn(&Summary) -> u64);

const GAUGES: [Series; 5] = [
    ("queue_ready_records", "Records that wait for a consumer.", |it| it.ready_count),
    ("queue_locked_records", "Records that consumers hold.", |it| it.locked_count),
    ("queue_parked_records", "Records that are delayed, or wait for their next attempt.", |it| {
        it.parked_count
    }),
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

impl QueueMetrics {
    fn queues(&self) -> Vec<(ByQueue, Vec<Summary>)> {
        let (image, mut all) = (self.images.current(), Vec::new());
        let topics = image.names.values().map(|id| &image.topics[id]);
        for topic in topics.filter(|topic| !topic.queues.is_empty() && !image.is_exclusive(topic)) {
            let mut led = Vec::from_iter(
                topic.partitions.iter().flat_map(|partition| self.views.queues.of(partition.quorum)),
            );
            for (group, info) in &topic.queues {
                let mut own = Vec::from_iter(led.extract_if(.., |summary| summary.queue == info.id));
                own.iter_mut().for_each(|summary| amqp::correct_for_stream(summary, &image, topic, group));
                all.extend(
                    (!own.is_empty())
                        .then(|| (ByQueue { topic: topic.name.clone(), group: group.clone() }, own)),
                );
            }
        }
        all.truncate(self.queues_max);
        all
    }

    /// Each cause has its series from the start: `increase()` misses the first value of a series.
    fn encode_discards(
        &self,
        encoder: &mut DescriptorEncoder,
        queues: &[(ByQueue, Vec<Summary>)],
    ) -> fmt::Result {
        let help = "Records that were given up although no consumer had accepted them, by cause.";
        let mut family =
            encoder.encode_descriptor("queue_discarded_records", help, None, MetricType::Counter)?;
        let mut encode = |topic: &str, group: &str, cause: &str, count: u64| {
            let labels = [("topic", topic), ("group", group), ("cause", cause)];
            family.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(&count, None)
        };
        for (ByQueue { topic, group }, summaries) in queues {
            for cause in DiscardCause::ALL {
                encode(
                    topic,
                    group,
                    cause.name(),
                    summaries.iter().map(|it| it.totals.discarded_for(cause)).sum(),
                )?;
            }
            encode(topic, group, "trimmed", summaries.iter().map(|it| it.trimmed_count).sum())?;
        }
        match self.unroutable.get() {
            0 => Ok(()),
            count => encode("", DeclaredQueue::GROUP, "unroutable", count),
        }
    }
}

impl Collector for QueueMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let queues = self.queues();
        for (series, is_gauge) in [(&GAUGES[..], true), (&COUNTERS[..], false)] {
            for (name, help, value) in series {
                let kind = if is_gauge { MetricType::Gauge } else { MetricType::Counter };
                let mut family = encoder.encode_descriptor(name, help, None, kind)?;
                for (labels, summaries) in &queues {
                    let (mut one, sum) =
                        (family.encode_family(labels)?, summaries.iter().map(value).sum::<u64>());
                    if is_gauge {
                        one.encode_gauge(&sum)
                    } else {
                        one.encode_counter::<NoLabelSet, _, u64>(&sum, None)
                    }?;
                }
            }
        }
        self.encode_discards(&mut encoder, &queues)?;
        let help = "The age of the oldest record that is ready or locked.";
        let mut family =
            encoder.encode_descriptor("queue_oldest_age_seconds", help, None, MetricType::Gauge)?;
        for (labels, summaries) in &queues {
            let oldest_ms = summaries.iter().filter_map(|summary| summary.oldest_appended_at_ms).min();
            let age_ms = oldest_ms.map_or(0, |at_ms| wall_ms().saturating_sub(at_ms).max(0));
            family.encode_family(labels)?.encode_gauge(&(age_ms as f64 / 1e3))?;
        }
        let help = "From the append of a record until its consumer accepts it.";
        let mut family = encoder.encode_descriptor("queue_ack_seconds", help, None, MetricType::Histogram)?;
        for (labels, summaries) in &queues {
            let bounds = ACK_AGE_BOUNDS_MS.iter().map(|ms| *ms as f64 / 1e3).chain([f64::INFINITY]);
            let count = |at: usize| summaries.iter().filter_map(|it| it.totals.ack_ages.get(at)).sum::<u64>();
            let buckets = Vec::from_iter(bounds.enumerate().map(|(at, bound)| (bound, count(at))));
            let sum = summaries.iter().map(|it| it.totals.ack_ages_sum_ms as f64 / 1e3).sum();
            let total = buckets.iter().map(|bucket| bucket.1).sum();
            family.encode_family(labels)?.encode_histogram::<NoLabelSet>(sum, total, &buckets, None)?;
        }
        Ok(())
    }
}
