//! Creates and deletes the replicas of this shard, as the metadata demands.
//!
//! A replica that the image lists on this broker is created. If the image says that the replica was accepted before,
//! its directory has been wiped, and the replica is lost. A replica that may hold records is deleted only if the image
//! orders it, or if it is lost and the image lists its successor on this broker; never because the image does not
//! mention it.

use crate::controller_driver::ControllerDriver;
use crate::coordinator_driver::empty_snapshot;
use crate::machine::Machine;
use crate::partition::{Partition, ProducerTable, TopicState};
use crate::replica::{DesiredMembers, Replica};
use crate::turn::Turn;
use crate::{Effect, Engine, Event};
use mq_controller::{Command, Controller};
use mq_model::config::{QueueConfig, TopicConfig};
use mq_model::image::{
    BrokerInfo, Companion, Image, PartitionInfo, QueueInfo, ReplicaInfo, ReportedHealth, Topic,
};
use mq_queues::{QueueOfTopic, QueueState};
use mq_types::persist::{LostReason, Membership, NewReplica, Snapshot, TrimPoint};
use mq_types::{QuorumId, ReplicaId, ShardId};
use std::borrow::Cow;
use std::sync::Arc;

impl Engine {
    /// Creates the cluster: quorum 0, with this broker's replica as its only member. Does nothing unless the options
    /// ask for a new cluster, or if this broker has a replica of quorum 0 already.
    pub(crate) fn create_cluster(&mut self, turn: &Turn) {
        let creates_cluster = self.options.shard == ShardId(0) && self.options.new_cluster_id.is_some();
        if !creates_cluster || self.replicas.id(QuorumId::CONTROLLER).is_some() {
            return;
        }
        let snapshot = Controller::new_cluster_snapshot();
        let controller = Controller::recover(&snapshot, turn.options.controller)
            .expect("the first snapshot is that of an empty image");
        let replica = ReplicaId::new(self.options.broker, Image::CREATOR_ALLOCATION);
        let create = NewReplica {
            start: TrimPoint::INITIAL,
            membership: first_membership(vec![replica]),
            accepted: true,
            snapshot: Some(snapshot),
        };
        let machine = Machine::Controller(Box::new(ControllerDriver::new(controller)));
        self.create_replica(QuorumId::CONTROLLER, replica, create, machine);
    }

    /// The controller has let this broker join the cluster, and assigned it this replica of quorum 0. The replica
    /// begins empty, and its leader sends it a snapshot. The replica is accepted from the beginning: the controller
    /// has committed already that it belongs to this data directory.
    ///
    /// A reply to an earlier run of this broker is ignored: that run may have used and deleted the replica, whose id
    /// must not be used again.
    pub(crate) fn joined(&mut self, replica: ReplicaId, seed: u64, turn: &mut Turn) {
        let is_new = self.newest_controller_replica.is_none_or(|newest| replica > newest);
        if replica.broker() != self.options.broker || seed != self.options.seed || !is_new {
            return;
        }
        if let Some(here) = self.touch(QuorumId::CONTROLLER) {
            if here.is_lost() {
                here.delete(turn); // once the lost replica is deleted, the broker asks to join again
            }
            return;
        }
        self.newest_controller_replica = Some(replica);
        let snapshot = Controller::joining_snapshot();
        let membership = Membership::default();
        let create =
            NewReplica { start: TrimPoint::ZERO, membership, accepted: true, snapshot: Some(snapshot) };
        let machine = Machine::Controller(Box::new(ControllerDriver::empty(turn.options.controller)));
        self.create_replica(QuorumId::CONTROLLER, replica, create, machine);
    }

    /// Asks to join in the place of another data directory. Only news is answered at once: a broker that is refused for
    /// another reason too would ask without a pause.
    pub(crate) fn id_taken(&mut self, replica: ReplicaId, turn: &mut Turn) {
        if Some(replica) > self.predecessor {
            self.predecessor = Some(replica);
            self.ask_to_join(turn);
        }
    }

