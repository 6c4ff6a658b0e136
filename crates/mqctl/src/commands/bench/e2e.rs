//! `mqctl bench e2e`: measures the time from when a record is due to be sent until it is read. Verifies that every
//! record arrives once, in order and unchanged.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use mq_client::{
    Reader, ReaderOptions,
    v1::{BatchFormat, FetchedPartition},
};

use super::{
    create_topic,
    load::{Load, Senders},
    progress::ShownCount,
    records, report, run_until_done,
    sequences::Sequences,
};
use crate::{
    cli::bench::BenchEndToEnd,
    commands::consume::{at_offset, offsets},
    exit::Exit,
    offset_range::OffsetBound,
    session::Session,
};

/// If no record arrives for this long after the last ack, the acknowledged records that were not read are missing.
const ARRIVAL_GRACE: Duration = Duration::from_secs(10);

pub(super) async fn run(session: &Session, args: BenchEndToEnd) -> anyhow::Result<Exit> {
    create_topic(session, &args.load).await?;
    let load = Arc::new(Load { rate: Some(args.rate), linger: args.linger, ..Load::new(args.load) });
    let receiver = Receiver::open(session, &load).await?;
    let senders = Senders::open(session, &load).await?;
    let work = async { tokio::join!(senders.run(), receiver.run()).0 };
    let (shown, duration) = (ShownCount::Received, load.args.duration());
    let interrupted = run_until_done(session, &load.tally, shown, &load.stop, duration, work).await?;
    report::print(session, &load.tally, &load.setup("e2e"), interrupted)
}

/// Reads the records that the bench sends.
struct Receiver<'load> {
    load: &'load Load,
    reader: Reader,
    sequences: Sequences,
}

impl<'load> Receiver<'load> {
    /// Starts to read at the present end of every partition.
    async fn open(session: &Session, load: &'load Load) -> anyhow::Result<Self> {
        let name = &load.args.topic;
        let topic = session.client.describe_topic(name).await?;
        let partitions: Vec<i32> = (0..topic.partition_count).collect();
        let ends = offsets(session, name, &partitions, OffsetBound::End).await?;
        let spec = |(partition, end)| at_offset(name, &topic.topic_id, partition, end);
        let options = ReaderOptions { format: BatchFormat::KafkaV2, ..ReaderOptions::default() };
        let reader =
            session.client.reader(partitions.into_iter().zip(ends).map(spec).collect(), options).await?;
        Ok(Receiver { load, reader, sequences: Sequences::new(true) })
    }

    /// Reads until all acknowledged records have arrived, or no more arrive.
    async fn run(mut self) {
        let Load { tally, stop, all_sent, .. } = self.load;
        let mut all_answered = false;
        let mut deadline = Instant::now() + ARRIVAL_GRACE;
        loop {
            if all_answered && (tally.lock().outstanding() == 0 || Instant::now() >= deadline) {
                break;
            }
            let fetched = tokio::select! {
                fetched = self.reader.next() => fetched,
                () = all_sent.cancelled(), if !all_answered => {
                    all_answered = true;
                    deadline = Instant::now() + ARRIVAL_GRACE;
                    continue;
                }
                () = tokio::time::sleep_until(deadline.into()), if all_answered => continue,
            };
            match fetched {
                Ok(fetched) => {
                    if self.count(&fetched) > 0 {
                        deadline = Instant::now() + ARRIVAL_GRACE;
                    }
                }
                Err(error) => {
                    tally.lock().error(error.name(), 1, || error.to_string());
                    stop.cancel();
                    break;
                }
            }
        }
        let missing = tally.lock().outstanding();
        if missing > 0 {
            let message = || format!("{missing} acknowledged records were not read");
            tally.lock().error("MISSING", missing, message);
        }
    }

    /// Counts and verifies the records of one response. Returns how many of them this bench has sent.
    fn count(&mut self, fetched: &FetchedPartition) -> u64 {
        let partition = fetched.topic_partition.as_ref().map_or(0, |named| named.partition);
        let (topic, tally) = (self.load.args.topic.as_str(), &self.load.tally);
        let now = Instant::now();
        let mut arrived = 0;
        let read = records::for_each(fetched, 0, |offset, bytes, value| {
            let place = (topic, partition, offset);
            if let Some(stamp) =
                records::verify(value, place, Some(self.load.run), &mut self.sequences, tally)
            {
                let mut counts = tally.lock();
                let due = counts.began + Duration::from_micros(stamp.due_us);
                counts.arrived(1, bytes, now.saturating_duration_since(due));
                arrived += 1;
            }
            true
        });
        if let Err(bad) = read {
            tally.lock().error("DAMAGED", 1, || format!("{topic}/{partition}: {bad}"));
        }
        arrived
    }
}
