//! The options of a broker. The broker reads no configuration itself.

use crate::data_dir::DataDirError;
use crate::memory::{MemoryLimit, MemoryProbe};
use mq_log::{OpenError, PersistError};
use mq_types::{BrokerId, ShardId};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const MIB: usize = 1 << 20;

/// The options of a broker.
#[derive(Clone)]
pub struct Options {
    /// The data directory. It is created if it is missing.
    pub data_dir: PathBuf,
    /// This broker's id, 1 or more.
    pub broker_id: BrokerId,
    /// The number of engines, each on a thread of its own. May change between two starts. Default: the cores, at most
    /// 4.
    pub shards: u16,
    /// The address (host:port) that gRPC clients are told to connect to.
    pub grpc_endpoint: String,
    /// The addresses (host:port) that Kafka clients are told to connect to, one for each listener. The listeners of all
    /// brokers are in the same order.
    pub kafka_endpoints: Vec<String>,
    /// The same for RocketMQ's classic clients.
    pub remoting_endpoints: Vec<String>,
    /// The address (host:port) that other brokers are told to connect to.
    pub peer_endpoint: String,
    /// The peer addresses (host:port) by which a new broker finds or founds its cluster; the same on all brokers. Empty:
    /// a new broker founds a cluster of its own.
    pub seeds: Vec<String>,
    /// What a new broker must prove without TLS, if this is set or logins are enforced. Default: none.
    pub peer_secret: Option<mq_peer::Secret>,
    /// How fast followers catch up while producers write, in bytes per second on top of what these write. Default
    /// 32 MiB.
    pub catch_up_bytes_per_second: u64,
    /// Whether followers catch up faster than that while producers are not slowed down. Default true.
    pub catch_up_adaptive: bool,
    /// How long a leader must be silent before a follower campaigns, in ms. Default, and the least: 1.5 s.
    pub election_timeout_ms: u64,
    /// The broker's rack, or empty.
    pub rack: String,
    /// The version of the program.
    pub version: String,
    /// Defaults and limits for topics, and how long deleted topics stay in the trash. The fields say their defaults.
    pub controller: mq_controller::Options,
    /// Timeouts and limits of consumer groups.
    pub groups: mq_groups::Options,
    /// How often the lag of groups and the health of the cluster are measured for the metrics, in ms. Default 10 s.
    pub group_metrics_interval_ms: u64,
    /// How often retention is applied, in ms. Default 30 s.
    pub retention_interval_ms: u64,
    /// The built-in `retention.ms`. Only tests change it.
    pub retention_ms_default: i64,
    /// For how long nothing is deleted by age after the wall clock has jumped by more than a day, in ms. Default a day.
    pub clock_pause_ms: u64,
    /// The size at which a segment is full, in bytes, for topics that do not set their own. Default 1 GiB.
    pub segment_size_bytes_max: u64,
    /// The most that is preallocated for a segment in one step, in bytes. Default 16 MiB.
    pub preallocate_step_bytes: u64,
    /// How much of the newest records is left in the page cache for readers, in bytes over all partitions; 0: the
    /// kernel decides. Default 64 MiB.
    pub cached_bytes_max: u64,
    /// The size of the journals of all shards together, in bytes; 0: they have none. Default 64 MiB.
    pub journal_bytes: u64,
    /// How much of the newest batches stays in memory for readers, in bytes over all partitions. Default 32 MiB.
    pub tail_bytes_max: u64,
    /// Whether one sync of the whole file system may replace the syncs of many files. Default true.
    pub syncfs: bool,
    /// Writes of at least this many bytes bypass the page cache, unless a reader is near the end of their log; 0: none do.
    pub direct_write_bytes_min: u64,
    /// How fast, and how often, all logs are verified in the background. Default: 8 MiB/s, every 7 days.
    pub scrub: mq_log::ScrubOptions,
    /// What compaction may take of this broker.
    pub compaction: CompactionOptions,
    /// The store for backups and tiered topics.
    pub store: crate::archive::StoreOptions,
    /// Limits on what clients make this broker hold.
    pub limits: Limits,
    /// How clients log in.
    pub auth: mq_auth::Options,
    /// The certificates of all ports. Default: none, so no TLS.
    pub tls: Option<Arc<mq_tls::Tls>>,
    /// Measures the memory for the alarm. Default: none, because the process may contain more than this broker.
    pub memory_probe: Option<MemoryProbe>,
    /// Called when the disk has failed. Default: log the error and abort the process.
    pub fatal: FatalHook,
}

/// What compaction may take of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionOptions {
    /// The memory for the keys of one pass; a key takes 32 bytes. Default 48 MiB.
    pub key_map_bytes_max: usize,
    /// The share of the time in which compaction works, from 1 to 100. Default 15.
    pub busy_percent_max: u32,
}

