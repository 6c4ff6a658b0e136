//! Sends the records of a bench, and measures the latency of their acks. This file sends them one by one, at a fixed
//! rate or with a limited number outstanding; `bulk` sends whole batches at full speed.
//!
//! At a fixed rate, each record has a time at which it is due. A record that is sent late is still timed from when it
//! was due. Otherwise a broker that stalls would look better than it is (coordinated omission).

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Context;
use mq_client::{ClientError, Delivery, Producer, ProducerOptions, ProducerRecord, v1};
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, mpsc},
    task::{JoinError, JoinSet},
};
use tokio_util::sync::CancellationToken;

use super::{join_all, payload::Stamp, report::BenchSetup, tally::Tally};
use crate::{cli::bench::BenchLoad, commands::produce, session::Session};

/// How long the client tries to deliver a record.
pub(super) const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The most records of one connection and partition whose acks are not counted yet.
const UNCOUNTED_ACKS_MAX: usize = 16_384;
/// The most bytes without an ack, unless the bench has an option for that.
const WINDOW_BYTES: usize = 8 << 20;
/// The longest time that a sender sleeps before it checks whether the bench was stopped.
const SLEEP_MAX: Duration = Duration::from_millis(50);

/// The settings and counters that all connections of a bench share.
pub(super) struct Load {
    /// A random number in each record, which tells the records of this bench from those of others.
    pub(super) run: u32,
    pub(super) args: BenchLoad,
    pub(super) connections: u16,
    /// Records per second, over all connections.
    pub(super) rate: Option<u32>,
    pub(super) outstanding: Option<u32>,
    pub(super) linger: Duration,
    pub(super) window_bytes: usize,
    /// Keeps whole batches from running ahead of a consumer: each record takes a permit, which the consumer gives back.
    pub(super) backlog: Option<Semaphore>,
    /// The number of records that all connections have begun to send. Boxed, or each increment would take the
    /// settings beside it out of the caches of the other threads.
    pub(super) claimed: Box<AtomicU64>,
    pub(super) tally: Tally,
    pub(super) stop: CancellationToken,
    /// Cancelled when the senders have ended.
    pub(super) all_sent: CancellationToken,
}

impl Load {
    /// One connection that sends at full speed.
    pub(super) fn new(args: BenchLoad) -> Load {
        Load {
            run: rand::random(),
            args,
            connections: 1,
            rate: None,
            outstanding: None,
            linger: Duration::ZERO,
            window_bytes: WINDOW_BYTES,
            backlog: None,
            claimed: Box::default(),
            tally: Tally::new(),
            stop: CancellationToken::new(),
            all_sent: CancellationToken::new(),
        }
    }

    pub(super) fn setup(&self, bench: &'static str) -> BenchSetup {
        let Load { ref args, connections, rate, .. } = *self;
        BenchSetup {
            bench,
            topic: args.topic.clone(),
            connections,
            record_size_bytes: Some(args.record_size),
            rate,
        }
    }

    /// Counts records that were not acknowledged. Stops the bench if all further records would fail in the same way.
    pub(super) fn failed(&self, records: u64, error: &ClientError) {
        self.tally.lock().failed(records, error);
        self.make_room(records);
        if is_permanent(error) {
            self.stop.cancel();
        }
    }

    /// Takes records out of the backlog.
    pub(super) fn make_room(&self, records: u64) {
        if let Some(backlog) = &self.backlog {
            backlog.add_permits(records as usize); // a batch has fewer than 2^31
        }
    }

    /// Waits until the backlog has room for so many records. Returns false if the bench is stopped before.
    pub(super) async fn wait_for_room(&self, records: u32) -> bool {
        let Some(backlog) = &self.backlog else { return true };
        let taken = self.stop.run_until_cancelled(backlog.acquire_many(records)).await;
        taken.and_then(Result::ok).map(SemaphorePermit::forget).is_some()
    }
}

/// Connections that are ready to send.
pub(super) struct Senders {
    load: Arc<Load>,
    producers: Vec<Producer>,
}

