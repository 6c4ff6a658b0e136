//! The goals of balancing, in their order: each topic's replicas, the brokers' totals, their bytes, and then the leaders.
//!
//! Even totals alone can leave a busy topic on three of many brokers. So topics come first, and no later goal undoes an
//! earlier one. Each goal is first pursued with the shifts that cost nothing.

use super::bytes::{Sizes, even_out_bytes};
use super::counts::{Movable, Outcome, even_out_topics, even_out_totals};
use super::leaders::exchange_for_leaders;
use super::spread::{Role, Shift, Spread};
use std::collections::BTreeMap;

/// How much a plan may change beyond the partitions that have to change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// Nothing: only the brokers of new replicas, and the leaders of their partitions, are chosen.
    Necessary,
    /// Other leaders change if that makes their topic more even.
    Leaders,
    /// Other replicas also move if that makes their topic more even.
    Topics,
    /// Replicas and leaders also move for the sake of the brokers' totals.
    Cluster,
}

/// Bytes are balanced only if there are `sizes`.
pub(super) fn balance(spread: &mut Spread, extent: Extent, sizes: Option<Sizes<'_>>) {
    even_out_topics(spread, Role::Replica, Movable::Changed);
    if extent >= Extent::Topics {
        even_out_topics(spread, Role::Replica, Movable::All);
    }
    even_out_totals(spread, Role::Replica, Movable::Changed);
    if extent < Extent::Cluster {
        return pursue_later_goals(spread, extent, sizes);
    }

    // The later goals keep the replica counts, but they exchange replicas, which can open a path that the racks had closed.
    // Each repetition follows an improvement of the totals, so the loop ends.
    for round in 0.. {
        let totals = even_out_totals(spread, Role::Replica, Movable::All);
        if round > 0 && totals == Outcome::Unchanged {
            return;
        }
        pursue_later_goals(spread, extent, sizes);
        if totals == Outcome::CutShort {
            return;
        }
    }
}

/// The goals that come after the replica counts.
fn pursue_later_goals(spread: &mut Spread, extent: Extent, sizes: Option<Sizes<'_>>) {
    (0..spread.topics.len()).for_each(|topic| save_copies(spread, topic));

    if let Some(sizes) = sizes {
        even_out_bytes(spread, sizes);
    }

    let movable = |needed| if extent >= needed { Movable::All } else { Movable::Changed };
    if extent == Extent::Leaders {
        even_out_topics(spread, Role::Leader, Movable::Changed);
    }
    even_out_topics(spread, Role::Leader, movable(Extent::Leaders));
    exchange_for_leaders(spread, &|partition| extent >= Extent::Topics || partition.assigned.is_empty());
    even_out_totals(spread, Role::Leader, movable(Extent::Cluster));
}

/// A broker may give a partition away for one goal, and take another of the same topic for the next. Keeping the first
/// and passing on the second gives the same counts with one copy less.
fn save_copies(spread: &mut Spread, topic: usize) {
    let partitions = spread.topics[topic].partitions.clone();
    let mut taken: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for partition in partitions.clone() {
        spread.partitions[partition]
            .added()
            .for_each(|broker| taken.entry(broker).or_default().push(partition));
    }

    for partition in partitions {
        while let Some(shifts) = find_saving(spread, partition, &taken) {
            for shift in shifts {
                spread.apply(Role::Replica, shift);
                taken.entry(shift.from).or_default().retain(|other| *other != shift.partition);
                if !spread.partitions[shift.partition].assigned.contains(&shift.to) {
                    taken.entry(shift.to).or_default().push(shift.partition);
                }
            }
        }
    }
}

/// `taken` lists the partitions of the topic that are copied to each broker.
fn find_saving(spread: &Spread, partition: usize, taken: &BTreeMap<usize, Vec<usize>>) -> Option<Vec<Shift>> {
    let is_allowed = |shift: &Shift| spread.allows(*shift, &[]);
    for old in spread.partitions[partition].dropped() {
        let Some(others @ [first, ..]) = taken.get(&old).map(Vec::as_slice) else { continue };
        let undoings =
            spread.partitions[partition].added().map(|new| Shift { partition, from: new, to: old });
        for kept in undoings.filter(is_allowed) {
            let mut shifts = others.iter().map(|&partition| Shift { partition, from: old, to: kept.from });
            if let Some(passed_on) = shifts.find(is_allowed) {
                return Some(vec![kept, passed_on]);
            }
            if let Some([returned, direct]) = find_shortcut(spread, kept, *first) {
                return Some(vec![kept, returned, direct]);
            }
        }
    }
    None
}

/// If the `second` partition cannot be passed on, it stays with its former broker, which gives a third one instead.
fn find_shortcut(spread: &Spread, kept: Shift, second: usize) -> Option<[Shift; 2]> {
    let is_allowed = |shift: &Shift| spread.allows(*shift, &[]);
    let formers = spread.partitions[second].dropped().filter(|broker| spread.healthy.contains(broker));
    let returned = formers.map(|to| Shift { partition: second, from: kept.to, to }).find(is_allowed)?;

    let of_topic = spread.topics[spread.partitions[second].topic].partitions.clone();
    let thirds = of_topic.filter(|third| spread.partitions[*third].brokers.contains(&returned.to));
    let direct =
        thirds.map(|partition| Shift { partition, from: returned.to, to: kept.from }).find(is_allowed)?;
    Some([returned, direct])
}