impl Default for CompactionOptions {
    fn default() -> CompactionOptions {
        CompactionOptions { key_map_bytes_max: 48 << 20, busy_percent_max: 15 }
    }
}

/// Limits on what clients make a broker hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The memory of the whole process, which sizes the [pool](crate::memory). Default: no limit.
    pub memory: MemoryLimit,
    /// Requests in flight in one shard. Default 8192.
    pub shard_requests_max: usize,
    /// Bytes of batches in flight in the whole broker. Default 256 MiB.
    pub produce_inflight_bytes_max: usize,
    /// Bytes of one partition's records that may wait to become durable. Default 64 MiB.
    pub partition_inflight_bytes_max: usize,
    /// The size at which the backlogs of one partition's queues are full, in bytes. Default 256 MiB.
    pub queue_state_bytes_max: u64,
    /// Reads of the log that run at the same time. Further ones wait. Default 64.
    pub fetch_reads_max: usize,
    /// The most that one read of one partition returns, in bytes, but at least one batch. Default 8 MiB.
    pub fetch_bytes_max: usize,
    /// The most that the records of one batch may have when decompressed, in bytes. Default 64 MiB.
    pub decompressed_bytes_max: usize,
    /// The timeout of requests that have none of their own, in ms. Default 10 s.
    pub request_timeout_ms: u64,
    /// How long the start, and calls without a timeout of their own, wait for partitions to get leaders, in ms. Default 5 s.
    pub leaders_wait_ms: u64,
    /// The reserve: free space, in bytes, below which records are refused with DISK_FULL, so that deletions still have
    /// room to work. At most a twentieth of the file system. Default 256 MiB.
    pub disk_reserve_bytes: u64,
    /// The size of the file `ballast`, in bytes. It is given up when something else has filled the disk, so that
    /// deletions, trims and elections still work. At most a twentieth of the file system. Default 64 MiB.
    pub disk_ballast_bytes: u64,
    /// Files of logs that may be open at the same time. Beyond that, files of idle logs are closed, and opened again
    /// when they are used. Each log has two files. Default: no limit.
    pub log_files_open_max: usize,
    /// Partitions with metrics of their own. Sums are always of all partitions. Default 1000.
    pub metrics_partitions_max: usize,
    /// Queues with metrics of their own. Default 1000.
    pub metrics_queues_max: usize,
    /// Series of each metric of groups. A group takes one for each of its topics. Default 1000.
    pub metrics_group_series_max: usize,
}

impl Options {
    /// The default options for this directory and broker.
    pub fn new(data_dir: impl Into<PathBuf>, broker_id: BrokerId) -> Options {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Options {
            data_dir: data_dir.into(),
            broker_id,
            shards: u16::try_from(cores.min(4)).expect("at most 4"),
            grpc_endpoint: String::new(),
            kafka_endpoints: Vec::new(),
            remoting_endpoints: Vec::new(),
            peer_endpoint: String::new(),
            seeds: Vec::new(),
            peer_secret: None,
            catch_up_bytes_per_second: 32 << 20,
            catch_up_adaptive: true,
            election_timeout_ms: mq_engine::ELECTION_TIMEOUT_MS,
            rack: String::new(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            controller: mq_controller::Options::default(),
            groups: mq_groups::Options::default(),
            group_metrics_interval_ms: 10_000,
            retention_interval_ms: 30_000,
            retention_ms_default: mq_model::config::TopicConfig::RETENTION_MS_DEFAULT,
            clock_pause_ms: 24 * 60 * 60 * 1_000,
            segment_size_bytes_max: 1 << 30,
            preallocate_step_bytes: 16 << 20,
            cached_bytes_max: 64 << 20,
            journal_bytes: 64 << 20,
            tail_bytes_max: 32 << 20,
            syncfs: true,
            direct_write_bytes_min: 64 << 10,
            scrub: mq_log::ScrubOptions::default(),
            compaction: CompactionOptions::default(),
            store: Default::default(),
            limits: Limits::default(),
            auth: mq_auth::Options::default(),
            tls: None,
            memory_probe: None,
            fatal: Arc::new(abort),
        }
    }

    /// Refuses options that cannot work.
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let limits = &self.limits;
        let positive = [
            ("broker_id", self.broker_id.0 as usize),
            ("shards", usize::from(self.shards)),
            ("limits.shard_requests_max", limits.shard_requests_max),
            ("limits.produce_inflight_bytes_max", limits.produce_inflight_bytes_max),
            ("limits.fetch_reads_max", limits.fetch_reads_max),
            ("limits.fetch_bytes_max", limits.fetch_bytes_max),
        ];
        match positive.into_iter().find(|(_, value)| *value == 0) {
            Some((option, _)) => Err(StartError::Zero { option }),
            None => Ok(()),
        }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            memory: MemoryLimit::default(),
            shard_requests_max: 8_192,
            produce_inflight_bytes_max: 256 * MIB,
            partition_inflight_bytes_max: 64 * MIB,
            queue_state_bytes_max: 256 << 20,
            fetch_reads_max: 64,
            fetch_bytes_max: 8 * MIB,
            decompressed_bytes_max: 64 * MIB,
            request_timeout_ms: 10_000,
            leaders_wait_ms: 5_000,
            disk_reserve_bytes: 256 << 20,
            disk_ballast_bytes: 64 << 20,
            log_files_open_max: usize::MAX,
            metrics_partitions_max: 1_000,
            metrics_queues_max: 1_000,
            metrics_group_series_max: 1_000,
        }
    }
}

