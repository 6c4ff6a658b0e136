//! The samples of one broker: an hour in fine steps and a day in coarse ones, in bounded memory. NaN is a gap.

use super::Metric;
use mq_node::memory::{MemoryLimit, shares};
use mq_peer::wire::SeriesKey;
use mq_types::TopicId;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::ops::Range;

/// How many steps of each resolution are kept.
pub(crate) const STEP_COUNT: u64 = 720;
const FINE_PER_COARSE: u64 = 24;
/// So many series take less than 32 MiB.
pub(super) const SERIES_MAX: usize = 5_000;
/// A series that has been idle for so many fine steps gives way to a new one that is not.
const IDLE_STEPS: u64 = 12;

/// Step `n` is the time that ends `n` steps after the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resolution {
    Fine,
    Coarse,
}

/// Names a series.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    pub(crate) metric: Metric,
    pub(crate) topic: Option<TopicId>,
    pub(crate) group: String,
}

pub(super) type Sample = HashMap<Key, f32>;

/// Two rings, in which a step has the place `step % STEP_COUNT`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Series {
    #[prost(float, repeated, tag = "1")]
    pub(super) fine: Vec<f32>,
    #[prost(float, repeated, tag = "2")]
    pub(super) coarse: Vec<f32>,
    /// The last fine step with a value above 0.
    #[prost(uint64, tag = "3")]
    active_step: u64,
}

pub(super) struct Store {
    /// The last fine step that was sampled.
    pub(super) last_step: u64,
    pub(super) series: HashMap<Key, Series>,
    /// The values of every rate that has no series: 0, but a gap wherever the traffic of some topic was not kept.
    pub(super) quiet: Series,
    pub(super) series_max: usize,
}

impl Resolution {
    pub(crate) fn step_ms(self) -> u64 {
        5_000 * self.fine_steps()
    }

    fn fine_steps(self) -> u64 {
        if self == Resolution::Fine { 1 } else { FINE_PER_COARSE }
    }
}

impl Key {
    pub(crate) fn of_broker(metric: Metric) -> Key {
        Key { metric, topic: None, group: String::new() }
    }

    pub(super) fn has_subject(&self) -> bool {
        self.topic.is_some() || !self.group.is_empty()
    }

    pub(super) fn from_wire(key: &SeriesKey) -> Option<Key> {
        let (topic, group) = (TopicId::from_slice(&key.topic_id), key.group.clone());
        Some(Key { metric: Metric::of_number(key.metric)?, topic, group })
    }

    pub(crate) fn to_wire(&self) -> SeriesKey {
        let topic_id = self.topic.map(|id| id.0.to_vec()).unwrap_or_default();
        SeriesKey { metric: self.metric as u32, topic_id, group: self.group.clone() }
    }
}

fn place(step: u64) -> usize {
    (step % STEP_COUNT) as usize
}

impl Series {
    fn unknown() -> Series {
        let gaps = vec![f32::NAN; STEP_COUNT as usize];
        Series { fine: gaps.clone(), coarse: gaps, active_step: 0 }
    }

    fn add(&mut self, metric: Metric, last_step: u64, step: u64, value: f32) {
        let coarse_step = step.div_ceil(FINE_PER_COARSE);
        let missed = |last: u64, next: u64| (last + 1..next).take(STEP_COUNT as usize).map(place);
        missed(last_step, step).for_each(|at| self.fine[at] = f32::NAN);
        missed(last_step.div_ceil(FINE_PER_COARSE), coarse_step).for_each(|at| self.coarse[at] = f32::NAN);
        self.fine[place(step)] = value;
        let in_coarse_step =
            ((coarse_step - 1) * FINE_PER_COARSE + 1..=step).map(|step| self.fine[place(step)]);
        self.coarse[place(coarse_step)] = metric.condense(in_coarse_step);
        if value > 0.0 {
            self.active_step = step;
        }
    }
}

impl Default for Store {
    fn default() -> Store {
        Store { last_step: 0, series: HashMap::new(), quiet: Series::unknown(), series_max: SERIES_MAX }
    }
}

