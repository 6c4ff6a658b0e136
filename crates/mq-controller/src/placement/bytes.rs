//! Evens out the bytes on the brokers by exchanging large replicas for small ones, so that the counts stay even.
//!
//! An exact solution is bin packing, and would be out of date after the next write. So only wide gaps are narrowed, and
//! only by exchanges that gain much for what they copy.

use super::spread::{Role, Shift, Spread};
use std::collections::{BTreeMap, BTreeSet};

/// Two brokers count as even if they differ by no more than this part of the fuller one's bytes.
const TOLERANCE_PERCENT: u64 = 10;
/// After failing with this many others, a broker gives nothing more in a pass. A few huge partitions would otherwise use
/// up the search, and the gaps that can be narrowed would never be reached.
const FAILURES_PER_BROKER_MAX: usize = 3;
/// How many replicas and pairs of brokers one plan examines. Planning blocks the controller's shard.
const EXAMINED_COUNT_MAX: usize = 4_000_000;

/// The input for balancing bytes.
#[derive(Clone, Copy)]
pub(super) struct Sizes<'a> {
    /// The size of each of the spread's partitions.
    pub(super) partitions_bytes: &'a [u64],
    /// The tolerance between brokers that hold little.
    pub(super) tolerance_bytes: u64,
}

pub(super) fn even_out_bytes(spread: &mut Spread, sizes: Sizes<'_>) {
    let Sizes { partitions_bytes: sizes_bytes, tolerance_bytes } = sizes;
    assert_eq!(sizes_bytes.len(), spread.partitions.len(), "each partition has a size");
    let mut disks = vec![Disk::default(); spread.racks.len()];
    for (index, partition) in spread.partitions.iter().enumerate() {
        for &broker in &partition.brokers {
            disks[broker].add(index, sizes_bytes[index]);
        }
    }

    let mut balancer = ByteBalancer { spread, sizes_bytes, tolerance_bytes, disks, examined_count: 0 };
    while balancer.pass() {}
}

#[derive(Clone, Default)]
struct Disk {
    used_bytes: u64,
    /// The size and the partition of each replica.
    replicas: BTreeSet<(u64, usize)>,
}

impl Disk {
    fn add(&mut self, partition: usize, size_bytes: u64) {
        self.replicas.insert((size_bytes, partition));
        self.used_bytes = self.used_bytes.saturating_add(size_bytes);
    }

    fn remove(&mut self, partition: usize, size_bytes: u64) {
        self.replicas.remove(&(size_bytes, partition));
        self.used_bytes = self.used_bytes.saturating_sub(size_bytes);
    }
}

struct ByteBalancer<'a> {
    spread: &'a mut Spread,
    sizes_bytes: &'a [u64],
    tolerance_bytes: u64,
    disks: Vec<Disk>,
    examined_count: usize,
}

