//! A consumer of queues, as its broker keeps it: its credit, and a *feed* for each partition.
//!
//! A feed has one pull on its way at a time, and one request with acks. It pulls while the consumer has credit and its
//! client takes what was pulled. Otherwise it only keeps the consumer's lease, and names its locks to a new leader. So a
//! client may be as slow as its locks allow.
//!
//! A feed with a [dispatcher](super::dispatcher) pulls only when that says so, and keeps a lease only while it holds locks.

mod acks;
mod worker;

pub use acks::AckResult;
pub use worker::session_named;

use super::credit::{Credit, PULL_BYTES_MAX};
use super::dispatcher::Grant;
use super::holder::Holder;
use super::pace::Pace;
use crate::isolation::Isolation;
use acks::Acks;
use mq_model::api::Error;
use mq_model::queues::{
    ConsumerId, Delivery, IDLE_WAIT_MS_MAX, PULL_WAIT_MS_MAX, Prefetch, Presence, Pull, Pulled, Role,
    Session, Token,
};
use mq_types::planted;

/// A consumer that has not asked for records for so long is stalled, in ms. It is shorter than the longest time between
/// two renewals of a lease, so a renewal says it by then.
pub const STALL_MS: u64 = 2_500;
/// How often a worker without room asks a partition in which it holds locks whether it has lost any, in ms. A worker with room
/// has a waiting pull, which the leader ends instead. Shorter jobs make room in time, and cause no such request.
const LOSS_CHECK_MS: u64 = 1_000;
/// By how many records a consumer without acks may lag before limits of length and time apply to those that wait.
const AUTO_ACK_PREFETCH: Credit = Credit { records: 65_536, ..Credit::UNLIMITED };
/// The most records of the credit that one pull reserves.
const RESERVED_RECORDS_MAX_COUNT: u64 = 1 << 20;
/// How many partitions of one consumer may be asked for records at the same time.
const TAKING_MAX_COUNT: usize = 4;

/// One feed of a [`Consumer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedId(usize);

/// A consumer. A `W` waits for the result of an ack.
#[derive(Debug)]
pub struct Consumer<W> {
    /// What it is to its queues.
    pub role: Role,
    /// See [`Presence::priority`].
    pub priority: i32,
    /// See [`Presence::is_finishing`].
    pub is_finishing: bool,
    /// See [`Pull::lock_ms`].
    pub lock_ms: u32,
    /// See [`Pull::keeps_locks`].
    pub keeps_locks: bool,
    /// The most records that one pull asks for.
    pub pull_records_max: u64,
    /// Whether its records are accepted as soon as they are sent.
    pub is_auto_ack: bool,
    /// A limit on the records that it holds together with other consumers.
    pub shared_records_max: Option<u64>,
    /// See [`Presence::session`].
    pub session: Option<Session>,
    /// See [`Presence::is_detached`].
    pub is_detached: bool,
    /// Why the consumer must end.
    pub failure: Option<Error>,
    credit: Credit,
    /// How often `credit` or the shared limit has changed.
    revision: u64,
    /// When a pull for records has last ended, or the credit has changed.
    asked_at_ms: u64,
    /// The records and bytes that are held, or that pulls in flight may bring.
    used: Credit,
    /// How many feeds have reserved credit.
    taking_count: usize,
    /// How many feeds hold locks, including those whose acks are in flight.
    holding_count: usize,
    /// How many records were pulled, without those that were given back unsent.
    received_count: u64,
    isolation: Isolation,
    /// The suspect that the client must answer before it gets another record.
    isolated: Option<(FeedId, Token)>,
    /// `None`: the client sets its own prefetch.
    pace: Option<Pace>,
    feeds: Vec<Feed<W>>,
}

#[derive(Debug)]
struct Feed<W> {
    holder: Holder,
    /// The credit that is set aside for the pull in flight.
    reserved: Option<Credit>,
    /// Whether the latest pull has asked or waited for records, and whether the last of those has left any.
    wants_records: bool,
    has_more: bool,
    /// Whether the latest pull has no reply. It may have locked records, which only the next one frees.
    is_unanswered: bool,
    /// See [`Pulled::is_metered`].
    is_metered: bool,
    dispatcher: Option<ConsumerId>,
    /// See [`Presence::rival_credit`].
    rival_credit: u64,
    acks: Acks<W>,
}

