//! Carries out the uploads that engines order.

use crate::local::Local;
use crate::memory::Permit;
use crate::refusals::jittered;
use mq_archive::{ArchiveError, PackOrder};
use mq_engine::Input;
use mq_log::ReadError;
use mq_model::archive::{Object, Upload};
use std::sync::Arc;
use std::time::Duration;

/// What the smallest object takes of the memory for uploads. So this also bounds their number.
const OBJECT_BYTES_MIN: u64 = 4 << 20;
/// The same for an object that may be packed. Many of these must wait at once to share one request.
const PACKED_BYTES_MIN: u64 = 64 << 10;

/// The pause after a failure. The upload keeps its memory meanwhile, so a store that refuses is not swamped.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// An object whose last record is at most so old is of a producer that is still at work, in ms.
const FRESH_MS_MAX: i64 = 2_000;
/// The longest time over which an upload of 64 MiB or more is spread, in ms. Smaller ones take as much less.
const SPREAD_MS_MAX: i64 = 2_000;

pub(crate) async fn upload(local: Arc<Local>, order: Box<Upload>) {
    let stores = &local.stores;
    let Upload { quorum, name, size_bytes_max, .. } = &*order;
    let _turn = if order.is_background { stores.background_uploads.acquire().await.ok() } else { None };
    let mut room = stores.upload_room.acquire(room_bytes(*size_bytes_max)).await;
    // A leader that was deposed while its upload waited no longer expects a result, and its successor uploads these records.
    if local.replicas.views.with_view(*quorum, |view| view.term.0 > name.term) == Some(true) {
        return;
    }
    let outcome = copy(&local, Upload::clone(&order), &mut room).await.map_err(|error| error.to_string());
    match &outcome {
        Ok(object) => _ = stores.uploaded_bytes.inc_by(object.size_bytes),
        Err(problem) => {
            stores.failed_uploads.inc();
            stores.failures.note(problem);
            tokio::time::sleep(jittered(FAILURE_PAUSE)).await;
        }
    }
    local.replicas.inboxes.of(*quorum).push([Input::Uploaded { quorum: *quorum, name: *name, outcome }]);
}

async fn copy(local: &Local, order: Upload, room: &mut Permit) -> Result<Object, ArchiveError> {
    let archive = local.stores.archive()?;
    let Upload { quorum, packed_for_backup, .. } = order;
    let corrupt_ranges = Arc::clone(&local.corrupt_ranges);
    let reader = local.replicas.views.reader_of(quorum, order.replica);
    let built = mq_store::run_blocking(move || {
        let reader = reader.ok_or(ReadError::Deleted)?;
        let built = mq_archive::build(&reader, &order);
        if let Err(ReadError::Corrupt(range)) = &built {
            corrupt_ranges.record(&reader, range);
        }
        built
    });
    let built = built.await?.map_err(|error| ArchiveError::LogUnreadable { cause: error.to_string() })??;

    if let Some(backup) = packed_for_backup {
        room.shrink(built.object.size_bytes.max(PACKED_BYTES_MIN) as usize);
        let order = PackOrder { archive: &archive, quorum, backup, token: rand::random() };
        let sleep = |ms| tokio::time::sleep(Duration::from_millis(ms));
        return local.stores.packer.upload(order, built, sleep).await;
    }

    room.shrink(room_bytes(built.object.size_bytes));
    let duration_ms = spread_ms(&built.object, crate::clock::wall_ms());
    archive.upload(quorum, built, duration_ms).await
}

/// A burst of writes to the store delays producers that share its disk or link. So an upload that keeps up with its producer
/// takes half of the time that its records took to come. One that has fallen behind, or that a backup waits for, does not wait.
fn spread_ms(object: &Object, now_ms: i64) -> u64 {
    if !object.is_final || now_ms.saturating_sub(object.latest_appended_at_ms) > FRESH_MS_MAX {
        return 0;
    }
    let appending_ms = object.latest_appended_at_ms.saturating_sub(object.first_appended_at_ms);
    let mib_count = (object.size_bytes >> 20).cast_signed();
    (appending_ms / 2).min(SPREAD_MS_MAX * mib_count / 64).clamp(0, SPREAD_MS_MAX).unsigned_abs()
}

/// Rounded down to whole MiB, since a full object is slightly larger than its target size.
fn room_bytes(size_bytes: u64) -> usize {
    (size_bytes.max(OBJECT_BYTES_MIN) >> 20 << 20) as usize
}
