//! Offsets and times. Records as JSON are tested through `mqctl` and the HTTP API.

mod offset_range;
mod times;
