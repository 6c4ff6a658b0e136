//! A shard that the test drives turn by turn: what holds between a turn and its round, stops, and log reads.

use super::*;
use crate::metrics::Metrics;
use crate::options::Limits;
use crate::replicas::views::Views;
use crate::routing::Images;
use crate::shards::inbox::Inboxes;
use crate::shards::writer::WriterContext;
use crate::upkeep::space::Space;
use mq_log::CorruptRange;
use mq_model::controller;
use mq_model::image::BrokerInfo;
use mq_testkit::unit::{logged, replica_on};
use mq_types::batch::{BatchBuilder, NewRecord, ValidateOptions, validate};
use mq_types::{BrokerId, Compression, DirectoryId, Offset, Position, ShardRule, TopicId};
use std::time::Duration;
use tempfile::TempDir;

const CONTROLLER: QuorumId = QuorumId::CONTROLLER;
const HOUR: Duration = Duration::from_secs(3_600);

/// The engine of a broker that creates a cluster.
fn engine() -> Engine {
    let directory = DirectoryId([1; 16]);
    let [grpc_endpoint, peer_endpoint, rack, version] = [const { String::new() }; 4];
    let options = mq_engine::Options {
        object_bytes: mq_model::archive::OBJECT_BYTES_DEFAULT,
        broker: BrokerId(1),
        directory,
        shard: ShardId(0),
        shards: 1,
        shard_rule: ShardRule::Scattered,
        seed: 1,
        info: BrokerInfo {
            directory,
            grpc_endpoint,
            peer_endpoint,
            rack,
            version,
            levels: mq_types::Levels::SUPPORTED,
            ..BrokerInfo::default()
        },
        new_cluster_id: Some("cluster".to_owned()),
        new_cluster_level: mq_types::Levels::SUPPORTED.newest,
        controller: Default::default(),
        retention_interval_ms: 30_000,
        retention_ms_default: mq_model::config::TopicConfig::RETENTION_MS_DEFAULT,
        segment_bytes_default: 1 << 20,
        clock_pause_ms: 0,
        clock: None,
        groups: mq_groups::Options::default(),
        partition_inflight_bytes_max: 1 << 20,
        queue_lookahead_records_max: 4_096,
        state_limits: Default::default(),
        delivery_bound_ahead_count: 4_096,
        queue_state_bytes_max: 64 << 20,
        election_timeout_ms: mq_engine::ELECTION_TIMEOUT_MS,
        catch_up: mq_engine::CatchUpLimits::default(),
        sleep: mq_engine::SleepLimits::default(),
    };
    Engine::new(options, Vec::new()).expect("there is no state to refuse")
}

