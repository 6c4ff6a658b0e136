//! A group's committed offsets, and the offsets of a partition's ends and times.

use super::call::{Call, Pending};
use super::consumer::{CommitResult, Consumer, key_of};
use super::frame::Frame;
use super::names;
use super::reply::{Answer, Code, Outgoing, refusal};
use mq_broker::access::{Operation, ResourceType};
use mq_broker::groups::{CommittedOffset, FetchOffsets, Offsets, Request};
use mq_broker::reader::CutsSeen;
use mq_broker::{FoundOffset, Isolation, OffsetSpec, ResolvedPartition, wall_ms};
use mq_types::Offset;

/// RocketMQ starts a new group at the first message of a queue that has lost none, whatever the consumer asks for. It keeps
/// messages for so long, in ms.
const YOUNG_PARTITION_MS: i64 = 72 * 3_600_000;

async fn named_partition(call: &Call, request: &Frame) -> Answer<ResolvedPartition> {
    let topic = call.open_topic(request.text("topic")?).await?;
    Ok(ResolvedPartition::of(&topic, request.number("queueId")?)?)
}

async fn find(call: &Call, partition: &ResolvedPartition, spec: OffsetSpec) -> Answer<FoundOffset> {
    Ok(call.broker.reading(Isolation::Committed).find_offset(partition, spec).await?)
}

fn reply(offset: Offset) -> Outgoing {
    Outgoing::success().with("offset", &offset)
}

pub(super) async fn bound(call: Call, request: Frame, spec: OffsetSpec) -> Answer<Outgoing> {
    let partition = named_partition(&call, &request).await?;
    Ok(reply(find(&call, &partition, spec).await?.offset))
}

pub(super) async fn by_time(call: Call, request: Frame) -> Answer<Outgoing> {
    let partition = named_partition(&call, &request).await?;
    let time_ms = request.number::<i64>("timestamp")?.max(0);
    if !request.fields.get("boundaryType").is_some_and(|boundary| boundary.eq_ignore_ascii_case("upper")) {
        return Ok(reply(find(&call, &partition, OffsetSpec::TimeMs(time_ms)).await?.offset));
    }
    let later = find(&call, &partition, OffsetSpec::TimeMs(time_ms.saturating_add(1))).await?;
    Ok(reply(Offset(later.offset.0.saturating_sub(1)).max(later.log_start)))
}

pub(super) async fn earliest_time(call: Call, request: Frame) -> Answer<Outgoing> {
    let partition = named_partition(&call, &request).await?;
    let first = find(&call, &partition, OffsetSpec::Earliest).await?;
    Ok(Outgoing::success().with("timestamp", &first.appended_at_ms.unwrap_or(-1)))
}

async fn ask_coordinator(
    call: &Call,
    group: &str,
    partition: &ResolvedPartition,
) -> Answer<Option<CommittedOffset>> {
    let fetch = FetchOffsets {
        group: group.to_owned(),
        partitions: vec![key_of(partition)],
        ..FetchOffsets::default()
    };
    Ok(Offsets::try_from(call.broker.groups().call(Request::FetchOffsets(fetch)).await?)?.offsets.pop())
}

/// The offset at which the client is to go on: the committed one, unless that may lie beyond a truncation.
pub(super) async fn fetch_committed(
    call: &Call,
    consumer: &Consumer,
    partition: &ResolvedPartition,
) -> Answer<Option<Offset>> {
    consumer.commit().await;
    let found = ask_coordinator(call, &consumer.group, partition).await?;
    let committed = found.map(|committed| Offset(committed.position.offset));
    let divergence = committed.and_then(|offset| consumer.logs.divergence(&call.broker, partition, offset));
    Ok(divergence.and_then(|it| it.resume_at(committed)).or(committed))
}

pub(super) async fn committed(call: Call, request: Frame) -> Answer<Outgoing> {
    let partition = named_partition(&call, &request).await?;
    let consumer = call.consumer(request.text("consumerGroup")?)?;
    let cuts_seen = CutsSeen::now(&call.broker);
    let committed = fetch_committed(&call, &consumer, &partition).await?;
    consumer.logs.note(&call, &partition, cuts_seen);
    if let Some(offset) = committed {
        return Ok(reply(offset));
    }

    let first = find(&call, &partition, OffsetSpec::Earliest).await?;
    let is_retry = request.text("topic")?.starts_with(names::RETRY_PREFIX);
    let may_guess = request.fields.get("setZeroIfNotFound") != Some("false");
    if may_guess && (is_retry || starts_at_first(&call, &consumer.group, &partition, first).await?) {
        return Ok(reply(first.offset));
    }
    Ok(Outgoing::response(Code::NoOffset))
}

/// Whether a group without an offset begins at the partition's first record. Otherwise its client chooses, mostly the end.
async fn starts_at_first(
    call: &Call,
    group: &str,
    partition: &ResolvedPartition,
    first: FoundOffset,
) -> Answer<bool> {
    // Told nothing of an empty partition, the client would ask for its end, and skip what arrives in between.
    let Some(appended_at_ms) = first.appended_at_ms else { return Ok(true) };
    if first.offset == Offset(0) && wall_ms() - appended_at_ms < YOUNG_PARTITION_MS {
        return Ok(true);
    }

    // The partition may have been added while the group was away.
    let of_oldest = ask_coordinator(call, group, &ResolvedPartition::of(&partition.topic, 0)?).await?;
    Ok(of_oldest.is_some_and(|committed| committed.committed_at_ms <= appended_at_ms))
}

/// Adds an offset to the consumer's next commit, unless it would spoil that for the other partitions, or skip records.
pub(super) fn note(
    call: &Call,
    consumer: &Consumer,
    partition: &ResolvedPartition,
    offset: Offset,
) -> Answer<CommitResult> {
    call.broker.refuse_early(Operation::Read, ResourceType::Group, &consumer.group)?;
    call.broker.refuse_early(Operation::Read, ResourceType::Topic, &partition.topic.name)?;
    let cuts_seen = CutsSeen::now(&call.broker);
    if consumer.logs.divergence(&call.broker, partition, offset).is_some() {
        return Err(refusal(
            Code::NotAvailable,
            "the log was truncated below this offset, or the topic was recreated; pull before you commit",
        ));
    }
    Ok(consumer.note_offset(partition, offset, cuts_seen))
}

pub(super) fn commit(call: &Call, request: &Frame) -> Answer<Pending> {
    let partition = call.partition(request.text("topic")?, request.number("queueId")?)?;
    let consumer = call.consumer(request.text("consumerGroup")?)?;
    // Go's client says by -1 that it has no offset yet.
    let Ok(offset) = u64::try_from(request.number::<i64>("commitOffset")?) else {
        return Ok(Box::pin(async { Ok(Outgoing::success()) }));
    };
    let result = note(call, &consumer, &partition, Offset(offset))?;

    Ok(Box::pin(async move {
        consumer.commit().await;
        match result.get() {
            Some(Ok(stored)) if stored.binary_search(&key_of(&partition)).is_ok() => Ok(Outgoing::success()),
            Some(Ok(_)) => {
                Err(refusal(Code::NotAvailable, format!("another member has the lock of {partition}")))
            }
            Some(Err(error)) => Err(error.clone().into()),
            None => Err(refusal(Code::NotAvailable, "the connection has ended during the commit")),
        }
    }))
}
