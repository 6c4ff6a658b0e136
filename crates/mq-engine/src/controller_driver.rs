//! Runs the controller on the Raft log of quorum 0: plans requests, proposes and applies commands, replies to the
//! requests, and publishes the image. What a command does is decided in `mq-controller`.

use crate::limit_watch::Watch;
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::state_machine::{AppliedEntry, Context, StateMachine};
use crate::turn::Turn;
use crate::writes::Writes;
use crate::{Effect, PeerMessage, Recipient};
use bytes::Bytes;
use mq_controller::{
    ClusterCommand, Command, Controller, LeaderView, Plan, PlannedMove, RecoverError, Silence,
    added_queue_partitions, claims, near_limits,
};
use mq_model::api::{self, Error, RETRY_SOON_MS, RequestId};
use mq_model::controller::{ArchiveAction, ArchiveChange, Request};
use mq_model::image::{Image, ReportedHealth};
use mq_model::pressure::{Pressure, StateKind};
use mq_raft::{Kind, Limits, PayloadCheck, Peer, Role};
use mq_types::persist::{InstallSnapshot, ReplicaHealth, Snapshot};
use mq_types::{Body, BrokerId, EntryMeta, Index, Level, Message, QuorumId, Term};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How often the leader looks for changes to make without a request, in ms.
const UPKEEP_INTERVAL_MS: u64 = 1_000;
/// When a client should try again while the leader does not know yet which brokers answer, in ms.
const UNCERTAIN_RETRY_MS: u32 = 300;

/// The controller and what it needs to run on a replicated log.
pub(crate) struct ControllerDriver {
    controller: Controller,
    /// Requests of this turn that are not planned yet.
    requests: Vec<(RequestId, Request)>,
    /// Commands of this turn that no client waits for.
    commands: Vec<Command>,
    /// Requests of this turn whose command is about to be proposed, and the index of that command.
    to_propose: Vec<(RequestId, Index)>,
    /// The silent brokers and the proposed partitions; empty unless this replica leads.
    view: LeaderView,
    silence: Silence,
    /// When to look next for changes that the leader makes without a request, on the monotonic clock.
    next_upkeep_ms: u64,
    /// The image's revision, the silent and the absent brokers at the last such look. While they stay the same, another
    /// look at all partitions would only propose the same commands again.
    upkeep_inputs: Option<(Index, BTreeSet<BrokerId>, BTreeSet<BrokerId>)>,
    /// Whether the image includes everything that was committed before this broker started or joined. An older image
    /// must not be published: it may list replicas that were deleted long ago, and this broker would create them again.
    is_current: bool,
    /// The revision of the image that was published last.
    published_revision: Option<Index>,
    watch: Watch,
    /// The revision of the image whose shared limits were measured last.
    watched_revision: Option<Index>,
}

impl ControllerDriver {
    /// A driver for a controller that was started from the snapshot of its replica.
    pub(crate) fn new(controller: Controller) -> ControllerDriver {
        ControllerDriver {
            controller,
            requests: Vec::new(),
            commands: Vec::new(),
            to_propose: Vec::new(),
            view: LeaderView::default(),
            silence: Silence::default(),
            next_upkeep_ms: 0,
            upkeep_inputs: None,
            is_current: false,
            published_revision: None,
            watch: Watch::default(),
            watched_revision: None,
        }
    }

    /// A driver without metadata, for a replica that is still to get it.
    pub(crate) fn empty(options: mq_controller::Options) -> ControllerDriver {
        let controller = Controller::recover(&Controller::joining_snapshot(), options);
        ControllerDriver::new(controller.expect("the first snapshot is that of an empty image"))
    }

    /// A driver for a controller whose replica is lost. `known` holds the entries after the snapshot that are known to
    /// be committed; no more will be applied. The image is published only if this is the quorum's only voter, so that
    /// no other replica can know more.
    pub(crate) fn new_read_only(mut controller: Controller, known: &[(EntryMeta, Body)]) -> ControllerDriver {
        for (meta, body) in known {
            controller.apply(meta, command_bytes(Some(body)));
        }
        ControllerDriver::new(controller)
    }

    /// Queues a command from an engine of this or another broker, to be proposed in this turn.
    pub(crate) fn queue_command(&mut self, command: Command) {
        self.commands.push(command);
    }

    /// Queues the commands that have become due by time, e.g. to purge a topic whose grace period in the trash is over.
    pub(crate) fn queue_due_commands(&mut self, wall_ms: i64, status: &ReplicaStatus) {
        if status.serving {
            self.commands.extend(self.controller.tick(wall_ms));
        }
    }

