//! The order in which a pull without a consumer tries its partitions.
//!
//! A partition that is asked for records of a queue with `rate.max` gets in line for a permit, and wastes it if the caller has gone
//! elsewhere by then. So all pulls through this broker try such a queue's partitions in the same order, which changes only slowly.

use super::QueuePartition;
use mq_types::mix::mix;
use parking_lot::Mutex;
use std::collections::HashMap;

/// A partition comes first for this many pulls with records. Each change of the order can waste one permit.
const PULLS_PER_TURN_COUNT: u64 = 16;
/// With more queues, all counts begin again. That removes those of deleted queues.
const QUEUES_MAX_COUNT: usize = 16_384;

/// How many pulls have got records of each queue with a rate, by the queue's id.
#[derive(Default)]
pub(crate) struct PullOrder(Mutex<HashMap<u64, u64>>);

impl PullOrder {
    /// The partitions in the order for the next pull. Apart from the rule above, they take turns in coming first at random.
    pub(crate) fn of<'a>(&self, from: &'a [QueuePartition]) -> Vec<&'a QueuePartition> {
        let mut order = Vec::from_iter(from);
        order.rotate_left(rand::random_range(0..from.len().max(1)));
        if !from.iter().any(|of| of.queue.has_rate()) {
            return order;
        }

        let salt: u64 = rand::random();
        let counts = self.0.lock();
        order.sort_by_cached_key(|of| {
            let partitions_count = of.queue.topic.partitions.len() as u64;
            let turn = counts.get(&of.queue.id).map_or(0, |count| count / PULLS_PER_TURN_COUNT);
            let first = if of.queue.has_rate() { turn } else { salt } % partitions_count;
            (mix(salt ^ of.queue.id), (u64::from(of.partition) + partitions_count - first) % partitions_count)
        });
        order
    }

    /// A pull has got records of this queue, which has a rate.
    pub(crate) fn count_pull(&self, queue: u64) {
        let mut counts = self.0.lock();
        if counts.len() >= QUEUES_MAX_COUNT {
            counts.clear();
        }
        *counts.entry(queue).or_default() += 1;
    }
}
