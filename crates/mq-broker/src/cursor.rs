//! A reader's place in one partition: where it begins, when it waits, and what it does after a trim or a passing error.

use crate::api::Error;
use crate::{Bounds, BrokerSession, OffsetSpec, ResolvedPartition, TopicPartition};
use futures::FutureExt;
use futures::future::select_all;
use mq_types::{ErrorReason, Index, Offset};
use std::time::Duration;
use tokio::time::Instant;

/// The pause after a transient error, such as during an election.
pub const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// For how long a stream hides the transient errors of a partition. Longer than a failover.
const STALL_MAX: Duration = Duration::from_secs(5);

/// Where a reader begins that wants the nearest record if its own is gone, or has yet to come.
#[derive(Clone, Copy, Debug)]
pub enum Start {
    /// At this offset.
    At(Offset),
    /// At the last record.
    Last,
    /// After the last record.
    Next,
    /// At the first record that was appended at or after this time, in ms since the Unix epoch.
    TimeMs(i64),
}

/// The next offset that a reader reads in one partition.
#[derive(Clone, Debug)]
pub struct Cursor {
    /// The partition.
    pub partition: ResolvedPartition,
    /// The offset of the next record to read.
    pub next: i64,
    /// The bounds that came with the last read; `None` before the first.
    pub told: Option<Bounds>,
    /// The revision of the metadata whose truncations of the log the reader has followed; `None` before the first look.
    cuts_seen: Option<Index>,
}

impl Cursor {
    /// Begins at this offset, which is not checked.
    pub fn at(partition: ResolvedPartition, next: i64) -> Cursor {
        Cursor { partition, next, told: None, cuts_seen: None }
    }

    /// The handle for the cursor's next read. After the first, a follower that has the records need not ask the leader.
    pub fn reader(&self, broker: &BrokerSession) -> BrokerSession {
        broker.reading_on(self.told)
    }

    /// Finds the partition and the offset to begin at.
    ///
    /// # Errors
    /// As for [`BrokerSession::resolve`] and [`BrokerSession::find_offset`].
    pub async fn open(
        broker: &BrokerSession,
        to: &TopicPartition,
        start: OffsetSpec,
    ) -> Result<Cursor, Error> {
        let partition = broker.resolve(to)?;
        let next = match start {
            OffsetSpec::Offset(offset) => offset,
            other => broker.find_offset(&partition, other).await?.offset.as_i64(),
        };
        Ok(Cursor::at(partition, next))
    }

    /// Begins as near to `start` as the log allows.
    ///
    /// # Errors
    /// As for [`BrokerSession::find_offset`].
    pub async fn near(
        broker: &BrokerSession,
        partition: ResolvedPartition,
        start: Start,
    ) -> Result<Cursor, Error> {
        let spec = if let Start::TimeMs(ms) = start { OffsetSpec::TimeMs(ms) } else { OffsetSpec::Latest };
        let found = broker.find_offset(&partition, spec).await?;
        let next = match start {
            Start::Next | Start::TimeMs(_) => found.offset,
            Start::Last => Offset(found.offset.0.saturating_sub(1)),
            Start::At(offset) => offset.min(found.offset),
        };
        Ok(Cursor::at(partition, next.max(found.log_start).as_i64()))
    }

    /// Prepares the next read after one has failed, for a reader that cannot be told: skips records that were deleted,
    /// or pauses if the error may pass.
    ///
    /// # Errors
    /// `error`, if it lasts.
    pub async fn recover(&mut self, error: Error) -> Result<(), Error> {
        match error.log_start() {
            Some(log_start) if log_start > self.offset() => self.next = log_start.as_i64(),
            _ if error.reason().retriable() => tokio::time::sleep(RETRY_PAUSE).await,
            _ => return Err(error),
        }
        Ok(())
    }

    /// Whether there is nothing to read, as far as the broker knows without asking the leader. For readers that go on
    /// to wait for records: it saves them a call to another broker for each idle partition.
    pub fn is_at_end(&self, broker: &BrokerSession) -> bool {
        // A reader with one busy partition never waits, so nothing else would watch its idle ones.
        broker.watch_bounds(&self.partition);
        broker
            .known_bounds(&self.partition)
            .is_some_and(|bounds| bounds.has_nothing_at(self.next, broker.isolation()))
    }

