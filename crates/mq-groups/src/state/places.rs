//! The committed offsets of one group, their histories, and what an undo brings back.
//!
//! Every replica builds the histories itself, so the way in which steps are merged is part of the log's format.

use mq_model::groups::facts::{Fact, NewOffsets, Place, Replaced, Step};
use mq_model::groups::{PartitionOffset, TopicPartition};
use std::collections::BTreeMap;

/// The memory that an offset is charged with, besides its metadata.
const OFFSET_BYTES: usize = 160;
/// The memory that a step of a history is charged with.
const STEP_BYTES: usize = 136;
/// The commits of a member within so many ms are one step.
const STEP_MS: u64 = 60_000;

#[derive(Clone, Default)]
pub(crate) struct Places {
    pub(crate) by_partition: BTreeMap<TopicPartition, Place>,
    /// What the last seek has replaced.
    pub(crate) before_seek: Vec<Replaced>,
    size_bytes: usize,
}

impl Places {
    pub(crate) fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    pub(crate) fn position(&self, partition: TopicPartition) -> Option<&PartitionOffset> {
        self.by_partition.get(&partition)?.position.as_ref()
    }

    /// The time of the last seek or undo that is still the newest step of a partition.
    pub(crate) fn sought_at_ms(&self) -> Option<i64> {
        let newest_steps = self.by_partition.values().filter_map(|place| place.history.last());
        newest_steps.filter(|step| step.is_seek).map(|step| step.ended_at_ms).max()
    }

    /// How much more memory these offsets need at most, apart from longer histories.
    pub(crate) fn growth_bytes(&self, offsets: &[PartitionOffset], is_seek: bool) -> usize {
        let growth = |new: &PartitionOffset| match (self.position(new.partition), is_seek) {
            (Some(old), false) => new.metadata.len().saturating_sub(old.metadata.len()),
            (Some(_), true) => position_bytes(Some(new)),
            (None, false) => position_bytes(Some(new)) + STEP_BYTES,
            (None, true) => position_bytes(Some(new)) + STEP_BYTES + position_bytes(None),
        };
        offsets.iter().map(growth).sum()
    }

    /// How much more memory the histories need at most after these offsets or, if there are none, after an undo.
    pub(crate) fn history_growth_bytes(&self, offsets: &[PartitionOffset]) -> usize {
        STEP_BYTES * if offsets.is_empty() { self.before_seek.len() } else { offsets.len() }
    }

    pub(crate) fn commit(&mut self, new: &NewOffsets, last_step: &mut u64) {
        for offset in &new.offsets {
            self.set(offset.partition, Some(offset.clone()), new, false, last_step);
        }
    }

    pub(crate) fn seek(&mut self, new: &NewOffsets, last_step: &mut u64) {
        self.take_before_seek();
        for offset in &new.offsets {
            self.set(offset.partition, Some(offset.clone()), new, true, last_step);
        }
    }

    pub(crate) fn undo(&mut self, new: &NewOffsets, last_step: &mut u64) {
        for Replaced { partition, position } in self.take_before_seek() {
            self.set(partition, position, new, true, last_step);
        }
    }

    pub(crate) fn remove(&mut self, is_gone: impl Fn(TopicPartition) -> bool) {
        for (_, place) in self.by_partition.extract_if(.., |partition, _| is_gone(*partition)) {
            self.size_bytes -= place_bytes(&place);
        }
        for replaced in self.before_seek.extract_if(.., |replaced| is_gone(replaced.partition)) {
            self.size_bytes -= position_bytes(replaced.position.as_ref());
        }
    }

    pub(crate) fn restore(&mut self, place: Place) {
        self.size_bytes += place_bytes(&place);
        self.size_bytes -=
            self.by_partition.insert(place.partition, place).map_or(0, |old| place_bytes(&old));
    }

    pub(crate) fn keep_for_undo(&mut self, replaced: Replaced) {
        self.size_bytes += position_bytes(replaced.position.as_ref());
        self.before_seek.push(replaced);
    }

    pub(crate) fn facts(&self) -> impl Iterator<Item = Fact> {
        let places = self.by_partition.values().cloned().map(Fact::Place);
        places.chain(self.before_seek.iter().cloned().map(Fact::BeforeSeek))
    }

    fn take_before_seek(&mut self) -> Vec<Replaced> {
        let replaced = std::mem::take(&mut self.before_seek);
        self.size_bytes -= replaced.iter().map(|old| position_bytes(old.position.as_ref())).sum::<usize>();
        replaced
    }

    fn set(
        &mut self,
        partition: TopicPartition,
        position: Option<PartitionOffset>,
        cause: &NewOffsets,
        is_seek: bool,
        last_step: &mut u64,
    ) {
        let entry = self.by_partition.entry(partition).and_modify(|old| self.size_bytes -= place_bytes(old));
        let place = entry.or_insert_with(|| Place { partition, ..Place::default() });
        let old = std::mem::replace(&mut place.position, position);
        place.committed_at_ms = cause.at_ms;
        let [from, to] = [&old, &place.position].map(|position| position.as_ref().map(|at| at.offset));
        if from != to {
            *last_step = last_step.wrapping_add(1);
            let (member, began_at_ms, ended_at_ms) = (cause.member.clone(), cause.at_ms, cause.at_ms);
            let step = Step { number: *last_step, from, to, member, began_at_ms, ended_at_ms, is_seek };
            add_step(place, step, cause.steps_max as usize);
        }
        self.size_bytes += place_bytes(place);
        if is_seek {
            self.keep_for_undo(Replaced { partition, position: old });
        }
    }
}

fn position_bytes(position: Option<&PartitionOffset>) -> usize {
    OFFSET_BYTES + position.map_or(0, |position| position.metadata.len())
}

fn place_bytes(place: &Place) -> usize {
    position_bytes(place.position.as_ref()) + place.history.len() * STEP_BYTES
}

fn add_step(place: &mut Place, step: Step, steps_max: usize) {
    if let Some(last) = place.history.last_mut()
        && last.member == step.member
        && merged_span_ms(last, &step).is_some_and(|span_ms| span_ms < STEP_MS)
    {
        return merge_steps(last, step);
    }
    place.history.push(step);
    // A history that is too long shrinks by one step at a time, so that a short lack of memory costs little of it.
    for _ in 0..place.history.len().saturating_sub(steps_max).min(2) {
        shorten_history(place);
    }
    place.history.shrink_to_fit();
}

/// Merges the two neighbours in the older half that span the least time, so that the history reaches far back. If
/// none can be merged, the oldest step goes.
fn shorten_history(place: &mut Place) {
    let pairs = place.history.windows(2).take(place.history.len() / 2).enumerate();
    match pairs.filter_map(|(at, pair)| Some((merged_span_ms(&pair[0], &pair[1])?, at))).min() {
        Some((_, at)) => {
            let next = place.history.remove(at + 1);
            merge_steps(&mut place.history[at], next);
        }
        None => drop(place.history.remove(0)),
    }
}

/// The time that this step and the next span together; `None`: they must stay apart, because one is a seek or
/// goes backwards. Those are the steps that an operator looks for.
fn merged_span_ms(step: &Step, next: &Step) -> Option<u64> {
    let is_progress = |step: &Step| !step.is_seek && step.from < step.to;
    (is_progress(step) && is_progress(next)).then(|| next.ended_at_ms.abs_diff(step.began_at_ms))
}

fn merge_steps(step: &mut Step, next: Step) {
    *step = Step { from: step.from, began_at_ms: step.began_at_ms, ..next };
}
