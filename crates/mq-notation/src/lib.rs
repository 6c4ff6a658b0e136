//! Records, offsets and times as people and scripts write them, the same for `mqctl` and the HTTP API.

pub mod json_record;
pub mod offset_range;
pub mod time;
