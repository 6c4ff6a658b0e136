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

/// A restored cluster continues the schedule of its backup.
pub const RESTORED_SCHEDULE: Feature =
    Feature { name: "restoring the backup schedule", level: Level::SIXTEENTH };

/// The size at which an object is full, in bytes.
pub const OBJECT_BYTES_DEFAULT: u64 = 64 << 20;

/// How many final objects a partition may have. All are in memory, in each snapshot and in each backup.
pub const OBJECTS_COUNT_MAX: usize = 1 << 17;