impl Store {
    /// Lowers the number of series to what the limit allows. Those that have been idle for longest go first.
    pub(super) fn fit(&mut self, memory: MemoryLimit) {
        self.series_max = memory.fit(SERIES_MAX, shares::BYTES_PER_HISTORY_SERIES);
        let mut keys = Vec::from_iter(self.series.keys().cloned());
        keys.sort_by_cached_key(|key| (key.has_subject(), Reverse(self.series[key].active_step)));
        keys.iter().skip(self.series_max).for_each(|key| self.evict(key));
    }

    pub(super) fn add(&mut self, step: u64, sample: &Sample) {
        if step + FINE_PER_COARSE < self.last_step {
            // The clock was set back, and the samples lie in the future.
            *self = Store { series_max: self.series_max, ..Store::default() };
        }
        if step <= self.last_step {
            return;
        }
        let day_ago = step.saturating_sub(STEP_COUNT * FINE_PER_COARSE);
        self.series.retain(|key, series| series.active_step > day_ago || sample.contains_key(key));
        let has_all_rates = self.admit(step, sample);
        for (key, series) in &mut self.series {
            let missing = if key.metric.is_rate() { 0.0 } else { f32::NAN };
            series.add(key.metric, self.last_step, step, sample.get(key).copied().unwrap_or(missing));
        }
        self.quiet.add(Metric::BytesIn, self.last_step, step, if has_all_rates { 0.0 } else { f32::NAN });
        self.last_step = step;
    }

    /// Drops the series of all other topics.
    pub(super) fn retain_topics(&mut self, is_kept: impl Fn(TopicId) -> bool) {
        self.series.retain(|key, _| key.topic.is_none_or(&is_kept));
    }

    /// Drops the series of all other consumer groups. Those of queues go with their topics.
    pub(super) fn retain_groups(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.series.retain(|key, _| key.topic.is_some() || key.group.is_empty() || is_kept(&key.group));
    }

    /// The values of these steps; gaps without a key.
    pub(super) fn read(
        &self,
        key: Option<&Key>,
        resolution: Resolution,
        steps: Range<u64>,
    ) -> impl Iterator<Item = f32> {
        let series = key.and_then(|key| self.series.get(key).or(key.metric.is_rate().then_some(&self.quiet)));
        let ring = series.map(|it| if resolution == Resolution::Fine { &it.fine } else { &it.coarse });
        let last = self.last_step.div_ceil(resolution.fine_steps());
        steps.map(move |step| {
            ring.filter(|_| step <= last && last - step < STEP_COUNT)
                .map_or(f32::NAN, |ring| ring[place(step)])
        })
    }

    /// Begins the new series of a sample, as far as there is room. Returns whether every rate above 0 has one.
    fn admit(&mut self, step: u64, sample: &Sample) -> bool {
        let is_active = |key: &Key| !key.has_subject() || sample.get(key).is_some_and(|value| *value > 0.0);
        let new = sample.keys().filter(|key| !self.series.contains_key(key));
        let mut new = Vec::from_iter(new.filter(|key| is_active(key) || !key.metric.is_rate()));
        new.sort_by_cached_key(|key| (key.has_subject(), Reverse(is_active(key))));
        let needed_count =
            (self.series.len() + new.partition_point(|key| is_active(key))).saturating_sub(self.series_max);
        if needed_count > 0 {
            let idle =
                self.series.iter().filter(|(key, it)| !is_active(key) && it.active_step + IDLE_STEPS < step);
            let mut idle = Vec::from_iter(idle.map(|(key, it)| (it.active_step, key.clone())));
            idle.sort_by_key(|(active_step, _)| *active_step);
            idle.iter().take(needed_count).for_each(|(_, key)| self.evict(key));
        }
        let left_out = new.split_off(new.len().min(self.series_max - self.series.len()));
        for key in new {
            self.series.insert(
                key.clone(),
                if key.metric.is_rate() { self.quiet.clone() } else { Series::unknown() },
            );
        }
        left_out.iter().all(|key| !key.metric.is_rate())
    }

    fn evict(&mut self, key: &Key) {
        let Some(Series { fine, coarse, .. }) = self.series.remove(key).filter(|_| key.metric.is_rate())
        else {
            return;
        };
        let pairs = self.quiet.fine.iter_mut().zip(fine).chain(self.quiet.coarse.iter_mut().zip(coarse));
        pairs.filter(|(_, evicted)| *evicted > 0.0).for_each(|(quiet, _)| *quiet = f32::NAN);
    }
}

#[cfg(test)]
mod tests;
