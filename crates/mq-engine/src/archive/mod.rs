//! The *archive*: a cluster's objects and backups in a store. These are the types that engines and shells share.
//!
//! The rules of a partition are in `partition/archive`, those of the controller in `controller/catalog` and
//! `controller/restore`, and those of a coordinator in `groups/leader/backups`. `mq-archive` moves the bytes.

mod list;
mod object;
mod request;

pub use list::ListChange;
pub(crate) use list::{Change, Listed, ObjectList};
pub use object::{ArchiveView, Inspection, Object, ObjectId, ObjectName, Objects, Upload};
pub use request::{CutAt, LeftOut, Load, Reply, Request, SavedPartition, Seal, TimedBatch};

use crate::controller::Feature;
use mq_types::Level;

/// Everything that uses a store.
pub const ARCHIVE: Feature = Feature { name: "a backup or a tiered topic", level: Level::SEVENTH };

/// The entry that pins a list. Below its level, replicas evict without one.
pub(crate) const PINS: Feature = Feature { name: "pinning a list of objects", level: Level::NINTH };

/// The size at which an object is full, in bytes.
pub const OBJECT_BYTES_DEFAULT: u64 = 64 << 20;

/// How many final objects a partition may have. All are in memory, in each snapshot and in each backup.
pub const OBJECTS_COUNT_MAX: usize = 1 << 17;
