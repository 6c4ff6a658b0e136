//! The interface of the decoders, and the buffer into which they write.
//!
//! A decoder needs initialised memory before it knows the size of its output. Zeroing a generous buffer for each batch
//! would cost more than decoding the batch, so each thread keeps its last buffer.

use std::cell::Cell;
use std::io::{self, Read};

/// The largest buffer that a thread keeps. By default, clients put no more than this into a batch.
pub(super) const KEPT_BYTES_MAX: usize = 1 << 20;
/// The size of the blocks of a decoder that streams.
const STREAMED_BLOCK_BYTES: usize = 16 << 10;

thread_local! {
    static KEPT: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A decoder that returns its output block by block.
pub(super) trait Blocks {
    /// Puts the next block at the start of the buffer, and returns its size, which is 0 only at the end of the data.
    /// The result must depend neither on the size of the buffer nor on its earlier contents.
    fn next_into(&mut self, buffer: &mut BlockBuffer) -> io::Result<usize>;
}

/// The buffer of one decoder. Beyond the present block, the buffer holds stale bytes, which may be another client's.
pub(super) struct BlockBuffer {
    pub(super) bytes: Vec<u8>,
}

impl BlockBuffer {
    /// Takes the thread's buffer, or an empty one while another decoder has that.
    pub(super) fn take() -> BlockBuffer {
        BlockBuffer { bytes: KEPT.try_with(Cell::take).unwrap_or_default() }
    }

    /// Room for a block of this size, in place of the previous block.
    pub(super) fn room(&mut self, size_bytes: usize) -> &mut [u8] {
        if self.bytes.len() < size_bytes {
            self.bytes = Vec::new(); // two blocks are never in memory together
            self.bytes = vec![0; size_bytes];
        }
        &mut self.bytes[..size_bytes]
    }
}

impl Drop for BlockBuffer {
    fn drop(&mut self) {
        if self.bytes.capacity() <= KEPT_BYTES_MAX {
            // The call fails only while the thread ends.
            _ = KEPT.try_with(|kept| kept.set(std::mem::take(&mut self.bytes)));
        }
    }
}

/// A decoder that can stop at any byte.
pub(super) struct Streamed<R>(pub(super) R);

impl<R: Read> Blocks for Streamed<R> {
    fn next_into(&mut self, buffer: &mut BlockBuffer) -> io::Result<usize> {
        self.0.read(buffer.room(STREAMED_BLOCK_BYTES))
    }
}

/// Output that is in the buffer already, as a single block.
pub(super) struct Decoded {
    pub(super) size_bytes: usize,
}

impl Blocks for Decoded {
    fn next_into(&mut self, _: &mut BlockBuffer) -> io::Result<usize> {
        Ok(std::mem::take(&mut self.size_bytes))
    }
}
