//! Reads of the records that this broker's replicas have evicted.

use super::stores::Stores;
use crate::partition::ResolvedPartition;
use futures::future::BoxFuture;
use mq_archive::{Archive, ArchiveError, Frame, Source};
use mq_engine::PartitionView;
use mq_engine::api::Error;
use mq_engine::fetch::Isolation;
use mq_log::ReadBatches;
use mq_types::{Offset, QuorumId};
use std::ops::Range;

/// The offset below which records are read from the store. After a restart, the view may be older than the topic.
pub(crate) fn stored_below(partition: &ResolvedPartition, view: &PartitionView) -> Offset {
    view.archive.evicted_below.max(partition.topic.stored_below(partition.partition))
}

impl Stores {
    pub(crate) fn read<'a>(
        &'a self,
        quorum: QuorumId,
        view: &'a PartitionView,
        offsets: Range<Offset>,
        bytes_max: usize,
        isolation: Isolation,
    ) -> BoxFuture<'a, Result<ReadBatches, Error>> {
        Box::pin(async move {
            let (from, archive) =
                (offsets.start, &self.archive().map_err(|error| error.of_read(offsets.start))?);
            let read = self
                .history
                .read(Source { archive, quorum, view: &view.archive }, offsets, bytes_max, isolation)
                .await;
            blame(archive, from, read).await
        })
    }

    pub(crate) fn find_since<'a>(
        &'a self,
        quorum: QuorumId,
        view: &'a PartitionView,
        offsets: Range<Offset>,
        time_ms: i64,
    ) -> BoxFuture<'a, Result<Option<Frame>, Error>> {
        Box::pin(async move {
            let (from, archive) =
                (offsets.start, &self.archive().map_err(|error| error.of_read(offsets.start))?);
            let found = self
                .history
                .find_since(Source { archive, quorum, view: &view.archive }, offsets, time_ms)
                .await;
            blame(archive, from, found).await
        })
    }

    pub(crate) async fn prefetch(&self, quorum: QuorumId, view: &PartitionView, from: Offset) {
        if let Ok(archive) = &self.archive() {
            self.history.prefetch(Source { archive, quorum, view: &view.archive }, from).await;
        }
    }
}

/// A wrong or unmounted store lacks all objects, and none of them is lost.
async fn blame<T>(archive: &Archive, from: Offset, result: Result<T, ArchiveError>) -> Result<T, Error> {
    if let Err(ArchiveError::Damaged(_)) = result {
        archive.check_identity().await.map_err(|error| error.of_read(from))?;
    }
    result.map_err(|error| error.of_read(from))
}
