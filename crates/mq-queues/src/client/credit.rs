//! How much a consumer of queues may hold.

use mq_model::queues::Pull;

/// The most bytes of records that one pull locks, unless a single record is larger.
pub const PULL_BYTES_MAX: u64 = 1 << 20;

/// How much a consumer may hold, or how much of that it uses. The last record may exceed the bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Credit {
    /// Records.
    pub records: u64,
    /// Bytes of their keys, values and headers.
    pub bytes: u64,
}

impl Credit {
    /// No limit but those of the partitions.
    pub const UNLIMITED: Credit = Credit { records: u64::MAX, bytes: u64::MAX };
    /// No records.
    pub const NONE: Credit = Credit { records: 0, bytes: 0 };

    /// Whether the credit allows no record.
    pub fn is_empty(self) -> bool {
        self.records == 0 || self.bytes == 0
    }

    /// What is left after so many records and bytes.
    #[must_use]
    pub fn less(self, Credit { records, bytes }: Credit) -> Credit {
        let left =
            Credit { records: self.records.saturating_sub(records), bytes: self.bytes.saturating_sub(bytes) };
        if left.is_empty() { Credit::NONE } else { left }
    }

    /// Changes a sum of used credit, of which one part was `before` and is `after`.
    pub(super) fn replace_part(&mut self, before: Credit, after: Credit) {
        self.records = self.records + after.records - before.records;
        self.bytes = self.bytes + after.bytes - before.bytes;
    }

    /// A pull for this much.
    pub fn pull(self, wait_ms: u32, lock_ms: u32) -> Pull {
        let records_max = u32::try_from(self.records).unwrap_or(u32::MAX);
        Pull { records_max, bytes_max: self.bytes.min(PULL_BYTES_MAX), wait_ms, lock_ms, ..Pull::default() }
    }
}