impl<W> Consumer<W> {
    /// A consumer without feeds.
    pub fn new(role: Role, credit: Credit) -> Consumer<W> {
        Consumer {
            role,
            priority: 0,
            is_finishing: false,
            lock_ms: 0,
            keeps_locks: false,
            pull_records_max: u64::MAX,
            is_auto_ack: false,
            shared_records_max: None,
            session: None,
            is_detached: false,
            failure: None,
            credit,
            revision: 0,
            asked_at_ms: 0,
            used: Credit::NONE,
            taking_count: 0,
            holding_count: 0,
            received_count: 0,
            isolation: Isolation::default(),
            isolated: None,
            pace: None,
            feeds: Vec::with_capacity(1), // most queues have one partition
        }
    }

    /// Adds a partition. `has_backoff`: its queue delays the records that are released.
    pub fn add_feed(&mut self, id: ConsumerId, label: String, has_backoff: bool) -> FeedId {
        self.feeds.push(Feed {
            holder: Holder::new(id, label),
            reserved: None,
            wants_records: false,
            has_more: true,
            is_unanswered: false,
            is_metered: false,
            dispatcher: None,
            rival_credit: 0,
            acks: Acks::new(has_backoff),
        });
        FeedId(self.feeds.len() - 1)
    }

    /// Makes a feed a member of a dispatcher, or a subscriber of its own.
    pub fn set_dispatcher(&mut self, feed: FeedId, dispatcher: Option<ConsumerId>) {
        self.feeds[feed.0].dispatcher = dispatcher;
    }

    /// Whether a dispatcher waits in the feed's place.
    pub fn is_dispatched(&self, feed: FeedId) -> bool {
        self.feeds[feed.0].dispatcher.is_some()
    }

    /// The locks that the consumer holds in one partition.
    pub fn holder(&self, feed: FeedId) -> &Holder {
        &self.feeds[feed.0].holder
    }

    /// How much the consumer may hold.
    pub fn credit(&self) -> Credit {
        self.credit
    }

    /// How many records are held, or may be brought by pulls in flight.
    pub fn used_count(&self) -> u64 {
        self.used.records
    }

    /// Changes the credit, or notes that the shared limit has changed.
    pub fn revise_credit(&mut self, credit: Credit, now_ms: u64) {
        self.credit = credit;
        self.revision += 1;
        self.asked_at_ms = now_ms;
    }

    /// What the leaders are told of the credit.
    pub fn prefetch(&self) -> Prefetch {
        let credit =
            if self.is_auto_ack && self.credit != Credit::NONE { AUTO_ACK_PREFETCH } else { self.credit };
        let records = credit.records.min(self.shared_records_max.unwrap_or(u64::MAX));
        Prefetch { records, bytes: credit.bytes, revision: self.revision, is_stalled: false }
    }

    /// Whether a feed may ask for records.
    pub fn has_room(&self, feed: FeedId) -> bool {
        self.room_count() > 0 && (!self.is_returning(feed) || planted!("pull_overtakes_own_return"))
    }

    /// How many records the consumer may ask for.
    pub fn room_count(&self) -> u64 {
        let may_ask =
            self.role != Role::Holder && self.taking_count < TAKING_MAX_COUNT && !self.is_isolating();
        if may_ask { self.credit.less(self.used).records.min(self.pull_records_max) } else { 0 }
    }

    /// Whether a feed is giving records back. A pull could overtake them, and bring later ones.
    pub fn is_returning(&self, feed: FeedId) -> bool {
        self.feeds[feed.0].acks.returning_count > 0
    }

    /// Whether the client gets no records because it holds a suspect.
    pub fn is_isolating(&self) -> bool {
        self.isolated.is_some()
    }

