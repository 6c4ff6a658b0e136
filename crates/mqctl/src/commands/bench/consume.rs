//! `mqctl bench consume`: measures how fast records are read, and verifies those that a bench has sent.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use bytes::Bytes;
use mq_client::{
    Client, ReaderOptions,
    v1::{BatchFormat, FetchedPartition},
};
use tokio_util::sync::CancellationToken;

use super::{
    explain_missing_topic, join_all,
    progress::ShownCount,
    records,
    report::{self, BenchSetup},
    run_until_done,
    sequences::Sequences,
    tally::Tally,
};
use crate::{
    cli::bench::BenchConsume,
    commands::consume::{at_offset, offsets},
    exit::Exit,
    offset_range::OffsetBound,
    session::Session,
};

/// Reads some of the topic's partitions over one connection.
struct ConnectionReader {
    client: Client,
    topic: String,
    /// For each partition, the next offset to read, and the offset before which to stop (`None`: never).
    partitions: BTreeMap<i32, (i64, Option<i64>)>,
    records_max: Option<u64>,
    /// The number of records that all connections have read. Counted only if there is a maximum.
    claimed: Arc<AtomicU64>,
    window_bytes: usize,
    tally: Tally,
    stop: CancellationToken,
}

pub(super) async fn run(session: &Session, args: BenchConsume) -> anyhow::Result<Exit> {
    let (tally, stop) = (Tally::new(), CancellationToken::new());
    let readers = divide_partitions(session, &args, &tally, &stop).await?;
    let setup = BenchSetup {
        bench: "consume",
        topic: args.topic.clone(),
        connections: u16::try_from(readers.len()).expect("no more than were asked for"),
        record_size_bytes: None,
        rate: None,
    };
    let work = async {
        tally.lock().began = Instant::now();
        join_all(readers.into_iter().map(ConnectionReader::read).collect()).await
    };
    let interrupted =
        run_until_done(session, &tally, ShownCount::Received, &stop, args.duration, work).await?;
    report::print(session, &tally, &setup, interrupted)
}

/// Divides the partitions that have records to read among the connections. Each connection gets at least one.
async fn divide_partitions(
    session: &Session,
    args: &BenchConsume,
    tally: &Tally,
    stop: &CancellationToken,
) -> anyhow::Result<Vec<ConnectionReader>> {
    let topic = match session.client.describe_topic(&args.topic).await {
        Ok(topic) => topic,
        Err(error) => {
            let make = format!("mqctl bench produce {} --create makes and fills it", args.topic);
            return Err(explain_missing_topic(session, error, &args.topic, &make).await);
        }
    };
    let partitions: Vec<i32> = (0..topic.partition_count).collect();
    let froms = offsets(session, &args.topic, &partitions, args.from).await?;
    let follows = args.records.is_some() || args.duration.is_some();
    let ends = offsets(session, &args.topic, &partitions, OffsetBound::End).await?;
    let stops = ends.into_iter().map(|end| (!follows).then_some(end));
    let places = partitions.into_iter().zip(froms.into_iter().zip(stops));
    let places: Vec<_> = places.filter(|(_, (from, stop))| stop.is_none_or(|stop| *from < stop)).collect();
    let claimed = Arc::new(AtomicU64::new(0));
    let reader = |_| ConnectionReader {
        client: session.client.clone(),
        topic: args.topic.clone(),
        partitions: BTreeMap::new(),
        records_max: args.records,
        claimed: Arc::clone(&claimed),
        window_bytes: args.window,
        tally: tally.clone(),
        stop: stop.clone(),
    };
    let mut readers: Vec<ConnectionReader> =
        (0..places.len().min(args.connections.into())).map(reader).collect();
    for (turn, (partition, place)) in places.into_iter().enumerate() {
        let connection = turn % readers.len();
        readers[connection].partitions.insert(partition, place);
    }
    Ok(readers)
}

impl ConnectionReader {
    async fn read(mut self) -> anyhow::Result<()> {
        let options = ReaderOptions {
            credit_bytes: i64::try_from(self.window_bytes).unwrap_or(i64::MAX),
            format: BatchFormat::KafkaV2,
            ..ReaderOptions::default()
        };
        let spec = |(&partition, &(from, _))| at_offset(&self.topic, &Bytes::new(), partition, from);
        let mut reader = self.client.reader(self.partitions.iter().map(spec).collect(), options).await?;
        let mut sequences = Sequences::new(false);
        while !self.partitions.is_empty() {
            let fetched = tokio::select! {
                fetched = reader.next() => fetched,
                () = self.stop.cancelled() => break,
            };
            let fetched = match fetched {
                Ok(fetched) => fetched,
                Err(error) => {
                    self.tally.lock().error(error.name(), 1, || error.to_string());
                    self.stop.cancel();
                    break;
                }
            };
            let partition = fetched.topic_partition.as_ref().map_or(0, |named| named.partition);
            self.count(partition, &fetched, &mut sequences);
            let Some((from, stop)) = self.partitions.get_mut(&partition) else { continue };
            *from = (*from).max(fetched.next_offset);
            if stop.is_some_and(|stop| *from >= stop) {
                reader.remove(&self.topic, partition);
                self.partitions.remove(&partition);
            }
        }
        let missing = sequences.missing();
        if missing > 0 {
            let message = || {
                format!(
                    "{missing} numbers were passed over: records lost, or refused to the bench that sent them"
                )
            };
            self.tally.lock().error("MISSING", missing, message);
        }
        Ok(())
    }

    /// Counts and verifies the records of one response, up to the offset and the number at which to stop.
    fn count(&self, partition: i32, fetched: &FetchedPartition, sequences: &mut Sequences) {
        let Some(&(from, stop)) = self.partitions.get(&partition) else { return };
        let (mut received, mut verified, mut received_bytes) = (0, 0, 0);
        let read = records::for_each(fetched, from, |offset, bytes, value| {
            if stop.is_some_and(|stop| offset >= stop) {
                return false;
            }
            if self.records_max.is_some_and(|max| self.claimed.fetch_add(1, Ordering::Relaxed) >= max) {
                self.stop.cancel();
                return false;
            }
            let place = (self.topic.as_str(), partition, offset);
            let stamp = records::verify(value, place, None, sequences, &self.tally);
            received += 1;
            received_bytes += bytes;
            verified += u64::from(stamp.is_some());
            true
        });
        let mut counts = self.tally.lock();
        if received > 0 {
            counts.received(received, verified, received_bytes);
        }
        if let Err(bad) = read {
            counts.error("DAMAGED", 1, || format!("{}/{partition}: {bad}", self.topic));
        }
        if self.records_max.is_some_and(|max| counts.received >= max) {
            self.stop.cancel();
        }
    }
}
