//! Moves records and metadata between a cluster and its store.
//!
//! The procedures here are `async`, and reach the world only through two traits: a `Store`, and a [`Cluster`] with its
//! clock. They need no runtime, so the simulator runs the same code as the broker.
//!
//! Reading order: `archive` (the keys), `object` and `manifest` (the formats), `history` (reads), `keeper` (what the
//! controller's leader does), and its work: `backup` with `cut`, `restore`, `collector`, `relist`.

#[cfg(feature = "api")]
pub mod api;
mod archive;
mod backup;
mod cluster;
mod collector;
mod cut;
mod error;
mod history;
mod keeper;
mod manifest;
mod object;
mod relist;
mod restore;
mod saved;
mod selection;
mod status;
mod verify;

pub use archive::Archive;
pub use cluster::Cluster;
pub use collector::remove_foreign_claims;
pub use error::ArchiveError;
pub use history::{History, Source};
pub use keeper::Keeper;
pub use manifest::{Manifest, Summary};
pub use object::{Built, Frame, build};
pub use restore::{RestorePlan, plan_restore};
pub use saved::restored_frames;
pub use selection::{Found, Selection, list_backups};
pub use status::{Progress, Status};
pub use verify::{Verified, verify};
