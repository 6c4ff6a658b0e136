//! For how long the holder of a lock may still trust it.
//!
//! Who holds a lock is logged; renewals are not. The clients have no fencing token, and an unlock may be stuck in a broker
//! while its client locks again through another. So an unlock takes back only what its own connection was granted before
//! it, and all other grants run out by time.

use crate::state::State;
use mq_model::groups::{PartitionLocks, TopicPartition};
use mq_types::planted;
use std::collections::BTreeMap;

/// The leases of one group's locks. Times are those of the leader's clock.
#[derive(Default)]
pub(crate) struct Leases(BTreeMap<TopicPartition, Lease>);

#[derive(Default)]
struct Lease {
    /// The connection of the latest grant, and the highest number of its requests.
    connection: u64,
    sequence: u64,
    /// When the grants to that connection end.
    until_ms: u64,
    /// When the grants to other connections end, and those of earlier leaders.
    others_until_ms: u64,
}

impl Leases {
    /// The leases of a new leader, by group. Its predecessor may have renewed any lock a moment ago.
    pub(crate) fn inherited(state: &State) -> BTreeMap<String, Leases> {
        let mut by_group = BTreeMap::<String, Leases>::new();
        for (name, group) in state.groups.iter().filter(|(_, group)| group.info.is_self_assigned) {
            for (partition, holding) in &group.holdings {
                let lock_ms = group.members[&holding.member].member.profile.rebalance_timeout_ms;
                let others_until_ms =
                    if planted!("new_coordinator_forgets_locks") { 0 } else { lock_ms.into() };
                let lease = Lease { others_until_ms, ..Lease::default() };
                by_group.entry(name.clone()).or_default().0.insert(*partition, lease);
            }
        }
        by_group
    }

    pub(crate) fn grant(&mut self, partition: TopicPartition, request: &PartitionLocks, until_ms: u64) {
        let lease = self.0.entry(partition).or_default();
        if lease.connection != request.connection {
            if !planted!("unlock_ends_grants_of_other_connections") {
                lease.others_until_ms = lease.others_until_ms.max(lease.until_ms);
            }
            lease.connection = request.connection;
            lease.sequence = 0;
        }

        lease.sequence = lease.sequence.max(request.sequence);
        if lease.until_ms == 0 || !planted!("renewal_does_not_extend_lock") {
            lease.until_ms = until_ms;
        }
    }

    pub(crate) fn take_back(&mut self, partition: TopicPartition, request: &PartitionLocks) {
        let Some(lease) = self.0.get_mut(&partition) else { return };
        let is_later = lease.sequence < request.sequence || planted!("late_unlock_ends_newer_lock");
        if lease.connection == request.connection && is_later {
            lease.until_ms = 0;
        }
    }

    /// Removes the leases that no client can trust any more, and returns their partitions.
    pub(crate) fn take_ended(&mut self, now_ms: u64) -> Vec<TopicPartition> {
        let ended = self.0.extract_if(.., |_, lease| lease.until_ms.max(lease.others_until_ms) <= now_ms);
        ended.map(|(partition, _)| partition).collect()
    }
}
