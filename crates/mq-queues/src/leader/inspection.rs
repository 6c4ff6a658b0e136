//! What a leader tells about a queue: its counts, its consumers and its records.

use super::conditions::version_of;
use super::context::TurnContext;
use super::obstacles;
use super::queue::Queue;
use super::taken::Lock;
use super::tally::Length;
use mq_model::queues::{
    ConsumerId, ConsumerSummary, Item, PEEK_ITEMS_MAX, Peek, Peeked, Selection, Status, Summary,
};
use mq_types::Offset;
use std::ops::Range;

/// The most consumers that a description lists.
const CONSUMERS_LISTED_MAX_COUNT: usize = 1_000;
/// The most ranges of offsets that a description has in each list of discards.
const DISCARDS_LISTED_MAX_COUNT: usize = 20;
/// The most taken records that a summary examines for the size of the locked ones.
const SAMPLED_MAX_COUNT: usize = 256;

pub(super) fn summary_of(queue: &mut Queue, context: &TurnContext<'_>) -> Summary {
    let obstacle = obstacles::for_health(queue, context).unwrap_or_default();
    let (backlog, end) = (context.backlog(queue.id), context.offsets.end);
    let oldest_taken = queue.taken.iter().find_map(|(_, taken)| taken.known);
    let oldest = queue.lookahead.oldest().map(|head| head.known).chain(oldest_taken);
    // The surplus of a queue that is too long is about to die.
    let ready_records_max = queue.config.ready_records_max.filter(|_| !queue.config.refuses_overflow);
    let ready_count = queue.ready_count(backlog, end).min(ready_records_max.unwrap_or(u64::MAX));
    Summary {
        queue: queue.id,
        ready_count,
        ready_bytes: extrapolated_bytes(queue.lookahead.length(), ready_count),
        locked_bytes: locked_bytes(queue),
        locked_count: queue.taken.locked_count,
        parked_count: backlog.parked_count(),
        dead_count: backlog.dead_count(),
        committed_count: backlog.committed_count(),
        wanted_filter: None,
        expects_deaths: false,
        as_of_ms: None,
        trimmed_count: backlog.trimmed_count,
        oldest_offset: backlog.first().min(end).0,
        oldest_appended_at_ms: oldest
            .map(|known| known.appended_at_ms)
            .chain(queue.filter.stopped_at_ms)
            .min(),
        consumers: Vec::new(),
        obstacle,
        inherited_committed_count: queue.inherited_committed_count,
        totals: queue.totals.clone(),
        discards: backlog.discards.encode(0),
        is_abandoned: queue.abandoned_at_ms().is_some_and(|at_ms| at_ms <= context.now_ms()),
        is_pinning: queue.pinning_below.is_some(),
        subscribers_count: queue.consumers.subscribers_count,
    }
}

fn locked_bytes(queue: &Queue) -> Option<u64> {
    let mut sample = Length::default();
    for (_, taken) in queue.taken.iter().take(SAMPLED_MAX_COUNT) {
        if let Some(known) = taken.lock().and(taken.known) {
            sample.count += 1;
            sample.value_bytes += u64::from(known.value_bytes);
        }
    }
    extrapolated_bytes(sample, queue.taken.locked_count)
}

/// The size of `count` records like those of the sample. An exact size would require reading the whole backlog.
fn extrapolated_bytes(sample: Length, count: u64) -> Option<u64> {
    if count == 0 {
        return Some(0);
    }
    let size_bytes = (u128::from(sample.value_bytes) * u128::from(count)).checked_div(sample.count.into())?;
    size_bytes.try_into().ok()
}

pub(super) fn describe(queue: &mut Queue, is_use: bool, context: &TurnContext<'_>) -> Summary {
    if is_use {
        queue.used_at_ms = context.now_ms();
        return summary_of(queue, context);
    }
    queue.count_held();
    let summary = Summary { consumers: list_consumers(queue), ..summary_of(queue, context) };
    Summary {
        obstacle: obstacles::for_description(queue, context).unwrap_or_default(),
        wanted_filter: queue.filter.wishes.refused(context.now_ms()),
        discards: context.backlog(queue.id).discards.encode(DISCARDS_LISTED_MAX_COUNT),
        expects_deaths: context.applied < queue.last_death
            || queue.may_drop_below(context.offsets.end, context),
        as_of_ms: Some(queue.death_times.bound_ms(context.now.wall_ms)),
        ..summary
    }
}

