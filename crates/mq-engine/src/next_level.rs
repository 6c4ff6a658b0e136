//! What the next level adds in the build that tests upgrades (`--cfg mq_next_level`). It is never shipped.
//!
//! Once the cluster has that level, each broker greets the controller with a new message. The leader commits a new
//! command for it, and all brokers store the greetings in a snapshot of a new format. The older build can read none of
//! the three, so the test fails if one is used too early. For clients, the level adds the topic `next-level`.

use crate::turn::Turn;
use crate::{Effect, Engine, Event, Input, PeerMessage, Recipient};
use mq_controller::{ClusterCommand, Command};
use mq_model::image::Image;
use mq_types::{BrokerId, ShardId};

impl Engine {
    /// Greets until the image shows it.
    pub(crate) fn greet(&self, turn: &mut Turn) {
        let broker = self.options.broker;
        if self.image.has(mq_model::NEXT_LEVEL) && !self.image.greetings.contains(&broker) {
            turn.push_last(Effect::Send {
                to: Recipient::ControllerLeader,
                message: PeerMessage::Greeting(broker),
            });
        }
    }

    /// Logs that this broker's greeting has come back in the image.
    pub(crate) fn report_greeting(&self, old: &Image, turn: &mut Turn) {
        let has_own = |image: &Image| image.greetings.contains(&self.options.broker);
        if self.options.shard == ShardId(0) && has_own(&self.image) && !has_own(old) {
            turn.event(Event::NextLevelUsed);
        }
    }
}

/// The command for a greeting.
pub(crate) fn greeted(broker: BrokerId) -> Input {
    Input::Peer(PeerMessage::Command(Command::Cluster(ClusterCommand::Greeting(broker))))
}
