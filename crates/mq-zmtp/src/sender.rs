//! PUSH and PUB: reads what has arrived, stores it, and reads again. Meanwhile TCP holds the sender back.
//!
//! Nothing is sent to such a socket unless it waits for that. If its program has exited, its kernel would answer with a reset, and discard
//! what it has not sent yet.
//!
//! A message that can never be stored is skipped. Closing the connection would tell the sender's program nothing, and would also
//! lose the messages behind it.

use crate::frames::{BadFrame, Traffic};
use crate::handshake::Peer;
use crate::message::to_record;
use crate::socket::{End, Input, Output, error_of, refused};
use bytes::{BufMut, BytesMut};
use futures::future::join_all;
use mq_broker::api::Error;
use mq_broker::auth::Meter;
use mq_broker::config::TopicConfig;
use mq_broker::image::Topic;
use mq_broker::{BrokerSession, ResolvedPartition, wall_ms};
use mq_port::{Connection, Overdraft, Pool, RequestPermit};
use mq_types::batch::Record;
use mq_types::partitioner::partition_for_key;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::OwnedReadHalf;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// The most that is read at once: a little less than a batch takes.
const READ_BYTES_MAX: usize = 960 << 10;
/// A connection reads this much, and keeps this much of an unfinished message, outside the memory for requests.
const FREE_BYTES: usize = 32 << 10;
/// A busy connection has memory for a message of this size. It takes more only while a larger one arrives.
const ORDINARY_BYTES: usize = 1 << 20;
/// So many frames are stored at once. An empty one has 2 bytes, and about 100 as a record.
const FRAMES_AT_ONCE_MAX_COUNT: usize = 8_192;
/// How long the rest of a message that takes of the memory for requests, or its next [`ORDINARY_BYTES`], may be in coming.
const MESSAGE_WAIT: Duration = Duration::from_secs(30);
/// A sender whose next PING is due hears this often from a broker that does not read. Otherwise it would connect again, and
/// lose what is on its way.
const PONG_INTERVAL: Duration = Duration::from_millis(100);
/// How long a connection that is being closed is read from.
const CLOSING_TIME_MAX: Duration = Duration::from_secs(5);

struct Sender<'a> {
    broker: &'a BrokerSession,
    topic: &'a str,
    pool: &'a Pool,
    connection: &'a Arc<Connection>,
    input: Input<Arc<OwnedReadHalf>>,
    /// The data of the last PING; `None`: the sender has no heartbeats.
    pings: &'a watch::Sender<Option<Vec<u8>>>,
    /// Whether the broker waits for the sender, and not the other way round.
    is_reading: &'a watch::Sender<bool>,
}

pub(crate) async fn serve(
    peer: &Peer,
    (input, mut output): (Input, Output),
    topic: &str,
    (pool, connection): (&Pool, &Arc<Connection>),
    closing: impl Future<Output = ()>,
) -> Result<Infallible, End> {
    peer.ready(&mut output).await?;
    let input = Input { socket: Arc::new(input.socket), buffer: input.buffer, decoder: input.decoder };
    pool.broker.memory().watch_socket(&input.socket);
    let (pings, is_reading) = (&watch::Sender::new(None), &watch::Sender::new(true));
    // The built-in `max.message.bytes` is Kafka's, and ZeroMQ has no limit.
    let broker = &peer.broker.clone().waiving_default_size_limit();
    let writing = async {
        tokio::pin!(closing);
        tokio::select! {
            // A sender that has gone may have left messages to read.
            _ = send_pongs(&mut output, pings.subscribe(), is_reading.subscribe()) => closing.await,
            () = &mut closing => {}
        }
        // The sender closes its side when it sees this, and keeps its further messages for the next connection.
        drop(output.socket.shutdown().await);
        sleep(CLOSING_TIME_MAX).await;
    };
    tokio::select! {
        biased;
        () = writing => Err(refused("its last messages could not be stored before the connection was closed")),
        ended = Sender { broker, topic, pool, connection, input, pings, is_reading }.run() => ended,
    }
}

async fn send_pongs(
    output: &mut Output,
    mut pings: watch::Receiver<Option<Vec<u8>>>,
    mut is_reading: watch::Receiver<bool>,
) -> Result<Infallible, End> {
    let (begun, mut interval) = (Instant::now(), Duration::MAX);
    for count in 1..u32::MAX {
        drop(pings.changed().await);
        // A PING may be read late, and never early.
        interval = interval.min(begun.elapsed() / count);
        output.pong(pings.borrow_and_update().as_deref().unwrap_or_default());
        output.flush().await?;

        let mut next = pings.clone();
        let mut silent_until = Instant::now() + interval;
        loop {
            let held_back = async {
                sleep_until(silent_until).await;
                drop(is_reading.wait_for(|is_reading| !is_reading).await);
                sleep(PONG_INTERVAL).await;
            };
            tokio::select! {
                _ = next.changed() => break,
                () = held_back => silent_until = Instant::now(),
            }
            output.pong(pings.borrow().as_deref().unwrap_or_default());
            output.flush().await?;
        }
    }
    Err(End::Closed)
}

