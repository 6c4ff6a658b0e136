//! The keys under `[scrub]`: the search for corruption.

use crate::config::declare::{BROKER, GIB, millis, seconds, section};

section! {
    [scrub]
    /// The rate at which all logs are read in the background to detect corruption before a consumer does.
    /// mqctl cluster health shows the findings. 0: disabled.
    bytes_per_second: Size(0..=4 * GIB) = BROKER.scrub.bytes_per_second;
    /// The minimum interval between the starts of two scrub passes. Soon after it starts, mqd resumes an interrupted pass or
    /// begins a new one.
    interval: Duration(seconds(1)..=seconds(365 * 24 * 3600)) = millis(BROKER.scrub.interval_ms);
}
