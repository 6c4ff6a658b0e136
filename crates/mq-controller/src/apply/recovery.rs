//! Lets a partition go on whose majority an operator has given up. The engine's `Survivors` chooses the replica.
//!
//! One replica is left: a survivor, or a new and empty one. It becomes the only voter in a term far above all earlier
//! ones, and `upkeep` adds the other replicas. The image lists those that were given up for as long as the partition
//! exists, because their brokers may come back at any time.

use super::allocation::{allocate_replica, check_placement};
use super::cluster::advance_removals;
use super::replicas::reassign;
use crate::rejection::Rejection;
use mq_model::controller::{Move, RecoverPartition, Reply};
use mq_model::image::identifiers::term_after_recovery;
use mq_model::image::{Cut, Image};
use mq_types::{BrokerId, QuorumId, ReplicaId, Term};
use std::sync::Arc;

/// How many replicas that were given up a partition remembers. Beyond that, the oldest are forgotten.
const GIVEN_UP_MAX_COUNT: usize = 256;

pub(crate) fn recover_partition(image: &mut Image, command: &RecoverPartition) -> Result<Reply, Rejection> {
    let quorum = QuorumId(command.quorum);
    let changed = Rejection::ReplicasChanged { quorum };
    let (topic, partition) = image.partition(quorum).ok_or(changed.clone())?;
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
            check_placement(image, &[vec![BrokerId(command.broker)]])?;
            allocate_replica(image, BrokerId(command.broker))
        }
    };
    // A replica that was removed earlier, and is still on its broker, could vote with those that are given up.
    let mut to_delete = image.replicas_to_delete.remove(&quorum).unwrap_or_default();
    to_delete.extend(old.ids().filter(|id| *id != left.replica));
    let mut recovery = old.recovery.as_deref().cloned().unwrap_or_default();
    recovery.given_up.retain(|id| !to_delete.contains(&ReplicaId(*id)));
    recovery.given_up.extend(to_delete.iter().map(|id| id.0));
    recovery.given_up.drain(..recovery.given_up.len().saturating_sub(GIVEN_UP_MAX_COUNT));
    recovery.replica = left.replica.0;
    recovery.term = term_after_recovery(old.known_term().max(Term(command.seen_term))).0;
    image.replicas_to_delete.extend((!to_delete.is_empty()).then_some((quorum, to_delete)));

    reassign(image, topic_id, partition, |assignment| {
        assignment.replicas = vec![left];
        assignment.removing.clear();
        assignment.revivals += 1; // voids what the old leader has reported
        assignment.recovery = Some(Arc::new(recovery));
    });
    let cut = Cut { quorum: quorum.0, next_offset: command.cut_offset, revision: 0 };
    image.record_cuts(&[cut], image.revision.next());
    advance_removals(image);
    Ok(Reply::Moves(vec![Move {
        topic: name,
        partition,
        from: old.brokers(),
        to: vec![left.replica.broker()],
    }]))
}
