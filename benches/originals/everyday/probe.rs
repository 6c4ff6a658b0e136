//! Plain writes with `fdatasync` beside a load. A stall of the disk or the machine delays them as it delays the broker.

use anyhow::{Context, Result};
use mq_benches::cluster::wait;
use mq_benches::schedule::Schedule;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const SCHEDULE: Schedule = Schedule { per_second: 100 };
/// Every write replaces the same block, so a sync allocates nothing.
const BLOCK: [u8; 4096] = [1; 4096];

/// Runs `load` with the probe in `dir`. Returns the load's result, and the probe's p99 latency.
pub(super) fn beside<T>(dir: &Path, load: impl FnOnce() -> Result<T>) -> Result<(T, Duration)> {
    let file = tempfile::tempfile_in(dir)?;
    write_and_sync(&file)?;

    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let probe = scope.spawn(|| p99_until(&file, &is_done));
        let result = load();
        is_done.store(true, Ordering::Relaxed);
        Ok((result?, probe.join().ok().context("the probe has panicked")??))
    })
}

/// As in a group commit, a sync serves all writes that are due when it begins.
fn p99_until(file: &File, is_done: &AtomicBool) -> Result<Duration> {
    let begun = Instant::now();
    let mut latencies = Vec::new();
    while latencies.is_empty() || !is_done.load(Ordering::Relaxed) {
        let next = latencies.len() as u64;
        wait(SCHEDULE.due(next).saturating_sub(begun.elapsed()));
        let served = next..SCHEDULE.due_count(begun.elapsed());
        write_and_sync(file)?;
        latencies.extend(served.map(|number| begun.elapsed().saturating_sub(SCHEDULE.due(number))));
    }
    latencies.sort_unstable();
    Ok(latencies[latencies.len() * 99 / 100])
}

fn write_and_sync(file: &File) -> Result<()> {
    file.write_all_at(&BLOCK, 0).and_then(|()| file.sync_data()).context("the probe cannot write")
}
