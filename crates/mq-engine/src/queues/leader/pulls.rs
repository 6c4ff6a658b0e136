//! Pulls: who waits for records, who gets which, and which records die instead.
//!
//! No record is delivered before a *mark* above it is committed. So the next leader knows which records may have been
//! delivered, although locks are not logged.

use super::lookahead::{Head, Known};
use super::queue::Queue;
use super::taken::{Hold, Lock};
use super::{STATE_BYTES_MAX, Surroundings};
use crate::RequestId;
use crate::api::Error;
use crate::queues::backlog::QueueBacklog;
use crate::queues::order::Change;
use crate::queues::{
    Cause, ConsumerId, Delivery, PULL_WAIT_MS_MAX, Presence, Pull, Pulled, Reply, Role, Token,
};

/// How long a pull may wait beyond its time for records that are about to be known, in ms.
const PREPARATION_MS_MAX: u64 = 1_500;
/// How many pulls without a consumer may wait. Their clients may have gone, so the oldest is answered to make room.
const WAITING_PULLS_MAX_COUNT: usize = 4_096;
/// The most records of one reply.
const PULL_RECORDS_MAX_COUNT: u32 = 8_192;
/// A full backlog with so many parked and dead records gets no more: records that were never delivered wait.
const FAILED_MAX_COUNT: u64 = STATE_BYTES_MAX / 128;

pub(super) struct WaitingPull {
    pub(super) id: RequestId,
    pub(super) consumer: Option<ConsumerId>,
    pub(super) records_max: u32,
    bytes_max: u64,
    lock_ms: u32,
    deadline_ms: u64,
    arrival: Arrival,
}

/// When a pull has arrived. A record that comes while a pull waits goes to it, even if it has no time to live, or no
/// room in the queue.
#[derive(Clone, Copy)]
struct Arrival {
    /// `i64::MIN` while the clock is not believed.
    wall_ms: i64,
    end: u64,
}

impl Arrival {
    fn now(around: &Surroundings<'_>) -> Arrival {
        Arrival { wall_ms: around.turn.believed_wall_ms.unwrap_or(i64::MIN), end: around.offsets.end }
    }
}

impl Queue {
    /// Takes a pull. Returns its reply if that has to wait for orders: the consumer has left.
    pub(super) fn pull(
        &mut self,
        id: RequestId,
        pull: Pull,
        around: &mut Surroundings<'_>,
    ) -> Result<Option<Reply>, Error> {
        let lock_ms = if pull.lock_ms == 0 { self.config.lock_ms } else { pull.lock_ms };
        let consumer = pull.presence.as_ref().map(|presence| presence.consumer);
        let has_left = pull.presence.as_ref().is_some_and(|presence| presence.role() == Role::Gone);
        let is_heard = pull.presence.map_or(Ok(true), |presence| self.hear(presence, lock_ms, around))?;
        self.used_at_ms = around.now_ms();
        if has_left {
            return Ok(Some(Reply::Pulled(self.nothing(around))));
        }
        if !is_heard || (pull.records_max, pull.wait_ms) == (0, 0) {
            let pulled = Pulled { is_unknown: !is_heard, ..self.nothing(around) };
            around.reply(id, Reply::Pulled(pulled));
            return Ok(None);
        }
        if self.pulls.len() >= WAITING_PULLS_MAX_COUNT + self.consumers.all.len() {
            self.end_pull(None, around);
        }
        self.pulls.push_back(WaitingPull {
            id,
            consumer,
            records_max: pull.records_max.min(PULL_RECORDS_MAX_COUNT),
            bytes_max: pull.bytes_max,
            lock_ms,
            deadline_ms: around.now_ms() + u64::from(pull.wait_ms.min(PULL_WAIT_MS_MAX)),
            arrival: Arrival::now(around),
        });
        Ok(None)
    }

