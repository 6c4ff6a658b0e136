//! A broker in memory: its engines, its disk, and all effects that the engines have had.

use crate::disk::Disk;
use crate::passes::Passes;
use mq_controller::Command;
use mq_engine::{Effect, Engine, Event, Input, Options, PartitionView, PeerMessage, Recipient, WriteNumber};
use mq_log::{MemDisk, OpenedShard, PersistError, ReadError, Reader, ShardStore};
use mq_model::api::{self, Acks, Isolation, Outcome, Produce, Request, RequestId};
use mq_model::archive::{Inspection, OBJECT_BYTES_DEFAULT, Object, ObjectName, Upload};
use mq_model::image::{BrokerInfo, Image, Topic};
use mq_model::{Now, controller};
use mq_queues::{Scan, Scanned};
use mq_types::batch::{BatchBuilder, NewRecord, ValidateOptions, ValidatedBatch, validate};
use mq_types::compression::Compression;
use mq_types::persist::{LogStatus, RecoveredReplica, ReplicaWrite};
use mq_types::{Body, BrokerId, DirectoryId, Entry, Index, Message, Offset, QuorumId, ShardId, TopicId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

pub(crate) const DIRECTORY: DirectoryId = DirectoryId([7; 16]);
pub(crate) const DAY_MS: i64 = 24 * 60 * 60 * 1_000;

/// One shard: its engine, its disk, the writes that are not durable yet and the inputs of the next turn.
pub(crate) struct Shard {
    pub(crate) engine: Engine,
    pub(crate) disk: Disk,
    /// A real log; `None`: the shard uses `disk` instead.
    pub(crate) log: Option<ShardStore<MemDisk>>,
    /// `None`: orders to verify and to heal are ignored, so a damaged replica stays damaged.
    pub(crate) passes: Option<Passes>,
    pub(crate) writes: VecDeque<(WriteNumber, ReplicaWrite)>,
    pub(crate) inputs: Vec<Input>,
    /// The objects that the store lacks.
    pub(crate) lost_objects: Vec<ObjectName>,
    /// The inputs that come with the next tick.
    pub(crate) paused_inputs: Vec<Input>,
    /// The uploads that were ordered.
    pub(crate) uploads: Vec<Upload>,
    /// The results of uploads in the background; `None`: the engine gets them at once.
    pub(crate) held_uploads: Option<Vec<Input>>,
}

impl Shard {
    fn start(
        options: &Options,
        shard: usize,
        disk: Disk,
        log: Option<ShardStore<MemDisk>>,
        recovered: Vec<RecoveredReplica>,
    ) -> Shard {
        let options = Options { shard: ShardId(shard as u16), ..options.clone() };
        let engine = Engine::new(options, recovered).expect("it was written here");
        let (writes, inputs, lost_objects, paused_inputs, uploads, held_uploads) = Default::default();
        Shard {
            engine,
            disk,
            log,
            passes: None,
            writes,
            inputs,
            lost_objects,
            paused_inputs,
            uploads,
            held_uploads,
        }
    }

    fn upload(&mut self, order: Upload, now: Now) {
        let inputs = match &mut self.held_uploads {
            Some(held) if order.is_background => held,
            _ => &mut self.inputs,
        };
        inputs.push(uploaded(&order, now));
        self.uploads.push(order);
    }

    fn inspect(&mut self, order: &Inspection) {
        let (lost, present): (Vec<_>, _) =
            order.objects.iter().partition(|it| self.lost_objects.contains(&it.name));
        let inputs = if lost.is_empty() { &mut self.inputs } else { &mut self.paused_inputs };
        inputs.push(Input::Inspected { quorum: order.quorum, present });
    }

    /// Takes an effect for the passes.
    fn order(&mut self, effect: Effect) {
        match (&mut self.passes, &self.log) {
            (Some(passes), Some(log)) => passes.carry_out(effect, log, &mut self.inputs),
            _ => assert!(!matches!(effect, Effect::Compact(_)), "this test has no compacted topics"),
        }
    }

    /// Makes these writes durable. Answers the logs whose start or segments have changed.
    fn persist(&mut self, writes: Vec<ReplicaWrite>) -> Result<BTreeMap<QuorumId, LogStatus>, PersistError> {
        match &mut self.log {
            Some(log) => Ok(log.persist_round(writes)?.changed.into_iter().collect()),
            None => {
                let mut changed = BTreeMap::new();
                for write in writes {
                    let quorum = write.quorum;
                    changed.extend(self.disk.write(write).map(|status| (quorum, status)));
                }
                Ok(changed)
            }
        }
    }
}

/// A broker in memory.
pub(crate) struct Broker {
    pub(crate) options: Options,
    pub(crate) shards: Vec<Shard>,
    pub(crate) now: Now,
    pub(crate) replies: BTreeMap<RequestId, Outcome>,
    pub(crate) views: BTreeMap<QuorumId, PartitionView>,
    pub(crate) events: Vec<Event>,
    /// The offset of each [`Effect::AskGroups`].
    pub(crate) waiting_cleanups: Vec<Offset>,
    pub(crate) borrowings: Vec<mq_queues::Borrowing>,
    /// The messages that the engines have sent and no test has delivered.
    pub(crate) sent: Vec<(Recipient, PeerMessage)>,
    pub(crate) image: Arc<Image>,
    /// Whether this broker gets its own messages to the controller's leader.
    pub(crate) leads_controller: bool,
    /// The error of a failed round. A real process would end here, so the broker must not run any more.
    pub(crate) failed: Option<PersistError>,
    last_request: u64,
}

pub(crate) fn options(broker: u32, shards: u16) -> Options {
    Options {
        object_bytes: OBJECT_BYTES_DEFAULT,
        broker: BrokerId(broker),
        directory: DIRECTORY,
        shard: ShardId(0),
        shards,
        shard_rule: mq_types::ShardRule::Modulo,
        seed: u64::from(broker),
        info: BrokerInfo {
            directory: DIRECTORY,
            grpc_endpoint: format!("b{broker}:9650"),
            levels: mq_types::Levels::SUPPORTED,
            ..BrokerInfo::default()
        },
        new_cluster_id: Some("test".to_owned()),
        new_cluster_level: mq_types::Levels::SUPPORTED.newest,
        controller: mq_controller::Options {
            trash_grace_ms: 60_000,
            snapshot_interval_entries: 20,
            ..Default::default()
        },
        retention_interval_ms: 1_000,
        retention_ms_default: mq_model::config::TopicConfig::RETENTION_MS_DEFAULT,
        segment_bytes_default: 1 << 29,
        clock_pause_ms: 3_600_000,
        clock: None,
        groups: mq_groups::Options::default(),
        partition_inflight_bytes_max: 4_096,
        queue_lookahead_records_max: 4_096,
        state_limits: Default::default(),
        delivery_bound_ahead_count: 4_096,
        queue_state_bytes_max: 64 << 20,
        election_timeout_ms: mq_engine::ELECTION_TIMEOUT_MS,
        sleep: mq_engine::SleepLimits { whole_count_max: 0, ..Default::default() },
        catch_up: mq_engine::CatchUpLimits { cached_bytes_max: 8_192, window_bytes_max: 4_096 },
    }
}

impl Broker {
    /// Starts a broker on these disks. No turn has run yet.
    pub(crate) fn start(options: Options, disks: Vec<Disk>) -> Broker {
        let shards = disks.into_iter().enumerate().map(|(shard, disk)| {
            let recovered = disk.recover();
            Shard::start(&options, shard, disk, None, recovered)
        });
        let shards = shards.collect();
        Broker::of(options, shards)
    }

    /// Starts a broker on a real log.
    pub(crate) fn start_on_log(options: Options, disk: MemDisk) -> Broker {
        let opened =
            mq_log::open(disk, mq_log::Options::new(options.shards, [3; 32])).expect("the disk is sound");
        Broker::start_on_opened(options, opened)
    }

    /// Starts a broker on a real log that is open already.
    pub(crate) fn start_on_opened(options: Options, opened: Vec<OpenedShard<MemDisk>>) -> Broker {
        let shards = opened.into_iter().enumerate().map(|(shard, opened)| {
            Shard::start(&options, shard, Disk::default(), Some(opened.store), opened.recovered)
        });
        let shards = shards.collect();
        Broker::of(options, shards)
    }

    fn of(options: Options, shards: Vec<Shard>) -> Broker {
        assert_eq!(shards.len(), usize::from(options.shards));
        Broker {
            shards,
            options,
            now: Now { monotonic_ms: 0, wall_ms: 1_000_000 },
            replies: BTreeMap::new(),
            views: BTreeMap::new(),
            events: Vec::new(),
            waiting_cleanups: Vec::new(),
            borrowings: Vec::new(),
            sent: Vec::new(),
            image: Arc::new(Image::default()),
            leads_controller: true,
            failed: None,
            last_request: 0,
        }
    }

    /// A broker that has created a cluster and has nothing more to do.
    pub(crate) fn founded(shards: u16) -> Broker {
        let mut broker = Broker::start(options(1, shards), vec![Disk::default(); usize::from(shards)]);
        broker.settle();
        broker
    }

    /// Restarts the broker. Everything that is not durable is lost.
    pub(crate) fn crash(self) -> Broker {
        let disks = self.shards.into_iter().map(|shard| shard.disk).collect();
        let mut broker = Broker::start(self.options, disks);
        broker.now = Now { monotonic_ms: 0, wall_ms: self.now.wall_ms };
        broker
    }

    /// Runs one turn of each shard.
    pub(crate) fn turn(&mut self) {
        if let Some(error) = &self.failed {
            panic!("the broker goes on after a failed round: {error}");
        }
        for shard in 0..self.shards.len() {
            let inputs = std::mem::take(&mut self.shards[shard].inputs);
            let effects = self.shards[shard].engine.turn(self.now, inputs);
            self.carry_out(shard, effects);
        }
    }

    fn carry_out(&mut self, shard: usize, effects: Vec<Effect>) {
        let mut published = Vec::new();
        let mut has_replied = false;
        for effect in effects {
            let tells = matches!(effect, Effect::Publish { .. } | Effect::Image(_) | Effect::Persist { .. });
            assert!(!(has_replied && tells), "a reply precedes an effect that it may depend on: {effect:?}");
            has_replied |= matches!(effect, Effect::Reply { .. });
            match effect {
                Effect::Upload(order) => self.shards[shard].upload(*order, self.now),
                Effect::Inspect(order) => self.shards[shard].inspect(&order),
                Effect::Persist { number, write } => self.shards[shard].writes.push_back((number, *write)),
                Effect::Send { to, message } => {
                    if to == Recipient::ControllerLeader && self.leads_controller {
                        self.receive(message.clone());
                    }
                    self.sent.push((to, message));
                }
                Effect::Publish { quorum, view } => {
                    assert!(!published.contains(&quorum), "quorum {quorum} was published twice in a turn");
                    published.push(quorum);
                    self.views.insert(quorum, view);
                }
                Effect::Reply { id, outcome } => {
                    assert!(self.replies.insert(id, outcome).is_none(), "{id:?} was answered twice");
                }
                Effect::Image(image) => {
                    self.image = Arc::clone(&image);
                    for other in 1..self.shards.len() {
                        self.shards[other].inputs.push(Input::Image(Arc::clone(&image)));
                    }
                }
                Effect::ReplicaDeleted { quorum } => {
                    self.views.remove(&quorum);
                }
                Effect::Event(event) => self.events.push(event),
                Effect::Compact(_)
                | Effect::HurryCompaction { .. }
                | Effect::Verify { .. }
                | Effect::Heal(_)
                | Effect::Supply { .. } => {
                    self.shards[shard].order(effect);
                }
                Effect::Scan(scan) => {
                    let (view, shard) = (&self.views[&scan.quorum], &mut self.shards[shard]);
                    let outcome = Ok(match shard.log.as_ref().and_then(|log| log.reader(scan.quorum)) {
                        Some(log) => {
                            let entries = log.entries(Index(2), Index(u64::MAX), 1 << 20);
                            scan_entries(&scan, &entries.expect("the log is whole"), view)
                        }
                        None => scan_entries(&scan, &shard.disk.replicas[&scan.quorum].entries, view),
                    });
                    shard.inputs.push(Input::Scanned { scan, outcome });
                }
                Effect::Queues { .. } => {}
                Effect::Borrow(borrowing) => self.borrowings.push(borrowing),
                Effect::AskGroups { settled_until, .. } => self.waiting_cleanups.push(settled_until),
                Effect::NoteClock(note) => self.options.clock = Some(note),
                Effect::ReadLog { quorum, replica, read, from, until, size_bytes_max } => {
                    let shard = &mut self.shards[shard];
                    let Some(log) = &shard.log else {
                        let stored = shard.disk.replicas[&quorum].entries.iter();
                        let entries: Vec<_> = stored
                            .skip_while(|entry| entry.index != from)
                            .take_while(|entry| entry.index < until)
                            .cloned()
                            .collect();
                        let entries = (!entries.is_empty()).then_some(entries);
                        shard.inputs.push(Input::LogRead { quorum, replica, read, entries });
                        continue;
                    };
                    let reader = log.reader(quorum).filter(|reader| reader.replica() == replica);
                    let read_of = |reader: Reader<MemDisk>| reader.entries(from, until, size_bytes_max);
                    let found = reader.map(read_of);
                    if let Some(Err(ReadError::Corrupt(range))) = &found {
                        let place = range.place;
                        shard.inputs.push(Input::Damaged { quorum, replica, place });
                    }
                    let entries = found.and_then(Result::ok);
                    shard.inputs.push(Input::LogRead { quorum, replica, read, entries });
                }
            }
        }
    }

    /// Makes all issued writes durable, as one round per shard. The engines learn of it in the next turn.
    pub(crate) fn sync(&mut self) {
        for shard in &mut self.shards {
            let mut round: Vec<(WriteNumber, ReplicaWrite)> = Vec::new();
            for (number, write) in std::mem::take(&mut shard.writes) {
                let newest = round.iter_mut().rev().find(|earlier| earlier.1.quorum == write.quorum);
                let Some(newest) = newest else {
                    round.push((number, write));
                    continue;
                };
                match newest.1.try_merge(write) {
                    Ok(()) => newest.0 = number,
                    Err(write) => round.push((number, write)),
                }
            }
            let numbers: Vec<_> = round.iter().map(|(number, write)| (write.quorum, *number)).collect();
            let mut changed = match shard.persist(round.into_iter().map(|(_, write)| write).collect()) {
                Ok(changed) => changed,
                Err(error) => {
                    self.failed = Some(error);
                    return;
                }
            };
            for (at, &(quorum, number)) in numbers.iter().enumerate() {
                // The log's status is reported with the last write of the quorum.
                let is_last = numbers[at + 1..].iter().all(|later| later.0 != quorum);
                let status = if is_last { changed.remove(&quorum) } else { None };
                shard.inputs.push(Input::Persisted { quorum, number, status });
            }
            if let Some(passes) = &mut shard.passes {
                passes.run(&mut shard.inputs);
            }
        }
    }

    /// Runs turns and syncs until the engines have nothing more to do.
    pub(crate) fn settle(&mut self) {
        for _ in 0..100 {
            self.turn();
            self.sync();
            if self.failed.is_some() || self.shards.iter().all(|shard| shard.inputs.is_empty()) {
                return;
            }
        }
        panic!("the broker does not come to rest");
    }

    /// Lets time pass, one tick at a time.
    pub(crate) fn pass(&mut self, ms: u64) {
        for _ in 0..ms.div_ceil(100) {
            if self.failed.is_some() {
                return;
            }
            self.now.monotonic_ms += 100;
            self.now.wall_ms += 100;
            for shard in &mut self.shards {
                shard.inputs.append(&mut shard.paused_inputs);
                shard.inputs.push(Input::Tick);
            }
            self.settle();
        }
    }

    fn shard_of(&mut self, quorum: QuorumId) -> &mut Shard {
        let shard = self.options.shard_of(quorum);
        &mut self.shards[usize::from(shard.0)]
    }

    /// Delivers a message to the engine, which gets it in the next turn.
    pub(crate) fn receive(&mut self, message: PeerMessage) {
        self.shard_of(message.quorum()).inputs.push(Input::Peer(message));
    }

    /// The Raft messages among those that were sent.
    pub(crate) fn raft_messages(&self) -> impl Iterator<Item = &Message> {
        self.sent.iter().filter_map(|(_, message)| match message {
            PeerMessage::Raft(message) => Some(message),
            _ => None,
        })
    }

    /// The commands among the messages that were sent.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &Command> {
        self.sent.iter().filter_map(|(_, message)| match message {
            PeerMessage::Command(command) => Some(command),
            _ => None,
        })
    }

    /// The durable state of this broker's replica of a quorum.
    pub(crate) fn stored(&self, quorum: QuorumId) -> &crate::disk::Stored {
        let shard = self.options.shard_of(quorum);
        &self.shards[usize::from(shard.0)].disk.replicas[&quorum]
    }

    /// Sends a request to the engine, which gets it in the next turn.
    pub(crate) fn ask(&mut self, request: Request) -> RequestId {
        self.last_request += 1;
        let id = RequestId(self.last_request);
        self.shard_of(request.quorum()).inputs.push(Input::Request { id, request });
        id
    }

    /// Sends a request to append this many records of 100 bytes.
    pub(crate) fn produce(&mut self, quorum: QuorumId, records: u32, acks: Acks) -> RequestId {
        self.ask(Request::Produce(Produce {
            quorum,
            batch: batch(records),
            acks,
            expected_next_offset: None,
        }))
    }

    /// Sends a request, runs the engine and returns the reply.
    pub(crate) fn call(&mut self, request: Request) -> Outcome {
        let id = self.ask(request);
        self.settle();
        self.replies.remove(&id).expect("every request is answered")
    }

    /// Sends a request to the controller, runs the engine and returns the reply.
    pub(crate) fn control(&mut self, request: controller::Request) -> Outcome {
        self.call(Request::Controller(request))
    }

    /// Creates a topic with this many partitions. Answers their quorums.
    pub(crate) fn create_topic(
        &mut self,
        name: &str,
        partitions: u32,
        configs: &[(&str, &str)],
    ) -> Vec<QuorumId> {
        let topic = self.control(controller::Request::CreateTopic {
            name: name.to_owned(),
            topic_id: TopicId([self.image.topics.len() as u8 + 1; 16]),
            partition_count: Some(partitions),
            replication_factor: None,
            configs: configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            validate_only: false,
        });
        topic_of(topic).partitions.iter().map(|partition| partition.quorum).collect()
    }
}

