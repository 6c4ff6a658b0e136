//! Takes records from queues over one StreamingPull stream, and acknowledges them.
//!
//! The broker keeps the locks, so the consumer needs no task of its own. It reconnects within the application's calls,
//! and then sends the acks again that have had no result: lock tokens are valid on every broker.

mod stream;

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use mq_proto::v1::{
    Ack, AckAction, AckResult, LockedRecords, StreamingAck, StreamingPullStart, StreamingPullStop,
    streaming_pull_request::Action, streaming_pull_response::Event,
};
use tokio::time::timeout;

use self::stream::Stream;
use crate::{client::Client, error::ClientError};

/// The most lock tokens that a broker takes in one request.
const TOKENS_MAX_COUNT: usize = 10_000;
/// While this many acks have no result, the application gets no more records.
const UNANSWERED_MAX_COUNT: usize = 65_536;

/// The options of a queue consumer.
#[derive(Clone, Debug)]
pub struct QueueOptions {
    /// The most records that the consumer holds at once; at most 65,536. Their locks run while they wait for the
    /// application, so ask for no more than it can process within one lock.
    pub records_max: u32,
    /// The most bytes of records that the consumer holds at once. A single record may be larger.
    pub bytes_max: u64,
    /// For how long a record stays locked unless it is renewed; zero: the queue's `lock.ms`.
    pub lock: Duration,
    /// How long the consumer tries to open a stream, at first and after its connection was lost.
    pub reconnect_timeout: Duration,
}

impl Default for QueueOptions {
    fn default() -> Self {
        QueueOptions {
            records_max: 100,
            bytes_max: 8 << 20,
            lock: Duration::ZERO,
            reconnect_timeout: Duration::from_secs(30),
        }
    }
}

/// What [`QueueConsumer::next_event`] returns.
#[derive(Debug)]
pub enum QueueEvent {
    /// Records of one partition. Each of them must be acknowledged.
    Records(LockedRecords),
    /// The acks up to the number `correlation_id` are durable, except for the failures.
    Acknowledged(AckResult),
}

/// A worker on queues, whose group gets each record at least once. See the [example](crate#working-on-a-queue).
///
/// When its broker fails, the consumer continues on another one. The records that it held then come again, to it or to
/// another worker, unless their acks are there first. The same happens to those of a consumer that is dropped.
#[derive(Debug)]
pub struct QueueConsumer {
    client: Client,
    stream: Stream,
    /// Records that the application has not taken yet.
    prefetched: VecDeque<LockedRecords>,
    /// The acks without a result, the oldest first.
    unanswered: VecDeque<StreamingAck>,
    last_ack_number: i64,
    /// The first failed ack that the application has not been told of.
    failure: Option<ClientError>,
    wants_records: bool,
    call: CallState,
}

/// What has happened on the present call.
#[derive(Debug, Default)]
struct CallState {
    has_started: bool,
    /// How many of the unanswered acks were sent.
    sent_count: usize,
    is_stop_sent: bool,
    has_stopped: bool,
}

impl Client {
    /// Begins to take records from the group's queues on these topics. A queue that does not exist is created, and
    /// begins at the log start.
    pub async fn queue_consumer(
        &self,
        group: &str,
        topics: impl IntoIterator<Item = impl AsRef<str>>,
        options: QueueOptions,
    ) -> Result<QueueConsumer, ClientError> {
        let start = StreamingPullStart {
            group: group.to_owned(),
            topics: topics.into_iter().map(|topic| topic.as_ref().to_owned()).collect(),
            // 0 would mean the broker's default, or no limit.
            max_outstanding_records: i32::try_from(options.records_max.max(1)).unwrap_or(i32::MAX),
            max_outstanding_bytes: i64::try_from(options.bytes_max.max(1)).unwrap_or(i64::MAX),
            lock_ms: i32::try_from(options.lock.as_millis()).unwrap_or(i32::MAX),
        };
        let mut consumer = QueueConsumer {
            client: self.clone(),
            stream: Stream::new(self.clone(), start, options.reconnect_timeout),
            prefetched: VecDeque::new(),
            unanswered: VecDeque::new(),
            last_ack_number: 0,
            failure: None,
            wants_records: true,
            call: CallState::default(),
        };
        while !consumer.call.has_started {
            consumer.receive().await?;
        }
        Ok(consumer)
    }
}

impl QueueConsumer {
    /// The next records. Acks that fail meanwhile are reported by [`QueueConsumer::flush`].
    pub async fn next(&mut self) -> Result<LockedRecords, ClientError> {
        loop {
            match self.next_event().await? {
                QueueEvent::Records(locked) => return Ok(locked),
                QueueEvent::Acknowledged(result) => self.note_failure(Some(result)),
            }
        }
    }

