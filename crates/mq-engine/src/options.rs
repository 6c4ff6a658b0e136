//! How an engine is set up.

use crate::ClockNote;
use mq_model::image::BrokerInfo;
use mq_types::{BrokerId, DirectoryId, Level, QuorumId, ShardId, ShardRule};

/// The time between two ticks of a shard that is not busy, in ms.
pub(crate) const TICK_MS: u64 = 100;
/// The default of [`Options::election_timeout_ms`], and its lowest value.
pub const ELECTION_TIMEOUT_MS: u64 = mq_raft::ELECTION_TICKS as u64 * TICK_MS;

/// How an engine is set up. Every limit has a unit in its name.
#[derive(Clone, Debug)]
pub struct Options {
    /// This broker's id.
    pub broker: BrokerId,
    /// The id of this broker's data directory.
    pub directory: DirectoryId,
    /// The shard that this engine runs.
    pub shard: ShardId,
    /// How many shards the broker runs.
    pub shards: u16,
    /// Divides the replicas among the shards.
    pub shard_rule: ShardRule,
    /// A new random number at each start of the broker. Spreads election timeouts, and tells replies to this run from
    /// late replies to the run before.
    pub seed: u64,
    /// How long a leader must be silent before a follower campaigns, in ms. Each follower adds up to as much again.
    pub election_timeout_ms: u64,
    /// The address and other details that this broker registers with the controller.
    pub info: BrokerInfo,
    /// The id of the cluster that this broker is to create; `None` if the cluster existed when the broker started, or
    /// if this broker joins one.
    pub new_cluster_id: Option<String>,
    /// The level at which a cluster begins that this broker creates. Otherwise the level that the broker has last known,
    /// by which it decides whether its replicas wait for a raise.
    pub new_cluster_level: Level,
    /// The controller's options (used by shard 0 only).
    pub controller: mq_controller::Options,
    /// The options of the coordinators of consumer groups.
    pub groups: mq_groups::Options,
    /// How often retention checks for records to delete, in ms.
    pub retention_interval_ms: u64,
    /// How long records are kept, in ms, in topics without a `retention.ms` of their own or of the cluster.
    pub retention_ms_default: i64,
    /// The size at which a segment is full, in bytes, for topics without a `segment.bytes` of their own.
    pub segment_bytes_default: u64,
    /// For how long nothing is deleted by age after the wall clock has jumped by more than a day, in ms.
    pub clock_pause_ms: u64,
    /// The note on the wall clock that was last stored; `None`: the broker has not run before.
    pub clock: Option<ClockNote>,
    /// How many bytes of records may wait to be committed in one partition. Beyond that, produces are refused.
    pub partition_inflight_bytes_max: usize,
    /// How many offsets ahead of its deliveries a queue sets its delivery bound. After a change of the leader, up to
    /// so many records are called redelivered although they were not.
    pub delivery_bound_ahead_count: u64,
    /// How many records a queue with consumers looks ahead. Its leader keeps an entry for each.
    pub queue_lookahead_records_max: usize,
    /// The size at which the backlogs of a partition's queues are full, in bytes. A run counts for 64.
    pub queue_state_bytes_max: u64,
    /// The limits of the whole broker's state. Under pressure, each partition gets a fair share of them.
    pub state_limits: mq_model::pressure::StateLimits,
    /// The memory for followers that lag.
    pub catch_up: CatchUpLimits,
    /// How very many sleeping replicas are treated.
    pub sleep: SleepLimits,
    /// The size at which an object is full, in bytes.
    pub object_bytes: u64,
}

impl Options {
    /// The shard that runs this broker's replica of a quorum.
    pub fn shard_of(&self, quorum: QuorumId) -> ShardId {
        self.shard_rule.shard(quorum, self.shards)
    }

    pub(crate) fn election_ticks(&self) -> usize {
        self.election_timeout_ms.div_ceil(TICK_MS) as usize
    }
}

/// The memory that a broker spends on followers that lag. Each shard gets an equal part. The sum should fit into the
/// outbox for one peer, since all of it may be for the same broker.
#[derive(Clone, Copy, Debug)]
pub struct CatchUpLimits {
    /// Applied entries that leaders keep in memory because a follower lacks them, in bytes.
    pub cached_bytes_max: usize,
    /// Entries that are read from logs and not acknowledged yet, in bytes. A shard may exceed its part by one append.
    pub window_bytes_max: usize,
}

impl Default for CatchUpLimits {
    fn default() -> CatchUpLimits {
        CatchUpLimits { cached_bytes_max: 32 << 20, window_bytes_max: 24 << 20 }
    }
}

/// How a shard treats very many sleeping replicas.
#[derive(Clone, Copy, Debug)]
pub struct SleepLimits {
    /// How many replicas sleep as they are. Further ones are packed.
    pub whole_count_max: usize,
    /// How many replicas are started or woken at one tick.
    pub wakes_at_once_max: usize,
    /// How many sleeping replicas one turn deletes.
    pub deletions_at_once_max: usize,
}

impl Default for SleepLimits {
    fn default() -> SleepLimits {
        SleepLimits { whole_count_max: 1_024, wakes_at_once_max: 512, deletions_at_once_max: 32 }
    }
}
