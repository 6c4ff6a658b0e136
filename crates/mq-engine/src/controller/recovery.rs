//! Lets a partition go on whose majority an operator has given up. `survivors` decides with which replica.
//!
//! One replica is left: a survivor, or a new and empty one. It becomes the only voter in a term far above all earlier
//! ones (`replica/takeover`), and `upkeep` adds the other replicas. The image lists those that were given up for as long
//! as the partition exists, because their brokers may come back at any time.

pub use crate::store::controller::{RecoverPartition, Recovery};

use super::placement::{LeaderView, place_replicas};
use super::{Cut, Feature, Image, Move, Rejection, Reply};
use crate::api::{Error, invalid};
use mq_types::{BrokerId, Level, QuorumId, ReplicaId};
use std::sync::Arc;

/// How far the new term lies above the highest known one. The replicas that are gone may have had later terms, and
/// brokers and clients follow only leaders of a higher term than they have seen.
const SKIPPED_TERMS_COUNT: u64 = 100_000;
/// How many replicas that were given up a partition remembers. Beyond that, the oldest are forgotten.
const GIVEN_UP_MAX_COUNT: usize = 256;

impl Recovery {
    /// Below this level, only `mqd recover` helps a partition that has lost its majority.
    pub const FEATURE: Feature = Feature { name: "recovering one partition", level: Level::THIRD };
}

impl RecoverPartition {
    /// Completes the request with what the controller's leader knows.
    pub(super) fn plan(mut self, image: &Image, view: &LeaderView) -> Result<RecoverPartition, Error> {
        // One broken connection must not cost a partition its majority.
        if let Some(broker) = self.silent.iter().find(|broker| !view.silent.contains(&BrokerId(**broker))) {
            let problem = format!(
                "broker {broker} has not said what its replica has, but it answers the controller; wait until it has \
                 started, or stop it"
            );
            return Err(invalid("topic_partition", problem));
        }
        if self.survivor.is_none() {
            self.broker = place_replicas(image, view, 1, 1)?[0][0].0;
        }
        Ok(self)
    }
}

impl Image {
    pub(super) fn recover_partition(&mut self, command: &RecoverPartition) -> Result<Reply, Rejection> {
        let quorum = QuorumId(command.quorum);
        let changed = Rejection::ReplicasChanged { quorum };
        let (topic, partition) = self.partition(quorum).ok_or(changed.clone())?;
        let (name, topic_id, partition, old) =
            (topic.name.clone(), topic.id, partition.id.0, partition.assignment.clone());
        if !old.ids().map(|id| id.0).eq(command.replicas.iter().copied()) {
            return Err(changed);
        }
        let left = match command.survivor {
            Some(id) => {
                *old.replicas.iter().chain(&old.removing).find(|info| info.replica.0 == id).ok_or(changed)?
            }
            None => {
                self.check_placement(&[vec![BrokerId(command.broker)]])?;
                self.allocate_replica(BrokerId(command.broker))
            }
        };
        // A replica that was removed earlier, and is still on its broker, could vote with those that are given up.
        let mut to_delete = self.replicas_to_delete.remove(&quorum).unwrap_or_default();
        to_delete.extend(old.ids().filter(|id| *id != left.replica));
        let mut recovery = old.recovery.as_deref().cloned().unwrap_or_default();
        recovery.given_up.retain(|id| !to_delete.contains(&ReplicaId(*id)));
        recovery.given_up.extend(to_delete.iter().map(|id| id.0));
        recovery.given_up.drain(..recovery.given_up.len().saturating_sub(GIVEN_UP_MAX_COUNT));
        recovery.replica = left.replica.0;
        recovery.term = recovery
            .term
            .max(command.seen_term)
            .max(old.announced_term.0)
            .saturating_add(SKIPPED_TERMS_COUNT);
        self.replicas_to_delete.extend((!to_delete.is_empty()).then_some((quorum, to_delete)));

        self.reassign(topic_id, partition, |assignment| {
            assignment.replicas = vec![left];
            assignment.removing.clear();
            assignment.revivals += 1; // voids what the old leader has reported
            assignment.recovery = Some(Arc::new(recovery));
        });
        let cut = Cut { quorum: quorum.0, next_offset: command.cut_offset, revision: 0 };
        self.record_cuts(&[cut], self.revision.next());
        self.advance_removals();
        Ok(Reply::Moves(vec![Move {
            topic: name,
            partition,
            from: old.brokers(),
            to: vec![left.replica.broker()],
        }]))
    }
}
