//! Reads evicted records from the store, through a cache of blocks. A download belongs to the cache, so it goes on when its
//! reader gives up, and the next read finds it.

use crate::object::{Block, Frame, Index, index_range};
use crate::{Archive, ArchiveError};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use mq_engine::archive::{ArchiveView, Object, ObjectName};
use mq_engine::fetch::Isolation;
use mq_log::ReadBatches;
use mq_types::{Offset, QuorumId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many blocks are downloaded ahead of a reader.
const AHEAD_COUNT: usize = 4;

/// Beyond this size, the cache drops the blocks that were read to their end, and downloads none ahead.
const RELAXED_BYTES: usize = 64 << 20;

/// Beyond this size, it drops all but those that a reader waits for. If that is not enough, reads are refused.
const CACHED_BYTES_MAX: usize = 256 << 20;

/// What the smallest entry counts for, in bytes.
const ENTRY_BYTES_MIN: usize = 64 << 10;

/// An entry is dropped when nobody has asked for it in so many sweeps.
const UNUSED_SWEEPS_MAX: u8 = 3;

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

/// The cache of a broker.
#[derive(Default)]
pub struct History {
    entries: Mutex<BTreeMap<Key, Entry>>,
}

/// A block by its position, or with `None` an index.
type Key = (QuorumId, ObjectName, Option<u64>);

type Download = Shared<BoxFuture<'static, Result<Arc<Part>, ArchiveError>>>;

/// The blocks of an index, or the frames of a block.
#[derive(Default)]
struct Part {
    blocks: Vec<Block>,
    frames: Vec<Frame>,
}

struct Entry {
    download: Download,
    size_bytes: usize,
    need: Need,
    unused_sweeps: u8,
}

/// Entries are dropped in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Spent,
    Ahead,
    InUse,
    Awaited,
}

/// The block that has an offset.
struct Located {
    key: Key,
    end_offset: Offset,
    part: Arc<Part>,
}

