//! Zstandard, with the windows of all levels up to 22.
//!
//! A decoder that streams allocates the window before it reads any data, and at level 22 even a tiny batch claims
//! 128 MiB. So data with a large window is decompressed at once. The output then serves as the window, and the cap limits
//! both. Source: RFC 8878.

use super::{cap_exceeded, invalid};
use std::io::{self, Read};
use zstd::zstd_safe::{self, zstd_sys::ZSTD_ErrorCode};

/// The default level of zstd and of all Kafka clients.
const LEVEL: i32 = 3;
/// Windows up to 2^23 bytes (8 MiB) are streamed. That is enough for all levels up to 19.
const STREAMED_WINDOW_LOG2_MAX: u32 = 23;
/// The window of level 22, and the largest that the decoders of clients take.
const WINDOW_BYTES_MAX: u64 = 1 << 27;
/// The output gets this many times the size of the data, and grows by the same factor while it is too small.
const GROWTH_FACTOR: usize = 8;
const FLAG_SINGLE_SEGMENT: u8 = 1 << 5;

pub(super) fn compress(data: &[u8]) -> io::Result<Vec<u8>> {
    zstd::bulk::compress(data, LEVEL)
}

pub(super) fn reader(data: &[u8], cap_bytes: u64) -> io::Result<Box<dyn Read + '_>> {
    if has_large_window(data) {
        return Ok(Box::new(io::Cursor::new(decompress_at_once(data, cap_bytes)?)));
    }
    let mut decoder = zstd::stream::read::Decoder::with_buffer(data)?;
    decoder.window_log_max(STREAMED_WINDOW_LOG2_MAX)?;
    Ok(Box::new(decoder))
}

pub(super) fn has_large_window(data: &[u8]) -> bool {
    windows_bytes(data).any(|bytes| bytes > 1 << STREAMED_WINDOW_LOG2_MAX)
}

pub(crate) fn decompress_at_once(data: &[u8], cap_bytes: u64) -> io::Result<Vec<u8>> {
    if windows_bytes(data).any(|bytes| bytes > WINDOW_BYTES_MAX) {
        return Err(invalid("the window of a zstd frame is larger than 128 MiB"));
    }
    let too_small = (ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall as usize).wrapping_neg();
    let (mut capacity, capacity_max) = (data.len(), usize::try_from(cap_bytes).unwrap_or(usize::MAX));
    loop {
        capacity = capacity.saturating_mul(GROWTH_FACTOR).min(capacity_max);
        let mut output = Vec::with_capacity(capacity);
        match zstd_safe::decompress(&mut output, data) {
            Ok(_) => {
                output.shrink_to_fit();
                return Ok(output);
            }
            Err(code) if code != too_small => return Err(invalid(zstd_safe::get_error_name(code))),
            Err(_) if capacity == capacity_max => return Err(cap_exceeded(cap_bytes)),
            Err(_) => {}
        }
    }
}

/// The window of each frame, up to the first one that is malformed.
fn windows_bytes(mut data: &[u8]) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || {
        let (frame, rest) = data.split_at_checked(zstd_safe::find_frame_compressed_size(data).ok()?)?;
        data = rest;
        Some(match *frame {
            [0x28, 0xb5, 0x2f, 0xfd, flags, ..] if flags & FLAG_SINGLE_SEGMENT != 0 => {
                zstd_safe::get_frame_content_size(frame).ok()??
            }
            [0x28, 0xb5, 0x2f, 0xfd, _, window, ..] => {
                let (exponent, eighths) = (window >> 3, window & 7);
                (8 + u64::from(eighths)) << (7 + exponent)
            }
            _ => 0, // a skippable frame
        })
    })
}
