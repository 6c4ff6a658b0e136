//! Carries out the uploads that engines order.

use super::stores::UPLOADS_MIB_MAX;
use crate::local::Local;
use mq_archive::ArchiveError;
use mq_engine::Input;
use mq_engine::archive::{Object, Upload};
use mq_log::ReadError;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::SemaphorePermit;

/// What the smallest object takes of the memory for uploads. So this also bounds their number.
const OBJECT_BYTES_MIN: u64 = 4 << 20;

/// The pause after a failure. The upload keeps its memory meanwhile, so a store that refuses is not swamped.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

pub(crate) async fn upload(local: Arc<Local>, order: Box<Upload>) {
    let (stores, Upload { quorum, name, size_bytes_max, .. }) = (&local.stores, &*order);
    let mut room =
        stores.upload_room.acquire_many(room_mib(*size_bytes_max)).await.expect("it is never closed");
    let outcome = copy(&local, Upload::clone(&order), &mut room).await.map_err(|error| error.to_string());
    match &outcome {
        Ok(object) => _ = stores.uploaded_bytes.inc_by(object.size_bytes),
        Err(problem) => {
            stores.failed_uploads.inc();
            tracing::debug!(%quorum, problem, "an upload failed");
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
    }
    local.replicas.inboxes.of(*quorum).push([Input::Uploaded { quorum: *quorum, name: *name, outcome }]);
}

async fn copy(local: &Local, order: Upload, room: &mut SemaphorePermit<'_>) -> Result<Object, ArchiveError> {
    let (archive, quorum, corrupt_ranges) =
        (local.stores.archive()?, order.quorum, Arc::clone(&local.corrupt_ranges));
    let reader = local.replicas.views.reader_of(quorum, order.replica);
    let built = mq_store::run_blocking(move || {
        let reader = reader.ok_or(ReadError::Deleted)?;
        let built = mq_archive::build(&reader, &order);
        if let Err(ReadError::Corrupt(range)) = &built {
            corrupt_ranges.record(&reader, range);
        }
        built
    });
    let built = built
        .await?
        .map_err(|error| ArchiveError::Unavailable(format!("the log cannot be read: {error}")))??;
    drop(room.split(room.num_permits().saturating_sub(room_mib(built.object.size_bytes) as usize)));
    archive.upload(quorum, built).await
}

fn room_mib(size_bytes: u64) -> u32 {
    (size_bytes.max(OBJECT_BYTES_MIN) >> 20).min(UPLOADS_MIB_MAX.into()) as u32
}