    /// How many of these pulled records go to the client now. The others wait for an ack, or until
    /// [`Consumer::isolation_ends_ms`].
    pub fn hand_out(&mut self, feed: FeedId, deliveries: &[Delivery], lock_ms: u32, now_ms: u64) -> usize {
        if self.isolation_ends_ms(now_ms).is_some() {
            return 0;
        }
        let Some(suspect) = deliveries.iter().position(|it| self.isolation.isolates(it, lock_ms, now_ms))
        else {
            return deliveries.len();
        };
        if suspect == 0 {
            self.isolated = Some((feed, deliveries[0].token));
        }
        suspect.max(1)
    }

    /// Until when the consumer [is isolating](Consumer::is_isolating). Ends an isolation whose time is up.
    pub fn isolation_ends_ms(&mut self, now_ms: u64) -> Option<u64> {
        if self.isolation.has_ended(now_ms) {
            self.isolated = None;
        }
        self.isolated.and(self.isolation.ends_ms)
    }

    /// A pull for records, if there is room. Its credit stays reserved until [`Consumer::free_reserved`].
    /// `reserve_shared` takes up to so many records of the shared limit, and returns how many.
    pub fn pull_records(&mut self, feed: FeedId, reserve_shared: impl FnOnce(u64) -> u64) -> Option<Pull> {
        if !self.has_room(feed) {
            return None;
        }
        let is_alone = self.feeds.len() == 1 && self.shared_records_max.is_none();
        // A long poll on an empty partition would reserve credit that the others need. So poll with no credit, and pull
        // when there are records.
        let asks_first = !is_alone && !self.feeds[feed.0].has_more;
        let credit = if asks_first { Credit::NONE } else { self.reserve(feed, u64::MAX, reserve_shared)? };
        let long_wait_ms = if self.holder(feed).is_empty() { IDLE_WAIT_MS_MAX } else { PULL_WAIT_MS_MAX };
        let wait_ms = if is_alone || asks_first { long_wait_ms } else { 0 };
        Some(Pull { prefetch: Some(self.prefetch()), ..credit.pull(wait_ms, self.lock_ms) })
    }

    /// The same as [`Consumer::pull_records`] for records that the feed's dispatcher has granted.
    pub fn pull_granted(
        &mut self,
        feed: FeedId,
        grant: &Grant,
        reserve_shared: impl FnOnce(u64) -> u64,
    ) -> Option<Pull> {
        if !self.has_room(feed) {
            return None;
        }
        let credit = self.reserve(feed, grant.records_max, reserve_shared)?;
        self.feeds[feed.0].rival_credit = grant.rival_credit;
        Some(Pull { prefetch: Some(self.prefetch()), ..credit.pull(0, self.lock_ms) })
    }

    fn reserve(
        &mut self,
        feed: FeedId,
        count_max: u64,
        reserve_shared: impl FnOnce(u64) -> u64,
    ) -> Option<Credit> {
        let records = reserve_shared(self.room_count().min(count_max).min(RESERVED_RECORDS_MAX_COUNT));
        if records == 0 {
            return None;
        }

        let credit = Credit { records, bytes: self.credit.less(self.used).bytes.min(PULL_BYTES_MAX) };
        assert_eq!(self.feeds[feed.0].reserved.replace(credit), None, "a feed has one pull at a time");
        self.used.replace_part(Credit::NONE, credit);
        self.taking_count += 1;
        Some(credit)
    }

    /// A pull for records has ended, with or without a reply.
    pub fn free_reserved(&mut self, feed: FeedId, now_ms: u64) {
        let Some(credit) = self.feeds[feed.0].reserved.take() else { return };
        self.used.replace_part(credit, Credit::NONE);
        self.taking_count -= 1;
        self.asked_at_ms = now_ms;
    }

    /// A pull that only renews the lease, and tells the role and the prefetch. `can_take`: the client has taken all that
    /// was pulled, and the shared limit has room.
    pub fn pull_nothing(&self, can_take: bool, now_ms: u64) -> Pull {
        let has_room = can_take && self.credit.less(self.used) != Credit::NONE;
        let is_stalled = !has_room && now_ms >= self.asked_at_ms + STALL_MS;
        let prefetch = Some(Prefetch { is_stalled, ..self.prefetch() });
        Pull { prefetch, ..Credit::NONE.pull(0, self.lock_ms) }
    }

