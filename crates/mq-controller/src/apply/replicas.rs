//! Changes which replicas a quorum has, and what the image knows of them.

use super::allocation::{allocate_replica, check_brokers_of_partition};
use super::cluster::advance_removals;
use crate::command::PlannedMove;
use crate::rejection::Rejection;
use mq_model::controller::{Move, Reply};
use mq_model::image::{Assignment, Image, PartitionInfo, ReplicaInfo, ReportedHealth, Topic};
use mq_types::{BrokerId, DirectoryId, QuorumId, ReplicaId, Term, TopicId};
use std::sync::Arc;

pub(crate) fn accept_replica(
    image: &mut Image,
    quorum: QuorumId,
    replica: ReplicaId,
    directory: DirectoryId,
) -> Result<Reply, Rejection> {
    let info = replica_mut(image, quorum, replica)?;
    match info.accepted_directory {
        // The broker repeats the command until the image shows that it was applied.
        Some(accepted_directory) if accepted_directory == directory => Ok(Reply::Done),
        Some(accepted_directory) => {
            Err(Rejection::AcceptedElsewhere { replica, accepted_directory, asked: directory })
        }
        None => {
            info.accepted_directory = Some(directory);
            Ok(Reply::Done)
        }
    }
}

pub(crate) fn replica_health_changed(
    image: &mut Image,
    quorum: QuorumId,
    replica: ReplicaId,
    health: ReportedHealth,
) -> Result<Reply, Rejection> {
    let info = replica_mut(image, quorum, replica)?;
    info.health = match (info.health, health) {
        // The replica was repaired. If this report is late, the broker sees that and reports the loss again.
        (ReportedHealth::Lost, ReportedHealth::Sound) => health,
        (known, _) => known.max(health),
    };
    Ok(Reply::Done)
}

/// If this report is late and the replica is damaged again, its broker sees that and reports the damage again.
pub(crate) fn replica_healed(
    image: &mut Image,
    quorum: QuorumId,
    replica: ReplicaId,
) -> Result<Reply, Rejection> {
    let info = replica_mut(image, quorum, replica)?;
    if info.health == ReportedHealth::Damaged {
        info.health = ReportedHealth::Sound;
    }
    Ok(Reply::Done)
}

/// Replicas of quorum 0 are not replaced here. A broker whose replica of quorum 0 is lost receives no more
/// metadata, and joins again.
pub(crate) fn replace_replica(
    image: &mut Image,
    quorum: QuorumId,
    replica: ReplicaId,
) -> Result<Reply, Rejection> {
    let info = replica_mut(image, quorum, replica)?;
    if info.health != ReportedHealth::Lost || quorum == QuorumId::CONTROLLER {
        return Err(Rejection::NotReplaceable { quorum, replica });
    }
    let new = ReplicaInfo { begins_empty: true, ..allocate_replica(image, replica.broker()) };
    assignment_mut(image, quorum).expect("it was found just now").replace(replica, new);
    Ok(Reply::Done)
}

pub(crate) fn reassign_partition(
    image: &mut Image,
    quorum: QuorumId,
    brokers: &[BrokerId],
) -> Result<Reply, Rejection> {
    let (topic, partition) = image.partition(quorum).ok_or(Rejection::UnknownQuorum { quorum })?;
    let (topic_id, partition) = (topic.id, partition.id.0);
    let started = start_move(image, topic_id, partition, brokers)?;
    if started.to.len() != started.from.len() {
        partition_mut(image, topic_id, partition).replication_factor = brokers.len() as u32;
    }
    Ok(Reply::Moves(vec![started]))
}

/// Assigns an existing partition to these brokers.
pub(crate) fn start_move(
    image: &mut Image,
    topic_id: TopicId,
    partition: u32,
    brokers: &[BrokerId],
) -> Result<Move, Rejection> {
    let topic = image.replicated_topic(topic_id).expect("the caller has found the partition");
    let PartitionInfo { quorum, assignment: old, .. } = topic.partitions[partition as usize].clone();
    let started = Move { topic: topic.name.clone(), partition, from: old.brokers(), to: brokers.to_vec() };
    check_brokers_of_partition(image, brokers, &started.from)?;
    if !old.can_elect_leader() {
        return Err(Rejection::CannotElectLeader { quorum });
    }
    if let Some(broker) = old.blocked_brokers().into_iter().find(|broker| brokers.contains(broker)) {
        return Err(Rejection::StillRemoving { quorum, broker });
    }
    let keep = |broker: &BrokerId| old.kept_on(*broker).copied();
    let desired: Vec<ReplicaInfo> = brokers
        .iter()
        .map(|broker| {
            keep(broker)
                .unwrap_or_else(|| ReplicaInfo { begins_empty: true, ..allocate_replica(image, *broker) })
        })
        .collect();
    reassign(image, topic_id, partition, |assignment| assignment.reassign(desired));
    Ok(started)
}

