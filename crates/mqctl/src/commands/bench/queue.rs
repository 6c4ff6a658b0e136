//! `mqctl bench queue`: measures the time from when a record is due to be sent until its consumer's ack is durable.
//! Verifies that every record arrives unchanged, and twice only if it is marked as redelivered.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use mq_client::{
    ClientError, QueueConsumer, QueueEvent, QueueOptions,
    v1::{AckResult, ConfigureQueueRequest, Delivery, LockedRecords},
};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::{
    create_topic,
    load::{Load, Senders},
    payload::Stamp,
    progress::ShownCount,
    report::{self, BenchSetup},
    run_until_done,
    sequences::{Arrival, Sequences},
    tally::Tally,
};
use crate::{cli::bench::BenchQueue, exit::Exit, session::Session};

/// The most bytes that the producer has sent without an ack.
const WINDOW_BYTES: usize = 8 << 20;
/// If records are outstanding and nothing arrives for this long, they are missing.
const ARRIVAL_GRACE: Duration = Duration::from_secs(10);
/// The queue of a bench that was killed is deleted after this time, in ms.
const IDLE_MS_MAX: &str = "60000";

pub(super) async fn run(session: &Session, args: BenchQueue) -> anyhow::Result<Exit> {
    create_topic(session, &args.load).await?;
    let run: u32 = rand::random();
    let (topic, group) = (args.load.topic.clone(), format!("mqctl-bench-{run:08x}"));
    let set =
        [("start", "latest"), ("idle.max.ms", IDLE_MS_MAX)].map(|(key, value)| (key.into(), value.into()));
    let request = ConfigureQueueRequest {
        topic: topic.clone(),
        group: group.clone(),
        set: set.into(),
        ..ConfigureQueueRequest::default()
    };
    session.call(session.client.configure_queue(request)).await?;
    let measured = measure(session, args, run, &group).await;
    if let Err(error) = session.wait_for(session.client.delete_queue(&topic, &group)).await {
        session
            .say(&format!("the queue of {group} was not deleted, and goes by itself in a minute: {error}"));
    }
    measured
}

async fn measure(session: &Session, args: BenchQueue, run: u32, group: &str) -> anyhow::Result<Exit> {
    let (tally, stop) = (Tally::new(), CancellationToken::new());
    let setup = BenchSetup {
        bench: "queue",
        topic: args.load.topic.clone(),
        connections: 1,
        record_size_bytes: Some(args.load.record_size),
        rate: args.rate,
    };
    let duration = args.load.duration();
    // A backlog without room for one batch would stop the producer for ever.
    let backlog =
        Arc::new(Semaphore::new(args.backlog.max(args.load.batch_size) / args.load.record_size + 1));
    let options = QueueOptions {
        records_max: args.prefetch,
        bytes_max: args.backlog as u64,
        ..QueueOptions::default()
    };
    let worker = Worker {
        consumer: session.call(session.client.queue_consumer(group, [&setup.topic], options)).await?,
        run,
        record_size_bytes: args.load.record_size,
        sequences: Sequences::new(true),
        unanswered: VecDeque::new(),
        backlog: Arc::clone(&backlog),
        tally: tally.clone(),
    };
    let load = Load {
        run,
        connections: 1,
        rate: args.rate,
        outstanding: None,
        linger: Duration::ZERO,
        window_bytes: WINDOW_BYTES,
        backlog: args.rate.is_none().then_some(backlog),
        args: args.load,
        tally: tally.clone(),
        stop: stop.clone(),
    };
    let senders = Senders::open(session, load).await?;
    let work = async {
        let all_sent = CancellationToken::new();
        let sending = async {
            let sent = senders.run().await;
            all_sent.cancel();
            sent
        };
        let working = async {
            worker.run(&all_sent).await;
            stop.cancel();
        };
        tokio::join!(sending, working).0
    };
    let interrupted = run_until_done(session, &tally, ShownCount::Received, &stop, duration, work).await?;
    let missing = outstanding(&tally);
    if missing > 0 && !interrupted {
        tally.lock().error("MISSING", missing, || format!("{missing} acknowledged records were not settled"));
    }
    report::print(session, &tally, &setup, interrupted)
}

