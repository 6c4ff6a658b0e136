//! The dispatcher of a queue on one broker: it waits in each partition on behalf of all its *members*.
//!
//! A subscriber with several partitions cannot wait in each with its credit, and if each asked for itself, the cost would be
//! subscribers times partitions. So the dispatcher subscribes in their place, with the sum of their prefetches, and keeps one
//! *watch* in each partition: a pull that locks nothing. When a watch finds records, the dispatcher *grants* them to the members
//! that have waited longest. Each member then pulls for itself, so its locks, its session and its failures are its own.

use mq_model::queues::{ConsumerId, Member, Prefetch, Presence, Pull, Pulled, Role};
use std::collections::{BTreeMap, VecDeque};

/// The most members that a leader is told by name.
const NAMED_MEMBERS_MAX_COUNT: usize = 1_000;

/// A dispatcher. A `W` waits for a grant.
#[derive(Debug)]
pub struct Dispatcher<W> {
    id: ConsumerId,
    priority: i32,
    sequence: u64,
    members: BTreeMap<ConsumerId, Subscriber>,
    /// The members that have room, by their tickets.
    waiting: BTreeMap<u64, Waiter<W>>,
    last_ticket: u64,
    /// The sum of the prefetches of all members, and of those that are waiting.
    prefetch_count: u64,
    waiting_prefetch_count: u64,
    partitions: Vec<Partition>,
    /// The partitions that have records to grant, in the order of their turns.
    ready: VecDeque<u32>,
    /// The sum of their records.
    ready_count: u64,
}

#[derive(Debug)]
struct Subscriber {
    label: String,
    prefetch_count: u64,
    ticket: Option<u64>,
}

#[derive(Debug)]
struct Waiter<W> {
    member: ConsumerId,
    room_count: u64,
    waiter: W,
}

#[derive(Clone, Copy, Debug, Default)]
struct Partition {
    /// About how many records are available besides the granted ones.
    ready_count: u64,
    /// The records of the grants that have not ended.
    granted_count: u64,
}

/// A member's turn to pull from a partition. It must be passed to [`Dispatcher::end_grant`].
#[derive(Debug, PartialEq, Eq)]
pub struct Grant {
    /// The partition.
    pub partition: u32,
    /// The most records to pull, so that the other members get their share.
    pub records_max: u64,
    /// See [`Presence::rival_credit`].
    pub rival_credit: u64,
    expected_count: u64,
}

impl<W> Dispatcher<W> {
    /// A dispatcher for subscribers of this priority, without members and partitions.
    pub fn new(id: ConsumerId, priority: i32) -> Dispatcher<W> {
        Dispatcher {
            id,
            priority,
            sequence: 0,
            members: BTreeMap::new(),
            waiting: BTreeMap::new(),
            last_ticket: 0,
            prefetch_count: 0,
            waiting_prefetch_count: 0,
            partitions: Vec::new(),
            ready: VecDeque::new(),
            ready_count: 0,
        }
    }

    /// How many partitions the dispatcher watches.
    pub fn partitions_count(&self) -> u32 {
        self.partitions.len() as u32
    }

    /// Adds the partition with the next number.
    pub fn add_partition(&mut self) {
        self.partitions.push(Partition::default());
    }

    /// How many members the dispatcher has.
    pub fn members_count(&self) -> u32 {
        self.members.len() as u32
    }

    /// Adds a member.
    pub fn join(&mut self, member: ConsumerId, label: String, prefetch: Prefetch) {
        let prefetch_count = counted(prefetch);
        let before = self.members.insert(member, Subscriber { label, prefetch_count, ticket: None });
        assert!(before.is_none(), "a subscriber joins once");
        self.prefetch_count += prefetch_count;
    }

    /// Removes a member. Its grant, if it has one, must still be ended.
    pub fn leave(&mut self, member: ConsumerId) {
        self.stop_waiting(member);
        self.prefetch_count -= self.members.remove(&member).map_or(0, |left| left.prefetch_count);
    }

    /// Lets a member with room for so many records wait for a grant. One that has left gets none.
    pub fn wait(&mut self, member: ConsumerId, room_count: u64, prefetch: Prefetch, waiter: W) {
        self.stop_waiting(member);
        let Some(subscriber) = self.members.get_mut(&member) else { return };
        self.prefetch_count -= subscriber.prefetch_count;
        subscriber.prefetch_count = counted(prefetch);
        self.prefetch_count += subscriber.prefetch_count;

        self.last_ticket += 1;
        subscriber.ticket = Some(self.last_ticket);
        self.waiting_prefetch_count += subscriber.prefetch_count;
        self.waiting.insert(self.last_ticket, Waiter { member, room_count: room_count.max(1), waiter });
    }

