//! The real stores: a directory, or a bucket of S3, GCS or Azure. Their work is done on threads of their own, which start
//! with the first operation.

mod bucket;
mod credentials;
mod directory;
mod link;
mod location;
mod multipart;
mod paced;
mod threads;

pub use credentials::Access;
pub use location::Location;
pub use threads::run_blocking;

use mq_types::store::Store;
use std::sync::Arc;

/// Prepares a store, without calling it.
///
/// # Errors
/// Credentials are missing or cannot be read. The text has no secrets.
pub fn open(location: &Location, access: &Access) -> Result<Arc<dyn Store>, String> {
    Ok(match location {
        Location::Directory(root) => Arc::new(directory::Directory::new(root)),
        Location::Bucket(url) => {
            Arc::new(bucket::Bucket::open(url, access).map_err(|why| format!("store {location}: {why}"))?)
        }
    })
}
