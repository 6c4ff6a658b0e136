//! Starts a broker: locks the data directory, recovers the logs, starts an engine per shard, and creates a cluster if
//! the directory is new.

use crate::broker::{Broker, Inner};
use crate::clock::Clock;
use crate::corrupt_ranges::CorruptRanges;
use crate::data_dir::{DataDir, Meta};
use crate::inbox::Inbox;
use crate::metrics::Metrics;
use crate::options::{Options, StartError};
use crate::routing::Images;
use crate::scrub::Scrub;
use crate::shard::{PendingRequests, Shard};
use crate::shutdown::Threads;
use crate::space::Space;
use crate::unsent_records::UnsentRecords;
use crate::views::Views;
use crate::writer::{Writer, WriterContext};
use crate::{deletion, health, ticker};
use mq_engine::controller::BrokerInfo;
use mq_engine::{ClockNote, Engine};
use mq_log::{OpenError, OpenedShard, OsDisk};
use mq_types::{DirectoryId, ShardId};
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Notify, Semaphore};
use tokio_util::sync::CancellationToken;

/// How long the controller may take to publish its first image.
const FIRST_IMAGE_WAIT: Duration = Duration::from_secs(30);

/// The opened data directory, with everything that recovery has found in it.
struct OpenedStorage {
    data_dir: Arc<DataDir>,
    disk: OsDisk,
    shards: Vec<OpenedShard<OsDisk>>,
    space: Space,
    clock: Clock,
}

/// What the shards' threads need and the broker's handles do not.
struct ShardContext {
    data_dir: Arc<DataDir>,
    space: Arc<Space>,
    /// Notified when files may have been moved to `deleting/`.
    files_to_delete: Arc<Notify>,
    /// The zero point of the engines' monotonic time.
    started_at: Instant,
    /// The wall clock's note from the broker's last run.
    clock: ClockNote,
}

impl Broker {
    /// Locks the data directory, recovers its logs, starts, and waits until the partitions have leaders. A broker with a
    /// new directory creates a cluster of its own. Must be called on a tokio runtime with several threads, which also
    /// runs the broker's background tasks.
    ///
    /// # Errors
    /// The broker does not run. The message says what to do.
    pub async fn start(options: Options) -> Result<Broker, StartError> {
        options.check()?;
        let on_disk = options.clone();
        let opened = tokio::task::spawn_blocking(move || open_storage(&on_disk));
        let opened = opened.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))?;
        let data_dir = Arc::clone(&opened.data_dir);
        let cluster_created = data_dir.meta().cluster_created;
        let broker = assemble(&options, opened)?;
        let cluster_id = tokio::time::timeout(FIRST_IMAGE_WAIT, wait_for_cluster_id(&broker.inner.images));
        match (cluster_id.await, cluster_created) {
            (Ok(()), true) => {}
            // The cluster's id is committed, so quorum 0 is durable, and must never be created again.
            (Ok(()), false) => data_dir.set_cluster_created()?,
            (Err(_), true) => {
                tracing::warn!("waiting for the cluster's metadata: quorum 0 has no leader yet");
                wait_for_cluster_id(&broker.inner.images).await;
            }
            (Err(_), false) => {
                return Err(StartError::ClusterNotCreated { waited_s: FIRST_IMAGE_WAIT.as_secs() });
            }
        }
        let image = broker.inner.images.current();
        let topics = image.topics.values().filter(|topic| topic.deleted_at_ms.is_none());
        broker.inner.wait_for_leaders(&topics.cloned().collect::<Vec<_>>()).await;
        if let Some(finding) = health::check_open_files(&broker.inner) {
            tracing::warn!("{}", finding.message);
        }
        let meta = data_dir.meta();
        tracing::info!(broker = %meta.broker_id, cluster = meta.cluster_id, shards = options.shards, "started");
        Ok(broker)
    }
}

