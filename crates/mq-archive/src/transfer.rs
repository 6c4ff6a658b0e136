//! Moves records from a backup into one closed partition. This runs on the partition's leader, so that the brokers share the
//! work of a restore; the keeper only sends the names of objects.

use crate::object::{Frame, despite_bad_downloads};
use crate::saved::{self, Piece};
use crate::{Archive, ArchiveError};
use futures::StreamExt;
use futures::future::BoxFuture;
use mq_model::api::{self, Error, RETRY_SOON_MS};
use mq_model::archive::{
    Load, Object, ObjectName, Reply, Request, TimedBatch, Transfer, TransferProblem, Transferred,
};
use mq_types::batch::Batch;
use mq_types::{Offset, QuorumId};
use std::ops::Range;

/// What a shell provides for a [`Transfer`].
pub struct Transferrer<'a> {
    /// The closed partition.
    pub quorum: QuorumId,
    /// The archive that [`Transfer::archive_id`] names.
    pub source: &'a Archive,
    /// The cluster's archive, which only copies of objects need.
    pub own: Option<&'a Archive>,
    /// Hands a request to the partition's leader.
    pub submit: &'a (dyn Fn(api::Request) -> BoxFuture<'a, api::Outcome> + Sync),
}

impl<'a> Transferrer<'a> {
    /// Carries out a transfer. A problem of the store is a part of the result.
    ///
    /// # Errors
    /// The leader has refused the records, or its log ends elsewhere.
    pub fn run(self, transfer: Transfer) -> BoxFuture<'a, Result<Transferred, Error>> {
        Box::pin(async move {
            let Some(name) = transfer.copy_name else { return self.append_all(&transfer).await };
            let original = *transfer.saved.objects.first().ok_or(Error::MISROUTED)?;
            let copied = self.copy(QuorumId(transfer.saved.quorum), original, name).await;
            Ok(Transferred { problem: copied.err().map(problem_of), ..Transferred::default() })
        })
    }

    async fn copy(&self, from: QuorumId, original: Object, name: ObjectName) -> Result<Object, ArchiveError> {
        let mut built = despite_bad_downloads(|| self.source.download(from, original)).await?;
        built.object.name = name;
        let uploaded = self.own.ok_or(ArchiveError::NoStore)?.upload(self.quorum, built, 0).await;
        // A copy that does not read back is no damage of the backup.
        uploaded.map_err(|error| ArchiveError::StoreFailed { cause: error.to_string() })
    }

    async fn append_all(&self, transfer: &Transfer) -> Result<Transferred, Error> {
        let Transfer { saved, next_offset, from_offset, adopts_transactions, .. } = transfer;
        let mut done = Transferred { next_offset: *next_offset, ..Transferred::default() };
        let mut pieces = saved::pieces(self.source, saved, Offset(*from_offset), *adopts_transactions);
        while let Some(Piece { offsets, frames }) = pieces.next().await {
            match frames {
                Ok(frames) => self.append(frames, &mut done).await?,
                Err(error) => {
                    (done.unread_base_offset, done.unread_end_offset) = (offsets.start, offsets.end);
                    done.problem = Some(problem_of(error));
                    break;
                }
            }
        }
        Ok(done)
    }

    async fn append(&self, frames: Vec<Frame>, done: &mut Transferred) -> Result<(), Error> {
        let mut batches = Vec::new();
        for Frame { batch, appended_at_ms, .. } in frames.into_iter().filter(|it| it.batch.record_count() > 0)
        {
            batches.extend(padding(Offset(done.next_offset)..batch.base_offset(), appended_at_ms));
            batches.push(TimedBatch { batch: batch.to_bytes(), appended_at_ms });
            done.next_offset = batch.end_offset().0;
            done.size_bytes += batch.len_bytes() as u64;
            done.appended_at_ms = Some(appended_at_ms);
        }
        if batches.is_empty() {
            return Ok(());
        }

        let request = api::Request::Archive { quorum: self.quorum, request: Request::Load(Load { batches }) };
        if Reply::try_from((self.submit)(request).await?)? == Reply::NextOffset(done.next_offset) {
            return Ok(());
        }
        let problem = "the end of the log has moved during the restore".to_owned();
        Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS })
    }
}

pub(crate) fn padding(offsets: Range<Offset>, appended_at_ms: i64) -> impl Iterator<Item = TimedBatch> {
    Batch::paddings(offsets).map(move |batch| TimedBatch { batch: batch.to_bytes(), appended_at_ms })
}

fn problem_of(error: ArchiveError) -> TransferProblem {
    match error {
        ArchiveError::Missing { key } => TransferProblem::Missing(key),
        ArchiveError::Corrupt { key } => TransferProblem::Corrupt(key),
        error => TransferProblem::Failed(error.to_string()),
    }
}

impl From<TransferProblem> for ArchiveError {
    fn from(problem: TransferProblem) -> ArchiveError {
        match problem {
            TransferProblem::Missing(key) => ArchiveError::Missing { key },
            TransferProblem::Corrupt(key) => ArchiveError::Corrupt { key },
            TransferProblem::Failed(cause) => ArchiveError::StoreFailed { cause },
        }
    }
}
