//! How fast the queues that this broker leads deliver records, and have them accepted: the growth of their counters between
//! the last two samples.

use mq_peer::wire::response::{Flow, QueueTotals};
use std::collections::HashMap;
use std::time::Duration;

/// The last sample of each queue that has delivered anything, by the id of its topic and its group.
#[derive(Default)]
pub(super) struct QueueRates(HashMap<(Vec<u8>, String), Sample>);

#[derive(Clone, Copy, Default)]
struct Sample {
    delivered: Flow,
    accepted: Flow,
}

impl QueueRates {
    /// The rates after a sample that was taken `elapsed` after the last one.
    pub(super) fn after(&self, queues: &[QueueTotals], elapsed: Duration) -> QueueRates {
        let grown = |before: Flow, now: Option<Flow>| {
            let count = now.unwrap_or_default().count;
            // A new leader counts from 0.
            let growth = count.checked_sub(before.count).unwrap_or(count);
            Flow { count, per_second: growth as f64 / elapsed.as_secs_f64() }
        };
        let samples = queues.iter().map(|queue| {
            let before = self.of(queue);
            let delivered = grown(before.delivered, queue.delivered);
            let accepted = grown(before.accepted, queue.accepted);
            ((queue.topic_id.clone(), queue.group.clone()), Sample { delivered, accepted })
        });
        QueueRates(samples.filter(|(_, sample)| sample.delivered.count + sample.accepted.count > 0).collect())
    }

    /// Gives a queue's flows their rates.
    pub(super) fn fill_in(&self, queue: &mut QueueTotals) {
        let sample = self.of(queue);
        queue.delivered.get_or_insert_default().per_second = sample.delivered.per_second;
        queue.accepted.get_or_insert_default().per_second = sample.accepted.per_second;
    }

    fn of(&self, queue: &QueueTotals) -> Sample {
        self.0.get(&(queue.topic_id.clone(), queue.group.clone())).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_the_growth_since_the_last_sample_or_since_a_new_leader_began() {
        let mut rates = QueueRates::default();
        for (count, expected) in [(50, 10.0), (60, 2.0), (60, 0.0), (5, 1.0)] {
            let mut queue =
                QueueTotals { delivered: Some(Flow { count, per_second: 0.0 }), ..Default::default() };
            rates = rates.after(std::slice::from_ref(&queue), Duration::from_secs(5));
            rates.fill_in(&mut queue);
            assert_eq!(queue.delivered, Some(Flow { count, per_second: expected }));
        }
    }
}
