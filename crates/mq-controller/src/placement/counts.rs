//! Evens out the number of replicas or preferred leaders on the brokers, within one topic or in the whole cluster.
//!
//! The fullest broker cannot always give to the emptiest: racks restrict replicas, and a leader needs a replica. So the
//! balancer searches for an augmenting path, a chain of shifts in which each broker between the two ends takes one unit
//! and gives another. A topic in which no such path narrows a gap is as even as it can be.

use super::spread::{Role, Shift, Spread};
use std::collections::VecDeque;

/// How many offers are rejected before the totals are left to the next rebalance. Planning blocks the controller's shard,
/// and the last gaps between racks of different sizes need a long search for each shift.
const REJECTED_COUNT_MAX: usize = 10_000_000;

/// What may be shifted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Movable {
    /// The replicas that are not copied yet, and the leaders of partitions that change anyway.
    Changed,
    All,
}

/// How an attempt to even out counts has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Unchanged,
    Improved,
    /// Improved until [`REJECTED_COUNT_MAX`] was reached.
    CutShort,
}

/// Evens out each topic.
pub(super) fn even_out_topics(spread: &mut Spread, role: Role, movable: Movable) {
    for topic in 0..spread.topics.len() {
        if spread.topics[topic].max(role) > 1 {
            Balancer::new(spread, role, movable, Some(topic)).run();
        }
    }
}

/// Evens out the brokers' totals, and makes no topic less even.
pub(super) fn even_out_totals(spread: &mut Spread, role: Role, movable: Movable) -> Outcome {
    Balancer::new(spread, role, movable, None).run()
}

struct Balancer<'a> {
    spread: &'a mut Spread,
    role: Role,
    /// The topic that is evened out; `None`: the totals.
    topic: Option<usize>,
    /// What each broker has of that.
    counts: Vec<usize>,
    /// The partitions in which each broker may give up its role. Those that a search rejects go to the back, because
    /// rejecting them again for every shift would take quadratic time.
    offers: Vec<VecDeque<usize>>,
    rejected_count: usize,
}

enum Search {
    Found(Vec<Shift>),
    /// All brokers that a path reaches, in ascending order. None of them is a target.
    Exhausted(Vec<usize>),
}

