//! One simulated broker: its disk, its clocks, and its running process, if any. The disk outlives the process.
//!
//! A process does what `mq-node` does with threads and sockets: it takes turns, persists rounds and carries out
//! effects in the order given. `faults` decides when a broker fails.

use crate::condition::Watch;
use crate::context::SimContext;
use crate::disk::BrokerDisk;
use crate::event_queue::{BrokerIndex, CallId, Event, Incarnation};
use crate::failover::StopPhase;
use crate::fetch::ReplyTo;
use crate::healing::Healing;
use crate::peers::Peers;
use crate::random::Random;
use crate::run_config::RunConfig;
use crate::schedules::Scheduler;
use crate::shard::Shard;
use crate::sometimes;
use crate::time::Clock;
use crate::turn::EffectFault;
use mq_engine::{ClockNote, Engine, Input, PartitionView};
use mq_log::{MemDisk, OpenError, PersistError, Reader, Scrubber};
use mq_model::api::RequestId;
use mq_model::image::{BrokerInfo, Image};
use mq_types::persist::Snapshot;
use mq_types::{BrokerId, DirectoryId, QuorumId, ReplicaId, ShardId, ShardRule};
use std::collections::BTreeMap;
use std::sync::Arc;

/// For how long a broker deletes nothing by age after its clock has jumped, in ms: longer than any run.
const CLOCK_PAUSE_MS: u64 = 24 * 60 * 60 * 1_000;

/// Why a broker's process ended.
#[derive(Debug)]
pub(crate) enum ExitReason {
    /// A planned fault stopped the process.
    Stopped,
    /// A planned fault made the disk fail.
    DiskFailed,
    /// The process broke a promise: the run has found a bug.
    Violation(String),
}

/// One broker.
pub(crate) struct Broker {
    pub(crate) index: BrokerIndex,
    pub(crate) disk: BrokerDisk,
    pub(crate) clock: Clock,
    /// What the broker remembers of its wall clock while it does not run.
    pub(crate) clock_note: Option<ClockNote>,
    pub(crate) config: Arc<RunConfig>,
    random: Random,
    pub(crate) shards: u16,
    /// Follows the level at each start, so an upgraded cluster has brokers with both rules.
    pub(crate) shard_rule: ShardRule,
    /// Identifies the contents of the disk. A replacement disk gets a new id.
    pub(crate) directory: DirectoryId,
    /// The number of the current process: counts the processes that have ended.
    pub(crate) incarnation: Incarnation,
    pub(crate) process: Option<Process>,
    /// How many active faults pause the process.
    pub(crate) pause_faults: u32,
    /// Events that came due while the process was paused or its disk hung.
    pub(crate) deferred: Vec<Event>,
    /// A fault to inject after this many more effects.
    pub(crate) effect_fault: Option<(u64, EffectFault)>,
    /// The process is to stop within the next round that writes both a log and the state log of one replica.
    pub(crate) stops_in_mixed_round: bool,
    pub(crate) has_lost_disk: bool,
    /// Whether this broker may create the cluster: true of the first broker until a cluster exists.
    pub(crate) creates_cluster: bool,
}

/// A running process.
pub(crate) struct Process {
    pub(crate) shards: Vec<Shard>,
    pub(crate) peers: Peers,
    pub(crate) watch: Watch,
    pub(crate) views: BTreeMap<QuorumId, PartitionView>,
    pub(crate) readers: BTreeMap<QuorumId, Reader<MemDisk>>,
    pub(crate) image: Arc<Image>,
    pub(crate) pending_replies: BTreeMap<(usize, RequestId), (CallId, ReplyTo)>,
    /// Reads the logs in the background to find corruption, if the run has that switched on.
    pub(crate) scrubber: Option<Scrubber>,
    pub(crate) compaction: Option<crate::compaction::Compaction>,
    pub(crate) healing: Healing,
    /// As of the last tick, for the replicas that followed no other then.
    pub(crate) coordinator_states: BTreeMap<(QuorumId, ReplicaId), Snapshot>,
    pub(crate) archive: Option<crate::archive::Shell>,
    pub(crate) scheduler: Option<Scheduler>,
    /// `None`: the process was not asked to stop.
    pub(crate) stop: Option<StopPhase>,
    pub(crate) is_clock_skewed: bool,
    pub(crate) last_request: u64,
}

/// The id of the broker with this index.
pub(crate) fn broker_id(broker: BrokerIndex) -> BrokerId {
    BrokerId(broker as u32 + 1)
}

/// The index of the broker with this id.
pub(crate) fn broker_index(broker: BrokerId) -> BrokerIndex {
    broker.0 as BrokerIndex - 1
}

