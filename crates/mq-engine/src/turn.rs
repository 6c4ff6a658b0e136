//! The context of one turn of the engine: time, options and metadata to read, and the effects to add to.
//!
//! Effects are collected by kind and put in order at the end: writes, log reads and Raft messages first, then the image
//! and the views, then replies, and last commands to the controller and events. A client that has its reply must be
//! able to read the records that were acknowledged.

use crate::log_reads::WantedRead;
use crate::options::Options;
use crate::pressure::Pressures;
use crate::{Effect, Event, PartitionView, PeerMessage, Recipient};
use mq_controller::Command;
use mq_model::Now;
use mq_model::api::{self, NO_LEADER_RETRY_MS, RequestId};
use mq_model::image::Image;
use mq_model::pressure::{Pressure, StateKind};
use mq_types::{BrokerId, Message, QuorumId, ReplicaId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How soon a client should try again after a refusal by a stopping broker, in ms: by then another broker leads.
pub(crate) const STOPPING_RETRY_MS: u32 = 1_000;

/// The conditions of a broker that concern all its partitions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Admission {
    /// Whether the broker is stopping.
    pub(crate) stopping: bool,
    /// Whether free disk space is below the reserve.
    pub(crate) disk_full: bool,
    /// Whether this broker's store has the cluster's archive.
    pub(crate) sees_archive: bool,
}

/// One turn of the engine.
pub(crate) struct Turn {
    /// The time.
    pub(crate) now: Now,
    /// The same without this shard's pauses, for the timers of queues and their alarms.
    pub(crate) running: Now,
    /// If the wall clock was set back by more than a day: what it would show now if it had not been
    /// ([`crate::ClockNote::expected_ms`]).
    pub(crate) expected_wall_ms: Option<i64>,
    /// The time by which records of queues expire; `None` while the wall clock is not believed.
    pub(crate) believed_wall_ms: Option<i64>,
    /// The latest plausible append time, in ms since the Unix epoch.
    pub(crate) plausible_time_ms_max: i64,
    /// How the engine is set up.
    pub(crate) options: Arc<Options>,
    /// The cluster's metadata; empty until any has arrived.
    pub(crate) image: Arc<Image>,
    /// Reasons for refusing records.
    pub(crate) admission: Admission,
    /// The brokers that are short of memory.
    pub(crate) pressures: Pressures,
    /// Log reads for followers. They become effects when there is room for their entries.
    pub(crate) wanted_reads: Vec<WantedRead>,
    /// Whether a replica has run before the end of the turn, and so may run again.
    pub(crate) may_publish_twice: bool,
    effects: Vec<Effect>,
    images: Vec<Effect>,
    published: Vec<Effect>,
    replies: Vec<Effect>,
    last_effects: Vec<Effect>,
}

impl Turn {
    /// A turn without effects.
    pub(crate) fn new(now: Now, options: Arc<Options>, image: Arc<Image>, admission: Admission) -> Turn {
        let (effects, images, published) = (Vec::new(), Vec::new(), Vec::new());
        let (replies, last_effects) = (Vec::new(), Vec::new());
        let (expected_wall_ms, plausible_time_ms_max) = (None, i64::MAX);
        Turn {
            now,
            running: now,
            expected_wall_ms,
            believed_wall_ms: None,
            plausible_time_ms_max,
            options,
            image,
            admission,
            pressures: Pressures::default(),
            wanted_reads: Vec::new(),
            may_publish_twice: false,
            effects,
            images,
            published,
            replies,
            last_effects,
        }
    }

    /// Adds a write, a log read or a message. They are carried out in the order in which they were added.
    pub(crate) fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Sends Raft messages that need not wait for a write.
    pub(crate) fn send(&mut self, messages: Vec<Message>) {
        let send = |message: Message| Effect::Send {
            to: Recipient::Broker(message.to.broker()),
            message: PeerMessage::Raft(message),
        };
        self.effects.extend(messages.into_iter().map(send));
    }

    /// Sends a command to the controller.
    pub(crate) fn command(&mut self, command: Command) {
        let message = PeerMessage::Command(command);
        self.last_effects.push(Effect::Send { to: Recipient::ControllerLeader, message });
    }

    /// Publishes new metadata to the other shards and to the broker's request routing.
    pub(crate) fn publish_image(&mut self, image: Arc<Image>) {
        self.image = Arc::clone(&image);
        self.images.push(Effect::Image(image));
    }

    /// Publishes the view of a replica.
    pub(crate) fn publish(&mut self, quorum: QuorumId, view: PartitionView) {
        self.published.push(Effect::Publish { quorum, view });
    }

    /// Replies to a request.
    pub(crate) fn reply(&mut self, id: RequestId, outcome: api::Outcome) {
        self.replies.push(Effect::Reply { id, outcome });
    }

    /// Adds an effect to carry out after all others.
    pub(crate) fn push_last(&mut self, effect: Effect) {
        self.last_effects.push(effect);
    }

    /// Adds a line for the broker's log.
    pub(crate) fn event(&mut self, event: Event) {
        self.last_effects.push(Effect::Event(event));
    }

    /// The refusal of a request that only the leader can answer: names the leader, if it is known.
    pub(crate) fn not_leader(&self, leadership: mq_raft::Leadership) -> api::Error {
        match leadership.leader.map(ReplicaId::broker) {
            Some(leader) if leader != self.options.broker => {
                let info = self.image.brokers.get(&leader);
                let endpoint = info.map(|info| info.grpc_endpoint.clone()).unwrap_or_default();
                api::Error::NotLeader { leader, endpoint, term: leadership.term }
            }
            _ => api::Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS },
        }
    }

    /// A broker with a replica of this quorum that has any of this pressure.
    pub(crate) fn pressed_member(&self, quorum: QuorumId, wanted: Pressure) -> Option<BrokerId> {
        let is_member = |broker: &BrokerId| {
            self.image.assignment(quorum).is_some_and(|assignment| assignment.on(*broker).is_some())
        };
        self.pressures.brokers_with(wanted).find(is_member)
    }

    /// Checks that all brokers of this quorum have memory for more of this state.
    pub(crate) fn check_may_grow(&self, quorum: QuorumId, kind: StateKind) -> Result<(), api::Error> {
        match self.pressed_member(quorum, Pressure::full(kind)) {
            Some(broker) => Err(api::Error::MemoryFull { broker, full: Some(kind) }),
            None => Ok(()),
        }
    }

    /// Checks that no broker of this quorum has raised its memory alarm.
    pub(crate) fn check_no_alarm(&self, quorum: QuorumId) -> Result<(), api::Error> {
        match self.pressed_member(quorum, Pressure::ALARM) {
            Some(broker) => Err(api::Error::MemoryFull { broker, full: None }),
            None => Ok(()),
        }
    }

    /// The effects, in the order in which to carry them out.
    pub(crate) fn into_effects(mut self) -> Vec<Effect> {
        if self.may_publish_twice {
            keep_last_views(&mut self.published);
        }
        let mut effects = self.effects;
        effects.extend(self.images);
        effects.extend(self.published);
        effects.extend(self.replies);
        effects.extend(self.last_effects);
        effects
    }
}

/// Drops each view that a later one of the same quorum replaces.
fn keep_last_views(published: &mut Vec<Effect>) {
    let mut seen = BTreeSet::new();
    published.reverse();
    published.retain(|effect| matches!(effect, Effect::Publish { quorum, .. } if seen.insert(*quorum)));
    published.reverse();
}
