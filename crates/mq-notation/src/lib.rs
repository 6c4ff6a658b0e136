//! Text that `mqctl` and the broker's APIs must write alike: records, offsets, times, units, the findings about a queue,
//! the status of a job, and state files.

pub mod job_status;
pub mod json_record;
pub mod offset_range;
pub mod queue_findings;
pub mod state_file;
pub mod time;
pub mod units;
