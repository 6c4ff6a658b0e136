//! The fields of a batch by which a partition recognises a retry.

use super::{BatchError, HEADER_BYTES};
use bytes::{Buf, BufMut};

/// How many of a producer's latest batches a partition remembers with their offsets. A producer that has more in flight
/// is not told the offsets of the older ones when it sends them again.
pub const REMEMBERED_BATCHES_COUNT: usize = 16;

/// The idempotent producer of a batch, and the batch's place among that producer's batches for the partition. No field
/// is negative.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdentity {
    /// The producer's id, which the cluster gives out once.
    pub id: i64,
    /// A higher epoch begins at sequence 0, and fences the batches of lower ones.
    pub epoch: i16,
    /// The sequence number of the batch's first record. After `i32::MAX` comes 0, as in Kafka.
    pub base_sequence: i32,
}

impl ProducerIdentity {
    /// No cluster gives out an id with this bit.
    pub(super) const ADOPTED_BIT: i64 = 1 << 62;

    /// See [`super::Batch::adopt_producer`].
    pub fn is_adopted(self) -> bool {
        self.id & ProducerIdentity::ADOPTED_BIT != 0
    }

    /// The identity of the next batch, if this one has `record_count` records.
    #[must_use]
    pub fn after(self, record_count: u32) -> ProducerIdentity {
        let base_sequence = self.base_sequence.wrapping_add_unsigned(record_count) & i32::MAX;
        ProducerIdentity { base_sequence, ..self }
    }

    /// Whether the batch begins at this sequence number or later. As they wrap around, half of them count as later.
    pub fn is_at_or_after(self, sequence: i32) -> bool {
        self.base_sequence.wrapping_sub(sequence) & i32::MAX < 1 << 30
    }

    /// The same as [`super::Batch::producer`], for a batch of which only the header was read.
    pub fn of_header(header: &[u8; HEADER_BYTES]) -> Option<Self> {
        let mut fields = &header[43..];
        Self::from_fields(fields.get_i64(), fields.get_i16(), fields.get_i32()).ok().flatten()
    }

    /// Checks the fields of a header. Without an id, the other two mean nothing.
    pub(super) fn from_fields(id: i64, epoch: i16, base_sequence: i32) -> Result<Option<Self>, BatchError> {
        match (id, epoch, base_sequence) {
            (-1, _, _) => Ok(None),
            (0.., 0.., 0..) => Ok(Some(ProducerIdentity { id, epoch, base_sequence })),
            _ => Err(BatchError::Producer { id, epoch, base_sequence }),
        }
    }

    /// Writes the fields of a header.
    pub(super) fn put(identity: Option<Self>, fields: &mut impl BufMut) {
        let ProducerIdentity { id, epoch, base_sequence } =
            identity.unwrap_or(ProducerIdentity { id: -1, epoch: -1, base_sequence: -1 });
        fields.put_i64(id);
        fields.put_i16(epoch);
        fields.put_i32(base_sequence);
    }
}
