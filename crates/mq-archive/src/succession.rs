//! Carries the notice of a promotion from the promoted standby to its former primary, through that primary's archive.
//! `mq-model/src/image/catalog/succession.rs` has the rules.

use crate::{Archive, ArchiveError, Cluster};
use mq_model::archive::FAILOVER;
use mq_model::controller::ArchiveAction;
use mq_model::image::{Predecessor, Successor};
use mq_types::store::Store;
use std::sync::Arc;

/// How often a notice that does not fence is tried. A standby needs no permission to write into the primary's store.
const WARNING_ATTEMPTS_COUNT_MAX: u32 = 3;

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
        Ok(archive.store.put(&archive.notice_key(notice), vec![NOTICE.into()]).await?)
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

/// Commits the weightiest of the notices in this cluster's own archive, if that changes anything.
pub(crate) async fn heed_notices(cluster: &dyn Cluster, notices: Vec<Successor>) -> Result<(), ArchiveError> {
    let image = cluster.image();
    let news = notices.into_iter().filter(|notice| image.has(FAILOVER) && image.catalog.is_news(notice));
    let Some(notice) = news.max_by_key(|notice| (notice.fences, notice.at_ms)) else { return Ok(()) };

    tracing::warn!(
        successor = notice.archive_id,
        fences = notice.fences,
        "a standby of this cluster was promoted"
    );
    cluster.change(ArchiveAction::NoteSuccessor(notice)).await.map(drop)
}
