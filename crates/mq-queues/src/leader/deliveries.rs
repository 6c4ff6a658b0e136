//! Deliveries: which records a pull gets when it is its turn, and their locks.
//!
//! No record is delivered before a *delivery bound* above it is committed. So the next leader knows which records may have been
//! delivered, although most locks are not logged.

use super::consumers::{Consumer, Identity};
use super::context::TurnContext;
use super::credit::Moment;
use super::limits::Later;
use super::lookahead::{Head, Known};
use super::queue::Queue;
use super::taken::{Hold, Lock, Owner};
use super::waiting_pulls::WaitingPull;
use crate::failures::{further_attempt, is_final_delivery};
use crate::isolation::may_share_batch;
use mq_model::queues::{Change, Delivery, Pulled, Token};
use mq_types::Offset;

/// Locks up to `share` records for a pull. `None`: there is none for it.
pub(super) fn deliver(
    queue: &mut Queue,
    pull: &WaitingPull,
    share: u64,
    context: &mut TurnContext<'_>,
) -> Option<Pulled> {
    let sorting_from = queue.sorting.front().map_or(Offset::MAX, |(_, offset)| *offset);
    if queue.sorts(context) && queue.lookahead.first_unread(Some(0)).min(sorting_from) < pull.arrival_end {
        return None; // a record of higher priority may be among those that have no level yet
    }
    if queue.awaits_counting(pull.arrival_end, context) || awaits_stagger(queue, pull, context) {
        return None;
    }
    let consumer = pull.consumer.and_then(|id| queue.consumers.all.get(&id));
    let owner = consumer.map_or(Owner::Anonymous(pull.broker), |it| Owner::Consumer(it.consumer_slot));
    let identity = consumer.map(Consumer::identity);
    let expires_ms = context.now_ms() + u64::from(pull.lock_ms);
    let taken_at_ms = Some(context.now.wall_ms);
    let locked = |delivery: &Delivery| Lock {
        label: pull.label,
        taken_at_ms,
        size_bytes: delivery.size_bytes,
        is_suspect: delivery.further_attempt > 0,
        is_kept: pull.keeps_locks,
        ..Lock::new(delivery.token, owner, expires_ms)
    };

    let (mut deliveries, mut total_bytes) = (Vec::new(), 0);
    let mut later = None;
    let mut next = Some(next_for(queue, pull, identity, &mut later, context)?);
    while let Some(Head { offset, known, .. }) = next.filter(|head| {
        let fits = deliveries.is_empty() || total_bytes + u64::from(head.known.size_bytes) <= pull.bytes_max;
        fits && (deliveries.len() as u64) < share.min(pull.records_max.into())
    }) {
        let mut delivery = next_delivery(queue, offset, known, pull, context);
        if deliveries.first().is_some_and(|first| !may_share_batch(first, &delivery)) {
            break;
        }
        if delivery.further_attempt > 0 {
            queue.suspend_limits(context.now_ms());
        }

        *context.last_lock = delivery.token.number;
        delivery.token = context.sign(queue.id, delivery.token);
        count_delivery(queue, &delivery, known.key);
        queue.hold(offset, Hold::Locked(locked(&delivery)), context);
        total_bytes += u64::from(delivery.size_bytes);
        deliveries.push(delivery);
        next = next_for(queue, pull, identity, &mut later, context);
    }

    let has_room = pull.records_max == 0 || deliveries.len() < pull.records_max as usize;
    if let Some(head) = next.filter(|head| has_room && head.known.was_delivered) {
        queue.retries.offer(head.offset, identity, pull.consumer, context.now_ms());
    }

    if let [only] = deliveries.as_slice()
        && (only.is_isolated || pull.is_whole_batch)
    {
        queue.hold(Offset(only.token.offset), Hold::Locked(Lock { is_alone: true, ..locked(only) }), context);
    }

    let pulled =
        Pulled { deliveries, lock_ms: pull.lock_ms, has_more: next.is_some(), ..queue.nothing(context) };
    if let Some(consumer) = queue.consumers.owner_mut(owner) {
        consumer.last_locks.extend(pulled.deliveries.iter().map(|delivery| delivery.token));
    }
    Some(pulled)
}

fn awaits_stagger(queue: &mut Queue, pull: &WaitingPull, context: &TurnContext<'_>) -> bool {
    let Some(broker) = pull.broker else { return false };
    let position = || context.image.brokers.keys().filter(|other| **other < broker).count();
    queue.stagger.take_if(|stagger| stagger.has_ended(position(), context.now_ms()));
    queue.stagger.is_some()
}

fn count_delivery(queue: &mut Queue, delivery: &Delivery, key: u64) {
    queue.credit.use_one();
    queue.permits.use_one();
    queue.lookahead.keys.iter_mut().for_each(|keys| keys.note_delivery(key));
    queue.totals.delivered += 1;
    if delivery.is_redelivered {
        queue.totals.redelivered += 1;
        queue.retries.forget(Offset(delivery.token.offset).alone());
    }
}

