//! Background work on the logs, away from the shards' threads: freeing space, and finding and healing corruption.

pub(crate) mod compaction;
pub(crate) mod corrupt_ranges;
pub(crate) mod deletion;
pub(crate) mod healing;
pub(crate) mod scrub;
pub(crate) mod space;
