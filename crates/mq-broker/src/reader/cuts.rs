//! Finds the truncations that a reader has missed.
//!
//! After a recovery or a repair has truncated a log, new records get the offsets of the lost ones, and a reader beyond that
//! point would skip them. The metadata records each truncation with its revision, so a reader keeps a revision with its offsets.

use crate::api::Error;
use crate::{Bounds, BrokerSession, OffsetSpec, ReadCharge, ResolvedPartition};
use mq_model::image::Image;
use mq_types::{Batch, Index, Offset, QuorumId, Term, TopicId};
use std::collections::BTreeMap;

/// What a reader knows of the log that its position belongs to.
#[derive(Clone, Copy, Debug)]
pub enum CutCheck {
    /// The metadata whose truncations the position accounts for.
    Metadata(CutsSeen),
    /// The leader epoch of the reader's last record (0: unknown), for a client that keeps its own position.
    Epoch(i32),
    /// The check is made elsewhere: by a Kafka client, by a search, or by the reader of a group's member.
    Delegated,
}

impl CutCheck {
    /// For a reader that is about to look up its offset.
    pub fn from_now(broker: &BrokerSession) -> CutCheck {
        CutCheck::Metadata(CutsSeen::now(broker))
    }

    /// Advances to this broker's metadata, and returns the lowest truncation on the way.
    pub(super) fn missed_cut(
        &mut self,
        broker: &BrokerSession,
        partition: &ResolvedPartition,
    ) -> Option<Offset> {
        let CutCheck::Metadata(seen) = self else { return None };
        seen.catch_up_with(broker, partition)
    }

    /// Checks a read from the offset `from`, whose last record has `read_epoch`. Records that reuse offsets have a later
    /// epoch than any that the reader has seen, so the check costs nothing unless the epoch rises.
    pub(super) async fn check_epoch(
        &mut self,
        broker: &BrokerSession,
        partition: &ResolvedPartition,
        from: Offset,
        bounds: Bounds,
        read_epoch: i32,
    ) -> Result<(), Error> {
        let CutCheck::Epoch(epoch) = self else { return Ok(()) };
        if (1..read_epoch).contains(epoch) && from > bounds.log_start {
            let term = Term(epoch.cast_unsigned().into());
            let passed = bounds.log_start.max(broker.inherited_end(partition)).as_i64()..from.as_i64();
            if let Some(cut) = Box::pin(first_unread(broker, partition, passed, term)).await? {
                return broker.count_if_error(Err(log_cut(from, cut, Some(bounds))));
            }
        }
        if read_epoch != 0 {
            *epoch = read_epoch;
        }
        Ok(())
    }
}

/// The error for a reader whose position lies beyond a truncation.
pub(crate) fn log_cut(position: Offset, cut: Offset, bounds: Option<Bounds>) -> Error {
    let log_start = bounds.map_or(cut, |it| it.log_start);
    let high_watermark = bounds.map_or(cut, |it| it.high_watermark);
    Error::LogCut { asked: position.as_i64(), cut, log_start, high_watermark }
}

/// The first offset among `offsets` with a later term, if a record follows there that the reader would have been given. A
/// reader also passes markers, aborted records and gaps, so a later term alone proves nothing.
async fn first_unread(
    broker: &BrokerSession,
    partition: &ResolvedPartition,
    offsets: std::ops::Range<i64>,
    term: Term,
) -> Result<Option<Offset>, Error> {
    let mut low = offsets.start;
    let mut high = offsets.end;
    // Usually only the leader has changed, which one lookup at the end shows.
    let mut middle = high - 1;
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
        broker.refund(ReadCharge::of(&stored));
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

/// The metadata whose truncations a reader's offsets already account for.
/// No permission is checked here, so only a client that may read the topic may be told of a truncation.
#[derive(Clone, Copy, Debug)]
pub struct CutsSeen {
    revision: Index,
    /// Whether the revision dates from another cluster id. Each `mqd recover` changes the id.
    is_foreign: bool,
}

impl CutsSeen {
    /// For a reader that is about to look up its offsets.
    pub fn now(broker: &BrokerSession) -> CutsSeen {
        CutsSeen { revision: broker.revision(), is_foreign: false }
    }

    /// The text that a client keeps with its offsets.
    pub fn to_token(self, broker: &BrokerSession) -> String {
        let image = broker.node().images.current();
        let cluster_id = if self.is_foreign { "" } else { &image.cluster_id };
        format!("{}@{cluster_id}", self.revision.0)
    }

    /// The inverse of [`CutsSeen::to_token`]; `None` if the token is malformed.
    pub fn from_token(broker: &BrokerSession, token: &str) -> Option<CutsSeen> {
        let (revision, cluster_id) = token.split_once('@')?;
        let is_foreign = cluster_id != broker.node().images.current().cluster_id;
        Some(CutsSeen { revision: Index(revision.parse().ok()?), is_foreign })
    }

    /// Advances to this broker's metadata, and returns the partition's lowest truncation on the way.
    pub fn catch_up_with(&mut self, broker: &BrokerSession, partition: &ResolvedPartition) -> Option<Offset> {
        let image = broker.node().images.current();
        self.advance(&image)?.lowest_missed(&image, partition.quorum)
    }

    /// The same as [`CutsSeen::catch_up_with`] for all partitions of a topic.
    pub fn catch_up(&mut self, broker: &BrokerSession, topic: TopicId) -> BTreeMap<u32, Offset> {
        let image = broker.node().images.current();
        let Some(before) = self.advance(&image) else { return BTreeMap::new() };
        let partitions = image.topics.get(&topic).into_iter().flat_map(|topic| &topic.partitions);
        partitions.filter_map(|it| Some((it.id.0, before.lowest_missed(&image, it.quorum)?))).collect()
    }

    /// Returns the previous value, if the image is newer. A reader may come from a broker that is ahead of this one, and
    /// must not be rewound twice.
    fn advance(&mut self, image: &Image) -> Option<CutsSeen> {
        let is_behind = self.is_foreign || self.revision < image.revision;
        is_behind.then(|| std::mem::replace(self, CutsSeen { revision: image.revision, is_foreign: false }))
    }

    fn lowest_missed(self, image: &Image, quorum: QuorumId) -> Option<Offset> {
        match image.cut_after(quorum, self.revision) {
            // A second recovery from the same copy of the data reuses the revisions of the first.
            None if self.is_foreign => image.cut_after(quorum, Index(0)),
            cut => cut,
        }
    }
}