    /// The next records, or the next result of acks. The future can be dropped at any time.
    pub async fn next_event(&mut self) -> Result<QueueEvent, ClientError> {
        loop {
            if self.unanswered.len() < UNANSWERED_MAX_COUNT
                && let Some(locked) = self.prefetched.pop_front()
            {
                return Ok(QueueEvent::Records(locked));
            }
            if let Some(result) = self.receive().await? {
                return Ok(QueueEvent::Acknowledged(result));
            }
        }
    }

    /// Says that the records with these lock tokens are done; see [`QueueConsumer::acknowledge`].
    pub fn accept(&mut self, lock_tokens: impl IntoIterator<Item = Bytes>) -> i64 {
        self.acknowledge(ack(AckAction::Accept, lock_tokens))
    }

    /// Sends an ack without waiting for its result, and returns its number. One ack for many records is much cheaper
    /// than one for each.
    pub fn acknowledge(&mut self, mut ack: Ack) -> i64 {
        let mut tokens = std::mem::take(&mut ack.lock_tokens).into_iter();
        while tokens.len() > 0 {
            let lock_tokens = tokens.by_ref().take(TOKENS_MAX_COUNT).collect();
            self.last_ack_number += 1;
            let acks = vec![Ack { lock_tokens, ..ack.clone() }];
            self.unanswered.push_back(StreamingAck { correlation_id: self.last_ack_number, acks });
        }
        self.send_due();
        self.last_ack_number
    }

    /// Asks the broker for no more records. Those that are on their way still come, and acks go on.
    pub fn stop(&mut self) {
        self.wants_records = false;
        self.send_due();
    }

    /// Waits until all acks so far are durable. Returns the first that has failed since the last call, unless
    /// [`QueueConsumer::next_event`] has returned it. With `LOCK_LOST`, the group gets the record again.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        self.receive_until(|consumer| consumer.unanswered.is_empty()).await
    }

    /// Gives back the records that the application has not taken, without counting an attempt, and flushes. Those that
    /// it has taken and not acknowledged come again, as after a failed attempt.
    pub async fn close(mut self) -> Result<(), ClientError> {
        self.stop();
        let flushed = self.receive_until(|consumer| {
            let unused =
                std::mem::take(&mut consumer.prefetched).into_iter().flat_map(|locked| locked.deliveries);
            consumer.acknowledge(ack(AckAction::Return, unused.map(|delivery| delivery.lock_token)));
            consumer.unanswered.is_empty() && (consumer.call.has_stopped || !consumer.stream.is_open())
        });
        let flushed = flushed.await;
        let _ = timeout(self.client.options().request_timeout, self.stream.end()).await;
        flushed
    }

    async fn receive_until(&mut self, is_done: fn(&mut QueueConsumer) -> bool) -> Result<(), ClientError> {
        let waited = self.client.options().request_timeout;
        let receiving = async {
            while !is_done(self) {
                let result = self.receive().await?;
                self.note_failure(result);
            }
            self.failure.take().map_or(Ok(()), Err)
        };
        let received = timeout(waited, receiving).await;
        received.unwrap_or_else(|_| Err(ClientError::TimedOut { endpoint: self.client.endpoint(), waited }))
    }

    fn note_failure(&mut self, result: Option<AckResult>) {
        let mut errors =
            result.into_iter().flat_map(|result| result.failures).filter_map(|failure| failure.error);
        self.failure = self.failure.take().or_else(|| errors.next().map(ClientError::from));
    }

    /// Sends what the present call has not got yet, as far as it takes it. The stop goes first, because acks make room
    /// for more records.
    fn send_due(&mut self) {
        if !self.wants_records && !self.call.is_stop_sent {
            self.call.is_stop_sent = self.stream.send(|| Action::Stop(StreamingPullStop {}));
        }
        while let Some(ack) = self.unanswered.get(self.call.sent_count)
            && self.stream.send(|| Action::Ack(ack.clone()))
        {
            self.call.sent_count += 1;
        }
    }

    /// Handles the next response or the end of the call. The future can be dropped at any time.
    async fn receive(&mut self) -> Result<Option<AckResult>, ClientError> {
        self.send_due();
        let received = self.stream.receive().await;
        if !self.stream.is_open() {
            // The broker has released the records, and other workers get them.
            self.prefetched.clear();
            self.call = CallState::default();
        }
        match received? {
            Some(Event::Started(_)) => self.call.has_started = true,
            Some(Event::Locked(locked)) => self.prefetched.push_back(locked),
            Some(Event::Stopped(_)) => self.call.has_stopped = true,
            Some(Event::Acked(result)) => {
                let count =
                    self.unanswered.partition_point(|ack| ack.correlation_id <= result.correlation_id);
                self.unanswered.drain(..count);
                self.call.sent_count = self.call.sent_count.saturating_sub(count);
                return Ok(Some(result));
            }
            None => {}
        }
        Ok(None)
    }
}

fn ack(action: AckAction, lock_tokens: impl IntoIterator<Item = Bytes>) -> Ack {
    Ack { lock_tokens: lock_tokens.into_iter().collect(), action: action.into(), ..Ack::default() }
}
