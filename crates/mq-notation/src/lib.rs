//! Text that `mqctl` and the broker's APIs must write alike: records, offsets, times, and the findings about a queue.

pub mod json_record;
pub mod offset_range;
pub mod queue_findings;
pub mod time;
