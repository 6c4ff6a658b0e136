//! A cluster below [`Level::OLDEST_SERVED`] raises itself to that level before it does anything else.
//!
//! Until then only quorum 0 runs, and publishes no image. The raise uses only commands that all versions apply alike.
//! Afterwards the brokers refuse a peer whose version lacks the level.

use crate::Engine;
use crate::replica::Replica;
use crate::turn::Turn;
use mq_controller::{ClusterCommand, Command};
use mq_model::image::{BrokerInfo, Image};
use mq_types::persist::RecoveredReplica;
use mq_types::{Level, QuorumId};
use std::sync::Arc;

const RAISE: Command = Command::Cluster(ClusterCommand::RaiseLevel { level: Level::OLDEST_SERVED });

/// The recovered replicas that wait for the first image, because the cluster may still have an older level.
pub(crate) struct HeldReplicas {
    pub(crate) coordinators: Vec<Replica>,
    pub(crate) partitions: Vec<RecoveredReplica>,
}

impl Engine {
    /// Registers the levels of this broker, and asks for the raise once all brokers have registered the level.
    pub(crate) fn raise_if_supported(&mut self, turn: &mut Turn) {
        let Some(image) = self.unraised_image() else { return };
        // A broker that is being removed cannot register, so its removal has to finish.
        self.set_controller_members(&image);

        let broker = self.options.broker;
        let info = self.info_for_any_level();
        if image.brokers.get(&broker).is_none_or(|registered| registered.levels != info.levels) {
            turn.command(Command::RegisterBroker { broker, info });
        } else if !image.brokers.values().any(is_older) {
            turn.command(RAISE);
        }
    }

    /// Raises the level although brokers have last registered an older version, none of which runs. The command requires
    /// the level of all brokers, so they are registered with it first. Only the leader may speak for other brokers, and
    /// any other replica drops these commands.
    pub(crate) fn raise_without_older_brokers(&mut self) {
        let Some(image) = self.unraised_image() else { return };
        let Some(controller) = self.controller() else { return };
        for (broker, info) in image.brokers.iter().filter(|(_, info)| is_older(info)) {
            let mut info = info.clone();
            info.levels.newest = Level::OLDEST_SERVED;
            controller.queue_command(Command::RegisterBroker { broker: *broker, info });
        }
        controller.queue_command(RAISE);
    }

    /// Starts the held replicas. Like those of any other start, they begin without an image.
    pub(crate) fn start_held_replicas(&mut self, turn: &mut Turn) {
        let Some(held) = self.held.take() else { return };
        let published = std::mem::replace(&mut turn.image, Arc::clone(&self.image));
        for mut replica in held.coordinators {
            replica.start();
            self.touched.insert(replica.quorum());
            self.replicas.insert(replica);
        }
        self.start_partitions(held.partitions, turn);
        turn.image = published;
    }

    fn unraised_image(&mut self) -> Option<Arc<Image>> {
        self.replicas.whole_mut(QuorumId::CONTROLLER)?.machine_mut().controller_mut()?.unraised_image()
    }
}

fn is_older(info: &BrokerInfo) -> bool {
    info.levels.newest < Level::OLDEST_SERVED
}
