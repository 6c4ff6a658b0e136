//! Starts a broker: locks the data directory, recovers the logs, finds or founds its cluster, and starts an engine per
//! shard.

use crate::archive::{self, ArchiveMetrics, Stores};
use crate::clock::Clock;
use crate::data_dir::cuts;
use crate::data_dir::{DataDir, Meta};
use crate::forward::{Forwarding, Router};
use crate::health;
use crate::health::StartProgress;
use crate::health::{catch_up, condition, readiness};
use crate::lanes::Lanes;
use crate::local::{Local, Services};
use crate::memory::{MemoryLimit, MemoryPool, Purpose, gauge, shares};
use crate::metrics::Metrics;
use crate::metrics::memory::MemoryMetrics;
use crate::metrics::peers::PeerMetrics;
use crate::metrics::security::SecurityMetrics;
use crate::node::{Node, Thread};
use crate::options::{Options, StartError};
use crate::peers::older::watch_older_peers;
use crate::peers::{Identity, Peers};
use crate::produce::joined::Joiner;
use crate::reads::scans::ScanReader;
use crate::reads::unsent_records::UnsentRecords;
use crate::replicas::Replicas;
use crate::replicas::views::Views;
use crate::routing::Images;
use crate::security::{Security, key_cache};
use crate::shards::inbox::Inboxes;
use crate::shards::read_pacer::ReadPacer;
use crate::shards::shard::{PendingRequests, Shard};
use crate::shards::ticker;
use crate::shards::writer::{Writer, WriterContext};
use crate::upkeep::compaction::Compaction;
use crate::upkeep::healing::Healing;
use crate::upkeep::space::Space;
use crate::upkeep::{deletion, scrub};
use mq_engine::{ClockNote, Engine};
use mq_log::{OpenedShard, OsDisk, PersistError};
use mq_model::image::{BrokerInfo, Image};
use mq_peer::{Hello, Roster};
use mq_types::{Level, Levels, QuorumId, ShardId, ShardRule};
use prometheus_client::collector::Collector;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

/// How long a new cluster's controller may take to publish its first image.
const FIRST_IMAGE_WAIT: Duration = Duration::from_secs(30);
/// How often the log says what a start waits for.
const SAY_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// How long a new broker waits for the last seeds to join, so that the first topics get all their replicas at once.
const ALL_SEEDS_WAIT: Duration = Duration::from_secs(2);

/// How far a queue with consumers looks ahead.
const LOOKAHEAD_RECORDS_MAX: usize = 4_096;

/// Enough threads to sync all the files of a round at once.
const SYNC_THREADS_MAX_COUNT: usize = 64;

/// The opened data directory, with everything that recovery has found in it.
struct OpenedStorage {
    data_dir: Arc<DataDir>,
    roster: Roster,
    disk: OsDisk,
    shards: Vec<OpenedShard<OsDisk>>,
    /// The rule by which recovery has divided the replicas; `None` if there are none, so that any rule fits.
    shard_rule: Option<ShardRule>,
    space: Space,
    clock: Clock,
}

/// Makes the collectors of the metrics of the crates above the node.
pub type Collectors<'a> = &'a (dyn Fn(&Arc<Views>, &Arc<Images>) -> Vec<Box<dyn Collector>> + Sync);

/// A node whose engines run, and that has yet to hear of its cluster.
pub struct Starting {
    /// The node.
    pub node: Arc<Node>,
    data_dir: Arc<DataDir>,
}