    /// Takes the other members of quorum 0 as the leader sees them. A broker is silent unless its present replica
    /// answers.
    pub(crate) fn observe_peers(&mut self, peers: &[Peer], turn: &Turn) {
        let image = self.controller.image();
        let answers = |broker: BrokerId| {
            let replica = image.controller_assignment.on(broker).map(|info| info.replica);
            broker == turn.options.broker
                || peers.iter().any(|peer| Some(peer.replica) == replica && peer.is_active())
        };
        self.view.silent = image.brokers.keys().copied().filter(|broker| !answers(*broker)).collect();
        self.silence.update(&self.view.silent, turn.now.monotonic_ms);
    }

    /// Queues the changes that the leader makes without a request.
    pub(crate) fn queue_upkeep(&mut self, now_ms: u64) {
        if now_ms < self.next_upkeep_ms || self.silence.uncertain(now_ms).is_some() {
            return;
        }
        self.next_upkeep_ms = now_ms + UPKEEP_INTERVAL_MS;
        let absent = self.silence.absent(now_ms);
        let inputs = Some((self.controller.image().revision, self.view.silent.clone(), absent.clone()));
        if self.upkeep_inputs != inputs {
            self.upkeep_inputs = inputs;
            self.commands.extend(self.controller.upkeep(&self.view, &absent));
        }
    }

    /// The current image, if it is withheld because the cluster has yet to raise its level.
    pub(crate) fn unraised_image(&self) -> Option<Arc<Image>> {
        let image = self.controller.image();
        let is_withheld = self.is_current && self.published_revision != Some(image.revision);
        (is_withheld && self.is_unraised()).then(|| Arc::clone(image))
    }

    /// A new cluster gets its level together with its id.
    fn is_unraised(&self) -> bool {
        let image = self.controller.image();
        !image.has_served_level() && !image.cluster_id.is_empty()
    }

    fn plan(&self, request: Request, turn: &Turn) -> Result<Plan, Error> {
        if self.is_unraised() {
            let problem = format!("the cluster is waiting to raise its level to {}", Level::OLDEST_SERVED);
            return Err(Error::Overloaded { problem, retry_after_ms: UNCERTAIN_RETRY_MS });
        }
        if request.depends_on_silence()
            && let Some(broker) = self.silence.uncertain(turn.now.monotonic_ms)
        {
            let problem = format!("the controller is checking whether broker {broker} answers");
            return Err(Error::Overloaded { problem, retry_after_ms: UNCERTAIN_RETRY_MS });
        }
        self.controller.plan(&self.view, turn.now.wall_ms, request)
    }

    /// Adds a request's command to this turn's entries, followed by its moves, or refuses the request.
    fn propose(
        &mut self,
        id: RequestId,
        command: &Command,
        moves: Vec<PlannedMove>,
        builder: &mut EntryBuilder,
        turn: &mut Turn,
    ) {
        let placement = match self.admit(command, turn) {
            Ok(placement) => placement,
            Err(error) => return turn.reply(id, Err(error)),
        };

        let index = builder.push(Body::Command(command.encode()));
        self.to_propose.push((id, index));
        self.view.proposed.insert(index, placement);
        self.view.queue_partitions.insert(index, added_queue_partitions(self.controller.image(), command));
        if let Command::Charged { user, command } = command {
            self.view.claims.insert(index, claims(self.controller.image(), user, command));
        }

        if !moves.is_empty() {
            let command = Command::Cluster(ClusterCommand::Move { moves, balanced: Vec::new() });
            builder.push(Body::Command(command.encode()));
        }
    }

    /// Replies to the requests that wait for their command: this replica will not learn their outcome.
    fn fail_pending(&mut self, turn: &mut Turn) {
        for (id, outcome) in self.controller.leadership_lost() {
            turn.reply(id, outcome);
        }
    }

