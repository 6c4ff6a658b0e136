//! A segmented log on disk. One store holds the logs of all replicas of a shard.
//!
//! This crate knows entries, indexes and offsets. Topics, leaders and commit rules are the engine's business: term,
//! vote and membership are values that the crate only stores and returns.
//!
//! Reading order: [`ShardStore`] (the interface for a shard's writer), `round` (the order in which a round becomes
//! durable), `log` and `segment`, `frame` (the bytes), `journal`, `recovery`, [`repair`], [`Reader`], `scrub`, [`deletion`],
//! [`compaction`], [`healing`], [`format_1`].

#[cfg(mq_planted)]
#[macro_use]
#[path = "../../mq-types/src/no_asserts.rs"]
mod no_asserts;

mod active_segment;
mod allocate;
mod appender;
mod bad_blocks;
mod cached_tail;
mod closed_log;
pub mod compaction;
mod corrupt_frame;
mod corrupt_range;
mod deleted_replicas;
pub mod deletion;
pub mod disk;
mod durable_log;
mod file_checks;
mod flipped_byte;
pub mod format_1;
mod frame;
mod gap;
mod header_recovery;
pub mod healing;
pub mod inspect;
mod journal;
mod log;
mod log_recovery;
mod memory_tail;
mod merge;
mod options;
mod paths;
mod producer_replay;
pub mod quarantine;
mod reader;
mod recovery;
pub mod repair;
mod replay;
mod replica_recovery;
mod replica_tail;
mod round;
mod salts;
mod scrub;
mod segment;
mod segment_header;
mod shard_store;
mod snapshot;
mod sparse_index;
mod state_change;
mod state_log;
mod state_record;
mod state_recovery;
mod sync_plan;
mod torn_end;
mod torn_write;
mod walk;
mod walk_start;
mod write_plan;

pub use corrupt_range::CorruptRange;
pub use disk::{Disk, DiskFile, MemDisk, OsDisk};
pub use file_checks::FileChecks;
pub use journal::{CheckpointStep, FinishedStep};
pub use options::Options;
pub use reader::{ReadBatches, ReadError, Reader};
pub use recovery::{OpenError, OpenedShard, open};
pub use scrub::{ScrubCursor, ScrubOptions, ScrubReport, ScrubStep, Scrubber};
pub use shard_store::{PersistError, RoundReport, ShardStore};