impl Starting {
    /// Locks the data directory, recovers its logs, finds or founds the cluster, and starts the engines.
    pub async fn open(
        options: &Options,
        peer_port: Option<TcpListener>,
        progress: &StartProgress,
        collectors: Collectors<'_>,
    ) -> Result<Starting, StartError> {
        options.check()?;
        let security = Security::open(options).await?;
        let on_disk = options.clone();
        let opened = tokio::task::spawn_blocking(move || open_storage(&on_disk));
        let opened = opened.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))?;
        let data_dir = Arc::clone(&opened.data_dir);
        let node = assemble(options, opened, security, peer_port, progress, collectors).await?;
        Ok(Starting { node, data_dir })
    }

    /// Connects to the other brokers, whose calls `services` help to answer, and waits for the cluster's metadata.
    pub async fn join(&self, options: &Options, services: Weak<dyn Services>) -> Result<(), StartError> {
        let node = &self.node;
        assert!(node.local.services.set(services).is_ok(), "a broker starts once");
        node.peers.start(Arc::clone(&node.router));
        tokio::select! {
            joined = wait_for_cluster(node, &self.data_dir, options.seeds.len()) => joined,
            never = watch_older_peers(&node.peers) => match never {},
        }
    }

    /// Waits until the partitions have leaders and a fence in the store is in force, and begins to watch whether the replicas have caught up.
    pub async fn finish(self, options: &Options) {
        let (node, image) = (&self.node, self.node.images.current());
        let topics = image.topics.values().filter(|topic| topic.deleted_at_ms.is_none());
        node.wait_for_leaders(&topics.cloned().collect::<Vec<_>>()).await;
        tokio::select! {
            () = Box::pin(archive::heed_fence(node)) => {}
            _ = node.peers.expelled() => {}
        }
        readiness::watch(node);
        tokio::spawn(catch_up::run(Arc::downgrade(node)));
        tokio::spawn(condition::run(Arc::downgrade(node)));
        for finding in [health::check_open_files(node), health::check_file_system(node)].iter().flatten() {
            tracing::warn!("{}", finding.message);
        }
        let meta = &node.meta;
        tracing::info!(broker = %meta.broker_id, cluster = meta.cluster_id, shards = options.shards, "started");
    }
}

async fn wait_for_cluster(node: &Node, data_dir: &DataDir, seed_count: usize) -> Result<(), StartError> {
    let what = if node.peers.identity.cluster_level() < Level::OLDEST_SERVED {
        "the cluster to raise its level, which needs a majority of the brokers; upgrade and start all brokers, or if \
         most are permanently lost, see `mqd recover --help`"
    } else {
        "the cluster's metadata, which needs a majority of the brokers; if that is permanently lost, see `mqd \
         recover --help`"
    };
    // The first image of a new cluster has no id: the command that sets it is not committed yet.
    let has_id = wait_for_image(&node.images, what, |image| !image.cluster_id.is_empty());
    if node.meta.cluster_created {
        has_id.await;
    } else {
        let not_created = StartError::ClusterNotCreated { waited_s: FIRST_IMAGE_WAIT.as_secs() };
        tokio::time::timeout(FIRST_IMAGE_WAIT, has_id).await.map_err(|_| not_created)?;
        wait_for_image(&node.images, "the other seeds to join", |image| image.brokers.len() > seed_count / 2)
            .await;
        // The cluster's id is committed, so quorum 0 is durable, and must never be created again.
        data_dir.write_meta(&Meta { cluster_created: true, ..node.meta.clone() })?;
    }
    if !data_dir.meta().cluster_created {
        let all = wait_for_image(&node.images, "the last seeds", |image| image.brokers.len() >= seed_count);
        let _ = tokio::time::timeout(ALL_SEEDS_WAIT, all).await;
    }
    Ok(())
}

async fn wait_for_image(images: &Images, what: &str, is_enough: impl Fn(&Image) -> bool) {
    let mut image = images.current();
    while !is_enough(&image) {
        match tokio::time::timeout(SAY_AGAIN_AFTER, images.after(image.revision)).await {
            Ok(newer) => image = newer,
            Err(_) => tracing::warn!("waiting for {what}"),
        }
    }
}

fn identity(options: &Options, opened: &OpenedStorage) -> Identity {
    let meta = opened.data_dir.meta();
    let controller = opened.shards[0].recovered.iter().find(|found| found.quorum == QuorumId::CONTROLLER);
    let hello = Hello {
        cluster_id: meta.cluster_id.clone(),
        broker: meta.broker_id,
        directory: meta.directory_id,
        run: rand::random(),
        age_at_start: opened.roster.age,
        controller_replica: controller.map(|found| found.replica),
        levels: Levels::SUPPORTED,
        endpoint: options.peer_endpoint.clone(),
        seeds: options.seeds.iter().cloned().collect(),
        ..Hello::default()
    };
    Identity::new(hello, opened.roster.clone(), options.peer_secret.clone(), &opened.data_dir)
}

