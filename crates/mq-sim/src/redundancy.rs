//! Decides whether a cluster has enough copies of its data to lose one. Only then may a fault destroy a disk or flip
//! bits. At the end of a run, every cluster must get there.
//!
//! A lost disk counts until its replicas are replaced; new members copy from the good ones. `flip_policy` says how much
//! corruption a quorum can bear besides.

use crate::broker::{Broker, broker_id, broker_index};
use crate::event_queue::BrokerIndex;
use crate::flip_policy::OtherCopies;
use crate::history::History;
use mq_model::image::{Assignment, Image, ReportedHealth};
use mq_types::{QuorumId, ReplicaId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The number of voters with which a quorum survives the loss of one.
pub(crate) const VOTERS_TO_SURVIVE_LOSS: usize = 3;

/// The newest metadata of a cluster in which no broker is down and no membership change is under way.
///
/// # Errors
///
/// Says what has not settled yet.
pub(crate) fn settled_image(brokers: &[Broker], history: &History) -> Result<Arc<Image>, String> {
    let images: Option<Vec<&Arc<Image>>> =
        brokers.iter().map(|broker| Some(&broker.process.as_ref()?.image)).collect();
    let images = images.ok_or("a broker is down")?;
    let image = images.iter().max_by_key(|image| image.revision).ok_or("there are no brokers")?;
    if images.iter().any(|other| other.revision != image.revision) {
        return Err(format!("not every broker has the metadata of revision {}", image.revision));
    }
    if brokers.iter().any(|broker| image.controller_assignment.on(broker_id(broker.index)).is_none()) {
        return Err(format!("not every broker is a member of quorum 0: {:?}", image.controller_assignment));
    }
    if let Some(broker) = image.leaving.first() {
        return Err(format!("broker {broker} is still being removed"));
    }
    for (quorum, assignment, voters) in quorums(image) {
        check_quorum(brokers, history, quorum, assignment, &voters)
            .map_err(|what| format!("quorum {quorum}: {what}"))?;
    }
    Ok(Arc::clone(image))
}

/// Whether this broker's disk can be lost without losing acknowledged records.
pub(crate) fn can_lose_disk(broker: BrokerIndex, brokers: &[Broker], history: &History) -> bool {
    let Ok(image) = settled_image(brokers, history) else { return false };
    quorums(&image).all(|(quorum, assignment, voters)| {
        let own = assignment.on(broker_id(broker));
        own.is_none_or(|own| {
            let others = OtherCopies::of(brokers, (quorum, own.replica), assignment, &voters);
            others.is_some_and(|others| others.can_spare_replica())
        })
    })
}

/// Whether bits of this replica have ever flipped.
fn has_flipped_bits(brokers: &[Broker], quorum: QuorumId, replica: ReplicaId) -> bool {
    brokers[broker_index(replica.broker())].disk.bit_flips.has(quorum, replica)
}

/// All quorums, with the assignment of each and the voters among the assigned replicas.
pub(crate) fn quorums(image: &Image) -> impl Iterator<Item = (QuorumId, &Assignment, BTreeSet<ReplicaId>)> {
    let partitions = image.partitions().map(|(_, partition)| {
        let assignment = &partition.assignment;
        (partition.quorum, assignment, assignment.replicas.iter().map(|info| info.replica).collect())
    });
    partitions.chain([(QuorumId::CONTROLLER, &image.controller_assignment, image.controller_voters())])
}

/// Checks that a quorum has exactly the assigned members, and that each is sound.
pub(crate) fn check_quorum(
    brokers: &[Broker],
    history: &History,
    quorum: QuorumId,
    assignment: &Assignment,
    voters: &BTreeSet<ReplicaId>,
) -> Result<(), String> {
    if !assignment.removing.is_empty() {
        return Err(format!("replicas are still being removed: {:?}", assignment.removing));
    }
    let assigned: BTreeSet<ReplicaId> = assignment.ids().collect();
    for info in &assignment.replicas {
        let directory = brokers[broker_index(info.replica.broker())].directory;
        // A damaged replica goes on. Whether it heals is checked at the end of the run.
        let is_as_it_should = match info.health {
            ReportedHealth::Sound => true,
            ReportedHealth::Damaged => has_flipped_bits(brokers, quorum, info.replica),
            ReportedHealth::Lost => false,
        };
        if info.accepted_directory != Some(directory) || !is_as_it_should {
            return Err(format!("replica is not sound, or not accepted in directory {directory}: {info:?}"));
        }
        let known = history.membership(quorum, info.replica).ok_or("a replica has no stored membership")?;
        let known_voters: BTreeSet<ReplicaId> = known.voters.iter().copied().collect();
        let known_all = known.voters.iter().chain(&known.learners).copied().collect();
        if known_voters != *voters || assigned != known_all || !known.voters_outgoing.is_empty() {
            return Err(format!(
                "replica {} has stored {known:?}, but the metadata list {assignment:?}",
                info.replica
            ));
        }
    }
    Ok(())
}