    /// Creates, accepts and deletes replicas of this shard, as a new image demands.
    pub(crate) fn adopt_image(&mut self, image: &Arc<Image>, turn: &mut Turn) {
        self.start_held_replicas(turn);
        let old = std::mem::replace(&mut self.image, Arc::clone(image));
        let was_known = std::mem::replace(&mut self.is_image_known, true);
        if let Some(topic) =
            image.coordinators_topic.as_ref().filter(|_| image.coordinators_topic != old.coordinators_topic)
        {
            self.topic_changed(topic, turn);
        }
        for id in image.topics.changed_since(&old.topics) {
            match image.topics.get(&id) {
                Some(topic) => self.topic_changed(topic, turn),
                None => self.topic_purged(&old.topics[&id]),
            }
        }
        self.set_controller_members(image);
        // Only new orders to delete need handling. For earlier ones, `repeat_commands` reports again that the replica
        // is deleted.
        for (quorum, replicas) in &image.replicas_to_delete {
            if !was_known || old.replicas_to_delete.get(quorum) != Some(replicas) {
                if self.is_asleep(*quorum) {
                    self.schedule.to_delete.insert(*quorum);
                } else {
                    self.delete_if_ordered(*quorum, turn);
                }
                self.report_deleted_replicas(*quorum, turn);
            }
        }
        #[cfg(mq_next_level)]
        self.report_greeting(&old, turn);
        self.delete_orphans(turn);
        if !was_known {
            self.report_broker(turn);
        }
    }

    /// Tells this shard's replica of quorum 0, if it has one, which members the image lists.
    pub(crate) fn set_controller_members(&mut self, image: &Image) {
        if let Some(replica) = self.touch(QuorumId::CONTROLLER) {
            replica.set_desired_members(DesiredMembers {
                assignment: image.controller_assignment.clone(),
                voters: image.controller_voters(),
            });
        }
    }

    fn topic_purged(&mut self, topic: &Topic) {
        for &PartitionInfo { quorum, .. } in &topic.partitions {
            self.replicas.clear_topic(quorum);
            if self.is_asleep(quorum) {
                self.schedule.to_delete.insert(quorum);
            } else {
                self.touch(quorum);
            }
        }
    }

    /// Deletes the next few sleeping replicas. Unpacking thousands in one turn would stall all other partitions of the shard.
    pub(crate) fn delete_some_replicas(&mut self, turn: &mut Turn) {
        for _ in 0..self.options.sleep.deletions_at_once_max {
            let Some(quorum) = self.schedule.to_delete.pop_first() else { return };
            self.touch(quorum);
            self.delete_if_ordered(quorum, turn);
        }
    }

    fn topic_state(&self, topic: &Topic) -> TopicState {
        let config = TopicConfig::of(topic).with_default_retention(self.options.retention_ms_default);
        let queue = |(name, info): (&String, &QueueInfo)| QueueOfTopic {
            id: info.id,
            name: name.clone(),
            config: self.image.queue_config(topic, name),
            filter: info
                .configs
                .get(QueueConfig::FILTER)
                .and_then(|text| text.parse().ok())
                .map(std::sync::Arc::new),
            raised_ttl_ms: info.raised_ttl_ms,
            filter_hash: info.filter_hash(),
            commits_when_due: Companion::named(&topic.name) == Some(Companion::Scheduled),
            delivers_check_backs: Companion::named(&topic.name) == Some(Companion::Halves),
            later_quorums_from: QuorumId(info.later_quorums_from),
            start_offsets: info.start_offsets.clone(),
        };
        let is_maintained = self.image.is_maintained(topic);
        TopicState {
            name: topic.name.clone(),
            in_trash: topic.deleted_at_ms.is_some(),
            config,
            id: topic.id,
            queues: topic.queues.iter().map(queue).collect(),
            revision: self.image.revision,
            is_closed: topic.is_closed(),
            is_maintained,
            is_archived: (!topic.is_closed() || is_maintained)
                && (config.tiering.is_some() || !self.image.is_exclusive(topic)),
            stored_below: mq_types::Offset(0),
            restored_end: mq_types::Offset(0),
            keeps_all_until_ms: topic.keeps_all_until_ms(),
            segment_bytes: config.segment_bytes.unwrap_or(self.options.segment_bytes_default),
        }
    }

