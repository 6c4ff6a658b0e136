//! `mqctl queue list`, `describe` and `peek`.

use anyhow::bail;
use futures::{StreamExt, stream};
use jiff::Timestamp;
use mq_client::{
    ClientError,
    v1::{DescribeQueueResponse, ErrorReason, PeekRequest, QueuedRecord, RecordState},
};
use mq_types::printable::printable;

use super::{cluster::age_text, queue_reasons::filter_of, topic::config_table};
use crate::{
    cli::queue::{OneQueue, QueuePeek, State},
    exit::usage,
    json::queue::{Counts, DeadLetterRoute, Description, Partition, Queued, Summary},
    output::{counted, yes_or_no},
    session::{ErrorWithHint, Session},
    suggest::{name_hint, nearest},
    table::{Table, or_dash},
};

/// How many queues of a list are described at the same time.
const DESCRIPTIONS_CONCURRENT_MAX_COUNT: usize = 16;
/// How much of a key or a value a table shows, in characters.
const SHOWN_CHARS_MAX: usize = 60;

/// The group of the queue that the arguments name.
pub(super) async fn group_of(session: &Session, named: &OneQueue) -> anyhow::Result<String> {
    if let Some(group) = &named.group {
        return Ok(group.clone());
    }
    let topic = session.topic(&named.topic).await?.name;
    let queues = session.call(session.client.list_queues(Some(&topic))).await?;
    let groups: Vec<_> = queues.into_iter().map(|queue| queue.group).collect();
    match groups.as_slice() {
        [only] => Ok(only.clone()),
        [] => bail!("{topic} has no queue yet; mqctl consume {topic} --queue GROUP creates one"),
        _ => Err(usage(format!("{topic} has several queues; name the group too: {}", groups.join(", ")))),
    }
}

/// Describes the queue that the arguments name. If there is none, the error says which there are.
pub(super) async fn find(session: &Session, named: &OneQueue) -> anyhow::Result<Description> {
    find_described(session, named).await.map(Description::from)
}

/// The same as [`find`], as the broker has sent it.
pub(super) async fn find_described(
    session: &Session,
    named: &OneQueue,
) -> anyhow::Result<DescribeQueueResponse> {
    let (topic, group) = (&named.topic, group_of(session, named).await?);
    let error: ClientError = match session.call(session.client.describe_queue(topic, &group)).await {
        Ok(described) => return Ok(described),
        Err(error) => error.downcast()?,
    };
    if error.reason() != ErrorReason::UnknownQueue {
        return Err(error.into());
    }
    let groups = groups_on(session, topic).await.unwrap_or_default();
    let hint = name_hint(&group, &groups, &format!("queue list {topic}"));
    Err(ErrorWithHint { error, hint }.into())
}

/// The groups that have a queue on this topic, for hints. `None`: the broker does not say.
pub(super) async fn groups_on(session: &Session, topic: &str) -> Option<Vec<String>> {
    let queues = session.wait_for(session.client.list_queues(Some(topic))).await.ok()?;
    Some(queues.into_iter().map(|queue| queue.group).collect())
}

/// Warns that a queue was just created whose name is nearly that of one in `earlier`. A queue with a mistyped name gets
/// all records again, and may keep the topic from deleting them.
pub(super) fn warn_of_similar_queue(session: &Session, topic: &str, group: &str, earlier: &[String]) {
    let near = nearest(group, earlier.iter().map(String::as_str));
    if let Some(near) = near.filter(|_| earlier.iter().all(|other| other != group)) {
        session.say(&format!(
            "{group:?} is a new queue; did you mean {near:?}? mqctl queue delete {topic} {group} removes the new one"
        ));
    }
}

/// `queue list`.
pub(super) async fn list(session: &Session, topic: Option<String>) -> anyhow::Result<()> {
    if let Some(topic) = &topic {
        session.topic(topic).await?;
    }
    let queues = session.call(session.client.list_queues(topic.as_deref())).await?;
    let names = Vec::from_iter(queues.into_iter().map(|queue| (queue.topic, queue.group)));
    let summaries = summaries(session, &names).await?;
    let has_amqp_names =
        summaries.iter().any(|it| it.amqp_name.as_ref().is_some_and(|name| *name != it.topic));
    session.output.print(&summaries, |_| {
        let table = Table::of(&summaries).column("TOPIC", |it| &it.topic).column("GROUP", |it| &it.group);
        with_counts(table, |queue| (queue.counts, queue.unavailable_partition_count == 0))
            .column("CONSUMERS", |queue| queue.consumer_count)
            .column_if(has_amqp_names, "AMQP NAME", |queue| or_dash(queue.amqp_name.as_ref()))
            .text()
    })
}

