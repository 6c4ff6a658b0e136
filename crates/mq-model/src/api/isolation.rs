//! Which records of transactions a reader gets.

/// Which records of transactions a reader gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// All records, up to the high watermark.
    #[default]
    Uncommitted,
    /// No records of aborted transactions, and only up to the last stable offset.
    Committed,
}

impl Isolation {
    /// The offset at which the reader has to stop.
    pub fn end<T>(self, last_stable: T, high_watermark: T) -> T {
        if self == Isolation::Committed { last_stable } else { high_watermark }
    }
}