    /// How long a feed without room may wait, in ms: until its leader should hear of it, or a lock ends.
    pub fn idle_ms_max(&self, feed: FeedId, now_ms: u64) -> u64 {
        let holder = self.holder(feed);
        if self.is_worker() {
            return if holder.is_empty() { PULL_WAIT_MS_MAX.into() } else { LOSS_CHECK_MS };
        }
        holder
            .next_expiry_ms()
            .map_or(u64::MAX, |at_ms| at_ms.saturating_sub(now_ms))
            .min(PULL_WAIT_MS_MAX.into())
    }

    /// Forgets the locks that have expired. Returns whether the feed's leader must keep hearing of the consumer.
    pub fn needs_lease(&mut self, feed: FeedId, now_ms: u64) -> bool {
        self.forget_expired(feed, now_ms);
        let is_subscriber = self.role != Role::Holder && !self.is_dispatched(feed);
        is_subscriber || !self.holder(feed).is_empty() || self.feeds[feed.0].is_unanswered
    }

    /// Completes a pull that is about to be sent. The reply to the one before must not be used any more.
    pub fn sending(&mut self, feed: FeedId, pull: &Pull, is_broker_stopping: bool) -> Pull {
        let has_lost_leader = self.failure.as_ref().is_some_and(|error| error.reason().is_transient());
        let follows_locks = self.is_worker();
        let has_other_feeds = self.holding_count > usize::from(!self.holder(feed).is_empty());

        let feed = &mut self.feeds[feed.0];
        feed.is_unanswered = true;
        feed.wants_records = pull.records_max > 0 || pull.wait_ms > 0;
        let dispatcher = if self.role == Role::Subscriber { feed.dispatcher } else { None };
        if dispatcher.is_some() && feed.holder.is_empty() {
            feed.holder.introduce_again(); // its lease may have ended
        }
        let role = if dispatcher.is_some() { Role::Holder } else { self.role };
        let mut presence = Presence {
            dispatcher,
            rival_credit: if dispatcher.is_some() { feed.rival_credit } else { 0 },
            priority: self.priority,
            is_finishing: self.is_finishing,
            session: self.session,
            is_detached: self.is_detached,
            follows_locks,
            ..feed.holder.presence(role)
        };

        presence.is_interrupted = presence.has_left() && (is_broker_stopping || has_lost_leader);
        // A client that leaves after it has finished one record may only have prefetched the next.
        presence.has_other_records = has_other_feeds || (presence.has_left() && self.received_count > 1);
        Pull { presence: Some(presence), keeps_locks: self.keeps_locks, ..pull.clone() }
    }

    fn is_worker(&self) -> bool {
        self.pace.is_some()
    }

    /// A worker's records use credit until they are acknowledged: one that hangs would let each further record expire too.
    fn forget_expired(&mut self, feed: FeedId, now_ms: u64) {
        if !self.is_worker() {
            self.change_holder(feed, |holder| holder.expire(now_ms));
        }
    }

    /// Takes the reply to a feed's latest pull. Without this call, the next pull makes the leader take the records back.
    pub fn pulled(&mut self, feed: FeedId, pulled: &Pulled, now_ms: u64) {
        self.forget_expired(feed, now_ms);
        self.change_holder(feed, |holder| holder.pulled(pulled, now_ms));
        self.received_count += pulled.deliveries.len() as u64;
        if let Some(pace) = &mut self.pace
            && !pulled.deliveries.is_empty()
        {
            pace.note_lock(pulled.lock_ms);
        }
        self.note_metering(feed, pulled.is_metered);

        let feed = &mut self.feeds[feed.0];
        feed.is_unanswered = pulled.is_unknown;
        if feed.wants_records && !pulled.is_unknown && pulled.lost.is_empty() {
            feed.has_more = pulled.has_more;
        }
    }

    /// Changes a holder, and keeps the use of credit in step.
    fn change_holder(&mut self, feed: FeedId, change: impl FnOnce(&mut Holder)) {
        let holder = &mut self.feeds[feed.0].holder;
        let before = holder.credit_used();
        self.holding_count -= usize::from(!holder.is_empty());
        change(holder);
        self.used.replace_part(before, holder.credit_used());
        self.holding_count += usize::from(!holder.is_empty());
    }
}
