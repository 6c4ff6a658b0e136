//! Compression and decompression of record batches.
//!
//! A client may send a small batch that decompresses to a huge one. So decompression is a stream with a cap, and its
//! memory depends on the cap and on constants of the codecs, never on sizes that the data claims.

use std::{
    fmt,
    io::{self, Read, Write},
    str::FromStr,
};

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
        let inner: Box<dyn Read + '_> = match self {
            Compression::None => Box::new(data),
            Compression::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(data)),
            Compression::Snappy => Box::new(snappy::Reader::new(data, cap_bytes)),
            Compression::Lz4 => Box::new(lz4::Reader::new(data)?),
            Compression::Zstd => zstandard::reader(data, cap_bytes)?,
        };
        Ok(Decompressor { inner, cap_bytes, left_bytes: cap_bytes })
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
    inner: Box<dyn Read + 'a>,
    cap_bytes: u64,
    left_bytes: u64,
}

impl fmt::Debug for Decompressor<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor")
            .field("cap_bytes", &self.cap_bytes)
            .field("left_bytes", &self.left_bytes)
            .finish_non_exhaustive()
    }
}

impl Read for Decompressor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // Try to read one byte more than the cap allows, to notice data that is longer.
        let wanted =
            buffer.len().min(usize::try_from(self.left_bytes.saturating_add(1)).unwrap_or(usize::MAX));
        let read = self.inner.read(&mut buffer[..wanted])?;
        match self.left_bytes.checked_sub(read as u64) {
            Some(left) => {
                self.left_bytes = left;
                Ok(read)
            }
            None => Err(cap_exceeded(self.cap_bytes)),
        }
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