pub(crate) fn topic_of(outcome: Outcome) -> Arc<Topic> {
    match outcome {
        Ok(api::Reply::Controller(controller::Reply::Topic(topic))) => topic,
        other => panic!("not a topic: {other:?}"),
    }
}

pub(crate) fn produced(outcome: &Outcome) -> api::Produced {
    match outcome {
        Ok(api::Reply::Produced(produced)) => *produced,
        other => panic!("not produced: {other:?}"),
    }
}

pub(crate) fn base_offset(outcome: &Outcome) -> Offset {
    produced(outcome).base_offset.expect("a base offset")
}

pub(crate) fn batch(records: u32) -> ValidatedBatch {
    let mut builder = BatchBuilder::new();
    for _ in 0..records {
        let record = NewRecord { timestamp_ms: 5, key: None, value: Some(&[b'x'; 100]), headers: &[] };
        builder.push(&record).expect("it is small");
    }
    let limits = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };
    validate(&builder.finish(Compression::None), &limits).expect("it is well-formed")
}

/// The result of an upload that succeeds. Engines never read an object, so none is stored.
fn uploaded(order: &Upload, now: Now) -> Input {
    let object = Object {
        name: order.name,
        base_offset: order.offsets.start.0,
        end_offset: order.offsets.end.0,
        size_bytes: 1_000,
        first_appended_at_ms: now.wall_ms,
        latest_appended_at_ms: now.wall_ms,
        is_final: order.is_final,
        ..Object::default()
    };
    Input::Uploaded { quorum: order.quorum, name: order.name, outcome: Ok(object) }
}

/// The shell's part of a scan.
fn scan_entries(scan: &Scan, entries: &[Entry], view: &PartitionView) -> Scanned {
    let mut records = Vec::new();
    for entry in entries.iter().filter(|entry| entry.base_offset < scan.locations.end) {
        let Body::Data(batch) = &entry.body else { continue };
        if batch.end_offset() > scan.locations.start && !batch.attributes().is_control() {
            let kept = mq_engine::fetch::visible_batches(Isolation::Committed, view, vec![batch.clone()])
                .expect("the outcomes are known");
            let found = kept.iter().flat_map(|batch| batch.records(1 << 20).expect("it is valid")).flatten();
            let wanted = found.filter(|record| scan.locations.contains(&record.offset));
            records.extend(wanted.map(|record| scan.describe(&record, entry.appended_at_ms)));
        }
    }
    Scanned { records, until: scan.locations.end }
}

pub(crate) fn only_topic(image: &mut Image) -> &mut Topic {
    let id = *image.topics.keys().next().expect("one topic");
    Arc::make_mut(image.topics.get_mut(&id).expect("it was just found"))
}
