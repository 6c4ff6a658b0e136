//! CreateTopics, CreatePartitions and DeleteTopics.

use super::configs;
use crate::call::{Call, wrong_reply};
use crate::refusal::{Refusal, status_of};
use mq_broker::controller::{Reply, Request, Topic};
use mq_kafka_wire::create_partitions::{self, CreatePartitionsTopic, CreatePartitionsTopicResult};
use mq_kafka_wire::create_topics::{self, CreatableTopic, CreatableTopicConfigs, CreatableTopicResult};
use mq_kafka_wire::delete_topics::{self, DeletableTopicResult, DeleteTopicState};
use mq_kafka_wire::{ErrorCode, Uuid};
use std::sync::Arc;

/// Changes the metadata.
pub(super) async fn change(call: &Call, request: Request) -> Result<Reply, Refusal> {
    let changed = call.broker.change_metadata(request).await;
    changed.map_err(|error| {
        Refusal::from(error).replacing(ErrorCode::NOT_LEADER_OR_FOLLOWER, ErrorCode::NOT_CONTROLLER)
    })
}

pub(super) async fn create_topics(call: &Call, request: create_topics::Request) -> create_topics::Response {
    let mut topics = Vec::new();
    for asked in request.topics {
        let created = create(call, &asked, request.validate_only).await;
        let (error_code, error_message) = status_of(&created);
        let mut result =
            CreatableTopicResult { name: asked.name, error_code, error_message, ..Default::default() };
        if let Ok(topic) = created {
            result.topic_id = Uuid(topic.id.0);
            result.num_partitions = topic.partitions.len() as i32;
            result.replication_factor = topic.replication_factor as i16;
            result.configs =
                Some(Vec::from_iter(configs::of_topic(call, &topic).into_iter().map(|config| {
                    let (name, value, config_source) = (config.name, config.value, config.config_source);
                    CreatableTopicConfigs { name, value, config_source, ..Default::default() }
                })));
        }
        topics.push(result);
    }
    create_topics::Response { topics, ..Default::default() }
}

async fn create(call: &Call, asked: &CreatableTopic, validate_only: bool) -> Result<Arc<Topic>, Refusal> {
    if !asked.assignments.is_empty() {
        return Err(no_assignments());
    }
    // -1 asks for the default. Other negative numbers are refused like 0.
    let count = |asked: i32| (asked != -1).then(|| u32::try_from(asked).unwrap_or(0));
    let mut values = configs::Changes::default();
    asked.configs.iter().for_each(|config| values.put(&config.name, config.value.as_deref()));
    let request = Request::CreateTopic {
        name: asked.name.clone(),
        topic_id: call.broker.new_topic_id(),
        partition_count: count(asked.num_partitions),
        replication_factor: count(asked.replication_factor.into()),
        configs: values.set,
        validate_only,
    };
    match change(call, request).await? {
        Reply::Topic(topic) => Ok(topic),
        _ => Err(wrong_reply()),
    }
}

fn no_assignments() -> Refusal {
    let message =
        "mq places new replicas itself; give only their number, and reassign them afterwards if need be";
    Refusal::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message)
}

pub(super) async fn create_partitions(
    call: &Call,
    request: create_partitions::Request,
) -> create_partitions::Response {
    let mut results = Vec::new();
    for asked in request.topics {
        let (error_code, error_message) =
            status_of(&add_partitions(call, &asked, request.validate_only).await);
        results.push(CreatePartitionsTopicResult { name: asked.name, error_code, error_message });
    }
    create_partitions::Response { results, ..Default::default() }
}

async fn add_partitions(
    call: &Call,
    asked: &CreatePartitionsTopic,
    validate_only: bool,
) -> Result<Reply, Refusal> {
    let (topic, partition_count) = (call.topic(&asked.name)?, u32::try_from(asked.count).unwrap_or(0));
    if asked.assignments.as_ref().is_some_and(|assignments| !assignments.is_empty()) {
        return Err(no_assignments());
    }
    if partition_count as usize == topic.partitions.len() {
        let message = format!("topic {:?} has {partition_count} partitions already", topic.name);
        return Err(Refusal::new(ErrorCode::INVALID_PARTITIONS, message));
    }
    let (name, topic_id) = (topic.name.clone(), Some(topic.id));
    change(call, Request::AddPartitions { name, topic_id, partition_count, validate_only }).await
}

/// Topics go to the trash, from where `mqctl topic restore` brings them back.
pub(super) async fn delete_topics(call: &Call, request: delete_topics::Request) -> delete_topics::Response {
    let mut asked = request.topics;
    asked.extend(
        request
            .topic_names
            .into_iter()
            .map(|name| DeleteTopicState { name: Some(name), topic_id: Uuid::ZERO }),
    );
    let mut responses = Vec::new();
    for DeleteTopicState { name, topic_id } in asked {
        let deleted = delete(call, name.as_deref().unwrap_or_default(), topic_id).await;
        let (error_code, error_message) = status_of(&deleted);
        let (name, topic_id) =
            deleted.map_or((name, topic_id), |topic| (Some(topic.name.clone()), Uuid(topic.id.0)));
        responses.push(DeletableTopicResult { name, topic_id, error_code, error_message });
    }
    delete_topics::Response { responses, ..Default::default() }
}

async fn delete(call: &Call, name: &str, id: Uuid) -> Result<Arc<Topic>, Refusal> {
    let topic = call.topic_by(name, id)?;
    let (name, topic_id) = (topic.name.clone(), Some(topic.id));
    change(call, Request::DeleteTopic { name, topic_id, purge: false, validate_only: false }).await?;
    Ok(topic)
}
