//! The format of an object. All integers are big endian.
//!
//! ```text
//! object  = block* index trailer
//! block   = frame+
//! frame   = appended_at_ms i64, is_aborted u8, batch
//! index   = Protobuf: the offsets of the object, and the end, size and CRC-32 of each block
//! trailer = size of the index u32, version u32, CRC-32 of the index and these two u32, "mqob"
//! ```

use crate::{Archive, ArchiveError};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use mq_engine::archive::{Object, ObjectName, Upload};
use mq_log::{Disk, ReadError, Reader};
use mq_types::batch::{Batch, next_batch};
use mq_types::{Offset, QuorumId, Term};
use prost::Message;

const VERSION: u32 = 1;
const MAGIC: &[u8; 4] = b"mqob";
const TRAILER_BYTES: usize = 16;
const FRAME_HEADER_BYTES: usize = 9;

/// A block, which is what readers download, is full at this size or at a quarter of its object.
const BLOCK_BYTES_MAX: u64 = 4 << 20;

/// How much of the log is read at once, in bytes. The disk holds up a sync for as long as that takes.
const READ_BYTES_MAX: usize = 512 << 10;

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

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Index {
    /// Without the name and the sizes, so that a copy under another name is the same bytes.
    #[prost(message, required, tag = "1")]
    object: Object,
    #[prost(message, repeated, tag = "2")]
    pub(crate) blocks: Vec<Block>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Block {
    #[prost(uint64, tag = "1")]
    pub(crate) position: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) size_bytes: u32,
    #[prost(fixed32, tag = "3")]
    checksum: u32,
    #[prost(uint64, tag = "4")]
    pub(crate) end_offset: u64,
    /// Of this block and those before it.
    #[prost(int64, tag = "5")]
    pub(crate) latest_appended_at_ms: i64,
}

/// An object in memory.
pub struct Built {
    /// The object as it will be listed.
    pub object: Object,
    parts: Vec<Bytes>,
}

/// Reads an object's batches from a log, and verifies their checksums.
///
/// # Errors
/// The log cannot be read. Within that: the replica does not know how a transaction has ended.
pub fn build<D: Disk>(reader: &Reader<D>, upload: &Upload) -> Result<Result<Built, ArchiveError>, ReadError> {
    let (start, block_bytes) =
        (upload.offsets.start.0, (upload.size_bytes_max / 4).clamp(1, BLOCK_BYTES_MAX) as usize);
    let mut object =
        Object { base_offset: start, end_offset: start, is_final: upload.is_final, ..Object::default() };
    let (mut blocks, mut parts, mut position) = (Vec::new(), Vec::new(), 0);
    while object.end_offset < upload.offsets.end.0 && position < upload.size_bytes_max {
        let mut block = BytesMut::new();
        while object.end_offset < upload.offsets.end.0 && block.len() < block_bytes {
            let from = Offset(object.end_offset);
            let read =
                reader.read(from, upload.offsets.end, READ_BYTES_MAX.min(block_bytes - block.len()))?;
            if read.next_offset <= from {
                return Ok(Err(ArchiveError::Unavailable(format!("the log ends at offset {from}"))));
            }
            if block.is_empty() && read.next_offset < upload.offsets.end {
                block.reserve(block_bytes + block_bytes / 4);
            }
            for (batch, appended_at_ms) in read.batches.iter().zip(read.appended_at_ms) {
                let Some(is_aborted) = upload.outcomes.is_aborted(batch) else {
                    let end = upload.outcomes.unknown.end;
                    let what = format!(
                        "corruption has hidden how transactions have ended; delete the records below offset {end}"
                    );
                    return Ok(Err(ArchiveError::Damaged(what)));
                };
                block.put_i64(appended_at_ms);
                block.put_u8((is_aborted && !mq_types::planted!("aborted_batch_not_flagged")).into());
                batch.write_to(&mut block);
                add_times(&mut object, batch, appended_at_ms);
            }
            object.end_offset = read.next_offset.0;
        }
        if !block.is_empty() {
            let Object { end_offset, latest_appended_at_ms, .. } = object;
            let (size_bytes, checksum) = (block.len() as u32, crc32fast::hash(&block));
            blocks.push(Block { position, size_bytes, checksum, end_offset, latest_appended_at_ms });
            position += block.len() as u64;
            parts.push(block.freeze());
        }
    }
    let index = Index { object, blocks }.with_trailer();
    let (size_bytes, index_bytes) = (position + index.len() as u64, index.len() as u32);
    parts.push(index);
    Ok(Ok(Built { object: Object { name: upload.name, size_bytes, index_bytes, ..object }, parts }))
}

fn add_times(object: &mut Object, batch: &Batch, appended_at_ms: i64) {
    if object.first_appended_at_ms == 0 {
        object.first_appended_at_ms = appended_at_ms;
        object.first_epoch = batch.leader_epoch().cast_unsigned();
    }
    object.latest_appended_at_ms = object.latest_appended_at_ms.max(appended_at_ms);
    // Some producers leave the field at -1.
    let highest_ms = Some(batch.max_timestamp_ms()).filter(|ms| *ms >= 0).unwrap_or(i64::MAX);
    object.highest_timestamp_ms = object.highest_timestamp_ms.max(highest_ms);
}