    fn stop_waiting(&mut self, member: ConsumerId) -> Option<Waiter<W>> {
        let subscriber = self.members.get_mut(&member)?;
        let waiter = self.waiting.remove(&subscriber.ticket.take()?);
        self.waiting_prefetch_count -= subscriber.prefetch_count;
        waiter
    }

    /// The next grant, for the member that has waited longest, in the partition whose turn it is.
    pub fn next_grant(&mut self) -> Option<(W, Grant)> {
        let number = *self.ready.front()?;
        let share = self.ready_count.div_ceil(self.waiting.len().max(1) as u64);
        let member = self.waiting.first_key_value()?.1.member;
        let Waiter { room_count, waiter, .. } = self.stop_waiting(member).expect("the member is waiting");

        let partition = &mut self.partitions[number as usize];
        let expected_count = share.min(room_count).min(partition.ready_count);
        assert!(expected_count > 0, "a partition is listed while it has records to grant");
        partition.granted_count += expected_count;
        partition.ready_count -= expected_count;
        self.ready_count -= expected_count;
        self.ready.pop_front();
        self.ready.extend((partition.ready_count > 0).then_some(number));

        let records_max = if self.waiting.is_empty() { u64::MAX } else { share };
        let rival_credit = self.waiting_prefetch_count;
        Some((waiter, Grant { partition: number, records_max, rival_credit, expected_count }))
    }

    /// Ends a grant, with what [`available_count`] says of its pull; `None`: the member has not pulled.
    pub fn end_grant(&mut self, grant: &Grant, available_count: Option<u64>) {
        let partition = &mut self.partitions[grant.partition as usize];
        partition.granted_count -= grant.expected_count;
        let unused_count = partition.ready_count + partition.granted_count + grant.expected_count;
        self.note_available(grant.partition, available_count.unwrap_or(unused_count));
    }

    /// Takes a leader's word on how many records it could deliver. A count that is too low is corrected by the next watch.
    pub fn note_available(&mut self, number: u32, available_count: u64) {
        let partition = &mut self.partitions[number as usize];
        let ready_count = available_count.saturating_sub(partition.granted_count);
        let before = std::mem::replace(&mut partition.ready_count, ready_count);
        self.ready_count = self.ready_count - before + ready_count;
        if before == 0 && ready_count > 0 {
            self.ready.push_back(number);
        } else if before > 0 && ready_count == 0 {
            self.ready.retain(|ready| *ready != number);
        }
    }

    /// Whether a partition is thought to have no records, and no member is about to find out.
    pub fn needs_watch(&self, number: u32) -> bool {
        self.partitions[number as usize].ready_count == 0 && !self.has_granted(number)
    }

    /// Whether a member is pulling from a partition.
    pub fn has_granted(&self, number: u32) -> bool {
        self.partitions[number as usize].granted_count > 0
    }

    /// A watch, or with no time to wait a pull that only renews the lease. Without members, the dispatcher leaves.
    ///
    /// A watch claims the credit of all members, because any of them may have room by the time that a record arrives. Otherwise
    /// a limit could drop that record, or a consumer of lower priority could take it.
    pub fn pull(&mut self, number: u32, wait_ms: u32, names_members: bool) -> Pull {
        let role = if self.members.is_empty() { Role::Gone } else { Role::Subscriber };
        let named = self.members.iter().take(if names_members { NAMED_MEMBERS_MAX_COUNT } else { 0 });
        let members =
            named.map(|(id, member)| Member { consumer: *id, label: member.label.clone() }).collect();
        self.sequence += 1;
        let presence = Presence {
            consumer: self.id,
            sequence: self.sequence,
            answered: self.sequence - 1,
            role: role.into(),
            held: Some(Box::default()),
            priority: self.priority,
            members_count: self.members_count(),
            members,
            ..Presence::default()
        };

        let records =
            if self.needs_watch(number) { self.prefetch_count } else { self.waiting_prefetch_count };
        let prefetch = Prefetch { records, bytes: u64::MAX, ..Prefetch::default() };
        Pull { presence: Some(presence), prefetch: Some(prefetch), wait_ms, ..Pull::default() }
    }
}

/// How many records the leader could still deliver after a pull. A leader before 0.16 only says whether there are any.
pub fn available_count(pulled: &Pulled) -> u64 {
    if pulled.has_more { pulled.available_count.max(1) } else { 0 }
}

fn counted(prefetch: Prefetch) -> u64 {
    prefetch.records.min(u32::MAX.into())
}
