//! Copies partitions of Kafka into mq, for `mqctl mirror`.
//!
//! Reading order: `run` (all topics), `copier` (the passes of a partition), `partition` (the steps of a pass), `target`
//! (exactly once), `losses` (what Kafka does not report) and `groups` (their offsets).

mod acls;
mod checkpoint;
mod configs;
mod copier;
mod destination;
mod groups;
mod left_behind;
mod losses;
mod partition;
mod progress;
mod rollback;
mod run;
mod source;
mod target;
mod topic;
mod verify;

pub use self::{
    checkpoint::{GROUP, Position},
    destination::Destination,
    target::{AnnouncedBatch, Target},
};
pub(crate) use self::{
    partition::Partition,
    rollback::write_rollback,
    run::{Outcome, run},
};
