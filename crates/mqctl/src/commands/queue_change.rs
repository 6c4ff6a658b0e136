//! `mqctl queue alter`, `redrive`, `release`, `take-over`, `cancel`, `purge` and `delete`.

use anyhow::bail;
use mq_client::v1::{
    CancelRequest, ConfigureQueueRequest, CountDeadLettersRequest, PurgeRequest, RecallRequest,
    RedriveRequest, ReleaseLocksRequest, TopicPartition,
};
use mq_notation::time::timestamp_of_ms;

use super::{
    deletions,
    queue::{find, group_of, groups_on, route_text, warn_of_similar_queue},
    queue_reasons::{self, filter_of},
    topic::config_table,
};
use crate::{
    cli::queue::{
        OneQueue, OnlyPartition, QueueAlter, QueueCancel, QueueDelete, QueuePurge, QueueRecall, QueueRecords,
        QueueRedrive, QueueRelease,
    },
    exit::usage,
    json::{
        Config,
        queue::{Altered, Change, Counts, Description, Summary, TakenOver, config},
    },
    output::counted,
    session::Session,
};

/// The group of the queues that AMQP clients declare. A topic that was created for such a queue is deleted with it.
const AMQP_GROUP: &str = "amqp";

/// `queue alter`: prints the configs that were named.
pub(super) async fn alter(session: &Session, args: QueueAlter) -> anyhow::Result<()> {
    let (group, topic) = (group_of(session, &args.queue).await?, args.queue.topic);
    let keys: Vec<String> = args.set.iter().map(|(key, _)| key).chain(&args.unset).cloned().collect();
    let (set, unset) = (args.set.into_iter().collect(), args.unset);
    let request = ConfigureQueueRequest {
        topic: topic.clone(),
        group: group.clone(),
        set,
        unset,
        ..Default::default()
    };
    let earlier = groups_on(session, &topic).await;
    let change = async |allow_deletions| {
        session.client.configure_queue(ConfigureQueueRequest { allow_deletions, ..request.clone() }).await
    };
    let outcome = deletions::change_with_consent(session, args.yes, change).await?;
    let response = session.call(std::future::ready(outcome)).await?;
    deletions::warn(session, &response.deletions);
    match earlier.filter(|earlier| !earlier.contains(&group)) {
        Some(earlier) => {
            session.say(&format!("created the queue of {group} on {topic}, and set {}", keys.join(", ")));
            warn_of_similar_queue(session, &topic, &group, &earlier);
        }
        None => session.say(&format!("changed {} of the queue of {group} on {topic}", keys.join(", "))),
    }
    let named = response.configs.into_iter().filter(|config| keys.contains(&config.key));
    let named: Vec<Config> = named.map(config).collect();
    let altered = Altered { topic, group, configs: response.queue.unwrap_or_default().configs };
    session.output.print(&altered, |wide| config_table(&named, wide))
}

/// `queue redrive`.
pub(super) async fn redrive(session: &Session, args: QueueRedrive) -> anyhow::Result<()> {
    let QueueRedrive { records: args, deaths } = args;
    let queue = find(session, &args.queue).await?.summary;
    let partition = match args.offsets.is_empty() {
        true => args.only.partition,
        false => Some(partition_of_offsets(&queue, args.only)?),
    };
    let (topic, group) = (queue.topic.clone(), queue.group.clone());
    let versions_count = args.if_versions.versions.len();
    let request = RedriveRequest {
        topic,
        group,
        partition,
        offsets: args.offsets,
        versions: args.if_versions.versions,
        as_of: args.as_of.time_ms.map(timestamp_of_ms),
        filter: filter_of(deaths),
    };
    let count = session.call(session.client.redrive(request)).await?;
    check_unchanged(versions_count, count, "redriven")?;
    report(session, &queue, false, count, &format!("made {} ready again", counted(count, "dead letter")))
}