    /// Takes a consumer's sign of life. Returns false if it is late, or if the consumer must first name its locks.
    fn hear(
        &mut self,
        presence: Presence,
        lock_ms: u32,
        around: &mut Surroundings<'_>,
    ) -> Result<bool, Error> {
        let (id, role) = (presence.consumer, presence.role());
        let last_sequence = self.consumers.all.get(&id).map(|known| known.sequence);
        if last_sequence.map_or(presence.held.is_none(), |last| presence.sequence <= last) {
            return Ok(false);
        }
        if self.consumers.excludes(id, role) {
            return Err(Error::QueueInUse { group: self.name.clone() });
        }
        self.end_pull(Some(id), around);
        let consumer = self.consumers.hear(id, role, around.now_ms());
        let is_reply_lost = std::mem::replace(&mut consumer.sequence, presence.sequence) > presence.answered;
        let (seat, last_locks) = (consumer.seat, std::mem::take(&mut consumer.last_locks));
        if last_sequence.is_none() {
            consumer.label = presence.label;
        }
        for token in last_locks.into_iter().filter(|_| is_reply_lost) {
            if self.lock_of(token).is_some() {
                self.put_back(token.offset, around.backlog(self.id), true);
            }
        }
        for token in presence.held.into_iter().flat_map(|held| held.tokens) {
            self.claim(Lock { token, seat, expires_ms: around.now_ms() + u64::from(lock_ms) }, around);
        }
        if role == Role::Gone {
            self.dismiss(&[id], around);
        }
        Ok(true)
    }

    /// Removes consumers. Their records count as failed, and are ready again before later ones are delivered.
    pub(super) fn dismiss(&mut self, consumers: &[ConsumerId], around: &mut Surroundings<'_>) {
        if consumers.is_empty() {
            return;
        }
        consumers.iter().for_each(|consumer| self.end_pull(Some(*consumer), around));
        let seats =
            std::collections::BTreeSet::from_iter(consumers.iter().map(|id| self.consumers.remove(*id)));
        let held = self.taken.locks().filter(|lock| seats.contains(&lock.seat)).map(|lock| lock.token);
        for token in Vec::from_iter(held) {
            self.fail(token, Some(0), around);
            self.paused_until = around.entry;
        }
    }

    /// Answers the oldest pull of this consumer, or of none, without records.
    fn end_pull(&mut self, consumer: Option<ConsumerId>, around: &mut Surroundings<'_>) {
        let at = self.pulls.iter().position(|pull| pull.consumer == consumer);
        if let Some(pull) = at.and_then(|at| self.pulls.remove(at)) {
            let pulled = self.nothing(around);
            around.reply(pull.id, Reply::Pulled(pulled));
        }
    }

    fn nothing(&self, around: &Surroundings<'_>) -> Pulled {
        let ready_count = self.ready_count(around.backlog(self.id), around.offsets.end);
        // A busy consumer of the last leader may come only with its next sign of life.
        let is_count_known =
            self.grace_ends_ms == 0 || around.now_ms() > self.grace_ends_ms + u64::from(PULL_WAIT_MS_MAX);
        let subscribers_count = if is_count_known { self.consumers.subscribers_count } else { u32::MAX };
        Pulled { ready_count, subscribers_count, ..Pulled::default() }
    }

    /// Deals the records that can be delivered among the pulls, the oldest pull first, and answers those that are over.
    pub(super) fn serve_pulls(&mut self, around: &mut Surroundings<'_>) {
        let Some(oldest_deadline_ms) = self.pulls.iter().map(|pull| pull.deadline_ms).min() else { return };
        let (backlog, now_ms) = (around.backlog(self.id), around.now_ms());
        self.raise_mark(backlog.first(), around);
        let is_held_back = now_ms < self.grace_ends_ms || around.applied < self.paused_until;
        let may_deliver = !is_held_back && !self.has_too_many_dead(backlog);
        let mut left = if may_deliver { self.lookahead.available_count() } else { 0 };
        if left == 0 && now_ms < oldest_deadline_ms {
            return;
        }
        let only =
            (may_deliver && self.config.has_single_consumer).then(|| self.consumers.active()).flatten();
        let share = left.div_ceil(if only.is_some() { 1 } else { self.pulls.len() as u64 });
        for pull in std::mem::take(&mut self.pulls) {
            let has_turn = left > 0 && only.is_none_or(|only| pull.consumer == Some(only));
            let pulled = has_turn.then(|| self.deliver(&pull, share, around)).flatten();
            let patience_ms =
                if is_held_back || self.is_preparing(&pull, backlog) { PREPARATION_MS_MAX } else { 0 };
            match pulled.or_else(|| (now_ms >= pull.deadline_ms + patience_ms).then(|| self.nothing(around)))
            {
                Some(pulled) => {
                    // A pull that only asks comes back for records, so no more of them are woken than there are.
                    left = left.saturating_sub((pulled.deliveries.len() as u64).max(pulled.has_more.into()));
                    around.reply(pull.id, Reply::Pulled(pulled));
                }
                None => self.pulls.push_back(pull),
            }
        }
    }

