//! Zstandard, with the windows of all levels up to 22.
//!
//! A decoder that streams allocates the window before it reads any data, and at level 22 even a tiny batch claims
//! 128 MiB. So data with a large window is decompressed at once. The output then serves as the window, and the cap limits
//! both. Source: RFC 8878.
//!
//! Creating a context costs more than a small batch does: the library executes `cpuid`, which traps to the hypervisor.
//! So each thread keeps its contexts, and small data is decompressed at once too. A context that streams is never reused,
//! because the window left by an earlier batch would let it accept matches that a consumer's decoder rejects.

use super::blocks::{BlockBuffer, Blocks, Decoded, Streamed};
use super::{cap_exceeded, invalid};
use std::cell::RefCell;
use std::io;
use zstd::zstd_safe::{self, CCtx, DCtx, SafeResult, WriteBuf, zstd_sys::ZSTD_ErrorCode};

/// The default level of zstd and of all Kafka clients.
const LEVEL: i32 = 3;
/// Windows up to 2^23 bytes (8 MiB) are streamed. That is enough for all levels up to 19.
const STREAMED_WINDOW_LOG2_MAX: u32 = 23;
/// The window of level 22, and the largest that the decoders of clients take.
const WINDOW_BYTES_MAX: u64 = 1 << 27;
/// The output gets this many times the size of the data, and grows by the same factor while it is too small.
const GROWTH_FACTOR: usize = 8;
const FLAG_SINGLE_SEGMENT: u8 = 1 << 5;
/// The most content that one block of the format holds.
const BLOCK_BYTES_MAX: usize = 128 << 10;
/// Data that does not state the size of its content, like that of Java's client, is expected to expand by this factor.
const USUAL_RATIO: u64 = 4;

thread_local! {
    /// An encoder's tables grow with its input, so this one gets at most a block.
    static ENCODER: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static DECODER: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

pub(super) fn compress(data: &[u8]) -> io::Result<Vec<u8>> {
    if data.len() <= BLOCK_BYTES_MAX {
        let mut output = Vec::with_capacity(zstd_safe::compress_bound(data.len()));
        if let Ok(Ok(_)) = ENCODER.try_with(|encoder| encoder.borrow_mut().compress(&mut output, data, LEVEL))
        {
            return Ok(output);
        }
    }
    zstd::bulk::compress(data, LEVEL)
}

pub(super) fn blocks<'a>(
    data: &'a [u8],
    cap_bytes: u64,
    buffer: &mut BlockBuffer,
) -> io::Result<Box<dyn Blocks + 'a>> {
    if has_large_window(data) {
        buffer.bytes = decompress_at_once(data, cap_bytes)?;
        return Ok(Box::new(Decoded { size_bytes: buffer.bytes.len() }));
    }
    if let Some(size_bytes) = decompress_small(data, buffer) {
        return Ok(Box::new(Decoded { size_bytes }));
    }

    let mut decoder = zstd::stream::read::Decoder::with_buffer(data)?;
    decoder.window_log_max(STREAMED_WINDOW_LOG2_MAX)?;
    Ok(Box::new(Streamed(decoder)))
}

/// Decompresses content that fits into one block and into the window. Only a decoder that streams enforces those two
/// limits, so larger content is left to one, and so is invalid data.
fn decompress_small(data: &[u8], buffer: &mut BlockBuffer) -> Option<usize> {
    let stated_bytes = zstd_safe::get_frame_content_size(data).ok()?;
    if stated_bytes.unwrap_or(USUAL_RATIO * data.len() as u64) > BLOCK_BYTES_MAX as u64 {
        return None;
    }
    let room_bytes = windows_bytes(data).min()?.min(BLOCK_BYTES_MAX as u64);
    decompress_into(buffer.room(room_bytes as usize), data).ok()
}

fn decompress_into(output: &mut (impl WriteBuf + ?Sized), data: &[u8]) -> SafeResult {
    // The thread's decoder is gone only while the thread ends.
    let outcome = DECODER.try_with(|decoder| decoder.borrow_mut().decompress(output, data));
    outcome.unwrap_or_else(|_| zstd_safe::decompress(output, data))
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
        match decompress_into(&mut output, data) {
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
