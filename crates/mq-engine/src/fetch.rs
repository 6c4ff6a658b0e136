//! Decides where a fetch may begin: by the published view, or after the leader has confirmed the end of the partition.
//!
//! Both shells use these rules, and read the log themselves: record bytes never pass through an engine.

use crate::PartitionView;
use mq_model::api::{Error, Isolation, RETRY_SOON_MS};
use mq_model::image::Image;
use mq_types::persist::ReplicaHealth;
use mq_types::{Batch, Offset, ReplicaId};

/// Where a fetch can begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchStart {
    /// At this offset: a record below the high watermark, or the high watermark itself.
    At(Offset),
    /// The offset is above the published high watermark, and may or may not exist: another replica may lead by now, and
    /// may have committed more records. A read index has to confirm the end of the partition; then call
    /// [`confirmed_start`].
    Unconfirmed(Offset),
}

/// The view, if this broker serves reads of the partition.
///
/// # Errors
/// Another broker leads, or no leader is known.
pub fn serving_view(view: Option<PartitionView>, image: &Image) -> Result<PartitionView, Error> {
    let no_leader = Error::NoLeader { retry_after_ms: RETRY_SOON_MS };
    let Some(view) = view else { return Err(no_leader) };
    if view.serving {
        return Ok(view);
    }
    // A redirect to this very broker would make the client retry at once, again and again.
    let leader = view.leader.map(ReplicaId::broker).filter(|leader| *leader != view.replica.broker());
    let Some(leader) = leader else { return Err(no_leader) };
    let endpoint = image.brokers.get(&leader).map(|info| info.grpc_endpoint.clone());
    Err(Error::NotLeader { leader, endpoint: endpoint.unwrap_or_default(), term: view.term })
}

/// Whether a replica that does not serve may read the records from `from` up to its own high watermark. Anything else
/// is for the leader to answer: a follower may be behind, so it cannot say that an offset is the end, or out of range.
pub fn follower_can_read(view: &PartitionView, from: Offset) -> bool {
    !view.serving
        && view.health == ReplicaHealth::Sound
        && (view.log_start..view.high_watermark).contains(&from)
}

/// Whether a replica may be read, up to its own high watermark, for records that are corrupt in another. A damaged one
/// may: every read verifies checksums, and its corrupt entries may be other ones.
pub fn is_readable_copy(view: &PartitionView) -> bool {
    matches!(view.health, ReplicaHealth::Sound | ReplicaHealth::Damaged)
}

/// Where a fetch from the offset `asked` begins.
///
/// # Errors
/// The offset is negative or below the log start.
pub fn fetch_start(view: &PartitionView, asked: i64) -> Result<FetchStart, Error> {
    match u64::try_from(asked).map(Offset) {
        Ok(offset) if offset > view.high_watermark => Ok(FetchStart::Unconfirmed(offset)),
        Ok(offset) if offset >= view.log_start => Ok(FetchStart::At(offset)),
        _ => Err(out_of_range(asked, view.log_start, view.high_watermark)),
    }
}

/// Where a fetch begins if its offset was above the published high watermark. A read index has confirmed `log_start`
/// and `high_watermark` since then; `view` is the present view.
///
/// # Errors
/// The offset does not exist, or this replica cannot serve it yet.
pub fn confirmed_start(
    view: &PartitionView,
    asked: Offset,
    log_start: Offset,
    high_watermark: Offset,
) -> Result<Offset, Error> {
    if asked > high_watermark {
        return Err(out_of_range(asked.as_i64(), log_start, high_watermark));
    }
    if asked > view.high_watermark {
        return Err(Error::OffsetNotAvailable { asked, retry_after_ms: RETRY_SOON_MS });
    }
    Ok(asked)
}

/// The error for a read whose offset is already trimmed on disk, where the log starts at `log_start`.
///
/// The view may lag behind: the log start moves on disk before the engine publishes it, and an install snapshot can
/// move it beyond the published high watermark. `view` is the present view.
#[must_use]
pub fn trimmed_error(view: Option<&PartitionView>, asked: Offset, log_start: Offset) -> Error {
    let log_start = view.map_or(log_start, |view| view.log_start.max(log_start));
    let high_watermark = view.map_or(log_start, |view| view.high_watermark.max(log_start));
    out_of_range(asked.as_i64(), log_start, high_watermark)
}

fn out_of_range(asked: i64, log_start: Offset, high_watermark: Offset) -> Error {
    Error::OffsetOutOfRange { asked, log_start, high_watermark }
}

#[cfg(test)]
mod tests;

/// The batches that the reader gets of those that were read by `view`. Markers stay.
///
/// # Errors
/// Corruption has hidden from this replica how the transaction of a batch has ended.
pub fn visible_batches(
    isolation: Isolation,
    view: &PartitionView,
    batches: Vec<Batch>,
) -> Result<Vec<Batch>, Error> {
    if isolation == Isolation::Uncommitted {
        return Ok(batches);
    }
    let kept = batches.into_iter().filter_map(|batch| match view.outcomes.is_aborted(&batch) {
        Some(is_aborted) => (!is_aborted).then_some(Ok(batch)),
        None => Some(Err(Error::CorruptLog {
            offset: batch.base_offset(),
            what: "this replica has lost the outcome of a transaction; let another one lead, or read uncommitted records"
                .to_owned(),
        })),
    });
    kept.collect()
}