    /// Whether a record that was there before the pull may become deliverable by a scan or a commit.
    fn is_preparing(&self, pull: &WaitingPull, backlog: &QueueBacklog) -> bool {
        let is_unread = self.lookahead.first_unread(None) < pull.arrival.end && self.scan_pause.is_none();
        (is_unread
            && !(self.is_read_far_enough
                && self.lookahead.known_count >= self.lookahead.depth.records as u64 / 2))
            || self.taken.returning_count > 0
            || (backlog.mark < self.ordered_mark && self.lookahead.known_count > 0)
    }

    /// Locks up to `share` records for a pull. `None`: there is none for it.
    fn deliver(&mut self, pull: &WaitingPull, share: u64, around: &mut Surroundings<'_>) -> Option<Pulled> {
        let sorting_from = self.sorting.front().map_or(u64::MAX, |oldest| oldest.1);
        if self.sorts(around) && self.lookahead.first_unread(Some(0)).min(sorting_from) < pull.arrival.end {
            return None; // a record of higher priority may be among those that have no level yet
        }
        if self.drops_head() && self.is_scanning && self.lookahead.first_unread(None) < pull.arrival.end {
            return None; // the records that are being scanned may push the oldest ones out
        }
        let seat =
            pull.consumer.and_then(|id| self.consumers.all.get(&id)).map_or(0, |consumer| consumer.seat);
        let expires_ms = around.now_ms() + u64::from(pull.lock_ms);
        let (mut deliveries, mut size_bytes) = (Vec::new(), 0);
        let mut next = Some(self.next_for(pull.arrival, around)?);
        while let Some(Head { offset, known, .. }) = next.filter(|head| {
            let fits =
                deliveries.is_empty() || size_bytes + u64::from(head.known.size_bytes) <= pull.bytes_max;
            fits && (deliveries.len() as u64) < share.min(pull.records_max.into())
        }) {
            *around.last_lock += 1;
            let token =
                Token { term: around.term.0, number: *around.last_lock, offset, attempts: known.attempts };
            self.hold(offset, Hold::Locked(Lock { token, seat, expires_ms }), around);
            let is_redelivered = known.was_delivered || offset < self.inherited_mark;
            self.totals.delivered += 1;
            self.totals.redelivered += u64::from(is_redelivered);
            size_bytes += u64::from(known.size_bytes);
            let location = around.state.locate(offset).0;
            deliveries.push(Delivery { token, location, size_bytes: known.size_bytes, is_redelivered });
            next = self.next_for(pull.arrival, around);
        }
        if let Some(consumer) = pull.consumer.and_then(|id| self.consumers.all.get_mut(&id)) {
            consumer.last_locks.extend(deliveries.iter().map(|delivery| delivery.token));
        }
        Some(Pulled { deliveries, lock_ms: pull.lock_ms, has_more: next.is_some(), ..self.nothing(around) })
    }

    /// The record to deliver next. Records before it that should have died before the pull came do so now.
    fn next_for(&mut self, arrival: Arrival, around: &mut Surroundings<'_>) -> Option<Head> {
        let backlog = around.backlog(self.id);
        let takes_new = !self.is_choked(backlog, around);
        while around.locks_left > 0 {
            let is_allowed = |known: &Known| takes_new || known.was_delivered || known.was_delayed;
            let head = self.lookahead.head(self.readable_end(around), is_allowed)?;
            if head.known.expires_at_ms < arrival.wall_ms {
                self.bury(head.offset, Cause::Expired, "", around);
            } else if head.offset < arrival.end && self.is_too_long(backlog, around.offsets.end) {
                self.bury(head.offset, Cause::Overflow, "", around);
            } else {
                self.raise_mark(head.offset, around);
                let mark =
                    if mq_types::planted!("mark_committed_after_delivery") { u64::MAX } else { backlog.mark };
                return (head.offset < mark).then_some(head);
            }
        }
        None
    }

