//! How the replicas and preferred leaders of some topics are spread over the brokers, and which shifts the racks allow.
//!
//! Balancing a large cluster examines millions of shifts, so brokers, racks, topics and partitions are indexes here.

use super::loads::{Load, Loads};
use mq_types::BrokerId;
use std::collections::BTreeMap;
use std::ops::Range;

/// What a broker has of a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Replica,
    Leader,
}

/// The transfer of one role in a partition between two brokers.
#[derive(Clone, Copy)]
pub(super) struct Shift {
    pub(super) partition: usize,
    pub(super) from: usize,
    pub(super) to: usize,
}

/// A partition whose brokers may change.
pub(super) struct Partition {
    pub(super) topic: usize,
    /// The planned brokers, the preferred leader first.
    pub(super) brokers: Vec<usize>,
    /// The brokers in the image. A replica on any other broker is not copied yet, so shifting it costs nothing.
    pub(super) assigned: Vec<usize>,
    /// The brokers that cannot get a replica.
    blocked: Vec<usize>,
}

impl Partition {
    pub(super) fn holders(&self, role: Role) -> &[usize] {
        match role {
            Role::Replica => &self.brokers,
            Role::Leader => &self.brokers[..1],
        }
    }

    /// The brokers to which the plan copies the partition.
    pub(super) fn added(&self) -> impl Iterator<Item = usize> + '_ {
        self.brokers.iter().copied().filter(|broker| !self.assigned.contains(broker))
    }

    /// The brokers from which the plan deletes the partition.
    pub(super) fn dropped(&self) -> impl Iterator<Item = usize> + '_ {
        self.assigned.iter().copied().filter(|broker| !self.brokers.contains(broker))
    }
}

/// What each broker has of one topic.
pub(super) struct TopicCounts {
    /// The topic's part of [`Spread::partitions`]. The counts also include its fixed partitions.
    pub(super) partitions: Range<usize>,
    /// A count for each role, sorted by broker. The list is sparse because most topics are on few brokers.
    counts: Vec<(usize, [usize; 2])>,
}

impl TopicCounts {
    pub(super) fn get(&self, role: Role, broker: usize) -> usize {
        self.find(broker).map_or(0, |at| self.counts[at].1[role as usize])
    }

    pub(super) fn max(&self, role: Role) -> usize {
        self.counts.iter().map(|(_, counts)| counts[role as usize]).max().unwrap_or(0)
    }

    fn get_mut(&mut self, role: Role, broker: usize) -> &mut usize {
        let at = self.find(broker).unwrap_or_else(|at| {
            self.counts.insert(at, (broker, [0; 2]));
            at
        });
        &mut self.counts[at].1[role as usize]
    }

    fn find(&self, broker: usize) -> Result<usize, usize> {
        self.counts.binary_search_by_key(&broker, |(listed, _)| *listed)
    }
}

/// The partitions that are being balanced, with the counts of their topics and of the whole cluster.
#[derive(Default)]
pub(super) struct Spread {
    pub(super) partitions: Vec<Partition>,
    pub(super) topics: Vec<TopicCounts>,
    /// The only brokers that give or take anything, in ascending order.
    pub(super) healthy: Vec<usize>,
    /// The rack of each broker.
    pub(super) racks: Vec<usize>,
    /// For each role, each broker's count in the whole cluster.
    totals: [Vec<usize>; 2],
    ids: Vec<BrokerId>,
    indexes: BTreeMap<BrokerId, usize>,
}

impl Spread {
    /// `loads` must already count the partitions that will be added, on their planned brokers.
    pub(super) fn new(loads: &Loads) -> Spread {
        let mut spread = Spread::default();
        for (id, load) in loads.iter() {
            let broker = spread.add_broker(id, load);
            if load.obstacle.is_none() {
                spread.healthy.push(broker);
            }
        }
        spread
    }

    fn add_broker(&mut self, id: BrokerId, load: Load) -> usize {
        let broker = self.ids.len();
        self.ids.push(id);
        self.indexes.insert(id, broker);
        self.racks.push(load.rack);
        self.totals[Role::Replica as usize].push(load.replicas);
        self.totals[Role::Leader as usize].push(load.preferred_leaders);
        broker
    }

    /// A broker that is not registered gets an index too, and is not healthy.
    fn index(&mut self, id: BrokerId) -> usize {
        self.indexes.get(&id).copied().unwrap_or_else(|| self.add_broker(id, Load::default()))
    }

    /// The partitions that are added from now on belong to another topic.
    pub(super) fn begin_topic(&mut self) {
        let end = self.partitions.len();
        self.topics.push(TopicCounts { partitions: end..end, counts: Vec::new() });
    }