/// The record to deliver next, unless this pull must leave it to others (`retries`). Only a subscriber does so, because
/// other callers would take an empty reply for an empty queue.
fn next_for(
    queue: &mut Queue,
    pull: &WaitingPull,
    identity: Option<Identity>,
    later: &mut Later,
    context: &mut TurnContext<'_>,
) -> Option<Head> {
    let head = next_to_deliver(queue, later, context)?;
    let is_passed_over = head.known.was_delivered
        && !pull.is_of_holder
        && identity.is_some_and(|who| {
            let has_rival = pull.has_local_rival || queue.pulls.count_of(pull.priority) > 1;
            queue.retries.passes_over(head.offset, who, has_rival, context.now_ms())
        });
    (!is_passed_over).then_some(head)
}

/// The delivery of a record with the next lock, still unsigned.
fn next_delivery(
    queue: &mut Queue,
    offset: Offset,
    known: Known,
    pull: &WaitingPull,
    context: &TurnContext<'_>,
) -> Delivery {
    let status = if known.was_delivered { context.backlog(queue.id).status(offset) } else { None };
    let attempts_max = if queue.delivers_check_backs { None } else { queue.config.attempts_max };

    let term = context.term.0;
    let number = *context.last_lock + 1;
    let delivery = Delivery {
        token: Token { term, number, offset: offset.0, attempts: known.attempts, secret: 0 },
        location: context.state.location(offset).0,
        size_bytes: known.size_bytes,
        is_redelivered: known.was_delivered || offset < queue.inherited_bound,
        returns_count: status.map_or(0, |status| status.returns_count),
        further_attempt: status.map_or(0, |status| further_attempt(status, attempts_max)),
        is_isolated: false,
    };

    // A final delivery is always alone, as in Kafka, because a client may release a whole batch for one bad record.
    let is_isolated = pull.consumer.is_none()
        && (status.is_some_and(|status| is_final_delivery(status, attempts_max))
            || queue.isolation.isolates(&delivery, pull.lock_ms, context.now_ms()));
    Delivery { is_isolated, ..delivery }
}

/// The record to deliver next. Records before it that should have died before there was credit do so now.
fn next_to_deliver(queue: &mut Queue, later: &mut Later, context: &mut TurnContext<'_>) -> Option<Head> {
    let backlog = context.backlog(queue.id);
    let takes_new = !queue.is_backlog_full(backlog, context);
    while context.locks_left > 0 && !queue.is_at_lock_limit() && queue.allowed_count(context) > 0 {
        let is_allowed = |known: &Known| takes_new || is_spared_when_full(known);
        let head = queue.lookahead.head(readable_end(queue, context), is_allowed)?;
        if queue.replaced.contains_key(&head.offset) {
            return None;
        }
        if let Some(cause) = queue.missed_death(&head, later, Moment::now(context)) {
            queue.dead_letter(head.offset, cause, "", context);
        } else {
            raise_delivery_bound(queue, head.offset, context);
            let is_covered = head.offset < backlog.delivery_bound;
            return (is_covered || mq_types::planted!("mark_committed_after_delivery")).then_some(head);
        }
    }
    None
}

/// About how many records could be delivered if there were permits for them, up to `count_max`.
pub(super) fn deliverable_count(queue: &mut Queue, count_max: u64, context: &TurnContext<'_>) -> u64 {
    let available_count = queue.lookahead.available_count().min(count_max);
    if !queue.is_backlog_full(context.backlog(queue.id), context) {
        return available_count;
    }
    if queue.lookahead.head(readable_end(queue, context), is_spared_when_full).is_none() {
        return 0;
    }

    // With rules for keys, the next record need not be among the oldest.
    let spared_count = queue.lookahead.leading_count(available_count, is_spared_when_full).max(1);
    spared_count.min(available_count)
}

/// True if a full backlog still delivers this record, because it has a run of its own already.
fn is_spared_when_full(known: &Known) -> bool {
    known.was_delivered || known.was_delayed
}

/// Unread records below this offset hold up the bands of lower priority.
fn readable_end(queue: &Queue, context: &TurnContext<'_>) -> Offset {
    if queue.scan_pause.is_some() { Offset(0) } else { context.offsets.end }
}

pub(super) fn raise_delivery_bound(queue: &mut Queue, offset: Offset, context: &mut TurnContext<'_>) {
    let ahead = context.limits.delivery_bound_ahead_count;
    if offset + ahead.div_ceil(2) > queue.proposed_bound {
        queue.proposed_bound = offset + ahead;
        context.commands.add_for_queue(queue.id, Change::RaiseDeliveryBound(queue.proposed_bound.0));
    }
}
