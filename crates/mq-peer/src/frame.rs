//! Frames: the unit in which brokers send. A frame is a protobuf message, its *head*, followed by record batches.
//!
//! ```text
//! little endian
//!  0 size of the head u32     4 size of all batches u32     8 crc32 of the head and of each batch's first 21 bytes
//! 12 crc32 of bytes 0..12    16 the head, then the batches as they are stored
//! ```
//!
//! The rest of a batch is covered by its own CRC-32C, which the receiver checks. A follower writes a batch without
//! looking at it again, so it would otherwise acknowledge a bit that has flipped on the way or in the leader's memory.

use bytes::{Bytes, BytesMut};
use mq_types::Batch;
use mq_types::batch::next_batch;

/// The size of a frame's header.
pub const HEADER_BYTES: usize = 16;
/// The largest frame: it holds the largest batch that any configuration allows. The limit does not depend on the
/// receiver's configuration, or a follower could refuse for ever what its leader has accepted.
pub const FRAME_BYTES_MAX: usize = (1 << 30) + (16 << 20);
/// The largest frame of a handshake, whose sender is still a stranger.
pub const HANDSHAKE_BYTES_MAX: usize = 128 << 10;
/// Smaller batches are copied: by the sender to save parts, and by the receiver so that a few records do not keep the
/// buffer of a whole frame in memory.
const SHARED_BYTES_MIN: usize = 16 << 10;

/// Why bytes from a peer are refused. Nothing more can be read from their connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes were damaged, or were never a frame.
    #[error("the checksum of {0} does not match")]
    Checksum(&'static str),
    /// The header announces more than is allowed.
    #[error("a frame has {size_bytes} bytes; at most {bytes_max} are allowed")]
    TooLarge {
        /// The size without the header.
        size_bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// The head is not the message that it should be.
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
    /// A part is missing, or has a value that it cannot have.
    #[error("{0} is missing or not valid")]
    Invalid(&'static str),
}

/// One frame.
#[derive(Clone, Debug, PartialEq)]
pub struct Frame<Head> {
    /// A message of [`crate::wire`].
    pub head: Head,
    /// The batches that the head speaks of.
    pub batches: Vec<Batch>,
}

/// The header of a frame, checked.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    head_bytes: usize,
    batch_bytes: usize,
    checksum: u32,
}

impl Header {
    /// Reads a header.
    ///
    /// # Errors
    /// The bytes are no header, or announce a body of more than `bytes_max`.
    pub fn decode(bytes: &[u8; HEADER_BYTES], bytes_max: usize) -> Result<Header, DecodeError> {
        let number = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().expect("4 bytes"));
        if number(12) != crc32fast::hash(&bytes[..12]) {
            return Err(DecodeError::Checksum("a frame's header"));
        }
        let header =
            Header { head_bytes: number(0) as usize, batch_bytes: number(4) as usize, checksum: number(8) };
        match header.body_bytes() {
            size_bytes if size_bytes > bytes_max => Err(DecodeError::TooLarge { size_bytes, bytes_max }),
            _ => Ok(header),
        }
    }

    /// How many bytes of the frame follow the header.
    pub fn body_bytes(self) -> usize {
        self.head_bytes + self.batch_bytes
    }

    fn encode(self) -> [u8; HEADER_BYTES] {
        assert!(self.body_bytes() <= FRAME_BYTES_MAX, "a frame of {} bytes", self.body_bytes());
        let mut bytes = [0; HEADER_BYTES];
        bytes[..4].copy_from_slice(&(self.head_bytes as u32).to_le_bytes());
        bytes[4..8].copy_from_slice(&(self.batch_bytes as u32).to_le_bytes());
        bytes[8..12].copy_from_slice(&self.checksum.to_le_bytes());
        let checksum = crc32fast::hash(&bytes[..12]);
        bytes[12..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }
}

impl<Head: prost::Message + Default> Frame<Head> {
    /// A frame without batches.
    pub fn new(head: Head) -> Frame<Head> {
        Frame { head, batches: Vec::new() }
    }

    /// The bytes to send, in parts, none of them empty. Large batches are shared, not copied.
    pub fn encode(&self) -> Vec<Bytes> {
        let head = self.head.encode_to_vec();
        let batch_bytes = self.batches.iter().map(Batch::len_bytes).sum();
        let header = Header { head_bytes: head.len(), batch_bytes, checksum: checksum(&head, &self.batches) };
        let mut copied =
            BytesMut::with_capacity(HEADER_BYTES + head.len() + batch_bytes.min(SHARED_BYTES_MIN));
        copied.extend_from_slice(&header.encode());
        copied.extend_from_slice(&head);
        let mut parts = Vec::new();
        for batch in &self.batches {
            if batch.len_bytes() < SHARED_BYTES_MIN {
                batch.write_to(&mut copied);
            } else {
                copied.extend_from_slice(batch.prefix());
                parts.extend([copied.split().freeze(), batch.rest().clone()]);
            }
        }
        parts.extend((!copied.is_empty()).then(|| copied.freeze()));
        parts
    }

    /// Reads the body that follows `header`, and checks all checksums.
    ///
    /// # Errors
    /// The frame is damaged, or its head is another message.
    pub fn decode(header: Header, mut body: Bytes) -> Result<Frame<Head>, DecodeError> {
        if body.len() != header.body_bytes() {
            return Err(DecodeError::Invalid("the end of a frame"));
        }
        let head = body.split_to(header.head_bytes);
        let mut batches = Vec::new();
        while let Some(batch) = next_batch(&mut body).map_err(|_| DecodeError::Invalid("a batch's header"))? {
            if !batch.checksum_matches() && !mq_types::planted!("peer_batch_not_checked") {
                return Err(DecodeError::Checksum("a batch"));
            }
            batches.push(match batch.len_bytes() < SHARED_BYTES_MIN.min(header.body_bytes() / 2) {
                true => Batch::decode(batch.to_bytes()).expect("a copy of a batch is a batch"),
                false => batch,
            });
        }
        if checksum(&head, &batches) != header.checksum {
            return Err(DecodeError::Checksum("a frame"));
        }
        Ok(Frame { head: Head::decode(head)?, batches })
    }

    /// Reads bytes that are exactly one frame, with its header.
    ///
    /// # Errors
    /// As for [`Header::decode`] and [`Frame::decode`].
    pub fn decode_whole(bytes: &Bytes) -> Result<Frame<Head>, DecodeError> {
        let header = bytes.first_chunk().ok_or(DecodeError::Invalid("a frame's header"))?;
        Frame::decode(Header::decode(header, FRAME_BYTES_MAX)?, bytes.slice(HEADER_BYTES..))
    }
}

fn checksum(head: &[u8], batches: &[Batch]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(head);
    batches.iter().for_each(|batch| hasher.update(batch.prefix()));
    hasher.finalize()
}
