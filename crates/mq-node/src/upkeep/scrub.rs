//! Verifies all logs in the background, slowly, so that corruption is found before somebody needs the records.
//!
//! `mq-log` decides what is read next and when. `corrupt_ranges` and the engine deal with what is found.

mod progress_file;

use crate::local::Local;
use crate::replicas::Replicas;
use mq_log::{ReadError, ScrubCursor, ScrubOptions, ScrubStep, Scrubber};
use mq_types::QuorumId;
use progress_file::ProgressFile;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Runs until the broker stops. A read that has begun then is finished first.
pub(crate) async fn run(local: Arc<Local>, options: ScrubOptions) {
    let Replicas { views, metrics, stopping, .. } = &*local.replicas;
    let started_at = Instant::now();
    let now_ms = || u64::try_from(started_at.elapsed().as_millis()).expect("a process lives no 2^64 ms");
    let Some(mut scrubber) = Scrubber::new(options, now_ms()) else { return };
    let mut progress_file = ProgressFile::new(&local.corrupt_ranges.data_dir);
    if let Some(progress) = progress_file.load().await {
        scrubber.resume(progress);
    }

    while !stopping.is_cancelled() {
        let now = now_ms();
        match scrubber.next(now, |before| views.log_after(before)) {
            ScrubStep::Wait { until_ms } => {
                let pause = tokio::time::sleep(Duration::from_millis(until_ms.saturating_sub(now)));
                stopping.run_until_cancelled(pause).await;
            }
            ScrubStep::Read { quorum, from, bytes_max } => {
                let local = Arc::clone(&local);
                let read = move || verify(&local, quorum, from, bytes_max);
                // Without a result, the runtime is shutting down.
                let Ok((read_bytes, next)) = tokio::task::spawn_blocking(read).await else { return };
                scrubber.finish_read(now_ms(), read_bytes, next);
                if let Some(progress) = scrubber.progress() {
                    stopping.run_until_cancelled(progress_file.save(now_ms(), progress)).await;
                }
            }
            ScrubStep::PassEnded { took_ms } => {
                progress_file.clear().await;
                // The time is for people only, so a wrong wall clock does no harm.
                let ended = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                metrics.scrub_passes.inc();
                metrics.scrub_last_pass_seconds.set(Duration::from_millis(took_ms).as_secs_f64());
                metrics.scrub_last_pass_timestamp_seconds.set(ended.as_secs_f64());
            }
        }
    }
}

/// Verifies the next part of a log. Returns the bytes read and where to continue; `None` after the end of the log.
fn verify(
    local: &Local,
    quorum: QuorumId,
    from: Option<ScrubCursor>,
    bytes_max: u64,
) -> (u64, Option<ScrubCursor>) {
    let Some(reader) = local.replicas.views.reader(quorum) else { return (0, None) };
    match reader.scrub(from, bytes_max) {
        Ok(scrubbed) => {
            local.replicas.metrics.scrub_bytes.inc_by(scrubbed.read_bytes);
            scrubbed.bad.iter().for_each(|range| local.corrupt_ranges.record(&reader, range));
            (scrubbed.read_bytes, scrubbed.next)
        }
        Err(ReadError::Deleted) => (0, None),
        // An I/O error proves no corruption, as the next read may succeed. The rest of the log is skipped, so this
        // is logged at most once a pass.
        Err(error) => {
            tracing::warn!(%quorum, %error, "could not verify a log to its end; the next pass tries again");
            (0, None)
        }
    }
}
