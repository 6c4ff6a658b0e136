//! Reads a replica without delay, from its log or from the objects that it lists.

use super::store::at_once;
use crate::broker::Process;
use mq_archive::{RemoteReader, Source};
use mq_log::{ReadBatches, ReadError};
use mq_model::api::Isolation;
use mq_types::{Batch, Offset, QuorumId};
use std::ops::Range;

impl Process {
    /// The batches of a replica without markers and aborted ones; `None`: it has other offsets, or cannot read them all.
    pub(super) fn read_committed(&self, quorum: QuorumId, offsets: Range<Offset>) -> Option<Vec<Batch>> {
        let view = self.views.get(&quorum).filter(|view| (view.log_start..view.high_watermark) == offsets)?;
        let (mut next, mut found) = (offsets.start, Vec::new());
        while next < offsets.end {
            self.image.partition(quorum)?;
            let read =
                self.read_either_tier(quorum, next..offsets.end, 1 << 20, Isolation::Committed).ok()?;
            next = Some(read.next_offset).filter(|later| *later > next)?;
            found.extend(read.batches.into_iter().filter(|batch| !batch.attributes().is_control()));
        }
        mq_engine::fetch::visible_batches(Isolation::Committed, view, found).ok()
    }

    /// `isolation` counts only for objects: the caller filters what the log has.
    pub(crate) fn read_either_tier(
        &self,
        quorum: QuorumId,
        offsets: Range<Offset>,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<ReadBatches, ReadError> {
        let (view, reader) =
            self.views.get(&quorum).zip(self.readers.get(&quorum)).ok_or(ReadError::Deleted)?;
        let restored = self.image.partition(quorum).map(|(topic, it)| topic.stored_below(it.id.0));
        let local = match (view.log_start..view.archive.evicted_below.max(restored.unwrap_or_default()))
            .contains(&offsets.start)
        {
            true => Err(ReadError::Evicted),
            false => reader.read(offsets.start, offsets.end, bytes_max),
        };
        let (Err(ReadError::Evicted), Some(shell)) = (&local, &self.archive) else { return local };
        let source = Source { archive: &shell.observed, quorum, view: &view.archive };
        at_once(RemoteReader::default().read(source, offsets, bytes_max, isolation))
            .map_err(|error| ReadError::Io { file: "the store".into(), source: std::io::Error::other(error) })
    }
}