/// The current counts of the queues with these topics and groups.
pub(super) async fn summaries(session: &Session, names: &[(String, String)]) -> anyhow::Result<Vec<Summary>> {
    let described = stream::iter(names).map(|(topic, group)| session.client.describe_queue(topic, group));
    let described: Vec<_> =
        session.wait_for(described.buffered(DESCRIPTIONS_CONCURRENT_MAX_COUNT).collect()).await;
    let mut summaries = Vec::new();
    for described in described {
        match described {
            Ok(described) => summaries.push(Description::from(described).summary),
            Err(error) if matches!(error.reason(), ErrorReason::UnknownQueue | ErrorReason::UnknownTopic) => {
            } // deleted meanwhile
            Err(error) => return Err(error.into()),
        }
    }
    Ok(summaries)
}

/// `queue describe`.
pub(super) async fn describe(session: &Session, args: OneQueue) -> anyhow::Result<()> {
    let found = find(session, &args).await?;
    session.output.print(&found, |wide| {
        let mut parts =
            vec![format!("topic  {}\ngroup  {}", found.summary.topic, printable(&found.summary.group))];
        if let Some((name, host)) = found.summary.amqp_name.as_ref().zip(found.summary.virtual_host.as_ref())
        {
            parts.push(format!("AMQP clients know it as {name:?} in vhost {host:?}"));
        }
        parts.push(partitions_text(&found.partitions, wide));
        let notes = found.partitions.iter().filter_map(|of| {
            let note = of.error.as_ref().or(of.obstacle.as_ref())?;
            Some(format!("partition {} delivers nothing: {}", of.partition, printable(note)))
        });
        parts.extend(notes.reduce(|all, next| format!("{all}\n{next}")));
        if let Some(route) = &found.dead_letter_route {
            parts.push(format!("dead letters go {}", route_text(route)));
            parts.extend(route.obstacle.clone());
        }
        parts.extend(consumers_text(&found.partitions));
        parts.push(config_table(&found.effective_configs, wide));
        parts.join("\n\n")
    })
}

/// Where dead letters go, and for whom: `to topic failed, for user "ada"`.
pub(super) fn route_text(route: &DeadLetterRoute) -> String {
    let target = match (&route.exchange, &route.routing_key) {
        (Some(exchange), Some(key)) => format!("exchange {exchange:?} with the routing key {key:?}"),
        (Some(exchange), None) => format!("exchange {exchange:?}"),
        (None, _) => format!("topic {}", route.topic.as_deref().unwrap_or_default()),
    };
    match &route.user {
        Some(user) => format!("to {target}, for user {user:?}"),
        None => format!("to {target}"),
    }
}

/// `queue peek`: lists the records of one partition after the other.
pub(super) async fn peek(session: &Session, args: QueuePeek) -> anyhow::Result<()> {
    let queue = find(session, &args.queue).await?.summary;
    let state = args.state.map_or(RecordState::Unspecified, |state| match state {
        State::Ready => RecordState::Ready,
        State::Locked => RecordState::Locked,
        State::Parked => RecordState::Parked,
        State::Dead => RecordState::Dead,
    });
    let mut found: Vec<(i32, QueuedRecord)> = Vec::new();
    for partition in args.only.partition.map_or(0..=queue.partition_count - 1, |only| only..=only) {
        let (topic, group) = (queue.topic.clone(), queue.group.clone());
        let request = PeekRequest {
            topic,
            group,
            partition,
            from_offset: args.from,
            max_records: 0,
            state: state.into(),
            filter: filter_of(args.deaths.clone()),
        };
        let records =
            session.call(session.client.peek(request, args.count.saturating_add(1) - found.len())).await?;
        found.extend(records.into_iter().map(|record| (partition, record)));
    }
    let shown = found.iter().take(args.count);
    let shown: Vec<_> =
        shown.map(|(partition, record)| Queued::new(&queue.topic, *partition, record)).collect();
    session.output.print(&shown, |wide| records_text(&shown, wide))?;
    if found.len() > args.count {
        session.say(&format!(
            "there are more than {}: --count shows more",
            counted(args.count as u64, "record")
        ));
    }
    Ok(())
}