    /// Checks that there is room for the partitions that a command creates, and returns their brokers. The plan has
    /// checked the limit against the image alone, which many requests at the same time would all pass.
    fn admit(&self, command: &Command, turn: &Turn) -> Result<Vec<Vec<BrokerId>>, Error> {
        let placement = match command {
            Command::Charged { command, .. } => return self.admit(command, turn),
            Command::CreateTopic { placement, .. } | Command::AddPartitions { placement, .. } => {
                placement.clone()
            }
            Command::Cluster(ClusterCommand::ChangeQueues(change)) => change.placement(),
            Command::Cluster(ClusterCommand::ChangeArchive(ArchiveChange {
                action: Some(ArchiveAction::AddTopic(topic)),
            })) => topic.placement(),
            _ => Vec::new(),
        };
        self.check_memory(command, &placement, turn)?;
        if placement.is_empty() {
            return Ok(placement);
        }
        if turn.admission.disk_full {
            return Err(Error::DiskFull);
        }
        let proposed: usize = self.view.proposed.values().map(Vec::len).sum();
        let cluster_max = turn.options.controller.partitions_per_cluster_max as usize;
        if self.controller.image().partition_count() + proposed + placement.len() > cluster_max {
            let problem = format!(
                "{proposed} other partitions are being created, and the cluster may have {cluster_max} \
                 (limits.cluster_partitions_max)"
            );
            return Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS });
        }
        Ok(placement)
    }

    /// Checks that the brokers have memory for the partitions and queues that a command creates. A restore is never refused.
    fn check_memory(&self, command: &Command, placement: &[Vec<BrokerId>], turn: &Turn) -> Result<(), Error> {
        if matches!(command, Command::Cluster(ClusterCommand::ChangeArchive(_))) {
            return Ok(());
        }
        let adds_queues = added_queue_partitions(self.controller.image(), command) > 0;
        let is_affected =
            |broker: &BrokerId| adds_queues || placement.iter().any(|brokers| brokers.contains(broker));
        match turn.pressures.brokers_with(Pressure::full(StateKind::Partitions)).find(is_affected) {
            Some(broker) => Err(Error::MemoryFull { broker, full: Some(StateKind::Partitions) }),
            None => Ok(()),
        }
    }

    /// Whether the image mentions this replica of quorum 0. A replica that joins an existing cluster first applies old
    /// entries. Until the image mentions the replica itself, it may also list others that this broker has deleted
    /// since, whose ids must not be used again.
    fn is_listed(&self, status: &ReplicaStatus) -> bool {
        status.is_sole_voter || self.controller.image().mentions(QuorumId::CONTROLLER, status.replica)
    }
}

impl StateMachine for ControllerDriver {
    fn raft_options(&self) -> (Kind, Limits, PayloadCheck) {
        (Kind::Commands, Limits::CONTROLLER, check_payload)
    }

    fn is_quiet(&self) -> bool {
        !self.has_proposals() && self.oldest_pending_term().is_none()
    }

    fn request(&mut self, id: RequestId, request: api::Request, _status: &ReplicaStatus, turn: &mut Turn) {
        match request {
            api::Request::Controller(request) => self.requests.push((id, request)),
            _ => turn.reply(id, Err(Error::MISROUTED)),
        }
    }

    fn has_proposals(&self) -> bool {
        !self.requests.is_empty() || !self.commands.is_empty()
    }

    fn build_entries(&mut self, status: &ReplicaStatus, builder: &mut Option<EntryBuilder>, turn: &mut Turn) {
        assert!(self.to_propose.is_empty(), "every proposal was taken or refused in the turn that made it");
        let requests = std::mem::take(&mut self.requests);
        let commands = std::mem::take(&mut self.commands);
        let Some(builder) = builder.as_mut().filter(|_| status.serving) else {
            for (id, _) in requests {
                turn.reply(id, Err(turn.not_leader(status.leadership)));
            }
            return;
        };
        for (id, request) in requests {
            match self.plan(request, turn) {
                Ok(Plan::Propose(command)) => self.propose(id, &command, Vec::new(), builder, turn),
                Ok(Plan::ProposeWithMoves(command, moves)) => {
                    self.propose(id, &command, moves, builder, turn);
                }
                Ok(Plan::Reply(reply)) => turn.reply(id, Ok(mq_model::api::Reply::Controller(reply))),
                Err(error) => turn.reply(id, Err(error)),
            }
        }
        for command in commands {
            builder.push(Body::Command(command.encode()));
        }
    }

    fn proposed(&mut self, taken: bool, status: &ReplicaStatus, turn: &mut Turn) {
        if !taken {
            self.upkeep_inputs = None;
        }
        for (id, index) in std::mem::take(&mut self.to_propose) {
            if taken {
                self.controller.add_pending(id, index, status.leadership.term);
            } else {
                self.view.proposed.remove(&index);
                self.view.claims.remove(&index);
                self.view.queue_partitions.remove(&index);
                turn.reply(id, Err(turn.not_leader(status.leadership)));
            }
        }
    }

    fn clock_was_behind(&mut self, status: &ReplicaStatus) {
        if status.serving {
            self.commands.extend(self.controller.restart_trash_graces());
        }
    }

