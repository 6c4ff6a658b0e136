//! Reads of the records that this broker's replicas have evicted.

use super::stores::Stores;
use crate::partition::ResolvedPartition;
use futures::future::BoxFuture;
use mq_archive::{Frame, ReadFailure, ReaderId, Source};
use mq_auth::Session;
use mq_engine::PartitionView;
use mq_log::ReadBatches;
use mq_model::api::{Error, Isolation};
use mq_model::image::Damage;
use mq_types::{Offset, QuorumId};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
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
            let from = offsets.start;
            let archive = &self.archive().map_err(|error| error.of_read(from))?;
            let source = Source { archive, quorum, view: &view.archive };
            match self.remote.read(source, offsets, bytes_max, isolation).await {
                Ok(read) => Ok(read),
                Err(failure) => Err(self.report_failure(source, from, failure).await),
            }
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
            let from = offsets.start;
            let archive = &self.archive().map_err(|error| error.of_read(from))?;
            let source = Source { archive, quorum, view: &view.archive };
            match self.remote.find_since(source, offsets, time_ms).await {
                Ok(found) => Ok(found),
                Err(failure) => Err(self.report_failure(source, from, failure).await),
            }
        })
    }

    /// Each connection counts as one reader.
    pub(crate) async fn prefetch(
        &self,
        session: &Session,
        quorum: QuorumId,
        view: &PartitionView,
        from: Offset,
    ) {
        let reader = ReaderId(BuildHasherDefault::<DefaultHasher>::default().hash_one(session.address));
        if let Ok(archive) = &self.archive() {
            self.remote.prefetch(Source { archive, quorum, view: &view.archive }, from, reader).await;
        }
    }

    /// Lets health know of a read that has failed, and returns the error for its client.
    async fn report_failure(&self, source: Source<'_>, from: Offset, failure: ReadFailure) -> Error {
        let error = source.archive.rule_out_wrong_store(failure.error).await;
        match failure.object {
            Some(object) if error.is_damage() => {
                self.note_damage(Damage::new(source.quorum, *object, &error.to_string()));
            }
            _ => self.failures.note(&error.to_string()),
        }
        error.of_read(from)
    }
}
