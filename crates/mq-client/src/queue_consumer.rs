//! Takes records from queues in a session of the `Work` call, and acknowledges them.
//!
//! The application's calls and a `task` share the consumer's `state`. The task resumes the session when its `stream`
//! breaks. The broker keeps the locks and adapts the prefetch.

mod acks;
mod batch_size;
mod signal;
mod state;
mod stream;
mod taken;
mod task;

use std::time::Duration;

use bytes::Bytes;
use mq_proto::v1::{Ack, AckAction, AckResult, ErrorReason, LockedRecords};
use tokio::time::{Instant, timeout};

pub use self::signal::{JobSignal, SignalCause};
pub(crate) use self::state::duration;
use self::{state::State, stream::Stream, task::Task};
use crate::{
    client::Client,
    error::{ClientError, refusal},
};

/// How long a closing consumer tries to reach a broker only to return records, whose locks expire otherwise.
const RETURN_WAIT: Duration = Duration::from_secs(3);

/// The options of a queue consumer.
#[derive(Clone, Debug)]
pub struct QueueOptions {
    /// The most records that the consumer holds at once; at most 65,536. Within that, the broker prefetches what the
    /// application processes in about a second. Records that have waited for three seconds are returned.
    pub records_max: u32,
    /// The most bytes of records that the consumer holds at once. A single record may be larger.
    pub bytes_max: u64,
    /// The most bytes of records that the application is handed at once. A single record may be larger.
    pub batch_bytes_max: Option<usize>,
    /// For how long a record stays locked after the application has dropped its token; zero: the queue's `lock.ms`.
    ///
    /// The broker also ends the stream of a process that is frozen for this long, but at least 3 s.
    pub lock: Duration,
    /// For how long a record stays locked after the application has taken it, or `lock` if that is set and longer. Then
    /// the application counts as hung, and the attempt fails. It must not be zero.
    pub hold_max: Duration,
    /// How long the consumer tries to open a stream, at first and after its connection was lost.
    pub reconnect_timeout: Duration,
}

impl Default for QueueOptions {
    fn default() -> Self {
        QueueOptions {
            records_max: 100,
            bytes_max: 8 << 20,
            batch_bytes_max: None,
            lock: Duration::ZERO,
            hold_max: Duration::from_secs(30 * 60),
            reconnect_timeout: Duration::from_secs(30),
        }
    }
}

