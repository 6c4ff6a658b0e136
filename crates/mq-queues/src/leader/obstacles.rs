//! Why records are not delivered, in words for operators.

use super::context::TurnContext;
use super::queue::{Queue, ScanPause};
use super::taken::Lock;
use mq_model::queues::LEASE_MS;
use mq_types::Offset;

const BACKLOG_FULL: &str = "too many records are parked or dead, so no new ones are tried; redrive or purge the dead ones, or \
    raise limits.queue_state_bytes_max";

/// Why ready records are kept from consumers.
enum Obstacle {
    /// A pause or a limit of the queue's flow control. That is no matter of health.
    FlowControl(String),
    /// Something that an operator may have to resolve.
    Other(String),
}

/// What health reports: a limit of the broker, or the reason why a record has long been kept from a worker with room.
pub(super) fn for_health(queue: &mut Queue, context: &TurnContext<'_>) -> Option<String> {
    limit_reached(queue, context).or_else(|| lasting_obstacle(queue, context))
}

fn lasting_obstacle(queue: &mut Queue, context: &TurnContext<'_>) -> Option<String> {
    let has_filter_conflict =
        !queue.filter.aside.is_empty() && queue.filter.wishes.refused(context.now_ms()).is_some();
    if !has_room(queue) && !has_filter_conflict {
        return None;
    }

    let backlog = context.backlog(queue.id);
    let is_delayed = queue.lookahead.waits_for_keys() && queue.lookahead.waits_for_parked(backlog);
    let ready = queue.lookahead.oldest().map(|head| head.offset).min().unwrap_or(backlog.first());
    let conflict =
        "records are kept for a consumer with a different filter; give all consumers the same filter";
    let found = orphaned(queue)
        .or_else(|| has_filter_conflict.then(|| (backlog.first(), conflict.to_owned())))
        .or_else(|| match withholding(queue, context)? {
            Obstacle::Other(obstacle) if !is_delayed => Some((ready, obstacle)),
            Obstacle::Other(_) | Obstacle::FlowControl(_) => None,
        });
    let Some((offset, obstacle)) = found else {
        queue.waiting.stop();
        return None;
    };
    queue.waiting.observe(offset, context.now_ms()).then_some(obstacle)
}

/// What a description of the queue reports.
pub(super) fn for_description(queue: &mut Queue, context: &TurnContext<'_>) -> Option<String> {
    if queue.commits_when_due {
        return limit_reached(queue, context);
    }
    let isolating = isolating(queue);
    let detached = detached(queue);
    let orphaned = orphaned(queue).map(|(_, obstacle)| obstacle);
    let has_no_other = isolating.is_none() && detached.is_none() && orphaned.is_none();

    let ready = match withholding(queue, context) {
        Some(Obstacle::FlowControl(limit)) if has_no_other => {
            Some(format!("{}{limit}", mq_types::FindingCode::AS_CONFIGURED))
        }
        Some(Obstacle::FlowControl(obstacle) | Obstacle::Other(obstacle)) => Some(obstacle),
        None => lack_of_room(queue, context).map(str::to_owned),
    };
    let all = Vec::from_iter([isolating, ready, detached, orphaned].into_iter().flatten());
    (!all.is_empty()).then(|| all.join("; also, "))
}

fn has_room(queue: &Queue) -> bool {
    !queue.pulls.is_empty() || queue.waiting.is_polled()
}

fn has_ready(queue: &Queue, context: &TurnContext<'_>) -> bool {
    queue.ready_count(context.backlog(queue.id), context.offsets.end) > 0
}

/// Which of the broker's own limits keeps records from consumers that wait for them. Health reports this.
fn limit_reached(queue: &Queue, context: &TurnContext<'_>) -> Option<String> {
    let backlog = context.backlog(queue.id);
    if queue.commits_when_due {
        return Some(format!(
            "later records are not scheduled, because of {}",
            queue.scan_pause.as_ref()?.problem
        ));
    }
    if queue.pulls.is_empty() || queue.ready_count(backlog, context.offsets.end) == 0 {
        return None;
    }
    let has_unread = queue.lookahead.first_unread(None) < context.offsets.end;
    if queue.is_backlog_full(backlog, context) {
        Some(BACKLOG_FULL.to_owned())
    } else if queue.config.has_key_rules()
        && queue.lookahead.is_held_up_by_keys()
        && queue.is_read_far_enough
        && queue.is_surplus_full(context)
        && has_unread
    {
        Some(
            "so many records wait for earlier ones with their keys that later keys are not scanned; use more keys or \
             more partitions"
                .to_owned(),
        )
    } else {
        None
    }
}

/// Why the leader keeps ready records from consumers that ask for them.
fn withholding(queue: &mut Queue, context: &TurnContext<'_>) -> Option<Obstacle> {
    if queue.is_paused(context) {
        return Some(Obstacle::FlowControl(pause(queue, context)));
    }
    if !has_ready(queue, context) {
        return None;
    }
    blocking(queue, context).map(Obstacle::Other).or_else(|| awaited_turn(queue, context))
}

fn pause(queue: &Queue, context: &TurnContext<'_>) -> String {
    let until_ms = queue.config.throttle.paused_until_ms;
    if until_ms == i64::MAX {
        return "the queue is paused; mqctl queue resume ends that".to_owned();
    }
    let left_s = (until_ms - context.now.wall_ms).cast_unsigned().div_ceil(1_000);
    format!("the queue is paused for another {left_s} s; mqctl queue resume ends that")
}