fn open_storage(options: &Options) -> Result<OpenedStorage, StartError> {
    let data_dir = DataDir::open(&options.data_dir, &Meta::fresh(options.broker_id))?;
    let roster = data_dir.read_roster()?;
    let files_max =
        options.limits.memory.fit(options.limits.log_files_open_max, shares::BYTES_PER_OPEN_LOG_FILE);
    let disk = OsDisk::with_open_files_max(data_dir.path(), files_max)
        .allow_syncfs(options.syncfs)
        .with_sync_threads(options.limits.memory.fit(SYNC_THREADS_MAX_COUNT, shares::BYTES_PER_SYNC_THREAD));
    let defaults = mq_log::Options::new(options.shards, rand::random());
    let state_log_bytes =
        options.limits.memory.fit(defaults.state_log_size_bytes_max as usize, shares::STATE_LOG_DIVISOR);
    let log = mq_log::Options {
        state_log_size_bytes_max: state_log_bytes as u64,
        shard_rule: ShardRule::at(roster.cluster_level.unwrap_or_default()),
        segment_size_bytes_max: options.segment_size_bytes_max,
        preallocate_step_bytes: options.preallocate_step_bytes,
        // Rounded up, because 0 has another meaning.
        cached_tail_bytes_max: options.cached_bytes_max.div_ceil(u64::from(options.shards)),
        journal_bytes: options.journal_bytes.div_ceil(u64::from(options.shards)),
        tail_bytes_max: options.tail_bytes_max / u64::from(options.shards),
        direct_write_bytes_min: Some(options.direct_write_bytes_min).filter(|bytes| *bytes > 0),
        fetches_lost_tails: true,
        ..defaults
    };
    // Opened before the logs: opening them takes a little space, and the ballast may be all that is left.
    let space = Space::open(&disk, &options.limits)
        .map_err(|error| StartError::Space { path: data_dir.path().to_owned(), error })?;
    let shards = data_dir.open_logs(&disk, &log, &space)?;
    assert_eq!(shards.len(), usize::from(options.shards), "a store for every shard");
    let shard_rule = shards.iter().any(|shard| !shard.recovered.is_empty()).then_some(log.shard_rule);
    let clock = data_dir.open_clock(options.clock_pause_ms)?;
    Ok(OpenedStorage { data_dir: Arc::new(data_dir), roster, disk, shards, shard_rule, space, clock })
}

/// Puts a broker together. Its engines start only when it has a cluster, and no peer has objected.
async fn assemble(
    options: &Options,
    opened: OpenedStorage,
    security: Arc<Security>,
    peer_port: Option<TcpListener>,
    progress: &StartProgress,
    collectors: Collectors<'_>,
) -> Result<Arc<Node>, StartError> {
    let identity = identity(options, &opened);
    let OpenedStorage { data_dir, disk, shards, shard_rule, space, clock, .. } = opened;
    let (limits, memory) = (options.limits, MemoryPool::new(options.limits.memory));
    let (views, images) = (Arc::<Views>::default(), Arc::<Images>::default());
    let stores =
        Stores::open(&options.store, data_dir.path(), options.seeds.is_empty(), Arc::clone(&images), &memory);
    let stores = Arc::new(stores.map_err(StartError::Store)?);
    let inboxes = Inboxes::new(shards.len(), limits.shard_requests_max);
    let ended = CancellationToken::new().drop_guard();
    key_cache::start(&security.authority, &data_dir, ended.token()).await;
    // From now on, since a broker may wait for its peers just because a certificate has to be replaced.
    tokio::spawn(ended.token().clone().run_until_cancelled_owned(Arc::clone(&security).run()));
    let peers = Peers::new(
        identity,
        options.election_timeout_ms,
        Arc::clone(&security),
        inboxes.clone(),
        Arc::clone(&images),
        &memory,
        ended.token(),
    );
    peer_port.into_iter().for_each(|port| peers.listen(port));
    progress.set_recovered(&peers, &images, &views);
    let metrics = metrics(collectors(&views, &images), &peers, &security, &stores, &views, &memory);
    let meta = peers.find_cluster(&data_dir).await?;
    inboxes.set_rule(shard_rule.unwrap_or(ShardRule::at(peers.identity.cluster_level())));
    let replicas = Replicas {
        broker: meta.broker_id,
        limits,
        inboxes,
        views,
        images,
        metrics,
        produce_bytes: memory.budget(Purpose::Batches, limits.produce_inflight_bytes_max),
        memory: memory.clone(),
        stopping: CancellationToken::new(),
    };
    let local = Arc::new(Local::new(replicas, stores, data_dir.path()));
    let forwarding = Arc::new(Forwarding::new(&limits, &memory));
    let router = Arc::new(Router { local: Arc::clone(&local), forwarding: Arc::clone(&forwarding) });
    let mut node = Node {
        meta,
        local,
        security,
        peers,
        forwarding,
        unsent_records: UnsentRecords::new(&memory, limits.decompressed_bytes_max),
        caught_up: CancellationToken::new(),
        catch_up_progress: Default::default(),
        condition: Default::default(),
        is_data_in_memory: disk.is_in_memory(),
        scans: Arc::new(ScanReader::new(Arc::clone(&router))),
        joined_batches: Lanes::new(Joiner::new(Arc::clone(&router))),
        router,
        clock: Arc::new(clock),
        ended: ended.disarm(),
        threads: Mutex::default(),
    };
    let writers = writer_context(&node, space);
    node.threads = Mutex::new(start_threads(options, &node, &data_dir, &writers, shards)?);
    start_tasks(options, &node, disk, writers);
    Ok(Arc::new(node))
}