/// Where the brokers keep the locks of a queue consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Locks {
    /// In the partition's log, so that records in progress stay locked when the consumer's stream is interrupted.
    Durable,
    /// In memory, which saves a write for each batch. Records in progress come again when the stream is interrupted.
    InMemory,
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
/// A record stays locked for as long as the application keeps its `lock_token`, or a clone of it, up to
/// [`QueueOptions::hold_max`]. The stream runs on a thread of the library, so the application may block. A record whose
/// token is dropped without an ack comes again after [`QueueOptions::lock`].
///
/// When its stream is interrupted, or its broker is silent for a few seconds while it holds records, the consumer resumes its session on any broker. It keeps the records that the
/// application has taken, and no attempt is counted for the others. If the session is not resumed within 10 s, for example
/// because the process was killed, all its records come again. Dropping the consumer ends the session in the background.
#[derive(Debug)]
pub struct QueueConsumer {
    client: Client,
    task: Task,
    /// The first failed ack that the application has not been told of.
    failure: Option<ClientError>,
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
        self.queue_consumer_with_locks(group, topics, options, Locks::Durable).await
    }

    /// Like [`Client::queue_consumer`], which uses [`Locks::Durable`].
    pub async fn queue_consumer_with_locks(
        &self,
        group: &str,
        topics: impl IntoIterator<Item = impl AsRef<str>>,
        options: QueueOptions,
        locks: Locks,
    ) -> Result<QueueConsumer, ClientError> {
        if options.hold_max.is_zero() {
            let message = "hold_max is zero; set it to the time for which a record stays locked, and extend that with \
                           QueueConsumer::acknowledge and AckAction::Renew";
            return Err(refusal(ErrorReason::InvalidRequest, message.to_owned()));
        }

        let topics = topics.into_iter().map(|topic| topic.as_ref().to_owned()).collect();
        let stream = Stream::new(self.clone(), group, topics, &options, locks);
        self.start_queue_consumer(stream, State::new(options)).await
    }

    /// The consumer of a worker. It takes no records before [`QueueConsumer::answer_and_ask`], and a `hold_max` of zero
    /// leaves the hold time to the queue.
    pub(crate) async fn worker_consumer(
        &self,
        group: &str,
        topics: Vec<String>,
        options: QueueOptions,
    ) -> Result<QueueConsumer, ClientError> {
        let stream = Stream::new(self.clone(), group, topics, &options, Locks::Durable);
        let mut state = State::new(options);
        state.set_room(0);
        self.start_queue_consumer(stream, state).await
    }

    async fn start_queue_consumer(&self, stream: Stream, state: State) -> Result<QueueConsumer, ClientError> {
        let task = Task::spawn(stream, state);
        task.wait_for(|state| state.has_started().then_some(())).await?;
        Ok(QueueConsumer { client: self.clone(), task, failure: None })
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
        self.task.wait_for(|state| state.next_event(Instant::now())).await
    }

    /// Says that the records with these lock tokens are done; see [`QueueConsumer::acknowledge`].
    pub fn accept(&mut self, lock_tokens: impl IntoIterator<Item = Bytes>) -> i64 {
        self.acknowledge(ack(AckAction::Accept, lock_tokens))
    }

    /// Sends an ack without waiting for its result, and returns its number. One ack for many records is much cheaper
    /// than one for each.
    pub fn acknowledge(&mut self, ack: Ack) -> i64 {
        self.task.change(|state| state.acknowledge(ack, Instant::now()))
    }

    /// The signal that is raised if the lock of this record ends before its ack, for example because an operator cancels
    /// it. Acknowledge the record nevertheless. The signal of a record that the consumer does not hold is already raised.
    pub fn signal(&self, lock_token: &Bytes) -> JobSignal {
        self.task.change(|state| state.signal(lock_token))
    }

    /// Sends a worker's acks, and says how many more records it can begin. In one step, these leave the concurrency that
    /// the broker knows unchanged.
    pub(crate) fn answer_and_ask(&mut self, acks: impl Iterator<Item = Ack>, room: usize) {
        self.task.change(|state| {
            for ack in acks {
                state.acknowledge(ack, Instant::now());
            }
            state.set_room(room);
        });
    }

    /// Renews a lock, which then ends at that time even if `hold_max` is longer. Returns the number of the ack.
    pub(crate) fn set_hold_time(&mut self, lock_token: &Bytes, duration: Duration) -> i64 {
        self.task.change(|state| state.set_hold_time(lock_token, duration, Instant::now()))
    }

    /// Answers records whose locks have ended. The result of that ack is of no interest.
    pub(crate) fn forget(&mut self, ack: Ack) {
        self.task.change(|state| state.forget(ack));
    }

    pub(crate) fn stop_and_give_back(&mut self) {
        self.task.change(State::close);
    }

    /// Asks the broker for no more records. Those that are on their way still come, and acks go on.
    pub fn stop(&mut self) {
        self.task.change(State::stop);
    }

    /// Waits until all acks so far are durable. Returns the first that has failed since the last call, unless
    /// [`QueueConsumer::next_event`] has returned it. With `LOCK_LOST`, the group gets the record again.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        self.flush_until(|state| state.acks.is_flushed()).await
    }

    /// Gives back the records that the application has not taken, without counting an attempt, and flushes. Those that
    /// it has taken and not acknowledged come again, as after a failed attempt.
    pub async fn close(mut self) -> Result<(), ClientError> {
        self.stop_and_give_back();
        let flushed = self.flush_until(State::is_drained).await;

        // Between two calls, records that a stopped broker has left locked can only be returned on the next one.
        let returned =
            self.task.wait_for(|state| (state.is_drained() && !state.acks.is_returning()).then_some(()));
        let _ = timeout(RETURN_WAIT, returned).await;
        self.task.end().await;
        flushed
    }

    async fn flush_until(&mut self, is_done: fn(&State) -> bool) -> Result<(), ClientError> {
        let waited = self.client.options().request_timeout;
        let done = self.task.wait_for(|state| is_done(state).then(|| state.acks.take_result()));
        let result = timeout(waited, done).await;
        let result =
            result.map_err(|_| ClientError::TimedOut { endpoint: self.client.endpoint(), waited })??;
        self.note_failure(result);
        self.failure.take().map_or(Ok(()), Err)
    }

    fn note_failure(&mut self, result: Option<AckResult>) {
        let mut errors =
            result.into_iter().flat_map(|result| result.failures).filter_map(|failure| failure.error);
        self.failure = self.failure.take().or_else(|| errors.next().map(ClientError::from));
    }
}

pub(crate) fn ack(action: AckAction, lock_tokens: impl IntoIterator<Item = Bytes>) -> Ack {
    Ack { lock_tokens: lock_tokens.into_iter().collect(), action: action.into(), ..Ack::default() }
}
