//! Closes the files of idle logs. Open files take the kernel's memory, and the sockets of a killed broker may close only
//! after all of them, which delays the failover.

use mq_log::OsDisk;
use std::time::Duration;

/// A file is closed when it has not been used for one to two of these.
const INTERVAL: Duration = Duration::from_secs(10);
/// So many files may stay open, however idle.
const KEPT_COUNT: usize = 1_024;

pub(crate) async fn run(disk: OsDisk) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let disk = disk.clone();
        // Fails only while the runtime shuts down.
        let _ = tokio::task::spawn_blocking(move || disk.close_unused_files(KEPT_COUNT)).await;
    }
}
