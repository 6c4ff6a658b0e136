//! The objects of an archive. Whatever a store returns, reading it never panics, and never goes back or beyond the list.
//!
//! The input is an object's index and its blocks. The checksums are set here, or hardly any input would get past them.

use bytes::{BufMut, Bytes};
use futures::{FutureExt, StreamExt};
use mq_archive::{Archive, Frame, MemStore, ObjectWriter, RemoteReader, Source, restored_frames};
use mq_model::api::Isolation;
use mq_model::archive::{ArchiveView, CutAt, ObjectId, ObjectName, SavedPartition};
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::{Compression, Offset, QuorumId, Term};
use std::sync::Arc;

const ID: ObjectId = ObjectId { quorum: QuorumId(1_024), name: ObjectName { term: 2, number: 0, salt: 0 } };
/// In the index, these bytes stand for the checksum of all blocks together.
const CHECKSUM: &[u8; 4] = b"CRC!";
const TRAILER_BYTES: usize = 16;

/// Checks one input: a byte with the size of the index, the index, and the blocks.
pub fn check(data: &[u8]) {
    let Some((&index_bytes, rest)) = data.split_first() else { return };
    let Some((index, blocks)) = rest.split_at_checked(index_bytes.into()) else { return };
    let mut index = replace(index, *CHECKSUM, crc32fast::hash(blocks).to_le_bytes());
    index.put_u32(index_bytes.into());
    index.put_u32(1);
    index.put_u32(crc32fast::hash(&index));
    index.put_slice(b"mqob");

    let archive = Archive { store: Arc::new(MemStore::default()), id: "a".to_owned() };
    let size_bytes = (blocks.len() + index.len()) as u64;
    drop(
        archive
            .store
            .put(&archive.object_key(ID.quorum, ID.name), vec![Bytes::copy_from_slice(blocks), index.into()]),
    );
    let Ok(object) = at_once(archive.describe(ID, size_bytes)) else { return };
    let offsets = object.offsets();

    let view = ArchiveView { finals: vec![object].into(), ..ArchiveView::default() };
    let source = Source { archive: &archive, quorum: ID.quorum, view: &view };
    let remote = RemoteReader::default();
    let mut next = offsets.start;
    while next < offsets.end
        && let Ok(read) = at_once(remote.read(source, next..offsets.end, 1, Isolation::Committed))
    {
        assert!(
            (next..=offsets.end).contains(&read.next_offset),
            "{next} to {} in {offsets:?}",
            read.next_offset
        );
        assert!(read.batches.iter().all(|batch| batch.end_offset() <= offsets.end));
        if std::mem::replace(&mut next, read.next_offset) == next {
            break;
        }
    }
    drop(at_once(remote.find_since(source, offsets.clone(), 0)));

    let cut = Some(CutAt { end_offset: offsets.end.0, ..CutAt::default() });
    let saved =
        SavedPartition { quorum: ID.quorum.0, objects: vec![object], cut, ..SavedPartition::default() };
    for frames in
        at_once(restored_frames(&archive, &saved, offsets.start).collect::<Vec<_>>()).into_iter().flatten()
    {
        assert!(frames.iter().all(|frame| !frame.is_aborted && frame.batch.end_offset() <= offsets.end));
    }
}

/// Objects with one, two and three batches in one block.
pub fn seeds() -> Vec<Vec<u8>> {
    (1..=3).map(seed).collect()
}

fn seed(batches_count: u64) -> Vec<u8> {
    let mut writer = ObjectWriter::new(Offset(0), true);
    for offset in 0..batches_count {
        let mut builder = BatchBuilder::new();
        builder
            .push(&NewRecord { timestamp_ms: 5, key: None, value: Some(b"v"), headers: &[] })
            .expect("it is small");
        let mut batch = builder.finish(Compression::None);
        batch.stamp(Offset(offset), Term(2));
        writer.push(&Frame { batch, appended_at_ms: 7, is_aborted: offset == 1 });
    }
    writer.end_block(Offset(batches_count));

    let [block, index] = <[Bytes; 2]>::try_from(writer.finish(ID.name).parts).expect("there is one block");
    let index =
        replace(&index[..index.len() - TRAILER_BYTES], crc32fast::hash(&block).to_le_bytes(), *CHECKSUM);
    [&[index.len() as u8][..], &index, &block].concat()
}

fn replace(bytes: &[u8], old: [u8; 4], new: [u8; 4]) -> Vec<u8> {
    let mut replaced = bytes.to_vec();
    if let Some(at) = bytes.windows(4).position(|window| window == old) {
        replaced[at..at + 4].copy_from_slice(&new);
    }
    replaced
}

fn at_once<T>(work: impl Future<Output = T>) -> T {
    work.now_or_never().expect("a store in memory does not wait")
}