/// The only shard of a new broker after its first turn. The write that creates quorum 0 waits for a round.
fn shard() -> (TempDir, Shard) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disk = OsDisk::new(directory.path());
    let limits = Limits { disk_reserve_bytes: 0, disk_ballast_bytes: 0, ..Limits::default() };
    let (views, images) = (Arc::<Views>::default(), Arc::<Images>::default());
    let metrics = Arc::new(Metrics::new(Vec::new()));
    let inboxes = Inboxes::new(1, 1);
    inboxes.set_rule(ShardRule::Scattered);
    let context = WriterContext {
        views: Arc::clone(&views),
        metrics: Arc::clone(&metrics),
        space: Arc::new(Space::open(&disk, &limits).expect("the file system works")),
        files_to_delete: Arc::default(),
    };
    let store = mq_log::open(disk, mq_log::Options::new(1, [1; 32])).expect("it is writable").remove(0).store;
    let security = Security::new(Default::default(), None).expect("the system has a thread");
    let memory = crate::memory::MemoryPool::default();
    let replicas = Replicas {
        broker: BrokerId(1),
        limits,
        inboxes: inboxes.clone(),
        views,
        images: Arc::clone(&images),
        metrics,
        produce_bytes: memory.budget(crate::memory::Purpose::Batches, 1),
        memory: memory.clone(),
        stopping: Default::default(),
    };
    let stores =
        crate::Stores::open(&Default::default(), directory.path(), false, Arc::clone(&images), &memory)
            .expect("no store is named");
    let local = Arc::new(crate::local::Local::new(replicas, Arc::new(stores), directory.path()));
    let router = Arc::new(crate::forward::Router {
        local: Arc::clone(&local),
        forwarding: Arc::new(crate::forward::Forwarding::new(&limits, &memory)),
    });
    let mut shard = Shard {
        shard: ShardId(0),
        engine: engine(),
        peers: Peers::new(
            Default::default(),
            mq_engine::ELECTION_TIMEOUT_MS,
            Arc::clone(&security),
            inboxes,
            images,
            &memory,
            &Default::default(),
        ),
        security,
        compaction_orders: std::sync::mpsc::sync_channel(1).0,
        healing_jobs: crate::upkeep::healing::job_queue().0,
        read_pacer: Arc::new(ReadPacer::new(1, false)),
        writer: Writer::new(
            ShardId(0),
            store,
            context,
            crate::memory::MemoryPool::default().cache_parts(0, 1).remove(0),
        ),
        fatal: Arc::new(|error| panic!("{error}")),
        scans: Arc::new(crate::reads::scans::ScanReader::new(router)),
        corrupt_ranges: Arc::clone(&local.corrupt_ranges),
        replicas: Arc::clone(&local.replicas),
        clock: Arc::new(Clock::open(directory.path(), true, 0).expect("it is writable")),
        runtime: Handle::current(),
        started_at: Instant::now(),
        pending: PendingRequests::default(),
    };
    shard.turn(InboxContents::default());
    (directory, shard)
}

/// Runs rounds and turns until nothing waits any more.
fn settle(shard: &mut Shard) {
    for _ in 0..100 {
        let mut inputs = shard.writer.round().expect("the disk works");
        inputs.extend(shard.replicas.inboxes[0].take_now().inputs);
        if inputs.is_empty() {
            return;
        }
        shard.turn(InboxContents { inputs, ..InboxContents::default() });
    }
    panic!("the shard does not come to rest");
}

#[tokio::test]
async fn a_draining_shard_stops_when_its_writes_are_durable_or_its_time_is_up() {
    let (_directory, mut shard) = shard();
    let drain = |within| Some(StopMode::Drain(Instant::now() + within));
    assert!(!shard.should_stop(drain(HOUR)));
    assert!(shard.should_stop(drain(Duration::ZERO)));
    settle(&mut shard);
    assert!(shard.should_stop(drain(HOUR)));
}

#[tokio::test]
async fn a_shard_that_ends_cleanly_warns_of_nothing_and_closes_its_inbox() {
    let (_directory, mut shard) = shard();
    settle(&mut shard);
    let inbox = Arc::clone(&shard.replicas.inboxes[0]);
    inbox.stop(StopMode::Drain(Instant::now() + HOUR));
    let lines = logged(|| shard.run().expect("the disk works"));
    assert!(lines.lines().all(|line| line.starts_with("INFO")), "{lines}");
    inbox.tick();
    let left = inbox.take_now();
    assert_eq!((left.inputs.len(), left.stop), (0, Some(StopMode::Now)));
}

#[tokio::test]
async fn turns_and_rounds_are_counted() {
    let (_directory, mut shard) = shard();
    shard.writer.round().expect("the disk works");
    shard.turn(InboxContents {
        inputs: vec![Input::Tick, Input::Tick, Input::Tick],
        ..InboxContents::default()
    });
    let page = shard.replicas.metrics.encode();
    for expected in [
        r#"mq_inbox_depth{shard="0"} 3"#,
        "mq_turn_inputs_count 2",
        "mq_round_seconds_count 1",
        "mq_round_bytes_count 1",
    ] {
        assert!(page.lines().any(|line| line == expected), "{expected} is not in {page}");
    }
}

