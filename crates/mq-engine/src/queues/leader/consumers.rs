//! The consumers of a queue that its leader has heard of within their leases.

use crate::queues::{ConsumerId, LEASE_MS, Role, Token};
use mq_types::BrokerId;
use std::collections::BTreeMap;

pub(super) struct Consumer {
    /// Stands for the consumer in its locks. Never 0.
    pub(super) seat: u64,
    pub(super) label: String,
    role: Role,
    /// The number of its latest pull.
    pub(super) sequence: u64,
    /// What the reply to that pull has locked.
    pub(super) last_locks: Vec<Token>,
    lease_ends_ms: u64,
}

#[derive(Default)]
pub(super) struct Consumers {
    pub(super) all: BTreeMap<ConsumerId, Consumer>,
    last_seat: u64,
    pub(super) subscribers_count: u32,
    /// The subscriber that gets all records if the queue has a single consumer.
    active: Option<ConsumerId>,
    exclusive: Option<ConsumerId>,
    /// No lease ends before this time.
    next_lease_end_ms: u64,
}

fn is_subscriber(role: Role) -> bool {
    matches!(role, Role::Subscriber | Role::Exclusive)
}

impl Consumers {
    /// Whether a consumer with this role would share the queue with one that must be alone, or the other way round.
    pub(super) fn excludes(&self, id: ConsumerId, role: Role) -> bool {
        let is_new = self.all.get(&id).is_none_or(|known| !is_subscriber(known.role));
        let is_taken = self.exclusive.is_some() || (role == Role::Exclusive && self.subscribers_count > 0);
        is_new && is_subscriber(role) && is_taken
    }

    /// Adds a consumer, or gives it another role, and begins its lease anew.
    pub(super) fn hear(&mut self, id: ConsumerId, role: Role, now_ms: u64) -> &mut Consumer {
        let consumer = self.all.entry(id).or_insert_with(|| {
            self.last_seat += 1;
            let (label, last_locks) = Default::default();
            Consumer {
                seat: self.last_seat,
                label,
                role: Role::Holder,
                sequence: 0,
                last_locks,
                lease_ends_ms: 0,
            }
        });
        self.subscribers_count -= u32::from(is_subscriber(consumer.role));
        self.subscribers_count += u32::from(is_subscriber(role));
        (consumer.role, consumer.lease_ends_ms) = (role, now_ms + LEASE_MS);
        self.active.take_if(|active| *active == id && !is_subscriber(role));
        self.exclusive.take_if(|exclusive| *exclusive == id);
        self.exclusive = self.exclusive.or((role == Role::Exclusive).then_some(id));
        consumer
    }

    /// Removes a consumer, and returns its seat.
    pub(super) fn remove(&mut self, id: ConsumerId) -> u64 {
        let seat = self.hear(id, Role::Gone, 0).seat;
        self.all.remove(&id);
        seat
    }

    /// Ends the leases of the consumers that are connected to this broker.
    pub(super) fn end_leases(&mut self, broker: BrokerId) {
        for (_, consumer) in self.all.iter_mut().filter(|(id, _)| id.broker == broker.0) {
            (consumer.lease_ends_ms, self.next_lease_end_ms) = (0, 0);
        }
    }

    /// The consumers whose leases have ended.
    pub(super) fn expired(&mut self, now_ms: u64) -> Vec<ConsumerId> {
        if now_ms < self.next_lease_end_ms {
            return Vec::new();
        }
        let ends = self.all.values().map(|consumer| consumer.lease_ends_ms).filter(|at_ms| *at_ms > now_ms);
        self.next_lease_end_ms = ends.min().unwrap_or(now_ms + LEASE_MS);
        self.all.iter().filter(|(_, consumer)| consumer.lease_ends_ms <= now_ms).map(|(id, _)| *id).collect()
    }

    /// The subscriber that gets all records if the queue has a single consumer. The oldest takes over, so a new leader
    /// chooses the one that its predecessor had.
    pub(super) fn active(&mut self) -> Option<ConsumerId> {
        if self.active.is_none() {
            self.active =
                self.all.iter().find(|(_, consumer)| is_subscriber(consumer.role)).map(|(id, _)| *id);
        }
        self.active
    }
}
