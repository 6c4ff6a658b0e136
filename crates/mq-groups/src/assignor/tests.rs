//! Tests of balance, stickiness and racks.

use super::{Pool, Unit, assign};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

fn pool(members: impl IntoIterator<Item = usize>, holders: &[usize]) -> Pool<'static> {
    let unit = |&holder| Unit { holder: Some(holder), target: Some(holder), racks: Vec::new() };
    Pool { members: members.into_iter().collect(), units: holders.iter().map(unit).collect() }
}

#[test]
fn units_go_to_the_racks_of_their_replicas_as_far_as_balance_allows() {
    let units = ["y", "y", "y", "x"].map(|rack| Unit { racks: vec![rack], ..Unit::default() }).to_vec();
    assert_eq!(assign(&["x", "y"], &[Pool { members: vec![0, 1], units }]), [[1, 1, 0, 0]]);
}

proptest! {
    #[test]
    fn a_join_moves_units_only_to_the_new_member_and_a_leave_only_from_the_old(
        holders in vec(0..9usize, 0..40),
        count in 2..8usize,
    ) {
        let assigned = |members, holders: &[usize]| assign(&[""; 9], &[pool(members, holders)]).remove(0);
        let before = assigned(0..count, &holders);
        prop_assert!(before.iter().zip(assigned(0..count + 1, &before)).all(|(&old, new)| new == old || new == count));
        prop_assert!(before.iter().zip(assigned(1..count, &before)).all(|(&old, new)| new == old || old == 0));
    }

    #[test]
    fn no_subscriber_of_a_unit_has_two_fewer_than_its_holder_and_a_second_run_moves_nothing(
        given in vec((btree_set(0..6usize, 1..6), vec(0..7usize, 0..20)), 1..5),
    ) {
        let pools: Vec<_> = given.iter().map(|(members, holders)| pool(members.clone(), holders)).collect();
        let chosen = assign(&[""; 7], &pools);
        let load = |member: &usize| chosen.iter().flatten().filter(|holder| *holder == member).count();
        for (pool, holders) in pools.iter().zip(&chosen) {
            prop_assert!(holders.iter().all(|holder| pool.members.contains(holder)));
            prop_assert!(holders.iter().map(load).max() <= pool.members.iter().map(|at| load(at) + 1).min());
        }
        let again: Vec<_> = pools.into_iter().zip(&chosen).map(|(old, holders)| pool(old.members, holders)).collect();
        prop_assert_eq!(assign(&[""; 7], &again), chosen);
    }
}
