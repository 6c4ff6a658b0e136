//! Deletes the files that `mq-log` has moved to `deleting/`. Shards only move files there, because deleting them takes
//! long.

use mq_log::{OsDisk, deletion};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// The pause after a failure.
const RETRY: Duration = Duration::from_secs(60);

/// Deletes the files in `deleting/` at the start, and again whenever `files_to_delete` is notified, until `ended`.
pub(crate) async fn run(disk: OsDisk, files_to_delete: Arc<Notify>, ended: CancellationToken) {
    loop {
        let (disk, has_ended) = (disk.clone(), ended.clone());
        let deleted = tokio::task::spawn_blocking(move || delete_files(&disk, &has_ended)).await;
        let pause = match deleted {
            Ok(Ok(())) => Duration::MAX,
            Ok(Err(error)) => {
                tracing::warn!(%error, "could not empty deleting/; trying again in {} s", RETRY.as_secs());
                RETRY
            }
            Err(_) => return, // the runtime is shutting down
        };
        let next = tokio::time::timeout(pause, files_to_delete.notified());
        if ended.run_until_cancelled(next).await.is_none() {
            return;
        }
    }
}

/// Deletes all files in `deleting/`, in small steps. If the broker ends meanwhile, its next start deletes the rest.
fn delete_files(disk: &OsDisk, ended: &CancellationToken) -> std::io::Result<()> {
    for item in deletion::list(disk)? {
        let mut freed_bytes = 0;
        loop {
            let began = Instant::now();
            let step = deletion::delete_step(disk, item)?;
            freed_bytes += step.freed_bytes;
            if step.is_done {
                break;
            }
            // Deleting delays the syncs of the shards. A pause as long as the step leaves them half of the time.
            let pause = async { tokio::time::timeout(began.elapsed(), ended.cancelled()).await };
            if Handle::current().block_on(pause).is_ok() {
                return Ok(());
            }
        }
        let (quorum, replica) = (item.quorum, item.replica);
        if item.is_replica() {
            tracing::info!(%quorum, %replica, freed_bytes, "deleted the files of a replica");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
