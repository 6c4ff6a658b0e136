//! Levels, which let a cluster be upgraded broker by broker.
//!
//! Whatever a version adds to commands, messages or formats belongs to a new level, and is used only once the cluster
//! has that level. An operator raises the cluster's level when all brokers support it. Until then, each broker can go
//! back to the older version.

use std::fmt;

/// A version of everything that brokers send to each other or store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(pub u32);

/// The levels that a broker supports, both ends included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    /// The oldest one.
    pub oldest: Level,
    /// The newest one. A new cluster begins at the newest level that all its seeds support.
    pub newest: Level,
}

impl Level {
    /// The level of the first release.
    pub const FIRST: Level = Level(1);
    /// Level 2.
    pub const SECOND: Level = Level(2);
    /// Level 3.
    pub const THIRD: Level = Level(3);
    /// Level 4.
    pub const FOURTH: Level = Level(4);
    /// Level 5.
    pub const FIFTH: Level = Level(5);
    /// Level 6.
    pub const SIXTH: Level = Level(6);
    /// Level 7.
    pub const SEVENTH: Level = Level(7);
    /// Level 8.
    pub const EIGHTH: Level = Level(8);
    /// Level 9.
    pub const NINTH: Level = Level(9);
    /// Level 10.
    pub const TENTH: Level = Level(10);
    /// Level 11.
    pub const ELEVENTH: Level = Level(11);
    /// Level 12.
    pub const TWELFTH: Level = Level(12);
    /// Level 13.
    pub const THIRTEENTH: Level = Level(13);
    /// Level 14.
    pub const FOURTEENTH: Level = Level(14);
    /// Level 15.
    pub const FIFTEENTH: Level = Level(15);
    /// The newest level.
    pub const SIXTEENTH: Level = Level(16);
    /// The level of the previous release. A cluster below it serves nobody until it has raised itself to it.
    pub const OLDEST_SERVED: Level = Level::FIFTEENTH;
}

impl Levels {
    /// The levels of the clusters that this build can open or join. The test of upgrades makes a build with one more.
    pub const SUPPORTED: Levels =
        Levels { oldest: Level::FIRST, newest: Level(Level::SIXTEENTH.0 + cfg!(mq_next_level) as u32) };

    /// Whether `level` is one of these.
    pub fn contains(self, level: Level) -> bool {
        (self.oldest..=self.newest).contains(&level)
    }
}

impl Default for Level {
    fn default() -> Level {
        Level::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// "level 1", or "levels 1 to 3".
impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.oldest == self.newest {
            true => write!(f, "level {}", self.oldest),
            false => write!(f, "levels {} to {}", self.oldest, self.newest),
        }
    }
}
