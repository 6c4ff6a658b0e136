//! How long consumers keep their locks.
//!
//! A consumer's broker renews its *lease* with each pull, and the locks end with the lease. A worker's stream, however, can
//! break while its jobs are running well. So the consumer of a *session* is first *detached*, and gets one more lease. The
//! session's next consumer, on any broker, takes over the locks that the worker names.
//!
//! ```text
//! attached --stream lost, lease over, new leader--> detached --lease over--> all locks end
//!     '-------------------------------------------------'--next consumer--> the named locks move, and the others end
//! ```

use super::acks::DISCONNECTED;
use super::consumers::Departure;
use super::context::TurnContext;
use super::kept_locks::time_left_ms;
use super::queue::Queue;
use super::taken::{Hold, Lock, Owner, TakenRecord};
use mq_model::api::{Error, invalid};
use mq_model::queues::{
    ConsumerId, LEASE_MS, LossCause, LostLock, Prefetch, Presence, Pull, Role, Session, Token,
};
use mq_types::{Offset, planted};
use std::collections::BTreeMap;

/// Takes a consumer's sign of life. Returns false if it is late, or if the consumer must first name its locks.
pub(super) fn renew(
    queue: &mut Queue,
    presence: Presence,
    pull: &Pull,
    context: &mut TurnContext<'_>,
) -> Result<bool, Error> {
    let id = presence.consumer;
    let role = presence.role();
    let last_sequence = queue.consumers.all.get(&id).map(|known| known.sequence);
    if last_sequence.map_or(presence.held.is_none(), |last| presence.sequence <= last) {
        return Ok(false);
    }
    if queue.consumers.excludes(id, role) {
        return Err(Error::QueueInUse { group: queue.name.clone() });
    }
    let predecessor = presence.session.map_or(Ok(None), |session| predecessor(queue, id, session))?;

    queue.end_pull(Some(id), context);
    let consumer = queue.consumers.renew_lease(id, role, presence.priority, context.now_ms());
    let is_reply_lost = std::mem::replace(&mut consumer.sequence, presence.sequence) > presence.answered;
    let last_locks = std::mem::take(&mut consumer.last_locks);
    consumer.losses.confirm(is_reply_lost);
    consumer.follows_locks = presence.follows_locks;
    consumer.has_other_records = presence.has_other_records;
    if !presence.members.is_empty() {
        consumer.members = presence.members;
    }
    if last_sequence.is_none() {
        consumer.label = presence.label;
        presence.session.into_iter().for_each(|session| queue.consumers.set_session(id, session));
    }
    queue.consumers.set_dispatching(id, presence.members_count, presence.dispatcher);
    if let Some(dispatcher) = presence.dispatcher
        && pull.records_max > 0
        && queue.pulls.oldest_of(Some(dispatcher)).is_none()
    {
        let prefetch = Prefetch { records: presence.rival_credit, bytes: u64::MAX, ..Prefetch::default() };
        queue.consumers.set_prefetch(dispatcher, prefetch);
    }
    for token in last_locks {
        if is_reply_lost && queue.lock_of(token).is_some() {
            queue.put_back(Offset(token.offset), context.backlog(queue.id), true);
            queue.credit.restore(1);
        }
    }

    if let Some(held) = presence.held {
        take_over(queue, id, predecessor, held.tokens, pull, context);
    }
    queue.count_held();
    pull.prefetch.into_iter().for_each(|prefetch| queue.consumers.set_prefetch(id, prefetch));
    if last_sequence.is_none() && presence.answered > 0 {
        queue.credit.restore(queue.consumers.all[&id].credit()); // it has had this credit at an earlier leader
    }

    // A consumer that has left before this leader has heard of it may have done so for want of a leader.
    let is_interrupted = presence.is_interrupted || last_sequence.is_none();
    let departure = if is_interrupted { Departure::Interruption } else { Departure::OfClient };
    if role == Role::Gone {
        if pull.keeps_locks {
            orphan_locks(queue, id, context);
        }
        remove(queue, id, departure, context);
    } else if presence.is_detached {
        detach(queue, id, departure, context);
    } else if presence.is_finishing {
        queue.consumers.finish(id);
    }
    Ok(true)
}

/// The consumer from which this one takes a session over.
fn predecessor(queue: &Queue, id: ConsumerId, session: Session) -> Result<Option<ConsumerId>, Error> {
    let Some(other) = queue.consumers.of_session(session).filter(|other| *other != id) else {
        return Ok(None);
    };
    let newest = queue.consumers.all[&other].session.expect("the consumer has this session").stream_number;
    let own = session.stream_number;
    if own < newest || (own == newest && other != stand_in(session)) {
        let problem = format!(
            "it is {own}, but the session has reached {newest}; use a greater number for each new stream"
        );
        return Err(invalid("stream_number", problem));
    }
    Ok(Some(other))
}

