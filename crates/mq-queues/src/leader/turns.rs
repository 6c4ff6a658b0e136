//! A queue's part of the leader's turn: the order of its steps, and when it needs the next turn.

use super::context::TurnContext;
use super::queue::Queue;
use super::{leases, parked};
use mq_model::Alarm;
use mq_model::invariants::Check;
use mq_model::queues::Change;

/// When time alone may give the queue something to do.
pub(super) fn alarm(queue: &Queue) -> Alarm {
    let has_consumers = !queue.pulls.is_empty() || !queue.consumers.all.is_empty();
    let is_empty = queue.is_read_far_enough
        && queue.lookahead.known_count == 0
        && queue.taken.len() == 0
        && queue.filter.aside.is_empty();
    let is_in_use = (has_consumers && !is_empty) || queue.credit.expects_callers();
    let has_work =
        queue.scan_pause.is_some() || queue.lookahead.has_woken() || !queue.keeper.changed.is_empty();
    if is_in_use || has_work {
        return Alarm::NOW;
    }
    let wish_ends_ms = queue.filter.wishes.next_expiry_ms();
    let timeouts = [
        queue.pulls.next_deadline_ms(),
        queue.consumers.next_lease_end_ms(),
        queue.drops_from_ms,
        queue.abandoned_at_ms(),
        queue.taken.next_expiry_ms,
        wish_ends_ms,
        queue.limits_suspended_ms.as_ref().map(|suspended_ms| suspended_ms.end),
        queue.waiting.alarm_ms(),
    ];
    let expiries = queue.lookahead.oldest().map(|head| head.known.expires_at_ms.saturating_add(1));
    Alarm {
        monotonic_ms: timeouts.into_iter().flatten().min().unwrap_or(u64::MAX),
        wall_ms: expiries
            .chain(queue.parked.next_due_ms())
            .chain(queue.forgetting.due_ms)
            .chain([queue.handover.cleanup_ms])
            .min()
            .unwrap_or(i64::MAX),
    }
}

/// Does all that is due: ends leases and locks, wakes and expires records, answers pulls, and scans ahead.
pub(super) fn run(queue: &mut Queue, context: &mut TurnContext<'_>) {
    let now_ms = context.now_ms();
    if queue.filter.expire_wishes(now_ms) {
        queue.rebuild(context.backlog(queue.id));
    }
    // New pulls are refused after a hand-over, and an idle one would still get records that the standby delivers too.
    if context.image.catalog.hand_over.is_some() {
        queue.end_pulls_of_consumers(context);
    }
    queue.waiting.expire(now_ms);
    leases::expire(queue, context);
    queue.expire_locks(context);
    queue.keeper.prune_orphans(&queue.taken);
    parked::wake_due(queue, context);
    parked::wake_followers(queue, context);
    if queue.consumers.subscribers_count > 0 {
        queue.used_at_ms = now_ms;
        if queue.subscribed_at_ms.replace(now_ms).is_none() && queue.config.ends_with_consumers {
            context.commands.add_for_queue(queue.id, Change::Subscribe(()));
        }
    }
    while let Some(id) = queue.consumers.with_new_losses.pop_first() {
        queue.end_pull(Some(id), context); // its next pull gets the losses
    }
    queue.lookahead.keys.iter_mut().for_each(|keys| keys.advance(context.steady_ms));
    queue.handover.review_unidentified(&queue.taken, &queue.lookahead);
    queue.count_credit(context);
    queue.serve_pulls(context);
    if std::mem::take(&mut queue.retries.has_passed_over) {
        queue.serve_pulls(context);
    }
    let rates = queue.lookahead.keys.as_mut().and_then(|keys| keys.rates.as_mut());
    queue.handover.log_rests(queue.id, rates, context);
    queue.count_credit(context);
    queue.borrow_permits(context);
    queue.admit_woken(context);
    queue.expire_and_drop_head(context);
    queue.scan_ahead(context);
    queue.forgetting.forget_old(queue.id, queue.config.outcome_ttl_ms, context);
    queue.keeper.log(queue.id, &queue.taken, &queue.consumers, context);
    context.backlog(queue.id).assert_counts(Check::ALWAYS);
    queue.assert_counts(Check::ALWAYS);
}
