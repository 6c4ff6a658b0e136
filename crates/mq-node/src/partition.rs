//! Partitions and offsets as callers name them, and the results of reads.

use mq_engine::PartitionView;
use mq_model::api::{Error, Isolation};
use mq_model::groups;
use mq_model::image::Topic;
use mq_types::batch::Batch;
use mq_types::{Offset, PartitionId, QuorumId, Term, TopicId};
use std::sync::Arc;

/// A partition as a client names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    /// The topic's name. Empty: the topic is named by `topic_id` alone.
    pub topic: String,
    /// The partition's number. A negative number is refused like that of any unknown partition.
    pub partition: i64,
    /// The topic's id, if the client knows it. `None`: whichever topic has the name now.
    pub topic_id: Option<TopicId>,
}

/// A partition that exists, as found by [`resolve`](crate::routing::resolve).
#[derive(Clone, Debug)]
pub struct ResolvedPartition {
    /// The topic.
    pub topic: Arc<Topic>,
    /// The partition's number.
    pub partition: u32,
    /// The partition's quorum.
    pub quorum: QuorumId,
}

impl ResolvedPartition {
    /// The partition of `topic` with this number.
    ///
    /// # Errors
    /// [`Error::UnknownPartition`], also for a negative number.
    pub fn of(topic: &Arc<Topic>, number: i64) -> Result<ResolvedPartition, Error> {
        let Some(found) = usize::try_from(number).ok().and_then(|at| topic.partitions.get(at)) else {
            return Err(Error::UnknownPartition {
                topic: topic.name.clone(),
                partition: number,
                partition_count: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            });
        };
        Ok(ResolvedPartition { topic: Arc::clone(topic), partition: found.id.0, quorum: found.quorum })
    }

    /// The partition as coordinators name it.
    pub fn key(&self) -> groups::TopicPartition {
        groups::TopicPartition::new(self.topic.id, PartitionId(self.partition))
    }
}

/// As people name it: `orders/3`.
impl std::fmt::Display for ResolvedPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.topic.name, self.partition)
    }
}

/// What to do with a batch when too many bytes or requests are in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenFull {
    /// Fail with OVERLOADED (unary calls). The batch is in no order with others, so it can wait for a new leader.
    Refuse,
    /// Wait for room (pipelined streams, which thereby stop reading). Batches that a task hands over one after the other
    /// are appended in this order. So one that a leader refuses is not sent to the next: later ones may be there already.
    Wait,
}

/// An offset in a partition, as a client asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// An offset, which must lie between the log start and the high watermark, both included.
    Offset(i64),
    /// The first record appended at or after this time, in ms since the Unix epoch. Without such a record, the same as
    /// `Latest`.
    TimeMs(i64),
    /// The log start.
    Earliest,
    /// The high watermark, confirmed by the leader. For a reader of committed transactions, the last stable offset.
    Latest,
}

/// The offset that an [`OffsetSpec`] stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    /// The offset.
    pub offset: Offset,
    /// The term of the record at the offset; at the end of the log, the leader's term.
    pub term: Term,
    /// When the record at the offset was appended, in ms since the Unix epoch. `None` at the end of the log.
    pub appended_at_ms: Option<i64>,
    /// The log start: the first offset that can still be read.
    pub log_start: Offset,
    /// The offset after the last committed record.
    pub high_watermark: Offset,
    /// Where the oldest open transaction begins, or else the high watermark.
    pub last_stable: Offset,
}

/// Where a partition begins and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The log start: the first offset that can still be read.
    pub log_start: Offset,
    /// The offset after the last committed record.
    pub high_watermark: Offset,
    /// Where the oldest open transaction begins, or else the high watermark.
    pub last_stable: Offset,
    /// The leader's term.
    pub term: Term,
}

impl Bounds {
    /// The bounds that a view shows.
    pub fn of(view: &PartitionView) -> Bounds {
        let PartitionView { log_start, high_watermark, last_stable, term, .. } = *view;
        Bounds { log_start, high_watermark, last_stable, term }
    }

    /// Raises each offset to that of `other`, and keeps the term.
    pub(crate) fn raise_to(&mut self, other: Bounds) {
        self.log_start = self.log_start.max(other.log_start);
        self.high_watermark = self.high_watermark.max(other.high_watermark);
        self.last_stable = self.last_stable.max(other.last_stable);
    }

    /// The offset at which a reader has to stop.
    pub fn end(&self, isolation: Isolation) -> Offset {
        isolation.end(self.last_stable, self.high_watermark)
    }

    /// Whether a reader at this offset has to wait: it is in range, and has all that it may read.
    pub fn has_nothing_at(&self, offset: i64, isolation: Isolation) -> bool {
        (self.end(isolation).as_i64()..=self.high_watermark.as_i64()).contains(&offset)
    }
}

/// The result of one read of a partition.
#[derive(Debug)]
pub struct Fetched {
    /// Whole batches. The first one may begin before the offset that was asked for.
    pub batches: Vec<Batch>,
    /// The offset at which the next read begins.
    pub next_offset: Offset,
    /// The partition's bounds at the time of the read.
    pub bounds: Bounds,
}
