//! `mqctl bench queue`: measures the time from when a record is due to be sent until its consumer's ack is durable.
//! Verifies that every record arrives unchanged, and twice only if it is marked as redelivered.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use mq_client::{
    ClientError, Locks, QueueConsumer, QueueEvent, QueueOptions,
    v1::{AckResult, ConfigureQueueRequest, Delivery, LockedRecords},
};
use tokio::sync::Semaphore;

use super::{
    create_topic,
    load::{Load, Senders},
    payload::Stamp,
    progress::ShownCount,
    report, run_until_done,
    sequences::{Arrival, Sequences},
};
use crate::{cli::bench::BenchQueue, exit::Exit, session::Session};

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
        session.say(&format!("the queue of {group} was not deleted, and expires in a minute: {error}"));
    }
    measured
}

async fn measure(session: &Session, args: BenchQueue, run: u32, group: &str) -> anyhow::Result<Exit> {
    // A backlog without room for one batch would stop the producer for ever.
    let room_records = args.backlog.max(args.load.batch_size) / args.load.record_size + 1;
    let backlog = args.rate.is_none().then(|| Semaphore::new(room_records));
    let load = Arc::new(Load { run, rate: args.rate, backlog, ..Load::new(args.load) });
    let options = QueueOptions {
        records_max: args.prefetch,
        bytes_max: args.backlog as u64,
        ..QueueOptions::default()
    };
    let starting =
        session.client.queue_consumer_with_locks(group, [&load.args.topic], options, Locks::InMemory);
    let consumer = session.call(starting).await?;
    let worker =
        Worker { load: &load, consumer, sequences: Sequences::new(true), unanswered: VecDeque::new() };
    let senders = Senders::open(session, &load).await?;
    let working = async {
        worker.run().await;
        load.stop.cancel();
    };
    let work = async { tokio::join!(senders.run(), working).0 };
    let (shown, duration) = (ShownCount::Received, load.args.duration());
    let interrupted = run_until_done(session, &load.tally, shown, &load.stop, duration, work).await?;
    let missing = load.tally.lock().outstanding();
    if missing > 0 && !interrupted {
        let message = || format!("{missing} acknowledged records were not settled");
        load.tally.lock().error("MISSING", missing, message);
    }
    report::print(session, &load.tally, &load.setup("queue"), interrupted)
}

/// Takes the records that the bench sends from the queue, and accepts them.
struct Worker<'load> {
    load: &'load Load,
    consumer: QueueConsumer,
    sequences: Sequences,
    /// Records whose acks have no result yet, the oldest first.
    unanswered: VecDeque<Accepted>,
}

/// Records of the bench that were due at the same time, and are in the same ack.
struct Accepted {
    ack_number: i64,
    due_us: u64,
    count: u64,
}

impl Worker<'_> {
    /// Works until all records that the topic has taken are settled, or no more arrive.
    async fn run(mut self) {
        let Load { tally, all_sent, .. } = self.load;
        while !all_sent.is_cancelled() || tally.lock().outstanding() > 0 {
            let was_waiting = tally.lock().outstanding() > 0;
            let event = tokio::select! {
                event = self.consumer.next_event() => event,
                () = all_sent.cancelled(), if !all_sent.is_cancelled() => continue,
                () = tokio::time::sleep(ARRIVAL_GRACE) => if was_waiting { return } else { continue },
            };
            match event {
                Ok(QueueEvent::Records(locked)) => self.accept(locked),
                Ok(QueueEvent::Acknowledged(result)) => self.count(result),
                Err(error) => return tally.lock().error(error.name(), 1, || error.to_string()),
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
            let example = || format!("partition {partition} @ {}: {problem}", record.offset);
            self.load.tally.lock().error(reason, 1, example);
        };
        let stamp = Stamp::read(record.value())?.inspect_err(|damaged| report("DAMAGED", damaged)).ok();
        let stamp = stamp.filter(|stamp| stamp.run == self.load.run)?;
        match self.sequences.arrived(&stamp) {
            Arrival::InOrder | Arrival::Late => return Some(stamp.due_us),
            Arrival::Repeated if delivery.redelivered => {}
            Arrival::Repeated => report("REPEATED", &"it came again, and was not marked as redelivered"),
        }
        None
    }

    fn count(&mut self, result: AckResult) {
        let mut counts = self.load.tally.lock();
        for failure in result.failures {
            let error = ClientError::from(failure.error.unwrap_or_default());
            counts.error(error.name(), failure.lock_tokens.len() as u64, || error.to_string());
        }
        let elapsed = Instant::now().saturating_duration_since(counts.began);
        let answered =
            self.unanswered.partition_point(|accepted| accepted.ack_number <= result.correlation_id);
        for Accepted { due_us, count, .. } in self.unanswered.drain(..answered) {
            let latency = elapsed.saturating_sub(Duration::from_micros(due_us));
            counts.arrived(count, count as usize * self.load.args.record_size, latency);
            self.load.make_room(count);
        }
    }
}
