//! The consumers of a queue that its leader has heard of within their leases, and how many records each could take.

use super::losses::Losses;
use super::taken::{HeldChange, Lock, Owner, TakenRecords};
use mq_model::invariants::{Check, RECOUNTED_MAX_COUNT};
use mq_model::queues::{ConsumerId, LEASE_MS, LossCause, LostLock, Member, Prefetch, Role, Session, Token};
use mq_types::{BrokerId, Offset};
use rangemap::RangeSet;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// After a search for ended leases, the next one waits a ms for each so many consumers. Otherwise leases that end one by one would
/// cost the square of their number.
const LEASES_SEARCHED_PER_MS_COUNT: u64 = 16;

/// Why a consumer has lost its client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Departure {
    /// The client may have failed, so each of its records uses up an attempt.
    OfClient,
    /// A broker has stopped or failed, or the session continues with another consumer.
    Interruption,
}

/// The client behind a consumer. A session stays the same client on each of its streams.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Identity {
    Session { id: u64 },
    Consumer { slot: u64 },
}

#[derive(Default)]
pub(super) struct Consumer {
    /// A small id that locks store instead of the `ConsumerId`.
    pub(super) consumer_slot: u64,
    pub(super) label: String,
    role: Role,
    pub(super) priority: i32,
    /// The number of its latest pull.
    pub(super) sequence: u64,
    /// What the reply to that pull has locked.
    pub(super) last_locks: Vec<Token>,
    lease_ends_ms: u64,
    prefetch: Prefetch,
    /// How many records its waiting pull asks for.
    asked_count: u64,
    /// The offsets of its locks.
    pub(super) held: RangeSet<Offset>,
    pub(super) held_count: u64,
    held_bytes: u64,
    /// See [`mq_model::queues::Presence::has_other_records`].
    pub(super) has_other_records: bool,
    /// The locks up to this number were granted before another one expired, whose record may still block the client.
    pub(super) shared_up_to_lock: u64,
    pub(super) session: Option<Session>,
    /// Set while the consumer only keeps the locks of a session without a stream.
    pub(super) detached_by: Option<Departure>,
    /// See [`mq_model::queues::Presence::follows_locks`].
    pub(super) follows_locks: bool,
    pub(super) losses: Losses,
    /// See [`mq_model::queues::Presence::members_count`].
    pub(super) members_count: u32,
    /// See [`mq_model::queues::Presence::members`].
    pub(super) members: Vec<Member>,
    /// See [`mq_model::queues::Presence::dispatcher`].
    pub(super) dispatcher: Option<ConsumerId>,
}

impl Consumer {
    pub(super) fn identity(&self) -> Identity {
        match self.session {
            Some(Session { id, .. }) => Identity::Session { id },
            None => Identity::Consumer { slot: self.consumer_slot },
        }
    }

    /// How many more records it could take. A pull may overtake the acks that have made room for it.
    pub(super) fn credit(&self) -> u64 {
        // A member is about to come back only while it is busy here. Otherwise its dispatcher has its credit.
        let is_busy_member = self.role == Role::Holder && self.dispatcher.is_some() && self.held_count > 0;
        let has_room = (is_subscriber(self.role) || is_busy_member) && self.held_bytes < self.prefetch.bytes;
        let left = if has_room { self.prefetch.records.saturating_sub(self.held_count) } else { 0 };
        left.min(u32::MAX.into()).max(self.asked_count)
    }

    /// For how many subscribers the consumer stands.
    fn subscribers_count(&self) -> u32 {
        if is_subscriber(self.role) { self.members_count.max(1) } else { 0 }
    }

    /// Whether the consumer has changed its prefetch since it had this one.
    pub(super) fn has_replaced(&self, prefetch: &Prefetch) -> bool {
        prefetch.revision < self.prefetch.revision
    }
}

/// Who may get records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Receivers {
    All,
    Only(ConsumerId),
    /// The single consumer is about to be replaced, and still holds records.
    Nobody,
}

/// The credit of the consumers above a priority, summed up while the priorities are served from the highest down.
pub(super) struct CreditAbove {
    priority: i32,
    sum: u64,
}

impl CreditAbove {
    pub(super) const HIGHEST: CreditAbove = CreditAbove { priority: i32::MAX, sum: 0 };