/// The consumers, with the members that a dispatcher has named in its place.
fn list_consumers(queue: &Queue) -> Vec<ConsumerSummary> {
    let all = &queue.consumers.all;
    let is_waiting = |id: ConsumerId| queue.pulls.oldest_of(Some(id)).is_some();
    let known = all.iter().filter(|(_, consumer)| consumer.members_count == 0).map(|(id, consumer)| {
        let is_idle_member = consumer.held_count == 0 && consumer.dispatcher.is_some_and(is_waiting);
        ConsumerSummary {
            label: consumer.label.clone(),
            locked_count: consumer.held_count,
            is_waiting: is_waiting(*id) || is_idle_member,
        }
    });
    let named = all.iter().flat_map(|(id, dispatcher)| {
        let unknown = dispatcher.members.iter().filter(|member| !all.contains_key(&member.consumer));
        unknown.map(|member| ConsumerSummary {
            label: member.label.clone(),
            locked_count: 0,
            is_waiting: is_waiting(*id),
        })
    });
    known.chain(named).take(CONSUMERS_LISTED_MAX_COUNT).collect()
}

pub(super) fn list_records(queue: &Queue, peek: &Peek, context: &TurnContext<'_>) -> Peeked {
    let selection = peek.selection();
    let end = match selection {
        Selection::Pinning => context.offsets.end.min(queue.pinning_below.unwrap_or_default()),
        _ => context.offsets.end,
    };
    let asked = Offset(peek.from)..end;
    let searched = match selection {
        Selection::Committed => {
            let committed = queue.committed.overlapping(&asked).take(PEEK_ITEMS_MAX as usize);
            committed.map(|run| run.start.max(asked.start)..run.end.min(end)).collect()
        }
        _ => vec![asked],
    };
    let runs = searched.into_iter().flat_map(|offsets| context.backlog(queue.id).within(offsets));
    let label = |lock: &Lock| match queue.consumers.owner(lock.owner) {
        Some(consumer) => Some(consumer.label.clone()),
        None => queue.pollers.label(lock.label?).map(str::to_owned),
    };
    let selected = runs
        .flat_map(|(run, status)| select(queue, run, status, selection, context).map(move |at| (at, status)));
    let items = selected.take(peek.items_max.min(PEEK_ITEMS_MAX) as usize).map(|(offset, status)| {
        let lock = queue.taken.get(offset).and_then(|taken| taken.lock());
        Item {
            offset: offset.0,
            location: context.state.location(offset).0,
            attempts: status.attempts,
            due_ms: status
                .due_ms
                .map(|due_ms| if status.is_committed { context.now.wall_ms } else { due_ms }),
            death: status.death.as_deref().cloned(),
            holder: lock.map(|lock| label(lock).unwrap_or_default()),
            locked_at_ms: lock.and_then(|lock| lock.taken_at_ms),
            version: version_of(queue.id, offset, lock, status.death.as_deref()),
        }
    });
    Peeked { items: items.collect() }
}

/// The offsets of a run that a peek lists.
fn select<'a>(
    queue: &'a Queue,
    run: Range<Offset>,
    status: &Status,
    selection: Selection,
    context: &'a TurnContext<'_>,
) -> Box<dyn Iterator<Item = Offset> + 'a> {
    let all = Offset::each(run.clone());
    match selection {
        Selection::All if !status.is_rolled_back => Box::new(all),
        Selection::Parked if status.due_ms.is_some() => Box::new(all),
        Selection::Dead if status.death.is_some() => Box::new(all),
        Selection::Committed if status.is_committed => Box::new(all),
        Selection::Ready if status.is_ready() => {
            Box::new(all.filter(|offset| queue.taken.get(*offset).is_none()))
        }
        Selection::Locked => Box::new(queue.taken.locked_within(run)),
        Selection::Pinning => Box::new(all.filter(|offset| {
            queue.pinning_below.is_some_and(|below| context.state.location(*offset) < below)
        })),
        Selection::All | Selection::Parked | Selection::Dead | Selection::Ready | Selection::Committed => {
            Box::new(std::iter::empty())
        }
    }
}
