//! The *archive*: a cluster's objects and backups in a store. These are the types that engines and shells share.
//!
//! The rules of a partition are in `mq-engine`, those of the catalog and of restores in `mq-controller`, and those of a
//! coordinator in `mq-groups`. `mq-archive` moves the bytes.

mod object;
mod request;

pub use crate::store::archive::list_change::Change;
pub use crate::store::archive::reply::Reply;
pub use crate::store::archive::request::Request;
pub use crate::store::archive::transferred::Problem as TransferProblem;
pub use crate::store::archive::{
    CutAt, LeftOut, ListChange, Listed, Load, Object, ObjectName, Objects, Pack, Position, SavedPartition,
    Seal, TimedBatch, Transfer, Transferred,
};
pub use object::{ArchiveView, Inspection, ObjectId, Upload};

use crate::Feature;
use mq_types::Level;

/// Everything that uses a store.
pub const ARCHIVE: Feature = Feature { name: "a backup or a tiered topic", level: Level::SEVENTH };

/// The entry that pins a list. Below its level, replicas evict without one.
pub const PINS: Feature = Feature { name: "pinning a list of objects", level: Level::NINTH };

/// A standby, the hand-over to it, and what backups record for it.
pub const STANDBY: Feature = Feature { name: "a standby cluster", level: Level::FOURTEENTH };

/// The notices of promotions, a standby's trash, seals that have only changes, and promotions despite lost brokers.
pub const FAILOVER: Feature = Feature { name: "fencing a former primary", level: Level::FIFTEENTH };

/// A restored cluster continues the schedule of its backup.
pub const RESTORED_SCHEDULE: Feature =
    Feature { name: "restoring the backup schedule", level: Level::SIXTEENTH };

/// Below its level, all records of a restore pass through the controller's leader.
pub const TRANSFERS: Feature =
    Feature { name: "restoring on the partition leaders", level: Level::FOURTEENTH };

/// Below its level, each object has its own key in the store.
pub const PACKS: Feature = Feature { name: "uploading objects in packs", level: Level::FIFTEENTH };

/// The size at which an object is full, in bytes.
pub const OBJECT_BYTES_DEFAULT: u64 = 64 << 20;

/// How many final objects a partition may have. All are in memory, in each snapshot and in each backup.
pub const OBJECTS_COUNT_MAX: usize = 1 << 17;
