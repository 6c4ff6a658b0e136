//! Evens out the preferred leaders of a topic whose replicas stand in the way.
//!
//! With racks of different sizes, some brokers can share all their partitions with each other and have too few to lead,
//! although the replica counts are the best possible. Exchanging two replicas keeps those counts and breaks up such a group.

use super::spread::{Partition, Role, Shift, Spread};

/// Each exchange narrows a gap between two brokers, so the loop ends.
pub(super) fn exchange_for_leaders(spread: &mut Spread, may_move: &dyn Fn(&Partition) -> bool) {
    for topic in 0..spread.topics.len() {
        while spread.topics[topic].max(Role::Leader) > 1
            && !spread.has_even_leaders(topic)
            && let Some([given, returned]) = find_exchange(spread, topic, may_move)
        {
            spread.apply(Role::Replica, given);
            spread.apply(Role::Replica, returned);
            let leader = spread.partitions[given.partition].brokers[0];
            spread.apply(Role::Leader, Shift { from: leader, ..given });
        }
    }
}

/// Gives a broker with few leaders a replica of a partition that a busier one leads, in return for one of its followers.
fn find_exchange(spread: &Spread, topic: usize, may_move: &dyn Fn(&Partition) -> bool) -> Option<[Shift; 2]> {
    let counts = &spread.topics[topic];
    let movable =
        Vec::from_iter(counts.partitions.clone().filter(|index| may_move(&spread.partitions[*index])));
    let brokers_of = |partition: usize| &spread.partitions[partition].brokers;
    let is_healthy = |broker: &usize| spread.healthy.binary_search(broker).is_ok();

    for &to in &spread.healthy {
        let is_busier = |leader| {
            is_healthy(&leader) && counts.get(Role::Leader, leader) > counts.get(Role::Leader, to) + 1
        };
        let followed =
            Vec::from_iter(movable.iter().copied().filter(|index| brokers_of(*index)[1..].contains(&to)));
        let led = movable.iter().filter(|index| is_busier(brokers_of(**index)[0]));
        let shifts = led.flat_map(|&partition| {
            brokers_of(partition).iter().map(move |&from| Shift { partition, from, to })
        });

        for given in shifts.filter(|shift| is_healthy(&shift.from) && spread.allows(*shift, &[])) {
            let mut returns = followed.iter().map(|&partition| Shift { partition, from: to, to: given.from });
            if let Some(returned) = returns.find(|shift| spread.allows(*shift, &[])) {
                return Some([given, returned]);
            }
        }
    }
    None
}
