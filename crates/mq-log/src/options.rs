//! Settings of a store. The caller reads them from the configuration.

use mq_types::{QuorumId, ShardId, ShardRule};

/// Settings of a store. All sizes are in bytes.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of shards. May change whenever the data directory is opened.
    pub shards: u16,
    /// Divides the recovered replicas among the shards. May change like their number.
    pub shard_rule: ShardRule,
    /// The size at which a segment is full, unless the replica has a setting of its own. A single entry may exceed
    /// it.
    pub segment_size_bytes_max: u64,
    /// The most space that is allocated ahead for a segment. A small segment gets less, about its own size.
    pub preallocate_step_bytes: u64,
    /// The distance between two points of the sparse index.
    pub index_interval_bytes: u64,
    /// The size above which a shard's state log is replaced by one that holds only the newest records.
    pub state_log_size_bytes_max: u64,
    /// How many of the bytes written last stay in the page cache, for each shard; 0: the kernel decides alone.
    pub cached_tail_bytes_max: u64,
    /// A read at least this far from the end of its log, and beyond the cached tail, is a replay: it leaves nothing in
    /// the page cache. In bytes. Readers that lag less share the pages that one of them has read.
    pub replay_lag_bytes_min: u64,
    /// Writes of at least this size bypass the page cache, unless their log has a reader near its end; `None`: none do.
    pub direct_write_bytes_min: Option<u64>,
    /// The size of a shard's journal; 0: it has none.
    pub journal_bytes: u64,
    /// The most that a round may append to a log for that to go to the journal.
    pub journaled_bytes_max: u64,
    /// How much of the newest batches a shard keeps in memory for readers.
    pub tail_bytes_max: u64,
    /// How many logs of a shard stay open although they are not being written.
    pub open_logs_kept_count: usize,
    /// Whether a partition's replica whose log has an uncertain end keeps the rest, instead of being lost. For a broker,
    /// which can fetch that end from its peers. Without receipts in the data directory, this has no effect.
    pub fetches_lost_tails: bool,
    /// The seed of the segments' salts. Draw it at random for every start: a client that can guess a salt can forge a
    /// frame inside a record.
    pub salt_seed: [u8; 32],
}

impl Options {
    /// The defaults for this many shards.
    pub fn new(shards: u16, salt_seed: [u8; 32]) -> Options {
        assert!(shards > 0, "a store has at least one shard");
        Options {
            shards,
            shard_rule: ShardRule::Modulo,
            segment_size_bytes_max: 1 << 30,
            preallocate_step_bytes: 16 << 20,
            index_interval_bytes: 16 << 10,
            state_log_size_bytes_max: 64 << 20,
            cached_tail_bytes_max: 64 << 20,
            replay_lag_bytes_min: 256 << 20,
            direct_write_bytes_min: Some(64 << 10),
            journal_bytes: 32 << 20,
            journaled_bytes_max: 64 << 10,
            tail_bytes_max: 16 << 20,
            open_logs_kept_count: 512,
            fetches_lost_tails: false,
            salt_seed,
        }
    }

    pub(crate) fn shard_of(&self, quorum: QuorumId) -> ShardId {
        self.shard_rule.shard(quorum, self.shards)
    }
}
