//! Reads as a member of a consumer group, over one Consume stream.
//!
//! The broker sends the heartbeats, so the consumer needs no task of its own. It commits, releases and reconnects
//! within the application's calls, and so never while the application is in the middle of its records.

mod dead_letter;
mod earlier_sends;
mod inbox;
mod partitions;
mod run;
mod start;
mod stream;

use std::time::Duration;

use futures::FutureExt;
use mq_proto::v1::{
    Anchor, BatchFormat, FetchedPartition, IsolationLevel, Leave, OffsetReset, OffsetSpec, Subscribe,
    TopicPartition, consume_request::Action, consume_response::Event, offset_spec::Spec,
};
use tokio::time::{Instant, timeout};

pub use self::run::{ErrorHandler, Recovery};
use self::{
    earlier_sends::EarlierSends,
    inbox::Batching,
    partitions::Partitions,
    stream::{Received, Stream},
};
use crate::{client::Client, error::ClientError};

/// The shortest `commit_interval`. An idle consumer wakes up once in each.
const COMMIT_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The options of a consumer.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// Also read all topics whose whole name matches this RE2 pattern; empty: none.
    pub topic_pattern: String,
    /// The name of a static member, which keeps its partitions if it restarts within the session timeout; empty: none.
    pub instance_id: String,
    /// Where to begin in partitions without a committed offset. Default: at the log start. With the latest offset,
    /// [`Client::consumer`] waits until the group has its position in the named topics, so it misses no record that is sent
    /// afterwards. It fails if that takes longer than [`Options::request_timeout`](crate::Options::request_timeout).
    pub start: OffsetSpec,
    /// Where to continue if an offset is out of range; `None`: the partition fails until [`Consumer::seek`].
    pub out_of_range: Option<Anchor>,
    /// How often processed records are committed. `None`: only [`Consumer::commit`] commits, for applications that ask
    /// for more records before they have processed the last ones.
    pub commit_interval: Option<Duration>,
    /// For how long the member keeps its partitions without a connection; zero: the broker's default.
    pub session_timeout: Duration,
    /// For how long the group waits for a revoked partition, which must be enough to process one response; zero: the
    /// broker's default.
    pub rebalance_timeout: Duration,
    /// The most bytes that the broker may send before the application takes them. A single response may be larger.
    pub credit_bytes: i64,
    /// Whether the broker sends decoded records, or batches as they are stored.
    pub format: BatchFormat,
    /// Whether records of open transactions are returned.
    pub isolation_level: IsolationLevel,
    /// How long the consumer tries to open a stream, at first and after its connection was lost.
    pub reconnect_timeout: Duration,
    /// Chooses what [`Consumer::run`] does with a record whose handler has failed; `None`: it ends with the error.
    pub error_handler: Option<ErrorHandler>,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        ConsumerOptions {
            topic_pattern: String::new(),
            instance_id: String::new(),
            start: OffsetSpec { spec: Some(Spec::Anchor(Anchor::Earliest.into())) },
            out_of_range: None,
            commit_interval: Some(Duration::from_secs(1)),
            session_timeout: Duration::ZERO,
            rebalance_timeout: Duration::ZERO,
            credit_bytes: 8 << 20,
            format: BatchFormat::Records,
            isolation_level: IsolationLevel::Unspecified,
            reconnect_timeout: Duration::from_secs(30),
            error_handler: None,
        }
    }
}

/// What [`Consumer::next_event`] returns.
#[derive(Debug)]
pub enum ConsumerEvent {
    /// Records of one partition, or only a new `next_offset`.
    Records(FetchedPartition),
    /// The member reads these partitions too. Empty if it has joined, and has none yet.
    Assigned(Vec<TopicPartition>),
    /// No more records of these partitions follow. They can be committed until the application asks for the next event.
    Revoked(Vec<TopicPartition>),
    /// The member no longer has these partitions. The group gets their uncommitted records again.
    Lost(Vec<TopicPartition>),
    /// An offset was out of range, and reading continues where [`ConsumerOptions::out_of_range`] says.
    Reset(OffsetReset),
    /// A commit has failed. The next one includes its offsets, if the member still has their partitions.
    CommitFailed(ClientError),
}

