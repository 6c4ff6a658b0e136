//! The read path of all front ends: authorization, quota, memory, waiting, follower reads and truncation.
//!
//! A front end supplies an [`Encoder`]. A stream drives a [`Reader`], which reads its partitions in turn. A request for one
//! partition is a [`long_poll`]. A response that spans partitions holds one permit, and reads each [`Cursor`] under it.

mod cursor;
mod cuts;
mod encoder;
mod skips;
mod waiting;

pub use self::cursor::{Cursor, MemoryWait, Read, Start};
pub(crate) use self::cuts::log_cut;
pub use self::cuts::{CutCheck, CutsSeen};
pub use self::encoder::Encoder;
pub(crate) use self::waiting::Stall;
pub use self::waiting::{is_transient, long_poll, try_wait_for_any, wait_for_any};
pub use mq_node::RETRY_PAUSE;

use self::skips::SkipLog;
use crate::api::Error;
use crate::responses::{ResponsePermit, ResponseShare};
use crate::{BrokerSession, OffsetSpec, TopicPartition};
use mq_auth::Meter;
use mq_node::jittered;
use mq_types::TopicId;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest wait for new records. Afterwards all partitions are checked again.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The topic, or its id where the client gives no name; and the partition's number.
type Key = (String, Option<TopicId>, i64);

/// A partition to read.
#[derive(Clone, Debug)]
pub struct PartitionRequest {
    /// The partition as the client names it.
    pub to: TopicPartition,
    /// Where to begin.
    pub start: OffsetSpec,
    /// The size of a response, unless a single record is larger.
    pub bytes_max: usize,
    /// Which log `start` refers to.
    pub cuts: CutCheck,
}

/// What a stream does when one of its partitions cannot be read. The other partitions continue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OnError {
    /// Reports the error, a transient one only if it lasts, and leaves the partition until the next seek.
    Report,
    /// For a member of a group. No other member reads the partition, so a transient error that lasts is reported, but does not
    /// end the reading. A missing partition is not reported: it is about to be revoked, or some broker's metadata is behind.
    ///
    /// After a truncation the partition pauses, because the coordinator is about to remove the member and rewind the group.
    /// A member that is not removed within some seconds is rewound. An error could make it reset to the end of the log.
    ReportAndRetry,
    /// For a client that cannot be told: logs and skips deleted records, rewinds to a truncation, and retries transient errors.
    Resume,
}

/// A response that is ready in the [`Encoder`].
pub struct Response {
    /// The cursor of this read is not beyond the stop offset, but the encoder's records may be.
    pub read: Read,
    /// The memory of the response, to be kept until it is in the socket.
    pub permit: ResponsePermit,
    /// As given to [`Reader::seek`].
    pub correlation_id: i64,
}

/// A partition that could not be read.
#[derive(Debug)]
pub struct Failure {
    /// The partition, with the start from which it would continue.
    pub request: PartitionRequest,
    /// As given to [`Reader::seek`].
    pub correlation_id: i64,
    /// The cause, which is already counted in the metrics.
    pub error: Error,
}

/// Reads the partitions of a stream in turn.
pub struct Reader {
    /// While the client has no credit, only errors are returned, and new records do not end a wait.
    pub has_credit: bool,
    /// Where each partition that is opened from now on ends; `None`: nowhere.
    pub stop: Option<OffsetSpec>,
    broker: BrokerSession,
    memory: Arc<ResponseShare>,
    on_error: OnError,
    partitions: BTreeMap<Key, PartitionReader>,
    /// The partition whose records were returned last. The next pass begins after it, so that none starves the others.
    last_read: Option<Key>,
    /// Whether the last pass has hidden an error.
    must_retry: bool,
    skips: SkipLog,
}

struct PartitionReader {
    request: PartitionRequest,
    correlation_id: i64,
    /// `None` until the start and stop offsets are known. Times and anchors need a leader for that.
    cursor: Option<Cursor>,
    stop: Option<i64>,
    is_failed: bool,
    stall: Stall,
    /// How long a member has waited for its removal after a truncation.
    cut_stall: Stall,
}

impl Reader {
    /// A reader without partitions. A partition without a leader holds up no other.
    pub fn new(broker: &BrokerSession, memory: &Arc<ResponseShare>, on_error: OnError) -> Reader {
        Reader {
            has_credit: true,
            stop: None,
            broker: broker.waiting_for_leaders(Duration::ZERO),
            memory: Arc::clone(memory),
            on_error,
            partitions: BTreeMap::new(),
            last_read: None,
            must_retry: false,
            skips: SkipLog::default(),
        }
    }