/// Start and end of a process.
impl Broker {
    pub(crate) fn new(index: BrokerIndex, config: &Arc<RunConfig>, mem: MemDisk) -> Broker {
        let seed = config.seed.wrapping_add((index as u64) << 48);
        Broker {
            index,
            disk: BrokerDisk::new(mem, config.disk, Random::new(seed, "disk")),
            clock: Clock::default(),
            clock_note: None,
            config: Arc::clone(config),
            random: Random::new(seed, "broker"),
            shards: config.shards[index],
            shard_rule: ShardRule::at(config.level),
            directory: DirectoryId([broker_id(index).0 as u8; 16]),
            incarnation: 0,
            process: None,
            pause_faults: 0,
            deferred: Vec::new(),
            effect_fault: None,
            stops_in_mixed_round: false,
            has_lost_disk: false,
            creates_cluster: index == 0,
        }
    }

    /// Starts a process with the data that the disk holds.
    pub(crate) fn start(&mut self, context: &mut SimContext) -> Result<(), ExitReason> {
        assert!(self.process.is_none(), "broker {} already has a process", broker_id(self.index));
        let first_read = self.disk.mem().reads();
        self.disk.open_reserve().map_err(|error| match self.disk.is_full(&error) {
            true => ExitReason::DiskFailed,
            false => self.exit_reason("the ballast could not be opened", &error, first_read),
        })?;
        self.shard_rule = ShardRule::at(context.newest_image.level.max(self.config.level));
        let log_options =
            mq_log::Options { shard_rule: self.shard_rule, ..self.disk.log_options(self.shards) };
        let opened = mq_log::open(self.disk.mem().clone(), log_options);
        let opened = opened.map_err(|error| match &error {
            // `mq-node` does not start on a full disk either; whatever supervises it tries again.
            OpenError::Io { source, .. } if self.disk.is_full(source) => ExitReason::DiskFailed,
            _ => self.exit_reason("the log could not be opened", &error, first_read),
        })?;
        self.check_recovery(&opened).map_err(ExitReason::Violation)?;
        if self.clock_note.is_none() {
            // A broker that has never run cannot notice that its clock is wrong.
            self.clock.set_right(context.now_us());
        }
        self.clock.begin_process(context.now_us());
        let seed = self.random.draw();
        let controller = opened[0].recovered.iter().find(|found| found.quorum == QuorumId::CONTROLLER);
        let mut process = Process {
            peers: Peers::new(self, self.config.brokers, seed, controller.map(|found| found.replica)),
            watch: Watch::default(),
            shards: Vec::new(),
            views: BTreeMap::new(),
            readers: BTreeMap::new(),
            image: Arc::new(Image::default()),
            pending_replies: BTreeMap::new(),
            scrubber: self.config.scrub.and_then(|options| Scrubber::new(options, 0)),
            compaction: self.config.compaction.map(|options| options.start(seed)),
            healing: Healing::new(seed),
            coordinator_states: BTreeMap::new(),
            archive: context.archive.as_ref().map(|world| crate::archive::Shell::new(seed, world)),
            scheduler: self.config.has_schedules.then(|| Scheduler::new(seed)),
            stop: None,
            is_clock_skewed: false,
            last_request: 0,
        };
        for (shard, found) in opened.into_iter().enumerate() {
            for replica in &found.recovered {
                context.history.started(context.queue.now_us(), replica);
                let reader = found.store.reader(replica.quorum).expect("recovery found this replica");
                process.readers.insert(replica.quorum, reader);
                process.healing.clean_ends.insert(replica.quorum, replica.compaction.clean.end_offset);
            }
            let engine = Engine::new(self.engine_options(ShardId(shard as u16), seed), found.recovered);
            let engine = engine
                .map_err(|error| ExitReason::Violation(format!("an engine could not be opened: {error}")))?;
            process.shards.push(Shard::new(engine, found.store));
        }
        self.process = Some(process);
        for shard in 0..usize::from(self.shards) {
            self.schedule_turn(shard, context);
        }
        context.schedule_after(
            self.clock.tick_us(),
            Event::Tick { broker: self.index, incarnation: self.incarnation },
        );
        Ok(())
    }