    /// The offset below the cursor at which a repair or a recovery has truncated the log since the last call. New records get
    /// the offsets from there on, and the reader would skip them.
    pub fn cut_behind(&mut self, broker: &BrokerSession) -> Option<Offset> {
        let image = broker.node().images.current();
        let seen = self.cuts_seen.replace(image.revision).filter(|seen| *seen != image.revision)?;
        image.cut_after(self.partition.quorum, seen).filter(|cut| *cut < self.offset())
    }

    /// Goes back to [`Cursor::cut_behind`], for a reader that cannot be told.
    pub fn follow_cuts(&mut self, broker: &BrokerSession) {
        if let Some(cut) = self.cut_behind(broker) {
            self.next = cut.as_i64();
            self.told = None;
        }
    }

    /// Whether the next read would wait for the store, whose download this begins. A reader of several partitions goes on with
    /// the others meanwhile, and [`wait_for_any`] ends when the records are here.
    pub fn awaits_store(&self, broker: &BrokerSession) -> bool {
        broker.prefetch(&self.partition, self.offset()).now_or_never().is_none()
    }

    /// Checks, without reading, that the topic still exists and that the record at the cursor's offset was not deleted.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`].
    pub async fn check(&self, broker: &BrokerSession) -> Result<(), Error> {
        let (topic, partition) = (self.partition.topic.name.clone(), i64::from(self.partition.partition));
        broker.resolve(&TopicPartition { topic, partition, topic_id: Some(self.partition.topic.id) })?;
        let Bounds { log_start, high_watermark, .. } = match broker.known_bounds(&self.partition) {
            Some(bounds) => bounds,
            None => broker.bounds(&self.partition).await?,
        };
        if self.next >= log_start.as_i64() {
            return Ok(());
        }
        broker.count_if_error(Err(Error::OffsetOutOfRange { asked: self.next, log_start, high_watermark }))
    }

    /// The cursor's offset, for waiting until there are records. A negative offset, which no log has, becomes 0.
    pub fn offset(&self) -> Offset {
        Offset(u64::try_from(self.next).unwrap_or(0))
    }
}

/// Whether a stream tries again without telling its client of the error. NOT_LEADER comes only to clients that have
/// asked for it, see [`BrokerSession::without_forwarding`].
pub fn is_transient(error: &Error) -> bool {
    error.reason().retriable() && error.reason() != ErrorReason::NotLeader
}

/// Since when all reads of a partition have failed.
#[derive(Default)]
pub struct Stall(Option<Instant>);

impl Stall {
    /// Notes the result of a read, and returns whether it is an error to retry without telling the client. An error that
    /// lasts is not hidden: another broker may be able to reach the leader.
    pub fn hides<T>(&mut self, read: &Result<T, Error>, now: Instant) -> bool {
        self.0 = read.as_ref().is_err_and(is_transient).then_some(self.0.unwrap_or(now));
        self.0.is_some_and(|since| now - since < STALL_MAX)
    }
}

/// Waits until one of the partitions has records from its offset on, or has otherwise changed; at most `wait`.
pub async fn wait_for_any(
    broker: &BrokerSession,
    partitions: Vec<(&ResolvedPartition, Offset)>,
    wait: Duration,
) {
    let mut news = Vec::with_capacity(partitions.len());
    for (partition, offset) in partitions {
        news.push(Box::pin(async move {
            if tokio::time::timeout(wait, broker.prefetch(partition, offset)).await.is_err() {
                return Ok(());
            }
            broker.readable_after(partition, offset, wait).await
        }));
    }
    if news.is_empty() {
        tokio::time::sleep(wait).await;
    } else if select_all(news).await.0.is_err() {
        tokio::time::sleep(wait.min(RETRY_PAUSE)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errors_are_hidden_until_they_have_lasted_five_seconds() {
        let (mut stall, start) = (Stall::default(), Instant::now());
        let failed = Err(Error::NoLeader { retry_after_ms: 1 });
        let hidden = [(0, &failed), (4, &Ok(())), (6, &failed), (10, &failed), (11, &failed)]
            .map(|(seconds, read)| stall.hides(read, start + Duration::from_secs(seconds)));
        assert_eq!(hidden, [true, false, true, true, false]);
    }
}
