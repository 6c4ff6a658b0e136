//! Which segments the queues of a partition need, and which of their records pin so many that they should be appended again.

use super::TopicState;
use crate::segments::Segments;
use mq_queues::QueueState;
use mq_types::Offset;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Records are appended again if their queue needs no more than one in so many of the records that they pin.
const PINNING_ONE_IN: u64 = 4;

/// The records of a log that its queues still need.
pub(super) struct Needs<'a> {
    state: &'a QueueState,
    topic: &'a TopicState,
    segments: &'a Segments,
    /// The lowest location that each queue still needs. Most passes find no expired record, and never ask for it.
    oldest: OnceCell<BTreeMap<u64, Offset>>,
}

impl<'a> Needs<'a> {
    pub(super) fn new(state: &'a QueueState, topic: &'a TopicState, segments: &'a Segments) -> Needs<'a> {
        Needs { state, topic, segments, oldest: OnceCell::new() }
    }

    /// How far the built-in retention may delete the records that have expired.
    pub(super) fn spared_from(&self, expired_until: Offset) -> Offset {
        match self.keeping().map(|(_, oldest)| oldest).min() {
            Some(needed_from) if needed_from < expired_until => self.last_segment_end(needed_from, 0),
            _ => expired_until,
        }
    }

    /// The queues whose records among the expired ones should be appended again, each with the end of those.
    pub(super) fn pinning_expired(&self, expired: Range<Offset>) -> Vec<(u64, Offset)> {
        let pinning = self.keeping().filter(|(_, oldest)| *oldest < expired.end);
        let pinning = Vec::from_iter(pinning.map(|(queue, _)| (queue, expired.end)));

        let count_max = (expired.end - expired.start) / PINNING_ONE_IN;
        let needs_few = |(queue, _): &(u64, Offset)| {
            self.state.needed_count_below(*queue, expired.end, count_max) <= count_max
        };
        // Behind a large backlog, the copies of other queues' records would free nothing.
        if pinning.iter().all(needs_few) { pinning } else { Vec::new() }
    }

    /// For `cleanup.policy=acked`: the end of the newest segment below `end` that no queue needs, like all before it. A topic
    /// without queues keeps its records for the first one.
    pub(super) fn settled_until(&self, end: Offset) -> Offset {
        if self.topic.queues.is_empty() {
            return Offset(0);
        }
        let needed_from = self.oldest().values().copied().fold(end, Offset::min);
        // A drained queue would otherwise lose its poison records within seconds, before an operator could redrive them.
        let kept_count = usize::from(self.state.has_exhausted_discards());
        self.last_segment_end(needed_from, kept_count)
    }

    /// For `cleanup.policy=acked`: the queues whose old records should be appended again, each with the end of those.
    pub(super) fn pinning_settled(&self, end: Offset) -> Vec<(u64, Offset)> {
        let offsets_count = end.0.saturating_sub(self.segments.start().base_offset.0);
        let needed_count = self.state.longest_backlog_count(end);
        if needed_count.saturating_mul(PINNING_ONE_IN) > offsets_count || self.topic.config.evicts() {
            return Vec::new();
        }

        // The older half of the sealed segments: a record is copied again only when the log has grown as much.
        let list = self.segments.list();
        let older_half = list[..list.len().saturating_sub(1) / 2].last();
        let below = older_half.map_or(Offset(0), |segment| segment.end_offset.min(end));
        let pinning = self.oldest().iter().filter(|(_, oldest)| **oldest < below);
        pinning.map(|(queue, _)| (*queue, below)).collect()
    }

    /// The queues whose records the built-in retention spares, each with its oldest location. They include the queues that
    /// the metadata does not list, because it may be older than the log.
    fn keeping(&self) -> impl Iterator<Item = (u64, Offset)> {
        let exempt = self.topic.queues.iter().filter(|queue| !queue.config.keeps_unsettled);
        let exempt = BTreeSet::from_iter(exempt.map(|queue| queue.id));
        self.oldest()
            .iter()
            .map(|(queue, oldest)| (*queue, *oldest))
            .filter(move |(queue, _)| !exempt.contains(queue))
    }

    fn oldest(&self) -> &BTreeMap<u64, Offset> {
        self.oldest.get_or_init(|| self.state.oldest_locations().collect())
    }

    /// The last end of a segment up to this offset, or 0. The newest `kept_count` segments are left out.
    fn last_segment_end(&self, until: Offset, kept_count: usize) -> Offset {
        let list = self.segments.list();
        let ends = list[..list.len().saturating_sub(kept_count)].iter().map(|segment| segment.end_offset);
        ends.take_while(|end| *end <= until).last().unwrap_or(Offset(0))
    }
}
