//! Applies the commands that concern brokers or the whole cluster. The rules of `apply` hold here too.
//!
//! A broker is removed in three steps, since a quorum may need its vote to get rid of it. First its partition replicas
//! are moved. When no partition lists it any more, it needs no more metadata, and its replica of quorum 0 is removed.
//! When that is done too, the image forgets the broker, and bans its data directory.

use super::{
    BrokerInfo, ClusterCommand, Drain, Image, PlannedMove, Rejection, ReplicaInfo, Reply, ReportedHealth,
};
use mq_types::{BrokerId, DirectoryId, Level, ReplicaId};
use std::sync::Arc;

impl Image {
    pub(super) fn change_cluster(
        &mut self,
        command: &ClusterCommand,
        at_ms: i64,
    ) -> Result<Reply, Rejection> {
        match command {
            ClusterCommand::Drain { broker, drain, moves } => {
                self.drain_broker(*broker, *drain)?;
                Ok(self.start_moves(moves))
            }
            ClusterCommand::Undrain { broker } => self.undrain_broker(*broker),
            ClusterCommand::Remove { broker, moves } => {
                self.begin_removal(*broker)?;
                self.advance_removals();
                Ok(self.start_moves(moves))
            }
            ClusterCommand::Move { moves, balanced } => {
                self.unbalanced.retain(|broker| !balanced.contains(broker));
                Ok(self.start_moves(moves))
            }
            ClusterCommand::CreateCoordinators { placement } => self.create_coordinators(placement),
            ClusterCommand::SwapVoter { voter, learner } => self.swap_voter(*voter, *learner),
            #[cfg(mq_next_level)]
            ClusterCommand::Greeting(broker) => Ok(self.add_greeting(*broker)),
            ClusterCommand::AllocateProducerIds { count } => Ok(self.allocate_producer_ids(*count)),
            ClusterCommand::RaiseLevel { level } => self.raise_level(*level),
            ClusterCommand::ChangeArchive(change) => self.change_archive(change, at_ms),
            ClusterCommand::ChangeQueues(change) => self.change_queues(change),
            ClusterCommand::ConfigureBroker(change) => self.configure_broker(change),
            ClusterCommand::RecoverPartition(command) => self.recover_partition(command),
            ClusterCommand::RecordCuts(cuts) => {
                self.record_cuts(cuts, self.revision.next());
                Ok(Reply::Done)
            }
            ClusterCommand::ChangeAccess(change) => {
                self.access = self.access.changed(change).map_err(Rejection::Access)?.into();
                if let crate::access::Change::DeleteUser(name) = change {
                    self.mark_acting_user_deleted(name);
                }
                Ok(Reply::Done)
            }
        }
    }

    /// No id is given out twice: the batches of one producer would be acknowledged as retries of the other's.
    fn allocate_producer_ids(&mut self, count: u32) -> Reply {
        let ids = self.next_producer_id..self.next_producer_id.saturating_add(count.into());
        self.next_producer_id = ids.end;
        Reply::ProducerIds(ids)
    }

    pub(super) fn create_cluster(
        &mut self,
        cluster_id: &str,
        first_replica: Option<(ReplicaId, DirectoryId)>,
        level: Level,
    ) -> Result<Reply, Rejection> {
        if cluster_id.is_empty() {
            return Err(Rejection::NoClusterId);
        }
        if !self.cluster_id.is_empty() {
            return Err(Rejection::ClusterExists { cluster_id: self.cluster_id.clone() });
        }
        cluster_id.clone_into(&mut self.cluster_id);
        self.level = level;
        let first_replica = first_replica.map(|(replica, directory)| ReplicaInfo {
            replica,
            accepted_directory: Some(directory),
            begins_empty: false,
            health: ReportedHealth::Sound,
        });
        self.controller_assignment.replicas.extend(first_replica);
        Ok(Reply::Done)
    }

    /// A broker that asks again keeps its replica, since the first reply may have been lost. A broker with another
    /// data directory gets a new replica: it no longer has what the old one acknowledged.
    pub(super) fn join_broker(
        &mut self,
        broker: BrokerId,
        info: &BrokerInfo,
        replaces: Option<ReplicaId>,
    ) -> Result<Reply, Rejection> {
        let here = Some(info.directory);
        let own = self.controller_assignment.on(broker).copied();
        self.check_admitted(broker, info)?;
        if own.is_some_and(|own| own.accepted_directory != here && replaces != Some(own.replica)) {
            return Err(Rejection::IdTaken { broker });
        }
        self.register_broker(broker, info)?;
        if own.is_some_and(|own| own.accepted_directory == here && own.health != ReportedHealth::Lost) {
            return Ok(Reply::Done);
        }
        let new =
            ReplicaInfo { accepted_directory: here, begins_empty: true, ..self.allocate_replica(broker) };
        match own {
            Some(own) => self.controller_assignment.replace(own.replica, new),
            None => self.controller_assignment.replicas.push(new),
        }
        Ok(Reply::Done)
    }

    /// A broker may register again with other addresses and another data directory. Partition replicas are not
    /// affected: each is bound to its directory when the controller accepts it.
    pub(super) fn register_broker(
        &mut self,
        broker: BrokerId,
        info: &BrokerInfo,
    ) -> Result<Reply, Rejection> {
        self.check_admitted(broker, info)?;
        if self.brokers.insert(broker, info.clone()).is_none() && self.partitions().next().is_some() {
            self.unbalanced.insert(broker);
        }
        Ok(Reply::Done)
    }

