//! Finds records by the timestamps that their producers have given them, as Kafka's clients ask.
//!
//! The log's index knows only when records were appended. That is usually just after their timestamps, so it says where
//! to begin reading. Every search reads a bounded amount, and skips ahead after that as if timestamps ascended.

use super::BrokerSession;
use crate::api::Error;
use crate::broker::{Fetched, OffsetSpec, ResolvedPartition};
use mq_auth::Meter;
use mq_types::Offset;
use mq_types::batch::Batch;

const READ_BYTES: usize = 1 << 20;
/// So many reads of a search skip nothing.
const READS_IN_ORDER_MAX_COUNT: usize = 64;
/// By how much timestamps are first taken to be ahead of the broker's clock, in ms.
const AHEAD_MS: i64 = 1_000;

/// The record that a search by timestamp has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundRecord {
    /// The record's offset.
    pub offset: Offset,
    /// The record's timestamp, in ms since the Unix epoch.
    pub timestamp_ms: i64,
    /// The leader epoch of the record's batch.
    pub leader_epoch: i32,
}

impl BrokerSession {
    /// The first record whose timestamp is at least this one, in ms since the Unix epoch. Where timestamps do not ascend,
    /// an earlier one is missed if it was dated ahead by more than a second, or lies behind 64 MiB of backdated ones.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`], but the client need only be allowed to describe the topic.
    pub async fn find_timestamp(
        &self,
        partition: &ResolvedPartition,
        timestamp_ms: i64,
    ) -> Result<Option<FoundRecord>, Error> {
        let (mut from, end) = self.range_to_search(partition, timestamp_ms).await?;
        let (mut until, mut reads) = (end, 0);
        while from < end {
            reads += 1;
            let at = if reads <= READS_IN_ORDER_MAX_COUNT { from } else { from.max(halfway(from, until)) };
            let fetched = self.read_for_search(partition, at, READ_BYTES).await?;
            match self.first_since(&fetched.batches, at, timestamp_ms)? {
                Some(found) if at == from || found.offset > at => return Ok(Some(found)),
                Some(_) => until = at,
                None if fetched.next_offset <= at => break,
                None => from = fetched.next_offset,
            }
        }
        Ok(None)
    }

    /// The first record with the highest timestamp. Of a log with more than 64 MiB, only samples and the end are read.
    ///
    /// # Errors
    /// As for [`BrokerSession::find_timestamp`].
    pub async fn find_highest_timestamp(
        &self,
        partition: &ResolvedPartition,
    ) -> Result<Option<FoundRecord>, Error> {
        let end = self.find_offset(partition, OffsetSpec::Latest).await?;
        let (mut from, mut reads, mut best) = (end.log_start, 0, None::<FoundRecord>);
        while from < end.high_watermark {
            reads += 1;
            let at = if reads <= READS_IN_ORDER_MAX_COUNT { from } else { halfway(from, end.high_watermark) };
            let fetched = self.read_for_search(partition, at, READ_BYTES).await?;
            for batch in &fetched.batches {
                let better_ms = best.map_or(i64::MIN, |best| best.timestamp_ms.saturating_add(1));
                for record in self.records_since(batch, end.log_start, better_ms)? {
                    best = best.filter(|best| best.timestamp_ms >= record.timestamp_ms).or(Some(record));
                }
            }
            from = fetched.next_offset.max(Offset(at.0 + 1));
        }
        Ok(best)
    }

    /// From the first record that was appended at about this time, to the high watermark. Goes further back for as long
    /// as the record before the range is late enough too.
    async fn range_to_search(
        &self,
        partition: &ResolvedPartition,
        timestamp_ms: i64,
    ) -> Result<(Offset, Offset), Error> {
        let mut ahead_ms = AHEAD_MS;
        loop {
            let found = self
                .find_offset(partition, OffsetSpec::TimeMs(timestamp_ms.saturating_sub(ahead_ms)))
                .await?;
            if found.offset > found.log_start && ahead_ms < i64::MAX {
                let before = self.read_for_search(partition, Offset(found.offset.0 - 1), 1).await?;
                if self.first_since(&before.batches, found.log_start, timestamp_ms)?.is_some() {
                    ahead_ms = ahead_ms.saturating_mul(2);
                    continue;
                }
            }
            return Ok((found.offset, found.high_watermark));
        }
    }

    fn first_since(
        &self,
        batches: &[Batch],
        from: Offset,
        timestamp_ms: i64,
    ) -> Result<Option<FoundRecord>, Error> {
        for batch in batches {
            if let Some(found) = self.records_since(batch, from, timestamp_ms)?.next() {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The records of a batch from this offset and this timestamp on.
    fn records_since(
        &self,
        batch: &Batch,
        from: Offset,
        timestamp_ms: i64,
    ) -> Result<impl Iterator<Item = FoundRecord> + use<>, Error> {
        // Some producers leave the highest timestamp of a batch at -1.
        let may_have_any = batch.max_timestamp_ms() >= timestamp_ms || batch.max_timestamp_ms() < 0;
        let records =
            may_have_any.then(|| batch.records(self.inner.limits.decompressed_bytes_max)).transpose();
        let records = records
            .map_err(|error| Error::CorruptLog { offset: batch.base_offset(), what: error.to_string() })?;
        let leader_epoch = batch.leader_epoch();
        let records = records.into_iter().flatten().map_while(Result::ok);
        let records = records.map(move |it| FoundRecord {
            offset: it.offset,
            timestamp_ms: it.timestamp_ms,
            leader_epoch,
        });
        Ok(records.filter(move |record| record.offset >= from && record.timestamp_ms >= timestamp_ms))
    }

    /// Reads without the permission to: a search shows only an offset and a time.
    async fn read_for_search(
        &self,
        partition: &ResolvedPartition,
        from: Offset,
        bytes_max: usize,
    ) -> Result<Fetched, Error> {
        self.wait_for_quota(Meter::BytesOut).await;
        let fetched = self.inner.fetch(&self.caller, partition, from.0 as i64, bytes_max).await?;
        self.charge(Meter::BytesOut, fetched.batches.iter().map(Batch::len_bytes).sum());
        Ok(fetched)
    }
}

fn halfway(from: Offset, until: Offset) -> Offset {
    Offset(from.0.midpoint(until.0))
}