/// Gives a consumer the locks that it names, if they are those of its predecessor or of an earlier leader. The others are lost.
fn take_over(
    queue: &mut Queue,
    id: ConsumerId,
    predecessor: Option<ConsumerId>,
    mut tokens: Vec<Token>,
    pull: &Pull,
    context: &mut TurnContext<'_>,
) {
    if planted!("resume_keeps_unnamed_locks") {
        tokens.extend(predecessor.into_iter().flat_map(|id| locks_of(queue, id)).map(|lock| lock.token));
    }

    let owner = Owner::Consumer(queue.consumers.all[&id].consumer_slot);
    let previous_owner = predecessor.map(|id| Owner::Consumer(queue.consumers.all[&id].consumer_slot));
    let previous = previous_owner.and_then(|owner| queue.consumers.owner_mut(owner));
    let losses = previous.map(|consumer| consumer.losses.take()).unwrap_or_default();
    let causes = BTreeMap::from_iter(losses.iter().map(|lost: &LostLock| (lost.token, lost.cause())));

    for token in tokens {
        let offset = Offset(token.offset);
        if let Some(&lock) = queue.lock_of(token).filter(|lock| Some(lock.owner) == previous_owner) {
            queue.hold(offset, Hold::Locked(Lock { owner, ..lock }), context);
            continue;
        }

        let kept = context.backlog(queue.id).kept_locks.get(&offset);
        let kept_ms = kept.map_or(0, |kept| time_left_ms(kept, context.now.wall_ms));
        let lock = Lock::new(token, owner, context.now_ms() + kept_ms.max(pull.lock_ms.into()));
        queue.claim(Lock { is_kept: pull.keeps_locks, ..lock }, context);
        if queue.lock_of(token).is_none() {
            queue.consumers.note_loss(&lock, causes.get(&token).copied().unwrap_or(LossCause::Other));
        }
    }
    if let Some(predecessor) = predecessor {
        remove(queue, predecessor, Departure::Interruption, context);
    }
}

/// Ends the leases that are over.
pub(super) fn expire(queue: &mut Queue, context: &mut TurnContext<'_>) {
    for id in queue.consumers.expired(context.now_ms()) {
        match queue.consumers.all[&id].detached_by {
            Some(departure) => {
                if planted!("lock_outlives_session") {
                    orphan_locks(queue, id, context);
                }
                remove(queue, id, departure, context);
            }
            None if planted!("broker_failure_counts_an_attempt") => {
                detach(queue, id, Departure::OfClient, context);
            }
            // Brokers renew the leases, so it is the broker that has failed.
            None => detach(queue, id, Departure::Interruption, context),
        }
    }
}

/// Keeps the locks of a consumer's session for one more lease. Without such locks, the consumer ends.
fn detach(queue: &mut Queue, id: ConsumerId, departure: Departure, context: &mut TurnContext<'_>) {
    queue.count_held();
    let consumer = &queue.consumers.all[&id];
    if consumer.session.is_none() || consumer.held_count == 0 || planted!("session_ends_with_stream") {
        return remove(queue, id, departure, context);
    }
    queue.end_pull(Some(id), context);
    queue.consumers.detach(id, departure, context.now_ms());
}

/// Removes a consumer. Its records are ready again before later ones are delivered.
fn remove(queue: &mut Queue, id: ConsumerId, departure: Departure, context: &mut TurnContext<'_>) {
    queue.end_pull(Some(id), context);
    for lock in locks_of(queue, id) {
        match departure {
            Departure::OfClient => queue.fail_unanswered(lock, Some(0), DISCONNECTED, context),
            Departure::Interruption => queue.give_back(Offset(lock.token.offset), context),
        }
        queue.paused_until = context.entry;
    }
    queue.consumers.remove(id);
}

/// Lets the locks of a consumer without a session outlast it. The worker settles them through another broker.
fn orphan_locks(queue: &mut Queue, id: ConsumerId, context: &mut TurnContext<'_>) {
    for lock in locks_of(queue, id) {
        let orphan = Lock { owner: Owner::Anonymous(None), is_kept: true, is_excused: true, ..lock };
        queue.hold(Offset(lock.token.offset), Hold::Locked(orphan), context);
        queue.keeper.orphans.push(lock.token);
    }
}

fn locks_of(queue: &mut Queue, id: ConsumerId) -> Vec<Lock> {
    queue.count_held();
    let offsets = queue.consumers.all[&id].held.iter().cloned().flat_map(Offset::each);
    let locks = offsets.map(|offset| queue.taken.get(offset).and_then(TakenRecord::lock));
    locks.map(|lock| *lock.expect("a consumer's offsets are those of its locks")).collect()
}

/// The consumer that keeps a session's restored locks until the new leader hears of the real one.
fn stand_in(session: Session) -> ConsumerId {
    ConsumerId { number: session.id, broker: 0 }
}

/// Takes over the locks that earlier leaders have logged.
pub(super) fn restore_locks(queue: &mut Queue, context: &mut TurnContext<'_>) {
    assert!(queue.consumers.all.is_empty(), "locks are restored before the first request");
    let now_ms = context.now_ms();
    for (offset, kept) in &context.backlog(queue.id).kept_locks {
        let expires_ms = now_ms + time_left_ms(kept, context.now.wall_ms);
        let mut lock = Lock { is_kept: true, ..Lock::new(kept.token, Owner::Anonymous(None), expires_ms) };
        if let Some(session) = kept.session {
            let consumer = queue.consumers.renew_lease(stand_in(session), Role::Holder, 0, now_ms);
            "(a worker of the previous leader)".clone_into(&mut consumer.label);
            consumer.follows_locks = true;
            lock.owner = Owner::Consumer(consumer.consumer_slot);
            let newest = consumer.session.map_or(session, |known| known.max(session));
            queue.consumers.set_session(stand_in(session), newest);
        } else {
            lock.is_excused = true;
            if kept.has_consumer {
                // A consumer that does not name the lock has failed, or has never received the record.
                lock.expires_ms = expires_ms.min(now_ms + LEASE_MS);
            }
        }

        if expires_ms > now_ms && queue.claim(lock, context) {
            queue.keeper.changed.remove(offset);
            queue.keeper.orphans.extend(kept.session.is_none().then_some(kept.token));
        } else {
            queue.keeper.changed.insert(*offset);
        }
    }
    for id in Vec::from_iter(queue.consumers.all.keys().copied()) {
        detach(queue, id, Departure::Interruption, context);
    }
}
