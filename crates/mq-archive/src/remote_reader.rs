//! Reads evicted records from the store, through a cache of blocks. A download belongs to the cache, so it goes on when its
//! reader gives up, and the next read finds it.
//!
//! A client takes several reads for a block, and may follow far more partitions than the cache has room for. If each partition
//! got a block at once, these would push each other out before they are read. So a client *prefetches*, which waits until it has
//! read some of its blocks to their end. `cache` gives each client its share.

mod cache;

pub use cache::ReaderId;

use crate::object::{Block, Frame, Index, block_frames, block_range, index_range};
use crate::{Archive, ArchiveError};
use cache::{Cache, Download, Holder, Key, Part};
use futures::FutureExt;
use mq_log::ReadBatches;
use mq_model::api::Isolation;
use mq_model::archive::{ArchiveView, Object};
use mq_types::{Offset, QuorumId};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;

/// How many blocks are downloaded ahead of a reader.
const AHEAD_COUNT: usize = 4;

/// The objects of one partition.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    /// The cluster's archive.
    pub archive: &'a Archive,
    /// The partition.
    pub quorum: QuorumId,
    /// The objects that a replica lists.
    pub view: &'a ArchiveView,
}

/// Why a read has failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{error}")]
pub struct ReadFailure {
    /// The cause.
    pub error: ArchiveError,
    /// The object that could not be read, if the list has one for the offset.
    pub object: Option<Box<Object>>,
}

/// Reads the evicted records of all partitions of a broker.
#[derive(Default)]
pub struct RemoteReader {
    cache: Mutex<Cache>,
}

/// How a download gets its room in the cache.
#[derive(Clone, Copy)]
enum Urgency {
    /// A client waits for the reply. The reader's oldest blocks make room.
    Now,
    /// The download waits until the reader has room.
    InTurn(ReaderId),
}

/// The block that has an offset.
struct Located {
    /// `None`: the rest of the object has no records.
    key: Option<Key>,
    end_offset: Offset,
    part: Arc<Part>,
}

impl RemoteReader {
    /// The size of the default reader's cache.
    pub const USUAL_CACHE_BYTES: usize = cache::USUAL_BYTES;
    /// The part of that cache for spare blocks, which no client is reading.
    pub const USUAL_SPARE_BYTES: usize = cache::USUAL_SPARE_BYTES;

    /// A reader with a cache of this size.
    pub fn new(cache_bytes: usize) -> RemoteReader {
        RemoteReader { cache: Mutex::new(Cache::new(cache_bytes)) }
    }

