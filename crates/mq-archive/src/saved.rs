//! Which objects and batches of a saved partition belong to its backup.

use crate::object::{Block, Frame, despite_bad_downloads};
use crate::{Archive, ArchiveError};
use futures::stream::{self, BoxStream, StreamExt};
use mq_model::archive::{Object, SavedPartition};
use mq_types::outcomes::{AbortedRange, Outcomes};
use mq_types::{Offset, QuorumId};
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
    pieces(archive, saved, from).map(|piece| piece.frames).boxed()
}

/// The same as [`restored_frames`], with the offsets of each piece. The stream goes on after an error.
pub(crate) fn pieces(archive: &Archive, saved: &SavedPartition, from: Offset) -> BoxStream<'static, Piece> {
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
        left_out: left_out(saved),
    });
    let of_index = Arc::clone(&source);
    let blocks =
        stream::iter(objects).then(move |(object, offsets)| Arc::clone(&of_index).blocks(object, offsets));
    let downloads = blocks.flat_map(stream::iter).map(move |wanted| Arc::clone(&source).download(wanted));
    downloads.buffered(BLOCKS_AHEAD_COUNT).boxed()
}

/// Markers do not count, since compaction removes them: the backup itself says which transactions it leaves out.
fn left_out(saved: &SavedPartition) -> Outcomes {
    let mut aborted = Vec::from_iter(saved.left_out.iter().map(|it| AbortedRange {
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
}

/// Some offsets of a block, or why the index of their object cannot be read.
struct PlannedBlock {
    object: Object,
    offsets: Range<u64>,
    block: Result<Block, ArchiveError>,
}

impl Source {
    async fn blocks(self: Arc<Self>, object: Object, offsets: Range<u64>) -> Vec<PlannedBlock> {
        let index = match despite_bad_downloads(|| self.archive.index(self.quorum, object)).await {
            Ok(index) => index,
            Err(error) => return vec![PlannedBlock { object, offsets, block: Err(error) }],
        };
        let mut wanted = Vec::new();
        for (span, block) in index.spans() {
            let offsets = span.start.max(offsets.start)..span.end.min(offsets.end);
            if !offsets.is_empty() {
                wanted.push(PlannedBlock { object, offsets, block: Ok(block) });
            }
        }
        wanted
    }

    async fn download(self: Arc<Self>, PlannedBlock { object, offsets, block }: PlannedBlock) -> Piece {
        let mut frames = match block {
            Ok(block) => despite_bad_downloads(|| self.archive.block(self.quorum, object, block)).await,
            Err(error) => Err(error),
        };
        if let Ok(frames) = &mut frames {
            frames.retain(|frame| self.is_restored(frame, &offsets));
            frames.iter_mut().for_each(|frame| frame.batch.forget_producer());
        }
        Piece { offsets, frames }
    }

    fn is_restored(&self, Frame { batch, is_aborted, .. }: &Frame, offsets: &Range<u64>) -> bool {
        let is_committed = !is_aborted && self.left_out.is_aborted(batch) == Some(false);
        let ends_within = offsets.start < batch.end_offset().0 && batch.end_offset().0 <= offsets.end;
        is_committed && ends_within && !batch.attributes().is_control()
    }
}
