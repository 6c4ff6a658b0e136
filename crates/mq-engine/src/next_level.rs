//! What the next level adds in the build that tests upgrades (`--cfg mq_next_level`). It is never shipped.
//!
//! Once the cluster has that level, each broker greets the controller with a new message. The leader commits a new
//! command for it, and all brokers store the greetings in a snapshot of a new format. The older build can read none of
//! the three, so the test fails if one is used too early. For clients, the level adds the topic `next-level`.

use crate::api::Error;
use crate::controller::{ClusterCommand, Command, Feature, Image, Reply};
use crate::turn::Turn;
use crate::{Effect, Engine, Event, Input, PeerMessage, Recipient};
use mq_types::{BrokerId, Levels, ShardId};

const NEXT_LEVEL: Feature = Feature { name: "the topic \"next-level\"", level: Levels::SUPPORTED.newest };

impl Image {
    pub(crate) fn has_next_level(&self) -> bool {
        self.has(NEXT_LEVEL)
    }

    pub(crate) fn check_next_level_topic(&self, name: &str) -> Result<(), Error> {
        if name == "next-level" { self.require(NEXT_LEVEL) } else { Ok(()) }
    }

    pub(crate) fn add_greeting(&mut self, broker: BrokerId) -> Reply {
        assert!(self.has_next_level(), "broker {broker} has greeted at level {}", self.level);
        self.greetings.insert(broker);
        Reply::Done
    }
}

impl Engine {
    /// Greets until the image shows it.
    pub(crate) fn greet(&self, turn: &mut Turn) {
        let broker = self.options.broker;
        if self.image.has_next_level() && !self.image.greetings.contains(&broker) {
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
