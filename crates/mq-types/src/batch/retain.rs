//! Removes records from batches, for compaction. As in Kafka, a batch keeps its offsets and its header, and the
//! remaining records keep their bytes.

use super::{Batch, BatchError, HEADER_BYTES, LENGTH_END, MAGIC, PREFIX_BYTES, RecordRef};
use crate::{Offset, Term, crc32c::crc32c};
use bytes::BufMut;

/// The base timestamp that tells padding from an emptied batch, which has -1.
const PADDING_TIMESTAMP: i64 = -2;

impl Batch {
    /// The most offsets that a batch can take.
    pub const SPAN_MAX_COUNT: u32 = i32::MAX as u32;

    /// Whether some of the batch's offsets have no record.
    pub fn has_gaps(&self) -> bool {
        self.record_count() < self.span()
    }

    /// A batch without records and without a producer, which takes `span` offsets.
    pub fn emptied(base_offset: Offset, span: u32, leader_epoch: Term) -> Batch {
        Batch::without_records(base_offset, span, leader_epoch, -1)
    }

    /// Takes the offsets for which a restored or mirrored log has no records. Unlike an emptied batch it hides no producer, so
    /// recovery needs no snapshot that covers it.
    pub fn padding(base_offset: Offset, span: u32) -> Batch {
        Batch::without_records(base_offset, span, Term(0), PADDING_TIMESTAMP)
    }

    /// As many batches of padding as these offsets need.
    pub fn paddings(offsets: std::ops::Range<Offset>) -> impl Iterator<Item = Batch> {
        let bases = (offsets.start.0..offsets.end.0).step_by(Batch::SPAN_MAX_COUNT as usize);
        let span = move |base: u64| (offsets.end.0 - base).min(Batch::SPAN_MAX_COUNT.into()) as u32;
        bases.map(move |base| Batch::padding(Offset(base), span(base)))
    }

    /// Whether [`Batch::padding`] has made this.
    pub fn is_padding(&self) -> bool {
        self.record_count() == 0 && self.base_timestamp_ms() == PADDING_TIMESTAMP
    }

    /// Whether this stands for a batch whose records and producer are gone.
    pub fn is_emptied(&self) -> bool {
        self.record_count() == 0 && !self.is_padding()
    }

    fn without_records(base_offset: Offset, span: u32, leader_epoch: Term, base_timestamp: i64) -> Batch {
        let mut rest = Vec::with_capacity(HEADER_BYTES - PREFIX_BYTES);
        rest.put_u16(0); // attributes
        rest.put_u32(span - 1);
        rest.put_i64(base_timestamp);
        rest.put_bytes(0xff, 8 + 8 + 2 + 4); // greatest timestamp, producer id, epoch and sequence: -1
        rest.put_u32(0); // record count
        let mut batch = Batch::with_rest([0; PREFIX_BYTES], rest);
        batch.stamp(base_offset, leader_epoch);
        batch
    }

    /// The batch with only those records that `keeps` accepts, in the same compression; `None` if there are none.
    ///
    /// # Errors
    /// The records cannot be decoded, or decompress to more than `decompressed_bytes_max`.
    pub fn retain(
        &self,
        decompressed_bytes_max: usize,
        mut keeps: impl FnMut(RecordRef<'_>) -> bool,
    ) -> Result<Option<Batch>, BatchError> {
        let mut records = self.records(decompressed_bytes_max)?;
        let (mut kept, mut kept_count) = (Vec::new(), 0_u32);
        while let Some(record) = records.next_ref() {
            if keeps(record?) {
                kept.extend_from_slice(records.last_encoded());
                kept_count += 1;
            }
        }
        if kept_count == 0 {
            return Ok(None);
        }
        if kept_count == self.record_count() {
            return Ok(Some(self.clone()));
        }
        let kept = self.compression()?.compress(&kept).expect("the codec has held more than these records");
        let fields = &self.rest[..HEADER_BYTES - PREFIX_BYTES - size_of::<u32>()];
        Ok(Some(Batch::with_rest(self.prefix, [fields, &kept_count.to_be_bytes(), &kept].concat())))
    }

    /// Completes a prefix by the length and the checksum of `rest`.
    fn with_rest(mut prefix: [u8; PREFIX_BYTES], rest: Vec<u8>) -> Batch {
        let batch_length = (PREFIX_BYTES + rest.len() - LENGTH_END) as u32;
        prefix[8..LENGTH_END].copy_from_slice(&batch_length.to_be_bytes());
        prefix[16] = MAGIC;
        prefix[17..].copy_from_slice(&crc32c(&rest).to_be_bytes());
        Batch::from_parts(prefix, rest.into()).expect("the header is well-formed")
    }
}
