//! Reads single records for the consumers of queues: from the cache that scans fill, or else like any other reader.

use crate::forward::{Caller, is_not_leading};
use crate::node::Node;
use crate::partition::ResolvedPartition;
use crate::reads::record_cache::{Span, detached};
use crate::reads::scans::read_bytes;
use crate::refusals::{RETRY_PAUSE, RETRY_SOON_MS, jittered};
use mq_model::api::{Error, Isolation};
use mq_types::Offset;
use mq_types::batch::Record;
use std::sync::Arc;
use tokio::time::Instant;

/// A reader that has taken records from spans of this size copies all further ones, in bytes.
const SHARED_SPANS_BYTES_MAX: usize = 4 << 20;

/// Reads records of one partition by their locations. Neighbours share a read.
pub struct RecordReader<'a> {
    node: &'a Node,
    caller: Caller,
    partition: ResolvedPartition,
    span: Option<Arc<Span>>,
    /// The size of the spans that records were taken from. Each record keeps its whole batch in memory.
    spans_bytes: usize,
}

impl Node {
    /// A reader of single committed records of a partition.
    pub fn record_reader(&self, caller: &Caller, partition: ResolvedPartition) -> RecordReader<'_> {
        let caller = Caller { only_leader: None, isolation: Isolation::Committed, ..caller.clone() };
        RecordReader { node: self, caller, partition, span: None, spans_bytes: 0 }
    }
}

impl RecordReader<'_> {
    /// The record at this location, which must be below the last stable offset; `None`: there is none. About
    /// `wanted_count` records from there on will be asked for.
    pub async fn read(&mut self, location: u64, wanted_count: usize) -> Result<Option<Record>, Error> {
        let (cache, quorum) = (&self.node.scans.cache, self.partition.quorum);
        let span = self.span.take().filter(|span| span.offsets.contains(&location));
        let is_new = span.is_none();
        let span = match span
            .or_else(|| cache.get(quorum, location))
            .or_else(|| cache.get_upcoming(quorum, location))
        {
            Some(span) => span,
            None => Box::pin(self.read_span(location, wanted_count)).await?,
        };
        self.spans_bytes += if is_new { span.size_bytes } else { 0 };
        let record = self.span.insert(span).get(location).cloned();
        // A response is charged only for its records, but shared ones keep their span alive after the cache has evicted it.
        let is_copied = self.node.limits.memory.is_tight() || self.spans_bytes > SHARED_SPANS_BYTES_MAX;
        Ok(if is_copied { record.map(detached) } else { record })
    }

    async fn read_span(&self, location: u64, wanted_count: usize) -> Result<Arc<Span>, Error> {
        let deadline =
            self.caller.waits_until.unwrap_or_else(|| Instant::now() + self.node.limits.leaders_wait());
        loop {
            let pause = jittered(RETRY_PAUSE);
            match self.try_read_span(location, wanted_count).await {
                Err(error) if is_not_leading(&error) && Instant::now() + pause < deadline => {
                    self.node.check_running()?;
                }
                outcome => return outcome,
            }
            tokio::time::sleep(pause).await;
        }
    }

    async fn try_read_span(&self, location: u64, wanted_count: usize) -> Result<Arc<Span>, Error> {
        let scans = &self.node.scans;
        let quorum = self.partition.quorum;
        let _memory = scans.rereads.acquire(quorum).await;
        // The reader whose turn has just ended may have read the same batch.
        if let Some(span) = scans.cache.get(quorum, location) {
            return Ok(span);
        }

        let caller = self.caller.without_waiting();
        let fetched = self
            .node
            .fetch(&caller, &self.partition, location.cast_signed(), read_bytes(wanted_count as u64))
            .await?;
        if fetched.next_offset.0 <= location {
            return Err(Error::OffsetNotAvailable { asked: Offset(location), retry_after_ms: RETRY_SOON_MS });
        }
        let bytes_max = self.node.limits.decompressed_bytes_max;
        scans.cache.decode(quorum, location..fetched.next_offset.0, &fetched.batches, &[], bytes_max)
    }
}
