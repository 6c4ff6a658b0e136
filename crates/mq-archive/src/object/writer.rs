//! Makes objects.

use super::{Block, Frame, Index};
use crate::ArchiveError;
use bytes::{BufMut, Bytes, BytesMut};
use mq_log::{Disk, ReadError, Reader};
use mq_model::archive::{Object, ObjectName, Upload};
use mq_types::{Offset, planted};

/// A block, which is what readers download, is full at this size or at a quarter of its object.
const BLOCK_BYTES_MAX: u64 = 4 << 20;

/// How much of the log is read at once, in bytes. The disk holds up a sync for as long as that takes.
const READ_BYTES_MAX: usize = 512 << 10;

/// An object in memory.
pub struct Built {
    /// The object as it will be listed.
    pub object: Object,
    /// The blocks and then the index, or all of them in one part.
    pub parts: Vec<Bytes>,
}

/// Joins frames into blocks, and blocks into an object.
pub struct ObjectWriter {
    index: Index,
    parts: Vec<Bytes>,
    /// The size of the finished blocks, in bytes.
    position: u64,
    block: BytesMut,
}

impl ObjectWriter {
    /// Begins an object that covers the offsets from this one on.
    pub fn new(base_offset: Offset, is_final: bool) -> ObjectWriter {
        let Offset(base_offset) = base_offset;
        ObjectWriter::like(Object { base_offset, end_offset: base_offset, is_final, ..Object::default() })
    }

    /// Begins an object with the offsets and the times of another one.
    pub(super) fn like(listed: Object) -> ObjectWriter {
        let object = Object {
            name: ObjectName::default(),
            size_bytes: 0,
            index_bytes: 0,
            reached_ms: 0,
            pack: None,
            pack_position: 0,
            ..listed
        };
        let index = Index { object, blocks: Vec::new() };
        ObjectWriter { index, parts: Vec::new(), position: 0, block: BytesMut::new() }
    }

    /// Adds a frame to the open block.
    pub fn push(&mut self, Frame { batch, appended_at_ms, is_aborted }: &Frame) {
        self.block.put_i64(*appended_at_ms);
        self.block.put_u8((*is_aborted).into());
        batch.write_to(&mut self.block);

        let object = &mut self.index.object;
        if object.first_appended_at_ms == 0 {
            object.first_appended_at_ms = *appended_at_ms;
            object.first_epoch = batch.leader_epoch().cast_unsigned();
        }
        object.latest_appended_at_ms = object.latest_appended_at_ms.max(*appended_at_ms);
        // Some producers leave the field at -1.
        let highest_ms = if batch.max_timestamp_ms() < 0 { i64::MAX } else { batch.max_timestamp_ms() };
        object.highest_timestamp_ms = object.highest_timestamp_ms.max(highest_ms);
    }

    /// Ends the open block. The object now covers the offsets below `end`, also if that block is empty.
    pub fn end_block(&mut self, end: Offset) {
        self.index.object.end_offset = end.0;
        let bytes = std::mem::take(&mut self.block).freeze();
        if bytes.is_empty() {
            return;
        }
        let block = Block {
            position: 0,
            size_bytes: bytes.len() as u32,
            checksum: crc32fast::hash(&bytes),
            end_offset: end.0,
            latest_appended_at_ms: self.index.object.latest_appended_at_ms,
        };
        self.add_block(block, bytes);
    }

    /// Adds a whole block, wherever it has been in another object.
    pub(super) fn add_block(&mut self, block: Block, bytes: Bytes) {
        self.index.blocks.push(Block { position: self.position, ..block });
        self.position += bytes.len() as u64;
        self.parts.push(bytes);
    }

    /// Adds the index.
    pub fn finish(mut self, name: ObjectName) -> Built {
        assert!(self.block.is_empty(), "the last block has not been ended");
        let index = self.index.with_trailer();
        let size_bytes = self.position + index.len() as u64;
        let object = Object { name, size_bytes, index_bytes: index.len() as u32, ..self.index.object };
        self.parts.push(index);
        Built { object, parts: self.parts }
    }
}

/// Reads an object's batches from a log, and verifies their checksums.
///
/// # Errors
/// The log cannot be read. Within that: the log ends early, or the replica does not know how a transaction has ended.
pub fn build<D: Disk>(reader: &Reader<D>, upload: &Upload) -> Result<Result<Built, ArchiveError>, ReadError> {
    let block_bytes = (upload.size_bytes_max / 4).clamp(1, BLOCK_BYTES_MAX) as usize;
    let end = upload.offsets.end;
    let mut next = upload.offsets.start.max(upload.log_start);
    let mut writer = ObjectWriter::new(upload.offsets.start, upload.is_final);

    while next < end && writer.position < upload.size_bytes_max {
        let read = reader.read(next, end, READ_BYTES_MAX.min(block_bytes - writer.block.len()))?;
        if read.next_offset <= next {
            return Ok(Err(ArchiveError::LogUnreadable { cause: format!("it ends at offset {next}") }));
        }
        next = read.next_offset;
        if writer.block.is_empty() && next < end {
            writer.block.reserve(block_bytes + block_bytes / 4);
        }

        for (batch, appended_at_ms) in read.batches.into_iter().zip(read.appended_at_ms) {
            let Some(is_aborted) = upload.outcomes.is_aborted(&batch) else {
                return Ok(Err(ArchiveError::OutcomesUnknown { end: upload.outcomes.unknown.end }));
            };
            let is_aborted = is_aborted && !planted!("aborted_batch_not_flagged");
            writer.push(&Frame { batch, appended_at_ms, is_aborted });
        }
        if writer.block.len() >= block_bytes || next >= end {
            writer.end_block(next);
        }
    }
    Ok(Ok(writer.finish(upload.name)))
}
