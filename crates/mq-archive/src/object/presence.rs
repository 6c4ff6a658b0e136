//! Checks that a store has some objects, without a listing, whose cost grows with the archive.

use crate::cluster::{OPERATIONS_COUNT_MAX, each};
use crate::{Archive, ArchiveError};
use mq_model::archive::Object;
use mq_types::QuorumId;
use mq_types::store::Stored;
use std::collections::BTreeSet;

/// The presence of objects.
impl Archive {
    /// Checks that the store has these objects to their ends. It reads one byte of each key, so the objects of a pack share
    /// a request.
    ///
    /// # Errors
    /// The store has failed, or an object is missing or too short.
    pub async fn check_stored(&self, objects: Vec<(QuorumId, Object)>) -> Result<(), ArchiveError> {
        let holders = BTreeSet::from_iter(objects.iter().map(|(quorum, it)| self.holder_of(*quorum, it)));
        each(holders, OPERATIONS_COUNT_MAX, |holder| self.check_last_byte(holder)).await.map(drop)
    }

    async fn check_last_byte(&self, Stored { key, size_bytes }: Stored) -> Result<(), ArchiveError> {
        let last = size_bytes.saturating_sub(1);
        if self.store.get(&key, Some(last..last + 1)).await?.is_empty() {
            return Err(ArchiveError::Corrupt { key });
        }
        Ok(())
    }
}
