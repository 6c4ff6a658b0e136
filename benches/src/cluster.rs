//! The brokers of a cluster, and a client of the library that is connected to them.

use crate::bench::Run;
use crate::meter::{self, Memory};
use crate::mqd::Mqd;
use crate::report::Entry;
use anyhow::{Context, Result, ensure};
use mq_client::{Client, Producer, ProducerOptions, v1};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The size of a cluster that survives a failure.
pub const BROKERS: usize = 3;
/// Ends a measurement that hangs.
pub const WAIT_LIMIT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SHOWN_LINES_MAX: usize = 10;
const MIB: f64 = 1_048_576.0;

/// Measures something with a new cluster, and adds the figures to the entry.
pub type Measure = fn(&Run, &mut Cluster, &mut Entry) -> Result<()>;

/// Runs the measurements that the filter selects, each with a new cluster of this many brokers.
pub fn measure_each(run: &Run, size: usize, measurements: &[(&'static str, Measure)]) -> Result<Vec<Entry>> {
    let wanted: Vec<_> = measurements.iter().filter(|(name, _)| run.arguments.wants(name)).collect();
    run.add_steps(wanted.len() as u64);
    let mut entries = Vec::new();
    for &(name, measure) in wanted {
        let Some(program) = run.broker()? else { break };
        run.progress.set_message(name);
        let (mut cluster, mut entry) = (Cluster::start(run, &program, size)?, Entry::new(name));
        measure(run, &mut cluster, &mut entry)
            .with_context(|| format!("{name}; {}", cluster.last_output()))?;
        entries.push(entry);
        run.progress.inc(1);
    }
    Ok(entries)
}

/// Fields are dropped in this order, so that the processes end before their directory is removed.
pub struct Cluster {
    /// The program of the brokers.
    pub program: PathBuf,
    /// A client that knows all brokers.
    pub client: Client,
    /// The client's runtime.
    pub runtime: Runtime,
    /// The brokers, by id.
    pub brokers: Vec<Mqd>,
    /// The directory with the data of all brokers.
    pub dir: TempDir,
}

impl Cluster {
    /// Starts this many brokers, and waits until they are ready.
    pub fn start(run: &Run, program: &Path, size: usize) -> Result<Cluster> {
        let (dir, runtime) = (run.new_dir()?, Runtime::new()?);
        let brokers = Mqd::start_cluster(program, dir.path(), size)?;
        let endpoints = brokers.iter().map(|broker| broker.grpc.to_string());
        let client = runtime.block_on(Client::connect(endpoints, mq_client::Options::default()))?;
        let cluster = Cluster { program: program.to_owned(), client, runtime, brokers, dir };
        cluster.wait_until_ready()?;
        Ok(cluster)
    }

    /// Creates a topic with a replica on each broker, and does not wait for its leaders.
    pub fn create_topic(&self, topic: &str, partitions: u32) -> Result<()> {
        let request = v1::CreateTopicRequest {
            topic: topic.to_owned(),
            partition_count: partitions.try_into()?,
            replication_factor: self.brokers.len().try_into()?,
            ..Default::default()
        };
        self.runtime.block_on(self.client.create_topic(request))?;
        Ok(())
    }

    /// Deletes the only topic, and waits until only the controller's replicas are left on the disk.
    pub fn purge_topic(&self, topic: &str) -> Result<()> {
        let request = v1::DeleteTopicRequest { topic: topic.to_owned(), purge: true, ..Default::default() };
        self.runtime.block_on(self.client.delete_topic(request))?;
        self.brokers.iter().try_for_each(|broker| broker.wait_for_replicas_count(1))
    }

    /// A producer that sends each record at once.
    pub fn producer(&self, topic: &str) -> Result<Producer> {
        let options = ProducerOptions { linger: Duration::ZERO, ..ProducerOptions::default() };
        Ok(self.runtime.block_on(self.client.producer(topic, options))?)
    }

    /// Waits until all replicas of a topic are in sync. Returns each partition's leader, as an index of `brokers`.
    pub fn leaders(&self, topic: &str) -> Result<Vec<usize>> {
        let leader = |partition: &v1::Partition| {
            let in_sync = partition.replicas.iter().filter(|replica| replica.voter && replica.in_sync);
            ensure!(in_sync.count() == self.brokers.len(), "not all replicas are in sync: {partition:?}");
            usize::try_from(partition.leader_id - 1).context("a partition has no leader")
        };
        self.wait_until_ready()?;
        retry(|| {
            self.runtime.block_on(self.client.describe_topic(topic))?.partitions.iter().map(leader).collect()
        })
    }

    /// Waits until all brokers serve.
    pub fn wait_until_ready(&self) -> Result<()> {
        retry(|| self.brokers.iter().all(Mqd::is_ready).then_some(()).context("a broker is not ready"))
    }

    /// The process id of each broker.
    pub fn process_ids(&self) -> Vec<u32> {
        self.brokers.iter().map(Mqd::id).collect()
    }

    /// The memory of the broker that has most, in MiB.
    pub fn memory_mib(&self, bytes: fn(Memory) -> u64) -> Result<f64> {
        self.brokers
            .iter()
            .try_fold(0.0, |most, broker| Ok((bytes(meter::memory(broker.id())?) as f64 / MIB).max(most)))
    }

    /// The end of each broker's log, for the message of a failure.
    fn last_output(&self) -> String {
        let last_lines = |broker: &Mqd| {
            let output = broker.output();
            let lines: Vec<_> = output.lines().collect();
            lines[lines.len().saturating_sub(SHOWN_LINES_MAX)..].join("\n")
        };
        format!(
            "the brokers wrote:\n{}",
            self.brokers.iter().map(last_lines).collect::<Vec<_>>().join("\n\n")
        )
    }
}

/// Repeats `attempt` until it succeeds, or for [`WAIT_LIMIT`].
pub fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(_) if began.elapsed() < WAIT_LIMIT => wait(POLL_INTERVAL),
            result => return result,
        }
    }
}

/// Sleeps.
#[expect(clippy::disallowed_methods, reason = "other processes work meanwhile")]
pub fn wait(time: Duration) {
    std::thread::sleep(time);
}
