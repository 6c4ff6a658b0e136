//! What a producer packs into the body of a send: a compressed message, or a batch.
//!
//! ```text
//! a message of a batch   size: 4 | unused: 8 | flag: 4 | length: 4 | body | length: 2 | properties
//! ```

use super::frame::{Malformed, as_text, take_sized};
use bytes::{Buf, Bytes};
use mq_types::Compression;
use std::io::{self, Read};

/// In a message's system flags: its body is compressed. Bits 8 to 10 say how.
pub(super) const COMPRESSED_FLAG: i32 = 1;

/// A message as its producer has sent it.
#[derive(Debug)]
pub struct Sent {
    /// A number of the program's own.
    pub flag: i32,
    /// The body, not compressed.
    pub body: Bytes,
    /// The properties, as one text.
    pub properties: String,
}

/// The messages of a batch.
///
/// # Errors
/// The bytes are no batch.
pub fn split_batch(mut bytes: Bytes) -> Result<Vec<Sent>, Malformed> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let _size = bytes.try_get_u32()?;
        let _unused = bytes.try_get_u64()?;
        let flag = bytes.try_get_i32()?;
        let body = take_sized(&mut bytes, 4)?;
        let properties = as_text(&take_sized(&mut bytes, 2)?)?.to_owned();
        all.push(Sent { flag, body, properties });
    }
    Ok(all)
}

/// Decompresses a body if its system flags say so.
///
/// # Errors
/// The body is not compressed in that way, or would have more than `bytes_max`.
pub fn inflate(body: &Bytes, system_flags: i32, bytes_max: usize) -> Result<Bytes, Malformed> {
    if system_flags & COMPRESSED_FLAG == 0 {
        return Ok(body.clone());
    }
    match inflate_beyond(body, system_flags, bytes_max) {
        Ok(inflated) if inflated.len() <= bytes_max => Ok(inflated.into()),
        Ok(_) => Err(Malformed(format!("the body has more than {bytes_max} bytes when it is decompressed"))),
        Err(error) => Err(Malformed(format!("the body cannot be decompressed: {error}"))),
    }
}

/// Decompresses at most one byte more than `bytes_max`, so that the caller can tell a large body from a malformed one.
pub(super) fn inflate_beyond(body: &[u8], system_flags: i32, bytes_max: usize) -> io::Result<Vec<u8>> {
    let read_bytes_max = bytes_max as u64 + 1;
    let mut inflated = Vec::new();
    reader(body, system_flags, read_bytes_max)?.take(read_bytes_max).read_to_end(&mut inflated)?;
    Ok(inflated)
}

fn reader(body: &[u8], system_flags: i32, bytes_max: u64) -> io::Result<Box<dyn Read + '_>> {
    let compression = match system_flags >> 8 & 7 {
        // Only clients of the gRPC protocol write gzip.
        0 if body.starts_with(&[0x1f, 0x8b]) => Compression::Gzip,
        0 | 3 => return Ok(Box::new(flate2::bufread::ZlibDecoder::new(body))),
        1 => Compression::Lz4,
        2 => Compression::Zstd,
        _ => return Err(io::Error::other("expected zlib, LZ4 or zstd")),
    };
    Ok(Box::new(compression.decompress(body, bytes_max)?))
}
