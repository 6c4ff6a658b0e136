//! The format of an object. All integers are big endian.
//!
//! ```text
//! object  = block* index trailer
//! block   = frame+
//! frame   = appended_at_ms i64, is_aborted u8, batch
//! index   = ObjectIndex (Protobuf): the offsets of the object, and the end, size and CRC-32 of each block
//! trailer = size of the index u32, version u32, CRC-32 of the index and these two u32, "mqob"
//! ```

mod pack;
mod packer;
mod presence;
mod transfer;
mod writer;

pub(crate) use mq_model::store::backup::Block;
pub use packer::{PackOrder, Packer};
pub use transfer::Inspected;
pub(crate) use transfer::despite_bad_downloads;
pub use writer::{Built, ObjectWriter, build};

use crate::ArchiveError;
use bytes::{Buf, BufMut, Bytes};
use mq_model::archive::{Object, ObjectName};
use mq_model::store::backup::ObjectIndex;
use mq_types::batch::{Batch, next_batch};
use mq_types::{Term, planted};
use prost::Message;
use std::ops::Range;

const VERSION: u32 = 1;
const MAGIC: &[u8; 4] = b"mqob";
const TRAILER_BYTES: usize = 16;
const FRAME_HEADER_BYTES: usize = 9;

/// An object up to this size may be packed, and a restore downloads it with one request. It is the size of a full block.
pub(crate) const SMALL_BYTES_MAX: u64 = 4 << 20;

/// A batch in an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The batch.
    pub batch: Batch,
    /// When the batch was appended, in ms since the Unix epoch.
    pub appended_at_ms: i64,
    /// Whether its transaction was aborted when the object was made.
    pub is_aborted: bool,
}

impl Frame {
    /// The term of the leader that has appended the batch.
    pub fn term(&self) -> Term {
        Term(self.batch.leader_epoch().cast_unsigned().into())
    }
}

/// The index of an object. See [`ObjectIndex`].
#[derive(Clone)]
pub(crate) struct Index {
    object: Object,
    pub(crate) blocks: Vec<Block>,
}

impl Index {
    fn with_trailer(&self) -> Bytes {
        let mut bytes = ObjectIndex { object: self.object, blocks: self.blocks.clone() }.encode_to_vec();
        bytes.put_u32(bytes.len() as u32);
        bytes.put_u32(VERSION);
        bytes.put_u32(crc32fast::hash(&bytes));
        bytes.put_slice(MAGIC);
        bytes.into()
    }

    /// Decodes an index with its trailer.
    fn open(bytes: &[u8], key: &str) -> Result<Index, ArchiveError> {
        let corrupt = || ArchiveError::corrupt(key);
        let (index, trailer) = bytes.split_last_chunk::<TRAILER_BYTES>().ok_or_else(corrupt)?;
        let mut fields = &trailer[4..];
        let version = fields.get_u32();
        let checksum = fields.get_u32();
        if fields != MAGIC || checksum != crc32fast::hash(&bytes[..index.len() + 8]) {
            return Err(corrupt());
        }
        if version != VERSION {
            return Err(ArchiveError::NewerFormat { key: key.to_owned(), found: version, known: VERSION });
        }
        let ObjectIndex { object, blocks } = ObjectIndex::decode(index).map_err(|_| corrupt())?;
        Ok(Index { object, blocks })
    }

    /// The same as [`Index::open`], and refuses the index of another object than the listed one.
    pub(crate) fn of(listed: &Object, bytes: &[u8], key: &str) -> Result<Index, ArchiveError> {
        let index = Index::open(bytes, key)?;

        // Only the list has these fields, and it may have shortened the object.
        let Object { name, size_bytes, index_bytes, end_offset, reached_ms, pack, pack_position, .. } =
            *listed;
        let described = Object {
            name,
            size_bytes,
            index_bytes,
            end_offset,
            reached_ms,
            pack,
            pack_position,
            ..index.object
        };
        if described != *listed || end_offset > index.object.end_offset {
            return Err(ArchiveError::corrupt(key));
        }
        Ok(index)
    }

    /// The blocks, each with the offsets that it stands for.
    pub(crate) fn spans(&self) -> impl Iterator<Item = (Range<u64>, Block)> {
        let ends = self.blocks.iter().map(|block| block.end_offset);
        let bases = std::iter::once(self.object.base_offset).chain(ends);
        bases.zip(&self.blocks).map(|(base, block)| (base..block.end_offset, *block))
    }
}

pub(crate) fn block_range(block: &Block) -> Range<u64> {
    block.position..block.position.saturating_add(block.size_bytes.into())
}

fn check_block(block: &Block, bytes: &[u8], key: &str) -> Result<(), ArchiveError> {
    let is_intact = bytes.len() == block.size_bytes as usize && crc32fast::hash(bytes) == block.checksum;
    if is_intact || planted!("block_not_verified") { Ok(()) } else { Err(ArchiveError::corrupt(key)) }
}

/// The frames of a block, as far as the object is listed.
pub(crate) fn block_frames(
    block: &Block,
    listed: &Object,
    mut bytes: Bytes,
    key: &str,
) -> Result<Vec<Frame>, ArchiveError> {
    check_block(block, &bytes, key)?;
    let mut frames = Vec::new();
    while bytes.len() >= FRAME_HEADER_BYTES {
        let appended_at_ms = bytes.get_i64();
        let is_aborted = bytes.get_u8() != 0;
        let Ok(Some(mut batch)) = next_batch(&mut bytes) else { return Err(ArchiveError::corrupt(key)) };

        // Kafka's clients ignore a leader whose epoch is below that of a batch which they have read.
        if listed.name.term == ObjectName::RESTORED_TERM {
            batch.stamp(batch.base_offset(), Term(ObjectName::RESTORED_TERM));
        }
        if batch.end_offset().0 <= listed.end_offset {
            frames.push(Frame { batch, appended_at_ms, is_aborted });
        }
    }
    Ok(frames)
}

/// A range of an object that was downloaded whole. It is empty if the download ends earlier, which no checksum accepts.
pub(crate) fn part_of(whole: &Bytes, range: Range<u64>) -> Bytes {
    let part = whole.get(range.start as usize..range.end as usize);
    part.map(|part| whole.slice_ref(part)).unwrap_or_default()
}

pub(crate) fn index_range(object: &Object) -> Range<u64> {
    object.size_bytes.saturating_sub(object.index_bytes.into())..object.size_bytes
}