    /// Reads whole batches from `offsets.start` on, within one block: at most `bytes_max`, but at least one batch.
    ///
    /// # Errors
    /// The store has failed, or the object is missing or corrupt.
    pub async fn read(
        &self,
        source: Source<'_>,
        offsets: Range<Offset>,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<ReadBatches, ReadFailure> {
        let objects = source.objects_from(offsets.start)?;
        let located = self.locate(source, objects, offsets.start, Urgency::Now).await;
        let Located { key, end_offset, part } =
            located.map_err(|error| self.fail(source, objects[0], error))?;

        let read =
            take_batches(&part.frames, offsets.start..end_offset.min(offsets.end), bytes_max, isolation);
        let is_used_up = read.next_offset == end_offset.min(offsets.end);
        if is_used_up && let Some(key) = key {
            self.cache.lock().hand_over(key, Holder::Spare);
        }
        Ok(read)
    }

    /// Completes when a read from this offset would not wait for the store. A failure stays in the cache for that read.
    pub async fn prefetch(&self, source: Source<'_>, from: Offset, reader: ReaderId) {
        if let Ok(objects) = source.objects_from(from) {
            _ = self.locate(source, objects, from, Urgency::InTurn(reader)).await;
        }
    }

    /// The first batch at these offsets that was appended at or after this time, in ms since the Unix epoch.
    ///
    /// # Errors
    /// As for [`RemoteReader::read`].
    pub async fn find_since(
        &self,
        source: Source<'_>,
        offsets: Range<Offset>,
        time_ms: i64,
    ) -> Result<Option<Frame>, ReadFailure> {
        let mut from = offsets.start;
        while from < offsets.end {
            let object = source.objects_from(from)?[0];
            if object.latest_appended_at_ms >= time_ms {
                let found = self.find_in(source, object, from, time_ms).await;
                if let Some(frame) = found.map_err(|error| self.fail(source, object, error))? {
                    return Ok((frame.batch.base_offset() < offsets.end).then_some(frame));
                }
            }
            from = Offset(object.end_offset);
        }
        Ok(None)
    }

    /// Drops what nobody uses. To be called every second.
    pub fn sweep(&self) {
        self.cache.lock().sweep();
    }

    /// Sets the room for spare blocks, and drops the oldest ones beyond it. Returns the size of the rest.
    pub fn limit_spare(&self, bytes_max: usize) -> usize {
        self.cache.lock().limit_spare(bytes_max)
    }

    async fn find_in(
        &self,
        source: Source<'_>,
        object: Object,
        from: Offset,
        time_ms: i64,
    ) -> Result<Option<Frame>, ArchiveError> {
        let index = self.index(source, object, Urgency::Now).await?;
        for block in &index.blocks {
            if block.end_offset <= from.0 || block.latest_appended_at_ms < time_ms {
                continue;
            }
            let (download, reader) = self.begin(source, object, Some(*block), Urgency::Now).await?;
            let part = download.await?;
            if reader == ReaderId::ANONYMOUS {
                self.cache.lock().hand_over(source.key(&object, Some(*block)), Holder::Spare);
            }

            let is_wanted =
                |frame: &&Frame| frame.batch.end_offset() > from && frame.appended_at_ms >= time_ms;
            if let Some(frame) = part.frames.iter().find(is_wanted) {
                return Ok(Some(frame.clone()));
            }
        }
        Ok(None)
    }

    /// `objects`: the one that has the offset, and all later ones.
    async fn locate(
        &self,
        source: Source<'_>,
        objects: &[Object],
        from: Offset,
        urgency: Urgency,
    ) -> Result<Located, ArchiveError> {
        let object = objects[0];
        let index = self.index(source, object, urgency).await?;
        let blocks = &index.blocks[index.blocks.partition_point(|block| block.end_offset <= from.0)..];
        let Some((block, later)) = blocks.split_first() else {
            return Ok(Located { key: None, end_offset: Offset(object.end_offset), part: index });
        };

        let (download, reader) = self.begin(source, object, Some(*block), urgency).await?;
        self.read_ahead(source, objects, later, reader);
        let end_offset = Offset(block.end_offset.min(object.end_offset));
        Ok(Located { key: Some(source.key(&object, Some(*block))), end_offset, part: download.await? })
    }

    async fn index(
        &self,
        source: Source<'_>,
        object: Object,
        urgency: Urgency,
    ) -> Result<Arc<Part>, ArchiveError> {
        let (download, _) = self.begin(source, object, None, urgency).await?;
        let index = download.await?;
        self.cache.lock().keep_index(source.key(&object, None), object.index_bytes as usize);
        Ok(index)
    }

    /// Finds or begins the download of a block, or with `None` of the index. Also returns the reader that it counts for.
    async fn begin(
        &self,
        source: Source<'_>,
        object: Object,
        block: Option<Block>,
        urgency: Urgency,
    ) -> Result<(Download, ReaderId), ArchiveError> {
        let key = source.key(&object, block);
        let reader = match urgency {
            Urgency::Now => ReaderId::ANONYMOUS,
            Urgency::InTurn(reader) => reader,
        };
        loop {
            let room_freed = {
                let mut cache = self.cache.lock();
                if let Some(found) = cache.find(key, reader) {
                    return Ok(found);
                }
                if cache.make_room(reader, matches!(urgency, Urgency::Now)) {
                    let download = source.download(object, block);
                    cache.insert(key, download.clone(), block, reader);
                    return Ok((download, reader));
                }
                match urgency {
                    Urgency::Now => {
                        return Err(ArchiveError::TooManyDownloads {
                            size_bytes: cache.sizes.held_bytes_max,
                        });
                    }
                    Urgency::InTurn(_) => cache.room_freed(reader),
                }
            };
            room_freed.await;
        }
    }

    /// `blocks`: the next ones of the first object.
    fn read_ahead(&self, source: Source<'_>, objects: &[Object], blocks: &[Block], reader: ReaderId) {
        let mut ahead = Vec::from_iter(blocks.iter().take(AHEAD_COUNT).map(|block| (objects[0], *block)));
        for object in objects[1..].iter().take(AHEAD_COUNT - ahead.len()) {
            let index = self.begin_ahead(source, *object, None, reader).and_then(FutureExt::now_or_never);
            if let Some(Ok(index)) = index {
                self.cache.lock().keep_index(source.key(object, None), object.index_bytes as usize);
                ahead.extend(index.blocks.iter().map(|block| (*object, *block)));
            }
        }
        for (object, block) in ahead.into_iter().take(AHEAD_COUNT) {
            self.begin_ahead(source, object, Some(block), reader);
        }
    }

    fn begin_ahead(
        &self,
        source: Source<'_>,
        object: Object,
        block: Option<Block>,
        reader: ReaderId,
    ) -> Option<Download> {
        let key = source.key(&object, block);
        let mut cache = self.cache.lock();
        if let Some((download, _)) = cache.find(key, reader) {
            return Some(download);
        }
        cache.has_room_ahead(reader).then(|| {
            let download = source.download(object, block);
            cache.insert(key, download.clone(), block, reader);
            download
        })
    }

    /// Lets the next read try again.
    fn fail(&self, source: Source<'_>, object: Object, error: ArchiveError) -> ReadFailure {
        self.cache.lock().drop_failed(source.quorum);
        ReadFailure { error, object: Some(Box::new(object)) }
    }
}

/// The batches of a block from `offsets.start` on. The block has no batches between its last one and `offsets.end`.
fn take_batches(
    frames: &[Frame],
    offsets: Range<Offset>,
    bytes_max: usize,
    isolation: Isolation,
) -> ReadBatches {
    let mut read = ReadBatches { batches: Vec::new(), next_offset: offsets.end, appended_at_ms: Vec::new() };
    let mut size_bytes = 0;
    let first = frames.partition_point(|frame| frame.batch.end_offset() <= offsets.start);
    for frame in &frames[first..] {
        size_bytes += frame.batch.len_bytes();
        let is_full = size_bytes > bytes_max && !read.batches.is_empty();
        if is_full || frame.batch.end_offset() > offsets.end {
            read.next_offset = frame.batch.base_offset().clamp(offsets.start, offsets.end);
            break;
        }
        if !frame.is_aborted || isolation == Isolation::Uncommitted {
            read.batches.push(frame.batch.clone());
            read.appended_at_ms.push(frame.appended_at_ms);
        }
    }
    read
}

impl<'a> Source<'a> {
    /// The object that has this offset, and all later ones.
    fn objects_from(self, offset: Offset) -> Result<&'a [Object], ReadFailure> {
        let objects = self.view.finals_from(offset);
        let listed_from = objects
            .first()
            .map_or(self.view.evicted_below.max(offset.plus(1)), |first| first.offsets().start);
        if listed_from > offset {
            return Err(ReadFailure {
                error: ArchiveError::NotCovered { offsets: offset..listed_from },
                object: None,
            });
        }
        Ok(objects)
    }

    fn key(self, object: &Object, block: Option<Block>) -> Key {
        Key { object: object.id(self.quorum), position: block.map(|block| block.position) }
    }

    /// Begins to download a block, or with `None` the index.
    fn download(self, object: Object, block: Option<Block>) -> Download {
        let range = block.map_or(index_range(&object), |block| block_range(&block));
        let (key, bytes) = self.archive.get(self.quorum, &object, range);
        let decoded = async move {
            let mut part = Part::default();
            match block {
                Some(block) => part.frames = block_frames(&block, &object, bytes.await?, &key)?,
                None => part.blocks = Index::of(&object, &bytes.await?, &key)?.blocks,
            }
            Ok(Arc::new(part))
        };
        decoded.boxed().shared()
    }
}

#[cfg(test)]
mod tests;