/// What blocks deliveries whatever the consumers' room and the queue's rates are.
fn blocking(queue: &Queue, context: &TurnContext<'_>) -> Option<String> {
    let backlog = context.backlog(queue.id);
    Some(if queue.has_too_many_dead(backlog) {
        "it has reached its limit of dead letters (dead.max); redrive or purge them".to_owned()
    } else if queue.is_backlog_full(backlog, context) {
        BACKLOG_FULL.to_owned()
    } else if queue.is_at_lock_limit() {
        "consumers hold as many records as locks.max allows; they must acknowledge some".to_owned()
    } else if context.locks_left == 0 {
        format!(
            "consumers hold {} records of the partition; they must acknowledge some, and should ask for fewer",
            context.limits.locks_max_count
        )
    } else if queue.is_unsorted(context) {
        "the backlog is so long that later records wait behind it, whatever their priority; consume it, or raise \
         limits.queue_state_bytes_max"
            .to_owned()
    } else if let Some(ScanPause { problem, .. }) = &queue.scan_pause {
        format!("it cannot continue at {problem}; if this persists, cancel this record")
    } else {
        return None;
    })
}

/// What a consumer with room waits for in a queue that is not blocked.
fn awaited_turn(queue: &mut Queue, context: &TurnContext<'_>) -> Option<Obstacle> {
    if !has_room(queue) {
        return None;
    }

    let rate = if queue.lookahead.available_count() > 0 { queue.config.throttle.rate } else { None };
    // A single consumer that has credit waits for the rate too, and holds up nobody.
    let waits_for_single = queue.config.has_single_consumer
        && !queue.consumers.all.is_empty()
        && (rate.is_none() || queue.consumer_credit(context.now_ms()) == 0);

    Some(Obstacle::Other(if context.now_ms() < queue.grace_ends_ms {
        "the partition has a new leader, which briefly waits for consumers to report their locks".to_owned()
    } else if queue.lookahead.waits_for_keys() {
        return Some(rule_for_keys(queue));
    } else if waits_for_single {
        "only one consumer gets records (single.consumer), and it is at its prefetch limit or is being replaced".to_owned()
    } else if queue.consumers.has_credit_above(queue.pulls.iter().next().map_or(0, |first| first.priority)) {
        "they are reserved for a consumer of higher priority, which has room but is reading slowly".to_owned()
    } else if let Some(rate) = rate {
        return Some(Obstacle::FlowControl(format!("the queue delivers no faster than rate.max={rate}")));
    } else if queue.scans_count > 0 && !queue.pulls.is_empty() {
        format!(
            "the leader is reading the records from offset {} on; if this persists, check its disk and object store",
            queue.lookahead.first_unread(None)
        )
    } else {
        return None;
    }))
}

/// The rule for which records wait when no key is open.
fn rule_for_keys(queue: &Queue) -> Obstacle {
    let locks = queue.config.key_limits.locks_max.map(|max| format!("key.locks.max={max}"));
    let rate = queue.config.key_limits.rate.map(|rate| format!("key.rate.max={rate}"));
    let limits = Vec::from_iter(locks.into_iter().chain(rate));
    if limits.is_empty() {
        return Obstacle::Other("each record waits for an earlier one with its key (key.order)".to_owned());
    }
    Obstacle::FlowControl(format!("each record waits for the limit of its key ({})", limits.join(", ")))
}

fn lack_of_room(queue: &Queue, context: &TurnContext<'_>) -> Option<&'static str> {
    if !has_ready(queue, context) || !queue.pulls.is_empty() {
        None
    } else if queue.consumers.subscribers_count > 0 {
        Some("its consumers have reached their prefetch limit, or are reading slowly or throttled by a quota")
    } else if has_busy_poller(queue, context) {
        Some("its workers poll for records, and are busy with earlier ones")
    } else if queue.config.throttle.rate.is_some() {
        Some(
            "no consumer asks for records here; under rate.max, polling consumers ask one partition at a time",
        )
    } else {
        Some("no consumer asks for records")
    }
}

/// True if a worker that is no subscriber holds a record, or has just asked for one.
fn has_busy_poller(queue: &Queue, context: &TurnContext<'_>) -> bool {
    let is_held = |lock: &Lock| {
        !lock.is_excused && queue.consumers.owner(lock.owner).is_none_or(|it| it.detached_by.is_none())
    };
    queue.pollers.has_recent_poll(context.now_ms()) || queue.taken.locks().any(is_held)
}

fn isolating(queue: &Queue) -> Option<String> {
    let is_isolating = queue.limits_suspended_ms.is_some() && queue.taken.locks().any(|lock| lock.is_suspect);
    is_isolating.then(|| {
        "records that have reached the delivery limit together are delivered one at a time for a few seconds, to find a \
         poison message"
            .to_owned()
    })
}

fn detached(queue: &Queue) -> Option<String> {
    let detached = queue.consumers.all.values().filter(|consumer| consumer.detached_by.is_some());
    let count: u64 = detached.map(|consumer| consumer.held_count).sum();
    let grace_s = LEASE_MS / 1_000;
    (count > 0)
        .then(|| format!("disconnected workers have {grace_s} s to reconnect and keep their locks ({count})"))
}

/// One of the locks that nobody has renewed since they outlasted a restart, and what to do about them.
fn orphaned(queue: &Queue) -> Option<(Offset, String)> {
    let mut locks = queue.keeper.orphans.iter().filter_map(|token| queue.lock_of(*token));
    let offset = locks.find(|lock| lock.is_excused)?.token.offset;
    let obstacle = format!(
        "locks from before a restart or leader change have not been renewed, such as that of offset {offset}; if their \
         workers are gone, run mqctl queue release"
    );
    Some((Offset(offset), obstacle))
}