impl Senders {
    pub(super) async fn open(session: &Session, load: &Arc<Load>) -> anyhow::Result<Senders> {
        let options = ProducerOptions {
            acks: produce::acks(load.args.acks),
            compression: load.args.compression.map_or(v1::Compression::Unspecified, produce::codec),
            linger: load.linger,
            batch_bytes_max: load.args.batch_size,
            window_bytes: load.window_bytes,
            buffer_bytes_max: load.window_bytes + load.args.batch_size,
            delivery_timeout: DELIVERY_TIMEOUT,
            idempotent: true,
        };
        let mut producers = Vec::with_capacity(load.connections.into());
        for _ in 0..load.connections {
            match session.client.producer(&load.args.topic, options.clone()).await {
                Ok(producer) => producers.push(producer),
                Err(error) => return Err(session.explain(error, &load.args.topic).await),
            }
        }
        Ok(Senders { load: Arc::clone(load), producers })
    }

    /// Sends records until all are sent or the bench is stopped. Returns when each has an ack or an error.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let mut running = JoinSet::new();
        let began = Instant::now();
        self.load.tally.lock().began = began;
        for (connection, producer) in (0..).zip(self.producers) {
            let load = Arc::clone(&self.load);
            let connection = Connection { load, connection, producer, began, ack_tasks: JoinSet::new() };
            match (self.load.rate, self.load.outstanding) {
                // Each connection gets a thread, which sleeps until the next record is due. The timer of the runtime is
                // a hundred times less precise.
                (Some(_), _) => running.spawn_blocking(|| Handle::current().block_on(connection.run())),
                (None, Some(_)) => running.spawn(connection.run()),
                (None, None) => running.spawn(connection.run_in_bulk()),
            };
        }
        let ended = join_all(running).await;
        self.load.all_sent.cancel();
        ended
    }
}

/// One connection of the bench, with a producer of its own.
pub(super) struct Connection {
    pub(super) load: Arc<Load>,
    pub(super) connection: u16,
    pub(super) producer: Producer,
    began: Instant,
    /// The tasks that wait for acks. Without batches there is one for each partition, since acks come in order only
    /// within a partition.
    pub(super) ack_tasks: JoinSet<()>,
}

/// A record that was sent and has no ack yet.
struct Sent {
    due: Instant,
    delivery: Delivery,
    _outstanding: Option<OwnedSemaphorePermit>,
}

/// What one connection knows about one partition.
#[derive(Default)]
struct PartitionState {
    next_sequence: u64,
    acks: Option<mpsc::Sender<Sent>>,
}

impl Connection {
    async fn run(mut self) -> anyhow::Result<()> {
        let load = Arc::clone(&self.load);
        let outstanding = load.outstanding.map(|count| Arc::new(Semaphore::new(count as usize)));
        let mut states: Vec<PartitionState> =
            (0..self.producer.partition_count()).map(|_| PartitionState::default()).collect();
        for number in 0.. {
            if load.stop.is_cancelled() || !self.claim_record() {
                break;
            }
            let due = self.due(number);
            if due.is_some_and(|due| !wait_until(due, &load.stop)) {
                break;
            }
            let permit = match &outstanding {
                None => None,
                Some(outstanding) => tokio::select! {
                    biased;
                    permit = Arc::clone(outstanding).acquire_owned() => Some(permit.context("never closed")?),
                    () = load.stop.cancelled() => break,
                },
            };
            let due = due.unwrap_or_else(Instant::now);
            let partition = self.partition(number, states.len());
            let state = &mut states[partition];
            let record = self.record(partition, state.next_sequence, due);
            let delivery = tokio::select! {
                biased;
                delivery = self.producer.send(record) => delivery,
                () = load.stop.cancelled() => break,
            };
            load.tally.lock().sent(1);
            state.next_sequence += 1;
            let sent = Sent { due, delivery, _outstanding: permit };
            let acks = state.acks.get_or_insert_with(|| self.spawn_ack_counter());
            acks.send(sent).await.ok().context("the task that counts acks failed")?;
        }
        drop(states);
        self.close().await.context("the task that counts acks failed")
    }