/// Leaves out the moves that are not possible now, or whose partition has moved since the plan. `upkeep` plans
/// again what is still needed.
pub(crate) fn start_moves(image: &mut Image, moves: &[PlannedMove]) -> Reply {
    let start = |PlannedMove { topic_id, partition, from, to }: &PlannedMove| {
        let found = image.replicated_topic(*topic_id)?.partitions.get(*partition as usize)?;
        if found.assignment.brokers() != *from {
            return None;
        }
        start_move(image, *topic_id, *partition, to).ok()
    };
    Reply::Moves(moves.iter().filter_map(start).collect())
}

pub(crate) fn announce_leader(image: &mut Image, quorum: QuorumId, term: Term) -> Result<Reply, Rejection> {
    assignment_mut(image, quorum).ok_or(Rejection::UnknownQuorum { quorum })?.announced_term = term;
    Ok(Reply::Done)
}

pub(crate) fn members_removed(
    image: &mut Image,
    quorum: QuorumId,
    replicas: &[ReplicaId],
    revivals: u64,
) -> Result<Reply, Rejection> {
    let assignment = assignment_mut(image, quorum).ok_or(Rejection::UnknownQuorum { quorum })?;
    if assignment.revivals != revivals {
        return Err(Rejection::StaleReport { quorum });
    }
    let (removed, removing): (Vec<_>, _) =
        assignment.removing.drain(..).partition(|removed| replicas.contains(&removed.replica));
    assignment.removing = removing;
    if !removed.is_empty() {
        let removed = removed.into_iter().map(|info| info.replica);
        image.replicas_to_delete.entry(quorum).or_default().extend(removed);
        advance_removals(image);
    }
    Ok(Reply::Done)
}

fn assignment_mut(image: &mut Image, quorum: QuorumId) -> Option<&mut Assignment> {
    if quorum == QuorumId::CONTROLLER {
        return Some(&mut image.controller_assignment);
    }
    let (topic, partition) = image.partition(quorum)?;
    let (topic_id, partition) = (topic.id, partition.id.0);
    Some(&mut partition_mut(image, topic_id, partition).assignment)
}

/// Changes the brokers of a partition.
pub(crate) fn reassign(
    image: &mut Image,
    topic_id: TopicId,
    partition: u32,
    change: impl FnOnce(&mut Assignment),
) {
    match topic_id == Topic::COORDINATORS_ID {
        true => change(&mut partition_mut(image, topic_id, partition).assignment),
        false => image.topics.reassign(topic_id, partition, change),
    }
}

/// A partition that stays on its brokers.
fn partition_mut(image: &mut Image, topic_id: TopicId, partition: u32) -> &mut PartitionInfo {
    let coordinators = image.coordinators_topic.as_mut().filter(|topic| topic.id == topic_id);
    let topic = coordinators.or(image.topics.get_mut(&topic_id)).expect("the caller has found the partition");
    &mut Arc::make_mut(topic).partitions[partition as usize]
}

/// A replica that is not being removed.
fn replica_mut(
    image: &mut Image,
    quorum: QuorumId,
    replica: ReplicaId,
) -> Result<&mut ReplicaInfo, Rejection> {
    let assignment = assignment_mut(image, quorum).ok_or(Rejection::UnknownQuorum { quorum })?;
    assignment.get_mut(replica).ok_or(Rejection::UnknownReplica { quorum, replica })
}

pub(crate) fn replica_deleted(
    image: &mut Image,
    quorum: QuorumId,
    replica: ReplicaId,
) -> Result<Reply, Rejection> {
    let unknown = Rejection::UnknownReplica { quorum, replica };
    let Some(replicas) = image.replicas_to_delete.get_mut(&quorum) else { return Err(unknown) };
    let Some(at) = replicas.iter().position(|id| *id == replica) else { return Err(unknown) };
    replicas.remove(at);
    if replicas.is_empty() {
        image.replicas_to_delete.remove(&quorum);
    }
    Ok(Reply::Done)
}
