//! Checks that a store has all that a backup needs.

use crate::cluster::{OPERATIONS_COUNT_MAX, partition_name};
use crate::{Archive, ArchiveError, Manifest, saved};
use futures::stream::{self, BoxStream, StreamExt};
use mq_model::archive::Object;
use mq_model::image::{Damage, Image};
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
    /// What is wrong with the object, and which records it has.
    pub problem: Option<String>,
    /// The same for the catalog, if the object is missing or corrupt.
    pub damage: Option<Damage>,
}

/// Checks the index of each object, or with `is_deep` all its bytes. An error means that the store has failed.
pub fn verify(
    archive: Archive,
    manifest: Manifest,
    is_deep: bool,
) -> BoxStream<'static, Result<Verified, ArchiveError>> {
    let mut objects = Vec::new();
    for (quorum, saved) in &manifest.partitions {
        objects.extend(saved::needed(saved).map(|object| (*quorum, *object)));
    }

    let image = Arc::new(manifest.image);
    let checks = stream::iter(objects)
        .map(move |(quorum, object)| check(archive.clone(), Arc::clone(&image), quorum, object, is_deep));
    checks.buffered(if is_deep { DOWNLOADS_COUNT_MAX } else { OPERATIONS_COUNT_MAX }).boxed()
}

async fn check(
    archive: Archive,
    image: Arc<Image>,
    quorum: QuorumId,
    object: Object,
    is_deep: bool,
) -> Result<Verified, ArchiveError> {
    let checked = if is_deep {
        archive.download(quorum, object).await.map(drop)
    } else {
        archive.index(quorum, object).await.map(drop)
    };
    let error = match checked {
        Ok(()) => return Ok(Verified { quorum, object, problem: None, damage: None }),
        Err(error) if error.is_temporary() => return Err(error),
        Err(error) => error,
    };

    let name = partition_name(&image, quorum);
    let problem = format!("{name}, offsets {} to {}: {error}", object.base_offset, object.end_offset - 1);
    let damage = error.is_damage().then(|| Damage::new(quorum, object, &error.to_string()));
    Ok(Verified { quorum, object, problem: Some(problem), damage })
}