/// `queue release`.
pub(super) async fn release(session: &Session, args: QueueRelease) -> anyhow::Result<()> {
    let QueueRelease { records: QueueRecords { queue, only, offsets, if_versions, as_of }, yes, dry_run } =
        args;
    let versions_count = if_versions.versions.len();
    let found = find(session, &queue).await?;
    let queue = &found.summary;
    let mut request = ReleaseLocksRequest {
        versions: if_versions.versions,
        as_of: as_of.time_ms.map(timestamp_of_ms),
        ..Default::default()
    };
    request.topic.clone_from(&queue.topic);
    request.group.clone_from(&queue.group);

    if offsets.is_empty() {
        let expected = counts_to_confirm(&found, only.partition, "nothing was released")?.locked_count;
        let locks = format!("{}{}", bound_text(as_of.time_ms), counted(expected, "lock"));
        if dry_run {
            return report(session, queue, true, expected, &format!("would release {locks}"));
        }
        let question = format!(
            "Records in progress may be processed twice. Release {locks} in the queue of {} on {}?",
            queue.group, queue.topic
        );
        session.confirm(&question, yes, "nothing was released")?;
        request.partition = only.partition;
        request.as_of = request.as_of.or(counted_at_ms(&found, only.partition).map(timestamp_of_ms));
    } else {
        request.partition = Some(partition_of_offsets(queue, only)?);
        request.offsets = offsets;
    }

    let count = session.call(session.client.release_locks(request)).await?;
    check_unchanged(versions_count, count, "released")?;
    report(session, queue, false, count, &format!("released {}", counted(count, "lock")))
}

/// `queue take-over`.
pub(super) async fn take_over(session: &Session, args: OneQueue) -> anyhow::Result<()> {
    let before = find(session, &args).await?;
    let Summary { topic, group, .. } = &before.summary;
    if before.dead_letter_route.is_none() {
        bail!(
            "the queue of {group} on {topic} does not forward dead letters on behalf of a user, so nothing was taken over"
        );
    }
    let request = ConfigureQueueRequest {
        topic: topic.clone(),
        group: group.clone(),
        take_over: true,
        ..Default::default()
    };
    session.call(session.client.configure_queue(request)).await?;
    let route = find(session, &args).await?.dead_letter_route;
    if let Some(route) = &route {
        session.say(&format!("the dead letters of {group} on {topic} go {}", route_text(route)));
    }
    session.output.print_json(&TakenOver { topic, group, dead_letter_route: route })
}

/// `queue cancel`.
pub(super) async fn cancel(session: &Session, args: QueueCancel) -> anyhow::Result<()> {
    let queue = find(session, &args.queue).await?.summary;
    let (topic, group, named_count) = (queue.topic.clone(), queue.group.clone(), args.offsets.len() as u64);
    let partition = partition_of_offsets(&queue, args.only)?;
    let versions_count = args.if_versions.versions.len();
    let request =
        CancelRequest { topic, group, partition, offsets: args.offsets, versions: args.if_versions.versions };
    let count = session.call(session.client.cancel_records(request)).await?;
    check_unchanged(versions_count, count, "cancelled")?;
    report(session, &queue, false, count, &format!("cancelled {count} of {}", counted(named_count, "record")))
}

/// `queue recall`.
pub(super) async fn recall(
    session: &Session,
    QueueRecall { topic, only, offset, .. }: QueueRecall,
) -> anyhow::Result<()> {
    let partition = session.partition_or_only(&topic, only.partition).await?;
    let topic_partition =
        Some(TopicPartition { topic: topic.clone(), partition, ..TopicPartition::default() });
    session.call(session.client.recall(RecallRequest { topic_partition, offset })).await?;
    session.say(&format!("recalled the record at offset {offset} of {topic}/{partition}"));
    session.output.print_json(&crate::json::queue::Recalled { topic, partition, offset })
}