    fn check_admitted(&self, broker: BrokerId, info: &BrokerInfo) -> Result<(), Rejection> {
        if broker.0 == 0 {
            return Err(Rejection::BrokerIdZero);
        }
        if self.is_removed(info.directory) {
            return Err(Rejection::DirectoryRemoved { directory: info.directory });
        }
        // A new broker with the id of a leaving one has to wait, or it would be removed in its place.
        let is_successor =
            self.leaving.contains(&broker) && self.brokers[&broker].directory != info.directory;
        if is_successor || self.is_leaving_quorum_0(broker) {
            return Err(Rejection::BrokerLeaving { broker });
        }
        check_level(broker, info, self.level)
    }

    pub(super) fn check_registered(&self, broker: BrokerId) -> Result<(), Rejection> {
        self.brokers.contains_key(&broker).then_some(()).ok_or(Rejection::UnknownBroker { broker })
    }

    /// A drain of the leaders, as before each restart, does not cancel a drain of all replicas.
    pub(super) fn drain_broker(&mut self, broker: BrokerId, drain: Drain) -> Result<(), Rejection> {
        self.check_registered(broker)?;
        let present = self.drained.entry(broker).or_insert(drain);
        *present = drain.max(*present);
        Ok(())
    }

    /// Also cancels a removal that has not reached quorum 0 yet.
    fn undrain_broker(&mut self, broker: BrokerId) -> Result<Reply, Rejection> {
        self.check_registered(broker)?;
        if self.is_leaving_quorum_0(broker) {
            return Err(Rejection::BrokerLeaving { broker });
        }
        self.leaving.remove(&broker);
        self.drained.remove(&broker);
        Ok(Reply::Done)
    }

    fn is_leaving_quorum_0(&self, broker: BrokerId) -> bool {
        self.leaving.contains(&broker) && self.controller_assignment.on(broker).is_none()
    }

    pub(super) fn begin_removal(&mut self, broker: BrokerId) -> Result<(), Rejection> {
        self.check_registered(broker)?;
        if self.brokers.keys().all(|other| *other == broker || self.leaving.contains(other)) {
            return Err(Rejection::LastBroker { broker });
        }
        self.leaving.insert(broker);
        self.drained.insert(broker, Drain::Replicas);
        Ok(())
    }

    /// Takes the next steps for the brokers that are leaving. To be called whenever assignments have lost replicas.
    pub(super) fn advance_removals(&mut self) {
        for broker in self.leaving.clone() {
            let is_needed = self.partitions().any(|(_, partition)| partition.assignment.involves(broker));
            if is_needed && !mq_types::planted!("broker_removed_too_early") {
                continue;
            }
            let controller = &mut self.controller_assignment;
            if controller.on(broker).is_some() {
                let others = controller.replicas.iter().filter(|info| info.replica.broker() != broker);
                controller.reassign(others.copied().collect());
            }
            if !controller.involves(broker) {
                self.forget_broker(broker);
            }
        }
    }

    /// `next_allocation` stays: a new broker with this id must not get the ids of old replicas.
    fn forget_broker(&mut self, broker: BrokerId) {
        self.removed_directories.extend(self.brokers.remove(&broker).map(|info| info.directory));
        self.leaving.remove(&broker);
        self.drained.remove(&broker);
        self.unbalanced.remove(&broker);
        Arc::make_mut(&mut self.broker_configs).remove(&Some(broker));
        self.replicas_to_delete.retain(|_, replicas| {
            replicas.retain(|replica| replica.broker() != broker);
            !replicas.is_empty()
        });
    }

    /// Leaves out the moves that are not possible now, or whose partition has moved since the plan. `upkeep` plans
    /// again what is still needed.
    fn start_moves(&mut self, moves: &[PlannedMove]) -> Reply {
        let start = |PlannedMove { topic_id, partition, from, to }: &PlannedMove| {
            let found = self.replicated_topic(*topic_id)?.partitions.get(*partition as usize)?;
            if found.assignment.brokers() != *from {
                return None;
            }
            self.start_move(*topic_id, *partition, to).ok()
        };
        Reply::Moves(moves.iter().filter_map(start).collect())
    }

    /// The first replicas of quorum 0 vote. The same command applied again changes nothing.
    fn swap_voter(&mut self, voter: BrokerId, learner: BrokerId) -> Result<Reply, Rejection> {
        let mut replicas = self.controller_assignment.replicas.clone();
        let position = |broker| {
            let at = replicas.iter().position(|info| info.replica.broker() == broker);
            at.ok_or(Rejection::UnknownBroker { broker })
        };
        let (voter_at, learner_at) = (position(voter)?, position(learner)?);
        if voter_at < learner_at {
            replicas.swap(voter_at, learner_at);
            self.controller_assignment.reassign(replicas);
        }
        Ok(Reply::Done)
    }

    fn raise_level(&mut self, level: Level) -> Result<Reply, Rejection> {
        if level < self.level {
            return Err(Rejection::LevelLowered { present: self.level, level });
        }
        for (broker, info) in &self.brokers {
            check_level(*broker, info, level)?;
        }
        self.level = level;
        Ok(Reply::Level(level))
    }
}

fn check_level(broker: BrokerId, info: &BrokerInfo, level: Level) -> Result<(), Rejection> {
    let levels = info.levels;
    levels.contains(level).then_some(()).ok_or(Rejection::LevelUnsupported { broker, levels, level })
}
