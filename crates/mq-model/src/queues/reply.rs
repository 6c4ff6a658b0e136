//! The replies to requests about queues. They are their own format between brokers.

use super::{Reply, Totals};
use crate::store::queues::Reply as ReplyWire;
use mq_types::Offset;
use prost::Message;

/// The upper bounds of the buckets of [`Totals::ack_ages`], in ms. A last bucket has no bound.
pub const ACK_AGE_BOUNDS_MS: [u64; 9] = [1, 5, 25, 100, 1_000, 10_000, 60_000, 600_000, 3_600_000];

impl Reply {
    /// The bytes for another broker.
    pub fn into_bytes(self) -> Vec<u8> {
        ReplyWire { reply: Some(self) }.encode_to_vec()
    }

    /// Decodes the bytes of [`Reply::into_bytes`]; `None` if this version does not know them.
    pub fn from_bytes(bytes: &[u8]) -> Option<Reply> {
        ReplyWire::decode(bytes).ok()?.reply
    }
}

impl Totals {
    /// A record may be scanned several times, so only an offset above all counted ones counts.
    pub fn count_invalid_header(&mut self, Offset(offset): Offset) {
        if self.last_invalid_header_offset.is_none_or(|last| last < offset) {
            self.invalid_headers += 1;
            self.last_invalid_header_offset = Some(offset);
        }
    }

    /// Counts a record that was accepted so long after it was appended.
    pub fn count_ack(&mut self, age_ms: u64) {
        self.ack_ages.resize(ACK_AGE_BOUNDS_MS.len() + 1, 0);
        self.ack_ages[ACK_AGE_BOUNDS_MS.partition_point(|bound| *bound < age_ms)] += 1;
        self.ack_ages_sum_ms = self.ack_ages_sum_ms.saturating_add(age_ms);
    }
}
