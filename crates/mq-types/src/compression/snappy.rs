//! Snappy as Kafka's clients write it: one raw block, or several blocks with the header of java-snappy ("xerial").
//!
//! ```text
//! xerial:  0x82 "SNAPPY" 0x00   version i32   compatible version i32   { length i32, raw snappy }*
//! ```
//! The integers are big endian. A raw block can only be decompressed as a whole, so one block at a time is in memory.
//! Kafka does not use the official framing format of snappy.

use super::blocks::{BlockBuffer, Blocks};
use super::{cap_exceeded, invalid};
use std::io;

const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER_BYTES: usize = 16;
/// How much larger decompressed data can be. The best element of the format expands 3 bytes to 64.
const EXPANSION_FACTOR_MAX: u64 = 22;

pub(super) struct Reader<'a> {
    /// The data that is not decompressed yet.
    data: &'a [u8],
    /// Whether `data` is a sequence of blocks with a length each, not one raw block.
    framed: bool,
    cap_bytes: u64,
    /// How many bytes the next blocks may still decompress to.
    left_bytes: u64,
}

impl<'a> Reader<'a> {
    pub(super) fn new(data: &'a [u8], cap_bytes: u64) -> Reader<'a> {
        let framed = data.len() >= XERIAL_HEADER_BYTES && data.starts_with(XERIAL_MAGIC);
        let data = if framed { &data[XERIAL_HEADER_BYTES..] } else { data };
        Reader { data, framed, cap_bytes, left_bytes: cap_bytes }
    }

    /// Splits the next compressed block off the data.
    fn next_block(&mut self) -> io::Result<&'a [u8]> {
        if !self.framed {
            return Ok(std::mem::take(&mut self.data));
        }
        let (length, rest) = self
            .data
            .split_first_chunk::<4>()
            .ok_or_else(|| invalid("the data ends in the length of a snappy block"))?;
        let length = usize::try_from(i32::from_be_bytes(*length))
            .map_err(|_| invalid("a snappy block has a negative length"))?;
        let (block, rest) =
            rest.split_at_checked(length).ok_or_else(|| invalid("the data ends within a snappy block"))?;
        self.data = rest;
        Ok(block)
    }
}

impl Blocks for Reader<'_> {
    fn next_into(&mut self, buffer: &mut BlockBuffer) -> io::Result<usize> {
        // Blocks may be empty. The loop ends because every block takes at least a byte of the data.
        while !self.data.is_empty() {
            let compressed = self.next_block()?;
            let claimed = snap::raw::decompress_len(compressed)? as u64;
            if claimed > self.left_bytes {
                return Err(cap_exceeded(self.cap_bytes));
            }
            if claimed > compressed.len() as u64 * EXPANSION_FACTOR_MAX {
                return Err(invalid("a snappy block claims more bytes than its data can hold"));
            }
            let size_bytes =
                snap::raw::Decoder::new().decompress(compressed, buffer.room(claimed as usize))?;
            self.left_bytes -= claimed;
            if size_bytes > 0 {
                return Ok(size_bytes);
            }
        }
        Ok(0)
    }
}
