//! The history for plots. Every 5 s a broker samples itself, and the topics, groups and queues that it leads.
//!
//! The samples are in memory (`store`), and a `file` carries them over restarts. They are no topic, because plots matter
//! most when the cluster fails.

mod file;
mod metric;
mod store;

pub use metric::Metric;
pub(crate) use store::{Key, Resolution, STEP_COUNT};

use self::store::{Sample, Store};
use crate::figures::metrics::Measured;
use crate::figures::metrics::queues::led_queues;
use crate::figures::queue_rates::QueueRates;
use crate::figures::totals;
use mq_model::Feature;
use mq_model::image::{Image, Topic};
use mq_node::{Node, wall_ms};
use mq_peer::wire::{call, response};
use mq_types::{Level, TopicId};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;

/// The most series that one call reads.
pub const SERIES_PER_CALL_MAX: usize = 100;
/// A broker that is killed loses the samples of at most this time.
const SAVE_INTERVAL: Duration = Duration::from_secs(600);
/// An unknown lag or count makes a sample infinite. Unlike NaN, which is no part at all, infinity survives every sum and
/// maximum. An older broker would pass it on to its clients.
const UNKNOWN_PARTS: Feature = Feature { name: "gaps for unknown figures", level: Level::SIXTEENTH };

/// One broker's samples.
pub(crate) struct History {
    node: Arc<Node>,
    measured: Measured,
    store: Mutex<Store>,
    /// The last sample, also of the series for which the store has no room.
    latest: Mutex<Sample>,
    queue_rates: Mutex<QueueRates>,
    /// Locked while the file is written. `None` after the last time: the directory may then be another broker's.
    directory: Mutex<Option<PathBuf>>,
}

impl History {
    pub(crate) fn open(node: Arc<Node>, measured: Measured, directory: &Path) -> History {
        let mut store = file::read(directory);
        store.fit(node.limits.memory);
        let (store, directory) = (Mutex::new(store), Mutex::new(Some(directory.to_owned())));
        History { node, measured, store, latest: Mutex::default(), queue_rates: Mutex::default(), directory }
    }

