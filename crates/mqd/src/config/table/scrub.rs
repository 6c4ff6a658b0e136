//! The keys under `[scrub]`: the search for corruption.

use crate::config::declare::{BROKER, GIB, millis, seconds, section};

section! {
    [scrub]
    /// How fast all logs are read in the background, to find corruption before a reader does. 0: never.
    /// mqctl cluster health shows what was found.
    bytes_per_second: Size(0..=4 * GIB) = BROKER.scrub.bytes_per_second;
    /// The shortest time between the starts of two such scans. The first one begins soon after mqd
    /// starts.
    interval: Duration(seconds(1)..=seconds(365 * 24 * 3600)) = millis(BROKER.scrub.interval_ms);
}
