//! Finds records by the timestamps that their producers have given them, as Kafka's clients ask.
//!
//! A search reads the ranges of the log that `timestamp_index` cannot rule out, and tells the index what it has read. So
//! one that its client has given up on goes on from there when it is repeated.

use super::BrokerSession;
use crate::api::Error;
use mq_auth::Meter;
use mq_model::api::Isolation;
use mq_node::timestamp_index::{BoundedRange, UNKNOWN_MS, highest_in_header};
use mq_node::{NO_LEADER, OffsetSpec, ResolvedPartition};
use mq_types::Offset;
use mq_types::batch::Batch;
use std::cmp::Reverse;
use std::ops::Range;

const READ_BYTES: usize = 1 << 20;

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

impl FoundRecord {
    /// Greater for a higher timestamp and, among equal ones, for an earlier record.
    fn rank(&self) -> (i64, Reverse<Offset>) {
        (self.timestamp_ms, Reverse(self.offset))
    }
}

impl BrokerSession {
    /// The first record whose timestamp is at least this one, in ms since the Unix epoch.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`], but the client need only be allowed to describe the topic.
    pub async fn find_timestamp(
        &self,
        partition: &ResolvedPartition,
        timestamp_ms: i64,
    ) -> Result<Option<FoundRecord>, Error> {
        let ranges = self.ranges_to_search(partition).await?;
        for BoundedRange { mut offsets, .. } in
            ranges.into_iter().filter(|range| range.highest_ms >= timestamp_ms)
        {
            while !offsets.is_empty() {
                let (batches, read) = self.read_for_search(partition, &mut offsets).await?;
                for batch in batches.iter().filter(|batch| highest_in_header(batch) >= timestamp_ms) {
                    let mut records = self.records_in(batch, read.clone())?;
                    if let Some(found) = records.find(|record| record.timestamp_ms >= timestamp_ms) {
                        return Ok(Some(found));
                    }
                }
            }
        }
        Ok(None)
    }

    /// The first record with the highest timestamp.
    ///
    /// # Errors
    /// As for [`BrokerSession::find_timestamp`].
    pub async fn find_highest_timestamp(
        &self,
        partition: &ResolvedPartition,
    ) -> Result<Option<FoundRecord>, Error> {
        let (mut ranges, mut best) = (self.ranges_to_search(partition).await?, None::<FoundRecord>);
        ranges.sort_by_key(|range| Reverse(range.highest_ms));
        let may_beat = |best: Option<FoundRecord>, highest_ms: i64, from: Offset| {
            best.is_none_or(|best| (highest_ms, Reverse(from)) > best.rank())
        };
        for BoundedRange { mut offsets, highest_ms } in ranges {
            while !offsets.is_empty() && may_beat(best, highest_ms, offsets.start) {
                let (mut batches, read) = self.read_for_search(partition, &mut offsets).await?;
                // In this order, ascending timestamps cost one decompression for each read, not one for each batch.
                batches.sort_by_key(|batch| Reverse(highest_in_header(batch)));
                for batch in &batches {
                    if may_beat(best, highest_in_header(batch), batch.base_offset()) {
                        best =
                            self.records_in(batch, read.clone())?.chain(best).max_by_key(FoundRecord::rank);
                    }
                }
            }
        }
        Ok(best)
    }

    /// All that the reader may see, in order.
    async fn ranges_to_search(&self, partition: &ResolvedPartition) -> Result<Vec<BoundedRange>, Error> {
        let end = self.find_offset(partition, OffsetSpec::Latest).await?;
        let (views, quorum) = (&self.node().views, partition.quorum);
        Ok(views.timestamps.ranges(quorum, views.view(quorum).as_ref(), end.log_start..end.offset))
    }

    /// Reads the beginning of `left`, and takes it off. Returns the batches, and the offsets that were taken off.
    ///
    /// Reads without the permission to: a search shows only an offset and a time. As in Kafka, it finds the records of
    /// aborted transactions too.
    async fn read_for_search(
        &self,
        partition: &ResolvedPartition,
        left: &mut Range<Offset>,
    ) -> Result<(Vec<Batch>, Range<Offset>), Error> {
        self.wait_for_quota(Meter::BytesOut).await;
        let (caller, start) = (self.reading(Isolation::Uncommitted).caller, left.start);
        let mut fetched = match self.node().fetch(&caller, partition, start.0 as i64, READ_BYTES).await {
            Ok(fetched) if fetched.next_offset > start => fetched,
            Ok(_) => return Err(NO_LEADER), // a new leader that has yet to learn what is committed
            Err(error) => {
                // Retention may have passed the search.
                let log_start = self.bounds(partition).await?.log_start;
                left.start = log_start.max(start);
                return if log_start > start { Ok((Vec::new(), start..start)) } else { Err(error) };
            }
        };
        fetched.batches.retain(|batch| !batch.attributes().is_copy());
        let size_bytes = fetched.batches.iter().map(Batch::len_bytes).sum();
        self.charge(Meter::BytesOut, size_bytes);
        left.start = fetched.next_offset.min(left.end);
        let mut read = BoundedRange { offsets: start..left.start, highest_ms: i64::MIN };
        for batch in &fetched.batches {
            let highest_ms = match highest_in_header(batch) {
                UNKNOWN_MS => {
                    self.records_in(batch, read.offsets.clone())?.map(|record| record.timestamp_ms).max()
                }
                highest_ms => Some(highest_ms),
            };
            read.highest_ms = read.highest_ms.max(highest_ms.unwrap_or(i64::MIN));
        }
        if let Some(view) = self.view(partition.quorum) {
            self.node().views.timestamps.learn(partition.quorum, &view, &read, size_bytes);
        }
        Ok((fetched.batches, read.offsets))
    }

    /// The records of a batch that have these offsets.
    fn records_in(
        &self,
        batch: &Batch,
        offsets: Range<Offset>,
    ) -> Result<impl Iterator<Item = FoundRecord> + use<>, Error> {
        let records = batch
            .records(self.node().limits.decompressed_bytes_max)
            .map_err(|error| Error::CorruptLog { offset: batch.base_offset(), what: error.to_string() })?;
        let leader_epoch = batch.leader_epoch();
        let records = records.map_while(Result::ok).filter(move |record| offsets.contains(&record.offset));
        Ok(records.map(move |it| FoundRecord {
            offset: it.offset,
            timestamp_ms: it.timestamp_ms,
            leader_epoch,
        }))
    }
}
