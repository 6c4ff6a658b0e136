//! The keys under `[retention]`: when data is deleted.

use crate::config::declare::{BROKER, millis, seconds, section};

section! {
    [retention]
    /// How often expired records are deleted. How long records are kept is configured for each topic:
    /// retention.ms and retention.bytes. Compacted topics are checked as often.
    interval: Duration(seconds(1)..=seconds(24 * 3600)) = millis(BROKER.retention_interval_ms);
    /// How long a deleted topic can be restored. After that its data is removed.
    trash_grace: Duration(seconds(0)..=seconds(365 * 24 * 3600)) = millis(BROKER.controller.trash_grace_ms);
    /// How long deletion by age pauses after the wall clock has jumped by more than a day, also while mqd
    /// was off. This leaves time to correct a wrong clock before it deletes records. 0s: no pause.
    clock_pause: Duration(seconds(0)..=seconds(30 * 24 * 3600)) = millis(BROKER.clock_pause_ms);
}
