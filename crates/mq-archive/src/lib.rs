//! Moves records and metadata between a cluster and its store.
//!
//! The procedures here are `async`, and reach the world only through two traits: a `Store`, and a [`Cluster`] with its
//! clock. They need no runtime, so the simulator runs the same code as the broker.
//!
//! Reading order: `archive` (the keys), `object` and `manifest` (the formats), `remote_reader` (reads), `keeper` (what the
//! controller's leader does), and its work: `backup` with `backup_point`, `restore` and `standby` with `transfer`,
//! `collector`, `damage`.

#[cfg(feature = "api")]
pub mod api;
mod archive;
mod backup;
mod backup_point;
mod claims;
mod cluster;
mod collector;
mod damage;
mod error;
mod keeper;
mod leader;
mod manifest;
mod mem_store;
mod object;
mod relist;
mod remote_reader;
mod restore;
mod saved;
mod selection;
mod standby;
mod status;
mod succession;
mod transfer;
mod verify;

pub use archive::Archive;
pub use claims::remove_claims;
pub use cluster::{Cluster, Deleted};
pub use error::ArchiveError;
pub use keeper::Keeper;
pub use manifest::Manifest;
pub use mem_store::MemStore;
pub use mq_model::store::backup::{Omission, Summary};
pub use object::{Built, Frame, Inspected, ObjectWriter, PackOrder, Packer, build};
pub use remote_reader::{ReadFailure, ReaderId, RemoteReader, Source};
pub use restore::{RestorePlan, plan_restore};
pub use saved::restored_frames;
pub use selection::{Found, Purpose, Selection, find_backup, list_archive, list_backups};
pub use standby::{Prospects, Rival, newest_backup, promotion_prospects};
pub use status::{Progress, Status};
pub use succession::find_new_notice;
pub use transfer::Transferrer;
pub use verify::{Verified, verify};