    fn topic_changed(&mut self, topic: &Arc<Topic>, turn: &mut Turn) {
        let state = Arc::new(self.topic_state(topic));
        for partition in &topic.partitions {
            if !self.is_of_this_shard(partition.quorum) {
                continue;
            }
            // Each replica of a new partition is accepted by a change of its topic, which must not run all the others.
            let state = state_of_partition(&state, topic, partition);
            if self.replicas.renew_metadata(topic, partition, &state) {
                continue;
            }

            let was_packed = self.is_packed(partition.quorum);
            if let Some(own) = partition.assignment.on(self.options.broker) {
                self.ensure_replica(partition, own, turn);
            }
            self.partition_changed(partition, state, turn);
            if was_packed {
                self.run_and_rest(partition.quorum, turn);
            }
        }
    }

    fn partition_changed(&mut self, partition: &PartitionInfo, state: Arc<TopicState>, turn: &mut Turn) {
        let directory = self.options.directory;
        let Some(replica) = self.touch(partition.quorum) else { return };
        replica.set_desired_members(DesiredMembers::all_voting(&partition.assignment));
        // The order to delete is not enough: another data directory of this broker may have answered it.
        if partition.assignment.has_given_up(replica.id()) {
            return replica.delete(turn);
        }
        // The controller may have accepted a replica before it decided to remove it. The replica must still
        // learn of that: the quorum may need its vote to elect the leader that removes it.
        match partition.assignment.accepted_directory(replica.id()) {
            None => {}
            Some(accepted_directory) if accepted_directory == directory => replica.accepted(),
            Some(_) => replica.mark_lost(LostReason::AcceptedElsewhere),
        }
        let status = replica.status();
        let (machine, writes) = replica.machine_and_writes();
        if let Some(partition) = machine.partition_mut() {
            partition.set_topic(state, writes);
            partition.check_timers(&status, turn);
        }
    }

    /// Creates the replica that the image lists on this broker, unless this shard has a replica of the quorum already.
    fn ensure_replica(&mut self, partition: &PartitionInfo, own: &ReplicaInfo, turn: &mut Turn) {
        let quorum = partition.quorum;
        let Some(here) = self.touch(quorum) else {
            let TrimPoint { log_start, base_offset, .. } = TrimPoint::INITIAL;
            let machine = match quorum.is_coordinator() {
                true => Machine::new_coordinator(),
                false => Machine::Partition(Box::new(Partition::new(log_start, base_offset))),
            };
            let (start, membership) = start_and_membership(partition, own);
            let snapshot = quorum.is_coordinator().then(|| empty_snapshot(start.prev_index));
            match own.accepted_directory {
                None => {
                    let create = NewReplica { start, membership, accepted: false, snapshot };
                    self.create_replica(quorum, own.replica, create, machine);
                }
                Some(_) => {
                    let (replica, reason) = (own.replica, LostReason::AcceptedElsewhere);
                    turn.event(Event::Lost { quorum, replica, reason });
                    self.replicas.insert(Replica::missing(quorum, replica, &self.options, machine));
                    self.touched.insert(quorum);
                }
            }
            return;
        };
        // An older replica of the quorum must be deleted before the new one can be created. If the older one is lost,
        // it is deleted at once, since the quorum cannot use it. Otherwise the image orders the deletion once the
        // quorum works without it. A sole voter always waits for that order: no other replica need have its records.
        let is_useless = here.is_lost() && !here.status().is_sole_voter;
        if here.id() != own.replica && is_useless && partition.assignment.is_being_removed(here.id()) {
            here.delete(turn);
        }
    }

    fn create_replica(&mut self, quorum: QuorumId, replica: ReplicaId, create: NewReplica, machine: Machine) {
        self.replicas.insert(Replica::create(quorum, replica, &self.options, create, machine));
        self.touched.insert(quorum);
    }

    /// Deletes orphans: replicas that have never voted or acknowledged anything here, and that the metadata no longer
    /// lists. The image will never order their deletion. The allocation number shows that the metadata is newer than
    /// the replica's id; older metadata may not list the replica yet.
    fn delete_orphans(&mut self, turn: &mut Turn) {
        let image = Arc::clone(&self.image);
        let next = image.next_allocation.get(&self.options.broker).copied().unwrap_or_default();
        let may_delete = |here: &&Replica| here.has_no_promises() && here.id().allocation() < next;
        let is_orphan = |here: &&Replica| may_delete(here) && !image.mentions(here.quorum(), here.id());
        // A replica without promises does not sleep.
        let awake =
            self.schedule.ticked.union(&self.touched).filter_map(|quorum| self.replicas.whole(*quorum));
        let orphans: Vec<QuorumId> = awake.filter(is_orphan).map(Replica::quorum).collect();
        for quorum in orphans {
            self.touch(quorum).expect("it was found just now").delete(turn);
        }
    }

