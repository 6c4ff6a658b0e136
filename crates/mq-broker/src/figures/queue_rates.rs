//! How fast the queues that this broker leads deliver records, and have them accepted: the growth of their counters between
//! the last two samples.
//!
//! Each partition's counters are compared separately. Their sum falls when this broker stops leading one of them, which
//! could not be told from a new leader that counts from 0.

use crate::figures::history::Metric;
use crate::figures::metrics::queues::LedQueue;
use mq_peer::wire::response::QueueTotals;
use mq_types::QuorumId;
use std::collections::HashMap;
use std::time::Duration;

/// A queue, by the id of its topic and its group.
type QueueName = (Vec<u8>, String);

/// The last sample of the queues that have delivered anything.
#[derive(Default)]
pub(super) struct QueueRates {
    /// By partition and the id of the queue.
    counts: HashMap<(QuorumId, u64), Counts>,
    growth: HashMap<QueueName, Counts>,
    elapsed: Duration,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Counts {
    delivered: u64,
    accepted: u64,
}

impl QueueRates {
    /// Takes a sample, `elapsed` after this one.
    pub(super) fn after(&self, queues: &[LedQueue<'_>], elapsed: Duration) -> QueueRates {
        let mut next = QueueRates { elapsed, ..QueueRates::default() };
        for queue in queues {
            for (quorum, summary) in &queue.partitions {
                let totals = &summary.totals;
                let counts = Counts { delivered: totals.delivered, accepted: totals.ack_ages.iter().sum() };
                let name = (queue.topic_id.0.to_vec(), queue.group.to_owned());
                next.add(self, name, (*quorum, summary.queue), counts);
            }
        }
        next
    }

    /// Adds the counters of one partition of a queue to a new sample.
    fn add(&mut self, last: &QueueRates, name: QueueName, partition: (QuorumId, u64), counts: Counts) {
        if counts == Counts::default() {
            return;
        }
        self.counts.insert(partition, counts);

        // A new leader counts from 0.
        let grown = |before: u64, now: u64| now.checked_sub(before).unwrap_or(now);
        let before = last.counts.get(&partition).copied().unwrap_or_default();
        let growth = self.growth.entry(name).or_default();
        growth.delivered += grown(before.delivered, counts.delivered);
        growth.accepted += grown(before.accepted, counts.accepted);
    }

    /// The rates of a queue for the history. Those of 0 are left out, so that an idle queue takes no room there.
    pub(super) fn of(&self, queue: &LedQueue<'_>) -> impl Iterator<Item = (Metric, f64)> {
        let name = (queue.topic_id.0.to_vec(), queue.group.to_owned());
        let growth = self.growth.get(&name).copied().unwrap_or_default();
        let counts =
            [(Metric::RecordsDelivered, growth.delivered), (Metric::RecordsAccepted, growth.accepted)];
        let grown = counts.into_iter().filter(|(_, count)| *count > 0);
        grown.map(|(metric, count)| (metric, count as f64 / self.elapsed.as_secs_f64()))
    }

    /// Gives a queue's flows their rates.
    pub(super) fn fill_in(&self, queue: &mut QueueTotals) {
        let Some(growth) = self.growth.get(&(queue.topic_id.clone(), queue.group.clone())) else { return };
        let rate = |count: u64| count as f64 / self.elapsed.as_secs_f64();
        queue.delivered.get_or_insert_default().per_second = rate(growth.delivered);
        queue.accepted.get_or_insert_default().per_second = rate(growth.accepted);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The delivery rates of a queue whose partitions have these counts, in samples that are five seconds apart.
    fn rates(samples: &[&[u64]]) -> Vec<f64> {
        let mut last = QueueRates::default();
        let rates = samples.iter().map(|counts| {
            let mut next = QueueRates { elapsed: Duration::from_secs(5), ..QueueRates::default() };
            for (quorum, &delivered) in (0..).map(QuorumId).zip(*counts) {
                next.add(&last, QueueName::default(), (quorum, 1), Counts { delivered, accepted: 0 });
            }
            last = next;

            let mut queue = QueueTotals::default();
            last.fill_in(&mut queue);
            queue.delivered.unwrap_or_default().per_second
        });
        rates.collect()
    }

    #[test]
    fn a_rate_is_the_growth_since_the_last_sample_or_since_a_new_leader_began() {
        assert_eq!(rates(&[&[50], &[60], &[60], &[5]]), [10.0, 2.0, 0.0, 1.0]);
    }

    #[test]
    fn losing_one_of_several_partitions_causes_no_spike() {
        assert_eq!(rates(&[&[500, 500], &[500, 500], &[505]]), [200.0, 0.0, 1.0]);
    }
}
