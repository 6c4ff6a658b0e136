//! Chooses a disk to lose while replicas move between brokers.
//!
//! Losing a disk must never lose acknowledged records. A quorum can bear the loss of any one disk if it once had
//! enough complete copies, and nobody has asked for fewer since: a move must not reduce the number of copies on its
//! way. `redundancy` judges clusters in which nothing moves.

use crate::broker::{Broker, broker_id};
use crate::event_queue::BrokerIndex;
use crate::history::History;
use crate::random::Random;
use crate::redundancy::{self, VOTERS_TO_SURVIVE_LOSS};
use crate::{flip_policy, sometimes};
use mq_model::image::{Assignment, Image, ReportedHealth};
use mq_types::{BrokerId, QuorumId, ReplicaId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How often to check whether a move is under way in which a disk can be lost, and how often at most.
const MOVE_CHECK_US: u64 = 20_000;
const MOVE_CHECKS_MAX: u32 = 500;

/// Which quorums can lose a disk.
#[derive(Debug, Default)]
pub(crate) struct DiskLossPolicy {
    /// The newest metadata that any broker has received. No broker can have acted on newer metadata.
    image: Arc<Image>,
    redundant: BTreeSet<QuorumId>,
    /// Whether replicas move in this run.
    moves: bool,
    /// How many more checks to make for a move. Above 0, the next disk is to be lost during a move.
    move_checks_left: u32,
}

impl DiskLossPolicy {
    /// The policy of a cluster that does not exist yet.
    pub(crate) fn new(moves: bool) -> DiskLossPolicy {
        DiskLossPolicy { moves, ..DiskLossPolicy::default() }
    }

    /// Takes metadata that a broker has received.
    pub(crate) fn observe_image(&mut self, image: &Arc<Image>) {
        if image.revision > self.image.revision {
            self.image = Arc::clone(image);
            for (quorum, assignment, voters) in redundancy::quorums(image) {
                if voters.len() < VOTERS_TO_SURVIVE_LOSS || !can_add_before_removing(assignment) {
                    self.redundant.remove(&quorum);
                }
            }
        }
    }

    /// The broker whose disk is to be lost, if any: the given broker while nothing moves, or one that takes part in a
    /// move.
    pub(crate) fn choose_disk(
        &mut self,
        broker: BrokerIndex,
        brokers: &[Broker],
        history: &History,
        random: &mut Random,
    ) -> Option<BrokerIndex> {
        self.update_redundant(brokers, history);
        if self.move_checks_left == 0 {
            self.move_checks_left = if self.moves && !random.one_in(4) { MOVE_CHECKS_MAX } else { 0 };
            return redundancy::can_lose_disk(broker, brokers, history).then_some(broker);
        }
        self.move_checks_left -= 1;
        let moving_brokers = self.moving_brokers(brokers);
        // Not at once, so that every phase of a move is hit.
        if moving_brokers.is_empty() || !random.one_in(4) {
            return None;
        }
        sometimes!("a disk was lost while replicas moved");
        self.move_checks_left = 0;
        Some(*random.pick(&moving_brokers))
    }

    /// When to check again, if a move is awaited.
    pub(crate) fn retry_after_us(&self) -> Option<u64> {
        (self.move_checks_left > 0).then_some(MOVE_CHECK_US)
    }

    /// Adds the quorums that have enough complete copies now.
    fn update_redundant(&mut self, brokers: &[Broker], history: &History) {
        for (quorum, assignment, voters) in redundancy::quorums(&self.image) {
            let is_whole = || redundancy::check_quorum(brokers, history, quorum, assignment, &voters).is_ok();
            let has_flipped_bits = || {
                assignment.ids().any(|replica| !flip_policy::corruption(brokers, quorum, replica).is_none())
            };
            if voters.len() >= VOTERS_TO_SURVIVE_LOSS && is_whole() && !has_flipped_bits() {
                self.redundant.insert(quorum);
            }
        }
    }

    /// Notes the loss of a disk. Before another loss, its replicas must be complete again elsewhere.
    pub(crate) fn disk_lost(&mut self) {
        self.redundant.clear();
    }

    /// Notes flipped bits in a copy. Until it is healed or replaced, the others must stay.
    pub(crate) fn bits_flipped(&mut self, quorum: QuorumId) {
        self.redundant.remove(&quorum);
    }

    /// The brokers that take part in a move and whose disks can be lost.
    fn moving_brokers(&self, brokers: &[Broker]) -> Vec<BrokerIndex> {
        let moving: BTreeSet<BrokerId> = redundancy::quorums(&self.image)
            .filter(|(_, assignment, _)| !assignment.removing.is_empty())
            .flat_map(|(_, assignment, _)| assignment.ids().map(ReplicaId::broker))
            .collect();
        let running = brokers.iter().filter(|broker| broker.process.is_some()).map(|broker| broker.index);
        running
            .filter(|broker| moving.contains(&broker_id(*broker)) && self.can_lose_disk(broker_id(*broker)))
            .collect()
    }

    fn can_lose_disk(&self, broker: BrokerId) -> bool {
        let is_on = |assignment: &Assignment| assignment.ids().any(|id| id.broker() == broker);
        redundancy::quorums(&self.image)
            .all(|(quorum, assignment, _)| !is_on(assignment) || self.redundant.contains(&quorum))
    }
}

/// Whether every new replica can be added before an old one has to go.
fn can_add_before_removing(assignment: &Assignment) -> bool {
    assignment.replicas.iter().all(|info| {
        let has_predecessor =
            assignment.removing.iter().any(|old| old.replica.broker() == info.replica.broker());
        info.health == ReportedHealth::Sound && !has_predecessor
    })
}
