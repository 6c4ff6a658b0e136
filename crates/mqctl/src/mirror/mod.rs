//! Copies partitions of Kafka into mq, for `mqctl mirror`.
//!
//! Reading order: `run` (all topics), `copier` (the passes of a partition), `partition` (the steps of a pass), `target`
//! (exactly once), `losses` (what Kafka does not report) and `groups` (their offsets).

mod acls;
mod checkpoint;
mod config_changes;
mod configs;
mod copier;
mod destination;
mod groups;
mod left_behind;
mod losses;
mod omissions;
mod partition;
mod progress;
mod rollback;
mod run;
mod source;
mod target;
mod topic;
mod verify;

pub(crate) use self::{
    acls::differences as acl_differences,
    partition::Partition,
    rollback::write_rollback,
    run::{Outcome, run},
};
pub use self::{
    checkpoint::{GROUP, Position},
    destination::Destination,
    target::{AnnouncedBatch, Target},
};