    /// Returns when every record has a response, and that is counted.
    pub(super) async fn close(mut self) -> Result<(), JoinError> {
        // The tasks that count acks report each failure.
        let _ = self.producer.close().await;
        while let Some(ended) = self.ack_tasks.join_next().await {
            ended?;
        }
        Ok(())
    }

    /// Claims one of the records that are still to be sent. Returns false if there are none.
    pub(super) fn claim_record(&self) -> bool {
        let is_left = |records| self.load.claimed.fetch_add(1, Ordering::Relaxed) < records;
        self.load.args.records.is_none_or(is_left)
    }

    /// When the record with this number is due. Numbers count the records of this connection; the connections
    /// alternate.
    fn due(&self, number: u64) -> Option<Instant> {
        let rate = f64::from(self.load.rate?);
        let turn = number as f64 * f64::from(self.load.connections) + f64::from(self.connection);
        Some(self.began + Duration::try_from_secs_f64(turn / rate).unwrap_or(Duration::MAX / 2))
    }

    /// The partition for the record with this number. At a fixed rate the partition changes after each record,
    /// otherwise after a full batch.
    fn partition(&self, number: u64, partition_count: usize) -> usize {
        let args = &self.load.args;
        let batch_records = match self.load.rate {
            Some(_) => 1,
            None => (args.batch_size / args.record_size).max(1) as u64,
        };
        ((u64::from(self.connection) + number / batch_records) % partition_count as u64) as usize
    }

    fn record(&self, partition: usize, sequence: u64, due: Instant) -> ProducerRecord {
        let stamp = self.stamp(partition, sequence, due);
        let value = stamp.value(self.load.args.record_size);
        ProducerRecord { partition: Some(stamp.partition.cast_signed()), ..ProducerRecord::value(value) }
    }

    /// The stamp that identifies a record.
    pub(super) fn stamp(&self, partition: usize, sequence: u64, due: Instant) -> Stamp {
        let since = due.saturating_duration_since(self.began);
        Stamp {
            run: self.load.run,
            connection: self.connection,
            partition: u32::try_from(partition).expect("a topic's partitions are counted with 31 bits"),
            sequence,
            due_us: u64::try_from(since.as_micros()).unwrap_or(u64::MAX),
            payload: self.load.args.payload,
        }
    }

    /// Spawns a task that counts the acks of one partition.
    fn spawn_ack_counter(&mut self) -> mpsc::Sender<Sent> {
        let (acks, mut queue) = mpsc::channel::<Sent>(UNCOUNTED_ACKS_MAX);
        let load = Arc::clone(&self.load);
        self.ack_tasks.spawn(async move {
            while let Some(Sent { due, delivery, _outstanding }) = queue.recv().await {
                match delivery.await {
                    Ok(_) => load.tally.lock().acknowledged(1, due),
                    Err(error) => load.failed(1, &error),
                }
            }
        });
        acks
    }
}

/// Whether all further records would fail in the same way.
fn is_permanent(error: &ClientError) -> bool {
    match error {
        ClientError::RecordTooLarge { .. } | ClientError::BatchTooLarge { .. } => true,
        error => error.failure().is_some() && !error.retriable() && !error.outcome_unknown(),
    }
}

/// Blocks this thread until the given time. Returns false if the bench is stopped before.
#[expect(
    clippy::disallowed_methods,
    reason = "a record is due by the clock: there is no other event to wait for"
)]
fn wait_until(due: Instant, stop: &CancellationToken) -> bool {
    loop {
        let left = due.saturating_duration_since(Instant::now());
        if stop.is_cancelled() || left.is_zero() {
            return !stop.is_cancelled();
        }
        std::thread::sleep(left.min(SLEEP_MAX));
    }
}

#[cfg(test)]
mod tests;