    /// Adds a partition, or continues it at another offset. The next pass looks the offset up.
    pub fn seek(&mut self, mut request: PartitionRequest, correlation_id: i64) {
        if self.on_error == OnError::ReportAndRetry && matches!(request.cuts, CutCheck::Delegated) {
            request.cuts = CutCheck::from_now(&self.broker);
        }
        let partition = PartitionReader {
            request,
            correlation_id,
            cursor: None,
            stop: None,
            is_failed: false,
            stall: Stall::default(),
            cut_stall: Stall::default(),
        };
        self.partitions.insert(key(&partition.request.to), partition);
    }

    /// Adds the partition of a cursor.
    pub fn add(&mut self, cursor: &Cursor) {
        let to = cursor.topic_partition();
        let start = OffsetSpec::Offset(cursor.next);
        self.seek(PartitionRequest { to, start, bytes_max: usize::MAX, cuts: cursor.cuts }, 0);
    }

    /// Looks up and validates the offsets of all partitions now. `broker` may wait for leaders.
    ///
    /// # Errors
    /// As for [`BrokerSession::find_offset`]. Transient errors are left to the next pass, unless that could skip records.
    pub async fn open(&mut self, broker: &BrokerSession) -> Result<(), Error> {
        for partition in self.partitions.values_mut() {
            let start = partition.request.start;
            let broker = if partition.would_skip() { broker } else { &self.broker };
            let opened = match (partition.open(broker, self.stop).await, start) {
                (Ok(cursor), OffsetSpec::Offset(_)) => {
                    broker.find_offset(&cursor.partition, start).await.map(drop)
                }
                (opened, _) => opened.map(drop),
            };
            if opened.as_ref().is_err_and(|error| partition.would_skip() || !is_transient(error)) {
                return opened;
            }
        }
        Ok(())
    }

    /// Stops reading a partition.
    pub fn remove(&mut self, partition: &TopicPartition) {
        self.partitions.remove(&key(partition));
    }

    /// The number of partitions, including those that have ended.
    pub fn partitions_count(&self) -> usize {
        self.partitions.len()
    }

    /// Whether every partition has reached its stop offset or failed.
    pub fn has_ended(&self) -> bool {
        self.partitions.values().all(PartitionReader::has_ended)
    }

    /// Makes one pass over the partitions, until one has records. `None`: call [`Reader::wait`]. Cancelling loses nothing.
    ///
    /// # Errors
    /// As [`OnError`] says.
    pub async fn read(
        &mut self,
        encoder: &mut dyn Encoder,
        bytes_max: usize,
    ) -> Result<Option<Response>, Box<Failure>> {
        let broker = &self.broker;
        broker.wait_for_quota(Meter::BytesOut).await;
        self.must_retry = false;

        let last = self.last_read.clone().unwrap_or((String::new(), None, i64::MIN));
        for range in [(Excluded(&last), Unbounded), (Unbounded, Included(&last))] {
            for (key, partition) in self.partitions.range_mut::<Key, _>(range) {
                let read = match partition.is_readable(broker, self.stop, self.has_credit).await {
                    Ok(true) => partition.read(broker, &self.memory, encoder, bytes_max).await,
                    idle => idle.map(|_| None),
                };
                let is_brief = !partition.would_skip() && partition.stall.hides(&read, Instant::now());
                let error = match read {
                    Ok(None) => continue,
                    Ok(response) => {
                        self.last_read = Some(key.clone());
                        return Ok(response);
                    }
                    Err(error) => error,
                };

                let skips = &mut self.skips;
                let is_hidden = match self.on_error {
                    OnError::Report => is_brief,
                    OnError::ReportAndRetry if matches!(error, Error::LogCut { .. }) => {
                        partition.cut_stall.is_brief(Instant::now())
                            || partition.reposition(broker, &error, skips)
                    }
                    OnError::ReportAndRetry => is_brief || error.reason().is_gone(),
                    // A pause would let retention overtake the cursor again.
                    OnError::Resume if partition.reposition(broker, &error, skips) => continue,
                    OnError::Resume => error.reason().retriable(),
                };
                if !is_hidden {
                    return Err(partition.fail(error, self.on_error));
                }
                self.must_retry = true;
            }
        }
        Ok(None)
    }

