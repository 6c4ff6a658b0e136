//! Uploads and downloads objects, and checks them on both ways.

use super::{
    Block, Built, Frame, Index, ObjectWriter, TRAILER_BYTES, block_frames, block_range, check_block,
    index_range, part_of,
};
use crate::cluster::OPERATIONS_COUNT_MAX;
use crate::{Archive, ArchiveError};
use bytes::{Buf, Bytes};
use futures::stream::{self, StreamExt};
use mq_model::archive::{Object, ObjectId};
use mq_model::image::Damage;
use mq_types::store::Pending;
use mq_types::{QuorumId, planted};
use std::ops::Range;

/// How often something is downloaded before it counts as damaged in the store, where that has consequences.
const DOWNLOADS_COUNT_MAX: usize = 3;

/// What a look at some objects has found.
#[derive(Default)]
pub struct Inspected {
    /// The objects that the store has.
    pub present: Vec<Object>,
    /// The objects that are missing, or have a corrupt index.
    pub damaged: Vec<Damage>,
    /// The first error.
    pub problem: Option<ArchiveError>,
}

/// Repeats a read that finds damage, since that may have happened on the way.
pub(crate) async fn despite_bad_downloads<T, Read: Future<Output = Result<T, ArchiveError>>>(
    read: impl Fn() -> Read,
) -> Result<T, ArchiveError> {
    for _ in 1..DOWNLOADS_COUNT_MAX {
        match read().await {
            Err(error) if error.is_damage() => {}
            outcome => return outcome,
        }
    }
    read().await
}

/// Objects.
impl Archive {
    /// Writes an object, and makes sure that the right store has all of it. The bytes are spread over `duration_ms`.
    ///
    /// # Errors
    /// The object must not be listed.
    pub async fn upload(
        &self,
        quorum: QuorumId,
        built: Built,
        duration_ms: u64,
    ) -> Result<Object, ArchiveError> {
        let Built { object, parts } = built;
        self.store.put_slowly(&self.object_key(quorum, object.name), parts, duration_ms).await?;
        self.read_back(quorum, object).await?;
        Ok(object)
    }

    /// Checks that the right store has an object to its end.
    pub(super) async fn read_back(&self, quorum: QuorumId, object: Object) -> Result<(), ArchiveError> {
        if !planted!("upload_not_read_back") {
            futures::future::try_join(self.index(quorum, object), self.check_identity()).await?;
        }
        Ok(())
    }

    /// Begins to download a range of a listed object, wherever that is stored. Also returns the key, for error messages.
    pub(crate) fn get(
        &self,
        quorum: QuorumId,
        object: &Object,
        range: Range<u64>,
    ) -> (String, Pending<Bytes>) {
        let key = self.holder_of(quorum, object).key;
        let position = u64::from(object.pack_position);
        let in_holder = position.saturating_add(range.start)..position.saturating_add(range.end);
        let bytes = self.store.get(&key, Some(in_holder));
        (key, bytes)
    }

    /// Reads the index of each object, which shows that the store has the object to its end.
    pub async fn inspect(&self, quorum: QuorumId, objects: Vec<Object>) -> Inspected {
        let look =
            |object| async move { (object, despite_bad_downloads(|| self.index(quorum, object)).await) };
        let mut outcomes = stream::iter(objects).map(look).buffered(OPERATIONS_COUNT_MAX).boxed();

        let mut inspected = Inspected::default();
        while let Some((object, outcome)) = outcomes.next().await {
            match outcome {
                Ok(_) => inspected.present.push(object),
                Err(error) if error.is_damage() => {
                    inspected.damaged.push(Damage::new(quorum, object, &error.to_string()));
                    inspected.problem.get_or_insert(error);
                }
                Err(error) => {
                    inspected.problem.get_or_insert(error);
                    break;
                }
            }
        }

        if !inspected.damaged.is_empty()
            && let Err(wrong_store) = self.check_identity().await
        {
            return Inspected { problem: Some(wrong_store), ..Inspected::default() };
        }
        inspected
    }

