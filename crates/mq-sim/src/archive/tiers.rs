//! Reads a replica without delay, from its log or from the objects that it lists.

use super::store::at_once;
use crate::broker::Process;
use mq_archive::{RemoteReader, Source};
use mq_log::{ReadBatches, ReadError};
use mq_model::api::Isolation;
use mq_types::{Offset, QuorumId};
use std::ops::Range;

impl Process {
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