impl Limits {
    /// How long a call without a timeout of its own waits for a leader.
    pub fn leaders_wait(&self) -> Duration {
        Duration::from_millis(self.leaders_wait_ms)
    }

    /// The timeout of requests that have none of their own.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.request_timeout_ms)
    }
}

/// Called when a disk has failed or hangs. Should not return.
pub type FatalHook = Arc<dyn Fn(FatalError<'_>) + Send + Sync>;

/// The disk has failed. It is unknown which writes are durable until the disk is read again, so the process must end.
#[derive(Debug, thiserror::Error)]
#[error("shard {shard} cannot continue: {error}")]
pub struct FatalError<'error> {
    /// The shard that was writing.
    pub shard: ShardId,
    /// The failed write or sync.
    pub error: &'error dyn std::error::Error,
}

#[expect(clippy::needless_pass_by_value, reason = "the hook's signature")]
fn abort(error: FatalError<'_>) {
    tracing::error!(%error, "the process ends, and trusts only what is on the disk when it starts again");
    std::process::abort();
}

/// Why a broker did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An option that must be at least 1 is 0.
    #[error("{option} is 0; it must be at least 1")]
    Zero {
        /// The option's name.
        option: &'static str,
    },
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The file system does not say how much of it is free, or the ballast cannot be used.
    #[error(
        "could not determine the free space in {}, or use the file \"ballast\" there: {error}; all of the data directory \
         must belong to this user",
        .path.display()
    )]
    Space {
        /// The data directory.
        path: PathBuf,
        /// The system's error. It is part of the message, so not named `source`: programs that print causes would print
        /// it twice.
        error: std::io::Error,
    },
    /// Opening the log takes a little space, and there is none.
    #[error("the disk is full (no bytes left): {error}; free some space in the file system of {} and start again", .path.display())]
    DiskFull {
        /// The data directory.
        path: PathBuf,
        /// The write that found no space.
        error: OpenError,
    },
    /// The log cannot be opened.
    #[error("could not open the log in {}: {error}", .path.display())]
    Log {
        /// The data directory.
        path: PathBuf,
        /// The reason; part of the message, as above.
        error: OpenError,
    },
    /// An engine refuses the state that recovery has found on the disk.
    #[error("the engine cannot continue from the state on the disk: {0}")]
    Engine(#[from] mq_engine::OpenError),
    /// Another broker says that this one must not take part in the cluster.
    #[error("{0}")]
    Refused(String),
    /// The credentials of a store are missing, or cannot be used.
    #[error("{0} (store.credentials_file, store.machine_credentials, store.ca_file)")]
    Store(String),
    /// The file with the keys of tokens cannot be used.
    #[error("could not read the keys of tokens (oidc.keys): {0}; expected a JWK set, {{\"keys\": [...]}}")]
    TokenKeys(String),
    /// The system refused to start a thread.
    #[error("could not start the thread {name}: {error}; raise the limit on threads")]
    Thread {
        /// The thread's name.
        name: String,
        /// The system's error; part of the message, as above.
        error: std::io::Error,
    },
    /// The new cluster's metadata did not become durable in time.
    #[error(
        "the new cluster was not created within {waited_s} s; see the log for disk errors, and start again"
    )]
    ClusterNotCreated {
        /// How long the broker waited, in s.
        waited_s: u64,
    },
}

/// Why a broker did not stop cleanly. Everything acknowledged is durable all the same.
#[derive(Debug, thiserror::Error)]
pub enum StopError {
    /// Threads were still at work.
    #[error(
        "the broker was still writing after {waited_ms} ms; ending it now loses nothing that was acknowledged"
    )]
    StillBusy {
        /// How long the broker waited, in ms.
        waited_ms: u128,
    },
    /// The log could not be written or synced at its end.
    #[error("the log could not be closed: {0}")]
    Log(#[from] PersistError),
    /// A thread panicked.
    #[error("the thread {name} panicked; its message is in the log")]
    Panicked {
        /// The thread's name.
        name: String,
    },
}
