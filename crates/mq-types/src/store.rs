//! The interface to a *store*, which keeps immutable objects under keys. `mq-store` has the real ones.

use bytes::Bytes;
use std::ops::Range;
use std::pin::Pin;

/// An operation of a store. It has begun already, and goes on without being polled. Dropping it gives it up.
pub type Pending<T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send>>;

/// Keys are names joined by slashes. Each operation ends in bounded time.
pub trait Store: Send + Sync {
    /// Writes these parts as one object, wholly and durably or not at all. After an error the object may still appear.
    fn put(&self, key: &str, parts: Vec<Bytes>) -> Pending<()>;

    /// The same as [`Store::put`], but spreads the bytes over this time if the store can, so that no burst holds up other work.
    fn put_slowly(&self, key: &str, parts: Vec<Bytes>, _duration_ms: u64) -> Pending<()> {
        self.put(key, parts)
    }

    /// Reads these bytes of an object, or all. Returns fewer if the object ends earlier.
    fn get(&self, key: &str, bytes: Option<Range<u64>>) -> Pending<Bytes>;

    /// All objects below a directory, in any order.
    fn list(&self, directory: &str) -> Pending<Vec<Stored>>;

    /// The same as [`Store::list`], but the store may leave out the keys up to `after`, and then need fewer requests.
    fn list_after(&self, directory: &str, _after: &str) -> Pending<Vec<Stored>> {
        self.list(directory)
    }

    /// The first names of all keys, in any order.
    fn list_top(&self) -> Pending<Vec<String>>;

    /// Deletes an object, if it exists.
    fn delete(&self, key: &str) -> Pending<()>;
}

/// An object that a store has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stored {
    /// The whole key.
    pub key: String,
    /// The object's size.
    pub size_bytes: u64,
}

/// Why an operation of a store has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store works, and does not have this object.
    #[error("{0} is missing in the store")]
    Missing(String),
    /// The directory of the store is not there, which says nothing about its objects.
    #[error("{0} does not exist")]
    NoDirectory(String),
    /// Anything else. The text has no secrets.
    #[error("{0}")]
    Failed(String),
}