/// The number of records that the topic has taken and the consumer has not settled.
fn outstanding(tally: &Tally) -> u64 {
    let counts = tally.lock();
    counts.acknowledged.saturating_sub(counts.received)
}

/// Takes the records that the bench sends from the queue, and accepts them.
struct Worker {
    consumer: QueueConsumer,
    run: u32,
    record_size_bytes: usize,
    sequences: Sequences,
    /// Records whose acks have no result yet, the oldest first.
    unanswered: VecDeque<Accepted>,
    backlog: Arc<Semaphore>,
    tally: Tally,
}

/// Records of the bench that were due at the same time, and are in the same ack.
struct Accepted {
    ack_number: i64,
    due_us: u64,
    count: u64,
}

impl Worker {
    /// Works until all records that the topic has taken are settled, or no more arrive.
    async fn run(mut self, all_sent: &CancellationToken) {
        while !all_sent.is_cancelled() || outstanding(&self.tally) > 0 {
            let was_waiting = outstanding(&self.tally) > 0;
            let event = tokio::select! {
                event = self.consumer.next_event() => event,
                () = all_sent.cancelled(), if !all_sent.is_cancelled() => continue,
                () = tokio::time::sleep(ARRIVAL_GRACE) => if was_waiting { return } else { continue },
            };
            match event {
                Ok(QueueEvent::Records(locked)) => self.accept(locked),
                Ok(QueueEvent::Acknowledged(result)) => self.count(result),
                Err(error) => return self.tally.lock().error(error.name(), 1, || error.to_string()),
            }
        }
    }

    fn accept(&mut self, locked: LockedRecords) {
        let partition = locked.topic_partition.map_or(0, |named| named.partition);
        let times: Vec<_> =
            locked.deliveries.iter().filter_map(|delivery| self.verify(partition, delivery)).collect();
        let ack_number =
            self.consumer.accept(locked.deliveries.into_iter().map(|delivery| delivery.lock_token));
        let runs = times.chunk_by(|one, next| one == next);
        self.unanswered.extend(runs.map(|run| Accepted {
            ack_number,
            due_us: run[0],
            count: run.len() as u64,
        }));
    }

    /// When the record was due, in µs, if it is an intact one of this bench that has not arrived before.
    fn verify(&mut self, partition: i32, delivery: &Delivery) -> Option<u64> {
        let record = delivery.record.as_ref()?;
        let report = |reason, problem: &dyn std::fmt::Display| {
            self.tally
                .lock()
                .error(reason, 1, || format!("partition {partition} @ {}: {problem}", record.offset));
        };
        let stamp = Stamp::read(record.value())?.inspect_err(|damaged| report("DAMAGED", damaged)).ok();
        let stamp = stamp.filter(|stamp| stamp.run == self.run)?;
        match self.sequences.arrived(&stamp) {
            Arrival::InOrder | Arrival::Late => return Some(stamp.due_us),
            Arrival::Repeated if delivery.redelivered => {}
            Arrival::Repeated => report("REPEATED", &"it came again, and was not marked as redelivered"),
        }
        None
    }

    fn count(&mut self, result: AckResult) {
        let mut counts = self.tally.lock();
        for failure in result.failures {
            let error = ClientError::from(failure.error.unwrap_or_default());
            counts.error(error.name(), failure.lock_tokens.len() as u64, || error.to_string());
        }
        let elapsed = Instant::now().saturating_duration_since(counts.began);
        let answered =
            self.unanswered.partition_point(|accepted| accepted.ack_number <= result.correlation_id);
        for Accepted { due_us, count, .. } in self.unanswered.drain(..answered) {
            let latency = elapsed.saturating_sub(Duration::from_micros(due_us));
            counts.arrived(count, count as usize * self.record_size_bytes, latency);
            self.backlog.add_permits(count as usize);
        }
    }
}