/// Waits for an image with the cluster's id. The first image of a new cluster has none: the command that sets it is not
/// committed yet.
async fn wait_for_cluster_id(images: &Images) {
    let mut image = images.current();
    while image.cluster_id.is_empty() {
        image = images.after(image.revision).await;
    }
}

fn open_storage(options: &Options) -> Result<OpenedStorage, StartError> {
    let fresh = Meta {
        cluster_id: uuid::Uuid::new_v4().to_string(),
        broker_id: options.broker_id,
        directory_id: DirectoryId(uuid::Uuid::new_v4().into_bytes()),
        cluster_created: false,
    };
    let data_dir = DataDir::open(&options.data_dir, &fresh)?;
    let disk = OsDisk::with_open_files_max(data_dir.path(), options.limits.log_files_open_max);
    let log = mq_log::Options {
        segment_size_bytes_max: options.segment_size_bytes_max,
        preallocate_step_bytes: options.preallocate_step_bytes,
        // Rounded up, because 0 has another meaning.
        cached_tail_bytes_max: options.cached_bytes_max.div_ceil(u64::from(options.shards)),
        ..mq_log::Options::new(options.shards, rand::random())
    };
    let path = || data_dir.path().to_owned();
    // Opened before the logs: opening them takes a little space, and the ballast may be all that is left.
    let space =
        Space::open(&disk, &options.limits).map_err(|error| StartError::Space { path: path(), error })?;
    let shards = mq_log::open(disk.clone(), log).map_err(|error| match &error {
        OpenError::Io { source, .. } if source.kind() == io::ErrorKind::StorageFull => {
            StartError::DiskFull { path: path(), error }
        }
        _ => StartError::Log { path: path(), error },
    })?;
    assert_eq!(shards.len(), usize::from(options.shards), "a store for every shard");
    let clock = data_dir.open_clock(options.clock_pause_ms)?;
    Ok(OpenedStorage { data_dir: Arc::new(data_dir), disk, shards, space, clock })
}

fn assemble(options: &Options, opened: OpenedStorage) -> Result<Broker, StartError> {
    let OpenedStorage { data_dir, disk, shards, space, clock } = opened;
    let limits = options.limits;
    let (views, images) = (Arc::new(Views::new()), Arc::new(Images::new()));
    let metrics = Metrics::new(Arc::clone(&views), Arc::clone(&images), limits.metrics_partitions_max);
    let inboxes = shards.iter().map(|_| Arc::new(Inbox::new(limits.shard_requests_max)));
    let inboxes: Arc<[_]> = inboxes.collect();
    let metrics = Arc::new(metrics);
    let corrupt_ranges = Arc::new(CorruptRanges {
        data_dir: data_dir.path().to_owned(),
        inboxes: Arc::clone(&inboxes),
        views: Arc::clone(&views),
        images: Arc::clone(&images),
        metrics: Arc::clone(&metrics),
        by_quorum: Default::default(),
    });
    let scrub = Scrub {
        views: Arc::clone(&views),
        corrupt_ranges: Arc::clone(&corrupt_ranges),
        metrics: Arc::clone(&metrics),
    };
    let mut broker = Inner {
        meta: data_dir.meta().clone(),
        limits,
        segment_bytes_default: options.segment_size_bytes_max,
        inboxes,
        views,
        images,
        metrics,
        corrupt_ranges,
        clock: Arc::new(clock),
        produce_bytes: Arc::new(Semaphore::new(
            limits.produce_inflight_bytes_max.min(Semaphore::MAX_PERMITS),
        )),
        fetch_reads: Arc::new(Semaphore::new(limits.fetch_reads_max)),
        unsent_records: UnsentRecords::new(limits.decompressed_bytes_max),
        stopping: CancellationToken::new(),
        ended: CancellationToken::new(),
        threads: Mutex::new(None),
    };
    let context = ShardContext {
        data_dir,
        space: Arc::new(space),
        files_to_delete: Arc::new(Notify::new()),
        started_at: Instant::now(),
        clock: broker.clock.note(),
    };
    let mut threads = Threads::default();
    for (shard, opened) in (0..).map(ShardId).zip(shards) {
        start_shard(options, &broker, &context, (shard, opened), &mut threads)?;
    }
    broker.threads = Mutex::new(Some(threads));
    tokio::spawn(ticker::run(Arc::clone(&broker.inboxes), broker.ended.clone()));
    tokio::spawn(deletion::run(disk, context.files_to_delete, broker.ended.clone()));
    tokio::spawn(Arc::new(scrub).run(options.scrub, broker.stopping.clone()));
    Ok(Broker { inner: Arc::new(broker) })
}

