//! Tells a reader that keeps its own offsets when a recovery or a repair has cut the log below its position.
//!
//! New records get the offsets that were cut off, and a later leader epoch than any that the reader has seen. So the check
//! is needed only when the epoch of the records rises, and costs nothing otherwise.

use crate::status::rejected;
use mq_broker::api::Error;
use mq_broker::{BrokerSession, OffsetSpec, ResolvedPartition};
use mq_proto::v1;
use mq_types::{Batch, Offset, Term};

/// Checks a response that was read from the offset `from`, by a reader whose last record had `epoch` (0: unknown). A
/// response without records gets that epoch, so that the reader can always send the epoch of its last response.
pub(super) async fn check(
    broker: &BrokerSession,
    partition: &ResolvedPartition,
    (from, epoch): (i64, i32),
    fetched: &mut v1::FetchedPartition,
) -> Result<(), Error> {
    if fetched.leader_epoch == 0 {
        fetched.leader_epoch = epoch;
    }
    if epoch <= 0 || fetched.leader_epoch <= epoch || from <= fetched.log_start_offset {
        return Ok(());
    }
    let term = Term(epoch.cast_unsigned().into());
    let unread = Box::pin(first_unread(broker, partition, fetched.log_start_offset..from, term)).await?;
    let Some(cut) = unread else { return Ok(()) };
    let [log_start, high_watermark] =
        [fetched.log_start_offset, fetched.high_watermark].map(|offset| Offset(offset.cast_unsigned()));
    Err(rejected(broker, Error::LogCut { asked: from, cut, log_start, high_watermark }))
}

/// The first offset among `offsets` with a later term, if a record follows there that the reader would have been given. A
/// reader also passes markers, aborted records and gaps, so a later term alone proves nothing.
async fn first_unread(
    broker: &BrokerSession,
    partition: &ResolvedPartition,
    offsets: std::ops::Range<i64>,
    term: Term,
) -> Result<Option<Offset>, Error> {
    // Mostly the leader has only changed, which the first lookup shows.
    let (mut low, mut high, mut middle) = (offsets.start, offsets.end, offsets.end - 1);
    while low < high {
        match broker.find_offset(partition, OffsetSpec::Offset(middle)).await {
            Ok(found) if found.term > term => high = middle,
            Err(error) if error.log_start().is_none() => return Err(error),
            Ok(_) | Err(_) => low = middle + 1, // or trimmed meanwhile
        }
        middle = low.midpoint(high);
    }
    let is_unread = |batch: &Batch| {
        !batch.attributes().is_control()
            && batch.record_count() > 0
            && batch.base_offset().as_i64() < offsets.end
    };
    let mut next = low;
    while next < offsets.end {
        let stored = broker.fetch(partition, next, 1).await?;
        broker.refund(mq_broker::ReadCharge::of(&stored));
        if stored.batches.iter().any(is_unread) {
            return Ok(Some(Offset(low.cast_unsigned())));
        }
        if stored.next_offset.as_i64() <= next {
            break;
        }
        next = stored.next_offset.as_i64();
    }
    Ok(None)
}