#[tokio::test]
async fn every_log_read_is_answered_but_never_from_the_log_of_another_replica() {
    let (_directory, mut shard) = shard();
    settle(&mut shard);
    let here = shard.replicas.views.reader(CONTROLLER).expect("it was created").replica();
    let (read, from, until) = (LogReadId(7), Index(2), Index(3));
    for (replica, expected) in [(here, Some(vec![Index(2)])), (replica_on(2), None)] {
        shard.carry_out(vec![Effect::ReadLog {
            quorum: CONTROLLER,
            replica,
            read,
            from,
            until,
            size_bytes_max: 1 << 20,
        }]);
        let answered = async {
            loop {
                match shard.replicas.inboxes[0].take_now().inputs.pop() {
                    Some(input) => return input,
                    None => tokio::task::yield_now().await,
                }
            }
        };
        match tokio::time::timeout(Duration::from_secs(60), answered).await.expect("it is answered") {
            Input::LogRead { read: LogReadId(7), entries, .. } => {
                assert_eq!(
                    entries.map(|entries| entries.iter().map(|entry| entry.index).collect()),
                    expected
                );
            }
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn the_engine_is_not_told_of_corruption_in_a_replica_that_was_deleted_during_the_read() {
    let (_directory, mut shard) = shard();
    settle(&mut shard);
    let reader = shard.replicas.views.reader(CONTROLLER).expect("it was created");
    let range = |at| CorruptRange {
        place: mq_types::healing::Place::Segment(mq_types::SegmentNumber(1)),
        file: "1.seg".into(),
        position: Position(at),
        offset: Offset(0),
        end_offset: Offset(0),
    };
    shard.corrupt_ranges.record(&reader, &range(100));
    assert!(matches!(shard.replicas.inboxes[0].take_now().inputs[..], [Input::Damaged { .. }]));
    shard.carry_out(vec![Effect::ReplicaDeleted { quorum: CONTROLLER }]);
    shard.corrupt_ranges.record(&reader, &range(200));
    assert!(shard.replicas.inboxes[0].take_now().inputs.is_empty());
}

/// Gives the shard a turn with this request, which takes the inbox's only permit.
fn submit(shard: &mut Shard, request: api::Request) -> oneshot::Receiver<api::Outcome> {
    let permit =
        Arc::clone(&shard.replicas.inboxes[0].request_permits).try_acquire_owned().expect("there is room");
    let (reply_to, outcome) = oneshot::channel();
    let request = ClientRequest {
        request,
        reply_to,
        permits: Permits { _request: Some(permit), _bytes: None },
        submitted_at: Instant::now(),
    };
    shard.turn(InboxContents { requests: vec![request], ..InboxContents::default() });
    outcome
}

#[tokio::test]
async fn a_batch_that_is_answered_before_it_is_written_keeps_its_room() {
    let (_directory, mut shard) = shard();
    settle(&mut shard);
    let create = controller::Request::CreateTopic {
        name: "orders".to_owned(),
        topic_id: TopicId([1; 16]),
        partition_count: Some(1),
        replication_factor: Some(1),
        configs: BTreeMap::new(),
        validate_only: false,
    };
    drop(submit(&mut shard, api::Request::Controller(create)));
    settle(&mut shard);
    let quorum =
        shard.replicas.images.current().topic("orders").expect("it was created").partitions[0].quorum;
    let mut builder = BatchBuilder::new();
    builder.push(&NewRecord::default()).expect("it fits");
    let limits = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };
    let batch = validate(&builder.finish(Compression::None), &limits).expect("it is sound");
    let produce = api::Produce { quorum, batch, acks: api::Acks::None, expected_next_offset: None };
    let outcome = submit(&mut shard, api::Request::Produce(produce)).try_recv();
    assert!(matches!(outcome, Ok(Ok(Reply::Produced(_)))), "{outcome:?}");
    assert_eq!(shard.replicas.inboxes[0].request_permits.available_permits(), 0);
}