impl History {
    /// Reads whole batches from `offsets.start` on, within one block: at most `bytes_max`, but at least one batch.
    ///
    /// # Errors
    /// The store has failed, or the object is missing or corrupt.
    pub async fn read(
        &self,
        source: Source<'_>,
        offsets: std::ops::Range<Offset>,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<ReadBatches, ArchiveError> {
        let Located { key, end_offset, part } =
            self.locate(source, offsets.start).await.inspect_err(|_| self.drop_failed(source))?;
        let mut read = ReadBatches {
            batches: Vec::new(),
            next_offset: end_offset.min(offsets.end),
            appended_at_ms: Vec::new(),
        };
        let mut size_bytes = 0;
        for frame in
            &part.frames[part.frames.partition_point(|frame| frame.batch.end_offset() <= offsets.start)..]
        {
            size_bytes += frame.batch.len_bytes();
            if frame.batch.end_offset() > offsets.end || (size_bytes > bytes_max && !read.batches.is_empty())
            {
                read.next_offset = frame.batch.base_offset().clamp(offsets.start, read.next_offset);
                break;
            }
            if !frame.is_aborted || isolation == Isolation::Uncommitted {
                read.batches.push(frame.batch.clone());
                read.appended_at_ms.push(frame.appended_at_ms);
            }
        }
        self.set_need(key, if read.next_offset == end_offset { Need::Spent } else { Need::InUse });
        Ok(read)
    }

    /// Completes when a read from this offset would not wait for the store.
    pub async fn prefetch(&self, source: Source<'_>, from: Offset) {
        let _ = self.locate(source, from).await; // a failure stays in the cache for the read
    }

    /// The first batch at these offsets that was appended at or after this time, in ms since the Unix epoch.
    ///
    /// # Errors
    /// As for [`History::read`].
    pub async fn find_since(
        &self,
        source: Source<'_>,
        offsets: std::ops::Range<Offset>,
        time_ms: i64,
    ) -> Result<Option<Frame>, ArchiveError> {
        let mut from = offsets.start;
        while from < offsets.end {
            let object = source.objects_from(from)?[0];
            if object.latest_appended_at_ms >= time_ms {
                let index =
                    self.wait_for(source, object, None).await.inspect_err(|_| self.drop_failed(source))?;
                for block in index
                    .blocks
                    .iter()
                    .filter(|it| it.end_offset > from.0 && it.latest_appended_at_ms >= time_ms)
                {
                    let part = self
                        .wait_for(source, object, Some(*block))
                        .await
                        .inspect_err(|_| self.drop_failed(source))?;
                    self.set_need((source.quorum, object.name, Some(block.position)), Need::Spent);
                    let is_wanted =
                        |frame: &&Frame| frame.batch.end_offset() > from && frame.appended_at_ms >= time_ms;
                    if let Some(frame) = part.frames.iter().find(is_wanted) {
                        return Ok((frame.batch.base_offset() < offsets.end).then(|| frame.clone()));
                    }
                }
            }
            from = Offset(object.end_offset);
        }
        Ok(None)
    }

    /// Drops what nobody uses. To be called every few seconds.
    pub fn sweep(&self) {
        self.entries.lock().retain(|_, entry| {
            entry.unused_sweeps += 1;
            entry.unused_sweeps <= UNUSED_SWEEPS_MAX
        });
    }

    async fn locate(&self, source: Source<'_>, from: Offset) -> Result<Located, ArchiveError> {
        let objects = source.objects_from(from)?;
        let (object, object_end) = (objects[0], Offset(objects[0].end_offset));
        let (index, index_key) =
            (self.wait_for(source, object, None).await?, (source.quorum, object.name, None));
        let blocks = &index.blocks[index.blocks.partition_point(|block| block.end_offset <= from.0)..];
        self.set_need(index_key, Need::InUse);
        let Some((block, later)) = blocks.split_first() else {
            return Ok(Located { key: index_key, end_offset: object_end, part: index }); // only gaps are left
        };
        let part = self.wait_for(source, object, Some(*block));
        self.read_ahead(source, objects, later);
        let key = (source.quorum, object.name, Some(block.position));
        Ok(Located { key, end_offset: Offset(block.end_offset).min(object_end), part: part.await? })
    }

    /// `blocks`: the next ones of the first object.
    fn read_ahead(&self, source: Source<'_>, objects: &[Object], blocks: &[Block]) {
        let mut ahead = Vec::from_iter(blocks.iter().take(AHEAD_COUNT).map(|block| (objects[0], *block)));
        for object in objects[1..].iter().take(AHEAD_COUNT - ahead.len()) {
            if let Some(Ok(index)) =
                self.download(source, *object, None, Need::Ahead).and_then(FutureExt::now_or_never)
            {
                ahead.extend(index.blocks.iter().map(|block| (*object, *block)));
            }
        }
        for (object, block) in ahead.into_iter().take(AHEAD_COUNT) {
            drop(self.download(source, object, Some(block), Need::Ahead));
        }
    }

    fn wait_for(
        &self,
        source: Source<'_>,
        object: Object,
        block: Option<Block>,
    ) -> impl Future<Output = Result<Arc<Part>, ArchiveError>> + use<> {
        let download = self.download(source, object, block, Need::Awaited);
        let full = || {
            ArchiveError::Unavailable(format!(
                "readers wait for {CACHED_BYTES_MAX} bytes from the store already"
            ))
        };
        async move { download.ok_or_else(full)?.await }
    }

    /// Begins a download, unless the cache has it; `None`: there is no room.
    fn download(
        &self,
        source: Source<'_>,
        object: Object,
        block: Option<Block>,
        need: Need,
    ) -> Option<Download> {
        let (mut entries, key) =
            (self.entries.lock(), (source.quorum, object.name, block.map(|block| block.position)));
        if let Some(entry) = entries.get_mut(&key) {
            (entry.need, entry.unused_sweeps) = (entry.need.max(need), 0);
            return Some(entry.download.clone());
        }
        // The indexes of the objects before are of no use to this reader any more.
        for (_, passed) in entries
            .range_mut((key.0, ObjectName::default(), None)..(key.0, key.1, None))
            .filter(|(key, _)| key.2.is_none())
        {
            passed.need = if passed.need == Need::InUse { Need::Spent } else { passed.need };
        }
        let has_room = shrink(&mut entries, RELAXED_BYTES, Need::Spent)
            || (need == Need::Awaited && shrink(&mut entries, CACHED_BYTES_MAX, Need::InUse));
        has_room.then(|| {
            let name = source.archive.object_key(source.quorum, object.name);
            let bytes = source
                .archive
                .store
                .get(&name, Some(block.map_or(index_range(&object), |block| block.bytes())));
            let download = async move {
                Ok(Arc::new(match block {
                    Some(block) => {
                        Part { frames: block.frames(&object, bytes.await?, &name)?, ..Part::default() }
                    }
                    None => {
                        Part { blocks: Index::of(&object, &bytes.await?, &name)?.blocks, ..Part::default() }
                    }
                }))
            };
            let (download, size_bytes) =
                (download.boxed().shared(), block.map_or(0, |block| block.size_bytes as usize));
            entries.insert(
                key,
                Entry {
                    download: download.clone(),
                    size_bytes: size_bytes.max(ENTRY_BYTES_MIN),
                    need,
                    unused_sweeps: 0,
                },
            );
            download
        })
    }

    fn set_need(&self, key: Key, need: Need) {
        self.entries.lock().entry(key).and_modify(|entry| entry.need = need);
    }

    /// Lets the next read try again. What was begun ahead has probably failed too.
    fn drop_failed(&self, source: Source<'_>) {
        self.entries.lock().retain(|key, entry| {
            key.0 != source.quorum || entry.download.peek().map_or(entry.need != Need::Ahead, Result::is_ok)
        });
    }
}

/// Drops entries of at most this need until the cache is below this size. Returns whether it is.
fn shrink(entries: &mut BTreeMap<Key, Entry>, bytes_max: usize, need_max: Need) -> bool {
    let mut size_bytes: usize = entries.values().map(|entry| entry.size_bytes).sum();
    while size_bytes >= bytes_max {
        let droppable = entries.iter().filter(|(_, entry)| entry.need <= need_max);
        let least = droppable
            .min_by_key(|(_, entry)| (entry.need, std::cmp::Reverse(entry.unused_sweeps)))
            .map(|(key, _)| *key);
        let Some(dropped) = least.and_then(|key| entries.remove(&key)) else { return false };
        size_bytes -= dropped.size_bytes;
    }
    true
}

impl<'a> Source<'a> {
    /// The object that has this offset, and all later ones.
    fn objects_from(self, offset: Offset) -> Result<&'a [Object], ArchiveError> {
        let objects = Some(self.view.finals_from(offset))
            .filter(|all| all.first().is_some_and(|it| it.base_offset <= offset.0));
        objects.ok_or_else(|| {
            ArchiveError::Damaged(
                "these records were evicted, and this replica lists no object with them".to_owned(),
            )
        })
    }
}
