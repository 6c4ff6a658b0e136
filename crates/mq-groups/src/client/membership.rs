//! Keeps a member in its consumer group.
//!
//! One heartbeat is always on its way. The coordinator holds it until the member's partitions change, so a rebalance
//! waits for no interval. Each reply renews the *lease*: the time for which no other member can get the partitions.

use mq_model::groups::{Assignment, Heartbeat, HeartbeatReply, Leave, Owned, Subscription, TopicPartition};
use mq_types::planted;

/// For how long a coordinator that is missing or overloaded is hidden from the client, in ms. Longer than a failover.
pub const STALL_MS_MAX: u64 = 5_000;
/// How long joining may take, in ms. The first group of a cluster waits until the coordinators are created.
const JOIN_MS_MAX: u64 = 20_000;
/// The least time between two heartbeats without a change, in ms. A busy coordinator may answer without holding them.
const HEARTBEAT_PAUSE_MS_MIN: u64 = 100;

/// One session of a member. Only the reply to its latest heartbeat may be used.
#[derive(Debug, Default)]
pub struct Membership {
    /// What every heartbeat says. The epoch is 0 while the member is not in the group.
    base: Heartbeat,
    has_resubscribed: bool,
    has_progressed: bool,
    assignment: Assignment,
    sent_at_ms: u64,
    next_at_ms: u64,
    lease_ends_ms: u64,
    hold_ms: u32,
}

impl Membership {
    /// A member that joins with this heartbeat.
    pub fn new(join: Heartbeat) -> Membership {
        assert!(join.epoch == 0 && join.subscription.is_some(), "a join has a subscription and no epoch");
        Membership { base: join, ..Membership::default() }
    }

    /// The member's epoch; 0: it is not in the group.
    pub fn epoch(&self) -> i32 {
        self.base.epoch
    }

    /// Whether the member has the name of an instance.
    pub fn is_static(&self) -> bool {
        !self.base.profile.instance.is_empty()
    }

    /// The partitions to read, and those to release.
    pub fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    /// Whether records may be delivered. A broker that is cut off cannot know that another member has the partitions.
    pub fn has_lease(&self, now_ms: u64) -> bool {
        now_ms < self.lease_ends_ms || planted!("lease_never_ends")
    }

    /// Changes the subscription. Every heartbeat repeats it from here on, or a late one could bring an old one back.
    pub fn subscribe(&mut self, subscription: Subscription) {
        self.base.subscription = Some(subscription);
        self.has_resubscribed = true;
    }

    /// When to send the next heartbeat, unless one is on its way.
    pub fn next_heartbeat_ms(&self) -> u64 {
        self.next_at_ms
    }

    /// The client has released partitions: the next heartbeat replaces the one on its way, and waits for no pause.
    pub fn beat_now(&mut self) {
        self.next_at_ms = 0;
    }

    /// The client has finished some of the work that it must do before it can release its revoked partitions.
    pub fn note_progress(&mut self) {
        self.has_progressed |= !self.assignment.revoking.is_empty();
    }

    /// The next heartbeat, which may be repeated until it is answered. `owned` lists the partitions that the client has
    /// not released.
    pub fn heartbeat(&mut self, now_ms: u64, owned: impl FnOnce() -> Vec<TopicPartition>) -> Heartbeat {
        self.sent_at_ms = now_ms;
        // After a late reply, as in a failover, holding this heartbeat too would pause the records.
        let may_hold = self.lease_ends_ms.saturating_sub(now_ms) > u64::from(self.hold_ms) * 2;
        let owned = || if planted!("released_while_it_is_read") { Vec::new() } else { owned() };
        Heartbeat {
            owned: (!self.assignment.revoking.is_empty()).then(|| Owned { partitions: owned() }),
            has_progressed: std::mem::take(&mut self.has_progressed),
            max_wait_ms: if may_hold { self.hold_ms } else { 0 },
            ..self.base.clone()
        }
    }

    /// When to give up the latest heartbeat. A third of the session timeout is left after the lease, in which the client
    /// can reach the coordinator through another broker.
    pub fn gives_up_at_ms(&self) -> u64 {
        match self.epoch() {
            0 => self.sent_at_ms + JOIN_MS_MAX,
            _ => self.lease_ends_ms.max(self.sent_at_ms + STALL_MS_MAX),
        }
    }

    /// Takes the reply to the latest heartbeat.
    pub fn answered(&mut self, reply: HeartbeatReply) {
        self.base.subscription.take_if(|_| !self.has_resubscribed);
        let pause_ms = if reply.epoch == self.epoch() { HEARTBEAT_PAUSE_MS_MIN } else { 0 };
        self.next_at_ms = self.sent_at_ms + pause_ms;
        self.base.epoch = reply.epoch;
        self.hold_ms = reply.interval_ms;
        // The coordinator may have begun to count at any time since the heartbeat was sent.
        let held_ms = if planted!("lease_begins_after_the_hold") { self.hold_ms } else { 0 };
        self.lease_ends_ms = self.sent_at_ms + u64::from(held_ms + reply.lease_ms);
        if let Some(assignment) = reply.assignment {
            self.assignment = assignment;
        }
    }

    /// The heartbeat that leaves the group. No other may follow: it would join again.
    pub fn leave(&mut self, coming_back: bool) -> Heartbeat {
        let leave = Heartbeat { leave: Some(Leave { coming_back }), subscription: None, ..self.base.clone() };
        self.base.epoch = 0;
        leave
    }
}
