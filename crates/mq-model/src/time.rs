//! The time as state machines see it. They read no clock: each turn is given the time.

/// The time of a turn, read by the shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds since an arbitrary point; never goes back. Used for timeouts.
    pub monotonic_ms: u64,
    /// Milliseconds since the Unix epoch; may jump. Used only for the append times of entries, and for deletion by age.
    pub wall_ms: i64,
}

/// A time on each clock; whichever comes first counts. They are kept apart because the wall clock may jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alarm {
    /// See [`Now::monotonic_ms`].
    pub monotonic_ms: u64,
    /// See [`Now::wall_ms`].
    pub wall_ms: i64,
}

impl Alarm {
    /// Never due.
    pub const NEVER: Alarm = Alarm { monotonic_ms: u64::MAX, wall_ms: i64::MAX };
    /// Always due.
    pub const NOW: Alarm = Alarm { monotonic_ms: 0, ..Alarm::NEVER };

    /// Due as soon as either is.
    pub fn earlier(self, other: Alarm) -> Alarm {
        Alarm {
            monotonic_ms: self.monotonic_ms.min(other.monotonic_ms),
            wall_ms: self.wall_ms.min(other.wall_ms),
        }
    }

    /// Whether either time has come.
    pub fn is_due(self, now: Now) -> bool {
        self.monotonic_ms <= now.monotonic_ms || self.wall_ms <= now.wall_ms
    }
}
