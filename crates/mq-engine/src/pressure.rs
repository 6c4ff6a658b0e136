//! The memory pressure of the brokers, as the leaders of one shard see it. [`mq_model::pressure`] has the rules.

use mq_model::pressure::{Pressure, StateKind};
use mq_types::BrokerId;

/// The brokers that are under pressure, including this one. Usually there is none, and a check costs nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pressures(Vec<(BrokerId, Pressure)>);

impl Pressures {
    pub(crate) fn new(all: impl Iterator<Item = (BrokerId, Pressure)>) -> Pressures {
        Pressures(all.filter(|(_, pressure)| *pressure != Pressure::NONE).collect())
    }

    pub(crate) fn of(&self, broker: BrokerId) -> Pressure {
        self.0.iter().find(|(known, _)| *known == broker).map_or(Pressure::NONE, |(_, pressure)| *pressure)
    }

    /// The brokers that have any of this pressure.
    pub(crate) fn brokers_with(&self, wanted: Pressure) -> impl Iterator<Item = BrokerId> {
        self.0.iter().filter(move |(_, pressure)| pressure.has(wanted)).map(|(broker, _)| *broker)
    }

    /// Whether a broker that held queues back `before` no longer does.
    pub(crate) fn releases_queues(&self, before: &Pressures) -> bool {
        [StateKind::Backlogs, StateKind::Deliveries].into_iter().any(|kind| {
            before.brokers_with(Pressure::full(kind)).any(|broker| !self.of(broker).is_full(kind))
        })
    }
}
