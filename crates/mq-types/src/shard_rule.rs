//! Which of a broker's shards runs the replica of a quorum.

use crate::mix::mix;
use crate::{Level, QuorumId, ShardId};

/// How a broker divides its replicas among its shards. A process keeps one rule until it ends. Neither its peers nor the next
/// process need to know which.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardRule {
    /// The quorum id modulo the number of shards. Leaves shards idle if that number has a common factor with the number of
    /// brokers, because consecutive partitions go to the brokers in turn.
    Modulo,
    /// Spreads both consecutive partitions and every n-th partition, for any n.
    Scattered,
}

impl ShardRule {
    /// The rule for a data directory that has durably recorded this cluster level.
    ///
    /// Versions before level 14 assume [`ShardRule::Modulo`] when they decide which logs a damaged journal has cost entries.
    /// After a rollback from another rule, they would trust logs that lack acknowledged records.
    pub fn at(level: Level) -> ShardRule {
        if level >= Level::FOURTEENTH { ShardRule::Scattered } else { ShardRule::Modulo }
    }

    /// The shard of a quorum on a broker with this number of shards. The controller is always on shard 0.
    pub fn shard(self, quorum: QuorumId, shards: u16) -> ShardId {
        assert!(shards > 0, "a broker has at least one shard");
        let shards = u64::from(shards);
        let shard = match self {
            ShardRule::Scattered if quorum.is_partition() => {
                scatter(quorum.0 - QuorumId::FIRST_PARTITION.0, shards)
            }
            ShardRule::Scattered | ShardRule::Modulo => quorum.0 % shards,
        };
        ShardId(shard as u16)
    }
}

/// Lays the numbers out in rows with one column for each shard, and rotates each row.
///
/// Every row covers all shards, so a topic is spread more evenly than by a plain hash. The rotations are hashed, since a number
/// of brokers could match any period.
fn scatter(number: u64, shards: u64) -> u64 {
    let (row, column) = (number / shards, number % shards);
    let rotation = if shards.is_power_of_two() {
        // Only then do the first triangular numbers have distinct remainders, so that each column of a square covers all shards.
        let (square, row) = (row / shards, row % shards);
        row * (row + 1) / 2 + (mix(square) >> 32)
    } else {
        mix(row) >> 32
    };
    (column + rotation) % shards
}