impl Sender<'_> {
    async fn run(mut self) -> Result<Infallible, End> {
        let budget = &self.pool.request_budget;
        let mut memory: Option<RequestPermit> = None;
        let mut large_memory = None;
        let mut late_at = Instant::now() + MESSAGE_WAIT;
        loop {
            let topic = self.broker.topic(self.topic).map_err(End::Refused)?;
            let config = TopicConfig::of(&topic).waiving_default_size_limit(true);
            let message_bytes_max =
                (config.max_message_bytes as usize).min(self.pool.limits.request_bytes_max);
            let memory_for =
                |size_bytes: usize| (size_bytes + 2 * READ_BYTES_MAX).min(budget.message_bytes_max());
            let ordinary_bytes = memory_for(ORDINARY_BYTES);
            let held_before = self.held_bytes();
            // Most rounds of a slow sender need no permit.
            let mut outcome = self.read(FREE_BYTES);
            if memory.is_none() && self.held_bytes() >= FREE_BYTES {
                memory = Some(budget.acquire(self.connection, ordinary_bytes).await);
                late_at = Instant::now() + MESSAGE_WAIT;
            }
            if memory.is_some() {
                outcome = outcome.and_then(|()| self.read(READ_BYTES_MAX - FREE_BYTES));
            }
            while self.store_some(&topic, message_bytes_max, &mut memory).await? {
                late_at = Instant::now() + MESSAGE_WAIT;
            }
            outcome?;
            if self.held_bytes() < ORDINARY_BYTES && large_memory.take().is_some() {
                self.input.buffer = BytesMut::from(&self.input.buffer[..]);
            }
            if self.held_bytes() >= ORDINARY_BYTES && large_memory.is_none() {
                let more_bytes = memory_for(message_bytes_max).saturating_sub(ordinary_bytes);
                large_memory = Some(
                    budget.acquire_another(self.connection, more_bytes, &mut Overdraft::default()).await,
                );
            }
            if self.held_bytes() / ORDINARY_BYTES > held_before / ORDINARY_BYTES {
                late_at = Instant::now() + MESSAGE_WAIT;
            }
            if self.held_bytes() < FREE_BYTES {
                (self.input.buffer, memory) = (BytesMut::from(&self.input.buffer[..]), None);
            }
            self.broker.wait_for_quota(Meter::BytesIn).await;
            self.until_readable(memory.as_ref().map(|_| late_at)).await?;
        }
    }

    fn held_bytes(&self) -> usize {
        self.input.buffer.len() + self.input.decoder.held_bytes()
    }

    async fn until_readable(&self, late_at: Option<Instant>) -> Result<(), End> {
        self.is_reading.send_replace(true);
        let readable = self.input.socket.readable();
        let waited = match late_at {
            Some(late_at) => timeout_at(late_at, readable).await,
            None => timeout(Duration::MAX, readable).await,
        };
        self.is_reading.send_replace(false);
        tokio::task::consume_budget().await;
        Ok(waited.map_err(|_| refused("the rest of a message did not arrive within 30 s"))??)
    }

    /// Reads what has arrived, up to so many bytes.
    fn read(&mut self, bytes_max: usize) -> Result<(), End> {
        self.input.buffer.reserve(bytes_max);
        let mut room = (&mut self.input.buffer).limit(bytes_max);
        while room.has_remaining_mut() {
            match self.input.socket.try_read_buf(&mut room) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Ok(0) | Err(_) => return Err(End::Closed),
                Ok(_) => {}
            }
        }
        Ok(())
    }

    /// Stores complete messages, also those before a bad frame. Returns whether there were any.
    async fn store_some(
        &mut self,
        topic: &Arc<Topic>,
        message_bytes_max: usize,
        memory: &mut Option<RequestPermit>,
    ) -> Result<bool, End> {
        let (count, now_ms) = (topic.partitions.len() as u32, wall_ms());
        // The messages of a connection that have no key keep their order.
        let keyless = partition_for_key(&self.connection.session.address.port().to_be_bytes(), count).0;
        let (mut by_partition, mut frames_count, mut decoded) =
            (BTreeMap::<u32, Vec<Record>>::new(), 0, Ok(()));
        while frames_count < FRAMES_AT_ONCE_MAX_COUNT && decoded.is_ok() {
            match self.input.decoder.decode(&mut self.input.buffer, message_bytes_max) {
                Ok(Some(Traffic::Message(frames))) => {
                    frames_count += frames.len();
                    let record = to_record(frames, now_ms);
                    let partition =
                        record.key.as_ref().map_or(keyless, |key| partition_for_key(key, count).0);
                    by_partition.entry(partition).or_default().push(record);
                }
                Ok(Some(Traffic::Command(name, data))) if name == "PING" => {
                    drop(self.pings.send_replace(Some(data.to_vec())));
                }
                Ok(Some(Traffic::Command(..))) => {}
                Ok(None) => break,
                Err(bad)
                    if bad != BadFrame::Malformed && self.input.decoder.skip_message(&self.input.buffer) =>
                {
                    let error = error_of(bad);
                    self.broker.count_rejection(&error);
                    self.report_skipped(&error);
                }
                Err(bad) => decoded = Err(bad),
            }
        }
        if let Some(memory) = memory.as_mut().filter(|_| frames_count > 0) {
            memory.arrived();
        }
        // The permit of a busy connection covers its records.
        let unbudgeted_bytes =
            if memory.is_some() { 0 } else { FREE_BYTES + frames_count * size_of::<Record>() };
        let _waiting = self.pool.broker.memory().count_waiting(unbudgeted_bytes);
        let publishing = self.broker.publishing();
        let store = |(partition, records): (u32, Vec<Record>)| async move {
            publishing.store_in_order(&ResolvedPartition::of(topic, partition.into())?, &records).await
        };
        for stored in join_all(by_partition.into_iter().map(store)).await {
            stored?.inspect(|error| self.report_skipped(error));
        }
        Ok(decoded.map(|()| frames_count > 0)?)
    }

    fn report_skipped(&self, error: &Error) {
        let address = self.connection.session.address;
        let topic = self.topic;
        self.pool.warn(&format!(
            "a message of the ZeroMQ socket at {address} is discarded, because topic {topic} cannot store it: {error}"
        ));
    }
}
