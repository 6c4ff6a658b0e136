//! LZ4 as Kafka uses it: the data is exactly one LZ4 frame. Source: the LZ4 frame format description, version 1.6.
//!
//! The frame is parsed here, and `lz4_flex` decompresses only its blocks. The library's frame decoder zeroes the largest
//! block that the header allows, up to 4 MiB for a batch of any size. It also accepts frames that Kafka's clients cannot
//! read: frames without an end mark, with empty blocks, or with blocks that depend on each other.

use super::blocks::{BlockBuffer, Blocks, KEPT_BYTES_MAX};
use super::invalid;
use lz4_flex::block::{DecompressError, decompress_into};
use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};
use std::hash::Hasher;
use std::io::{self, Write};
use twox_hash::XxHash32;

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
/// The two bits of the version, and a reserved bit.
const FLAGS_OF_VERSION: u8 = 0b1100_0010;
const VERSION_1: u8 = 1 << 6;
const FLAG_INDEPENDENT_BLOCKS: u8 = 1 << 5;
const FLAG_BLOCK_CHECKSUM: u8 = 1 << 4;
const FLAG_CONTENT_SIZE: u8 = 1 << 3;
const FLAG_CONTENT_CHECKSUM: u8 = 1 << 2;
const FLAG_DICTIONARY: u8 = 1;
/// The bit in the length field of a block which means that the block is not compressed.
const BLOCK_STORED: u32 = 1 << 31;
/// A block does not state its decompressed size. The first attempt has room for this ratio, within the kept buffer.
const USUAL_RATIO_MAX: usize = 16;
/// Each further attempt has this many times the room.
const GROWTH_FACTOR: usize = 4;

pub(super) fn compress(data: &[u8]) -> io::Result<Vec<u8>> {
    let info = FrameInfo::new().block_mode(BlockMode::Independent);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(data)?;
    Ok(encoder.finish()?)
}

pub(super) struct Reader<'a> {
    header: Header,
    /// The blocks that are not decompressed yet.
    parser: FrameParser<'a>,
    content_bytes: u64,
    /// The checksum of the content so far, and the expected one.
    checksum: Option<(XxHash32, u32)>,
}

impl<'a> Reader<'a> {
    /// Checks that the data is exactly one frame, with header, blocks, end mark and checksum.
    pub(super) fn new(data: &'a [u8]) -> io::Result<Reader<'a>> {
        let mut parser = FrameParser(data);
        let header = parser.header()?;

        let mut rest = parser;
        while rest.block(&header)?.is_some() {}
        let checksum = rest.checksum_if(header.has(FLAG_CONTENT_CHECKSUM))?;
        if !rest.0.is_empty() {
            return Err(invalid("there are bytes after the lz4 frame"));
        }

        let checksum = checksum.map(|expected| (XxHash32::with_seed(0), expected));
        Ok(Reader { header, parser, content_bytes: 0, checksum })
    }

    fn check_content(&self) -> io::Result<()> {
        if self.header.content_bytes.is_some_and(|expected| expected != self.content_bytes) {
            return Err(invalid("the lz4 frame does not have the size that its header states"));
        }
        if self.checksum.as_ref().is_some_and(|(hasher, expected)| hasher.finish_32() != *expected) {
            return Err(invalid("the checksum of the lz4 frame is wrong"));
        }
        Ok(())
    }
}

impl Blocks for Reader<'_> {
    /// The parser stays before the end mark or a bad block, so a repeated call ends alike.
    fn next_into(&mut self, buffer: &mut BlockBuffer) -> io::Result<usize> {
        let mut parser = self.parser;
        let Some(block) = parser.block(&self.header)? else { return self.check_content().map(|()| 0) };
        let size_bytes = block.decompress(buffer, self.header.block_bytes_max)?;

        self.content_bytes += size_bytes as u64;
        if let Some((hasher, _)) = &mut self.checksum {
            hasher.write(&buffer.bytes[..size_bytes]);
        }
        self.parser = parser;
        Ok(size_bytes)
    }
}

struct Header {
    flags: u8,
    block_bytes_max: usize,
    content_bytes: Option<u64>,
}