    pub(crate) async fn index(&self, quorum: QuorumId, object: Object) -> Result<Index, ArchiveError> {
        let (key, bytes) = self.get(quorum, &object, index_range(&object));
        Index::of(&object, &bytes.await?, &key)
    }

    /// Downloads a whole object, and verifies only its index.
    pub(crate) async fn index_and_bytes(
        &self,
        quorum: QuorumId,
        object: Object,
    ) -> Result<(Index, Bytes), ArchiveError> {
        let (key, bytes) = self.get(quorum, &object, 0..object.size_bytes);
        let bytes = bytes.await?;
        Ok((Index::of(&object, &part_of(&bytes, index_range(&object)), &key)?, bytes))
    }

    /// Begins to download a block.
    pub(crate) fn block(
        &self,
        quorum: QuorumId,
        object: Object,
        block: Block,
    ) -> impl Future<Output = Result<Vec<Frame>, ArchiveError>> + use<> {
        let (key, bytes) = self.get(quorum, &object, block_range(&block));
        async move { block_frames(&block, &object, bytes.await?, &key) }
    }

    /// Downloads a whole object, and verifies it. The result belongs to no pack.
    pub(crate) async fn download(&self, quorum: QuorumId, object: Object) -> Result<Built, ArchiveError> {
        let key = self.holder_of(quorum, &object).key;
        let (index, bytes) = self.index_and_bytes(quorum, object).await?;
        for block in index.blocks {
            check_block(&block, &part_of(&bytes, block_range(&block)), &key)?;
        }
        Ok(Built { object: Object { pack: None, pack_position: 0, ..object }, parts: vec![bytes] })
    }

    /// Makes an object of the blocks that are intact in a damaged one. Also returns the offsets of the other blocks.
    pub(crate) async fn salvage(
        &self,
        quorum: QuorumId,
        object: Object,
    ) -> Result<(Built, Vec<Range<u64>>), ArchiveError> {
        let mut writer = ObjectWriter::like(object);
        let index = match despite_bad_downloads(|| self.index(quorum, object)).await {
            Ok(index) => index,
            Err(error) if error.is_damage() => {
                let all = object.base_offset..object.end_offset;
                return Ok((writer.finish(object.name), vec![all]));
            }
            Err(error) => return Err(error),
        };

        let mut lost = Vec::new();
        for (offsets, block) in Vec::from_iter(index.spans()) {
            match despite_bad_downloads(|| self.checked_block(quorum, object, block)).await {
                Ok(bytes) => writer.add_block(block, bytes),
                Err(error) if error.is_damage() => {
                    lost.push(offsets.start..offsets.end.min(object.end_offset));
                }
                Err(error) => return Err(error),
            }
        }
        Ok((writer.finish(object.name), lost))
    }

    async fn checked_block(
        &self,
        quorum: QuorumId,
        object: Object,
        block: Block,
    ) -> Result<Bytes, ArchiveError> {
        let (key, bytes) = self.get(quorum, &object, block_range(&block));
        let bytes = bytes.await?;
        check_block(&block, &bytes, &key)?;
        Ok(bytes)
    }

    /// What an object that no list has says of itself.
    ///
    /// # Errors
    /// The store has failed, or the object is damaged.
    pub async fn describe(&self, id: ObjectId, size_bytes: u64) -> Result<Object, ArchiveError> {
        let key = self.object_key(id.quorum, id.name);
        let last =
            |count: u32| self.store.get(&key, Some(size_bytes.saturating_sub(count.into())..size_bytes));

        let mut trailer = last(TRAILER_BYTES as u32).await?;
        let encoded_bytes = trailer.try_get_u32().map_err(|_| ArchiveError::corrupt(&key))?;
        let index_bytes = encoded_bytes.saturating_add(TRAILER_BYTES as u32);
        let index = Index::open(&last(index_bytes).await?, &key)?;
        Ok(Object { name: id.name, size_bytes, index_bytes, pack: None, pack_position: 0, ..index.object })
    }
}
