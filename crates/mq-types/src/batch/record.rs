//! Encodes and decodes one record of a batch.
//!
//! Source: the Kafka protocol documentation, "Record". `varint` is a zigzag varint of 32 bits, `varint64` one of 64.
//!
//! ```text
//! length varint    attributes i8 (0)    timestampDelta varint64    offsetDelta varint
//! keyLength varint (-1: null)    key    valueLength varint (-1: null)    value
//! headerCount varint    { keyLength varint    key (UTF-8)    valueLength varint (-1: null)    value }*
//! ```
//! `length` counts the bytes after itself.

use super::{RecordError, RecordField, varint};
use crate::Offset;
use bytes::{Bytes, BytesMut};

/// The smallest header in bytes: an empty key and a null value still have their length fields.
const HEADER_BYTES_MIN: u64 = 2;

/// A decoded record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The number of the record in its partition.
    pub offset: Offset,
    /// In ms since the Unix epoch. [`TimestampType`](super::TimestampType) says which clock this is.
    pub timestamp_ms: i64,
    /// The key; `None`: null.
    pub key: Option<Bytes>,
    /// The value; `None`: null, which is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// The headers in the order in which they were sent. Keys may repeat.
    pub headers: Vec<RecordHeader>,
}

/// A decoded record without its headers, borrowed from the data of its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordRef<'a> {
    /// See [`Record::offset`].
    pub offset: Offset,
    /// See [`Record::timestamp_ms`].
    pub timestamp_ms: i64,
    /// See [`Record::key`].
    pub key: Option<&'a [u8]>,
    /// See [`Record::value`].
    pub value: Option<&'a [u8]>,
}

/// A header of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// The key.
    pub key: String,
    /// The value; `None`: null.
    pub value: Option<Bytes>,
}

/// A record to be added to a batch. It has no offset yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NewRecord<'a> {
    /// In ms since the Unix epoch.
    pub timestamp_ms: i64,
    /// The key; `None`: null.
    pub key: Option<&'a [u8]>,
    /// The value; `None`: null.
    pub value: Option<&'a [u8]>,
    /// Keys and values of the headers, in order. A value of `None` is null.
    pub headers: &'a [(&'a str, Option<&'a [u8]>)],
}

impl NewRecord<'_> {
    /// The encoded size in bytes, without the length field.
    #[inline]
    pub(super) fn body_bytes(&self, timestamp_delta_ms: i64, offset_delta: u32) -> usize {
        let headers: usize = self
            .headers
            .iter()
            .map(|(key, value)| field_bytes(Some(key.as_bytes())) + field_bytes(*value))
            .sum();
        1 + varint::len_bytes(timestamp_delta_ms)
            + varint::len_bytes(i64::from(offset_delta))
            + field_bytes(self.key)
            + field_bytes(self.value)
            + varint::len_bytes(self.headers.len() as i64)
            + headers
    }

    /// Encodes the record. `body_bytes` is the result of [`NewRecord::body_bytes`] for the same arguments.
    pub(super) fn put(
        &self,
        buffer: &mut BytesMut,
        body_bytes: usize,
        timestamp_delta_ms: i64,
        offset_delta: u32,
    ) {
        varint::put(buffer, body_bytes as i64);
        let begin = buffer.len();
        buffer.extend_from_slice(&[0]);
        varint::put(buffer, timestamp_delta_ms);
        varint::put(buffer, i64::from(offset_delta));
        put_field(buffer, self.key);
        put_field(buffer, self.value);
        varint::put(buffer, self.headers.len() as i64);
        for (key, value) in self.headers {
            put_field(buffer, Some(key.as_bytes()));
            put_field(buffer, *value);
        }
        assert_eq!(buffer.len() - begin, body_bytes, "a record is as long as it says");
    }
}

fn field_bytes(field: Option<&[u8]>) -> usize {
    field.map_or(1, |bytes| varint::len_bytes(bytes.len() as i64) + bytes.len())
}

fn put_field(buffer: &mut BytesMut, field: Option<&[u8]>) {
    match field {
        None => varint::put(buffer, -1),
        Some(bytes) => {
            varint::put(buffer, bytes.len() as i64);
            buffer.extend_from_slice(bytes);
        }
    }
}