    /// Deletes this shard's replica of the quorum if the image orders it.
    pub(crate) fn delete_if_ordered(&mut self, quorum: QuorumId, turn: &mut Turn) {
        let image = Arc::clone(&self.image);
        let Some(to_delete) = image.replicas_to_delete.get(&quorum) else { return };
        if let Some(replica) = self.touch(quorum).filter(|replica| to_delete.contains(&replica.id())) {
            replica.delete(turn);
        }
    }

    /// Forgets a replica whose deletion is durable, reports the deletion, and creates the successor that the image may
    /// list.
    pub(crate) fn forget(&mut self, quorum: QuorumId, turn: &mut Turn) {
        let mut deleted = self.replicas.remove(quorum).expect("only a replica of this shard is forgotten");
        self.schedule.forget(quorum);
        self.state_counts.forget(quorum);
        self.producer_expiry.forget(quorum);
        let replica = deleted.id();
        deleted.machine_mut().abandon(quorum, turn); // requests that came while the deletion was being written
        if quorum == QuorumId::CONTROLLER {
            self.ask_to_join(turn);
        }
        turn.push_last(Effect::ReplicaDeleted { quorum });
        turn.command(Command::ReplicaDeleted { quorum, replica });
        turn.event(Event::ReplicaDeleted { quorum, replica });
        let image = Arc::clone(&self.image);
        if let Some((topic, _)) = image.partition(quorum) {
            self.topic_changed(topic, turn);
        }
    }

    /// Sends all commands to the controller again whose effect the image does not show yet: the earlier ones may have
    /// got lost.
    pub(crate) fn repeat_commands(&mut self, turn: &mut Turn) {
        for replica in self.schedule.ticked.iter().filter_map(|quorum| self.replicas.whole(*quorum)) {
            replica.report_members(turn);
            let accept = replica.accept_command(self.options.directory);
            for command in accept.into_iter().chain(self.health_command(replica)) {
                turn.command(command);
            }
        }
        self.ask_to_join(turn);
        if self.is_image_known {
            for quorum in self.image.replicas_to_delete.keys() {
                self.report_deleted_replicas(*quorum, turn);
            }
            self.report_broker(turn);
        }
    }

    /// The command that reports a replica as damaged, lost or healed; `None`: the image shows that already.
    fn health_command(&self, replica: &Replica) -> Option<Command> {
        let (quorum, id, health) = (replica.quorum(), replica.id(), replica.reported_health());
        if health == ReportedHealth::Sound {
            return replica.healed_command(&self.image);
        }
        let known = match self.image.assignment(quorum)?.get(id) {
            Some(info) => info.health,
            // A replica of quorum 0 may be lost before this broker's image lists it.
            None if quorum == QuorumId::CONTROLLER => ReportedHealth::Sound,
            None => return None,
        };
        (health > known).then_some(Command::ReplicaHealthChanged { quorum, replica: id, health })
    }

    /// Asks to join the cluster if this broker has no working replica of quorum 0. Without one it gets no metadata.
    pub(crate) fn ask_to_join(&self, turn: &mut Turn) {
        let controller_replica = self.replicas.whole(QuorumId::CONTROLLER);
        let is_stranded =
            controller_replica.is_none_or(|replica| replica.is_lost() && !replica.status().is_sole_voter);
        if self.options.shard == ShardId(0) && is_stranded {
            let (broker, seed) = (self.options.broker, self.options.seed);
            let info = self.info_for_any_level();
            turn.command(Command::JoinBroker { broker, info, seed, replaces: self.predecessor });
        }
    }

    /// What this broker registers while older brokers may apply the command. They would drop the other endpoints.
    pub(crate) fn info_for_any_level(&self) -> BrokerInfo {
        BrokerInfo { remoting_endpoints: Vec::new(), ..self.options.info.clone() }
    }