impl Header {
    fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

struct Block<'a> {
    data: &'a [u8],
    is_stored: bool,
    checksum: Option<u32>,
}

impl Block<'_> {
    /// Returns the decompressed size, which is at least 1.
    fn decompress(&self, buffer: &mut BlockBuffer, bytes_max: usize) -> io::Result<usize> {
        if self.checksum.is_some_and(|expected| XxHash32::oneshot(0, self.data) != expected) {
            return Err(invalid("the checksum of an lz4 block is wrong"));
        }
        if self.is_stored {
            buffer.room(self.data.len()).copy_from_slice(self.data);
            return Ok(self.data.len());
        }

        let usual_bytes = (USUAL_RATIO_MAX * self.data.len()).next_power_of_two().min(KEPT_BYTES_MAX);
        let mut room_bytes = usual_bytes.max(buffer.bytes.len()).max(self.data.len());
        loop {
            match decompress_into(self.data, buffer.room(room_bytes.min(bytes_max))) {
                Ok(0) => return Err(invalid("an lz4 block is empty")),
                Ok(size_bytes) => return Ok(size_bytes),
                Err(DecompressError::OutputTooSmall { .. }) if room_bytes < bytes_max => {
                    room_bytes *= GROWTH_FACTOR;
                }
                Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
            }
        }
    }
}

/// The bytes of a frame that are not parsed yet.
#[derive(Clone, Copy)]
struct FrameParser<'a>(&'a [u8]);

impl<'a> FrameParser<'a> {
    fn header(&mut self) -> io::Result<Header> {
        if self.array()? != MAGIC {
            return Err(invalid("the data is not an lz4 frame"));
        }
        let descriptor = self.0;
        let [flags, block_size] = self.array()?;
        if flags & FLAG_INDEPENDENT_BLOCKS == 0 {
            return Err(invalid("the blocks of the lz4 frame depend on each other"));
        }
        if flags & FLAG_DICTIONARY != 0 {
            return Err(invalid("the lz4 frame needs a dictionary"));
        }
        if flags & FLAGS_OF_VERSION != VERSION_1 {
            return Err(invalid("the lz4 frame has an unknown version"));
        }
        let block_bytes_max = match block_size {
            0x40 => 64 << 10,
            0x50 => 256 << 10,
            0x60 => 1 << 20,
            0x70 => 4 << 20,
            _ => return Err(invalid("the lz4 frame has an unknown block size")),
        };
        let has_size = flags & FLAG_CONTENT_SIZE != 0;
        let content_bytes = if has_size { Some(u64::from_le_bytes(self.array()?)) } else { None };

        let descriptor = &descriptor[..descriptor.len() - self.0.len()];
        let [_, checksum, _, _] = XxHash32::oneshot(0, descriptor).to_le_bytes();
        if self.array()? != [checksum] {
            return Err(invalid("the checksum of the lz4 header is wrong"));
        }
        Ok(Header { flags, block_bytes_max, content_bytes })
    }

    /// The next block; `None` for the end mark.
    fn block(&mut self, header: &Header) -> io::Result<Option<Block<'a>>> {
        let field = u32::from_le_bytes(self.array()?);
        if field == 0 {
            return Ok(None);
        }
        let data = self.take((field & !BLOCK_STORED) as usize)?;
        if data.is_empty() {
            return Err(invalid("an lz4 block is empty"));
        }
        if data.len() > header.block_bytes_max {
            return Err(invalid("an lz4 block is larger than its frame allows"));
        }
        let checksum = self.checksum_if(header.has(FLAG_BLOCK_CHECKSUM))?;
        Ok(Some(Block { data, is_stored: field & BLOCK_STORED != 0, checksum }))
    }

    fn checksum_if(&mut self, is_present: bool) -> io::Result<Option<u32>> {
        Ok(if is_present { Some(u32::from_le_bytes(self.array()?)) } else { None })
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    fn take(&mut self, bytes: usize) -> io::Result<&'a [u8]> {
        self.0.split_off(..bytes).ok_or_else(|| invalid("the lz4 frame is not complete"))
    }
}
