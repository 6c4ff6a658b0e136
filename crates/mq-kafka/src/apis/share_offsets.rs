//! The requests that show, move and delete the start offsets of share groups. A start offset is the oldest offset that
//! the group's queue has not settled.

use super::fetch::LEADERS_WAIT;
use super::groups;
use super::share_group::{Queues, numbers, register};
use crate::call::Call;
use crate::refusal::{Refusal, Result, status_of};
use futures::future::join_all;
use mq_broker::access::{Operation, ResourceType};
use mq_broker::{QueueDefaults, ResolvedQueue, queues};
use mq_kafka_wire::{
    ErrorCode, Uuid, alter_share_group_offsets as alter, delete_share_group_offsets as delete,
    describe_share_group_offsets as describe,
};
use std::collections::BTreeSet;

/// How many leaders of partitions a request asks at the same time.
const CALLS_IN_FLIGHT_MAX_COUNT: usize = 32;

pub(super) async fn describe(call: &Call, request: describe::Request) -> describe::Response {
    let (queues, mut groups, mut seen) = (Queues::of(call), Vec::new(), BTreeSet::new());
    for asked in request.groups.into_iter().filter(|group| seen.insert(group.group_id.clone())) {
        let allowed = check_group(call, Operation::Describe, &asked.group_id);
        let (of_group, mut topics) = (queues.of_group(&asked.group_id), Vec::new());
        let whole = |queue: &ResolvedQueue| describe::RequestTopic {
            topic_name: queue.topic.name.clone(),
            partitions: numbers(&queue.topic),
        };
        let named = asked.topics.unwrap_or_else(|| of_group.iter().map(whole).collect());
        for topic in named.into_iter().filter(|_| allowed.is_ok()) {
            topics.push(describe_topic(call, queues.find(&asked.group_id, &topic.topic_name), topic).await);
        }
        let (error_code, error_message) = status_of(&allowed);
        groups.push(describe::ResponseGroup { group_id: asked.group_id, topics, error_code, error_message });
    }
    describe::Response { groups, ..Default::default() }
}

/// Where the group has no queue, the offsets are -1.
async fn describe_topic(
    call: &Call,
    queue: Option<&ResolvedQueue>,
    asked: describe::RequestTopic,
) -> describe::ResponseTopic {
    let topic = call.topic(&asked.topic_name);
    let broker = || call.broker.waiting_for_leaders(LEADERS_WAIT);
    let summarize = async |number: i32| {
        topic.as_ref().map_err(Refusal::clone)?;
        let Some(queue) = queue else { return Ok(None) };
        Ok(Some(broker().queues().describe(&queue.partition(number.into())?).await?))
    };
    let mut partitions = Vec::new();
    for numbers in asked.partitions.chunks(CALLS_IN_FLIGHT_MAX_COUNT) {
        let summaries = join_all(Vec::from_iter(numbers.iter().map(|number| summarize(*number)))).await;
        for (&partition_index, summary) in numbers.iter().zip(summaries) {
            let (error_code, error_message) = status_of(&summary);
            let summary = summary.ok().flatten();
            let lag = summary.as_ref().map(|it| it.ready_count + it.locked_count + it.parked_count);
            partitions.push(describe::ResponsePartition {
                partition_index,
                start_offset: summary.map_or(-1, |it| it.oldest_offset.cast_signed()),
                leader_epoch: -1,
                lag: lag.map_or(-1, u64::cast_signed),
                error_code,
                error_message,
            });
        }
    }
    let topic_id = topic.map_or(Uuid::ZERO, |topic| Uuid(topic.id.0));
    describe::ResponseTopic { topic_name: asked.topic_name, topic_id, partitions }
}

