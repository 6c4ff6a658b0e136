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

/// The partitions of one connection: for each the next offset to read, and the offset before which to stop (`None`:
/// never).
type Assignment = BTreeMap<i32, (i64, Option<i64>)>;

/// What all connections of the bench have in common.
struct Reading {
    client: Client,
    args: BenchConsume,
    /// The number of records that all connections have read. Counted only if there is a maximum.
    claimed: AtomicU64,
    tally: Tally,
    stop: CancellationToken,
}

pub(super) async fn run(session: &Session, args: BenchConsume) -> anyhow::Result<Exit> {
    let assignments = divide_partitions(session, &args).await?;
    let setup = BenchSetup {
        bench: "consume",
        topic: args.topic.clone(),
        connections: u16::try_from(assignments.len()).expect("no more than were asked for"),
        record_size_bytes: None,
        rate: None,
    };
    let (tally, stop) = (Tally::new(), CancellationToken::new());
    let reading =
        Arc::new(Reading { client: session.client.clone(), args, claimed: AtomicU64::new(0), tally, stop });
    let Reading { args, tally, stop, .. } = &*reading;
    let work = async {
        tally.lock().began = Instant::now();
        join_all(assignments.into_iter().map(|assignment| Arc::clone(&reading).read(assignment)).collect())
            .await
    };
    let interrupted = run_until_done(session, tally, ShownCount::Received, stop, args.duration, work).await?;
    report::print(session, tally, &setup, interrupted)
}

/// Divides the partitions that have records to read among the connections. Each connection gets at least one.
async fn divide_partitions(session: &Session, args: &BenchConsume) -> anyhow::Result<Vec<Assignment>> {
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
    let count = places.len().min(args.connections.into());
    let mut assignments = vec![Assignment::new(); count];
    for (turn, (partition, place)) in places.into_iter().enumerate() {
        assignments[turn % count].insert(partition, place);
    }
    Ok(assignments)
}

impl Reading {
    /// Reads some partitions over one connection.
    async fn read(self: Arc<Self>, mut assignment: Assignment) -> anyhow::Result<()> {
        let options = ReaderOptions {
            credit_bytes: i64::try_from(self.args.window).unwrap_or(i64::MAX),
            format: BatchFormat::KafkaV2,
            ..ReaderOptions::default()
        };
        let spec = |(&partition, &(from, _))| at_offset(&self.args.topic, &Bytes::new(), partition, from);
        let mut reader = self.client.reader(assignment.iter().map(spec).collect(), options).await?;
        let mut sequences = Sequences::new(false);
        while !assignment.is_empty() {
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
            let Some((from, stop)) = assignment.get_mut(&partition) else { continue };
            self.count(partition, (*from, *stop), &fetched, &mut sequences);
            *from = (*from).max(fetched.next_offset);
            if stop.is_some_and(|stop| *from >= stop) {
                reader.remove(&self.args.topic, partition);
                assignment.remove(&partition);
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
    fn count(
        &self,
        partition: i32,
        (from, stop): (i64, Option<i64>),
        fetched: &FetchedPartition,
        sequences: &mut Sequences,
    ) {
        let (mut received, mut verified, mut received_bytes) = (0, 0, 0);
        let read = records::for_each(fetched, from, |offset, bytes, value| {
            if stop.is_some_and(|stop| offset >= stop) {
                return false;
            }
            if self.args.records.is_some_and(|max| self.claimed.fetch_add(1, Ordering::Relaxed) >= max) {
                self.stop.cancel();
                return false;
            }
            let place = (self.args.topic.as_str(), partition, offset);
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
            counts.error("DAMAGED", 1, || format!("{}/{partition}: {bad}", self.args.topic));
        }
        if self.args.records.is_some_and(|max| counts.received >= max) {
            self.stop.cancel();
        }
    }
}
