//! Checks that a store has all that a backup needs.

use crate::cluster::{OPERATIONS_COUNT_MAX, partition_name};
use crate::{Archive, ArchiveError, Manifest, saved};
use futures::stream::{self, BoxStream, StreamExt};
use mq_engine::archive::Object;
use mq_types::QuorumId;
use std::sync::Arc;

/// How many whole objects are in memory at once.
const DOWNLOADS_COUNT_MAX: usize = 2;

/// The result for one object.
pub struct Verified {
    /// The object's partition.
    pub quorum: QuorumId,
    /// The object.
    pub object: Object,
    /// What is wrong with it, and which records it has.
    pub problem: Option<String>,
}

/// Checks the index of each object, or with `is_deep` all its bytes. An error means that the store has failed.
pub fn verify(
    archive: Archive,
    manifest: Manifest,
    is_deep: bool,
) -> BoxStream<'static, Result<Verified, ArchiveError>> {
    let objects = manifest
        .partitions
        .iter()
        .flat_map(|(quorum, saved)| saved::needed(saved).map(|object| (*quorum, *object)));
    let (objects, image) = (Vec::from_iter(objects), Arc::new(manifest.image));
    let checks = stream::iter(objects).map(move |(quorum, object)| {
        let (archive, image) = (archive.clone(), Arc::clone(&image));
        async move {
            let checked = if is_deep {
                archive.download(quorum, object).await.map(drop)
            } else {
                archive.index(quorum, &object).await.map(drop)
            };
            let problem = match checked {
                Ok(()) => None,
                Err(error @ ArchiveError::Unavailable(_)) => return Err(error),
                Err(error) => Some(format!(
                    "{}, offsets {} to {}: {error}",
                    partition_name(&image, quorum),
                    object.base_offset,
                    object.end_offset - 1
                )),
            };
            Ok(Verified { quorum, object, problem })
        }
    });
    checks.buffered(if is_deep { DOWNLOADS_COUNT_MAX } else { OPERATIONS_COUNT_MAX }).boxed()
}