/// A member of a consumer group, which gets each record at least once. See the [example](crate#consuming-in-a-group).
///
/// Records count as processed when the application asks for more. Processed records are committed at intervals, before
/// a partition goes to another member, and by [`Consumer::close`]. When its broker fails, the consumer continues on
/// another one with the same partitions. A consumer that is dropped commits nothing more, and the group may wait for
/// its session timeout.
///
/// An automatic commit is postponed until the earlier sends of the task that calls [`Consumer::next`] have their outcomes,
/// and consumption continues meanwhile. If one of those records fails and its [`Delivery`](crate::Delivery) was not awaited, the
/// consumer returns that error, and goes back to its latest commit or seek. A failure is ignored if there is nothing to commit.
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    stream: Stream,
    partitions: Partitions,
    commit_interval: Option<Duration>,
    /// `None` without automatic commits.
    earlier_sends: Option<EarlierSends>,
    committed_at: Instant,
    is_static: bool,
    format: BatchFormat,
    error_handler: Option<ErrorHandler>,
}

impl Client {
    /// Joins a group, which is created if need be. The topics need not exist yet.
    pub async fn consumer(
        &self,
        group: &str,
        topics: impl IntoIterator<Item = impl AsRef<str>>,
        options: ConsumerOptions,
    ) -> Result<Consumer, ClientError> {
        let ms = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
        let subscribe = Subscribe {
            group: group.to_owned(),
            topics: topics.into_iter().map(|topic| topic.as_ref().to_owned()).collect(),
            topic_pattern: options.topic_pattern,
            instance_id: options.instance_id,
            start: Some(options.start),
            out_of_range: options.out_of_range.unwrap_or_default().into(),
            // 0 would mean no limit, but only the credit limits the records that wait for the application.
            credit_bytes: options.credit_bytes.max(1),
            format: options.format.into(),
            isolation_level: options.isolation_level.into(),
            session_timeout_ms: ms(options.session_timeout),
            rebalance_timeout_ms: ms(options.rebalance_timeout),
            explicit_release: true,
            ..Subscribe::default()
        };
        let starts_at_end = options.start.spec == Some(Spec::Anchor(Anchor::Latest.into()));
        let mut consumer = Consumer {
            earlier_sends: options.commit_interval.map(|_| EarlierSends::default()),
            error_handler: options.error_handler,
            client: self.clone(),
            is_static: !subscribe.instance_id.is_empty(),
            format: options.format,
            partitions: Partitions::new(subscribe.credit_bytes),
            stream: Stream::new(self.clone(), subscribe, options.reconnect_timeout),
            commit_interval: options.commit_interval.map(|interval| interval.max(COMMIT_INTERVAL_MIN)),
            committed_at: Instant::now(),
        };
        while !consumer.stream.has_joined() {
            consumer.receive().await?;
        }

        if starts_at_end
            && let Err(error) = start::wait_for_position(self, group, consumer.stream.topics()).await
        {
            consumer.leave().await;
            return Err(error);
        }
        Ok(consumer)
    }
}

impl Consumer {
    /// Returns at most `records_max` records at a time, all of one partition. A smaller batch is held back for up to
    /// `wait_max` after its first record has arrived, unless [`ConsumerOptions::credit_bytes`] is used up.
    ///
    /// # Panics
    /// If `records_max` is zero, or the format is [`BatchFormat::KafkaV2`], whose batches cannot be split.
    #[must_use]
    pub fn with_batches(mut self, records_max: usize, wait_max: Duration) -> Consumer {
        assert!(records_max > 0, "a batch needs room for a record");
        assert!(self.format != BatchFormat::KafkaV2, "only decoded records can be batched");
        self.partitions.inbox.batching = Some(Batching { records_max, wait_max });
        self
    }

    /// The next records; the same as [`Consumer::next_event`] without the other events.
    ///
    /// Fails if the last records took longer than [`ConsumerOptions::rebalance_timeout`] while another member waited for
    /// a partition. The group gets those records again, and the next call rejoins it.
    pub async fn next(&mut self) -> Result<FetchedPartition, ClientError> {
        self.follow_current_task();
        self.next_records().await
    }