fn writer_context(node: &Node, space: Space) -> WriterContext {
    WriterContext {
        views: Arc::clone(&node.views),
        metrics: Arc::clone(&node.metrics),
        space: Arc::new(space),
        files_to_delete: Arc::default(),
    }
}

/// The node's own metrics, with those of these collectors.
fn metrics(
    mut collectors: Vec<Box<dyn Collector>>,
    peers: &Arc<Peers>,
    security: &Arc<Security>,
    stores: &Arc<Stores>,
    views: &Arc<Views>,
    memory: &MemoryPool,
) -> Arc<Metrics> {
    collectors.push(Box::new(MemoryMetrics(memory.clone())));
    collectors.push(Box::new(PeerMetrics(Arc::downgrade(peers))));
    collectors.push(Box::new(SecurityMetrics(Arc::downgrade(security))));
    collectors.push(Box::new(ArchiveMetrics(Arc::downgrade(stores), Arc::downgrade(views))));
    Arc::new(Metrics::new(collectors))
}

/// Starts healing, compaction, and an engine for each shard. If a thread fails to start, dropping `node` ends the others.
fn start_threads(
    options: &Options,
    node: &Node,
    data_dir: &Arc<DataDir>,
    writers: &WriterContext,
    shards: Vec<OpenedShard<OsDisk>>,
) -> Result<Vec<Thread>, StartError> {
    let reserve_bytes = writers.space.reserve_bytes();
    node.local.stores.set_disk_reserve(reserve_bytes);
    let (healing, healing_jobs) = Healing::new(&node.local, reserve_bytes);
    let (compaction, compaction_orders) = Compaction::new(&node.local, options, reserve_bytes);
    let mut threads = vec![
        spawn("healing", data_dir, move || {
            healing.run();
            Ok(())
        })?,
        spawn("compaction", data_dir, move || {
            compaction.run();
            Ok(())
        })?,
    ];
    let read_pacer = Arc::new(ReadPacer::new(options.catch_up_bytes_per_second, options.catch_up_adaptive));
    // All engines get the note of the broker's last run, which the first one may replace.
    let (started_at, clock_note) = (Instant::now(), node.clock.note());
    let tails = node.memory.cache_parts(options.tail_bytes_max as usize, shards.len());
    for ((shard, opened), tails) in (0..).map(ShardId).zip(shards).zip(tails) {
        for replica in &opened.recovered {
            let reader = opened.store.reader(replica.quorum).expect("recovery found this replica");
            node.views.set_reader(replica.quorum, reader);
        }
        let shard_thread = Shard {
            shard,
            engine: Engine::new(engine_options(options, node, clock_note, shard), opened.recovered)?,
            writer: Writer::new(shard, opened.store, writers.clone(), tails),
            peers: Arc::clone(&node.peers),
            security: Arc::clone(&node.security),
            read_pacer: Arc::clone(&read_pacer),
            compaction_orders: compaction_orders.clone(),
            healing_jobs: healing_jobs.clone(),
            fatal: Arc::clone(&options.fatal),
            scans: Arc::clone(&node.scans),
            replicas: Arc::clone(&node.local.replicas),
            corrupt_ranges: Arc::clone(&node.local.corrupt_ranges),
            clock: Arc::clone(&node.clock),
            runtime: Handle::current(),
            started_at,
            pending: PendingRequests::default(),
        };
        threads.push(spawn(&format!("shard-{shard}"), data_dir, move || shard_thread.run())?);
    }
    Ok(threads)
}

