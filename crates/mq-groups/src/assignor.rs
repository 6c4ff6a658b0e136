//! Divides *units* evenly among members, and moves as few as possible. Members are known by their position.
//!
//! For the assignor `uniform` a unit is a partition. For `range` it is the partitions of one number in all topics that
//! have the same subscribers. First the assignor decides how many units each member gets, then which. So racks never
//! cost balance, and never make a unit move.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How often all pools are evened out, at most. One pass is enough if all members have the same subscription.
const PASSES_MAX: usize = 16;

/// Units that the same members subscribe to.
#[derive(Clone, Debug)]
pub(crate) struct Pool<'a> {
    /// Not empty.
    pub(crate) members: Vec<usize>,
    pub(crate) units: Vec<Unit<'a>>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Unit<'a> {
    /// The member that has the unit now.
    pub(crate) holder: Option<usize>,
    /// The member that was last chosen for the unit: the holder, or the one that waits for it.
    pub(crate) target: Option<usize>,
    /// The racks that have a replica.
    pub(crate) racks: Vec<&'a str>,
}

/// How many units of one pool each member gets. Members without any are left out.
type UnitCounts = BTreeMap<usize, usize>;

/// The member for each unit of each pool. `racks` has the rack of each member.
pub(crate) fn assign(racks: &[&str], pools: &[Pool]) -> Vec<Vec<usize>> {
    let mut loads = vec![0; racks.len()];
    let mut counts = vec![UnitCounts::new(); pools.len()];
    for (pool, counts) in pools.iter().zip(&mut counts) {
        let members: BTreeSet<usize> = pool.members.iter().copied().collect();
        for unit in &pool.units {
            if let Some(member) = unit.target.into_iter().chain(unit.holder).find(|at| members.contains(at)) {
                *counts.entry(member).or_default() += 1;
                loads[member] += 1;
            }
        }
    }
    // Pools with the least choice come first, so that the others can make up for them.
    let mut order: Vec<usize> = (0..pools.len()).collect();
    order.sort_by_key(|&at| pools[at].members.len());
    for &at in &order {
        add_unowned(&pools[at], &mut counts[at], &mut loads);
    }
    for _ in 0..PASSES_MAX {
        let moved: usize = order.iter().map(|&at| even_out(&pools[at], &mut counts[at], &mut loads)).sum();
        if moved == 0 {
            break;
        }
    }
    pools.iter().zip(counts).map(|(pool, counts)| choose_units(&pool.units, counts, racks)).collect()
}

fn by_load<'a>(members: impl IntoIterator<Item = &'a usize>, loads: &[usize]) -> BTreeSet<(usize, usize)> {
    members.into_iter().map(|&member| (loads[member], member)).collect()
}

/// Adds the units that nobody has to the counts of the members with the least load.
fn add_unowned(pool: &Pool, counts: &mut UnitCounts, loads: &mut [usize]) {
    let mut takers = by_load(&pool.members, loads);
    for _ in counts.values().sum()..pool.units.len() {
        let (load, taker) = takers.pop_first().expect("a pool has members");
        *counts.entry(taker).or_default() += 1;
        loads[taker] += 1;
        takers.insert((load + 1, taker));
    }
}

/// Moves units from the highest to the lowest load, until these differ by one at most. Returns how many.
fn even_out(pool: &Pool, counts: &mut UnitCounts, loads: &mut [usize]) -> usize {
    let (mut givers, mut takers) = (by_load(counts.keys(), loads), by_load(&pool.members, loads));
    let mut moved = 0;
    // A giver never falls below the lowest load, nor does a taker rise above the highest. So none changes sides.
    while let (Some((high, giver)), Some((low, taker))) = (givers.pop_last(), takers.pop_first())
        && high > low + 1
    {
        take_one(counts, giver);
        *counts.entry(taker).or_default() += 1;
        (loads[giver], loads[taker]) = (high - 1, low + 1);
        if counts.contains_key(&giver) {
            givers.insert((high - 1, giver));
        }
        takers.insert((low + 1, taker));
        moved += 1;
    }
    moved
}

/// Lowers a member's count by one; false: it has none.
fn take_one(counts: &mut UnitCounts, member: usize) -> bool {
    match counts.get_mut(&member) {
        Some(count @ 2..) => {
            *count -= 1;
            true
        }
        _ => counts.remove(&member).is_some(),
    }
}

/// Fills each member's count: with the units that it reads, that it has not released yet, that it waits for, that are
/// in its rack, and with any others, in this order.
fn choose_units(units: &[Unit], mut counts: UnitCounts, racks: &[&str]) -> Vec<usize> {
    let mut chosen: Vec<Option<usize>> = vec![None; units.len()];
    let mut choose = |member_for: &mut dyn FnMut(&Unit) -> Option<usize>| {
        for (unit, chosen) in units.iter().zip(&mut chosen).filter(|(_, chosen)| chosen.is_none()) {
            *chosen = member_for(unit);
        }
    };
    choose(&mut |unit| unit.holder.filter(|&at| unit.target == Some(at) && take_one(&mut counts, at)));
    choose(&mut |unit| unit.holder.filter(|&at| take_one(&mut counts, at)));
    choose(&mut |unit| unit.target.filter(|&at| take_one(&mut counts, at)));
    let mut by_rack: BTreeMap<&str, VecDeque<usize>> = BTreeMap::new();
    for &member in counts.keys() {
        by_rack.entry(racks[member]).or_default().push_back(member);
    }
    choose(&mut |unit| unit.racks.iter().find_map(|rack| take_turn(by_rack.get_mut(*rack)?, &mut counts)));
    let mut all = counts.keys().copied().collect();
    choose(&mut |_| take_turn(&mut all, &mut counts));
    chosen.into_iter().map(|member| member.expect("the counts add up to the units")).collect()
}

/// The next of these members, round robin. A member leaves the queue when its count is reached.
fn take_turn(members: &mut VecDeque<usize>, counts: &mut UnitCounts) -> Option<usize> {
    let member = members.pop_front()?;
    take_one(counts, member);
    if counts.contains_key(&member) {
        members.push_back(member);
    }
    Some(member)
}

#[cfg(test)]
mod tests;
