//! The node's part in the archive. The procedures are in `mq-archive`, and the stores in `mq-store`.

mod damage;
mod fence;
mod health;
mod keeper;
mod opening;
mod reads;
mod standby;
mod stores;
mod transfers;
mod uploads;
mod watched;

pub(crate) use damage::inspect;
pub use damage::report_verified;
pub(crate) use fence::heed_fence;
pub use health::of_catalog as archive_findings;
pub(crate) use health::{ArchiveMetrics, findings};
pub use keeper::promotion_prospects;
pub(crate) use keeper::run;
pub use opening::{ask_stores, open_archive};
pub(crate) use reads::stored_below;
pub use stores::{StoreOptions, Stores};
pub(crate) use transfers::transfer;
pub(crate) use uploads::upload;