/// The bytes of encoded records. [`records`](super::records) returns slices of them, and [`validate`](super::validate)
/// only checks them.
///
/// [`read_record`] checks every length against [`left_bytes`](RecordReader::left_bytes) before it reads a field, so
/// that no implementation allocates memory for a length that a client has made up.
pub(super) trait RecordReader {
    /// Why reading fails: because a record is wrong, or for a reason of the implementation.
    type Error: From<RecordError>;
    /// A key or a value that was read.
    type Field;

    /// Reads a byte. Fails at the end of the present record.
    fn read_byte(&mut self) -> Result<u8, Self::Error>;
    /// Begins a record of `length` bytes, after its length field.
    fn begin_record(&mut self, length: u32) -> Result<(), Self::Error>;
    /// The number of unread bytes in the present record.
    fn left_bytes(&self) -> u64;
    /// Ends the present record, of which all bytes were read.
    fn end_record(&mut self);
    /// Reads a key or a value of `length` bytes, which are left in the record.
    fn read_field(&mut self, length: u32) -> Result<Self::Field, Self::Error>;
    /// Reads the key of a header, which must be UTF-8. Its `key_length` bytes are left in the record.
    fn read_header_key(&mut self, key_length: u32) -> Result<(), Self::Error>;
    /// Sets the value of the header whose key was read last.
    fn set_header_value(&mut self, value: Option<Self::Field>);
}

/// A record as it is encoded, without its headers: the reader keeps these.
pub(super) struct ParsedRecord<F> {
    pub(super) timestamp_delta_ms: i64,
    pub(super) offset_delta: i32,
    pub(super) key: Option<F>,
    pub(super) value: Option<F>,
}

/// Reads the next record. Inlined with all its parts: for small records, the calls take longer than the work.
#[inline(always)]
pub(super) fn read_record<R: RecordReader>(
    reader: &mut R,
    headers_max_count: u32,
) -> Result<ParsedRecord<R::Field>, R::Error> {
    let length = varint::read_i32(|| reader.read_byte())?;
    reader.begin_record(u32::try_from(length).map_err(|_| RecordError::Length { length })?)?;
    let bits = reader.read_byte()?;
    if bits != 0 {
        return Err(RecordError::Attributes { bits }.into());
    }
    let timestamp_delta_ms = varint::read_i64(|| reader.read_byte())?;
    let offset_delta = varint::read_i32(|| reader.read_byte())?;
    let key = read_nullable_field(reader, RecordField::Key)?;
    let value = read_nullable_field(reader, RecordField::Value)?;

    let count = varint::read_i32(|| reader.read_byte())?;
    let left_bytes = reader.left_bytes();
    if count < 0 || i64::from(count).cast_unsigned() > left_bytes / HEADER_BYTES_MIN {
        return Err(RecordError::HeaderCount { count, left_bytes }.into());
    }
    let headers_count = count.cast_unsigned();
    if headers_count > headers_max_count {
        return Err(RecordError::TooManyHeaders { max_count: headers_max_count }.into());
    }
    for _ in 0..headers_count {
        let length = varint::read_i32(|| reader.read_byte())?;
        let key_length = checked_length(reader, RecordField::HeaderKey, length)?;
        reader.read_header_key(key_length)?;
        let value = read_nullable_field(reader, RecordField::HeaderValue)?;
        reader.set_header_value(value);
    }
    match reader.left_bytes() {
        0 => reader.end_record(),
        excess_bytes => return Err(RecordError::ExcessBytes { excess_bytes }.into()),
    }
    Ok(ParsedRecord { timestamp_delta_ms, offset_delta, key, value })
}

#[inline(always)]
fn read_nullable_field<R: RecordReader>(
    reader: &mut R,
    field: RecordField,
) -> Result<Option<R::Field>, R::Error> {
    match varint::read_i32(|| reader.read_byte())? {
        -1 => Ok(None),
        length => {
            let length = checked_length(reader, field, length)?;
            reader.read_field(length).map(Some)
        }
    }
}

#[inline(always)]
fn checked_length<R: RecordReader>(reader: &R, field: RecordField, length: i32) -> Result<u32, R::Error> {
    let left_bytes = reader.left_bytes();
    match u32::try_from(length) {
        Ok(fits) if u64::from(fits) <= left_bytes => Ok(fits),
        _ => Err(RecordError::FieldLength { field, length, left_bytes }.into()),
    }
}
