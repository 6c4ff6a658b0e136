//! Which objects and batches of a saved partition belong to its backup.

use crate::object::Frame;
use crate::{Archive, ArchiveError};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use mq_engine::archive::{Object, SavedPartition};
use mq_types::outcomes::{AbortedRange, Outcomes};
use mq_types::{Offset, QuorumId};

/// How many blocks of a partition are downloaded at once.
const BLOCKS_AHEAD_COUNT: usize = 2;

/// The objects that have records between the log start and the cut.
pub(crate) fn needed(saved: &SavedPartition) -> impl Iterator<Item = &Object> {
    let end = saved.cut.map_or(0, |cut| cut.end_offset);
    saved.objects.iter().filter(move |object| object.base_offset < end && object.end_offset > saved.log_start)
}

pub(crate) fn size_bytes(saved: &SavedPartition) -> u64 {
    needed(saved).map(|object| object.size_bytes).sum()
}

/// Checks that objects cover all offsets up to the cut.
pub(crate) fn check_covered(saved: &SavedPartition, name: &str) -> Result<(), ArchiveError> {
    let (mut covered, end) = (saved.log_start, saved.cut.map_or(0, |cut| cut.end_offset));
    for (base_offset, end_offset) in
        needed(saved).map(|it| (it.base_offset, it.end_offset)).chain([(end, end)])
    {
        if base_offset > covered {
            let what = format!(
                "{name}: no object has the offsets {covered} to {}; trim them to go on without them",
                base_offset - 1
            );
            return Err(ArchiveError::Damaged(what));
        }
        covered = covered.max(end_offset);
    }
    Ok(())
}

/// The committed batches of a backup that end above `from`, block by block, and without their producers. Markers do not
/// count, since compaction removes them: the backup itself says which transactions it leaves out.
pub fn restored_frames(
    archive: &Archive,
    saved: &SavedPartition,
    from: Offset,
) -> BoxStream<'static, Result<Vec<Frame>, ArchiveError>> {
    let (archive, quorum, end) =
        (archive.clone(), QuorumId(saved.quorum), saved.cut.map_or(0, |cut| cut.end_offset));
    let from = from.0.max(saved.log_start);
    let mut left_out = Vec::from_iter(saved.left_out.iter().map(|it| AbortedRange {
        producer_id: it.producer_id,
        first_offset: Offset(it.first_offset),
        end_offset: Offset(it.end_offset),
    }));
    left_out.sort_unstable();
    let left_out = Outcomes { aborted: left_out.into(), ..Outcomes::default() };
    // The first partial object may begin inside the last final one.
    let objects = needed(saved).filter(|object| object.end_offset > from);
    let objects =
        Vec::from_iter(objects.scan(from, |next, it| Some((*it, std::mem::replace(next, it.end_offset)))));
    let downloads = stream::iter(objects).then(move |(object, from)| {
        let archive = archive.clone();
        async move {
            let mut blocks = archive.index(quorum, &object).await?.blocks;
            blocks.truncate(blocks.partition_point(|block| block.end_offset < end) + 1);
            blocks.retain(|block| block.end_offset > from);
            Ok::<_, ArchiveError>(stream::iter(blocks).map(move |block| {
                let frames = archive.block(quorum, object, block);
                Ok(async move { Ok((from, frames.await?)) })
            }))
        }
    });
    let committed = move |(from, mut frames): (u64, Vec<Frame>)| {
        frames.retain(|Frame { batch, is_aborted, .. }| {
            let is_committed = !is_aborted && left_out.is_aborted(batch) == Some(false);
            is_committed
                && !batch.attributes().is_control()
                && (from + 1..=end).contains(&batch.end_offset().0)
        });
        frames.iter_mut().for_each(|frame| frame.batch.forget_producer());
        frames
    };
    downloads.try_flatten().try_buffered(BLOCKS_AHEAD_COUNT).map_ok(committed).boxed()
}
