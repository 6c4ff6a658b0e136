//! Which objects and batches of a saved partition belong to its backup.

use crate::object::{
    Block, Frame, Index, SMALL_BYTES_MAX, block_frames, block_range, despite_bad_downloads, part_of,
};
use crate::{Archive, ArchiveError};
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use mq_model::archive::{LeftOut, Object, SavedPartition};
use mq_types::outcomes::{AbortedRange, Outcomes};
use mq_types::{Offset, QuorumId, planted};
use std::ops::Range;
use std::sync::Arc;

/// How many blocks of a partition are downloaded at once.
const BLOCKS_AHEAD_COUNT: usize = 2;

/// The offset at which the partition ends in its backup; 0 if the backup has only its list.
pub(crate) fn end_offset(saved: &SavedPartition) -> u64 {
    saved.cut.map_or(0, |cut| cut.end_offset)
}

/// The objects that have records between the log start and the backup's end.
pub(crate) fn needed(saved: &SavedPartition) -> impl Iterator<Item = &Object> {
    let end = end_offset(saved);
    saved.objects.iter().filter(move |object| object.base_offset < end && object.end_offset > saved.log_start)
}

pub(crate) fn size_bytes(saved: &SavedPartition) -> u64 {
    needed(saved).map(|object| object.size_bytes).fold(0, u64::saturating_add)
}

/// Checks that objects cover all offsets up to the backup's end.
pub(crate) fn check_covered(saved: &SavedPartition) -> Result<(), ArchiveError> {
    let end = end_offset(saved);
    let mut covered = saved.log_start;
    for next in
        needed(saved).map(|object| object.base_offset..object.end_offset).chain(std::iter::once(end..end))
    {
        if next.start > covered {
            return Err(ArchiveError::NotCovered { offsets: Offset(covered)..Offset(next.start) });
        }
        covered = covered.max(next.end);
    }
    Ok(())
}

/// The batches of a backup at some offsets: those of one block, or of a whole object whose index cannot be read.
pub(crate) struct Piece {
    pub(crate) offsets: Range<u64>,
    pub(crate) frames: Result<Vec<Frame>, ArchiveError>,
}

/// The committed batches of a backup that end above `from`, block by block, and without their producers.
pub fn restored_frames(
    archive: &Archive,
    saved: &SavedPartition,
    from: Offset,
) -> BoxStream<'static, Result<Vec<Frame>, ArchiveError>> {
    pieces(archive, saved, from, false).map(|piece| piece.frames).boxed()
}

/// The same as [`restored_frames`], with the offsets of each piece. The stream goes on after an error.
///
/// With `adopts_transactions`, it also has the transactions that are open at the backup's end, and all markers. A later
/// backup may commit such a transaction, and a standby could not insert its records then.
pub(crate) fn pieces(
    archive: &Archive,
    saved: &SavedPartition,
    from: Offset,
    adopts_transactions: bool,
) -> BoxStream<'static, Piece> {
    let end = end_offset(saved);
    let mut next = from.0.max(saved.log_start);
    let mut objects = Vec::new();
    for object in needed(saved) {
        // The first partial object may begin inside the last final one.
        if object.end_offset > next {
            objects.push((*object, next..object.end_offset.min(end)));
            next = object.end_offset;
        }
    }

    let source = Arc::new(Source {
        archive: archive.clone(),
        quorum: QuorumId(saved.quorum),
        left_out: as_aborted(saved.left_out.iter()),
        open: adopts_transactions
            .then(|| as_aborted(saved.left_out.iter().filter(|it| it.end_offset == end))),
    });
    let of_index = Arc::clone(&source);
    let blocks =
        stream::iter(objects).then(move |(object, offsets)| Arc::clone(&of_index).blocks(object, offsets));
    let downloads = blocks.flat_map(stream::iter).map(move |wanted| Arc::clone(&source).download(wanted));
    downloads.buffered(BLOCKS_AHEAD_COUNT).boxed()
}