    /// Counts a partition that must stay as it is.
    pub(super) fn add_fixed(&mut self, brokers: &[BrokerId]) {
        for (at, id) in brokers.iter().enumerate() {
            let broker = self.index(*id);
            let topic = self.topics.last_mut().expect("a topic has begun");
            *topic.get_mut(Role::Replica, broker) += 1;
            *topic.get_mut(Role::Leader, broker) += usize::from(at == 0);
        }
    }

    /// Adds a [`Partition`].
    pub(super) fn add(&mut self, brokers: &[BrokerId], assigned: &[BrokerId], blocked: &[BrokerId]) {
        self.add_fixed(brokers);
        let [brokers, assigned, blocked] =
            [brokers, assigned, blocked].map(|ids| ids.iter().map(|id| self.index(*id)).collect());
        let topic = self.topics.len() - 1;
        self.topics[topic].partitions.end += 1;
        self.partitions.push(Partition { topic, brokers, assigned, blocked });
    }

    pub(super) fn totals(&self, role: Role) -> &[usize] {
        &self.totals[role as usize]
    }

    /// Whether the healthy brokers differ by at most one preferred leader of the topic.
    pub(super) fn has_even_leaders(&self, topic: usize) -> bool {
        let counts = self.healthy.iter().map(|broker| self.topics[topic].get(Role::Leader, *broker));
        counts.clone().max() <= counts.min().map(|fewest| fewest + 1)
    }

    /// Whether a replica may be shifted, once the shifts in `earlier` are made. None of those may involve `shift.to`.
    pub(super) fn allows(&self, shift: Shift, earlier: &[Shift]) -> bool {
        let Partition { brokers, blocked, .. } = &self.partitions[shift.partition];
        !brokers.contains(&shift.to) && !blocked.contains(&shift.to) && self.racks_allow(shift, earlier)
    }

    /// Whether the partition is spread over the racks at least as well after the shift of a replica as before.
    pub(super) fn racks_allow(&self, Shift { partition, from, to }: Shift, earlier: &[Shift]) -> bool {
        if self.racks[from] == self.racks[to] {
            return true;
        }

        let mut in_old_rack = 0;
        let mut in_new_rack = 0;
        for &broker in &self.partitions[partition].brokers {
            let shifted = earlier.iter().find(|shift| shift.partition == partition && shift.from == broker);
            let rack = self.racks[shifted.map_or(broker, |shift| shift.to)];
            in_old_rack += usize::from(rack == self.racks[from]);
            in_new_rack += usize::from(rack == self.racks[to]);
        }
        in_new_rack < in_old_rack
    }

    /// Whether the partition's topic is at least as even after the shift as before.
    pub(super) fn keeps_topic_even(&self, role: Role, shift: Shift) -> bool {
        let topic = &self.topics[self.partitions[shift.partition].topic];
        topic.get(role, shift.from) > topic.get(role, shift.to)
    }

    /// A replica that is the preferred leader remains so on its new broker.
    pub(super) fn apply(&mut self, role: Role, shift: Shift) {
        let is_leader = self.partitions[shift.partition].brokers[0] == shift.from;
        match role {
            Role::Replica => {
                assert!(self.allows(shift, &[]), "a replica goes only to a free broker that the racks allow");
                let brokers = &mut self.partitions[shift.partition].brokers;
                let at = brokers.iter().position(|broker| *broker == shift.from);
                brokers[at.expect("a broker gives only a replica that it has")] = shift.to;
                self.count(Role::Replica, shift);
            }
            Role::Leader => {
                assert!(is_leader, "only the preferred leader passes on leadership");
                let brokers = &mut self.partitions[shift.partition].brokers;
                let at = brokers.iter().position(|broker| *broker == shift.to);
                brokers[..=at.expect("the new leader has a replica")].rotate_right(1);
            }
        }
        if is_leader {
            self.count(Role::Leader, shift);
        }
    }

    fn count(&mut self, role: Role, Shift { partition, from, to }: Shift) {
        let topic = &mut self.topics[self.partitions[partition].topic];
        *topic.get_mut(role, from) -= 1;
        *topic.get_mut(role, to) += 1;
        self.totals[role as usize][from] -= 1;
        self.totals[role as usize][to] += 1;
    }

    /// The brokers of each partition. Shifts that cancel out may have reordered the followers, which is worth no move.
    pub(super) fn placement(&self) -> Vec<Vec<BrokerId>> {
        let ids = |partition: &Partition| {
            let Partition { brokers, assigned, .. } = partition;
            let is_unchanged = brokers.first() == assigned.first()
                && partition.added().chain(partition.dropped()).next().is_none();
            let brokers = if is_unchanged { assigned } else { brokers };
            brokers.iter().map(|broker| self.ids[*broker]).collect()
        };
        self.partitions.iter().map(ids).collect()
    }
}