    /// Goes down to this priority, and returns the sum. The credit of those that were passed must not have changed.
    pub(super) fn descend_to(&mut self, priority: i32, consumers: &Consumers) -> u64 {
        let passed = consumers.credit.range((Bound::Excluded(priority), Bound::Included(self.priority)));
        self.sum += passed.map(|(_, credit)| credit).sum::<u64>();
        self.priority = priority;
        self.sum
    }
}

#[derive(Default)]
pub(super) struct Consumers {
    pub(super) all: BTreeMap<ConsumerId, Consumer>,
    slots: BTreeMap<u64, ConsumerId>,
    /// The newest consumer of each session, by the id of the session.
    sessions: BTreeMap<u64, ConsumerId>,
    last_slot: u64,
    pub(super) subscribers_count: u32,
    /// The highest priority first, and then the oldest.
    subscribers: BTreeSet<(Reverse<i32>, ConsumerId)>,
    /// The sum of the consumers' credit, for each priority that has any.
    credit: BTreeMap<i32, u64>,
    total_credit: u64,
    /// The subscriber that gets all records if the queue has a single consumer.
    active: Option<ConsumerId>,
    /// The predecessors of that subscriber, which may yet give records back.
    finishing: BTreeSet<ConsumerId>,
    exclusive: Option<ConsumerId>,
    /// No lease ends before this time.
    next_lease_end_ms: u64,
    /// The leases are not searched before this time.
    next_search_ms: u64,
    /// The consumers that have lost locks in this turn. Their pulls must not go on waiting.
    pub(super) with_new_losses: BTreeSet<ConsumerId>,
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

    /// Adds a consumer, or gives it another role, and begins its lease anew. A consumer keeps its first priority.
    pub(super) fn renew_lease(
        &mut self,
        id: ConsumerId,
        role: Role,
        priority: i32,
        now_ms: u64,
    ) -> &mut Consumer {
        let known = self.all.entry(id).or_insert_with(|| {
            self.last_slot += 1;
            self.slots.insert(self.last_slot, id);
            Consumer { consumer_slot: self.last_slot, role: Role::Holder, priority, ..Consumer::default() }
        });
        known.lease_ends_ms = now_ms + LEASE_MS;
        self.next_lease_end_ms = self.next_lease_end_ms.min(known.lease_ends_ms);
        if known.detached_by.take().is_some() {
            self.finishing.remove(&id);
        }
        if known.role != role {
            self.set_role(id, role);
        }
        self.all.get_mut(&id).expect("it was just added")
    }

    /// Prolongs the lease of an idle consumer whose pull waits for this much longer than usual.
    pub(super) fn prolong_lease(&mut self, id: ConsumerId, by_ms: u64) {
        self.change(id, |consumer| consumer.lease_ends_ms += by_ms);
    }

    /// Notes that a consumer's pull has ended. If its lease was prolonged for that pull, a usual one remains.
    pub(super) fn pull_ended(&mut self, id: ConsumerId, now_ms: u64) {
        self.change(id, |consumer| {
            consumer.asked_count = 0;
            consumer.lease_ends_ms = consumer.lease_ends_ms.min(now_ms + LEASE_MS);
        });
        self.next_lease_end_ms = self.next_lease_end_ms.min(now_ms + LEASE_MS);
    }

    /// Notes a consumer's part in dispatching.
    pub(super) fn set_dispatching(
        &mut self,
        id: ConsumerId,
        members_count: u32,
        dispatcher: Option<ConsumerId>,
    ) {
        self.change(id, |consumer| {
            consumer.members_count = members_count;
            consumer.dispatcher = dispatcher;
        });
    }

    /// The newest consumer of a session.
    pub(super) fn of_session(&self, session: Session) -> Option<ConsumerId> {
        self.sessions.get(&session.id).copied()
    }

    pub(super) fn set_session(&mut self, id: ConsumerId, session: Session) {
        self.sessions.insert(session.id, id);
        self.change(id, |consumer| consumer.session = Some(session));
    }

    /// Begins the last lease of a consumer whose session has lost its stream.
    pub(super) fn detach(&mut self, id: ConsumerId, departure: Departure, now_ms: u64) {
        let consumer = self.renew_lease(id, Role::Holder, 0, now_ms);
        assert!(consumer.session.is_some(), "only a session can be resumed");
        consumer.detached_by = Some(departure);
        self.set_dispatching(id, 0, None);
        self.finish(id);
    }