    fn apply(&mut self, meta: &EntryMeta, body: Option<&Body>, context: &mut Context) {
        let Context { status, turn, .. } = context;
        if self.oldest_pending_term().is_some_and(|term| term < meta.term) {
            // Terms do not fall within a log, so the commands that are still pending will never be committed.
            for (id, _) in self.controller.leadership_lost() {
                turn.reply(id, Err(turn.not_leader(status.leadership)));
            }
        }
        self.view.claims.remove(&meta.index);
        self.view.queue_partitions.remove(&meta.index);
        let bytes = command_bytes(body);
        if let Some((id, outcome)) = self.controller.apply(meta, bytes) {
            self.view.proposed.remove(&meta.index);
            turn.reply(id, outcome);
        }
        if status.leadership.role == Role::Leader
            && let Ok(Command::JoinBroker { broker, seed, info, .. }) = Command::decode(bytes)
            && let Some(own) = self.controller.image().controller_assignment.on(broker)
        {
            let message = match own.accepted_directory == Some(info.directory) {
                false => PeerMessage::IdTaken { replica: own.replica },
                true if own.health == ReportedHealth::Lost => return, // the join was refused
                true => PeerMessage::Joined { replica: own.replica, seed },
            };
            turn.push_last(Effect::Send { to: Recipient::Broker(broker), message });
        }
    }

    fn snapshot_installed(&mut self, snapshot: InstallSnapshot, turn: &mut Turn) {
        let data = snapshot.image.expect("the controller's install snapshot holds an image");
        self.fail_pending(turn);
        let snapshot = Snapshot { index: snapshot.start.prev_index, data };
        // `check_payload` refused snapshots that do not decode.
        self.controller = Controller::recover(&snapshot, turn.options.controller)
            .expect("an install snapshot of the controller holds an image");
    }

    fn encode_state(&self, _applied: Index) -> Option<Bytes> {
        Some(self.controller.image().encode())
    }

    fn adopt_state(&mut self, state: &Snapshot, later: &[AppliedEntry], context: &mut Context) -> bool {
        let Ok(controller) = Controller::recover(state, context.turn.options.controller) else {
            return false;
        };
        self.controller = controller;
        for (meta, body) in later {
            self.apply(meta, body.as_ref(), context);
        }
        true
    }

    fn tick(&mut self, turn: &mut Turn) -> Vec<u64> {
        if self.watched_revision != self.published_revision && self.watch.is_due(turn.now.monotonic_ms) {
            self.watched_revision = self.published_revision;
            let warnings = near_limits(self.controller.image(), &turn.options.controller);
            self.watch.tell(QuorumId::CONTROLLER, warnings, turn);
        }
        Vec::new()
    }

    fn oldest_pending_term(&self) -> Option<Term> {
        self.controller.pending_term()
    }

    fn give_up_pending(&mut self, leads_in: Option<Term>, turn: &mut Turn) {
        if self.oldest_pending_term() != leads_in {
            self.fail_pending(turn);
        }
    }

    fn abandon(&mut self, _quorum: QuorumId, turn: &mut Turn) {
        self.fail_pending(turn); // `build_entries` refuses the requests that are not planned yet
    }

    fn end_turn(&mut self, status: &ReplicaStatus, writes: &mut Writes, turn: &mut Turn) {
        if !status.serving {
            (self.view, self.silence, self.upkeep_inputs) = Default::default();
        }
        // With the image that it had when it stopped, a broker would take records for a replica that was given up since.
        self.is_current |=
            (status.has_applied_current_term && status.has_reached_leader && self.is_listed(status))
                || status.is_read_only();
        let image = self.controller.image();
        // A read-only controller cannot raise the level, and its records must stay readable.
        let may_publish = self.is_current && (!self.is_unraised() || status.is_read_only());
        if may_publish && self.published_revision != Some(image.revision) {
            self.published_revision = Some(image.revision);
            turn.publish_image(Arc::clone(image));
        }
        if matches!(status.health, ReplicaHealth::Lost(_)) || status.is_installing {
            return; // no snapshot may be written now
        }
        if let Some(snapshot) = self.controller.take_snapshot_if_due(status.applied) {
            writes.replace_log_with(snapshot);
        }
    }
}

/// Refuses a peer's message if the controller cannot start from its install snapshot, or cannot decode a command.
fn check_payload(message: &Message) -> Result<(), String> {
    if let Some(offered) = &message.snapshot {
        check_image(offered).map_err(|error| format!("the install snapshot: {error}"))?;
    }
    for entry in &message.entries {
        if let Body::Command(bytes) = &entry.body {
            Command::decode(bytes).map_err(|error| format!("entry {}: {error}", entry.index))?;
        }
    }
    Ok(())
}

/// Checks that the controller can start from the image in an install snapshot.
fn check_image(offered: &InstallSnapshot) -> Result<(), RecoverError> {
    let Some(data) = offered.image.clone() else { return Ok(()) };
    let snapshot = Snapshot { index: offered.start.prev_index, data };
    Controller::recover(&snapshot, mq_controller::Options::default()).map(drop)
}

/// The bytes of a command; empty for entries of other kinds.
fn command_bytes(body: Option<&Body>) -> &Bytes {
    static NOTHING: Bytes = Bytes::new();
    match body {
        Some(Body::Command(bytes)) => bytes,
        _ => &NOTHING,
    }
}
