//! The engine of one shard: dispatches each input to its replica, and collects the effects.
//!
//! `replica.rs` handles the inputs of one replica; `replicas.rs` decides which replicas exist, and `ticks.rs` which
//! of them get a tick.

use crate::catch_up::{Append, CatchUp};
use crate::clock::{ClockGuard, ClockJump};
use crate::controller_driver::ControllerDriver;
use crate::options::{Options, TICK_MS};
use crate::pressure::Pressures;
use crate::producer_expiry::ProducerExpiry;
use crate::recovery::{OpenError, recover_machine};
use crate::replica::Replica;
use crate::replica_table::ReplicaTable;
use crate::running_clock::RunningClock;
use crate::self_raise::HeldReplicas;
use crate::state_counts::StateCounts;
use crate::ticks::Schedule;
use crate::turn::{Admission, Turn};
use crate::{Effect, Event, Input, PeerMessage};
use mq_model::Now;
use mq_model::api::{self, NO_LEADER_RETRY_MS, RequestId};
use mq_model::image::Image;
use mq_model::pressure::{Pressure, StateBytes, StateKind};
use mq_queues::{Scan, Scanned};
use mq_raft::Priority;
use mq_types::healing::HealReport;
use mq_types::persist::{RecoveredReplica, ReplicaHealth};
use mq_types::{BrokerId, Level, QuorumId, ReplicaId, ShardId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How often commands are repeated whose effect the metadata does not show yet, in ms.
const COMMAND_REPEAT_MS: u64 = 1_000;
/// For how many ticks after its start a broker repeats its request to join at each tick. The first requests are often
/// lost: the connections, or the cluster itself, are only just being made.
const EAGER_JOIN_TICKS: u64 = 20;

/// The engine of one shard, with all replicas of that shard.
pub struct Engine {
    pub(crate) options: Arc<Options>,
    pub(crate) replicas: ReplicaTable,
    /// The recovered replicas of partitions, until the first turn takes them over; `None` after that.
    unstarted: Option<Vec<RecoveredReplica>>,
    pub(crate) held: Option<HeldReplicas>,
    /// Quorums whose replica got an input in this turn and must run at its end.
    pub(crate) touched: BTreeSet<QuorumId>,
    pub(crate) schedule: Schedule,
    /// The cluster's metadata, as last received.
    pub(crate) image: Arc<Image>,
    /// Whether any metadata has arrived. Until then a missing topic may still exist.
    pub(crate) is_image_known: bool,
    admission: Admission,
    pressures: Pressures,
    pub(crate) state_counts: StateCounts,
    pub(crate) producer_expiry: ProducerExpiry,
    catch_up: CatchUp,
    clock: ClockGuard,
    pub(crate) running_clock: RunningClock,
    is_clock_skewed: bool,
    has_fault: bool,
    is_handing_over: bool,
    tick_count: u64,
    runs_count: u64,
    last_tick_ms: u64,
    /// The newest replica of quorum 0 that this broker has had in this run. A late reply to a join may name it or an
    /// older one, and is ignored.
    pub(crate) newest_controller_replica: Option<ReplicaId>,
    /// The replica of quorum 0 that an earlier data directory of this broker had, as far as the controller has said.
    pub(crate) predecessor: Option<ReplicaId>,
    next_repeat_ms: u64,
}

impl Engine {
    /// An engine with the replicas that recovery found. It has no effects before the first turn.
    ///
    /// # Errors
    /// The snapshot of the controller or of a coordinator is missing or cannot be read.
    pub fn new(options: Options, mut recovered: Vec<RecoveredReplica>) -> Result<Engine, OpenError> {
        assert!(options.shard.0 < options.shards, "shard {} of {}", options.shard, options.shards);
        let options = Arc::new(options);
        for quorum in recovered.iter().map(|found| found.quorum) {
            assert_eq!(options.shard_of(quorum), options.shard, "quorum {quorum} belongs to another shard");
        }
        recovered.retain(|found| found.health != ReplicaHealth::Deleted);
        let mut replicas = ReplicaTable::new(Arc::clone(&options));
        let mut held = (options.new_cluster_level < Level::OLDEST_SERVED).then(|| HeldReplicas {
            coordinators: Vec::new(),
            partitions: recovered.extract_if(.., |found| found.quorum.is_partition()).collect(),
        });
        for found in recovered.extract_if(.., |found| !found.quorum.is_partition()) {
            let replica = Replica::recovered(&found, &options, recover_machine(&options, &found)?);
            match held.as_mut().filter(|_| found.quorum.is_coordinator()) {
                Some(held) => held.coordinators.push(replica),
                None => replicas.insert(replica),
            }
        }
        let newest_controller_replica = replicas.id(QuorumId::CONTROLLER);
        let clock = ClockGuard::new(options.clock_pause_ms, options.clock);
        Ok(Engine {
            catch_up: CatchUp::new(options.catch_up, options.shards),
            schedule: Schedule::new(options.sleep),
            options,
            replicas,
            unstarted: Some(recovered),
            held,
            touched: BTreeSet::new(),
            image: Arc::new(Image::default()),
            is_image_known: false,
            admission: Admission::default(),
            pressures: Pressures::default(),
            state_counts: StateCounts::default(),
            producer_expiry: ProducerExpiry::default(),
            clock,
            running_clock: RunningClock::default(),
            is_clock_skewed: false,
            has_fault: false,
            is_handing_over: false,
            tick_count: 0,
            runs_count: 0,
            last_tick_ms: 0,
            newest_controller_replica,
            predecessor: None,
            next_repeat_ms: 0,
        })
    }

    /// Runs one turn: handles all inputs since the last turn, in order, and returns the effects to carry out, in
    /// order.
    pub fn turn(&mut self, now: Now, inputs: Vec<Input>) -> Vec<Effect> {
        let options = Arc::clone(&self.options);
        let jump = self.clock.observe(now);
        let mut turn = Turn::new(now, options, Arc::clone(&self.image), self.admission);
        turn.pressures = self.pressures.clone();
        self.running_clock.begin_turn(now);
        turn.running = self.running_clock.read(now);
        turn.expected_wall_ms = self.clock.expected_wall_ms();
        turn.believed_wall_ms = self.clock.believed_ms().filter(|_| !self.is_clock_skewed);
        turn.plausible_time_ms_max = self.clock.plausible_time_ms_max(now);
        if let Some(partitions) = self.unstarted.take() {
            self.start(partitions, &mut turn);
        }
        if let Some(jump) = jump {
            self.clock_jumped(jump, &mut turn);
        }
        if self.options.shard == ShardId(0)
            && let Some(note) = self.clock.take_due_note(now)
        {
            turn.push_last(Effect::NoteClock(note));
        }
        for input in inputs {
            self.handle(input, &mut turn);
        }
        // The controller runs first: new metadata may create, accept and delete other replicas in the same turn.
        self.run(QuorumId::CONTROLLER, &mut turn);
        if self.options.shard == ShardId(0) && !Arc::ptr_eq(&turn.image, &self.image) {
            // The controller has published a new image in this turn.
            self.adopt_image(&Arc::clone(&turn.image), &mut turn);
        }
        self.delete_some_replicas(&mut turn);
        for quorum in std::mem::take(&mut self.touched) {
            self.run(quorum, &mut turn);
        }
        self.catch_up.issue_reads(&mut self.replicas, &mut turn);
        turn.into_effects()
    }

    /// Recounts all small queues and groups, and panics if a count is wrong. Debug builds also do that at each change.
    pub fn recount(&self) {
        self.replicas.all_whole().for_each(Replica::recount);
        self.replicas.all_packed().for_each(|(_, partition)| partition.recount());
    }

    /// The estimated memory of the state of all replicas, as of the last tick.
    pub fn state_bytes(&self) -> StateBytes {
        self.state_counts.total()
    }

    /// The brokers whose memory alarm is raised. The shell holds back batches with [`api::Acks::None`] for their partitions.
    pub fn alarmed_brokers(&self) -> Vec<BrokerId> {
        let mut brokers = Vec::from_iter(self.pressures.brokers_with(Pressure::ALARM));
        brokers.sort_unstable();
        brokers
    }

    /// How often a replica has run, in all turns together. Tests measure the work of a turn by it.
    pub fn runs_count(&self) -> u64 {
        self.runs_count
    }

    /// Whether no request waits for a reply and all writes are durable.
    pub fn is_quiet(&self) -> bool {
        self.replicas.all_whole().all(Replica::is_quiet)
    }

    /// Whether no leadership is left that another broker could take over, after [`Input::HandOver`]. That may never
    /// come true, for example if the followers stay behind, so the shell must limit its wait.
    pub fn has_handed_over(&self) -> bool {
        !self.replicas.has_leadership_to_hand_over()
    }

    /// How fit this broker is to lead. Without metadata, it would refuse all records.
    pub(crate) fn priority(&self) -> Priority {
        if self.is_handing_over {
            Priority::Stopping
        } else if self.admission.disk_full {
            Priority::DiskFull
        } else if self.is_clock_skewed
            || (self.has_fault && !mq_types::planted!("unfit_broker_keeps_leading"))
            || !self.is_image_known
            || self.image.drained.contains_key(&self.options.broker)
        {
            Priority::Low
        } else {
            Priority::Normal
        }
    }

    fn start(&mut self, partitions: Vec<RecoveredReplica>, turn: &mut Turn) {
        self.create_cluster(turn);
        self.ask_to_join(turn);
        self.start_replicas(partitions, turn);
        self.next_repeat_ms = turn.now.monotonic_ms.saturating_add(COMMAND_REPEAT_MS);
    }

    fn clock_jumped(&mut self, jump: ClockJump, turn: &mut Turn) {
        let ClockJump { ahead_ms, went_forward } = jump;
        if self.options.shard == ShardId(0) {
            turn.event(Event::ClockJumped { ahead_ms, pause_ms: self.options.clock_pause_ms });
        }
        if went_forward {
            for quorum in self.replicas.packed_leaders() {
                self.touch(quorum);
            }
            for replica in self.replicas.all_whole_mut() {
                let status = replica.status();
                replica.machine_mut().clock_was_behind(&status);
                self.touched.insert(status.quorum);
            }
        }
    }

    /// Lets one replica propose entries, carry out Raft's work and reply to requests.
    pub(crate) fn run(&mut self, quorum: QuorumId, turn: &mut Turn) {
        self.touched.remove(&quorum);
        let priority = self.priority();
        let Some(replica) = self.replicas.whole_mut(quorum) else { return };
        self.runs_count += 1;
        self.schedule.ticked.insert(quorum);
        replica.heal(turn);
        replica.propose(turn);
        replica.give_way_to_fitter(priority, turn.now.monotonic_ms);
        replica.carry_out_work(turn);
        replica.reply_to_transfer(turn);
        self.catch_up.shrink_cache(replica);
        if replica.is_deleted() {
            self.forget(quorum, turn);
        }
    }

    fn handle(&mut self, input: Input, turn: &mut Turn) {
        match input {
            Input::Tick => self.tick(turn),
            Input::Request { id, request } => self.request(id, request, turn),
            Input::Persisted { quorum, number, status } => {
                let replica = self.touch(quorum).expect("a replica stays until its last write is durable");
                replica.persisted(number, status, turn);
                self.delete_if_ordered(quorum, turn);
            }
            Input::LogRead { quorum, replica, read, entries } => {
                let append = entries.as_deref().and_then(Append::of);
                let here = self.touch(quorum).filter(|here| here.id() == replica);
                let receivers = here.map(|here| here.log_read(read, entries, turn)).unwrap_or_default();
                self.catch_up.read_done((quorum, replica, read), append, receivers, turn.now.monotonic_ms);
            }
            Input::Compaction { quorum, replica, report } => {
                if let Some(replica) = self.touch(quorum).filter(|here| here.id() == replica) {
                    replica.compaction_reported(report, turn);
                }
            }
            Input::Scanned { scan, outcome } => self.scanned(scan, outcome),
            Input::Damaged { quorum, replica, place } => {
                if let Some(replica) = self.touch(quorum).filter(|here| here.id() == replica) {
                    replica.heal_with(turn, |healing, context| healing.damage_found(place, context));
                }
            }
            Input::Verified { quorum, replica, is_complete } => {
                if let Some(replica) = self.touch(quorum).filter(|here| here.id() == replica) {
                    replica.verified(is_complete, turn);
                }
            }
            Input::Healing { quorum, replica, report } => {
                self.healing_reported(quorum, replica, report, turn);
            }
            Input::Unreachable { quorum, broker } => self.unreachable(quorum, broker),
            Input::Peer(message) => self.handle_peer(message, turn),
            Input::Image(image) => {
                assert_ne!(self.options.shard, ShardId(0), "shard 0 makes the image, it is not given it");
                turn.image = Arc::clone(&image);
                self.adopt_image(&image, turn);
            }
            Input::DiskRoom { available } => {
                self.admit(Admission { disk_full: !available, ..self.admission }, turn);
            }
            Input::ArchiveSeen { is_seen } => {
                self.admit(Admission { sees_archive: is_seen, ..self.admission }, turn);
            }
            Input::Uploaded { quorum, name, outcome } => {
                if let Some(replica) = self.touch(quorum) {
                    replica.uploaded(name, outcome, turn);
                }
            }
            Input::Inspected { quorum, present } => {
                if let Some(replica) = self.touch(quorum) {
                    replica.inspected(present, turn);
                }
            }
            Input::PeerDown { broker } => self.peer_down(broker, turn.running),
            Input::NoOlderPeer => self.raise_without_older_brokers(),
            Input::ClockSkew { is_skewed } => self.is_clock_skewed = is_skewed,
            Input::Fitness { is_fit } => self.has_fault = !is_fit,
            Input::Memory(pressure) => self.follow_pressures(pressure, turn),
            Input::HandOver => {
                self.is_handing_over = true;
                self.touched.extend(&self.schedule.ticked);
                self.follow_brokers();
            }
            Input::Stop => self.begin_stop(turn),
        }
    }

    /// A broken connection names all quorums that have ever used it. Most sleep, and must not all run now.
    fn unreachable(&mut self, quorum: QuorumId, broker: BrokerId) {
        if let Some(replica) = self.replicas.whole_mut(quorum) {
            replica.unreachable(broker);
            self.touched.extend(replica.is_awake().then_some(quorum));
        }
    }

    fn begin_stop(&mut self, turn: &mut Turn) {
        self.touched.extend(&self.schedule.ticked); // they store their commit indexes
        self.admit(Admission { stopping: true, ..self.admission }, turn);

        // The pulls of idle consumers get no tick that would end them.
        let waiting = self.replicas.all_whole().filter(|replica| !replica.is_quiet());
        for quorum in Vec::from_iter(waiting.map(Replica::quorum)) {
            self.resume_queues(quorum);
        }
    }

    fn resume_queues(&mut self, quorum: QuorumId) {
        if let Some(partition) = self.touch(quorum).and_then(|it| it.machine_mut().partition_mut()) {
            partition.queues.resume();
        }
    }

    fn handle_peer(&mut self, message: PeerMessage, turn: &mut Turn) {
        match message {
            PeerMessage::Raft(message) => {
                if let Some(replica) = self.touch_for(&message).filter(|it| !it.distrusts(message.from)) {
                    replica.step(message, turn);
                }
            }
            PeerMessage::Pulse(pulse) => self.schedule.pulses.heard(pulse),
            PeerMessage::Command(command) => {
                if let Some(controller) = self.controller() {
                    controller.queue_command(command);
                }
            }
            #[cfg(mq_next_level)]
            PeerMessage::Greeting(broker) => self.handle(crate::next_level::greeted(broker), turn),
            PeerMessage::Joined { replica, seed } => self.joined(replica, seed, turn),
            PeerMessage::IdTaken { replica } => self.id_taken(replica, turn),
            PeerMessage::State(message) => {
                if let Some(replica) = self.touch(message.quorum).filter(|here| here.id() == message.to) {
                    replica.state_message(message, turn);
                }
            }
            PeerMessage::EntryReply(reply) if !reply.quorum.is_partition() => {
                if let Some(replica) = self.touch(reply.quorum).filter(|here| here.id() == reply.to) {
                    replica.rebuild_entries(reply);
                }
            }
            PeerMessage::EntryRequest(request) => {
                if let Some(replica) = self.touch(request.quorum) {
                    replica.heal_with(turn, |healing, context| healing.entries_requested(request, context));
                }
            }
            PeerMessage::EntryReply(reply) => {
                if let Some(replica) = self.touch(reply.quorum) {
                    replica.heal_with(turn, |healing, context| healing.entries_received(reply, context));
                }
            }
        }
    }

    fn scanned(&mut self, scan: Scan, outcome: Result<Scanned, String>) {
        if let Some(partition) = self.touch(scan.quorum).and_then(|it| it.machine_mut().partition_mut()) {
            partition.queues.scanned(scan, outcome);
        }
    }

    fn admit(&mut self, admission: Admission, turn: &mut Turn) {
        (self.admission, turn.admission) = (admission, admission);
        if admission.sees_archive {
            self.schedule.next_retention_ms = 0; // sleeping replicas may have to upload or evict
        }
    }

    /// Updates the pressures from this broker's own, and from the pulses of the others.
    fn follow_pressures(&mut self, own: Pressure, turn: &mut Turn) {
        turn.pressures = Pressures::new(self.schedule.pulses.pressures().chain([(self.options.broker, own)]));
        let before = std::mem::replace(&mut self.pressures, turn.pressures.clone());
        if !self.pressures.releases_queues(&before) {
            return;
        }

        // A queue that was held back may get no other input that would make it deliver again.
        for quorum in self.state_counts.quorums_with(StateKind::Backlogs, 1) {
            if self.replicas.leads(quorum) {
                self.resume_queues(quorum);
            }
        }
    }

    fn expire_producers(&mut self, turn: &Turn) {
        for quorum in self.producer_expiry.due(&self.state_counts, &self.replicas, turn) {
            self.touched.insert(quorum);
            self.producer_expiry.check(self.replicas.unpack(quorum).expect("it leads"), turn);
        }
    }

    fn request(&mut self, id: RequestId, request: api::Request, turn: &mut Turn) {
        let not_here = api::Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS };
        let Some(replica) = self.touch_and_wake(request.quorum()) else {
            return turn.reply(id, Err(not_here));
        };
        if let api::Request::TransferLeader { to, validate_only, .. } = request {
            return replica.request_transfer(id, to, validate_only, turn);
        }
        if let api::Request::Archive { request, .. } = request {
            return replica.archive_request(id, request, turn);
        }
        if let api::Request::CleanUp { settled_until, unread_from, .. } = request {
            let outcome = replica.clean_up(settled_until, unread_from, turn);
            return turn.reply(id, outcome);
        }
        let status = replica.status();
        replica.machine_mut().request(id, request, &status, turn);
    }

    fn tick(&mut self, turn: &mut Turn) {
        let now_ms = turn.now.monotonic_ms;
        let passed_ms = now_ms.saturating_sub(std::mem::replace(&mut self.last_tick_ms, now_ms));
        let missed_ticks =
            usize::try_from(passed_ms.saturating_sub(TICK_MS / 2) / TICK_MS).unwrap_or(usize::MAX);
        let wall_ms = self.clock.believed_ms().filter(|_| !self.is_clock_skewed);
        self.tick_count += 1;
        if !self.admission.disk_full && !self.admission.stopping {
            self.snapshot_producers(self.tick_count);
            self.expire_producers(turn);
        }
        for replica in self.schedule.ticked.iter().filter_map(|quorum| self.replicas.whole(*quorum)) {
            self.state_counts.count(replica);
        }
        self.follow_pressures(self.pressures.of(self.options.broker), turn);
        self.tick_replicas(missed_ticks, wall_ms, turn);
        if let Some(replica) = self.replicas.whole_mut(QuorumId::CONTROLLER)
            && let Some(wall_ms) = wall_ms
        {
            let status = replica.status();
            if let Some(controller) = replica.machine_mut().controller_mut() {
                controller.queue_due_commands(wall_ms, &status);
            }
        }
        self.raise_if_supported(turn);
        if turn.now.monotonic_ms >= self.next_repeat_ms {
            self.next_repeat_ms = turn.now.monotonic_ms.saturating_add(COMMAND_REPEAT_MS);
            self.repeat_commands(turn);
        } else if self.tick_count <= EAGER_JOIN_TICKS && self.newest_controller_replica.is_none() {
            self.ask_to_join(turn);
        }
    }

    /// The replica of this quorum, if this shard has one. It will run at the end of the turn.
    pub(crate) fn touch(&mut self, quorum: QuorumId) -> Option<&mut Replica> {
        let replica = self.replicas.unpack(quorum)?;
        self.touched.insert(quorum);
        Some(replica)
    }

    pub(crate) fn controller(&mut self) -> Option<&mut ControllerDriver> {
        self.touch(QuorumId::CONTROLLER)?.machine_mut().controller_mut()
    }

    /// Takes the progress of a pass. A pass whose replica has been deleted must not wait for entries for ever.
    fn healing_reported(
        &mut self,
        quorum: QuorumId,
        replica: ReplicaId,
        report: HealReport,
        turn: &mut Turn,
    ) {
        match (self.touch(quorum).filter(|here| here.id() == replica), report) {
            (Some(here), report) => {
                here.heal_with(turn, |healing, context| healing.pass_reported(report, context));
            }
            (None, HealReport::Needs(_)) => turn.push(Effect::Supply { quorum, replica, entries: None }),
            (None, _) => {}
        }
    }
}