/// Adds the columns of records that are not settled. `counts` also says whether all partitions have answered.
fn with_counts<Item: Copy>(table: Table<Item>, counts: impl Fn(Item) -> (Counts, bool)) -> Table<Item> {
    let known = |item| Some(counts(item)).filter(|(_, is_known)| *is_known).map(|(counts, _)| counts);
    let age = |at_ms: i64| age_text(Timestamp::now().as_millisecond() - at_ms);
    table
        .column("READY", |item| or_dash(known(item).map(|counts| counts.ready_count)))
        .column("LOCKED", |item| or_dash(known(item).map(|counts| counts.locked_count)))
        .column("PARKED", |item| or_dash(known(item).map(|counts| counts.parked_count)))
        .column("DEAD", |item| or_dash(known(item).map(|counts| counts.dead_count)))
        .column("OLDEST", |item| or_dash(counts(item).0.oldest_appended_at_ms.map(age)))
}

fn partitions_text(partitions: &[Partition], wide: bool) -> String {
    let total = |of: &Partition, count: i64| or_dash(of.error.is_none().then_some(count));
    let table = Table::of(partitions).column("PARTITION", |of| of.partition);
    with_counts(table, |of| (of.counts, of.error.is_none()))
        .column("FIRST", |of| or_dash(of.oldest_offset))
        .column("TRIMMED", |of| total(of, of.trimmed_count))
        .column_if(wide, "DELIVERED", |of| total(of, of.delivered_count))
        .column_if(wide, "REDELIVERED", |of| total(of, of.redelivered_count))
        .column_if(wide, "DISCARDED", |of| total(of, of.discarded_count))
        .text()
}

/// A table of who holds what; `None` without consumers.
pub(super) fn consumers_text(partitions: &[Partition]) -> Option<String> {
    let consumers =
        partitions.iter().flat_map(|of| of.consumers.iter().map(|consumer| (of.partition, consumer)));
    let table = Table::of(consumers)
        .column("PARTITION", |(partition, _)| partition)
        .column("HOLDS", |(_, consumer)| consumer.locked_count)
        .column("WAITING", |(_, consumer)| yes_or_no(consumer.waiting))
        .column("CONSUMER", |(_, consumer)| &consumer.label);
    partitions.iter().any(|of| !of.consumers.is_empty()).then(|| table.text())
}

pub(super) fn records_text(records: &[Queued<'_>], wide: bool) -> String {
    Table::of(records)
        .column("PARTITION", |it| it.partition)
        .column("OFFSET", |it| it.offset)
        .column("STATE", |it| it.state)
        .column("FAILED", |it| it.failed_attempts)
        .column("DETAIL", |it| or_dash(detail(it)))
        .column("VALUE", |it| or_dash(it.record.as_ref().and_then(|record| record.value.map(beginning))))
        .column_if(wide, "KEY", |it| or_dash(it.record.as_ref().and_then(|record| record.key.map(beginning))))
        .column_if(wide, "VERSION", |it| or_dash(it.version))
        .text()
}

/// Who holds a record, when it is due, or why it is dead.
fn detail(queued: &Queued<'_>) -> Option<String> {
    let due = queued
        .due_at_ms
        .map(|at_ms| format!("due in {}", age_text(at_ms - Timestamp::now().as_millisecond())));
    let death = queued.death_cause.map(|cause| match queued.death_reason {
        Some(reason) => format!("{cause}: {reason}"),
        None => cause.to_owned(),
    });
    let holder = queued.holder.map(|holder| match queued.locked_at_ms {
        Some(at_ms) => format!("{holder} for {}", age_text(Timestamp::now().as_millisecond() - at_ms)),
        None => holder.to_owned(),
    });
    queued.error.map(str::to_owned).or(holder).or(death).or(due)
}

fn beginning(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    match text.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into_owned(),
    }
}