    async fn next_records(&mut self) -> Result<FetchedPartition, ClientError> {
        loop {
            match self.receive_event().await? {
                ConsumerEvent::Records(fetched) => return Ok(fetched),
                // Unreported, slow members could evict each other and repeat the same records for ever.
                ConsumerEvent::CommitFailed(error) if error.is_eviction() => return Err(error),
                _ => {}
            }
        }
    }

    /// The next records, or a change of the partitions. All records returned before count as processed now.
    ///
    /// After an error of one partition, call again to read the others, and use [`Consumer::seek`] to read the failed
    /// one again. The future can be dropped at any time.
    pub async fn next_event(&mut self) -> Result<ConsumerEvent, ClientError> {
        self.follow_current_task();
        self.receive_event().await
    }

    fn follow_current_task(&mut self) {
        if let Some(sends) = &mut self.earlier_sends {
            sends.new.follow_current_task();
        }
    }

    async fn receive_event(&mut self) -> Result<ConsumerEvent, ClientError> {
        self.mark_processed();
        loop {
            if let Some(event) = self.partitions.next_notice() {
                return Ok(event);
            }
            if !self.stream.has_joined() {
                self.receive().await?;
                continue;
            }
            self.send_due()?;
            // Receive all that has arrived first: a revocation must not wait until the records before it are processed.
            let ready_in = self.partitions.inbox.ready_in(Instant::now());
            let received = match self.commit_in().into_iter().chain(ready_in).min() {
                Some(Duration::ZERO) => self.receive().now_or_never(),
                Some(wait) => timeout(wait, self.receive_or_settle()).await.ok(),
                None => Some(self.receive_or_settle().await),
            };
            if received.transpose()?.is_none()
                && let Some(event) = self.partitions.next_records()
            {
                return event;
            }
        }
    }

    /// Says that all records returned so far are processed, without asking for more.
    pub fn mark_processed(&mut self) {
        self.partitions.mark_processed();
    }

    /// Continues a partition at this offset, which is also the next one to commit. False if the member does not have
    /// the partition.
    pub fn seek(&mut self, topic: &str, partition: i32, offset: i64) -> bool {
        self.partitions.seek(topic, partition, offset)
    }