/// `queue purge`.
pub(super) async fn purge(session: &Session, args: QueuePurge) -> anyhow::Result<()> {
    let QueuePurge { delete: QueueDelete { queue, yes, dry_run }, only, dead, deaths, as_of } = args;
    let OnlyPartition { partition } = only;
    let found = find(session, &queue).await?;
    let queue = &found.summary;
    let (topic, group) = (queue.topic.clone(), queue.group.clone());
    let filter = filter_of(deaths);

    let counts = counts_to_confirm(&found, partition, "nothing was purged")?;
    let expected = if filter.is_some() {
        let request = CountDeadLettersRequest {
            topic: topic.clone(),
            group: group.clone(),
            partition,
            filter: filter.clone(),
        };
        queue_reasons::count(session, request).await?
    } else if dead {
        counts.dead_count
    } else {
        counts.ready_count + counts.parked_count
    };
    let noun = if dead { "dead letter" } else { "record" };
    let records = format!("{}{}", bound_text(as_of.time_ms), counted(expected, noun));
    if dry_run {
        return report(session, queue, true, expected, &format!("would purge {records}"));
    }
    let question = format!("Purge {records} from the queue of {group} on {topic}?");
    session.confirm(&question, yes, "nothing was purged")?;

    let as_of_ms = if dead { as_of.time_ms.or(counted_at_ms(&found, partition)) } else { None };
    let request =
        PurgeRequest { topic, group, partition, dead, as_of: as_of_ms.map(timestamp_of_ms), filter };
    let count = session.call(session.client.purge_queue(request)).await?;
    report(session, queue, false, count, &format!("purged {}", counted(count, noun)))
}

/// `queue delete`.
pub(super) async fn delete(session: &Session, args: QueueDelete) -> anyhow::Result<()> {
    let queue = find(session, &args.queue).await?.summary;
    let count = queue.counts.total();
    let at_least = if queue.unavailable_partition_count > 0 { "at least " } else { "" };
    let topic_too = if queue.group == AMQP_GROUP { " (and the topic, if AMQP has created it)" } else { "" };
    let records = counted(count, "unsettled record");
    let what = format!("the queue of {} on {}{topic_too} with {at_least}{records}", queue.group, queue.topic);
    if args.dry_run {
        return report(session, &queue, true, count, &format!("would delete {what}"));
    }
    session.confirm(&format!("Delete {what} permanently?"), args.yes, "nothing was deleted")?;
    session.call(session.client.delete_queue(&queue.topic, &queue.group)).await?;
    report(session, &queue, false, count, &format!("deleted {what}"))
}

/// The counts of one partition or of all. Fails if any is unknown, since the user would agree to too few records.
fn counts_to_confirm(found: &Description, partition: Option<i32>, not_done: &str) -> anyhow::Result<Counts> {
    let chosen = || found.partitions.iter().filter(|of| partition.is_none_or(|only| only == of.partition));
    if chosen().next().is_none() {
        bail!("{} has only {}", found.summary.topic, counted(found.summary.partition_count, "partition"));
    }
    if let Some((number, error)) = chosen().find_map(|of| Some((of.partition, of.error.as_ref()?))) {
        bail!("{not_done}, because the records of partition {number} cannot be counted: {error}");
    }
    Ok(Counts::of(chosen()))
}

/// The time of the counts that the user has agreed to. Later locks and deaths must be spared. `None`: a leader runs 0.15.
fn counted_at_ms(found: &Description, partition: Option<i32>) -> Option<i64> {
    let chosen = found.partitions.iter().filter(|of| partition.is_none_or(|only| only == of.partition));
    chosen.map(|of| of.as_of_ms).collect::<Option<Vec<_>>>()?.into_iter().max()
}

/// The counts include the records that `--as-of` spares.
fn bound_text(as_of_ms: Option<i64>) -> &'static str {
    if as_of_ms.is_some() { "up to " } else { "" }
}

/// Fails if records were skipped because of `--if-version`, so that a script cannot overlook them.
fn check_unchanged(versions_count: usize, changed_count: i64, verb: &str) -> anyhow::Result<()> {
    if changed_count.unsigned_abs() < versions_count as u64 {
        bail!(
            "{verb}: {changed_count} of {}; the rest have changed since they were shown, so run mqctl queue peek again",
            counted(versions_count as u64, "record")
        );
    }
    Ok(())
}

fn partition_of_offsets(queue: &Summary, only: OnlyPartition) -> anyhow::Result<i32> {
    let partition = only.partition.or((queue.partition_count == 1).then_some(0));
    partition.ok_or_else(|| {
        usage(format!(
            "{} has several partitions: use -p to specify which one the offsets belong to",
            queue.topic
        ))
    })
}

fn report(
    session: &Session,
    queue: &Summary,
    dry_run: bool,
    record_count: i64,
    done: &str,
) -> anyhow::Result<()> {
    session.say(done);
    session.output.print_json(&Change { topic: &queue.topic, group: &queue.group, dry_run, record_count })
}