impl<'a> Balancer<'a> {
    fn new(spread: &'a mut Spread, role: Role, movable: Movable, topic: Option<usize>) -> Balancer<'a> {
        let mut counts = spread.totals(role).to_vec();
        let mut partitions = 0..spread.partitions.len();
        if let Some(topic) = topic.map(|topic| &spread.topics[topic]) {
            counts = (0..counts.len()).map(|broker| topic.get(role, broker)).collect();
            partitions = topic.partitions.clone();
        }

        let mut offers = vec![VecDeque::new(); counts.len()];
        for index in partitions {
            let partition = &spread.partitions[index];
            for broker in partition.holders(role) {
                let is_changed = match role {
                    Role::Replica => !partition.assigned.contains(broker),
                    Role::Leader => partition.brokers != partition.assigned,
                };
                if is_changed {
                    offers[*broker].push_front(index);
                } else if movable == Movable::All {
                    offers[*broker].push_back(index);
                }
            }
        }
        Balancer { spread, role, topic, counts, offers, rejected_count: 0 }
    }

    /// Each path lowers the sum of the squares of the counts, so the passes end.
    fn run(mut self) -> Outcome {
        let mut outcome = Outcome::Unchanged;
        loop {
            match self.pass() {
                Outcome::Unchanged => return outcome,
                Outcome::Improved => outcome = Outcome::Improved,
                Outcome::CutShort => return Outcome::CutShort,
            }
        }
    }

    /// Always narrows the widest gap, so that few shifts are needed.
    ///
    /// A failed search is expensive, so the brokers that it has reached form a *region*, and look for targets only there
    /// during the rest of the pass. A later shift may open a way out of the region, which the next pass finds.
    fn pass(&mut self) -> Outcome {
        let mut regions = vec![self.spread.healthy.clone()];
        let mut region_of = vec![0; self.counts.len()];
        let mut sources = self.spread.healthy.clone();
        sources.retain(|broker| !self.offers[*broker].is_empty());

        let mut outcome = Outcome::Unchanged;
        while let Some(source) = self.fullest(&sources) {
            let region = &regions[region_of[source]];
            let counts = region.iter().map(|broker| self.counts[*broker]);
            let fewest = counts.min().expect("a broker is in its own region");
            if self.counts[source] <= fewest + 1 {
                sources.retain(|broker| region_of[*broker] != region_of[source]);
                continue;
            }

            match self.search(source, region, fewest) {
                Search::Found(path) => {
                    path.into_iter().for_each(|shift| self.apply(shift));
                    if self.topic.is_none() && self.rejected_count > REJECTED_COUNT_MAX {
                        return Outcome::CutShort;
                    }
                    outcome = Outcome::Improved;
                }
                Search::Exhausted(reached) => {
                    assert!(reached.len() < region.len(), "regions shrink, so the pass ends");
                    for &broker in &reached {
                        if reached.len() < regions[region_of[broker]].len() {
                            region_of[broker] = regions.len();
                        }
                    }
                    regions.push(reached);
                }
            }
        }
        outcome
    }

    fn fullest(&self, brokers: &[usize]) -> Option<usize> {
        let totals = self.spread.totals(self.role);
        brokers.iter().copied().max_by_key(|broker| (self.counts[*broker], totals[*broker]))
    }

    /// Searches breadth-first for the shortest path to a broker of the region whose count is `fewest`.
    fn search(&mut self, source: usize, region: &[usize], fewest: usize) -> Search {
        let mut targets = region.to_vec();
        targets.retain(|broker| self.counts[*broker] == fewest);
        if let Some(shift) = self.next_shift(source, &[], &targets) {
            return Search::Found(vec![shift]);
        }

        let mut unreached = region.to_vec();
        unreached.retain(|broker| *broker != source && self.counts[*broker] != fewest);
        let mut reached = Vec::new();
        let mut queue = VecDeque::from([(source, Vec::new())]);
        while let Some((from, path)) = queue.pop_front() {
            reached.push(from);
            while let Some(shift) = self.next_shift(from, &path, &unreached) {
                let mut longer = [&path[..], &[shift]].concat();
                if let Some(last) = self.next_shift(shift.to, &longer, &targets) {
                    longer.push(last);
                    return Search::Found(longer);
                }
                unreached.retain(|broker| *broker != shift.to);
                queue.push_back((shift.to, longer));
            }
        }
        reached.sort_unstable();
        Search::Exhausted(reached)
    }

    /// A shift that continues `path` from its end to one of the `wanted` brokers, which are in ascending order.
    fn next_shift(&mut self, from: usize, path: &[Shift], wanted: &[usize]) -> Option<Shift> {
        if wanted.is_empty() || (self.role == Role::Replica && !self.may_enter_racks(from, path, wanted)) {
            return None;
        }
        for _ in 0..self.offers[from].len() {
            if let Some(shift) = self.best_shift(self.offers[from][0], from, path, wanted) {
                return Some(shift);
            }
            self.offers[from].rotate_left(1);
            self.rejected_count += 1;
        }
        None
    }

    /// Asks once for each rack instead of for each broker. With as many racks as replicas, most searches end here.
    fn may_enter_racks(&self, from: usize, path: &[Shift], wanted: &[usize]) -> bool {
        let mut one_per_rack: Vec<usize> = Vec::new();
        for &to in wanted {
            if one_per_rack.iter().all(|other| self.spread.racks[*other] != self.spread.racks[to]) {
                one_per_rack.push(to);
            }
        }
        self.offers[from].iter().any(|&partition| {
            one_per_rack.iter().any(|&to| self.spread.racks_allow(Shift { partition, from, to }, path))
        })
    }

    /// The shift in this partition to the wanted broker with the lowest total.
    fn best_shift(&self, partition: usize, from: usize, path: &[Shift], wanted: &[usize]) -> Option<Shift> {
        let totals = self.spread.totals(self.role);
        let candidates = match self.role {
            Role::Replica => wanted,
            Role::Leader => &self.spread.partitions[partition].brokers[1..],
        };

        let mut best: Option<Shift> = None;
        for &to in candidates {
            if best.is_some_and(|best| totals[best.to] <= totals[to]) {
                continue;
            }
            let shift = Shift { partition, from, to };
            let is_possible = match self.role {
                Role::Replica => self.spread.allows(shift, path),
                Role::Leader => wanted.binary_search(&to).is_ok(),
            };
            if is_possible && (self.topic.is_some() || self.spread.keeps_topic_even(self.role, shift)) {
                best = Some(shift);
            }
        }
        best
    }

    fn apply(&mut self, shift: Shift) {
        self.spread.apply(self.role, shift);
        self.counts[shift.from] -= 1;
        self.counts[shift.to] += 1;

        let offered = self.offers[shift.from].iter().position(|partition| *partition == shift.partition);
        self.offers[shift.from].remove(offered.expect("only offered partitions are shifted"));
        self.offers[shift.to].push_front(shift.partition);
    }
}