    /// Unread records below this offset hold up the lanes of lower priority.
    fn readable_end(&self, around: &Surroundings<'_>) -> u64 {
        if self.scan_pause.is_some() { 0 } else { around.offsets.end }
    }

    /// Whether failures have filled the backlog, so that records are not tried for the first time.
    pub(super) fn is_choked(&self, backlog: &QueueBacklog, around: &Surroundings<'_>) -> bool {
        let is_large = backlog.parked_count() + backlog.dead_count() >= FAILED_MAX_COUNT;
        around.is_full && (is_large || around.state.size_bytes() >= STATE_BYTES_MAX * 3 / 2)
    }

    pub(super) fn has_too_many_dead(&self, backlog: &QueueBacklog) -> bool {
        self.config.dead_records_max.is_some_and(|max| backlog.dead_count() >= max)
    }

    fn raise_mark(&mut self, offset: u64, around: &mut Surroundings<'_>) {
        let ahead = around.turn.options.queue_mark_ahead_count;
        if offset + ahead.div_ceil(2) > self.ordered_mark {
            self.ordered_mark = offset + ahead;
            around.orders.add(self.id, Change::Mark(self.ordered_mark), 0..0);
        }
    }

    /// Lets the oldest records die that have expired, or for which the queue has no room. A waiting pull may yet get
    /// them, once the mark is committed.
    pub(super) fn shed(&mut self, around: &mut Surroundings<'_>) {
        let (backlog, now) = (around.backlog(self.id), Arrival::now(around));
        let is_promised =
            !self.pulls.is_empty() && (backlog.mark < self.ordered_mark || !self.sorting.is_empty());
        while around.locks_left > 0
            && !is_promised
            && around.now_ms() >= self.grace_ends_ms
            && !(around.is_full && self.config.keeps_dead_letters)
        {
            let expired = self.lookahead.oldest().find(|head| head.known.expires_at_ms < now.wall_ms);
            let surplus = || {
                let oldest =
                    self.is_too_long(backlog, now.end).then(|| self.lookahead.oldest().next()).flatten();
                oldest.filter(|head| head.offset < self.lookahead.first_unread(Some(head.level)))
            };
            match expired.map(|head| (head, Cause::Expired)).or_else(|| Some((surplus()?, Cause::Overflow))) {
                Some((head, cause)) => self.bury(head.offset, cause, "", around),
                None => return,
            }
        }
    }

    /// How many records below `end` wait for a consumer.
    pub(super) fn ready_count(&self, backlog: &QueueBacklog, end: u64) -> u64 {
        let busy_count = backlog.parked_count() + backlog.dead_count() + self.taken.len() as u64;
        (backlog.count_below(end) + self.taken.returning_count).saturating_sub(busy_count)
    }

    /// How many records are ready, and the size of their values. Unread offsets may have no record, or a delayed one, so
    /// they count only if the windows have no room for them, and then like the records that are known.
    fn length(&self, backlog: &QueueBacklog, end: u64) -> (u64, u64) {
        let (known_count, bytes) = (self.lookahead.known_count, self.lookahead.value_bytes);
        if !self.is_read_far_enough
            || known_count == 0
            || self.lookahead.first_unread(None) >= self.scanned_end
        {
            return (known_count, bytes);
        }
        let ready_count = self.ready_count(backlog, end);
        (ready_count, ready_count.saturating_mul(bytes / known_count).max(bytes))
    }

    pub(super) fn drops_head(&self) -> bool {
        !self.config.refuses_overflow
            && (self.config.ready_records_max.is_some() || self.config.bytes_max.is_some())
    }

    fn is_too_long(&self, backlog: &QueueBacklog, end: u64) -> bool {
        self.drops_head() && {
            let (count, bytes) = self.length(backlog, end);
            self.config.ready_records_max.is_some_and(|max| count > max)
                || self.config.bytes_max.is_some_and(|max| bytes > max)
        }
    }

    /// How many more records the queue takes; `None`: it refuses none.
    pub(super) fn room(&self, backlog: &QueueBacklog, next_offset: u64) -> Option<u64> {
        let ready_count = self.config.refuses_overflow.then(|| self.ready_count(backlog, next_offset))?;
        match self.config.bytes_max.is_some_and(|max| self.length(backlog, next_offset).1 >= max) {
            true => Some(0),
            false => self.config.ready_records_max.map(|max| max.saturating_sub(ready_count)),
        }
    }
}