pub(super) async fn alter(call: &Call, request: alter::Request) -> alter::Response {
    let operation = call.broker.permissions().kafka().operation_to_manage(&request.group_id);
    let mut allowed = check_empty(call, operation, &request.group_id).await;
    let (mut responses, mut opened_topics) = (Vec::new(), Vec::new());
    for alter::RequestTopic { topic_name, partitions: asked } in
        request.topics.into_iter().filter(|_| allowed.is_ok())
    {
        let (queue, mut partitions) = (open(call, &topic_name, &request.group_id).await, Vec::new());
        for alter::RequestPartition { partition_index, start_offset } in asked {
            let restarted = async {
                let partition = queue.as_ref().map_err(Refusal::clone)?.partition(partition_index.into())?;
                let restart = queues::Operation::Restart(start_offset.cast_unsigned());
                Ok(call.broker.queues().change(&partition, restart).await?)
            };
            let (error_code, error_message) = status_of(&restarted.await);
            partitions.push(alter::ResponsePartition { partition_index, error_code, error_message });
        }
        opened_topics.extend(queue.is_ok().then(|| topic_name.clone()));
        let topic_id = queue.map_or(Uuid::ZERO, |queue| Uuid(queue.topic.id.0));
        responses.push(alter::ResponseTopic { topic_name, topic_id, partitions });
    }
    if !opened_topics.is_empty() {
        allowed = register(call, &request.group_id, opened_topics).await;
    }
    let (error_code, error_message) = status_of(&allowed);
    alter::Response { error_code, error_message, responses, ..Default::default() }
}

async fn open(call: &Call, topic: &str, group: &str) -> Result<ResolvedQueue> {
    call.topic(topic)?;
    Ok(call.broker.queues().open(topic, group, QueueDefaults::ShareGroup).await?)
}

pub(super) async fn delete(call: &Call, request: delete::Request) -> delete::Response {
    let allowed = check_empty(call, Operation::Delete, &request.group_id).await;
    let (queues, mut responses) = (Queues::of(call), Vec::new());
    for delete::RequestTopic { topic_name } in request.topics.into_iter().filter(|_| allowed.is_ok()) {
        let deleted = async {
            let topic = call.readable_topic(&topic_name, Uuid::ZERO)?;
            let queue =
                queues.find(&request.group_id, &topic_name).filter(|queue| queue.topic.id == topic.id);
            let queue = queue.ok_or_else(|| {
                Refusal::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the group has no offsets in this topic")
            })?;
            check_unused(call, queue).await?;
            call.broker.queues().delete_offsets(queue).await?;
            Ok(Uuid(topic.id.0))
        };
        let deleted = deleted.await;
        let ((error_code, error_message), topic_id) = (status_of(&deleted), deleted.unwrap_or_default());
        responses.push(delete::ResponseTopic { topic_name, topic_id, error_code, error_message });
    }
    let (error_code, error_message) = status_of(&allowed);
    delete::Response { error_code, error_message, responses, ..Default::default() }
}

/// Checks that a queue has no subscribers. Those come by other protocols, and the coordinator does not know them.
pub(super) async fn check_unused(call: &Call, queue: &ResolvedQueue) -> Result<()> {
    if call.broker.queues().describe(&queue.partition(0)?).await?.subscribers_count > 0 {
        let message =
            format!("the group's queue on topic {} has consumers; stop them first", queue.topic.name);
        return Err(Refusal::new(ErrorCode::NON_EMPTY_GROUP, message));
    }
    Ok(())
}

/// A refusal of the group is reported once, instead of for each of its topics.
fn check_group(call: &Call, operation: Operation, group: &str) -> Result<()> {
    Ok(call.broker.refuse_early(operation, ResourceType::Group, group)?)
}

/// Checks that the client may do this to the group, and that the group has no members. A reset would also make a
/// share group of it, so for that it must be no consumer group.
async fn check_empty(call: &Call, operation: Operation, group: &str) -> Result<()> {
    check_group(call, operation, group)?;
    match groups::describe(call, group).await {
        Ok(found) if found.member_count > 0 => {
            Err(Refusal::new(ErrorCode::NON_EMPTY_GROUP, "the group has members; stop them first"))
        }
        Ok(found) if operation != Operation::Delete && !found.offsets.is_empty() => Err(Refusal::new(
            ErrorCode::GROUP_ID_NOT_FOUND,
            "the group is a consumer group, and has committed offsets",
        )),
        Err(refusal) if refusal.code != ErrorCode::GROUP_ID_NOT_FOUND => Err(refusal),
        Ok(_) | Err(_) => Ok(()),
    }
}
