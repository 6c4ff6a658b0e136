//! A segmented log on disk. One store holds the logs of all replicas of a shard.
//!
//! This crate knows entries, indexes and offsets. Topics, leaders and commit rules are the engine's business: term,
//! vote and membership are values that the crate only stores and returns.
//!
//! Reading order: [`ShardStore`] (the interface for a shard's writer), `write` (the order in which a round becomes
//! durable), `log`, `format` (the bytes), `journal`, `receipts`, `recovery`, `read`, `damage`, [`repair`], [`deletion`],
//! [`compaction`], [`healing`], [`format_1`].

#[cfg(mq_planted)]
#[macro_use]
#[path = "../../mq-types/src/no_asserts.rs"]
mod no_asserts;

pub mod compaction;
mod damage;
pub mod deletion;
pub mod disk;
mod format;
pub mod format_1;
pub mod healing;
pub mod inspect;
mod journal;
mod log;
mod options;
pub mod quarantine;
mod read;
mod receipts;
mod recovery;
pub mod repair;
mod shard_store;
mod state_log;
mod write;

pub use damage::corrupt_range::CorruptRange;
pub use damage::file_checks::FileChecks;
pub use damage::scrub::{ScrubCursor, ScrubOptions, ScrubProgress, ScrubReport, ScrubStep, Scrubber};
pub use disk::{Disk, DiskFile, MemDisk, OsDisk};
pub use journal::{CheckpointStep, FinishedStep, JournalDamage};
pub use options::Options;
pub use read::reader::{ReadBatches, ReadError, Reader};
pub use recovery::{OpenError, OpenedShard, open};
pub use shard_store::{PersistError, RoundReport, ShardStore};
