//! How far the invariants of queues and groups are checked.

/// Only what has at most so many parts, such as runs, locks or members, is recounted. More would make tests slow.
pub const RECOUNTED_MAX_COUNT: usize = 64;

/// How thorough a check is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Check {
    /// Compares the counts with each other.
    Counts,
    /// Also compares them with what they count.
    Recount,
}

impl Check {
    /// The check after each change.
    pub const ALWAYS: Check = if cfg!(debug_assertions) { Check::Recount } else { Check::Counts };
}