    /// Reports the replicas as deleted that the image orders this broker to delete, and that this shard does not have
    /// or no longer has.
    fn report_deleted_replicas(&self, quorum: QuorumId, turn: &mut Turn) {
        let to_delete = self.image.replicas_to_delete.get(&quorum).filter(|_| self.is_of_this_shard(quorum));
        let own = to_delete.into_iter().flatten().filter(|id| id.broker() == self.options.broker);
        let is_here = |id: &ReplicaId| self.replicas.id(quorum) == Some(*id);
        for &replica in own.filter(|replica| !is_here(replica)) {
            turn.command(Command::ReplicaDeleted { quorum, replica });
        }
    }

    /// Reports the id of a new cluster, this broker's address and a full disk, if the image does not show them yet.
    fn report_broker(&self, turn: &mut Turn) {
        if self.options.shard != ShardId(0) {
            return;
        }
        if let Some(cluster_id) =
            self.options.new_cluster_id.clone().filter(|_| self.image.cluster_id.is_empty())
        {
            let own = self.replicas.id(QuorumId::CONTROLLER);
            let first_replica = own.map(|replica| (replica, self.options.directory));
            turn.command(Command::CreateCluster {
                cluster_id,
                first_replica,
                level: self.options.new_cluster_level,
            });
        }
        #[cfg(mq_next_level)]
        self.greet(turn);
        // A single broker has nobody to tell of its full disk, and the command would need room.
        let disk_full = turn.admission.disk_full && self.image.brokers.len() > 1;
        let broker = self.options.broker;
        let info = BrokerInfo { disk_full, ..self.options.info.clone() };
        if self.image.brokers.get(&broker) != Some(&info) {
            turn.command(Command::RegisterBroker { broker, info });
        }
    }

    fn is_of_this_shard(&self, quorum: QuorumId) -> bool {
        self.options.shard_of(quorum) == self.options.shard
    }

    /// The producer table of this shard's replica of a partition.
    pub fn producer_table(&self, quorum: QuorumId) -> Option<Cow<'_, ProducerTable>> {
        self.replicas.producer_table(quorum)
    }

    /// The queues of this shard's replica of a partition.
    pub fn queue_state(&self, quorum: QuorumId) -> Option<Cow<'_, QueueState>> {
        self.replicas.queue_state(quorum)
    }

    /// The committed state of this shard's replica of a coordinator.
    pub fn coordinator_state(&self, quorum: QuorumId) -> Option<Snapshot> {
        self.replicas.whole(quorum).filter(|_| quorum.is_coordinator())?.applied_state()
    }

    /// Whether this shard's replica of a quorum looks for a complete state, or has no state at all.
    pub fn lacks_state(&self, quorum: QuorumId) -> bool {
        self.replicas.whole(quorum).is_some_and(Replica::lacks_state)
    }

    /// Whether this shard's replica of a quorum neither serves its state nor passes it on, because that is incomplete.
    pub fn withholds_state(&self, quorum: QuorumId) -> bool {
        self.replicas.whole(quorum).is_some_and(Replica::withholds_state)
    }
}

/// The topic's state as one partition needs it. All partitions share one, unless the topic was restored.
fn state_of_partition(shared: &Arc<TopicState>, topic: &Topic, partition: &PartitionInfo) -> Arc<TopicState> {
    let stored_below = topic.stored_below(partition.id.0);
    let restored_end = topic.restored_end(partition.id.0);
    match (stored_below, restored_end) == (shared.stored_below, shared.restored_end) {
        true => Arc::clone(shared),
        false => Arc::new(TopicState { stored_below, restored_end, ..TopicState::clone(shared) }),
    }
}

/// Where a new replica's log begins, and the members that it starts with. A replica that is added to an existing quorum
/// starts without members: it has to get them from the leader's install snapshot before it can take part in an
/// election.
fn start_and_membership(partition: &PartitionInfo, own: &ReplicaInfo) -> (TrimPoint, Membership) {
    if own.begins_empty && !mq_types::planted!("added_replica_begins_as_voter") {
        return (TrimPoint::ZERO, Membership::default());
    }
    let assignment = &partition.assignment;
    let prev_term = assignment.recovery_term(own.replica).unwrap_or(assignment.initial_term());
    (TrimPoint { prev_term, ..TrimPoint::INITIAL }, first_membership(partition.replica_ids()))
}

/// The members that a quorum is created with: all of them vote.
fn first_membership(voters: Vec<ReplicaId>) -> Membership {
    Membership { conf_index: TrimPoint::INITIAL.prev_index, voters, ..Membership::default() }
}