    /// Waits until the next pass may have a result.
    pub async fn wait(&self) {
        if self.must_retry {
            return sleep(jittered(RETRY_PAUSE)).await;
        }
        let cursors =
            Vec::from_iter(self.partitions.values().filter(|it| !it.has_ended()).flat_map(|it| &it.cursor));
        if self.has_credit {
            return wait_for_any(&self.broker, cursors, WAIT_MAX).await;
        }
        let beyond_records =
            Vec::from_iter(cursors.into_iter().map(|it| Cursor { next: i64::MAX, ..it.clone() }));
        wait_for_any(&self.broker, beyond_records.iter().collect(), WAIT_MAX).await;
    }
}

impl PartitionReader {
    fn has_ended(&self) -> bool {
        match (&self.cursor, self.stop) {
            (Some(cursor), Some(stop)) if cursor.next >= stop => true,
            _ => self.is_failed,
        }
    }

    /// Whether finding the start later would silently skip the records that are produced meanwhile.
    fn would_skip(&self) -> bool {
        self.cursor.is_none() && self.request.start == OffsetSpec::Latest
    }

    async fn open(&mut self, broker: &BrokerSession, stop: Option<OffsetSpec>) -> Result<&mut Cursor, Error> {
        let PartitionRequest { to, start, cuts, .. } = &mut self.request;
        // An offset that is looked up now belongs to the present log.
        if matches!(cuts, CutCheck::Metadata(_)) && !matches!(start, OffsetSpec::Offset(_)) {
            *cuts = CutCheck::from_now(broker);
        }
        if let Some(stop) = stop {
            self.stop = Some(Cursor::open(broker, to, stop, *cuts).await?.next);
        }
        Ok(self.cursor.insert(Cursor::open(broker, to, *start, *cuts).await?))
    }

    async fn is_readable(
        &mut self,
        broker: &BrokerSession,
        stop: Option<OffsetSpec>,
        has_credit: bool,
    ) -> Result<bool, Error> {
        if self.cursor.is_none() && !self.is_failed {
            self.open(broker, stop).await?;
        }
        if self.has_ended() {
            return Ok(false);
        }

        let cursor = self.cursor.as_mut().expect("the partition is open");
        // A truncated log may have grown back to exactly this offset, and would look idle.
        cursor.check_cuts(broker)?;
        if !has_credit {
            return cursor.check(broker).await.map(|()| false);
        }
        Ok(!cursor.is_at_end(broker) && !cursor.awaits_store(broker))
    }

    async fn read(
        &mut self,
        broker: &BrokerSession,
        memory: &Arc<ResponseShare>,
        encoder: &mut dyn Encoder,
        bytes_max: usize,
    ) -> Result<Option<Response>, Error> {
        let cursor = self.cursor.as_mut().expect("the partition is open");
        let bytes_max = bytes_max.min(self.request.bytes_max);
        let (mut read, permit) =
            cursor.read_with_permit(broker, memory, MemoryWait::Unlimited, encoder, bytes_max).await?;
        read.cursor.next = read.cursor.next.min(self.stop.unwrap_or(i64::MAX));

        let has_moved = read.cursor.next > cursor.next;
        *cursor = read.cursor.clone();
        Ok(has_moved.then_some(Response { read, permit, correlation_id: self.correlation_id }))
    }

    /// Moves the cursor back to a truncation or forward to the log start, if the error names one.
    fn reposition(&mut self, broker: &BrokerSession, error: &Error, skips: &mut SkipLog) -> bool {
        let Some(cursor) = &mut self.cursor else { return false };
        let next = match (error, error.log_start()) {
            (Error::LogCut { cut, .. }, _) => *cut,
            (_, Some(log_start)) if log_start > cursor.offset() => {
                skips.log(broker, cursor, log_start);
                log_start
            }
            _ => return false,
        };
        cursor.next = next.as_i64();
        cursor.told = None;
        self.cut_stall = Stall::default();
        true
    }

    fn fail(&mut self, error: Error, on_error: OnError) -> Box<Failure> {
        self.is_failed = on_error != OnError::ReportAndRetry || self.would_skip() || !is_transient(&error);
        self.stall = Stall::default();

        let start = self.cursor.as_ref().map_or(self.request.start, |cursor| OffsetSpec::Offset(cursor.next));
        let request = PartitionRequest { start, ..self.request.clone() };
        Box::new(Failure { request, correlation_id: self.correlation_id, error })
    }
}

fn key(to: &TopicPartition) -> Key {
    let topic_id = if to.topic.is_empty() { to.topic_id } else { None };
    (to.topic.clone(), topic_id, to.partition)
}
