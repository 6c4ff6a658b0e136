//! The features of mq that only some runs use. `swarm` draws each of them, alone and together with the others.

use crate::run_config::RunConfig;

/// A feature that only some runs use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Consumer groups.
    Groups,
    /// A group with Kafka's classic protocol.
    ClassicGroup,
    /// A group that changes its protocol.
    MigratingGroup,
    /// Transactions.
    Transactions,
    /// Calls with idempotency keys, and atomic ones.
    KeyedCalls,
    /// Clients that compete at a coordinator.
    Contest,
    /// Queues with keys, delays and priorities.
    Queues,
    /// Brokers that publish records and pass dead letters on.
    Publishers,
    /// Filters, recalls, half messages, scheduled records and access keys; with groups, also partition locks.
    Decisions,
    /// Compacted topics.
    Compaction,
    /// Backups and restores.
    Backups,
    /// Tiered topics.
    Tiers,
    /// Replicas that move between brokers.
    Moves,
    /// Replicas that heal after bits have flipped.
    Healing,
}

impl Feature {
    /// All features.
    pub const ALL: [Feature; 14] = [
        Feature::Groups,
        Feature::ClassicGroup,
        Feature::MigratingGroup,
        Feature::Transactions,
        Feature::KeyedCalls,
        Feature::Contest,
        Feature::Queues,
        Feature::Publishers,
        Feature::Decisions,
        Feature::Compaction,
        Feature::Backups,
        Feature::Tiers,
        Feature::Moves,
        Feature::Healing,
    ];
}

impl RunConfig {
    /// Whether the run uses this feature.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        match feature {
            Feature::Groups => self.groups.members > 0,
            Feature::ClassicGroup => self.groups.classic_members > 0,
            Feature::MigratingGroup => self.groups.migrating_members > 0,
            Feature::Transactions => self.groups.has_transactions,
            Feature::KeyedCalls => self.has_keyed_calls,
            Feature::Contest => self.contest.is_some(),
            Feature::Queues => self.jobs.is_some(),
            Feature::Publishers => self.publishers.is_some(),
            Feature::Decisions => self.has_decisions,
            Feature::Compaction => self.compaction.is_some(),
            Feature::Backups => self.archive.is_some(),
            // A compacted topic cannot be tiered. A fifth of the other runs with a store have only backups.
            Feature::Tiers => {
                self.archive.is_some() && self.compaction.is_none() && !self.seed.is_multiple_of(5)
            }
            Feature::Moves => self.moves,
            Feature::Healing => self.heals(),
        }
    }
}