    fn set_role(&mut self, id: ConsumerId, role: Role) {
        let rank = (Reverse(self.all[&id].priority), id);
        self.change(id, |consumer| consumer.role = role);
        match is_subscriber(role) {
            true => self.subscribers.insert(rank),
            false => self.subscribers.remove(&rank),
        };
        self.active.take_if(|active| *active == id && !is_subscriber(role));
        self.exclusive.take_if(|exclusive| *exclusive == id);
        self.exclusive = self.exclusive.or((role == Role::Exclusive).then_some(id));
    }

    /// Removes a consumer whose pull has ended.
    pub(super) fn remove(&mut self, id: ConsumerId) {
        self.set_role(id, Role::Gone);
        let consumer = self.all.remove(&id).expect("it has just got a role");
        assert_eq!(consumer.credit(), 0, "a consumer that has gone leaves no credit behind");
        self.slots.remove(&consumer.consumer_slot);
        self.finishing.remove(&id);
        if let Some(session) = consumer.session.filter(|session| self.of_session(*session) == Some(id)) {
            self.sessions.remove(&session.id);
        }
    }

    /// The consumer that owns a lock; `None`: the lock is anonymous.
    pub(super) fn owner(&self, owner: Owner) -> Option<&Consumer> {
        let Owner::Consumer(consumer_slot) = owner else { return None };
        self.all.get(self.slots.get(&consumer_slot)?)
    }

    pub(super) fn owner_mut(&mut self, owner: Owner) -> Option<&mut Consumer> {
        let Owner::Consumer(consumer_slot) = owner else { return None };
        self.all.get_mut(self.slots.get(&consumer_slot)?)
    }

    /// Notes that a lock ends without an ack, if its owner wants to know.
    pub(super) fn note_loss(&mut self, lock: &Lock, cause: LossCause) {
        let Owner::Consumer(consumer_slot) = lock.owner else { return };
        let Some(consumer) = self.owner_mut(lock.owner).filter(|consumer| consumer.follows_locks) else {
            return;
        };
        consumer.losses.add(LostLock { token: lock.token, cause: cause.into() });
        self.with_new_losses.insert(self.slots[&consumer_slot]);
    }

    /// Changes a consumer, and keeps the sums of credit and of subscribers in step.
    fn change(&mut self, id: ConsumerId, change: impl FnOnce(&mut Consumer)) {
        let Some(consumer) = self.all.get_mut(&id) else { return };
        let before = consumer.credit();
        self.subscribers_count -= consumer.subscribers_count();
        change(consumer);
        self.subscribers_count += consumer.subscribers_count();
        self.total_credit = self.total_credit + consumer.credit() - before;
        let sum = self.credit.entry(consumer.priority).or_default();
        *sum = *sum + consumer.credit() - before;
        if *sum == 0 {
            self.credit.remove(&consumer.priority);
        }
    }

    /// Takes a consumer's prefetch, unless a newer one is known.
    pub(super) fn set_prefetch(&mut self, id: ConsumerId, prefetch: Prefetch) {
        self.change(id, |consumer| {
            if !consumer.has_replaced(&prefetch) {
                consumer.prefetch = prefetch;
                if prefetch.is_stalled && !mq_types::planted!("stalled_consumer_keeps_credit") {
                    consumer.prefetch.records = prefetch.records.min(consumer.held_count);
                }
            }
        });
    }

    /// Notes how many records a consumer's waiting pull asks for.
    pub(super) fn set_asked(&mut self, id: ConsumerId, count: u32) {
        self.change(id, |consumer| consumer.asked_count = count.into());
    }

    pub(super) fn count_held(&mut self, change: HeldChange) {
        let HeldChange { consumer_slot, offsets, size_bytes, is_gain } = change;
        let Some(id) = self.slots.get(&consumer_slot).copied() else { return };
        self.change(id, |consumer| {
            let count = offsets.end - offsets.start;
            if is_gain {
                consumer.held_count += count;
                consumer.held_bytes += size_bytes;
                consumer.held.insert(offsets);
            } else {
                consumer.held_count = consumer.held_count.strict_sub(count);
                consumer.held_bytes = consumer.held_bytes.strict_sub(size_bytes);
                consumer.held.remove(offsets);
            }
        });
    }

