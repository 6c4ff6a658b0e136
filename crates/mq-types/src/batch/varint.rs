//! Zigzag varints of 32 and 64 bits, as in records of RecordBatch v2 and in Protocol Buffers.
//!
//! Like Kafka, this accepts encodings that are longer than necessary, up to 5 and 10 bytes.

use super::RecordError;
use bytes::BytesMut;

// `put_u8` would be two calls for each byte.
#[inline]
pub(super) fn put(buffer: &mut BytesMut, value: i64) {
    let mut rest = zigzag(value);
    while rest >= 0x80 {
        buffer.extend_from_slice(&[rest as u8 | 0x80]);
        rest >>= 7;
    }
    buffer.extend_from_slice(&[rest as u8]);
}

/// The number of bytes that `put` writes.
pub(super) fn len_bytes(value: i64) -> usize {
    let bits = 64 - (zigzag(value) | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

/// Decodes a varint of 32 bits. `next` returns its bytes one by one.
#[inline(always)]
pub(super) fn read_i32<E: From<RecordError>>(next: impl FnMut() -> Result<u8, E>) -> Result<i32, E> {
    let raw = u32::try_from(read_raw(5, next)?).map_err(|_| RecordError::Varint)?;
    Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
}

/// Decodes a varint of 64 bits. `next` returns its bytes one by one.
#[inline(always)]
pub(super) fn read_i64<E: From<RecordError>>(next: impl FnMut() -> Result<u8, E>) -> Result<i64, E> {
    let raw = read_raw(10, next)?;
    Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
}

// Without inlining, the validation of small records takes a quarter longer.
#[inline(always)]
fn read_raw<E: From<RecordError>>(bytes_max: u32, mut next: impl FnMut() -> Result<u8, E>) -> Result<u64, E> {
    let first = next()?;
    // Most varints of small records have a single byte.
    if first & 0x80 == 0 {
        return Ok(u64::from(first));
    }
    let mut raw = u64::from(first & 0x7f);
    for at in 1..bytes_max {
        let byte = next()?;
        let bits = u64::from(byte & 0x7f);
        // Only one bit of the tenth byte fits into 64 bits.
        if at == 9 && bits > 1 {
            break;
        }
        raw |= bits << (7 * at);
        if byte & 0x80 == 0 {
            return Ok(raw);
        }
    }
    Err(RecordError::Varint.into())
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}