impl Index {
    fn with_trailer(&self) -> Bytes {
        let mut bytes = self.encode_to_vec();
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
        let (version, checksum) = (fields.get_u32(), fields.get_u32());
        if fields != MAGIC || checksum != crc32fast::hash(&bytes[..index.len() + 8]) {
            return Err(corrupt());
        }
        if version != VERSION {
            return Err(ArchiveError::newer_format(key, version, VERSION));
        }
        Index::decode(index).map_err(|_| corrupt())
    }

    /// The same as [`Index::open`], and refuses the index of another object than the listed one.
    pub(crate) fn of(listed: &Object, bytes: &[u8], key: &str) -> Result<Index, ArchiveError> {
        let index = Index::open(bytes, key)?;
        let Object { name, size_bytes, index_bytes, end_offset, reached_ms, .. } = *listed;
        let is_listed = Object { name, size_bytes, index_bytes, end_offset, reached_ms, ..index.object }
            == *listed
            && end_offset <= index.object.end_offset;
        is_listed.then_some(index).ok_or_else(|| ArchiveError::corrupt(key))
    }
}

impl Block {
    pub(crate) fn bytes(&self) -> std::ops::Range<u64> {
        self.position..self.position.saturating_add(self.size_bytes.into())
    }

    fn check(&self, bytes: &[u8], key: &str) -> Result<(), ArchiveError> {
        let is_intact = bytes.len() == self.size_bytes as usize && crc32fast::hash(bytes) == self.checksum;
        (is_intact || mq_types::planted!("block_not_verified"))
            .then_some(())
            .ok_or_else(|| ArchiveError::corrupt(key))
    }

    /// The frames of this block, as far as the object is listed.
    pub(crate) fn frames(
        &self,
        listed: &Object,
        mut bytes: Bytes,
        key: &str,
    ) -> Result<Vec<Frame>, ArchiveError> {
        self.check(&bytes, key)?;
        let mut frames = Vec::new();
        while bytes.len() >= FRAME_HEADER_BYTES {
            let (appended_at_ms, is_aborted) = (bytes.get_i64(), bytes.get_u8() != 0);
            let mut batch =
                next_batch(&mut bytes).ok().flatten().ok_or_else(|| ArchiveError::corrupt(key))?;
            // Kafka's clients ignore a leader whose epoch is below that of a batch which they have read.
            if listed.name.term == ObjectName::RESTORED_TERM {
                batch.stamp(batch.base_offset(), Term(ObjectName::RESTORED_TERM));
            }
            frames.extend((batch.end_offset().0 <= listed.end_offset).then_some(Frame {
                batch,
                appended_at_ms,
                is_aborted,
            }));
        }
        Ok(frames)
    }
}

pub(crate) fn index_range(object: &Object) -> std::ops::Range<u64> {
    object.size_bytes.saturating_sub(object.index_bytes.into())..object.size_bytes
}

/// Objects.
impl Archive {
    /// Writes an object, and makes sure that the right store has all of it.
    ///
    /// # Errors
    /// The object must not be listed.
    pub async fn upload(
        &self,
        quorum: QuorumId,
        Built { object, parts }: Built,
    ) -> Result<Object, ArchiveError> {
        self.store.put(&self.object_key(quorum, object.name), parts).await?;
        if !mq_types::planted!("upload_not_read_back") {
            futures::future::try_join(self.index(quorum, &object), self.check_identity()).await?;
        }
        Ok(object)
    }

    pub(crate) async fn index(&self, quorum: QuorumId, object: &Object) -> Result<Index, ArchiveError> {
        let key = self.object_key(quorum, object.name);
        Index::of(object, &self.store.get(&key, Some(index_range(object))).await?, &key)
    }

    /// Begins to download a block.
    pub(crate) fn block(
        &self,
        quorum: QuorumId,
        object: Object,
        block: Block,
    ) -> impl Future<Output = Result<Vec<Frame>, ArchiveError>> + use<> {
        let key = self.object_key(quorum, object.name);
        let bytes = self.store.get(&key, Some(block.bytes()));
        async move { block.frames(&object, bytes.await?, &key) }
    }

    /// Downloads a whole object, and verifies it.
    pub(crate) async fn download(&self, quorum: QuorumId, object: Object) -> Result<Built, ArchiveError> {
        let key = self.object_key(quorum, object.name);
        let bytes = self.store.get(&key, Some(0..object.size_bytes)).await?;
        let part = |range: std::ops::Range<u64>| {
            bytes.get(range.start as usize..range.end as usize).unwrap_or_default()
        };
        for block in Index::of(&object, part(index_range(&object)), &key)?.blocks {
            block.check(part(block.bytes()), &key)?;
        }
        Ok(Built { object, parts: vec![bytes] })
    }

    /// What an object that no list has says of itself.
    pub(crate) async fn describe(
        &self,
        quorum: QuorumId,
        name: ObjectName,
        size_bytes: u64,
    ) -> Result<Object, ArchiveError> {
        let key = self.object_key(quorum, name);
        let last =
            |count: u32| self.store.get(&key, Some(size_bytes.saturating_sub(count.into())..size_bytes));
        let encoded_bytes =
            last(TRAILER_BYTES as u32).await?.try_get_u32().map_err(|_| ArchiveError::corrupt(&key))?;
        let index_bytes = encoded_bytes.saturating_add(TRAILER_BYTES as u32);
        Ok(Object { name, size_bytes, index_bytes, ..Index::open(&last(index_bytes).await?, &key)?.object })
    }
}