    /// Ends the process, or cuts the power of the whole machine. Rounds that the disk was working on may be written
    /// in part.
    pub(crate) fn crash(&mut self, is_power_loss: bool) {
        if let Some(mut process) = self.process.take() {
            if process.healing.is_rewriting() {
                sometimes!("a broker crashed while it healed a segment");
            }
            let mut at_work: Vec<usize> =
                (0..process.shards.len()).filter(|shard| process.shards[*shard].round.is_some()).collect();
            if at_work.len() > 1 && self.random.one_in(2) {
                at_work.reverse();
            }
            while let Some(shard) = at_work.pop() {
                sometimes!("a broker crashed while a round was on its disk");
                // Stop the last round in the middle. Each round before it is written completely or not at all.
                if at_work.is_empty() {
                    let moment = self.disk.crash_operation();
                    self.disk.plan_stop(moment);
                } else if self.random.one_in(2) {
                    continue;
                }
                process.shards[shard].crash_in_round(&mut self.disk);
            }
        }
        self.disk.crash(is_power_loss);
        self.incarnation += 1;
        (self.pause_faults, self.effect_fault, self.stops_in_mixed_round) = (0, None, false);
        self.deferred.clear();
        if self.config.reshards && self.random.one_in(2) {
            self.shards = 3 - self.shards;
            sometimes!("the number of shards changed at a restart");
        }
    }

    /// Replaces the disk by an empty one. No process runs.
    pub(crate) fn lose_disk(&mut self) {
        self.disk.wipe();
        self.clock_note = None;
        (self.has_lost_disk, self.creates_cluster) = (true, false);
        self.directory.0[15] = self.directory.0[15].wrapping_add(100);
    }

    fn engine_options(&self, shard: ShardId, seed: u64) -> mq_engine::Options {
        let broker = broker_id(self.index);
        let directory = self.directory;
        mq_engine::Options {
            broker,
            directory,
            shard,
            shards: self.shards,
            shard_rule: self.shard_rule,
            seed,
            election_timeout_ms: self.config.election_timeout_ms,
            info: BrokerInfo {
                directory,
                grpc_endpoint: format!("b{broker}:9650"),
                peer_endpoint: format!("b{broker}:9651"),
                levels: mq_types::Levels::SUPPORTED,
                ..BrokerInfo::default()
            },
            // A broker whose disk was replaced joins the existing cluster. Creating another one would split the
            // cluster.
            new_cluster_id: self.creates_cluster.then(|| "sim".to_owned()),
            new_cluster_level: self.config.level,
            controller: mq_controller::Options {
                snapshot_interval_entries: self.config.snapshot_interval_entries,
                coordinators_count: self.config.groups.coordinators,
                rebalance_on_join: self.config.moves,
                trash_grace_ms: self.config.trash_grace_ms,
                ..mq_controller::Options::default()
            },
            retention_interval_ms: self.config.retention_interval_ms,
            retention_ms_default: self.config.retention_ms_default(),
            segment_bytes_default: self.disk.segment_bytes(),
            clock_pause_ms: CLOCK_PAUSE_MS,
            clock: self.clock_note,
            groups: self.config.groups.of_engine,
            partition_inflight_bytes_max: self.config.inflight_bytes_max,
            queue_state_bytes_max: 64 << 20,
            queue_lookahead_records_max: self
                .config
                .jobs
                .map_or(4_096, |options| options.lookahead_records_max),
            // Under pressure, each partition gets the least share.
            state_limits: mq_model::pressure::StateLimits { bytes: Default::default(), total_bytes: 0 },
            delivery_bound_ahead_count: self.config.delivery_bound_ahead_count(),
            catch_up: self.config.catch_up,
            sleep: self.config.sleep,
            object_bytes: self
                .config
                .archive
                .map_or(mq_model::archive::OBJECT_BYTES_DEFAULT, |it| it.object_bytes),
        }
    }

    /// Why the process ends after an operation failed. Without a planned fault, the failure is a bug.
    /// `first_read`: the disk's count of reads when the operation began.
    fn exit_reason(
        &self,
        what: &str,
        error: &(dyn std::error::Error + 'static),
        first_read: u64,
    ) -> ExitReason {
        if self.disk.has_stopped() {
            ExitReason::Stopped
        } else if self.disk.is_planned_write_error(error) {
            sometimes!("a disk failed a write or a sync");
            ExitReason::DiskFailed
        } else if self.disk.is_planned_read_error(error, first_read) {
            sometimes!("a process ended because a read failed");
            ExitReason::DiskFailed
        } else {
            ExitReason::Violation(format!("{what}: {error}"))
        }
    }

    pub(crate) fn write_exit_reason(&self, error: &PersistError, first_read: u64) -> ExitReason {
        self.exit_reason("a round failed on a sound disk", error, first_read)
    }

    /// Keeps an event for later if the process is paused, or if the event needs a disk that hangs.
    pub(crate) fn defer_if_stalled(&mut self, event: Event) -> Option<Event> {
        let needs_disk = !matches!(event, Event::Tick { .. } | Event::Turn { .. } | Event::ResumeTurn { .. });
        if self.pause_faults > 0 || (needs_disk && self.disk.hang_faults > 0) {
            self.deferred.push(event);
            return None;
        }
        Some(event)
    }

    /// Reschedules all deferred events, because the process or its disk runs again.
    pub(crate) fn resume(&mut self, context: &mut SimContext) {
        for event in std::mem::take(&mut self.deferred) {
            context.schedule_after(0, event);
        }
    }
}

/// Turns, ticks and rounds of the process.
impl Broker {
    /// Schedules a turn of the shard, unless one is due already.
    pub(crate) fn schedule_turn(&mut self, shard: usize, context: &mut SimContext) {
        let Some(process) = &mut self.process else { return };
        let waiting = &mut process.shards[shard];
        if waiting.turn_is_due || (waiting.round.is_some() && !self.config.turns_during_rounds) {
            return;
        }
        waiting.turn_is_due = true;
        context.schedule_after(
            self.config.turn_us,
            Event::Turn { broker: self.index, incarnation: self.incarnation, shard },
        );
    }

