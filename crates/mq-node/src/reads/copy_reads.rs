//! Answers another replica's reader from this broker's log, and asks nobody. `copies` is the side that asks.

use crate::partition::{Bounds, FoundOffset, ResolvedPartition};
use crate::reads::fetch::LocalReads;
use crate::refusals::{NO_LEADER, RETRY_SOON_MS};
use mq_engine::PartitionView;
use mq_engine::fetch::is_readable_copy;
use mq_log::ReadBatches;
use mq_model::api::{Error, Isolation};
use mq_types::Offset;

/// The record that a replica is asked to find.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CopySearch {
    EntryAt(Offset),
    FirstSince { time_ms: i64 },
}

impl LocalReads {
    /// Reads this broker's replica, whether it leads or not. `bounds` are the leader's.
    pub(crate) async fn read_copy(
        &self,
        partition: &ResolvedPartition,
        bounds: Bounds,
        from: Offset,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<ReadBatches, Error> {
        let (view, shared) = self.readable_copy(partition, bounds)?;
        check_within(shared, from, isolation)?;
        let (until, bytes_max) = (shared.end(isolation), bytes_max.min(self.replicas.limits.fetch_bytes_max));
        let read = self.read_either_tier(partition, &view, from..until, bytes_max, isolation).await?;
        if read.next_offset <= from {
            return Err(not_available(from));
        }
        Ok(read)
    }

    /// Searches this broker's replica, whether it leads or not. `bounds` are the leader's.
    pub(crate) async fn find_in_copy(
        &self,
        partition: &ResolvedPartition,
        bounds: Bounds,
        search: CopySearch,
    ) -> Result<FoundOffset, Error> {
        let (view, shared) = self.readable_copy(partition, bounds)?;
        match search {
            CopySearch::EntryAt(offset) => {
                check_within(shared, offset, Isolation::Uncommitted)?;
                self.find_entry_at(partition, offset, shared).await
            }
            // A replica that has yet to trim would find a deleted record.
            CopySearch::FirstSince { .. } if view.log_start < bounds.log_start => {
                Err(not_available(bounds.log_start))
            }
            CopySearch::FirstSince { time_ms } => {
                let found = self.find_first_since(partition, time_ms, shared).await?;
                // The record may be among those that this replica lacks.
                if found.appended_at_ms.is_none() && shared.high_watermark < bounds.high_watermark {
                    return Err(not_available(shared.high_watermark));
                }
                Ok(found)
            }
        }
    }

    /// The view of this broker's replica, and the bounds of what both the replica and the leader know to be committed.
    fn readable_copy(
        &self,
        partition: &ResolvedPartition,
        bounds: Bounds,
    ) -> Result<(PartitionView, Bounds), Error> {
        let view = self.replicas.views.view(partition.quorum).filter(is_readable_copy).ok_or(NO_LEADER)?;
        let high_watermark = view.high_watermark.min(bounds.high_watermark);
        let last_stable = view.last_stable.min(bounds.last_stable);
        Ok((view, Bounds { high_watermark, last_stable, ..bounds }))
    }
}

/// Checks that `bounds` show this offset to a reader with this isolation.
pub(crate) fn check_within(bounds: Bounds, offset: Offset, isolation: Isolation) -> Result<(), Error> {
    let Bounds { log_start, high_watermark, .. } = bounds;
    if offset < log_start {
        return Err(Error::OffsetOutOfRange { asked: offset.as_i64(), log_start, high_watermark });
    }
    if offset >= bounds.end(isolation) {
        return Err(not_available(offset));
    }
    Ok(())
}

fn not_available(asked: Offset) -> Error {
    Error::OffsetNotAvailable { asked, retry_after_ms: RETRY_SOON_MS }
}