fn start_tasks(options: &Options, node: &Node, disk: OsDisk, writers: WriterContext) {
    tokio::spawn(
        node.ended.clone().run_until_cancelled_owned(crate::shards::unused_files::run(disk.clone())),
    );
    tokio::spawn(deletion::run(disk, writers.files_to_delete, node.ended.clone()));
    // Nobody could take over from a single broker, so it waits for a hung disk.
    let if_hung = (!options.seeds.is_empty()).then(|| Arc::clone(&options.fatal));
    tokio::spawn(ticker::run(node.inboxes.clone(), if_hung, node.watch_condition(), node.ended.clone()));
    let (probe, key_window_ms) = (options.memory_probe.clone(), options.groups.key_window_ms);
    let watch_memory = gauge::run(node.memory.clone(), probe, node.inboxes.clone(), key_window_ms);
    tokio::spawn(node.ended.clone().run_until_cancelled_owned(watch_memory));
    tokio::spawn(scrub::run(Arc::clone(&node.local), options.scrub));
    tokio::spawn(node.stopping.clone().run_until_cancelled_owned(archive::run(node)));
    let report_cuts = cuts::report_cuts(Arc::clone(&node.router), options.data_dir.clone());
    tokio::spawn(node.stopping.clone().run_until_cancelled_owned(report_cuts));
}

fn engine_options(options: &Options, node: &Node, clock: ClockNote, shard: ShardId) -> mq_engine::Options {
    let meta = &node.meta;
    let memory = options.limits.memory;
    mq_engine::Options {
        broker: meta.broker_id,
        directory: meta.directory_id,
        shard,
        shards: options.shards,
        shard_rule: node.inboxes.rule(),
        seed: rand::random(),
        election_timeout_ms: options.election_timeout_ms,
        info: BrokerInfo {
            directory: meta.directory_id,
            grpc_endpoint: options.grpc_endpoint.clone(),
            kafka_endpoints: options.kafka_endpoints.clone(),
            remoting_endpoints: options.remoting_endpoints.clone(),
            peer_endpoint: options.peer_endpoint.clone(),
            rack: options.rack.clone(),
            version: options.version.clone(),
            levels: Levels::SUPPORTED,
            disk_full: false,
        },
        new_cluster_level: node.peers.identity.cluster_level(),
        new_cluster_id: (!meta.cluster_created).then(|| meta.cluster_id.clone()),
        controller: options.controller,
        retention_interval_ms: options.retention_interval_ms,
        retention_ms_default: options.retention_ms_default,
        segment_bytes_default: options.segment_size_bytes_max,
        clock_pause_ms: options.clock_pause_ms,
        clock: Some(clock),
        groups: options.groups,
        partition_inflight_bytes_max: options.limits.partition_inflight_bytes_max,
        delivery_bound_ahead_count: 4_096,
        queue_lookahead_records_max: memory.fit(LOOKAHEAD_RECORDS_MAX, shares::BYTES_PER_LOOKAHEAD_RECORD),
        queue_state_bytes_max: options.limits.queue_state_bytes_max,
        state_limits: memory.state_limits(),
        object_bytes: options.store.object_bytes,
        catch_up: catch_up_limits(memory),
        sleep: mq_engine::SleepLimits::default(),
    }
}

fn catch_up_limits(memory: MemoryLimit) -> mq_engine::CatchUpLimits {
    let usual = mq_engine::CatchUpLimits::default();
    mq_engine::CatchUpLimits {
        cached_bytes_max: memory.fit(usual.cached_bytes_max, shares::CATCH_UP_DIVISOR),
        window_bytes_max: memory.fit(usual.window_bytes_max, shares::CATCH_UP_DIVISOR),
    }
}

/// Starts a thread that writes files. The directory stays locked until the thread has ended, even when all handles are
/// dropped.
fn spawn(
    name: &str,
    data_dir: &Arc<DataDir>,
    run: impl FnOnce() -> Result<(), PersistError> + Send + 'static,
) -> Result<Thread, StartError> {
    let locked = Arc::clone(data_dir);
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        let result = run();
        drop(locked);
        result
    });
    spawned.map_err(|error| StartError::Thread { name: name.to_owned(), error })
}
