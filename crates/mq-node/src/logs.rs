//! The one place where the records of this broker's replicas are read for clients, scans and metrics.
//!
//! A read runs on the blocking pool and holds a permit. Whoever meets a corrupt range, the engine hears of it.

use crate::corrupt_ranges::CorruptRanges;
use crate::views::Views;
use mq_engine::api::Error;
use mq_log::{OsDisk, ReadError, Reader};
use mq_types::QuorumId;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The logs of this broker's replicas.
pub(crate) struct Logs {
    pub(crate) views: Arc<Views>,
    pub(crate) corrupt_ranges: Arc<CorruptRanges>,
    /// One permit for each read that may run at the same time.
    pub(crate) permits: Arc<Semaphore>,
}

impl Logs {
    /// Waits for a permit, and then runs `work` on the blocking pool.
    pub(crate) async fn with_permit<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Logs) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let permit = Arc::clone(&self.permits).acquire_owned().await.expect("the semaphore is never closed");
        let logs = Arc::clone(self);
        let done = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work(&logs)
        });
        done.await.map_err(|_| Error::Internal { what: "a read of the log was broken off" })
    }

    /// Reads a quorum's log on this thread; `None`: there is none here. The caller holds a permit.
    pub(crate) fn read<T>(
        &self,
        quorum: QuorumId,
        read: impl FnOnce(&Reader<OsDisk>) -> Result<T, ReadError>,
    ) -> Option<Result<T, ReadError>> {
        let reader = self.views.reader(quorum)?;
        let done = read(&reader);
        if let Err(ReadError::Corrupt(range)) = &done {
            self.corrupt_ranges.record(&reader, range);
        }
        Some(done)
    }
}
