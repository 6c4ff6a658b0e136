//! What each broker holds in total and whether it can take more, and the first choice of a broker for a new replica.

use crate::Claim;
use mq_model::image::{AssignedCounts, Drain, Image};
use mq_types::{BrokerId, Index};
use std::collections::{BTreeMap, BTreeSet};

/// What the controller's leader knows beyond the image.
#[derive(Clone, Debug, Default)]
pub struct LeaderView {
    /// The brokers that do not answer the leader.
    pub silent: BTreeSet<BrokerId>,
    /// The placements of new partitions that are proposed and not applied yet, by the index of their command.
    pub proposed: BTreeMap<Index, Vec<Vec<BrokerId>>>,
    /// What such commands take of their users' shares, by the same index.
    pub claims: BTreeMap<Index, Vec<Claim>>,
    /// The queue partitions that such commands add, by the same index.
    pub queue_partitions: BTreeMap<Index, usize>,
}

/// Why a broker should get no new replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("does not answer")]
    Silent,
    #[error("has a full disk")]
    DiskFull,
    #[error("is drained")]
    Drained(Drain),
}

/// What a broker holds, and whether it can take more.
#[derive(Clone, Copy, Default)]
pub(crate) struct Load {
    pub(crate) replicas: usize,
    pub(crate) preferred_leaders: usize,
    pub(crate) obstacle: Option<Obstacle>,
    /// A number for the broker's rack; 0: none is named.
    pub(crate) rack: usize,
}

/// The load of each registered broker, once all moves have ended.
pub(crate) struct Loads(BTreeMap<BrokerId, Load>);

impl LeaderView {
    /// Why a registered broker should get no new replica.
    pub(crate) fn obstacle(&self, image: &Image, broker: BrokerId) -> Option<Obstacle> {
        if self.silent.contains(&broker) {
            Some(Obstacle::Silent)
        } else if image.brokers.get(&broker).is_some_and(|info| info.disk_full) {
            Some(Obstacle::DiskFull)
        } else {
            image.drained.get(&broker).copied().map(Obstacle::Drained)
        }
    }
}

impl Loads {
    /// Topics in the trash count, since they still take disk space and may be restored.
    pub(crate) fn of(image: &Image, view: &LeaderView) -> Loads {
        let mut racks = BTreeMap::from([("", 0)]);
        let held = image.brokers.iter().map(|(&broker, info)| {
            let AssignedCounts { replicas, preferred_leaders } = image.topics.assigned_to(broker);
            let next_rack = racks.len();
            let rack = *racks.entry(info.rack.as_str()).or_insert(next_rack);
            (broker, Load { replicas, preferred_leaders, rack, obstacle: view.obstacle(image, broker) })
        });
        let mut loads = Loads(held.collect());
        let coordinators = image.coordinators_topic.iter().flat_map(|topic| &topic.partitions);
        coordinators.for_each(|partition| loads.add(&partition.assignment.brokers()));
        view.proposed.values().flatten().for_each(|brokers| loads.add(brokers));
        loads
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (BrokerId, Load)> + '_ {
        self.0.iter().map(|(broker, load)| (*broker, *load))
    }

    pub(crate) fn get(&self, broker: BrokerId) -> Load {
        self.0.get(&broker).copied().unwrap_or_default()
    }

    /// Counts a partition on these brokers, the preferred leader first.
    pub(crate) fn add(&mut self, brokers: &[BrokerId]) {
        for (at, broker) in brokers.iter().enumerate() {
            if let Some(load) = self.0.get_mut(broker) {
                load.replicas += 1;
                load.preferred_leaders += usize::from(at == 0);
            }
        }
    }

    /// Undoes [`Loads::add`].
    pub(crate) fn subtract(&mut self, brokers: &[BrokerId]) {
        for (at, broker) in brokers.iter().enumerate() {
            if let Some(load) = self.0.get_mut(broker) {
                load.replicas -= 1;
                load.preferred_leaders -= usize::from(at == 0);
            }
        }
    }

    /// The brokers without an obstacle.
    pub(crate) fn healthy(&self) -> Vec<BrokerId> {
        self.0.iter().filter(|(_, load)| load.obstacle.is_none()).map(|(broker, _)| *broker).collect()
    }

    /// The brokers that may get a missing replica. A broker that is only drained of leaders is better than none.
    pub(super) fn candidates(&self) -> impl Iterator<Item = (&BrokerId, &Load)> {
        self.0
            .iter()
            .filter(|(_, load)| matches!(load.obstacle, None | Some(Obstacle::Drained(Drain::Leaders))))
    }

    /// How many of `brokers` stand in this rack.
    pub(super) fn in_rack(&self, rack: usize, brokers: &[BrokerId]) -> usize {
        brokers.iter().filter(|broker| self.get(**broker).rack == rack).count()
    }

    /// The broker for one more replica of a partition that is on `present`: in the rack with the fewest of these, since
    /// a rack may fail as a whole, and there the broker with the fewest replicas. `rotation` decides among equal ones.
    pub(crate) fn choose(
        &self,
        present: &[BrokerId],
        excluded: &[BrokerId],
        rotation: u64,
    ) -> Option<BrokerId> {
        let count = self.candidates().count();
        let first = rotation.checked_rem(count as u64)? as usize;
        let used_racks = Vec::from_iter(present.iter().map(|broker| self.get(*broker).rack));
        let is_free = |broker| !present.contains(broker) && !excluded.contains(broker);
        let free = self.candidates().enumerate().filter(|(_, (broker, _))| is_free(*broker));
        let best = free.min_by_key(|(at, (_, load))| {
            let distance = (at + count - first) % count;
            let in_rack = used_racks.iter().filter(|rack| **rack == load.rack).count();
            (in_rack, load.obstacle.is_some(), load.replicas, distance)
        });
        best.map(|(_, (broker, _))| *broker)
    }

    /// The end of an error message, e.g. " (broker 2 does not answer, broker 3 is drained)"; empty without obstacles.
    pub(crate) fn obstacles(&self) -> String {
        let told =
            self.0.iter().filter_map(|(broker, load)| Some(format!("broker {broker} {}", load.obstacle?)));
        let told = told.collect::<Vec<_>>().join(", ");
        if told.is_empty() { told } else { format!(" ({told})") }
    }
}