/// Markers do not count, since compaction removes them: the backup itself says which transactions it leaves out.
fn as_aborted<'a>(left_out: impl Iterator<Item = &'a LeftOut>) -> Outcomes {
    let mut aborted = Vec::from_iter(left_out.map(|it| AbortedRange {
        producer_id: it.producer_id,
        first_offset: Offset(it.first_offset),
        end_offset: Offset(it.end_offset),
    }));
    aborted.sort_unstable();
    Outcomes { aborted: aborted.into(), ..Outcomes::default() }
}

struct Source {
    archive: Archive,
    quorum: QuorumId,
    left_out: Outcomes,
    /// Those of `left_out` that are open; `None`: no transaction is adopted.
    open: Option<Outcomes>,
}

/// Some offsets of a block, or why the index of their object cannot be read.
struct PlannedBlock {
    object: Object,
    offsets: Range<u64>,
    block: Result<Block, ArchiveError>,
    /// The whole object, if it was downloaded together with its index.
    whole: Option<Bytes>,
}

impl Source {
    /// A small object is downloaded whole, which saves a request for each of its blocks.
    async fn open(&self, object: Object) -> Result<(Index, Option<Bytes>), ArchiveError> {
        if object.size_bytes > SMALL_BYTES_MAX {
            return Ok((self.archive.index(self.quorum, object).await?, None));
        }
        let (index, whole) = self.archive.index_and_bytes(self.quorum, object).await?;
        Ok((index, Some(whole)))
    }

    async fn blocks(self: Arc<Self>, object: Object, offsets: Range<u64>) -> Vec<PlannedBlock> {
        let (index, whole) = match despite_bad_downloads(|| self.open(object)).await {
            Ok(opened) => opened,
            Err(error) => return vec![PlannedBlock { object, offsets, block: Err(error), whole: None }],
        };
        let mut wanted = Vec::new();
        for (span, block) in index.spans() {
            let offsets = span.start.max(offsets.start)..span.end.min(offsets.end);
            if !offsets.is_empty() {
                wanted.push(PlannedBlock { object, offsets, block: Ok(block), whole: whole.clone() });
            }
        }
        wanted
    }

    async fn frames(
        &self,
        object: Object,
        block: Block,
        whole: Option<Bytes>,
    ) -> Result<Vec<Frame>, ArchiveError> {
        // A block that is corrupt in the whole object may have been damaged on the way, so it is downloaded again.
        if let Some(whole) = whole {
            let key = self.archive.holder_of(self.quorum, &object).key;
            if let Ok(frames) = block_frames(&block, &object, part_of(&whole, block_range(&block)), &key) {
                return Ok(frames);
            }
        }
        despite_bad_downloads(|| self.archive.block(self.quorum, object, block)).await
    }

    async fn download(
        self: Arc<Self>,
        PlannedBlock { object, offsets, block, whole }: PlannedBlock,
    ) -> Piece {
        let mut frames = match block {
            Ok(block) => self.frames(object, block, whole).await,
            Err(error) => Err(error),
        };
        if let Ok(frames) = &mut frames {
            frames.retain(|frame| (offsets.start + 1..=offsets.end).contains(&frame.batch.end_offset().0));
            frames.retain_mut(|frame| self.prepare(frame));
        }
        Piece { offsets, frames }
    }

    /// Adopts or removes the frame's producer. Returns whether the frame is restored.
    fn prepare(&self, Frame { batch, is_aborted, .. }: &mut Frame) -> bool {
        let is_marker = batch.attributes().is_control();
        let is_open = |open: &Outcomes| {
            open.is_aborted(batch) == Some(true) && !planted!("standby_skips_open_transactions")
        };
        if self.open.as_ref().is_some_and(|open| is_marker || is_open(open)) {
            batch.adopt_producer();
            return true;
        }
        let is_committed = !is_marker && !*is_aborted && self.left_out.is_aborted(batch) == Some(false);
        batch.forget_producer();
        is_committed
    }
}
