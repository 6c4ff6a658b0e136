//! Compares the states of the queues on the replicas of a partition.

use crate::broker::broker_id;
use crate::fault_kind::FaultKind;
use crate::world::World;
use mq_queues::QueueState;
use mq_types::QuorumId;
use mq_types::persist::ReplicaHealth;
use std::borrow::Cow;

impl World {
    /// Gives the judge what the workers have seen, compares the replicas, and returns the first violation.
    pub(crate) fn judge_queues(&mut self) -> Result<(), String> {
        let Some((judge, jobs)) = self.context.queue_judge.as_mut().zip(self.clients.jobs.as_mut()) else {
            return Ok(());
        };
        jobs.reports.drain(..).for_each(|(queue, report)| judge.take_report(queue, report));
        match (judge.violation.clone(), judge.quorum) {
            (Some(violation), _) => Err(violation),
            (None, Some(quorum)) => self.compare_queue_states(quorum),
            (None, None) => Ok(()),
        }
    }

    /// Checks that replicas which have applied the same entries agree, and that only corruption hides entries.
    pub(crate) fn compare_queue_states(&self, quorum: QuorumId) -> Result<(), String> {
        let mut complete: Vec<(_, Cow<'_, QueueState>)> = Vec::new();
        for broker in &self.brokers {
            let Some(process) = &broker.process else { continue };
            let works =
                process.views.get(&quorum).is_some_and(|view| !matches!(view.health, ReplicaHealth::Lost(_)));
            let state = process.shards.iter().find_map(|shard| shard.engine.queue_state(quorum));
            let (Some(state), id) = (state.filter(|_| works), broker_id(broker.index)) else { continue };
            let differs =
                |other: &&(_, Cow<'_, QueueState>)| other.1.index() == state.index() && other.1 != state;
            if !state.is_complete() {
                if !self.config.faults.contains_key(&FaultKind::BitFlip) {
                    return Err(format!(
                        "Q9: broker {id} has missed entries of quorum {quorum} without corruption"
                    ));
                }
            } else if let Some(other) = complete.iter().find(differs) {
                return Err(format!(
                    "Q9: replicas of quorum {quorum} differ: {other:?} and {:?}",
                    (id, state)
                ));
            } else {
                complete.push((id, state));
            }
        }
        Ok(())
    }
}