    /// Queues an input for the shard's engine.
    pub(crate) fn deliver(&mut self, shard: usize, input: Input, context: &mut SimContext) {
        let Some(process) = &mut self.process else { return };
        process.shards[shard].inputs.push(input);
        self.schedule_turn(shard, context);
    }

    pub(crate) fn shard_of(&self, quorum: QuorumId) -> usize {
        usize::from(self.shard_rule.shard(quorum, self.shards).0)
    }

    /// Queues an input for the shard that holds the quorum.
    pub(crate) fn deliver_to_quorum(&mut self, quorum: QuorumId, input: Input, context: &mut SimContext) {
        self.deliver(self.shard_of(quorum), input, context);
    }

    /// A tick, about every 100 ms.
    pub(crate) fn tick(&mut self, context: &mut SimContext) -> Result<(), ExitReason> {
        self.continue_stop(context)?;
        if self.config.reports_clock_skew {
            self.report_clock_skew(context);
        }
        let now_ms = self.clock.read(context.now_us()).monotonic_ms;
        let Some(process) = &mut self.process else { return Ok(()) };
        process.check_coordinator_states().map_err(ExitReason::Violation)?;
        let mut has_files_to_delete = false;
        for shard in &mut process.shards {
            shard.tick();
            let first_read = self.disk.mem().reads();
            match shard.idle(now_ms, &mut self.disk) {
                Ok(has_noted) => has_files_to_delete |= has_noted,
                Err(error) => return Err(self.write_exit_reason(&error, first_read)),
            }
        }
        if has_files_to_delete {
            self.schedule_delete_files(context);
        }
        for shard in 0..usize::from(self.shards) {
            self.begin_round(shard, context);
            self.schedule_turn(shard, context);
        }
        self.scrub(context)?;
        self.run_scheduler(context);
        self.run_tasks(context)?;
        context.schedule_after(
            self.clock.tick_us(),
            Event::Tick { broker: self.index, incarnation: self.incarnation },
        );
        Ok(())
    }

    pub(crate) fn begin_round(&mut self, shard: usize, context: &mut SimContext) {
        let now_ms = self.clock.read(context.now_us()).monotonic_ms;
        let Some(process) = &mut self.process else { return };
        process.shards[shard].writer.follow(&process.image);
        if process.shards[shard].begin_round(now_ms) {
            let event = Event::RoundDone { broker: self.index, incarnation: self.incarnation, shard };
            context.schedule_after(self.disk.round_us(), event);
        }
    }

    /// Completes a round: the disk has written it.
    pub(crate) fn end_round(&mut self, shard: usize, context: &mut SimContext) -> Result<(), ExitReason> {
        let now_us = context.now_us();
        let now_ms = self.clock.read(now_us).monotonic_ms;
        let Some(process) = &mut self.process else { return Ok(()) };
        let running = &mut process.shards[shard];
        if self.stops_in_mixed_round && running.is_mixed_round() {
            self.stops_in_mixed_round = false;
            let operation = self.disk.crash_operation();
            self.disk.plan_stop(operation);
        }
        let first_read = self.disk.mem().reads();
        let done = match running.end_round((now_ms, now_us), &mut self.disk, &mut context.history) {
            Ok(done) => done,
            Err(error) => return Err(self.write_exit_reason(&error, first_read)),
        };
        for quorum in done.created() {
            let reader = running.writer.reader(quorum).expect("this round has created the replica");
            process.readers.insert(quorum, reader);
        }
        if done.has_deleted_replica() {
            sometimes!("a replica was removed");
        }
        if done.has_files_to_delete {
            self.schedule_delete_files(context);
        }
        self.begin_round(shard, context);
        self.schedule_turn(shard, context);
        Ok(())
    }
}