impl ByteBalancer<'_> {
    /// Returns whether a gap was narrowed. A pair of brokers that has failed is tried again only in the next pass.
    fn pass(&mut self) -> bool {
        let mut failed = vec![Vec::new(); self.disks.len()];
        let mut has_narrowed = false;
        while self.examined_count < EXAMINED_COUNT_MAX
            && let Some((full, empty)) = self.widest_gap(&failed)
        {
            self.examined_count += self.spread.healthy.len().pow(2) / 2;
            self.examined_count += self.disks[full].replicas.len() + self.disks[empty].replicas.len();
            if self.narrow(full, empty) {
                has_narrowed = true;
            } else {
                failed[full].push(empty);
            }
        }
        has_narrowed
    }

    /// Gaps within a rack come first, because the racks may forbid every exchange between two of them.
    fn widest_gap(&self, failed: &[Vec<usize>]) -> Option<(usize, usize)> {
        let Spread { healthy, racks, .. } = &*self.spread;
        let givers = healthy.iter().filter(|full| failed[**full].len() < FAILURES_PER_BROKER_MAX);
        let pairs = givers.flat_map(|full| healthy.iter().map(move |empty| (*full, *empty)));
        pairs
            .filter(|&(full, empty)| !failed[full].contains(&empty) && self.gap_bytes(full, empty) > 0)
            .max_by_key(|&(full, empty)| (racks[full] == racks[empty], self.gap_bytes(full, empty)))
    }

    /// How much more `full` holds than `empty`; 0 within the tolerance.
    fn gap_bytes(&self, full: usize, empty: usize) -> u64 {
        let full_bytes = self.disks[full].used_bytes;
        let gap_bytes = full_bytes.saturating_sub(self.disks[empty].used_bytes);
        if gap_bytes > self.tolerance_bytes.max(full_bytes / 100 * TOLERANCE_PERCENT) { gap_bytes } else { 0 }
    }

    /// Exchanges replicas until the gap is halved, after which other pairs are more urgent. Returns whether any moved.
    fn narrow(&mut self, full: usize, empty: usize) -> bool {
        let first_gap_bytes = self.gap_bytes(full, empty);
        let mut returns = Returns::new(self.spread, self.possible_shifts(empty, full));

        for shift in self.possible_shifts(full, empty).into_iter().rev() {
            if self.gap_bytes(full, empty) <= first_gap_bytes / 2 {
                break;
            }

            let is_surplus = self.spread.keeps_topic_even(Role::Replica, shift);
            if is_surplus && self.is_worthwhile(shift, 0) && self.keeps_totals_even(shift) {
                self.apply(shift);
            } else if let Some(back) = returns.smallest(self.spread, shift)
                && self.is_worthwhile(shift, self.sizes_bytes[back.partition])
            {
                self.apply(shift);
                self.apply(back);
            }
        }
        self.gap_bytes(full, empty) < first_gap_bytes
    }

    /// Racks of different sizes have different totals, so each broker is also compared with the others in its rack.
    fn keeps_totals_even(&self, Shift { from, to, .. }: Shift) -> bool {
        let Spread { healthy, racks, .. } = &*self.spread;
        let totals = self.spread.totals(Role::Replica);
        let neighbours = |broker: usize| healthy.iter().filter(move |other| racks[**other] == racks[broker]);
        totals[from] > totals[to]
            && neighbours(from).all(|other| totals[*other] <= totals[from])
            && neighbours(to).all(|other| totals[*other] >= totals[to])
    }

    /// Replicas of similar size are not worth copying, and a difference close to the gap would only reverse the gap. A
    /// difference is also too small if the same for every replica of the broker would hardly narrow the gap.
    fn is_worthwhile(&self, given: Shift, returned_bytes: u64) -> bool {
        let given_bytes = self.sizes_bytes[given.partition];
        let difference_bytes = given_bytes.saturating_sub(returned_bytes);
        let gap_bytes = self.gap_bytes(given.from, given.to);
        let replica_count = self.disks[given.from].replicas.len() as u64;
        let useful_bytes = gap_bytes / 4 / replica_count..=gap_bytes / 4 * 3;
        difference_bytes > given_bytes / 4 && useful_bytes.contains(&difference_bytes)
    }

    /// The replicas that may go from one broker to the other, the smallest first.
    fn possible_shifts(&self, from: usize, to: usize) -> Vec<Shift> {
        let shifts = self.disks[from].replicas.iter().map(|&(_, partition)| Shift { partition, from, to });
        shifts.filter(|shift| self.spread.allows(*shift, &[])).collect()
    }

    fn apply(&mut self, shift: Shift) {
        self.spread.apply(Role::Replica, shift);
        self.disks[shift.from].remove(shift.partition, self.sizes_bytes[shift.partition]);
        self.disks[shift.to].add(shift.partition, self.sizes_bytes[shift.partition]);
    }
}

/// The replicas that the emptier broker can give in return.
struct Returns {
    /// The smallest replica comes first.
    shifts: Vec<Shift>,
    /// Indexes into `shifts`, in descending order, for each topic.
    by_topic: BTreeMap<usize, Vec<usize>>,
    /// Indexes into `shifts`, in descending order, for exchanges between topics.
    of_any_topic: Vec<usize>,
}

impl Returns {
    fn new(spread: &Spread, shifts: Vec<Shift>) -> Returns {
        let mut by_topic: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (at, shift) in shifts.iter().enumerate().rev() {
            let topic = spread.partitions[shift.partition].topic;
            if spread.topics[topic].partitions.len() > 1 {
                by_topic.entry(topic).or_default().push(at);
            }
        }
        Returns { of_any_topic: (0..shifts.len()).rev().collect(), by_topic, shifts }
    }

    /// The smallest replica whose exchange for `given` makes no topic less even.
    fn smallest(&mut self, spread: &Spread, given: Shift) -> Option<Shift> {
        let is_unused = |at: usize| spread.allows(self.shifts[at], &[]);
        let is_surplus = |at: usize| is_unused(at) && spread.keeps_topic_even(Role::Replica, self.shifts[at]);

        let of_topic = self.by_topic.get_mut(&spread.partitions[given.partition].topic);
        let mut smallest = of_topic.and_then(|stack| last_valid(stack, &is_unused));
        if spread.keeps_topic_even(Role::Replica, given) {
            smallest = smallest.into_iter().chain(last_valid(&mut self.of_any_topic, &is_surplus)).min();
        }
        smallest.map(|at| self.shifts[at])
    }
}

fn last_valid(stack: &mut Vec<usize>, is_valid: &dyn Fn(usize) -> bool) -> Option<usize> {
    while stack.pop_if(|at| !is_valid(*at)).is_some() {}
    stack.last().copied()
}