    /// Samples at each multiple of the step, as all brokers do. Never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        let step_ms = Resolution::Fine.step_ms();
        let (mut sampled_at, mut saved_at) = (Instant::now(), Instant::now());
        loop {
            // To the nearest multiple and a step further, since a timer may end a little early by the wall clock.
            let nearest_step = || (wall_ms().unsigned_abs() + step_ms / 2) / step_ms;
            let wait_ms = ((nearest_step() + 1) * step_ms).saturating_sub(wall_ms().unsigned_abs());
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
            let (history, step) = (Arc::clone(&self), nearest_step());
            let elapsed = std::mem::replace(&mut sampled_at, Instant::now()).elapsed();
            _ = spawn_blocking(move || {
                let sample = history.sample(elapsed);
                history.store.lock().add(step, &sample);
                history.forget_deleted();
                *history.latest.lock() = sample;
            })
            .await;
            if saved_at.elapsed() >= SAVE_INTERVAL {
                saved_at = Instant::now();
                let history = Arc::clone(&self);
                _ = spawn_blocking(move || history.save(history.directory.lock().as_deref())).await;
            }
        }
    }

    /// Saves the samples for the last time.
    pub(crate) async fn close(self: Arc<Self>) {
        _ = spawn_blocking(move || self.save(self.directory.lock().take().as_deref())).await;
    }

    /// A rate of a topic on this broker, in the last sample.
    pub(crate) fn latest_rate(&self, metric: Metric, topic: TopicId) -> f64 {
        self.latest
            .lock()
            .get(&Key { topic: Some(topic), ..Key::of_broker(metric) })
            .map_or(0.0, |rate| (*rate).into())
    }

    /// The totals that a call asks for, with the rates of the last sample.
    pub(crate) fn queue_totals(&self, call: &call::Totals) -> Vec<response::QueueTotals> {
        let mut queues = totals::of_queues(&self.node, |image, topic| {
            (call.topic_id.is_empty() || call.topic_id == topic.id.0)
                && (call.with_exclusive || !image.is_exclusive(topic))
        });
        for queue in &mut queues {
            let topic = TopicId::from_slice(&queue.topic_id).expect("it is the id of a topic");
            queue.appended.get_or_insert_default().per_second = self.latest_rate(Metric::RecordsIn, topic);
            self.queue_rates.lock().fill_in(queue);
        }
        queues
    }

    pub(crate) fn read(&self, call: &call::History) -> response::History {
        let resolution = if call.is_coarse { Resolution::Coarse } else { Resolution::Fine };
        let steps = call.first_step..call.first_step.saturating_add(STEP_COUNT.min(call.step_count.into()));
        let (store, mut values) = (self.store.lock(), Vec::new());
        for key in call.series.iter().take(SERIES_PER_CALL_MAX) {
            values.extend(store.read(Key::from_wire(key).as_ref(), resolution, steps.clone()));
        }
        response::History { values }
    }

    /// No client can name a purged topic or a deleted group, so their series would only take the room of others.
    fn forget_deleted(&self) {
        let image = self.node.images.current();
        if !image.is_known() {
            return;
        }
        let is_deleted_group = self.measured.groups.deleted(Arc::clone(&image));
        let mut store = self.store.lock();
        store.retain_topics(|topic| image.replicated_topic(topic).is_some());
        store.retain_groups(|group| !is_deleted_group(group));
    }

    fn save(&self, directory: Option<&Path>) {
        let Some(directory) = directory.filter(|_| !self.latest.lock().is_empty()) else { return };
        let bytes = file::encode(&self.store.lock());
        if bytes.len() as u64 <= self.node.metrics.disk_spare_bytes()
            && let Err(error) = file::write(directory, &bytes)
        {
            tracing::warn!(%error, "the history for plots was not saved, and will have a gap after a restart");
        }
    }

    fn sample(&self, elapsed: Duration) -> Sample {
        let (image, traffic, mut sample) =
            (self.node.images.current(), self.node.metrics.take_traffic(), Sample::new());
        let mut add = |metric: Metric, topic: Option<TopicId>, group: &str, value: f64| {
            let own = Key { metric, topic, group: group.to_owned() };
            for key in own.has_subject().then_some(own).into_iter().chain([Key::of_broker(metric)]) {
                let sum = sample.entry(key).or_insert(f32::NAN);
                *sum = metric.merge(*sum, value as f32);
            }
        };
        for metric in Metric::ALL {
            let own = match metric {
                Metric::CommitSeconds => traffic.commit_p99_seconds().unwrap_or(f64::NAN),
                Metric::DiskFreeBytes => self.node.metrics.disk_free_bytes() as f64,
                _ => 0.0,
            };
            add(metric, None, "", own);
        }
        for (quorum, counts) in &traffic.partitions {
            let topic = image.partition(*quorum).map(|(topic, _)| topic.id);
            let rate = |count: u64| count as f64 / elapsed.as_secs_f64();
            add(Metric::RecordsIn, topic, "", rate(counts.records_in));
            add(Metric::BytesIn, topic, "", rate(counts.bytes_in));
            add(Metric::BytesOut, topic, "", rate(counts.bytes_out));
        }
        for (group, lag) in self.measured.groups.lags() {
            add(Metric::LagSeconds, None, &group, lag.ms.map_or(f64::NAN, |ms| ms as f64 / 1e3));
            add(Metric::LagRecords, None, &group, lag.records.map_or(f64::NAN, |count| count as f64));
        }
        if self.measured.groups.has_unknown_lag() && image.has(UNKNOWN_PARTS) {
            add(Metric::LagSeconds, None, "", f64::INFINITY);
            add(Metric::LagRecords, None, "", f64::INFINITY);
        }

        let queues = led_queues(&image, &self.node.views, |_| true);
        let mut rates = self.queue_rates.lock();
        *rates = rates.after(&queues, elapsed);
        for queue in queues.iter().filter(|queue| !image.is_exclusive(&image.topics[&queue.topic_id])) {
            let topic = Some(queue.topic_id);
            add(Metric::ReadyRecords, topic, queue.group, queue.sum(|it| it.ready_count) as f64);
            add(Metric::DeadRecords, topic, queue.group, queue.sum(|it| it.dead_count) as f64);
            for (metric, rate) in rates.of(queue) {
                add(metric, topic, queue.group, rate);
            }
        }
        if image.has(UNKNOWN_PARTS) {
            for topic in self.topics_with_unled_queues(&image) {
                for group in topic.queues.keys() {
                    add(Metric::ReadyRecords, Some(topic.id), group, f64::INFINITY);
                    add(Metric::DeadRecords, Some(topic.id), group, f64::INFINITY);
                }
            }
        }
        sample
    }

    /// The topics with queues that no broker counts in full, because a replica on this one knows of no leader.
    fn topics_with_unled_queues<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = &'a Arc<Topic>> {
        let is_unled = |quorum| self.node.views.with_view(quorum, |view| view.leader.is_none()) == Some(true);
        let topics = image.names.values().map(|id| &image.topics[id]);
        let counted = topics.filter(|topic| !topic.queues.is_empty() && !image.is_exclusive(topic));
        counted.filter(move |topic| topic.partitions.iter().any(|partition| is_unled(partition.quorum)))
    }
}