    /// Asserts that the consumers' counts fit each other, and the locks.
    pub(super) fn assert_counts(&self, taken: &TakenRecords, check: Check) {
        assert_eq!(self.slots.len(), self.all.len(), "each consumer has one slot");
        assert!(self.subscribers.len() <= self.all.len(), "each subscriber is a consumer");
        assert!(self.sessions.len() <= self.all.len(), "each session has a consumer");
        if check == Check::Counts || self.all.len().max(taken.len()) > RECOUNTED_MAX_COUNT {
            return;
        }
        let credit: u64 = self.all.values().map(Consumer::credit).sum();
        assert_eq!(self.total_credit, credit, "the sum of credit");
        let subscribers_count: u32 = self.all.values().map(Consumer::subscribers_count).sum();
        assert_eq!(self.subscribers_count, subscribers_count, "the sum of subscribers");
        for consumer in self.all.values().filter(|_| taken.held_changes.is_empty()) {
            let locks = taken.locks().filter(|lock| lock.owner == Owner::Consumer(consumer.consumer_slot));
            assert_eq!(consumer.held_count, locks.count() as u64, "a consumer holds the locks with its slot");
        }
    }

    /// How many more records all consumers together could take.
    pub(super) fn credit(&self) -> u64 {
        self.total_credit
    }

    pub(super) fn has_credit_above(&self, priority: i32) -> bool {
        self.credit.last_key_value().is_some_and(|(highest, _)| *highest > priority)
    }

    /// Ends the leases of the consumers that are connected to this broker.
    pub(super) fn end_leases(&mut self, broker: BrokerId) {
        let attached = self.all.iter_mut().filter(|(_, consumer)| consumer.detached_by.is_none());
        for (_, consumer) in attached.filter(|(id, _)| id.broker == broker.0) {
            consumer.lease_ends_ms = 0;
            self.next_lease_end_ms = 0;
        }
    }

    /// [`Consumers::expired`] finds nothing before this time; `None`: there are no leases.
    pub(super) fn next_lease_end_ms(&self) -> Option<u64> {
        (!self.all.is_empty()).then_some(self.next_lease_end_ms.max(self.next_search_ms))
    }

    /// The consumers whose leases have ended.
    pub(super) fn expired(&mut self, now_ms: u64) -> Vec<ConsumerId> {
        if self.next_lease_end_ms().is_none_or(|at_ms| now_ms < at_ms) {
            return Vec::new();
        }
        self.next_search_ms = now_ms + self.all.len() as u64 / LEASES_SEARCHED_PER_MS_COUNT;
        let ends = self.all.values().map(|consumer| consumer.lease_ends_ms).filter(|at_ms| *at_ms > now_ms);
        self.next_lease_end_ms = ends.min().unwrap_or(now_ms + LEASE_MS);
        self.all.iter().filter(|(_, consumer)| consumer.lease_ends_ms <= now_ms).map(|(id, _)| *id).collect()
    }

    /// A consumer wants no more records, and no successor before it has ended those that it holds.
    pub(super) fn finish(&mut self, id: ConsumerId) {
        if self.all[&id].held_count > 0 && !mq_types::planted!("finishing_consumer_not_awaited") {
            self.finishing.insert(id);
        }
    }

    /// Who gets the records of a queue with a single consumer. A subscriber that holds records comes first, so a new
    /// leader chooses the one that its predecessor had; until `is_final`, that one may not have been heard of yet. A
    /// subscriber of higher priority takes over when the active one holds nothing.
    pub(super) fn single(&mut self, is_final: bool) -> Receivers {
        self.finishing.retain(|id| self.all[id].held_count > 0);
        if !self.finishing.is_empty() {
            return Receivers::Nobody;
        }
        let Some(&(Reverse(highest), first)) = self.subscribers.first() else { return Receivers::All };
        let holding = || self.subscribers.iter().map(|(_, id)| *id).find(|id| self.all[id].held_count > 0);
        let active = self.active.or_else(holding).unwrap_or(first);
        let (active, receivers) = match &self.all[&active] {
            consumer if consumer.priority == highest => (active, Receivers::Only(active)),
            consumer if consumer.held_count == 0 => (first, Receivers::Only(first)),
            _ => (active, Receivers::Nobody),
        };
        self.active = is_final.then_some(active);
        receivers
    }
}
