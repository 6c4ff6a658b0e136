//! Reads the headers of records in place. Decoded headers can take 64 times their size, so a batch that is not validated
//! yet must not be decoded.

use super::{RecordError, Records, varint};

impl Records {
    /// The keys and values of the next record's headers. `None` at the end of the batch, and at an invalid record.
    pub fn next_headers(&mut self) -> Option<impl Iterator<Item = (&[u8], Option<&[u8]>)>> {
        self.next_ref()?.ok()?;
        let mut fields = Fields(self.last_encoded());

        // The length, the attributes, which are 0, and the deltas of the timestamp and the offset.
        for _ in 0..4 {
            fields.number();
        }
        let _key = fields.bytes();
        let _value = fields.bytes();

        let count = fields.number();
        Some((0..count).map(move |_| (fields.bytes().unwrap_or_default(), fields.bytes())))
    }
}

/// The unread part of a valid record.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn number(&mut self) -> i64 {
        let read = varint::read_i64(|| self.0.split_off_first().copied().ok_or(RecordError::CutOff));
        read.expect("the record was checked")
    }

    /// `None`: the field is null.
    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()).ok()?;
        self.0.split_off(..length)
    }
}