/// Starts an engine on a thread of its own. If a later shard fails to start, dropping `broker` ends this thread.
fn start_shard(
    options: &Options,
    broker: &Inner,
    context: &ShardContext,
    (shard, opened): (ShardId, OpenedShard<OsDisk>),
    threads: &mut Threads,
) -> Result<(), StartError> {
    for replica in &opened.recovered {
        let reader = opened.store.reader(replica.quorum).expect("recovery found this replica");
        broker.views.set_reader(replica.quorum, reader);
    }
    let engine = Engine::new(engine_options(options, context, shard), opened.recovered)?;
    let writer_context = WriterContext {
        views: Arc::clone(&broker.views),
        metrics: Arc::clone(&broker.metrics),
        space: Arc::clone(&context.space),
        files_to_delete: Arc::clone(&context.files_to_delete),
    };
    let shard_thread = Shard {
        shard,
        engine,
        inboxes: Arc::clone(&broker.inboxes),
        writer: Writer::new(shard, opened.store, writer_context),
        fatal: Arc::clone(&options.fatal),
        views: Arc::clone(&broker.views),
        images: Arc::clone(&broker.images),
        metrics: Arc::clone(&broker.metrics),
        corrupt_ranges: Arc::clone(&broker.corrupt_ranges),
        clock: Arc::clone(&broker.clock),
        runtime: Handle::current(),
        started_at: context.started_at,
        pending: PendingRequests::default(),
    };
    // The directory stays locked until the last shard has ended, even when all handles are dropped.
    let locked = Arc::clone(&context.data_dir);
    threads.shards.push(spawn(format!("shard-{shard}"), move || {
        let result = shard_thread.run();
        drop(locked);
        result
    })?);
    Ok(())
}

fn engine_options(options: &Options, context: &ShardContext, shard: ShardId) -> mq_engine::Options {
    let meta = context.data_dir.meta();
    mq_engine::Options {
        broker: meta.broker_id,
        directory: meta.directory_id,
        shard,
        shards: options.shards,
        seed: rand::random(),
        info: BrokerInfo {
            directory: meta.directory_id,
            grpc_endpoint: options.grpc_endpoint.clone(),
            peer_endpoint: options.peer_endpoint.clone(),
            rack: options.rack.clone(),
            version: options.version.clone(),
            levels: mq_types::Levels::SUPPORTED,
            disk_full: false,
        },
        new_cluster_level: mq_types::Levels::SUPPORTED.newest,
        new_cluster_id: (!meta.cluster_created).then(|| meta.cluster_id.clone()),
        controller: options.controller,
        retention_interval_ms: options.retention_interval_ms,
        segment_bytes_default: options.segment_size_bytes_max,
        clock_pause_ms: options.clock_pause_ms,
        clock: Some(context.clock),
        partition_inflight_bytes_max: options.limits.partition_inflight_bytes_max,
    }
}

fn spawn<T: Send + 'static>(
    name: String,
    run: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>, StartError> {
    let spawned: io::Result<_> = std::thread::Builder::new().name(name.clone()).spawn(run);
    spawned.map_err(|error| StartError::Thread { name, error })
}
