//! Compression and decompression of record batches.
//!
//! A client may send a small batch that decompresses to a huge one. So decompression is a stream with a cap, and its
//! memory depends on the cap and on constants of the codecs, never on sizes that the data claims. Its time
//! follows the actual bytes too, although clients declare blocks and windows of several MiB for a single record.

use blocks::{BlockBuffer, Blocks, Streamed};
use std::{
    fmt,
    io::{self, BufRead, Read, Write},
    ops::Range,
    str::FromStr,
};

mod blocks;
mod lz4;
mod snappy;
pub(crate) mod zstandard;

/// The compression of the records in a batch. The numbers are those in Kafka's batch attributes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Compression {
    /// No compression.
    #[default]
    None = 0,
    /// RFC 1952.
    Gzip = 1,
    /// Raw snappy, as librdkafka and franz-go write it. The framing of java-snappy ("xerial") can be read too.
    Snappy = 2,
    /// One LZ4 frame.
    Lz4 = 3,
    /// RFC 8878.
    Zstd = 4,
}

/// There is no codec with this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no compression {name:?}; choose none, gzip, snappy, lz4 or zstd")]
pub struct UnknownCompressionName {
    /// The unknown name.
    pub name: String,
}

/// The data decompresses to more than the cap. [`Compression::decompress`] returns this inside of an `io::Error`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the data decompresses to more than the {cap_bytes} bytes allowed")]
pub struct CapExceeded {
    /// The cap, in bytes.
    pub cap_bytes: u64,
}

impl Compression {
    /// All codecs, by number.
    pub const ALL: [Compression; 5] =
        [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    /// The codec with this number; `None` if there is none.
    pub fn from_number(number: u8) -> Option<Compression> {
        Compression::ALL.get(usize::from(number)).copied()
    }

    /// The number in the attributes of a batch.
    pub fn number(self) -> u8 {
        self as u8
    }

    /// The name, as in Kafka's `compression.type`.
    pub fn name(self) -> &'static str {
        match self {
            Compression::None => "none",
            Compression::Gzip => "gzip",
            Compression::Snappy => "snappy",
            Compression::Lz4 => "lz4",
            Compression::Zstd => "zstd",
        }
    }

    /// Compresses `data` at the codec's default level.
    ///
    /// # Errors
    /// The data is too large for the codec: snappy has a limit of 4 GiB.
    pub fn compress(self, data: &[u8]) -> io::Result<Vec<u8>> {
        match self {
            Compression::None => Ok(data.to_vec()),
            Compression::Gzip => {
                let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
                encoder.write_all(data)?;
                encoder.finish()
            }
            Compression::Snappy => Ok(snap::raw::Encoder::new().compress_vec(data)?),
            Compression::Lz4 => lz4::compress(data),
            Compression::Zstd => zstandard::compress(data),
        }
    }

    /// Returns a reader of the decompressed data. `data` must be complete, and nothing may follow it.
    ///
    /// # Errors
    /// This call or a later `read` fails if the data is not valid for this codec, or decompresses to more than
    /// `cap_bytes` (the error then contains [`CapExceeded`]).
    pub fn decompress(self, data: &[u8], cap_bytes: u64) -> io::Result<Decompressor<'_>> {
        let mut buffer = BlockBuffer::take();
        let blocks: Box<dyn Blocks + '_> = match self {
            Compression::None => Box::new(Streamed(data)),
            Compression::Gzip => Box::new(Streamed(flate2::bufread::MultiGzDecoder::new(data))),
            Compression::Snappy => Box::new(snappy::Reader::new(data, cap_bytes)),
            Compression::Lz4 => Box::new(lz4::Reader::new(data)?),
            Compression::Zstd => zstandard::blocks(data, cap_bytes, &mut buffer)?,
        };
        Ok(Decompressor { blocks, buffer, unread: 0..0, cap_bytes, decoded_bytes: 0 })
    }

    /// Whether the data is zstd with a window that is too large to be streamed, as the levels above 19 write it.
    pub(crate) fn has_large_window(self, data: &[u8]) -> bool {
        self == Compression::Zstd && zstandard::has_large_window(data)
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Compression {
    type Err = UnknownCompressionName;

    fn from_str(name: &str) -> Result<Compression, UnknownCompressionName> {
        Compression::ALL
            .into_iter()
            .find(|codec| codec.name() == name)
            .ok_or_else(|| UnknownCompressionName { name: name.to_owned() })
    }
}

/// Decompresses data while it is read, up to a cap. See [`Compression::decompress`].
pub struct Decompressor<'a> {
    blocks: Box<dyn Blocks + 'a>,
    buffer: BlockBuffer,
    /// The rest of the present block, as positions in `buffer`.
    unread: Range<usize>,
    cap_bytes: u64,
    /// The size of all blocks so far, including bytes beyond the cap, which are never returned.
    decoded_bytes: u64,
}

impl Decompressor<'_> {
    fn advance(&mut self) -> io::Result<()> {
        if let Some(left_bytes) = self.cap_bytes.checked_sub(self.decoded_bytes) {
            let size_bytes = self.blocks.next_into(&mut self.buffer)? as u64;
            self.decoded_bytes += size_bytes;
            self.unread = 0..size_bytes.min(left_bytes) as usize;
        }
        if self.unread.is_empty() && self.decoded_bytes > self.cap_bytes {
            return Err(cap_exceeded(self.cap_bytes));
        }
        Ok(())
    }
}

impl fmt::Debug for Decompressor<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor")
            .field("cap_bytes", &self.cap_bytes)
            .field("decoded_bytes", &self.decoded_bytes)
            .finish_non_exhaustive()
    }
}

impl BufRead for Decompressor<'_> {
    #[inline]
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.unread.is_empty() {
            self.advance()?;
        }
        Ok(&self.buffer.bytes[self.unread.clone()])
    }

    #[inline]
    fn consume(&mut self, size_bytes: usize) {
        self.unread.start += size_bytes.min(self.unread.len());
    }
}

impl Read for Decompressor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let size_bytes = self.fill_buf()?.read(buffer)?;
        self.consume(size_bytes);
        Ok(size_bytes)
    }

    /// The default method would zero the output first, and double it many times for a single block.
    fn read_to_end(&mut self, output: &mut Vec<u8>) -> io::Result<usize> {
        let before_bytes = output.len();
        while let block @ [_, ..] = self.fill_buf()? {
            output.extend_from_slice(block);
            self.unread = 0..0;
        }
        Ok(output.len() - before_bytes)
    }
}

/// [`CapExceeded`] as an `io::Error`.
fn cap_exceeded(cap_bytes: u64) -> io::Error {
    io::Error::other(CapExceeded { cap_bytes })
}

/// The error for data that is not valid for its codec.
fn invalid(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