    /// Commits all records returned so far, and waits until that is durable. After an error, the group may get them
    /// again. Partitions that were released or lost before this call are left out.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        self.mark_processed();
        self.commit_processed().await
    }

    /// Commits a part of the records returned last, up to and including the one at `offset`, and all earlier records.
    /// Waits until that is durable. After [`Consumer::close`], the next member begins with the rest.
    pub async fn commit_through(&mut self, offset: i64) -> Result<(), ClientError> {
        self.partitions.mark_processed_through(offset)?;
        self.commit_processed().await
    }

    async fn commit_processed(&mut self) -> Result<(), ClientError> {
        self.partitions.commit_error = None;
        let waited = self.client.options().request_timeout;
        let committing = async {
            while !self.partitions.is_committed() {
                if self.stream.has_joined() {
                    self.stream.send(self.partitions.commit());
                }
                self.receive().await?;
                self.partitions.commit_error.take().map_or(Ok(()), Err)?;
            }
            Ok(())
        };
        let committed = timeout(waited, committing).await;
        committed.unwrap_or_else(|_| Err(ClientError::TimedOut { endpoint: self.client.endpoint(), waited }))
    }

    /// Commits the processed records, unless there is no `commit_interval`, and leaves the group. The records returned
    /// last are not committed without [`Consumer::mark_processed`]: the application may close because it failed on
    /// them.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let committed = if self.commit_interval.is_some() { self.commit_at_close().await } else { Ok(()) };
        self.leave().await;
        committed
    }

    async fn leave(mut self) {
        self.stream.send(Some(Action::Leave(Leave { coming_back: self.is_static })));
        // If leaving fails, the member times out instead.
        let _ = timeout(self.client.options().request_timeout, self.stream.ended()).await;
    }

    async fn commit_at_close(&mut self) -> Result<(), ClientError> {
        let Some(sends) = self.earlier_sends.as_mut().filter(|_| self.partitions.has_unsent_commit()) else {
            return self.commit_processed().await;
        };

        self.partitions.postpone_commit();
        sends.begin_settling();
        let waited = self.client.options().request_timeout;
        let settled = timeout(waited, sends.settled()).await;
        settled.map_err(|_| ClientError::TimedOut { endpoint: self.client.endpoint(), waited })?;

        let sent = self.rewind_after_failed_send();
        let committed = self.commit_processed().await;
        sent.and(committed)
    }

    /// The member's id, as descriptions of the group show it.
    pub fn member_id(&self) -> &str {
        self.stream.member_id()
    }

    /// Sends the commit, release, seek and credit that are due. All returned records must be processed, and the
    /// application must have seen all revocations.
    fn send_due(&mut self) -> Result<(), ClientError> {
        self.send_postponed_commit()?;
        if self.commit_in().is_some_and(|wait| wait.is_zero() || self.partitions.has_revoked()) {
            self.begin_automatic_commit();
            self.send_postponed_commit()?;
        }

        if self.commit_interval.is_none() || !self.partitions.has_uncommitted_revoked() {
            self.stream.send(self.partitions.release());
        }
        self.stream.send(self.partitions.take_seek());
        self.stream.send(self.partitions.take_credit());
        Ok(())
    }

    /// How long until the next automatic commit begins; `None`: there are none, or the last one is still postponed.
    fn commit_in(&self) -> Option<Duration> {
        if self.earlier_sends.as_ref().is_some_and(EarlierSends::is_settling) {
            return None;
        }
        Some(self.commit_interval?.saturating_sub(self.committed_at.elapsed()))
    }

    fn begin_automatic_commit(&mut self) {
        let Some(sends) = &mut self.earlier_sends else { return };
        self.committed_at = Instant::now();
        if self.partitions.has_unsent_commit() {
            self.partitions.postpone_commit();
            sends.begin_settling();
        } else {
            // There is nothing to commit, so no failure concerns the consumer.
            sends.new.ledger().forget_settled();
        }
    }

    /// Sends the automatic commit if the sends before it are settled. Waiting for them would let one unavailable partition
    /// stop consumption.
    fn send_postponed_commit(&mut self) -> Result<(), ClientError> {
        let Some(sends) = &mut self.earlier_sends else { return Ok(()) };
        if !sends.is_settling() || sends.settled().now_or_never().is_none() {
            return Ok(());
        }

        self.rewind_after_failed_send()?;
        self.stream.send(self.partitions.commit_postponed());
        Ok(())
    }

    /// Ends the wait of the postponed commit, whose sends must be settled.
    fn rewind_after_failed_send(&mut self) -> Result<(), ClientError> {
        let Some(sends) = &mut self.earlier_sends else { return Ok(()) };
        let settled = sends.finish_settling();
        let Some(error) = settled.failure() else { return Ok(()) };

        if let Some(failed) = settled.failed_inputs() {
            self.partitions.keep_progress_before(&failed);
        }
        // The input of the later sends is returned again too, so their failures need no second rewind.
        sends.new.ledger().forget_settled();
        self.partitions.rewind();
        Err(error)
    }

    /// The same as [`Consumer::receive`], but also returns when a postponed commit can be sent.
    async fn receive_or_settle(&mut self) -> Result<(), ClientError> {
        let received = match &mut self.earlier_sends {
            Some(sends) if sends.is_settling() => tokio::select! {
                received = self.stream.receive() => received?,
                () = sends.settled() => Received::Nothing,
            },
            _ => self.stream.receive().await?,
        };
        self.handle(received);
        Ok(())
    }

    /// Handles the next response or the end of the stream. The future can be dropped at any time.
    async fn receive(&mut self) -> Result<(), ClientError> {
        let received = self.stream.receive().await?;
        self.handle(received);
        Ok(())
    }

    fn handle(&mut self, received: Received) {
        match received {
            Received::Joined(kept) => self.partitions.joined(kept),
            Received::Rejoined(added) => self.partitions.rejoined(added),
            Received::Event(Event::Assigned(assigned)) => self.partitions.assigned(assigned.added),
            Received::Event(Event::Revoked(revoked)) => self.partitions.revoked(revoked),
            Received::Event(Event::Fetched(fetched)) => self.partitions.fetched(fetched),
            Received::Event(Event::Committed(result)) => self.partitions.committed(result),
            Received::Event(Event::OffsetReset(reset)) => self.partitions.reset(reset),
            Received::Evicted(error) => self.partitions.commit_failed(error),
            Received::Nothing => {}
        }
    }
}
