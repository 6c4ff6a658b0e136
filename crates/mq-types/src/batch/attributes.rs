//! The attributes of a batch: 16 bits in its header.
//!
//! ```text
//! bits 0-2 compression   3 timestamp type   4 transactional   5 control   6 delete horizon
//! bit 8 abort (only in mq's markers)   9 copy (only in mq's logs)   7, 10-15 unused
//! ```

use super::{BatchError, TransactionPart};
use crate::Compression;

const COMPRESSION_MASK: u16 = 0b111;
const LOG_APPEND_TIME: u16 = 1 << 3;
const TRANSACTIONAL: u16 = 1 << 4;
const CONTROL: u16 = 1 << 5;
const DELETE_HORIZON: u16 = 1 << 6;
const ABORT: u16 = 1 << 8;
const COPY: u16 = 1 << 9;

/// Which clock the timestamps of a batch come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The clock of the producer.
    CreateTime,
    /// The clock of the leader. All records have the greatest timestamp of the batch.
    LogAppendTime,
}

/// The attribute bits of a batch, including unused ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes(pub u16);

impl Attributes {
    /// The attributes of an ordinary batch with this compression.
    pub fn with_compression(compression: Compression) -> Attributes {
        Attributes(u16::from(compression.number()))
    }

    /// How the records are compressed.
    ///
    /// # Errors
    /// [`BatchError::UnknownCompression`] if no codec has the number.
    pub fn compression(self) -> Result<Compression, BatchError> {
        let number = (self.0 & COMPRESSION_MASK) as u8;
        Compression::from_number(number).ok_or(BatchError::UnknownCompression { number })
    }

    /// Which clock the timestamps come from.
    pub fn timestamp_type(self) -> TimestampType {
        if self.0 & LOG_APPEND_TIME == 0 { TimestampType::CreateTime } else { TimestampType::LogAppendTime }
    }

    /// The same attributes with [`TimestampType::LogAppendTime`].
    pub fn with_log_append_time(self) -> Attributes {
        Attributes(self.0 | LOG_APPEND_TIME)
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(self) -> bool {
        self.0 & TRANSACTIONAL != 0
    }

    /// Whether the batch marks the end of a transaction and has no records of clients.
    pub fn is_control(self) -> bool {
        self.0 & CONTROL != 0
    }

    /// Whether the batch has copies of older records, which the broker has carried forward for its queues.
    pub fn is_copy(self) -> bool {
        self.0 & COPY != 0
    }

    /// Whether readers of the log get the batch's records. They have already had the originals of copies.
    pub fn is_for_readers(self) -> bool {
        !self.is_control() && !self.is_copy()
    }

    pub(super) fn with_copy(self) -> Attributes {
        Attributes(self.0 | COPY)
    }

    /// What the batch is to a transaction; `None`: it belongs to none.
    pub fn transaction_part(self) -> Option<TransactionPart> {
        self.is_transactional().then(|| match (self.is_control(), self.0 & ABORT != 0) {
            (false, _) => TransactionPart::Records,
            (true, false) => TransactionPart::Commit,
            (true, true) => TransactionPart::Abort,
        })
    }

    pub(super) fn with_transaction_part(self, part: TransactionPart) -> Attributes {
        let bits = match part {
            TransactionPart::Records => 0,
            TransactionPart::Commit => CONTROL,
            TransactionPart::Abort => CONTROL | ABORT,
        };
        Attributes(self.0 | TRANSACTIONAL | bits)
    }

    pub(super) fn without_transactional(self) -> Attributes {
        Attributes(self.0 & !TRANSACTIONAL)
    }

    /// Whether the base timestamp is the time from which compaction may drop tombstones (KIP-534).
    pub fn has_delete_horizon(self) -> bool {
        self.0 & DELETE_HORIZON != 0
    }

    /// The bits that a client may not set outside a transaction: all except the compression.
    pub fn forbidden_for_clients(self) -> Attributes {
        Attributes(self.0 & !COMPRESSION_MASK)
    }
}
