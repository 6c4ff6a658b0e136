//! Carries the notice of a promotion from the promoted standby to its former primary, through that primary's archive.
//! `mq-model/src/image/catalog/succession.rs` has the rules.
//!
//! A primary must see a fence within seconds, and cannot know whether it has a standby. Listing the notices that often would
//! cost over ten times as much as reading an object. So the standby also writes the key of its notice into the *fence object*,
//! which the primary polls.

use crate::{Archive, ArchiveError, Cluster};
use mq_model::controller::ArchiveAction;
use mq_model::image::{Image, Predecessor, Successor};
use mq_types::store::{Store, StoreError};
use std::sync::Arc;

/// How often a notice that does not fence is tried. A standby needs no permission to write into the primary's store.
const WARNING_ATTEMPTS_COUNT_MAX: u32 = 3;

/// The fence object has one key, which is shorter than this.
const FENCE_BYTES_MAX: u64 = 1_024;

const NOTICE: &str = "A standby of this cluster was promoted.\n";

/// Makes one attempt to write the notice, after so many have failed.
pub(crate) async fn notify(
    cluster: &dyn Cluster,
    store: Option<Arc<dyn Store>>,
    Predecessor { archive_id, notice, .. }: &Predecessor,
    failures_count: u32,
) -> Result<(), ArchiveError> {
    let written = async {
        let archive = Archive { store: store.ok_or(ArchiveError::NoStore)?, id: archive_id.clone() };
        // A write into a directory that is not mounted would succeed, and reach nobody.
        archive.check_identity().await?;
        let key = archive.notice_key(notice);
        archive.store.put(&key, vec![NOTICE.into()]).await?;
        if notice.fences {
            archive.store.put(&archive.fence_key(), vec![key.into()]).await?;
        }
        Ok(())
    };
    if let Err::<(), ArchiveError>(error) = written.await {
        if failures_count == 0 {
            tracing::warn!("the former primary cannot be told of the promotion: {error}");
        }
        if notice.fences || failures_count + 1 < WARNING_ATTEMPTS_COUNT_MAX {
            return Err(error);
        }
    }
    cluster.change(ArchiveAction::Notified(notice.clone())).await.map(drop)
}

/// Reads the fence object, and commits the notice that it announces.
pub(crate) async fn check_fence(cluster: &dyn Cluster, archive: &Archive) -> Result<(), ArchiveError> {
    let key = match archive.store.get(&archive.fence_key(), Some(0..FENCE_BYTES_MAX)).await {
        Err(StoreError::Missing(_)) => return Ok(()),
        read => read?,
    };
    let announced = archive.parse_notice_key(&String::from_utf8_lossy(&key));
    if !announced.is_some_and(|notice| cluster.image().catalog.is_news(&notice)) {
        return Ok(());
    }

    // The object has no checksum, so only the listing may stop the cluster's writes.
    let (_, notices) = archive.list_claims_and_notices().await?;
    heed_notices(cluster, notices).await
}

/// The notice in a cluster's own archive that its catalog has yet to record, if there is one.
///
/// # Errors
/// The store has failed.
pub async fn find_new_notice(archive: &Archive, image: &Image) -> Result<Option<Successor>, ArchiveError> {
    let (_, notices) = archive.list_claims_and_notices().await?;
    Ok(weightiest_news(image, notices))
}

fn weightiest_news(image: &Image, notices: Vec<Successor>) -> Option<Successor> {
    let news = notices.into_iter().filter(|notice| image.catalog.is_news(notice));
    news.max_by_key(|notice| (notice.fences, notice.at_ms))
}

/// Commits the weightiest of the notices in this cluster's own archive, if that changes anything.
pub(crate) async fn heed_notices(cluster: &dyn Cluster, notices: Vec<Successor>) -> Result<(), ArchiveError> {
    let Some(notice) = weightiest_news(&cluster.image(), notices) else { return Ok(()) };

    tracing::warn!(
        successor = notice.archive_id,
        fences = notice.fences,
        "a standby of this cluster was promoted"
    );
    cluster.change(ArchiveAction::NoteSuccessor(notice)).await.map(drop)
}
